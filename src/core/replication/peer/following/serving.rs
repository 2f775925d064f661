//! Broadcast on a learner (zab.md 7, 8): it logs and acknowledges proposals, applies committed txns, and passes them on to
//! observers.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tracing::{debug, warn};

use super::digest_doubt::{DigestDoubt, digest_message};
use super::observers::{Activation, Observers};
use super::synchronisation::check_txn;
use super::{Learner, LearnerPhase};
use crate::database::pipeline::{ClientConnection, Origin, SessionRequest, SyncOutcome, WriteRequest};
use crate::database::storage::log_files::follows;
use crate::metrics::{AdvancedSummary, Counter, Metrics, SampleBatch};
use crate::replication::peer::learner_clients::Clients;
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::state::{CardSource, PeerState, Upstream, txn_age};
use crate::replication::zab::{LearnerRequest, MoveMessage, Packet, PeerFeatures};
use crate::time::{Instant, Now};
use crate::wire::ids::{Epoch, SessionId, Zxid};

/// A learner that serves clients.
#[derive(Debug)]
pub(super) struct Serving {
    pub(super) epoch: Epoch,
    /// Whether this server acknowledges proposals. Observers do not.
    acknowledges: bool,
    /// Proposals that are logged and not committed yet.
    pub(super) pending: VecDeque<Zxid>,
    /// The leader's last FLUSHED.
    leader_flushed: Zxid,
    pub(super) clients: Clients,
    /// The observers that learn from this server, if it is an observer master.
    pub(super) observers: Option<Observers>,
    /// What the leader can do. With leases, it also sends something several times in `peerTimeoutMs`.
    pub(super) leader: PeerFeatures,
    /// When the sync was sent whose response lets this server resume its held clients; `None` unless it waits for that.
    barrier_sent_at: Option<Instant>,
    /// The last txn that the leader has named in EXPIRING. Observers that learn from this server get no lease before its commit.
    last_expiry: Zxid,
    digest_doubt: DigestDoubt,
    /// When this server tells the leader next that it is there, even while its disk is behind and it reads no pings.
    heartbeat_at: Instant,
}

impl Serving {
    /// Begins to serve in `epoch`, as the last phase of `learner`.
    pub(super) fn begin(peer: &mut PeerState, now: Now, epoch: Epoch, learner: &Learner) -> Self {
        let leader = learner.features;
        let upstream = if !leader.has_leases() {
            Upstream::WithoutLeases { reached_at: now.instant }
        } else if learner.dialling.target() == learner.leader {
            Upstream::Leader
        } else {
            Upstream::ObserverMaster
        };
        // With leases, no activity is confirmed yet. Without them, none needs to be.
        peer.database.read().confirm(if leader.has_leases() { Some(Instant::ORIGIN) } else { None });
        if leader.has_leases() {
            // Even the first heartbeat may be long in returning.
            peer.database.read().pulse.lag.note(now.instant, now.instant, peer.heartbeat_interval());
        }
        peer.fit_data_limit_to_tree();
        if leader.is_zkd() {
            for packet in [peer.data_limits(), peer.known_cards()].iter().flatten() {
                peer.outbox.send_to_leader(packet);
            }
        }
        Self {
            epoch,
            acknowledges: !learner.is_observer,
            pending: VecDeque::new(),
            leader_flushed: Zxid::ZERO,
            clients: Clients::new(peer, upstream),
            observers: None,
            leader,
            barrier_sent_at: None,
            last_expiry: Zxid::ZERO,
            digest_doubt: DigestDoubt::new(peer, upstream),
            heartbeat_at: now.instant + peer.heartbeat_interval(),
        }
    }

    /// The epoch's zxid before its first txn.
    pub(super) const fn epoch_start(&self) -> Zxid {
        Zxid::new(self.epoch, 0)
    }

    /// Logs a proposal.
    pub(super) fn log(&mut self, peer: &mut PeerState, zxid: Zxid, txn: Bytes) {
        peer.append(zxid, txn, Origin::NoClientRecorded);
        self.pending.push_back(zxid);
        if self.acknowledges {
            peer.outbox.ack_when_synced(zxid);
        }
    }

    /// No COMMIT will come for what is committed already.
    pub(super) fn forget_committed(&mut self, peer: &PeerState) {
        self.pending.retain(|zxid| *zxid > peer.log.committed);
    }

