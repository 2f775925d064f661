//! The watches of a session. The client tracks them to restore them after a reconnect, and to deliver each event once.

use std::collections::BTreeSet;

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::path;
use zkd_core::wire::proto::{ErrorCode, EventType, OpCode, WatcherType};

use super::watched_event::EventKind;

/// The kinds of watch, in the order in which setWatches2 lists their paths.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClientWatchKind {
    /// One-shot, on the data of a znode that exists.
    Data,
    /// One-shot, on a znode that does not exist.
    Exists,
    /// One-shot, on children.
    Children,
    /// On one znode until it is removed.
    Persistent,
    /// On a znode and all below it until it is removed.
    PersistentRecursive,
}

const KINDS: [ClientWatchKind; 5] = [
    ClientWatchKind::Data,
    ClientWatchKind::Exists,
    ClientWatchKind::Children,
    ClientWatchKind::Persistent,
    ClientWatchKind::PersistentRecursive,
];

/// The event that reports the removal of each kind of watch, in the order in which Apache's client reports them.
const REMOVAL_EVENTS: [(EventKind, &[ClientWatchKind]); 3] = [
    (EventKind::ChildWatchRemoved, &[ClientWatchKind::Children]),
    (EventKind::DataWatchRemoved, &[ClientWatchKind::Data, ClientWatchKind::Exists]),
    (EventKind::PersistentWatchRemoved, &[ClientWatchKind::Persistent, ClientWatchKind::PersistentRecursive]),
];

/// The watched paths, a set for each kind of watch.
#[derive(Debug, Default)]
pub(super) struct Watches {
    paths: [BTreeSet<String>; KINDS.len()],
}

impl Watches {
    /// Adds the watch that a request has left, depending on the error code of its response. A request that failed leaves none.
    /// `exists` leaves a watch on the data if the znode exists, and one on its creation if not.
    pub(super) fn add_after_response(&mut self, kind: ClientWatchKind, path: &str, error: ErrorCode) {
        let kind = match (kind, error) {
            (ClientWatchKind::Exists, ErrorCode::OK) => ClientWatchKind::Data,
            (ClientWatchKind::Exists, ErrorCode::NO_NODE) => ClientWatchKind::Exists,
            (kind, ErrorCode::OK) => kind,
            _ => return,
        };
        self.paths[kind as usize].insert(path.to_owned());
    }

    /// Whether an event triggers a watch. Triggered one-shot watches are removed.
    pub(super) fn trigger(&mut self, event: EventType, path: &str) -> bool {
        let one_shot: &[ClientWatchKind] = match event {
            EventType::Created | EventType::DataChanged => &[ClientWatchKind::Data, ClientWatchKind::Exists],
            EventType::ChildrenChanged => &[ClientWatchKind::Children],
            EventType::Deleted => &[ClientWatchKind::Data, ClientWatchKind::Exists, ClientWatchKind::Children],
        };
        let mut watched = self.has(ClientWatchKind::Persistent, path);
        for kind in one_shot {
            watched |= self.paths[*kind as usize].remove(path);
        }
        // A recursive watch gets no NodeChildrenChanged: the created or deleted child has an event of its own.
        let mut path_and_ancestors = std::iter::once(path).chain(path::ancestors(path));
        watched
            || event != EventType::ChildrenChanged
                && path_and_ancestors.any(|path| self.has(ClientWatchKind::PersistentRecursive, path))
    }

    /// Removes watches, depending on the error code of the response to removeWatches. Returns the events that report the removal.
    ///
    /// `local` removes them here even if the server refuses, or there is no connection.
    ///
    /// # Errors
    /// When there was no such watch, or the server refuses.
    pub(super) fn remove_after_response(
        &mut self,
        path: &str,
        which: WatcherType,
        local: bool,
        error: ErrorCode,
    ) -> Result<Vec<EventKind>, ErrorCode> {
        let wanted: &[ClientWatchKind] = match which {
            WatcherType::Children => &[ClientWatchKind::Children],
            WatcherType::Data => &[ClientWatchKind::Data, ClientWatchKind::Exists],
            WatcherType::Persistent => &[ClientWatchKind::Persistent],
            WatcherType::PersistentRecursive => &[ClientWatchKind::PersistentRecursive],
            WatcherType::Any => &KINDS,
        };
        if !wanted.iter().any(|kind| self.has(*kind, path)) {
            return Err(ErrorCode::NO_WATCHER);
        }
        if error != ErrorCode::OK && !local {
            return Err(error);
        }
        let mut remove = |kinds: &[ClientWatchKind]| {
            let kinds = kinds.iter().filter(|kind| wanted.contains(kind));
            // `any` would stop after the first.
            kinds.filter(|kind| self.paths[**kind as usize].remove(path)).count() > 0
        };
        Ok(REMOVAL_EVENTS.iter().filter(|(_, kinds)| remove(kinds)).map(|(event, _)| *event).collect())
    }

