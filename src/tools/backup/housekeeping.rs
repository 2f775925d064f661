//! Verifies the newest backup, applies the retention, and removes the parts that merges have replaced.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use anyhow::{Context, ensure};
use zkd_io::terminal::interrupt::Interrupt;

use super::retention::{Present, RetentionConfig};
use crate::backup::store::{Backup, Checksums, Damage, Location, REPLACED_FILES_STAY, Soundness, VERIFIED_HOLDS};

/// Before a removal, the newest backup must have been read within this time.
const JUST_VERIFIED: Duration = Duration::from_secs(60);

/// What may be removed in a location.
pub(super) struct Housekeeping {
    pub(super) location: Location,
    pub(super) keep: RetentionConfig,
    pub(super) interrupt: Interrupt,
    pub(super) checksums: Checksums,
}

impl Housekeeping {
    /// What keeps a backup from being restored now, as far as checksums tell.
    pub(super) fn find_damage(&mut self, backup: &Backup) -> anyhow::Result<Option<Damage>> {
        Ok(match self.check(backup, VERIFIED_HOLDS)? {
            Soundness::Sound => None,
            Soundness::Damaged(damage) | Soundness::Archived(damage) => Some(damage),
        })
    }

    fn check(&mut self, backup: &Backup, max_age: Duration) -> anyhow::Result<Soundness> {
        let check_stop = || self.interrupt.check().map_err(io::Error::other);
        Ok(self.checksums.check(&self.location, backup, max_age, &check_stop)?)
    }

    /// Removes what is no longer needed. `current` is the name of the backup that is being written.
    ///
    /// # Errors
    /// The first failure. One in an old backup does not stop the work on the others.
    pub(super) fn run(&mut self, current: &str, present: Present) -> anyhow::Result<()> {
        let catalog = self.location.catalog().context("no old backup was removed")?;
        let mut outcomes = Vec::new();
        for folder in &catalog.half_removed {
            let finished = self.location.finish_removal(folder, &|| self.check_stop());
            outcomes.push(finished.with_context(|| not_removed(folder)));
        }
        let mut backups = catalog.backups;
        outcomes.push(self.apply_retention(&mut backups, current, present));
        outcomes.push(self.remove_replaced(&backups));
        first_failure(outcomes)
    }

    fn check_stop(&self) -> io::Result<()> {
        self.interrupt.check().map_err(io::Error::other)
    }

    fn remove_replaced(&self, backups: &[Backup]) -> anyhow::Result<()> {
        let mut outcomes = Vec::new();
        for backup in backups {
            self.check_stop()?;
            let removed = self.location.remove_replaced(backup, &|| self.check_stop());
            outcomes.push(removed.context("cannot remove the parts of the log that were merged"));
        }
        first_failure(outcomes)
    }

    /// Removes the current ensemble's backups that are no longer kept, also from `backups`. Damaged ones neither count nor go.
    fn apply_retention(&mut self, backups: &mut Vec<Backup>, current: &str, present: Present) -> anyhow::Result<()> {
        let unsound = || format!("no old backup was removed: the newest one, {current}, is damaged or unreadable");
        let index = backups.iter().position(|backup| backup.name() == current).with_context(unsound)?;
        let ensemble = backups[index].ensemble();
        let own: Vec<_> = backups[index..].iter().filter(|backup| backup.ensemble() == ensemble).cloned().collect();
        let keep = self.keep.clone();
        // Damage never makes more backups outdated, so no file has to be read in this case.
        if keep.outdated(&own, present, |_| true).is_empty() {
            return Ok(());
        }
        let newest = self.check(&own[0], JUST_VERIFIED).context("no old backup was removed")?;
        ensure!(matches!(newest, Soundness::Sound), unsound());
        let mut outcomes = Vec::new();
        let outdated = keep.outdated(&own, present, |backup| match self.check(backup, VERIFIED_HOLDS) {
            Ok(Soundness::Sound) => true,
            Ok(Soundness::Archived(why)) => {
                tracing::warn!("retention counts a backup that it cannot verify: {why}");
                true
            }
            Ok(Soundness::Damaged(damage)) => {
                tracing::warn!("{damage}; it is left as it is");
                false
            }
            Err(error) => {
                outcomes.push(Err(error).with_context(|| not_removed(backup.name())));
                false
            }
        });
        for old in outdated {
            self.check_stop()?;
            outcomes.push(self.remove_unless_damaged(old, backups).with_context(|| not_removed(old.name())));
        }
        first_failure(outcomes)
    }

