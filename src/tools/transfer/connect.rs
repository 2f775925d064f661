//! Connects to a running ensemble, and turns error codes into advice for the user.

use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use zkd_client::tree::ListError;
use zkd_client::{Chroot, Client, ClientError, ConnectString, KeeperState, Options, Security, SessionState};
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::interrupt::Interrupt;

use super::identities::SessionIdentities;
use crate::common::client_ports::ClientPorts;
use crate::common::remote::Remote;

/// How long the first connection may take by default. An ensemble elects a new leader in less time.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(20);
/// The shorter timeout that applies if a server was reached but the TLS settings are wrong.
const LASTING_FAILURE_MAX: Duration = Duration::from_secs(2);
/// How soon Ctrl-C has an effect while there is no connection.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(100);

/// Opens a session with these identities. Also returns the client ports that it uses.
///
/// # Errors
/// If a setting for the connection is invalid, no server answers, a server refuses an identity, or the user stops the command.
pub(super) fn connect(
    remote: &Remote,
    identities: &SessionIdentities,
    interrupt: &Interrupt,
) -> anyhow::Result<(Client, ClientPorts)> {
    let mut ports = ClientPorts::named(remote)?;
    let (mut client, mut events) = start(remote, ports.for_session(remote)?, identities)?;
    let (began, mut may_be_admin_ports) = (Instant::now(), true);
    let timeout = remote.connector.timeout.unwrap_or(CONNECT_TIME_MAX);
    loop {
        interrupt.check()?;
        let event = events.recv_timeout(INTERRUPT_INTERVAL);
        let failure = client.connection_failure();
        // If the settings are wrong, other attempts help only if another server has other settings.
        let is_lasting = failure.as_ref().is_some_and(|failure| failure.is_lasting);
        let timeout = if is_lasting { timeout.min(LASTING_FAILURE_MAX) } else { timeout };
        match (event, failure) {
            (Ok(KeeperState::SyncConnected), _) => return Ok((client, ports)),
            (Err(RecvTimeoutError::Timeout), Some(_)) if may_be_admin_ports => {
                may_be_admin_ports = false;
                if let Some(found) = ports.behind_admin_ports(remote)? {
                    ports = found;
                    (client, events) = start(remote, ports.for_session(remote)?, identities)?;
                }
            }
            (Err(RecvTimeoutError::Timeout), _) if began.elapsed() < timeout => {}
            (Ok(KeeperState::Disconnected), _) => {}
            (_, Some(failure)) => bail!("cannot connect to {}", failure.text),
            (_, None) => bail!("no server of {ports} answers"),
        }
    }
}

/// Opens another session on ports that are known to work, without the chroot.
///
/// # Errors
/// If no server answers any more.
pub(super) fn connect_without_chroot(
    remote: &Remote,
    ports: &ClientPorts,
    identities: &SessionIdentities,
) -> anyhow::Result<Client> {
    let (servers, security) = ports.for_session(remote)?;
    let (client, _) = start(remote, (ConnectString { chroot: Chroot::default(), ..servers }, security), identities)?;
    let timeout = remote.connector.timeout.unwrap_or(CONNECT_TIME_MAX);
    ensure!(client.wait_until_connected_at_most(timeout), "no server of {ports} answers");
    Ok(client)
}

fn start(
    remote: &Remote,
    (servers, security): (ConnectString, Security),
    identities: &SessionIdentities,
) -> anyhow::Result<(Client, Receiver<KeeperState>)> {
    let options = Options { security, request_timeout: remote.connector.timeout, ..Options::new(servers) };
    let (sender, events) = channel();
    let client = Client::start(options, move |event| {
        // Nobody listens after the first connection.
        let _ = sender.send(event.state);
    })?;
    identities.authenticate(&client);
    Ok((client, events))
}

/// An error with what the user can do about it.
pub(super) fn explain(client: &Client, error: ClientError) -> anyhow::Error {
    let ClientError::Code { code, path } = &error else { return error.into() };
    let path = path.as_deref().unwrap_or("a znode");
    let text = match *code {
        _ if client.state() == SessionState::AuthFailed => {
            "the server refuses an identity of --auth, --auth-file or ZKD_AUTH; each must begin with a scheme that the \
             server knows, as in digest:bob:secret"
                .to_owned()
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
        ErrorCode::BAD_ARGUMENTS => {
            format!(
                "the request for {path} is invalid, or exceeds a limit of the server such as dataMaxBytes or jute.maxbuffer"
            )
        }
        ErrorCode::CONNECTION_LOSS => "the connection to the server was lost".to_owned(),
        ErrorCode::REQUEST_TIMEOUT => "the server has not responded within --timeout".to_owned(),
        ErrorCode::SESSION_EXPIRED => "the session has expired".to_owned(),
        _ => return error.into(),
    };
    anyhow::Error::new(error).context(text)
}

/// The same for a walk that cannot go on.
pub(super) fn explain_listing(client: &Client, error: ListError) -> anyhow::Error {
    let context = error.to_string();
    explain(client, error.cause).context(context)
}
