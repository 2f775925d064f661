//! Compares the configuration of a running server with one that was read again: which changes apply at once, and which need a
//! restart.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::dynamic_file::{DYNAMIC_FILE, LISTEN_ON_ALL};
use super::{
    AcceptedLogins, Config, ConfigError, ConfigNote, DynamicConfig, HIDDEN, Key, NoteLevel, OwnLogin, Setting,
    SettingSource, ValueContext, keys, without_secrets,
};

/// What a reload changes, or would change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ConfigChanges {
    /// The changes that take effect at once.
    pub applied: Vec<SettingChange>,
    /// The differences from the running server that only a restart applies.
    pub needs_restart: Vec<SettingChange>,
    /// Warnings about the configuration that did not apply when the server started.
    pub warnings: Vec<String>,
}

/// A setting whose value differs. A value is `None` if the key is not set, and has `(hidden)` in place of a secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingChange {
    /// The key, or the name of an entry in the JAAS configuration.
    pub key: String,
    /// The value in effect.
    pub old: Option<String>,
    /// The value that was read.
    pub new: Option<String>,
}

impl SettingChange {
    fn new(key: &str, old: Option<&str>, new: Option<&str>) -> Self {
        let shown = |value: &str| super::abridged(&without_secrets(key, value)).into_owned();
        Self { key: key.to_owned(), old: old.map(shown), new: new.map(shown) }
    }

    fn hidden(key: &str, was_set: bool, is_set: bool) -> Self {
        Self::new(key, was_set.then_some(HIDDEN), is_set.then_some(HIDDEN))
    }
}

impl Config {
    /// Compares this configuration, which is in effect, with `new`. Returns the configuration that is in effect after a reload,
    /// and the changes. `committed` are the ensemble's members now, which a reconfiguration may have changed since the start.
    #[must_use]
    pub fn reloaded(&self, new: &Self, committed: Option<&DynamicConfig>) -> (Self, ConfigChanges) {
        let mut result = self.clone();
        let mut changes = ConfigChanges::default();
        keys::copy_reloadable(&mut result, new);
        // With `skipACL`, any client could change the shared settings.
        result.sharing.is_enabled &= !self.skip_acl;
        if !self.accepts_tickets() && !new.accepts_tickets() {
            result.sasl.logins.clone_from(&new.sasl.logins);
        }
        let old_values: BTreeMap<_, _> = self.written.effective().collect();
        let new_values: BTreeMap<_, _> = new.written.effective().collect();
        for difference in differences(&old_values, &new_values) {
            let key = difference.key;
            let old_value = difference.old.copied();
            let new_value = difference.new.copied();
            let is_reloadable =
                Key::find(key).is_some_and(|row| row.is_reloadable) && !(key == "sharedSettings" && self.skip_acl);
            if is_reloadable {
                // Also for a new spelling of the same value, because members compare fingerprints of these texts.
                copy_entry(&mut result.written.effective, &new.written.effective, key);
                copy_entry(&mut result.properties, &new.properties, &format!("zookeeper.{key}"));
            }
            if effect_of(key, old_value) != effect_of(key, new_value)
                && !DynamicConfig::has_key(key)
                && !self.is_rewritten(key, new)
            {
                let list = if is_reloadable { &mut changes.applied } else { &mut changes.needs_restart };
                list.push(SettingChange::new(key, old_value, new_value));
            }
        }
        self.compare_logins(new, &mut changes);
        self.compare_members(new, committed, &mut changes);
        changes.warnings = self.new_warnings(new);
        (result, changes)
    }

