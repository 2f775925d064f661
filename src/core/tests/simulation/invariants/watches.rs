//! A watch fires once, for the first change after the read that set it, and the client sees this event before any
//! newer state. This also holds after a reconnect (ZooKeeper Programmer's Guide, "What ZooKeeper Guarantees about
//! Watches"; semantics.md 6; ZOOKEEPER-2355, -706).
//!
//! An event has the zxid -1 if a server has found the change by comparing states: for setWatches, or after it has received a snapshot.
//! A connection that stays open through a change of leader gets no other allowance.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::{ErrorCode, ReplyHeader};

use super::super::client::Pending;
use super::super::model::{CHILDREN_CHANGED, CREATED, DATA_CHANGED, DELETED, Model, WatchEvent};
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
    /// Deletions that may be reported once more before the next response. Without a zxid, a server sends the event for the data watch
    /// and for the child watch, as Apache does.
    repeatable: BTreeSet<String>,
}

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
    pub(crate) fn fired(&mut self, event: &WatchEvent, model: &Model) {
        let WatchEvent { zxid, kind, ref path } = *event;
        let (data, child) = match kind {
            CREATED | DATA_CHANGED => ([self.data.remove(path), self.exist.remove(path)], None),
            DELETED => ([self.data.remove(path), self.exist.remove(path)], self.child.remove(path)),
            CHILDREN_CHANGED => ([None, None], self.child.remove(path)),
            other => panic!("[watches] an event of type {other}"),
        };
        let Some(oldest) = data.into_iter().chain([child]).flatten().min() else {
            let is_repeated = kind == DELETED && zxid.0 < 0 && self.repeatable.remove(path);
            assert!(is_repeated, "[watches] an event of type {kind} for {path}, which has no watch ({zxid})");
            return;
        };
        if kind == DELETED && zxid.0 < 0 && child.is_some() && data != [None, None] {
            self.repeatable.insert(path.clone());
        }
        check(&model.data_events, path, data.into_iter().flatten(), zxid);
        check(&model.child_events, path, child.into_iter(), zxid);
        // A znode that was deleted and created again differs in its data and its children.
        let is_comparison = zxid.0 < 0 && matches!(kind, DATA_CHANGED | CHILDREN_CHANGED);
        let is_change =
            |change: &WatchEvent| change.kind == kind && change.path == *path && (zxid.0 < 0 || change.zxid == zxid);
        assert!(
            is_comparison || model.events.iter().rev().take_while(|change| change.zxid > oldest).any(is_change),
            "[watches] no committed txn after {oldest} causes {event:?}"
        );
    }

    /// The client has received an answer.
    pub(crate) fn answered(&mut self, pending: &Pending, header: &ReplyHeader, model: &Model) {
        let zxid = header.zxid;
        self.repeatable.clear();
        if zxid.0 < 0 {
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
            Request::Exists { path, watch: true } if header.error == ErrorCode::NO_NODE => (&mut self.exist, path),
            Request::Children { path, watch: true } if ok => (&mut self.child, path),
            _ => return,
        };
        book.entry(path.clone()).or_insert(header.zxid);
    }
}

/// A normal event must be for the first change after the read. An event without a zxid only says that there was a
/// change.
fn check(events: &BTreeMap<String, Vec<Zxid>>, path: &str, since: impl Iterator<Item = Zxid>, zxid: Zxid) {
    for since in since {
        let first = Model::first_event(events, path, since);
        let right = if zxid.0 > 0 { first == Some(zxid) } else { first.is_some() };
        assert!(right, "[watches] {path}, watched since {since}, has an event at {zxid}, but changed at {first:?}");
    }
}
