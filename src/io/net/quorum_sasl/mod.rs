//! SASL authentication between servers. On the election port and the quorum port, the connecting server authenticates
//! first, with a password or a Kerberos ticket.
//!
//! Authentication is enabled in three rolling restarts. First each server checks the credentials of others, then it presents its
//! own, and finally it refuses servers that do not authenticate.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fmt, io};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use zkd_core::config::{HostPort, SaslCredentials};
use zkd_core::database::auth::sasl::{
    LoginContext, LoginExchange, LoginStep, SaslError, SaslLogins, SaslMechanism, SaslService, SaslUser, TicketLogin,
    respond_to_challenge,
};
use zkd_core::replication::zab::{AUTH_HEAD_BYTES, AUTH_MAGIC, AuthPacket, AuthStatus};
use zkd_core::wire::kerberos::{Krb5Conf, Principal, PrincipalError, ServiceTicket};

use super::ensemble_addresses::EnsembleAddresses;
use crate::security::tls::{Stream, is_refusal};
use crate::security::{KerberosLogin, TicketError, wall_clock};

/// Which logins this server accepts, and how it logs in itself.
#[derive(Debug)]
pub struct QuorumLoginConfig {
    /// How other servers may log in.
    pub accepted: SaslLogins,
    /// `quorum.auth.serverRequireSasl`: refuse servers without a valid login.
    pub required: bool,
    /// The credentials for outgoing connections. `None` without `quorum.auth.learnerRequireSasl`.
    pub own: Option<ShownLogin>,
}

/// The credentials that this server presents when it connects to another one.
pub enum ShownLogin {
    /// A user name and its password.
    Password(SaslCredentials),
    /// A ticket.
    Ticket {
        /// Gets the tickets.
        login: Box<KerberosLogin>,
        /// Knows the realms of hosts.
        conf: Arc<Krb5Conf>,
        /// `quorum.auth.kerberos.servicePrincipal`: the principal of the other server. `_HOST` is replaced by its host.
        service: String,
    },
}

impl fmt::Debug for ShownLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Password(own) => write!(f, "Password({own:?})"),
            Self::Ticket { service, .. } => write!(f, "Ticket({service})"),
        }
    }
}

/// Authenticates connections between servers. Does nothing without `quorum.auth.enableSasl`, which is the default.
#[derive(Clone, Debug, Default)]
pub struct QuorumSasl(Option<Arc<SaslShared>>);

#[derive(Debug)]
struct SaslShared {
    config: QuorumLoginConfig,
    /// How many logins have begun. Each derives its random values from its number.
    logins: AtomicU64,
}

impl QuorumSasl {
    /// With `quorum.auth.enableSasl=true`.
    #[must_use]
    pub fn new(config: QuorumLoginConfig) -> Self {
        Self(Some(Arc::new(SaslShared { config, logins: AtomicU64::new(0) })))
    }