    fn commit(&mut self, peer: &mut PeerState, zxid: Zxid) -> Outcome {
        match self.pending.front() {
            Some(first) if *first == zxid => {
                self.pending.pop_front();
                peer.commit(zxid);
            }
            Some(first) => {
                return Err(Leave::because(format!("the leader committed {zxid}, but the next proposal is {first}")));
            }
            None => warn!(%zxid, "the leader committed a transaction that it has not proposed"),
        }
        Ok(())
    }

    /// INFORM: an observer gets a txn together with its commit.
    fn inform(&mut self, peer: &mut PeerState, zxid: Zxid, txn: Bytes) -> Outcome {
        self.check_order(peer, zxid)?;
        check_txn(peer, &txn, zxid, self.epoch)?;
        peer.append(zxid, txn, Origin::NoClientRecorded);
        peer.commit(zxid);
        Ok(())
    }

    /// Proposals have to come in the order of their zxids, and without gaps.
    fn check_order(&self, peer: &PeerState, zxid: Zxid) -> Outcome {
        if zxid <= peer.log.last {
            return Err(Leave::because(format!("the leader proposed {zxid} after {}", peer.log.last)));
        }
        if !follows(peer.log.last.max(self.epoch_start()), zxid) {
            return Err(Leave::because(format!(
                "the leader proposed {zxid} after {}: transactions between them are missing",
                peer.log.last
            )));
        }
        Ok(())
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, peer: &mut PeerState, now: Now) {
        // A txn that the leader and this follower have flushed is committed (P1). An observer master waits for COMMIT all the same:
        // an observer that got ahead of the leader could not move to it.
        let on_both = self.leader_flushed.min(peer.log.durable.zxid());
        if on_both > peer.log.committed && self.observers.is_none() {
            peer.commit(on_both);
        }
        self.pass_on(peer, None);
        let latencies = [AdvancedSummary::propagation_latency, AdvancedSummary::commit_propagation_latency];
        let applied = peer.apply(now, peer.log.committed, &latencies);
        self.clients.ended(peer, &applied.ended);
        if let Some(observers) = &mut self.observers {
            observers.applied(peer, &applied.ended);
        }
    }

    /// Tells the observers that learn from this server what is committed, before it is applied.
    fn pass_on(&mut self, peer: &mut PeerState, activation: Option<Activation>) {
        if let Some(observers) = &mut self.observers {
            observers.pass_on(peer, activation);
        }
    }

    /// Tells the leader that this server is there, and which sessions it has heard of.
    fn send_pong(&mut self, peer: &mut PeerState, now: Now, zxid: Zxid) {
        self.heartbeat_at = now.instant + peer.heartbeat_interval();
        self.digest_doubt.tick(peer, now);
        let mut sessions = self.clients.take_active_sessions(peer, now);
        if let Some(observers) = &mut self.observers {
            sessions.extend(observers.take_active_sessions());
        }
        peer.outbox.report_sessions(zxid, sessions);
        if self.leader.has_leases() {
            peer.outbox.send_to_leader(&Packet::Heartbeat(now.instant.as_millis()));
            peer.abort_if_lease_ends(now);
        }
    }

    /// The leader has answered the heartbeat of `sent_at`, so it knows of all activity before that.
    fn heartbeat_answered(&mut self, peer: &mut PeerState, now: Now, sent_at: Instant) {
        // Sessions that the leader had expired by then must not get a new lease.
        self.apply(peer, now);
        let sent_at = sent_at.min(now.instant);
        peer.database.read().pulse.lag.note(sent_at, now.instant, peer.heartbeat_interval());
        confirm(peer, now, sent_at);
        if self.last_expiry <= peer.log.committed
            && let Some(observers) = &mut self.observers
        {
            observers.answer_heartbeats(peer, sent_at);
        }
    }

    /// CONFIRMED: like the answer to the heartbeat of `sent_at`, but txns may be missing. ENDED has made up for them (C8).
    fn confirmed(&mut self, peer: &mut PeerState, now: Now, sent_at: Instant) {
        let sent_at = sent_at.min(now.instant);
        confirm(peer, now, sent_at);
        if let Some(observers) = &mut self.observers {
            observers.confirm_heartbeats(peer, sent_at);
        }
    }

