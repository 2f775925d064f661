//! Metrics for each namespace, which is a child of the root with everything below it (ops-surface.md 2).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::{Mutex, RwLock};

use super::Summary;

/// The maximum number of namespaces with metrics. Each one takes up to 36 KiB, and clients can create any number of names.
const NAMESPACES_MAX: usize = 1000;
/// This many namespaces keep their metrics after their znode is deleted, so that monitoring gets their last values, and one that
/// is created again continues them. All older ones make room for new namespaces.
const DELETED_MAX: usize = 32;
/// A namespace with a longer name has no metrics. Each report would repeat the name about ten times, even after its znode was
/// deleted.
const NAME_BYTES_MAX: usize = 256;
/// The size of a Stat, bytes. Each read counts its path, the data or names that it returns, and a Stat.
const READ_BYTES: usize = 68;

/// The metrics of one namespace.
#[derive(Debug)]
pub struct Namespace {
    name: Box<str>,
    read: Summary,
    written: Summary,
    quota_exceeded: AtomicU64,
    /// Whether it is no longer reported. A [`CachedNamespace`] can still hold it.
    is_dropped: AtomicBool,
}

impl Namespace {
    /// The name of the child of the root.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    fn has(&self, path: &str) -> bool {
        let below = path.as_bytes().get(1..).and_then(|path| path.strip_prefix(self.name.as_bytes()));
        below.is_some_and(|rest| rest.first().is_none_or(|byte| *byte == b'/'))
    }

    /// The sizes of reads, bytes.
    #[must_use]
    pub const fn read(&self) -> &Summary {
        &self.read
    }

    /// The sizes of writes, bytes.
    #[must_use]
    pub const fn written(&self) -> &Summary {
        &self.written
    }

    /// How many writes a hard quota has refused.
    #[must_use]
    pub fn quota_exceeded(&self) -> u64 {
        self.quota_exceeded.load(Relaxed)
    }
}

/// The namespace of a path, empty for the root. `None` if its name is too long for metrics.
#[must_use]
pub fn namespace_of(path: &str) -> Option<&str> {
    path.split('/').nth(1).filter(|name| name.len() <= NAME_BYTES_MAX)
}

/// The namespace of a client's last operation. The next operation is usually in the same one, which saves a lookup.
pub type CachedNamespace = Option<Arc<Namespace>>;

/// The metrics of the namespaces that have been read or written.
#[derive(Debug, Default)]
pub struct Namespaces {
    by_name: RwLock<BTreeMap<Box<str>, Arc<Namespace>>>,
    /// The names in `by_name` that have no znode, in the order in which that was noticed.
    deleted: Mutex<VecDeque<Box<str>>>,
}

impl Namespaces {
    /// Counts a read that returns `bytes` bytes of data or names.
    pub fn count_read(&self, path: &str, bytes: usize, last: &mut CachedNamespace) {
        if let Some(namespace) = self.find_or_create(path, last) {
            namespace.read.add((path.len() + bytes + READ_BYTES) as u64);
        }
    }

    /// Counts a write of `bytes` bytes of data.
    pub fn count_write(&self, path: &str, bytes: usize, last: &mut CachedNamespace) {
        if let Some(namespace) = self.find_or_create(path, last) {
            namespace.written.add((path.len() + bytes) as u64);
        }
    }

    /// Counts a write that a hard quota has refused.
    pub fn count_quota_exceeded(&self, path: &str) {
        if let Some(namespace) = self.find_or_create(path, &mut None) {
            namespace.quota_exceeded.fetch_add(1, Relaxed);
        }
    }

