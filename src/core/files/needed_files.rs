//! Which snapshot and which logs the next start would need, and whether they are still there.
//!
//! The directory alone cannot tell: a log that ends an epoch leaves no gap in the zxids. So the server remembers its files.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read};
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use crate::database::storage::log_files::{LogFile, files_with_txns_from, list_logs};
use crate::database::storage::snapshot_files::{SnapshotFile, list_snapshots, looks_complete};
use crate::database::storage::{Dir, Disk};
use crate::wire::ids::Zxid;

/// Logs by their first zxid. One that may be open has its [`Disk::identity`]: if a copy replaces it, later txns are not in the copy.
type Logs = BTreeMap<Zxid, Option<u64>>;

/// The files that a server knows to be needed.
#[derive(Debug)]
pub struct NeededFiles {
    /// Its lock is held while the directories are listed, and while the server itself removes files that were needed.
    known: Mutex<FileSet>,
    /// The logs that have begun since the last check. The log thread must not wait for that check.
    new_logs: Mutex<Logs>,
    last_logged: AtomicI64,
    /// The file or directory that the last check has missed, and that is not replaced yet.
    pub missing: Mutex<Option<String>>,
}

/// The newest snapshot, and the logs after it.
#[derive(Debug, Default)]
struct FileSet {
    snapshot: Option<SnapshotFile>,
    logs: Logs,
    /// Whether `logs` has those that were there before the log thread began.
    is_listed: bool,
    /// Logs that somebody has emptied, and that no start needs any more.
    emptied: BTreeSet<Zxid>,
}

/// A file that somebody else has removed, emptied or replaced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingFile {
    /// Its name.
    pub name: String,
    /// The newest snapshot that is left.
    pub snapshot: Option<Zxid>,
}

impl NeededFiles {
    /// The files become known with the first check.
    pub(super) fn new(last_logged: Zxid) -> Self {
        Self {
            known: Mutex::default(),
            new_logs: Mutex::default(),
            last_logged: last_logged.0.into(),
            missing: Mutex::default(),
        }
    }

    /// The log has been written up to `last`. `new_file` is the first txn of a log that has begun.
    pub(super) fn note_logged(&self, disk: &dyn Disk, last: Zxid, new_file: Option<Zxid>) {
        self.last_logged.store(last.0, Relaxed);
        if let Some(first) = new_file {
            let identity = disk.identity(Dir::Logs, &LogFile::new(first).name).ok();
            self.new_logs.lock().insert(first, identity);
        }
    }

    /// Runs `change`, in which the server may remove any of its files. The log thread must be stopped.
    pub(super) fn while_changing<T>(&self, disk: &dyn Disk, change: impl FnOnce() -> T) -> T {
        let mut known = self.known.lock();
        known.logs.append(&mut self.new_logs.lock());
        let was_missing = missing_logs(disk, &known.logs);
        let lacked_snapshot =
            newest_snapshot(disk).is_ok_and(|newest| zxid_of(newest.as_ref()) < zxid_of(known.snapshot.as_ref()));
        let changed = change();
        // Forget all files except those that were missing before: the server's own removals are no loss, and must hide none.
        known.logs.retain(|first, _| was_missing.contains(first));
        if !lacked_snapshot {
            known.snapshot = None;
        }
        known.is_listed = false;
        let _next_check_tries_again = self.update(disk, &mut known);
        changed
    }

    /// Returns a needed file that is gone, until a newer snapshot has made it unnecessary.
    pub fn find_missing(&self, disk: &dyn Disk) -> io::Result<Option<MissingFile>> {
        self.update(disk, &mut self.known.lock())
    }

    /// Whether the newest log that [`Self::find_missing`] has known is still there. `None` if it has known no log.
    pub fn has_newest_log(&self, disk: &dyn Disk) -> Option<bool> {
        let known = self.known.lock();
        let (first, identity) = known.logs.last_key_value()?;
        Some(is_intact(disk, &LogFile::new(*first), *identity))
    }

    /// A start stumbles over an emptied log that was written on, even if it needs none of its txns.
    pub fn remove_emptied_logs(&self, disk: &dyn Disk) {
        let mut known = self.known.lock();
        for log in std::mem::take(&mut known.emptied).into_iter().map(LogFile::new) {
            if !is_intact(disk, &log, None) {
                let _may_be_gone = disk.remove(Dir::Logs, &log.name);
            }
        }
    }

