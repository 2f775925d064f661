//! The reasons why Kerberos authentication fails.

use super::encryption::EncryptionType;
use super::principal::{Principal, PrincipalError};

/// Why a token is refused. The messages are safe to log: names have no control characters.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KerberosError {
    /// A token has more bytes than [`super::TOKEN_BYTES_MAX`].
    #[error("a Kerberos token of {0} bytes is too long")]
    Long(usize),
    /// A token, or a part of it, cannot be parsed.
    #[error("the {0} cannot be parsed")]
    Syntax(&'static str),
    /// The token is for another mechanism of GSS-API, for example SPNEGO or NTLM.
    #[error("the token is for a GSS-API mechanism other than Kerberos 5")]
    Mechanism,
    /// A name in a ticket is not supported.
    #[error("the ticket has a name that is not supported: {0}")]
    Name(#[from] PrincipalError),
    /// The ticket is for a different service than this server.
    #[error("the ticket is for {asked}, but this server is {own}")]
    Service {
        /// The service in the ticket.
        asked: Principal,
        /// The configured name of this server.
        own: Principal,
    },
    /// The ticket is for a service of another realm.
    #[error("the ticket is for {asked}, but this server is in the realm {own}")]
    Realm {
        /// The service in the ticket.
        asked: Principal,
        /// The realm of this server.
        own: String,
    },
    /// The keytab has no key of this service.
    #[error("the ticket is for {0}, which has no key in the keytab")]
    NoKey(Principal),
    /// The keytab has keys of this service, but none with this version.
    #[error(
        "the ticket for {service} needs version {version} of the key, and the keytab has only {found}: the key was changed, so \
         export the keytab again, or have the client log in again"
    )]
    KeyVersion {
        /// The service in the ticket.
        service: Principal,
        /// The version in the ticket.
        version: u32,
        /// The versions in the keytab.
        found: String,
    },
    /// The ticket is encrypted with a type that is not supported, or for which the keytab has no key.
    #[error("the ticket for {service} is encrypted with {encryption_type}, for which the keytab has no key")]
    KeyType {
        /// The service in the ticket.
        service: Principal,
        /// The encryption type.
        encryption_type: EncryptionTypeName,
    },
    /// The session key has a type that `permitted_enctypes` does not list.
    #[error(
        "the ticket of {client} has a session key of type {encryption_type}, which permitted_enctypes in krb5.conf does not allow"
    )]
    ForbiddenType {
        /// The client.
        client: Principal,
        /// The type of the session key.
        encryption_type: EncryptionType,
    },
    /// The keytab's key does not decrypt the ticket.
    #[error("the key in the keytab does not decrypt the ticket for {0}: export the keytab again")]
    WrongKey(Principal),
    /// A message that is encrypted with the session key was changed, or comes from somebody who does not know the key.
    #[error("the {0} is not encrypted with the key of this session")]
    SessionKey(&'static str),
    /// The client in the authenticator is not the one in the ticket.
    #[error("the ticket belongs to {ticket}, but the client claims to be {authenticator}")]
    Client {
        /// The client in the ticket.
        ticket: Principal,
        /// The client in the authenticator.
        authenticator: Principal,
    },
    /// The clocks of client and server differ by more than `clockskew`.
    #[error(
        "clock skew too great: the clock of {client} differs by {seconds} s from this server's, and at most {limit} s are allowed"
    )]
    ClockSkew {
        /// The client.
        client: Principal,
        /// The client's time minus the server's, seconds.
        seconds: i64,
        /// The limit, seconds.
        limit: u64,
    },
    /// The ticket has expired.
    #[error("the ticket of {client} expired {seconds} s ago")]
    Expired {
        /// The client.
        client: Principal,
        /// For how long, seconds.
        seconds: i64,
    },
    /// The ticket is not valid yet.
    #[error("the ticket of {client} becomes valid in {seconds} s")]
    NotYetValid {
        /// The client.
        client: Principal,
        /// In how many seconds.
        seconds: i64,
    },
    /// The same token was accepted before.
    #[error("{0} has sent a token that was used before: this is a replay")]
    Replay(Principal),
    /// More logins within the allowed clock difference than the replay cache holds.
    #[error("the replay cache is full: too many Kerberos logins within a few minutes")]
    TooManyLogins,
    /// The service has sent no proof that it can read the ticket.
    #[error("the service does not prove its identity")]
    NoProof,
    /// The timestamp in the service's response differs from the one that the client sent.
    #[error("the service's response belongs to a different login")]
    OtherLogin,
    /// The service refuses the login.
    #[error("the service refuses the login: {0}")]
    Refused(String),
    /// A wrapped message is signed wrongly, comes from the wrong side, or was changed.
    #[error("a wrapped message has a wrong signature")]
    Signature,
    /// A wrapped message is missing, or arrives twice or in the wrong order.
    #[error("a wrapped message has the sequence number {found} instead of {expected}")]
    Sequence {
        /// The number in the message.
        found: u64,
        /// The next number.
        expected: u64,
    },
}

/// An encryption type that a message names, supported or not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EncryptionTypeName(pub i32);

impl std::fmt::Display for EncryptionTypeName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (EncryptionType::from_number(self.0), self.0) {
            (Some(encryption_type), _) => write!(f, "{encryption_type}"),
            (None, 1 | 3) => f.write_str("DES"),
            (None, 16) => f.write_str("3DES"),
            (None, 23 | 24) => f.write_str("RC4"),
            (None, 25 | 26) => f.write_str("Camellia"),
            (None, number) => write!(f, "type {number}"),
        }
    }
}
