//! The local socket through which `zkd reload --pid`, and so `systemctl reload`, reaches a server. Unlike a signal it has a
//! response, and it needs no admin server, no certificate and no login. Only root and the server's own user may use it.
//!
//! The socket has an abstract name (unix(7)), so it leaves no file behind. The caller sends one byte, and gets one line of JSON.

use std::io;
use std::os::unix::net::{self, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};
use zkd_client::admin_api::ReloadReport;
use zkd_core::database::pipeline::audit_server;
use zkd_io::sockets::local_peer::{hides_peer, root_or_own_user};
use zkd_io::workers::BLOCKING;

use crate::admin::ServerView;

const RELOAD: u8 = b'r';
const DRY_RUN: u8 = b'n';
/// How long a caller may take to send its request, and to read the response.
const CALLER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after `accept` has failed, for instance for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_secs(1);

/// The address of the server with this process id. Containers that share a network have the same process ids, so it includes the
/// PID namespace.
fn address(pid: u32) -> io::Result<SocketAddr> {
    let namespace = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    zkd_io::platform::abstract_address(format!("zkd/reload/{}/{pid}", namespace.display()).as_bytes())
}

/// Opens the socket, and serves it in a task of the current runtime.
pub(crate) fn listen(view: ServerView) {
    let open = || {
        let listener = net::UnixListener::bind_addr(&address(std::process::id())?)?;
        listener.set_nonblocking(true)?;
        UnixListener::from_std(listener)
    };
    let listener = match open() {
        Ok(listener) => listener,
        // A system without such sockets has no systemd either.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => return,
        Err(error) => {
            return tracing::warn!(
                %error,
                "cannot open the local socket for reloads, so systemctl reload will fail; use zkd reload --server instead"
            );
        }
    };
    tokio::spawn(async move {
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(ACCEPT_RETRY).await;
                continue;
            };
            if let Err(error) = answer(stream, &view).await {
                tracing::debug!(%error, "a connection to the local socket for reloads has failed");
            }
        }
    });
}

async fn answer(mut stream: UnixStream, view: &ServerView) -> io::Result<()> {
    let response = if let Some(caller) = root_or_own_user(&stream) {
        let dry_run = match timeout(CALLER_TIMEOUT, stream.read_u8()).await?? {
            RELOAD => false,
            DRY_RUN => true,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        let (reloader, had_audit) = (Arc::clone(view.reloader.wait()), view.database.read().audits());
        let response = BLOCKING.run(move || reloader.reload(dry_run)).await?;
        if (had_audit || view.database.read().audits()) && !dry_run {
            audit_server(&format!("uid:{caller}"), "reload", if response.is_ok() { "success" } else { "failure" });
        }
        response
    } else {
        let own = rustix::process::geteuid().as_raw();
        Err(format!("only root and the server's own user (uid {own}) may reload it by its process id"))
    };
    let line = serde_json::to_string(&response)? + "\n";
    timeout(CALLER_TIMEOUT, stream.write_all(line.as_bytes())).await?
}

/// Asks the server with this process id to reload. The inner error is its refusal.
pub async fn ask(pid: u32, dry_run: bool) -> anyhow::Result<Result<ReloadReport, String>> {
    let address = address(pid).context("cannot reach a server by its process id; use --server")?;
    let stream = net::UnixStream::connect_addr(&address).with_context(|| {
        format!(
            "cannot reach process {pid}: it is not a running zkd server, is still starting, or is a release without reload \
             and needs a restart"
        )
    })?;
    stream.set_nonblocking(true)?;
    let mut stream = UnixStream::from_std(stream)?;
    anyhow::ensure!(
        !hides_peer(&stream),
        "this kernel does not tell who is at the other end of a socket; use --server"
    );
    // Any local user can bind an abstract name.
    let listener = stream.peer_cred()?.pid().and_then(|pid| u32::try_from(pid).ok());
    anyhow::ensure!(
        listener == Some(pid),
        "another process has taken the socket of process {pid}; nothing was reloaded"
    );
    // A server that refuses this user does not wait for the request.
    let _refused = stream.write_u8(if dry_run { DRY_RUN } else { RELOAD }).await;
    let mut line = String::new();
    let unknown = || format!("process {pid} has not responded; its log tells whether it has reloaded");
    BufReader::new(stream).read_line(&mut line).await.with_context(unknown)?;
    serde_json::from_str(&line).with_context(unknown)
}
