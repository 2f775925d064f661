//! Settings that an ensemble keeps in its database, and that take precedence over each member's own configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::protections::Protection;
use super::values::{ValueResult, ValueText, most_similar, names};
use super::{CheckedValue, Config, Key, Secret, Setting, SettingSource, SharingConfig, ValueContext, keys};

/// Parses `sharedSettings.ignore`.
pub(super) fn ignored_keys(value: &mut ValueText<'_>) -> ValueResult<Vec<String>> {
    let patterns = names(value, str::to_owned);
    let shared = Key::names_of(|key| key.is_shared);
    for pattern in patterns.iter().map(|pattern| SharedSettings::key(pattern)) {
        if !SharedSettings::can_have(pattern) && !shared.iter().any(|name| keys::matches(pattern, name)) {
            let hint = most_similar(pattern, shared.iter().copied().chain(["superDigest"]))
                .map(|name| format!("; did you mean {name}?"));
            value.unusable(format!("{pattern} is not a key that can be shared{}", hint.unwrap_or_default()));
        }
    }
    Ok(patterns)
}

impl SharingConfig {
    /// Whether the server would apply the ensemble's value of this key.
    #[must_use]
    pub fn accepts(&self, key: &str) -> bool {
        self.is_enabled && !self.ignored.iter().any(|pattern| keys::matches(SharedSettings::key(pattern), key))
    }
}

/// Where the shared settings that a server applies come from, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum SettingsTrust {
    /// From their znode, which is as `zkd config` has left it.
    #[default]
    Intact,
    /// The znode is damaged, and these are the last intact ones.
    LastIntact,
    /// The znode's ACL was changed, and the server knows no earlier state, or one with other operators. So nobody is an operator.
    Salvaged,
    /// The znode cannot be read, and the server knows no earlier state. So it serves no clients.
    Lost,
}

/// The value of a shared setting.
#[derive(PartialEq, Eq)]
struct SharedValue {
    /// As it is stored, also if it is invalid: a later release may understand it.
    text: Secret,
    /// What the text means, if the key is that of a protection.
    protection: Option<Protection>,
}

impl SharedValue {
    fn new(key: &str, text: &str) -> Arc<Self> {
        Arc::new(Self { text: Secret(text.to_owned()), protection: Protection::parse(key, text) })
    }
}

impl fmt::Debug for SharedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A rule can have the hash of a password, too.
        self.text.fmt(f)
    }
}

/// The values by key. Their `Debug` output has no values.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SharedSettings {
    values: BTreeMap<String, Arc<SharedValue>>,
}

impl SharedSettings {
    /// The key of the superuser's password hash.
    pub const SUPER_DIGEST: &'static str = "DigestAuthenticationProvider.superDigest";

    /// Reads lines of `KEY=VALUE`. Keys of later releases are kept, so that an edit does not drop them.
    #[must_use]
    pub fn parse(data: &[u8]) -> Self {
        let entry =
            |line: &str| line.split_once('=').map(|(key, value)| (key.to_owned(), SharedValue::new(key, value)));
        let text = String::from_utf8_lossy(data);
        Self { values: text.lines().filter_map(entry).collect() }
    }

    /// The text that [`SharedSettings::parse`] reads.
    #[must_use]
    pub fn text(&self) -> String {
        self.iter().flat_map(|(key, value)| [key, "=", value, "\n"]).collect()
    }

