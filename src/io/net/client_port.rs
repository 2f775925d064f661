//! The client ports: accepts connections and distributes them across the threads that serve them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::ClientContext;
use super::accepted::{AcceptedSocket, IncomingConnection, count_plaintext, serve_accepted};
use super::descriptors::{DescriptorReserve, PortKind};
use super::word_thread::WordThread;
use crate::security::tls::{Tls, TlsMode};
use crate::sockets::listen::{self, listen_on};

/// Accepted connections that may wait for their thread.
const HANDOVER_MAX: usize = 1024;
/// How long to wait after `accept` has failed, for instance because the process has no file descriptor left.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// Delay between attempts to listen on a new address.
const BIND_RETRY: Duration = Duration::from_secs(1);

/// Why the client port could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for clients on {address}")]
pub struct ListenError {
    /// The configured address, `host:port`.
    pub address: String,
    /// The system's error.
    #[source]
    pub source: io::Error,
}

/// Addresses and TLS of the client ports.
#[derive(Clone, Debug, Default)]
pub struct ClientPortConfig {
    /// `clientPort`, as `host:port`. `None`: the port is closed until [`ClientPort::change_address`] is called.
    pub plain: Option<String>,
    /// `secureClientPort`, as `host:port`. `None`: there is no secure port.
    pub secure: Option<String>,
    /// Keys and certificates. Needed for the secure port and for port unification.
    pub tls: Option<Arc<Tls>>,
    /// `client.portUnification`: the client port accepts both plaintext and TLS.
    pub port_unification: bool,
}

/// Controls the client ports. When the last clone is dropped, the ports are closed and established connections stay open.
#[derive(Clone, Debug)]
pub struct ClientPort {
    /// Where to listen, `host:port`; `None`: nowhere.
    address: Arc<watch::Sender<Option<String>>>,
    /// The same for the secure port.
    secure: Arc<watch::Sender<Option<String>>>,
}

impl ClientPort {
    /// Closes the client port. Established connections stay open.
    pub fn stop_accepting(&self) {
        self.address.send_replace(None);
    }

    /// Closes the client port and the secure port. Established connections stay open.
    pub fn stop_all(&self) {
        self.stop_accepting();
        self.secure.send_replace(None);
    }

    /// Closes the client port at its old address and opens it at `address`, `host:port`. Established connections stay open
    /// (zab.md 11).
    pub fn change_address(&self, address: String) {
        self.address.send_replace(Some(address));
    }

    /// The same for the secure port, if there is one.
    pub fn change_secure_address(&self, address: String) {
        self.secure.send_replace(Some(address));
    }
}

/// Checks that no other process listens on `address`. The port is not opened yet: clients should not connect before the server
/// can serve them.
///
/// # Errors
/// When the address cannot be bound.
pub fn check_port_free(address: &str, thread: &Handle) -> Result<(), ListenError> {
    let checked = thread.block_on(listen::check_port_free(address));
    checked.map_err(|source| ListenError { address: address.to_owned(), source })
}

/// Opens the client ports. Returns the addresses of the client port and of the secure port; `None` for a port that is not open.
///
/// `backlog` is `clientPortListenBacklog`, -1 for the system's default. The thread `accepting` accepts connections and
/// distributes them over `threads`.
///
/// # Errors
/// When an address cannot be bound, or no thread can be started.
pub fn listen(
    context: &Arc<ClientContext>,
    config: ClientPortConfig,
    backlog: i32,
    accepting: &Handle,
    threads: &[Handle],
) -> Result<(ClientPort, [Option<SocketAddr>; 2]), ListenError> {
    let fail = |source| ListenError { address: config.plain.clone().unwrap_or_default(), source };
    let words = WordThread::start().map_err(fail)?;
    let queues: Vec<_> = threads.iter().map(|thread| serve_on(thread, context, &words)).collect();
    if let Some(queue) = queues.first() {
        context.connections.own.serve_by(queue);
    }
    let counts_plaintext = config.tls.is_some();
    let serves_itself = threads.iter().all(|thread| thread.id() == accepting.id());
    let port = |tls_mode| Port {
        context: Arc::clone(context),
        backlog,
        queues: queues.clone(),
        next_queue: 0,
        serves_itself,
        tls_mode,
        counts_plaintext,
        descriptors: DescriptorReserve::new(PortKind::Client),
    };
    let tls_mode = match &config.tls {
        Some(tls) if config.port_unification => TlsMode::Either(Arc::clone(tls)),
        Some(_) | None => TlsMode::Plain,
    };
    let (address, bound) = open(accepting, port(tls_mode), config.plain.clone())?;
    let secure = config.tls.as_ref().zip(config.secure.clone());
    let (secure, bound_secure) = match secure {
        Some((tls, address)) => open(accepting, port(TlsMode::Secure(Arc::clone(tls))), Some(address))?,
        None => (watch::channel(None).0, None),
    };
    Ok((ClientPort { address: Arc::new(address), secure: Arc::new(secure) }, [bound, bound_secure]))
}

