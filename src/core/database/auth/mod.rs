//! Authentication of clients, and access control lists (semantics.md 3; client-protocol.md 9).

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod acl_check;
mod acl_fix_up;
mod confinement;
mod digest;
mod ensemble;
mod eviction;
mod identity;
mod key;
mod operator_action;
mod protection_history;
mod restored_protections;
pub mod sasl;
mod saved_settings;
mod session_secret;
mod settings_health;
mod settings_in_force;
mod x509;

pub use acl_fix_up::{AclRefusal, redact};
pub(crate) use confinement::ApplicableRules;
pub use confinement::{Confinement, NamedRule, PathAccess};
pub use ensemble::{EnsembleNames, IntendedEnsemble};
pub use identity::{Identities, Identity, java_address};
pub use operator_action::is_operator_action;
pub(crate) use operator_action::touches_settings;
pub use protection_history::{ProtectionHistory, ProtectionVersion};
pub use restored_protections::{FoundSettings, Kinship, ProtectionChoice};
pub use saved_settings::{KeptProtections, SavedSettings};
pub use session_secret::SessionPasswords;
pub use settings_health::SettingsHealth;
pub use settings_in_force::SettingsInForce;

use self::sasl::{ClientLoginConfig, LoginContext, LoginExchange, SaslError};
use crate::config::{ClientIdentity, DigestAlgorithm};
use crate::database::tree::Tree;
use crate::wire::proto::{Auth, ErrorCode};

const WORLD: &str = "world";
const AUTH: &str = "auth";
const IP: &str = "ip";
const DIGEST: &str = "digest";
/// The scheme of `KeyAuthenticationProvider`.
pub const KEY: &str = "key";
const SASL: &str = "sasl";
const X509: &str = "x509";
/// The scheme of the super user, whom no ACL restricts.
const SUPER: &str = "super";

/// The ACL id for `digest` credentials (`user:password`), computed with the servers' default algorithm.
#[must_use]
pub fn digest_id(credentials: &[u8]) -> String {
    digest::identity(DigestAlgorithm::Sha1, credentials)
}

/// The configuration of authentication and ACLs.
#[derive(Clone, Debug)]
pub struct AuthConfig {
    /// `zookeeper.skipACL=yes`: ACLs are not checked.
    pub skip_acl: bool,
    /// `zookeeper.DigestAuthenticationProvider.enabled`.
    pub digest_enabled: bool,
    /// `zookeeper.DigestAuthenticationProvider.digestAlg`.
    pub digest_algorithm: DigestAlgorithm,
    /// `zookeeper.DigestAuthenticationProvider.superDigest`: the digest id of the super user.
    pub super_digest: Option<Box<str>>,
    /// Whether the scheme `x509` is available: clients can connect with TLS.
    pub x509_enabled: bool,
    /// `ssl.clientIdentity`: which name of a certificate is its id.
    pub x509_identity: ClientIdentity,
    /// `zookeeper.X509AuthenticationProvider.superUser`: a client whose certificate has this id is the super user.
    pub x509_super: Option<Box<str>>,
    /// `admin.operators`.
    pub operators: Vec<Identity>,
    /// The rules that confine applications to their subtrees, and the other settings for applications.
    pub confinement: Confinement,
    /// Users and settings of SASL.
    pub sasl: ClientLoginConfig,
    /// Whether an `authProvider.N` setting names `KeyAuthenticationProvider`.
    pub key_provider: bool,
    /// The names of this ensemble, if an `authProvider.N` setting names `EnsembleAuthenticationProvider`.
    pub ensemble: Option<EnsembleNames>,
    /// If not empty, a client must authenticate with one of these schemes. With `zookeeper.enforce.auth.enabled` these are
    /// `zookeeper.enforce.auth.schemes`, and with `zookeeper.sessionRequireClientSASLAuth` it is `sasl`.
    pub enforced_schemes: Vec<Box<str>>,
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            skip_acl: false,
            digest_enabled: true,
            digest_algorithm: DigestAlgorithm::Sha1,
            super_digest: None,
            x509_enabled: false,
            x509_identity: ClientIdentity::Subject,
            x509_super: None,
            operators: Vec::new(),
            confinement: Confinement::default(),
            sasl: ClientLoginConfig::default(),
            key_provider: false,
            ensemble: None,
            enforced_schemes: Vec::new(),
        }
    }
}

impl AuthConfig {
    /// The ACL id for `digest` credentials (`user:password`), computed with this server's algorithm.
    #[must_use]
    pub fn digest_id(&self, credentials: &[u8]) -> String {
        digest::identity(self.digest_algorithm, credentials)
    }

