//! Commands that only read: ls, get, stat, getAcl, getAllChildrenNumber, getEphemerals and config.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use zkd_client::Watch;
use zkd_core::config::DynamicConfig;
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::{LineBuffer, print_bytes};

use super::command_error::CommandError;
use super::print::{self, print_line};
use super::{Shell, tree};
use crate::apache::commons_cli::ParsedCommand;

/// The option `-w`.
fn watch(command: &ParsedCommand) -> Watch {
    if command.has("w") { Watch::OneShot } else { Watch::No }
}

/// ls.
pub(super) fn ls(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let (path, watch) = (command.word(1), watch(command));
    let client = shell.client()?;
    if command.has("R") {
        let mut lines = LineBuffer::default();
        return tree::visit(client, path, watch, |path| {
            lines.push(path);
            Ok(())
        });
    }
    let (children, stat) = client.get_children(path, watch).wait()?;
    print_line(format!("[{}]", children.join(", ")));
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// get. As in Apache's shell, null data are printed as the word null, also in base64 and as a hex dump.
pub(super) fn get(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let (data, stat) = shell.client()?.get_data(command.word(1), watch(command)).wait()?;
    let data = data.unwrap_or_else(|| b"null".to_vec());
    match (command.has("x"), command.has("b")) {
        (true, _) => print_line(print::hex_dump(&data)),
        (false, true) => print_line(BASE64_STANDARD.encode(&data)),
        (false, false) => print_bytes(&[&data[..], b"\n"].concat()),
    }
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// stat.
pub(super) fn stat(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let path = command.word(1);
    match shell.client()?.exists(path, watch(command)).wait()? {
        Some(stat) => {
            print_line(print::stat(&stat));
            Ok(())
        }
        None => Err(CommandError::Code(ErrorCode::NO_NODE, Some(path.to_owned()))),
    }
}

/// getAcl.
pub(super) fn get_acl(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let (acl, stat) = shell.client()?.get_acl(command.word(1)).wait()?;
    acl.iter().for_each(|entry| print_line(print::acl(entry)));
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// getAllChildrenNumber.
pub(super) fn count(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    print_line(shell.client()?.count_descendants(command.word(1)).wait()?.to_string());
    Ok(())
}

/// getEphemerals.
pub(super) fn ephemerals(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let prefix = command.words.get(1).map_or("/", String::as_str);
    let paths = shell.client()?.get_ephemerals(prefix).wait()?;
    print_line(format!("[{}]", paths.join(", ")));
    Ok(())
}

/// config.
pub(super) fn config(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let (data, stat) = shell.client()?.get_config(watch(command)).wait()?;
    let text = data.map_or_else(|| "null".to_owned(), |data| String::from_utf8_lossy(&data).into_owned());
    print_line(if command.has("c") { connect_string(&text) } else { text });
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// The version of a configuration, and the client addresses of all servers. Servers without one leave an empty item.
fn connect_string(text: &str) -> String {
    let version = text.lines().find_map(|line| line.strip_prefix("version=")).unwrap_or_default().trim();
    let servers = DynamicConfig::parse("config", text).map(|members| members.servers).unwrap_or_default();
    let places: Vec<_> = servers
        .values()
        .map(|server| {
            server.client.as_ref().map_or_else(String::new, |client| format!("{}:{}", client.host, client.port))
        })
        .collect();
    format!("{version} {}", places.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connect_string_is_made_from_the_configuration() {
        let text = "server.2=b:1:2:participant;0.0.0.0:2182\nserver.1=a:1:2:observer;a:2181\nversion=1a0";
        assert_eq!(connect_string(text), "1a0 a:2181,0.0.0.0:2182");
        assert_eq!(connect_string(""), " ");
    }
}
