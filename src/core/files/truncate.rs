//! TRUNC: the leader tells a learner to remove all txns above a target zxid, because the ensemble has not committed
//! them (storage.md 6).
//!
//! Apache keeps newer snapshots, and cuts the log after the first txn *at or above* the target. So a txn that was never
//! committed can survive. zkd removes everything above the target from logs and snapshots. After a crash between any
//! two steps, another TRUNC to the same target works.

use std::io;

use crate::database::storage::disk::{Dir, Disk};
use crate::database::storage::last_logged::remove_last_logged;
use crate::database::storage::log_files::{LogWalk, files_to_replay, list_logs};
use crate::database::storage::snapshot::{Trailer, read_snapshot};
use crate::database::storage::snapshot_body::Discard;
use crate::database::storage::snapshot_files::{SnapshotFile, list_snapshots};
use crate::database::storage::txn_log::{HEADER_LENGTH, LogError, LogFault};
use crate::wire::ids::Zxid;

/// The changes on disk for a TRUNC, in this order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Truncation {
    /// Snapshots to remove, newest first. Each is above the target, or can have effects of txns above it.
    pub snapshots: Vec<String>,
    /// Logs to remove, newest first.
    pub logs: Vec<String>,
    /// The log to cut, and its new size in bytes.
    pub cut: Option<(String, u64)>,
    /// Snapshots of the beginning of an epoch. They are removed last, because they may hide discarded txns in the log.
    pub covers: Vec<String>,
}

impl Truncation {
    /// Cuts this log at `offset`, or removes it if it has no txn before `offset`.
    fn end_at(&mut self, file: String, offset: u64) {
        if offset <= HEADER_LENGTH as u64 {
            self.logs.push(file);
        } else {
            self.cut = Some((file, offset));
        }
    }
}

/// Plans a TRUNC to `target`. Changes nothing.
///
/// Returns `None` if the files do not lead to exactly this state. The server must then ask the leader for a snapshot.
///
/// # Errors
/// Disk errors.
pub fn plan_truncation(disk: &dyn Disk, target: Zxid, body_bytes_max: usize) -> io::Result<Option<Truncation>> {
    let Some((base, snapshots)) = split_snapshots(disk, target)? else { return Ok(None) };
    let Some(end) = find_end(disk, base, target, body_bytes_max)? else { return Ok(None) };
    let mut plan = Truncation { snapshots, ..Truncation::default() };
    if let Some((file, offset)) = end {
        let mut newest_first = list_logs(disk)?;
        newest_first.reverse();
        let newer = newest_first.iter().take_while(|log| log.name != file).map(|log| log.name.clone());
        plan.logs = newer.collect();
        plan.end_at(file, offset);
    }
    Ok(Some(plan))
}

/// Plans to remove everything above `target`. There is a complete snapshot at `target` with the leader's database. Changes
/// nothing. If only some steps of the plan are carried out, the disk has the old database, an earlier state of it, or the
/// leader's database.
///
/// # Errors
/// Disk errors.
pub fn plan_cleanup_after_snapshot(disk: &dyn Disk, target: Zxid, body_bytes_max: usize) -> io::Result<Truncation> {
    let mut plan = Truncation::default();
    for file in list_snapshots(disk)?.into_iter().filter(|file| file.zxid > target) {
        let begins_epoch = file.zxid.counter() <= 1;
        if begins_epoch {
            plan.covers.push(file.name);
        } else {
            plan.snapshots.push(file.name);
        }
    }
    let mut logs = list_logs(disk)?;
    while let Some(last) = logs.pop() {
        if last.zxid > target {
            plan.logs.push(last.name);
            continue;
        }
        let files = [last];
        let mut walk = LogWalk::new(disk, &files, target, body_bytes_max);
        let mut first_above = walk.advance();
        if first_above.is_ok()
            && let Some(error) = walk.altered_tail()
        {
            first_above = Err(error);
        }
        match first_above {
            Ok(None) => {}
            Ok(Some(_)) => {
                let end = walk.skipped_damage().unwrap_or_else(|| walk.offset());
                plan.end_at(walk.file().to_owned(), end);
            }
            Err(LogError { fault: LogFault::Io(error), .. }) => return Err(error),
            // A gap before the first txn above the target, or damage. All that comes before the target is in the
            // snapshot.
            Err(LogError { file, offset, .. }) => plan.end_at(file, walk.skipped_damage().unwrap_or(offset)),
        }
        break;
    }
    Ok(plan)
}