    /// The user name of an identity, without secrets, as whoAmI shows it. Empty if the scheme is not available.
    #[must_use]
    pub fn user<'i>(&self, identity: &'i Identity) -> &'i str {
        match &*identity.scheme {
            IP | X509 => &identity.id,
            DIGEST if self.digest_enabled => digest::user_of(&identity.id),
            SASL if self.sasl.provider => &identity.id,
            _ => "",
        }
    }

    /// The user names of all identities, without secrets, for the audit log.
    #[must_use]
    pub fn users(&self, identities: &[Identity]) -> String {
        let users = identities.iter().map(|identity| self.user(identity));
        users.filter(|user| !user.trim().is_empty()).collect::<Vec<_>>().join(",")
    }

    /// The identities that an auth packet proves; `None` if it fails. `known` are those that the connection has
    /// already.
    #[must_use]
    pub fn authenticate(
        &self,
        auth: &Auth<'_>,
        address: std::net::IpAddr,
        known: &[Identity],
    ) -> Option<Vec<Identity>> {
        match auth.scheme.as_deref()? {
            IP => Some(vec![Identity::ip(address)]),
            DIGEST if self.digest_enabled => {
                let id = self.digest_id(auth.auth?);
                let is_super = self.super_digest.as_deref() == Some(&*id);
                let mut identities = vec![Identity { scheme: DIGEST.into(), id: id.into() }];
                if is_super {
                    identities.push(Identity::new(SUPER, ""));
                }
                Some(identities)
            }
            // The TLS handshake has proven this identity. The contents of the packet are ignored.
            X509 if self.x509_enabled => {
                let certificate = known.iter().find(|identity| &*identity.scheme == X509)?;
                Some(self.certificate_identities(&certificate.id))
            }
            _ => None,
        }
    }

    /// Like [`AuthConfig::authenticate`], for a packet of the scheme [`KEY`], which is checked with a znode of `tree`.
    #[must_use]
    pub fn authenticate_by_key(&self, auth: &Auth<'_>, tree: &Tree) -> Option<Vec<Identity>> {
        if self.key_provider && key::accepts(tree, auth.auth?) { Some(vec![Identity::new(KEY, "")]) } else { None }
    }

    /// The identities of a client that has presented a certificate with this id (semantics.md 3).
    #[must_use]
    pub fn certificate_identities(&self, id: &str) -> Vec<Identity> {
        if self.is_super_certificate(id) || self.matches_super_pattern(id) {
            vec![Identity::new(SUPER, ""), Identity::x509(id)]
        } else {
            vec![Identity::x509(id)]
        }
    }

    /// Whether `X509AuthenticationProvider.superUser` names this id. Host names are compared without regard to case.
    fn is_super_certificate(&self, id: &str) -> bool {
        let Some(super_id) = self.x509_super.as_deref() else { return false };
        let is_host_name = self.x509_identity == ClientIdentity::Dns && self.x509_identity.is_alternative_name(id);
        if is_host_name { super_id.eq_ignore_ascii_case(id) } else { super_id == id }
    }

    /// Whether this id matches `X509AuthenticationProvider.superUserPattern`.
    fn matches_super_pattern(&self, id: &str) -> bool {
        let Some((prefix, suffix)) = &self.confinement.config.super_pattern else { return false };
        let Some(name) = id.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix)) else { return false };
        // Other characters could escape the pattern's comma, or add attributes.
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte))
    }

    /// Which ensemble the client wants to talk to, if the auth packet has the scheme `ensemble`.
    #[must_use]
    pub fn intended_ensemble(&self, auth: &Auth<'_>) -> Option<IntendedEnsemble> {
        self.ensemble.as_ref()?.intended_ensemble(auth)
    }

    /// Answers a SASL token of a client (client-protocol.md 9.2).
    #[must_use]
    pub fn answer_sasl(&self, exchange: &mut LoginExchange, token: &[u8], context: LoginContext) -> SaslResponse {
        match self.sasl.answer(exchange, token, context) {
            Ok((token, identities)) => SaslResponse { token, identities, error: ErrorCode::OK, failure: None },
            Err(failure) => {
                let error = if self.enforced_schemes.iter().any(|scheme| &**scheme == SASL) {
                    ErrorCode::SESSION_CLOSED_REQUIRE_AUTH
                } else if self.sasl.allow_failed {
                    ErrorCode::OK
                } else {
                    ErrorCode::AUTH_FAILED
                };
                SaslResponse { token: None, identities: Vec::new(), error, failure: Some(failure) }
            }
        }
    }

    /// Whether a connection has authenticated with a scheme that is required. If not, it may not send requests.
    #[must_use]
    pub fn admits(&self, identities: &[Identity]) -> bool {
        self.enforced_schemes.is_empty()
            || identities.iter().any(|identity| self.enforced_schemes.contains(&identity.scheme))
    }
}

/// The response to a SASL token.
#[derive(Debug)]
pub struct SaslResponse {
    /// The server's next token; `None` is sent as null.
    pub token: Option<Vec<u8>>,
    /// The identities that the client has proven with this token.
    pub identities: Vec<Identity>,
    /// If this is an error, the connection is closed after the response.
    pub error: ErrorCode,
    /// Why the login has failed.
    pub failure: Option<SaslError>,
}

#[cfg(test)]
mod tests;