    /// Forwards writes of this server's clients.
    pub(super) fn writes(&mut self, peer: &mut PeerState, now: Now, requests: Vec<WriteRequest>) {
        peer.outbox.expect_requests(&requests);
        for request in requests {
            if peer.stopping || self.has_moved_to_observer(peer, &request) {
                peer.outbox.drop_request(&request.connection);
            } else {
                self.clients.write(peer, now, request);
            }
        }
    }

    fn has_moved_to_observer(&mut self, peer: &PeerState, request: &WriteRequest) -> bool {
        let Some(observers) = &mut self.observers else { return false };
        observers.has_moved(peer, request.session, None)
    }

    /// Sends a sync for the held clients. Its response follows every txn that their earlier requests have caused, and confirms
    /// their sessions as a heartbeat does (rule C3 of docs/internals/replication.md).
    pub(super) fn begin_resumption(&mut self, peer: &mut PeerState, now: Now) {
        self.clients.take_held(peer);
        if !peer.clients.held.is_empty() {
            let sessions = self.clients.take_active_sessions(peer, now);
            peer.outbox.report_sessions(peer.log.last, sessions);
            peer.outbox.send_to_leader(&Packet::Request(LearnerRequest::barrier()));
            self.barrier_sent_at = Some(now.instant);
        }
    }

    /// The leader has responded to the oldest SYNC.
    fn synced(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        if let Some(sent_at) = self.barrier_sent_at.take() {
            let confirmed_at = peer.database.read().confirmed_at().map(|confirmed| confirmed.max(sent_at));
            peer.database.read().confirm(confirmed_at);
            let writes = peer.resume_clients(now);
            self.writes(peer, now, writes);
            return Ok(());
        }
        let synced = peer.clients.forwarded.synced(&peer.database.read(), now, &mut peer.outbox.wake);
        match synced {
            SyncOutcome::Answered => {}
            SyncOutcome::Relayed(link) => peer.outbox.send_to_learner(link, &Packet::Sync),
            SyncOutcome::Probe(sent_at) => self.clients.probe_answered(peer, now, sent_at),
            SyncOutcome::OutOfTurn => {
                let oldest = peer.clients.forwarded.oldest();
                return Err(Leave::because(format!("the leader responded to a sync out of order: {oldest} is older")));
            }
        }
        Ok(())
    }

    /// The leader says whether a session may go on here, or at an observer that learns from this server.
    fn revalidated(&mut self, peer: &mut PeerState, now: Now, session: SessionId, valid: bool) {
        let observer = self.clients.revalidated(peer, now, session, valid);
        match (&mut self.observers, observer) {
            (Some(observers), Some(link)) => observers.revalidated(peer, link, session, valid),
            (Some(observers), None) if !valid => observers.session_is_gone(session),
            (Some(_) | None, _) => {}
        }
    }

    /// A client asks for a session.
    pub(super) fn connect(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) {
        let asks_leader = self.clients.connect(peer, now, connection, request);
        if asks_leader && let Some(observers) = &mut self.observers {
            observers.session_is_here(request.session);
        }
    }

    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) {
        self.clients.tick(peer, now);
        if let Some(observers) = &mut self.observers {
            observers.tick(peer, now);
        }
        if self.sends_heartbeats() && now.instant >= self.heartbeat_at {
            self.send_pong(peer, now, peer.log.last);
        }
    }

    /// Whether this server sends packets without being pinged.
    fn sends_heartbeats(&self) -> bool {
        self.acknowledges || self.leader.has_leases()
    }

    /// When [`Serving::tick`] is due.
    pub(super) fn next_deadline(&self, peer: &PeerState) -> Option<Instant> {
        let observers = self.observers.as_ref().and_then(Observers::next_deadline);
        let heartbeat = if self.sends_heartbeats() { Some(self.heartbeat_at) } else { None };
        [observers, self.clients.next_deadline(peer), heartbeat].into_iter().flatten().min()
    }
}

/// The leader knows of all activity before `sent_at`, unless this server has been told so already.
fn confirm(peer: &mut PeerState, now: Now, sent_at: Instant) {
    if peer.database.read().confirmed_at() < Some(sent_at) {
        peer.detector.note_round_trip(sent_at, now, &peer.pauses);
        peer.database.read().confirm(Some(sent_at));
    }
}

/// Counts the packets of one input. The metrics get the sums when this is dropped.
pub(super) struct ReceivedPackets<'a> {
    metrics: &'a Metrics,
    proposals: u64,
    commits: u64,
    ages: SampleBatch<'a>,
}

