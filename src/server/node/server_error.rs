//! Why a server does not start or has stopped, and the exit status for each cause.

use std::io;

use zkd_core::database::storage::epochs::EpochError;
use zkd_core::database::storage::recovery::RecoveryError;
use zkd_io::disk::OpenError;
use zkd_io::net::ListenError;
use zkd_io::security::tls::TlsError;

use crate::admin::HttpError;

/// Why a server does not start or has stopped.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The data directories cannot be used.
    #[error(transparent)]
    Directories(#[from] OpenError),
    /// The database cannot be recovered from its files.
    #[error("{error}; {advice}")]
    Recovery {
        /// The cause.
        #[source]
        error: RecoveryError,
        /// What the operator can do.
        advice: String,
    },
    /// The first snapshot cannot be written.
    #[error("cannot write a snapshot: {0}")]
    Snapshot(#[source] io::Error),
    /// The server cannot listen on a client port.
    #[error("{error}: {}", error.source)]
    Listen {
        /// The cause, with the address.
        #[from]
        error: ListenError,
    },
    /// Keys or certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Serving could lose acknowledged writes, and no operator has accepted that.
    #[error("{0}")]
    Refused(String),
    /// The epoch files cannot be read, or contradict the database.
    #[error(transparent)]
    Epochs(#[from] EpochError),
    /// The server cannot listen on its election port.
    #[error("cannot listen for elections: {0}")]
    Election(#[source] io::Error),
    /// A running server cannot continue: a file cannot be written, or the peer has found an error that it cannot handle.
    #[error("{0}; the server stops")]
    Failed(String),
    /// The paths of the data directories have come to lead to other files. A restart would serve those.
    #[error("{0}; the server stops. Check that dataDir and dataLogDir lead to the right data, and start it again")]
    Displaced(String),
    /// The server cannot listen on `admin.serverPort`. For members of an ensemble that is only a warning.
    #[error("unable to start the admin server: {0}; give it another admin.serverPort, or set admin.enableServer=false")]
    Admin(#[source] HttpError),
    /// The server cannot listen on `metricsProvider.httpPort` or `httpsPort`.
    #[error("cannot provide metrics: {0}; set another metricsProvider.httpPort or httpsPort")]
    Metrics(#[source] HttpError),
    /// The system refuses a thread or a signal handler.
    #[error("cannot get a resource from the operating system: {0}")]
    System(#[from] io::Error),
}

impl ServerError {
    /// The process exits with this code (ops-surface.md 5).
    #[must_use]
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Tls(_) => 2,
            Self::Directories(_) => 3,
            Self::Admin(_) => 4,
            Self::Snapshot(_) => 10,
            Self::Election(_) => 14,
            Self::Displaced(_) => 16,
            Self::Recovery { .. }
            | Self::Refused(_)
            | Self::Epochs(_)
            | Self::Listen { .. }
            | Self::Metrics(_)
            | Self::Failed(_)
            | Self::System(_) => 1,
        }
    }
}
