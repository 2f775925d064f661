//! Accepts learners at the quorum port or the observer master port, and serves their connections.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use socket2::SockRef;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::metrics::{BasicSummary, LearnerMetrics, ListedLearner, Metrics, ObserverConnection};
use zkd_core::replication::peer::{Input, LearnerPort};
use zkd_core::replication::zab::{FromLearnerDecoder, LearnerInfo, Packet, Proof, Standing};
use zkd_core::wire::ids::{LinkId, Sid};

use super::listeners::WantedAddress;
use super::queue_limit::QueueLimit;
use super::receiver::{is_unreadable, receive_from_learner};
use super::sender::{PacketWriter, send_all};
use super::signs_of_life::SharedSender;
use super::{KnownLearner, LearnerListeners, Learners, Link, QuorumPortConfig};
use crate::net::PeerInputSink;
use crate::net::ensemble_addresses::EnsembleAddresses;
use crate::net::link_tests::{TEST_MARK, TestResponse, read_request, write_response};
use crate::security::tls::{PeerCertificate, Stream};
use crate::security::wall_clock;
use crate::sockets::listen::listen_for_servers;

/// How long to wait after `accept` has failed, and after the first failed attempt to listen. Later attempts wait longer.
const RETRY: Duration = Duration::from_millis(50);
/// After n failed attempts to listen, zkd waits n times [`RETRY`], but never more than this many times.
const BIND_SLOWDOWN_MAX: u32 = 20;

/// How often it is checked what a learner's certificate proves. A reconfiguration may be waiting for one that is not a member yet.
const PROOF_INTERVAL: Duration = Duration::from_millis(100);
const MEMBERS_PROOF_INTERVAL: Duration = Duration::from_secs(1);

/// What the connections of all learners share.
pub(super) struct LearnerAcceptor {
    pub(super) config: QuorumPortConfig,
    pub(super) addresses: Arc<EnsembleAddresses>,
    pub(super) database: SharedDatabase,
    pub(super) inputs: Arc<dyn PeerInputSink>,
    pub(super) learners: Arc<Learners>,
    pub(super) listeners: Arc<LearnerListeners>,
    pub(super) metrics: Arc<Metrics>,
}