    /// Whether servers without a valid login are refused.
    pub(super) fn is_required(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| shared.config.required)
    }

    /// Checks the login of a server that has connected. If that server begins with something else, and no login is required,
    /// returns the bytes read so far: they belong to the protocol that follows.
    ///
    /// # Errors
    /// When a login is required, and the other server has no valid one within `time_limit`.
    pub(super) async fn accept(
        &self,
        stream: &mut Stream,
        members: &EnsembleAddresses,
        time_limit: Duration,
    ) -> io::Result<Vec<u8>> {
        let Some(shared) = &self.0 else { return Ok(Vec::new()) };
        let Err(failure) = with_timeout(time_limit, shared.check_login(stream, members)).await else {
            return Ok(Vec::new());
        };
        let from = stream.peer_address().ok().map(tracing::field::display);
        match failure {
            // It may have stopped, or chosen another leader. That says nothing about its credentials.
            QuorumLoginError::Io(error) | QuorumLoginError::Disconnected(error)
                if shared.config.required && has_ended(&error) =>
            {
                tracing::info!(from, %error, "another server has closed the connection before it logged in");
                Err(error)
            }
            failure if shared.config.required => {
                match &shared.config.accepted.mechanism {
                    SaslMechanism::DigestMd5(_) => tracing::warn!(
                        from,
                        reason = %failure,
                        "refused a server: it presented no valid password. Compare users and passwords in the JAAS \
                         configurations of both servers (java.security.auth.login.config), and set \
                         quorum.auth.learnerRequireSasl=true on the refused server"
                    ),
                    SaslMechanism::Gssapi(_) => tracing::warn!(
                        from,
                        reason = %failure,
                        "refused a server: it presented no valid Kerberos ticket. Fix the reported cause, and set \
                         quorum.auth.learnerRequireSasl=true on the refused server"
                    ),
                }
                Err(failure.into())
            }
            QuorumLoginError::NoLogin(received) => Ok(received),
            QuorumLoginError::Disconnected(_) => Ok(Vec::new()),
            failure => {
                match &shared.config.accepted.mechanism {
                    SaslMechanism::DigestMd5(_) => tracing::warn!(
                        from,
                        reason = %failure,
                        "accepting a server that presented no valid password, because quorum.auth.serverRequireSasl is not \
                         set. Correct the JAAS configuration of one of the two servers (java.security.auth.login.config) \
                         before you set it"
                    ),
                    SaslMechanism::Gssapi(_) => tracing::warn!(
                        from,
                        reason = %failure,
                        "accepting a server that presented no valid Kerberos ticket, because quorum.auth.serverRequireSasl is \
                         not set. Fix the reported cause before you set it"
                    ),
                }
                Ok(Vec::new())
            }
        }
    }

    /// Authenticates to a server that this one has connected to. `addresses` are that server's, each as `host:port`.
    ///
    /// # Errors
    /// When the other server does not accept the login within `time_limit`, or does not prove who it is.
    pub(super) async fn authenticate_to(
        &self,
        stream: &mut Stream,
        addresses: &[String],
        time_limit: Duration,
    ) -> io::Result<()> {
        let Some(shared) = &self.0 else { return Ok(()) };
        let Some(own) = &shared.config.own else { return Ok(()) };
        let to = stream.peer_address().ok().map(tracing::field::display);
        shared.log_in(own, stream, addresses, time_limit).await.map_err(|failure| {
            match (&failure, own) {
                // The other server has refused this server's certificate. That is in the log already.
                (QuorumLoginError::Io(error), _) if is_refusal(error) => {}
                (QuorumLoginError::Io(error), _) => tracing::warn!(
                    to,
                    %error,
                    "the connection to another server has ended while this server was logging in; trying again. The log of the \
                     other server says why"
                ),
                (failure, ShownLogin::Password(_)) => tracing::warn!(
                    to,
                    reason = %failure,
                    "cannot log in to another server; trying again. Compare users and passwords in the JAAS configurations of \
                     both servers (java.security.auth.login.config)"
                ),
                (failure, ShownLogin::Ticket { service, .. }) => tracing::warn!(
                    to,
                    %service,
                    reason = %failure,
                    "cannot log in to another server with Kerberos; trying again. Fix the reported cause, or correct \
                     quorum.auth.kerberos.servicePrincipal if the other server uses a different principal"
                ),
            }
            failure.into()
        })
    }
}

impl SaslShared {
    /// The accepting side: sends challenges until authentication succeeds or fails.
    async fn check_login(&self, stream: &mut Stream, members: &EnsembleAddresses) -> Result<(), QuorumLoginError> {
        let mut first = [0; AUTH_MAGIC.len()];
        if let Err(error) = stream.read_exact(&mut first).await {
            // On the election port this is normal: a server with a smaller id connects only to be called back.
            return Err(QuorumLoginError::Disconnected(error));
        }
        if first != AUTH_MAGIC {
            return Err(QuorumLoginError::NoLogin(first.to_vec()));
        }
        let mut token = read_packet(stream, &first).await?.1.ok_or(QuorumLoginError::NoToken)?;
        let (mut exchange, number) = (LoginExchange::default(), self.next_number());
        loop {
            let moment = LoginContext { wall: wall_clock(), number };
            let step = self.config.accepted.step(&mut exchange, SaslService::SERVERS, &token, moment);
            let result = match step {
                Ok(LoginStep::Challenge(challenge)) => {
                    write_packet(stream, AuthStatus::InProgress, Some(&challenge)).await?;
                    token = read_packet(stream, &[]).await?.1.ok_or(QuorumLoginError::NoToken)?;
                    continue;
                }
                Ok(LoginStep::Done { user, acts_as, token }) => check_user(&user, &acts_as, members).map(|()| token),
                Err(error) => Err(error.into()),
            };
            return match result {
                Ok(token) => Ok(write_packet(stream, AuthStatus::Success, token.as_deref()).await?),
                Err(failure) => {
                    write_packet(stream, AuthStatus::Error, Some(b"")).await?;
                    Err(failure)
                }
            };
        }
    }

