//! Checks and completes the ACLs that clients send, and hides secrets in those that clients read.

use std::borrow::Cow;
use std::collections::HashSet;

use super::{AUTH, AuthConfig, DIGEST, IP, Identity, KEY, SASL, WORLD, X509, digest, is_operator_action, sasl, x509};
use crate::database::tree::SettingsZnode;
use crate::wire::proto::{Acl, AclBytes, ErrorCode, Network, OPEN_ACL};

/// The maximum total size of the ids that the `auth` entries of one ACL expand to.
const AUTHENTICATED_BYTES_MAX: usize = 256 << 10;

/// Why an ACL is not stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AclRefusal {
    /// Apache refuses it too, with this error.
    Invalid(ErrorCode),
    /// Its `auth` entries expand to at least this many bytes.
    TooLong(usize),
}

impl From<AclRefusal> for ErrorCode {
    fn from(refusal: AclRefusal) -> Self {
        match refusal {
            AclRefusal::Invalid(error) => error,
            AclRefusal::TooLong(_) => Self::INVALID_ACL,
        }
    }
}

impl AuthConfig {
    /// Returns the ACL to store for one that a client has sent. Duplicates are dropped, and `auth` entries are
    /// replaced by the connection's own identities.
    ///
    /// # Errors
    /// [`ErrorCode::INVALID_ACL`], also if `auth` entries would make the ACL longer than [`AUTHENTICATED_BYTES_MAX`] allows.
    /// [`ErrorCode::MARSHALLING`] for a null id in a scheme that needs one.
    pub fn fix_up<'a>(&self, acl: AclBytes<'a>, identities: &[Identity]) -> Result<Cow<'a, [u8]>, ErrorCode> {
        self.expand(acl, identities).map_err(ErrorCode::from)
    }

    /// Returns the ACL to store, as [`AuthConfig::fix_up`] does, but tells why it refuses one.
    pub(crate) fn expand<'a>(&self, acl: AclBytes<'a>, identities: &[Identity]) -> Result<Cow<'a, [u8]>, AclRefusal> {
        if acl == OPEN_ACL {
            return Ok(Cow::Borrowed(acl.as_bytes()));
        }
        let sent = acl.entries();
        if sent.is_empty() {
            return Err(AclRefusal::Invalid(ErrorCode::INVALID_ACL));
        }
        let mut fixed: Vec<Acl<'_>> = Vec::with_capacity(sent.len());
        let mut authenticated_bytes = 0;
        for entry in distinct(&sent).map_err(AclRefusal::Invalid)? {
            match (entry.scheme.as_deref(), entry.id.as_deref()) {
                // Apache fails with this error, because it uses the id before it checks for null.
                (Some(WORLD | IP | DIGEST), None) => return Err(AclRefusal::Invalid(ErrorCode::MARSHALLING)),
                (Some(X509), None) if self.x509_enabled => return Err(AclRefusal::Invalid(ErrorCode::MARSHALLING)),
                (Some(SASL), None) if self.sasl.provider => return Err(AclRefusal::Invalid(ErrorCode::MARSHALLING)),
                (Some(WORLD), Some("anyone")) => fixed.push(entry.clone()),
                // Any id is valid, and null as well.
                (Some(KEY), _) if self.key_provider => fixed.push(entry.clone()),
                // Only an operator's action may create the ACL that seals the shared settings.
                _ if *entry == SettingsZnode::ACL && is_operator_action(identities) => fixed.push(entry.clone()),
                (Some(AUTH), _) => {
                    let before = fixed.len();
                    for identity in identities {
                        if self.authenticates(identity) {
                            authenticated_bytes += identity.id.len();
                            fixed.push(Acl {
                                perms: entry.perms,
                                scheme: Some(Cow::Owned(identity.scheme.to_string())),
                                id: Some(Cow::Owned(identity.id.to_string())),
                            });
                        }
                    }
                    if authenticated_bytes > AUTHENTICATED_BYTES_MAX {
                        return Err(AclRefusal::TooLong(authenticated_bytes));
                    }
                    if fixed.len() == before {
                        // The client has not authenticated.
                        return Err(AclRefusal::Invalid(ErrorCode::INVALID_ACL));
                    }
                }
                (Some(scheme), Some(id)) if self.is_valid(scheme, id) => fixed.push(entry.clone()),
                _ => return Err(AclRefusal::Invalid(ErrorCode::INVALID_ACL)),
            }
        }
        Ok(Cow::Owned(AclBytes::encode_list(&fixed)))
    }

    /// Whether `auth` entries expand to this identity. The client's address and the super user are excluded.
    fn authenticates(&self, identity: &Identity) -> bool {
        match &*identity.scheme {
            DIGEST => self.digest_enabled,
            X509 => self.x509_enabled,
            SASL => self.sasl.provider,
            KEY => self.key_provider,
            _ => false,
        }
    }

    fn is_valid(&self, scheme: &str, id: &str) -> bool {
        match scheme {
            IP => Network::parse(id).is_some(),
            DIGEST => self.digest_enabled && digest::is_valid(id),
            X509 => self.x509_enabled && (x509::is_valid(id) || self.x509_identity.is_alternative_name(id)),
            SASL => self.sasl.provider && sasl::is_valid(id),
            _ => false,
        }
    }
}

/// The entries without duplicates. Apache compares each entry with the earlier ones: first the permissions, then the
/// scheme, then the id. It fails if it reaches a null in that comparison, and so does this function.
fn distinct<'e, 'a>(sent: &'e [Acl<'a>]) -> Result<Vec<&'e Acl<'a>>, ErrorCode> {
    let mut seen_perms = HashSet::new();
    let mut seen_schemes = HashSet::new();
    let mut seen_entries = HashSet::new();
    let mut kept: Vec<&Acl<'a>> = Vec::with_capacity(sent.len());
    for entry in sent {
        let perms = entry.perms.0;
        let scheme = entry.scheme.as_deref();
        let id = entry.id.as_deref();
        let compares_null_scheme = scheme.is_none() && seen_perms.contains(&perms);
        let compares_null_id = id.is_none() && seen_schemes.contains(&(perms, scheme));
        if compares_null_scheme || compares_null_id {
            return Err(ErrorCode::MARSHALLING);
        }
        let is_new = seen_entries.insert((perms, scheme, id));
        if is_new {
            seen_perms.insert(perms);
            seen_schemes.insert((perms, scheme));
            kept.push(entry);
        }
    }
    Ok(kept)
}

/// Hides the password hash in digest ids. Clients without the ADMIN permission get this from getACL (semantics.md 5).
#[must_use]
pub fn redact(acl: AclBytes<'_>) -> Vec<u8> {
    let mut entries = acl.entries();
    for entry in &mut entries {
        if entry.scheme.as_deref() == Some(DIGEST)
            && let Some(id) = &mut entry.id
            && let Some(colon) = id.find(':')
        {
            *id = Cow::Owned(format!("{}x", &id[..=colon]));
        }
    }
    AclBytes::encode_list(&entries)
}