    /// An invalid value that `new` has and this configuration has not. A start goes on with the default, as Apache's does, but a
    /// reload must not replace a working value because of a typing error.
    #[must_use]
    pub fn new_invalid_value<'a>(&self, new: &'a Self) -> Option<&'a ConfigError> {
        // The place does not count: line numbers move when other lines are edited.
        let is_old = |new: &ConfigError| self.invalid_values().any(|old| old.key_and_value() == new.key_and_value());
        new.invalid_values().find(|error| !is_old(error))
    }

    fn invalid_values(&self) -> impl Iterator<Item = &ConfigError> {
        self.notes.iter().filter_map(ConfigNote::invalid_value)
    }

    const fn accepts_tickets(&self) -> bool {
        matches!(self.sasl.logins, Some(AcceptedLogins::Kerberos(_)))
    }

    /// Whether a key differs in `new` because zkd has rewritten the file after a reconfiguration.
    fn is_rewritten(&self, key: &str, new: &Self) -> bool {
        let is_removed = !new.written.effective.contains_key(key);
        let own_entry = new.my_id.and_then(|id| new.members.servers.get(&id));
        let is_rewritten = match key {
            DYNAMIC_FILE => true,
            "peerType" => is_removed,
            LISTEN_ON_ALL => {
                let at_start = self.my_id.and_then(|id| self.members.servers.get(&id));
                new.quorum.listen_on_all && at_start.is_some_and(|own| own.has_wildcard())
            }
            "clientPort" | "clientPortAddress" => is_removed && own_entry.is_none_or(|own| own.client.is_some()),
            _ => false,
        };
        is_rewritten && self.reconfig && new.dynamic_file.is_some()
    }

    fn compare_logins(&self, new: &Self, changes: &mut ConfigChanges) {
        let old_sasl = &self.sasl;
        let new_sasl = &new.sasl;
        let mut compare = |section: &str, is_same: bool, was_set: bool, is_set: bool| {
            if !is_same {
                changes.needs_restart.push(SettingChange::hidden(&format!("JAAS section {section}"), was_set, is_set));
            }
        };
        let old_own = &old_sasl.quorum.own;
        let new_own = &new_sasl.quorum.own;
        let is_same_login = own_login(old_own) == own_login(new_own);
        compare(&new_sasl.quorum.learner_section, is_same_login, old_own.is_some(), new_own.is_some());
        let mut compare_accepted = |section: &str, old: &Option<AcceptedLogins>, new: &Option<AcceptedLogins>| {
            compare(section, accepted_logins(old) == accepted_logins(new), old.is_some(), new.is_some());
        };
        compare_accepted(&new_sasl.quorum.server_section, &old_sasl.quorum.accepted, &new_sasl.quorum.accepted);
        if self.accepts_tickets() || new.accepts_tickets() {
            return compare_accepted(&new_sasl.section, &old_sasl.logins, &new_sasl.logins);
        }
        let users = |config: &Self| config.sasl.logins.as_ref().and_then(AcceptedLogins::users).cloned();
        let old_users = users(self).unwrap_or_default();
        let new_users = users(new).unwrap_or_default();
        for Difference { key: user, old, new } in differences(&old_users, &new_users) {
            changes.applied.push(SettingChange::hidden(&format!("JAAS user {user}"), old.is_some(), new.is_some()));
        }
    }

    fn compare_members(&self, new: &Self, committed: Option<&DynamicConfig>, changes: &mut ConfigChanges) {
        let entries = |config: &Self, members: &DynamicConfig| {
            let my_id = config.my_id.map(|id| ("myid".to_owned(), id.0.to_string()));
            members.entries().chain(my_id).collect::<BTreeMap<_, _>>()
        };
        let at_start = entries(self, &self.members);
        let read = entries(new, &new.members);
        let in_effect = match committed {
            Some(committed) if self.reconfig && read != at_start => entries(self, committed),
            Some(_) | None => at_start,
        };
        for Difference { key, old, new } in differences(&in_effect, &read) {
            changes.needs_restart.push(SettingChange::new(key, old.map(String::as_str), new.map(String::as_str)));
        }
    }

    fn new_warnings(&self, new: &Self) -> Vec<String> {
        let notes = new.notes.iter().filter(|note| note.level == NoteLevel::Warning && !self.notes.contains(note));
        let mut warnings: Vec<_> = notes.map(|note| note.text.clone()).collect();
        for Difference { key, new: in_file, .. } in differences(&self.written.in_file, &new.written.in_file) {
            let in_effect = new.written.effective.get(key).map(|value| &value.text);
            if in_file.is_some() && in_effect != in_file {
                warnings.push(format!(
                    "{key} has changed in the file, but has no effect there: the server's command line or environment sets it"
                ));
            }
        }
        warnings
    }
}

/// The defaults with one setting. That tells whether two values mean the same, and whether a key has any effect.
fn effect_of(key: &str, value: Option<&str>) -> Config {
    let mut config = Config::default();
    if let Some(value) = value {
        let setting = Setting::new(SettingSource::CommandLine, key, value);
        let _was_checked = keys::read(&mut config, &setting, ValueContext::default());
    }
    config
}

/// A key with its value in each of two maps.
struct Difference<'a, T> {
    key: &'a str,
    old: Option<&'a T>,
    new: Option<&'a T>,
}

