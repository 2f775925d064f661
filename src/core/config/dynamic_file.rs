//! The files that a server writes after a reconfiguration (storage.md 9): the dynamic file with the members, and the
//! configuration file, in which `dynamicConfigFile` replaces the `server.N` entries.

use super::{ConfigError, DynamicConfig, ServerSpec, is_toml, properties, tomlfile};

/// The content of a dynamic file: the sorted lines of `text`, a configuration as servers send it to each other, without a trailing
/// newline. If the file name contains the version, the content must not.
#[must_use]
pub fn dynamic_file_text(text: &str, with_version: bool) -> String {
    let mut lines: Vec<_> = text.lines().filter(|line| with_version || !line.starts_with("version=")).collect();
    lines.sort_unstable();
    lines.join("\n")
}

/// Returns `text`, the content of the configuration `file`, with `dynamicConfigFile` instead of the `server.N` entries.
///
/// `old` and `new` are this server's entries. A client port in the new one is removed from the result. If the
/// new one replaces a wildcard, the result has `quorumListenOnAllIPs=true`, because the host may not have the new address.
///
/// # Errors
/// A syntax error in a TOML file that was edited after the server read it.
pub fn with_dynamic_file(
    file: &str,
    text: &str,
    dynamic_file: &str,
    (old, new): (Option<&ServerSpec>, Option<&ServerSpec>),
) -> Result<String, ConfigError> {
    let client_port_moves = new.is_some_and(|new| new.client.is_some());
    let mut added = vec![(DYNAMIC_FILE, dynamic_file)];
    if old.is_some_and(ServerSpec::has_wildcard) && !new.is_some_and(ServerSpec::has_wildcard) {
        added.push((LISTEN_ON_ALL, "true"));
    }
    let is_replaced = |key: &str| is_replaced(key, client_port_moves) || added.iter().any(|(new, _)| *new == key);
    if is_toml(file) {
        return tomlfile::replace(file, text, is_replaced, &added);
    }
    let mut text = properties::without(text, is_replaced);
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    text.extend(added.iter().map(|(key, value)| format!("{key}={}\n", value.replace('\\', "\\\\"))));
    Ok(text)
}

/// The key that takes over from a wildcard in this server's entry.
pub(super) const LISTEN_ON_ALL: &str = "quorumListenOnAllIPs";
/// The key that names the dynamic file.
pub(super) const DYNAMIC_FILE: &str = "dynamicConfigFile";

/// Whether the dynamic file replaces this key.
fn is_replaced(key: &str, client_port_moves: bool) -> bool {
    let name = key.strip_prefix("zookeeper.").unwrap_or(key);
    DynamicConfig::has_key(name)
        || [DYNAMIC_FILE, "peerType"].contains(&name)
        || (client_port_moves && ["clientPort", "clientPortAddress"].contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_dynamic_file_has_sorted_lines_and_no_final_line_end() {
        let text = "server.2=b:1:2:participant\nserver.10=c:1:2:observer;0.0.0.0:2181\ngroup.1=2\nversion=1f";
        let lines = "group.1=2\nserver.10=c:1:2:observer;0.0.0.0:2181\nserver.2=b:1:2:participant";
        assert_eq!(dynamic_file_text(text, false), lines);
        assert_eq!(dynamic_file_text(text, true), format!("{lines}\nversion=1f"));
    }

    fn rewritten(file: &str, text: &str, dynamic_file: &str, has_client_port: bool) -> Result<String, ConfigError> {
        let own = ServerSpec::parse(1, if has_client_port { "a:1:2;3" } else { "a:1:2" });
        with_dynamic_file(file, text, dynamic_file, (own.as_ref(), own.as_ref()))
    }

    #[test]
    fn a_setting_takes_over_from_a_wildcard_that_is_replaced() {
        let wildcard = ServerSpec::parse(1, "0.0.0.0:1:2");
        let named = ServerSpec::parse(1, "a:1:2");
        let listens_on_all = |file, text, new: &Option<ServerSpec>| {
            let text = with_dynamic_file(file, text, "d", (wildcard.as_ref(), new.as_ref())).unwrap();
            Config::parse(file, &text, &[]).unwrap().quorum.listen_on_all
        };
        assert!(listens_on_all("zoo.cfg", "dataDir=/d\nquorumListenOnAllIPs=false", &named));
        assert!(listens_on_all("zkd.toml", "dataDir = \"/d\"", &named));
        assert!(!listens_on_all("zoo.cfg", "dataDir=/d", &wildcard));
    }

    const STATIC: &str = "# three servers\ntickTime=5\nclientPort=2181\nclientPortAddress=127.0.0.1\n\
                          clientPortListenBacklog=7\nserver.1=a:1:2\nserver.principal=x\ngroup.1=1\nweight.1=1\n\
                          peerType=observer\ndynamicConfigFile=old\nzookeeper.server.2=b:1:2\ndataDir=/d";

    #[test]
    fn dynamic_config_file_replaces_the_server_lines() {
        let after =
            |client_port_moves| rewritten("zoo.cfg", STATIC, "/c/zoo.cfg.dynamic.5", client_port_moves).unwrap();
        assert_eq!(
            after(true),
            "# three servers\ntickTime=5\nclientPortListenBacklog=7\nserver.principal=x\ndataDir=/d\n\
             dynamicConfigFile=/c/zoo.cfg.dynamic.5\n"
        );
        assert!(after(false).contains("clientPort=2181\nclientPortAddress=127.0.0.1\n"));
        assert_eq!(rewritten("zoo.cfg", "", "d", true).unwrap(), "dynamicConfigFile=d\n");
        let again = rewritten("zoo.cfg", &after(true), "/c/zoo.cfg.dynamic.6", true).unwrap();
        assert_eq!(again, after(true).replace("dynamic.5", "dynamic.6"));
    }

    #[test]
    fn a_path_with_backslashes_is_escaped() {
        let text = rewritten("zoo.cfg", "dataDir=/d\n", "/a\\b/z", false).unwrap();
        assert_eq!(Config::parse("zoo.cfg", &text, &[]).unwrap().dynamic_file, Some("/a\\b/z".into()));
    }

    #[test]
    fn a_toml_file_stays_toml() {
        let text = "# x\ntickTime = 5\nclientPort = 2181\ndataDir = \"/d\"\npeerType = \"participant\"\n\
                    [server]\n1 = \"a:1:2\"\nprincipal = \"x\"\n[autopurge]\npurgeInterval = 2\n[group]\n1 = \"1\"\n";
        let after = rewritten("zkd.toml", text, "/c/zkd.toml.dynamic.5", true).unwrap();
        let read = Config::parse("zkd.toml", &after, &[]).unwrap();
        assert_eq!((read.tick_ms, read.client_port, read.purge_interval.map(|it| it.as_secs())), (5, None, Some(7200)));
        assert_eq!((read.members.is_empty(), read.dynamic_file), (true, Some("/c/zkd.toml.dynamic.5".into())));
        assert!(after.contains("principal") && !after.contains("peerType") && !after.contains("group"), "{after}");
        assert!(rewritten("zkd.toml", "a = ", "d", true).unwrap_err().to_string().starts_with("zkd.toml:1: "));
    }
}
