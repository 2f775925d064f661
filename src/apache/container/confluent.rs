//! Converts the environment variables of Confluent's image to a configuration. Each is `ZOOKEEPER_` followed by a key of
//! zoo.cfg, in uppercase and with underscores.

use super::variables::{ContainerConfig, Variables, is_link};
use crate::config::key_of_variable;

const PREFIX: &str = "ZOOKEEPER_";

/// Variables that do not map to a key of zoo.cfg: they describe the members, or are meant for other programs.
const OTHERS: [&str; 7] =
    ["GROUPS", "LOG4J_LOGGERS", "LOG4J_ROOT_LOGLEVEL", "SERVERS", "SERVER_ID", "TOOLS_LOG4J_LOGLEVEL", "WEIGHTS"];

/// Whether these variables configure a server.
pub(super) fn are_set(variables: &Variables) -> bool {
    ["CLIENT_PORT", "SECURE_CLIENT_PORT", "SERVERS", "SERVER_ID"].iter().any(|name| get(variables, name).is_some())
}

pub(super) fn knows(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|name| OTHERS.contains(&name) || key(name).is_some())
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
        .filter(|(name, _)| !OTHERS.contains(name))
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
    Ok(ContainerConfig {
        lines,
        my_id,
        flags: variables.get("KAFKA_OPTS").map(str::to_owned),
        ..ContainerConfig::default()
    })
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
    use crate::apache::container::image;

    fn lines(all: &[(&str, &str)]) -> Vec<String> {
        image::container_config(&mut Variables::of(all)).expect("understood").lines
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
        assert_eq!(image::container_config(&mut Variables::of(&set)).expect("understood").my_id.as_deref(), Some("2"));
        let refused = |all: &[(&str, &str)]| image::container_config(&mut Variables::of(all)).expect_err("refused");
        assert!(refused(&set[..2]).contains("needs ZOOKEEPER_SERVER_ID"));
        assert!(refused(&set[2..]).contains("no port for clients"));
    }

    #[test]
    fn flags_for_java_come_from_kafka_opts() {
        let set = [("ZOOKEEPER_CLIENT_PORT", "1"), ("KAFKA_OPTS", "-Djava.security.auth.login.config=/j")];
        let flags = image::container_config(&mut Variables::of(&set)).expect("understood").flags;
        assert_eq!(flags.as_deref(), Some("-Djava.security.auth.login.config=/j"));
    }
}
