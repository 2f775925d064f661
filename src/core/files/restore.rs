//! What `zkd restore` finds in a server's directories, and with which zxid and members the restored database begins.

use std::io;

use super::new_database::{NewDatabase, members_in, read_epochs};
use crate::database::pipeline::Database;
use crate::database::storage::Disk;
use crate::database::storage::epochs::{EpochFile, is_epoch_of_restore, read_epoch};
use crate::database::storage::last_logged::read_last_logged;
use crate::database::storage::log_files::list_logs;
use crate::database::storage::snapshot_files::list_snapshots;
use crate::replication::zab::Ensemble;
use crate::wire::ids::{Epoch, RESTORE_EPOCH_STEP, Zxid};

/// What is in a server's directories now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Existing {
    /// How many snapshots and logs there are.
    pub files: usize,
    /// The newest epoch that they show.
    pub epoch: Epoch,
    /// If they are as a restore has left them: the last txn in its database.
    unused_restore: Option<Zxid>,
}

impl Existing {
    /// Looks only at names and at small files.
    ///
    /// # Errors
    /// Disk errors.
    pub fn of(disk: &dyn Disk) -> io::Result<Self> {
        let snapshots = list_snapshots(disk)?.into_iter().map(|file| file.zxid);
        let zxids: Vec<_> = snapshots.chain(list_logs(disk)?.into_iter().map(|file| file.zxid)).collect();
        // Unreadable epoch files are ignored: the names of logs and snapshots also reveal the epoch.
        let epochs = [EpochFile::Accepted, EpochFile::Current].map(|file| read_epoch(disk, file).ok().flatten());
        let logged = read_last_logged(disk)?.last.map(|last| last.zxid);
        let epoch = zxids.iter().copied().chain(logged).map(Zxid::epoch).chain(epochs.into_iter().flatten()).max();
        let epoch = epoch.unwrap_or_default().max(0);
        let epoch_start = Zxid::new(epoch, 0);
        // A restore that was interrupted may have left the old logs in a separate `dataLogDir`.
        let is_unused =
            is_epoch_of_restore(epoch) && zxids.iter().max() == Some(&epoch_start) && logged <= Some(epoch_start);
        let unused_restore = if is_unused && let Ok(epochs) = read_epochs(disk) {
            epochs.starts().last().map(|start| start.after)
        } else {
            None
        };
        Ok(Self { files: zxids.len(), epoch, unused_restore })
    }

    /// The epoch that a restore up to the txn `last` must surpass. One that is merely repeated chooses the same epoch again, or this
    /// host would seem newer than the others even after they have served.
    fn epoch_seen_before(self, last: Zxid) -> Epoch {
        if self.unused_restore == Some(last) { self.epoch - 2 * RESTORE_EPOCH_STEP } else { self.epoch }
    }
}

/// Plans to restore `database` over the `existing` ones. `source_epoch` is the newest epoch in the whole source, and `configured` are
/// the members in a target's files. `None`: there are no epochs left.
#[must_use]
pub fn plan_restore(
    database: &Database,
    source_epoch: Epoch,
    existing: &[Existing],
    configured: Option<Ensemble>,
) -> Option<NewDatabase> {
    let last = database.last_zxid();
    // Clients may have seen everything that the whole source or the directories have.
    let in_targets = existing.iter().map(|existing| existing.epoch_seen_before(last));
    let seen = in_targets.fold(source_epoch.max(last.epoch()), Epoch::max);
    // Version 0 marks a static configuration: a copy at other addresses must not look for the members of the original.
    let members = configured.or_else(|| members_in(database));
    let members = members.map(|members| Ensemble::new(0, members.servers().map(|(_, server)| server.clone())));
    Some(NewDatabase { members, ..NewDatabase::after_epoch(seen)? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::{Dir, MemoryDisk};
    use crate::replication::zab::{EnsembleRecord, EpochStart};

    #[test]
    fn a_repeated_restore_chooses_the_same_epoch_beside_old_logs_but_not_after_a_txn() {
        let disk = MemoryDisk::new();
        let last = Zxid::new(1, 7);
        let mut record = EnsembleRecord::default();
        record.epochs.begin(EpochStart { epoch: 0x2_0000, after: last, mark: 0 });
        record.save(&disk).expect("writes");
        disk.put(Dir::Snapshots, "snapshot.2000000000000", "");
        for (log, seen) in [("log.100000001", 0), ("log.2000000000001", 0x2_0000)] {
            disk.put(Dir::Logs, log, "");
            assert_eq!(Existing::of(&disk).expect("reads").epoch_seen_before(last), seen);
        }
    }
}
