//! Connections for replication: the quorum port, at which a leader accepts learners; the port of an observer master; and the
//! connection of a learner to its leader or observer master.
//!
//! These modules make no protocol decisions. They turn bytes into packets for the event loop, and send its output in order.

mod learners;
mod listeners;
mod pacing;
mod queue_limit;
mod receiver;
mod sender;
mod signs_of_life;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

pub use listeners::LearnerListeners;
use parking_lot::Mutex;
pub use receiver::bytes_from_leaders;
use socket2::{SockRef, Socket};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::database::tree::TreeOptions;
use zkd_core::events::Event;
use zkd_core::metrics::{LearnerMetrics, Metrics, ObserverConnection};
use zkd_core::replication::peer::{Input, LearnerPort, SnapshotStart};
use zkd_core::replication::zab::{FromLeaderDecoder, scan_packets};
use zkd_core::time::{self};
use zkd_core::wire::ids::{LinkId, Sid};

use self::pacing::{Pacing, TransferState};
use self::queue_limit::QueueLimit;
use self::receiver::{is_unreadable, receive_from_leader};
use self::sender::{Outgoing, PacketWriter, send_all};
use self::signs_of_life::{SharedSender, SignsOfLife};
use super::PeerInputSink;
use super::ensemble_addresses::EnsembleAddresses;
use super::quorum_sasl::QuorumSasl;
use crate::disk::LoaderThreads;
use crate::security::tls::QuorumTls;
use crate::sockets::connect::connect;
use crate::sockets::listen::keep_listening;

/// If memory allows, this many bytes may be queued for a learner, or twice the size of the tree. Beyond that a snapshot costs less
/// than the queue.
const QUEUE_BYTES: usize = 128 << 20;
/// This many of the longest packets may be queued in any case, up to [`IN_FLIGHT_BYTES_MAX`]: they are the writes in flight.
const IN_FLIGHT_PACKETS: usize = 4;
const IN_FLIGHT_BYTES_MAX: usize = 512 << 20;

/// Configuration of the connections for replication.
#[derive(Clone, Debug)]
pub struct QuorumPortConfig {
    /// How long connecting to the leader may take.
    pub connect: Duration,
    /// `jute.maxbuffer` plus its extra size: the longest txn that this server makes, bytes.
    pub txn_bytes_max: usize,
    /// How many bytes may be queued for all learners together.
    pub queued_bytes_max: usize,
    /// Options for a database that the leader sends.
    pub tree: TreeOptions,
    /// `zookeeper.tcpKeepAlive`.
    pub keep_alive: bool,
    /// TLS between servers.
    pub quorum_tls: QuorumTls,
    /// SASL between servers, after the TLS handshake.
    pub sasl: QuorumSasl,
}

/// The connections between this server and its learners, or its leader.
pub struct QuorumPort {
    config: QuorumPortConfig,
    addresses: Arc<EnsembleAddresses>,
    database: SharedDatabase,
    inputs: Arc<dyn PeerInputSink>,
    runtime: Handle,
    learners: Arc<Learners>,
    listeners: Arc<LearnerListeners>,
    /// The connection to the leader or observer master.
    leader: Option<(LinkId, Link)>,
    pacing: Pacing,
    signs_of_life: SignsOfLife,
}

#[derive(Default)]
struct Learners {
    next: AtomicU64,
    links: Mutex<BTreeMap<LinkId, Link>>,
}

/// The sending side of one connection. Dropping it closes the connection.
struct Link {
    /// The socket of a learner, kept to reset the connection.
    socket: Option<Arc<Socket>>,
    queue: mpsc::UnboundedSender<Outgoing>,
    /// Bytes in the queue.
    unsent: Arc<AtomicUsize>,
    /// The address of a learner; `None` if this is the connection to the leader.
    learner: Option<SocketAddr>,
    /// Set once a learner has introduced itself.
    known: Arc<OnceLock<KnownLearner>>,
    /// The part of `task` that sends.
    sender: Arc<SharedSender>,
    task: AbortHandle,
}

