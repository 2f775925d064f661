//! `zkd` without a subcommand: runs a server.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::hidden_settings;
use super::logging::{self, LogArgs};
use super::misread_directories;
use super::signals::{self, HangUp, Signals, StartupSignals};
use super::{INVOCATION_ERROR, report_error};
use crate::config::{self, Config, NoteLevel};
use crate::node::{Server, ServerError, ServiceManager, Settings};
use crate::pipeline::audit_server;

#[derive(Debug, Args)]
pub(super) struct ServeArgs {
    /// Configuration file: a zoo.cfg, or the same settings as TOML if its name ends in .toml. Without a file, the server uses
    /// port 2181 and keeps its data in ./zkd-data.
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting of the file; may be repeated. Other users can see command lines, so put passwords into the environment
    /// variable ZKD_SETTINGS instead, one KEY=VALUE on each line.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    overrides: Vec<(String, String)>,
    /// The arguments of Apache ZooKeeper: a configuration file, or PORT DATADIR [TICKTIME] [MAXCNXNS].
    #[arg(value_name = "CONFIG | PORT DATADIR", num_args = 0..=4)]
    positional: Vec<String>,
    /// Runs as a daemon, in a session of its own: `zkd server start` sets it.
    #[arg(long, hide = true)]
    own_session: bool,
    #[command(flatten)]
    log: LogArgs,
}

pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
        None => Err("expected KEY=VALUE".to_owned()),
    }
}

pub(super) fn run(args: &ServeArgs) -> ExitCode {
    let hang_up = HangUp::of(args.own_session);
    let early = match StartupSignals::listen(hang_up) {
        Ok(early) => early,
        Err(error) => {
            report_error(&anyhow::Error::new(error).context("listen to signals"));
            return ExitCode::FAILURE;
        }
    };
    if args.own_session {
        // This fails if the process already leads a process group. Then there is no terminal that it could lose.
        let _has_one = rustix::process::setsid();
    }
    let configured = logging::start(&args.log).and_then(|()| configure(args));
    let settings = match configured.and_then(|config| Ok(Settings::from_config(&config)?)) {
        Ok(settings) => settings,
        Err(error) => {
            report_error(&error);
            return ExitCode::from(INVOCATION_ERROR);
        }
    };
    keep_files_private();
    take_descriptors();
    take_small_pages();
    match serve(&settings, early, hang_up) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::from(error.exit_code())
        }
    }
}

/// New files hold data or passwords, so other users may not read them. The group may.
pub(super) fn keep_files_private() {
    let others = Mode::WGRP | Mode::RWXO;
    let mask = rustix::process::umask(others);
    rustix::process::umask(mask | others);
}

/// Raises the limit of open files as far as the system allows, as Java does: each connection takes a descriptor.
fn take_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::debug!(%error, "cannot raise the limit of open files; it stays as it is");
    }
}

/// Switches huge pages off. The kernel clears and counts a huge page as a whole, even if little of it is used
/// (docs/performance.md).
fn take_small_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot switch huge pages off");
    }
}

fn configure(args: &ServeArgs) -> anyhow::Result<Config> {
    let mut overrides = Vec::new();
    let file = match (&args.config, args.positional.as_slice()) {
        (file, []) => file.clone(),
        (None, [file]) => Some(file.into()),
        (None, positional) => {
            // Without a file, Apache has a tick of 3 s and no limit of connections per address (CF-02).
            overrides.push(("tickTime".to_owned(), "3000".to_owned()));
            overrides.push(("maxClientCnxns".to_owned(), "0".to_owned()));
            let keys = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
            overrides.extend(keys.map(str::to_owned).into_iter().zip(positional.iter().cloned()));
            None
        }
        (Some(_), _) => anyhow::bail!(
            "the command line names a configuration file with --config and has other arguments; give only one of them"
        ),
    };
    overrides.extend(args.overrides.iter().cloned());
    let config = load(file.as_deref(), &overrides)?;
    for note in &config.notes {
        match note.level {
            NoteLevel::Info => tracing::info!("{}", note.text),
            NoteLevel::Warning => tracing::warn!("{}", note.text),
        }
    }
    Ok(config)
}