    fn update(&self, disk: &dyn Disk, known: &mut FileSet) -> io::Result<Option<MissingFile>> {
        known.logs.append(&mut self.new_logs.lock());
        let last_logged = Zxid(self.last_logged.load(Relaxed));
        if !known.is_listed {
            for log in list_logs(disk)?.iter().filter(|log| is_intact(disk, log, None)) {
                known.logs.entry(log.zxid).or_default();
            }
            known.is_listed = true;
        }
        // The logs are checked before the snapshots are listed. So a log that a purge has removed is older than the snapshot found.
        let gone = missing_logs(disk, &known.logs);
        let newest = newest_snapshot(disk)?;
        let snapshot = zxid_of(newest.as_ref());
        let has_lost_snapshot = snapshot < zxid_of(known.snapshot.as_ref());
        if has_lost_snapshot {
            return Ok(known.snapshot.as_ref().map(|file| MissingFile { name: file.name.clone(), snapshot }));
        }
        known.snapshot = newest;
        let Some(snapshot_zxid) = snapshot else { return Ok(None) };
        let logs: Vec<_> = known.logs.keys().map(|first| LogFile::new(*first)).collect();
        let needed = files_with_txns_from(disk, &logs, Zxid(snapshot_zxid.0.saturating_add(1)));
        known.logs.retain(|first, _| needed.first().is_some_and(|oldest| *first >= oldest.zxid));
        // All but the last log are closed. Some network file systems number a closed file anew.
        let closed = known.logs.iter_mut().rev().skip(1);
        for (first, identity) in closed {
            if !gone.contains(first) {
                *identity = None;
            }
        }
        // The snapshot may have all txns of the last log. That log stays known, because it may still be open.
        let is_covered = matches!(needed, [only] if only.zxid <= snapshot_zxid && last_logged <= snapshot_zxid);
        let missing = if is_covered { None } else { needed.iter().find(|log| gone.contains(&log.zxid)) };
        if missing.is_none() {
            known.emptied.extend(gone);
        }
        Ok(missing.map(|log| MissingFile { name: log.name.clone(), snapshot }))
    }
}

fn zxid_of(snapshot: Option<&SnapshotFile>) -> Option<Zxid> {
    snapshot.map(|file| file.zxid)
}

fn newest_snapshot(disk: &dyn Disk) -> io::Result<Option<SnapshotFile>> {
    Ok(list_snapshots(disk)?.into_iter().find(|file| passes(looks_complete(disk, file))))
}

fn missing_logs(disk: &dyn Disk, logs: &Logs) -> BTreeSet<Zxid> {
    let missing = logs.iter().filter(|(first, identity)| !is_intact(disk, &LogFile::new(**first), **identity));
    missing.map(|(first, _)| *first).collect()
}

/// Whether a log exists, has not been emptied, and is still the file with this `identity`. An emptied log begins with zeros once
/// the log thread has appended to it.
fn is_intact(disk: &dyn Disk, log: &LogFile, identity: Option<u64>) -> bool {
    let check = || {
        let mut first = [0];
        let bytes_read = disk.open(Dir::Logs, &log.name, 0)?.read(&mut first)?;
        let has_header = bytes_read == 1 && first != [0];
        if !has_header {
            return Ok(false);
        }
        match identity {
            Some(expected) => Ok(disk.identity(Dir::Logs, &log.name)? == expected),
            None => Ok(true),
        }
    };
    passes(check())
}

/// A check fails if it says so or the file is gone. Other errors, such as a lack of file descriptors, say nothing about the file.
/// The scrub looks for damage.
fn passes(check: io::Result<bool>) -> bool {
    check.unwrap_or_else(|error| error.kind() != ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use crate::database::storage::MemoryDisk;

    use super::*;

    struct Files(MemoryDisk, NeededFiles);

    fn dir(name: &str) -> Dir {
        if name.starts_with("log") { Dir::Logs } else { Dir::Snapshots }
    }

    impl Files {
        fn new(names: &str) -> Self {
            let files = Self(MemoryDisk::new(), NeededFiles::new(Zxid::ZERO));
            for name in names.split(' ') {
                files.add(name);
            }
            assert_eq!(files.missing(), "");
            files
        }

        fn add(&self, name: &str) {
            // This ends like a snapshot.
            self.0.put(dir(name), name, [&[b'x'; 99][..], b"\0\0\0\x01/"].concat());
        }

        fn without(&self, names: &str) -> String {
            for name in names.split(' ') {
                self.0.remove(dir(name), name).expect("there");
            }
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
    fn an_emptied_file_counts_as_missing() {
        for name in ["snapshot.5", "log.6"] {
            let files = Files::new("snapshot.5 log.6");
            files.0.put(dir(name), name, "");
            assert_eq!(files.missing(), name);
        }
    }

    #[test]
    fn a_removed_log_is_noticed_even_if_no_check_has_seen_it() {
        let files = Files::new("snapshot.0");
        files.1.note_logged(&files.0, Zxid(3), Some(Zxid(1)));
        assert_eq!(files.missing(), "log.1");
        files.add("snapshot.3");
        assert_eq!(files.missing(), "");
        files.1.note_logged(&files.0, Zxid(4), None);
        assert_eq!(files.missing(), "log.1", "it was still open");
    }

    #[test]
    fn the_servers_own_removals_are_not_reported_and_hide_no_others() {
        let files = Files::new("snapshot.0 log.1 log.4 snapshot.8 log.9");
        let remove = |name| files.1.while_changing(&files.0, || files.0.remove(dir(name), name)).expect("removes");
        remove("snapshot.8");
        assert_eq!(files.missing(), "");
        assert_eq!(files.without("log.1"), "log.1");
        remove("log.9");
        assert_eq!(files.missing(), "log.1");
    }
}
