//! The watch tables, indexed by path and by watcher.

mod leaks;
mod reports;
mod requests;

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::{HashSet, HashTable};

pub use self::requests::WantedWatch;
use super::packed_map::PackedMap;
use super::{WatchKind, WatcherId};
use crate::wire::path;
use crate::wire::proto::WatcherType;

/// How a watcher watches a path in one table. A watcher can use several modes at once, as in Apache since 3.9.0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WatchModes(u8);

impl WatchModes {
    /// One event, then the watch is removed.
    pub const ONE_SHOT: WatchModes = WatchModes(1);
    /// Events for this path, until the watch is removed.
    pub const PERSISTENT: WatchModes = WatchModes(2);
    /// Events for this path and all paths below it, until the watch is removed.
    pub const RECURSIVE: WatchModes = WatchModes(4);
    /// All modes.
    pub const ANY: WatchModes = WatchModes(7);

    /// Whether both have a mode in common.
    #[must_use]
    pub const fn intersects(self, other: WatchModes) -> bool {
        self.0 & other.0 != 0
    }

    const fn without(self, other: WatchModes) -> WatchModes {
        WatchModes(self.0 & !other.0)
    }

    const fn is_none(self) -> bool {
        self.0 == 0
    }
}

type PathId = u32;

/// From this number on, the watchers of a path are a crowd.
const CROWD_MIN: usize = 64;

/// The watchers of one path in one table.
#[derive(Debug, Default)]
struct PathWatchers(PackedMap<{ WatchModes::ANY.0.count_ones() }>);

impl PathWatchers {
    fn get(&self, watcher: WatcherId) -> WatchModes {
        WatchModes(self.0.get(watcher.0))
    }

    /// Adds modes. Returns those that the watcher had before.
    fn add(&mut self, watcher: WatcherId, modes: WatchModes) -> WatchModes {
        WatchModes(self.0.add(watcher.0, modes.0))
    }

    /// Removes modes. Returns those that the watcher had before.
    fn remove(&mut self, watcher: WatcherId, modes: WatchModes) -> WatchModes {
        WatchModes(self.0.remove(watcher.0, modes.0))
    }

    const fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    fn len(&self) -> usize {
        self.0.len()
    }

    fn for_each(&self, mut each: impl FnMut(WatcherId, WatchModes)) {
        self.0.iter().for_each(|(watcher, modes)| each(WatcherId(watcher), WatchModes(modes)));
    }

    /// Visits a crowd in ascending order. Sorting the words is cheaper than sorting the watchers later, and equal crowds then give
    /// equal lists.
    fn for_each_triggered(&self, mut each: impl FnMut(WatcherId, WatchModes)) {
        if matches!(self.0, PackedMap::Many(_)) && self.len() >= CROWD_MIN {
            self.0.sorted().for_each(|(watcher, modes)| each(WatcherId(watcher), WatchModes(modes)));
        } else {
            self.for_each(each);
        }
    }
}

/// The paths that one watcher watches: their ids have the value [`WATCHED`].
type WatchedPaths = PackedMap<1>;
const WATCHED: u8 = 1;

#[derive(Debug, Default)]
struct WatchedPath {
    path: Box<str>,
    data: PathWatchers,
    child: PathWatchers,
    /// Whether the znode does not exist. Watches that leak are on such paths.
    is_absent: bool,
}

impl WatchedPath {
    fn watchers(&mut self, kind: WatchKind) -> &mut PathWatchers {
        match kind {
            WatchKind::Data => &mut self.data,
            WatchKind::Child => &mut self.child,
        }
    }
}

/// The numbers that `wchs` prints. They count the data table only (ops-surface.md 1.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WatchSummary {
    /// Connections with watches.
    pub watchers: usize,
    /// Watched paths.
    pub paths: usize,
    /// Watches: pairs of a path and a connection.
    pub total: usize,
}

/// What the paths of one watcher would take if no other watched them, bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Holding {
    bytes: usize,
    peak_bytes: usize,
    /// The part of `bytes` for absent znodes.
    absent_bytes: usize,
}

