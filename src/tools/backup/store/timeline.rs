//! Which points in time the backups of a location cover, and where the gaps are.

use std::fmt;

use jiff::Timestamp;
use zkd_core::wire::ids::Zxid;

use super::backup::Backup;
use crate::common::offline::zoned_time;

/// A message names at most this many periods.
const PERIODS_SHOWN: usize = 10;

/// The backups of a location, the newest first.
#[derive(Clone, Copy, Debug)]
pub struct Timeline<'a>(pub &'a [Backup]);

/// Times and txns between two ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Period {
    /// The earlier end.
    pub from: (Timestamp, Zxid),
    /// The later end.
    pub to: (Timestamp, Zxid),
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, to] = [self.from.0, self.to.0].map(|time| zoned_time(time.as_millisecond()));
        write!(f, "from {from} (transaction {}) to {to} (transaction {})", self.from.1, self.to.1)
    }
}

impl<'a> Timeline<'a> {
    /// The backup with the latest state. That is the newest one, unless the log of an older one was copied further.
    #[must_use]
    pub fn latest(self) -> Option<&'a Backup> {
        self.0.iter().reduce(|latest, older| {
            let is_continued = || self.chain(latest).any(|backup| backup.name() == older.name());
            if older.last_zxid() > latest.last_zxid() && is_continued() { older } else { latest }
        })
    }

    /// The backups that began before this one.
    #[must_use]
    pub fn older_than(self, backup: &Backup) -> &'a [Backup] {
        let index = self.0.iter().position(|other| other.name() == backup.name());
        index.map_or(&[], |index| &self.0[index + 1..])
    }

    /// The backup that leads up to this one without a gap.
    pub(super) fn previous(self, backup: &Backup) -> Option<&'a Backup> {
        let older = self.older_than(backup);
        if let Some(name) = &backup.manifest().continues {
            return older.iter().find(|older| older.name() == name);
        }
        // Format 1, which has no witnesses, does not record which backup it continues. Only the zxids can tell then.
        if backup.manifest().witnesses.is_some() {
            return None;
        }
        older.first().filter(|older| (older.first_zxid()..=older.last_zxid()).contains(&backup.first_zxid()))
    }

    /// A backup, and all that lead up to it without a gap.
    pub(super) fn chain(self, backup: &'a Backup) -> impl Iterator<Item = &'a Backup> {
        std::iter::successors(Some(backup), move |backup| self.previous(backup))
    }

    /// What is missing between a backup and the one before it.
    #[must_use]
    pub fn gap_before(self, backup: &Backup) -> Option<Period> {
        let older = self.older_than(backup).first()?;
        if self.previous(backup).is_some() {
            return None;
        }
        let from = (older.complete_until(), older.last_zxid());
        let to = (backup.first_time(), backup.first_zxid());
        Some(Period { from, to })
    }

    /// The backups that have the state at a time, the newest first.
    pub(super) fn at_time(self, time_ms: i64) -> Vec<&'a Backup> {
        let begins_later = |backup: &Backup| backup.first_time().as_millisecond() > time_ms;
        // Nothing has happened between the end of a backup and the beginning of one that continues it.
        let continued: Vec<_> =
            self.0.iter().filter(|next| begins_later(next)).filter_map(|next| self.previous(next)).collect();
        let reaches = |backup: &Backup| {
            backup.complete_until().as_millisecond() >= time_ms
                || continued.iter().any(|other| other.name() == backup.name())
        };
        let begun: Vec<_> = self.0.iter().filter(|backup| !begins_later(backup)).collect();
        // A wrong clock may have recorded that a backup is complete until long after the next one has taken over.
        let is_overtaken = |index: usize, backup: &Backup| {
            let takes_over = |newer: &&Backup| {
                newer.ensemble() == backup.ensemble()
                    && newer.first_zxid() > backup.first_zxid()
                    && newer.last_zxid() >= backup.last_zxid()
            };
            begun[..index].iter().any(takes_over)
        };
        let found = begun.iter().enumerate().filter(|(index, backup)| reaches(backup) && !is_overtaken(*index, backup));
        found.map(|(_, backup)| *backup).collect()
    }

    /// The backups that have the state after a txn, the newest first.
    pub(super) fn at_zxid(self, zxid: Zxid) -> Vec<&'a Backup> {
        self.0.iter().filter(|backup| (backup.first_zxid()..=backup.last_zxid()).contains(&zxid)).collect()
    }

    /// Whether two backups can have different databases for the same time or zxid.
    pub(super) fn disagree(self, newer: &'a Backup, older: &Backup) -> bool {
        let is_continued = || self.chain(newer).any(|backup| backup.name() == older.name());
        let overlaps = newer.first_zxid() < older.last_zxid();
        newer.ensemble() != older.ensemble() || (overlaps && !is_continued())
    }

    /// The periods that can be restored, the newest first.
    fn periods(self) -> Vec<Period> {
        let mut periods = Vec::new();
        let mut seen = std::collections::HashSet::new();
        for last in self.0 {
            if seen.contains(last.name()) {
                continue;
            }
            let chain: Vec<_> = self.chain(last).collect();
            seen.extend(chain.iter().map(|backup| backup.name()));
            let first = chain.last().unwrap_or(&last);
            let ends = chain.iter().map(|backup| (backup.complete_until(), backup.last_zxid()));
            if let Some(to) = ends.max() {
                periods.push(Period { from: (first.first_time(), first.first_zxid()), to });
            }
        }
        periods
    }

    /// Says what can be restored, for a message.
    pub(super) fn available(self) -> String {
        let periods = self.periods();
        let mut shown: Vec<_> = periods.iter().take(PERIODS_SHOWN).rev().map(Period::to_string).collect();
        if periods.len() > PERIODS_SHOWN {
            shown.push("earlier periods that zkd backup list shows".to_owned());
        }
        format!("The backups can restore any point {}", shown.join(", and "))
    }
}
