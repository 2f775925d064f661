//! Applies the retention, and removes the parts that merges have replaced.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::{io, thread};

use anyhow::{Context, ensure};
use jiff::Timestamp;
use zkd_io::terminal::interrupt::Interrupt;

use super::retention::RetentionConfig;
use crate::backup::store::{Backup, Location, REPLACED_FILES_STAY};

/// What may be removed in a location.
pub(super) struct Housekeeping {
    pub(super) location: Location,
    pub(super) keep: RetentionConfig,
    pub(super) interrupt: Interrupt,
}

impl Housekeeping {
    /// Does all of it. `current` is the name of the backup that is being written.
    ///
    /// # Errors
    /// The first failure. One in an old backup does not stop the work on the others.
    pub(super) fn run(&self, current: &str) -> anyhow::Result<()> {
        let catalog = self.location.catalog().context("no old backup was removed")?;
        let mut outcomes = Vec::new();
        for folder in &catalog.half_removed {
            let finished = self.location.finish_removal(folder, &|| self.check_stop());
            outcomes.push(finished.with_context(|| not_removed(folder)));
        }
        let mut backups = catalog.backups;
        outcomes.push(self.apply_retention(&mut backups, current));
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
    fn apply_retention(&self, backups: &mut Vec<Backup>, current: &str) -> anyhow::Result<()> {
        let unsound = || format!("no old backup was removed: the newest one, {current}, is damaged or unreadable");
        let ensemble = backups.iter().find(|backup| backup.name() == current).with_context(unsound)?.ensemble();
        let own: Vec<_> = backups.iter().filter(|backup| backup.ensemble() == ensemble).cloned().collect();
        let now = Timestamp::now();
        // Leaving out damaged backups never makes more of them outdated, so their files need no check in this case.
        if self.keep.outdated(&own, now).is_empty() {
            return Ok(());
        }
        let mut outcomes = Vec::new();
        let mut whole = Vec::new();
        for backup in own {
            self.check_stop()?;
            match self.location.find_damage(&backup) {
                Ok(None) => whole.push(backup),
                Ok(Some(damage)) => tracing::warn!("{damage}; it is left as it is"),
                Err(error) if backup.name() == current => return Err(error).context("no old backup was removed"),
                Err(error) => outcomes.push(Err(error).with_context(|| not_removed(backup.name()))),
            }
        }
        ensure!(whole.iter().any(|backup| backup.name() == current), unsound());
        for old in self.keep.outdated(&whole, now).into_iter().filter(|old| old.name() != current) {
            self.check_stop()?;
            backups.retain(|backup| backup.name() != old.name());
            match self.location.remove(old, &|| self.check_stop()) {
                Ok(()) => tracing::info!("removed the old backup {}", old.name()),
                Err(error) => outcomes.push(Err(error).with_context(|| not_removed(old.name()))),
            }
        }
        first_failure(outcomes)
    }

    /// Works until the sender of `requests` is dropped.
    fn serve(&self, requests: &Receiver<String>) {
        loop {
            let outcome = match requests.recv_timeout(REPLACED_FILES_STAY) {
                Ok(first) => {
                    let newest = requests.try_iter().last().unwrap_or(first);
                    self.run(&newest)
                }
                // Retention waits for a snapshot: while the backup fails, the old ones stay.
                Err(RecvTimeoutError::Timeout) => self.remove_all_replaced(),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if self.check_stop().is_err() {
                return;
            }
            if let Err(error) = outcome {
                tracing::warn!("cannot remove old files, but the backup goes on: {error:#}");
            }
        }
    }

    fn remove_all_replaced(&self) -> anyhow::Result<()> {
        self.remove_replaced(&self.location.catalog()?.backups)
    }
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
pub(super) struct Housekeeper(Sender<String>);

impl Housekeeper {
    pub(super) fn start(work: Housekeeping) -> io::Result<Self> {
        let (sender, requests) = channel();
        thread::Builder::new().name("housekeeping".to_owned()).spawn(move || work.serve(&requests))?;
        Ok(Self(sender))
    }

    /// Calls [`Housekeeping::run`], soon.
    pub(super) fn request(&self, current: &Backup) {
        let _ended = self.0.send(current.name().to_owned());
    }
}
