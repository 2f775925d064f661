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
            "connect by the host name in this server's principal, or correct the principal in its login file"
        }
        KerberosError::NoKey(_) | KerberosError::KeyType { .. } => "export the key into the keytab with kadmin (ktadd)",
        KerberosError::ClockSkew { .. } | KerberosError::NotYetValid { .. } => {
            "set the clocks of both machines, for example by NTP"
        }
        KerberosError::Expired { .. } => "the client has to log in at its KDC again (kinit)",
        KerberosError::Replay(_) => "if clients do not send it twice themselves, somebody has read it from the network",
        KerberosError::Mechanism => "configure the client for Kerberos 5 without SPNEGO",
        _ => return None,
    })
}
