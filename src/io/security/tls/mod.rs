//! TLS: the only module that uses the TLS library. It reads keys and certificates, reads them again when their files
//! change, and turns sockets into [`Stream`]s.

mod caller_check;
mod certificate_names;
mod certificate_path;
mod certificate_serial;
mod client_tls;
mod config;
mod der;
mod frame_ends;
mod handshake_errors;
pub mod inspection;
mod key_selection;
mod key_stores;
mod last_refusal;
mod mutual_trust;
mod own_certificates;
mod p521;
mod peer_certificate;
mod quorum_tls;
mod renewal;
mod revocation;
mod self_check;
mod stream;
mod tls_mode;
mod verifier;

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) use handshake_errors::explain_for_client;
pub use handshake_errors::{certificate_fault, is_refusal};
use parking_lot::RwLock;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use zkd_core::config::{ClientAuth, ClientIdentity, ConfiguredFile, TlsSettings};
use zkd_core::metrics::Warning;
use zkd_core::wire::ids::Sid;

use self::certificate_path::ShownBy;
pub use self::client_tls::{ClientTls, is_not_tls, is_tls_error};
use self::config::{Configs, OutgoingConfig};
pub use self::handshake_errors::explain_for_user;
use self::last_refusal::LastRefusal;
pub use self::mutual_trust::QuorumCredentials;
pub use self::own_certificates::{OwnCertificate, own_certificate_problems, own_host_problem};
use self::peer_certificate::MemberIdentities;
pub(crate) use self::peer_certificate::PeerCertificate;
pub use self::quorum_tls::QuorumTls;
use self::renewal::Objection;
pub use self::renewal::PeerDemands;
pub use self::revocation::RevocationWatch;
use self::revocation::{RevocationChecks, RevocationConfig};
use self::stream::{CalledMember, OutgoingTls};
pub(crate) use self::stream::{ReadSide, WriteSide};
pub use self::stream::{SecureStream, Stream};
pub use self::tls_mode::TlsMode;
use self::verifier::CertificateVerifier;
use super::watched_files::WatchedFiles;

/// How long before a certificate's expiry operators are told, seconds.
pub const EXPIRY_NOTICE_S: i64 = 30 * 86_400;

/// Why TLS cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be used.
    #[error("{}: {}={}: {reason}", .file.place, .file.key, .file.path.display())]
    File {
        /// The file, and the setting that names it.
        file: Box<ConfiguredFile>,
        /// Why not.
        reason: String,
    },
    /// No store is configured. Configuration validation normally catches this earlier.
    #[error("no key store or trust store is set")]
    Missing,
    /// There is no trust store, and this system trusts no CA either.
    #[error("no trust store is set, and this system has no CA certificates; set ssl.trustStore.location")]
    NoAuthorities,
}

impl TlsError {
    fn new(file: &ConfiguredFile, reason: String) -> Self {
        Self::File { file: Box::new(file.clone()), reason }
    }
}

/// Keys, trusted certificates and settings for handshakes.
#[derive(Debug)]
pub struct Tls {
    settings: TlsSettings,
    purpose: Purpose,
    current: RwLock<Configs>,
    files: WatchedFiles,
    /// Why the files are not in use, if they have changed.
    unused: RwLock<Option<Warning>>,
    /// Whether this member trusted its own certificates at its start. Some never do, because they list only the others'.
    trusted_itself: bool,
    /// Whether changed files have ended that. Open connections go on, so it would show only at the next election.
    distrusts_itself: AtomicBool,
    /// Why a new handshake would refuse the certificates in use.
    refused: RwLock<Option<Warning>>,
    /// `None` if revoked certificates are accepted.
    revocation: Option<Arc<RevocationChecks>>,
    members: MemberIdentities,
    last_refusal: LastRefusal,
}

/// What is done with changed files that are valid.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChangedFiles {
    Use,
    Check,
}

/// Which connections the keys are used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Purpose {
    /// Connections of clients.
    Clients,
    /// Connections between servers, in both directions.
    Servers,
    /// Connections to the admin server, or to the port for metrics.
    Http,
}

impl Purpose {
    /// How certificates are checked for revocation, if at all. As in Apache, `ssl.quorum.crl` does not apply to the HTTP ports.
    fn revocation_config(self, settings: &TlsSettings) -> Option<RevocationConfig> {
        let off_switch = match self {
            Self::Clients => "ssl.crl=false and ssl.ocsp=false",
            Self::Servers => "ssl.quorum.crl=false and ssl.quorum.ocsp=false",
            Self::Http => return None,
        };
        RevocationConfig::new(settings, off_switch)
    }
}

