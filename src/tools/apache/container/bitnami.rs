//! Converts the environment variables of Bitnami's image to a configuration. The tag follows its release 3.9.5 of June 2026.

use std::path::Path;

use zkd_core::config::key_of_variable;
use zkd_core::wire::ids::Sid;

use super::image::{Image, Tag};
use super::variables::{ContainerConfig, Variables};

/// Variables that no other image has.
const OWN: [&str; 18] = [
    "ALLOW_ANONYMOUS_LOGIN",
    "ZOO_AUTOPURGE_INTERVAL",
    "ZOO_AUTOPURGE_RETAIN_COUNT",
    "ZOO_CLIENT_PASSWORD",
    "ZOO_CLIENT_USER",
    "ZOO_FIPS_MODE",
    "ZOO_HEAP_SIZE",
    "ZOO_LISTEN_ALLIPS_ENABLED",
    "ZOO_MAX_CNXNS",
    "ZOO_MAX_SESSION_TIMEOUT",
    "ZOO_PEER_TYPE",
    "ZOO_PORT_NUMBER",
    "ZOO_PRE_ALLOC_SIZE",
    "ZOO_RECONFIG_ENABLED",
    "ZOO_SERVER_ID",
    "ZOO_SERVER_PASSWORDS",
    "ZOO_SERVER_USERS",
    "ZOO_SNAPCOUNT",
];
/// Prefixes of more variables that no other image has.
const OWN_PREFIXES: [&str; 5] =
    ["ZOO_ADMIN_SERVER_", "ZOO_ENABLE_", "ZOO_PROMETHEUS_METRICS_PORT_", "ZOO_QUORUM_", "ZOO_TLS_"];
/// Variables that other images have as well, or that are for the scripts of the image.
const SHARED: [&str; 12] = [
    "ZOO_4LW_COMMANDS_WHITELIST",
    "ZOO_DATA_LOG_DIR",
    "ZOO_HC_TIMEOUT",
    "ZOO_INIT_LIMIT",
    "ZOO_LOG_DIR",
    "ZOO_LOG_LEVEL",
    "ZOO_MAX_CLIENT_CNXNS",
    "ZOO_SERVERS",
    "ZOO_SYNC_LIMIT",
    "ZOO_TICK_TIME",
    "ZOO_DAEMON_USER",
    "ZOO_DAEMON_GROUP",
];
/// The rest of a variable with this prefix is a key of zoo.cfg, with underscores in place of dots.
const KEY_PREFIX: &str = "ZOO_CFG_";
/// The value of `ZOO_PORT_NUMBER` for a server without a plaintext client port. Bitnami's image has no such value.
const NO_PORT: &str = "none";
/// The stores that Bitnami's chart makes from a Kubernetes TLS secret, each with the file that it is made from.
const CONVERTED_STORES: [(&str, &str); 2] =
    [("zookeeper.keystore.jks", "tls.crt"), ("zookeeper.truststore.jks", "ca.crt")];

