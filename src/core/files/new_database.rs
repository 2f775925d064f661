//! Writes a restored database into new data directories.
//!
//! Its zxids continue above every zxid that a client may have seen. Otherwise servers would refuse clients that have seen later
//! txns than the restored ones, and the same zxid would soon identify two different txns.
//!
//! It has no sessions and no ephemeral znodes. A client that resumed its session could not tell which of its locks were rolled back.

use std::io;

use super::ServerDisk;
use super::committed_zxid::{flush_committed, write_committed};
use super::replacement::Replacement;
use super::snapshot::write_tree;
use crate::config::Compression;
use crate::database::auth::SavedSettings;
use crate::database::pipeline::Database;
use crate::database::storage::Disk;
use crate::database::storage::disk::write_text;
use crate::database::storage::epochs::EpochFile;
use crate::database::storage::last_backup::{BackupEnd, BackupPlace, LAST_BACKUP_FILE};
use crate::database::storage::snapshot::{SnapshotDigest, Trailer};
use crate::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
use crate::replication::zab::{Ensemble, EnsembleRecord, EpochHistory, EpochStart};
use crate::time::WallTime;
use crate::wire::ids::{Epoch, RESTORE_EPOCH_STEP, Zxid};
use crate::wire::path::CONFIG;
use crate::wire::txn::TxnDigest;

/// How many bytes are encoded between two calls of `progress`.
const STEP_BYTES: usize = 256 << 10;

/// What a restore or a recovery writes, apart from the znodes.
#[derive(Clone, Debug, Default)]
pub struct NewDatabase {
    /// The zxid of its snapshot.
    pub zxid: Zxid,
    /// The earlier epochs, if known: a member that was not restored follows only if its committed txns are in this history.
    pub epochs: EpochHistory,
    /// The servers follow no leader whose history lacks this txn.
    pub committed: Option<Zxid>,
    /// The content of `/zookeeper/config`.
    pub members: Option<Ensemble>,
    /// The protections that apply instead of the older ones in the database.
    pub protections: Option<SavedSettings>,
}

impl NewDatabase {
    /// A database for clients that can have seen txns of about this epoch. `None`: there are no epochs left.
    pub(super) fn after_epoch(seen: Epoch) -> Option<Self> {
        let epoch = (seen / RESTORE_EPOCH_STEP + 2).checked_mul(RESTORE_EPOCH_STEP)?;
        Some(Self { zxid: Zxid::new(epoch, 0), ..Self::default() })
    }

    /// Ends the sessions of `database`, and writes it beside the one on `disk`. `progress` receives the number of bytes after each
    /// step, and can abort by returning an error.
    ///
    /// # Errors
    /// Errors of the disk and of `progress`.
    pub fn write<'d, D: ServerDisk>(
        &self,
        disk: &'d D,
        database: &mut Database,
        progress: &mut dyn FnMut(u64) -> io::Result<()>,
    ) -> io::Result<Replacement<'d, D>> {
        let replacement = Replacement::begin(disk)?;
        let new = replacement.disk();
        database.end_all_sessions(self.zxid);
        let members = self.members.as_ref();
        let version = members.map_or(0, Ensemble::version);
        database.publish_config(&members.map(Ensemble::text).unwrap_or_default(), version, WallTime::UNIX_EPOCH);
        let mut record = EnsembleRecord { epochs: self.epochs.clone(), ..EnsembleRecord::default() };
        // No mark: members that are restored separately would choose different random ones.
        record.epochs.begin(EpochStart { epoch: self.zxid.epoch(), after: database.last_zxid(), mark: 0 });
        record.save(new)?;
        for file in [EpochFile::Accepted, EpochFile::Current] {
            write_text(new, file.name(), &self.zxid.epoch().to_string())?;
        }
        write_database(new, database, self.zxid, progress)?;
        self.write_side_files(disk, new)?;
        Ok(replacement)
    }

    /// Writes what a server has beside the database that all members share, on its `new` disk.
    ///
    /// # Errors
    /// Disk errors.
    pub fn write_side_files(&self, old: &dyn Disk, new: &dyn Disk) -> io::Result<()> {
        if let Some(committed) = self.committed {
            write_committed(new, committed)?;
            flush_committed(new)?;
        }
        // Without this record, nobody would be told if the backup job does not come back after the incident.
        if let Some(end) = BackupEnd::read(old) {
            write_text(new, LAST_BACKUP_FILE, &end.text(&BackupPlace::read_all(old)))?;
        }
        self.protections.as_ref().map_or(Ok(()), |saved| write_text(new, SavedSettings::FILE, &saved.text()))
    }
}

/// The epochs of the history on a disk; none if their record is damaged.
///
/// # Errors
/// Disk errors.
pub fn read_epochs(disk: &dyn Disk) -> io::Result<EpochHistory> {
    Ok(EnsembleRecord::load(disk)?.unwrap_or_default().epochs)
}

/// The members in `/zookeeper/config`.
#[must_use]
pub fn members_in(database: &Database) -> Option<Ensemble> {
    let znode = database.tree().find(CONFIG)?;
    let text = std::str::from_utf8(znode.data()?).ok()?;
    Ensemble::parse(text).ok()
}

fn write_database(
    disk: &dyn Disk,
    database: &mut Database,
    zxid: Zxid,
    progress: &mut dyn FnMut(u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut head = Vec::new();
    let snapshot = database.begin_transfer(&mut head);
    let tree = database.tree().digest();
    let digest = database.tree().options().digest.then_some(SnapshotDigest { zxid, version: TxnDigest::VERSION, tree });
    let written = write_snapshot(disk, &SnapshotFile::new(zxid, Compression::Plain), &mut |out| {
        out.write_body(&head)?;
        write_tree(out, &mut |step| {
            let state = database.continue_snapshot(snapshot, STEP_BYTES, step);
            progress(step.len() as u64).map(|()| state)
        })?;
        Ok(Trailer { digest, last_zxid: Some(zxid) })
    });
    database.end_snapshot(snapshot);
    written.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_history_is_above_all_epochs_of_the_years_before() {
        let epoch = |seen| NewDatabase::after_epoch(seen).map(|new| new.zxid.epoch());
        assert_eq!([0, 1, 65_535, 65_536].map(epoch), [Some(0x2_0000), Some(0x2_0000), Some(0x2_0000), Some(0x3_0000)]);
        assert_eq!(epoch(Epoch::MAX), None);
    }
}
