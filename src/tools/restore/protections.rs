//! Finds the shared settings in the source and the target of a restore or a recovery, and says how they change.
//!
//! The protections that stay do not go into the new database, which must be the same on all hosts, whatever each of them finds. Each
//! server gets them in a file, applies them from its start, and stores them once there is a leader.

use std::collections::BTreeMap;

use zkd_core::config::{SharedSettings, without_secrets};
use zkd_core::database::auth::{FoundSettings, Kinship, ProtectionChoice, SavedSettings};
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::disk::read_if_exists;
use zkd_core::database::storage::last_logged::read_last_logged;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{Directories, ReadOnlyDisk};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use super::RestoreTarget;
use super::operators::{IncomingOperators, operators_among};
use crate::common::load::load_database;
use crate::common::offline::LogPosition;
use crate::common::watched_disk::watch_disk;

/// The shared settings that were found, and the quotas of the last database that was read.
#[derive(Default)]
pub(crate) struct NewestProtections {
    source: Option<FoundSettings>,
    /// With the names of their directories.
    targets: Vec<(String, FoundSettings)>,
    quotas: BTreeMap<String, String>,
    /// The zxid of the new database, if the servers get neither the source's password nor its operators.
    without_operators: Option<Zxid>,
}

fn quotas_of(database: &Database) -> BTreeMap<String, String> {
    database.tree().quotas().map(|(path, limits, _)| (path.to_owned(), limits.to_text())).collect()
}

pub(super) fn read_copy(disk: &dyn Disk) -> Option<SavedSettings> {
    let Ok(Some(content)) = read_if_exists(disk, Dir::Snapshots, SavedSettings::FILE) else { return None };
    SavedSettings::parse(&content)
}

fn open_all(targets: &[RestoreTarget]) -> Vec<(String, ReadOnlyDisk)> {
    let open = |target: &RestoreTarget| {
        let disk = ReadOnlyDisk::open(&Directories { autocreate: false, ..target.directories.clone() }).ok()?;
        Some((target.directories.data_dir.display().to_string(), disk))
    };
    targets.iter().filter_map(open).collect()
}

impl NewestProtections {
    /// Reads the latest state on a disk. That its database cannot be read may be the reason for the restore.
    fn read_latest(&mut self, place: &str, disk: &dyn Disk, interrupt: &Interrupt) -> Option<FoundSettings> {
        match load_database(&watch_disk(disk, "looking for newer settings", interrupt), &LogPosition::LATEST, None) {
            Ok((database, _)) => {
                self.quotas = quotas_of(&database);
                FoundSettings::new(read_copy(disk), Some(database.tree()))
            }
            Err(error) => {
                let warning = format!("zkd: cannot look for newer revocations in {place}: {error:#}");
                print_error_line(Safe(&warning).to_string());
                FoundSettings::new(read_copy(disk), None)
            }
        }
    }

    /// Looks at the end of a source that is restored to an earlier point.
    pub(crate) fn read_end_of_source(&mut self, disk: &dyn Disk, interrupt: &Interrupt) {
        self.source = self.read_latest("the source", disk, interrupt);
    }

    /// Looks at a source whose latest state is `database`.
    pub(crate) fn read_source(&mut self, disk: &dyn Disk, database: &Database) {
        self.source = FoundSettings::new(read_copy(disk), Some(database.tree()));
    }

    /// Looks at the copies that these servers have saved.
    pub(crate) fn read_copies(&mut self, targets: &[RestoreTarget]) {
        for (place, disk) in open_all(targets) {
            if let Some(found) = FoundSettings::new(read_copy(&disk), None) {
                self.targets.push((place, found));
            }
        }
    }

    /// Looks at the copies of these servers, and at the newest of their databases: 0.3.0 saves no copy.
    pub(crate) fn read_servers(&mut self, targets: &[RestoreTarget], interrupt: &Interrupt) {
        self.read_copies(targets);
        let has_database = |disk: &ReadOnlyDisk| super::Existing::of(disk).is_ok_and(|existing| existing.files > 0);
        let logged = |disk: &ReadOnlyDisk| Some(read_last_logged(disk).ok()?.last?.zxid);
        let disks = open_all(targets).into_iter().filter(|(_, disk)| has_database(disk));
        if let Some((place, disk)) = disks.max_by_key(|(_, disk)| logged(disk))
            && let Some(found) = self.read_latest(&place, &disk, interrupt)
        {
            self.targets.retain(|(other, _)| *other != place);
            self.targets.insert(0, (place, found));
        }
    }

    fn newest_target(&self) -> Option<&FoundSettings> {
        let all = self.targets.iter().map(|(_, found)| found);
        all.reduce(|newest, found| if found.is_newer_than(newest) { found } else { newest })
    }

