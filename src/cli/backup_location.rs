//! Refuses a command in the place of the location of `zkd backup`, as in `zkd backup status`. It runs nothing.
//!
//! Without this, a backup would be taken into a new directory of that name.

use std::path::Path;

use clap::CommandFactory;

use super::Cli;
use super::unknown_command::suggestion;

const LIST: &str = "zkd backup list LOCATION";

/// The error message for the `arguments` after `zkd backup`; `None` if their location is not a command.
pub(super) fn explain(arguments: &[String]) -> Option<String> {
    let word = location_in(arguments)?;
    if Path::new(&word).is_dir() {
        return None;
    }
    let meant = meant_commands(&word.to_lowercase());
    if meant.is_empty() {
        return None;
    }
    Some(format!(
        "there is no directory {word:?}; {} To back up into a new directory, write ./{word}",
        suggestion(&meant)
    ))
}

fn location_in(arguments: &[String]) -> Option<String> {
    let line = ["zkd", "backup"].into_iter().chain(arguments.iter().map(String::as_str));
    // `zkd backup ls backups` fails after the word, at an argument that the command which was meant does take.
    let matches = Cli::command().ignore_errors(true).try_get_matches_from(line).ok()?;
    matches.subcommand_matches("backup")?.get_one::<String>("location").cloned()
}

/// Words are listed, and not matched by similarity: `last`, `restored` and `snapshots` are likely names of directories.
fn meant_commands(word: &str) -> Vec<String> {
    let commands: &[&str] = match word {
        // This one says what the directory holds.
        "backup" => &[],
        "status" | "info" => &["zkd status", LIST],
        // After an option, `list` and `verify` are taken for the location too.
        "list" | "lsit" | "ls" | "show" => &[LIST],
        "verify" | "verfiy" | "verfy" | "check" | "validate" => &["zkd backup verify LOCATION"],
        "create" | "run" | "start" | "take" => &["zkd backup LOCATION"],
        "delete" | "prune" | "purge" | "remove" | "rm" => &["zkd backup LOCATION --keep COUNT"],
        "help" | "stop" => &["zkd backup --help"],
        _ if Cli::command().find_subcommand(word).is_some_and(|tool| !tool.is_hide_set()) => {
            return vec![format!("zkd {word}")];
        }
        _ => &[],
    };
    commands.iter().map(|command| (*command).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(line: &str) -> String {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        explain(&words).unwrap_or_default()
    }

    #[test]
    fn the_command_that_was_meant_is_named() {
        for (line, meant) in [
            ("status", "`zkd status` or `zkd backup list LOCATION`? To back up into a new directory, write ./status"),
            ("restore b --force", "`zkd restore`?"),
            ("Restore --config zoo.cfg", "`zkd restore`?"),
            ("ls b", "`zkd backup list LOCATION`?"),
            ("--server zk1 ls b", "`zkd backup list LOCATION`?"),
            ("--json list", "`zkd backup list LOCATION`?"),
            ("check b", "`zkd backup verify LOCATION`?"),
        ] {
            assert!(said(line).contains(meant), "{line}: {}", said(line));
        }
    }

    #[test]
    fn locations_and_subcommands_are_left_alone() {
        for line in
            ["backup", "backups", "last", "./status", "status/", "s3://status", "list status", "b --server status"]
        {
            assert_eq!(said(line), "", "{line}");
        }
    }
}
