//! Mutual TLS between servers (quorum TLS), including hostname verification.

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;

use super::caller_check::CallerCheck;
use super::certificate_names::is_for_host;
use super::handshake_errors::{explain, wrong_caller, wrong_host};
use super::tls_mode::with_timeout;
use super::{Stream, Tls, TlsMode};
use crate::config::ClientAuth;
use crate::config::HostPort;

/// TLS between servers. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub struct QuorumTls {
    /// For incoming connections.
    accept: TlsMode,
    /// For outgoing connections; `None` is plaintext.
    connect: Option<Arc<Tls>>,
    /// Whether the certificate of a server that this one connects to must be for that server's host.
    checks_host: bool,
    /// Verifies the host of a server that has connected; `None` accepts every trusted certificate.
    caller_check: Option<CallerCheck>,
}

impl QuorumTls {
    /// `connects`: `sslQuorum`; `port_unification`: `portUnification`.
    #[must_use]
    pub fn new(tls: Arc<Tls>, connects: bool, port_unification: bool) -> Self {
        let checks_host = tls.settings.verify_hosts;
        let caller_check = CallerCheck::new(&tls.settings);
        let connect = connects.then(|| Arc::clone(&tls));
        let accept = if port_unification { TlsMode::Either(tls) } else { TlsMode::Secure(tls) };
        Self { accept, connect, checks_host, caller_check }
    }

    /// Whether every server that connects must present a trusted certificate.
    pub(crate) fn needs_certificates(&self) -> bool {
        matches!(&self.accept, TlsMode::Secure(tls) if tls.settings.client_auth == ClientAuth::Need)
    }

    /// Opens an incoming connection from another server. Its certificate must be for the address that it connects from, or for a
    /// name that has this address: see [`CallerCheck`].
    ///
    /// # Errors
    /// When the handshake fails or takes too long, or the certificate is for another host.
    pub(crate) async fn accept(&self, socket: TcpStream, member_hosts: Vec<String>) -> io::Result<Stream> {
        if matches!(self.accept, TlsMode::Plain) {
            return Ok(Stream::Plain(socket));
        }
        let from = socket.peer_addr()?;
        let opened = async {
            let stream = self.accept.open(socket).await?;
            let ip = from.ip().to_canonical();
            if let Some(check) = self.caller_check
                && let Some(certificate) = stream.certificate()
                && !check.accepts(certificate, ip, member_hosts).await
            {
                return Err(wrong_caller(certificate, ip));
            }
            Ok(stream)
        };
        opened.await.inspect_err(|error| {
            tracing::warn!(%from, reason = explain(error), "refused a server: its TLS handshake has failed");
        })
    }

    /// Performs the TLS handshake with a server that this one has connected to. `addresses`, `host:port` each, are the configured
    /// ones of that server: the certificate must be for one of their hosts, or for the address of the connection.
    ///
    /// # Errors
    /// When the handshake fails or takes too long, or the certificate is for another host.
    pub(crate) async fn connect(&self, socket: TcpStream, addresses: &[String]) -> io::Result<Stream> {
        let Some(tls) = &self.connect else { return Ok(Stream::Plain(socket)) };
        let to = socket.peer_addr()?;
        let opened = async {
            let stream = with_timeout(tls.connect(socket)).await?;
            if let Some(certificate) = stream.certificate().filter(|_| self.checks_host) {
                let ip = to.ip().to_canonical();
                let mut hosts = addresses.iter().map(|address| HostPort::host_of(address));
                if !is_for_host(certificate, &ip.to_string()) && !hosts.any(|host| is_for_host(certificate, host)) {
                    return Err(wrong_host(certificate, ip));
                }
            }
            Ok(stream)
        };
        opened.await.inspect_err(|error| {
            tracing::warn!(
                %to,
                reason = explain(error),
                "cannot connect to another server: the TLS handshake has failed; trying again"
            );
        })
    }
}
