//! The leader election port: one connection to each other server, initiated by the server with the larger id (election.md 2).
//!
//! This module decides nothing: [`ElectionLink`] says who dials, which connection is kept, and what is sent.

mod framing;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use zkd_core::config::{HostPort, is_wildcard};
use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::{
    CallRefusal, ELECTION_HEARTBEAT, ElectionLink, Fit, LinkStep, Membership, Notification, Standing,
};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::Sid;

use self::framing::{encode_hello, read_hello, read_message};
use super::PeerInputSink;
use super::ensemble_addresses::{EnsembleAddresses, MemberChanges};
use super::exposure::warn_if_exposed;
use super::link_tests::LinkTests;
use super::quorum_sasl::QuorumSasl;
use crate::security::tls::{PeerCertificate, QuorumTls, Stream};
use crate::sockets::connect::connect;
use crate::sockets::listen::{keep_listening, listen_for_servers, listen_when_moved};
use crate::sockets::resolve::cache_addresses;

/// Delay between attempts to bind an address, up to the configured number of attempts.
const BIND_RETRY: Duration = Duration::from_secs(1);
/// Delay between attempts to bind after the configured number is exhausted.
const BIND_RETRY_LATER: Duration = Duration::from_secs(10);
/// TCP probes a connection without heartbeats after this idle time, so that no firewall forgets it.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Configuration of the election port.
#[derive(Clone, Debug)]
pub struct ElectionPortConfig {
    /// `zookeeper.cnxTimeout`: how long connecting to another server may take.
    pub connect: Duration,
    /// `quorumCnxnTimeoutMs`: how long another server may take to send the initial message (hello), which identifies it.
    pub hello: Duration,
    /// `zookeeper.electionPortBindRetry`; `None`: no limit.
    pub bind_tries: Option<u32>,
    /// The interval between heartbeats.
    pub heartbeat: Duration,
    /// TLS between servers.
    pub quorum_tls: QuorumTls,
    /// SASL between servers, after the TLS handshake.
    pub sasl: QuorumSasl,
}

/// The election port of a running server.
#[derive(Clone)]
pub struct ElectionPort {
    shared: Arc<ElectionShared>,
}

struct ElectionShared {
    config: ElectionPortConfig,
    /// Where this server listens.
    listen_addresses: watch::Sender<Vec<String>>,
    /// Those of them that this host did not have in `bind_tries` attempts.
    foreign_addresses: watch::Sender<BTreeSet<String>>,
    addresses: Arc<EnsembleAddresses>,
    inputs: Arc<dyn PeerInputSink>,
    link_tests: Arc<LinkTests>,
    runtime: Handle,
    /// The origin of the links' clock.
    opened_at: std::time::Instant,
    servers: Mutex<BTreeMap<Sid, RemoteServer>>,
}

/// The connection to another server, and its pending message.
struct RemoteServer {
    link: ElectionLink,
    connection: Option<ElectionConnection>,
    /// How many connections there have been.
    connections: u64,
    /// The addresses that the server has sent in its hello. They are used for the next connection only.
    announced: Vec<String>,
}

/// The other end of a connection.
#[derive(Clone)]
struct OtherEnd {
    ip: IpAddr,
    certificate: PeerCertificate,
}

/// A connection whose hello has been sent or read.
struct NewConnection {
    stream: Stream,
    other: OtherEnd,
    /// The first bytes that the other server has sent after its hello.
    received: Vec<u8>,
}

struct ElectionConnection {
    number: u64,
    other: OtherEnd,
    /// Tells the connection's task that there is a message to send.
    wake: Arc<Notify>,
    task: AbortHandle,
}

