//! Finds out whether a new handshake would refuse the certificates in use. Open connections go on regardless, so otherwise that
//! would show only at the next restart or election.

use rustls::pki_types::UnixTime;

use super::certificate_path::{CertificateFault, ShownBy, TrustAnchors};
use super::config::provider;
use super::key_selection::StoredKeys;
use super::verifier::CertificateVerifier;
use super::{Purpose, Tls};
use crate::config::ClientAuth;
use crate::metrics::Warning;

impl Tls {
    /// Verifies this server's certificates as a member with the same settings does.
    pub(super) async fn check_as_member(&self) {
        let current = self.current.read().clone();
        let mut reason = None;
        if let Some(outgoing) = &current.connect {
            reason = self.refusal(&current.keys, &outgoing.verifier, ShownBy::Server).await;
        }
        if reason.is_none()
            && self.settings.client_auth != ClientAuth::None
            && let Some(verifier) = &current.verifier
        {
            let keys = current.client_keys.as_ref().unwrap_or(&current.keys);
            reason = self.refusal(keys, verifier, ShownBy::Client).await;
        }
        *self.refused.write() = reason.map(|reason| Warning::RefusedByServers { reason });
    }

    /// Why every certificate in `keys` would be refused.
    async fn refusal(&self, keys: &StoredKeys, verifier: &CertificateVerifier, shown_by: ShownBy) -> Option<String> {
        let mut first_reason = None;
        for chain in keys.chains() {
            let reason = match (verifier.path(chain, UnixTime::now(), shown_by), &self.revocation) {
                // Some members list only the others' certificates in their trust stores.
                (Err(fault), _) if fault.is_untrusted() => return None,
                (Err(fault), _) => fault.to_string(),
                (Ok(path), Some(checks)) => checks.check(&path).await.err()?.to_string(),
                (Ok(_), None) => return None,
            };
            first_reason.get_or_insert(reason);
        }
        first_reason
    }

    /// Checks the dates of the certificates for clients. What else a client demands is not known here.
    pub fn check_as_client(&self) {
        if self.purpose != Purpose::Clients {
            return;
        }
        let current = self.current.read().clone();
        let algorithms = provider(&self.settings).signature_verification_algorithms.all;
        let fault_of = |chain| {
            let path = match &current.verifier {
                Some(verifier) => verifier.path(chain, UnixTime::now(), ShownBy::Server),
                None => TrustAnchors::default().verify(chain, algorithms, UnixTime::now(), ShownBy::Server),
            };
            path.err().filter(CertificateFault::is_about_dates)
        };
        let faults: Option<Vec<_>> = current.keys.chains().map(fault_of).collect();
        let reason = faults.unwrap_or_default().first().map(ToString::to_string);
        *self.refused.write() = reason.map(|reason| Warning::RefusedByClients { reason });
    }
}
