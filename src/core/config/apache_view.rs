//! The settings that an Apache server takes from its zoo.cfg and its system properties, and where those of zkd would differ.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::properties::LineEdit;
use super::spellings::SpellingConflict;
use super::values::Remark;
use super::{
    Config, ConfigError, InApache, Key, KeyDefault, Secret, Setting, SettingSource, ValueContext, escaped_value,
    is_zookeeper_property, keys, properties,
};

/// The ends of the keys whose values are paths.
const PATH_KEYS: [&str; 8] = [
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "oraclePath",
    "login.config",
    "krb5.conf",
    "location",
    "passwordPath",
];

/// The comment above the lines that a fix adds.
const ADDED_LINES_COMMENT: [&str; 2] = [
    "# Apache's settings for zkd, added by `zkd migrate check --fix`. Apache ignores these lines.",
    "# These settings now live in this file: removing a -D option does not turn one off, so remove its line too.",
];

const BYTE_ORDER_MARK: char = '\u{feff}';
/// Apache copies a line into the property of its key, and so overwrites an option. It does not for this line.
const WITHOUT_PROPERTY: &str = "syncEnabled";

/// A zoo.cfg as Apache reads it.
#[derive(Debug)]
pub struct ApacheView {
    /// The lines of the file that set a key of the table.
    lines: Vec<Setting>,
    /// The settings in effect, by their usual names.
    values: BTreeMap<String, Setting>,
    /// Properties that zkd could not start with.
    pub refused: Vec<ConfigError>,
    /// What there is to say about the other properties.
    pub notes: Vec<String>,
    /// The properties that a line of the file replaces by another value.
    pub overwritten: Vec<String>,
    /// Whether the file begins with a byte-order mark, which Apache takes for a part of the first key.
    has_mark: bool,
}

/// The `-D` options that apply beside a zoo.cfg when zkServer.sh starts zkd.
#[derive(Debug, Default)]
pub struct AppliedOptions {
    /// Later ones take precedence, and all take precedence over the file.
    pub settings: Vec<(String, String)>,
    /// One for each line whose value an option replaces.
    pub warnings: Vec<String>,
}

impl AppliedOptions {
    /// A line takes precedence over an option for the same key, unless Apache ignores the line and obeys the option.
    #[must_use]
    pub fn new(text: &str, options: Vec<(String, String)>) -> Self {
        let mut lines = properties::parse("", text).unwrap_or_default();
        lines.retain(|line| !line.value.is_empty());
        let mut applied = Self::default();
        for (name, value) in options {
            let key = usual_name(&name);
            let same_key: Vec<_> = lines.iter().filter(|line| usual_name(&line.key) == key).collect();
            if let Some(last) = same_key.last() {
                let is_overwritten = same_key.iter().any(|line| reads_line(&line.key) && line.key != WITHOUT_PROPERTY);
                if is_overwritten || !reads_property(&name) {
                    continue;
                }
                let option = Setting::new(SettingSource::CommandLine, &name, &value);
                if meaning(key, Some(last)) != meaning(key, Some(&option)) {
                    applied.warnings.push(format!(
                        "as in Apache, -D{name} takes precedence over the line of {}, which has another value",
                        last.key
                    ));
                }
            }
            applied.settings.push((name, value));
        }
        applied
    }

    /// The options that zkd applies, and Apache does not read.
    pub fn only_in_zkd(self) -> impl Iterator<Item = (String, String)> {
        self.settings.into_iter().filter(|(name, _)| !reads_property(name))
    }
}

/// A key for which zkd would have another value than Apache.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingDifference {
    /// The key, as a line of zoo.cfg spells it.
    pub key: String,
    /// Apache's value; `None` if the key is not set there.
    pub apache: Option<Secret>,
    /// The keys, as written, of the lines that Apache ignores, and zkd would apply.
    pub lines: Vec<String>,
    /// Whether zkd's value comes from its command line or environment.
    pub is_overridden: bool,
    /// The last line of this setting that Apache reads. A fix keeps it, and adds no other.
    pub read_line: Option<ReadLine>,
}

