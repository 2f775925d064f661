//! zkd's clients, for its tools and for a member that asks the others. [`admin_api`] has the one for the admin server. The rest is
//! a ZooKeeper client, which works with any server that speaks that protocol; begin with [`Client`].
//!
//! It has two layers, because its users have different needs:
//!
//! * [`Connection`] is one socket with one session, and uses tokio. The load generator runs thousands of them on one thread and
//!   reads replies in place. It never reconnects by itself.
//! * [`Client`] is a session that survives lost connections, with typed operations, watches and a chroot. Its methods block,
//!   because tools like the shell work sequentially. A [`Connection`] on a dedicated thread keeps the session alive while the
//!   tool waits for its user or a disk.
//!
//! Every operation of a [`Client`] returns a [`Pending`] response at once. If the caller waits for each response before the next
//! request, one request is in flight. If it waits later, the requests form a pipeline:
//!
//! ```no_run
//! use zkd_client::{Client, CreateMode, Options, Watch};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let options = Options::new("zk1:2181,zk2:2181/app".parse()?);
//! let client = Client::start(options, |event| println!("{event:?}"))?;
//! let (data, stat) = client.get_data("/config", Watch::No).wait()?;
//!
//! let paths = ["/a", "/b", "/c"];
//! let created: Vec<_> = paths.iter().map(|path| client.create(path, data.as_deref(), CreateMode::Persistent)).collect();
//! for path in created {
//!     path.wait()?;
//! }
//! client.close();
//! # Ok(())
//! # }
//! ```
//!
//! [`Security`] adds TLS and a login with SASL to both. [`tree`] reads and deletes whole subtrees through such pipelines.

pub mod admin_api;
mod connect_string;
mod connection;
mod error;
mod login;
mod multi;
mod operations;
mod path;
mod pending;
mod security;
mod session;
#[cfg(test)]
mod tests;
pub mod tree;
mod watched_event;
mod watches;
mod writable_server;

use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

pub use connect_string::{Chroot, ConnectString, DEFAULT_PORT, InvalidConnectString};
pub use connection::{Connection, expect_reply, new_session, put_request};
pub use error::{ClientError, ConnectionError, ConnectionFailure};
pub use multi::Op;
pub use operations::{CreateMode, Watch};
use parking_lot::Mutex;
pub use path::{InvalidPath, validate};
pub use pending::Pending;
pub use security::{Security, SecurityError};
use session::{AuthInfo, COMMANDS_MAX, Reply, SessionCommand, SessionThread, SharedState, UnsentRequest};
use tokio::sync::{mpsc, oneshot};
pub use watched_event::{EventKind, KeeperState, WatchedEvent};
use zkd_core::config::ClientConfig;
use zkd_core::wire::proto::ErrorCode;

/// How often [`Client::wait_or_repeat`] sends a request.
const ATTEMPTS_MAX: usize = 3;

/// Where a client connects, and how.
#[derive(Clone, Debug)]
pub struct Options {
    /// The servers and the chroot.
    pub connect_string: ConnectString,
    /// The session timeout to ask for. A server may grant another one.
    pub session_timeout: Duration,
    /// Whether the client may connect to a read-only server, which has no quorum and answers only reads. It then looks for a
    /// writable server and switches to it.
    pub read_only: bool,
    /// How long the response to a request may take. After that time the request fails with `REQUEST_TIMEOUT`, all others fail
    /// with `CONNECTION_LOSS`, and the client reconnects. With `None`, requests wait until the connection is lost.
    pub request_timeout: Option<Duration>,
    /// Whether the client sets its watches again after it has lost a connection.
    pub restores_watches: bool,
    /// TLS and the login.
    pub security: Security,
    /// If set, all connections come from here: the servers of the connection string are only named in errors, and `security`
    /// does not apply.
    pub local_server: Option<Arc<dyn LocalServer>>,
}

/// A server in the client's own process, which is reached without a port.
pub trait LocalServer: fmt::Debug + Send + Sync {
    /// A connected socket in non-blocking mode. Never blocks.
    ///
    /// # Errors
    /// When the server takes no connections, or the process has no file descriptor left.
    fn connect(&self) -> io::Result<UnixStream>;
}

impl Options {
    /// The defaults: a session timeout of 30 s, no read-only servers, no request timeout, watches are restored, plaintext and no
    /// login.
    #[must_use]
    pub fn new(connect_string: ConnectString) -> Self {
        Self {
            connect_string,
            session_timeout: Duration::from_secs(30),
            read_only: false,
            request_timeout: None,
            restores_watches: true,
            security: Security::default(),
            local_server: None,
        }
    }

    /// Applies a client configuration. This may add warnings to `config`.
    ///
    /// # Errors
    /// When a key store, a trust store or the JAAS configuration cannot be used.
    pub fn configure(&mut self, config: &mut ClientConfig) -> Result<(), SecurityError> {
        self.request_timeout = config.request_timeout_ms.map(|ms| Duration::from_millis(ms.into()));
        self.restores_watches = config.restores_watches;
        self.security = Security::load(config)?;
        Ok(())
    }
}

/// The state of a session, as Apache's `ZooKeeper.States`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionState {
    /// There is no connection; the client looks for a server.
    Connecting,
    /// There is a connection.
    Connected,
    /// There is a connection to a server without a quorum.
    ConnectedReadOnly,
    /// The session has expired or was closed.
    Closed,
    /// The server has refused credentials, which ends the session.
    AuthFailed,
}

