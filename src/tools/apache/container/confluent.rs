//! Converts the environment variables of Confluent's image to a configuration. Each is `ZOOKEEPER_` followed by a key of
//! zoo.cfg, in uppercase and with underscores.

use std::fs;
use std::io::ErrorKind;

use zkd_core::config::key_of_variable;

use super::logins;
use super::variables::{ContainerConfig, Variables, is_link};

const PREFIX: &str = "ZOOKEEPER_";

/// The image makes its configuration file from this template. zkd's images have none, so if it exists, a user has mounted it.
pub(super) const TEMPLATE: &str = "/etc/confluent/docker/zookeeper.properties.template";

/// The variables with options for the JVM, in the order in which Kafka's start script passes them.
pub(super) const FLAGS: [&str; 7] = [
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];

/// The variables for keys of zoo.cfg that the image reads.
const KEYS: [&str; 38] = [
    "ADMIN_COMMAND_URL",
    "ADMIN_ENABLE_SERVER",
    "ADMIN_IDLE_TIMEOUT",
    "ADMIN_SERVER_ADDRESS",
    "ADMIN_SERVER_PORT",
    "AUTH_PROVIDER_SASL",
    "AUTH_PROVIDER_X509",
    "AUTOPURGE_PURGE_INTERVAL",
    "AUTOPURGE_SNAP_RETAIN_COUNT",
    "CLIENT_CNXN_SOCKET",
    "CLIENT_PORT",
    "CLIENT_PORT_ADDRESS",
    "CLIENT_PORT_UNIFICATION",
    "CNX_TIMEOUT",
    "ELECTION_ALG",
    "FORCE_SYNC",
    "FSYNC_WARNING_THRESHOLDMS",
    "GLOBAL_OUTSTANDING_LIMIT",
    "INIT_LIMIT",
    "JUTE_MAX_BUFFER",
    "LEADER_SERVES",
    "MAX_CLIENT_CNXNS",
    "MAX_SESSION_TIMEOUT",
    "MIN_SESSION_TIMEOUT",
    "PRE_ALLOC_SIZE",
    "QUORUM_LISTEN_ON_ALL_IPS",
    "SECURE_CLIENT_PORT",
    "SERVER_CNXN_FACTORY",
    "SERVER_CNXN_SOCKET",
    "SKIP_ACL",
    "SNAP_COUNT",
    "SSL_AUTH_PROVIDER",
    "SSL_QUORUM",
    "SYNC_ENABLED",
    "SYNC_LIMIT",
    "TICK_TIME",
    "TRACE_FILE",
    "X509_AUTHENTICATION_PROVIDER_SUPER_USER",
];
/// More of them, after `SSL_` and after `SSL_QUORUM_`.
const TLS_KEYS: [&str; 14] = [
    "CIPHER_SUITES",
    "CLIENT_AUTH",
    "CONTEXT_SUPPLIER_CLASS",
    "CRL",
    "ENABLED_PROTOCOLS",
    "HANDSHAKE_DETECTION_TIMEOUT_MILLIS",
    "HOSTNAME_VERIFICATION",
    "KEYSTORE_LOCATION",
    "KEYSTORE_PASSWORD",
    "KEYSTORE_TYPE",
    "OCPS",
    "TRUSTSTORE_LOCATION",
    "TRUSTSTORE_PASSWORD",
    "TRUSTSTORE_TYPE",
];
/// Variables for keys that are not written as they are, because the entry point chooses the directories.
const DIRECTORIES: [&str; 2] = ["DATA_DIR", "DATA_LOG_DIR"];
/// Variables that do not map to a key of zoo.cfg: they describe the members, or are meant for other programs.
const OTHERS: [&str; 7] =
    ["GROUPS", "LOG4J_LOGGERS", "LOG4J_ROOT_LOGLEVEL", "SERVERS", "SERVER_ID", "TOOLS_LOG4J_LOGLEVEL", "WEIGHTS"];

/// Whether these variables configure a server.
pub(super) fn are_set(variables: &Variables) -> bool {
    ["CLIENT_PORT", "SECURE_CLIENT_PORT", "SERVERS", "SERVER_ID"].iter().any(|name| get(variables, name).is_some())
}

/// Whether the image reads this variable.
pub(super) fn reads(name: &str) -> bool {
    let Some(name) = name.strip_prefix(PREFIX) else { return FLAGS.contains(&name) };
    let of_tls = name.strip_prefix("SSL_QUORUM_").or_else(|| name.strip_prefix("SSL_"));
    KEYS.contains(&name) || OTHERS.contains(&name) || of_tls.is_some_and(|name| TLS_KEYS.contains(&name))
}

