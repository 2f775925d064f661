//! Loads a server's database, and decides whether it may serve with what it has found (storage.md 7).
//!
//! The disk changes only after everything was read and found good. Then traces of a crash are removed: an incomplete
//! last write is kept and cut off, a log file without content is deleted. Damage that a crash does not explain is an error: the
//! files stay as they are. A member may then repair itself. Otherwise the server does not start, and the
//! message tells the operator what to do.

use std::io;

use tracing::warn;

use super::committed_zxid::{flush_committed, read_committed, write_committed};
use super::empty_database::{forget_initialized, may_vote_empty};
use crate::database::storage::consent::{Consent, remove_initialize_file};
use crate::database::storage::damage::{is_damage, mend_end_byte};
use crate::database::storage::disk::{read_if_exists, temporary_name};
use crate::database::storage::epochs::{EpochError, EpochFile, Epochs, open_epochs, read_epoch};
use crate::database::storage::flushed_zxid::{Flushed, read_flushed};
use crate::database::storage::last_logged::{LastLogged, read_last_logged, remove_last_logged, write_incomplete};
use crate::database::storage::log_files::{LogFile, TailKind, list_logs};
use crate::database::storage::recovery::{
    DatabaseOrigin, LAST, MissingTxns, Recovered, RecoveryError, RecoveryNote, RecoveryOptions, RecoveryTarget,
    ReplayRange, Replayed, load_snapshot, replay,
};
use crate::database::storage::remains::Remains;
use crate::database::storage::repair::{Damage, DamageCause, REPAIR_MARKER};
use crate::database::storage::txn_log::HEADER_LENGTH;
use crate::database::storage::{Dir, Disk, Durable, MemoryDisk};
use crate::wire::ids::{Epoch, Zxid};

/// Reads the database from disk into `target`.
///
/// # Errors
/// Why the server must not start. The disk is then unchanged.
pub fn recover(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    target: &mut impl RecoveryTarget,
) -> Result<Recovered, RecoveryError> {
    let marker = Consent::read(disk, String::new(), None)?.declares_new_database();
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
    if let Some(error) = log.altered_tail.take() {
        return Err(error.into());
    }
    let mut is_lost = has_lost_txns(disk, options, &log, &mut notes)?;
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
    let remaining_logs = log.mend(disk, options, &mut notes)?;
    for file in remaining_logs {
        disk.sync_file(Dir::Logs, &file.name)?;
    }
    // If a process is killed between a rename and the flush of the directory, a power failure can still undo the
    // rename. This concerns logs, snapshots and epoch files.
    disk.sync_dir(Dir::Snapshots)?;
    disk.sync_dir(Dir::Logs)?;
    // The marker of a new database stays until the first snapshot is written.
    if marker && origin != DatabaseOrigin::New {
        remove_initialize_file(disk)?;
    }
    Ok(Recovered { last_zxid, durable: Durable::after_flush(last_zxid), origin, replayed, notes })
}

/// Compares the end of the database with what the server has recorded. Returns whether txns are missing, so that this server
/// must wait for the database of a leader.
fn has_lost_txns(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    log: &Replayed,
    notes: &mut Vec<RecoveryNote>,
) -> Result<bool, RecoveryError> {
    let found = log.last;
    let recorded = read_last_logged(disk)?;
    if recorded.damaged {
        notes.push(RecoveryNote::LastLoggedDamaged);
    }
    // `logged` and `flushed` are `Some` only if they name a txn that the database lacks.
    // A txn is recorded as committed only once this server has flushed it, and that record follows the log more closely.
    let committed = read_committed(disk)?.filter(|zxid| zxid.counter() != 0).unwrap_or_default();
    let logged = recorded.last.map(|last| LastLogged { zxid: last.zxid.max(committed), ..last });
    let logged = logged.filter(|last| last.zxid > found);
    let (flushed, is_copy) = match read_flushed(disk)? {
        Flushed::UpTo(last) if last.zxid > found => (Some(last), false),
        other => (None, other == Flushed::Copied),
    };
    // Of two records from the same epoch, this takes `logged`, which names the directory.
    let newest_record = flushed.into_iter().chain(logged).max_by_key(|last| last.epoch);
    let Some(last) = newest_record else { return Ok(false) };
    // If an Apache server has truncated the log, it has also written a snapshot.
    if found > Zxid::ZERO && last.is_outdated(disk)? {
        forget_records(disk, committed.min(found))?;
        return Ok(false);
    }
    let missing = MissingTxns { last, found: found.max(Zxid::ZERO) };
    if options.is_ensemble_member {
        write_incomplete(disk, &missing.last)?;
        notes.push(RecoveryNote::TxnsMissing(missing));
        return Ok(true);
    }
    // A standalone server has no leader to wait for. In a copy, the records can be newer than the logs that were copied before them.
    if !is_copy || list_logs(disk)?.is_empty() {
        return Err(RecoveryError::Missing(missing));
    }
    forget_records(disk, committed.min(found))?;
    notes.push(RecoveryNote::EndMissing(missing));
    Ok(false)
}

