//! Compares the settings that Apache has with those that zkd will have.

use zkd_core::config::{
    ApacheView, AppliedOptions, ConfigError, HIDDEN, JavaProperties, Key, SettingDifference, escaped_value, has_secret,
    is_zookeeper_property, jvm_property,
};

use super::apache_launch::ApacheLaunch;
use super::report::MigrationReport;
use super::zkd_launch::ZkdLaunch;

const KERBEROS_FILE: &str = "java.security.krb5.conf";

/// What the check knows about Apache's options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Knowledge {
    /// It has read them.
    Seen,
    /// The operator has stated them.
    Stated,
    /// It has only hints.
    Unknown,
    /// They are history, because zkd has taken over.
    Migrated,
}

/// Apache's settings beside those of zkd.
#[derive(Debug)]
pub(super) struct SettingsComparison {
    pub(super) view: ApacheView,
    knowledge: Knowledge,
    /// What a migration would change.
    pub(super) changes: Vec<SettingDifference>,
    /// Differences that are no change, or not known to be one.
    pub(super) others: Vec<SettingDifference>,
    /// The differences that `--fix` removes.
    pub(super) fixable: Vec<SettingDifference>,
    /// The lines that have another value than an option of zkServer.sh.
    outranked: Vec<SettingDifference>,
    /// Whether one of `fixable` is a problem.
    pub(super) fix_solves_problem: bool,
    /// The keys of the changes that come from an option which only zkd's zkServer.sh applies.
    ignored_by_apache: Vec<String>,
}

impl SettingsComparison {
    /// `stated` are the settings that the operator says Apache gets. `text` begins with a byte-order mark if Apache has read one.
    pub(super) fn new(
        file: &str,
        text: &str,
        apache: &ApacheLaunch,
        zkd: &ZkdLaunch,
        stated: &[(String, String)],
        knowledge: Knowledge,
    ) -> Result<Self, ConfigError> {
        let mut properties = Vec::new();
        if let Some(kerberos) = apache.variables.get("KRB5_CONFIG")
            && zkd.variables.get("KRB5_CONFIG") != Some(kerberos)
        {
            properties.push((KERBEROS_FILE.to_owned(), kerberos.clone()));
        }
        properties.extend(apache.jvm.properties());
        properties.extend(stated.iter().filter_map(|(key, value)| Some((property_of(key)?, value.clone()))));
        let mut view = ApacheView::new(file, text, &properties)?;
        if let Some(directory) = &apache.directory {
            view.resolve_paths(directory, apache.directory != zkd.directory);
        }

        let mut zkds_settings = if text.is_empty() { Vec::new() } else { zkd.settings.clone() };
        let mut ignored_by_apache = Vec::new();
        if zkd.may_use_script && knowledge == Knowledge::Seen {
            for (name, value) in AppliedOptions::new(text, apache.jvm.settings()).only_in_zkd() {
                ignored_by_apache.extend(Key::find(&name).map(|key| key.name().to_owned()));
                if zkd.unit.is_none() {
                    zkds_settings.push((name, value));
                }
            }
        }

        let differences = view.differences(&zkds_settings);
        let mut comparison = Self {
            view,
            knowledge,
            changes: Vec::new(),
            others: Vec::new(),
            fixable: Vec::new(),
            outranked: Vec::new(),
            fix_solves_problem: false,
            ignored_by_apache,
        };
        for one in differences {
            let is_stated = stated.iter().any(|(key, _)| same_property(key, &one.key));
            let is_change = match knowledge {
                // Without a service, the operator passes the same `--set` to the server.
                Knowledge::Seen | Knowledge::Stated if is_stated => zkd.unit.is_some(),
                Knowledge::Seen => true,
                // Any other value for Apache is a hint from a file, which may be a leftover.
                Knowledge::Stated => one.apache.is_none(),
                Knowledge::Unknown | Knowledge::Migrated => false,
            };
            if (is_change || is_stated) && comparison.line_helps(&one) {
                comparison.fixable.push(one.clone());
                comparison.fix_solves_problem |= is_change;
            }
            if is_change { comparison.changes.push(one) } else { comparison.others.push(one) }
        }
        // Otherwise only the operator knows which of two lines is meant.
        if knowledge == Knowledge::Seen {
            for one in comparison.view.conflicts() {
                comparison.add_fix(one);
            }
        }
        comparison.find_outranked_lines(text, apache, zkd);
        Ok(comparison)
    }

    fn find_outranked_lines(&mut self, text: &str, apache: &ApacheLaunch, zkd: &ZkdLaunch) {
        // A stopped server without a service may get the options in the files beside zoo.cfg, from any directory.
        let is_started_by_hand = self.knowledge == Knowledge::Migrated && zkd.may_use_script && zkd.unit.is_none();
        let (options, directory) = if is_started_by_hand {
            (apache.jvm.settings(), None)
        } else {
            (zkd.script_options.settings.clone(), zkd.directory.as_deref())
        };
        for one in self.view.outranked(&AppliedOptions::new(text, options), directory) {
            // That problem comes first, and its solution may change the option.
            if self.changes.iter().any(|change| change.has_key_of(&one)) {
                continue;
            }
            if zkd.script_options.is_certain {
                self.add_fix(one.clone());
            }
            self.outranked.push(one);
        }
    }

    /// Lets `--fix` solve a problem of the file's lines, unless it already rewrites that setting.
    fn add_fix(&mut self, one: SettingDifference) {
        if !self.fixable.iter().any(|other| other.has_key_of(&one)) {
            self.fixable.push(one);
        }
        self.fix_solves_problem = true;
    }

