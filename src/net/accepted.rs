//! Admits a client connection before it is served: connection limits, socket options and the TLS handshake. If the client
//! presents a certificate, its subject becomes an identity of the connection.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::Either;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::ClientContext;
use super::connection::ConnectionIo;
use super::connection_group::ConnectionGroup;
use super::word_thread::WordThread;
use crate::database::pipeline::{ClientConnection, ClientPortKind, logged_in};
use crate::metrics::Counter;
use crate::security::tls::{Stream, TlsMode, explain_for_client};

/// A connection on its way from the accepting thread to the thread that serves it.
pub(super) struct IncomingConnection {
    pub(super) socket: AcceptedSocket,
    pub(super) client: SocketAddr,
    pub(super) tls_mode: TlsMode,
}

/// A socket belongs to the runtime of one thread. To change threads, it leaves that runtime and joins another.
pub(super) enum AcceptedSocket {
    /// The thread that accepted the connection serves it.
    SameThread(TcpStream),
    /// Another thread serves it.
    OtherThread(std::net::TcpStream),
}

impl AcceptedSocket {
    pub(super) fn new(stream: TcpStream, is_same_thread: bool) -> io::Result<Self> {
        if is_same_thread { Ok(Self::SameThread(stream)) } else { stream.into_std().map(Self::OtherThread) }
    }
}

/// Serves the connections of one thread. Established connections stay open after the port is closed.
pub(super) async fn serve_accepted(
    context: Arc<ClientContext>,
    words: WordThread,
    accepted: mpsc::Receiver<IncomingConnection>,
) {
    let group = ConnectionGroup::new(Arc::clone(&context.event_loop), words);
    group.run(accepted, |accepted| begin(&context, &group, accepted)).await;
}

/// Starts to serve a connection; `None` if it is closed instead.
fn begin(context: &Arc<ClientContext>, group: &Arc<ConnectionGroup>, accepted: IncomingConnection) -> Option<Served> {
    let IncomingConnection { socket, client, tls_mode } = accepted;
    let client = SocketAddr::new(client.ip().to_canonical(), client.port());
    let port = if matches!(tls_mode, TlsMode::Secure(_)) { ClientPortKind::Secure } else { ClientPortKind::Plain };
    let (limits, now) = (&context.limits, context.clock.now());
    let Some(connection) = context.connections.admit(limits, (port, client), now, &context.statistics) else {
        tracing::warn!(
            %client,
            per_address_max = context.limits.per_address_max,
            total_max = context.limits.total_max,
            "too many connections; closing the new one. Find out why this client opens so many, or raise maxClientCnxns (for \
             each address) or maxCnxns (for all)"
        );
        return None;
    };
    let (context, group) = (Arc::clone(context), Arc::clone(group));
    match set_up(socket, context.limits.keep_alive) {
        Ok(stream) if matches!(tls_mode, TlsMode::Plain) => {
            Some(Either::Left(ConnectionIo::new(context, group, connection, Stream::Plain(stream))))
        }
        Ok(stream) => Some(Either::Right(Box::pin(serve_with_tls(context, group, connection, tls_mode, stream)))),
        Err(error) => {
            tracing::debug!(%client, %error, "a client's connection has failed before it was served");
            context.connections.remove(&connection);
            None
        }
    }
}

/// Serves a plaintext connection, or one that may begin with a TLS handshake.
type Served = Either<ConnectionIo, Pin<Box<dyn Future<Output = ()> + Send>>>;

/// Performs the TLS handshake, if the client begins one, and serves the connection. The subject of the client's certificate
/// becomes an identity (SC-06).
async fn serve_with_tls(
    context: Arc<ClientContext>,
    group: Arc<ConnectionGroup>,
    connection: Arc<ClientConnection>,
    tls_mode: TlsMode,
    socket: TcpStream,
) {
    let in_progress = context.connections.handshakes.fetch_add(1, Relaxed);
    let opened = if in_progress < context.limits.handshakes_max {
        group.run_handshake(tls_mode.open_for_client(socket)).await
    } else {
        context.throttles.metrics.count(Counter::tls_handshake_exceeded, 1);
        Err(io::Error::other(format!(
            "{in_progress} other handshakes are in progress, the limit of zookeeper.netty.server.outstandingHandshake.limit"
        )))
    };
    context.connections.handshakes.fetch_sub(1, Relaxed);
    match opened {
        Ok(stream) => {
            if stream.is_secure() {
                let subject = stream.subject();
                let log_in = |subject: String| {
                    let database = context.database.read();
                    let identities = database.auth().certificate_identities(&subject);
                    logged_in(connection.address(), database.auth(), &identities);
                    identities
                };
                connection.secure(subject.map(log_in).unwrap_or_default());
            } else {
                count_plaintext(&context, connection.address());
            }
            ConnectionIo::new(context, group, connection, stream).await;
        }
        Err(error) => {
            match error.kind() {
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                    tracing::debug!(client = %connection.address(), %error, "a client disconnected during the TLS handshake");
                }
                _ => tracing::warn!(
                    client = %connection.address(),
                    reason = explain_for_client(&error),
                    "refused a client: its TLS handshake has failed"
                ),
            }
            connection.statistics().auth_failed.fetch_add(1, Relaxed);
            context.throttles.metrics.count(Counter::unsuccessful_handshake, 1);
            context.connections.remove(&connection);
        }
    }
}

/// Counts a plaintext connection.
pub(super) fn count_plaintext(context: &ClientContext, client: SocketAddr) {
    let connections = &context.connections;
    let is_local = client.ip().to_canonical().is_loopback();
    let count = if is_local { &connections.plain_local } else { &connections.plain_remote };
    count.fetch_add(1, Relaxed);
}

fn set_up(socket: AcceptedSocket, keep_alive: bool) -> io::Result<TcpStream> {
    let stream = match socket {
        AcceptedSocket::SameThread(stream) => stream,
        AcceptedSocket::OtherThread(stream) => TcpStream::from_std(stream)?,
    };
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_keepalive(keep_alive)?;
    Ok(stream)
}