/// A line of zoo.cfg that both Apache and zkd read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadLine {
    /// Its key as written.
    key: String,
    /// Its number, from 1.
    number: usize,
    /// Whether it has the text of Apache's value. A relative path does not.
    has_value: bool,
}

impl ApacheView {
    /// `system` are the JVM's properties, of which later ones take precedence.
    ///
    /// # Errors
    /// A syntax error in `text`, the content of `file`.
    pub fn new(file: &str, text: &str, system: &[(String, String)]) -> Result<Self, ConfigError> {
        let mut lines = properties::parse(file, text.trim_start_matches(BYTE_ORDER_MARK))?;
        lines.retain(|line| Key::find(&line.key).is_some());
        let mut view = Self {
            lines,
            values: BTreeMap::new(),
            refused: Vec::new(),
            notes: Vec::new(),
            overwritten: Vec::new(),
            has_mark: text.starts_with(BYTE_ORDER_MARK),
        };
        let mut set: BTreeMap<_, _> = view.lines.iter().filter(|line| view.reads(line)).map(by_name).collect();
        // Apache still falls back on this property's old name.
        let with_old_name = system.iter().filter(|(name, _)| name == "fsync.warningthresholdms");
        let renamed = with_old_name.map(|(name, value)| (format!("zookeeper.{name}"), value.clone()));
        let current = system.iter().filter(|(name, _)| is_zookeeper_property(name)).cloned();
        let last: BTreeMap<_, _> = renamed.chain(current).collect();
        for (name, value) in &last {
            let key = usual_name(name);
            match set.get(key) {
                Some(line) if reads_property(name) && line.key != WITHOUT_PROPERTY => {
                    let option = Setting::new(SettingSource::CommandLine, name, value);
                    if meaning(key, Some(line)) != meaning(key, Some(&option)) {
                        view.overwritten.push(name.clone());
                    }
                }
                Some(_) | None => set.extend(view.property(name, value).as_ref().map(by_name)),
            }
        }
        view.values = set;
        Ok(view)
    }

    fn reads(&self, line: &Setting) -> bool {
        let is_garbled = self.has_mark && matches!(line.place, SettingSource::Line(_, 1));
        reads_line(&line.key) && !is_garbled
    }

    fn property(&mut self, name: &str, value: &str) -> Option<Setting> {
        let setting = Setting::new(SettingSource::CommandLine, name, value);
        if !reads_property(name) {
            self.notes.push(match Key::find(name) {
                Some(_) => format!("Apache does not read -D{name}"),
                None => format!("-D{name} has no effect after the migration: zkd does not need it"),
            });
            return None;
        }
        if let Some(fallback) = keys::fallback(&setting) {
            self.notes.push(format!("Apache's {}", fallback.warning().text));
            return fallback.instead;
        }
        if value != value.trim() && meaning(usual_name(name), Some(&setting)).is_some() {
            self.refused.push(setting.refuse("no white space or carriage return around the value".to_owned()));
            return None;
        }
        if let Err(error) = keys::read(&mut Config::default(), &setting, ValueContext::default()) {
            self.refused.push(error);
            return None;
        }
        Some(setting)
    }

    /// Makes relative paths absolute, for a server that may not run in Apache's working directory. Those in the file are left as
    /// they are unless `in_file`, or unless a line that only zkd reads overrides them: that line may be what finds the data.
    pub fn resolve_paths(&mut self, directory: &Path, in_file: bool) {
        for (key, setting) in &mut self.values {
            let has_other_line = self.lines.iter().any(|line| usual_name(&line.key) == key && !reads_line(&line.key));
            let is_wanted = in_file || has_other_line || setting.place == SettingSource::CommandLine;
            if is_wanted && let Some(path) = absolute_path(key, &setting.value, directory) {
                setting.value = path;
            }
        }
    }

