//! Commands for the session and its watches: addauth, whoami, sync, close, version, addWatch and removewatches.

use zkd_client::ClientError;
use zkd_core::wire::proto::{AddWatchMode, ErrorCode, WatcherType};
use zkd_server::admin::VERSION;

use super::Shell;
use super::command_error::CommandError;
use super::print::print_line;
use crate::apache::commons_cli::ParsedCommand;

/// addauth.
pub(super) fn add_auth(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let auth = command.words.get(2).map(String::as_bytes);
    shell.client()?.authenticate(command.word(1), auth);
    Ok(())
}

/// whoami.
pub(super) fn who_am_i(shell: &mut Shell, _: &ParsedCommand) -> Result<(), CommandError> {
    let infos = shell.client()?.who_am_i().wait()?;
    print_line("Auth scheme: User");
    infos.iter().for_each(|info| print_line(format!("{}: {}", info.scheme, info.user)));
    Ok(())
}

/// sync.
pub(super) fn sync(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    match shell.client()?.sync(command.word(1)).wait() {
        Ok(()) => print_line("Sync is OK"),
        Err(ClientError::Code { code: ErrorCode(code), .. }) => {
            print_line(format!("Sync has failed. rc={code}"));
            return Err(CommandError::Reported);
        }
        Err(other) => return Err(other.into()),
    }
    Ok(())
}

/// close.
pub(super) fn close(shell: &mut Shell, _: &ParsedCommand) -> Result<(), CommandError> {
    shell.close();
    Ok(())
}

/// version.
pub(super) fn version(_: &mut Shell, _: &ParsedCommand) -> Result<(), CommandError> {
    print_line(format!("ZooKeeper CLI version: {VERSION}"));
    Ok(())
}

/// The mode in the arguments of addWatch; `None` if it is invalid.
pub(super) fn watch_mode(command: &ParsedCommand) -> Option<AddWatchMode> {
    match command.value("m").map(str::to_uppercase).as_deref() {
        None | Some("PERSISTENT_RECURSIVE") => Some(AddWatchMode::PersistentRecursive),
        Some("PERSISTENT") => Some(AddWatchMode::Persistent),
        Some(_) => None,
    }
}

/// addWatch.
pub(super) fn add_watch(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let mode = watch_mode(command).unwrap_or(AddWatchMode::PersistentRecursive);
    Ok(shell.client()?.add_watch(command.word(1), mode).wait()?)
}

/// removewatches.
pub(super) fn remove_watches(shell: &mut Shell, command: &ParsedCommand) -> Result<(), CommandError> {
    let kinds = [
        ("c", WatcherType::Children),
        ("d", WatcherType::Data),
        ("p", WatcherType::Persistent),
        ("r", WatcherType::PersistentRecursive),
    ];
    let which = kinds.iter().find(|(option, _)| command.has(option)).map_or(WatcherType::Any, |(_, which)| *which);
    Ok(shell.client()?.remove_watches(command.word(1), which, command.has("l")).wait()?)
}
