//! Mutual TLS between servers (quorum TLS), including hostname verification.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use zkd_core::config::{ClientAuth, HostPort};
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::wire::ids::Sid;

use super::caller_check::CallerCheck;
use super::certificate_names::{certified_hosts, is_for_host, printable};
use super::handshake_errors::{explain, wrong_caller, wrong_host};
use super::tls_mode::with_timeout;
use super::{OwnCertificate, PeerCertificate, Stream, Tls, TlsMode};

/// How often the certificate of an open connection is looked up among the revocations, and this server's own are verified.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Which side has begun a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    ThisServer,
    OtherServer,
}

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
    /// It has the revocations of `zkd cert revoke`.
    database: Option<SharedDatabase>,
}

impl QuorumTls {
    /// `connects`: `sslQuorum`; `port_unification`: `portUnification`.
    #[must_use]
    pub fn new(tls: Arc<Tls>, connects: bool, port_unification: bool) -> Self {
        let checks_host = tls.settings.verify_hosts;
        let caller_check = CallerCheck::new(&tls.settings);
        let connect = connects.then(|| Arc::clone(&tls));
        let accept = if port_unification { TlsMode::Either(tls) } else { TlsMode::Secure(tls) };
        Self { accept, connect, checks_host, caller_check, database: None }
    }

    /// Refuses the certificates that the settings in this database revoke.
    #[must_use]
    pub fn with_revocations_of(self, database: SharedDatabase) -> Self {
        Self { database: Some(database), ..self }
    }

    const fn tls(&self) -> Option<&Arc<Tls>> {
        match &self.accept {
            TlsMode::Plain => None,
            TlsMode::Either(tls) | TlsMode::Secure(tls) => Some(tls),
        }
    }

    /// Keeps the warning up to date that the other members would refuse this one's certificate.
    pub async fn watch_own_certificates(self) {
        let Some(tls) = self.connect else { return };
        loop {
            tls.check_as_member().await;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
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
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        member_hosts: Vec<String>,
    ) -> io::Result<(Stream, PeerCertificate)> {
        if matches!(self.accept, TlsMode::Plain) {
            return Ok((Stream::Plain(socket), PeerCertificate::default()));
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
            let mut certificate = self.admit(&stream, Caller::OtherServer)?;
            // The check has shown that the certificate is valid for this address, perhaps through a name.
            certificate.hosts.iter_mut().for_each(|hosts| hosts.addresses.push(ip));
            Ok((stream, certificate))
        };
        opened.await.inspect_err(|error| {
            tracing::warn!(%from, reason = explain(error), "refused a server: its TLS handshake has failed");
            self.note_failure(from.ip(), error);
        })
    }

    /// Performs the TLS handshake with a server that this one has connected to. `addresses`, `host:port` each, are the configured
    /// ones of that server: the certificate must be for one of their hosts, or for the address of the connection.
    ///
    /// # Errors
    /// When the handshake fails or takes too long, or the certificate is for another host.
    pub(crate) async fn connect(
        &self,
        socket: TcpStream,
        addresses: &[String],
    ) -> io::Result<(Stream, PeerCertificate)> {
        let Some(tls) = &self.connect else { return Ok((Stream::Plain(socket), PeerCertificate::default())) };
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
            let certificate = self.admit(&stream, Caller::ThisServer)?;
            Ok((stream, certificate))
        };
        opened.await.inspect_err(|error| {
            tracing::warn!(
                %to,
                reason = explain(error),
                "cannot connect to another server: the TLS handshake has failed; trying again"
            );
            self.note_failure(to.ip(), error);
        })
    }

    fn note_failure(&self, other: IpAddr, error: &io::Error) {
        if let Some(tls) = self.tls() {
            tls.last_refusal.note_failure(other, error);
        }
    }

    /// Keeps a reason for `zkd status`, to which a refused server would only look unreachable.
    pub(crate) fn note_refusal(&self, reason: String) {
        if let Some(tls) = self.tls() {
            tls.last_refusal.note(reason);
        }
    }

    /// Reads the other server's certificate, and refuses it if it is revoked.
    fn admit(&self, stream: &Stream, caller: Caller) -> io::Result<PeerCertificate> {
        let Some((der, tls)) = stream.certificate().zip(self.tls()) else { return Ok(PeerCertificate::default()) };
        let identity_kind = self.database.as_ref().map(|database| database.read().auth().x509_identity);
        let certificate = PeerCertificate {
            hosts: self.caller_check.map(|_| certified_hosts(der)),
            identity: identity_kind.and_then(|kind| OwnCertificate::read(der, kind)),
            revocation: stream.revocation(),
            is_for_calls: caller == Caller::OtherServer || tls.settings.client_key_store.location.is_none(),
        };
        self.check_revocations(&certificate)?;
        Ok(certificate)
    }

    fn check_revocations(&self, certificate: &PeerCertificate) -> io::Result<()> {
        let (Some(database), Some(tls), Some(other)) = (&self.database, self.tls(), &certificate.identity) else {
            return Ok(());
        };
        let auth = Arc::clone(database.read().auth());
        if !auth.is_revoked(&other.id, other.not_before) {
            return Ok(());
        }
        // Members that share a revoked certificate would lose their quorum, without which nobody can lift the revocation.
        let is_in_same_position = |own: &OwnCertificate| own.id == other.id && auth.is_revoked(&own.id, own.not_before);
        if tls.outgoing_certificates(auth.x509_identity).iter().any(is_in_same_position) {
            return Ok(());
        }
        let reason = format!("the certificate of {} is revoked; a member needs a new one", printable(&other.id));
        Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
    }

    /// Fails as soon as the certificate of an open connection is revoked, by its CA or by `zkd cert revoke`.
    pub(crate) async fn until_revoked(&self, certificate: &PeerCertificate) -> io::Result<()> {
        let mut by_authority = certificate.revocation.clone();
        tokio::select! {
            () = by_authority.revoked() => {
                Err(io::Error::new(io::ErrorKind::PermissionDenied, "the other server's certificate was revoked by its CA"))
            }
            revoked = self.until_revoked_in_database(certificate) => revoked,
        }
    }

    async fn until_revoked_in_database(&self, certificate: &PeerCertificate) -> io::Result<()> {
        if certificate.identity.is_none() {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.check_revocations(certificate)?;
        }
    }

    /// Notes the certificate with which a member has connected.
    pub(crate) fn note_member(&self, member: Sid, certificate: &PeerCertificate) {
        if let Some(tls) = self.tls() {
            tls.members.note(member, certificate);
        }
    }
}
