//! Locates `krb5.conf`, keytabs and credential caches, from the settings and from MIT Kerberos's environment variables.

use std::env;
use std::path::{Path, PathBuf};

use super::kerberos::{KerberosCredentials, load_krb5_conf};
use crate::config::{KerberosClient, KerberosConfig, TicketCache};
use crate::wire::kerberos::{Krb5Conf, Krb5ConfError, Principal, PrincipalError};

/// Reads `krb5.conf`: the file in the settings, or else the one in `KRB5_CONFIG`, or else the system's if there is one.
///
/// # Errors
/// When a file cannot be read, or is invalid.
pub fn krb5_conf(settings: &KerberosConfig) -> Result<Krb5Conf, Krb5ConfError> {
    let system = Path::new("/etc/krb5.conf");
    let named = settings.file.clone().or_else(|| env::var_os("KRB5_CONFIG").map(PathBuf::from));
    let file = named.or_else(|| system.exists().then(|| system.to_owned()));
    let conf = file.map(|file| load_krb5_conf(&file)).transpose()?.unwrap_or_default();
    Ok(match (&settings.realm, &settings.kdcs) {
        (Some(realm), Some(kdcs)) => conf.with_realm(realm, kdcs),
        _ => conf,
    })
}

/// The credentials that a JAAS configuration describes. A keytab takes precedence over a ticket cache: it has the same principal,
/// and does not expire.
///
/// # Errors
/// When the principal is invalid.
pub fn kerberos_credentials(client: &KerberosClient, conf: &Krb5Conf) -> Result<KerberosCredentials, PrincipalError> {
    Ok(match (&client.principal, &client.keytab, &client.ticket_cache) {
        (Some(principal), Some(keytab), _) => {
            let client = Principal::parse(principal, conf.default_realm())?;
            KerberosCredentials::Keytab { path: keytab.clone(), client }
        }
        (_, _, Some(TicketCache::File(path))) => KerberosCredentials::Cache(path.clone()),
        _ => KerberosCredentials::Cache(default_ticket_cache()),
    })
}

/// Where `kinit` writes its tickets by default.
fn default_ticket_cache() -> PathBuf {
    let named = env::var("KRB5CCNAME").ok();
    let path = named.map(|name| name.strip_prefix("FILE:").map_or_else(|| name.clone(), str::to_owned));
    path.unwrap_or_else(|| format!("/tmp/krb5cc_{}", rustix::process::getuid().as_raw())).into()
}
