//! Reads the database as it was after an earlier txn, and finds txns in the log. Nothing on the disk changes.
//!
//! The limit of the server that wrote the log is not known, so txns are read up to [`RECORD_BYTES_MAX`].

use std::ops::ControlFlow;

use super::disk::Disk;
use super::log_files::{LogWalk, files_to_replay};
use super::recovery::{LAST, RecoveryError, RecoveryNote, RecoveryTarget, ReplayRange, load_snapshot, replay};
use super::snapshot_files::SnapshotFile;
use super::txn_log::{LogError, LogFault};
use crate::wire::ids::Zxid;
use crate::wire::jute::RECORD_BYTES_MAX;
use crate::wire::txn::LogEntry;

/// What [`read_until`] has read.
#[derive(Debug)]
pub struct ReadDatabase {
    /// The snapshot with which it began.
    pub snapshot: SnapshotFile,
    /// The last txn that the database contains.
    pub last_zxid: Zxid,
    /// How many txns of the log were applied.
    pub replayed: u64,
    /// Snapshots that were skipped, and why.
    pub notes: Vec<RecoveryNote>,
}

/// Reads the database as it was after `until`, or after the last txn if `until` is `None`. Returns `None` if there is no
/// snapshot that is old enough.
///
/// # Errors
/// Damage, and disk errors.
pub fn read_until(
    disk: &dyn Disk,
    until: Option<Zxid>,
    target: &mut impl RecoveryTarget,
) -> Result<Option<ReadDatabase>, RecoveryError> {
    let until = until.unwrap_or(LAST);
    let mut notes = Vec::new();
    let mut damaged = Vec::new();
    target.reset();
    let Some((snapshot, _)) = load_snapshot(disk, until, target, &mut notes, &mut damaged)? else { return Ok(None) };
    let range = ReplayRange { done: snapshot.zxid, until, damaged: &damaged };
    let log = replay(disk, RECORD_BYTES_MAX, range, target)?;
    Ok(Some(ReadDatabase { snapshot, last_zxid: log.last, replayed: log.count, notes }))
}

/// Txns that are missing in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogGap {
    /// The last txn before the gap.
    pub after: Zxid,
    /// The first txn after it.
    pub before: Zxid,
}

/// Calls `each` with the txns of the log from `from` on, until it returns `Break`. Returns the gaps: a leader's snapshot
/// leaves one in the log of a learner.
///
/// # Errors
/// Damage in the log, and disk errors.
pub fn each_txn(
    disk: &dyn Disk,
    from: Zxid,
    mut each: impl FnMut(&LogEntry<'_>) -> ControlFlow<()>,
) -> Result<Vec<LogGap>, LogError> {
    let mut gaps = Vec::new();
    let mut next = from;
    loop {
        let (files, _) = files_to_replay(disk, Zxid(next.0.saturating_sub(1)))
            .map_err(|error| LogFault::Io(error).at("the directory of the log", 0))?;
        let Some(first) = files.first() else { return Ok(gaps) };
        // After a gap, reading resumes with the txn after it. Otherwise it begins with the first txn of a file.
        let start = if gaps.is_empty() { first.zxid } else { next };
        let done = Zxid(start.0.saturating_sub(1));
        let mut walk = LogWalk::new(disk, &files, done, RECORD_BYTES_MAX).after_crash();
        loop {
            match walk.advance() {
                Ok(None) => return Ok(gaps),
                Ok(Some(zxid)) if zxid < from => {}
                Ok(Some(_)) => {
                    let entry = LogEntry::decode(walk.body())
                        .map_err(|error| LogFault::Record(error).at(walk.file(), walk.offset()))?;
                    if each(&entry).is_break() {
                        return Ok(gaps);
                    }
                }
                Err(LogError { fault: LogFault::Gap { previous, found }, .. }) => {
                    gaps.push(LogGap { after: previous, before: found });
                    next = found;
                    break;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