    /// The keys and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(key, value)| (key.as_str(), value.text.0.as_str()))
    }

    /// The protections with their keys, also those that refuse nobody.
    pub(super) fn parsed(&self) -> impl Iterator<Item = (&str, &Protection)> {
        self.values.iter().filter_map(|(key, value)| Some((key.as_str(), value.protection.as_ref()?)))
    }

    /// The protection with this key.
    pub(super) fn protection(&self, key: &str) -> Option<&Protection> {
        self.values.get(key)?.protection.as_ref()
    }

    /// Whether no key is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| &*value.text.0)
    }

    /// The keys whose values differ in `other`.
    pub fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        let keys: BTreeSet<_> = self.iter().chain(other.iter()).map(|(key, _)| key).collect();
        keys.into_iter().filter(|key| self.get(key) != other.get(key))
    }

    /// A key as it is stored.
    #[must_use]
    pub fn key(typed: &str) -> &str {
        match typed.trim().trim_start_matches("-D").trim_start_matches("zookeeper.") {
            "superDigest" => Self::SUPER_DIGEST,
            key => key,
        }
    }

    /// Whether this key can be shared.
    #[must_use]
    pub fn can_have(key: &str) -> bool {
        Key::find(key).is_some_and(|key| key.is_shared)
    }

    /// Checks a setting that an operator wants to share.
    ///
    /// # Errors
    /// Why the key cannot be shared, or the value is invalid or cannot work.
    pub fn check(key: &str, value: &str, context: ValueContext) -> Result<CheckedValue, String> {
        check_key(key)?;
        let checked = CheckedValue::new(key, value, context)?;
        if checked.text.contains(char::is_control) {
            return Err(format!("the value of {key} has a control character"));
        }
        Ok(checked)
    }

    /// Adds or replaces a setting.
    pub fn set(&mut self, key: &str, value: &CheckedValue) {
        self.values.insert(key.to_owned(), SharedValue::new(key, &value.text));
    }

    /// Only the superuser's password.
    #[must_use]
    pub fn password(&self) -> Self {
        self.filter(|key, _| key == Self::SUPER_DIGEST)
    }

    /// Only the settings for whose key and value `keeps` is true.
    #[must_use]
    pub fn filter(&self, keeps: impl Fn(&str, &str) -> bool) -> Self {
        let mut kept = self.clone();
        kept.values.retain(|key, value| keeps(key, &value.text.0));
        kept
    }

    /// These settings, and those `above` them.
    #[must_use]
    pub fn overlaid(mut self, above: Self) -> Self {
        self.values.extend(above.values);
        self
    }

    /// Removes a setting. Returns whether there was one.
    pub fn unset(&mut self, key: &str) -> bool {
        self.values.remove(key).is_some()
    }
}

fn check_key(key: &str) -> Result<(), String> {
    if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        return Err("expected a key of zoo.cfg, which consists of letters, digits and the characters . _ -".to_owned());
    }
    if Key::typed(key)?.is_shared {
        Ok(())
    } else {
        Err(format!("{key} cannot be shared; set it in each member's zoo.cfg"))
    }
}

impl Config {
    /// This configuration with the shared settings that it accepts, and the reasons for skipping invalid ones.
    #[must_use]
    pub fn with_shared(&self, shared: &SharedSettings) -> (Self, Vec<String>) {
        let mut config = self.clone();
        let mut skipped = Vec::new();
        for (key, value) in shared.iter().filter(|(key, _)| self.sharing.accepts(key)) {
            if let Err(reason) = check_key(key) {
                skipped.push(reason);
                continue;
            }
            if let Err(error) = config.apply(vec![Setting::new(SettingSource::Ensemble, key, value)]) {
                skipped.push(error.to_string());
            }
        }
        (config, skipped)
    }

    /// Warnings about the shared values in effect. An earlier release may have stored some that a command now refuses.
    #[must_use]
    pub fn shared_doubts(&self) -> Vec<String> {
        self.doubts(|place| *place == SettingSource::Ensemble)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(lines: &str) -> Config {
        Config::parse("zoo.cfg", &format!("dataDir=/d\nmaxCnxns=1\nmaxClientCnxns=1\n{lines}"), &[]).unwrap()
    }

    #[test]
    fn the_ensemble_takes_precedence_unless_the_host_says_otherwise() {
        let shared = SharedSettings::parse(b"maxClientCnxns=2\nmaxCnxns=2\nskipACL=yes\nofALaterRelease=1\n");
        let outcome = |lines| {
            let (config, skipped) = config(lines).with_shared(&shared);
            assert!(!config.skip_acl);
            (config.connections_max.unwrap(), config.connections_per_address_max.unwrap(), skipped.len())
        };
        assert_eq!(outcome(""), (1, 1, 0));
        assert_eq!(outcome("sharedSettings=true"), (2, 2, 2));
        assert_eq!(outcome("sharedSettings=true\nsharedSettings.ignore=zookeeper.maxCnxns"), (1, 2, 2));
        assert_eq!(outcome("sharedSettings=true\nsharedSettings.ignore=*"), (1, 1, 0));
        assert_eq!(SharedSettings::parse(shared.text().as_bytes()), shared);
    }

    #[test]
    fn mistakes_are_refused_with_their_cause() {
        for (key, value, cause) in [
            ("maxCnxn", "1", "did you mean maxCnxns"),
            ("connection_throttle_token", "1", "unknown key"),
            ("tickTime", "1", "cannot be shared"),
            ("maxCnxns", "many", "expected"),
            ("superUser", "\"ann\"", "quotes"),
            ("superUser", "ann\nmaxCnxns=1", "control character"),
            ("rateLimit.a=b", "", "expected a key"),
            (SharedSettings::SUPER_DIGEST, "super:secret", "expected USER:HASH"),
        ] {
            let error = SharedSettings::check(key, value, ValueContext::default()).unwrap_err();
            assert!(error.contains(cause), "{key}: {error}");
        }
    }
}
