//! Chooses the backup to use for a point-in-time restore.

use jiff::Timestamp;

use super::backup::Backup;
use super::backup_disk::BackupDisk;
use super::location::{BackupError, Location};
use crate::tools::offline::{LogPosition, PAUSE_MAX_MS, PointInTime, PointInTimeError, find_position};

impl Location {
    /// The backup from which to restore the database at a point in time.
    ///
    /// # Errors
    /// If no backup is old enough, or a file that must be searched is damaged.
    pub fn backup_for(&self, point: &PointInTime) -> Result<Backup, BackupError> {
        let mut backups = self.backups_for(point)?;
        backups.pop().ok_or_else(|| BackupError::Empty(self.address().to_owned()))
    }

    /// A disk with the database at a point in time and all txns needed to find that point. If clients were deleting a subtree
    /// when a new backup began, it has the txns of both backups.
    ///
    /// # Errors
    /// As [`backup_for`](Self::backup_for).
    pub fn disk_for(&self, point: &PointInTime) -> Result<BackupDisk, BackupError> {
        Ok(BackupDisk::new(&self.objects, &self.backups_for(point)?))
    }

    /// A disk with the whole history: the snapshots and logs of all backups.
    ///
    /// # Errors
    /// If there is no backup, or a manifest is damaged.
    pub fn disk_of_all(&self) -> Result<BackupDisk, BackupError> {
        let backups = self.backups()?;
        if backups.is_empty() {
            return Err(BackupError::Empty(self.address().to_owned()));
        }
        Ok(BackupDisk::new(&self.objects, &backups))
    }

    /// The backups whose txns are needed, the newest first. The last one has the snapshot.
    fn backups_for(&self, point: &PointInTime) -> Result<Vec<Backup>, BackupError> {
        let backups = self.backups()?;
        let Some(oldest) = backups.last() else { return Err(BackupError::Empty(self.address().to_owned())) };
        let too_early = || BackupError::TooEarly { first_zxid: oldest.first_zxid(), time: oldest.first_time() };
        let newest = |is_early_enough: &dyn Fn(&Backup) -> bool| {
            backups
                .iter()
                .find(|backup| is_early_enough(backup))
                .map(|backup| vec![backup.clone()])
                .ok_or_else(too_early)
        };
        match point {
            PointInTime::Latest => newest(&|_| true),
            PointInTime::After(zxid) => newest(&|backup| backup.first_zxid() <= *zxid),
            PointInTime::Before(zxid) => newest(&|backup| backup.first_zxid() < *zxid),
            PointInTime::Time(time_ms) => {
                newest(&|backup| Timestamp::from_millisecond(*time_ms).is_ok_and(|time| backup.first_time() <= time))
            }
            PointInTime::BeforeDelete(_) => self.backups_with_deletion(&backups, point),
        }
    }

    /// Searches the newest backup first. If the deletion may have begun before its snapshot, the log of the one before is searched
    /// together with it.
    fn backups_with_deletion(&self, backups: &[Backup], point: &PointInTime) -> Result<Vec<Backup>, BackupError> {
        let mut not_found = None;
        for newest in 0..backups.len() {
            let mut found = match self.find(&backups[newest..=newest], point) {
                Err(error @ PointInTimeError::NotDeleted(_)) => {
                    not_found = Some(error);
                    continue;
                }
                other => other?,
            };
            let mut oldest = newest;
            while may_begin_before(&found, &backups[oldest])
                && let Some(before) = backups.get(oldest + 1)
                && before.first_zxid() < backups[oldest].first_zxid()
            {
                found = self.find(&backups[newest..=oldest + 1], point)?;
                if found.until >= Some(backups[oldest].first_zxid()) {
                    break;
                }
                oldest += 1;
            }
            return Ok(backups[newest..=oldest].to_vec());
        }
        Err(not_found.map_or_else(|| BackupError::Empty(self.address().to_owned()), BackupError::from))
    }

    fn find(&self, backups: &[Backup], point: &PointInTime) -> Result<LogPosition, PointInTimeError> {
        find_position(&BackupDisk::new(&self.objects, backups), point)
    }
}

/// Whether a deletion that was found in the log of a backup can have begun before its snapshot.
fn may_begin_before(found: &LogPosition, backup: &Backup) -> bool {
    let snapshot_ms = backup.first_time().as_millisecond();
    found.next.is_some_and(|first| first.time_ms <= snapshot_ms.saturating_add(PAUSE_MAX_MS))
}
