//! Finds out whether a new handshake would refuse the certificates in use. Open connections go on regardless, so otherwise that
//! would show only at the next restart or election.

use rustls::pki_types::UnixTime;
use zkd_core::config::ClientAuth;
use zkd_core::metrics::Warning;

use super::certificate_path::{CertificateFault, ShownBy, TrustAnchors};
use super::config::provider;
use super::key_selection::StoredKeys;
use super::revocation::RevocationChecks;
use super::verifier::CertificateVerifier;
use super::{Purpose, Tls};

impl Tls {
    /// Verifies this server's certificates as a member with the same settings does.
    pub(super) async fn check_as_member(&self) {
        let checks = self.revocation.as_deref();
        let mut warning = self.member_refusal(checks).await.map(|reason| Warning::RefusedByServers { reason });
        if warning.is_none()
            && let Some(uncached) = checks.and_then(RevocationChecks::after_restart)
        {
            warning = self.member_refusal(Some(&uncached)).await.map(|reason| Warning::NeedsRevocationHost { reason });
        }
        *self.refused.write() = warning;
    }

    /// Why a member with these `checks` would refuse this server, as a caller or when it calls.
    async fn member_refusal(&self, checks: Option<&RevocationChecks>) -> Option<String> {
        let current = self.current.read().clone();
        if let Some(outgoing) = &current.connect
            && let Some(reason) = Self::refusal(&current.keys, &outgoing.verifier, checks, ShownBy::Server).await
        {
            return Some(reason);
        }
        let verifier = current.verifier.as_ref().filter(|_| self.settings.client_auth != ClientAuth::None)?;
        let keys = current.client_keys.as_ref().unwrap_or(&current.keys);
        Self::refusal(keys, verifier, checks, ShownBy::Client).await
    }

    /// Why every certificate in `keys` would be refused.
    async fn refusal(
        keys: &StoredKeys,
        verifier: &CertificateVerifier,
        checks: Option<&RevocationChecks>,
        shown_by: ShownBy,
    ) -> Option<String> {
        let mut first_reason = None;
        for chain in keys.chains() {
            let reason = match (verifier.path(chain, UnixTime::now(), shown_by), checks) {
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
