//! The SASL mechanism GSSAPI (RFC 4752): authentication with a Kerberos ticket. Once the ticket is accepted, both sides
//! negotiate a security layer. ZooKeeper offers authentication only, and leaves the rest to TLS. The tokens are byte for byte
//! those of Java.
//!
//! ```text
//! client                                                             server
//!   start ──────────────────── ticket ────────────────────────────► TicketAcceptor
//!       ◄───────────────────── proof, if the client wants one ───── Accepted
//!       ───────────────────── empty ──────────────────────────────►
//!   respond ◄───────────────── 1 (authentication only), 65536 ───── LayerOffered
//!       ───────────────────── 1, 0, the user to act as ───────────► Over: the user is known
//! ```
//!
//! Without a proof, the offer is the first response.

use std::sync::Arc;

use parking_lot::RwLock;

use super::SaslError;
use crate::time::WallTime;
use crate::wire::kerberos::{
    Acceptor, Initiator, Principal, Proof, Protection, ReplayCache, SecurityContext, ServiceTicket,
};

/// The only security layer: none.
const AUTHENTICATION_ONLY: u8 = 1;
/// What the server offers: the layer, and the longest message that it would read. With this layer the length has no meaning.
const OFFER: [u8; 4] = [AUTHENTICATION_ONLY, 1, 0, 0];
/// What a client chooses. The user that it wants to act as follows.
const CHOICE: [u8; 4] = [AUTHENTICATION_ONLY, 0, 0, 0];

/// Validates the tickets that are presented to one service.
#[derive(Debug)]
pub struct TicketAcceptor {
    acceptor: RwLock<Acceptor>,
    /// Recently accepted tokens, so that none is accepted twice.
    replays: Arc<ReplayCache>,
}

impl TicketAcceptor {
    /// Checks tickets with `acceptor`. All services of a process share `replays`: several can have the same key.
    #[must_use]
    pub const fn new(acceptor: Acceptor, replays: Arc<ReplayCache>) -> Self {
        Self { acceptor: RwLock::new(acceptor), replays }
    }

    /// Uses other keys from now on.
    pub fn replace(&self, acceptor: Acceptor) {
        *self.acceptor.write() = acceptor;
    }
}

/// The server's side of one login.
#[derive(Debug, Default)]
pub(super) enum GssapiExchange {
    /// The client has sent nothing yet.
    #[default]
    Initial,
    /// The server has proven its identity, and the client has to acknowledge that with an empty token.
    Accepted(Box<AcceptedClient>),
    /// The client has to choose how the connection is protected.
    LayerOffered(Box<AcceptedClient>),
    /// The login has succeeded or failed. It cannot be repeated.
    Over,
}

/// A client whose ticket is accepted.
#[derive(Debug)]
pub(super) struct AcceptedClient {
    client: Principal,
    context: SecurityContext,
}

/// What the server sends next.
#[derive(Debug)]
pub(super) enum GssapiStep {
    Challenge(Vec<u8>),
    /// The login has succeeded. The client has the name `client`, and asks to act as `acts_as`.
    Done {
        client: Principal,
        acts_as: String,
    },
}

impl GssapiExchange {
    /// Takes the client's next token. `seed` is called for the first one, and returns random bytes.
    ///
    /// # Errors
    /// See [`SaslError`]. After an error the login is over.
    pub(super) fn step(
        &mut self,
        service: &TicketAcceptor,
        token: &[u8],
        wall: WallTime,
        seed: impl FnOnce() -> [u8; 32],
    ) -> Result<GssapiStep, SaslError> {
        match std::mem::replace(self, Self::Over) {
            Self::Initial if token.is_empty() => Err(SaslError::NoTicket),
            Self::Initial => {
                let acceptor = service.acceptor.read().clone();
                let accepted = acceptor.accept(token, wall, seed(), &service.replays)?;
                let login = Box::new(AcceptedClient { client: accepted.client, context: accepted.context });
                match accepted.reply {
                    Some(proof) => {
                        *self = Self::Accepted(login);
                        Ok(GssapiStep::Challenge(proof))
                    }
                    None => Ok(self.offer_layer(login)),
                }
            }
            Self::Accepted(login) if token.is_empty() => Ok(self.offer_layer(login)),
            Self::Accepted(_) => Err(SaslError::Syntax),
            Self::LayerOffered(mut login) => {
                let choice = login.context.unwrap(token)?;
                let (chosen, user) = choice.split_first_chunk::<4>().ok_or(SaslError::Syntax)?;
                if chosen[0] & AUTHENTICATION_ONLY == 0 {
                    return Err(SaslError::Wrong("security layer"));
                }
                let client = login.client;
                let acts_as =
                    if user.is_empty() { client.to_string() } else { String::from_utf8_lossy(user).into_owned() };
                Ok(GssapiStep::Done { client, acts_as })
            }
            Self::Over => Err(SaslError::Over),
        }
    }

