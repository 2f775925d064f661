//! Builds rustls configurations from key stores, trust stores and settings.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use zkd_core::config::{ClientAuth, StoreConfig, TlsSettings, TlsVersion};

use super::certificate_path::ShownBy;
use super::key_selection::StoredKeys;
use super::key_stores::{read_key_store, read_trust_store};
use super::p521::P521;
use super::verifier::CertificateVerifier;
use super::{Purpose, TlsError};

/// The configurations for handshakes. Replaced as a whole when the files change.
#[derive(Clone, Debug)]
pub(super) struct Configs {
    /// For incoming connections.
    pub(super) accept: Arc<ServerConfig>,
    /// Verifies the certificates of incoming connections. `None` if no certificate is asked for.
    pub(super) verifier: Option<Arc<CertificateVerifier>>,
    /// For outgoing connections, if these keys are used for any.
    pub(super) connect: Option<OutgoingConfig>,
    /// When the first of this side's certificates expires, in seconds since 1970.
    pub(super) expiry_s: Option<i64>,
    /// The keys of `keyStore`.
    pub(super) keys: Arc<StoredKeys>,
    /// The keys of `client.keyStore`, if there is such a store.
    pub(super) client_keys: Option<Arc<StoredKeys>>,
    /// About the stores, for the log once they are in use.
    pub(super) warnings: Vec<String>,
}

/// The configuration for connections to other servers.
#[derive(Clone, Debug)]
pub(super) struct OutgoingConfig {
    pub(super) config: Arc<ClientConfig>,
    /// Verifies the other server's certificate.
    pub(super) verifier: Arc<CertificateVerifier>,
}

impl Configs {
    /// Reads the stores.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub(super) fn load(settings: &TlsSettings, purpose: Purpose) -> Result<Self, TlsError> {
        let key_file = settings.key_store.location.as_ref().ok_or(TlsError::Missing)?;
        let fail = |error: rustls::Error| TlsError::new(key_file, error.to_string());
        let provider = Arc::new(provider(settings));
        let versions = versions(&settings.versions(purpose != Purpose::Clients));
        let asks_for_certificates = settings.client_auth != ClientAuth::None;

        let mut reader = StoreReader { settings, provider: &provider, warnings: Vec::new() };
        let keys = Arc::new(read_key_store(&settings.key_store, &mut reader.warnings)?);
        let client_keys = reader.client_keys(purpose)?;
        let verifier = match purpose {
            Purpose::Servers => Some(reader.verifier(&[settings.incoming_trust_store()])?),
            _ if !asks_for_certificates => None,
            Purpose::Clients => Some(reader.verifier(&[settings.incoming_trust_store()])?),
            // Apache's admin server trusts only the first. The members call it too, with certificates for the second.
            Purpose::Http => Some(reader.verifier(&[&settings.trust_store, &settings.server_trust_store])?),
        };
        let servers_verifier = match purpose {
            _ if settings.server_trust_store.location.is_none() => verifier.clone(),
            Purpose::Servers => Some(reader.verifier(&[&settings.trust_store])?),
            // It only shows when the CA of this server's certificate expires.
            Purpose::Clients | Purpose::Http => reader.verifier(&[&settings.trust_store]).ok(),
        };
        let warnings = reader.warnings;

        let server_expiry_s = keys.expiry_s(servers_verifier.as_deref(), ShownBy::Server);
        let client_expiry_s = client_keys.as_ref().and_then(|keys| keys.expiry_s(verifier.as_deref(), ShownBy::Client));
        let expiry_s = server_expiry_s.into_iter().chain(client_expiry_s).min();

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
        let connect = match servers_verifier {
            Some(verifier) if purpose == Purpose::Servers => {
                let client = ClientConfig::builder_with_provider(provider);
                let client = client.with_protocol_versions(&versions).map_err(fail)?;
                let client = client.dangerous().with_custom_certificate_verifier(Arc::clone(&verifier) as _);
                let outgoing_keys = client_keys.as_ref().unwrap_or(&keys);
                let mut client = client.with_client_cert_resolver(Arc::clone(outgoing_keys) as _);
                client.enable_sni = false;
                client.resumption = Resumption::disabled();
                Some(OutgoingConfig { config: Arc::new(client), verifier })
            }
            _ => None,
        };
        Ok(Self { accept: Arc::new(accept), verifier, connect, expiry_s, keys, client_keys, warnings })
    }
}

/// Reads the stores of one [`TlsSettings`], and collects the warnings.
struct StoreReader<'a> {
    settings: &'a TlsSettings,
    provider: &'a Arc<CryptoProvider>,
    warnings: Vec<String>,
}

impl StoreReader<'_> {
    fn client_keys(&mut self, purpose: Purpose) -> Result<Option<Arc<StoredKeys>>, TlsError> {
        let store = &self.settings.client_key_store;
        if store.location.is_none() || purpose == Purpose::Http {
            return Ok(None);
        }
        match read_key_store(store, &mut self.warnings) {
            Ok(keys) => Ok(Some(Arc::new(keys))),
            // The client port does not need this store, and Apache starts without it. The JVM flags may be shared with zkCli.sh.
            Err(error) if purpose == Purpose::Clients => {
                self.warnings.push(error.to_string());
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Trusts the CAs of those of `stores` that are configured.
    fn verifier(&mut self, stores: &[&StoreConfig]) -> Result<Arc<CertificateVerifier>, TlsError> {
        let first_file = stores.iter().find_map(|store| store.location.as_ref()).ok_or(TlsError::Missing)?;
        let mut certificates = Vec::new();
        for store in stores.iter().filter(|store| store.location.is_some()) {
            certificates.extend(read_trust_store(store, self.settings, &mut self.warnings)?);
        }
        let needs_certificate = self.settings.client_auth == ClientAuth::Need;
        let verifier = CertificateVerifier::new(certificates, needs_certificate, self.provider);
        verifier.map(Arc::new).map_err(|reason| TlsError::new(first_file, reason))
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
