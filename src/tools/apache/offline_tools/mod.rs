//! Apache's tools for a server's data files: `zkTxnLogToolkit.sh`, `zkSnapShotToolkit.sh`, `zkSnapshotComparer.sh` and
//! `zkSnapshotRecursiveSummaryToolkit.sh`.
//!
//! Scripts parse their output, so it matches Apache's byte for byte. There are two exceptions: on a terminal, control
//! characters in paths and data are escaped; and where Apache prints a stack trace, zkd prints one line that names the file.

mod comparer;
mod java_text;
mod log_chopper;
mod raw_log;
mod snapshot_formatter;
mod snapshot_tree;
mod summary;
mod txn_log_toolkit;
mod txn_text;

use std::fs::File;
use std::io::{self, BufReader, IsTerminal, Read, Write};
use std::path::Path;
use std::process::ExitCode;

use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::SafeWriter;

/// Why a tool exits early.
#[derive(Debug)]
enum ToolExit {
    /// Apache's message and exit code.
    Apache { message: String, code: u8 },
    /// Apache's usage on standard output, after a message.
    Usage { message: Option<String>, code: u8 },
    /// An error for which Apache prints a stack trace and exits with status 1.
    Other(anyhow::Error),
}

impl From<anyhow::Error> for ToolExit {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(error)
    }
}

impl From<io::Error> for ToolExit {
    fn from(error: io::Error) -> Self {
        Self::Other(error.into())
    }
}

fn apache(message: impl Into<String>, code: u8) -> ToolExit {
    ToolExit::Apache { message: message.into(), code }
}

type ToolResult<T = ()> = Result<T, ToolExit>;

/// Runs a tool with buffered output.
fn run(usage: &str, tool: impl FnOnce(&mut dyn Write) -> ToolResult) -> ExitCode {
    let mut out = io::BufWriter::with_capacity(OUTPUT_BYTES, io::stdout().lock());
    let ended = if io::stdout().is_terminal() { tool(&mut SafeWriter(&mut out)) } else { tool(&mut out) };
    if let Err(ToolExit::Usage { message, .. }) = &ended {
        message.iter().for_each(print_error_line);
        let _closed = out.write_all(usage.as_bytes());
    }
    let flushed = out.flush().map_err(|error| ToolExit::Other(error.into()));
    match ended.and(flushed) {
        Ok(()) => ExitCode::SUCCESS,
        Err(ToolExit::Apache { message, code }) => {
            print_error_line(message);
            ExitCode::from(code)
        }
        Err(ToolExit::Usage { code, .. }) => ExitCode::from(code),
        // The reader may have closed the pipe, as `head` does.
        Err(ToolExit::Other(error)) if is_closed(&error) => ExitCode::SUCCESS,
        Err(ToolExit::Other(error)) => {
            zkd_io::terminal::report_error(&error);
            ExitCode::FAILURE
        }
    }
}

fn is_closed(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

pub(super) fn txn_log_toolkit(args: &[String]) -> ExitCode {
    run(txn_log_toolkit::USAGE, |out| txn_log_toolkit::run(args, out))
}

pub(super) fn snapshot_formatter(args: &[String]) -> ExitCode {
    run("", |out| snapshot_formatter::run(args, out))
}

pub(super) fn snapshot_comparer(args: &[String]) -> ExitCode {
    run(comparer::USAGE, |out| comparer::run(args, out))
}

pub(super) fn snapshot_summary(args: &[String]) -> ExitCode {
    run("", |out| summary::run(args, out))
}

/// Opens a file. The error names it.
fn open(path: &str) -> anyhow::Result<BufReader<File>> {
    let named = |error: io::Error| anyhow::anyhow!("{path}: {error}");
    let file = File::open(path).map_err(named)?;
    if file.metadata().map_err(named)?.is_dir() {
        anyhow::bail!("{path} is a directory, not a file");
    }
    Ok(BufReader::with_capacity(OUTPUT_BYTES, file))
}

/// Parses an `int` as Java does.
fn int(text: &str) -> ToolResult<i32> {
    text.parse().map_err(|_| ToolExit::Other(anyhow::anyhow!("invalid number {text:?}: expected an integer")))
}

/// The last part of a path.
fn file_name(path: &str) -> &str {
    Path::new(path).file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Reads one byte. Returns `None` at the end of the file.
fn next_byte(source: &mut impl Read) -> io::Result<Option<u8>> {
    let mut byte = [0];
    match source.read_exact(&mut byte) {
        Ok(()) => Ok(Some(byte[0])),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

const OUTPUT_BYTES: usize = 64 << 10;
/// Apache's exit codes: an error, and an invalid command line or file.
const FAILED: u8 = 1;
const INVALID: u8 = 2;