    /// Compares with a zkd server that reads the same file, and gets `overrides`.
    #[must_use]
    pub fn differences(&self, overrides: &[(String, String)]) -> Vec<SettingDifference> {
        let overrides = overrides.iter().map(|(key, value)| Setting::new(SettingSource::CommandLine, key, value));
        let zkd: BTreeMap<_, _> = self.lines.iter().cloned().chain(overrides).map(|it| by_name(&it)).collect();
        let is_apaches = |name: &&String| Key::find(name).is_some_and(|key| key.in_apache != InApache::Absent);
        let names: BTreeSet<_> = zkd.keys().chain(self.values.keys()).filter(is_apaches).collect();
        let mut differences = Vec::new();
        for name in names {
            let apache = self.values.get(name);
            let own = zkd.get(name);
            if meaning(name, apache) != meaning(name, own) {
                let is_overridden = own.is_some_and(|own| own.place == SettingSource::CommandLine);
                differences.push(SettingDifference { is_overridden, ..self.difference(name, apache) });
            }
        }
        differences
    }

    /// The settings with conflicting lines of which Apache ignores one, each with Apache's value.
    #[must_use]
    pub fn conflicts(&self) -> Vec<SettingDifference> {
        let names: BTreeSet<_> = SpellingConflict::all(&self.lines).iter().map(|it| usual_name(&it.last.key)).collect();
        let is_apaches = |name: &&str| Key::find(name).is_some_and(|key| key.in_apache != InApache::Absent);
        let conflicts = names.into_iter().filter(is_apaches).map(|name| self.difference(name, self.values.get(name)));
        conflicts.filter(|one| !one.lines.is_empty()).collect()
    }

    /// The lines that have another value than one of these `options`, which zkServer.sh applies instead. Such a line takes effect
    /// when its option is removed. `directory` is the server's, if it is known.
    #[must_use]
    pub fn outranked(&self, options: &AppliedOptions, directory: Option<&Path>) -> Vec<SettingDifference> {
        // `None` for a relative path that cannot be compared.
        let resolved = |setting: &Setting| match absolute_path(&setting.key, &setting.value, Path::new("")) {
            None => Some(setting.clone()),
            Some(path) => Some(Setting { value: directory?.join(path).display().to_string(), ..setting.clone() }),
        };
        let options =
            options.settings.iter().map(|(name, value)| Setting::new(SettingSource::CommandLine, name, value));
        let last_options: BTreeMap<_, _> = options.map(|option| by_name(&option)).collect();
        let mut outranked = Vec::new();
        for (name, option) in &last_options {
            let line = self.lines.iter().rfind(|line| usual_name(&line.key) == name && !line.value.is_empty());
            let Some(line) = line.and_then(resolved) else { continue };
            let Some(option) = resolved(option) else { continue };
            if meaning(name, Some(&line)) != meaning(name, Some(&option)) {
                outranked.push(self.difference(name, Some(&option)));
            }
        }
        outranked
    }

    /// What the file needs so that its only line for `name` has the `wanted` value.
    fn difference(&self, name: &str, wanted: Option<&Setting>) -> SettingDifference {
        let mut ignored = Vec::new();
        let mut read_line = None;
        for line in self.lines.iter().filter(|line| usual_name(&line.key) == name) {
            match line.place {
                SettingSource::Line(_, number) if self.reads(line) => {
                    let has_value = wanted.is_some_and(|wanted| wanted.value == line.value);
                    read_line = Some(ReadLine { key: line.key.clone(), number, has_value });
                }
                _ => ignored.push(line.key.clone()),
            }
        }
        SettingDifference {
            key: wanted.map_or(name, Setting::name).to_owned(),
            apache: wanted.map(|setting| Secret(setting.value.clone())),
            lines: ignored,
            is_overridden: false,
            read_line,
        }
    }

    /// The keys for which Apache has another value in the `other` view.
    #[must_use]
    pub fn keys_that_differ(&self, other: &Self) -> Vec<String> {
        let names: BTreeSet<_> = self.values.keys().chain(other.values.keys()).collect();
        let differs = |name: &&String| meaning(name, self.values.get(*name)) != meaning(name, other.values.get(*name));
        names.into_iter().filter(differs).cloned().collect()
    }