impl Tls {
    /// For clients: `ssl.*`.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn for_clients(settings: &TlsSettings) -> Result<Self, TlsError> {
        Self::load(settings, Purpose::Clients)
    }

    /// For other servers: `ssl.quorum.*`.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn for_servers(settings: &TlsSettings) -> Result<Self, TlsError> {
        Self::load(settings, Purpose::Servers)
    }

    /// For the admin server: `ssl.quorum.*`. `needs_certificates`: callers must present a certificate.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn for_admin(settings: &TlsSettings, needs_certificates: bool) -> Result<Self, TlsError> {
        let client_auth = if needs_certificates { ClientAuth::Need } else { ClientAuth::None };
        Self::load(&TlsSettings { client_auth, ..settings.clone() }, Purpose::Http)
    }

    /// For the port at which Prometheus reads metrics: `metricsProvider.ssl.*`.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn for_metrics(settings: &TlsSettings) -> Result<Self, TlsError> {
        Self::load(settings, Purpose::Http)
    }

    fn load(settings: &TlsSettings, purpose: Purpose) -> Result<Self, TlsError> {
        let files = store_files(settings);
        let current = Configs::load(settings, purpose)?;
        key_stores::log_warnings(&current.warnings);
        let config = purpose.revocation_config(settings);
        let revocation = config.zip(current.verifier.as_ref());
        let revocation =
            revocation.map(|(config, verifier)| Arc::new(RevocationChecks::new(config, verifier.algorithms())));
        Ok(Self {
            settings: settings.clone(),
            purpose,
            current: RwLock::new(current),
            files,
            unused: RwLock::default(),
            trusted_itself: purpose == Purpose::Servers && own_certificates::trusts_itself(settings),
            distrusts_itself: AtomicBool::new(false),
            refused: RwLock::default(),
            revocation,
            members: MemberIdentities::default(),
            last_refusal: LastRefusal::default(),
        })
    }

    /// When the first of this side's certificates expires, in seconds since 1970.
    #[must_use]
    pub fn expiry_s(&self) -> Option<i64> {
        self.current.read().expiry_s
    }

    /// The certificates that this side can present as a client.
    pub fn outgoing_certificates(&self, kind: ClientIdentity) -> Vec<OwnCertificate> {
        let current = self.current.read();
        let keys = current.client_keys.as_ref().unwrap_or(&current.keys);
        keys.chains().filter_map(|chain| OwnCertificate::read(chain.first()?, kind)).collect()
    }

    /// Whether these are the keys for other servers.
    pub fn is_for_servers(&self) -> bool {
        self.purpose == Purpose::Servers
    }

    /// The x509 ID with which a member has last connected since this server's start.
    pub fn identity_of(&self, member: Sid) -> Option<String> {
        self.members.of(member)
    }

    /// Why a certificate has recently kept this server and another one apart.
    pub fn recent_refusal(&self) -> Option<String> {
        self.last_refusal.recent()
    }

    /// What operators should know at this time, in seconds since 1970.
    #[must_use]
    pub fn notices(&self, now_s: i64) -> Vec<Warning> {
        let left = self.expiry_s().map(|end| end - now_s).filter(|left| *left < EXPIRY_NOTICE_S);
        left.map(|seconds_left| Warning::CertificateExpires { seconds_left })
            .into_iter()
            .chain(self.refused.read().clone())
            .chain(self.unused.read().clone())
            .chain(self.distrusts_itself.load(Relaxed).then_some(Warning::DistrustsOwnCertificate))
            .collect()
    }

    /// Reads the files again if they have changed. New handshakes use the new contents. While those cannot be used, the old ones
    /// stay in use, and each call tries again.
    pub fn reload(&self, peers: &PeerDemands) {
        self.read_changed_files(peers, ChangedFiles::Use);
    }

    /// Like [`Self::reload`], but it only finds out whether a restart could use the changed files.
    pub fn check_changed_files(&self, peers: &PeerDemands) {
        self.read_changed_files(peers, ChangedFiles::Check);
    }

    fn read_changed_files(&self, peers: &PeerDemands, action: ChangedFiles) {
        let mut warning = Warning::KeepsOldCertificate;
        let reloaded = self.files.reload(|| {
            let configs = Configs::load(&self.settings, self.purpose).map_err(|error| error.to_string())?;
            let old = self.current.read().clone();
            if let Some(Objection { file, reason }) = peers.objection(&self.settings, &old, &configs) {
                warning = Warning::RefusesNewCertificate { reason: reason.clone() };
                return Err(TlsError::new(file, reason).to_string());
            }
            if action == ChangedFiles::Use {
                key_stores::log_warnings(&configs.warnings);
                *self.current.write() = configs;
            }
            self.distrusts_itself
                .store(self.trusted_itself && !own_certificates::trusts_itself(&self.settings), Relaxed);
            Ok(())
        });
        let has_failed = self.files.has_failed();
        if reloaded.is_some() || !has_failed {
            *self.unused.write() = has_failed.then_some(warning);
        }
        let purpose = match self.purpose {
            Purpose::Clients => "clients",
            Purpose::Servers => "other servers",
            Purpose::Http => "the HTTP ports",
        };
        match reloaded {
            None => {}
            Some(Ok(())) if action == ChangedFiles::Check => {
                tracing::info!("the keys or certificates for {purpose} have changed; a restart will use them");
            }
            Some(Ok(())) => tracing::info!("new TLS connections of {purpose} use the changed keys and certificates"),
            Some(Err(error)) => tracing::warn!(
                %error,
                "cannot use the changed keys or certificates for {purpose}; the old ones stay in use until the file is corrected"
            ),
        }
    }

    /// The x509 id of the certificate that the other side has presented, if these settings trust it. The handshake may have been
    /// made with other settings. From then on, [`Stream::revocation`] reports a revocation that these settings would check for.
    pub async fn trusted_client_id(&self, stream: &Stream) -> Option<String> {
        stream.certificate()?;
        if let Err(reason) = self.check_caller(stream).await {
            tracing::debug!(%reason, "an HTTP client's certificate is not accepted for authentication");
            return None;
        }
        stream.client_id(self.settings.client_identity)
    }

    /// `Some` if these are the keys for other servers, and a server could connect with the other side's certificate. It tells when
    /// that ends. The handshake may have been made with other settings.
    pub async fn trusts_as_server(&self, stream: &Stream) -> Option<RevocationWatch> {
        if self.purpose != Purpose::Servers {
            return None;
        }
        let verifier = self.current.read().verifier.clone();
        let path = check_path(verifier.as_deref(), self.revocation.as_deref(), stream, ShownBy::Client).await.ok()?;
        Some(self.revocation.as_ref().map(|checks| checks.watch(path)).unwrap_or_default())
    }

    /// Checks that the certificates of an incoming connection are trusted, and that their CAs have not revoked them.
    async fn check_caller(&self, stream: &Stream) -> io::Result<()> {
        let verifier = self.current.read().verifier.clone();
        self.check_and_watch(verifier.as_deref(), stream, ShownBy::Client).await
    }

    /// Checks the other side's certificates, and keeps checking them for [`Stream::revocation`].
    async fn check_and_watch(
        &self,
        verifier: Option<&CertificateVerifier>,
        stream: &Stream,
        shown_by: ShownBy,
    ) -> io::Result<()> {
        let path = check_path(verifier, self.revocation.as_deref(), stream, shown_by).await?;
        if let Some(checks) = &self.revocation {
            stream.set_revocation(checks.watch(path));
        }
        Ok(())
    }

    /// Performs the handshake on an incoming connection.
    async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        let config = Arc::clone(&self.current.read().accept);
        let stream = Stream::accept(config, socket).await?;
        if self.revocation.is_some() && stream.certificate().is_some() {
            self.check_caller(&stream).await?;
        }
        Ok(stream)
    }

    /// Performs the handshake on an outgoing connection.
    ///
    /// # Errors
    /// When the handshake fails, or these settings are not for outgoing connections.
    pub async fn connect(&self, socket: TcpStream) -> io::Result<Stream> {
        let Some(OutgoingConfig { config, verifier }) = self.current.read().connect.clone() else {
            return Err(io::Error::other("these keys are not for outgoing connections"));
        };
        // The verifier ignores this name. Host names are checked after the handshake: a server may have several, and its IP
        // address is accepted as well.
        let address = socket.peer_addr()?;
        let name = ServerName::IpAddress(address.ip().into());
        let member = CalledMember { address, refusals: self.last_refusal.clone() };
        let outgoing = OutgoingTls { config, verifier: Arc::clone(&verifier), member: Some(member) };
        let stream = outgoing.connect(name, socket).await?;
        if self.revocation.is_some() {
            self.check_and_watch(Some(&verifier), &stream, ShownBy::Server).await?;
        }
        Ok(stream)
    }
}

/// Checks that the other side's certificates are trusted and, if `revocation` is given, not revoked. Returns their trust path.
async fn check_path(
    verifier: Option<&CertificateVerifier>,
    revocation: Option<&RevocationChecks>,
    stream: &Stream,
    shown_by: ShownBy,
) -> io::Result<Vec<CertificateDer<'static>>> {
    let refuse = |reason| io::Error::new(io::ErrorKind::PermissionDenied, reason);
    let verifier = verifier.ok_or_else(|| refuse("no certificates are trusted".into()))?;
    let path = verifier.path(stream.certificates(), UnixTime::now(), shown_by).map_err(handshake_errors::refused)?;
    if let Some(checks) = revocation {
        checks.check(&path).await.map_err(|error| refuse(Box::<dyn Error + Send + Sync>::from(error)))?;
    }
    Ok(path)
}

fn store_files(settings: &TlsSettings) -> WatchedFiles {
    let files = settings.stores().into_iter().flat_map(|store| {
        [store.location.clone(), store.key_file_beside(), store.password_file.clone()].into_iter().flatten()
    });
    WatchedFiles::new(files.map(|file| file.path).collect())
}

#[cfg(test)]
mod tests;
