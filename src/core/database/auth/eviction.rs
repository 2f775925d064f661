//! Rights end with their credential: which open connections are closed when the settings change.

use super::sasl::{SUPER_ID, SaslMechanism};
use super::{AuthConfig, DIGEST, Identity, SASL, X509};
use crate::config::Secret;

impl AuthConfig {
    /// Tells which open connections must be closed when these settings replace `old`. A connection keeps neither its certificate nor
    /// its password, so its next login decides which rights it has.
    pub fn evicts(&self, old: &Self) -> impl Fn(&[Identity]) -> bool {
        let mut revoked_ids = Vec::new();
        for (name, revocation) in &self.confinement.config.revoked {
            let is_new = old.confinement.config.revoked.get(name) != Some(revocation);
            if is_new {
                revoked_ids.push(Identity::new(X509, &revocation.id));
            }
        }
        move |identities| {
            let has_ended = |identity| revoked_ids.contains(identity) || self.ends_privilege_of(identity, old);
            self.is_locked_out(identities) || identities.iter().any(has_ended)
        }
    }

    /// Whether a login under the `old` settings has given this identity a privilege that the same login would not give now. An
    /// application's password is no privilege, so it can be rotated without a disconnection.
    fn ends_privilege_of(&self, identity: &Identity, old: &Self) -> bool {
        if old.is_superuser(identity) && !self.is_superuser(identity) {
            return true;
        }
        if &*identity.scheme != SASL {
            return false;
        }
        let is_privileged = old.is_superuser(identity) || old.is_operator(identity) || &*identity.id == SUPER_ID;
        is_privileged && old.sasl_password(&identity.id) != self.sasl_password(&identity.id)
    }

    /// Whether a login with this identity makes a connection the superuser.
    fn is_superuser(&self, Identity { scheme, id }: &Identity) -> bool {
        match &**scheme {
            DIGEST => self.super_digest.as_ref() == Some(id),
            X509 => self.is_super_certificate(id) || self.matches_super_pattern(id),
            SASL => self.sasl.super_users.contains(id),
            _ => false,
        }
    }

    fn sasl_password(&self, user: &str) -> Option<&Secret> {
        match &self.sasl.logins.as_ref()?.mechanism {
            SaslMechanism::DigestMd5(passwords) => passwords.get(user),
            SaslMechanism::Gssapi(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sasl::{NonceGenerator, SaslLogins};
    use super::*;

    /// All passwords end with `suffix`.
    fn config(suffix: &str) -> AuthConfig {
        let passwords = ["boss", "super", "app"].map(|user| (user.to_owned(), Secret(format!("secret{suffix}"))));
        let mut auth = AuthConfig { super_digest: Some(format!("super:{suffix}").into()), ..AuthConfig::default() };
        auth.x509_super = Some(format!("CN={suffix}").into());
        auth.sasl.super_users = vec!["boss".into()];
        auth.sasl.logins = Some(SaslLogins {
            mechanism: SaslMechanism::DigestMd5(passwords.into()),
            nonces: NonceGenerator::new([0; 32]),
        });
        auth
    }

    #[test]
    fn only_a_replaced_privilege_closes_a_connection() {
        let old = config("1");
        let new = config("2");
        for (scheme, id, is_evicted) in [
            (DIGEST, "super:1", true),
            (X509, "CN=1", true),
            (SASL, "boss", true),
            (SASL, "super", true),
            (SASL, "app", false),
            (DIGEST, "app:1", false),
            (DIGEST, "super:2", false),
        ] {
            let identities = [Identity::new(scheme, id)];
            assert_eq!(new.evicts(&old)(&identities), is_evicted, "{scheme}:{id}");
            assert!(!old.evicts(&old)(&identities), "{scheme}:{id}, with unchanged settings");
        }
        assert!(!new.evicts(&old)(&old.action_identities("super")), "the action that changes the password");
    }
}
