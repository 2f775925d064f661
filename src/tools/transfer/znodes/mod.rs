//! `zkd get`, `put`, `ls` and `rm`: single znodes and subtrees for scripts, with the connection options of the other commands.

pub mod get;
pub mod ls;
pub mod put;
pub mod rm;

use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use zkd_client::{Client, ClientError};
use zkd_core::wire::proto::{ErrorCode, Stat};
use zkd_io::terminal::interrupt::Interrupt;

use super::connect::{connect, explain};
use super::identities::SessionIdentities;
use crate::common::connect_args::{ConnectArgs, LOCAL_SERVER};
use crate::common::contract::Format;

/// The session of one command.
struct Session<'a> {
    client: &'a Client,
    format: Format,
    interrupt: Interrupt,
}

/// Runs `work` in a session whose server has every write to `path` that was acknowledged before. The previous command of a
/// script may have used another member.
fn in_session(
    options: &ConnectArgs,
    path: &str,
    work: impl FnOnce(&Session<'_>) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    let interrupt = Interrupt::listen()?;
    let remote = options.open_for_sessions(LOCAL_SERVER)?;
    let (client, _) = connect(&remote, &SessionIdentities(remote.logins.clone()), &interrupt)?;
    let session = Session { client: &client, format: Format::of(remote.json), interrupt };
    let synced = client.wait_or_repeat(client.sync(path), || client.sync(path));
    let status = synced.map_err(|error| session.explain(error)).and_then(|()| work(&session));
    client.close();
    status
}

impl Session<'_> {
    /// An error with what the user can do about it.
    fn explain(&self, error: ClientError) -> anyhow::Error {
        match &error {
            ClientError::Code { code: ErrorCode::NO_NODE, path: Some(path) } => anyhow!("{path} does not exist"),
            ClientError::Code { code: ErrorCode::BAD_VERSION, path: Some(path) } => {
                anyhow!("{path} no longer has the version in --if-version: another client has just changed it")
            }
            _ => explain(self.client, error),
        }
    }

    /// The same for a write, which a server may carry out although its response is lost.
    fn explain_write(&self, error: ClientError) -> anyhow::Error {
        let is_in_doubt = error.is_connection_lost();
        let error = self.explain(error);
        if is_in_doubt { error.context("the change may or may not have been made") } else { error }
    }
}

/// Applies `--if-version`.
fn check_version(path: &str, stat: &Stat, expected: Option<i32>) -> anyhow::Result<()> {
    let (found, expected) = (stat.version, expected.unwrap_or(stat.version));
    ensure!(found == expected, "nothing was changed: {path} has version {found}, not {expected}");
    Ok(())
}
