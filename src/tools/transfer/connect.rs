//! Connects to a running ensemble, and turns error codes into advice for the user.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::bail;

use super::identities::SessionIdentities;
use crate::client::{Client, ClientError, ConnectString, KeeperState, SessionState};
use crate::terminal::interrupt::Interrupt;
use crate::tools::client_args::ClientArgs;
use crate::wire::proto::ErrorCode;

/// How long the first connection may take. An ensemble elects a new leader in less time.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(20);
/// The shorter timeout that applies if a server was reached but the TLS settings are wrong.
const LASTING_FAILURE_MAX: Duration = Duration::from_secs(2);
/// How soon Ctrl-C has an effect while there is no connection.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(100);

/// Opens a session with these identities.
///
/// # Errors
/// If a setting for the connection is invalid, no server answers, a server refuses an identity, or the user stops the command.
pub(super) fn connect(
    servers: &ConnectString,
    args: &ClientArgs,
    identities: &SessionIdentities,
    interrupt: &Interrupt,
) -> anyhow::Result<Client> {
    let (sender, events) = channel();
    let client = Client::start(args.options(servers.clone())?, move |event| {
        // Nobody listens after the first connection.
        let _ = sender.send(event.state);
    })?;
    identities.authenticate(&client);
    let start = Instant::now();
    loop {
        interrupt.check()?;
        match events.recv_timeout(INTERRUPT_INTERVAL) {
            Ok(KeeperState::SyncConnected) => return Ok(client),
            Err(RecvTimeoutError::Timeout) if Instant::now() < give_up_at(&client, start) => {}
            Ok(KeeperState::Disconnected) => {}
            _ => match client.connection_failure() {
                Some(failure) => bail!("cannot connect to {}", failure.text),
                None => bail!("no server of {} answers", server_names(servers)),
            },
        }
    }
}

/// If the settings are wrong, other attempts help only if another server has other settings.
fn give_up_at(client: &Client, start: Instant) -> Instant {
    let is_lasting = client.connection_failure().is_some_and(|failure| failure.is_lasting);
    start + if is_lasting { LASTING_FAILURE_MAX } else { CONNECT_TIME_MAX }
}

/// The servers as the user has named them.
pub(super) fn server_names(servers: &ConnectString) -> String {
    let names = servers
        .servers
        .iter()
        .map(|(host, port)| if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") });
    names.collect::<Vec<_>>().join(",")
}

/// Whether a request has failed because the connection was lost, so that it is worth another try.
pub(super) fn is_connection_lost(error: &ClientError) -> bool {
    error.is(ErrorCode::CONNECTION_LOSS) || error.is(ErrorCode::REQUEST_TIMEOUT)
}

/// An error with what the user can do about it.
pub(super) fn explain(client: &Client, error: ClientError) -> anyhow::Error {
    let ClientError::Code { code, path } = &error else { return error.into() };
    let path = path.as_deref().unwrap_or("a znode");
    let text = match *code {
        _ if client.state() == SessionState::AuthFailed => {
            "the server refuses an identity of --auth, --auth-file or ZKD_AUTH".to_owned()
        }
        ErrorCode::NO_AUTH => {
            format!(
                "the ACLs do not allow this for {path}; add an identity that has permission, with --auth or --auth-file"
            )
        }
        ErrorCode::NO_NODE => format!("the parent of {} does not exist", client.server_path(path)),
        ErrorCode::UNIMPLEMENTED => format!(
            "the server cannot create {path}: it does not support container or TTL znodes; for TTLs, ZooKeeper needs \
             extendedTypesEnabled=true"
        ),
        ErrorCode::INVALID_ACL => {
            format!("the server does not accept the ACL of {path}: it does not know its scheme or id")
        }
        ErrorCode::QUOTA_EXCEEDED => format!("{path} would exceed a quota of the server"),
        ErrorCode::CONNECTION_LOSS => "the connection to the server was lost".to_owned(),
        ErrorCode::SESSION_EXPIRED => "the session has expired".to_owned(),
        _ => return error.into(),
    };
    anyhow::Error::new(error).context(text)
}
