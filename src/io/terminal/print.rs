//! Prints to standard output and standard error. A failure does not interrupt the command, which may be halfway through a change:
//! it is recorded, and decides the exit status.
//!
//! A terminal gets no harmful characters except line ends and tabs. Programs get the text unchanged, so that the output of
//! Apache's tools stays the same. zkd's own tools also put each text from a client through `Safe`, which keeps it on its line
//! and protects pipes and files too.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use super::safe_text::SafeLines;

/// Clears the terminal.
const CLEAR: &str = "\x1b[H\x1b[2J\x1b[3J";

static HAS_PRINTED: AtomicBool = AtomicBool::new(false);
static OUTPUT_FAILURE: OnceLock<io::Error> = OnceLock::new();

/// Whether this module has printed anything to standard output.
pub fn has_printed() -> bool {
    HAS_PRINTED.load(Ordering::Relaxed)
}

/// Whether a write to standard output has failed, so that a command which only prints can end.
pub fn is_output_closed() -> bool {
    OUTPUT_FAILURE.get().is_some()
}

/// Why some of the standard output is lost. A reader that has closed its pipe, as `head` does, has lost nothing that it wanted.
pub(super) fn output_failure() -> Option<&'static io::Error> {
    OUTPUT_FAILURE.get().filter(|error| error.kind() != ErrorKind::BrokenPipe)
}

/// Prints a line to standard error. If that is closed, the line is lost.
pub fn print_error_line(line: impl AsRef<str>) {
    let _closed = print(io::stderr().lock(), "", format!("{}\n", line.as_ref()).as_bytes());
}

/// Prints text to standard output.
pub fn print_text(text: &str) {
    print_output("", text.as_bytes());
}

/// Prints data to standard output. A pipe or a file gets exactly these bytes.
pub fn print_bytes(bytes: &[u8]) {
    print_output("", bytes);
}

/// Clears the screen, and prints text on it.
pub fn print_screen(text: &str) {
    print_output(CLEAR, text.as_bytes());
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

fn print_output(control: &str, bytes: &[u8]) {
    HAS_PRINTED.fetch_or(!bytes.is_empty(), Ordering::Relaxed);
    if let Err(error) = print(io::stdout().lock(), control, bytes) {
        let _is_not_the_first = OUTPUT_FAILURE.set(error);
    }
}

fn print(mut out: impl Write + IsTerminal, control: &str, bytes: &[u8]) -> io::Result<()> {
    if out.is_terminal() {
        out.write_all(format!("{control}{}", SafeLines(&String::from_utf8_lossy(bytes))).as_bytes())?;
    } else {
        out.write_all(&[control.as_bytes(), bytes].concat())?;
    }
    out.flush()
}