/// The default tag reads such a variable for every key of zoo.cfg.
pub(super) fn is_extension(name: &str) -> bool {
    name.strip_prefix(PREFIX).and_then(key).is_some()
}

fn get<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    let name = format!("{PREFIX}{name}");
    variables.get(&name).filter(|value| !is_link(&name, value))
}

fn key(name: &str) -> Option<String> {
    match name {
        // The image misspells OCSP.
        "SSL_OCPS" => Some("ssl.ocsp".to_owned()),
        "SSL_QUORUM_OCPS" => Some("ssl.quorum.ocsp".to_owned()),
        _ => key_of_variable(name),
    }
}

pub(super) fn container_config(variables: &Variables) -> Result<ContainerConfig, String> {
    if get(variables, "CLIENT_PORT").or_else(|| get(variables, "SECURE_CLIENT_PORT")).is_none() {
        return Err(
            "no port for clients is configured; set ZOOKEEPER_CLIENT_PORT or ZOOKEEPER_SECURE_CLIENT_PORT".to_owned()
        );
    }
    let my_id = get(variables, "SERVER_ID").map(str::to_owned);
    let servers = get(variables, "SERVERS");
    if servers.is_some() && my_id.is_none() {
        return Err("ZOOKEEPER_SERVERS needs ZOOKEEPER_SERVER_ID, this server's id in that list".to_owned());
    }
    let set = variables.all.iter().filter(|(_, value)| !value.is_empty() && !is_link("", value));
    let set = set.filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?, value)));
    let mut lines: Vec<_> = set
        .filter(|(name, _)| !OTHERS.contains(name) && !DIRECTORIES.contains(name))
        .filter_map(|(name, value)| Some(format!("{}={value}", key(name)?)))
        .collect();
    for (name, key, default) in [("INIT_LIMIT", "initLimit", "10"), ("SYNC_LIMIT", "syncLimit", "5")] {
        if servers.is_some() && get(variables, name).is_none() {
            lines.push(format!("{key}={default}"));
        }
    }
    for (kind, list) in
        [("server", servers), ("group", get(variables, "GROUPS")), ("weight", get(variables, "WEIGHTS"))]
    {
        let items = list.unwrap_or_default().split(';').map(str::trim).filter(|item| !item.is_empty());
        lines.extend((1..).zip(items).map(|(number, item)| numbered(kind, number, item)));
    }
    match fs::read(TEMPLATE) {
        Ok(template) => lines = lines_of_template(&zkd_core::config::decode(&template), &lines)?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(format!("read {TEMPLATE}: {error}")),
    }
    Ok(ContainerConfig { lines, my_id, ..ContainerConfig::default() })
}

/// A template replaces the lines of the variables. zkd does not evaluate Jinja, so it must be plain text.
fn lines_of_template(template: &str, replaced: &[String]) -> Result<Vec<String>, String> {
    if ["{{", "{%", "{#"].iter().any(|start| template.contains(start)) {
        return Err(format!(
            "{TEMPLATE} uses Jinja, which zkd does not evaluate, so the server is not started; copy \
             /etc/kafka/zookeeper.properties out of a container of Confluent's image, and mount that file instead"
        ));
    }
    if let Some(key) = logins::dropped_demand(&replaced.join("\n"), template) {
        return Err(format!(
            "the environment variables ask for {key}, but {TEMPLATE} replaces them and does not set it, so the server is not \
             started; add the setting to that file"
        ));
    }
    Ok(template.lines().map(str::to_owned).collect())
}

