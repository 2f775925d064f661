//! Sets watches, as far as memory and `maxWatchesPerSession` allow (docs/overload.md).

use super::ReadContext;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::watch::{WantedWatch, WatchTable, WatcherId};
use crate::metrics::ClientLimit;
use crate::wire::proto::{ErrorCode, WatcherType};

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

    #[inline(never)]
    fn watch(&self, state: &mut ConnectionState, kind: WantedWatch, path: &str) -> Result<(), ErrorCode> {
        let (limits, memory) = (self.database.limits(), &self.database.settings().memory);
        let added = self.database.watch(self.connection, state, |watches, id| {
            if memory.session_watches_max.is_some() || watches.memory_bytes() > limits.watches.least() {
                self.check_limits(watches, id, path, kind).map_err(|limit| (watches.num_paths_of(id), limit))?;
            }
            watches.set(path, id, kind);
            Ok(())
        });
        added.map_err(|(paths, limit): (usize, &str)| {
            if self.database.overload().reach(ClientLimit::Watches) {
                let (client, session) = (self.connection.address(), state.session());
                warn!(%client, %session, path = cut(path), paths, limit, "refusing a watch");
            }
            memory.error_code.into()
        })
    }

    /// The error is the limit that the connection has reached. For memory, only a leak is refused: caches do not retry.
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
        if watches.contains(path, id, WatcherType::Any) { Ok(()) } else { Err(limit) }
    }
}
