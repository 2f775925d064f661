//! A connection with or without TLS. The choice costs one branch for each call, not for each byte.

use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf, ReadHalf, WriteHalf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use zkd_core::config::ClientIdentity;

use super::certificate_names;
use super::certificate_path::{CertificateFault, ShownBy};
use super::frame_ends::FrameEnds;
use super::handshake_errors::{explain, is_refusal, with_fault, with_own_fault};
use super::last_refusal::LastRefusal;
use super::revocation::RevocationWatch;
use super::verifier::CertificateVerifier;

/// When this side ends a connection, how long the other side may take to end it as well.
const CLOSE_MAX: Duration = Duration::from_secs(1);
/// How much is encrypted for one system call, bytes. A connection keeps that much while its client does not read.
const BATCH_BYTES: usize = 32 << 10;
/// What rustls can hold while a record is partly read: that record, encrypted and decrypted.
const PARTLY_READ_BYTES: usize = 36 << 10;

/// A connection.
#[derive(Debug)]
pub enum Stream {
    /// Plaintext.
    Plain(TcpStream),
    /// TLS, after the handshake.
    Tls(Box<SecureStream>),
    /// One end of a socket pair whose other end is in the same process.
    Local(Box<UnixStream>),
}

/// A connection with TLS.
#[derive(Debug)]
pub struct SecureStream {
    io: TlsStream<TcpStream>,
    /// Set if this side has initiated the connection. With TLS 1.3, it learns only by reading that its certificate was refused.
    outgoing: Option<OutgoingTls>,
    frames: FrameEnds,
    /// Set once the other side's certificate has passed a revocation check.
    revocation: OnceLock<RevocationWatch>,
}

/// How this side connects, and what it needs to explain a refusal.
#[derive(Debug)]
pub(super) struct OutgoingTls {
    pub(super) config: Arc<ClientConfig>,
    pub(super) verifier: Arc<CertificateVerifier>,
    /// Set between servers, where a refusal after the handshake is logged and noted. A tool reports the error itself.
    pub(super) member: Option<CalledMember>,
}

/// The server at the other end of an outgoing connection.
#[derive(Debug)]
pub(super) struct CalledMember {
    /// The socket no longer knows it when a refusal has closed the connection.
    pub(super) address: SocketAddr,
    pub(super) refusals: LastRefusal,
}

impl OutgoingTls {
    /// Performs the handshake.
    pub(super) async fn connect(self, name: ServerName<'static>, socket: TcpStream) -> io::Result<Stream> {
        match with_fault(TlsConnector::from(Arc::clone(&self.config)).connect(name, socket)).await {
            (Ok(io), _) => Ok(Stream::Tls(SecureStream::new(io.into(), Some(self)))),
            (Err(_), Some(fault)) => Err(fault),
            (Err(error), None) => Err(with_own_fault(error, || self.own_fault())),
        }
    }

    /// What is wrong with this side's certificate. The other side may trust other CAs, so an unknown one is no fault.
    fn own_fault(&self) -> Option<CertificateFault> {
        let own = self.config.client_auth_cert_resolver.resolve(&[], &self.verifier.supported_verify_schemes())?;
        self.verifier.path(&own.cert, UnixTime::now(), ShownBy::Client).err().filter(|fault| !fault.is_untrusted())
    }
}

impl Stream {
    /// Fails if the other side has reset the connection, and wakes the task when it does. It reads nothing, and so notices no reset
    /// behind unread data or the end of the input.
    pub fn check_reset(&self, cx: &mut Context<'_>) -> io::Result<()> {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(secure) => secure.io.get_ref().0,
            Self::Local(_) => return Ok(()),
        };
        match socket.poll_peek(cx, &mut ReadBuf::new(&mut [0])) {
            Poll::Ready(Err(error)) => Err(error),
            Poll::Ready(Ok(_)) | Poll::Pending => Ok(()),
        }
    }

    /// Makes the connection end with a reset, however the process ends. The other side can tell that from a half-close.
    pub fn reset_at_end(&self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.set_zero_linger(),
            Self::Tls(secure) => secure.io.get_ref().0.set_zero_linger(),
            Self::Local(_) => Ok(()),
        }
    }
}

impl SecureStream {
    fn new(io: TlsStream<TcpStream>, outgoing: Option<OutgoingTls>) -> Box<Self> {
        Box::new(Self { io, outgoing, frames: FrameEnds::default(), revocation: OnceLock::new() })
    }

