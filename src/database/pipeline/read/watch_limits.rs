//! Sets watches, as far as memory and `maxWatchesPerSession` allow (docs/overload.md).

use super::ReadContext;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::watch::{WatchKind, WatchModes, WatchTable, WatcherId};
use crate::metrics::ClientLimit;
use crate::wire::proto::{ErrorCode, WatcherType};

/// A connection that watches fewer paths is not the one that leaks watches. It may use the reserve, so that locks go on.
const FEW_PATHS: usize = 256;
/// A longer path cannot use the reserve, bytes.
const SHORT_PATH_BYTES: usize = 1024;
/// The reserve is this part of the memory for watches.
const RESERVE_PART: u64 = 4;

impl ReadContext<'_> {
    /// Sets a one-shot watch, if the request asks for one.
    #[inline]
    pub(super) fn try_watch(
        &self,
        state: &mut ConnectionState,
        watch: bool,
        kind: WatchKind,
        path: &str,
    ) -> Result<(), ErrorCode> {
        if !(watch && self.sets_watches) {
            return Ok(());
        }
        self.watch_within_limits(state, path, |watches, id| watches.add(kind, path, id, WatchModes::ONE_SHOT))
    }

    /// Calls `add` if the connection may watch `path`.
    #[inline]
    pub(super) fn watch_within_limits(
        &self,
        state: &mut ConnectionState,
        path: &str,
        add: impl FnOnce(&mut WatchTable, WatcherId),
    ) -> Result<(), ErrorCode> {
        let limits = self.database.limits();
        let added = self.database.watch(self.connection, state, |watches, id| {
            if limits.session_watches_max.is_some() || watches.memory_bytes() > limits.watch_bytes_max {
                self.check_limits(watches, id, path)?;
            }
            add(watches, id);
            Ok(())
        });
        added.map_err(|reached| self.refuse_watch(state, path, reached))
    }

    #[cold]
    fn refuse_watch(&self, state: &ConnectionState, path: &str, (paths, limit): (usize, &str)) -> ErrorCode {
        if self.database.overload().reach(ClientLimit::Watches) {
            let (client, session) = (self.connection.address(), state.session());
            tracing::warn!(%client, %session, path = cut(path), paths, limit, "refusing a watch");
        }
        ErrorCode::QUOTA_EXCEEDED
    }

    /// The error has the number of paths that the connection watches, and the limit that it has reached.
    #[inline(never)]
    fn check_limits(&self, watches: &WatchTable, id: WatcherId, path: &str) -> Result<(), (usize, &'static str)> {
        let paths = watches.num_paths_of(id);
        let may_use_reserve = paths < FEW_PATHS && path.len() <= SHORT_PATH_BYTES;
        let limit = if self.database.limits().session_watches_max.is_some_and(|max| paths >= max) {
            "maxWatchesPerSession"
        } else if watches.memory_bytes() > self.watch_bytes_max(may_use_reserve) {
            "the share of memoryMaxBytes for watches"
        } else {
            return Ok(());
        };
        if watches.contains(path, id, WatcherType::Any) { Ok(()) } else { Err((paths, limit)) }
    }

    fn watch_bytes_max(&self, with_reserve: bool) -> u64 {
        let bytes = self.database.watch_bytes_max();
        // The share shrinks while the tree grows, and the watches that exist stay. So the reserve follows the largest share.
        let largest = self.database.limits().watch_bytes_max.saturating_add(self.database.limits().data_bytes_max / 2);
        if with_reserve { largest.saturating_add(self.database.limits().watch_bytes_max / RESERVE_PART) } else { bytes }
    }

    /// Whether a client that has reconnected gets `count` more of its watches back. They cannot be refused one by one: it would
    /// miss events. So they may exceed the reserve, and beyond that the connection of a client with many is closed.
    pub(super) fn may_restore_watches(&self, state: &mut ConnectionState, count: usize) -> bool {
        let max = self.watch_bytes_max(true).saturating_add(self.database.limits().watch_bytes_max / RESERVE_PART);
        let (bytes, paths) = self.database.with_watches(|watches| {
            (watches.memory_bytes(), count + state.watcher.map_or(0, |id| watches.num_paths_of(id)))
        });
        if bytes <= max || paths < FEW_PATHS {
            return true;
        }
        if self.database.overload().reach(ClientLimit::Watches) {
            tracing::warn!(
                client = %self.connection.address(), session = %state.session(), paths, bytes,
                "closing a client's connection: its watches do not fit into the share of memoryMaxBytes for watches"
            );
        }
        state.cut_unwoken();
        false
    }
}
