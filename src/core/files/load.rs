//! Loads a server's database, and decides whether it may serve with what it has found (storage.md 7).
//!
//! The disk changes only after everything was read and found good. Then traces of a crash are removed: an incomplete
//! last write is cut off, a log file without content is deleted. Damage that a crash does not explain is an error: the
//! files stay as they are. A member may then repair itself. Otherwise the server does not start, and the
//! message tells the operator what to do.

use std::io;

use tracing::warn;

use super::empty_database::{forget_initialized, may_vote_empty};
use super::repair::remove_marker;
use crate::database::storage::damage::{is_damage, mend_end_byte};
use crate::database::storage::disk::{read_if_exists, temporary_name};
use crate::database::storage::epochs::{EpochError, EpochFile, Epochs, open_epochs, read_epoch};
use crate::database::storage::flushed_zxid::{Flushed, read_flushed};
use crate::database::storage::last_logged::{read_last_logged, remove_last_logged, write_incomplete};
use crate::database::storage::log_files::{LogFile, Tail, TailKind, list_logs};
use crate::database::storage::recovery::{
    DatabaseOrigin, LAST, MissingTxns, Recovered, RecoveryError, RecoveryNote, RecoveryOptions, RecoveryTarget,
    ReplayRange, Replayed, load_snapshot, replay,
};
use crate::database::storage::remains::Remains;
use crate::database::storage::repair::{Damage, REPAIR_MARKER};
use crate::database::storage::txn_log::HEADER_LENGTH;
use crate::database::storage::{Dir, Disk, Durable, MemoryDisk};
use crate::wire::ids::{Epoch, Zxid};

const MARKER: &str = "initialize";
/// zkServer-initialize.sh puts the marker into dataDir, and the Apache server looks for it in dataLogDir.
const MARKER_DIRS: [Dir; 2] = [Dir::DataRoot, Dir::LogRoot];

/// Reads the database from disk into `target`.
///
/// # Errors
/// Why the server must not start. The disk is then unchanged.
pub fn recover(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    target: &mut impl RecoveryTarget,
) -> Result<Recovered, RecoveryError> {
    let marker = has_marker(disk)?;
    let mut notes = Vec::new();
    if marker {
        notes.push(RecoveryNote::MarkerFound);
    }
    target.reset();
    let mut damaged = Vec::new();
    let mut origin = match load_snapshot(disk, LAST, target, &mut notes, &mut damaged)? {
        Some((file, trailer)) => DatabaseOrigin::Snapshot(file, trailer),
        None => without_snapshot(disk, options, marker)?,
    };
    let all_after = |done: Zxid| ReplayRange { done, until: LAST, damaged: &damaged };
    let mut log = match &origin {
        DatabaseOrigin::Snapshot(file, _) => replay(disk, options.body_bytes_max, all_after(file.zxid), target)?,
        DatabaseOrigin::TrustedLogs => replay(disk, options.body_bytes_max, all_after(Zxid::ZERO), target)?,
        DatabaseOrigin::New => Replayed::nothing(Zxid::ZERO),
        DatabaseOrigin::Lost => Replayed::nothing(Zxid(-1)),
    };
    // A last txn that is complete but damaged may have been acknowledged, so only an operator may give it up.
    if let Some(error) = log.altered_tail.take()
        && !marker
    {
        return Err(error.into());
    }
    let mut is_lost = has_lost_txns(disk, options, marker, &log, &mut notes)?;
    // A standalone server logs the sessions of clients that only read.
    let is_empty = log.last == Zxid::ZERO || (log.last.epoch() == 0 && target.is_untouched());
    let needs_permission = is_empty && options.is_ensemble_member && !options.autocreate;
    if !is_lost {
        let must_not_vote = origin == DatabaseOrigin::Lost || (needs_permission && !may_vote_empty(disk, marker)?);
        if must_not_vote {
            notes.push(RecoveryNote::NotVoting);
            is_lost = true;
        }
    }
    if is_lost {
        target.reset();
        origin = DatabaseOrigin::Lost;
        log.last = Zxid(-1);
        log.count = 0;
    } else if !is_empty {
        forget_initialized(disk)?;
    }
    let last_zxid = log.last;
    let replayed = log.count;
    match &origin {
        DatabaseOrigin::Snapshot(file, _) => disk.sync_file(Dir::Snapshots, &file.name)?,
        DatabaseOrigin::TrustedLogs => notes.push(RecoveryNote::EmptySnapshotTrusted),
        DatabaseOrigin::Lost | DatabaseOrigin::New => {}
    }
    let remaining_logs = log.mend(disk, &mut notes)?;
    for file in remaining_logs {
        disk.sync_file(Dir::Logs, &file.name)?;
    }
    // If a process is killed between a rename and the flush of the directory, a power failure can still undo the
    // rename. This concerns logs, snapshots and epoch files.
    disk.sync_dir(Dir::Snapshots)?;
    disk.sync_dir(Dir::Logs)?;
    // The marker of a new database stays until the first snapshot is written.
    if marker && origin != DatabaseOrigin::New {
        remove_initialize_marker(disk)?;
    }
    Ok(Recovered { last_zxid, durable: Durable::after_flush(last_zxid), origin, replayed, notes })
}