    fn poll_write_frames(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.io.get_ref().1.wants_write() {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        }
        let mut records = match &mut self.io {
            TlsStream::Server(io) => io.get_mut().1.writer(),
            TlsStream::Client(io) => io.get_mut().1.writer(),
        };
        let (batch, mut done) = (&bytes[..bytes.len().min(BATCH_BYTES)], 0);
        while done < batch.len() {
            let (mut ahead, rest) = (self.frames, &batch[done..]);
            match records.write(&rest[..ahead.advance(rest)])? {
                0 => break,
                written => done += self.frames.advance(&rest[..written]),
            }
        }
        Poll::Ready(Ok(done))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let TlsStream::Server(io) = &mut self.io
            && let (socket, connection) = io.get_mut()
            && connection.wants_write()
            && let Err(error) = connection.write_tls(&mut RecordWriter(socket))
            && error.kind() != io::ErrorKind::WouldBlock
        {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut self.io).poll_flush(cx)
    }

    /// Adds the cause to the error of a read, if the other side has refused this side's certificate.
    fn explained(&self, error: io::Error) -> io::Error {
        let Some(outgoing) = &self.outgoing else { return error };
        let error = with_own_fault(error, || outgoing.own_fault());
        if let Some(member) = &outgoing.member
            && is_refusal(&error)
        {
            tracing::warn!(
                to = %member.address,
                reason = explain(&error),
                "another server has refused this server's certificate"
            );
            member.refusals.note_failure(member.address.ip(), &error);
        }
        error
    }
}

/// Sends a single record with `send`, which costs the kernel less than the `writev` that rustls always uses.
struct RecordWriter<'a>(&'a TcpStream);

impl Write for RecordWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [record] = records { self.0.try_write(record) } else { self.0.try_write_vectored(records) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stream {
    /// Performs the handshake on an incoming connection.
    pub(super) async fn accept(config: Arc<ServerConfig>, socket: TcpStream) -> io::Result<Self> {
        match with_fault(TlsAcceptor::from(config).accept(socket).into_fallible()).await {
            (Ok(io), _) => Ok(Self::Tls(SecureStream::new(io.into(), None))),
            (Err((error, socket)), fault) => {
                // The alert tells the other side why the handshake has failed. It would be lost if the socket were closed
                // while it has unread data.
                shut_down_and_drain(socket).await;
                Err(fault.unwrap_or(error))
            }
        }
    }

    /// Writes a part of a stream of length-prefixed frames. It may stay buffered until the next write or flush.
    ///
    /// Each frame ends a TLS record. kazoo and Apache's C client read one frame and then poll the socket, so they would not
    /// notice a second one that their TLS library has already decrypted.
    #[inline]
    pub(crate) fn poll_write_frames(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            Self::Tls(stream) => stream.poll_write_frames(cx, bytes),
            Self::Plain(_) | Self::Local(_) => Pin::new(self).poll_write(cx, bytes),
        }
    }

    /// About how much memory TLS holds for input that has not been read yet.
    #[inline]
    pub(crate) fn decrypted_bytes(&self) -> usize {
        match self {
            Self::Tls(stream) if !stream.io.get_ref().1.wants_read() => PARTLY_READ_BYTES,
            Self::Tls(_) | Self::Plain(_) | Self::Local(_) => 0,
        }
    }

    /// At most this much output is encrypted, and waits for the socket.
    pub(crate) fn encrypted_bytes(&self) -> usize {
        match self {
            Self::Tls(stream) if stream.io.get_ref().1.wants_write() => BATCH_BYTES,
            Self::Tls(_) | Self::Plain(_) | Self::Local(_) => 0,
        }
    }

    /// Whether the next read may decrypt more than `bytes`, however few it returns.
    pub(crate) fn would_decrypt_more_than(&self, bytes: usize) -> bool {
        let Self::Tls(stream) = self else { return false };
        let (socket, tls) = stream.io.get_ref();
        tls.wants_read() && rustix::io::ioctl_fionread(socket).is_ok_and(|arrived| arrived > bytes as u64)
    }