/// Keeps the next start from finding the same txns missing. The txns up to `committed` are there.
fn forget_records(disk: &dyn Disk, committed: Zxid) -> io::Result<()> {
    if read_committed(disk)? > Some(committed) {
        write_committed(disk, committed)?;
        flush_committed(disk)?;
    }
    remove_last_logged(disk)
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
    fn mend(
        mut self,
        disk: &dyn Disk,
        options: &RecoveryOptions,
        notes: &mut Vec<RecoveryNote>,
    ) -> Result<Vec<LogFile>, RecoveryError> {
        for log in self.blank {
            disk.remove(Dir::Logs, &log.name)?;
            disk.sync_dir(Dir::Logs)?;
            notes.push(RecoveryNote::BlankLogRemoved(log.name));
        }
        let Some(tail) = self.tail else { return Ok(self.files) };
        let kept = tail.keep(disk, options.may_keep_tail)?;
        if tail.needs_cut() {
            tail.cut(disk)?;
            if tail.offset <= HEADER_LENGTH as u64 {
                self.files.pop();
            }
            notes.push(RecoveryNote::TailCut(tail));
        } else if tail.kind == TailKind::Hole {
            notes.push(RecoveryNote::HoleLeft(tail));
        }
        notes.extend(kept.map(RecoveryNote::TailKept));
        Ok(self.files)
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
    let may_repair = may_repair && options.is_ensemble_member;
    let is_resumed = disk.names(Dir::Snapshots)?.iter().any(|name| name == REPAIR_MARKER);
    let damage = |reason: &str, cause| -> Result<_, RecoveryError> {
        let remains = remains_of(disk, options)?;
        let epochs = Epochs { current: -1, accepted: promised_epoch(disk, remains.last)? };
        Ok(Damage { reason: reason.to_owned(), cause, epochs, remains })
    };
    let damage = if is_resumed {
        if !options.is_ensemble_member {
            return Err(RecoveryError::RepairUnfinished);
        }
        damage("an earlier repair was interrupted", Some(DamageCause::UnfinishedRepair))?
    } else {
        match recover(disk, options, target) {
            Ok(recovered) if may_repair => match epoch_damage(disk, recovered.last_zxid)? {
                Some(reason) => damage(reason, Some(DamageCause::Epochs))?,
                None => return Ok((recovered, None)),
            },
            Ok(recovered) => return Ok((recovered, None)),
            Err(error) => {
                let was_mended = mend_end_byte(disk, &error, options.body_bytes_max).unwrap_or(false);
                if was_mended {
                    warn!(%error, "corrected the end byte of a transaction whose checksum is right");
                    return recover_or_repair(disk, options, may_repair, target);
                }
                if !may_repair || !is_damage(disk, &error) {
                    return Err(error);
                }
                damage(&error.to_string(), DamageCause::of(&error))?
            }
        }
    };
    target.reset();
    disk.sync_dir(Dir::Snapshots)?;
    disk.sync_dir(Dir::Logs)?;
    let last_zxid = Zxid(-1);
    let origin = DatabaseOrigin::Lost;
    let recovered =
        Recovered { last_zxid, durable: Durable::after_flush(last_zxid), origin, replayed: 0, notes: Vec::new() };
    Ok((recovered, Some(damage)))
}

/// What can still be read in files that are not loaded.
pub(super) fn remains_of(disk: &dyn Disk, options: &RecoveryOptions) -> io::Result<Remains> {
    Remains::read(disk, options.body_bytes_max)
}

/// Why [`open_epochs`] would refuse the content of the epoch files. It works on copies, so that nothing changes.
pub(super) fn epoch_damage(disk: &dyn Disk, last_zxid: Zxid) -> io::Result<Option<&'static str>> {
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
pub(super) fn promised_epoch(disk: &dyn Disk, last: Zxid) -> io::Result<Epoch> {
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
