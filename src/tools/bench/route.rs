//! The source address and the server of a benchmark connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::net::TcpStream;
use zkd_client::admin_api::http_client::Credentials;
use zkd_client::{Connection, ConnectionError, Security, expect_reply, new_session, put_request};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::OpCode;
use zkd_io::sockets::connect::connect_one;

/// Where a connection goes, and from which address of this machine.
#[derive(Clone, Debug)]
pub(super) struct BenchRoute {
    /// The server.
    pub(super) server: SocketAddr,
    /// The server's host as the user has written it.
    pub(super) host: Arc<str>,
    /// The local address; `None` leaves it to the system.
    pub(super) source: Option<IpAddr>,
    /// TLS and the login.
    pub(super) security: Security,
    /// The identities of `--auth`.
    pub(super) logins: Arc<[Credentials]>,
    /// How long a server may take to open a session.
    pub(super) timeout: Duration,
}

/// The xid of requests that add an identity.
const AUTH_XID: i32 = -4;
/// A server closes a connection above its limit without a reason, and the default of `--connections` is above the default limit.
const NO_SESSION: &str = "no session (a server accepts 60 connections from one address by default; if that is the cause, raise \
                          its maxClientCnxns or lower --connections)";

impl BenchRoute {
    /// Connects and opens a new session; `timeout_ms` is the session timeout to ask for.
    ///
    /// # Errors
    /// When the server cannot be reached, closes, refuses, or takes too long.
    pub(super) async fn open_session(&self, timeout_ms: i32) -> anyhow::Result<Connection> {
        let opening = tokio::time::timeout(self.timeout, async {
            let stream = self.connect().await.context("connect")?;
            let stream = self.security.secure(stream, &self.host).await?;
            let (mut connection, _) = Connection::open(stream, &new_session(timeout_ms)).await.context(NO_SESSION)?;
            self.security.log_in(&mut connection, &self.host).await?;
            for login in &*self.logins {
                add_identity(&mut connection, login).await.context("log in with --auth")?;
            }
            anyhow::Ok(connection)
        });
        let opened = opening.await.context("the server takes too long").and_then(|opened| opened);
        opened.with_context(|| format!("open {}", self.server))
    }

    async fn connect(&self) -> std::io::Result<TcpStream> {
        connect_one(self.source.map(|source| SocketAddr::new(source, 0)), self.server).await
    }
}

async fn add_identity(connection: &mut Connection, login: &Credentials) -> Result<(), ConnectionError> {
    connection.queue(|out| {
        put_request(out, AUTH_XID, OpCode::AUTH, |out| {
            out.int(0);
            out.ustring(&login.scheme);
            out.buffer(Some(login.data.as_bytes()));
        });
    });
    let reply = connection.wait_frame().await?;
    expect_reply(connection.bytes(reply), AUTH_XID).map(drop)
}

/// Whether the server has responded in HTTP, whose first four bytes were read as the length of a frame.
pub(super) fn is_http(error: &anyhow::Error) -> bool {
    let http = u32::from_be_bytes(*b"HTTP") as usize;
    matches!(error.downcast_ref(), Some(ConnectionError::ReplyTooLong(length)) if *length == http)
}
