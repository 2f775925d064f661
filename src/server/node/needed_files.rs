//! Which snapshot and which logs the next start would need, and whether they are still there.
//!
//! The directory alone cannot tell: a log that ends an epoch leaves no gap in the zxids. So the server remembers its files.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::database::storage::Disk;
use crate::database::storage::log_files::{LogFile, files_from, list_logs};
use crate::database::storage::snapshot_files::{SnapshotFile, list_snapshots};
use crate::wire::ids::Zxid;

#[derive(Debug)]
pub(super) struct NeededFiles {
    /// Its lock is held while the directories are listed, and while the server itself removes files that were needed.
    known: Mutex<FileSet>,
    /// The logs that have begun since the last check. The log thread must not wait for that check.
    new_logs: Mutex<Vec<Zxid>>,
    last_logged: AtomicI64,
}

/// The newest snapshot, and the first zxids of logs.
#[derive(Debug, Default)]
struct FileSet {
    snapshot: Option<SnapshotFile>,
    logs: BTreeSet<Zxid>,
}

impl FileSet {
    /// The logs are listed first. Those that a purge has removed by then are older than the snapshot.
    fn list(disk: &dyn Disk) -> io::Result<Self> {
        let logs = list_logs(disk)?.into_iter().map(|log| log.zxid).collect();
        Ok(Self { logs, snapshot: list_snapshots(disk)?.into_iter().next() })
    }

    fn snapshot_zxid(&self) -> Option<Zxid> {
        self.snapshot.as_ref().map(|file| file.zxid)
    }
}

/// A file that somebody else has removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MissingFile {
    pub(super) name: String,
    /// The newest snapshot that is left.
    pub(super) snapshot: Option<Zxid>,
}

impl NeededFiles {
    /// The files become known with the first check.
    pub(super) fn new(last_logged: Zxid) -> Self {
        Self { known: Mutex::default(), new_logs: Mutex::default(), last_logged: last_logged.0.into() }
    }

    /// The log has been written up to `last`. `new_file` is the first txn of a log that has begun.
    pub(super) fn note_logged(&self, last: Zxid, new_file: Option<Zxid>) {
        self.last_logged.store(last.0, Relaxed);
        if let Some(first) = new_file {
            self.new_logs.lock().push(first);
        }
    }

    /// Runs `change`, in which the server may remove any of its files. The log thread must be stopped.
    pub(super) fn while_changing<T>(&self, disk: &dyn Disk, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let mut known = self.known.lock();
        known.logs.extend(self.new_logs.lock().drain(..));
        let before = FileSet::list(disk)?;
        let changed = change()?;
        let after = FileSet::list(disk)?;
        known.logs.retain(|log| after.logs.contains(log) || !before.logs.contains(log));
        if before.snapshot_zxid() >= known.snapshot_zxid() {
            known.snapshot = after.snapshot;
        }
        Ok(changed)
    }

    /// Returns a needed file that is gone, until a newer snapshot has made it unnecessary.
    pub(super) fn find_missing(&self, disk: &dyn Disk) -> io::Result<Option<MissingFile>> {
        let mut known = self.known.lock();
        known.logs.extend(self.new_logs.lock().drain(..));
        let last_logged = Zxid(self.last_logged.load(Relaxed));
        let present = FileSet::list(disk)?;
        let missing = |name: &str| Some(MissingFile { name: name.to_owned(), snapshot: present.snapshot_zxid() });
        if present.snapshot_zxid() < known.snapshot_zxid() {
            return Ok(known.snapshot.as_ref().and_then(|file| missing(&file.name)));
        }
        known.snapshot.clone_from(&present.snapshot);
        let Some(snapshot) = known.snapshot_zxid() else { return Ok(None) };
        let logs: Vec<_> = known.logs.union(&present.logs).map(|first| LogFile::new(*first)).collect();
        let needed = files_from(&logs, Zxid(snapshot.0.saturating_add(1)));
        known.logs = needed.iter().map(|log| log.zxid).collect();
        // The snapshot may have all txns of the last log. That log stays known, because it may still be open.
        let is_covered = matches!(needed, [only] if only.zxid <= snapshot && last_logged <= snapshot);
        let gone = needed.iter().find(|log| !present.logs.contains(&log.zxid) && !is_covered);
        Ok(gone.and_then(|log| missing(&log.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::{Dir, MemoryDisk};

    struct Files(MemoryDisk, NeededFiles);

    fn dir(name: &str) -> Dir {
        if name.starts_with("log") { Dir::Logs } else { Dir::Snapshots }
    }

    impl Files {
        fn new(names: &str) -> Self {
            let files = Self(MemoryDisk::new(), NeededFiles::new(Zxid::ZERO));
            names.split(' ').for_each(|name| files.add(name));
            assert_eq!(files.missing(), "");
            files
        }

        fn add(&self, name: &str) {
            self.0.put(dir(name), name, "");
        }

        fn without(&self, names: &str) -> String {
            names.split(' ').for_each(|name| self.0.remove(dir(name), name).expect("there"));
            self.missing()
        }

        fn missing(&self) -> String {
            self.1.find_missing(&self.0).expect("lists").map(|file| file.name).unwrap_or_default()
        }
    }

    #[test]
    fn only_the_newest_snapshot_and_the_logs_after_it_are_needed() {
        let files = Files::new("snapshot.0 log.1 snapshot.5 log.4 log.7 log.100000001");
        assert_eq!(files.without("snapshot.0 log.1"), "");
        assert_eq!(files.without("log.7"), "log.7");
        files.add("snapshot.100000001");
        assert_eq!(files.without("snapshot.5 log.4"), "");
        assert_eq!(files.without("snapshot.100000001"), "snapshot.100000001");
        files.add("snapshot.100000001");
        assert_eq!(files.missing(), "");
    }

    #[test]
    fn a_log_is_missed_even_if_no_check_has_seen_it() {
        let files = Files::new("snapshot.0");
        files.1.note_logged(Zxid(3), Some(Zxid(1)));
        assert_eq!(files.missing(), "log.1");
        files.add("snapshot.3");
        assert_eq!(files.missing(), "");
        files.1.note_logged(Zxid(4), None);
        assert_eq!(files.missing(), "log.1", "it was still open");
    }

    #[test]
    fn the_servers_own_removals_are_not_missed_and_hide_no_others() {
        let files = Files::new("snapshot.0 log.1 log.4 snapshot.8 log.9");
        let remove = |name| files.1.while_changing(&files.0, || files.0.remove(dir(name), name)).expect("removes");
        remove("snapshot.8");
        assert_eq!(files.missing(), "");
        assert_eq!(files.without("log.1"), "log.1");
        remove("log.9");
        assert_eq!(files.missing(), "log.1");
    }
}
