//! Replaces the content of a database, and settles the watches of the connections that stay open (rule C5 of
//! docs/replication.md).
//!
//! The txns between the two trees are unknown. A one-shot watch fires if the trees show that its znode has changed, as it does
//! when a client reconnects. If a watch may have missed any other event, its connection is closed: clients expect to miss
//! events while they are disconnected, and only then.

use std::cell::LazyCell;
use std::task::Waker;

use super::Database;
use crate::database::pipeline::DatabaseBuilder;
use crate::database::session::LastWrites;
use crate::database::tree::{StoredStat, Tree, ZnodeRef};
use crate::database::watch::{WatchKind, WatchModes};
use crate::wire::ids::Zxid;
use crate::wire::path::ancestors;
use crate::wire::proto::{EventType, Perms, put_event};

/// What has happened to a watched znode between two trees.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WatchedChange {
    None,
    Event(EventType),
    Unknown,
}

fn difference(old: &Tree, new: &Tree, kind: WatchKind, path: &str) -> WatchedChange {
    let stats = |path| [old, new].map(|tree| tree.find(path).map(|znode| znode.stored_stat()));
    let has_same_children = |old: StoredStat, new: StoredStat| (old.czxid, old.pzxid) == (new.czxid, new.pzxid);
    match (kind, stats(path)) {
        (_, [Some(_), None]) => WatchedChange::Event(EventType::Deleted),
        (_, [Some(old), Some(new)]) if old.czxid != new.czxid => WatchedChange::Event(EventType::Deleted),
        (WatchKind::Data, [Some(old), Some(new)]) if old.mzxid != new.mzxid => {
            WatchedChange::Event(EventType::DataChanged)
        }
        (WatchKind::Child, [Some(old), Some(new)]) if old.pzxid != new.pzxid => {
            WatchedChange::Event(EventType::ChildrenChanged)
        }
        (_, [Some(_), Some(_)]) => WatchedChange::None,
        (WatchKind::Data, [None, Some(_)]) => WatchedChange::Event(EventType::Created),
        (WatchKind::Child, [None, Some(_)]) => WatchedChange::Unknown,
        // It may have been created and deleted. That would have changed the children of the nearest ancestor.
        (_, [None, None]) => match ancestors(path).map(stats).find(|stats| stats.iter().any(Option::is_some)) {
            Some([Some(old), Some(new)]) if has_same_children(old, new) => WatchedChange::None,
            Some(_) | None => WatchedChange::Unknown,
        },
    }
}

/// Whether a znode at or below `path` has changed after the txn `since`. A delete leaves its zxid in the parent.
fn has_changed_below(tree: &Tree, path: &str, since: Zxid) -> bool {
    let mut stats = tree.find(path).into_iter().flat_map(ZnodeRef::subtree).map(ZnodeRef::stored_stat);
    stats.any(|stat| stat.mzxid.max(stat.pzxid) > since.0)
}

impl Database {
    /// Replaces the tree and the sessions with those that a leader has sent or that are left after a truncation. Snapshots that
    /// are being written or sent are aborted.
    pub fn install(&mut self, load: DatabaseBuilder, wake: &mut Vec<Waker>) {
        let since = self.last_zxid;
        (self.is_fuzzy, self.last_zxid, self.file_walk) = (load.is_fuzzy, load.last_zxid(), None);
        let (tree, sessions) = load.into_parts();
        self.last_writes = LastWrites::at_most(self.last_zxid, sessions.keys().copied());
        self.sessions = sessions;
        let old = std::mem::replace(&mut self.tree, tree);
        self.settle_watches(&old, since, wake);
    }

    /// Frees the tree until [`Database::install`] brings another. Snapshots that are being written or sent are aborted.
    pub fn drop_tree(&mut self) {
        self.tree = Tree::new(self.tree.options());
    }

    fn settle_watches(&mut self, old: &Tree, since: Zxid, wake: &mut Vec<Waker>) {
        let watchers = self.watchers.get_mut();
        let mut told = Vec::new();
        for path in watchers.table.paths().map(str::to_owned).collect::<Vec<_>>() {
            told.clear();
            for kind in [WatchKind::Data, WatchKind::Child] {
                let difference = difference(old, &self.tree, kind, &path);
                let is_changed_below = LazyCell::new(|| has_changed_below(&self.tree, &path, since));
                let mut events = Vec::new();
                for (id, modes) in watchers.table.watchers_of(kind, &path) {
                    let Some(Some(connection)) = watchers.connections.get(id.0 as usize) else { continue };
                    match difference {
                        WatchedChange::None if !(modes.intersects(WatchModes::RECURSIVE) && *is_changed_below) => {}
                        WatchedChange::Event(event) if modes == WatchModes::ONE_SHOT => {
                            events.push((id, event, connection))
                        }
                        WatchedChange::None | WatchedChange::Event(_) | WatchedChange::Unknown => {
                            wake.extend(connection.lock().cut());
                        }
                    }
                }
                told.sort_unstable();
                let told_before = told.len();
                for (id, event, connection) in events {
                    watchers.table.use_up(kind, &path, id);
                    // A connection that watches a deleted znode in both tables gets one event (WA-05).
                    if event == EventType::Deleted && told[..told_before].binary_search(&id).is_ok() {
                        continue;
                    }
                    told.push(id);
                    let znode = if event == EventType::Deleted { old.find(&path) } else { self.tree.find(&path) };
                    let mut state = connection.lock();
                    if znode.is_some_and(|znode| {
                        self.auth.allows_stored(znode.stored_acl(), Perms::READ, state.identities())
                    }) {
                        let mut frame = Vec::new();
                        put_event(&mut frame, Zxid(-1), event, &path);
                        connection.statistics().count_event_frames(1, frame.len());
                        state.push_event(&frame);
                        if self.tracer.is_on() {
                            self.tracer.notification(&self.auth, (connection, &state), event, &path);
                        }
                        wake.extend(state.take_waker());
                    }
                }
            }
        }
    }
}
