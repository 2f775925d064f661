//! Whether a port accepts plaintext, TLS or both (port unification), and how an incoming connection is opened accordingly.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::certificate_names::is_for_host;
use super::handshake_errors::wrong_host;
use super::{Stream, Tls};

/// The first byte of a TLS connection: the type of a handshake record.
const HANDSHAKE: u8 = 0x16;
/// How long a handshake may take. Netty has the same limit.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// What a port accepts.
#[derive(Clone, Debug, Default)]
pub enum TlsMode {
    /// Plaintext only.
    #[default]
    Plain,
    /// TLS only.
    Secure(Arc<Tls>),
    /// Port unification: both. The first byte of a connection decides (ops-surface.md 7, election.md 7).
    Either(Arc<Tls>),
}

impl TlsMode {
    /// Opens an incoming connection. On a unified port, a connection that sends nothing for a while is treated as plaintext, as
    /// in Apache.
    ///
    /// # Errors
    /// When the handshake fails or takes too long.
    pub async fn open(&self, socket: TcpStream) -> io::Result<Stream> {
        self.open_with(socket, None).await
    }

    /// `detection`: how long to wait for the first byte on a unified port; `None` is the configured time.
    async fn open_with(&self, socket: TcpStream, detection: Option<Duration>) -> io::Result<Stream> {
        match self {
            Self::Plain => Ok(Stream::Plain(socket)),
            Self::Secure(tls) => with_timeout(tls.accept(socket)).await,
            Self::Either(tls) => {
                let mut first = [0];
                let detection = detection.unwrap_or_else(|| Duration::from_millis(tls.settings.detection_ms));
                match timeout(detection, socket.peek(&mut first)).await {
                    Ok(Ok(1..)) if first[0] == HANDSHAKE => with_timeout(tls.accept(socket)).await,
                    Ok(_) | Err(_) => Ok(Stream::Plain(socket)),
                }
            }
        }
    }

    /// Opens a connection on a client port. If `ssl.clientHostnameVerification` is set, a client's certificate must be for the
    /// client's address. On a unified port, clients may delay their first byte for as long as a handshake may take.
    ///
    /// # Errors
    /// When the handshake fails or takes too long, or the certificate is for another host.
    pub(crate) async fn open_for_client(&self, socket: TcpStream) -> io::Result<Stream> {
        let stream = self.open_with(socket, Some(HANDSHAKE_MAX)).await?;
        let (Self::Secure(tls) | Self::Either(tls)) = self else { return Ok(stream) };
        let verifies_host = tls.settings.verify_hosts && tls.settings.verify_client_hosts.unwrap_or(false);
        if verifies_host && let Some(certificate) = stream.certificate() {
            let ip = stream.peer_address()?.ip().to_canonical();
            if !is_for_host(certificate, &ip.to_string()) {
                return Err(wrong_host(certificate, ip));
            }
        }
        Ok(stream)
    }
}

/// Ends a handshake that takes longer than [`HANDSHAKE_MAX`].
pub(super) async fn with_timeout(handshake: impl Future<Output = io::Result<Stream>>) -> io::Result<Stream> {
    let late = || io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out after 10 s");
    timeout(HANDSHAKE_MAX, handshake).await.unwrap_or_else(|_| Err(late()))
}