/// All watches of one server.
#[derive(Debug, Default)]
pub struct WatchTable {
    hasher: FixedState,
    index: HashTable<PathId>,
    paths: Vec<WatchedPath>,
    free: Vec<PathId>,
    /// Indexed by the number of the watcher. Numbers are dense.
    by_watcher: Vec<WatchedPaths>,
    /// Indexed in the same way.
    holdings: Vec<Holding>,
    /// Pairs of path and watcher, in both tables.
    total: usize,
    /// Pairs with the recursive mode. While there are none, ancestors of a changed path need not be checked.
    recursive: usize,
    /// The total length of the watched paths.
    path_bytes: usize,
    /// What the paths of absent znodes take, bytes.
    absent_bytes: usize,
}

/// What a watched path takes beside its text, and what a watch takes, bytes. Both allow for the spare room in tables.
const PATH_BYTES: usize = 128;
const WATCH_BYTES: usize = 16;

impl WatchTable {
    /// No watches. Clients choose the paths, so they should not know `hash_seed`.
    #[must_use]
    pub fn new(hash_seed: u64) -> Self {
        Self { hasher: FixedState::with_seed(hash_seed), ..Self::default() }
    }

    /// Adds a watch.
    pub fn add(&mut self, kind: WatchKind, path: &str, watcher: WatcherId, modes: WatchModes) {
        let id = self.add_path(path);
        let before = self.paths[id as usize].watchers(kind).add(watcher, modes);
        if before.is_none() {
            self.total += 1;
        }
        if modes.intersects(WatchModes::RECURSIVE) && !before.intersects(WatchModes::RECURSIVE) {
            self.recursive += 1;
        }
        let number = watcher.0 as usize;
        if number >= self.by_watcher.len() {
            self.by_watcher.resize_with(number + 1, WatchedPaths::default);
            self.holdings.resize_with(number + 1, Holding::default);
        }
        if self.by_watcher[number].add(id, WATCHED) != WATCHED {
            let holding = &mut self.holdings[number];
            holding.bytes += PATH_BYTES + path.len();
            holding.peak_bytes = holding.peak_bytes.max(holding.bytes);
            if self.paths[id as usize].is_absent {
                holding.absent_bytes += PATH_BYTES + path.len();
            }
        }
    }

    /// Triggers the watches on `path` in one table: appends each watcher to `triggered` once, and removes the one-shot
    /// watches.
    pub fn trigger(&mut self, kind: WatchKind, path: &str, triggered: &mut Vec<WatcherId>) {
        let start = triggered.len();
        if let Some(id) = self.path_id(path) {
            let watchers = self.paths[id as usize].watchers(kind);
            let mut spent = Vec::new();
            let mut is_all_spent = true;
            watchers.for_each_triggered(|watcher, modes| {
                triggered.push(watcher);
                is_all_spent &= modes == WatchModes::ONE_SHOT;
                if modes.intersects(WatchModes::ONE_SHOT) {
                    spent.push(watcher);
                }
            });
            if is_all_spent {
                *watchers = PathWatchers::default();
                spent.into_iter().for_each(|watcher| self.note_removal(id, kind, watcher));
            } else {
                spent.into_iter().for_each(|watcher| self.remove_modes(id, kind, watcher, WatchModes::ONE_SHOT));
            }
            self.remove_if_unwatched(id);
        }
        if kind == WatchKind::Data && self.recursive > 0 {
            self.trigger_recursive(path, start, triggered);
        }
    }

    fn trigger_recursive(&self, path: &str, start: usize, triggered: &mut Vec<WatcherId>) {
        let before = triggered.len();
        for id in path::ancestors(path).filter_map(|ancestor| self.path_id(ancestor)) {
            self.paths[id as usize].data.for_each_triggered(|watcher, modes| {
                if modes.intersects(WatchModes::RECURSIVE) {
                    triggered.push(watcher);
                }
            });
        }
        if triggered.len() > before {
            let mut all = triggered.split_off(start);
            all.sort_unstable();
            all.dedup();
            triggered.append(&mut all);
        }
    }