    fn offer_layer(&mut self, mut login: Box<AcceptedClient>) -> GssapiStep {
        let offer = login.context.wrap(&OFFER, Protection::Signed);
        *self = Self::LayerOffered(login);
        GssapiStep::Challenge(offer)
    }
}

/// A client's login that waits for the server's offer.
#[derive(Debug)]
pub struct TicketLogin {
    user: String,
    context: SecurityContext,
}

impl TicketLogin {
    /// Makes the first token of a login with this ticket. `seed` is random.
    ///
    /// # Errors
    /// See [`SaslError`].
    pub fn start(ticket: &ServiceTicket, wall: WallTime, seed: [u8; 32]) -> Result<(Vec<u8>, Self), SaslError> {
        // The server's offer is signed with a key from the ticket, so it also authenticates the server.
        let (token, initiator) = Initiator::start(ticket, wall, seed, Proof::Client);
        Ok((token, Self { user: ticket.client.to_string(), context: initiator.finish(None)? }))
    }

    /// Answers the server's offer. If the server accepts the response, the login has succeeded.
    ///
    /// # Errors
    /// [`SaslError::Kerberos`] if the offer is not signed by a server that could read the ticket.
    pub fn respond(mut self, offer: &[u8]) -> Result<Vec<u8>, SaslError> {
        let offer = self.context.unwrap(offer)?;
        if offer.first().is_none_or(|layers| layers & AUTHENTICATION_ONLY == 0) {
            return Err(SaslError::Wrong("security layer"));
        }
        Ok(self.context.wrap(&[&CHOICE, self.user.as_bytes()].concat(), Protection::Signed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::kerberos::tests::{NOW, Service};
    use crate::wire::kerberos::{EncryptionType, KerberosError};

    /// A service, and how it checks tickets.
    fn service() -> (Service, TicketAcceptor) {
        let service = Service::new("zookeeper/host.example.com", EncryptionType::ALL[0]);
        let acceptor = TicketAcceptor::new(service.acceptor(), Arc::default());
        (service, acceptor)
    }

    fn step(server: &mut GssapiExchange, acceptor: &TicketAcceptor, token: &[u8]) -> Result<Vec<u8>, SaslError> {
        match server.step(acceptor, token, NOW, || [2; 32])? {
            GssapiStep::Challenge(challenge) => Ok(challenge),
            GssapiStep::Done { client, acts_as } => Ok(format!("{client} as {acts_as}").into_bytes()),
        }
    }

    #[test]
    fn a_ticket_is_accepted_once() {
        let (service, acceptor) = service();
        let (token, login) = TicketLogin::start(&service.ticket("bob"), NOW, [1; 32]).expect("a ticket");
        let mut server = GssapiExchange::default();
        let offer = step(&mut server, &acceptor, &token).expect("an offer");
        assert_eq!(login.context.clone().unwrap(&offer), Ok(vec![1, 1, 0, 0]), "as Java offers it");
        let answer = login.respond(&offer).expect("an answer");
        assert_eq!(step(&mut server, &acceptor, &answer), Ok(b"bob@EXAMPLE.COM as bob@EXAMPLE.COM".to_vec()));
        assert_eq!(step(&mut server, &acceptor, &answer), Err(SaslError::Over));
        let replay = step(&mut GssapiExchange::default(), &acceptor, &token);
        assert!(matches!(replay, Err(SaslError::Kerberos(KerberosError::Replay(_)))), "{replay:?}");
    }

    #[test]
    fn after_mutual_authentication_a_client_must_choose_authentication_only() {
        let (service, acceptor) = service();
        // What the client chooses, and what the server says to that.
        for (seed, choice, expected) in [
            (1, &b"\x01\x01\0\0alice"[..], Ok(b"bob@EXAMPLE.COM as alice".to_vec())),
            (2, b"\x02\0\0\0", Err(SaslError::Wrong("security layer"))),
            (3, b"\x01\0\0", Err(SaslError::Syntax)),
        ] {
            let (token, login) = Initiator::start(&service.ticket("bob"), NOW, [seed; 32], Proof::Mutual);
            let mut server = GssapiExchange::default();
            let proof = step(&mut server, &acceptor, &token).expect("a proof");
            let mut context = login.finish(Some(&proof)).expect("the server knows the ticket's key");
            let offer = step(&mut server, &acceptor, b"").expect("an offer");
            assert_eq!(context.unwrap(&offer), Ok(OFFER.to_vec()));
            let answer = context.wrap(choice, Protection::Signed);
            assert_eq!(step(&mut server, &acceptor, &answer), expected, "{choice:?}");
        }
        assert_eq!(step(&mut GssapiExchange::default(), &acceptor, b""), Err(SaslError::NoTicket));
    }
}
