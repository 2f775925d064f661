//! Logging to standard error: as text, or as JSON with `--log-format json`.
//!
//! Messages and fields contain text from clients. All of it is escaped here, so one event is always one line.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::sync::{Arc, OnceLock};

use clap::{Args, ValueEnum};
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};
use zkd_core::config::{LOG_FILTERS, log_filter};
use zkd_core::events::TIMELINE;
use zkd_core::wire::text::is_harmful;
use zkd_io::terminal::journal::{is_journal, priority_prefix};
use zkd_io::terminal::safe_text::Safe;

use crate::journal_limit::JournalLimit;
use crate::log_filter::{LogFilter, name_in_log};
use crate::log_queue::{Importance, LogQueue};
use crate::recent_events::{RecentEvents, is_kept};

/// The target of the audit log, whose fields are separated by tabs.
const AUDIT: &str = "audit";

/// Replaces the filter; and the filter that applies without `logLevel`.
static FILTER: OnceLock<(reload::Handle<LogFilter, Registry>, String)> = OnceLock::new();
/// Only a server has a queue.
static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();
/// Where the log goes, and in which format.
static OUTPUT: OnceLock<LogOutput> = OnceLock::new();

#[derive(Debug, Args)]
#[expect(missing_docs, reason = "clap would print a comment in the help")]
pub struct LoggingArgs {
    /// Format of log lines.
    #[arg(long, value_enum, default_value_t = LogFormat::Text, global = true)]
    log_format: LogFormat,
    /// Lowest level that is logged: error, warn, info, debug or trace; or a filter like info,zkd::net=debug. The environment
    /// variable RUST_LOG overrides it, and a server's setting logLevel overrides both.
    #[arg(long, default_value = "info", global = true, value_parser = parse_level)]
    log_level: String,
}

