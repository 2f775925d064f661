//! Chooses the backup to use for a point-in-time restore, or refuses if no backup is known to have that point.

use std::collections::HashSet;
use std::io;

use zkd_core::config::Compression;
use zkd_core::database::storage::consent::{Consent, Loss};
use zkd_core::database::storage::snapshot::read_snapshot;
use zkd_core::database::storage::snapshot_body::SnapshotSink;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::StoredStat;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::path::is_inside;
use zkd_core::wire::proto::AclBytes;
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use super::backup::Backup;
use super::backup_disk::BackupDisk;
use super::catalog::Catalog;
use super::location::BackupError;
use super::timeline::{Period, Timeline};
use crate::common::load::ACCEPT_LOSS_VARIABLE;
use crate::common::offline::{LogPosition, PAUSE_MAX_MS, PointInTime, PointInTimeError, find_position, zoned_time};

/// Where a point in time lies among the backups.
struct Coverage<'a> {
    /// The backups that have it, the newest first.
    found: Vec<&'a Backup>,
    /// It is before all backups.
    is_early: bool,
    /// It is after the end of the latest backup.
    is_late: bool,
}

impl Backup {
    /// The name with which an operator accepts this backup if it is suspect. It is the same on every host.
    pub(crate) fn loss_name(&self) -> String {
        Consent::default().name_of(&Loss(format!("the suspect backup {}", self.name())))
    }
}

impl Catalog {
    /// The backup from which to restore the database at a point in time.
    ///
    /// # Errors
    /// If no backup is known to have that point, or a file that must be searched is damaged.
    pub fn backup_for(&self, point: &PointInTime) -> Result<Backup, BackupError> {
        self.backups_for(point)?.pop().ok_or_else(|| self.no_backup())
    }

    /// A disk with the database at a point in time and all txns needed to find that point. If clients were deleting a subtree
    /// when a new backup began, it has the txns of both backups.
    ///
    /// # Errors
    /// As [`backup_for`](Self::backup_for).
    pub fn disk_for(&self, point: &PointInTime) -> Result<BackupDisk, BackupError> {
        let chosen = self.backups_for(point)?;
        chosen.iter().try_for_each(|backup| self.location.check_key(backup))?;
        if let Some(backup) = chosen.first()
            && self.backups.iter().any(|other| other.ensemble() != backup.ensemble())
        {
            print_error_line(format!(
                "zkd: {} has backups of several ensembles; using the backup {} of {}",
                self.location.address(),
                backup.name(),
                Safe(&backup.manifest().server)
            ));
        }
        Ok(BackupDisk::new(&self.location.objects, &chosen))
    }

    /// A disk with the latest backup that can be read.
    ///
    /// # Errors
    /// If there is none, or no key for it.
    pub fn disk_of_latest_readable(&self) -> Result<BackupDisk, BackupError> {
        let latest = Timeline(&self.backups).latest().ok_or_else(|| self.no_backup())?;
        self.location.check_key(latest)?;
        Ok(self.location.disk(latest))
    }

    /// A disk with the whole history: the snapshots and logs of all backups. Their names can be read without a key.
    ///
    /// # Errors
    /// If there is no backup.
    pub fn disk_of_all(&self) -> Result<BackupDisk, BackupError> {
        if self.backups.is_empty() {
            return Err(self.no_backup());
        }
        Ok(BackupDisk::new(&self.location.objects, &self.backups))
    }

    /// The same without the backups that no key decrypts. It says which ones these are.
    ///
    /// # Errors
    /// As [`disk_of_all`](Self::disk_of_all), or if no backup is left.
    pub fn disk_of_readable(&self) -> Result<BackupDisk, BackupError> {
        let (backups, locked): (Vec<_>, Vec<_>) =
            self.backups.iter().cloned().partition(|backup| self.location.check_key(backup).is_ok());
        let mut missing_keys = locked.iter().filter_map(|backup| self.location.check_key(backup).err());
        if backups.is_empty() {
            return Err(missing_keys.next().map_or_else(|| self.no_backup(), BackupError::from));
        }
        for why in missing_keys {
            print_error_line(format!("zkd: one backup is left out: {why}"));
        }
        Ok(BackupDisk::new(&self.location.objects, &backups))
    }

    /// Fails unless `latest` is known to have the latest state.
    fn refuse_newer_unreadable(&self, latest: &Backup) -> Result<(), BackupError> {
        let Some(newer) = self.unreadable_after_latest().next() else { return Ok(()) };
        Err(BackupError::NewerUnreadable {
            unreadable: newer.name().to_owned(),
            readable: self.location.address_of(latest.name()),
            until: zoned_time(latest.complete_until().as_millisecond()),
        })
    }

    /// The backups whose txns are needed, the newest first. The last one has the snapshot.
    fn backups_for(&self, point: &PointInTime) -> Result<Vec<Backup>, BackupError> {
        if let PointInTime::Time(time_ms) = point {
            self.refuse_repeated_time(*time_ms)?;
        }
        let chosen = self.covering(point)?;
        if let Some(backup) = chosen.last().filter(|backup| backup.manifest().is_suspect) {
            self.require_consent(backup)?;
        }
        Ok(chosen)
    }