/// Plans to remove the log from a damaged place on, and the snapshots that could not be loaded and come after that.
pub(super) fn plan_cut(disk: &dyn Disk, file: &str, offset: u64) -> io::Result<Truncation> {
    let newest_first = list_logs(disk)?.into_iter().rev().map(|log| log.name);
    let mut plan = Truncation { logs: newest_first.take_while(|name| name != file).collect(), ..Truncation::default() };
    plan.end_at(file.to_owned(), offset);
    for snapshot in list_snapshots(disk)? {
        if read_trailer(disk, &snapshot)?.is_some() {
            break;
        }
        plan.snapshots.push(snapshot.name);
    }
    Ok(plan)
}

/// Carries out a plan. The caller stops the log thread first; afterwards it recovers the database and starts a new log thread.
///
/// # Errors
/// Disk errors.
pub fn carry_out(disk: &dyn Disk, plan: &Truncation) -> io::Result<()> {
    // This comes first, so that after a crash the server does not report the truncated txns as missing.
    remove_last_logged(disk)?;
    // A server refuses to start with logs and no snapshot, so the very last one outlasts the logs.
    let keeps_none = list_snapshots(disk)?.len() == plan.snapshots.len();
    let count_before_logs = if keeps_none { plan.snapshots.len().saturating_sub(1) } else { plan.snapshots.len() };
    let (before_logs, after_logs) = plan.snapshots.split_at(count_before_logs);
    for name in before_logs {
        disk.remove(Dir::Snapshots, name)?;
    }
    disk.sync_dir(Dir::Snapshots)?;
    for name in &plan.logs {
        disk.remove(Dir::Logs, name)?;
        // Flushes after each file: an older file must not be gone while a newer one is still there.
        disk.sync_dir(Dir::Logs)?;
    }
    if let Some((name, size)) = &plan.cut {
        disk.truncate(Dir::Logs, name, *size)?;
    }
    for name in after_logs.iter().chain(&plan.covers) {
        disk.remove(Dir::Snapshots, name)?;
        disk.sync_dir(Dir::Snapshots)?;
    }
    Ok(())
}

/// Finds the newest good snapshot without effects of txns above `target`. Returns its zxid and the names of the
/// snapshots that have such effects. Snapshots older than that one were finished before it began, and are not read.
///
/// Returns `None` if a damaged snapshot comes first: it may be one from a leader, and hide a gap in the log.
fn split_snapshots(disk: &dyn Disk, target: Zxid) -> io::Result<Option<(Zxid, Vec<String>)>> {
    let mut too_new = Vec::new();
    for file in list_snapshots(disk)? {
        if file.zxid > target {
            too_new.push(file.name);
            continue;
        }
        match read_trailer(disk, &file)? {
            Some(trailer) if trailer.end_zxid().is_some_and(|end| end > target) => too_new.push(file.name),
            Some(_) => return Ok(Some((file.zxid, too_new))),
            None => break,
        }
    }
    Ok(None)
}

/// Returns `None` if the snapshot is damaged, or was purged in the meantime.
fn read_trailer(disk: &dyn Disk, file: &SnapshotFile) -> io::Result<Option<Trailer>> {
    let source = match disk.open(Dir::Snapshots, &file.name, 0) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        source => source?,
    };
    Ok(read_snapshot(source, file.compression, &file.name, &mut Discard).ok())
}

/// The log to cut and the offset in it, or `None` if nothing has to be cut.
type TruncationPoint = Option<(String, u64)>;

/// Finds the first txn above `target`, where the log has to end. `Some(None)`: there is none.
///
/// Returns `None` if the log does not lead from `base` to `target`.
fn find_end(disk: &dyn Disk, base: Zxid, target: Zxid, body_bytes_max: usize) -> io::Result<Option<TruncationPoint>> {
    let (files, _) = files_to_replay(disk, base)?;
    let mut walk = LogWalk::new(disk, &files, base, body_bytes_max);
    let mut last = base;
    let end = loop {
        match walk.advance() {
            Ok(None) => break walk.altered_tail().map(|error| (error.file, error.offset)),
            Ok(Some(zxid)) if zxid > target => break Some((walk.file().to_owned(), walk.offset())),
            Ok(Some(zxid)) => last = zxid,
            Err(LogError { fault: LogFault::Io(error), .. }) => return Err(error),
            // Damage after the target is removed with the txns there.
            Err(LogError { file, offset, .. }) => break Some((file, offset)),
        }
    };
    if last != target {
        return Ok(None);
    }
    Ok(Some(end))
}