    /// The requests that set all watches again on a new connection: opcodes and records. `last_zxid` is the newest zxid that
    /// the client has seen: the server sends an event for each znode that has changed since. `server_path` puts the chroot
    /// before a path.
    pub(super) fn set_again(&self, last_zxid: i64, server_path: impl Fn(&str) -> String) -> Vec<(OpCode, Vec<u8>)> {
        let mut all = KINDS
            .iter()
            .flat_map(|kind| self.paths[*kind as usize].iter().map(|path| (*kind, server_path(path))))
            .peekable();
        let mut requests = Vec::new();
        while all.peek().is_some() {
            let mut lists: [Vec<String>; KINDS.len()] = Default::default();
            let mut bytes = 0;
            while bytes < REQUEST_BYTES
                && let Some((kind, path)) = all.next()
            {
                bytes += path.len();
                lists[kind as usize].push(path);
            }
            let has_persistent = lists[ClientWatchKind::Persistent as usize..].iter().any(|list| !list.is_empty());
            // Servers before 3.6 know only setWatches, which has no lists for persistent watches.
            let (op, count) = if has_persistent { (OpCode::SET_WATCHES2, 5) } else { (OpCode::SET_WATCHES, 3) };
            let mut body = Vec::new();
            body.long(last_zxid);
            for list in &lists[..count] {
                body.length(list.len());
                list.iter().for_each(|path| body.ustring(path));
            }
            requests.push((op, body));
        }
        requests
    }

    fn has(&self, kind: ClientWatchKind, path: &str) -> bool {
        self.paths[kind as usize].contains(path)
    }
}

/// Bytes of paths in one request, give or take a path: well below the 1 MB that servers accept.
const REQUEST_BYTES: usize = 128 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_shot_watches_trigger_once_and_persistent_ones_always() {
        let mut watches = Watches::default();
        watches.add_after_response(ClientWatchKind::Exists, "/a", ErrorCode::NO_NODE);
        watches.add_after_response(ClientWatchKind::Data, "/x", ErrorCode::NO_AUTH);
        assert!(watches.trigger(EventType::Created, "/a") && !watches.trigger(EventType::Created, "/a"));
        assert!(!watches.trigger(EventType::DataChanged, "/x"), "a refused read leaves no watch");
        watches.add_after_response(ClientWatchKind::PersistentRecursive, "/t", ErrorCode::OK);
        watches.add_after_response(ClientWatchKind::Persistent, "/p", ErrorCode::OK);
        for _ in 0..2 {
            assert!(watches.trigger(EventType::Created, "/t/b/c") && watches.trigger(EventType::Deleted, "/t"));
            assert!(watches.trigger(EventType::ChildrenChanged, "/p"));
            assert!(!watches.trigger(EventType::ChildrenChanged, "/t"));
        }
        assert!(!watches.trigger(EventType::Created, "/tt"));
    }

    #[test]
    fn a_removal_reports_each_kind_of_watch_that_was_there() {
        let mut watches = Watches::default();
        for kind in KINDS {
            watches.add_after_response(kind, "/a", ErrorCode::OK);
        }
        let mut remove = |path, which, local, error| watches.remove_after_response(path, which, local, error);
        assert_eq!(remove("/b", WatcherType::Any, false, ErrorCode::OK), Err(ErrorCode::NO_WATCHER));
        assert_eq!(remove("/a", WatcherType::Data, false, ErrorCode::NO_WATCHER), Err(ErrorCode::NO_WATCHER));
        let data = remove("/a", WatcherType::Data, true, ErrorCode::CONNECTION_LOSS);
        assert_eq!(data, Ok(vec![EventKind::DataWatchRemoved]));
        let rest = remove("/a", WatcherType::Any, false, ErrorCode::OK);
        assert_eq!(rest, Ok(vec![EventKind::ChildWatchRemoved, EventKind::PersistentWatchRemoved]));
        assert!(watches.set_again(0, str::to_owned).is_empty());
    }

    #[test]
    fn watches_are_set_again_in_requests_that_a_server_accepts() {
        let mut watches = Watches::default();
        let long = "x".repeat(REQUEST_BYTES);
        watches.add_after_response(ClientWatchKind::Data, &format!("/{long}"), ErrorCode::OK);
        watches.add_after_response(ClientWatchKind::PersistentRecursive, "/r", ErrorCode::OK);
        let ops: Vec<_> = watches.set_again(7, |path| format!("/root{path}")).into_iter().map(|(op, _)| op).collect();
        assert_eq!(ops, [OpCode::SET_WATCHES, OpCode::SET_WATCHES2]);
    }
}
