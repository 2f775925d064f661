//! Finds the watchers that leak. A cache may hold far more watches than one instance of a leaking application, but its znodes exist.

use super::{PATH_BYTES, WatchTable, WatcherId};

/// Watches on absent znodes are blamed for a shortage if they take at least this fraction of all.
const BLAMED_DIVISOR: u64 = 8;
/// A watcher whose watches on absent znodes take less is refused none, even if no other has more, bytes.
const LEAK_BYTES_MIN: usize = 64 << 10;

impl WatchTable {
    /// Notes whether the znode of a watched path does not exist.
    pub fn set_absent(&mut self, path: &str, is_absent: bool) {
        if !is_absent && self.absent_bytes == 0 {
            return;
        }
        let Some(watched) = self.path_id(path).map(|id| &mut self.paths[id as usize]) else { return };
        if std::mem::replace(&mut watched.is_absent, is_absent) == is_absent {
            return;
        }
        let bytes = PATH_BYTES + path.len();
        let change = |total: &mut usize| *total = if is_absent { *total + bytes } else { *total - bytes };
        change(&mut self.absent_bytes);
        watched.data.for_each(|watcher, _| change(&mut self.holdings[watcher.0 as usize].absent_bytes));
        watched.child.for_each(|watcher, _| {
            if watched.data.get(watcher).is_none() {
                change(&mut self.holdings[watcher.0 as usize].absent_bytes);
            }
        });
    }

    /// The watcher that is most to blame for a shortage of memory, and the bytes that it is blamed for.
    #[must_use]
    pub fn worst_holder(&self) -> Option<(WatcherId, usize)> {
        let has_leak = self.absent_bytes as u64 >= self.memory_bytes() / BLAMED_DIVISOR;
        let blamed = self.holdings.iter().map(|holding| if has_leak { holding.absent_bytes } else { holding.bytes });
        (0..).map(WatcherId).zip(blamed).filter(|(_, bytes)| *bytes > 0).max_by_key(|(_, bytes)| *bytes)
    }

    /// Whether one more watch on an absent znode looks like a leak: the watcher has many of those, and half as
    /// much as the worst holder. It has also never held as much, so it is not setting a watch again that has fired.
    #[must_use]
    pub fn is_leaking(&self, watcher: WatcherId, path: &str) -> bool {
        let holding = self.holdings.get(watcher.0 as usize).copied().unwrap_or_default();
        let more = PATH_BYTES + path.len();
        holding.bytes + more > holding.peak_bytes
            && holding.absent_bytes + more >= LEAK_BYTES_MIN
            && self.worst_holder().is_none_or(|(_, most)| holding.absent_bytes + more >= most / 2)
    }
}
