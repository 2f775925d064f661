//! A large tree is dropped before its replacement is loaded, because the memory does not hold both.
//!
//! The files do not change, so the server still has its history. If the role ends without a replacement, the server loads the
//! database from them before it votes again, as after a restart. Until then it writes no snapshot and has no clients.

use tracing::info;

use super::PeerState;
use super::divergence::TopZnodes;
use crate::database::pipeline::InFlight;
use crate::replication::peer::Output;
use crate::wire::ids::Zxid;

impl PeerState {
    pub(crate) const fn has_tree(&self) -> bool {
        self.snapshots.unloaded.is_none()
    }

    /// Drops the tree if it is large, because another database is about to be loaded.
    pub(crate) fn unload_large_tree(&mut self) {
        let database = self.database.read();
        let tree = database.tree();
        // A tree that is being installed is not in the files yet.
        if tree.memory_bytes() <= self.config.limits.replaced_tree_bytes_max
            || tree.is_untouched()
            || self.snapshots.is_installing()
        {
            return;
        }
        info!(bytes = tree.memory_bytes(), "dropping the tree from memory to make room for its replacement");
        self.snapshots.unloaded = Some(TopZnodes::of(tree));
        drop(database);
        self.abort_all_held();
        self.log.in_flight = InFlight::default();
        self.database.write().drop_tree();
    }

    /// Between two roles: loads a tree that was dropped in vain, once the files are at rest.
    pub(crate) fn reload_if_unloaded(&mut self) {
        if self.has_tree() || self.disk_work > 0 || !self.is_log_synced() || self.snapshots.is_writing_file() {
            return;
        }
        if self.keeps_log() {
            self.disk_work(Output::Reload(self.log.last));
        } else {
            // The files of an observer without a log are older than its tree was, and may end with txns that were never committed.
            self.provenance.known_committed = Zxid::ZERO;
            self.log.committed = Zxid::ZERO;
            self.disk_work(Output::Reload(Zxid(-1)));
        }
    }
}
