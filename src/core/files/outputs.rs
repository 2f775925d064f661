//! Carries out the peer's outputs that wait for the disk, and reads the log for learners.

use std::io;

use tracing::{info, warn};

use super::load::recover;
use super::set_aside::keep_truncated;
use super::truncate::{Truncation, carry_out, plan_cleanup_after_snapshot, plan_truncation};
use super::{ServerFiles, SharedDisk};
use crate::database::storage::disk::is_full;
use crate::database::storage::epochs::{EpochFile, write_epoch};
use crate::database::storage::log_range::read_txns_between;
use crate::database::storage::repair::RepairStep;
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::storage::{Dir, Disk, Durable};
use crate::replication::peer::{Input, Output, ReloadedDatabase};
use crate::replication::zab::{EnsembleRecord, LoggedTxn};
use crate::time::WallTime;
use crate::wire::ids::Zxid;

/// A learner can get at least this many bytes of txns from the log, even if the newest snapshot is small: reading them costs
/// less than writing a snapshot.
const SYNC_BYTES_MIN: u64 = 4 << 20;
/// A learner gets at most this many bytes of txns from the log: all of them are in memory at once, and the leader closes the
/// connection of a learner that has too much to receive.
const SYNC_BYTES_MAX: u64 = 128 << 20;

/// What follows from an output that was carried out.
#[derive(Debug, Default)]
pub struct Done {
    /// The peer waits for this.
    pub input: Option<Input>,
    /// Whether [`ServerFiles::write_last_logged`] has to be called soon. Nothing waits for it.
    pub is_last_logged_due: bool,
}

/// Why a file was not written.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct FileError {
    /// What has failed.
    pub cause: io::Error,
    /// Whether the write is repeated until the disk has space. Until then the server has no role.
    pub awaits_space: bool,
}

impl FileError {
    /// For a write that can be repeated.
    pub(super) fn awaiting_space(cause: io::Error) -> Self {
        Self { awaits_space: is_full(&cause), cause }
    }
}

impl From<io::Error> for FileError {
    fn from(cause: io::Error) -> Self {
        Self { cause, awaits_space: false }
    }
}

/// Whether the log thread must write all that waits and stop, before this output is carried out.
#[must_use]
pub const fn changes_log(output: &Output) -> bool {
    matches!(
        output,
        Output::DiscardAbove(_)
            | Output::Truncate(_)
            | Output::TruncateLog(_)
            | Output::Reload(_)
            | Output::Repair(RepairStep::SetAside | RepairStep::KeepTxnsAfter(_))
    )
}

/// The small file that an output writes, if a member needs it for its next start.
#[must_use]
pub const fn kept_file_of(output: &Output) -> Option<&'static str> {
    match output {
        Output::WriteEpoch(file, _) => Some(file.name()),
        Output::WriteEnsembleRecord(_) => Some(EnsembleRecord::FILE),
        Output::Repair(RepairStep::Begin(..)) => Some(EpochFile::Accepted.name()),
        _ => None,
    }
}