    /// Fails unless the operator has accepted this suspect backup. A variable says so, because a bucket may be read-only.
    fn require_consent(&self, suspect: &Backup) -> Result<(), BackupError> {
        let loss = suspect.loss_name();
        if std::env::var_os(ACCEPT_LOSS_VARIABLE).is_some_and(|accepted| accepted == *loss) {
            return Ok(());
        }
        let sound = self.backups.iter().find(|backup| !backup.manifest().is_suspect);
        let address = |backup: &Backup| self.location.address_of(backup.name());
        Err(BackupError::Suspect { suspect: address(suspect), sound: sound.map(address), loss })
    }

    /// Fails if a wrong clock of the servers makes this time match two points. The two points can be in different backups.
    fn refuse_repeated_time(&self, time_ms: i64) -> Result<(), BackupError> {
        let timeline = Timeline(&self.backups);
        let found = self.backups.iter().find_map(|backup| Some((backup, backup.clock_step_at(time_ms)?)));
        let mut near = timeline.at_time(time_ms);
        // The txns of a wrong clock can be at the end of one backup, and the step back in the next.
        let has_steps = |backup: &Backup| !backup.manifest().clock_steps.is_empty();
        let follows_near = |next: &&Backup| timeline.previous(next).is_some_and(|previous| near.contains(&previous));
        let mut with_steps: Vec<_> = self.backups.iter().filter(follows_near).collect();
        with_steps.extend(near.iter().filter_map(|backup| timeline.previous(backup)));
        with_steps.retain(|backup| has_steps(backup));
        with_steps.extend(found.map(|(backup, _)| backup));
        let Some(ensemble) = with_steps.last().map(|backup| backup.ensemble()) else { return Ok(()) };
        near.extend(with_steps.iter().flat_map(|backup| timeline.chain(backup).take(2)));
        let is_near = |other: &&Backup| other.ensemble() == ensemble && near.contains(other);
        let near: Vec<_> = self.backups.iter().filter(is_near).cloned().collect();
        let disk = BackupDisk::new(&self.location.objects, &near);
        if let Err(both_zxids @ (PointInTimeError::ClockWentBack { .. } | PointInTimeError::WrongClock { .. })) =
            find_position(&disk, &PointInTime::Time(time_ms))
        {
            return Err(both_zxids.into());
        }
        let Some((_, step)) = found else { return Ok(()) };
        let [from, to] = [step.from, step.to].map(|time| zoned_time(time.as_millisecond()));
        Err(BackupError::RepeatedTime { after: step.after, from, to })
    }

    fn covering(&self, point: &PointInTime) -> Result<Vec<Backup>, BackupError> {
        let all = &self.backups;
        let timeline = Timeline(all);
        let latest = timeline.latest().ok_or_else(|| self.no_backup())?;
        let at_zxid = |zxid: Zxid| Coverage {
            found: timeline.at_zxid(zxid),
            is_early: all.iter().all(|backup| zxid < backup.first_zxid()),
            is_late: zxid > latest.last_zxid(),
        };
        let (what, coverage) = match point {
            PointInTime::Latest => {
                self.refuse_newer_unreadable(latest)?;
                return Ok(vec![latest.clone()]);
            }
            PointInTime::BeforeDelete(path) => {
                self.refuse_newer_unreadable(latest)?;
                return self.backups_with_deletion(timeline, latest, path);
            }
            PointInTime::After(zxid) => (format!("transaction {zxid}"), at_zxid(*zxid)),
            PointInTime::Before(zxid) => {
                (format!("the state before transaction {zxid}"), at_zxid(Zxid(zxid.0.saturating_sub(1))))
            }
            PointInTime::Time(time_ms) => {
                let is_early = all.iter().all(|backup| *time_ms < backup.first_time().as_millisecond());
                let is_late = *time_ms > latest.complete_until().as_millisecond();
                (zoned_time(*time_ms), Coverage { found: timeline.at_time(*time_ms), is_early, is_late })
            }
        };
        let Some((newest, others)) = coverage.found.split_first() else {
            if coverage.is_late {
                self.refuse_newer_unreadable(latest)?;
            }
            let why = if coverage.is_early {
                "is before the oldest backup"
            } else if coverage.is_late {
                "is after the end of the backups; if the servers still have it, run zkd backup again"
            } else {
                "is in a gap between two backups, where transactions may be missing"
            };
            return Err(BackupError::NotCovered { why: format!("{what} {why}"), available: timeline.available() });
        };
        match others.iter().find(|other| timeline.disagree(newest, other)) {
            None => Ok(vec![(*newest).clone()]),
            Some(other) => {
                let folder = |backup: &Backup| {
                    format!("{} (of {})", self.location.address_of(backup.name()), Safe(&backup.manifest().server))
                };
                Err(BackupError::Ambiguous { what, folders: [folder(newest), folder(other)] })
            }
        }
    }

