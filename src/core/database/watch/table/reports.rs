//! Reads the data table in parts, between which it may change. A path keeps its slot for as long as it is watched.

use std::ops::Range;

use super::{WatchTable, WatchedPaths, WatcherId};

impl WatchTable {
    /// The numbers that watchers have or have had.
    pub fn watcher_ids(&self) -> impl Iterator<Item = WatcherId> + use<> {
        (0..self.by_watcher.len() as u32).map(WatcherId)
    }

    /// The slots of the paths that a watcher watches now, in ascending order.
    pub fn slots_of(&self, watcher: WatcherId) -> impl Iterator<Item = usize> + use<> {
        let ids = self.by_watcher.get(watcher.0 as usize).map(WatchedPaths::sorted_numbers);
        ids.into_iter().flatten().map(|id| id as usize)
    }

    /// The path in a slot, if this watcher has a data watch on it.
    #[must_use]
    pub fn data_path_of(&self, watcher: WatcherId, slot: usize) -> Option<&str> {
        self.paths.get(slot).filter(|watched| !watched.data.get(watcher).is_none()).map(|watched| &*watched.path)
    }

    /// The number of slots, including the free ones.
    #[must_use]
    pub fn num_slots(&self) -> usize {
        self.paths.len()
    }

    /// The total length of the watched paths, bytes.
    #[must_use]
    pub const fn path_bytes(&self) -> usize {
        self.path_bytes
    }

    /// The paths with data watches in these slots.
    pub fn data_paths_in(&self, slots: Range<usize>) -> impl Iterator<Item = &str> {
        let watched = slots.map_while(|slot| self.paths.get(slot));
        watched.filter(|watched| !watched.data.is_none()).map(|watched| &*watched.path)
    }
}