impl<D: SharedDisk> ServerFiles<D> {
    /// Carries out an output whose work [blocks](crate::replication::peer::FileWork::Blocks), if it concerns the data directories.
    ///
    /// # Errors
    /// Unless the error awaits space, the server must stop and change no more files: they are in an unknown state.
    pub fn carry_out(&self, output: &Output, wall: WallTime) -> Result<Done, FileError> {
        let disk = &*self.disk;
        let done = |input, is_last_logged_due| Ok(Done { input, is_last_logged_due });
        match *output {
            Output::WriteEpoch(file, epoch) => {
                let written = write_epoch(disk, file, epoch);
                written.map_err(|error| FileError { awaits_space: error.is_full(), cause: io::Error::other(error) })?;
                done(Some(Input::EpochWritten(file, epoch)), file == EpochFile::Accepted)
            }
            Output::WriteEnsembleRecord(ref record) => {
                record.save(disk).map_err(FileError::awaiting_space)?;
                Ok(Done::default())
            }
            Output::RecordLoss(ref loss) => {
                loss.record(disk).map_err(FileError::awaiting_space)?;
                Ok(Done::default())
            }
            Output::Repair(ref step) => self.repair(step, wall).map(|()| Done::default()),
            Output::DiscardAbove(zxid) => {
                let plan = plan_cleanup_after_snapshot(disk, zxid, self.config.recovery.body_bytes_max)?;
                info!(
                    %zxid, ?plan,
                    "removing logs and snapshots above this zxid: a snapshot of the leader has replaced the database"
                );
                self.remove_above(zxid, &plan, wall)?;
                done(None, true)
            }
            Output::Truncate(zxid) | Output::TruncateLog(zxid) => {
                let is_truncated = self.truncate(zxid, wall)?;
                let input = match output {
                    // The log thread has flushed everything before it stopped.
                    Output::TruncateLog(_) => Input::LogTruncated(is_truncated.then_some(Durable::after_flush(zxid))),
                    _ if is_truncated => Input::Truncated(Some(self.reload(zxid)?)),
                    _ => Input::Truncated(None),
                };
                done(Some(input), is_truncated)
            }
            Output::Reload(last) => done(Some(Input::Truncated(Some(self.reload(last)?))), false),
            _ => Ok(Done::default()),
        }
    }

    /// Runs `remove` so that neither the check for missing files nor `lastLoggedZxid` takes the removed txns for lost.
    pub(super) fn while_removing(&self, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.needed.while_changing(&*self.disk, || self.while_truncating(remove))
    }

    /// Removes the txns after `zxid`. Returns false, and changes nothing, if the files cannot restore the database at `zxid`.
    fn truncate(&self, zxid: Zxid, wall: WallTime) -> Result<bool, FileError> {
        let Some(plan) = plan_truncation(&*self.disk, zxid, self.config.recovery.body_bytes_max)? else {
            return Ok(false);
        };
        info!(%zxid, ?plan, "removing txns above this zxid, which the leader does not have");
        self.remove_above(zxid, &plan, wall).map(|()| true)
    }

    fn remove_above(&self, zxid: Zxid, plan: &Truncation, wall: WallTime) -> Result<(), FileError> {
        // The peer has had kept for good what may be the only copy. For the rest, a full disk must not keep this member from its
        // leader: only then can it purge.
        if let Err(error) = keep_truncated(&*self.disk, plan, zxid, wall) {
            warn!(%error, %zxid, "cannot keep a copy of the txns above this zxid, which the leader does not have; removing them");
        }
        // A log that has another hard link is replaced by a copy, which needs space.
        self.while_removing(|| carry_out(&*self.disk, plan)).map_err(FileError::awaiting_space)?;
        self.note_durable(zxid);
        Ok(())
    }

    /// Loads the database again, from files that must reach the txn `last`.
    fn reload(&self, last: Zxid) -> io::Result<Box<ReloadedDatabase>> {
        let mut loader = self.config.loader();
        let recovered = recover(&*self.disk, &self.config.recovery, &mut loader).map_err(io::Error::other)?;
        let found = recovered.last_zxid;
        if found < last {
            return Err(io::Error::other(format!("the log ends at {found}, although it was flushed up to {last}")));
        }
        Ok(Box::new(loader.into_reloaded(recovered.durable)))
    }

    /// The txns for [`Output::ReadLog`]. A learner gets them up to `snapshotSizeFactor` times the size of the newest snapshot.
    ///
    /// # Errors
    /// Disk errors, and damage.
    pub fn read_log(&self, after: Zxid, before: Zxid) -> io::Result<Option<Vec<LoggedTxn>>> {
        let disk = &*self.disk;
        let snapshot_bytes =
            list_snapshots(disk)?.first().map_or(Ok(0), |file| disk.size(Dir::Snapshots, &file.name))?;
        let factor = self.config.settings.quorum.log_sync_factor.unwrap_or(0.0);
        let worthwhile = ((snapshot_bytes as f64 * factor) as u64).clamp(SYNC_BYTES_MIN, SYNC_BYTES_MAX);
        let bytes_max = worthwhile.min(self.config.sync_bytes_max);
        read_txns_between(disk, after, before, bytes_max, self.config.recovery.body_bytes_max).map_err(io::Error::other)
    }
}