    /// Whether the watcher has a watch of this type (semantics.md 6.1).
    #[must_use]
    pub fn contains(&self, path: &str, watcher: WatcherId, wanted: WatcherType) -> bool {
        let Some(id) = self.path_id(path) else { return false };
        let watched = &self.paths[id as usize];
        let (data, child) = match wanted {
            WatcherType::Children => (None, Some(WatchModes::ONE_SHOT)),
            WatcherType::Data => (Some(WatchModes::ONE_SHOT), None),
            WatcherType::Any => (Some(WatchModes::ANY), Some(WatchModes::ANY)),
            WatcherType::Persistent => (Some(WatchModes::PERSISTENT), None),
            WatcherType::PersistentRecursive => (Some(WatchModes::RECURSIVE), None),
        };
        data.is_some_and(|modes| watched.data.get(watcher).intersects(modes))
            || child.is_some_and(|modes| watched.child.get(watcher).intersects(modes))
    }

    /// Removes the watches of this type. Returns whether there were any.
    pub fn remove(&mut self, path: &str, watcher: WatcherId, wanted: WatcherType) -> bool {
        if !self.contains(path, watcher, wanted) {
            return false;
        }
        let Some(id) = self.path_id(path) else { return false };
        let (data, child) = match wanted {
            WatcherType::Children => (WatchModes(0), WatchModes::ONE_SHOT),
            WatcherType::Data => (WatchModes::ONE_SHOT, WatchModes(0)),
            WatcherType::Any => (WatchModes::ANY, WatchModes::ANY),
            WatcherType::Persistent => (WatchModes::PERSISTENT, WatchModes::PERSISTENT),
            WatcherType::PersistentRecursive => (WatchModes::RECURSIVE, WatchModes(0)),
        };
        self.remove_modes(id, WatchKind::Data, watcher, data);
        self.remove_modes(id, WatchKind::Child, watcher, child);
        self.remove_if_unwatched(id);
        true
    }