impl ElectionPort {
    /// Starts to listen on all election addresses of this server; returns as soon as one of them is open.
    ///
    /// # Errors
    /// When none of the addresses can be opened within `bind_tries` attempts each.
    pub async fn open(
        config: ElectionPortConfig,
        addresses: Arc<EnsembleAddresses>,
        inputs: Arc<dyn PeerInputSink>,
        link_tests: Arc<LinkTests>,
    ) -> io::Result<Self> {
        // A server that listens on all addresses would not know from which one to call.
        for own in addresses.own_election() {
            tokio::spawn(cache_addresses(HostPort::host_of(&own).to_owned()));
        }
        let listen_at = addresses.listen_elections();
        let count = listen_at.len();
        let (listen_addresses, wanted) = watch::channel(listen_at);
        let shared = Arc::new(ElectionShared {
            config,
            listen_addresses,
            foreign_addresses: watch::Sender::default(),
            addresses,
            inputs,
            link_tests,
            runtime: Handle::current(),
            opened_at: std::time::Instant::now(),
            servers: Mutex::default(),
        });
        let (report, mut results) = mpsc::unbounded_channel();
        let listener = Arc::clone(&shared);
        let serve = move |address| accept(Arc::clone(&listener), address, report.clone());
        shared.runtime.spawn(keep_listening(wanted, serve));
        let mut failure = io::Error::other("this server has no election address");
        for _ in 0..count {
            match results.recv().await {
                Some(Err(error)) => failure = error,
                Some(Ok(())) | None => return Ok(Self { shared }),
            }
        }
        Err(failure)
    }

    /// Ends when a reconfiguration has given this server's ID to another host. This one must stop then, or both would vote
    /// under that ID. A port that is merely in use says nothing of the kind.
    pub async fn until_replaced(&self) -> io::Error {
        let mut foreign = self.shared.foreign_addresses.subscribe();
        let is_replaced = |foreign: &BTreeSet<String>| {
            !foreign.is_empty() && self.shared.listen_addresses.borrow().iter().all(|own| foreign.contains(own))
        };
        let _sender_lives_in_self = foreign.wait_for(is_replaced).await.map(drop);
        let addresses = self.shared.listen_addresses.borrow().join(", ");
        let reason = format!(
            "this server's entry now has {addresses}, which is not on this host. If another host has replaced this \
             one and serves, save this host's data elsewhere, and wipe it. If this host is the replacement, run `zkd member \
             replace`, and then start it with new files. If other servers reach it at an address that it does not have, set quorumListenOnAllIPs=true"
        );
        io::Error::new(io::ErrorKind::AddrNotAvailable, reason)
    }

    /// Applies a new membership: listens on this server's new addresses, connects to new members and disconnects removed ones.
    pub fn set_members(&self, membership: Membership) {
        let shared = &self.shared;
        let MemberChanges { joined, left } = shared.addresses.set_members(membership);
        let listen_at = shared.addresses.listen_elections();
        if *shared.listen_addresses.borrow() != listen_at {
            shared.foreign_addresses.send_modify(BTreeSet::clear);
            shared.listen_addresses.send_replace(listen_at);
        }
        shared.link_tests.update_targets();
        for sid in left {
            shared.drive(sid, |server, _| server.link.disconnect());
        }
        for sid in joined {
            shared.drive(sid, |server, now| server.link.require(now));
        }
    }

    /// Sends a message to another server. It replaces an older message that has not been sent yet.
    pub fn notify(&self, sid: Sid, notification: &Notification) {
        self.shared.drive(sid, |server, now| {
            let present = self.shared.present_fit(sid, server);
            server.link.notify(now, notification, present);
        });
    }
}

/// Reports whether an address could be opened. [`ElectionPort::open`] stops listening to the reports after the first success.
type BindReport = mpsc::UnboundedSender<io::Result<()>>;

/// Listens on one address. Attempts never end: if the server runs with another of its addresses, this one may become available
/// later.
async fn bind(shared: &ElectionShared, address: &str, report: &BindReport) -> TcpListener {
    for tried in 1.. {
        let error = match listen_for_servers(address).await {
            Ok(listener) => {
                shared.foreign_addresses.send_if_modified(|foreign| foreign.remove(address));
                return listener;
            }
            Err(error) => error,
        };
        tracing::warn!(
            address,
            %error,
            tried,
            "cannot listen on the election port; trying again. Free the port, or correct the address in this server's server.N \
             entry"
        );
        if shared.config.bind_tries.is_some_and(|tries| tried >= tries.max(1)) {
            if error.kind() == io::ErrorKind::AddrNotAvailable {
                shared.foreign_addresses.send_if_modified(|foreign| foreign.insert(address.to_owned()));
            }
            let _port_is_open = report.send(Err(io::Error::new(error.kind(), format!("{address}: {error}"))));
            tokio::time::sleep(BIND_RETRY_LATER).await;
        } else {
            tokio::time::sleep(BIND_RETRY).await;
        }
    }
    std::future::pending().await
}