/// Where the traffic with a learner is counted.
struct KnownLearner {
    metrics: Arc<LearnerMetrics>,
    /// Only the packets of observers are counted, for the command `observers`.
    observer: Option<Arc<ObserverConnection>>,
    /// How much of a snapshot it was sent, percent.
    snapshot_sent: AtomicU64,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl QuorumPort {
    /// Opens no port and no connection yet.
    #[must_use]
    pub fn new(
        config: QuorumPortConfig,
        addresses: Arc<EnsembleAddresses>,
        database: SharedDatabase,
        inputs: Arc<dyn PeerInputSink>,
        metrics: Arc<Metrics>,
        runtime: Handle,
    ) -> Self {
        let listeners = Arc::new(LearnerListeners::new(Arc::clone(&addresses)));
        let learners: Arc<Learners> = Arc::default();
        let acceptor = learners::LearnerAcceptor {
            config: config.clone(),
            addresses: Arc::clone(&addresses),
            database: Arc::clone(&database),
            inputs: Arc::clone(&inputs),
            learners: Arc::clone(&learners),
            listeners: Arc::clone(&listeners),
            metrics,
        };
        let acceptor = Arc::new(acceptor);
        for port in [LearnerPort::Quorum, LearnerPort::ObserverMaster] {
            let acceptor = Arc::clone(&acceptor);
            runtime.spawn(keep_listening(listeners.wanted(port), move |address| {
                Arc::clone(&acceptor).serve(port, address)
            }));
        }
        Self {
            config,
            addresses,
            database,
            inputs,
            runtime,
            learners,
            listeners,
            leader: None,
            pacing: Pacing::default(),
            signs_of_life: SignsOfLife::default(),
        }
    }

    /// The handle with which a test opens the quorum port.
    #[must_use]
    pub fn listeners(&self) -> Arc<LearnerListeners> {
        Arc::clone(&self.listeners)
    }

    /// Opens this port for learners and closes any other; closes the connections of all learners.
    ///
    /// The connections are reset, not closed gracefully. If the network is broken in one direction, a graceful close would wait
    /// for the acknowledgement of earlier data, and the learners would keep following for `syncLimit`.
    pub fn listen(&mut self, port: Option<LearnerPort>) {
        let links = std::mem::take(&mut *self.learners.links.lock());
        for socket in links.values().filter_map(|link| link.socket.as_ref()) {
            let _orderly_end_instead = socket.set_linger(Some(Duration::ZERO));
        }
        drop(links);
        self.listeners.set_role(port);
    }

    /// Listens on this server's current addresses after the members have changed. Connected learners stay connected.
    pub fn update_listen_addresses(&self) {
        self.listeners.update();
    }

    /// Sends bytes to a learner. Closes the connection instead if its queue is already too long.
    pub fn send_to_learner(&mut self, link: LinkId, bytes: Vec<u8>) {
        let mut links = self.learners.links.lock();
        let Some(learner) = links.get(&link) else { return };
        let unsent_bytes = learner.unsent.load(Relaxed);
        if !self.is_too_long(unsent_bytes, &links) {
            return learner.send(bytes);
        }
        tracing::warn!(
            learner = learner.learner.map(tracing::field::display),
            unsent_bytes,
            "closing a learner's connection: it is reading too slowly. It will reconnect. Check the network between the \
             two servers, and the learner's disk latency"
        );
        if learner.is_follower() {
            self.pacing.note_overflow();
        }
        links.remove(&link);
        self.inputs.send(Input::LearnerGone(link));
    }

    /// Sends bytes to a learner, ahead of those in its queue.
    pub fn send_urgently(&self, link: LinkId, bytes: Vec<u8>) {
        if let Some(learner) = self.learners.links.lock().get(&link) {
            learner.count(&bytes);
            let _closed = learner.queue.send(Outgoing::Urgent(bytes));
        }
    }

    /// Whether a learner with this many queued bytes is given up. If memory is short, that is the one with the most.
    fn is_too_long(&self, unsent: usize, links: &BTreeMap<LinkId, Link>) -> bool {
        if unsent <= self.config.txn_bytes_max.saturating_mul(IN_FLIGHT_PACKETS).min(IN_FLIGHT_BYTES_MAX) {
            return false;
        }
        let queues = || links.values().map(|link| link.unsent.load(Relaxed));
        queues().sum::<usize>() > self.config.queued_bytes_max && queues().all(|other| other <= unsent)
            || unsent > QUEUE_BYTES && unsent as u64 / 2 > self.database.read().tree().memory_bytes()
    }

    /// Sends the whole database to a learner.
    pub fn send_snapshot_to_learner(&mut self, link: LinkId, start: SnapshotStart) {
        let snapshot = start.snapshot;
        let is_queued = match self.learners.links.lock().get(&link) {
            Some(learner) => {
                let paces_writes = learner.is_follower() && self.pacing.begin(link);
                Event::SendsSnapshot { learner: learner.learner, zxid: start.zxid, paces_writes }.report();
                learner.queue.send(Outgoing::Snapshot(start)).is_ok()
            }
            None => false,
        };
        if !is_queued {
            self.inputs.send(Input::SnapshotSent { snapshot, is_complete: false });
        }
    }

    /// Delays the ACKs in `inputs` if writes are too fast for a follower to join, or adds those that were delayed.
    pub fn pace(&mut self, now: time::Instant, inputs: &mut Vec<Input>) {
        self.pacing.apply(now, inputs, |link| {
            let worthwhile = (2 * self.database.read().tree().memory_bytes()).max(QUEUE_BYTES as u64);
            let bytes_max = worthwhile.min(self.config.queued_bytes_max as u64).max(1);
            let links = self.learners.links.lock();
            let learner = links.get(&link)?;
            let queued = learner.unsent.load(Relaxed) as u64 * 100 / bytes_max;
            Some(TransferState { sent: learner.known.get()?.snapshot_sent.load(Relaxed), queued })
        });
    }

    /// Whether [`QuorumPort::pace`] must be called again soon.
    #[must_use]
    pub fn delays_acks(&self) -> bool {
        self.pacing.is_delaying()
    }

    /// Logs that two learners have the same myid: `serves` is following, and `waits` is refused.
    pub fn warn_of_duplicate_myid(&self, sid: Sid, serves: LinkId, waits: LinkId) {
        let links = self.learners.links.lock();
        let address = |link| links.get(&link).and_then(|link| link.learner);
        if let (Some(serves), Some(waits)) = (address(serves), address(waits)) {
            tracing::warn!(
                "two servers have the myid {}: the one at {serves} follows, and the one at {waits} is refused until the first one \
                 disconnects. Give one of them a different myid and its own server.N entry",
                sid.0
            );
        }
    }

    /// Closes a learner's connection.
    pub fn close_learner(&self, link: LinkId) {
        self.learners.links.lock().remove(&link);
    }

    /// Sends the queued bytes to all learners, for at most `time_limit`, and closes all connections and the port.
    pub async fn flush_and_close(&mut self, time_limit: Duration) {
        self.listeners.set_role(None);
        self.leader = None;
        let links = std::mem::take(&mut *self.learners.links.lock());
        let all_sent = async {
            for link in links.values() {
                let _closed = link.queue.send(Outgoing::End);
                link.queue.closed().await;
            }
        };
        let _timed_out = timeout(time_limit, all_sent).await;
    }

    /// Connects to a leader or observer master. Closes the previous connection.
    pub fn connect(&mut self, link: LinkId, sid: Sid, port: LearnerPort, time_limit: Duration) {
        self.leader = None;
        let (queue, outgoing) = mpsc::unbounded_channel();
        let unsent = Arc::new(AtomicUsize::new(0));
        let (addresses, config, inputs) =
            (self.addresses.quorum(sid, port), self.config.clone(), Arc::clone(&self.inputs));
        let (database, counted) = (Arc::clone(&self.database), Arc::clone(&unsent));
        let sender = Arc::<SharedSender>::default();
        let task_sender = Arc::clone(&sender);
        let sources = self.addresses.sources();
        let task = self.runtime.spawn(async move {
            let ended = async {
                let socket = connect(&addresses, &sources, time_limit).await?;
                SockRef::from(&socket).set_keepalive(config.keep_alive)?;
                crate::platform::resume_soon_after_outage(&SockRef::from(&socket));
                let (mut stream, certificate) = config.quorum_tls.connect(socket, &addresses).await?;
                config.sasl.authenticate_to(&mut stream, &addresses, config.connect).await?;
                inputs.send(Input::LeaderConnected(link));
                let (reader, writer) = stream.into_split();
                let decoder = FromLeaderDecoder::new(config.tree).loading_with(LoaderThreads::boxed);
                let writer = PacketWriter { stream: writer, limit: QueueLimit::new(None) };
                let sending = send_all(writer, link, outgoing, counted, database, Arc::clone(&inputs), Arc::default());
                tokio::select! {
                    ended = receive_from_leader(reader, decoder, link, &inputs) => ended,
                    ended = task_sender.run(sending) => ended,
                    revoked = config.quorum_tls.until_revoked(&certificate) => revoked,
                }
            };
            match ended.await {
                Err(error) if is_unreadable(&error) => {
                    return inputs.send(Input::LeaderUnreadable(link, error.to_string()));
                }
                Err(error) => {
                    tracing::debug!(sid = sid.0, ?addresses, %error, "the connection to the leader has failed")
                }
                Ok(()) => {}
            }
            inputs.send(Input::LeaderGone(link));
        });
        self.leader = Some((
            link,
            Link {
                queue,
                unsent,
                learner: None,
                known: Arc::default(),
                socket: None,
                sender,
                task: task.abort_handle(),
            },
        ));
    }

    /// Sends bytes to the leader.
    pub fn send_to_leader(&self, link: LinkId, bytes: Vec<u8>) {
        if let Some((_, leader)) = self.leader.as_ref().filter(|(of, _)| *of == link) {
            leader.send(bytes);
        }
    }

    /// Sets what [`SignsOfLife`] sends to this learner.
    pub fn set_sign_of_life_for_learner(&self, link: LinkId, bytes: Vec<u8>) {
        if let Some(learner) = self.learners.links.lock().get(&link) {
            self.signs_of_life.add(learner, bytes);
        }
    }

    /// Sets what [`SignsOfLife`] sends to the leader.
    pub fn set_sign_of_life_for_leader(&self, link: LinkId, bytes: Vec<u8>) {
        if let Some((_, leader)) = self.leader.as_ref().filter(|(of, _)| *of == link) {
            self.signs_of_life.add(leader, bytes);
        }
    }

    /// The handle with which another thread speaks for the event loop.
    #[must_use]
    pub fn signs_of_life(&self) -> SignsOfLife {
        self.signs_of_life.clone()
    }

    /// Closes the connection to the leader.
    pub fn close_leader(&mut self, link: LinkId) {
        self.leader.take_if(|(of, _)| *of == link);
    }
}

impl Link {
    fn is_follower(&self) -> bool {
        self.known.get().is_some_and(|known| known.observer.is_none())
    }

    fn send(&self, bytes: Vec<u8>) {
        self.count(&bytes);
        let _closed = self.queue.send(Outgoing::Bytes(bytes, Instant::now()));
    }

    fn count(&self, bytes: &[u8]) {
        self.unsent.fetch_add(bytes.len(), Relaxed);
        if let Some(KnownLearner { observer: Some(observer), .. }) = self.known.get() {
            observer.packets_queued.fetch_add(scan_packets(bytes).0, Relaxed);
        }
    }
}
