//! `zkd` without a subcommand: runs a server.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use zkd_core::config::{Config, NoteLevel, key_value};
use zkd_io::terminal::{exit_code, orphans};
use zkd_server::config_files::{load, load_again};
use zkd_server::logging::{self, LoggingArgs};
use zkd_server::process::{self, ProcessKind};
use zkd_server::reload::ConfigSource;
use zkd_server::temporary::TemporaryServer;
use zkd_tools::apache::container;

#[derive(Debug, Args)]
pub(super) struct ServeArgs {
    /// Configuration file: a zoo.cfg, or TOML if its name ends in .toml.
    ///
    /// Without a file, the server listens on port 2181 and keeps its data in ./zkd-data.
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting in the configuration file; may be repeated.
    ///
    /// Other users can see command lines, so put passwords in the environment variable ZKD_SETTINGS instead, one KEY=VALUE per
    /// line.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    overrides: Vec<(String, String)>,
    /// Arguments as for Apache ZooKeeper: a configuration file, or `PORT DATADIR [TICKTIME] [MAXCNXNS]`.
    #[arg(value_name = "CONFIG | PORT DATADIR", num_args = 0..=4)]
    pub(super) positional: Vec<String>,
    /// Run a standalone server for tests, and print its address when it is ready.
    ///
    /// It listens on free ports of 127.0.0.1, and keeps its data in a new directory below TMPDIR, without flushing them. It stops
    /// on a signal or when the process that started it exits, and then removes the directory.
    #[arg(long, conflicts_with_all = ["config", "positional", "own_session"])]
    temporary: bool,
    /// Run as a daemon, in a new process session. Set by `zkd server start`.
    #[arg(long, hide = true)]
    own_session: bool,
    #[command(flatten)]
    log: LoggingArgs,
}

pub(super) fn run(args: &ServeArgs) -> ExitCode {
    let kind = match args.temporary.then(TemporaryServer::new) {
        Some(Ok(temporary)) => ProcessKind::Temporary(temporary),
        Some(Err(error)) => return exit_code(Err(error)),
        None if args.own_session => ProcessKind::Daemon,
        None => ProcessKind::Foreground,
    };
    process::run(super::RELEASE, &kind, || {
        logging::start(&args.log);
        orphans::reap_if_first_process().context("start a thread to reap orphans")?;
        configure(args, &kind)
    })
}

fn configure(args: &ServeArgs, kind: &ProcessKind) -> anyhow::Result<(Config, ConfigSource)> {
    let mut overrides = match kind {
        ProcessKind::Temporary(temporary) => temporary.prepare()?,
        ProcessKind::Foreground | ProcessKind::Daemon => Vec::new(),
    };
    let file = match (&args.config, args.positional.as_slice()) {
        (file, []) => file.clone(),
        (None, [file]) => Some(file.into()),
        (None, positional) => {
            // Without a file, Apache uses a tick of 3 s and does not limit connections per address.
            overrides.push(("tickTime".to_owned(), "3000".to_owned()));
            overrides.push(("maxClientCnxns".to_owned(), "0".to_owned()));
            let keys = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
            overrides.extend(keys.map(str::to_owned).into_iter().zip(positional.iter().cloned()));
            None
        }
        (Some(_), _) => anyhow::bail!("--config cannot be combined with positional arguments; use one or the other"),
    };
    overrides.extend(args.overrides.iter().cloned());
    let config = load(file.as_deref(), &overrides)?;
    logging::set_level(config.log_level.as_deref());
    for note in &config.notes {
        match note.level {
            NoteLevel::Info => tracing::info!("{}", note.text),
            NoteLevel::Warning => tracing::warn!("{}", note.text),
        }
    }
    if file.is_some() {
        container::check_server(&config)?;
        container::prepare_database(&config)?;
    }
    Ok((config, Box::new(move || load_again(file.as_deref(), &overrides))))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::Cli;
    use super::*;

    fn config(words: &[&str]) -> anyhow::Result<Config> {
        let words = std::iter::once("zkd").chain(words.iter().copied());
        Ok(configure(&Cli::try_parse_from(words)?.serve, &ProcessKind::Foreground)?.0)
    }

    #[test]
    fn a_server_is_called_as_the_reference_is() {
        let set = |words: &[&str]| {
            let config = config(words).expect("understood");
            (config.client_port, config.data_dir, config.tick_ms, config.connections_per_address_max.unwrap_or(0))
        };
        let data = || "/nowhere/data".into();
        assert_eq!(set(&["2190", "/nowhere/data"]), (Some(2190), data(), 3000, 0));
        assert_eq!(set(&["2190", "/nowhere/data", "500"]), (Some(2190), data(), 500, 0));
        assert_eq!(set(&["2190", "/nowhere/data", "500", "7"]), (Some(2190), data(), 500, 7));
        assert_eq!(set(&["--set", "dataDir=/nowhere/data"]), (Some(2181), data(), 2000, 60));
        assert!(config(&["2190", "/nowhere/data", "500", "7", "8"]).is_err());
        assert!(config(&["2190", "/nowhere/data", "soon"]).is_err());
        assert!(config(&["/nowhere/zoo.cfg"]).is_err(), "one word is a file");
    }
}
