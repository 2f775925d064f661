//! Keeps a restore or a recovery from readmitting anybody: finds the newest shared settings, and says how they change.
//!
//! They do not go into the new database, which must be the same on all hosts, whatever each of them finds. Each server gets them in a
//! file, applies them from its start, and stores them once there is a leader.

use std::collections::BTreeMap;

use super::RestoreTarget;
use crate::config::{HIDDEN, SharedSettings, has_secret};
use crate::database::auth::SavedSettings;
use crate::database::pipeline::Database;
use crate::database::storage::disk::read_if_exists;
use crate::database::storage::last_logged::read_last_logged;
use crate::database::storage::{Dir, Disk};
use crate::disk::{Directories, ReadOnlyDisk};
use crate::terminal::interrupt::Interrupt;
use crate::terminal::print_error_line;
use crate::terminal::safe_text::Safe;
use crate::tools::load::load_database;
use crate::tools::offline::{LogPosition, zoned_time};
use crate::tools::watched_disk::watch_disk;

/// The shared settings that were found, and the quotas of the last database that was read.
#[derive(Default)]
pub(crate) struct NewestProtections {
    settings: Vec<SavedSettings>,
    quotas: BTreeMap<String, String>,
}

fn quotas_of(database: &Database) -> BTreeMap<String, String> {
    database.tree().quotas().map(|(path, limits, _)| (path.to_owned(), limits.to_text())).collect()
}

impl NewestProtections {
    /// The newest settings since `time_ms`, with the last change of each protection, and with all revocations.
    fn newest_since(&self, time_ms: i64) -> Option<SavedSettings> {
        let since = || self.settings.iter().filter(|found| found.time_ms >= time_ms);
        let newest = since().max_by_key(|found| found.time_ms)?.clone();
        let values = since()
            .fold(newest.values, |all, found| all.taking(&found.values, |key| found.values.has_later(key, &all)));
        let values = self.settings.iter().fold(values, |all, found| all.with_revocations_of(&found.values));
        Some(SavedSettings { values, ..newest })
    }

    /// Looks at the latest state on a disk. That it cannot be read may be the reason for the restore.
    pub(crate) fn read_database(&mut self, place: &str, disk: &dyn Disk, interrupt: &Interrupt) {
        match load_database(&watch_disk(disk, "looking for newer settings", interrupt), &LogPosition::LATEST) {
            Ok((database, _)) => {
                self.settings.extend(SavedSettings::in_tree(database.tree()));
                self.quotas = quotas_of(&database);
            }
            Err(error) => print_error_line(
                Safe(&format!("zkd: cannot look for newer revocations in {place}: {error:#}")).to_string(),
            ),
        }
    }

    /// Looks at the copies that these servers have saved. Returns their disks.
    pub(crate) fn read_copies(&mut self, targets: &[RestoreTarget]) -> Vec<(String, ReadOnlyDisk)> {
        let open = |target: &RestoreTarget| {
            let disk = ReadOnlyDisk::open(&Directories { autocreate: false, ..target.directories.clone() }).ok()?;
            Some((target.directories.data_dir.display().to_string(), disk))
        };
        let disks: Vec<_> = targets.iter().filter_map(open).collect();
        disks.iter().for_each(|(_, disk)| self.read_copy(disk));
        disks
    }

    pub(crate) fn read_copy(&mut self, disk: &dyn Disk) {
        let file = read_if_exists(disk, Dir::Snapshots, SavedSettings::FILE).ok().flatten();
        self.settings.extend(file.and_then(|file| SavedSettings::parse(&file)));
    }

    /// Looks at the copies of these servers, and at the newest of their databases: 0.3.0 saves no copy.
    pub(crate) fn read_servers(&mut self, targets: &[RestoreTarget], interrupt: &Interrupt) {
        let disks = self
            .read_copies(targets)
            .into_iter()
            .filter(|(_, disk)| super::Existing::of(disk).is_ok_and(|it| it.files > 0));
        let logged = |disk: &ReadOnlyDisk| Some(read_last_logged(disk).ok()?.last?.zxid);
        if let Some((place, disk)) = disks.max_by_key(|(_, disk)| logged(disk)) {
            self.read_database(&place, &disk, interrupt);
        }
    }

    /// What the servers of the new `database` have to keep, and a text about it. With `keeps` false, that is nothing.
    pub(crate) fn compare(self, database: &Database, keeps: bool) -> (Option<SavedSettings>, String) {
        let own = SavedSettings::in_tree(database.tree());
        let (restored, time_ms) = own.clone().map(|own| (own.values, own.time_ms)).unwrap_or_default();
        let newest = self.newest_since(time_ms).filter(|newest| newest.values != restored);
        let mut lines = Vec::new();
        let result = newest
            .as_ref()
            .filter(|_| keeps)
            .map_or_else(|| restored.clone(), |newest| restored.with_protections_of(&newest.values));
        if let Some(newest) = &newest {
            lines.push(format!("the newest shared settings are of {}", zoned_time(newest.time_ms)));
            lines.extend(restored.differences(&result).map(|key| match result.get(key) {
                Some(_) => format!("  {key} stays as it is there"),
                None => format!("  {key} stays unset"),
            }));
            let strictest = result.with_revocations_of(&newest.values);
            lines.extend(newest.values.differences(&result).map(|key| {
                let warning = if strictest.get(key) != result.get(key) { "; this revocation is undone" } else { "" };
                format!("  {key} goes back: {} -> {}{warning}", shown(&newest.values, key), shown(&result, key))
            }));
        } else if own.is_some() {
            lines.push(format!("the shared settings are those of {}; no newer ones were found, so repeat any later revocation or change of the password", zoned_time(time_ms)));
        }
        let quotas = quotas_of(database);
        for (path, limits) in self.quotas.iter().filter(|(path, limits)| quotas.get(*path) != Some(limits)) {
            lines.push(format!(
                "the quota of {path} goes back: {limits} -> {}",
                quotas.get(path).map_or("(none)", String::as_str)
            ));
        }
        let kept = newest.filter(|_| result != restored);
        lines.extend(kept.as_ref().map(|_| {
            "what stays is in force once this server runs zkd 0.4.0 or later; start it with the first majority"
                .to_owned()
        }));
        (
            kept.map(|kept| SavedSettings { replaced_by: Some(restored), ..kept }),
            lines.iter().map(|line| Safe(line).to_string() + "\n").collect(),
        )
    }
}

fn shown<'a>(settings: &'a SharedSettings, key: &str) -> &'a str {
    settings.get(key).map_or("(not set)", |value| if has_secret(key, value) { HIDDEN } else { value })
}
