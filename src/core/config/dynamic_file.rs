//! The files that a server writes after a reconfiguration (storage.md 9, EN-25, EN-26): the dynamic file with the members, and the
//! configuration file, in which `dynamicConfigFile` replaces the `server.N` entries.

use super::{ConfigError, DynamicConfig, is_toml, properties, tomlfile};

/// The content of a dynamic file: the sorted lines of `text`, a configuration as servers send it to each other, without a trailing
/// newline. If the file name contains the version, the content must not.
#[must_use]
pub fn dynamic_file_text(text: &str, with_version: bool) -> String {
    let mut lines: Vec<_> = text.lines().filter(|line| with_version || !line.starts_with("version=")).collect();
    lines.sort_unstable();
    lines.join("\n")
}

/// Returns `text`, the content of the configuration `file`, with `dynamicConfigFile` instead of the `server.N` entries. If
/// `client_port_moves`, this server's client port is in the dynamic file, and is removed from the result.
///
/// # Errors
/// A syntax error in a TOML file that was edited after the server read it.
pub fn with_dynamic_file(
    file: &str,
    text: &str,
    dynamic_file: &str,
    client_port_moves: bool,
) -> Result<String, ConfigError> {
    let is_replaced = |key: &str| is_replaced(key, client_port_moves);
    if is_toml(file) {
        return tomlfile::replace(file, text, is_replaced, (DYNAMIC_FILE, dynamic_file));
    }
    let mut text = properties::without(text, is_replaced);
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(&format!("{DYNAMIC_FILE}={}\n", dynamic_file.replace('\\', "\\\\")));
    Ok(text)
}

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

    const STATIC: &str = "# three servers\ntickTime=5\nclientPort=2181\nclientPortAddress=127.0.0.1\n\
                          clientPortListenBacklog=7\nserver.1=a:1:2\nserver.principal=x\ngroup.1=1\nweight.1=1\n\
                          peerType=observer\ndynamicConfigFile=old\nzookeeper.server.2=b:1:2\ndataDir=/d";

    #[test]
    fn dynamic_config_file_replaces_the_server_lines() {
        let after = |client_port_moves| {
            with_dynamic_file("zoo.cfg", STATIC, "/c/zoo.cfg.dynamic.5", client_port_moves).unwrap()
        };
        assert_eq!(
            after(true),
            "# three servers\ntickTime=5\nclientPortListenBacklog=7\nserver.principal=x\ndataDir=/d\n\
             dynamicConfigFile=/c/zoo.cfg.dynamic.5\n"
        );
        assert!(after(false).contains("clientPort=2181\nclientPortAddress=127.0.0.1\n"));
        assert_eq!(with_dynamic_file("zoo.cfg", "", "d", true).unwrap(), "dynamicConfigFile=d\n");
        let again = with_dynamic_file("zoo.cfg", &after(true), "/c/zoo.cfg.dynamic.6", true).unwrap();
        assert_eq!(again, after(true).replace("dynamic.5", "dynamic.6"));
    }

    #[test]
    fn a_path_with_backslashes_is_escaped() {
        let text = with_dynamic_file("zoo.cfg", "dataDir=/d\n", "/a\\b/z", false).unwrap();
        assert_eq!(Config::parse("zoo.cfg", &text, &[]).unwrap().dynamic_file, Some("/a\\b/z".into()));
    }

    #[test]
    fn a_toml_file_stays_toml() {
        let text = "# x\ntickTime = 5\nclientPort = 2181\ndataDir = \"/d\"\npeerType = \"participant\"\n\
                    [server]\n1 = \"a:1:2\"\nprincipal = \"x\"\n[autopurge]\npurgeInterval = 2\n[group]\n1 = \"1\"\n";
        let after = with_dynamic_file("zkd.toml", text, "/c/zkd.toml.dynamic.5", true).unwrap();
        let read = Config::parse("zkd.toml", &after, &[]).unwrap();
        assert_eq!((read.tick_ms, read.client_port, read.purge_interval.map(|it| it.as_secs())), (5, None, Some(7200)));
        assert_eq!((read.members.is_empty(), read.dynamic_file), (true, Some("/c/zkd.toml.dynamic.5".into())));
        assert!(after.contains("principal") && !after.contains("peerType") && !after.contains("group"), "{after}");
        assert!(with_dynamic_file("zkd.toml", "a = ", "d", true).unwrap_err().to_string().starts_with("zkd.toml:1: "));
    }
}