    /// A sentence for each value that both servers get, and that means something else to Apache.
    #[must_use]
    pub fn read_differently(&self) -> Vec<String> {
        let sentence = |setting: &Setting| {
            let key = &setting.key;
            let row = Key::find(key).filter(|row| row.in_apache != InApache::Absent)?;
            let (normal, remarks) = keys::read(&mut Config::default(), setting, ValueContext::default()).ok()?;
            let is_octal =
                setting.value.strip_prefix('0').is_some_and(|rest| rest.parse::<u64>().is_ok_and(|number| number > 7));
            if is_octal && normal.0 != setting.value && !matches!(row.in_apache, InApache::File(_)) {
                return Some(format!(
                    "Apache may read the value of {key} as an octal number, and zkd does not; write it without a leading 0"
                ));
            }
            let is_respelt = remarks.iter().any(|remark| matches!(remark, Remark::Respelt(_)));
            is_respelt.then(|| {
                format!("the value of {key} matches nothing in Apache, and would take effect in zkd; remove it, or write it as the notes say")
            })
        };
        self.values.values().filter_map(sentence).collect()
    }

    /// The keys, as written, of the lines that set one of zkd's own keys.
    pub fn own_lines(&self) -> impl Iterator<Item = &str> {
        let is_own = |key: &&str| Key::find(key).is_some_and(|key| key.in_apache == InApache::Absent);
        self.lines.iter().map(|line| line.key.as_str()).filter(is_own)
    }
}

impl SettingDifference {
    /// The value that makes zkd behave as Apache does, if there is one.
    #[must_use]
    pub fn value(&self) -> Option<&str> {
        let default = || match Key::find(&self.key)?.default {
            KeyDefault::Value(text) => Some(text),
            KeyDefault::Unset | KeyDefault::Described(_) => None,
        };
        self.apache.as_ref().map(|value| value.0.as_str()).or_else(default)
    }

    /// Whether both are about the same setting.
    #[must_use]
    pub fn has_key_of(&self, other: &Self) -> bool {
        usual_name(&self.key) == usual_name(&other.key)
    }

    /// The key of the line that zoo.cfg needs. Only zkd may read a new line, or it would outrank Apache's option for ever.
    #[must_use]
    pub fn line_key(&self) -> String {
        match &self.read_line {
            Some(line) => line.key.clone(),
            None if reads_line(&self.key) => format!("zookeeper.{}", self.key),
            None => self.key.clone(),
        }
    }

    /// The value of the line that zoo.cfg needs, if it needs one.
    #[must_use]
    pub fn line_value(&self) -> Option<&str> {
        if self.read_line.as_ref().is_some_and(|line| line.has_value) {
            return None;
        }
        // Where Apache has its default, zkd has it too once the other lines are gone, unless the value is overridden.
        if self.apache.is_some() || self.is_overridden { self.value() } else { None }
    }
}

/// Returns the bytes of a zoo.cfg without these differences. Each of their settings is left with at most one line, and Apache
/// has the same values as before.
#[must_use]
pub fn with_settings(bytes: &[u8], differences: &[SettingDifference]) -> Vec<u8> {
    let mark_bytes = if bytes.starts_with("\u{feff}".as_bytes()) { 3 } else { 0 };
    let (mark, bytes) = bytes.split_at(mark_bytes);
    // Read as ISO-8859-1, every byte stays as it is, whatever the encoding.
    let text: String = bytes.iter().copied().map(char::from).collect();
    let end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let line = |one: &SettingDifference| Some(format!("{}={}{end}", one.line_key(), escaped_value(one.line_value()?)));
    let edit = |number: usize, key: &str| {
        let Some(one) = differences.iter().find(|one| usual_name(&one.key) == usual_name(key)) else {
            return LineEdit::Keep;
        };
        match &one.read_line {
            Some(read) if read.number == number => line(one).map_or(LineEdit::Keep, LineEdit::Replace),
            Some(read) if read.key == key => LineEdit::CommentOut,
            _ if one.lines.iter().any(|ignored| ignored == key) => LineEdit::CommentOut,
            _ => LineEdit::Keep,
        }
    };
    let mut text = properties::edited(&text, edit);
    let lines: String = differences.iter().filter(|one| one.read_line.is_none()).filter_map(line).collect();
    if !lines.is_empty() {
        // The empty line ends a last line that a backslash continues.
        let last_end = if text.ends_with('\n') { "" } else { end };
        text += &format!("{last_end}{end}{}{end}{lines}", ADDED_LINES_COMMENT.join(end));
    }
    mark.iter().copied().chain(text.chars().map(|c| c as u8)).collect()
}