/// Reads the configuration file and `myid`, and the other files that belong to them if they exist: the dynamic configuration, a
/// proposed one, and the passwords. Fails if the data are under another spelling of `dataDir` or `dataLogDir`.
pub(super) fn load(file: Option<&Path>, overrides: &[(String, String)]) -> anyhow::Result<Config> {
    let overrides = &[&hidden_settings::from_environment(), overrides].concat();
    let name = file.map_or_else(|| "embedded defaults".to_owned(), |file| file.display().to_string());
    let bytes = file.map(read_bytes).transpose()?.unwrap_or_default();
    let mut config = match file {
        Some(_) => Config::parse(&name, &config::decode(&bytes), overrides)?,
        None => Config::parse_embedded(overrides)?,
    };
    // Before `myid` is missed: it is in the other directory, too.
    misread_directories::check(&mut config, &name, &bytes, overrides)?;
    if let Some(dynamic) = config.dynamic_file.clone() {
        config.merge_dynamic(&dynamic.display().to_string(), &read(&dynamic)?)?;
        let next = format!("{name}.dynamic.next");
        if config.reconfig && Path::new(&next).is_file() {
            config.merge_proposed(&next, &read(Path::new(&next))?)?;
        }
    }
    if let Some(jaas) = config.sasl.file.clone() {
        let text = read(&jaas).context("java.security.auth.login.config")?;
        config.merge_jaas(&jaas.display().to_string(), &text)?;
    }
    let my_id = my_id(&config)?;
    let original = format!("{name}.bak");
    // Only a reconfiguration can add a server that its own lines do not name.
    if let Some(id) = my_id.filter(|id| config.reconfig && config.dynamic_file.is_some() && config.is_not_a_member(*id))
        && Path::new(&original).is_file()
    {
        config.find_own_server_line(&name, &read(Path::new(&original))?, id).with_context(|| original.clone())?;
    }
    config.set_my_id(&name, my_id)?;
    if let Some(file) = file {
        config.set_file(std::path::absolute(file).context("find the current directory")?, overrides);
    }
    Ok(config)
}

pub(super) fn read(file: &Path) -> anyhow::Result<String> {
    Ok(config::decode(&read_bytes(file)?))
}

fn read_bytes(file: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(file).with_context(|| format!("read {}", file.display()))
}

/// The content of `myid`; `None` without that file.
fn my_id(config: &Config) -> anyhow::Result<Option<u8>> {
    let file = config.data_dir.join("myid");
    if !file.is_file() {
        return Ok(None);
    }
    let my_id = config::parse_myid(&read(&file)?).with_context(|| format!("read {}", file.display()))?;
    Ok(Some(my_id))
}

/// Runs the server. Until it serves, `early` handles signals.
fn serve(settings: &Settings, early: StartupSignals, hang_up: HangUp) -> Result<(), ServerError> {
    let runtime = signals::runtime()?;
    let service_manager = ServiceManager::from_environment();
    let server = Server::start(settings).inspect_err(|_| {
        if let Some(user) = &settings.audit {
            audit_server(user, "serverStart", "failure");
        }
    })?;
    runtime.block_on(async {
        let mut signals = Signals::listen(hang_up)?;
        drop(early);
        service_manager.started(server.view());
        let asked_to_stop = async {
            signals.asked_to_stop().await;
            service_manager.stopping();
        };
        server.run(asked_to_stop).await
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::Cli;
    use super::*;

    fn config(words: &[&str]) -> anyhow::Result<Config> {
        let words = std::iter::once("zkd").chain(words.iter().copied());
        configure(&Cli::try_parse_from(words)?.serve)
    }

    #[test]
    fn a_server_is_called_as_the_reference_is() {
        let set = |words: &[&str]| {
            let config = config(words).expect("understood");
            (config.client_port, config.data_dir, config.tick_ms, config.connections_per_address_max)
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