    /// Searches the newest backup first. If the deletion may have begun before its snapshot, the log of the one before is searched
    /// together with it. The search ends at a gap, which may hide a later deletion or the beginning of this one.
    fn backups_with_deletion(
        &self,
        timeline: Timeline<'_>,
        latest: &Backup,
        path: &str,
    ) -> Result<Vec<Backup>, BackupError> {
        let chain: Vec<_> = timeline.chain(latest).cloned().collect();
        let gap = chain.last().and_then(|oldest| timeline.gap_before(oldest));
        for newest in 0..chain.len() {
            let Some(mut found) = self.find_deletion(&chain[newest..=newest], path)? else { continue };
            let mut oldest = newest;
            while may_begin_before(&found, &chain[oldest]) {
                if oldest + 1 == chain.len() {
                    self.refuse_begun_earlier(timeline, &chain[oldest], gap, path, &found)?;
                    break;
                }
                found = self.find_deletion(&chain[newest..=oldest + 1], path)?.unwrap_or(found);
                if found.until >= Some(chain[oldest].first_zxid()) {
                    break;
                }
                oldest += 1;
            }
            // The newer logs show whether the znode was created again.
            return Ok(chain[..=oldest].to_vec());
        }
        let not_deleted = || BackupError::from(PointInTimeError::NotDeleted(path.to_owned()));
        let gap = gap.ok_or_else(not_deleted)?;
        let mut why =
            format!("the last deletion of {} may be in the gap {gap}, or after the end of the backups", Safe(path));
        for older in timeline.0.iter().filter(|backup| !chain.contains(backup)) {
            let Some(found) = self.find_deletion(std::slice::from_ref(older), path)? else { continue };
            if let Some(first) = found.next {
                let zxid = first.zxid;
                let time = zoned_time(first.time_ms);
                why += &format!("; to undo the earlier deletion at {time}, use --before {zxid}");
                break;
            }
        }
        Err(BackupError::NotCovered { why, available: timeline.available() })
    }

    fn find_deletion(&self, backups: &[Backup], path: &str) -> Result<Option<LogPosition>, BackupError> {
        backups.iter().try_for_each(|backup| self.location.check_key(backup))?;
        let disk = BackupDisk::new(&self.location.objects, backups);
        match find_position(&disk, &PointInTime::BeforeDelete(path.to_owned())) {
            Err(PointInTimeError::NotDeleted(_)) => Ok(None),
            other => Ok(Some(other?)),
        }
    }

    /// Fails if a snapshot without a log before it shows deletions in the subtree that may be part of the one that was found.
    fn refuse_begun_earlier(
        &self,
        timeline: Timeline<'_>,
        backup: &Backup,
        gap: Option<Period>,
        path: &str,
        found: &LogPosition,
    ) -> Result<(), BackupError> {
        let Some(first) = found.next else { return Ok(()) };
        // A snapshot has no times of deletions. Those before a gap that began long ago are too old.
        let after = match gap {
            Some(Period { from: (time, zxid), .. })
                if time.as_millisecond().saturating_add(PAUSE_MAX_MS) < first.time_ms =>
            {
                zxid
            }
            _ => Zxid::ZERO,
        };
        let name = backup.manifest().snapshot().decrypted_name();
        let mut changes = ChildChanges { path, after, changed: HashSet::new(), created: HashSet::new() };
        let snapshot = self.location.disk(backup).open(Dir::Snapshots, name, 0)?;
        read_snapshot(snapshot, Compression::Gz, name, &mut changes).map_err(io::Error::other)?;
        if changes.changed.is_subset(&changes.created) {
            return Ok(());
        }
        let place = gap.map_or_else(|| "before the oldest backup".to_owned(), |gap| format!("in the gap {gap}"));
        let why = format!(
            "the deletion of {} may have begun {place}; to restore what was left after that, use --before {}",
            Safe(path),
            first.zxid
        );
        Err(BackupError::NotCovered { why, available: timeline.available() })
    }
}

/// Whether a deletion that was found in the log of a backup can have begun before its snapshot.
fn may_begin_before(found: &LogPosition, backup: &Backup) -> bool {
    let snapshot_ms = backup.first_time().as_millisecond();
    found.next.is_some_and(|first| first.time_ms <= snapshot_ms.saturating_add(PAUSE_MAX_MS))
}

/// The txns after `after` that a subtree of a snapshot shows. One that changed a list of children and created no znode is a
/// deletion.
struct ChildChanges<'a> {
    path: &'a str,
    after: Zxid,
    changed: HashSet<i64>,
    created: HashSet<i64>,
}

impl SnapshotSink for ChildChanges<'_> {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, path: &str, _: Option<&[u8]>, _: i64, stat: &StoredStat) -> Result<(), String> {
        if is_inside(path, self.path) {
            if stat.pzxid > self.after.0 {
                self.changed.insert(stat.pzxid);
            }
            if stat.czxid > self.after.0 {
                self.created.insert(stat.czxid);
            }
        }
        Ok(())
    }
}