pub(super) fn is_own(name: &str) -> bool {
    let name = name.strip_suffix("_FILE").unwrap_or(name);
    OWN.contains(&name) || OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether only the default tag reads a variable beside those of this image.
pub(super) fn is_extension(name: &str) -> bool {
    ["ZOO_CFG_EXTRA", "ZOO_MIN_SERVER_ID"].contains(&name)
}

/// Whether the image reads a variable. The prefixes are not enough here: an unknown variable might be meant to protect the server.
pub(super) fn reads(name: &str) -> bool {
    const TLS: [&str; 8] = [
        "CLIENT_AUTH",
        "ENABLE",
        "KEYSTORE_FILE",
        "KEYSTORE_PASSWORD",
        "KEYSTORE_TYPE",
        "TRUSTSTORE_FILE",
        "TRUSTSTORE_PASSWORD",
        "TRUSTSTORE_TYPE",
    ];
    const REST: [&str; 13] = [
        "ZOO_ADMIN_SERVER_ADDRESS",
        "ZOO_ADMIN_SERVER_PORT_NUMBER",
        "ZOO_ENABLE_ADMIN_SERVER",
        "ZOO_ENABLE_AUTH",
        "ZOO_ENABLE_PROMETHEUS_METRICS",
        "ZOO_ENABLE_QUORUM_AUTH",
        "ZOO_PROMETHEUS_METRICS_PORT_NUMBER",
        "ZOO_QUORUM_LEARNER_PASSWORD",
        "ZOO_QUORUM_LEARNER_USER",
        "ZOO_QUORUM_SERVER_PASSWORDS",
        "ZOO_QUORUM_SERVER_USERS",
        "ZOO_TLS_CLIENT_AUTH",
        "ZOO_TLS_PORT_NUMBER",
    ];
    let of_tls = ["ZOO_TLS_CLIENT_", "ZOO_TLS_QUORUM_"].iter().find_map(|prefix| name.strip_prefix(prefix));
    OWN.contains(&name)
        || SHARED.contains(&name)
        || REST.contains(&name)
        || of_tls.is_some_and(|name| TLS.contains(&name))
        || name.starts_with(KEY_PREFIX) && !is_extension(name)
}

/// Whether `ZOO_SERVERS` is in the form of this image, without numbers: `zk1:2888:3888,zk2:2888:3888`.
pub(super) fn has_own_servers(variables: &Variables) -> bool {
    variables.get("ZOO_SERVERS").is_some_and(|servers| !servers.contains('='))
}

pub(super) fn container_config(variables: &Variables, tag: Tag) -> Result<ContainerConfig, String> {
    let asks = variables.is_yes("ZOO_ENABLE_AUTH");
    // Bitnami's last images no longer ask for this consent. The default tag always has.
    let needs_consent = tag == Tag::Default || variables.get("ALLOW_ANONYMOUS_LOGIN").is_some();
    if !asks && needs_consent && !variables.is_yes("ALLOW_ANONYMOUS_LOGIN") {
        let text =
            "no authentication is configured; set ZOO_ENABLE_AUTH=yes with ZOO_SERVER_USERS and ZOO_SERVER_PASSWORDS";
        return Err(format!("{text}, or ALLOW_ANONYMOUS_LOGIN=yes to allow unauthenticated clients"));
    }
    let get = |name: &str, default: &str| variables.get(name).unwrap_or(default).to_owned();
    let yes = |name: &str| variables.is_yes(name).to_string();
    let mut warnings = Vec::new();
    let mut port = Some(get("ZOO_PORT_NUMBER", "2181")).filter(|port| port != NO_PORT);
    if has_only_tls(variables, tag)?
        && let Some(closed) = port.take()
    {
        warnings.push(format!("with TLS, the plaintext port is closed; to open it, set ZOO_CFG_clientPort={closed}"));
    }
    let mut lines = Lines(Vec::new());
    for (key, name, default) in PLAIN {
        lines.set(key, get(name, default));
    }
    // Bitnami's default is Apache's. Written into zoo.cfg, it would make a large tree write snapshots all the time.
    if let Some(count) = variables.get("ZOO_SNAPCOUNT") {
        lines.set("snapCount", count.to_owned());
    }
    lines.extend(port.iter().map(|port| format!("clientPort={port}")));
    lines.set("reconfigEnabled", yes("ZOO_RECONFIG_ENABLED"));
    lines.set("quorumListenOnAllIPs", yes("ZOO_LISTEN_ALLIPS_ENABLED"));
    lines.admin_server(variables, tag);
    lines.set("electionPortBindRetry", "0".to_owned());
    lines.extend(servers(variables, port.as_deref())?);
    if let Some(role) = variables.get("ZOO_PEER_TYPE") {
        lines.set("peerType", role.to_owned());
    }
    if let Some(mode) = variables.get("ZOO_FIPS_MODE") {
        lines.set("fips-mode", (!["no", "false", "0"].contains(&&*mode.to_ascii_lowercase())).to_string());
    }
    if variables.is_yes("ZOO_ENABLE_PROMETHEUS_METRICS") {
        let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        lines.set("metricsProvider.className", class.to_owned());
        lines.set("metricsProvider.httpPort", get("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "7000"));
    }
    if variables.is_yes("ZOO_TLS_CLIENT_ENABLE") {
        lines.set("secureClientPort", get("ZOO_TLS_PORT_NUMBER", "3181"));
        lines.tls(variables, "CLIENT", "ssl.")?;
    }
    if variables.is_yes("ZOO_TLS_QUORUM_ENABLE") {
        lines.set("sslQuorum", "true".to_owned());
        lines.tls(variables, "QUORUM", "ssl.quorum.")?;
    }
    let mut logins = String::new();
    if asks {
        lines.set("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider".to_owned());
        lines.set("sessionRequireClientSASLAuth", "true".to_owned());
        logins += &section("Server", &users(variables, "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS")?);
        if let Some(user) = variables.get("ZOO_CLIENT_USER") {
            let own =
                [("username".to_owned(), user.to_owned()), ("password".to_owned(), get("ZOO_CLIENT_PASSWORD", ""))];
            logins += &section("Client", &own);
        }
    }
    if variables.is_yes("ZOO_ENABLE_QUORUM_AUTH") {
        for key in ["enableSasl", "learnerRequireSasl", "serverRequireSasl"] {
            lines.set(&format!("quorum.auth.{key}"), "true".to_owned());
        }
        let own = [("username", "ZOO_QUORUM_LEARNER_USER"), ("password", "ZOO_QUORUM_LEARNER_PASSWORD")];
        let own = own.map(|(option, name)| match variables.get(name) {
            Some(value) => Ok((option.to_owned(), value.to_owned())),
            None => Err(format!("ZOO_ENABLE_QUORUM_AUTH needs {name}")),
        });
        let own = own.into_iter().collect::<Result<Vec<_>, _>>()?;
        logins += &section("QuorumLearner", &own);
        let others = users(variables, "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS")?;
        logins += &section("QuorumServer", &others);
    }
    for (name, value) in &variables.all {
        if let Some(key) = name.strip_prefix(KEY_PREFIX).filter(|key| *key != "EXTRA") {
            lines.set(&key_of(key), value.clone());
        }
    }
    lines.extend(get("ZOO_CFG_EXTRA", "").split_whitespace().map(str::to_owned));
    let my_id = variables.get("ZOO_SERVER_ID").map(str::to_owned);
    let logins = (!logins.is_empty()).then_some(logins);
    let first_id = variables.get("ZOO_MIN_SERVER_ID").map(|text| {
        Sid::parse(text)
            .map(|sid| sid.0)
            .ok_or_else(|| format!("ZOO_MIN_SERVER_ID: expected {}, found {text}", Sid::VALID))
    });
    let client_lines = if port.is_none() { client_lines(&lines.0)? } else { Vec::new() };
    Ok(ContainerConfig { lines: lines.0, my_id, first_id: first_id.transpose()?, client_lines, logins, warnings })
}

/// The SASL users to whom the image gives the root of a new database.
pub(super) fn owners_of_root(variables: &Variables) -> Vec<&str> {
    if !variables.is_yes("ZOO_ENABLE_AUTH") {
        return Vec::new();
    }
    items(variables.get("ZOO_SERVER_USERS").unwrap_or_default()).collect()
}

/// Whether the image would have no plaintext port. The members of an ensemble have one in their entries.
fn has_only_tls(variables: &Variables, tag: Tag) -> Result<bool, String> {
    Ok(tag == Tag::Of(Image::Bitnami)
        && variables.is_yes("ZOO_TLS_CLIENT_ENABLE")
        && variables.get("ZOO_CFG_clientPort").is_none()
        && servers(variables, None)?.is_empty())
}

/// The key of zoo.cfg for the rest of a variable's name. Some keys have underscores of their own.
fn key_of(name: &str) -> String {
    let bare = name.strip_prefix("zookeeper_").unwrap_or(name);
    key_of_variable(bare).filter(|key| key.contains('_') && key == bare).unwrap_or_else(|| name.replace('_', "."))
}

/// The settings of a client in the same container. It uses the server's stores, whose certificate need not be for localhost.
fn client_lines(server: &[String]) -> Result<Vec<String>, String> {
    let Some(port) = server.iter().rev().find_map(|line| line.strip_prefix("secureClientPort=")) else {
        return Err(format!("ZOO_PORT_NUMBER={NO_PORT} needs ZOO_TLS_CLIENT_ENABLE=yes, or clients could not connect"));
    };
    let stores = server.iter().filter(|line| line.starts_with("ssl.keyStore.") || line.starts_with("ssl.trustStore."));
    let settings = stores.map(String::as_str).chain(["client.secure=true", "ssl.hostnameVerification=false"]);
    Ok(settings.map(|line| format!("zookeeper.{line}")).chain([format!("zkd.server=localhost:{port}")]).collect())
}

/// The file of a store. A secret may have PEM files in place of Java's stores, and zkd needs no conversion of those.
fn store_file(named: &str) -> String {
    let path = Path::new(named);
    let source = CONVERTED_STORES.iter().find(|(store, _)| path.ends_with(store) && !path.exists());
    let source = source.map(|(_, source)| path.with_file_name(source)).filter(|source| source.exists());
    source.map_or_else(|| named.to_owned(), |source| source.display().to_string())
}

/// Keys of zoo.cfg, each with the variable that has its value, and the default.
const PLAIN: [(&str, &str, &str); 11] = [
    ("tickTime", "ZOO_TICK_TIME", "2000"),
    ("initLimit", "ZOO_INIT_LIMIT", "10"),
    ("syncLimit", "ZOO_SYNC_LIMIT", "5"),
    ("preAllocSize", "ZOO_PRE_ALLOC_SIZE", "65536"),
    ("maxCnxns", "ZOO_MAX_CNXNS", "0"),
    ("maxClientCnxns", "ZOO_MAX_CLIENT_CNXNS", "60"),
    ("autopurge.purgeInterval", "ZOO_AUTOPURGE_INTERVAL", "0"),
    ("autopurge.snapRetainCount", "ZOO_AUTOPURGE_RETAIN_COUNT", "3"),
    ("4lw.commands.whitelist", "ZOO_4LW_COMMANDS_WHITELIST", "srvr, mntr"),
    ("maxSessionTimeout", "ZOO_MAX_SESSION_TIMEOUT", "40000"),
    ("admin.serverPort", "ZOO_ADMIN_SERVER_PORT_NUMBER", "8080"),
];

struct Lines(Vec<String>);

impl Lines {
    fn set(&mut self, key: &str, value: String) {
        self.0.push(format!("{key}={value}"));
    }

    fn extend(&mut self, lines: impl IntoIterator<Item = String>) {
        self.0.extend(lines);
    }

    /// Probes of older images need an admin server, and the newest keep other hosts away from it.
    fn admin_server(&mut self, variables: &Variables, tag: Tag) {
        let is_model = tag == Tag::Of(Image::Bitnami);
        let is_default = is_model && variables.get("ZOO_ENABLE_ADMIN_SERVER").is_none();
        self.set("admin.enableServer", (is_default || variables.is_yes("ZOO_ENABLE_ADMIN_SERVER")).to_string());
        if let Some(address) = variables.get("ZOO_ADMIN_SERVER_ADDRESS").or_else(|| is_model.then_some("127.0.0.1")) {
            self.set("admin.serverAddress", address.to_owned());
        }
    }

    /// Adds the TLS settings for clients or for the quorum. `side` is a part of the variables' names, `prefix` of the keys.
    fn tls(&mut self, variables: &Variables, side: &str, prefix: &str) -> Result<(), String> {
        let get = |name: &str| variables.get(&format!("ZOO_TLS_{side}_{name}"));
        self.set(
            &format!("{prefix}clientAuth"),
            get("AUTH").or_else(|| get("CLIENT_AUTH")).unwrap_or("need").to_owned(),
        );
        for (store, key) in [("KEYSTORE", "keyStore"), ("TRUSTSTORE", "trustStore")] {
            let file = get(&format!("{store}_FILE"));
            let missing = || format!("ZOO_TLS_{side}_ENABLE needs ZOO_TLS_{side}_{store}_FILE");
            self.set(&format!("{prefix}{key}.location"), store_file(file.ok_or_else(missing)?));
            for (name, what) in [("PASSWORD", "password"), ("TYPE", "type")] {
                if let Some(value) = get(&format!("{store}_{name}")) {
                    self.set(&format!("{prefix}{key}.{what}"), value.replace('\\', "\\\\"));
                }
            }
        }
        Ok(())
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([';', ',', ' ', '\n']).filter(|item| !item.is_empty())
}

/// The `server.N` entries; a single server needs none. An item may end in `::ID`.
fn servers(variables: &Variables, port: Option<&str>) -> Result<Vec<String>, String> {
    let list = variables.get("ZOO_SERVERS").unwrap_or_default();
    if list.contains('=') {
        // The client port of an entry would open the plaintext port.
        let entry =
            |entry: &str| entry.split_once(';').filter(|_| port.is_none()).map_or(entry, |(own, _)| own).to_owned();
        return Ok(list.split_whitespace().map(entry).collect());
    }
    let port = port.map(|port| format!(";{port}")).unwrap_or_default();
    let servers: Vec<_> = items(list).collect();
    let line = |(number, server): (usize, &&str)| match server.split_once("::") {
        None => Ok(format!("server.{number}={server}{port}")),
        Some((place, id)) if id.parse::<i64>().is_ok() => Ok(format!("server.{id}={place}{port}")),
        Some(_) => Err(format!("ZOO_SERVERS: expected HOST:PORT:PORT or HOST:PORT:PORT::ID, found {server}")),
    };
    if servers.len() > 1 { (1..).zip(&servers).map(line).collect() } else { Ok(Vec::new()) }
}

/// Users and their passwords from two lists. There must be at least one user.
fn users(variables: &Variables, users: &str, passwords: &str) -> Result<Vec<(String, String)>, String> {
    let list = |name: &str| items(variables.get(name).unwrap_or_default()).map(str::to_owned).collect::<Vec<_>>();
    let (names, secrets) = (list(users), list(passwords));
    if names.is_empty() || names.len() != secrets.len() {
        let (names, secrets) = (names.len(), secrets.len());
        return Err(format!(
            "{users} has {names} names, but {passwords} has {secrets} passwords; expected one password for each name"
        ));
    }
    let option = |user: String| if users.ends_with("USERS") { format!("user_{user}") } else { user };
    Ok(names.into_iter().map(option).zip(secrets).collect())
}

/// A section of the JAAS file.
fn section(name: &str, options: &[(String, String)]) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let options: Vec<_> = options.iter().map(|(key, value)| format!("    {}={}", quoted(key), quoted(value))).collect();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    format!("{name} {{\n    {module} required\n{};\n}};\n", options.join("\n"))
}

#[cfg(test)]
mod tests {
    use zkd_core::config::{AcceptedLogins, ClientConfig, Config, OwnLogin};

    use super::*;
    use crate::apache::container::environment::container_config;
    use crate::apache::script::setting;

    const OPEN: (&str, &str) = ("ALLOW_ANONYMOUS_LOGIN", "yes");

    /// The configuration as the server reads it.
    fn config(all: &[(&str, &str)]) -> Config {
        let settings = container_config(all).expect("understood");
        assert_eq!(settings.warnings, Vec::<String>::new());
        let login = if settings.logins.is_some() { "java.security.auth.login.config=jaas\n" } else { "" };
        let text = format!("dataDir=/d\n{login}{}", settings.lines.join("\n"));
        let mut config = Config::parse("zoo.cfg", &text, &[]).expect("readable");
        if let Some(logins) = settings.logins {
            config.merge_jaas("jaas", &logins).expect("readable");
        }
        config
    }

    #[test]
    fn the_variables_must_configure_users_or_allow_everybody() {
        assert!(
            container_config(&[("ZOO_SERVER_ID", "2")]).expect_err("refused").contains("ALLOW_ANONYMOUS_LOGIN=yes")
        );
        let tag = ("ZKD_IMAGE", "bitnami");
        assert_eq!(config(&[tag]).enforced_schemes(), [""; 0]);
        assert!(container_config(&[tag, ("ALLOW_ANONYMOUS_LOGIN", "no")]).is_err());
        let open = config(&[OPEN]);
        assert_eq!((open.client_port, open.enforced_schemes()), (Some(2181), vec![]));
        let user =
            [("ZOO_ENABLE_AUTH", "yes"), ("ZOO_SERVER_USERS", "app,b"), ("ZOO_SERVER_PASSWORDS", "s3\\c\"ret;x")];
        let asks = config(&user);
        assert_eq!(asks.enforced_schemes(), ["sasl"]);
        assert_eq!(asks.sasl.logins.as_ref().and_then(AcceptedLogins::users).expect("users")["app"].0, "s3\\c\"ret");
        for wrong in [&user[..1], &user[..2], &[user[0], user[1], ("ZOO_SERVER_PASSWORDS", "one")]] {
            assert!(container_config(wrong).expect_err("refused").contains("one password for each name"));
        }
    }

    #[test]
    fn servers_are_numbered_by_their_place_or_explicitly() {
        let ids = |servers: &str| {
            let config = config(&[OPEN, ("ZOO_SERVERS", servers), ("ZOO_SERVER_ID", "2")]);
            config.members.servers.keys().map(|sid| sid.0).collect::<Vec<_>>()
        };
        assert_eq!(ids("a:2888:3888,b:2888:3888 c:2888:3888:observer"), [1, 2, 3]);
        assert_eq!(ids("a:2888:3888::5;b:2888:3888:participant::2"), [2, 5]);
        assert_eq!(ids("0.0.0.0:2888:3888"), Vec::<i64>::new());
        assert!(
            container_config(&[OPEN, ("ZOO_SERVERS", "a:1:2::x,b:1:2::2")])
                .expect_err("refused")
                .contains("found a:1:2::x")
        );
    }

    #[test]
    fn underscores_become_dots_unless_the_key_has_them() {
        for (name, key) in [
            ("admin_serverPort", "admin.serverPort"),
            ("request_throttle_max_requests", "request_throttle_max_requests"),
            ("zookeeper_connection_throttle_tokens", "connection_throttle_tokens"),
        ] {
            let lines = container_config(&[OPEN, (&format!("ZOO_CFG_{name}"), "7")]).expect("understood").lines;
            assert_eq!(lines.last(), Some(&format!("{key}=7")));
        }
    }

    #[test]
    fn the_plaintext_port_can_be_closed() {
        let closed = [
            OPEN,
            ("ZOO_PORT_NUMBER", "none"),
            ("ZOO_TLS_CLIENT_ENABLE", "yes"),
            ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "/k"),
            ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", "/t"),
        ];
        for servers in ["a:1:2,b:1:2", "server.1=a:1:2;2181 server.2=b:1:2;b:2181"] {
            let mut config = config(&[&closed[..], &[("ZOO_SERVERS", servers)]].concat());
            config.set_my_id("zoo.cfg", Some(1)).expect("a member");
            assert_eq!((config.client_port, config.tls.client_port), (None, Some(3181)), "{servers}");
        }
        let lines = container_config(&closed).expect("understood").client_lines.join("\n");
        let client = ClientConfig::parse("", Vec::new(), Some(("client.cfg", &lines))).expect("readable");
        assert_eq!((client.secure, client.servers.as_deref()), (true, Some("localhost:3181")));
        assert!(container_config(&closed[..2]).expect_err("refused").contains("needs ZOO_TLS_CLIENT_ENABLE"));
    }

    #[test]
    fn the_tag_keeps_closed_what_its_model_does() {
        let tls = [
            ("ZKD_IMAGE", "bitnami"),
            ("ZOO_TLS_CLIENT_ENABLE", "yes"),
            ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "/k"),
            ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", "/t"),
        ];
        let value = |more: &[(&str, &str)], key: &str| {
            let settings = container_config(&[&tls[..], more].concat()).expect("understood");
            setting(&settings.lines.join("\n"), key).unwrap_or_default()
        };
        assert_eq!(value(&[], "clientPort"), "");
        assert_eq!(value(&[("ZOO_CFG_clientPort", "2181")], "clientPort"), "2181");
        assert_eq!(value(&[("ZOO_SERVERS", "a:1:2,b:1:2")], "clientPort"), "2181");
        assert_eq!(value(&[("ZKD_IMAGE", "default"), OPEN], "clientPort"), "2181");
        assert_eq!([value(&[], "admin.enableServer"), value(&[], "admin.serverAddress")], ["true", "127.0.0.1"]);
        assert_eq!(value(&[("ZOO_ADMIN_SERVER_ADDRESS", "0.0.0.0")], "admin.serverAddress"), "0.0.0.0");
        assert_eq!(value(&[("ZOO_ENABLE_ADMIN_SERVER", "no")], "admin.enableServer"), "false");
    }

    #[test]
    fn pem_files_stand_in_for_the_stores_of_the_chart() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).display().to_string();
        for name in ["tls.crt", "ca.crt", "zookeeper.truststore.jks"] {
            std::fs::write(path(name), "").expect("written");
        }
        assert_eq!(store_file(&path("zookeeper.keystore.jks")), path("tls.crt"));
        for name in ["zookeeper.truststore.jks", "other.jks"] {
            assert_eq!(store_file(&path(name)), path(name));
        }
    }

    #[test]
    fn tls_and_authentication_between_servers_are_configured() {
        let set = [
            OPEN,
            ("ZOO_SERVERS", "a:2888:3888,b:2888:3888,c:2888:3888"),
            ("ZOO_TLS_CLIENT_ENABLE", "true"),
            ("ZOO_TLS_CLIENT_AUTH", "none"),
            ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "/k.jks"),
            ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD", "a\\b"),
            ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", "/t.jks"),
            ("ZOO_TLS_QUORUM_ENABLE", "1"),
            ("ZOO_TLS_QUORUM_KEYSTORE_FILE", "/k.jks"),
            ("ZOO_TLS_QUORUM_TRUSTSTORE_FILE", "/t.jks"),
            ("ZOO_ENABLE_QUORUM_AUTH", "yes"),
            ("ZOO_QUORUM_LEARNER_USER", "me"),
            ("ZOO_QUORUM_LEARNER_PASSWORD", "one, not two"),
            ("ZOO_QUORUM_SERVER_USERS", "me"),
            ("ZOO_QUORUM_SERVER_PASSWORDS", "x"),
            ("ZOO_CFG_admin_idleTimeout", "7"),
        ];
        let config = config(&set);
        assert_eq!((config.tls.client_port, config.tls.quorum, config.admin.idle_ms), (Some(3181), true, 7));
        assert_eq!(config.tls.client.key_store.password.0, "a\\b");
        let Some(OwnLogin::Password(own)) = config.sasl.quorum.own else { panic!("there is no password") };
        assert_eq!((&*own.user, &*own.password.0), ("me", "one, not two"));
        let accepted = config.sasl.quorum.accepted.as_ref().and_then(AcceptedLogins::users);
        assert!(config.sasl.quorum.server_required && accepted.is_some_and(|users| users.contains_key("me")));
        assert!(container_config(&set[..4]).expect_err("refused").contains("needs ZOO_TLS_CLIENT_KEYSTORE_FILE"));
        assert!(
            container_config(&[OPEN, ("ZOO_TLS_CLIENT_PINNED", "x")])
                .expect_err("refused")
                .starts_with("ZOO_TLS_CLIENT_PINNED")
        );
    }
}
