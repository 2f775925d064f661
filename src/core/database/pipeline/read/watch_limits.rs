//! Sets watches, as far as memory and `maxWatchesPerSession` allow (docs/operator-guide/overload.md).

use tracing::warn;

use super::ReadContext;
use crate::database::pipeline::activity::abbreviate;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::watch::{WantedWatch, WatchTable, WatcherId};
use crate::metrics::ClientLimit;
use crate::wire::proto::{ErrorCode, WatcherType};

/// What the log says about a watch that was refused.
struct RefusedWatch<'a> {
    limit: &'a str,
    /// How many paths the connection watches.
    paths: usize,
}

impl ReadContext<'_> {
    /// Sets a watch, if the request asks for one.
    #[inline]
    pub(super) fn try_watch(
        &self,
        state: &mut ConnectionState,
        watch: bool,
        kind: WantedWatch,
        path: &str,
    ) -> Result<(), ErrorCode> {
        if watch && self.sets_watches { self.watch(state, kind, path) } else { Ok(()) }
    }

    /// Sets a watch, unless a limit refuses it.
    #[inline(never)]
    pub(super) fn watch(&self, state: &mut ConnectionState, kind: WantedWatch, path: &str) -> Result<(), ErrorCode> {
        let memory = &self.database.settings().memory;
        let added = self.database.watch(self.connection, state, |watches, id| {
            let may_reach_limit =
                memory.session_watches_max.is_some() || watches.memory_bytes() > self.database.limits().watches.least();
            if may_reach_limit && let Err(limit) = self.check_limits(watches, id, path, kind) {
                return Err(RefusedWatch { limit, paths: watches.num_paths_of(id) });
            }
            watches.set(path, id, kind);
            Ok(())
        });
        let Err(RefusedWatch { limit, paths }) = added else { return Ok(()) };
        if self.database.overload().reach(ClientLimit::Watches) {
            let client = self.connection.address();
            let session = state.session();
            warn!(%client, %session, path = abbreviate(path), paths, limit, "refusing a watch");
        }
        Err(memory.error_code.into())
    }

    /// Checks the limits for a new watch. The error names the one that the connection has reached.
    ///
    /// For memory, only a leak is refused: caches do not retry.
    #[inline(never)]
    fn check_limits(&self, watches: &WatchTable, id: WatcherId, path: &str, kind: WantedWatch) -> Result<(), &str> {
        let paths_max = self.database.settings().memory.session_watches_max;
        let limit = if paths_max.is_some_and(|max| watches.num_paths_of(id) >= max) {
            "maxWatchesPerSession"
        } else if watches.memory_bytes() <= self.database.watch_bytes_max() {
            return Ok(());
        } else if kind.is_absent() && watches.is_leaking(id, path) {
            "the share of memoryMaxBytes for watches"
        } else {
            self.database.note_excess_watches();
            return Ok(());
        };
        // A path that the connection watches already does not count again.
        if watches.contains(path, id, WatcherType::Any) { Ok(()) } else { Err(limit) }
    }
}
