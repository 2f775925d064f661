//! Commands that write: create, set, delete, deleteall, setAcl and reconfig.

use std::borrow::Cow;
use std::collections::VecDeque;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use zkd_client::tree::list_tree;
use zkd_client::{Client, ClientError, CreateMode, Pending, Watch};
use zkd_core::config::DynamicConfig;
use zkd_core::database::tree::TTL_MAX_MS;
use zkd_core::wire::proto::{Acl, ErrorCode, Perms, Stat};
use zkd_io::terminal::{print_error_line, print_text};

use super::command_error::{self, CommandError};
use super::print::{self, print_line};
use super::{Shell, tree};
use crate::apache::commons_cli::ParsedCommand;

/// The default of `-b`: the number of znodes that deleteall deletes in one multi.
const BATCH: usize = 1000;
/// How many requests of `setAcl -R` wait for their responses.
const ACLS_IN_FLIGHT_MAX: usize = 1000;

/// An ACL with all permissions for everybody.
fn open_acl() -> Vec<Acl<'static>> {
    vec![Acl { perms: Perms::ALL, scheme: Some("world".into()), id: Some("anyone".into()) }]
}

/// create.
pub(super) fn create(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let mode = create_mode(command)?;
    let data = command.words.get(2).map(String::as_bytes);
    let acl = command.words.get(3).map_or_else(open_acl, |text| parse_acl(text));
    match shell.client()?.create_with_acl(command.word(1), data, &acl, mode).wait() {
        Ok(path) => {
            print_error_line(format!("Created {path}"));
            Ok(())
        }
        Err(error) => {
            match &error {
                ClientError::Code { code: ErrorCode::EPHEMERAL_ON_LOCAL_SESSION, .. } => {
                    print_error_line("Unable to create ephemeral node on a local session");
                }
                ClientError::Code { code: code @ ErrorCode::INVALID_ACL, path } => {
                    print_error_line(command_error::message(*code, path.as_deref()));
                }
                _ => {}
            }
            Err(error.into())
        }
    }
}

fn create_mode(command: &ParsedCommand) -> Result<CreateMode, CommandError> {
    let [ephemeral, sequential, container, ttl] = ["e", "s", "c", "t"].map(|option| command.has(option));
    let refuse = |text: &str| Err(CommandError::text(text));
    if container && (ephemeral || sequential) {
        return refuse("-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.");
    }
    let Ok(ms) = command.value("t").map_or(Ok(0), str::parse) else {
        return refuse("-t argument must be a long value");
    };
    if ttl && ephemeral {
        return refuse("TTLs cannot be used with Ephemeral znodes");
    }
    if ttl && container {
        return refuse("TTLs cannot be used with Container znodes");
    }
    if ttl && !(1..=TTL_MAX_MS).contains(&ms) {
        return Err(CommandError::Text(format!("ttl must be positive and cannot be larger than: {TTL_MAX_MS}")));
    }
    Ok(match (container, ttl, ephemeral, sequential) {
        (true, ..) => CreateMode::Container,
        (_, true, _, false) => CreateMode::PersistentWithTtl(ms),
        (_, true, _, true) => CreateMode::PersistentSequentialWithTtl(ms),
        (.., false, false) => CreateMode::Persistent,
        (.., false, true) => CreateMode::PersistentSequential,
        (.., true, false) => CreateMode::Ephemeral,
        (.., true, true) => CreateMode::EphemeralSequential,
    })
}

/// Parses an ACL: entries of the form `scheme:id:perms`, separated by commas. Invalid entries are reported and left out.
fn parse_acl(text: &str) -> Vec<Acl<'static>> {
    // Java's `split` returns no empty parts at the end, except for an empty text.
    let trimmed = text.trim_end_matches(',');
    let parts = if trimmed.is_empty() && !text.is_empty() { None } else { Some(trimmed.split(',')) };
    let entry = |part: &str| {
        let (head, perms) = part.rsplit_once(':')?;
        let (scheme, id) = head.split_once(':')?;
        Some(Acl {
            perms: parse_perms(perms),
            scheme: Some(Cow::Owned(scheme.to_owned())),
            id: Some(Cow::Owned(id.to_owned())),
        })
    };
    let mut entries = Vec::new();
    for part in parts.into_iter().flatten() {
        match entry(part) {
            Some(entry) => entries.push(entry),
            None => print_error_line(format!("{part} does not have the form scheme:id:perm")),
        }
    }
    entries
}

