//! Leading an ensemble (zab.md 3, 4, 6, 7).
//!
//! ```text
//! discovery      a quorum tells which epochs it has accepted; the new epoch is above all of them
//!     ▼
//! establishment  a quorum accepts the new epoch, and gets this leader's history
//!     ▼
//! broadcast      this leader orders writes, and commits what a quorum has logged
//! ```

mod alone;
mod broadcast;
mod confirmation;
mod digest_poll;
mod duplicate_myid;
mod early_commit;
mod establishment;
mod hand_over;
mod health;
mod invariants;
mod standing;
mod support;
mod unleased;
mod voters_with_data;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tracing::debug;

use self::broadcast::Broadcast;
use self::confirmation::Confirmation;
use self::digest_poll::DigestPolls;
use self::duplicate_myid::Duplicates;
use self::establishment::{Discovery, Establishment, NewEpoch};
use self::hand_over::DeferredRequest;
use self::support::Yielding;
use self::unleased::Unleased;
use self::voters_with_data::Renewals;
use super::learner_handler::{
    LearnerHandler, LearnerHandlers, LearnerStage, learner_statuses, remove_learner, send_cards,
};
use super::learner_sync::{Rejected, log_read, synchronise_waiting};
use super::leave::{Leave, Outcome};
use super::role_status::{Mode, RoleStatus};
use super::state::{CardSource, PeerState};
use super::write_coordinator::WriteCoordinator;
use super::{LearnerPort, Output};
use crate::database::pipeline::{ClientConnection, SessionRequest, WriteRequest};
use crate::database::session::SessionOwner;
use crate::events::Event;
use crate::metrics::{BasicSummary, Counter};
use crate::replication::zab::{
    Acks, HistoryState, LearnerRequest, LoggedTxn, MemberCard, MoveMessage, Packet, Proof, StateSummary,
};
use crate::time::{Instant, Millis, Now, SessionTimeout, earliest};
use crate::wire::ids::{Epoch, LinkId, SessionId, Sid, Zxid};
use crate::wire::proto::OpCode;

/// The role of a server that an ensemble has elected.
#[derive(Debug)]
pub(super) struct Leader {
    phase: LeaderPhase,
    learners: LearnerHandlers,
    /// The first link of each learner. It identifies the learner as the owner of sessions, even after it has reconnected.
    first_links: BTreeMap<Sid, LinkId>,
    /// Learners whose `myid` is that of a server that is connected already.
    duplicates: Duplicates,
    /// How often the members had changed when the learners' IDs were last checked.
    reviewed_changes: u64,
    /// Up to which txn each voter has synced its log.
    acks: Acks,
    /// The last FLUSHED that each follower was sent. It may have committed up to there.
    announced: BTreeMap<Sid, Zxid>,
    confirmation: Confirmation,
    unleased: Unleased,
    renewals: Renewals,
    /// When learners are pinged next.
    ping_at: Instant,
    digest_polls: DigestPolls,
    elected_at: Instant,
    /// Until when this leader waits for servers that have voted for it and have not connected yet.
    supporters_expected_until: Instant,
    /// Set once this leader begins to step down for a member that has data. From then on it commits nothing.
    yielding: Option<Yielding>,
}

/// The phases of a leader. Each owns what exists only in it.
#[derive(Debug)]
enum LeaderPhase {
    Discovery(Discovery),
    Establishment(Establishment),
    Broadcast(Box<Broadcast>),
}

/// When a leader that has not begun its epoch gives up.
struct PhaseTimeout {
    until: Instant,
    /// What the leader waits for, for the log.
    awaited: &'static str,
}

impl LeaderPhase {
    /// The epoch of this leader, once a quorum has agreed on it.
    fn epoch(&self) -> Option<&NewEpoch> {
        match self {
            Self::Discovery(_) => None,
            Self::Establishment(establishment) => Some(&establishment.epoch),
            Self::Broadcast(broadcast) => Some(&broadcast.epoch),
        }
    }