impl<'a> ReceivedPackets<'a> {
    pub(super) const fn new(metrics: &'a Metrics) -> Self {
        Self {
            metrics,
            proposals: 0,
            commits: 0,
            ages: SampleBatch::new(metrics, &[AdvancedSummary::proposal_latency]),
        }
    }
}

impl Drop for ReceivedPackets<'_> {
    fn drop(&mut self) {
        self.metrics.count(Counter::learner_proposal_received_count, self.proposals);
        self.metrics.count(Counter::learner_commit_received_count, self.commits);
    }
}

impl Learner {
    /// Handles a packet after UPTODATE.
    pub(super) fn serve_packet(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        packet: Packet,
        received: &mut ReceivedPackets<'_>,
    ) -> Outcome {
        let LearnerPhase::Serving(serving) = &mut self.phase else { return Ok(()) };
        match packet {
            Packet::Proposal { zxid, txn } => {
                received.proposals += 1;
                if let Some(age) = txn_age(now, &txn) {
                    received.ages.add(age.0);
                }
                serving.check_order(peer, zxid)?;
                check_txn(peer, &txn, zxid, serving.epoch)?;
                serving.log(peer, zxid, txn);
            }
            Packet::Flushed(zxid) => serving.leader_flushed = zxid,
            Packet::DataLimits(limits) => peer.learn_data_limits(&limits, |_| true),
            Packet::Commit(zxid) => {
                received.commits += 1;
                serving.commit(peer, zxid)?;
            }
            Packet::CommitAndActivate { zxid, designated } => {
                serving.commit(peer, zxid)?;
                serving.pass_on(peer, Some(Activation { reconfig: zxid, designated }));
                serving.apply(peer, now);
                self.stay(peer, designated)?;
            }
            Packet::Inform { zxid, txn } => {
                received.commits += 1;
                serving.inform(peer, zxid, txn)?;
            }
            Packet::InformAndActivate { zxid, designated, txn } => {
                serving.inform(peer, zxid, txn)?;
                serving.apply(peer, now);
                self.stay(peer, designated)?;
            }
            // Finding the active sessions takes time, and every batch of syncs may cause a PING.
            Packet::Ping(zxid) if serving.leader.has_leases() => peer.outbox.report_sessions(zxid, Vec::new()),
            Packet::Ping(zxid) => {
                serving.send_pong(peer, now, zxid);
                serving.clients.probe(peer, now);
            }
            Packet::Heartbeat(sent) => serving.heartbeat_answered(peer, now, Instant::from_millis(sent)),
            Packet::Confirmed(sent) => serving.confirmed(peer, now, Instant::from_millis(sent)),
            Packet::Ended(ref sessions) => {
                serving.clients.end_leases(peer, now, sessions);
                if let Some(observers) = &serving.observers {
                    observers.send_ended(peer, &packet);
                }
            }
            Packet::Expiring(zxid, session) => {
                serving.last_expiry = serving.last_expiry.max(zxid);
                serving.clients.close_old(peer, session);
            }
            Packet::Unheard(sessions) => peer.detector.note_unheard(now, &sessions),
            Packet::Sync => {
                // The client that asked has to see everything that was committed before.
                serving.apply(peer, now);
                serving.synced(peer, now)?;
            }
            Packet::Digest(message) => {
                serving.apply(peer, now);
                digest_message(peer, now, message)?;
            }
            Packet::Revalidated { session, valid } => serving.revalidated(peer, now, session, valid),
            Packet::HandOver { successor, stays: true } => {
                return Err(Leave::to(successor, None, "the leader hands over to"));
            }
            Packet::HandOver { successor, stays: false } => {
                return Err(Leave::to(successor, Some(self.leader), "the leader is shutting down and hands over to"));
            }
            Packet::Cards(ref cards) => {
                peer.learn_cards(cards, CardSource::Leader);
                if let Some(observers) = &serving.observers {
                    observers.send_cards(peer, &packet);
                }
            }
            Packet::Move(MoveMessage::Verdict(request, successor)) if request.asker == peer.me() => {
                peer.report_verdict(request, successor);
            }
            Packet::Move(MoveMessage::Verdict(request, _)) => {
                if let Some(observers) = &serving.observers {
                    observers.send_to(peer, request.asker, &packet);
                }
            }
            other => debug!(?other, "ignored"),
        }
        Ok(())
    }
}
