//! The server's process: signals, resource limits, the service manager and the exit status.

use std::future::pending;
use std::process::ExitCode;

use futures_util::future::Either;
use rustix::fs::Mode;
use tokio::runtime::Runtime;
use zkd_core::config::Config;
use zkd_core::database::pipeline::audit_server;
use zkd_io::memory::free_pages;
use zkd_io::platform;
use zkd_io::sockets::resolve::choose_families;
use zkd_io::terminal::signals::{self, HangUp, Signals, StartupSignals};
use zkd_io::terminal::{INVOCATION_ERROR, report_error};

use super::admin::user_name;
use super::node::{Server, ServerError, ServerSettings, ServiceManager};
use super::reload::{ConfigSource, ServerReloader, socket};
use super::script_settings;
use super::temporary::TemporaryServer;
use super::{greeting, logging};

/// How long a server's process lives, besides until a signal stops it.
#[derive(Clone, Debug)]
pub enum ProcessKind {
    /// It ends with its terminal.
    Foreground,
    /// It has a process session of its own.
    Daemon,
    /// It ends with its parent, and its data with it.
    Temporary(TemporaryServer),
}

impl ProcessKind {
    /// The exit status after an orderly stop for a signal.
    ///
    /// A JVM's is 128 plus the signal's number, and units for zkServer.sh rely on that: their reload ends the server, and
    /// `Restart=on-failure` starts the next one. A shell or a container gets 0, as from `zkd` itself.
    fn status_after(&self, signal: i32) -> u8 {
        let is_service = matches!(self, Self::Daemon) || std::env::var_os("INVOCATION_ID").is_some();
        if is_service && script_settings::is_started_by_script() {
            u8::try_from(128 + signal).unwrap_or(u8::MAX)
        } else {
            0
        }
    }

    fn clean_up(&self) {
        if let Self::Temporary(temporary) = self {
            temporary.clean_up();
        }
    }
}

/// Runs a server until it stops. Signals are handled before `configure` is called. That returns the configuration, and how
/// a reload reads it again. `release` is the version of the program, for the greeting.
pub fn run(
    release: &str,
    kind: &ProcessKind,
    configure: impl FnOnce() -> anyhow::Result<(Config, ConfigSource)>,
) -> ExitCode {
    let code = start_and_serve(release, kind, configure);
    kind.clean_up();
    // Only the exit status can still tell that audit entries are lost.
    if logging::flush() || code != ExitCode::SUCCESS { code } else { ExitCode::FAILURE }
}

fn start_and_serve(
    release: &str,
    kind: &ProcessKind,
    configure: impl FnOnce() -> anyhow::Result<(Config, ConfigSource)>,
) -> ExitCode {
    let own_session = matches!(kind, ProcessKind::Daemon);
    let (hang_up, interrupted) = (HangUp::of(own_session), kind.clone());
    let before_exit = move |signal| {
        interrupted.clean_up();
        interrupted.status_after(signal)
    };
    // The handlers for an orderly stop come first. They keep a signal until the server runs.
    let handlers = signals::runtime().and_then(|runtime| {
        let orderly = runtime.block_on(async { Signals::listen(hang_up) })?;
        Ok((runtime, orderly, StartupSignals::listen(hang_up, before_exit)?))
    });
    let handlers = match handlers {
        Ok(handlers) => handlers,
        Err(error) => {
            report_error(&anyhow::Error::new(error).context("install signal handlers"));
            return ExitCode::FAILURE;
        }
    };
    if own_session {
        // This fails if the process already leads a process group. Then there is no terminal that it could lose.
        let _has_one = rustix::process::setsid();
    }
    let configured = configure().and_then(|configured| Ok((ServerSettings::from_config(&configured.0)?, configured)));
    let (settings, configured) = match configured {
        Ok(both) => both,
        Err(error) => {
            report_error(&error);
            return ExitCode::from(INVOCATION_ERROR);
        }
    };
    choose_families(&settings.config);
    keep_files_private();
    raise_descriptor_limit();
    disable_huge_pages();
    match serve(release, &settings, configured, kind, handlers) {
        Ok(signal) => ExitCode::from(signal.map_or(0, |signal| kind.status_after(signal))),
        Err(error) => {
            tracing::error!("{}", zkd_core::config::abridged(&error.to_string()));
            ExitCode::from(error.exit_code())
        }
    }
}

/// New files hold data or passwords, so other users may not read them. The group may.
pub fn keep_files_private() {
    let others = Mode::WGRP | Mode::RWXO;
    let mask = rustix::process::umask(others);
    rustix::process::umask(mask | others);
}

/// Raises the limit of open files as far as the system allows, as Java does: each connection takes a descriptor.
fn raise_descriptor_limit() {
    if let Err(error) = platform::raise_descriptor_limit() {
        tracing::debug!(%error, "cannot raise the limit of open files; it stays as it is");
    }
}

/// Disables transparent huge pages. The kernel clears and counts a huge page as a whole, even if little of it is used
/// (docs/internals/design.md).
fn disable_huge_pages() {
    if let Err(error) = platform::disable_huge_pages() {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
}

/// Runs the server. Until a client can connect, `early` handles signals. Returns the signal that has stopped it, if one has.
fn serve(
    release: &str,
    settings: &ServerSettings,
    (config, source): (Config, ConfigSource),
    kind: &ProcessKind,
    (runtime, mut signals, early): (Runtime, Signals, StartupSignals),
) -> Result<Option<i32>, ServerError> {
    logging::queue_lines()?;
    let service_manager = ServiceManager::from_environment();
    let server = Server::start(settings, || drop(early), |live| ServerReloader::start(source, config, live))
        .inspect_err(|_| {
            if settings.config.audit {
                audit_server(&user_name(), "serverStart", "failure");
            }
        })?;
    greeting::greet(release, settings, &server);
    runtime.spawn(free_pages::free_on_request());
    runtime.block_on(async {
        socket::listen(server.view().clone());
        service_manager.started(server.view());
        let orphaned = match kind {
            ProcessKind::Temporary(temporary) => Either::Left(temporary.attend(&server)),
            ProcessKind::Foreground | ProcessKind::Daemon => Either::Right(pending()),
        };
        let mut stopped_by = None;
        let asked_to_stop = async {
            tokio::select! {
                signal = signals.stopping_signal() => stopped_by = Some(signal),
                () = orphaned => {}
            }
            service_manager.stopping();
        };
        server.run(asked_to_stop).await?;
        Ok(stopped_by)
    })
}