    /// The zxid of the epoch into which learners are synchronised, as soon as a quorum has accepted it.
    fn learners_epoch(&self) -> Option<Zxid> {
        match self {
            Self::Discovery(_) => None,
            Self::Establishment(establishment) if !establishment.synchronises() => None,
            Self::Establishment(establishment) => Some(establishment.epoch.zxid()),
            Self::Broadcast(broadcast) => Some(broadcast.epoch.zxid()),
        }
    }
}

impl Leader {
    /// Begins to lead: after an election, or because the last leader has named this server its successor. A quorum has to
    /// connect within `timeout`.
    pub(super) fn begin(peer: &mut PeerState, now: Now, timeout: Millis) -> Self {
        assert!(
            peer.provenance.state == HistoryState::Known,
            "a server leads with a {:?} history",
            peer.provenance.state
        );
        assert!(peer.is_settled(), "a server leads before its history is on disk");
        peer.outbox.after_log(Output::Listen(Some(LearnerPort::Quorum)));
        let mut leader = Self {
            phase: LeaderPhase::Discovery(Discovery::begin(peer, now.instant + timeout)),
            learners: LearnerHandlers::new(),
            first_links: BTreeMap::new(),
            duplicates: Duplicates::new(),
            reviewed_changes: peer.members.changes,
            acks: Acks::default(),
            announced: BTreeMap::new(),
            confirmation: Confirmation::default(),
            unleased: Unleased::default(),
            renewals: Renewals::new(),
            ping_at: now.instant + peer.heartbeat_interval(),
            digest_polls: DigestPolls::new(peer),
            elected_at: now.instant,
            supporters_expected_until: now.instant + timeout,
            yielding: None,
        };
        // This server may be a quorum by itself.
        leader.try_agree(peer, now);
        leader
    }

    const fn broadcast(&self) -> Option<&Broadcast> {
        if let LeaderPhase::Broadcast(broadcast) = &self.phase { Some(broadcast) } else { None }
    }

    const fn broadcast_mut(&mut self) -> Option<&mut Broadcast> {
        if let LeaderPhase::Broadcast(broadcast) = &mut self.phase { Some(broadcast) } else { None }
    }

