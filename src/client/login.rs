//! How a client logs in with SASL: with a password, or with a Kerberos ticket.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use zkd_core::config::{ClientSaslConfig, KerberosClient, OwnLogin, SaslCredentials};
use zkd_core::database::auth::sasl::{NonceGenerator, SaslError, SaslService, TicketLogin, respond_to_challenge};
use zkd_core::wire::jute::{JuteWrite, buffer};
use zkd_core::wire::kerberos::{Krb5Conf, Principal, PrincipalError, ServiceTicket};
use zkd_core::wire::proto::{ErrorCode, OpCode, ReplyHeader};
use zkd_io::security::{KerberosLogin, kerberos_credentials, krb5_conf, wall_clock};

use super::connection::{Connection, put_request};
use super::error::ConnectionError;
use super::security::SecurityError;

/// Logs in on connections.
pub(super) struct ClientLogin {
    mechanism: Mechanism,
    nonces: NonceGenerator,
    /// The number of the next login. Its nonces are derived from this number.
    next: AtomicU64,
}

/// The credentials that the client presents to servers.
enum Mechanism {
    Password(SaslCredentials),
    Ticket(Box<TicketSource>),
}

/// The source of tickets, and the service that they are for.
struct TicketSource {
    login: KerberosLogin,
    /// Maps hosts to realms.
    conf: Krb5Conf,
    /// The principal of the servers, with or without a host and a realm.
    service: String,
}

impl fmt::Debug for ClientLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

impl ClientLogin {
    /// # Errors
    /// When the Kerberos configuration cannot be used, or the system cannot provide random numbers.
    pub(super) fn new(own: OwnLogin, config: &ClientSaslConfig) -> Result<Self, SecurityError> {
        let mut secret = [0; 32];
        aws_lc_rs::rand::fill(&mut secret).map_err(|_| SecurityError::Random)?;
        let mechanism = match own {
            OwnLogin::Password(credentials) => Mechanism::Password(credentials),
            OwnLogin::Kerberos(client) => Mechanism::Ticket(Box::new(TicketSource::new(&client, config)?)),
        };
        Ok(Self { mechanism, nonces: NonceGenerator::new(secret), next: AtomicU64::new(0) })
    }

    /// Logs in at the server on this host.
    ///
    /// # Errors
    /// [`ConnectionError::LoginRefused`] if the server does not accept the login, or the client does not accept the server's proof.
    pub(super) async fn log_in(&self, connection: &mut Connection, host: &str) -> Result<(), ConnectionError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        match &self.mechanism {
            Mechanism::Password(credentials) => {
                let challenge = exchange(connection, 1, b"", WRONG_PASSWORD).await?.ok_or_else(no_sasl)?;
                let nonce = self.nonces.nonce(number);
                let (response, proof) =
                    respond_to_challenge(SaslService::CLIENTS, credentials, &challenge, &nonce).map_err(refused)?;
                let token = exchange(connection, 2, &response, WRONG_PASSWORD).await?.ok_or_else(no_sasl)?;
                proof.accept(&token).map_err(refused)
            }
            Mechanism::Ticket(source) => {
                let (service, ticket) = source.ticket_for(host).await?;
                let result = show_ticket(connection, &ticket, self.nonces.seed(number)).await;
                match result {
                    Ok(()) => source.login.on_accepted(&service, &ticket),
                    Err(ConnectionError::LoginRefused(_)) if source.login.on_refused(&service, &ticket) => {
                        return Err(ConnectionError::OutdatedTicket);
                    }
                    Err(_) => {}
                }
                result
            }
        }
    }

    /// Gets the ticket for the server on this host, if the login needs one.
    pub(super) async fn prepare(&self, host: &str) -> Result<(), ConnectionError> {
        match &self.mechanism {
            Mechanism::Password(_) => Ok(()),
            Mechanism::Ticket(source) => source.ticket_for(host).await.map(drop),
        }
    }
}

async fn show_ticket(
    connection: &mut Connection,
    ticket: &ServiceTicket,
    seed: [u8; 32],
) -> Result<(), ConnectionError> {
    let (token, login) = TicketLogin::start(ticket, wall_clock(), seed).map_err(refused)?;
    let offer = exchange(connection, 1, &token, WRONG_TICKET).await?.ok_or_else(no_sasl)?;
    let answer = login.respond(&offer).map_err(refused)?;
    // The offer has proven who the server is. Its last token is empty.
    exchange(connection, 2, &answer, WRONG_TICKET).await.map(drop)
}

impl TicketSource {
    fn new(client: &KerberosClient, config: &ClientSaslConfig) -> Result<Self, SecurityError> {
        let conf = krb5_conf(&config.kerberos).map_err(|error| SecurityError::Kerberos(error.to_string()))?;
        let credentials = kerberos_credentials(client, &conf)
            .map_err(|error| SecurityError::Kerberos(format!("{}: principal: {error}", client.place)))?;
        let login = KerberosLogin::new(conf.clone().into(), credentials);
        Ok(Self { login, conf, service: config.service.clone() })
    }

    /// The principal of the server on this host, and a ticket for it.
    async fn ticket_for(&self, host: &str) -> Result<(Principal, ServiceTicket), ConnectionError> {
        let service = self.service_at(host).map_err(|error| ConnectionError::NoTicket(error.to_string()))?;
        let ticket = self.login.service_ticket(&service).await;
        Ok((service, ticket.map_err(|error| ConnectionError::NoTicket(error.to_string()))?))
    }

    /// The principal of the server on this host. As in Java, its realm is that of the host, whatever realm the setting names.
    fn service_at(&self, host: &str) -> Result<Principal, PrincipalError> {
        let name = self.service.split('@').next().unwrap_or_default();
        let (service, host) = name.split_once('/').unwrap_or((name, host));
        let host = host.to_lowercase();
        let realm = self.conf.realm_of_host(&host).ok_or(PrincipalError::NoRealm)?.to_owned();
        Principal::new(vec![service.to_owned(), host], realm)
    }
}

fn refused(error: SaslError) -> ConnectionError {
    ConnectionError::LoginRefused(error.to_string())
}

fn no_sasl() -> ConnectionError {
    ConnectionError::LoginRefused(
        "the server's JAAS configuration has no section for authenticating clients".to_owned(),
    )
}

const WRONG_PASSWORD: &str = "unknown user or wrong password";
const WRONG_TICKET: &str = "the server rejected the ticket; see the server's log for the reason";

/// Sends a token and waits for the server's, which may be null. `refusal` is the reason if the server refuses the token.
async fn exchange(
    connection: &mut Connection,
    xid: i32,
    token: &[u8],
    refusal: &str,
) -> Result<Option<Vec<u8>>, ConnectionError> {
    connection.queue(|out| put_request(out, xid, OpCode::SASL, |out| out.buffer(Some(token))));
    let reply = connection.wait_frame().await?;
    let (record, header) = ReplyHeader::decode(connection.bytes(reply))?;
    match header.error {
        _ if header.xid != xid => Err(ConnectionError::WrongXid { expected: xid, found: header.xid }),
        ErrorCode::OK => Ok(buffer(record)?.1.map(<[u8]>::to_vec)),
        ErrorCode::AUTH_FAILED | ErrorCode::SESSION_CLOSED_REQUIRE_AUTH => {
            Err(ConnectionError::LoginRefused(refusal.to_owned()))
        }
        error => Err(ConnectionError::Refused(error)),
    }
}
