//! While its connection is open, a persistent watch fires once for each committed change, in the order of the txns, and before the
//! client sees any newer state (ZooKeeper Programmer's Guide, "Persistent, Recursive Watches").
//!
//! After a reconnection, a cache that the watch feeds equals the tree, unless the server has reported an incomplete replay, or
//! the client has missed changes for two session timeouts. Each replayed event is one that watching would have brought.

use std::collections::BTreeMap;
use std::sync::Arc;

use zkd_core::metrics::Metrics;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::{ErrorCode, ReplyHeader};

use super::super::client::Pending;
use super::super::model::{CHILDREN_CHANGED, DATA_CHANGED, DELETED, Model, WatchEvent};
use super::super::requests::Request;
use super::super::schedule::Us;

/// When the last committed txn changed.
#[derive(Default)]
pub(crate) struct CommitTimes(Vec<(Us, Zxid)>);

impl CommitTimes {
    pub(crate) fn note(&mut self, now: Us, last: Zxid) {
        if self.0.last().is_none_or(|(_, known)| *known != last) {
            self.0.push((now, last));
        }
    }

    pub(crate) fn last_before(&self, time: Us) -> Zxid {
        self.0[..self.0.partition_point(|(at, _)| *at <= time)].last().map_or(Zxid::ZERO, |(_, last)| *last)
    }
}

/// The only watch of a session.
pub(crate) struct PersistentWatch {
    path: String,
    recursive: bool,
    /// All events up to this txn have been received.
    complete: Zxid,
    /// The events that have been received for later txns.
    received: Vec<WatchEvent>,
    replay: Option<Replay>,
}

/// The time between setWatches2 and its response.
struct Replay {
    events: Vec<WatchEvent>,
    server: Arc<Metrics>,
    incomplete_before: u64,
    /// Changes up to this txn are too old to be replayed.
    excused: Zxid,
}

fn incomplete_replays(server: &Metrics) -> u64 {
    server.overload.gauges().into_iter().find(|(name, _)| *name == "incomplete_watch_replays").expect("a metric").1
}

impl PersistentWatch {
    /// The watch that a response confirms, if any.
    pub(crate) fn added(pending: &Pending, header: &ReplyHeader) -> Option<Self> {
        let Request::AddWatch { path, recursive } = &pending.request else { return None };
        assert_eq!(header.error, ErrorCode::OK, "[persistent watches] addWatch of {path}");
        Some(Self {
            path: path.clone(),
            recursive: *recursive,
            complete: header.zxid,
            received: Vec::new(),
            replay: None,
        })
    }

    /// The client has reconnected to this server.
    pub(crate) fn resume(&mut self, since: Zxid, server: &Arc<Metrics>) -> Request {
        self.replay = Some(Replay {
            events: Vec::new(),
            server: Arc::clone(server),
            incomplete_before: incomplete_replays(server),
            excused: Zxid::ZERO,
        });
        Request::ResumeWatch { path: self.path.clone(), recursive: self.recursive, since }
    }

    /// A replay that ends now need not have the changes up to this txn.
    pub(crate) fn excuse(&mut self, zxid: Zxid) {
        self.replay.iter_mut().for_each(|replay| replay.excused = zxid);
    }

    /// The cache works like CuratorCache: it applies a deletion unchecked, and reads the znode after any other event.
    fn check_replay(&mut self, replay: &Replay, zxid: Zxid, model: &Model) {
        let state = |path: &str, at| model.znode(path, at).map(|znode| (znode.czxid, znode.mzxid));
        self.complete = self.complete.max(replay.excused.min(zxid));
        let changed = self.expected(model).take_while(|event| event.zxid <= zxid);
        let mut cache: BTreeMap<_, _> =
            changed.map(|event| (&*event.path, state(&event.path, self.complete))).collect();
        for (at, event @ WatchEvent { kind, path, .. }) in replay.events.iter().enumerate() {
            let exists = path == "/" || state(path, zxid).is_some();
            let is_last = replay.events[at + 1..].iter().all(|later| later.path != *path);
            assert!(
                !is_last || exists == (*kind != DELETED),
                "[persistent watches] {path} at {zxid} is replayed as {kind}"
            );
            assert!(model.events.contains(event), "[persistent watches] {event:?} is replayed, and has never happened");
            assert!(self.covers(*kind, path), "[persistent watches] {path} is not watched");
            if *kind != CHILDREN_CHANGED {
                cache.insert(path, state(path, zxid).filter(|_| *kind != DELETED));
            }
        }
        if incomplete_replays(&replay.server) == replay.incomplete_before {
            for (path, cached) in cache {
                assert_eq!(cached, state(path, zxid), "[persistent watches] the cache of {path} at {zxid}");
            }
            let has_same_children =
                zxid < self.complete || model.children(&self.path, zxid) == model.children(&self.path, self.complete);
            let is_told = replay.events.iter().any(|event| event.kind != DATA_CHANGED);
            assert!(has_same_children || is_told, "[persistent watches] the children of {} at {zxid}", self.path);
        }
        // A server that is behind the client's last event sends that event again.
        (self.complete, self.received) = (zxid, Vec::new());
    }

    /// The client has received an event.
    pub(crate) fn fired(&mut self, event: WatchEvent, model: &Model) {
        // The model does not have the znode of the configuration.
        if event.path.starts_with("/zookeeper") {
            return;
        }
        if let Some(replay) = &mut self.replay {
            return replay.events.push(event);
        }
        let received = self.received.iter().filter(|other| **other == event).count();
        assert!(
            received < self.expected(model).filter(|other| **other == event).count(),
            "[persistent watches] the watch of {} gets {event:?} again, too late, or without such a change",
            self.path
        );
        self.has_all_up_to(Zxid(event.zxid.0 - 1), model);
        self.received.push(event);
    }

    /// The client has seen the state at `zxid`.
    pub(crate) fn has_all_up_to(&mut self, zxid: Zxid, model: &Model) {
        if let Some(replay) = self.replay.take() {
            return self.check_replay(&replay, zxid, model);
        }
        let mut expected: Vec<_> = self.expected(model).take_while(|event| event.zxid <= zxid).cloned().collect();
        let mut received: Vec<_> = self.received.extract_if(.., |event| event.zxid <= zxid).collect();
        // The events of one txn have no defined order.
        expected.sort();
        received.sort();
        assert_eq!(received, expected, "[persistent watches] the events of {} up to {zxid}", self.path);
        self.complete = self.complete.max(zxid);
    }

    fn expected<'a>(&'a self, model: &'a Model) -> impl Iterator<Item = &'a WatchEvent> {
        let first = model.events.partition_point(|event| event.zxid <= self.complete);
        model.events[first..].iter().filter(|event| self.covers(event.kind, &event.path))
    }

    fn covers(&self, kind: i32, path: &str) -> bool {
        if !self.recursive {
            return path == self.path;
        }
        let below = path.strip_prefix(self.path.trim_end_matches('/'));
        kind != CHILDREN_CHANGED && below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
    }
}
