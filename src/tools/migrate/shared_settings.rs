//! Compares Apache's settings with the shared settings that zkd has left in the data before a rollback.

use zkd_core::config::{Config, InApache, Key, SharedSettings};

use super::comparison::shown;
use super::report::MigrationReport;

/// Reports the `shared` settings that would take precedence over `config`, which has Apache's values.
pub(super) fn report(config: &Config, shared: &SharedSettings, report: &mut MigrationReport) {
    let (in_force, _) = config.with_shared(shared);
    let value = |config: &Config, key: &str| config.value(key).map(|(text, _)| text).unwrap_or_default();
    let mut own_keys = Vec::new();
    let mut apaches_keys = Vec::new();
    for (key, _) in shared.iter() {
        if value(&in_force, key) == value(config, key) {
            continue;
        }
        if Key::find(key).is_some_and(|row| row.in_apache == InApache::Absent) {
            own_keys.push(key);
        } else {
            apaches_keys.push(key);
        }
    }
    // Apache has no value for these, so they are no problem, just as their lines in zoo.cfg are none.
    if !own_keys.is_empty() {
        report.warnings.push(format!(
            "the data have shared settings that Apache does not enforce, and zkd will: {}",
            own_keys.join(", ")
        ));
    }
    if apaches_keys.is_empty() {
        return;
    }
    let settings: Vec<_> = apaches_keys.iter().map(|key| shown(key, &value(&in_force, key))).collect();
    let mut ignored: Vec<_> = config.sharing.ignored.iter().map(String::as_str).collect();
    ignored.extend(apaches_keys);
    // `zkd config` needs a zkd server, and there may be none yet.
    report.problems.push(format!(
        "the data have shared settings that zkd would apply instead of Apache's values: {}; to keep Apache's, write \
         sharedSettings.ignore={} in the file; when all members run zkd, run `zkd config unset KEY` for each, and then \
         undo that edit",
        settings.join(", "),
        ignored.join(",")
    ));
    report.has_other_shared_values = true;
}
