//! The steps of autopurge: when old files are removed, and which of the retained ones go if a volume is full nevertheless.

use std::collections::BTreeMap;
use std::io;

use tracing::warn;

use crate::database::storage::log_files::{LogFile, list_logs};
use crate::database::storage::snapshot::read_snapshot;
use crate::database::storage::snapshot_body::Discard;
use crate::database::storage::snapshot_files::{SnapshotFile, list_snapshots, looks_complete};
use crate::database::storage::{Dir, Disk};
use crate::files::retention::{Purge, purge, purge_before};
use crate::replication::peer::LogProgress;
use crate::time::{Instant, Millis};
use crate::wire::ids::Zxid;

/// Retention is not given up to free less than this many bytes.
const GAIN_BYTES_MIN: u64 = 1 << 20;
/// The time after which work that has brought no space is tried again.
const RETRY_INTERVAL: Millis = Millis(10_000);

/// The last attempt at some work. It is not repeated at once on the same files.
#[derive(Debug, Default)]
pub struct LastAttempt<T>(Option<(T, Instant)>);

impl<T: PartialEq> LastAttempt<T> {
    /// Whether it was made in this state a short time ago.
    pub fn is_recent(&self, state: &T, now: Instant) -> bool {
        self.0.as_ref().is_some_and(|(last, at)| last == state && now < *at + RETRY_INTERVAL)
    }

    /// It is made now.
    pub fn note(&mut self, state: T, now: Instant) {
        self.0 = Some((state, now));
    }
}

/// The newest snapshot, and the first txn of the newest log. While they stay the same, a purge finds nothing new.
type NewestFiles = (Option<Zxid>, Option<Zxid>);

/// Whether no leader can tell a server to remove the snapshot at `zxid`.
#[must_use]
pub fn is_committed(zxid: Zxid, progress: LogProgress) -> bool {
    // The beginning of an epoch is not a txn, and the history before it is committed.
    zxid <= progress.applied && (zxid <= progress.committed || zxid.counter() == 0)
}

/// What autopurge remembers between its steps.
#[derive(Debug, Default)]
pub struct PurgeSteps {
    purged_at: Option<Instant>,
    early_purge: LastAttempt<NewestFiles>,
    /// With the newest committed snapshot, and the number of files.
    giving_up: LastAttempt<(NewestFiles, Option<Zxid>, usize)>,
}

impl PurgeSteps {
    /// Whether `autopurge.purgeInterval` has passed. If so, the caller removes the [`old_files`].
    pub fn is_due(&mut self, now: Instant, interval: Millis) -> bool {
        let is_due = self.purged_at.is_none_or(|at| now.since(at) >= interval);
        if is_due {
            self.purged_at = Some(now);
        }
        is_due
    }

    /// Whether a purge is due before `autopurge.purgeInterval` has passed, because space is tight.
    pub fn is_due_early(&mut self, now: Instant, files: &DataFiles) -> bool {
        let is_due = !self.early_purge.is_recent(&files.newest(), now);
        if is_due {
            self.early_purge.note(files.newest(), now);
        }
        is_due
    }

    /// Space is still short: the files to remove for one step below `autopurge.snapRetainCount`.
    pub fn give_up(
        &mut self,
        now: Instant,
        disk: &dyn Disk,
        files: &DataFiles,
        progress: LogProgress,
    ) -> Option<Purge> {
        let committed = files.snapshots.iter().map(|file| file.zxid).rfind(|zxid| is_committed(*zxid, progress));
        let state = (files.newest(), committed, files.allocated.len());
        if self.giving_up.is_recent(&state, now) {
            return None;
        }
        self.giving_up.note(state, now);
        files.next_to_give_up(disk, |zxid| is_committed(zxid, progress))
    }
}

/// Lists the files that are not needed to recover from any of the newest `keep` snapshots. Snapshots that cannot be
/// read do not count as kept ones.
///
/// # Errors
/// If a directory cannot be read.
pub fn old_files(disk: &dyn Disk, keep: usize) -> io::Result<Purge> {
    let mut snapshots = Vec::new();
    for file in list_snapshots(disk)? {
        let is_complete = looks_complete(disk, &file).unwrap_or_else(|error| {
            warn!(
                name = file.name, %error,
                "cannot read this snapshot; it does not count towards autopurge.snapRetainCount"
            );
            false
        });
        snapshots.push((file, is_complete));
    }
    Ok(purge(&snapshots, &list_logs(disk)?, keep, None))
}

/// A server's snapshots and logs at one moment.
#[derive(Clone, Debug)]
pub struct DataFiles {
    /// The snapshots, oldest first.
    pub snapshots: Vec<SnapshotFile>,
    /// The logs, oldest first.
    pub logs: Vec<LogFile>,
    /// The first txn of a log that has been created and is still empty. The logs before it are closed.
    pub next_log: Option<Zxid>,
    /// The space that each snapshot and log takes, by name.
    pub allocated: BTreeMap<String, u64>,
}

impl DataFiles {
    fn newest(&self) -> NewestFiles {
        (self.snapshots.last().map(|file| file.zxid), self.next_log.max(self.logs.last().map(|log| log.zxid)))
    }

    /// The space that these snapshots and logs take, bytes.
    pub fn bytes_of<'n>(&self, names: impl IntoIterator<Item = &'n String>) -> u64 {
        names.into_iter().filter_map(|name| self.allocated.get(name)).sum()
    }

    /// The space that the newest snapshot takes, bytes.
    #[must_use]
    pub fn newest_snapshot_bytes(&self) -> u64 {
        self.bytes_of(self.snapshots.last().map(|file| &file.name))
    }

    /// The next step below the configured retention: the oldest snapshot, and the logs that only it needs. `None` if there is
    /// little left to gain.
    ///
    /// What stays must be enough for recovery, so one of the remaining snapshots is read in full first. It must also be
    /// committed, since a leader may tell this server to remove any other.
    #[must_use]
    pub fn next_to_give_up(&self, disk: &dyn Disk, is_committed: impl Fn(Zxid) -> bool) -> Option<Purge> {
        let before = |file: &SnapshotFile| purge_before(disk, &self.snapshots, &self.logs, self.next_log, file.zxid);
        let gain = |old: Purge| self.bytes_of(old.logs.iter().chain(&old.snapshots));
        let newest_first = self.snapshots.iter().rev().filter(|file| is_committed(file.zxid));
        let base =
            newest_first.take_while(|file| gain(before(file)) >= GAIN_BYTES_MIN).find(|file| is_intact(disk, file))?;
        let usable = self.snapshots.iter().filter(|file| file.zxid <= base.zxid);
        usable
            .filter(|file| looks_complete(disk, file).unwrap_or(false))
            .map(before)
            .find(|old| *old != Purge::default())
    }
}

fn is_intact(disk: &dyn Disk, file: &SnapshotFile) -> bool {
    let source = disk.open(Dir::Snapshots, &file.name, 0);
    source.is_ok_and(|source| read_snapshot(source, file.compression, &file.name, &mut Discard).is_ok())
}