async fn accept(shared: Arc<ElectionShared>, address: String, report: BindReport) {
    let mut listener = bind(&shared, &address, &report).await;
    let _port_is_open = report.send(Ok(()));
    while let Ok(bound) = listener.local_addr() {
        tracing::info!(address, %bound, "listening for elections");
        warn_if_exposed(bound, &shared.config.quorum_tls, &shared.config.sasl);
        listener = tokio::select! {
            moved = listen_when_moved(&address, bound) => moved,
            () = accept_all(&shared, &address, &listener) => return,
        };
    }
    accept_all(&shared, &address, &listener).await;
}

async fn accept_all(shared: &Arc<ElectionShared>, address: &str, listener: &TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let shared = Arc::clone(shared);
                tokio::spawn(async move {
                    if let Err(error) = shared.receive(stream, from.ip()).await {
                        tracing::debug!(%from, %error, "refused a connection at the election port");
                    }
                });
            }
            Err(error) => {
                tracing::warn!(address, %error, "cannot accept a connection at the election port; trying again");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

impl ElectionShared {
    /// Handles an incoming connection.
    async fn receive(self: &Arc<Self>, socket: TcpStream, from: IpAddr) -> io::Result<()> {
        socket.set_nodelay(true)?;
        self.set_up(&socket)?;
        let (mut stream, certificate) = self.config.quorum_tls.accept(socket, self.addresses.hosts()).await?;
        let Some(hello) = timeout(self.config.hello, read_hello(&mut stream)).await?? else {
            return self.link_tests.respond(stream, &certificate).await;
        };
        let sid =
            Sid::new(hello.sid).ok_or_else(|| io::Error::other(format!("{} is not a valid server id", hello.sid)))?;
        let received = self.config.sasl.accept(&mut stream, &self.addresses, self.config.hello).await?;
        self.addresses.admit(sid)?;
        let other = OtherEnd { ip: from, certificate };
        let mut new = Some(NewConnection { stream, other: other.clone(), received });
        let called = self.drive_with(sid, &mut new, |server, now| {
            let present = self.present_fit(sid, server);
            let called = server.link.called(now, self.fit(sid, &other), present);
            match (called, &server.connection) {
                (Ok(()), _) => {
                    self.note_certificate(sid, &other);
                    server.announced = hello.addresses;
                    server.announced.retain(|address| !is_wildcard(HostPort::host_of(address)));
                }
                (Err(CallRefusal::Duplicate { needs_warning: true }), Some(present)) => {
                    warn_of_duplicate(sid, other.ip, present.other.ip);
                }
                (Err(_), _) => {}
            }
            called
        });
        called.map_err(io::Error::other)
    }

    fn present_fit(&self, sid: Sid, server: &RemoteServer) -> Option<Fit> {
        server.connection.as_ref().map(|connection| self.fit(sid, &connection.other))
    }

    fn fit(&self, sid: Sid, other: &OtherEnd) -> Fit {
        Fit {
            is_proved: self.addresses.standing(sid, &other.certificate) != Standing::OtherHost,
            is_at_configured_address: self.addresses.is_configured_at(sid, other.ip),
        }
    }

    fn note_certificate(&self, sid: Sid, other: &OtherEnd) {
        match self.addresses.standing(sid, &other.certificate) {
            Standing::Member => self.config.quorum_tls.note_member(sid, &other.certificate),
            Standing::OtherHost => self.config.quorum_tls.note_refusal(format!(
                "the vote of server {0} at {1} does not count, because its certificate is not for the host in server.{0}",
                sid.0, other.ip
            )),
            Standing::Unlisted => {}
        }
    }

    /// Reports an event to the link of a server, and carries out the resulting steps.
    fn drive<T>(self: &Arc<Self>, sid: Sid, report: impl FnOnce(&mut RemoteServer, Instant) -> T) -> T {
        self.drive_with(sid, &mut None, report)
    }

    /// Like [`Self::drive`], for an event on the connection with this number. A replaced connection's task can still run briefly.
    fn drive_connection(self: &Arc<Self>, sid: Sid, number: u64, report: impl FnOnce(&mut ElectionLink, Instant)) {
        self.drive(sid, |server, now| {
            if server.connection.as_ref().is_some_and(|connection| connection.number == number) {
                report(&mut server.link, now);
            }
        });
    }

    /// Like [`Self::drive`], and takes `new` if the link keeps it.
    fn drive_with<T>(
        self: &Arc<Self>,
        sid: Sid,
        new: &mut Option<NewConnection>,
        report: impl FnOnce(&mut RemoteServer, Instant) -> T,
    ) -> T {
        let mut servers = self.servers.lock();
        let server = servers.entry(sid).or_insert_with(|| RemoteServer {
            link: ElectionLink::new(self.addresses.me(), sid, Millis::from_duration(self.config.heartbeat)),
            connection: None,
            connections: 0,
            announced: Vec::new(),
        });
        let result = report(server, Instant::ORIGIN + Millis::from_duration(self.opened_at.elapsed()));
        while let Some(step) = server.link.poll_step() {
            match step {
                LinkStep::Dial => self.start_connecting(sid, std::mem::take(&mut server.announced)),
                LinkStep::Send => server.connection.iter().for_each(|connection| connection.wake.notify_one()),
                LinkStep::Close => server.connection.take().iter().for_each(|connection| connection.task.abort()),
                LinkStep::Keep => new.take().into_iter().for_each(|new| self.keep(sid, server, new)),
                LinkStep::Report { is_reachable } => self.inputs.send(Input::Reachable { server: sid, is_reachable }),
            }
        }
        result
    }

    /// Connects to a server in the background.
    fn start_connecting(self: &Arc<Self>, sid: Sid, announced: Vec<String>) {
        let shared = Arc::clone(self);
        self.runtime.spawn(async move {
            match shared.connect(sid, announced).await {
                Ok(new) => {
                    shared.note_certificate(sid, &new.other);
                    let mut new = Some(new);
                    shared.drive_with(sid, &mut new, |server, now| server.link.dial_succeeded(now));
                    if let Some(request) = new {
                        // The other server must still be able to read the hello.
                        request.stream.close_gracefully().await;
                    }
                }
                Err(error) => {
                    tracing::debug!(sid = sid.0, %error, "cannot connect to the election port of a server");
                    shared.drive(sid, |server, _| server.link.dial_failed());
                }
            }
        });
    }

    /// Connects at the addresses that the server has just announced, or else at those of the configuration (election.md 2.1).
    async fn connect(&self, sid: Sid, announced: Vec<String>) -> io::Result<NewConnection> {
        let configured = self.addresses.election(sid);
        let addresses = if announced.is_empty() { &configured } else { &announced };
        let socket = connect(addresses, &self.addresses.sources(), self.config.connect).await?;
        self.set_up(&socket)?;
        let ip = socket.peer_addr()?.ip();
        // The certificate has to match a configured address if there is one: an announced address proves nothing.
        let certified = if configured.is_empty() { &announced } else { &configured };
        let (mut stream, certificate) = self.config.quorum_tls.connect(socket, certified).await?;
        stream.write_all(&encode_hello(&self.addresses)).await?;
        stream.flush().await?;
        self.config.sasl.authenticate_to(&mut stream, certified, self.config.hello).await?;
        Ok(NewConnection { stream, other: OtherEnd { ip, certificate }, received: Vec::new() })
    }

    /// Sets socket options. If sent data is not acknowledged for as long as a hello may take, the connection ends. TCP alone
    /// would wait for a quarter of an hour, although the server may have moved to another address.
    fn set_up(&self, socket: &TcpStream) -> io::Result<()> {
        let socket = socket2::SockRef::from(socket);
        socket.set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(KEEP_ALIVE / 3))?;
        crate::platform::set_unacknowledged_timeout(&socket, Some(self.config.hello))
    }

    /// Makes `new` the connection to a server.
    fn keep(self: &Arc<Self>, sid: Sid, server: &mut RemoteServer, new: NewConnection) {
        let other = new.other.clone();
        if !self.fit(sid, &other).is_proved {
            warn_of_other_host(sid, other.ip);
        }
        server.announced.clear();
        server.connections += 1;
        let number = server.connections;
        let wake = Arc::new(Notify::new());
        let (shared, woken) = (Arc::clone(self), Arc::clone(&wake));
        // The server may be back with another address.
        for host in self.addresses.hosts() {
            self.runtime.spawn(cache_addresses(host));
        }
        let task = self.runtime.spawn(async move {
            let Err(error) = shared.exchange_messages(sid, number, new, &woken).await else { return };
            tracing::debug!(sid = sid.0, %error, "the election connection to a server has ended");
            shared.drive_connection(sid, number, |link, now| link.lost(now, is_network_failure(error.kind())));
        });
        server.connection = Some(ElectionConnection { number, other, wake, task: task.abort_handle() });
    }

    async fn exchange_messages(
        self: &Arc<Self>,
        sid: Sid,
        number: u64,
        connection: NewConnection,
        wake: &Notify,
    ) -> io::Result<()> {
        let NewConnection { stream, other, received } = connection;
        let (reader, mut writer) = stream.into_split();
        let mut reader = received.as_slice().chain(reader);
        let receive = async {
            let mut is_at_configured_address = false;
            let mut is_introduced = false;
            loop {
                let message = read_message(&mut reader).await?;
                match Notification::decode(&message) {
                    Ok(notification) => {
                        self.drive_connection(sid, number, |link, now| link.heard(now, Some(&notification)));
                        if !std::mem::replace(&mut is_introduced, true) {
                            self.link_tests.note_introduction(sid, &notification);
                        }
                        // The cache of names may learn the address only after the connection was made.
                        if !is_at_configured_address && self.addresses.is_configured_at(sid, other.ip) {
                            is_at_configured_address = true;
                            self.inputs.send(Input::ElectionAtConfiguredAddress(sid));
                        }
                        let proof = self.addresses.proof(&other.certificate);
                        self.inputs.send(Input::Notified(sid, notification, proof));
                    }
                    Err(_) if *message == *ELECTION_HEARTBEAT => {
                        self.drive_connection(sid, number, |link, now| link.heard(now, None));
                    }
                    Err(error) => tracing::warn!(
                        sid = sid.0,
                        %error,
                        "ignoring an election message that zkd cannot read. Check which ZooKeeper version that server runs"
                    ),
                }
            }
        };
        let send = async {
            loop {
                while let Some(message) = self.next_message(sid) {
                    writer.write_all(&message).await?;
                    writer.flush().await?;
                }
                wake.notified().await;
            }
        };
        let beat = async {
            loop {
                tokio::time::sleep(self.config.heartbeat).await;
                self.drive_connection(sid, number, ElectionLink::interval_ended);
            }
        };
        tokio::select! {
            ended = receive => ended,
            ended = send => ended,
            ended = beat => ended,
            revoked = self.config.quorum_tls.until_revoked(&other.certificate) => revoked,
        }
    }

    fn next_message(&self, sid: Sid) -> Option<Bytes> {
        self.servers.lock().get_mut(&sid).and_then(|server| server.link.take_message())
    }
}

fn warn_of_duplicate(sid: Sid, from: IpAddr, connected: IpAddr) {
    tracing::warn!(
        %from,
        %connected,
        "two servers have the myid {}: refusing an election connection, because that member is connected from its \
         configured address. Stop the other server, or give it a different myid and its own server.N entry",
        sid.0
    );
}

fn warn_of_other_host(sid: Sid, address: IpAddr) {
    tracing::warn!(
        %address,
        "a server has the myid {0}, but its certificate is not for the host in server.{0}, so it can follow but has no vote. If \
         that host was replaced, stop it and revoke its certificate. If the member has moved, correct its entry",
        sid.0
    );
}

/// Whether the network or the other host was unreachable, so that the last message may not have arrived.
const fn is_network_failure(error: io::ErrorKind) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkDown, NetworkUnreachable, TimedOut};
    matches!(error, TimedOut | HostUnreachable | NetworkUnreachable | NetworkDown)
}

#[cfg(test)]
mod tests;
