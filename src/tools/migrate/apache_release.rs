//! Finds Apache's release, and names what changes when zkd replaces it.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

use zkd_client::admin_api::overview::{Endpoint, four_letter_word};
use zkd_core::config::Config;
use zkd_core::database::tree::{SecretZnode, SettingsZnode, Tree};
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_core::wire::proto::Perms;

use super::apache_launch::{ApacheLaunch, Evidence};
use super::processes::{RunningProcess, is_same_file};
use super::report::MigrationReport;

/// Debian's jar has no version in its name, but a link to it has.
const DEBIAN_JAR: &str = "/usr/share/java/zookeeper.jar";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How many of the [`UnreadableZnodes`] are named.
const EXAMPLES_MAX: usize = 3;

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

/// The admin port has a check of its own.
const CHANGED_DEFAULTS: [ChangedDefault; 3] = [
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

/// A release of Apache ZooKeeper, such as 3.9.3.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ApacheRelease {
    major: u32,
    minor: u32,
    patch: u32,
}

impl ApacheRelease {
    /// Earlier releases have another protocol between servers, or allow all four-letter words by default.
    const OLDEST: Self = Self::v3(5, 3);
    /// The first with the admin commands `snapshot` and `restore`.
    pub(super) const V3_9: Self = Self::v3(9, 0);
    pub(super) const V3_10: Self = Self::v3(10, 0);

    const fn v3(minor: u32, patch: u32) -> Self {
        Self { major: 3, minor, patch }
    }

    /// By the name of the server's jar, or of a link to it.
    pub(super) fn of_files(apache: &ApacheLaunch) -> Option<Self> {
        let jar = match &apache.evidence {
            Evidence::Process(server) => server.process.command.path(server.jar()?),
            Evidence::DebianPackage => PathBuf::from(DEBIAN_JAR),
            Evidence::Unseen => return None,
        };
        let of_name = |file: &Path| Self::of_jar(file.file_name()?.to_str()?);
        of_name(&jar).or_else(|| {
            let neighbours = fs::read_dir(jar.parent()?).ok()?.flatten().map(|entry| entry.path());
            neighbours.filter(|file| is_same_file(file, &jar)).find_map(|link| of_name(&link))
        })
    }

    /// Pulsar puts the Maven group before the name, and Hadoop distributions their own version after Apache's.
    pub(super) fn of_jar(name: &str) -> Option<Self> {
        Self::parse(name.strip_suffix(".jar")?.rsplit_once("zookeeper-")?.1)
    }

    fn parse(version: &str) -> Option<Self> {
        let mut numbers = version.split(|c: char| !c.is_ascii_digit()).map(str::parse);
        Some(Self { major: numbers.next()?.ok()?, minor: numbers.next()?.ok()?, patch: numbers.next()?.ok()? })
    }

    /// Why zkd cannot replace this release.
    pub(super) fn refusal(self) -> Option<String> {
        (self < Self::OLDEST).then(|| format!("zkd cannot replace Apache {self}; upgrade to Apache 3.8 or 3.9 first"))
    }

    /// ZOOKEEPER-2590 came with 3.8.4 and 3.9.2.
    fn needs_read_for_exists(self) -> bool {
        self >= Self::v3(9, 2) || self.minor == 8 && self.patch >= 4
    }
}

impl fmt::Display for ApacheRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

/// What a server says in response to `srvr`, which every release allows.
#[derive(Debug, Default)]
pub(super) struct ServerAnswer {
    pub(super) release: Option<ApacheRelease>,
    pub(super) is_standalone: Option<bool>,
    pub(super) last_zxid: Option<Zxid>,
}

impl ServerAnswer {
    /// Asks only a plaintext port that this process has. Nothing is known without one, or while the server has no leader.
    pub(super) fn ask(process: &RunningProcess, config: &Config) -> Self {
        let Some(endpoint) = client_endpoint(config) else { return Self::default() };
        if !process.shares_network() || !process.listens_on(endpoint.port) {
            return Self::default();
        }
        let text = srvr(&endpoint);
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
        Self {
            release: field("Zookeeper version: ").and_then(ApacheRelease::parse),
            is_standalone: field("Mode: ").map(|mode| mode == "standalone"),
            last_zxid: field("Zxid: 0x").and_then(Zxid::from_digits),
        }
    }

    /// Whether the server at this configuration's plaintext port is Apache, whichever process it is.
    pub(super) fn is_apache_at_port(config: &Config) -> bool {
        let text = client_endpoint(config).as_ref().map(srvr).unwrap_or_default();
        text.lines().any(|line| line.starts_with("Zookeeper version: ") && !line.contains("-zkd"))
    }
}

