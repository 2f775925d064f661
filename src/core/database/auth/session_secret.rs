//! `sessionSecret`: passwords of sessions that every server can compute, and no client.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use super::AuthConfig;
use crate::config::Secret;
use crate::database::session::password;
use crate::wire::ids::SessionId;
use crate::wire::proto::PASSWORD_LENGTH;

impl AuthConfig {
    /// The password that the session's client is told.
    #[must_use]
    pub fn session_password(&self, session: SessionId) -> [u8; PASSWORD_LENGTH] {
        let current_secret = self.confinement.config.session_secrets.first().and_then(Option::as_ref);
        password_with(current_secret, session)
    }

    /// Whether a client that sends this password may resume the session. Every listed secret is accepted, so that secrets can be
    /// rotated.
    #[must_use]
    pub fn is_session_password(&self, session: SessionId, sent: &[u8]) -> bool {
        let other_secrets = self.confinement.config.session_secrets.iter().skip(1);
        let others = other_secrets.map(|secret| password_with(secret.as_ref(), session));
        others.chain([self.session_password(session)]).any(|password| password[..].ct_eq(sent).into())
    }

    /// Whether `sessionSecret` has a secret.
    #[must_use]
    pub fn has_session_secret(&self) -> bool {
        self.confinement.config.session_secrets.iter().any(Option::is_some)
    }
}

/// The truncated HMAC of the session id. Without a secret it is Apache's password, which anybody can compute from the id.
fn password_with(secret: Option<&Secret>, session: SessionId) -> [u8; PASSWORD_LENGTH] {
    let Some(secret) = secret else { return password(session) };
    let Ok(mac) = Hmac::<Sha256>::new_from_slice(secret.0.as_bytes()) else {
        unreachable!("HMAC takes keys of any length")
    };
    let code = mac.chain_update(session.0.to_be_bytes()).finalize().into_bytes();
    std::array::from_fn(|at| code[at])
}