/// What a setting means for a server that runs in `directory`. `None` unless it is a relative path.
#[must_use]
pub fn absolute_path(key: &str, value: &str, directory: &Path) -> Option<String> {
    let path = value.trim_start_matches('=').trim_start_matches("file:");
    let is_relative = !path.is_empty() && !path.starts_with(['/', '$', '~']) && !path.contains(':');
    (is_path_key(key) && is_relative).then(|| directory.join(path.trim_start_matches("./")).display().to_string())
}

pub(super) fn is_path_key(key: &str) -> bool {
    PATH_KEYS.iter().any(|end| key.ends_with(end))
}

pub(super) fn usual_name(key: &str) -> &str {
    keys::usual_name(key.strip_prefix("zookeeper.").unwrap_or(key))
}

fn by_name(setting: &Setting) -> (String, Setting) {
    (usual_name(&setting.key).to_owned(), setting.clone())
}

/// Apache puts `zookeeper.` before each key that it does not know, also before one that has this prefix, or needs none.
pub(super) fn reads_line(key: &str) -> bool {
    !key.starts_with("zookeeper.") && Key::find(key).is_some_and(|row| row.in_apache != InApache::BareProperty)
}

fn reads_property(name: &str) -> bool {
    Key::find(name).is_some_and(|row| match row.in_apache {
        InApache::Property => name.starts_with("zookeeper."),
        InApache::BareProperty => name == row.name(),
        InApache::File(property) => property == Some(name),
        InApache::Absent => false,
    })
}