/// The line for an item of a list. Its id is its position, unless one precedes a bar: `5|host:2888:3888`.
fn numbered(kind: &str, number: usize, item: &str) -> String {
    match item.split_once('|') {
        Some((own, item)) if !own.is_empty() && own.bytes().all(|byte| byte.is_ascii_digit()) => {
            format!("{kind}.{own}={item}")
        }
        _ => format!("{kind}.{number}={item}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apache::container::environment::container_config;

    fn lines(all: &[(&str, &str)]) -> Vec<String> {
        container_config(all).expect("understood").lines
    }

    #[test]
    fn keys_are_found_by_their_letters_in_capitals() {
        let all = [
            ("ZOOKEEPER_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
            ("ZOOKEEPER_ADMIN_ENABLE_SERVER", "admin.enableServer"),
            ("ZOOKEEPER_AUTH_PROVIDER_SASL", "authProvider.sasl"),
            ("ZOOKEEPER_AUTH_PROVIDER_X509", "authProvider.x509"),
            ("ZOOKEEPER_AUTOPURGE_SNAP_RETAIN_COUNT", "autopurge.snapRetainCount"),
            ("ZOOKEEPER_CLIENT_CNXN_SOCKET", "clientCnxnSocket"),
            ("ZOOKEEPER_CLIENT_PORT", "clientPort"),
            ("ZOOKEEPER_CLIENT_PORT_UNIFICATION", "client.portUnification"),
            ("ZOOKEEPER_FSYNC_WARNING_THRESHOLDMS", "fsync.warningthresholdms"),
            ("ZOOKEEPER_JUTE_MAX_BUFFER", "jute.maxbuffer"),
            ("ZOOKEEPER_LEADER_SERVES", "leaderServes"),
            ("ZOOKEEPER_QUORUM_LISTEN_ON_ALL_IPS", "quorumListenOnAllIPs"),
            ("ZOOKEEPER_SERVER_CNXN_FACTORY", "serverCnxnFactory"),
            ("ZOOKEEPER_SERVER_CNXN_SOCKET", "serverCnxnSocket"),
            ("ZOOKEEPER_SSL_CIPHER_SUITES", "ssl.ciphersuites"),
            ("ZOOKEEPER_SSL_CONTEXT_SUPPLIER_CLASS", "ssl.context.supplier.class"),
            ("ZOOKEEPER_SSL_KEYSTORE_LOCATION", "ssl.keyStore.location"),
            ("ZOOKEEPER_SSL_OCPS", "ssl.ocsp"),
            ("ZOOKEEPER_SSL_QUORUM", "sslQuorum"),
            ("ZOOKEEPER_SSL_QUORUM_TRUSTSTORE_TYPE", "ssl.quorum.trustStore.type"),
            ("ZOOKEEPER_TRACE_FILE", "traceFile"),
            ("ZOOKEEPER_X509_AUTHENTICATION_PROVIDER_SUPER_USER", "X509AuthenticationProvider.superUser"),
        ];
        let expected: Vec<_> = all.iter().map(|(_, key)| format!("{key}=5")).collect();
        assert_eq!(lines(&all.map(|(name, _)| (name, "5"))), expected);
    }

    #[test]
    fn servers_are_numbered_by_their_place_in_the_list() {
        let set = [
            ("ZOOKEEPER_CLIENT_PORT", "22181"),
            ("ZOOKEEPER_SERVERS", "zk1:2888:3888;zk2:2888:3888; 7|zk7:2888:3888;"),
            ("ZOOKEEPER_SERVER_ID", "2"),
            ("ZOOKEEPER_SYNC_LIMIT", "3"),
        ];
        let servers = ["server.1=zk1:2888:3888", "server.2=zk2:2888:3888", "server.7=zk7:2888:3888"];
        let expected = [&["clientPort=22181", "syncLimit=3", "initLimit=10"][..], &servers].concat();
        assert_eq!(lines(&set), expected);
        assert_eq!(container_config(&set).expect("understood").my_id.as_deref(), Some("2"));
        let refused = |all: &[(&str, &str)]| container_config(all).expect_err("refused");
        assert!(refused(&set[..2]).contains("needs ZOOKEEPER_SERVER_ID"));
        assert!(refused(&set[2..]).contains("no port for clients"));
    }

    #[test]
    fn every_variable_of_the_image_has_a_key() {
        let of_tls = TLS_KEYS.iter().flat_map(|name| [format!("SSL_{name}"), format!("SSL_QUORUM_{name}")]);
        for name in of_tls.chain(KEYS.map(str::to_owned)) {
            assert!(reads(&format!("{PREFIX}{name}")) && key(&name).is_some(), "{name}");
        }
    }

    #[test]
    fn a_template_applies_if_it_is_plain_text() {
        let of_variables = ["sslQuorum=true".to_owned()];
        assert_eq!(
            lines_of_template("a=1\nsslQuorum=true\n", &of_variables).expect("plain"),
            ["a=1", "sslQuorum=true"]
        );
        assert!(lines_of_template("a=1", &of_variables).expect_err("refused").contains("ask for sslQuorum"));
        assert!(lines_of_template("a={{ env['A'] }}", &[]).expect_err("refused").contains("uses Jinja"));
    }
}
