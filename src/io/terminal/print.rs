//! Prints to standard output and standard error, either of which may be closed.
//!
//! A terminal gets no harmful characters except line ends and tabs. Programs get the text unchanged, so that the output of
//! Apache's tools stays the same. zkd's own tools also put each text from a client through `Safe`, which keeps it on its line
//! and protects pipes and files too.

use std::io::{self, IsTerminal, Write};

use super::safe_text::SafeLines;

/// Clears the terminal.
const CLEAR: &str = "\x1b[H\x1b[2J\x1b[3J";

/// Prints a line to standard error. If that is closed, the line is lost.
pub fn print_error_line(line: impl AsRef<str>) {
    print(io::stderr().lock(), "", &format!("{}\n", line.as_ref()));
}

/// Prints text to standard output.
pub fn print_text(text: &str) {
    print(io::stdout().lock(), "", text);
}

/// Clears the screen, and prints text on it.
pub fn print_screen(text: &str) {
    print(io::stdout().lock(), CLEAR, text);
}

/// Prints many lines to standard output with few system calls. The last ones are printed when it is dropped.
#[derive(Default)]
pub struct LineBuffer(String);

impl LineBuffer {
    const BYTES_MAX: usize = 8 << 10;

    /// Adds a line, which has no line end yet.
    pub fn push(&mut self, line: &str) {
        self.0.extend([line, "\n"]);
        if self.0.len() >= Self::BYTES_MAX {
            print_text(&self.0);
            self.0.clear();
        }
    }
}

impl Drop for LineBuffer {
    fn drop(&mut self) {
        print_text(&self.0);
    }
}

fn print(mut out: impl Write + IsTerminal, control: &str, text: &str) {
    let text = if out.is_terminal() { format!("{control}{}", SafeLines(text)) } else { format!("{control}{text}") };
    let _gone = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
