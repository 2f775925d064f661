//! Broadcast on a learner (zab.md 7, 8): it logs and acknowledges proposals, applies committed txns, and passes them on to
//! observers.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::digest_doubt::{DigestDoubt, digest_message};
use super::observers::{Activation, Observers};
use super::synchronisation::check_txn;
use super::{Learner, LearnerPhase};
use crate::database::pipeline::{ClientConnection, Origin, SessionRequest, SyncOutcome, WriteRequest};
use crate::database::storage::log_files::follows;
use crate::metrics::{AdvancedSummary, Counter, Metrics, SampleBatch};
use crate::replication::peer::clients::Clients;
use crate::replication::peer::core::{CardSource, Core, Upstream, txn_age};
use crate::replication::peer::leave::{Leave, Outcome};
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
    pub(super) fn begin(core: &mut Core, now: Now, epoch: Epoch, learner: &Learner) -> Self {
        let leader = learner.features;
        let upstream = if !leader.has_leases() {
            Upstream::WithoutLeases { reached_at: now.instant }
        } else if learner.dialling.target() == learner.leader {
            Upstream::Leader
        } else {
            Upstream::ObserverMaster
        };
        // With leases, no activity is confirmed yet. Without them, none needs to be.
        core.database.read().confirm(if leader.has_leases() { Some(Instant::ORIGIN) } else { None });
        core.fit_data_limit_to_tree();
        if leader.has_cards() {
            for packet in [core.data_limits(), core.known_cards()].iter().flatten() {
                core.outbox.send_to_leader(packet);
            }
        }
        Self {
            epoch,
            acknowledges: !learner.is_observer,
            pending: VecDeque::new(),
            leader_flushed: Zxid::ZERO,
            clients: Clients::new(core, upstream),
            observers: None,
            leader,
            barrier_sent_at: None,
            last_expiry: Zxid::ZERO,
            digest_doubt: DigestDoubt::new(core, upstream),
            heartbeat_at: now.instant + core.heartbeat_interval(),
        }
    }

    /// The epoch's zxid before its first txn.
    pub(super) const fn epoch_start(&self) -> Zxid {
        Zxid::new(self.epoch, 0)
    }

    /// Logs a proposal.
    pub(super) fn log(&mut self, core: &mut Core, zxid: Zxid, txn: Bytes) {
        core.append(zxid, txn, Origin::NoClientRecorded);
        self.pending.push_back(zxid);
        if self.acknowledges {
            core.outbox.ack_when_synced(zxid);
        }
    }

    /// No COMMIT will come for what is committed already.
    pub(super) fn forget_committed(&mut self, core: &Core) {
        self.pending.retain(|zxid| *zxid > core.log.committed);
    }

    fn commit(&mut self, core: &mut Core, zxid: Zxid) -> Outcome {
        match self.pending.front() {
            Some(first) if *first == zxid => {
                self.pending.pop_front();
                core.commit(zxid);
            }
            Some(first) => {
                return Err(Leave::because(format!("the leader committed {zxid}, but the next proposal is {first}")));
            }
            None => warn!(%zxid, "the leader committed a transaction that it has not proposed"),
        }
        Ok(())
    }

    /// INFORM: an observer gets a txn together with its commit.
    fn inform(&mut self, core: &mut Core, zxid: Zxid, txn: Bytes) -> Outcome {
        self.check_order(core, zxid)?;
        check_txn(core, &txn, zxid)?;
        core.append(zxid, txn, Origin::NoClientRecorded);
        core.commit(zxid);
        Ok(())
    }

    /// Proposals have to come in the order of their zxids, and without gaps.
    fn check_order(&self, core: &Core, zxid: Zxid) -> Outcome {
        if zxid <= core.log.last {
            return Err(Leave::because(format!("the leader proposed {zxid} after {}", core.log.last)));
        }
        if !follows(core.log.last.max(self.epoch_start()), zxid) {
            return Err(Leave::because(format!(
                "the leader proposed {zxid} after {}: transactions between them are missing",
                core.log.last
            )));
        }
        Ok(())
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, core: &mut Core, now: Now) {
        // A txn that the leader and this follower have flushed is committed (P1). An observer master waits for COMMIT all the same:
        // an observer that got ahead of the leader could not move to it.
        let on_both = self.leader_flushed.min(core.log.durable.zxid());
        if on_both > core.log.committed && self.observers.is_none() {
            core.commit(on_both);
        }
        self.pass_on(core, None);
        let latencies = [AdvancedSummary::propagation_latency, AdvancedSummary::commit_propagation_latency];
        let applied = core.apply(now, core.log.committed, &latencies);
        self.clients.ended(core, &applied.ended);
        if let Some(observers) = &mut self.observers {
            observers.applied(core, &applied.ended);
        }
    }

    /// Tells the observers that learn from this server what is committed, before it is applied.
    fn pass_on(&mut self, core: &mut Core, activation: Option<Activation>) {
        if let Some(observers) = &mut self.observers {
            observers.pass_on(core, activation);
        }
    }

    /// Tells the leader that this server is there, and which sessions it has heard of.
    fn send_pong(&mut self, core: &mut Core, now: Now, zxid: Zxid) {
        self.heartbeat_at = now.instant + core.heartbeat_interval();
        self.digest_doubt.tick(core, now);
        let mut sessions = self.clients.take_active_sessions(core, now);
        if let Some(observers) = &mut self.observers {
            sessions.extend(observers.take_active_sessions());
        }
        core.outbox.report_sessions(zxid, sessions);
        if self.leader.has_leases() {
            core.outbox.send_to_leader(&Packet::Heartbeat(now.instant.as_millis()));
            core.abort_if_lease_ends(now);
        }
    }

    /// The leader has answered the heartbeat of `sent_at`, so it knows of all activity before that.
    fn heartbeat_answered(&mut self, core: &mut Core, now: Now, sent_at: Instant) {
        // Sessions that the leader had expired by then must not get a new lease.
        self.apply(core, now);
        let sent_at = sent_at.min(now.instant);
        core.detector.note_round_trip(sent_at, now, &core.pauses);
        core.database.read().confirm(Some(sent_at));
        if self.last_expiry <= core.log.committed
            && let Some(observers) = &mut self.observers
        {
            observers.answer_heartbeats(core, sent_at);
        }
    }

    /// Forwards writes of this server's clients.
    pub(super) fn writes(&mut self, core: &mut Core, now: Now, requests: Vec<WriteRequest>) {
        core.outbox.expect_requests(&requests);
        for request in requests {
            if core.stopping || self.has_moved_to_observer(core, &request) {
                core.outbox.drop_request(&request.connection);
            } else {
                self.clients.write(core, now, request);
            }
        }
    }

    fn has_moved_to_observer(&mut self, core: &Core, request: &WriteRequest) -> bool {
        let Some(observers) = &mut self.observers else { return false };
        observers.has_moved(core, request.session, None)
    }

    /// Sends a sync for the held clients. Its response follows every txn that their earlier requests have caused, and confirms
    /// their sessions as a heartbeat does (rule C3 of docs/replication.md).
    pub(super) fn begin_resumption(&mut self, core: &mut Core, now: Now) {
        self.clients.take_held(core);
        if !core.clients.held.is_empty() {
            let sessions = self.clients.take_active_sessions(core, now);
            core.outbox.report_sessions(core.log.last, sessions);
            core.outbox.send_to_leader(&Packet::Request(LearnerRequest::barrier()));
            self.barrier_sent_at = Some(now.instant);
        }
    }

    /// The leader has responded to the oldest SYNC.
    fn synced(&mut self, core: &mut Core, now: Now) -> Outcome {
        if let Some(sent_at) = self.barrier_sent_at.take() {
            let confirmed_at = core.database.read().confirmed_at().map(|confirmed| confirmed.max(sent_at));
            core.database.read().confirm(confirmed_at);
            let writes = core.resume_clients(now);
            self.writes(core, now, writes);
            return Ok(());
        }
        let synced = core.clients.forwarded.synced(&core.database.read(), now, &mut core.outbox.wake);
        match synced {
            SyncOutcome::Answered => {}
            SyncOutcome::Relayed(link) => core.outbox.send_to_learner(link, &Packet::Sync),
            SyncOutcome::Probe(sent_at) => self.clients.probe_answered(core, now, sent_at),
            SyncOutcome::OutOfTurn => {
                let oldest = core.clients.forwarded.oldest();
                return Err(Leave::because(format!("the leader responded to a sync out of order: {oldest} is older")));
            }
        }
        Ok(())
    }

    /// The leader says whether a session may go on here, or at an observer that learns from this server.
    fn revalidated(&mut self, core: &mut Core, now: Now, session: SessionId, valid: bool) {
        let observer = self.clients.revalidated(core, now, session, valid);
        match (&mut self.observers, observer) {
            (Some(observers), Some(link)) => observers.revalidated(core, link, session, valid),
            (Some(observers), None) if !valid => observers.session_is_gone(session),
            (Some(_) | None, _) => {}
        }
    }

    /// A client asks for a session.
    pub(super) fn connect(
        &mut self,
        core: &mut Core,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) {
        let asks_leader = self.clients.connect(core, now, connection, request);
        if asks_leader && let Some(observers) = &mut self.observers {
            observers.session_is_here(request.session);
        }
    }

    pub(super) fn tick(&mut self, core: &mut Core, now: Now) {
        self.clients.tick(core, now);
        if let Some(observers) = &mut self.observers {
            observers.tick(core, now);
        }
        if self.sends_heartbeats() && now.instant >= self.heartbeat_at {
            self.send_pong(core, now, core.log.last);
        }
    }

    /// Whether this server sends packets without being pinged.
    fn sends_heartbeats(&self) -> bool {
        self.acknowledges || self.leader.has_leases()
    }

    /// When [`Serving::tick`] is due.
    pub(super) fn next_deadline(&self, core: &Core) -> Option<Instant> {
        let observers = self.observers.as_ref().and_then(Observers::next_deadline);
        let heartbeat = if self.sends_heartbeats() { Some(self.heartbeat_at) } else { None };
        [observers, self.clients.next_deadline(core), heartbeat].into_iter().flatten().min()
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
        core: &mut Core,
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
                serving.check_order(core, zxid)?;
                check_txn(core, &txn, zxid)?;
                serving.log(core, zxid, txn);
            }
            Packet::Flushed(zxid) => serving.leader_flushed = zxid,
            Packet::DataLimits(limits) => core.learn_data_limits(&limits, |_| true),
            Packet::Commit(zxid) => {
                received.commits += 1;
                serving.commit(core, zxid)?;
            }
            Packet::CommitAndActivate { zxid, designated } => {
                serving.commit(core, zxid)?;
                serving.pass_on(core, Some(Activation { reconfig: zxid, designated }));
                serving.apply(core, now);
                self.stay(core, designated)?;
            }
            Packet::Inform { zxid, txn } => {
                received.commits += 1;
                serving.inform(core, zxid, txn)?;
            }
            Packet::InformAndActivate { zxid, designated, txn } => {
                serving.inform(core, zxid, txn)?;
                serving.apply(core, now);
                self.stay(core, designated)?;
            }
            // Finding the active sessions takes time, and every batch of syncs may cause a PING.
            Packet::Ping(zxid) if serving.leader.has_leases() => core.outbox.report_sessions(zxid, Vec::new()),
            Packet::Ping(zxid) => {
                serving.send_pong(core, now, zxid);
                serving.clients.probe(core, now);
            }
            Packet::Heartbeat(sent) => serving.heartbeat_answered(core, now, Instant::from_millis(sent)),
            Packet::Expiring(zxid, session) => {
                serving.last_expiry = serving.last_expiry.max(zxid);
                serving.clients.close_old(core, session);
            }
            Packet::Unheard(sessions) => core.detector.note_unheard(now, &sessions),
            Packet::Sync => {
                // The client that asked has to see everything that was committed before.
                serving.apply(core, now);
                serving.synced(core, now)?;
            }
            Packet::Digest(message) => {
                serving.apply(core, now);
                digest_message(core, now, message)?;
            }
            Packet::Revalidated { session, valid } => serving.revalidated(core, now, session, valid),
            Packet::HandOver { successor, stays: true } => {
                return Err(Leave::to(successor, None, "the leader hands over to"));
            }
            Packet::HandOver { successor, stays: false } => {
                return Err(Leave::to(successor, Some(self.leader), "the leader is shutting down and hands over to"));
            }
            Packet::Cards(ref cards) => {
                core.learn_cards(cards, CardSource::Leader);
                if let Some(observers) = &serving.observers {
                    observers.send_cards(core, &packet);
                }
            }
            Packet::Move(MoveMessage::Verdict(request, successor)) if request.asker == core.me() => {
                core.report_verdict(request, successor);
            }
            Packet::Move(MoveMessage::Verdict(request, _)) => {
                if let Some(observers) = &serving.observers {
                    observers.send_to(core, request.asker, &packet);
                }
            }
            other => debug!(?other, "ignored"),
        }
        Ok(())
    }
}
