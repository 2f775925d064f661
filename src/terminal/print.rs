//! Prints to standard output and standard error, either of which may be closed.

use std::io::{self, Write};

/// Prints a line to standard error. If that is closed, the line is lost.
pub(crate) fn print_error_line(line: impl AsRef<str>) {
    let _gone = io::stderr().lock().write_all(format!("{}\n", line.as_ref()).as_bytes());
}

/// Prints text to standard output as it is.
pub(crate) fn print_text(text: &str) {
    let mut out = io::stdout().lock();
    let _gone = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