    /// The connecting side.
    async fn log_in(
        &self,
        own: &ShownLogin,
        stream: &mut Stream,
        addresses: &[String],
        time_limit: Duration,
    ) -> Result<(), QuorumLoginError> {
        match own {
            ShownLogin::Password(own) => with_timeout(time_limit, self.log_in_with_password(own, stream)).await,
            ShownLogin::Ticket { login, conf, service } => {
                let (service, began) = (service_at(service, addresses, conf)?, Instant::now());
                let ticket = timeout(time_limit, login.service_ticket(&service)).await;
                let ticket = ticket.map_err(|_| QuorumLoginError::TicketPending)?.map_err(Box::new)?;
                let remaining = time_limit.saturating_sub(began.elapsed());
                let result = with_timeout(remaining, self.log_in_with_ticket(&ticket, stream)).await;
                match &result {
                    Ok(()) => login.on_accepted(&service, &ticket),
                    Err(QuorumLoginError::Io(_)) => {}
                    Err(_) => _ = login.on_refused(&service, &ticket),
                }
                result
            }
        }
    }

    async fn log_in_with_ticket(&self, ticket: &ServiceTicket, stream: &mut Stream) -> Result<(), QuorumLoginError> {
        let seed = self.config.accepted.nonces.seed(self.next_number());
        let (token, login) = TicketLogin::start(ticket, wall_clock(), seed)?;
        let offer = exchange(stream, &token).await?;
        let answer = login.respond(&offer)?;
        write_packet(stream, AuthStatus::InProgress, Some(&answer)).await?;
        match read_packet(stream, &[]).await?.0 {
            AuthStatus::Success => Ok(()),
            AuthStatus::InProgress | AuthStatus::Error => Err(QuorumLoginError::Refused),
        }
    }

    async fn log_in_with_password(&self, own: &SaslCredentials, stream: &mut Stream) -> Result<(), QuorumLoginError> {
        let challenge = exchange(stream, b"").await?;
        let nonce = self.config.accepted.nonces.nonce(self.next_number());
        let (response, expected) = respond_to_challenge(SaslService::SERVERS, own, &challenge, &nonce)?;
        write_packet(stream, AuthStatus::InProgress, Some(&response)).await?;
        match read_packet(stream, &[]).await? {
            (AuthStatus::Success, token) => Ok(expected.accept(&token.ok_or(QuorumLoginError::NoToken)?)?),
            (AuthStatus::InProgress | AuthStatus::Error, _) => Err(QuorumLoginError::Refused),
        }
    }

    fn next_number(&self) -> u64 {
        self.logins.fetch_add(1, Relaxed)
    }
}

/// Checks that this user is a server of the ensemble. With passwords, every known user is one. With Kerberos, any user of the
/// realm can get a ticket, so the principal must be `service/host`, with the host of a server.
fn check_user(user: &SaslUser, acts_as: &str, members: &EnsembleAddresses) -> Result<(), QuorumLoginError> {
    match user {
        SaslUser::Name(name) if name == acts_as => Ok(()),
        SaslUser::Principal(principal) if principal.to_string() == acts_as => match principal.components() {
            [_, host] if members.hosts().iter().any(|known| known.eq_ignore_ascii_case(host)) => Ok(()),
            _ => Err(QuorumLoginError::NotAMember(acts_as.to_owned())),
        },
        SaslUser::Name(_) | SaslUser::Principal(_) => Err(SaslError::Authorization.into()),
    }
}

