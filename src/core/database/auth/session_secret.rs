//! Passwords of sessions that every server can compute, and no client.
//!
//! The secret is `sessionSecret`, or by default the one that zkd has generated when it founded the database. A database without one,
//! such as Apache's, has Apache's passwords, so that its sessions can move between all kinds of servers.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::config::SessionSecret;
use crate::database::session::password;
use crate::database::tree::{SecretZnode, Tree};
use crate::wire::ids::SessionId;
use crate::wire::proto::PASSWORD_LENGTH;

/// The secret from which passwords are derived. `None` stands for Apache's passwords.
type PasswordKey<'a> = Option<&'a [u8]>;

/// The passwords that a server gives out and accepts.
#[derive(Clone, Copy)]
pub struct SessionPasswords<'a> {
    /// Never empty. The first is for new passwords.
    listed: &'a [SessionSecret],
    generated: PasswordKey<'a>,
}

impl<'a> SessionPasswords<'a> {
    /// `listed` is the value of `sessionSecret`, which is empty if that is not set.
    #[must_use]
    pub fn new(listed: &'a [SessionSecret], tree: &'a Tree) -> Self {
        let listed = if listed.is_empty() { &[SessionSecret::Default] } else { listed };
        Self { listed, generated: SecretZnode::secret_in(tree) }
    }

    fn key(self, secret: &'a SessionSecret) -> PasswordKey<'a> {
        match secret {
            SessionSecret::Default => self.generated,
            SessionSecret::None => None,
            SessionSecret::Given(secret) => Some(secret.0.as_bytes()),
        }
    }

    fn current(self) -> PasswordKey<'a> {
        self.key(self.listed.first()?)
    }

    /// Every listed secret is accepted, so that secrets can be rotated. Beside passwords that anybody can compute, those of the
    /// generated secret do no harm, so `sessionSecret=none` removes it without expiring a session.
    fn accepted(self) -> impl Iterator<Item = PasswordKey<'a>> {
        let generated = self.listed.contains(&SessionSecret::None).then_some(self.generated);
        self.listed.iter().map(move |secret| self.key(secret)).chain(generated)
    }

    /// The password that the session's client is told.
    #[must_use]
    pub fn of(self, session: SessionId) -> [u8; PASSWORD_LENGTH] {
        password_with(self.current(), session)
    }

    /// Whether a client that sends this password may resume the session.
    #[must_use]
    pub fn accepts(self, session: SessionId, sent: &[u8]) -> bool {
        self.accepted().any(|key| password_with(key, session)[..].ct_eq(sent).into())
    }

    /// Whether every password that `other` accepts is accepted here.
    #[must_use]
    pub fn includes(self, other: Self) -> bool {
        other.accepted().all(|key| self.accepted().any(|own| own == key))
    }

    /// Whether passwords that anybody can compute are accepted.
    #[must_use]
    pub fn accepts_apaches(self) -> bool {
        self.accepted().any(|key| key.is_none())
    }

    /// Whether new passwords come from a secret.
    #[must_use]
    pub fn has_secret(self) -> bool {
        self.current().is_some()
    }

    /// Whether new passwords come from the generated secret.
    #[must_use]
    pub fn uses_generated_secret(self) -> bool {
        self.has_secret() && self.current() == self.generated
    }
}

/// The truncated HMAC of the session id. Without a secret it is Apache's password, which anybody can compute from the id.
fn password_with(key: PasswordKey<'_>, session: SessionId) -> [u8; PASSWORD_LENGTH] {
    let Some(key) = key else { return password(session) };
    let Ok(mac) = Hmac::<Sha256>::new_from_slice(key) else { unreachable!("HMAC takes keys of any length") };
    let code = mac.chain_update(session.0.to_be_bytes()).finalize().into_bytes();
    std::array::from_fn(|at| code[at])
}