    /// All namespaces, sorted by name.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Namespace>> {
        self.by_name.read().values().cloned().collect()
    }

    /// Drops the metrics of deleted namespaces, except the most recent ones. `exists` tells whether a path has a znode.
    pub fn drop_deleted(&self, exists: impl Fn(&str) -> bool) {
        let is_deleted = |name: &str| !exists(&format!("/{name}"));
        let mut deleted = self.deleted.lock();
        deleted.retain(|name| is_deleted(name));
        let new: Vec<_> =
            self.by_name.read().keys().filter(|name| is_deleted(name) && !deleted.contains(name)).cloned().collect();
        deleted.extend(new);
        let excess = deleted.len().saturating_sub(DELETED_MAX);
        for namespace in deleted.drain(..excess).filter_map(|name| self.by_name.write().remove(&name)) {
            namespace.is_dropped.store(true, Relaxed);
        }
    }

    /// Sets the counts of refused writes to 0.
    pub(super) fn reset_counters(&self) {
        self.by_name.read().values().for_each(|namespace| namespace.quota_exceeded.store(0, Relaxed));
    }

    pub(super) fn for_each(&self, apply: impl Fn(&Summary)) {
        self.by_name.read().values().flat_map(|namespace| [&namespace.read, &namespace.written]).for_each(apply);
    }

    /// Finds or creates the namespace of a path. `None` for the root, and if there are too many namespaces.
    fn find_or_create<'l>(&self, path: &str, last: &'l mut CachedNamespace) -> Option<&'l Namespace> {
        if last.as_ref().is_none_or(|known| !known.has(path) || known.is_dropped.load(Relaxed)) {
            let name = namespace_of(path).filter(|name| !name.is_empty())?;
            *last = self.find(name);
        }
        last.as_deref()
    }

    fn find(&self, name: &str) -> CachedNamespace {
        if let Some(known) = self.by_name.read().get(name) {
            return Some(Arc::clone(known));
        }
        let mut all = self.by_name.write();
        if all.len() >= NAMESPACES_MAX && !all.contains_key(name) {
            return None;
        }
        let namespace = all.entry(name.into()).or_insert_with(|| {
            let (read, written, quota_exceeded, is_dropped) = Default::default();
            Arc::new(Namespace { name: name.into(), read, written, quota_exceeded, is_dropped })
        });
        Some(Arc::clone(namespace))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_counted_by_the_first_name_of_a_path() {
        let (namespaces, mut last) = (Namespaces::default(), None);
        namespaces.count_read("/a/b", 10, &mut last);
        namespaces.count_read("/a", 0, &mut last);
        namespaces.count_write("/b", 7, &mut last);
        namespaces.count_read("/bc", 1, &mut last);
        namespaces.count_quota_exceeded("/b/c");
        for root in ["/", ""] {
            namespaces.count_read(root, 1, &mut last);
        }
        let all = namespaces.all();
        let totals = |summary: &Summary| (summary.count(), summary.sum());
        let totals = |namespace: &Namespace| {
            let (read, written) = (totals(namespace.read()), totals(namespace.written()));
            (namespace.name().to_owned(), read, written, namespace.quota_exceeded())
        };
        let all: Vec<_> = all.iter().map(|namespace| totals(namespace)).collect();
        let expected = [("a", (2, 152), (0, 0), 0), ("b", (0, 0), (1, 9), 1), ("bc", (1, 72), (0, 0), 0)];
        assert_eq!(all, expected.map(|(name, read, written, exceeded)| (name.to_owned(), read, written, exceeded)));
        namespaces.reset_counters();
        namespaces.for_each(Summary::reset);
        assert_eq!(namespaces.all().iter().map(|one| one.read().count() + one.quota_exceeded()).sum::<u64>(), 0);
    }

    #[test]
    fn a_namespace_with_a_long_name_has_no_metrics() {
        let (namespaces, mut last) = (Namespaces::default(), None);
        let path = |length| format!("/{}/x", "n".repeat(length));
        namespaces.count_write(&path(NAME_BYTES_MAX + 1), 1, &mut last);
        namespaces.count_quota_exceeded(&path(1 << 20));
        assert!(namespaces.all().is_empty() && last.is_none());
        namespaces.count_write(&path(NAME_BYTES_MAX), 1, &mut last);
        assert_eq!(namespaces.all().len(), 1);
    }

    #[test]
    fn deleted_namespaces_make_room_for_new_ones() {
        let (namespaces, mut cached) = (Namespaces::default(), None);
        namespaces.count_write("/stays", 1, &mut None);
        namespaces.count_write("/returns", 1, &mut cached);
        for n in 10_000..10_000 + 2 * NAMESPACES_MAX {
            namespaces.count_write(&format!("/{n}"), 1, &mut None);
            namespaces.drop_deleted(|path| path == "/stays");
        }
        namespaces.count_write("/returns", 1, &mut cached);
        let all = namespaces.all();
        let names: Vec<_> = all.iter().map(|namespace| namespace.name()).collect();
        assert_eq!(names[DELETED_MAX - 1..], ["11999", "returns", "stays"]);
        assert!(all.iter().all(|namespace| namespace.written().count() == 1));
    }

    #[test]
    fn the_number_of_namespaces_is_limited() {
        let (namespaces, mut last) = (Namespaces::default(), None);
        (0..=NAMESPACES_MAX).for_each(|n| namespaces.count_write(&format!("/{n}"), 1, &mut last));
        assert_eq!((namespaces.all().len(), last.is_none()), (NAMESPACES_MAX, true));
        namespaces.count_write("/7/x", 1, &mut last);
        assert_eq!(last.map(|last| last.written().count()), Some(2));
    }
}