/// The other server's principal, from `quorum.auth.kerberos.servicePrincipal`. As in Java, the realm is that of the host,
/// regardless of the realm in the setting.
fn service_at(service: &str, addresses: &[String], conf: &Krb5Conf) -> Result<Principal, PrincipalError> {
    let name = service.split('@').next().unwrap_or_default();
    let (service, host) = name.split_once('/').unwrap_or((name, "_HOST"));
    // Apache takes the last address of a server, too.
    let other = addresses.last().map_or("", |address| HostPort::host_of(address));
    let host = if host == "_HOST" { other } else { host };
    let host = host.to_lowercase();
    let realm = conf.realm_of_host(&host).ok_or(PrincipalError::NoRealm)?.to_owned();
    Principal::new(vec![service.to_owned(), host], realm)
}

/// Why a login between two servers has failed.
#[derive(Debug, thiserror::Error)]
enum QuorumLoginError {
    /// The other server has sent these bytes instead of a login.
    #[error("it has not logged in")]
    NoLogin(Vec<u8>),
    #[error("it has closed the connection before it logged in; its log says why ({0})")]
    Disconnected(io::Error),
    #[error("the other server has refused the login; its log says why")]
    Refused,
    #[error("a SASL packet without a token")]
    NoToken,
    #[error(
        "{0} is not the name of a server of this ensemble: expected service/host@REALM, where host appears in a server.N entry"
    )]
    NotAMember(String),
    #[error("no KDC has issued a ticket yet; the request goes on in the background")]
    TicketPending,
    #[error(transparent)]
    Ticket(#[from] Box<TicketError>),
    #[error("quorum.auth.kerberos.servicePrincipal: {0}")]
    Service(#[from] PrincipalError),
    #[error("{}", .0.with_advice())]
    Sasl(#[from] SaslError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<QuorumLoginError> for io::Error {
    fn from(failure: QuorumLoginError) -> Self {
        match failure {
            QuorumLoginError::Io(error) | QuorumLoginError::Disconnected(error) => error,
            failure => Self::new(io::ErrorKind::PermissionDenied, failure.to_string()),
        }
    }
}

fn has_ended(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

async fn with_timeout<T>(
    time_limit: Duration,
    login: impl Future<Output = Result<T, QuorumLoginError>>,
) -> Result<T, QuorumLoginError> {
    timeout(time_limit, login).await.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
}

/// Sends a token, and returns the next one of the other server.
async fn exchange(stream: &mut Stream, token: &[u8]) -> Result<Vec<u8>, QuorumLoginError> {
    write_packet(stream, AuthStatus::InProgress, Some(token)).await?;
    match read_packet(stream, &[]).await? {
        (AuthStatus::InProgress, token) => token.ok_or(QuorumLoginError::NoToken),
        (AuthStatus::Success | AuthStatus::Error, _) => Err(QuorumLoginError::Refused),
    }
}

/// Reads one packet, whose first bytes `first` have been read already. What follows the packet stays in the socket.
async fn read_packet(stream: &mut Stream, first: &[u8]) -> Result<(AuthStatus, Option<Vec<u8>>), QuorumLoginError> {
    let mut head = [0; AUTH_HEAD_BYTES];
    let (known, rest) = head.split_at_mut(first.len());
    known.copy_from_slice(first);
    stream.read_exact(rest).await?;
    let mut packet = head.to_vec();
    packet.resize(AuthPacket::length(&head).map_err(io::Error::other)?, 0);
    stream.read_exact(&mut packet[AUTH_HEAD_BYTES..]).await?;
    let (_, AuthPacket { status, token }) = AuthPacket::decode(&packet).map_err(io::Error::other)?;
    Ok((status, token.map(<[u8]>::to_vec)))
}

async fn write_packet(stream: &mut Stream, status: AuthStatus, token: Option<&[u8]>) -> io::Result<()> {
    let mut packet = Vec::with_capacity(AUTH_HEAD_BYTES + token.map_or(0, <[u8]>::len));
    AuthPacket { status, token }.encode(&mut packet);
    stream.write_all(&packet).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests;
