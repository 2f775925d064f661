//! Finds the release of the running Apache server, and names the defaults in which 3.10 differs from zkd.

use std::fs;

use super::launch::ApacheLaunch;
use crate::config::Config;

/// The keys that only Apache 3.10 and later read.
const SEPARATE_STORES: [&str; 2] = ["client.keyStore.location", "server.trustStore.location"];

/// A default of Apache 3.10 that zkd does not have.
struct ChangedDefault {
    key: &'static str,
    /// The default in Apache 3.10.
    value: &'static str,
    /// Continues "Apache 3.10".
    difference: &'static str,
}

const CHANGED_DEFAULTS: [ChangedDefault; 4] = [
    ChangedDefault { key: "admin.enableServer", value: "false", difference: "opens no admin server, and zkd does" },
    ChangedDefault {
        key: "znode.container.maxNeverUsedIntervalMs",
        value: "300000",
        difference: "deletes a container that gets no child within five minutes, and zkd keeps it",
    },
    ChangedDefault {
        key: "multiRead.maxOps",
        value: "1000",
        difference: "refuses a multiRead of more than 1000 operations, and zkd has a higher limit",
    },
    ChangedDefault {
        key: "multiRead.maxResponseBytes",
        value: "67108864",
        difference: "refuses a response to a multiRead above 64 MiB, and zkd's limit depends on its memory",
    },
];

/// A release line of Apache ZooKeeper, such as 3.9.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ApacheRelease {
    major: u32,
    minor: u32,
}

impl ApacheRelease {
    pub(super) const V3_10: Self = Self { major: 3, minor: 10 };

    /// By the jar that the running server has open. `None` if none runs, or this user may not look.
    pub(super) fn of(apache: &ApacheLaunch) -> Option<Self> {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", apache.process?)).ok()?;
        let mut files = descriptors.flatten().filter_map(|entry| fs::read_link(entry.path()).ok());
        files.find_map(|file| Self::of_jar(file.file_name()?.to_str()?))
    }

    fn of_jar(name: &str) -> Option<Self> {
        let version = name.strip_prefix("zookeeper-")?.strip_suffix(".jar")?;
        let mut numbers = version.split('.');
        Some(Self { major: numbers.next()?.parse().ok()?, minor: numbers.next()?.parse().ok()? })
    }
}

/// One sentence for each thing that changes when zkd replaces this release with the same settings.
pub(super) fn differences(release: ApacheRelease, config: &Config) -> Vec<String> {
    if release >= ApacheRelease::V3_10 {
        return defaults_of_3_10(config);
    }
    let keys = config.written.effective().map(|(key, _)| key);
    let unread = keys.filter(|key| key.starts_with("ssl.") && SEPARATE_STORES.iter().any(|end| key.ends_with(end)));
    unread.map(|key| format!("Apache before 3.10 ignores {key}, and zkd uses that store")).collect()
}

/// Says that zkd lets more servers connect than current releases of Apache, and zkd 0.4.0, do with these settings.
pub(super) fn newcomer_warning(config: &Config) -> Option<String> {
    let settings = &config.tls.quorum_settings;
    let verifies_callers = config.tls.quorum && settings.verify_hosts && settings.verify_client_hosts != Some(false);
    (verifies_callers && settings.reverse_lookups.is_none()).then(|| {
        "any host with a certificate for its name from the members' CA can join without a vote, and read all data, while Apache \
         3.9.6 and later also need its IP address in the certificate; if that CA signs for other hosts, add \
         ssl.quorum.allowReverseDnsLookup=false"
            .to_owned()
    })
}

/// For a server whose release is unknown.
pub(super) const UNKNOWN_RELEASE_NOTE: &str = "if this is Apache 3.10, zkd has other defaults for the admin server, unused \
    containers and multiRead, and other names for Prometheus; see docs/compatibility.md";

fn defaults_of_3_10(config: &Config) -> Vec<String> {
    let mut differences = Vec::new();
    for ChangedDefault { key, value, difference } in CHANGED_DEFAULTS {
        if !config.written.effective().any(|(name, _)| name == key) {
            differences
                .push(format!("by default, Apache 3.10 {difference}; to keep Apache's behaviour, add {key}={value}"));
        }
    }
    if config.prometheus.enabled {
        let text = "zkd has the Prometheus metrics of Apache 3.9: counters do not end in _total, and summaries have other \
                    quantiles; check your dashboards and alerts";
        differences.push(text.to_owned());
    }
    differences
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_own_jar_names_the_release() {
        assert_eq!(ApacheRelease::of_jar("zookeeper-3.10.0.jar"), Some(ApacheRelease::V3_10));
        assert!(ApacheRelease::of_jar("zookeeper-3.9.6.jar").expect("a release") < ApacheRelease::V3_10);
        for other in ["zookeeper-jute-3.10.0.jar", "zookeeper.jar", "zookeeper-3.10.0.log"] {
            assert_eq!(ApacheRelease::of_jar(other), None, "{other}");
        }
    }

    #[test]
    fn the_wider_rule_for_newcomers_is_named_unless_the_file_has_chosen_one() {
        let stores = "ssl.quorum.keyStore.location=/k.pem\nssl.quorum.trustStore.location=/t.pem\n";
        let warns =
            |lines: &str| newcomer_warning(&Config::valid_part("zoo.cfg", &format!("{stores}{lines}"), &[])).is_some();
        assert!(warns("sslQuorum=true"));
        assert!(!warns("sslQuorum=true\nssl.quorum.allowReverseDnsLookup=false"));
        assert!(!warns(""));
    }

    #[test]
    fn a_default_of_3_10_is_named_unless_its_key_is_set() {
        let found = |release, lines: &str| differences(release, &Config::valid_part("zoo.cfg", lines, &[]));
        let older = ApacheRelease { major: 3, minor: 9 };
        let advice = found(ApacheRelease::V3_10, "");
        assert_eq!(advice.len(), 4);
        let lines: Vec<_> = advice.iter().filter_map(|text| text.rsplit(' ').next()).collect();
        assert_eq!(found(ApacheRelease::V3_10, &lines.join("\n")), [""; 0]);
        assert_eq!(found(older, ""), [""; 0]);
        assert_eq!(found(older, "ssl.quorum.server.trustStore.location=/ca.pem").len(), 1);
    }
}
