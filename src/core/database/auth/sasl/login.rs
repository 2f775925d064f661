//! The server side of a SASL login, for any mechanism.

use std::sync::Arc;

use super::gssapi::{self, TicketAcceptor};
use super::{DigestExchange, NonceGenerator, SaslError, SaslService, SaslStep};
use crate::config::UserPasswords;
use crate::time::WallTime;
use crate::wire::kerberos::Principal;

/// How clients or other servers authenticate to this server.
#[derive(Clone, Debug)]
pub struct SaslLogins {
    /// The mechanism, and what it needs.
    pub mechanism: SaslMechanism,
    /// Makes the random parts of the responses.
    pub nonces: NonceGenerator,
}

/// The mechanism that a server offers.
#[derive(Clone, Debug)]
pub enum SaslMechanism {
    /// Passwords, by user.
    DigestMd5(UserPasswords),
    /// Kerberos tickets.
    Gssapi(Arc<TicketAcceptor>),
}

/// The time of a token's arrival, and the login that it belongs to.
#[derive(Clone, Copy, Debug)]
pub struct LoginContext {
    /// When the token arrived. Kerberos tickets are checked against this time.
    pub wall: WallTime,
    /// The number of the login. No other login with the same [`SaslLogins`] has it.
    pub number: u64,
}

/// The state of a login. Only the part for the server's mechanism is used.
#[derive(Debug, Default)]
pub struct LoginExchange {
    passwords: DigestExchange,
    tickets: gssapi::GssapiExchange,
}

/// What the server sends next.
#[derive(Debug)]
pub enum LoginStep {
    /// A token that the other side has to answer.
    Challenge(Vec<u8>),
    /// The login has succeeded.
    Done {
        /// Who has logged in.
        user: SaslUser,
        /// The user that the other side asks to act as.
        acts_as: String,
        /// The last token, if the mechanism has one.
        token: Option<Vec<u8>>,
    },
}

/// Who has logged in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SaslUser {
    /// The user with this password.
    Name(String),
    /// A user or a service of a realm.
    Principal(Principal),
}

impl SaslLogins {
    /// Takes the next token from the other side.
    ///
    /// # Errors
    /// See [`SaslError`].
    pub fn step(
        &self,
        exchange: &mut LoginExchange,
        service: SaslService,
        token: &[u8],
        LoginContext { wall, number }: LoginContext,
    ) -> Result<LoginStep, SaslError> {
        let nonces = &self.nonces;
        Ok(match &self.mechanism {
            SaslMechanism::DigestMd5(users) => {
                match exchange.passwords.step(service, users, token, || nonces.nonce(number))? {
                    SaslStep::Challenge(challenge) => LoginStep::Challenge(challenge),
                    SaslStep::Done { user, acts_as, token } => {
                        LoginStep::Done { user: SaslUser::Name(user), acts_as, token: Some(token) }
                    }
                }
            }
            SaslMechanism::Gssapi(service) => {
                match exchange.tickets.step(service, token, wall, || nonces.seed(number))? {
                    gssapi::GssapiStep::Challenge(challenge) => LoginStep::Challenge(challenge),
                    gssapi::GssapiStep::Done { client, acts_as } => {
                        LoginStep::Done { user: SaslUser::Principal(client), acts_as, token: None }
                    }
                }
            }
        })
    }
}