impl LoggingArgs {
    /// Only warnings and errors, as text.
    pub fn warnings() -> Self {
        Self { log_format: LogFormat::Text, log_level: "warn".to_owned() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

fn parse_level(text: &str) -> Result<String, String> {
    log_filter(text).ok_or_else(|| format!("expected {LOG_FILTERS}"))
}

/// A quieter log must not switch off the audit log by accident. The library for buckets would log each attempt of each request.
/// A later directive for the same target takes precedence.
fn filter_for(level: &str) -> LogFilter {
    LogFilter::new(&format!("{AUDIT}=info,object_store::client::retry=off,{level},{TIMELINE}=off"))
}

/// Whether a line in the text format belongs to the audit log.
pub fn is_audit_line(line: &str) -> bool {
    line.split_whitespace().nth(2).and_then(|target| target.strip_suffix(':')) == Some(AUDIT)
}

/// Starts logging.
pub fn start(args: &LoggingArgs) {
    let variable = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty()).map(|text| parse_level(&text));
    let level = variable.clone().and_then(Result::ok).unwrap_or_else(|| args.log_level.clone());
    let (filter, handle) = reload::Layer::new(filter_for(&level));
    let _first_call = FILTER.set((handle, level));
    let output = LogOutput { format: args.log_format, is_terminal: io::stderr().is_terminal() };
    let _first_call = OUTPUT.set(output);
    // If a line cannot be written, because the disk is full or the reader is gone, it is lost: an error could not be written
    // either.
    let lines = tracing_subscriber::fmt::layer().with_writer(output).with_ansi(false).log_internal_errors(false);
    let lines = match args.log_format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let recent = RecentEvents.with_filter(filter_fn(is_kept).with_max_level_hint(LevelFilter::INFO));
    tracing_subscriber::registry().with(lines.with_filter(filter)).with(recent).init();
    // It may be meant for another program.
    if let Some(Err(reason)) = variable {
        tracing::warn!(reason, "ignoring RUST_LOG");
    }
}

/// From now on logging does not block. [`flush`] has to follow before the process exits.
pub(super) fn queue_lines() -> io::Result<()> {
    let journal = is_journal().then(JournalLimit::of_own_unit).flatten();
    let _first_call = QUEUE.set(LogQueue::start(io::stderr(), journal)?);
    Ok(())
}

/// Whether a person reads the log as it is written.
pub(super) fn is_text_on_terminal() -> bool {
    OUTPUT.get().is_some_and(|output| output.is_terminal && output.format == LogFormat::Text)
}

/// Writes lines without times and levels between two log lines of a server. The caller has escaped the text.
pub(super) fn write_paragraph(text: &str) {
    if let Some(queue) = QUEUE.get() {
        queue.push(text.as_bytes(), Importance::Info);
    }
}

/// Waits a limited time until all lines are written. Returns false if audit entries may be left.
pub(super) fn flush() -> bool {
    QUEUE.get().is_none_or(|queue| queue.flush())
}

/// How many lines were dropped because standard error did not take them, or journald may not have.
pub(super) fn dropped_lines() -> u64 {
    QUEUE.get().map_or(0, |queue| queue.dropped())
}

/// Applies the setting `logLevel`; with `None`, `RUST_LOG` or `--log-level` applies again.
pub fn set_level(level: Option<&str>) {
    let Some((handle, at_start)) = FILTER.get() else { return };
    let _subscriber_is_global = handle.reload(filter_for(level.unwrap_or(at_start)));
}

/// Standard error.
#[derive(Clone, Copy)]
struct LogOutput {
    format: LogFormat,
    is_terminal: bool,
}

/// Writes one event, which the formatter passes in a single call.
struct EventWriter {
    format: LogFormat,
    level: Level,
    target: String,
    /// The parameter of the escape sequence that colours the line.
    colour: Option<u8>,
}

impl MakeWriter<'_> for LogOutput {
    type Writer = EventWriter;

    fn make_writer(&self) -> EventWriter {
        EventWriter { format: self.format, level: Level::INFO, target: String::new(), colour: None }
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> EventWriter {
        let colour = match *event.level() {
            Level::ERROR => Some(31),
            Level::WARN => Some(33),
            _ => None,
        };
        let colour = colour.filter(|_| self.is_terminal && self.format == LogFormat::Text);
        EventWriter { format: self.format, level: *event.level(), target: event.target().to_owned(), colour }
    }
}

impl EventWriter {
    fn is_audit(&self) -> bool {
        self.target == AUDIT
    }

    /// The formatter has written the path of the module. Users' text follows it in a text line, and has no bare quotes in JSON.
    fn with_name_of_module(&self, event: &str) -> String {
        let field = |target: &str| match self.format {
            LogFormat::Text => format!(" {target}:"),
            LogFormat::Json => format!(r#"}},"target":"{target}""#),
        };
        event.replacen(&field(&self.target), &field(&name_in_log(&self.target)), 1)
    }

    fn importance(&self) -> Importance {
        match self.level {
            Level::ERROR | Level::WARN => Importance::Problem,
            _ if self.is_audit() => Importance::Audit,
            Level::INFO => Importance::Info,
            _ => Importance::Debug,
        }
    }

    fn line(&self, event: &str) -> String {
        let event = self.with_name_of_module(event.strip_suffix('\n').unwrap_or(event));
        let priority = priority_prefix(self.level);
        let mut line = String::with_capacity(priority.len() + event.len() + 1) + priority;
        for c in event.chars() {
            let _infallible = match self.format {
                _ if !is_harmful(c) || (c == '\t' && self.is_audit()) => line.write_char(c),
                LogFormat::Text => write!(line, "{}", Safe(c.encode_utf8(&mut [0; 4]))),
                // In JSON they can only be inside strings.
                LogFormat::Json => {
                    c.encode_utf16(&mut [0; 2]).iter().try_for_each(|unit| write!(line, "\\u{unit:04x}"))
                }
            };
        }
        match self.colour {
            Some(colour) => format!("\x1b[{colour}m{line}\x1b[0m\n"),
            None => line + "\n",
        }
    }
}

impl Write for EventWriter {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = self.line(&String::from_utf8_lossy(event));
        match QUEUE.get() {
            Some(queue) => queue.push(line.as_bytes(), self.importance()),
            None => io::stderr().write_all(line.as_bytes())?,
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(format: LogFormat, target: &str, event: &str) -> String {
        EventWriter { format, level: Level::INFO, target: target.to_owned(), colour: None }.line(event)
    }

    #[test]
    fn a_module_gets_its_name_and_the_message_stays() {
        let text = line(LogFormat::Text, "zkd_io::net", "INFO zkd_io::net: path=/ zkd_io::net:");
        assert_eq!(text, "INFO zkd::net: path=/ zkd_io::net:\n");
        let json =
            line(LogFormat::Json, "zkd_io::net", r#"{"fields":{"target":"zkd_io::net"},"target":"zkd_io::net"}"#);
        assert_eq!(json.trim_end(), r#"{"fields":{"target":"zkd_io::net"},"target":"zkd::net"}"#);
    }

    #[test]
    fn an_event_is_one_line_and_only_the_audit_log_has_tabs() {
        let event = "path=/a\nERROR forged\r\u{1b}[2K\u{202e}\tü\n";
        assert_eq!(line(LogFormat::Text, "zkd", event), "path=/a\\nERROR forged\\r\\u{1b}[2K\\u{202e}\\tü\n");
        assert_eq!(
            line(LogFormat::Text, AUDIT, "user=a\u{202e}\tresult=success\n"),
            "user=a\\u{202e}\tresult=success\n"
        );
    }

    #[test]
    fn json_keeps_its_meaning() {
        let text = "a\u{7f}\u{9b}\u{202e}\u{e0041}\n";
        let line = line(LogFormat::Json, "zkd", &(serde_json::to_string(text).expect("a string") + "\n"));
        assert!(!line.trim_end().contains(is_harmful), "{line:?}");
        assert_eq!(serde_json::from_str::<String>(&line).expect("valid"), text);
    }
}
