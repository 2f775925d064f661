//! The settings as texts: what was written where, what it means, and what is doubtful about it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::values::Remark;
use super::{
    AppMode, AppRule, Config, ConfigError, Key, KeyDefault, Secret, Setting, SettingSource, ValueContext, keys,
};

/// The settings by their usual names. Their `Debug` output has no values.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WrittenSettings {
    /// The values that apply.
    pub(super) effective: BTreeMap<String, WrittenValue>,
    /// The values in the file, which the command line may override.
    pub(super) in_file: BTreeMap<String, Secret>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct WrittenValue {
    pub(super) text: Secret,
    normal: Secret,
    place: SettingSource,
}

/// Where the value of a setting comes from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SettingOrigin {
    /// The shared settings.
    Shared,
    /// The server's configuration file.
    File,
    /// Its command line or environment.
    CommandLine,
    /// The key is not set.
    Default,
}

impl SettingOrigin {
    /// As commands print it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::File => "zoo.cfg",
            Self::CommandLine => "command line",
            Self::Default => "default",
        }
    }
}

impl WrittenSettings {
    pub(super) fn add(&mut self, setting: &Setting, normal: Secret) {
        let key = keys::usual_name(setting.name()).to_owned();
        let text = Secret(setting.value.clone());
        if matches!(setting.place, SettingSource::Line(..)) {
            self.in_file.insert(key.clone(), text.clone());
        }
        self.effective.insert(key, WrittenValue { text, normal, place: setting.place.clone() });
    }

    /// The file that sets this key, if one does.
    pub(super) fn file_of(&self, key: &str) -> Option<&str> {
        match &self.effective.get(key)?.place {
            SettingSource::Line(file, _) => Some(file),
            _ => None,
        }
    }

    /// The keys that are set, and their values as written, secret or not.
    pub fn effective(&self) -> impl Iterator<Item = (&str, &str)> {
        self.effective.iter().map(|(key, value)| (key.as_str(), value.text.0.as_str()))
    }
}

/// A value that a command may store.
#[derive(Clone, Debug)]
pub struct CheckedValue {
    /// Its normal form, which earlier releases understand too.
    pub text: String,
    /// How it was read, if it has another reading.
    pub warnings: Vec<String>,
}

impl CheckedValue {
    /// Checks a value for a command. That is stricter than for a file, which must still start a server if it did with an earlier
    /// release.
    ///
    /// # Errors
    /// Why the value is invalid, or cannot match or work.
    pub fn new(key: &str, value: &str, context: ValueContext) -> Result<Self, String> {
        let setting = Setting::new(SettingSource::CommandLine, key, value.trim());
        let without_place = |error: ConfigError| error.to_string().replacen("command line: ", "", 1);
        if setting.quote_or_comment().is_some() {
            return Err(without_place(setting.refuse("the bare value".to_owned())));
        }
        let (normal, remarks) = keys::read(&mut Config::default(), &setting, context).map_err(without_place)?;
        let mut warnings = Vec::new();
        for remark in remarks {
            match remark {
                Remark::Unusable(why) => return Err(format!("{key}: {why}")),
                Remark::Ineffective(why) => return Err(why),
                Remark::Ambiguous(how) => warnings.push(format!("{key}: {how}")),
                Remark::Respelt(_) | Remark::Ignored(_) => {}
            }
        }
        Ok(Self { text: normal.0.clone(), warnings })
    }
}

impl Config {
    /// The value of a key in its normal form, secret or not. `None` if it is not set, and its default is no value.
    #[must_use]
    pub fn value(&self, key: &str) -> Option<(String, SettingOrigin)> {
        let Some(WrittenValue { normal, place, .. }) = self.written.effective.get(keys::usual_name(key)) else {
            let default = match (key, Key::find(key)?.default) {
                ("dataLogDir", _) => self.log_dir().display().to_string(),
                ("minSessionTimeout", _) => self.session_timeouts_ms().0.to_string(),
                ("maxSessionTimeout", _) => self.session_timeouts_ms().1.to_string(),
                (_, KeyDefault::Value(text)) => text.to_owned(),
                (_, KeyDefault::Unset | KeyDefault::Described(_)) => return None,
            };
            return Some((default, SettingOrigin::Default));
        };
        let origin = match place {
            SettingSource::Line(..) => SettingOrigin::File,
            SettingSource::CommandLine | SettingSource::Variable(_) => SettingOrigin::CommandLine,
            SettingSource::Ensemble => SettingOrigin::Shared,
            SettingSource::Default => SettingOrigin::Default,
        };
        Some((normal.0.clone(), origin))
    }

    /// Warnings about the values in effect that cannot match or work, or that older servers read differently.
    pub(super) fn doubts(&self, is_wanted: fn(&SettingSource) -> bool) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut scratch = Self::default();
        let wanted = self.written.effective.iter().filter(|(_, it)| is_wanted(&it.place));
        for (key, WrittenValue { text, place, .. }) in wanted {
            let setting = Setting::new(place.clone(), key, &text.0);
            let Ok((_, remarks)) = keys::read(&mut scratch, &setting, ValueContext::of(self)) else { continue };
            // Quotes and comments have a warning of their own, which names the cause.
            if setting.quote_or_comment().is_some() {
                continue;
            }
            for remark in remarks {
                let text = match remark {
                    Remark::Unusable(text) | Remark::Ambiguous(text) => text,
                    Remark::Respelt(form) => {
                        format!("read as {form}; write it in this form, so that older servers understand it too")
                    }
                    Remark::Ineffective(_) | Remark::Ignored(_) => continue,
                };
                let is_escaped = text.contains('\\') && matches!(place, SettingSource::Line(..));
                let advice = if is_escaped { "; in a file, double each backslash" } else { "" };
                warnings.push(format!("{place}: {key}: {text}{advice}"));
            }
        }
        // Two spellings of an identity may have been different identities for an earlier release.
        let rules = &self.applications.rules;
        for (name, removed) in rules.iter().filter(|(_, rule)| rule.mode == AppMode::Removed) {
            let is_same = |rule: &AppRule| {
                rule.mode != AppMode::Removed && (&rule.scheme, &rule.id) == (&removed.scheme, &removed.id)
            };
            let is_here = |name: &str| {
                self.written.effective.get(&format!("appRule.{name}")).is_some_and(|it| is_wanted(&it.place))
            };
            if let Some((other, _)) =
                rules.iter().find(|(other, rule)| is_same(rule) && (is_here(name) || is_here(other)))
            {
                warnings.push(format!(
                    "appRule.{name} locks out the application {other}, which has the same identity; unset it"
                ));
            }
        }
        warnings
    }
}
