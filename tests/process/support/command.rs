//! Runs the command line to its end.

use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

use super::hosts::resolve_host_names;

/// The binary under test: the absolute path in `ZKD_TEST_BINARY`, or else the one that Cargo has built.
pub(crate) fn binary() -> &'static str {
    static OTHER: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("ZKD_TEST_BINARY").ok());
    OTHER.as_deref().unwrap_or(env!("CARGO_BIN_EXE_zkd"))
}

/// zkd with these arguments, without input.
pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(arguments).stdin(Stdio::null());
    resolve_host_names(&mut command);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("ZKD_")) {
        command.env_remove(name);
    }
    command
}

/// Runs zkd with these arguments.
pub(crate) fn zkd(arguments: &[&str]) -> Output {
    command(arguments).output().expect("zkd runs")
}

/// The same for a command that must succeed. Returns what it prints.
#[track_caller]
pub(crate) fn succeed(arguments: &[&str]) -> String {
    let output = zkd(arguments);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?} ended with {}: {said}", output.status);
    String::from_utf8(output.stdout).expect("text")
}