    /// The epoch that this leader serves in.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        Some(self.broadcast()?.epoch.number)
    }

    /// What orders writes, once the epoch has begun.
    pub(super) fn coordinator(&self) -> Option<&WriteCoordinator> {
        Some(&self.broadcast()?.coordinator)
    }

    pub(super) fn coordinator_mut(&mut self) -> Option<&mut WriteCoordinator> {
        Some(&mut self.broadcast_mut()?.coordinator)
    }

    /// The voters that are connected and have said who they are.
    pub(super) fn connected_voters(&self) -> BTreeSet<Sid> {
        self.learners.values().filter_map(LearnerHandler::follower).collect()
    }

    /// Whether what is prepared now can still be committed.
    fn takes_writes(&self) -> bool {
        self.broadcast().is_some_and(|broadcast| !broadcast.is_replaced()) && self.yielding.is_none()
    }

    /// Whether this leader may make a txn now. During a hand-over it still commits, but makes no new txns.
    fn makes_txns(&self) -> bool {
        self.takes_writes() && !self.is_handing_over()
    }

    /// Whether clients may connect.
    fn takes_clients(&self, peer: &PeerState) -> bool {
        self.takes_writes() && peer.quorum().leader_serves
    }

    /// A new database gets no session secret if a learner would not know its passwords. One that joins later changes nothing.
    fn keep_apaches_passwords_if_mixed(&mut self) {
        let is_older = |learner: &LearnerHandler| learner.sid.is_some() && !learner.features.knows_generated_secret();
        if self.learners.values().any(is_older)
            && let Some(coordinator) = self.coordinator_mut()
        {
            coordinator.is_database_new = false;
        }
    }

    /// A client asks for a session.
    pub(super) fn connect(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) -> Outcome {
        let takes_clients = self.takes_clients(peer) && !self.is_handing_over();
        self.keep_apaches_passwords_if_mixed();
        match self.coordinator_mut() {
            Some(coordinator) if takes_clients => coordinator.connect(peer, now, connection, request),
            Some(_) | None => {
                peer.outbox.abort_client(connection);
                Ok(())
            }
        }
    }

    /// Writes of this server's clients.
    pub(super) fn writes(&mut self, peer: &mut PeerState, now: Now, requests: Vec<WriteRequest>) -> Outcome {
        if matches!(self.phase, LeaderPhase::Broadcast(_)) && !self.makes_txns() {
            // The writes wait for the next leader, or for this one if its hand-over fails.
            peer.clients.held.unsent.extend(requests);
            return Ok(());
        }
        let has_sync = requests.iter().any(|request| request.op == OpCode::SYNC);
        let round = if has_sync { self.confirmation.request() } else { 0 };
        let has_reconfig = requests.iter().any(|request| request.op == OpCode::RECONFIG);
        let followers = if has_reconfig { self.followers(peer, now) } else { BTreeSet::new() };
        match self.coordinator_mut() {
            Some(coordinator) => coordinator.writes(peer, now, requests, &followers, round),
            None => {
                peer.outbox.drop_requests(&requests);
                Ok(())
            }
        }
    }

    /// An operator closes a session.
    pub(super) fn close_session(&mut self, peer: &mut PeerState, now: Now, session: SessionId) -> Outcome {
        let makes_txns = self.makes_txns();
        match self.coordinator_mut() {
            Some(coordinator) if makes_txns => coordinator.close_session(peer, now, session),
            Some(_) | None => Ok(()),
        }
    }

    /// Serves the held clients again, once the epoch has begun. Its history has all their writes that will ever take effect.
    pub(super) fn resume_clients(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let takes_writes = self.takes_writes();
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return Ok(()) };
        if !takes_writes {
            return Ok(());
        }
        if !peer.quorum().leader_serves {
            peer.abort_all_held();
            return Ok(());
        }
        broadcast.coordinator.take_held(peer, now);
        let writes = peer.resume_clients(now);
        self.writes(peer, now, writes)
    }

    /// How many SYNC requests of learners wait.
    pub(super) fn pending_syncs(&self) -> usize {
        self.confirmation.pending_syncs()
    }

    /// The followers that have this leader's history. A server that has become an observer, and has not heard of it yet, does
    /// not count: it will connect again as an observer.
    fn followers(&self, peer: &PeerState, now: Now) -> BTreeSet<Sid> {
        let timeout = peer.sync_limit();
        let is_alive = |learner: &&LearnerHandler| learner.is_synced() && now.since(learner.heard_at) <= timeout;
        let followers = self.learners.values().filter(is_alive).filter_map(LearnerHandler::follower);
        followers.filter(|sid| !peer.members().is_observer(*sid)).collect()
    }

    /// A learner has connected.
    pub(super) fn learner_connected(&mut self, peer: &mut PeerState, now: Now, link: LinkId, proof: Proof) {
        peer.outbox.learner_connected(link);
        self.learners.insert(link, LearnerHandler::new(link, now.instant, proof));
    }

    /// A learner's connection is gone.
    pub(super) fn learner_gone(&mut self, peer: &mut PeerState, link: LinkId) {
        let Some(learner) = remove_learner(&mut self.learners, peer, link) else { return };
        self.duplicates.remove(&link);
        self.note_hang_up(peer, &learner);
        if let Some(sid) = learner.sid {
            let has_other_connection = self.learners.values().any(|other| other.sid == Some(sid) && other.is_synced());
            if !has_other_connection {
                self.acks.forget(sid);
            }
        }
        // The quorum may have needed it; or it was the last one that had to hear of the next leader.
        self.check_quorum_at_once();
        self.report_status(peer);
        // Without it, the quorum may need a learner that could wait before.
        self.synchronise_waiting(peer);
    }

    /// Disconnects a learner, and logs the reason.
    pub(super) fn close(&mut self, peer: &mut PeerState, link: LinkId, reason: &str) {
        if let Some(learner) = self.learners.get(&link) {
            Event::ClosedLearner { learner: learner.claimed_sid.map(|sid| sid.0), reason }.report();
            peer.outbox.close_learner(link);
            self.learner_gone(peer, link);
        }
    }

    fn reject(&mut self, peer: &mut PeerState, rejected: impl IntoIterator<Item = Rejected>) {
        for Rejected { link, reason } in rejected {
            self.close(peer, link, reason);
        }
    }

    /// Packets from a learner.
    pub(super) fn learner_packets(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        packets: Vec<Packet>,
    ) -> Outcome {
        let requests = packets.iter().filter(|packet| matches!(packet, Packet::Request(_))).count();
        if requests > 0 {
            peer.config.metrics.sample(BasicSummary::prep_processor_queue_size, requests as u64);
        }
        let has_acks = packets.iter().any(|packet| matches!(packet, Packet::Ack(_)));
        if let Some(learner) = self.learners.get_mut(&link) {
            if learner.is_serving() {
                learner.excused_until = learner.excused_until.max(Some(peer.excused_until(learner.heard_at, now)));
            }
            learner.heard_at = now.instant;
        }
        for packet in packets {
            let Some(learner) = self.learners.get_mut(&link) else { break };
            learner.note_packet(&packet);
            match (learner.stage, packet) {
                (LearnerStage::Connected, Packet::LearnerInfo(info)) => self.greet(peer, now, link, info)?,
                (LearnerStage::EpochSent, Packet::AckEpoch { zxid, epoch, has_accepted_loss }) => {
                    // An established leader has had a quorum without that learner, and so has lost nothing with it.
                    peer.losses.ends_sessions |=
                        has_accepted_loss && matches!(self.phase, LeaderPhase::Establishment(_));
                    self.epoch_accepted(peer, now, link, StateSummary::new(epoch, zxid));
                }
                (stage, Packet::Refuse(last)) if stage >= LearnerStage::EpochSent => {
                    self.refused(peer, now, link, last)?
                }
                (stage, Packet::Ack(zxid)) if stage >= LearnerStage::NewLeaderSent => {
                    self.ack(peer, now, link, zxid)?
                }
                (stage, packet) if stage >= LearnerStage::Synced => self.request(peer, now, link, packet)?,
                (stage, Packet::Pong { .. }) if stage > LearnerStage::EpochSent && learner.features.is_zkd() => {
                    self.snapshot_progress(peer, now, link);
                }
                (_, packet) => {
                    let reason = format!("it sent an unexpected packet: {packet:?}");
                    self.close(peer, link, &reason);
                }
            }
        }
        // Once for all ACKs, because each commit evaluates quorums and iterates over the txns in flight.
        if has_acks {
            self.commit(peer, now);
        }
        Ok(())
    }

    /// Requests that a learner sends on behalf of its clients.
    fn request(&mut self, peer: &mut PeerState, now: Now, link: LinkId, packet: Packet) -> Outcome {
        // During a hand-over, whatever could cause a txn waits.
        if matches!(packet, Packet::Request(_) | Packet::Revalidate { .. })
            && let Some(pause) = self.pause_mut()
        {
            pause.deferred.push(DeferredRequest { link, packet });
            return Ok(());
        }
        match packet {
            Packet::Request(_) if peer.stopping || !self.takes_writes() => {}
            Packet::Request(request) => self.forwarded_request(peer, now, link, &request)?,
            Packet::Heartbeat(_) => self.send_confirmed(peer, link, packet),
            Packet::DataLimits(limits) => self.share_data_limits(peer, link, &limits),
            Packet::Unleased(observers) => self.note_relayed(peer, now, &observers),
            Packet::Cards(cards) => self.share_cards(peer, link, &cards),
            Packet::Move(MoveMessage::Request(request)) => self.move_asked(peer, now, request, Some(link)),
            Packet::Digest(message) => self.digest_message(peer, now, link, message)?,
            Packet::Pong { zxid, sessions } => {
                self.ping_answered(link, zxid);
                self.sessions_heard(peer, now, link, &sessions);
            }
            // The session may have been created by a request that was deferred, and that this leader has dropped.
            Packet::Revalidate { .. } if self.is_handing_over() => {}
            Packet::Revalidate { session, timeout } => self.revalidate(peer, now, link, session, timeout)?,
            // Unknown kinds are ignored once the handshake is over (zab.md 1).
            other => debug!(?link, ?other, "ignored"),
        }
        Ok(())
    }

    /// REQUEST: a write, a sync or a new session of a learner's client.
    fn forwarded_request(&mut self, peer: &mut PeerState, now: Now, link: LinkId, request: &LearnerRequest) -> Outcome {
        let is_reconfig = request.op == OpCode::RECONFIG;
        let followers = if is_reconfig { self.followers(peer, now) } else { BTreeSet::new() };
        let owner = self.owner(link);
        if request.op == OpCode::CREATE_SESSION {
            self.keep_apaches_passwords_if_mixed();
        }
        if let Some(coordinator) = self.coordinator_mut() {
            coordinator.learner_request(peer, now, owner, request, &followers)?;
        }
        if request.op == OpCode::SYNC {
            self.sync(peer, link);
        } else if request.op == OpCode::CREATE_SESSION {
            self.note_served(now, link, request.session);
        }
        Ok(())
    }

    /// REVALIDATE: a client has reconnected at a learner, which asks whether its session is still alive.
    fn revalidate(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        session: SessionId,
        timeout: SessionTimeout,
    ) -> Outcome {
        let takes_writes = self.takes_writes();
        let owner = self.owner(link);
        let barrier = self.unleased.barrier;
        let is_apache = self.learners.get(&link).is_some_and(|learner| !learner.features.is_zkd());
        let Some(coordinator) = self.coordinator_mut() else { return Ok(()) };
        // The response waits for the commit of the barrier (C7), and an idle ensemble would never propose that zxid.
        if takes_writes && peer.log.last < barrier {
            coordinator.propose_nothing(peer, now)?;
        }
        peer.config.metrics.count(Counter::revalidate_count, 1);
        let valid = coordinator.revalidate(peer, now, owner, session, timeout);
        if valid && takes_writes && is_apache {
            coordinator.claim_for_learner(peer, now, session)?;
        }
        self.send_confirmed(peer, link, Packet::Revalidated { session, valid });
        Ok(())
    }

    /// A learner as the owner of sessions.
    fn owner(&mut self, link: LinkId) -> SessionOwner {
        let first_link = match self.learners.get(&link).and_then(|learner| learner.sid) {
            Some(sid) => *self.first_links.entry(sid).or_insert(link),
            None => link,
        };
        SessionOwner::Learner(first_link)
    }

    /// A learner has told the limits on the tree's size that it knows. It is the authority only for its own.
    fn share_data_limits(&mut self, peer: &mut PeerState, link: LinkId, limits: &[(Sid, u64)]) {
        let Some(learner) = self.learners.get(&link) else { return };
        peer.learn_data_limits(&self.credible(peer, link, limits), |sid| learner.sid == Some(sid));
        self.send_to_all(peer, PeerState::data_limits);
    }

    /// A learner has told the cards that it knows. It is the authority only for the first: its own, or that of an observer
    /// that learns from it.
    fn share_cards(&mut self, peer: &mut PeerState, link: LinkId, cards: &[(Sid, MemberCard)]) {
        let cards = self.credible(peer, link, cards);
        if let Some((sender, _)) = cards.first() {
            self.unleased.connected(*sender);
        }
        if peer.learn_cards(&cards, CardSource::Learner) {
            self.send_to_all(peer, PeerState::known_cards);
        } else if let Some(all) = peer.known_cards() {
            // The others know all this already, but a learner that has just joined may not.
            peer.outbox.send_to_learner(link, &all);
        }
    }

    /// Whether a learner is in one of this leader's configurations. As in Apache, others may follow too.
    pub(super) fn is_member(&self, peer: &PeerState, link: LinkId) -> bool {
        let Some(sid) = self.learners.get(&link).and_then(|learner| learner.sid) else { return false };
        peer.membership().configurations().any(|members| members.server(sid).is_some())
    }

    /// The entries of a learner's report that this leader believes. A learner that is not a member may report only on itself.
    fn credible<T: Clone>(&self, peer: &PeerState, link: LinkId, told: &[(Sid, T)]) -> Vec<(Sid, T)> {
        let mut told = told.to_vec();
        if !self.is_member(peer, link) {
            let own = self.learners.get(&link).and_then(|learner| learner.sid);
            told.retain(|(sid, _)| Some(*sid) == own);
        }
        told
    }

    /// Tells the learners all cards, or all limits on the tree's size.
    pub(super) fn send_to_all(&self, peer: &mut PeerState, known: fn(&PeerState) -> Option<Packet>) {
        if let Some(all) = known(peer) {
            send_cards(&self.learners, &mut peer.outbox, &all);
        }
    }

    /// A learner has received more of its snapshot, or is storing it. If a quorum needs that learner, the quorum gets more time.
    pub(super) fn snapshot_progress(&mut self, peer: &PeerState, now: Now, link: LinkId) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        if learner.is_synced() {
            return;
        }
        learner.heard_at = now.instant;
        if let LeaderPhase::Establishment(establishment) = &mut self.phase
            && learner.follower().is_some_and(|sid| peer.membership().is_voter(sid))
        {
            establishment.extend(peer, now);
        }
    }

    /// Synchronises the learners that wait for it, as far as that is possible now.
    fn synchronise_waiting(&mut self, peer: &mut PeerState) {
        // NEWLEADER is followed by everything in flight: that must not be proposed to the same learner again.
        self.send_proposals(peer);
        if let Some(epoch) = self.phase.learners_epoch() {
            let rejected = synchronise_waiting(&mut self.learners, peer, epoch);
            self.reject(peer, rejected);
        }
    }

    /// The log on disk was read for a learner.
    pub(super) fn log_read(&mut self, peer: &mut PeerState, link: LinkId, txns: Option<Vec<LoggedTxn>>) {
        self.send_proposals(peer);
        if let Some(epoch) = self.phase.learners_epoch() {
            let rejected = log_read(&mut self.learners, peer, link, txns, epoch);
            self.reject(peer, rejected);
        }
    }

    /// Reports this leader and its learners, once it serves.
    fn report_status(&self, peer: &mut PeerState) {
        let LeaderPhase::Broadcast(broadcast) = &self.phase else { return };
        peer.report_status(RoleStatus {
            mode: Mode::Leader,
            serves: self.takes_clients(peer),
            epoch: broadcast.epoch.number,
            leader: Some(peer.me()),
            elected: Some(peer.me()),
            learners: learner_statuses(&self.learners, peer.membership()),
            since: broadcast.epoch.zxid(),
            serving_since: broadcast.since,
            ..RoleStatus::default()
        });
    }

    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        self.end_overdue_pause(peer, now)?;
        if !self.is_handing_over()
            && let LeaderPhase::Broadcast(broadcast) = &mut self.phase
        {
            broadcast.coordinator.tick(peer, now, |session| self.unleased.may_expire(session))?;
        }
        self.admit_duplicates(peer, now)?;
        if let Some(PhaseTimeout { until, awaited }) = self.timeout()
            && now.instant >= until
        {
            return Err(Leave::because(format!("this leader timed out waiting for {awaited}")));
        }
        if now.instant >= self.ping_at {
            self.heartbeat(peer, now)?;
        }
        self.commit_alone(peer, now);
        self.check_quorum(peer, now)
    }

    /// Does what is due once in each heartbeat interval.
    fn heartbeat(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        self.ping_at = now.instant + peer.heartbeat_interval();
        // A witness may have withdrawn what it had told.
        self.try_join(peer, now);
        self.update_unleased(peer, now);
        self.update_voters_with_data(peer);
        self.report_unheard(peer, now);
        self.check_disk(peer, now)?;
        self.give_up_reading(peer, now);
        self.excuse_common_stall(peer, now);
        self.ping(peer, now);
        self.check_digests(peer, now)?;
        self.check_silence(peer, now)?;
        peer.abort_if_lease_ends(now);
        self.retest_slow_followers(peer, now)?;
        self.consider_moving(peer, now);
        Ok(())
    }

    /// The timeout of the current phase; `None` once the epoch has begun.
    const fn timeout(&self) -> Option<PhaseTimeout> {
        match &self.phase {
            LeaderPhase::Discovery(discovery) => {
                Some(PhaseTimeout { until: discovery.until, awaited: "a quorum to connect" })
            }
            LeaderPhase::Establishment(establishment) => {
                Some(PhaseTimeout { until: establishment.until, awaited: establishment.awaited() })
            }
            LeaderPhase::Broadcast(_) => None,
        }
    }

    /// Pings learners, and disconnects those that are silent or do not acknowledge.
    fn ping(&mut self, peer: &mut PeerState, now: Now) {
        let last_proposal = if self.broadcast().is_some() { Some(peer.log.last) } else { None };
        // The next leader relies on this limit, however long this server has been stopped (C7).
        let began_at = self.broadcast().map_or(now.instant, |broadcast| broadcast.since);
        let confirmed_at = peer.database.read().confirmed_at();
        let is_unconfirmed = confirmed_at.is_some_and(|at| now.since(at.max(began_at)) > peer.sync_limit());
        let mut late = Vec::new();
        for (link, learner) in &mut self.learners {
            if let Some(reason) = learner.why_late(peer, now.instant) {
                late.push(Rejected { link: *link, reason });
            } else if is_unconfirmed && learner.is_serving() && !learner.features.has_leases() {
                let reason = "it does not support leases, and no quorum has confirmed this leader for syncLimit";
                late.push(Rejected { link: *link, reason });
            }
            learner.note_missing_ack(now.instant, last_proposal);
            if learner.is_forwarded_to() && learner.is_observer() {
                learner.send_ping(&mut peer.outbox, &self.confirmation.ping());
            }
            // A learner with a duplicate `myid` is not admitted yet, so its handler does not know its features.
            let features = self.duplicates.get(link).map_or(learner.features, |duplicate| duplicate.info.features);
            if !learner.is_forwarded_to() && features.is_zkd() {
                peer.outbox.send_to_learner(*link, &Packet::Ping(Zxid::ZERO));
            }
        }
        // Followers get their PINGs with the next round, which begins at the end of this input.
        self.confirmation.request();
        self.reject(peer, late);
    }

    /// When [`Leader::tick`] is due.
    pub(super) fn next_deadline(&self, peer: &PeerState) -> Instant {
        if self.can_admit_duplicate(peer) {
            return Instant::ORIGIN;
        }
        let phase_due = match self.broadcast() {
            Some(broadcast) => Some(broadcast.next_deadline(peer)),
            None => self.timeout().map(|timeout| timeout.until),
        };
        let due = earliest(self.ping_at, phase_due);
        earliest(due, self.yielding.map(|yielding| yielding.until))
    }
}