impl SessionState {
    /// Whether operations may still succeed.
    #[must_use]
    pub const fn is_alive(self) -> bool {
        !matches!(self, Self::Closed | Self::AuthFailed)
    }

    /// The error of a request that gets no response in this state.
    const fn error(self) -> ErrorCode {
        match self {
            Self::Connecting | Self::Connected | Self::ConnectedReadOnly => ErrorCode::CONNECTION_LOSS,
            Self::Closed => ErrorCode::SESSION_EXPIRED,
            Self::AuthFailed => ErrorCode::AUTH_FAILED,
        }
    }
}

/// A session with an ensemble. Its methods may be called from several threads, but not from tokio tasks: they block.
///
/// If it is dropped without [`Client::close`], the connection is closed, and the session expires after its timeout.
pub struct Client {
    options: Options,
    state: Arc<SharedState>,
    commands: mpsc::Sender<SessionCommand>,
    /// The requests that wait for [`Client::send_collected`]. `None` if each is sent at once.
    collected: Option<Mutex<Vec<UnsentRequest>>>,
}

impl Client {
    /// Starts a session. It connects in the background; requests wait for that.
    ///
    /// `on_event` gets the events of the session and of its watches. It runs on the session's thread, so it must return quickly, and
    /// must not call this client.
    ///
    /// # Errors
    /// When the system is out of threads or file descriptors.
    pub fn start(options: Options, on_event: impl FnMut(WatchedEvent) + Send + 'static) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
        let state = Arc::new(SharedState::new());
        let session = SessionThread::new(options.clone(), Arc::clone(&state), receiver, Box::new(on_event));
        std::thread::Builder::new().name("session".to_owned()).spawn(move || runtime.block_on(session.run()))?;
        Ok(Self { options, state, commands, collected: None })
    }

    /// Another handle of this session, whose requests wait for [`Self::send_collected`]. One by one, each request could wake the
    /// session's thread and take a system call of its own.
    fn collecting(&self) -> Self {
        let (options, state, commands) = (self.options.clone(), Arc::clone(&self.state), self.commands.clone());
        Self { options, state, commands, collected: Some(Mutex::default()) }
    }

    fn send_collected(&self) {
        let requests = self.collected.as_ref().map(|requests| std::mem::take(&mut *requests.lock()));
        if let Some(requests) = requests.filter(|requests| !requests.is_empty()) {
            self.hand_over(requests);
        }
    }

    /// Hands requests to the session's thread. Blocks while that thread's queue is full.
    fn hand_over(&self, requests: Vec<UnsentRequest>) {
        let sent = self.commands.blocking_send(SessionCommand::Requests(requests));
        if let Err(mpsc::error::SendError(SessionCommand::Requests(requests))) = sent {
            requests.into_iter().for_each(|request| self.refuse(request.response));
        }
    }

    fn refuse(&self, response: oneshot::Sender<Reply>) {
        // This fails if the caller has dropped its `Pending`.
        let _ = response.send(Reply { error: self.state().error(), record: Vec::new() });
    }

    /// The state of the session now.
    #[must_use]
    pub fn state(&self) -> SessionState {
        self.state.get()
    }

    /// Why the last attempt to connect has failed. `None` if it has succeeded.
    #[must_use]
    pub fn connection_failure(&self) -> Option<ConnectionFailure> {
        self.state.failure()
    }

    /// Waits until the client is connected to a server with a quorum. False if the session timeout passes first, or the
    /// session ends.
    #[must_use]
    pub fn wait_until_connected(&self) -> bool {
        self.wait_until_connected_at_most(self.options.session_timeout)
    }

    /// Like [`Self::wait_until_connected`], but with the given timeout.
    #[must_use]
    pub fn wait_until_connected_at_most(&self, time: Duration) -> bool {
        self.state.wait_connected(time)
    }

    /// Waits for the response to a request that is safe to repeat. If the connection is lost, `ask` sends it again on the next one.
    ///
    /// # Errors
    /// Those of the last attempt.
    pub fn wait_or_repeat<T>(&self, first: Pending<T>, ask: impl Fn() -> Pending<T>) -> Result<T, ClientError> {
        let mut response = first.wait();
        for _ in 1..ATTEMPTS_MAX {
            match &response {
                Err(error) if error.is_connection_lost() && self.wait_until_connected() => response = ask().wait(),
                _ => break,
            }
        }
        response
    }

    /// Adds an identity to the session, on this connection and all later ones. If the server refuses it, the session ends
    /// with [`SessionState::AuthFailed`].
    pub fn authenticate(&self, scheme: &str, auth: Option<&[u8]>) {
        let credentials = AuthInfo { scheme: scheme.to_owned(), auth: auth.map(<[u8]>::to_vec) };
        // A session that has ended needs no identity.
        let _ = self.commands.blocking_send(SessionCommand::Authenticate(credentials));
    }

    /// Ends the session after all earlier requests are answered. The server then deletes its ephemeral znodes. Without a connection,
    /// this returns at once, and the session expires on the servers after its timeout.
    pub fn close(&self) {
        let (done, closed) = oneshot::channel();
        if self.commands.blocking_send(SessionCommand::Close(done)).is_ok() {
            // The session's thread drops the sender when the session has ended.
            let _dropped = closed.blocking_recv();
        }
    }
}
