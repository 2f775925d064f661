//! Converts the environment variables of Apache's official image to a configuration.

use super::variables::{ContainerConfig, Variables};

const KNOWN: [&str; 19] = [
    "ZOO_4LW_COMMANDS_WHITELIST",
    "ZOO_ADMINSERVER_ENABLED",
    "ZOO_AUTOPURGE_PURGEINTERVAL",
    "ZOO_AUTOPURGE_SNAPRETAINCOUNT",
    "ZOO_CFG_EXTRA",
    "ZOO_CONF_DIR",
    "ZOO_DATADIR_AUTOCREATE_DISABLE",
    "ZOO_DATA_DIR",
    "ZOO_DATA_LOG_DIR",
    "ZOO_INIT_LIMIT",
    "ZOO_LOG4J_PROP",
    "ZOO_LOG_DIR",
    "ZOO_MAX_CLIENT_CNXNS",
    "ZOO_MY_ID",
    "ZOO_PORT",
    "ZOO_SERVERS",
    "ZOO_STANDALONE_ENABLED",
    "ZOO_SYNC_LIMIT",
    "ZOO_TICK_TIME",
];

/// Whether the entry point of Apache's image reads this variable.
pub(super) fn reads(name: &str) -> bool {
    KNOWN.contains(&name)
}

/// The configuration that the entry point writes, with its lines in the same order. The client port is in the `server.N` entry.
pub(super) fn container_config(variables: &Variables) -> ContainerConfig {
    const LINES: [(&str, &str, &str); 8] = [
        ("tickTime", "ZOO_TICK_TIME", "2000"),
        ("initLimit", "ZOO_INIT_LIMIT", "5"),
        ("syncLimit", "ZOO_SYNC_LIMIT", "2"),
        ("autopurge.snapRetainCount", "ZOO_AUTOPURGE_SNAPRETAINCOUNT", "3"),
        ("autopurge.purgeInterval", "ZOO_AUTOPURGE_PURGEINTERVAL", "0"),
        ("maxClientCnxns", "ZOO_MAX_CLIENT_CNXNS", "60"),
        ("standaloneEnabled", "ZOO_STANDALONE_ENABLED", "true"),
        ("admin.enableServer", "ZOO_ADMINSERVER_ENABLED", "true"),
    ];
    // An empty variable does not get the default.
    let line = |(key, name, default): (&str, &str, &str)| {
        format!("{key}={}", variables.all.get(name).map_or(default, String::as_str))
    };
    let mut lines: Vec<_> = LINES.into_iter().map(line).collect();
    let servers = variables.get("ZOO_SERVERS").unwrap_or("server.1=localhost:2888:3888;2181");
    lines.extend(servers.split_whitespace().map(str::to_owned));
    if let Some(words) = variables.get("ZOO_4LW_COMMANDS_WHITELIST") {
        lines.push(format!("4lw.commands.whitelist={words}"));
    }
    lines.extend(variables.get("ZOO_CFG_EXTRA").unwrap_or_default().split_whitespace().map(str::to_owned));
    let mut warnings = Vec::new();
    let has_key = |key: &str| lines.iter().any(|line| line.starts_with(key));
    let is_without_port = |line: &String| line.starts_with("server.") && !line.contains(';');
    if !servers.contains(';') && !has_key("clientPort=") && !has_key("secureClientPort=") {
        // These variables are for the image of ZooKeeper 3.4, whose entries could not have a client port.
        lines.push(format!("clientPort={}", variables.get("ZOO_PORT").unwrap_or("2181")));
    } else if !has_key("clientPort=") && lines.iter().any(is_without_port) {
        let text =
            "ZOO_SERVERS names servers without a client port, so clients cannot connect to them; add ;2181 to each";
        warnings.push(text.to_owned());
    }
    ContainerConfig {
        lines,
        my_id: variables.get("ZOO_MY_ID").map(str::to_owned),
        warnings,
        ..ContainerConfig::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zoo_cfg_is_the_same_as_in_apaches_image() {
        let text = "tickTime=2000\ninitLimit=5\nsyncLimit=2\nautopurge.snapRetainCount=3\nautopurge.purgeInterval=0\n\
                    maxClientCnxns=60\nstandaloneEnabled=true\nadmin.enableServer=true\nserver.1=localhost:2888:3888;2181";
        assert_eq!(container_config(&Variables::of(&[])).lines.join("\n"), text);
        let set = container_config(&Variables::of(&[
            ("ZOO_TICK_TIME", ""),
            ("ZOO_SERVERS", " server.1=a:2888:3888;2181  server.2=b:2888:3888;2181"),
            ("ZOO_4LW_COMMANDS_WHITELIST", "srvr, mntr"),
            ("ZOO_CFG_EXTRA", "a=b c.d=e"),
        ]));
        let ends = "admin.enableServer=true\nserver.1=a:2888:3888;2181\nserver.2=b:2888:3888;2181\n\
                    4lw.commands.whitelist=srvr, mntr\na=b\nc.d=e";
        assert!(set.lines.join("\n").ends_with(ends) && set.lines[0] == "tickTime=", "{:?}", set.lines);
        assert_eq!(set.warnings, Vec::<String>::new());
    }

    #[test]
    fn variables_for_zookeeper_3_4_get_its_client_port() {
        let last_line = |more: (&str, &str)| {
            let variables = Variables::of(&[("ZOO_SERVERS", "server.1=a:2888:3888"), more]);
            container_config(&variables).lines.pop().expect("a line")
        };
        assert_eq!(last_line(("ZOO_MY_ID", "1")), "clientPort=2181");
        assert_eq!(last_line(("ZOO_PORT", "2182")), "clientPort=2182");
        assert_eq!(last_line(("ZOO_CFG_EXTRA", "secureClientPort=2281")), "secureClientPort=2281");
    }

    #[test]
    fn servers_without_a_client_port_cause_a_warning() {
        let warnings = |servers: &str| container_config(&Variables::of(&[("ZOO_SERVERS", servers)])).warnings;
        assert!(warnings("server.1=a:2888:3888;2181 server.2=b:2888:3888")[0].contains(";2181"));
        let port = [("ZOO_SERVERS", "server.1=a:1:2"), ("ZOO_CFG_EXTRA", "clientPort=2181")];
        assert!(container_config(&Variables::of(&port)).warnings.is_empty());
    }
}