fn parse_perms(text: &str) -> Perms {
    text.chars().fold(Perms(0), |perms, letter| {
        perms
            | match letter {
                'r' => Perms::READ,
                'w' => Perms::WRITE,
                'c' => Perms::CREATE,
                'd' => Perms::DELETE,
                'a' => Perms::ADMIN,
                other => {
                    print_error_line(format!("Unknown perm type: {other}"));
                    Perms(0)
                }
            }
    })
}

/// The version in the option `-v`. The default -1 matches every version.
fn version(command: &ParsedCommand) -> Result<i32, CommandError> {
    let text = command.value("v").unwrap_or("-1");
    text.parse().map_err(|_| CommandError::Text(format!("For input string: \"{text}\"")))
}

/// Decodes base64 as Java does: the padding must be complete or absent, and trailing bits are ignored.
fn base64(text: &str) -> Result<Vec<u8>, CommandError> {
    let config = GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true);
    if text.ends_with('=') && !text.len().is_multiple_of(4) {
        return Err(CommandError::text("not base64: the padding is incomplete"));
    }
    let decoded = GeneralPurpose::new(&alphabet::STANDARD, config).decode(text);
    decoded.map_err(|error| CommandError::Text(format!("not base64: {error}")))
}

/// set.
pub(super) fn set(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let text = command.word(2);
    let data = if command.has("b") { base64(text)? } else { text.as_bytes().to_vec() };
    let stat = shell.client()?.set_data(command.word(1), Some(&data), version(command)?).wait()?;
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// delete.
pub(super) fn delete(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    if command.words.len() > 2 {
        print_error_line("'delete path [version]' has been deprecated. Please use 'delete [-v version] path' instead.");
    }
    Ok(shell.client()?.delete(command.word(1), version(command)?).wait()?)
}

/// deleteall.
pub(super) fn delete_all(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let batch = match command.value("b").map(str::parse::<i32>) {
        None => Some(BATCH),
        Some(Ok(batch)) => usize::try_from(batch).ok().filter(|batch| *batch > 0),
        Some(Err(_)) => return Err(CommandError::text("-b argument must be an int value")),
    };
    let (path, client) = (command.word(1), shell.client()?);
    let paths = list_tree(client, path)?;
    match batch {
        // Without batching, delete one znode at a time and stop at the first failure.
        None => Ok(paths.iter().rev().try_for_each(|path| client.delete(path, -1).wait())?),
        Some(batch) => zkd_client::tree::delete_all(client, &paths, batch, || true)
            .map_err(|_| CommandError::text("Failed to delete some node(s) in the subtree!")),
    }
}

/// setAcl.
pub(super) fn set_acl(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let acl = parse_acl(command.word(2));
    let (path, version, client) = (command.word(1), version(command)?, shell.client()?);
    if command.has("R") {
        return set_all_acls(client, path, &acl, version);
    }
    let stat = client.set_acl(path, &acl, version).wait()?;
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// setAcl -R. As in Apache's shell, a refusal for one znode does not stop it.
fn set_all_acls(client: &Client, root: &str, acl: &[Acl<'_>], version: i32) -> Result<(), CommandError> {
    let mut has_failed = false;
    let mut wait = |(path, response): (String, Pending<Stat>)| match client
        .wait_or_repeat(response, || client.set_acl(&path, acl, version))
    {
        Ok(_) => Ok(()),
        Err(ClientError::Code { code, path }) => {
            // A znode that was deleted meanwhile needs no ACL.
            has_failed |= code != ErrorCode::NO_NODE;
            // Without a line end, as in Apache's shell.
            print_text(&command_error::message(code, path.as_deref()));
            Ok(())
        }
        Err(other) => Err(CommandError::from(other)),
    };
    let mut in_flight = VecDeque::new();
    let visited = tree::visit(client, root, Watch::No, |path| {
        in_flight.push_back((path.to_owned(), client.set_acl(path, acl, version)));
        let surplus = in_flight.len().saturating_sub(ACLS_IN_FLIGHT_MAX);
        in_flight.drain(..surplus).try_for_each(&mut wait)
    });
    in_flight.into_iter().try_for_each(wait)?;
    visited?;
    if has_failed { Err(CommandError::Reported) } else { Ok(()) }
}

/// reconfig.
pub(super) fn reconfig(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let [file, whole, add, remove] = ["file", "members", "add", "remove"].map(|option| command.value(option));
    let version = match command.value("v") {
        None => -1,
        Some(text) => i64::from_str_radix(text, 16)
            .map_err(|_| CommandError::text("-v must be followed by a long (configuration version)"))?,
    };
    if (file.is_some() || whole.is_some()) && (add.is_some() || remove.is_some()) {
        return Err(CommandError::text(
            "Can't use -file or -members together with -add or -remove (mixing incremental and non-incremental modes \
             is not allowed)",
        ));
    }
    if file.is_some() && whole.is_some() {
        return Err(CommandError::text("Can't use -file and -members together (conflicting non-incremental modes)"));
    }
    let [add, remove, whole] = [add, remove, whole].map(|list| list.map(str::to_lowercase));
    let members = match file {
        None => whole,
        Some(file) => Some(members_of(file)?),
    };
    let client = shell.client()?;
    let reconfigured = client.reconfigure(add.as_deref(), remove.as_deref(), members.as_deref(), version);
    let (config, stat) = reconfigured.wait()?;
    print_line(format!("Committed new configuration:\n{}", String::from_utf8_lossy(&config.unwrap_or_default())));
    if command.has("s") {
        print_line(print::stat(&stat));
    }
    Ok(())
}

/// Reads the members from a file, in the form of the reconfig request.
fn members_of(file: &str) -> Result<String, CommandError> {
    let complain = |error: &dyn std::fmt::Display| CommandError::Text(format!("Error processing {file}: {error}"));
    let text = std::fs::read(file).map_err(|error| complain(&error))?;
    let members = DynamicConfig::parse(file, &String::from_utf8_lossy(&text)).map_err(|error| complain(&error))?;
    let lines: Vec<_> = members.servers.values().map(|server| format!("server.{}={server}", server.id)).collect();
    let groups = members.groups.iter().map(|(group, sids)| {
        let sids: Vec<_> = sids.iter().map(|sid| sid.0.to_string()).collect();
        format!("group.{group}={}", sids.join(":"))
    });
    let weights = members.weights.iter().map(|(sid, weight)| format!("weight.{}={weight}", sid.0));
    Ok(lines.into_iter().chain(groups).chain(weights).collect::<Vec<_>>().join("\n"))
}

/// Whether the arguments of reconfig contain a change.
pub(super) fn reconfig_is_complete(command: &ParsedCommand) -> bool {
    ["file", "members", "add", "remove"].iter().any(|option| command.has(option))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acls_are_parsed_like_in_apaches_shell() {
        let acl = parse_acl("world:anyone:r,digest:u:p:cdrwa,junk,ip:1.2.3.4:x,");
        let read: Vec<_> = acl.iter().map(print::acl).collect();
        assert_eq!(read, ["'world,'anyone\n: r", "'digest,'u:p\n: cdrwa", "'ip,'1.2.3.4\n: "]);
        assert!(parse_acl(",").is_empty() && parse_acl("").is_empty());
    }

    #[test]
    fn base64_is_decoded_like_in_java() {
        for text in ["aGVsbG8=", "aGVsbG8", "aGVsbG9="] {
            assert_eq!(base64(text).expect(text), b"hello");
        }
        for text in ["aGVsbG8==", "YQ=", "a", "aGVs bG8="] {
            assert!(base64(text).is_err(), "{text}");
        }
    }
}