/// Compares the end of the database with what the server has recorded. Returns whether txns are missing, so that this server
/// must wait for the database of a leader.
fn has_lost_txns(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    marker: bool,
    log: &Replayed,
    notes: &mut Vec<RecoveryNote>,
) -> Result<bool, RecoveryError> {
    let found = log.last;
    let recorded = read_last_logged(disk)?;
    if recorded.damaged {
        notes.push(RecoveryNote::LastLoggedDamaged);
    }
    // `logged` and `flushed` are `Some` only if they name a txn that the database lacks.
    let logged = recorded.last.filter(|last| last.zxid > found);
    let (flushed, is_copy) = match read_flushed(disk)? {
        Flushed::UpTo(last) if last.zxid > found => (Some(last), false),
        other => (None, other == Flushed::Copied),
    };
    // Files are missing, unless they were created while the directory was being copied.
    let lacks_files = (logged.is_some() && !is_copy) || list_logs(disk)?.is_empty();
    // A crash does not damage a record that was flushed. Apache does not start with it either.
    let has_damage = flushed.is_some() && log.tail.as_ref().is_some_and(|tail| tail.kind == TailKind::BadRecord);
    // Of two records from the same epoch, this takes `logged`, which names the directory.
    let newest_record = flushed.into_iter().chain(logged).max_by_key(|last| last.epoch);
    let Some(last) = newest_record else { return Ok(false) };
    // If an Apache server has truncated the log, it has also written a snapshot.
    if found > Zxid::ZERO && last.is_outdated(disk)? {
        remove_last_logged(disk)?;
        return Ok(false);
    }
    let missing = MissingTxns { last, found: found.max(Zxid::ZERO) };
    if marker {
        remove_last_logged(disk)?;
        notes.push(RecoveryNote::LossAccepted(missing));
        return Ok(false);
    }
    if options.is_ensemble_member {
        write_incomplete(disk, &missing.last)?;
        notes.push(RecoveryNote::TxnsMissing(missing));
        return Ok(true);
    }
    // A standalone server has no leader to wait for.
    if lacks_files || has_damage {
        return Err(RecoveryError::Missing(missing));
    }
    remove_last_logged(disk)?;
    notes.push(RecoveryNote::EndMissing(missing));
    Ok(false)
}