fn client_endpoint(config: &Config) -> Option<Endpoint> {
    let own_entry = config.my_id.and_then(|id: Sid| config.members.servers.get(&id)?.client.as_ref());
    match (config.client_port, own_entry) {
        (Some(port), _) => Some(Endpoint::on_this_machine(config.client_host.as_deref(), port)),
        (None, Some(address)) => Some(Endpoint::on_this_machine(Some(&address.host), address.port)),
        (None, None) => None,
    }
}

/// Empty without a response.
fn srvr(endpoint: &Endpoint) -> String {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return String::new() };
    runtime.block_on(four_letter_word(endpoint, b"srvr", ANSWER_TIMEOUT)).unwrap_or_default()
}

/// The znodes that a client without a login may not read.
#[derive(Debug, Default)]
pub(super) struct UnreadableZnodes {
    count: usize,
    /// Those nearest to the root, because they are the parents of most paths.
    examples: Vec<String>,
}

impl UnreadableZnodes {
    pub(super) fn of(tree: &Tree) -> Self {
        let mut found = Self::default();
        for (path, znode) in tree.walk_paths() {
            // No application creates anything below zkd's own znodes.
            let is_own = [SettingsZnode::PARENT, SettingsZnode::PATH, SecretZnode::PARENT, SecretZnode::PATH]
                .contains(&path.as_str());
            if is_own || znode.world_perms().intersects(Perms::READ) {
                continue;
            }
            found.count += 1;
            found.examples.push(path);
            found.examples.sort_by_key(|path| path.matches('/').count());
            found.examples.truncate(EXAMPLES_MAX);
        }
        found
    }
}

/// Reports what changes when zkd replaces this release with the same settings.
pub(super) fn report(
    release: Option<ApacheRelease>,
    config: &Config,
    unreadable: &UnreadableZnodes,
    report: &mut MigrationReport,
) {
    match release {
        Some(release) => report.warnings.extend(differences(release, config)),
        None => report.warnings.push(UNKNOWN_RELEASE.to_owned()),
    }
    if unreadable.count > 0 && !config.skip_acl && !release.is_some_and(ApacheRelease::needs_read_for_exists) {
        let name = release.map_or_else(|| "before 3.8.4 and 3.9.2".to_owned(), |release| release.to_string());
        report.warnings.push(format!(
            "exists needs the permission READ in zkd, and none in Apache {name}. Libraries that create parents call it on \
             each ancestor, so check the ACLs of the znodes that not everybody may read: {}, such as {}",
            unreadable.count,
            unreadable.examples.join(", ")
        ));
    }
}

/// One sentence for each setting that means something else in zkd than in this release.
fn differences(release: ApacheRelease, config: &Config) -> Vec<String> {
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
        "any host with a certificate for its name from the members' CA can join without a vote, and read all data, \
         whereas Apache 3.9.6 and later also require its IP address in the certificate; if that CA signs for other \
         hosts, add ssl.quorum.allowReverseDnsLookup=false"
            .to_owned()
    })
}

const UNKNOWN_RELEASE: &str = "Apache's release is unknown; zkd cannot replace 3.4, and has other defaults than 3.10, which \
    docs/reference/compatibility.md lists";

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
        assert_eq!(ApacheRelease::of_jar("zookeeper-3.4.5-cdh5.16.2.jar"), Some(ApacheRelease::v3(4, 5)));
        assert_eq!(ApacheRelease::of_jar("org.apache.zookeeper-zookeeper-3.9.1.jar"), Some(ApacheRelease::v3(9, 1)));
        for other in ["zookeeper-jute-3.10.0.jar", "zookeeper.jar", "zookeeper-3.10.0.log"] {
            assert_eq!(ApacheRelease::of_jar(other), None, "{other}");
        }
    }

    #[test]
    fn closed_znodes_are_named_only_for_a_release_whose_exists_needs_no_permission() {
        let closed = UnreadableZnodes { count: 7, examples: vec!["/teams".to_owned()] };
        for (version, is_named) in
            [("3.7.2", true), ("3.8.3", true), ("3.8.4", false), ("3.9.1", true), ("3.9.2", false)]
        {
            let mut found = MigrationReport::default();
            report(ApacheRelease::parse(version), &Config::default(), &closed, &mut found);
            assert_eq!(found.warnings.concat().contains("7, such as /teams"), is_named, "{version}");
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
        let older = ApacheRelease::v3(9, 3);
        let advice = found(ApacheRelease::V3_10, "");
        assert_eq!(advice.len(), 3);
        let lines: Vec<_> = advice.iter().filter_map(|text| text.rsplit(' ').next()).collect();
        assert_eq!(found(ApacheRelease::V3_10, &lines.join("\n")), [""; 0]);
        assert_eq!(found(older, ""), [""; 0]);
        assert_eq!(found(older, "ssl.quorum.server.trustStore.location=/ca.pem").len(), 1);
    }
}