    /// The password and the operators that the servers of the new `database` would get, if they share none so far.
    pub(super) fn incoming_operators(&self, database: &Database, kinship: Kinship) -> Option<IncomingOperators> {
        let restored = FoundSettings::new(None, Some(database.tree())).unwrap_or_default();
        let source = self.source.as_ref().unwrap_or(&restored);
        let target = self.newest_target();
        let file = ProtectionChoice { restored: &restored, source, target, kinship }.file();
        let settings = operators_among(&file.as_ref().unwrap_or(&restored.settings).resolved().values);
        let own = target.map(|target| target.settings.values.only_protections()).unwrap_or_default();
        if settings.is_empty() || !operators_among(&own).is_empty() {
            return None;
        }
        Some(IncomingOperators { settings, has_common_history: !own.is_empty() })
    }

    /// Leaves the [`Self::incoming_operators`] out of the new database, which begins at `zxid`.
    pub(super) const fn leave_out_operators(&mut self, zxid: Zxid) {
        self.without_operators = Some(zxid);
    }

    /// The file that the servers of the new `database` get, and a text about it. With `keeps` false, they get none.
    pub(crate) fn compare(self, database: &Database, kinship: Kinship, keeps: bool) -> (Option<SavedSettings>, String) {
        let in_database = FoundSettings::new(None, Some(database.tree())).unwrap_or_default();
        let restored = &in_database.settings;
        let source = self.source.as_ref().unwrap_or(&in_database);
        let target = self.newest_target();
        let choice = ProtectionChoice { restored: &in_database, source, target, kinship };
        let file = match self.without_operators {
            Some(zxid) => Some(choice.file_without_operators(zxid)),
            None if keeps => choice.file(),
            None => None,
        };
        let result = file.as_ref().unwrap_or(restored).resolved();

        let mut lines = Vec::new();
        let origin = if !keeps {
            "the security settings are rolled back with the data"
        } else if choice.staying().is_some() {
            "the security settings stay as they are on the target"
        } else if self.without_operators.is_some() {
            "the superuser and the operators in the target's configuration stay; the other security settings are the newest \
             ones in the source"
        } else {
            "the security settings are the newest ones in the source; repeat any later revocation or change of the \
             password"
        };
        if target.is_some() || !source.settings.values.is_empty() {
            lines.push(origin.to_owned());
        }
        if keeps && target.is_none_or(|target| target.settings.values.only_protections().is_empty()) {
            let taken = result.values.only_protections();
            lines.extend(taken.iter().map(|(key, _)| format!("  the target gets {key}")));
        }
        let unset = FoundSettings::default();
        let without_target = if self.without_operators.is_some() { &unset } else { source };
        let replaced = target.unwrap_or(without_target);
        let before = &replaced.settings.values;
        // A server that was behind gets newer settings from the database, not older ones.
        let is_step_back = replaced.is_newer_than(&in_database);
        lines.extend(describe_changes(before, &restored.values, &result.values, is_step_back));
        let others = self.targets.iter().map(|(place, found)| (place.as_str(), found));
        for (place, other) in others.chain([("the source", source)]) {
            let is_outdated = target.is_some_and(|target| target.settings.history.includes(&other.settings.history));
            if keeps && !is_outdated && other.settings.values != *before {
                let unused = other.settings.values.only_protections();
                let unused = unused.iter().filter(|(key, value)| result.values.get(key) != Some(value));
                lines.extend(unused.map(|(key, _)| format!("  {key} of {place} does not apply")));
            }
        }
        let quotas = quotas_of(database);
        for (path, limits) in self.quotas.iter().filter(|(path, limits)| quotas.get(*path) != Some(limits)) {
            let restored = quotas.get(path).map_or("(none)", String::as_str);
            lines.push(format!("the quota of {path} goes back: {limits} -> {restored}"));
        }
        if result.values != restored.values {
            lines.push("these security settings are in force once this server runs zkd 0.5.0 or later".to_owned());
        }
        (file, lines.iter().map(|line| Safe(line).to_string() + "\n").collect())
    }
}

/// A line for each key that does not go back to its `restored` value, and for each that changes. `is_step_back` says
/// whether `restored` is older than `before`.
fn describe_changes(
    before: &SharedSettings,
    restored: &SharedSettings,
    result: &SharedSettings,
    is_step_back: bool,
) -> Vec<String> {
    let mut lines = Vec::new();
    for key in restored.differences(result).filter(|key| before.get(key) == result.get(key)) {
        lines.push(match result.get(key) {
            Some(_) => format!("  {key} stays as it is there"),
            None => format!("  {key} stays unset"),
        });
    }
    let strictest = result.with_revocations_of(before);
    for key in before.differences(result) {
        let warning = if strictest.get(key) == result.get(key) { "" } else { "; this revocation is undone" };
        let verb = if is_step_back && result.get(key) == restored.get(key) { "goes back" } else { "changes" };
        lines.push(format!("  {key} {verb}: {} -> {}{warning}", shown(before, key), shown(result, key)));
    }
    lines
}

fn shown(settings: &SharedSettings, key: &str) -> String {
    settings.get(key).map_or_else(|| "(not set)".to_owned(), |value| without_secrets(key, value))
}
