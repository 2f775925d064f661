//! Checks whether an ACL allows a request.

use super::{AuthConfig, DIGEST, IP, Identity, KEY, SASL, SUPER, X509, digest};
use crate::wire::proto::{Acl, AclBytes, IndexedAcl, Network, Perms, StoredAcl};

impl AuthConfig {
    /// Whether this ACL grants one of `identities` at least one of the permissions in `perms`. `world` is what it grants to
    /// everybody.
    #[must_use]
    pub fn allows(&self, acl: AclBytes<'_>, world: Perms, perms: Perms, identities: &[Identity]) -> bool {
        if world.intersects(perms) || self.skip_acl {
            return true;
        }
        if identities.iter().any(|identity| &*identity.scheme == SUPER) {
            return true;
        }
        // No client can create an empty ACL. Apache allows everything if it finds one.
        if acl.is_empty() {
            return true;
        }
        acl.iter().any(|(_, entry)| {
            entry.perms.intersects(perms) && identities.iter().any(|identity| self.matches(&entry, identity))
        })
    }

    /// Like [`AuthConfig::allows`], for an ACL of the database. A long one has an index, so its entries are not searched one
    /// by one.
    #[must_use]
    pub fn allows_stored(&self, acl: StoredAcl<'_>, perms: Perms, identities: &[Identity]) -> bool {
        let world = acl.summary.world;
        match acl.index() {
            Some(index) => {
                let is_allowed = |identity: &Identity| self.permissions_of(index, identity).intersects(perms);
                world.intersects(perms) || self.skip_acl || identities.iter().any(is_allowed)
            }
            None => self.allows(acl.list, world, perms, identities),
        }
    }

    /// Whether this is the superuser, or is in `admin.operators`.
    #[must_use]
    pub fn is_operator(&self, identity: &Identity) -> bool {
        if &*identity.scheme == SUPER {
            return true;
        }
        // An operator is matched like an ACL entry, so `ip` operators can be networks.
        self.operators.iter().any(|Identity { scheme, id }| {
            let entry = Acl { perms: Perms::ALL, scheme: Some(scheme.as_ref().into()), id: Some(id.as_ref().into()) };
            // The admin port checks certificates even where no client port does.
            if &**scheme == X509 {
                *scheme == identity.scheme && *id == identity.id
            } else {
                self.matches(&entry, identity)
            }
        })
    }

    /// Whether a digest login has the name of the superuser or of an operator, and another password.
    #[must_use]
    pub fn is_wrong_password(&self, identity: &Identity) -> bool {
        if &*identity.scheme != DIGEST {
            return false;
        }
        let operators = self.operators.iter().filter(|operator| &*operator.scheme == DIGEST);
        let mut known_ids = operators.map(|operator| &operator.id).chain(&self.super_digest);
        if known_ids.clone().any(|id| *id == identity.id) {
            return false;
        }
        let user = self.user(identity);
        known_ids.any(|id| digest::user_of(id) == user)
    }

    /// The permissions that an indexed ACL grants to one identity, by the rules of [`AuthConfig::matches`].
    fn permissions_of(&self, acl: IndexedAcl<'_>, Identity { scheme, id }: &Identity) -> Perms {
        match &**scheme {
            SUPER => Perms::ALL,
            IP => acl.perms_of_address(id),
            DIGEST if self.digest_enabled => acl.perms_of(DIGEST, id),
            X509 if self.x509_enabled => acl.perms_of(X509, id),
            SASL => self.sasl.permissions_of(acl, id),
            KEY if self.key_provider => acl.perms_of(KEY, id),
            _ => Perms(0),
        }
    }

    /// Whether an ACL entry is for this identity.
    fn matches(&self, entry: &Acl<'_>, identity: &Identity) -> bool {
        let Some(scheme) = entry.scheme.as_deref() else { return false };
        let Some(id) = entry.id.as_deref() else { return false };
        if scheme != &*identity.scheme {
            return false;
        }
        match scheme {
            IP => Network::parse(id).is_some_and(|network| network.contains(&identity.id)),
            DIGEST => self.digest_enabled && id == &*identity.id,
            X509 => self.x509_enabled && id == &*identity.id,
            SASL => self.sasl.matches(id, &identity.id),
            KEY => self.key_provider && id == &*identity.id,
            _ => false,
        }
    }
}
