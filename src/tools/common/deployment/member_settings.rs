//! The settings that an operator has added to every member's zoo.cfg, although they need not match. A new or reinstalled host gets
//! them too, except for those that depend on the host.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zkd_client::admin_api::ListedSetting;
use zkd_core::config::{Config, escaped_value};

/// Keys that describe a host's resources, ports or role.
const KEYS_OF_HOST: [&str; 11] = [
    "admin.serverPort",
    "clientPort",
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "leaderPriority",
    "memoryMaxBytes",
    "metricsProvider.httpHost",
    "nio.numSelectorThreads",
    "oraclePath",
    "quorumListenOnAllIPs",
    "secureClientPort",
];
/// Keys that a server or `zkd cert` sets as a member joins. A new server does not miss them.
const KEYS_OF_JOINING: [&str; 3] = ["db.autocreate", "dynamicConfigFile", "peerType"];
/// These keys work only together: the provider alone would open its default port.
const METRICS_PREFIX: &str = "metricsProvider.";

/// What the members have reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MemberSettings {
    /// Those that all have, with the same value.
    common: BTreeMap<String, String>,
    /// The keys of the others: they differ between members, depend on the host, or are secret.
    own: BTreeSet<String>,
}

/// A zoo.cfg with the members' settings.
pub(super) struct CompletedFile {
    pub(super) text: String,
    /// The keys that a member has, and that this file lacks.
    pub(super) left_out: Vec<String>,
}

impl MemberSettings {
    /// `lists` has one list for each member that has responded.
    pub(super) fn of(lists: &[Vec<ListedSetting>]) -> Self {
        let mut settings = Self::default();
        for ListedSetting { key, value, .. } in lists.iter().flatten() {
            let has_same = |list: &Vec<ListedSetting>| list.iter().any(|one| one.key == *key && one.value == *value);
            match value {
                _ if KEYS_OF_JOINING.contains(&key.as_str()) => {}
                Some(value) if !is_of_host(key) && lists.iter().all(has_same) => {
                    settings.common.insert(key.clone(), value.clone());
                }
                Some(_) | None => {
                    settings.own.insert(key.clone());
                }
            }
        }
        settings
    }

    /// Adds them to `text`. A line that the user has changed there stays: only those of the `template` are replaced. With
    /// `shares_machine`, another server has the ports that these settings name.
    pub(super) fn complete(&self, text: &str, template: &str, shares_machine: bool) -> CompletedFile {
        let (present, generated) = (settings_in(text), settings_in(template));
        let is_missing = |key: &String| !present.contains_key(key);
        let lacks_metrics_key = self.own.iter().any(|key| key.starts_with(METRICS_PREFIX) && is_missing(key));
        let has_any_metrics_port = self.common.get("metricsProvider.httpPort").is_some_and(|port| port == "0");
        let is_usable = |key: &str| match key {
            _ if key.starts_with(METRICS_PREFIX) => !lacks_metrics_key && (!shares_machine || has_any_metrics_port),
            "observerMasterPort" => !shares_machine,
            _ => true,
        };
        let with = |text: &str, (key, value): (&String, &String)| match present.get(key) {
            None => format!("{}\n{}", text.trim_end(), line(key, value)),
            Some(old) if generated.get(key) == Some(old) => {
                text.replace(&format!("\n{}", line(key, old)), &format!("\n{}", line(key, value)))
            }
            Some(_) => text.to_owned(),
        };
        let usable = || self.common.iter().filter(|(key, _)| is_usable(key));
        let is_valid = |text: &String| Config::parse("zoo.cfg", text, &[]).is_ok();
        let mut completed = usable().fold(text.to_owned(), |text, setting| with(&text, setting));
        if !is_valid(&completed) {
            // A setting needs a file that was left out.
            completed = usable()
                .fold(text.to_owned(), |text, setting| Some(with(&text, setting)).filter(is_valid).unwrap_or(text));
        }
        let result = settings_in(&completed);
        let keys = self.common.keys().chain(&self.own);
        CompletedFile { left_out: keys.filter(|key| !result.contains_key(*key)).cloned().collect(), text: completed }
    }
}

fn is_of_host(key: &str) -> bool {
    // The type and the password of a store belong to its file.
    KEYS_OF_HOST.contains(&key) || key.ends_with("Dir") || key.ends_with("Address") || key.contains("Store.")
}

fn settings_in(text: &str) -> BTreeMap<String, String> {
    let config = Config::valid_part("zoo.cfg", text, &[]);
    config.written.effective().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn line(key: &str, value: &str) -> String {
    format!("{key}={}\n", escaped_value(value))
}

#[cfg(test)]
mod tests {
    use zkd_core::config::{Key, SettingOrigin};

    use super::*;

    const TEMPLATE: &str = "# A server.\ndataDir=/data\nclientPort=2181\nautopurge.snapRetainCount=3\n";
    const PROVIDER: &str =
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

    fn of_members(files: &[&str]) -> MemberSettings {
        let listed = |line: &str| {
            let (key, value) = line.split_once('=').expect("a setting");
            ListedSetting { key: key.into(), value: Some(value.into()), redacted: None, origin: SettingOrigin::File }
        };
        MemberSettings::of(&files.iter().map(|file| file.lines().map(listed).collect()).collect::<Vec<_>>())
    }

    #[test]
    fn a_new_file_gets_what_all_members_have_and_the_rest_is_named() {
        let common =
            format!("{PROVIDER}\nautopurge.snapRetainCount=9\ndataDir=/old\ndataLogDir=/log\npeerType=observer");
        let settings =
            of_members(&[&format!("{common}\nsnapCount=5\nflushDelay=1"), &format!("{common}\nsnapCount=6")]);
        let file = settings.complete(TEMPLATE, TEMPLATE, false);
        assert_eq!(file.text, format!("{}{PROVIDER}\n", TEMPLATE.replace("Count=3", "Count=9")));
        assert_eq!(file.left_out, ["dataLogDir", "flushDelay", "snapCount"]);

        let edited = TEMPLATE.replace("Count=3", "Count=4") + "dataLogDir=/fast\n";
        let file = settings.complete(&edited, TEMPLATE, false);
        assert_eq!(file.text, format!("{edited}{PROVIDER}\n"));
        assert_eq!(file.left_out, ["flushDelay", "snapCount"]);
    }

    #[test]
    fn metrics_are_left_out_if_their_port_may_be_taken() {
        let with_port = |port: u16| format!("{PROVIDER}\nmetricsProvider.httpPort={port}");
        for (ports, shares_machine, has_metrics) in [
            ([7000, 7000], false, true),
            ([7000, 7000], true, false),
            ([7000, 7001], false, false),
            ([0, 0], true, true),
        ] {
            let file =
                of_members(&[&with_port(ports[0]), &with_port(ports[1])]).complete(TEMPLATE, TEMPLATE, shares_machine);
            assert_eq!(
                (file.text.contains(PROVIDER), file.left_out.is_empty()),
                (has_metrics, has_metrics),
                "{ports:?}"
            );
        }
    }

    #[test]
    fn the_listed_keys_exist() {
        for key in KEYS_OF_HOST.iter().chain(&KEYS_OF_JOINING) {
            assert_eq!(Key::find(key).map(Key::name), Some(*key));
        }
    }
}
