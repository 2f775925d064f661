//! Admits a client connection before it is served: connection limits, socket options and the TLS handshake. If the client
//! presents a certificate, its subject or an alternative name becomes an identity of the connection.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::Either;
use socket2::SockRef;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;
use x509_parser::prelude::{FromDer, X509Certificate};
use zkd_core::database::pipeline::{ClientConnection, ClientPortKind, logged_in};
use zkd_core::metrics::Counter;

use super::ClientContext;
use super::connection::ConnectionIo;
use super::connection_group::ConnectionGroup;
use super::connection_memory::ConnectionUse;
use super::connections::CertificateValidity;
use super::own_connections::OwnRights;
use super::word_thread::WordThread;
use crate::security::tls::{Stream, TlsMode, explain_for_client};

/// A connection on its way from the accepting thread to the thread that serves it.
pub(super) enum IncomingConnection {
    /// From a client port.
    Accepted { socket: AcceptedSocket, client: SocketAddr, tls_mode: TlsMode },
    /// From the server itself.
    Own { socket: std::os::unix::net::UnixStream, rights: OwnRights },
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
    let (socket, client, tls_mode) = match accepted {
        IncomingConnection::Accepted { socket, client, tls_mode } => (socket, client, tls_mode),
        IncomingConnection::Own { socket, rights } => {
            return begin_own(context, group, socket, &rights).map(Either::Left);
        }
    };
    let client = SocketAddr::new(client.ip().to_canonical(), client.port());
    let port = if matches!(tls_mode, TlsMode::Secure(_)) { ClientPortKind::Secure } else { ClientPortKind::Plain };
    if !context.has_memory_for(ConnectionUse::Unknown) {
        context.report_refusal(&context.database.read(), client);
        return None;
    }
    let limits = context.limits.get();
    let connection =
        context.connections.admit(Some(&limits.settings), (port, client), context.clock.now(), &context.statistics)?;
    let (context, group) = (Arc::clone(context), Arc::clone(group));
    match set_up(socket, limits.settings.client_keep_alive) {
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

/// Starts to serve a connection of the server to itself.
fn begin_own(
    context: &Arc<ClientContext>,
    group: &Arc<ConnectionGroup>,
    socket: std::os::unix::net::UnixStream,
    rights: &OwnRights,
) -> Option<ConnectionIo> {
    let stream = Stream::Local(Box::new(UnixStream::from_std(socket).ok()?));
    let limits = context.limits.get();
    let limits = matches!(rights, OwnRights::Client(..)).then_some(&*limits.settings);
    let from = (ClientPortKind::Plain, rights.address());
    let connection = context.connections.admit(limits, from, context.clock.now(), &context.statistics)?;
    let identities = rights.identities(context.database.read().auth());
    connection.secure(identities);
    Some(ConnectionIo::new(Arc::clone(context), Arc::clone(group), connection, stream))
}

/// Serves a plaintext connection, or one that may begin with a TLS handshake.
type Served = Either<ConnectionIo, Pin<Box<dyn Future<Output = ()> + Send>>>;

/// Performs the TLS handshake, if the client begins one, and serves the connection. The id of the client's certificate
/// becomes an identity. The connection is closed if the CA revokes that certificate.
async fn serve_with_tls(
    context: Arc<ClientContext>,
    group: Arc<ConnectionGroup>,
    connection: Arc<ClientConnection>,
    tls_mode: TlsMode,
    socket: TcpStream,
) {
    let in_progress = context.connections.handshakes.fetch_add(1, Relaxed);
    let handshakes_max = context.limits.get().settings.handshakes_max.unwrap_or(u64::MAX);
    let opened = if in_progress < handshakes_max {
        // Boxed, because this future lives as long as the connection, and the handshake is most of its size.
        group.run_handshake(Box::pin(tls_mode.open_for_client(socket))).await
    } else {
        context.throttles.metrics.count(Counter::tls_handshake_exceeded, 1);
        Err(io::Error::other(format!(
            "{in_progress} other handshakes are in progress, the limit of zookeeper.netty.server.outstandingHandshake.limit"
        )))
    };
    context.connections.handshakes.fetch_sub(1, Relaxed);
    match opened.and_then(|stream| log_in(&context, &connection, &stream).map(|()| stream)) {
        Ok(stream) => {
            if !stream.is_secure() {
                count_plaintext(&context, connection.address());
            }
            let mut revocation = stream.revocation();
            // Dropping a `ConnectionIo` closes the connection.
            tokio::select! {
                biased;
                () = revocation.revoked() => {}
                () = ConnectionIo::new(context, group, connection, stream) => {}
            }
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

fn validity_of(stream: &Stream) -> Option<CertificateValidity> {
    let (_, certificate) = X509Certificate::from_der(stream.certificate()?).ok()?;
    let validity = certificate.validity();
    Some(CertificateValidity { not_before: validity.not_before.timestamp(), not_after: validity.not_after.timestamp() })
}

/// Adds the identities of the client's certificate. The database stays locked, so that a revocation either is seen here or finds them.
fn log_in(context: &ClientContext, connection: &ClientConnection, stream: &Stream) -> io::Result<()> {
    if !stream.is_secure() {
        return Ok(());
    }
    let kind = context.database.read().auth().x509_identity;
    let id = stream.client_id(kind);
    let validity = validity_of(stream).unwrap_or_default();
    if id.is_some() {
        context.connections.note_certificate(connection.id, validity);
    }
    let database = context.database.read();
    let (auth, mut identities) = (database.auth(), Vec::new());
    if let Some(id) = id {
        if auth.refuses_certificate(&id, validity.not_before) {
            return Err(io::Error::other(format!(
                "the certificate of {id} is revoked, or its application was removed"
            )));
        }
        identities = auth.certificate_identities(&id);
        logged_in(connection.address(), auth, &identities);
    }
    connection.secure(identities);
    Ok(())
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
    crate::platform::keep_little_unsent(&SockRef::from(&stream));
    SockRef::from(&stream).set_keepalive(keep_alive)?;
    Ok(stream)
}
