//! Exit statuses, and reporting the error that ends a command.

use std::io::{self, Write};
use std::process::ExitCode;

use super::interrupt;

/// The exit status for an invalid command line or configuration (CF-01).
pub(crate) const INVOCATION_ERROR: u8 = 2;

pub(crate) fn exit_code(outcome: anyhow::Result<ExitCode>) -> ExitCode {
    outcome.unwrap_or_else(|error| {
        report_error(&error);
        if interrupt::is_interrupted(&error) { ExitCode::from(interrupt::INTERRUPTED) } else { ExitCode::FAILURE }
    })
}

/// Prints an error for the user. Standard error may be closed.
pub(crate) fn report_error(error: &anyhow::Error) {
    let _closed = writeln!(io::stderr(), "zkd: {error:#}");
}
