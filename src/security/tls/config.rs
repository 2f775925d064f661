//! Builds rustls configurations from key stores, trust stores and settings.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use super::key_selection::StoredKeys;
use super::key_stores::{read_key_store, read_trust_store};
use super::p521::P521;
use super::verifier::CertificateVerifier;
use super::{Purpose, TlsError};
use crate::config::{ClientAuth, TlsSettings, TlsVersion};

/// The configurations for handshakes. Replaced as a whole when the files change.
#[derive(Clone, Debug)]
pub(super) struct Configs {
    /// For incoming connections.
    pub(super) accept: Arc<ServerConfig>,
    /// For outgoing connections, if these keys are used for any.
    pub(super) connect: Option<Arc<ClientConfig>>,
    /// Verifies the other side's certificate. `None` if no certificate is asked for.
    pub(super) verifier: Option<Arc<CertificateVerifier>>,
    /// When this side's certificate expires, in seconds since 1970.
    pub(super) expiry_s: Option<i64>,
    pub(super) keys: Arc<StoredKeys>,
    /// About the stores, for the log once they are in use.
    pub(super) warnings: Vec<String>,
}

impl Configs {
    /// Reads the stores.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub(super) fn load(settings: &TlsSettings, purpose: Purpose) -> Result<Self, TlsError> {
        let connects = purpose == Purpose::Servers;
        let key_file = settings.key_store.location.as_ref().ok_or(TlsError::Missing)?;
        let fail = |error: rustls::Error| TlsError::new(key_file, error.to_string());
        let mut warnings = Vec::new();
        let keys = Arc::new(read_key_store(&settings.key_store, &mut warnings)?);
        let provider = Arc::new(provider(settings));
        let versions = versions(&settings.versions(matches!(purpose, Purpose::Servers | Purpose::Http)));
        let asks_for_certificates = settings.client_auth != ClientAuth::None;
        let verifier = if asks_for_certificates || connects {
            let trust_file = settings.trust_store.location.as_ref().ok_or(TlsError::Missing)?;
            let certificates = read_trust_store(settings, &mut warnings)?;
            let verifier = CertificateVerifier::new(certificates, settings.client_auth == ClientAuth::Need, &provider);
            Some(Arc::new(verifier.map_err(|reason| TlsError::new(trust_file, reason))?))
        } else {
            None
        };
        let expiry_s = keys.expiry_s(verifier.as_deref());
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let server = server.with_protocol_versions(&versions).map_err(fail)?;
        let server = match &verifier {
            Some(verifier) if asks_for_certificates => server.with_client_cert_verifier(Arc::clone(verifier) as _),
            _ => server.with_no_client_auth(),
        };
        let mut accept = server.with_cert_resolver(Arc::clone(&keys) as _);
        if verifier.is_some() {
            // A resumed session skips the check of the certificate, and gets a new ticket. It would outlive the certificate for ever.
            accept.session_storage = Arc::new(NoServerSessionStorage {});
            accept.send_tls13_tickets = 0;
        }
        let connect = match &verifier {
            Some(verifier) if connects => {
                let client = ClientConfig::builder_with_provider(provider);
                let client = client.with_protocol_versions(&versions).map_err(fail)?;
                let client = client.dangerous().with_custom_certificate_verifier(Arc::clone(verifier) as _);
                let mut client = client.with_client_cert_resolver(Arc::clone(&keys) as _);
                client.enable_sni = false;
                client.resumption = Resumption::disabled();
                Some(Arc::new(client))
            }
            _ => None,
        };
        Ok(Self { accept: Arc::new(accept), connect, verifier, expiry_s, keys, warnings })
    }
}

/// The library's algorithms, reduced to the configured cipher suites.
pub(super) fn provider(settings: &TlsSettings) -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups.push(&P521);
    if let Some(wanted) = &settings.cipher_suites {
        provider.cipher_suites.retain(|suite| wanted.contains(&java_name(suite.suite())));
    }
    provider
}

/// Java's name for a cipher suite. Java leaves the version out of the names of TLS 1.3 suites.
pub(super) fn java_name(suite: rustls::CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}

pub(super) fn versions(wanted: &[TlsVersion]) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(TlsVersion::V1_3, &rustls::version::TLS13), (TlsVersion::V1_2, &rustls::version::TLS12)];
    all.into_iter().filter(|(version, _)| wanted.contains(version)).map(|(_, version)| version).collect()
}
