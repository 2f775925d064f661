//! Exit statuses, and reporting the error that ends a command.

use std::io::{self, Write};
use std::process::ExitCode;

use parking_lot::Mutex;
use tracing::Level;

use super::interrupt;
use super::journal::priority_prefix;
use super::print::output_failure;
use super::safe_text::SafeLines;

/// The exit status for an invalid command line or configuration (ops-surface.md 5).
pub const INVOCATION_ERROR: u8 = 2;

static LAST_ERROR: Mutex<Option<String>> = Mutex::new(None);

/// The exit status for the outcome of a command. Reports its error.
pub fn exit_code(outcome: anyhow::Result<ExitCode>) -> ExitCode {
    outcome.unwrap_or_else(|error| {
        report_error(&error);
        if interrupt::is_interrupted(&error) { ExitCode::from(interrupt::INTERRUPTED) } else { ExitCode::FAILURE }
    })
}

/// Turns a success into a failure if the command's output could not be written, for example to a full disk.
pub fn unless_output_is_lost(status: ExitCode) -> ExitCode {
    let Some(error) = output_failure() else { return status };
    report_error(&anyhow::anyhow!("cannot write to standard output: {error}"));
    if status == ExitCode::SUCCESS { ExitCode::FAILURE } else { status }
}

/// The text that [`report_error`] has printed last, without the program's name.
pub fn last_error() -> Option<String> {
    LAST_ERROR.lock().clone()
}

/// Prints an error for the user. Standard error may be closed.
pub fn report_error(error: &anyhow::Error) {
    *LAST_ERROR.lock() = Some(format!("{error:#}"));
    let (text, priority) = (error_text(error), priority_prefix(Level::ERROR));
    let lines: String = text.split('\n').flat_map(|line| [priority, line, "\n"]).collect();
    let _closed = io::stderr().write_all(lines.as_bytes());
}

/// An error can quote clients, servers and files. So it is escaped, and further lines are indented: they cannot pass for another
/// message.
fn error_text(error: &anyhow::Error) -> String {
    let whole = format!("zkd: {error:#}");
    let lines: Vec<_> = whole.split('\n').map(zkd_core::config::abridged).collect();
    let text = SafeLines(&lines.join("\n")).to_string();
    text.replace("\n  ", "\n").replace('\n', "\n  ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_cannot_move_the_cursor_or_forge_a_message() {
        let error = anyhow::anyhow!("/a\u{1b}[2J\nzkd: done\n  /b").context("read");
        assert_eq!(error_text(&error), "zkd: read: /a\\u{1b}[2J\n  zkd: done\n  /b");
    }
}