/// Makes `thread` serve the connections that are sent to the returned queue.
fn serve_on(thread: &Handle, context: &Arc<ClientContext>, words: &WordThread) -> mpsc::Sender<IncomingConnection> {
    let (sender, receiver) = mpsc::channel(HANDOVER_MAX);
    thread.spawn(serve_accepted(Arc::clone(context), words.clone(), receiver));
    sender
}

/// Opens one port, whose connections `thread` accepts.
fn open(
    thread: &Handle,
    port: Port,
    address: Option<String>,
) -> Result<(watch::Sender<Option<String>>, Option<SocketAddr>), ListenError> {
    let fail = |source| ListenError { address: address.clone().unwrap_or_default(), source };
    let listener = match &address {
        Some(address) => Some(thread.block_on(listen_on(address, port.backlog)).map_err(fail)?),
        None => None,
    };
    let bound = listener.as_ref().map(TcpListener::local_addr).transpose().map_err(fail)?;
    let (address, wanted) = watch::channel(address.clone());
    thread.spawn(port.serve(listener, wanted));
    Ok((address, bound))
}

/// Accepts the connections of one port.
struct Port {
    context: Arc<ClientContext>,
    backlog: i32,
    /// One queue for each thread that serves connections; they take turns.
    queues: Vec<mpsc::Sender<IncomingConnection>>,
    next_queue: usize,
    /// Whether the accepting thread is the only one that serves connections.
    serves_itself: bool,
    tls_mode: TlsMode,
    /// Whether plaintext connections are counted: as in Apache, only if TLS is configured.
    counts_plaintext: bool,
    descriptors: DescriptorReserve,
}

impl Port {
    async fn serve(mut self, first: Option<TcpListener>, mut wanted: watch::Receiver<Option<String>>) {
        let mut listener = first;
        loop {
            tokio::select! {
                accepted = accept(listener.as_ref()) => self.hand_over(accepted).await,
                changed = wanted.changed() => {
                    // Close the old address before binding the new one: the port may stay the same while its host changes.
                    drop(listener.take());
                    if changed.is_err() {
                        return;
                    }
                    listener = self.listen_with_retry(&mut wanted).await;
                }
            }
        }
    }

    /// Listens on the requested address, retrying until that succeeds. `None` if the port is to stay closed.
    async fn listen_with_retry(&self, wanted: &mut watch::Receiver<Option<String>>) -> Option<TcpListener> {
        loop {
            let address = wanted.borrow_and_update().clone()?;
            let opened = listen_on(&address, self.backlog).await;
            self.note_failure(opened.is_err().then(|| address.clone()));
            match opened {
                Ok(listener) => {
                    tracing::info!(address, "listening for clients");
                    return Some(listener);
                }
                Err(error) => tracing::error!(
                    address,
                    %error,
                    "cannot listen for clients at the new address, so no client can connect; retrying every second. Free the \
                     port, or correct the address with another reconfiguration"
                ),
            }
            if let Ok(Err(_closed)) = timeout(BIND_RETRY, wanted.changed()).await {
                return None;
            }
        }
    }

    /// Tells `zkd status` at which address this port cannot be opened, if any.
    fn note_failure(&self, address: Option<String>) {
        let is_secure = matches!(self.tls_mode, TlsMode::Secure(_));
        self.context.connections.closed_ports.lock()[usize::from(is_secure)] = address;
    }

    async fn hand_over(&mut self, accepted: io::Result<(TcpStream, SocketAddr)>) {
        if let Ok((stream, _)) = &accepted
            && !self.descriptors.admits(stream)
        {
            self.context.connections.rejected.fetch_add(1, Relaxed);
            return;
        }
        let serves_itself = self.serves_itself;
        match accepted.and_then(|(stream, client)| Ok((AcceptedSocket::new(stream, serves_itself)?, client))) {
            Ok((socket, client)) => {
                if self.counts_plaintext && matches!(self.tls_mode, TlsMode::Plain) {
                    count_plaintext(&self.context, client);
                }
                self.next_queue = (self.next_queue + 1) % self.queues.len();
                let accepted = IncomingConnection::Accepted { socket, client, tls_mode: self.tls_mode.clone() };
                let _server_has_stopped = self.queues[self.next_queue].send(accepted).await;
            }
            Err(error) => {
                if !self.descriptors.log_if_shortage(&error) {
                    tracing::warn!(%error, "cannot accept a client's connection; trying again");
                }
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// The next connection. Waits forever if there is no listener.
async fn accept(listener: Option<&TcpListener>) -> io::Result<(TcpStream, SocketAddr)> {
    match listener {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}