    fn remove_unless_damaged(&self, old: &Backup, backups: &mut Vec<Backup>) -> anyhow::Result<()> {
        if self.checksums.has_failed(old) {
            return Ok(());
        }
        if let Some(damage) = self.location.find_damage(old)? {
            tracing::warn!("{damage}; it is left as it is");
            return Ok(());
        }
        backups.retain(|backup| backup.name() != old.name());
        self.location.remove(old, &|| self.check_stop())?;
        tracing::info!("removed the old backup {}", old.name());
        Ok(())
    }

    /// Works until the sender of `requests` is dropped.
    fn serve(&mut self, requests: &Receiver<Request>, findings: &Sender<Finding>) {
        let mut current = None;
        loop {
            let present = match requests.recv_timeout(REPLACED_FILES_STAY) {
                Ok(first) => {
                    let newest = requests.try_iter().last().unwrap_or(first);
                    current = Some(newest.current);
                    Some(newest.present)
                }
                // Retention waits for a snapshot: while the backup fails, the old ones stay.
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let outcome = self.look_after(current.as_deref(), present, findings);
            if self.check_stop().is_err() {
                return;
            }
            if let Err(error) = outcome {
                tracing::warn!("cannot remove old files, but the backup goes on: {error:#}");
            }
        }
    }

    /// Verifies the current backup, and then removes what is due.
    fn look_after(
        &mut self,
        current: Option<&str>,
        present: Option<Present>,
        findings: &Sender<Finding>,
    ) -> anyhow::Result<()> {
        let backups = self.location.catalog()?.backups;
        if let Some(backup) = backups.iter().find(|backup| Some(backup.name()) == current)
            && let Some(damage) = self.find_damage(backup)?
        {
            let _ended = findings.send(Finding { backup: backup.name().to_owned(), damage });
            return Ok(());
        }
        match current.zip(present) {
            Some((current, present)) => self.run(current, present),
            None => self.remove_replaced(&backups),
        }
    }
}

/// Asks for [`Housekeeping::run`].
struct Request {
    current: String,
    present: Present,
}

/// The damage in the backup of this name.
struct Finding {
    backup: String,
    damage: Damage,
}

fn first_failure(outcomes: Vec<anyhow::Result<()>>) -> anyhow::Result<()> {
    outcomes.into_iter().collect()
}

fn not_removed(backup: &str) -> String {
    format!("the retention has failed for the backup {backup}")
}

/// Does the housekeeping of a continuous backup on a thread of its own, so that it never delays the copy.
///
/// The process does not wait for that thread: the next one finishes its work.
pub(super) struct Housekeeper {
    requests: Sender<Request>,
    findings: Receiver<Finding>,
}

impl Housekeeper {
    pub(super) fn start(mut work: Housekeeping) -> io::Result<Self> {
        let (requests, received) = channel();
        let (found, findings) = channel();
        thread::Builder::new().name("housekeeping".to_owned()).spawn(move || work.serve(&received, &found))?;
        Ok(Self { requests, findings })
    }

    /// Verifies the current backup and calls [`Housekeeping::run`], soon.
    pub(super) fn request(&self, current: &Backup, present: Present) {
        let _ended = self.requests.send(Request { current: current.name().to_owned(), present });
    }

    /// The damage that was found in this backup since the last call.
    pub(super) fn damage_in(&self, current: &Backup) -> Option<Damage> {
        self.findings.try_iter().find(|finding| finding.backup == current.name()).map(|finding| finding.damage)
    }
}
