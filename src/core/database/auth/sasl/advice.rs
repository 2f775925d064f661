//! Advice for operators that is logged with an authentication failure.

use super::SaslError;
use crate::wire::kerberos::KerberosError;

impl SaslError {
    /// The reason, and what to do about it if the reason does not say so itself.
    #[must_use]
    pub fn with_advice(&self) -> String {
        let Self::Kerberos(error) = self else { return self.to_string() };
        match kerberos(error) {
            Some(advice) => format!("{self}; {advice}"),
            None => self.to_string(),
        }
    }
}

fn kerberos(error: &KerberosError) -> Option<&'static str> {
    Some(match error {
        KerberosError::Service { .. } | KerberosError::Realm { .. } => {
            "connect with the host name in this server's principal, or correct the principal in its JAAS configuration"
        }
        KerberosError::NoKey(_) | KerberosError::KeyType { .. } => "export the key into the keytab with kadmin (ktadd)",
        KerberosError::ClockSkew { .. } | KerberosError::NotYetValid { .. } => {
            "synchronise the clocks of both machines, for example with NTP"
        }
        KerberosError::ForbiddenType { .. } => {
            "permit that type on this server, or remove it from the client's krb5.conf"
        }
        KerberosError::Expired { .. } => "the client must obtain a new ticket (kinit)",
        KerberosError::Replay(_) => "unless the client sent it twice, this may be a replay attack",
        KerberosError::Mechanism => "configure the client for Kerberos 5 without SPNEGO",
        _ => return None,
    })
}
