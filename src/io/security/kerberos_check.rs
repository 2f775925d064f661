//! Finds out whether a Kerberos login could succeed, without contacting a KDC.

use std::sync::Arc;
use std::thread;

use zkd_core::config::KerberosClient;
use zkd_core::wire::kerberos::Krb5Conf;

use super::kdc_locator::KdcLocator;
use super::kerberos::run_blocking;
use super::kerberos_files::{KerberosCredentials, kerberos_credentials};

/// The result of [`check_kerberos_client`].
#[derive(Debug, Default)]
pub struct ClientFindings {
    /// What would stop a login.
    pub problems: Vec<String>,
    /// What a login depends on.
    pub notes: Vec<String>,
}

/// Checks the principal and the ticket cache, and that the KDCs of the client's realm can be found. Does not read the keytab. Blocks
/// while it asks DNS, which it does only if `krb5.conf` lists no KDC.
#[must_use]
pub fn check_kerberos_client(client: &KerberosClient, conf: &Krb5Conf) -> ClientFindings {
    let mut findings = ClientFindings::default();
    let principal = match kerberos_credentials(client, conf) {
        Ok(KerberosCredentials::Keytab { client, .. }) => Some(client),
        Ok(KerberosCredentials::Cache { cache, client }) => match cache.login(client.as_ref()) {
            Ok(login) => Some(login.client),
            Err(error) => {
                findings.problems.push(error.to_string());
                client
            }
        },
        Err(error) => {
            findings.problems.push(format!("principal: {error}"));
            None
        }
    };
    let Some(realm) = principal.as_ref().map(|principal| principal.realm()).or_else(|| conf.default_realm()) else {
        return findings;
    };
    if conf.kdcs(realm).is_empty() {
        let mut locator = KdcLocator::new(Arc::new(conf.clone()), None);
        // The caller's thread may have a runtime.
        match thread::scope(|scope| scope.spawn(|| run_blocking(locator.kdcs(realm)).flatten()).join()) {
            Ok(Ok(kdcs)) => {
                let kdcs: Vec<_> = kdcs.into_iter().map(|kdc| kdc.address).collect();
                findings.notes.push(format!("the KDCs of the realm {realm} come from DNS: {}", kdcs.join(", ")));
            }
            Ok(Err(error)) => findings.problems.push(error.to_string()),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
    findings
}
