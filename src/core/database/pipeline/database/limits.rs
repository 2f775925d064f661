//! Limits the memory of watches, of responses that clients have not read, and of znodes that changed during a snapshot.
//!
//! Each of the three has a share of the memory for buffers, and may borrow a part of what the tree and the connections do not use.
//! So their limits shrink as the tree grows, and as clients connect (docs/operator-guide/overload.md).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use tracing::warn;

use super::Database;
use crate::config::{Config, ElasticShare};
use crate::database::pipeline::{UnreadResponses, disconnect};
use crate::database::tree::{ListState, ZnodeRef};
use crate::metrics::ClientLimit;

/// The limits that concern reads and snapshots.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseLimits {
    /// The longest request that clients may send, bytes; 0 for any length.
    pub request_bytes_max: usize,
    /// The memory for the earlier contents of znodes that change while a snapshot is written.
    pub old_versions: ElasticShare,
    /// `unreadAnswersMaxBytes`.
    pub unread: ElasticShare,
    /// The memory for watches.
    pub watches: ElasticShare,
}

impl DatabaseLimits {
    /// No limits.
    pub const NONE: Self = Self {
        request_bytes_max: 0,
        old_versions: ElasticShare::UNLIMITED,
        unread: ElasticShare::UNLIMITED,
        watches: ElasticShare::UNLIMITED,
    };
}

impl Database {
    /// Replaces the settings in effect.
    pub fn configure(&mut self, settings: Arc<Config>) {
        self.settings = settings;
    }

    /// The settings in effect.
    #[must_use]
    pub const fn settings(&self) -> &Arc<Config> {
        &self.settings
    }

    /// Sets the limits.
    pub const fn set_limits(&mut self, limits: DatabaseLimits) {
        self.limits = limits;
    }

    /// The limits.
    #[must_use]
    pub const fn limits(&self) -> &DatabaseLimits {
        &self.limits
    }

    /// The share of the memory for watches, bytes.
    #[must_use]
    pub fn watch_bytes_max(&self) -> u64 {
        self.limits.watches.bytes_beside(self.tree_and_connection_bytes())
    }

    /// The share of the memory for unread responses and events, bytes.
    #[must_use]
    pub fn unread_bytes_max(&self) -> usize {
        usize::try_from(self.limits.unread.bytes_beside(self.taken_bytes())).unwrap_or(usize::MAX)
    }

    /// Notes the memory that the client connections take now.
    pub fn note_connection_bytes(&self, bytes: u64) {
        self.connection_bytes.store(bytes, Relaxed);
    }

    fn tree_and_connection_bytes(&self) -> u64 {
        self.tree.held_bytes().saturating_add(self.connection_bytes.load(Relaxed))
    }

    /// The memory that cannot be borrowed now: that of the tree, of the connections, and of watches beyond their share, bytes.
    #[must_use]
    pub fn taken_bytes(&self) -> u64 {
        self.tree_and_connection_bytes().saturating_add(self.excess_watch_bytes.load(Relaxed))
    }

    /// Encoded lists of children may take a part of the share for unread responses.
    fn list_bytes_max(&self) -> usize {
        self.unread_bytes_max() / 4
    }

    pub(in crate::database::pipeline) fn prepare_list(&self, parent: ZnodeRef<'_>) -> ListState {
        self.tree.prepare_list(parent.id(), || self.list_bytes_max())
    }

    pub(super) fn old_version_bytes_max(&self) -> u64 {
        self.limits.old_versions.bytes_beside(self.taken_bytes())
    }

    /// Applies the shares that the tree and the connections leave now. The caller must not hold the lock of any connection.
    pub fn apply_client_memory_limits(&self, unread: &UnreadResponses, wake: &mut Vec<Waker>) {
        self.tree.age_lists(self.list_bytes_max());
        unread.limit(self.unread_bytes_max().saturating_sub(self.tree.list_bytes()));
        self.note_excess_watches();
        self.close_largest_watchers(wake);
    }

    /// The watches may have outgrown their share.
    pub(in crate::database::pipeline) fn note_excess_watches(&self) {
        self.has_excess_watches.store(true, Relaxed);
    }

    /// While the watches take more than is tolerated, closes the connection that is most to blame. Unlike a refused watch, that
    /// is noticed by every recipe. The caller must not hold the lock of any connection.
    #[inline]
    pub fn close_largest_watchers(&self, wake: &mut Vec<Waker>) {
        if self.has_excess_watches.load(Relaxed) {
            self.has_excess_watches.store(false, Relaxed);
            while self.close_largest_watcher(wake) {}
        }
    }

    /// Returns whether a connection had to be closed.
    #[cold]
    fn close_largest_watcher(&self, wake: &mut Vec<Waker>) -> bool {
        let share = self.watch_bytes_max();
        let watchers = self.watchers.lock();
        let bytes = watchers.table.memory_bytes();
        self.excess_watch_bytes.store(bytes.saturating_sub(share), Relaxed);
        // A client that leaks watches is stopped earlier: once the share is used, watches that look leaked are refused.
        // A cache that is disconnected sets all its watches again, and would be disconnected for ever. So it may use all free memory.
        let with_free_memory = self.limits.watches.bytes_with_all_free_memory(self.tree_and_connection_bytes());
        let tolerated = with_free_memory.max((share / 4).saturating_mul(5));
        if bytes <= tolerated {
            return false;
        }
        let Some((id, _)) = watchers.table.worst_holder() else { return false };
        let Some(connection) = watchers.connections.get(id.0 as usize).cloned().flatten() else { return false };
        let paths = watchers.table.num_paths_of(id);
        // `disconnect` locks the watches again.
        drop(watchers);
        if self.overload().reach(ClientLimit::Watches) {
            warn!(
                client = %connection.address(), session = %connection.lock().session(), paths, bytes,
                "closing a client's connection: its watches do not fit into the share of memoryMaxBytes for watches"
            );
        }
        wake.extend(connection.lock().abort());
        disconnect(self, &connection);
        true
    }
}