    /// The paths that are watched in either table.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        let watched = self.paths.iter().filter(|watched| !watched.data.is_none() || !watched.child.is_none());
        watched.map(|watched| &*watched.path)
    }

    /// The watchers of this path itself in one table.
    #[must_use]
    pub fn watchers_of(&self, kind: WatchKind, path: &str) -> Vec<(WatcherId, WatchModes)> {
        let mut found = Vec::new();
        if let Some(watched) = self.path_id(path).map(|id| &self.paths[id as usize]) {
            let watchers = if kind == WatchKind::Data { &watched.data } else { &watched.child };
            watchers.for_each(|watcher, modes| found.push((watcher, modes)));
        }
        found
    }

    /// Removes all watches of a closed connection.
    pub fn remove_watcher(&mut self, watcher: WatcherId) {
        let paths = self.by_watcher.get_mut(watcher.0 as usize).map(std::mem::take).unwrap_or_default();
        for (id, _) in paths.iter() {
            self.remove_modes(id, WatchKind::Data, watcher, WatchModes::ANY);
            self.remove_modes(id, WatchKind::Child, watcher, WatchModes::ANY);
            self.remove_if_unwatched(id);
        }
        if let Some(holding) = self.holdings.get_mut(watcher.0 as usize) {
            *holding = Holding::default();
        }
    }

    /// The metric `watch_count`: pairs of path and connection in both tables.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.total
    }

    /// An estimate of the memory that the watches take, bytes.
    #[must_use]
    #[inline]
    pub fn memory_bytes(&self) -> u64 {
        (self.path_bytes + self.index.len() * PATH_BYTES + self.total * WATCH_BYTES) as u64
    }

    /// The number of paths that a watcher watches.
    #[must_use]
    pub fn num_paths_of(&self, watcher: WatcherId) -> usize {
        self.by_watcher.get(watcher.0 as usize).map_or(0, WatchedPaths::len)
    }

    /// The paths that a watcher watches, in no order.
    pub fn paths_of(&self, watcher: WatcherId) -> impl Iterator<Item = &str> {
        let ids = self.by_watcher.get(watcher.0 as usize).into_iter().flat_map(WatchedPaths::iter);
        ids.map(|(id, _)| &*self.paths[id as usize].path)
    }

    /// Whether there are no watches.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// The watchers with the most paths, at most `limit`.
    #[must_use]
    pub fn most(&self, limit: usize) -> Vec<(WatcherId, usize)> {
        let counts = (0..).zip(&self.by_watcher).map(|(number, places)| (WatcherId(number), places.len()));
        let mut most: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
        most.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        most.truncate(limit);
        most
    }

    /// The size of the data table.
    #[must_use]
    pub fn summary(&self) -> WatchSummary {
        let mut watchers = HashSet::<WatcherId, FixedState>::default();
        let mut summary = WatchSummary::default();
        for watched in self.paths.iter().filter(|watched| !watched.data.is_none()) {
            summary.paths += 1;
            summary.total += watched.data.len();
            watched.data.for_each(|watcher, _| {
                watchers.insert(watcher);
            });
        }
        summary.watchers = watchers.len();
        summary
    }

    /// How many connections watch this path itself, in either table.
    #[must_use]
    pub fn count_at(&self, path: &str) -> usize {
        self.path_id(path).map_or(0, |id| {
            let watched = &self.paths[id as usize];
            watched.data.len() + watched.child.len()
        })
    }

    fn path_id(&self, path: &str) -> Option<PathId> {
        let hash = self.hasher.hash_one(path);
        self.index.find(hash, |&id| *self.paths[id as usize].path == *path).copied()
    }

    fn add_path(&mut self, path: &str) -> PathId {
        if let Some(id) = self.path_id(path) {
            return id;
        }
        let id = self.free.pop().unwrap_or_else(|| {
            self.paths.push(WatchedPath::default());
            (self.paths.len() - 1) as PathId
        });
        self.paths[id as usize].path = path.into();
        self.path_bytes += path.len();
        let Self { hasher, index, paths, .. } = self;
        index.insert_unique(hasher.hash_one(path), id, |&id| hasher.hash_one(&*paths[id as usize].path));
        id
    }

    /// Removes modes of one watcher in one table.
    fn remove_modes(&mut self, id: PathId, kind: WatchKind, watcher: WatcherId, modes: WatchModes) {
        let before = self.paths[id as usize].watchers(kind).remove(watcher, modes);
        if modes.intersects(WatchModes::RECURSIVE) && before.intersects(WatchModes::RECURSIVE) {
            self.recursive -= 1;
        }
        if !before.is_none() && before.without(modes).is_none() {
            self.note_removal(id, kind, watcher);
        }
    }

    /// The watcher no longer watches this path in one table.
    #[inline]
    fn note_removal(&mut self, id: PathId, kind: WatchKind, watcher: WatcherId) {
        let watched = &self.paths[id as usize];
        let other_table = match kind {
            WatchKind::Data => &watched.child,
            WatchKind::Child => &watched.data,
        };
        self.total -= 1;
        if other_table.get(watcher).is_none()
            && let Some(paths) = self.by_watcher.get_mut(watcher.0 as usize)
        {
            paths.remove(id, WATCHED);
            let (holding, bytes) = (&mut self.holdings[watcher.0 as usize], PATH_BYTES + watched.path.len());
            holding.bytes -= bytes;
            holding.absent_bytes -= if watched.is_absent { bytes } else { 0 };
        }
    }

    /// Removes a path that nobody watches any more.
    fn remove_if_unwatched(&mut self, id: PathId) {
        let watched = &self.paths[id as usize];
        if !watched.data.is_none() || !watched.child.is_none() {
            return;
        }
        let hash = self.hasher.hash_one(&*watched.path);
        if let Ok(entry) = self.index.find_entry(hash, |&other| other == id) {
            entry.remove();
            self.path_bytes -= watched.path.len();
            self.absent_bytes -= if watched.is_absent { PATH_BYTES + watched.path.len() } else { 0 };
            self.paths[id as usize] = WatchedPath::default();
            self.free.push(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: WatcherId = WatcherId(1);
    const B: WatcherId = WatcherId(2);

    impl WatchTable {
        fn watches_of_all(&self) -> usize {
            self.by_watcher.iter().filter(|paths| !paths.is_empty()).count()
        }
    }

    fn fire(watches: &mut WatchTable, kind: WatchKind, path: &str) -> Vec<WatcherId> {
        let mut triggered = Vec::new();
        watches.trigger(kind, path, &mut triggered);
        triggered.sort_unstable();
        triggered
    }

    #[test]
    fn a_one_shot_watch_fires_once() {
        let mut watches = WatchTable::default();
        watches.add(WatchKind::Data, "/a", A, WatchModes::ONE_SHOT);
        watches.add(WatchKind::Data, "/a", A, WatchModes::ONE_SHOT);
        watches.add(WatchKind::Data, "/a", B, WatchModes::ONE_SHOT);
        assert_eq!(watches.len(), 2);
        assert_eq!(fire(&mut watches, WatchKind::Data, "/a"), [A, B]);
        assert_eq!(fire(&mut watches, WatchKind::Data, "/a"), []);
        assert!(watches.is_empty() && watches.watches_of_all() == 0 && watches.index.is_empty());
    }

    #[test]
    fn a_watcher_with_several_modes_is_triggered_once() {
        let mut watches = WatchTable::default();
        watches.add(WatchKind::Data, "/a", A, WatchModes::ONE_SHOT);
        watches.add(WatchKind::Data, "/a", A, WatchModes::PERSISTENT);
        watches.add(WatchKind::Data, "/", A, WatchModes::RECURSIVE);
        assert_eq!(fire(&mut watches, WatchKind::Data, "/a"), [A]);
        assert!(!watches.contains("/a", A, WatcherType::Data));
        assert!(watches.contains("/a", A, WatcherType::Persistent));
    }

    #[test]
    fn recursive_watches_cover_descendants_but_not_paths_with_the_same_beginning() {
        let mut watches = WatchTable::default();
        watches.add(WatchKind::Data, "/v/p", A, WatchModes::RECURSIVE);
        assert_eq!(fire(&mut watches, WatchKind::Data, "/v/p/x/y"), [A]);
        assert_eq!(fire(&mut watches, WatchKind::Data, "/v/pp"), []);
        assert_eq!(fire(&mut watches, WatchKind::Child, "/v/p/x"), []);
        assert!(watches.remove("/v/p", A, WatcherType::PersistentRecursive));
        assert_eq!((watches.recursive, fire(&mut watches, WatchKind::Data, "/v/p")), (0, vec![]));
    }

    #[test]
    fn a_watch_in_the_other_table_stays_until_its_watcher_leaves() {
        let mut watches = WatchTable::default();
        watches.add(WatchKind::Data, "/a", A, WatchModes::ONE_SHOT);
        watches.add(WatchKind::Child, "/a", A, WatchModes::ONE_SHOT);
        assert_eq!(fire(&mut watches, WatchKind::Data, "/a"), [A]);
        assert_eq!((watches.len(), watches.most(1)), (1, vec![(A, 1)]));
        watches.remove_watcher(A);
        assert!(watches.is_empty() && watches.index.is_empty() && watches.memory_bytes() == 0);
    }

    #[test]
    fn watches_are_removed_with_their_watcher() {
        let mut watches = WatchTable::default();
        for (path, modes) in
            [("/a", WatchModes::ONE_SHOT), ("/b", WatchModes::PERSISTENT), ("/c", WatchModes::RECURSIVE)]
        {
            watches.add(WatchKind::Data, path, A, modes);
            watches.add(WatchKind::Child, path, B, modes);
        }
        watches.remove_watcher(A);
        assert_eq!((watches.len(), watches.summary()), (3, WatchSummary::default()));
        watches.remove_watcher(B);
        assert!(watches.is_empty() && watches.watches_of_all() == 0 && watches.index.is_empty());
    }
}
