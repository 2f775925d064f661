//! Sets watches as clients ask for them.

use super::{WatchKind, WatchModes, WatchTable, WatcherId};
use crate::wire::proto::{AddWatchMode, EventType, WatcherType};

/// The watch that a client asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WantedWatch {
    /// One event for the data of a znode.
    Data,
    /// One event for its children.
    Child,
    /// One event for a znode that does not exist.
    Creation,
    /// A persistent watch.
    Lasting {
        /// Whether it is recursive.
        mode: AddWatchMode,
        /// Whether the znode does not exist.
        is_absent: bool,
    },
}

impl WantedWatch {
    /// Whether its znode does not exist.
    #[must_use]
    pub const fn is_absent(self) -> bool {
        matches!(self, Self::Creation | Self::Lasting { is_absent: true, .. })
    }
}

impl WatchTable {
    /// Sets a watch.
    #[inline]
    pub fn set(&mut self, path: &str, watcher: WatcherId, wanted: WantedWatch) {
        match wanted {
            WantedWatch::Data | WantedWatch::Creation => self.add(WatchKind::Data, path, watcher, WatchModes::ONE_SHOT),
            WantedWatch::Child => self.add(WatchKind::Child, path, watcher, WatchModes::ONE_SHOT),
            WantedWatch::Lasting { mode: AddWatchMode::Persistent, .. } => {
                self.add(WatchKind::Data, path, watcher, WatchModes::PERSISTENT);
                self.add(WatchKind::Child, path, watcher, WatchModes::PERSISTENT);
            }
            WantedWatch::Lasting { mode: AddWatchMode::PersistentRecursive, .. } => {
                self.add(WatchKind::Data, path, watcher, WatchModes::RECURSIVE);
            }
        }
        if wanted.is_absent() {
            self.set_absent(path, true);
        }
    }

    /// Whether the client's library would hand this event to a one-shot watcher as well, and then forget that.
    #[must_use]
    pub fn would_use_up(&self, path: &str, watcher: WatcherId, event: EventType) -> bool {
        let has = |kind| self.contains(path, watcher, kind);
        match event {
            EventType::Created | EventType::DataChanged => has(WatcherType::Data),
            EventType::ChildrenChanged => has(WatcherType::Children),
            EventType::Deleted => has(WatcherType::Data) || has(WatcherType::Children),
        }
    }
}