    /// No line outranks `--set` in zkd's service, and none says that a key without a default is not set.
    fn line_helps(&self, one: &SettingDifference) -> bool {
        !one.is_overridden || self.is_ignored_by_apache(one) && one.value().is_some()
    }

    fn is_ignored_by_apache(&self, one: &SettingDifference) -> bool {
        Key::find(&one.key).is_some_and(|key| self.ignored_by_apache.iter().any(|name| name == key.name()))
    }

    /// The settings that give zkd the values of Apache, as far as settings can.
    pub(super) fn overrides(&self) -> Vec<(String, String)> {
        self.changes.iter().filter_map(|one| Some((one.key.clone(), one.value()?.to_owned()))).collect()
    }

    /// Whether zkd behaves like Apache with [`Self::overrides`].
    pub(super) fn is_overridable(&self) -> bool {
        self.view.refused.is_empty() && self.changes.iter().all(|one| one.value().is_some())
    }

    pub(super) fn report(&self, apache: &ApacheLaunch, report: &mut MigrationReport) {
        let refused = self.view.refused.iter().map(|error| format!("Apache's {error}"));
        match self.knowledge {
            Knowledge::Seen | Knowledge::Stated => report.problems.extend(refused),
            Knowledge::Unknown | Knowledge::Migrated => report.warnings.extend(refused),
        }
        report.problems.extend(self.changes.iter().map(|one| self.describe(one)));
        for one in &self.outranked {
            report.problems.push(format!(
                "zkServer.sh has an option for {} that overrides a line with a different value; that line would \
                 apply if the option were removed; give both the same value, or remove one",
                one.key
            ));
        }
        if self.knowledge == Knowledge::Seen {
            report.problems.extend(self.view.read_differently());
        }
        report.lines_to_add = self.changes.iter().filter(|one| self.line_helps(one)).filter_map(line).collect();
        for one in &self.others {
            match (&one.apache, one.lines.first()) {
                (Some(value), _) => report.warnings.push(format!(
                    "zkd gets Apache's setting {} only from this file, from --set or through zkServer.sh",
                    shown(&one.key, &value.0)
                )),
                (None, Some(key)) if self.knowledge == Knowledge::Unknown => report.warnings.push(format!(
                    "Apache reads {key} only as -D{key}; if it runs without that option, remove the line, because zkd applies it"
                )),
                (None, _) => {}
            }
        }
        for name in &self.view.overwritten {
            report
                .warnings
                .push(format!("-D{name} has no effect, because a line of the file gives that key another value"));
        }
        report.notes.extend(self.view.notes.iter().cloned());
        for (name, _) in apache.unused.iter().filter_map(|option| jvm_property(option)) {
            if is_zookeeper_property(&name) {
                report.warnings.push(format!(
                    "Apache's files give -D{name} a value that is not in effect, so zkd does not get it"
                ));
            }
        }
    }

    fn describe(&self, one: &SettingDifference) -> String {
        let key = &one.key;
        if one.is_overridden && self.is_ignored_by_apache(one) {
            return format!(
                "Apache ignores its option for {key}, and zkd's zkServer.sh would apply it; remove the option"
            );
        }
        if one.is_overridden {
            return format!("zkd's service sets {key} to another value than Apache has; change it there");
        }
        match (&one.apache, one.lines.first()) {
            (Some(value), None) => format!("Apache runs with {}, which zkd would not get", shown(key, &value.0)),
            (Some(value), Some(old)) => {
                format!(
                    "Apache runs with {}, and zkd would read another value in the line of {old}",
                    shown(key, &value.0)
                )
            }
            (None, old) => format!(
                "Apache ignores the line of {}, and zkd would apply it; change that setting after the migration",
                old.unwrap_or(key)
            ),
        }
    }
}

fn same_property(one: &str, other: &str) -> bool {
    property_of(one).is_some_and(|property| Some(property) == property_of(other))
}

/// The system property for a key, which may stand for many.
pub(super) fn property_of(key: &str) -> Option<String> {
    let (row, name) = (Key::find(key)?, key.strip_prefix("zookeeper.").unwrap_or(key));
    row.property().map(|property| if row.family().is_some() { format!("zookeeper.{name}") } else { property })
}

pub(super) fn shown(key: &str, value: &str) -> String {
    format!("{key}={}", if has_secret(key, value) { HIDDEN.to_owned() } else { escaped_value(value) })
}

/// The line that `--fix` writes, without its secret.
pub(super) fn line(one: &SettingDifference) -> Option<String> {
    Some(shown(&one.line_key(), one.line_value()?))
}

/// A problem for each property that the JAAS configuration refers to, and that zkd will not have as Apache does.
pub(super) fn lost_properties(jaas: &str, apache: &ApacheLaunch, zkd: &JavaProperties) -> Vec<String> {
    let properties: std::collections::BTreeMap<_, _> = apache.jvm.properties().into_iter().collect();
    let is_lost =
        |(name, value): &(String, String)| jaas.contains(&format!("${{{name}}}")) && zkd.get(name) != Some(value);
    let problem = |(name, _): (String, String)| {
        format!(
            "the JAAS configuration refers to ${{{name}}}, which Apache gets from -D{name}; write the value into that file, or give \
             zkd's service that option in the variable JVMFLAGS"
        )
    };
    properties.into_iter().filter(is_lost).map(problem).collect()
}