/// The normal form of a value; `None` for the default, and for a value that zkd ignores.
pub(super) fn meaning(name: &str, setting: Option<&Setting>) -> Option<Secret> {
    let written = setting?;
    let setting = match keys::fallback(written) {
        Some(fallback) => fallback.instead?,
        None => written.clone(),
    };
    let mut config = Config::default();
    let Ok((normal, remarks)) = keys::read(&mut config, &setting, ValueContext::default()) else {
        return Some(Secret(setting.value));
    };
    let is_default = match Key::find(name)?.default {
        KeyDefault::Value(default) => normal.0 == default,
        KeyDefault::Unset | KeyDefault::Described(_) => normal.0.is_empty(),
    };
    let is_ignored = remarks.iter().any(|remark| matches!(remark, Remark::Ignored(_)));
    let changes_nothing = config == Config::default();
    if changes_nothing && (is_default || is_ignored) { None } else { Some(normal) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{decode, jvm_property};

    fn properties(options: &str) -> Vec<(String, String)> {
        options.split(' ').filter_map(jvm_property).collect()
    }

    fn view(text: &str, options: &str) -> ApacheView {
        ApacheView::new("zoo.cfg", text, &properties(options)).expect("readable")
    }

    /// The lines that a fix adds, and those that it turns into comments.
    fn fix(text: &str, options: &str) -> Vec<String> {
        let fixed = decode(&with_settings(text.as_bytes(), &view(text, options).differences(&[])));
        assert_eq!(view(&fixed, options).differences(&[]), [], "{fixed}");
        let changed_later = options.replace("=7", "=8");
        for options in [options, &changed_later, ""] {
            assert_eq!(view(&fixed, options).keys_that_differ(&view(text, options)), [""; 0], "{fixed}");
        }
        let is_new = |line: &&str| {
            !line.is_empty() && !ADDED_LINES_COMMENT.contains(line) && !text.lines().any(|old| old == *line)
        };
        fixed.lines().filter(is_new).map(str::to_owned).collect()
    }

    #[test]
    fn a_line_overwrites_its_property_only_if_apache_reads_it() {
        assert_eq!(fix("snapCount=5", "-Dzookeeper.snapCount=7"), [""; 0]);
        assert_eq!(fix("", "-Dzookeeper.snapCount=5 -Dzookeeper.snapCount=7"), ["zookeeper.snapCount=7"]);
        assert_eq!(
            fix("zookeeper.snapCount=5", "-Dzookeeper.snapCount=7"),
            ["#zookeeper.snapCount=5", "zookeeper.snapCount=7"]
        );
        assert_eq!(
            fix("zookeeper.skipACL=yes\njute.maxbuffer=\\\n 9999", ""),
            ["#zookeeper.skipACL=yes", "#jute.maxbuffer=\\", "# 9999"]
        );
        assert_eq!(fix("jute.maxbuffer=4096", "-Djute.maxbuffer=0x1000"), [""; 0]);
        assert_eq!(fix("observer.syncEnabled=true", "-Dzookeeper.observer.syncEnabled=false"), [""; 0]);
        assert_eq!(view("snapCount=5", "-Dzookeeper.snapCount=7").overwritten, ["zookeeper.snapCount"]);
    }

    #[test]
    fn a_fix_leaves_one_line_for_a_setting() {
        for (text, option, expected) in [
            ("dataDir=data\na=b\n", "", "dataDir=/opt/zk/data\na=b\n"),
            ("dataDir=/a\r\ndataDir=da\\\r\n ta", "", "#dataDir=/a\r\ndataDir=/opt/zk/data\r\n"),
            ("dataDir = /new\nzookeeper.dataDir=/old\n", "", "dataDir = /new\n#zookeeper.dataDir=/old\n"),
            ("syncEnabled=true\n", "-Dzookeeper.observer.syncEnabled=false", "syncEnabled=false\n"),
        ] {
            let mut view = view(text, option);
            view.resolve_paths(Path::new("/opt/zk"), true);
            assert_eq!(with_settings(text.as_bytes(), &view.differences(&[])), expected.as_bytes(), "{text}");
        }
    }

    #[test]
    fn an_option_outranks_only_a_line_that_apache_ignores() {
        // The numbers of options that apply, and of warnings.
        for (line, option, expected) in [
            ("snapCount=5", "-Dzookeeper.snapCount=7", (0, 0)),
            ("zookeeper.snapCount=5", "-Dzookeeper.snapCount=7", (1, 1)),
            ("jute.maxbuffer=5000", "-Djute.maxbuffer=7000", (1, 1)),
            ("jute.maxbuffer=4096", "-Djute.maxbuffer=0x1000", (1, 0)),
            ("zookeeper.sslQuorum=false", "-Dzookeeper.sslQuorum=true", (0, 0)),
            ("", "-Dzookeeper.sslQuorum=true", (1, 0)),
            ("ssl.keyStore.password=", "-Dzookeeper.ssl.keyStore.password=x", (1, 0)),
        ] {
            let applied = AppliedOptions::new(line, properties(option));
            assert_eq!((applied.settings.len(), applied.warnings.len()), expected, "{line} {option}");
        }
    }

    #[test]
    fn a_line_is_outranked_only_by_an_option_that_applies_and_means_something_else() {
        for (line, option, expected) in [
            ("zookeeper.snapCount=5", "-Dzookeeper.snapCount=7", 1),
            ("zookeeper.snapCount=7", "-Dzookeeper.snapCount=5 -Dzookeeper.snapCount=0x7", 0),
            ("snapCount=5", "-Dzookeeper.snapCount=7", 0),
            ("", "-Dzookeeper.snapCount=7", 0),
            ("zookeeper.ssl.keyStore.password=", "-Dzookeeper.ssl.keyStore.password=x", 0),
            ("java.security.krb5.conf=/opt/zk/krb5", "-Djava.security.krb5.conf=krb5", 0),
            ("java.security.krb5.conf=/etc/krb5", "-Djava.security.krb5.conf=krb5", 1),
        ] {
            let options = AppliedOptions::new(line, properties(option));
            let outranked = view(line, "").outranked(&options, Some(Path::new("/opt/zk")));
            assert_eq!(outranked.len(), expected, "{line} {option}");
        }
    }

    #[test]
    fn no_property_with_an_empty_value_prevents_the_start() {
        for property in Key::all().filter_map(Key::property) {
            let option = [(property.replace(".N", ".1"), String::new())];
            let started = Config::parse("zoo.cfg", "dataDir=/d", &option);
            assert!(started.is_ok(), "{property}: {started:?}");
        }
        let config = Config::parse("zoo.cfg", "dataDir=/d\nssl.quorum.hostnameVerification=", &[]).expect("valid");
        assert!(config.tls.quorum_settings.verify_hosts, "a protection keeps its default");
    }

    #[test]
    fn options_that_change_nothing_are_no_difference() {
        for option in [
            "-Xmx4g -XX:+UseG1GC -Djava.awt.headless=true",
            "-Dzookeeper.log.dir=/var/log -Dzookeeper.serverCnxnFactory=Netty -Dzookeeper.ssl.sslProvider=JDK",
            "-Dzookeeper.tickTime=7 -Dzookeeper.jute.maxbuffer=9999 -DskipACL=yes -Dzookeeper.sharedSettings=true",
            "-Dzookeeper.skipACL=true -Dzookeeper.forceSync=yes -Dzookeeper.admin.serverPort=8080",
            "-Djute.maxbuffer=4M -Dzookeeper.enforceQuota=yes",
        ] {
            let view = view("earlyCommit=true", option);
            assert_eq!((view.differences(&[]), view.refused), (Vec::new(), Vec::new()), "{option}");
        }
        assert_eq!(fix("", "-Dzookeeper.digest.enabled=no"), ["zookeeper.digest.enabled=false"]);
        for option in ["-Dzookeeper.authProvider.1=com.example.Own", "-Dzookeeper.enforce.auth.enabled=yes"] {
            assert_eq!(view("", option).refused.len(), 1, "{option}");
        }
    }

    #[test]
    fn a_fix_keeps_the_encoding_and_the_line_ends() {
        let differences = view("", "-Dzookeeper.ssl.keyStore.password=\\é").differences(&[]);
        let fixed = with_settings(b"# \xe9\r\na=b\\", &differences);
        assert!(
            fixed.starts_with(b"# \xe9\r\na=b\\\r\n\r\n# ")
                && fixed.ends_with(b"\r\nzookeeper.ssl.keyStore.password=\\\\\\u00e9\r\n")
        );
    }

    #[test]
    fn what_apache_cannot_read_is_not_taken_for_its_setting() {
        let with_return = |name: &str| {
            ApacheView::new("", "", &[(format!("zookeeper.{name}"), "yes\r".to_owned())]).expect("readable")
        };
        assert_eq!((with_return("skipACL").differences(&[]), with_return("superUser").refused.len()), (Vec::new(), 1));
        let marked = "\u{feff}maxClientCnxns=5\n";
        assert_eq!(
            with_settings(marked.as_bytes(), &view(marked, "").differences(&[])),
            "\u{feff}#maxClientCnxns=5\n".as_bytes()
        );
        assert_eq!(view("4lw.commands.whitelist=stat dump", "-Djute.maxbuffer=04000000").read_differently().len(), 2);
        assert_eq!(
            view("4lw.commands.whitelist=stat, dump\ntickTime=0500\nsnapCount=0", "").read_differently(),
            [""; 0]
        );
    }

    #[test]
    fn relative_paths_are_those_of_apaches_directory() {
        let mut view = view("dataDir=./data\ndataLogDir=/log", "-Djava.security.auth.login.config==conf/jaas");
        view.resolve_paths(Path::new("/opt/zk"), true);
        let values: Vec<_> = view.differences(&[]).iter().filter_map(|one| one.value().map(str::to_owned)).collect();
        assert_eq!(values, ["/opt/zk/data", "/opt/zk/conf/jaas"]);
    }
}
