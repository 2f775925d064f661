//! A watch fires once, for the first change after the read that set it, and the client sees this event before any
//! newer state. This also holds after a reconnect (ZooKeeper Programmer's Guide, "What ZooKeeper Guarantees about
//! Watches"; semantics.md 6; ZOOKEEPER-2355, -706).

use std::collections::BTreeMap;

use zkd::wire::ids::Zxid;
use zkd::wire::jute::{int, ustring};
use zkd::wire::proto::{ErrorCode, ReplyHeader};

use super::super::client::Pending;
use super::super::model::Model;
use super::super::requests::Request;

type Book = BTreeMap<String, Zxid>;

/// The watches of one session: each with the zxid of the read that set it.
#[derive(Default)]
pub(crate) struct Watches {
    data: Book,
    exist: Book,
    child: Book,
    /// The client has reconnected, and has not set its watches again.
    is_unset: bool,
}

const CREATED: i32 = 1;
const DELETED: i32 = 2;
const DATA_CHANGED: i32 = 3;
const CHILDREN_CHANGED: i32 = 4;

impl Watches {
    pub(crate) fn is_empty(&self) -> bool {
        self.data.is_empty() && self.exist.is_empty() && self.child.is_empty()
    }

    /// The paths for setWatches: data, exist, child.
    pub(crate) fn lists(&self) -> [Vec<&String>; 3] {
        [self.data.keys().collect(), self.exist.keys().collect(), self.child.keys().collect()]
    }

    /// The connection is closed, and the server has dropped the watches.
    pub(crate) fn disconnected(&mut self) {
        self.is_unset = true;
    }

    /// The client has no watches to set on its new connection.
    pub(crate) fn nothing_to_set(&mut self) {
        self.is_unset = false;
    }

    /// The client has received a watch event.
    pub(crate) fn fired(&mut self, zxid: Zxid, body: &[u8], model: &Model) {
        let (rest, kind) = int(body).expect("an event's type");
        let (rest, _) = int(rest).expect("a state");
        let path = ustring(rest).ok().and_then(|(_, path)| path).expect("a path").into_owned();
        let mut spent = Vec::new();
        match kind {
            CREATED | DATA_CHANGED => spent.extend([self.data.remove(&path), self.exist.remove(&path)]),
            DELETED => {
                spent.extend([self.data.remove(&path), self.exist.remove(&path)]);
                let child =
                    self.child.remove(&path).and_then(|since| Model::first_event(&model.child_events, &path, since));
                if let Some(first) = child.filter(|_| zxid.0 > 0) {
                    assert_eq!(
                        first, zxid,
                        "[watches] the first event for {path} is its deletion, but there was an earlier change"
                    );
                    return;
                }
                if child.is_some() {
                    return;
                }
            }
            CHILDREN_CHANGED => {
                let since = self.child.remove(&path);
                assert!(since.is_some(), "[watches] an event for the children of {path}, which have no watch");
                check(&model.child_events, &path, since.into_iter(), zxid);
                return;
            }
            other => panic!("[watches] an event of type {other}"),
        }
        let spent: Vec<_> = spent.into_iter().flatten().collect();
        if kind == DELETED && zxid.0 <= 0 {
            // After setWatches the server sends this event once for each list that has the path, as Apache does.
            return;
        }
        assert!(!spent.is_empty(), "[watches] an event of type {kind} for {path}, which has no watch ({zxid})");
        check(&model.data_events, &path, spent.into_iter(), zxid);
    }

    /// The client has received an answer.
    pub(crate) fn answered(&mut self, pending: &Pending, header: &ReplyHeader, model: &Model) {
        let zxid = header.zxid;
        if zxid.0 <= 0 {
            return;
        }
        if matches!(pending.request, Request::SetWatches) {
            self.is_unset = false;
            // If a znode was created and deleted meanwhile, there is no event.
            for (path, since) in &mut self.exist {
                assert!(model.znode(path, zxid).is_none(), "[watches] {path} exists at {zxid}, but there was no event");
                *since = zxid;
            }
        }
        if self.is_unset {
            return;
        }
        let books =
            [(&self.data, &model.data_events), (&self.exist, &model.data_events), (&self.child, &model.child_events)];
        for (book, events) in books {
            for (path, since) in book {
                if let Some(first) = Model::first_event(events, path, *since).filter(|first| *first <= zxid) {
                    panic!("[watches] {path} is watched since {since} and changed at {first}; {zxid} is seen first");
                }
            }
        }
        self.set(pending, header);
    }

    fn set(&mut self, pending: &Pending, header: &ReplyHeader) {
        let ok = header.error == ErrorCode::OK;
        let (book, path) = match &pending.request {
            Request::Get { path, watch: true } if ok => (&mut self.data, path),
            Request::Exists { path, watch: true } if ok => (&mut self.data, path),
            Request::Exists { path, watch: true } => (&mut self.exist, path),
            Request::Children { path, watch: true } if ok => (&mut self.child, path),
            _ => return,
        };
        book.entry(path.clone()).or_insert(header.zxid);
    }
}

/// A normal event must be for the first change after the read. An event of setWatches only says that there was a
/// change.
fn check(events: &BTreeMap<String, Vec<Zxid>>, path: &str, since: impl Iterator<Item = Zxid>, zxid: Zxid) {
    for since in since {
        let first = Model::first_event(events, path, since);
        let right = if zxid.0 > 0 { first == Some(zxid) } else { first.is_some() };
        assert!(right, "[watches] {path}, watched since {since}, has an event at {zxid}, but changed at {first:?}");
    }
}
