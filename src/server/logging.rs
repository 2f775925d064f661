//! Logging to standard error: as text, or as JSON with `--log-format json`.

use std::io;

use clap::{Args, ValueEnum};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::server::recent_events::{RecentEvents, is_kept};

#[derive(Debug, Args)]
pub(crate) struct LoggingArgs {
    /// Format of log lines.
    #[arg(long, value_enum, default_value_t = LogFormat::Text, global = true)]
    log_format: LogFormat,
    /// Lowest level that is logged: error, warn, info, debug or trace; or a filter like info,zkd::net=debug. The environment
    /// variable RUST_LOG overrides it.
    #[arg(long, default_value = "info", global = true)]
    log_level: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

/// Starts logging.
///
/// # Errors
/// When the filter is invalid.
pub(crate) fn start(args: &LoggingArgs) -> anyhow::Result<()> {
    let filter = match std::env::var("RUST_LOG") {
        Ok(filter) if !filter.is_empty() => EnvFilter::try_new(filter)?,
        _ => EnvFilter::try_new(&args.log_level)?,
    };
    // If a line cannot be written, because the disk is full or the reader is gone, it is lost: an error could not be written
    // either.
    let lines = tracing_subscriber::fmt::layer().with_writer(io::stderr).log_internal_errors(false);
    let lines = match args.log_format {
        LogFormat::Text => lines.with_ansi(io::IsTerminal::is_terminal(&io::stderr())).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let recent = RecentEvents.with_filter(filter_fn(is_kept).with_max_level_hint(LevelFilter::INFO));
    tracing_subscriber::registry().with(lines.with_filter(filter)).with(recent).init();
    Ok(())
}
