//! The source address and the server of a benchmark connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::net::{TcpSocket, TcpStream};

use crate::client::{Connection, Security, new_session};

/// Where a connection goes, and from which address of this machine.
#[derive(Clone, Debug)]
pub(super) struct Route {
    /// The server.
    pub(super) server: SocketAddr,
    /// The server's host as the user has written it.
    pub(super) host: Arc<str>,
    /// The local address; `None` leaves it to the system.
    pub(super) source: Option<IpAddr>,
    /// TLS and the login.
    pub(super) security: Security,
}

/// How long a server may take to open a session.
const OPEN_MAX: Duration = Duration::from_secs(20);
/// A server closes a connection above its limit without a reason, and the default of `--connections` is above the default limit.
const NO_SESSION: &str = "no session (a server accepts 60 connections from one address by default; if that is the cause, raise \
                          its maxClientCnxns or lower --connections)";

impl Route {
    /// Connects and opens a new session; `timeout_ms` is the session timeout to ask for.
    ///
    /// # Errors
    /// When the server cannot be reached, closes, refuses, or takes longer than [`OPEN_MAX`].
    pub(super) async fn open_session(&self, timeout_ms: i32) -> anyhow::Result<Connection> {
        let opening = tokio::time::timeout(OPEN_MAX, async {
            let stream = self.connect().await.context("connect")?;
            let stream = self.security.secure(stream, &self.host).await?;
            let (mut connection, _) = Connection::open(stream, &new_session(timeout_ms)).await.context(NO_SESSION)?;
            self.security.log_in(&mut connection, &self.host).await?;
            anyhow::Ok(connection)
        });
        let opened = opening.await.context("the server takes too long").and_then(|opened| opened);
        opened.with_context(|| format!("open {}", self.server))
    }

    async fn connect(&self) -> std::io::Result<TcpStream> {
        let Some(source) = self.source else { return TcpStream::connect(self.server).await };
        let socket = if source.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.bind(SocketAddr::new(source, 0))?;
        socket.connect(self.server).await
    }
}
