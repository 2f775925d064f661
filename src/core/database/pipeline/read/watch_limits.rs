//! Sets watches, as far as memory and `maxWatchesPerSession` allow (docs/overload.md).

use super::ReadContext;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::watch::{WatchKind, WatchModes, WatchTable, WatcherId};
use crate::metrics::ClientLimit;
use crate::wire::proto::{ErrorCode, WatcherType};

/// A connection whose watches on absent znodes take less does not leak them, even if no other has more, bytes.
const LEAK_BYTES_MIN: usize = 64 << 10;

/// What a one-shot watch waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OneShot {
    Data,
    Child,
    /// A znode that does not exist.
    Creation,
}

impl OneShot {
    pub(super) fn add(self, watches: &mut WatchTable, id: WatcherId, path: &str) {
        watches.add(
            if self == Self::Child { WatchKind::Child } else { WatchKind::Data },
            path,
            id,
            WatchModes::ONE_SHOT,
        );
    }
}

impl ReadContext<'_> {
    /// Sets a one-shot watch, if the request asks for one.
    #[inline]
    pub(super) fn try_watch(
        &self,
        state: &mut ConnectionState,
        watch: bool,
        kind: OneShot,
        path: &str,
    ) -> Result<(), ErrorCode> {
        if !(watch && self.sets_watches) {
            return Ok(());
        }
        self.watch_once(state, kind, path)
    }

    #[inline(never)]
    fn watch_once(&self, state: &mut ConnectionState, kind: OneShot, path: &str) -> Result<(), ErrorCode> {
        self.watch_within_limits(state, path, kind == OneShot::Creation, |watches, id| kind.add(watches, id, path))
    }

    /// Calls `add` if the connection may watch `path`.
    #[inline]
    pub(super) fn watch_within_limits(
        &self,
        state: &mut ConnectionState,
        path: &str,
        is_absent: bool,
        add: impl FnOnce(&mut WatchTable, WatcherId),
    ) -> Result<(), ErrorCode> {
        let (limits, memory) = (self.database.limits(), &self.database.settings().memory);
        let added = self.database.watch(self.connection, state, |watches, id| {
            if memory.session_watches_max.is_some() || watches.memory_bytes() > limits.watches.least() {
                self.check_limits(watches, id, path, is_absent)?;
            }
            add(watches, id);
            if is_absent {
                watches.set_absent(path, true);
            }
            Ok(())
        });
        added.map_err(|reached| self.refuse_watch(state, path, reached))
    }

    #[cold]
    fn refuse_watch(&self, state: &ConnectionState, path: &str, (paths, limit): (usize, &str)) -> ErrorCode {
        if self.database.overload().reach(ClientLimit::Watches) {
            let (client, session) = (self.connection.address(), state.session());
            warn!(%client, %session, path = cut(path), paths, limit, "refusing a watch");
        }
        self.database.settings().memory.error_code.into()
    }

    /// The error has the number of paths that the connection watches, and the limit that it has reached.
    #[inline(never)]
    fn check_limits(
        &self,
        watches: &WatchTable,
        id: WatcherId,
        path: &str,
        is_absent: bool,
    ) -> Result<(), (usize, &'static str)> {
        let paths = watches.num_paths_of(id);
        let limit = if self.database.settings().memory.session_watches_max.is_some_and(|max| paths >= max) {
            "maxWatchesPerSession"
        } else if watches.memory_bytes() <= self.database.watch_bytes_max() {
            return Ok(());
        } else if is_absent && watches.is_leaking(id, path, LEAK_BYTES_MIN) {
            "the share of memoryMaxBytes for watches"
        } else {
            self.database.note_excess_watches();
            return Ok(());
        };
        if watches.contains(path, id, WatcherType::Any) { Ok(()) } else { Err((paths, limit)) }
    }
}