/// The keys whose values differ, with both values.
fn differences<'a, K: AsRef<str> + Ord, T: PartialEq>(
    old: &'a BTreeMap<K, T>,
    new: &'a BTreeMap<K, T>,
) -> impl Iterator<Item = Difference<'a, T>> {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let all = keys.into_iter().map(|key| Difference { key: key.as_ref(), old: old.get(key), new: new.get(key) });
    all.filter(|values| values.old != values.new)
}

fn copy_entry<T: Clone>(to: &mut BTreeMap<String, T>, from: &BTreeMap<String, T>, key: &str) {
    match from.get(key) {
        Some(value) => to.insert(key.to_owned(), value.clone()),
        None => to.remove(key),
    };
}

/// The logins without their line in the file, which moves when other lines are edited.
fn accepted_logins(logins: &Option<AcceptedLogins>) -> Option<AcceptedLogins> {
    let mut logins = logins.clone();
    if let Some(AcceptedLogins::Kerberos(service)) = &mut logins {
        service.place.clear();
    }
    logins
}

/// The login for outgoing connections without its line in the file, which moves when other lines are edited.
fn own_login(login: &Option<OwnLogin>) -> Option<OwnLogin> {
    let mut login = login.clone();
    if let Some(OwnLogin::Kerberos(client)) = &mut login {
        client.place.clear();
    }
    login
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(lines: &str) -> Config {
        Config::parse("zoo.cfg", &format!("dataDir=/d\n{lines}"), &[]).expect("valid")
    }

    fn keys_of(changes: &[SettingChange]) -> Vec<&str> {
        changes.iter().map(|change| &*change.key).collect()
    }

    #[test]
    fn the_setting_that_takes_over_from_a_wildcard_needs_no_restart() {
        let needs_restart = |host: &str| {
            let common = "initLimit=5\nsyncLimit=2\nreconfigEnabled=true\n";
            let mut running = config(&format!("{common}server.1={host}:1:2\nserver.2=b:1:2"));
            running.set_my_id("zoo.cfg", Some(1)).expect("a member");
            let new = config(&format!("{common}dynamicConfigFile=d\nquorumListenOnAllIPs=true"));
            keys_of(&running.reloaded(&new, None).1.needs_restart).contains(&LISTEN_ON_ALL)
        };
        assert!(!needs_restart("0.0.0.0") && needs_restart("a"));
    }

    #[test]
    fn only_changes_with_an_effect_are_named_and_restarts_are_named_again() {
        let new =
            config("maxClientCnxns=0x3c\nzookeeper.maxCnxns=9\ntickTime=5\nserverCnxnFactory=x\nmemoryMaxBytes=1G");
        let (running, changes) = config("").reloaded(&new, None);
        assert_eq!(changes.applied, [SettingChange::new("maxCnxns", None, Some("9"))]);
        assert_eq!(keys_of(&changes.needs_restart), ["memoryMaxBytes", "tickTime"]);
        assert_eq!((running.connections_max, running.tick_ms), (Some(9), 3000));
        let (_, again) = running.reloaded(&new, None);
        assert_eq!((again.applied, again.needs_restart), (Vec::new(), changes.needs_restart));
    }

    #[test]
    fn secrets_are_hidden() {
        let with = |secret: &str| {
            config(&format!("DigestAuthenticationProvider.superDigest=a:{secret}\nssl.keyStore.password={secret}"))
        };
        let (_, changes) = with("hunter1").reloaded(&with("hunter2"), None);
        assert_eq!((changes.applied.len(), changes.needs_restart.len()), (1, 1));
        assert!(!format!("{changes:?} {:?}", with("hunter1").written).contains("hunter"));
    }

    #[test]
    fn a_change_that_the_command_line_overrides_is_a_warning() {
        let overrides = [("maxCnxns".to_owned(), "5".to_owned())];
        let with = |lines: &str| Config::parse("zoo.cfg", &format!("dataDir=/d\n{lines}"), &overrides).expect("valid");
        let (_, changes) = with("").reloaded(&with("maxCnxns=9"), None);
        assert!(changes.applied.is_empty() && changes.warnings[0].starts_with("maxCnxns has changed"), "{changes:?}");
    }

    #[test]
    fn edited_members_need_a_restart() {
        let with = |host: &str| config(&format!("initLimit=5\nsyncLimit=5\nserver.1=a:1:2\nserver.2={host}:1:2"));
        let running = with("b");
        let new = with("c");
        assert_eq!(keys_of(&running.reloaded(&new, Some(&new.members)).1.needs_restart), ["server.2"]);
    }
}
