//! The session in which a server carries out an operator's action. No limit for clients applies to it, and only it can change the
//! shared settings.

use super::{AuthConfig, DIGEST, Identity, PathAccess, SUPER};
use crate::database::tree::{SecretZnode, SettingsZnode, Tree};
use crate::wire::path::covers;

/// Whether these are the identities of an operator's action. A digest id without a hash marks them. Identities reach the leader
/// with each request, even through a follower that runs 0.3.0.
#[must_use]
pub fn is_operator_action(identities: &[Identity]) -> bool {
    identities.iter().any(|identity| &*identity.scheme == DIGEST && identity.id.ends_with(':'))
}

impl AuthConfig {
    /// The identities of a superuser who needs no login, whichever schemes are enforced.
    #[must_use]
    pub fn owner_identities(&self) -> Vec<Identity> {
        let required = self.enforced_schemes.iter().map(|scheme| Identity::new(scheme, ""));
        std::iter::once(Identity::new(SUPER, "")).chain(required).collect()
    }

    /// The identities of an action that `user` has asked for.
    #[must_use]
    pub fn action_identities(&self, user: &str) -> Vec<Identity> {
        // The name in a digest id ends at the first colon. No password gives an id without a hash.
        let name = Identity::new(DIGEST, &format!("{}:", user.replace(':', "_")));
        let mut identities = self.owner_identities();
        identities.insert(1, name);
        identities
    }

    /// These settings without any operator: those of the configuration may have been replaced long ago.
    #[must_use]
    pub fn without_operators(mut self) -> Self {
        self.super_digest = None;
        self.x509_super = None;
        self.operators = Vec::new();
        self.sasl.super_users = Vec::new();
        self.confinement.config.super_pattern = None;
        self
    }
}

/// Whether a write would change the generated secret or the shared settings, or make an application's znode look like damaged
/// settings.
#[inline]
pub(crate) fn touches_settings(tree: &Tree, is_sharing: bool, path: &str, access: PathAccess) -> bool {
    if !access.is_write() {
        return false;
    }
    if covers(SecretZnode::PARENT, path) {
        return SecretZnode::secret_in(tree).is_some();
    }
    if !covers(SettingsZnode::PARENT, path) {
        return false;
    }
    // An application's znode at this path would look like damaged settings once its ACL has been changed.
    if is_sharing && access == PathAccess::SetAcl {
        return true;
    }
    SettingsZnode::find(tree).is_some()
}
