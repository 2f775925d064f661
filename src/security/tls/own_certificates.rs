//! Checks a server's own certificates the way the other side of a connection will.

use rustls::pki_types::UnixTime;

use super::certificate_path::{CertificateFault, ShownBy, TrustAnchors};
use super::config::provider;
use super::key_selection::StoredKeys;
use super::key_stores::{read_key_store, read_trust_store};
use crate::config::{ClientAuth, TlsConfig, TlsSettings};

/// One sentence for each use in which this server's certificate would be refused. Stores that cannot be read are not reported.
#[must_use]
pub fn own_certificate_problems(config: &TlsConfig) -> Vec<String> {
    let mut problems = Vec::new();
    // The clients' trust stores are not known here.
    if config.serves_clients()
        && let Some(fault) = fault(&config.client, ShownBy::Server).filter(|fault| !fault.is_untrusted())
    {
        problems.push(format!("ssl.keyStore.location: clients refuse this server: {fault}"));
    }
    if config.serves_servers() {
        let settings = &config.quorum_settings;
        let is_asked = config.quorum && settings.client_auth != ClientAuth::None;
        let connecting = is_asked.then(|| fault(settings, ShownBy::Client)).flatten();
        let refusal = match (fault(settings, ShownBy::Server), connecting) {
            (Some(fault), _) => Some(("refuse this server", fault)),
            (None, Some(fault)) => Some(("refuse this server when it connects to them", fault)),
            (None, None) => None,
        };
        problems.extend(refusal.map(|(what, fault)| {
            format!("ssl.quorum.keyStore.location: other servers with the same ssl.quorum.trustStore {what}: {fault}")
        }));
    }
    problems
}

/// `None` if the key store has a certificate that its own trust store accepts. Otherwise the fault of one, preferably that
/// another trust store would accept it.
fn fault(settings: &TlsSettings, shown_by: ShownBy) -> Option<CertificateFault> {
    fault_of(&read_key_store(&settings.key_store, &mut Vec::new()).ok()?, settings, shown_by)
}

pub(super) fn fault_of(keys: &StoredKeys, settings: &TlsSettings, shown_by: ShownBy) -> Option<CertificateFault> {
    let trusted = settings.trust_store.location.as_ref().map(|_| read_trust_store(settings, &mut Vec::new()));
    let anchors = TrustAnchors::new(trusted.transpose().ok()?.unwrap_or_default()).ok()?;
    let algorithms = provider(settings).signature_verification_algorithms.all;
    let faults = keys.chains().map(|chain| anchors.verify(chain, algorithms, UnixTime::now(), shown_by).err());
    faults.collect::<Option<Vec<_>>>()?.into_iter().min_by_key(|fault| !fault.is_untrusted())
}