fn has_marker(disk: &dyn Disk) -> io::Result<bool> {
    for dir in MARKER_DIRS {
        if disk.names(dir)?.iter().any(|name| name == MARKER) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the `initialize` marker, if there is one.
///
/// # Errors
/// Disk errors.
pub(super) fn remove_initialize_marker(disk: &dyn Disk) -> io::Result<()> {
    for dir in MARKER_DIRS {
        match disk.remove(dir, MARKER) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(()) => disk.sync_dir(dir)?,
        }
    }
    Ok(())
}

/// The cases of storage.md 7 without a snapshot.
fn without_snapshot(disk: &dyn Disk, options: &RecoveryOptions, marker: bool) -> Result<DatabaseOrigin, RecoveryError> {
    match list_logs(disk)?.into_iter().next() {
        Some(_) if options.trust_empty_snapshot => Ok(DatabaseOrigin::TrustedLogs),
        Some(log) => Err(RecoveryError::LogWithoutSnapshot { log: log.name }),
        None if marker || options.autocreate => Ok(DatabaseOrigin::New),
        None if options.is_ensemble_member => Ok(DatabaseOrigin::Lost),
        None => Err(RecoveryError::NoDatabase),
    }
}

impl Replayed {
    const fn nothing(last: Zxid) -> Self {
        Self { files: Vec::new(), blank: Vec::new(), tail: None, altered_tail: None, last, count: 0 }
    }

    /// Removes the traces of a crash. Returns the files that are still there.
    fn mend(mut self, disk: &dyn Disk, notes: &mut Vec<RecoveryNote>) -> io::Result<Vec<LogFile>> {
        for log in self.blank {
            disk.remove(Dir::Logs, &log.name)?;
            disk.sync_dir(Dir::Logs)?;
            notes.push(RecoveryNote::BlankLogRemoved(log.name));
        }
        let Some(tail) = self.tail else { return Ok(self.files) };
        mend(disk, &tail)?;
        let is_file_removed = tail.needs_cut() && tail.offset <= HEADER_LENGTH as u64;
        if is_file_removed {
            self.files.pop();
        }
        match tail.kind {
            TailKind::Clean => {}
            TailKind::Hole => notes.push(RecoveryNote::HoleLeft(tail)),
            TailKind::Torn | TailKind::BadRecord | TailKind::Reordered => notes.push(RecoveryNote::TailCut(tail)),
        }
        Ok(self.files)
    }
}

/// Cuts off an incomplete or damaged last write, which was never acknowledged. Its good records must go too: the server will use
/// their zxids for other txns. A file without any other record is removed.
fn mend(disk: &dyn Disk, tail: &Tail) -> io::Result<()> {
    if !tail.needs_cut() {
        return Ok(());
    }
    if tail.offset > HEADER_LENGTH as u64 {
        return disk.truncate(Dir::Logs, &tail.file, tail.offset);
    }
    disk.remove(Dir::Logs, &tail.file)?;
    disk.sync_dir(Dir::Logs)
}

impl Tail {
    const fn needs_cut(&self) -> bool {
        matches!(self.kind, TailKind::Torn | TailKind::BadRecord | TailKind::Reordered)
    }
}

/// As [`recover`]. But if files are damaged and `may_repair` is true, or if a repair is unfinished, a member starts with a lost
/// database. Its files stay as they are.
///
/// # Errors
/// As [`recover`].
pub fn recover_or_repair(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    may_repair: bool,
    target: &mut impl RecoveryTarget,
) -> Result<(Recovered, Option<Damage>), RecoveryError> {
    // With the marker `initialize` the operator has decided that this server goes on with what it has.
    let is_overruled = has_marker(disk)?;
    let may_repair = may_repair && options.is_ensemble_member && !is_overruled;
    let is_resumed = disk.names(Dir::Snapshots)?.iter().any(|name| name == REPAIR_MARKER);
    let reason = if is_resumed && !is_overruled {
        if !options.is_ensemble_member {
            return Err(RecoveryError::RepairUnfinished);
        }
        "an earlier repair was interrupted".to_owned()
    } else {
        match recover(disk, options, target) {
            Ok(recovered) if may_repair => match epoch_damage(disk, recovered.last_zxid)? {
                Some(reason) => reason.to_owned(),
                None => return Ok((recovered, None)),
            },
            Ok(recovered) => {
                remove_marker(disk)?;
                return Ok((recovered, None));
            }
            Err(error) => {
                let was_mended = mend_end_byte(disk, &error, options.body_bytes_max).unwrap_or(false);
                if was_mended {
                    warn!(%error, "corrected the end byte of a transaction whose checksum is right");
                    return recover_or_repair(disk, options, may_repair, target);
                }
                if !may_repair || !is_damage(disk, &error) {
                    return Err(error);
                }
                error.to_string()
            }
        }
    };
    target.reset();
    let remains = Remains::read(disk, options.body_bytes_max)?;
    let epochs = Epochs { current: -1, accepted: promised_epoch(disk, remains.last)? };
    disk.sync_dir(Dir::Snapshots)?;
    disk.sync_dir(Dir::Logs)?;
    let last_zxid = Zxid(-1);
    let origin = DatabaseOrigin::Lost;
    let recovered =
        Recovered { last_zxid, durable: Durable::after_flush(last_zxid), origin, replayed: 0, notes: Vec::new() };
    Ok((recovered, Some(Damage { reason, is_resumed, epochs, remains })))
}

/// Why [`open_epochs`] would refuse the content of the epoch files. It works on copies, so that nothing changes.
fn epoch_damage(disk: &dyn Disk, last_zxid: Zxid) -> io::Result<Option<&'static str>> {
    let copies = MemoryDisk::new();
    let current = EpochFile::Current.name();
    for name in [current, EpochFile::Accepted.name(), &temporary_name(current)] {
        if let Some(bytes) = read_if_exists(disk, Dir::Snapshots, name)? {
            copies.put(Dir::Snapshots, name, bytes);
        }
    }
    Ok(match open_epochs(&copies, last_zxid) {
        Ok(_) | Err(EpochError::Io { .. }) => None,
        Err(EpochError::NotANumber { .. }) => Some("currentEpoch or acceptedEpoch does not contain a number"),
        Err(EpochError::CurrentBehindLog { .. }) => Some("currentEpoch and acceptedEpoch are older than the log"),
        Err(EpochError::AcceptedBehindCurrent { .. }) => Some("acceptedEpoch is below currentEpoch"),
    })
}

/// The newest epoch that a server is known to have accepted. Its epoch files may be the damaged ones.
fn promised_epoch(disk: &dyn Disk, last: Zxid) -> io::Result<Epoch> {
    let mut in_file = None;
    for file in [EpochFile::Accepted, EpochFile::Current] {
        match read_epoch(disk, file) {
            Ok(Some(epoch)) => {
                // The last process may have ended between a write and its flush.
                disk.sync_file(Dir::Snapshots, file.name())?;
                in_file = Some(epoch);
                break;
            }
            Err(EpochError::Io { source, .. }) => return Err(source),
            // The file is missing or damaged.
            Ok(None) | Err(_) => {}
        }
    }
    let noted = read_last_logged(disk)?.last.and_then(|last| last.accepted_epoch());
    let recorded = in_file.max(noted).unwrap_or(0);
    Ok(recorded.max(last.epoch()))
}

#[cfg(test)]
#[path = "recovery_tests.rs"]
mod tests;
