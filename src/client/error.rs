//! Errors of a client: ZooKeeper's codes, and connection failures.

use std::io;

use zkd_core::wire::jute::JuteError;
use zkd_core::wire::proto::ErrorCode;

use super::path::InvalidPath;

/// Why an operation has failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClientError {
    /// The server has refused the operation, or the session cannot carry it out.
    ///
    /// Four codes come from the client itself. After `CONNECTION_LOSS` and `REQUEST_TIMEOUT`, the server may or may not have
    /// carried out a write. `SESSION_EXPIRED` and `AUTH_FAILED` mean that the session has ended: the servers delete its ephemeral
    /// znodes.
    #[error("{code:?}{}", path.as_deref().map(|path| format!(" for {path}")).unwrap_or_default())]
    Code {
        /// ZooKeeper's code.
        code: ErrorCode,
        /// The path that the operation was about, as the caller wrote it.
        path: Option<String>,
    },
    /// The path cannot name a znode. Nothing was sent.
    #[error(transparent)]
    InvalidPath(#[from] InvalidPath),
    /// The server's response is not the record that belongs to the request.
    #[error("cannot decode the server's response: {0}")]
    MalformedResponse(JuteError),
}

impl ClientError {
    /// Whether the operation has failed with this code.
    #[must_use]
    pub fn is(&self, expected: ErrorCode) -> bool {
        matches!(self, Self::Code { code, .. } if *code == expected)
    }

    /// Whether the request was lost with its connection, so that it is worth another try.
    #[must_use]
    pub fn is_connection_lost(&self) -> bool {
        self.is(ErrorCode::CONNECTION_LOSS) || self.is(ErrorCode::REQUEST_TIMEOUT)
    }
}

impl From<nom::Err<JuteError>> for ClientError {
    fn from(error: nom::Err<JuteError>) -> Self {
        Self::MalformedResponse(error.into())
    }
}

/// Why a connection cannot be used any more.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The socket has failed.
    #[error("{doing}: {error}")]
    Socket {
        /// What the client was doing, as a verb phrase.
        doing: &'static str,
        /// The system's error.
        error: io::Error,
    },
    /// The TLS handshake has failed, or the connection after it.
    #[error("TLS: {0}")]
    Tls(String),
    /// The client cannot get a Kerberos ticket for the server.
    #[error("cannot get a Kerberos ticket for the server: {0}")]
    NoTicket(String),
    /// The server refuses a Kerberos ticket that used to work. The next connection gets a new one.
    #[error("the server no longer accepts the Kerberos ticket")]
    OutdatedTicket,
    /// The server does not accept the client's login.
    #[error("authentication has failed: {0}")]
    LoginRefused(String),
    /// The server has closed the connection.
    #[error("the server closed the connection")]
    Closed,
    /// The server did not respond in time.
    #[error("the server did not respond in time")]
    Silent,
    /// The server does not open the session: it has expired, or its password is wrong.
    #[error("the server refused the session")]
    SessionRefused,
    /// A reply is longer than any that a server sends.
    #[error("the server sent an oversized reply of {0} bytes")]
    ReplyTooLong(usize),
    /// A reply cannot be read.
    #[error("the server sent a malformed reply: {0}")]
    MalformedReply(JuteError),
    /// A reply does not belong to the oldest request, although replies come in the order of requests.
    #[error("expected the reply to xid {expected}, but received xid {found}")]
    WrongXid {
        /// The xid of the oldest request without a reply.
        expected: i32,
        /// The xid of the reply.
        found: i32,
    },
    /// A reply has come, but no request waits for one.
    #[error("the server sent a reply without a request")]
    UnexpectedReply,
    /// The server has refused a request that should have succeeded.
    #[error("the server returned error {code} ({0:?})", code = .0.0)]
    Refused(ErrorCode),
}

/// Why a client could not connect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionFailure {
    /// The server and the reason.
    pub text: String,
    /// Whether the settings for TLS or the login are wrong, so that other attempts fail as well.
    pub is_lasting: bool,
}

impl ConnectionError {
    /// For `map_err`: names what the client was doing.
    pub(super) fn socket(doing: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Socket { doing, error }
    }
}

impl From<nom::Err<JuteError>> for ConnectionError {
    fn from(error: nom::Err<JuteError>) -> Self {
        Self::MalformedReply(error.into())
    }
}
