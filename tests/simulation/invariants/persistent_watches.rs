//! While its connection is open, a persistent watch fires once for each committed change, in the order of the txns, and before the
//! client sees any newer state (ZooKeeper Programmer's Guide, "Persistent, Recursive Watches").

use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::{ErrorCode, ReplyHeader};

use super::super::client::Pending;
use super::super::model::{CHILDREN_CHANGED, Model, WatchEvent};
use super::super::requests::Request;

/// The only watch of a connection.
pub(crate) struct PersistentWatch {
    path: String,
    recursive: bool,
    /// All events up to this txn have been received.
    complete: Zxid,
    /// The events that have been received for later txns.
    received: Vec<WatchEvent>,
}

impl PersistentWatch {
    /// The watch that a response confirms, if any.
    pub(crate) fn added(pending: &Pending, header: &ReplyHeader) -> Option<Self> {
        let Request::AddWatch { path, recursive } = &pending.request else { return None };
        assert_eq!(header.error, ErrorCode::OK, "[persistent watches] addWatch of {path}");
        Some(Self { path: path.clone(), recursive: *recursive, complete: header.zxid, received: Vec::new() })
    }

    /// The client has received an event.
    pub(crate) fn fired(&mut self, event: WatchEvent, model: &Model) {
        // The model does not have the znode of the configuration.
        if event.path.starts_with("/zookeeper") {
            return;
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
        model.events[first..].iter().filter(|event| {
            if !self.recursive {
                return event.path == self.path;
            }
            let below = event.path.strip_prefix(self.path.trim_end_matches('/'));
            event.kind != CHILDREN_CHANGED && below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
        })
    }
}