impl LearnerAcceptor {
    /// Accepts learners at this address until the task is stopped.
    pub(super) async fn serve(self: Arc<Self>, port: LearnerPort, wanted: WantedAddress) {
        let address = wanted.address.as_str();
        let listener = listen(address).await;
        self.listeners.note_open(port, &wanted);
        if self.listeners.admits_at(port) {
            tracing::info!(address, "listening for learners");
        }
        loop {
            let accepted = listener.accept().await.and_then(|(stream, from)| {
                stream.set_nodelay(true)?;
                SockRef::from(&stream).set_keepalive(self.config.keep_alive)?;
                crate::platform::resume_soon_after_outage(&SockRef::from(&stream));
                Ok((stream, from))
            });
            match accepted {
                Ok((stream, from)) => {
                    tracing::debug!(%from, "a learner connects");
                    self.admit(port, stream, from);
                }
                Err(error) => {
                    tracing::warn!(address, %error, "cannot accept a learner's connection; trying again");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    /// Serves a new connection in a task of its own.
    fn admit(self: &Arc<Self>, port: LearnerPort, socket: TcpStream, from: SocketAddr) {
        let link = LinkId(self.learners.next.fetch_add(1, Relaxed));
        let (queue, outgoing) = mpsc::unbounded_channel();
        let unsent = Arc::new(AtomicUsize::new(0));
        let (acceptor, counted) = (Arc::clone(self), Arc::clone(&unsent));
        let known_by_link = Arc::<OnceLock<KnownLearner>>::default();
        let known = Arc::clone(&known_by_link);
        let to_reset = SockRef::from(&socket).try_clone().ok().map(Arc::new);
        let limit = QueueLimit::new(to_reset.clone());
        let sender = Arc::<SharedSender>::default();
        let task_sender = Arc::clone(&sender);
        let mut links = self.learners.links.lock();
        let task = tokio::spawn(async move {
            let Self { config, addresses, database, inputs, learners, listeners, metrics } = &*acceptor;
            // `authenticate` has logged the reason.
            let Ok(Some(Authenticated { stream, certificate, received })) = acceptor.authenticate(socket).await else {
                learners.links.lock().remove(&link);
                return;
            };
            let proof = addresses.proof(&certificate);
            {
                // `QuorumPort::listen` closes all connections under this lock. So either it has removed this one before, or it
                // will close it after the event loop knows it.
                let mut links = learners.links.lock();
                if !listeners.admits_at(port) {
                    // The port is open only for a test.
                    links.remove(&link);
                }
                if !links.contains_key(&link) {
                    return;
                }
                inputs.send(Input::LearnerConnected(link, proof.clone()));
            }
            let certified_hosts = stream.certified_hosts();
            // `zkd status` shows the learner for as long as this task holds its entry.
            let listed = OnceLock::new();
            let (reader, writer) = stream.into_split();
            let on_packet = |packet: &Packet| {
                if let Packet::LearnerInfo(info) = packet {
                    warn_if_unknown(info, from, certified_hosts.as_deref(), addresses);
                    let sid = info.sid.and_then(Sid::new);
                    sid.map(|sid| addresses.admit(sid)).transpose()?;
                    listed.get_or_init(|| metrics.connected_learners.add(sid, from.ip().to_canonical()));
                    if sid.is_some_and(|sid| addresses.is_configured_at(sid, from.ip())) {
                        inputs.send(Input::LearnerAtConfiguredAddress(link));
                    }
                    let learner =
                        sid.map(|sid| register_traffic(metrics.learners.of(sid), info.observer, from, &counted));
                    learner.into_iter().for_each(|learner| drop(known.set(learner)));
                }
                if let Some(KnownLearner { observer: Some(observer), .. }) = known.get() {
                    observer.packets_received.fetch_add(1, Relaxed);
                    observer.requests.fetch_add(u64::from(matches!(packet, Packet::Request(_))), Relaxed);
                }
                Ok(())
            };
            let decoder = FromLearnerDecoder::default();
            let sending = send_all(
                PacketWriter { stream: writer, limit },
                link,
                outgoing,
                Arc::clone(&counted),
                Arc::clone(database),
                Arc::clone(inputs),
                Arc::clone(&known),
            );
            let ended = tokio::select! {
                ended = receive_from_learner(reader, &received, decoder, on_packet, link, inputs) => ended,
                ended = task_sender.run(sending) => ended,
                revoked = config.quorum_tls.until_revoked(&certificate) => revoked,
                never = acceptor.watch_proof(link, &certificate, proof, &listed) => never,
            };
            match ended {
                Err(error) if known.get().is_some() && is_unreadable(&error) => {
                    tracing::warn!(%from, %error, "closed a learner's connection, because its packets cannot be read");
                }
                Err(error) => tracing::debug!(%from, %error, "a learner's connection has ended"),
                Ok(()) => {}
            }
            let (closed, began) = (learners.links.lock().remove(&link), Instant::now());
            drop(closed);
            metrics.sample(BasicSummary::socket_closing_time, began.elapsed().as_millis() as u64);
            inputs.send(Input::LearnerGone(link));
        });
        let (learner, known, task) = (Some(from), known_by_link, task.abort_handle());
        links.insert(link, Link { queue, unsent, learner, known, socket: to_reset, sender, task });
    }

    /// Performs the TLS handshake and SASL authentication, as configured. `None`: the caller has only tested the port.
    async fn authenticate(&self, socket: TcpStream) -> io::Result<Option<Authenticated>> {
        let (mut stream, certificate) = self.config.quorum_tls.accept(socket, self.addresses.hosts()).await?;
        let mut received = self.config.sasl.accept(&mut stream, &self.addresses, self.config.connect).await?;
        if received.is_empty() {
            received.resize(TEST_MARK.len(), 0);
            timeout(self.config.connect, stream.read_exact(&mut received)).await??;
        }
        if received == TEST_MARK {
            timeout(self.config.connect, read_request(&mut stream, &received)).await??;
            write_response(&mut stream, self.addresses.me(), TestResponse::Accepted).await?;
            stream.close_gracefully().await;
            return Ok(None);
        }
        Ok(Some(Authenticated { stream, certificate, received }))
    }

    /// Tells the event loop and `zkd status` when a learner's certificate proves other hosts. That depends on the names in the
    /// entries, and on their addresses.
    async fn watch_proof(
        &self,
        link: LinkId,
        certificate: &PeerCertificate,
        mut told: Proof,
        listed: &OnceLock<Arc<ListedLearner>>,
    ) -> io::Result<()> {
        if told == Proof::Unchecked {
            return std::future::pending().await;
        }
        let mut interval = PROOF_INTERVAL;
        loop {
            tokio::time::sleep(interval).await;
            let proof = self.addresses.proof(certificate);
            if proof != told {
                self.inputs.send(Input::LearnerProved(link, proof.clone()));
                told = proof;
            }
            let Some(listed) = listed.get() else { continue };
            let standing = listed.sid().map(|sid| self.addresses.standing(sid, certificate));
            listed.set_other_host(standing == Some(Standing::OtherHost));
            interval = if standing == Some(Standing::Member) { MEMBERS_PROOF_INTERVAL } else { PROOF_INTERVAL };
        }
    }
}

/// A learner's connection after the handshakes.
struct Authenticated {
    stream: Stream,
    certificate: PeerCertificate,
    /// The first bytes of its first packet.
    received: Vec<u8>,
}

/// Listens on `address`, and retries until that succeeds.
async fn listen(address: &str) -> TcpListener {
    let mut tried = 0;
    loop {
        match listen_for_servers(address).await {
            Ok(listener) => return listener,
            Err(error) => {
                if tried % BIND_SLOWDOWN_MAX == 0 {
                    tracing::warn!(
                        address,
                        %error,
                        "cannot listen for learners; trying again. Until then no server can follow this one at that address. \
                         Free the port, or correct the address in this server's server.N entry"
                    );
                }
                tried += 1;
                tokio::time::sleep(RETRY * tried.min(BIND_SLOWDOWN_MAX)).await;
            }
        }
    }
}

/// Starts the traffic statistics for a learner. `unsent` counts the bytes in its send queue.
fn register_traffic(
    metrics: Arc<LearnerMetrics>,
    is_observer: bool,
    from: SocketAddr,
    unsent: &Arc<AtomicUsize>,
) -> KnownLearner {
    let established_at = wall_clock();
    let observer = is_observer.then(|| Arc::new(ObserverConnection::new(from, established_at, Arc::clone(unsent))));
    metrics.observer.lock().clone_from(&observer);
    KnownLearner { metrics, observer, snapshot_sent: 0.into() }
}

/// Warns if a learner identifies itself with an id that has no `server.N` entry.
fn warn_if_unknown(info: &LearnerInfo, from: SocketAddr, certificate_for: Option<&str>, addresses: &EnsembleAddresses) {
    let is_known = |sid: i64| Sid::new(sid).is_some_and(|sid| addresses.knows(sid));
    if !info.sid.is_some_and(is_known) {
        tracing::warn!(
            sid = info.sid,
            %from,
            certificate_for,
            "a connecting learner is not in this server's configuration; it may receive the whole database. If you \
             do not recognize it, use a firewall to restrict the port to the ensemble's servers, or require a \
             certificate (sslQuorum, with a CA only for members) or SASL authentication \
             (quorum.auth.serverRequireSasl)"
        );
    }
}
