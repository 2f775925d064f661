//! Walks over all commands, so that a new one cannot miss the contract for scripts (`zkd_tools::common::contract`).
//! `tests/process/contract.rs` checks what the commands print, and that they are safe to repeat.

use clap::{Command, CommandFactory};

use super::Cli;

/// Commands that change nothing.
const READ_ONLY: [&str; 24] = [
    "access",
    "app list",
    "app show",
    "backup list",
    "backup verify",
    "cert check",
    "cert list",
    "completion",
    "config get",
    "config list",
    "console",
    "export",
    "get",
    "log",
    "ls",
    "member list",
    "migrate trial",
    "probe",
    "session list",
    "session show",
    "snapshot",
    "status",
    "top",
    "trace",
];

/// Commands that have the interface of one of Apache's programs, and the load generator, which is run for its measurements.
const EXEMPT: [&str; 4] = ["bench", "cli", "container", "server"];

/// All visible commands that can run by themselves, with their full names.
fn runnable(parent: &Command, prefix: &str, found: &mut Vec<(String, Command)>) {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = format!("{prefix}{}", command.get_name());
        if !command.is_subcommand_required_set() {
            found.push((name.clone(), command.clone()));
        }
        runnable(command, &format!("{name} "), found);
    }
}

#[test]
fn every_command_that_changes_something_has_dry_run_and_json() {
    let mut commands = Vec::new();
    runnable(&Cli::command(), "", &mut commands);
    let is_within = |name: &str, listed: &str| name == listed || name.starts_with(&format!("{listed} "));
    for (name, command) in &commands {
        let has = |option: &str| command.get_arguments().any(|argument| argument.get_long() == Some(option));
        if READ_ONLY.iter().chain(&EXEMPT).any(|listed| is_within(name, listed)) {
            assert!(!has("dry-run"), "zkd {name} has --dry-run, so it changes something");
        } else {
            assert!(has("dry-run") && has("json"), "zkd {name} needs --dry-run and --json, unless it is read-only");
        }
    }
    for listed in READ_ONLY.iter().chain(&EXEMPT) {
        assert!(commands.iter().any(|(name, _)| is_within(name, listed)), "there is no zkd {listed}");
    }
}
