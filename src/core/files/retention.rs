//! Decides which files the purge task deletes (storage.md 8). The caller deletes them.

use crate::database::storage::disk::{Dir, Disk};
use crate::database::storage::log_files::{LogFile, files_with_txns_from};
use crate::database::storage::snapshot_files::SnapshotFile;
use crate::wire::ids::Zxid;

/// At least this many snapshots are kept, whatever the setting says.
pub const SNAPSHOTS_MIN: usize = 3;

/// Names of files to delete.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Purge {
    /// In the snapshot directory.
    pub snapshots: Vec<String>,
    /// In the log directory, oldest first.
    pub logs: Vec<String>,
}

impl Purge {
    /// Calls `remove` for each file, and returns whether it has always succeeded. `sync` flushes a directory.
    ///
    /// Zxids do not show a gap between two epochs. So no log may come back after a power failure unless all later ones do, and
    /// with them the snapshots, which mark the gaps that a leader's database has left.
    pub fn carry_out(&self, mut remove: impl FnMut(Dir, &str) -> bool, sync: impl Fn(Dir)) -> bool {
        let mut are_gone = true;
        for name in &self.logs {
            are_gone &= remove(Dir::Logs, name);
            sync(Dir::Logs);
        }
        for name in &self.snapshots {
            are_gone &= remove(Dir::Snapshots, name);
        }
        if !self.snapshots.is_empty() {
            // Without its logs, an old snapshot must not stand in for a damaged one.
            sync(Dir::Snapshots);
        }
        are_gone
    }
}

/// Keeps the newest `keep` good snapshots, and every log that is needed after the oldest of them.
///
/// `snapshots` has any order. The flag tells whether a snapshot is known to be good, that is verified and durable.
/// `pinned` is the lowest zxid that a learner synchronisation is reading from the log: the log file with this zxid and
/// all later ones are kept, too.
#[must_use]
pub fn purge(snapshots: &[(SnapshotFile, bool)], logs: &[LogFile], keep: usize, pinned: Option<Zxid>) -> Purge {
    let mut good: Vec<Zxid> = snapshots.iter().filter(|(_, good)| *good).map(|(file, _)| file.zxid).collect();
    good.sort_unstable();
    let oldest_kept = good.len().saturating_sub(keep.max(SNAPSHOTS_MIN));
    let Some(oldest) = good.get(oldest_kept).copied() else { return Purge::default() };
    let needed = pinned.map_or(oldest, |pinned| pinned.min(oldest));
    // The log file that begins at or before the snapshot can have txns after it.
    let first_log = logs.iter().map(|log| log.zxid).filter(|zxid| *zxid <= needed).max();
    Purge {
        snapshots: snapshots.iter().filter(|(file, _)| file.zxid < oldest).map(|(file, _)| file.name.clone()).collect(),
        logs: match first_log {
            Some(first) => logs.iter().filter(|log| log.zxid < first).map(|log| log.name.clone()).collect(),
            None => Vec::new(),
        },
    }
}

/// Keeps no more than recovery from the snapshot at `oldest` needs. This is for a full volume: [`purge`] keeps a log that ends
/// exactly at the snapshot, as Apache does.
///
/// `logs` are sorted. `next_log` is the first txn of a log that the server has begun after them, and has not written yet.
#[must_use]
pub fn purge_before(
    disk: &dyn Disk,
    snapshots: &[SnapshotFile],
    logs: &[LogFile],
    next_log: Option<Zxid>,
    oldest: Zxid,
) -> Purge {
    let mut files = logs.to_vec();
    files.extend(next_log.map(LogFile::new));
    let needed = files_with_txns_from(disk, &files, Zxid(oldest.0.saturating_add(1)));
    let covered = &files[..files.len() - needed.len()];
    Purge {
        snapshots: snapshots.iter().filter(|file| file.zxid < oldest).map(|file| file.name.clone()).collect(),
        logs: covered.iter().map(|log| log.name.clone()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Compression;
    use crate::database::storage::MemoryDisk;

    fn plan(snapshots: &[(i64, bool)], logs: &[i64], keep: usize, pinned: Option<i64>) -> (Vec<String>, Vec<String>) {
        let snapshots: Vec<_> =
            snapshots.iter().map(|(zxid, good)| (SnapshotFile::new(Zxid(*zxid), Compression::Plain), *good)).collect();
        let logs: Vec<_> = logs.iter().map(|zxid| LogFile::new(Zxid(*zxid))).collect();
        let purge = purge(&snapshots, &logs, keep, pinned.map(Zxid));
        (purge.snapshots, purge.logs)
    }

    #[test]
    fn the_newest_good_snapshots_stay_with_the_logs_they_need() {
        let snapshots = [(2, true), (4, true), (6, true), (8, true)];
        let (snapshots, logs) = plan(&snapshots, &[1, 3, 4, 7], 3, None);
        assert_eq!((snapshots, logs), (vec!["snapshot.2".to_owned()], vec!["log.1".to_owned(), "log.3".to_owned()]));
    }

    #[test]
    fn on_a_full_volume_a_log_goes_once_its_successor_shows_that_the_snapshot_covers_it() {
        let logs = [1, 5].map(|zxid| LogFile::new(Zxid(zxid)));
        let gone =
            |next: Option<i64>, oldest| purge_before(&MemoryDisk::new(), &[], &logs, next.map(Zxid), Zxid(oldest)).logs;
        assert_eq!(gone(None, 3), [""; 0]);
        assert_eq!(gone(None, 4), ["log.1"]);
        assert_eq!(gone(None, 99), ["log.1"], "the last log may be open");
        assert_eq!(gone(Some(9), 7), ["log.1"]);
        assert_eq!(gone(Some(9), 8), ["log.1", "log.5"]);
    }

    #[test]
    fn a_bad_snapshot_does_not_count() {
        let snapshots = [(2, true), (4, true), (6, false), (8, true)];
        assert_eq!(plan(&snapshots, &[1, 3], 3, None), (vec![], vec![]));
        assert_eq!(plan(&[(2, false)], &[1], 3, None), (vec![], vec![]));
    }

    #[test]
    fn at_least_three_snapshots_are_kept() {
        let snapshots = [(2, true), (4, true), (6, true), (8, true)];
        assert_eq!(plan(&snapshots, &[], 0, None).0, ["snapshot.2"]);
        assert_eq!(plan(&snapshots, &[], 9, None).0, [""; 0]);
    }

    #[test]
    fn logs_that_a_learner_synchronisation_reads_are_kept() {
        let snapshots = [(2, true), (4, true), (6, true), (8, true)];
        assert_eq!(plan(&snapshots, &[1, 3, 4], 3, Some(3)).1, ["log.1"]);
        assert_eq!(plan(&snapshots, &[1, 3, 4], 3, Some(0)).1, [""; 0]);
    }
}