    /// The TCP socket, if there is one.
    pub(crate) fn socket(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(stream) => Some(stream.io.get_ref().0),
            Self::Local(_) => None,
        }
    }

    pub(crate) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.socket().ok_or(io::ErrorKind::Unsupported)?.peer_addr()
    }

    /// Whether the connection uses TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// The other side's certificate, if it has presented one, and then those of its CAs. The handshake has verified them.
    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        match self {
            Self::Plain(_) | Self::Local(_) => &[],
            Self::Tls(stream) => stream.io.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }

    /// The other side's own certificate.
    #[must_use]
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.certificates().first()
    }

    /// Tells when a CA revokes the other side's certificate. It never does unless that certificate has passed a revocation check,
    /// in the handshake or in [`Tls::trusted_client_id`](super::Tls::trusted_client_id).
    #[must_use]
    pub fn revocation(&self) -> RevocationWatch {
        match self {
            Self::Plain(_) | Self::Local(_) => RevocationWatch::default(),
            Self::Tls(stream) => stream.revocation.get().cloned().unwrap_or_default(),
        }
    }

    /// Only the first call has an effect. No port checks a certificate with more than one set of revocation settings.
    pub(super) fn set_revocation(&self, watch: RevocationWatch) {
        if let Self::Tls(stream) = self {
            stream.revocation.get_or_init(|| watch);
        }
    }

    /// Whether the other side's certificate is valid for this name or address.
    pub fn is_for_host(&self, host: &str) -> bool {
        self.certificate().is_some_and(|certificate| certificate_names::is_for_host(certificate, host))
    }

    /// Whether the other side could present its certificate as a server too.
    pub fn has_server_certificate(&self) -> bool {
        self.certificate().is_some_and(|certificate| certificate_names::allows_server_auth(certificate))
    }

    /// The hosts that the other side's certificate is for, for a message.
    pub(crate) fn certified_hosts(&self) -> Option<String> {
        self.certificate().map(|certificate| certificate_names::hosts(certificate))
    }

    /// The id that the other side's certificate gives it in the ACL scheme x509. `None` if it has presented none, or one that
    /// identifies nobody.
    pub(crate) fn client_id(&self, kind: ClientIdentity) -> Option<String> {
        let certificate = self.certificate()?;
        let warn = |reason: &&str| {
            tracing::warn!(
                client = self.peer_address().ok().map(display),
                subject = certificate_names::subject(certificate).map(|subject| certificate_names::printable(&subject)),
                reason,
                "a client's certificate has no identity of the kind that ssl.clientIdentity selects; the client is \
                 treated as having no certificate"
            );
        };
        certificate_names::client_id(certificate, kind).inspect_err(warn).ok()
    }

    /// Splits the connection, so that one task can read while another writes.
    pub(crate) fn into_split(self) -> (ReadSide, WriteSide) {
        match self {
            Self::Plain(socket) => {
                let (reader, writer) = socket.into_split();
                (ReadSide::Plain(reader), WriteSide::Plain(writer))
            }
            other @ (Self::Tls(_) | Self::Local(_)) => {
                let (reader, writer) = tokio::io::split(other);
                (ReadSide::Tls(reader), WriteSide::Tls(writer))
            }
        }
    }

    /// Closes the connection so that the other side receives everything that was sent. If a socket has unread data when it is
    /// closed, the system resets the connection, and sent data may be lost. After a TLS handshake there often is unread data.
    pub(crate) async fn close_gracefully(self) {
        if self.is_secure() {
            shut_down_and_drain(self).await;
        }
    }

    /// Sends TLS's close_notify alert. On a plaintext connection, closing the socket is enough.
    pub(crate) fn poll_close_notify(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(_) | Self::Local(_) => Poll::Ready(Ok(())),
            Self::Tls(stream) => Pin::new(&mut stream.io).poll_shutdown(cx),
        }
    }
}

/// Ends the sending direction, and discards what still arrives until the other side closes, for at most [`CLOSE_MAX`].
async fn shut_down_and_drain(mut connection: impl AsyncRead + AsyncWrite + Unpin) {
    let drained = async {
        connection.shutdown().await?;
        tokio::io::copy(&mut connection, &mut tokio::io::sink()).await
    };
    let _timed_out = timeout(CLOSE_MAX, drained).await;
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buffer),
            Self::Local(socket) => Pin::new(socket).poll_read(cx, buffer),
            // The other side has closed the socket without close_notify. Treat that as a normal end of stream.
            Self::Tls(stream) => match Pin::new(&mut stream.io).poll_read(cx, buffer) {
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
                Poll::Ready(Err(error)) => Poll::Ready(Err(stream.explained(error))),
                read @ (Poll::Ready(Ok(())) | Poll::Pending) => read,
            },
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(&mut stream.io).poll_write(cx, bytes),
            Self::Local(socket) => Pin::new(socket).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(_) | Self::Local(_) => Poll::Ready(Ok(())),
            Self::Tls(stream) => stream.poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(&mut stream.io).poll_shutdown(cx),
            Self::Local(socket) => Pin::new(socket).poll_shutdown(cx),
        }
    }
}

/// The receiving direction of a connection.
#[derive(Debug)]
pub(crate) enum ReadSide {
    /// Plaintext.
    Plain(OwnedReadHalf),
    /// TLS.
    Tls(ReadHalf<Stream>),
}

/// The sending direction of a connection.
#[derive(Debug)]
pub(crate) enum WriteSide {
    /// Plaintext.
    Plain(OwnedWriteHalf),
    /// TLS.
    Tls(WriteHalf<Stream>),
}

impl AsyncRead for ReadSide {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_read(cx, buffer),
            Self::Tls(half) => Pin::new(half).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for WriteSide {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_write(cx, bytes),
            Self::Tls(half) => Pin::new(half).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_flush(cx),
            Self::Tls(half) => Pin::new(half).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_shutdown(cx),
            Self::Tls(half) => Pin::new(half).poll_shutdown(cx),
        }
    }
}
