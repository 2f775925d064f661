//! An observer master: a follower from which observers learn in place of the leader (zab.md 13).
//!
//! It passes on what the leader has committed, and decides nothing. Requests of the observers' clients go to the leader, and
//! the responses come back in order with the commits.

use std::collections::{BTreeMap, VecDeque};

use tracing::{debug, info};

use super::super::learner_handler::{
    LearnerHandler, LearnerHandlers, LearnerStage, earlier_connection, learner_statuses, remove_learner, send_cards,
    sid_of, too_new,
};
use super::super::learner_sync::{Rejected, log_read, sample_syncs, synchronise_waiting};
use super::super::role_status::RoleStatus;
use super::super::state::PeerState;
use super::super::{LearnerPort, Output};
use crate::events::Event;
use crate::metrics::Counter;
use crate::replication::zab::{LearnerInfo, LearnerRequest, LoggedTxn, MoveMessage, Packet, PeerFeatures, Proof};
use crate::time::{Instant, Now, SessionTimeout};
use crate::wire::ids::{LinkId, SessionId, Sid, Zxid};
use crate::wire::proto::OpCode;

/// The observers that learn from this server.
#[derive(Debug)]
pub(crate) struct Observers {
    /// The zxid before the epoch's first txn.
    epoch: Zxid,
    learners: LearnerHandlers,
    /// The last txn that was sent to the observers.
    pub(super) passed_on: Zxid,
    ping_at: Instant,
    /// What the leader can do. The observers' writes and heartbeats depend on it.
    leader: PeerFeatures,
    /// The observers' heartbeats, oldest first. Each is answered when the leader has answered a later one of this server.
    heartbeats: VecDeque<PendingHeartbeat>,
    /// The heartbeats that arrived before this time have got their CONFIRMED.
    confirmed_until: Instant,
    /// The sessions of which observers have heard since the last PING to the leader, with their timeouts.
    heard: BTreeMap<SessionId, SessionTimeout>,
    /// The observer at which each session's client last connected; `None` for this server.
    ///
    /// The leader attributes all these sessions to this server. So only this server can notice that a session has moved from
    /// one observer to another (client-protocol.md 3.4).
    locations: BTreeMap<SessionId, Option<LinkId>>,
}

#[derive(Debug)]
struct PendingHeartbeat {
    link: LinkId,
    arrived_at: Instant,
    /// The time on the observer's clock, ms.
    sent: u64,
}

/// A reconfiguration that is committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Activation {
    pub(super) reconfig: Zxid,
    /// The server that leads from then on.
    pub(super) designated: i64,
}

impl Observers {
    /// Begins to accept observers.
    pub(super) fn begin(peer: &mut PeerState, now: Now, epoch: Zxid, leader: PeerFeatures) -> Self {
        peer.outbox.after_log(Output::Listen(Some(LearnerPort::ObserverMaster)));
        Self {
            epoch,
            learners: LearnerHandlers::new(),
            passed_on: Zxid::ZERO,
            ping_at: now.instant,
            leader,
            heartbeats: VecDeque::new(),
            confirmed_until: Instant::ORIGIN,
            heard: BTreeMap::new(),
            locations: BTreeMap::new(),
        }
    }

    /// Disconnects all observers.
    pub(super) fn leave(peer: &mut PeerState) {
        peer.outbox.after_log(Output::Listen(None));
    }

    pub(crate) fn connected(&mut self, peer: &mut PeerState, now: Now, link: LinkId, proof: Proof) {
        peer.outbox.learner_connected(link);
        self.learners.insert(link, LearnerHandler::new(link, now.instant, proof));
    }

    /// What an observer's certificate proves has changed.
    pub(crate) fn proved(&mut self, peer: &mut PeerState, link: LinkId, proof: Proof) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.proof = proof;
        if learner.accepted_id(learner.claimed_sid, peer.membership()) != learner.sid {
            self.close(peer, link, "the server.N entry with its myid has changed");
        }
    }

    /// An observer has received more of its snapshot.
    pub(crate) fn snapshot_progress(&mut self, now: Now, link: LinkId) {
        if let Some(learner) = self.learners.get_mut(&link)
            && !learner.is_synced()
        {
            learner.heard_at = now.instant;
        }
    }

    /// An observer's connection is gone.
    pub(crate) fn gone(&mut self, peer: &mut PeerState, link: LinkId) {
        if remove_learner(&mut self.learners, peer, link).is_some() {
            self.report_status(peer);
        }
    }

    pub(crate) fn close(&mut self, peer: &mut PeerState, link: LinkId, reason: &str) {
        if let Some(learner) = self.learners.get(&link) {
            Event::ClosedObserver { observer: learner.sid.map(|sid| sid.0), reason }.report();
            peer.outbox.close_learner(link);
            self.gone(peer, link);
        }
    }

    /// Lets the observers find another master.
    pub(super) fn close_all(&mut self, peer: &mut PeerState, reason: &str) {
        for link in self.learners.keys().copied().collect::<Vec<_>>() {
            self.close(peer, link, reason);
        }
    }

    fn reject(&mut self, peer: &mut PeerState, rejected: impl IntoIterator<Item = Rejected>) {
        for Rejected { link, reason } in rejected {
            self.close(peer, link, reason);
        }
    }

    fn report_status(&self, peer: &mut PeerState) {
        let learners = learner_statuses(&self.learners, peer.membership());
        peer.report_status(RoleStatus { learners, ..peer.role_status.clone() });
    }

    /// Packets from an observer. Returns the sessions, with their timeouts, with which clients have moved to the
    /// observer: the leader has to say whether they are valid.
    pub(super) fn packets(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        packets: Vec<Packet>,
    ) -> Vec<(SessionId, SessionTimeout)> {
        let mut wanted = Vec::new();
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.heard_at = now.instant;
        }
        for packet in packets {
            let Some(learner) = self.learners.get_mut(&link) else { break };
            learner.note_packet(&packet);
            match (learner.stage, packet) {
                (LearnerStage::Connected, Packet::LearnerInfo(info)) => self.greet(peer, link, info),
                (LearnerStage::EpochSent, Packet::AckEpoch { zxid, .. }) => {
                    learner.stage = LearnerStage::Unsynced(zxid);
                    self.synchronise(peer);
                }
                (LearnerStage::NewLeaderSent, Packet::Ack(zxid)) if zxid == self.epoch => {
                    peer.outbox.let_learner_serve(link);
                    learner.stage = LearnerStage::Serving;
                    let method = learner.synced_by;
                    Event::ObserverJoined { observer: learner.sid.map(|sid| sid.0) }.report();
                    sample_syncs(&self.learners, peer, method);
                    self.report_status(peer);
                }
                (LearnerStage::Serving, Packet::Revalidate { session, timeout }) => {
                    peer.config.metrics.count(Counter::revalidate_count, 1);
                    // The client is there now. Requests that it has sent elsewhere come too late.
                    self.locations.insert(session, Some(link));
                    wanted.push((session, timeout));
                }
                (LearnerStage::Serving, packet) => self.request(peer, now, link, packet),
                (_, packet) => {
                    let reason = format!("it sent an unexpected packet: {packet:?}");
                    self.close(peer, link, &reason);
                }
            }
        }
        wanted
    }

    /// OBSERVERINFO: an observer has said who it is. The epoch is the leader's, and has begun.
    fn greet(&mut self, peer: &mut PeerState, link: LinkId, info: LearnerInfo) {
        if !info.observer {
            self.close(peer, link, "it is not an observer, and followers must connect to the leader");
            return;
        }
        if let Some(reason) = too_new(info, peer) {
            self.close(peer, link, &reason);
            return;
        }
        let Some(learner) = self.learners.get(&link) else { return };
        let sid = learner.accepted_id(sid_of(info), peer.membership());
        if let Some(earlier) = earlier_connection(&self.learners, link, sid) {
            self.close(peer, earlier, "the same server has connected again");
        }
        let Some(learner) = self.learners.get_mut(&link) else { return };
        info!(observer = sid.map(|sid| sid.0), "an observer has connected");
        learner.introduce(info, peer.membership());
        learner.stage = LearnerStage::EpochSent;
        if let Some(sid) = sid
            && !info.features.has_leases()
            && self.leader.is_zkd()
        {
            // The leader does not see this observer, and has to delay the expiry of sessions for it (C7).
            peer.outbox.send_to_leader(&Packet::Unleased(vec![(sid, u64::MAX)]));
        }
        let epochs = if info.features.is_zkd() { Some(peer.provenance.record.epochs.clone()) } else { None };
        let configurations = vec![peer.membership().of_leader().clone()];
        let features = self.leader.min(PeerFeatures::ObserverMaster);
        peer.outbox.send_to_learner(link, &Packet::LeaderInfo { zxid: self.epoch, features, epochs, configurations });
    }

    /// Synchronises the observers that wait for it, as far as that is possible now.
    fn synchronise(&mut self, peer: &mut PeerState) {
        self.pass_on(peer, None);
        let rejected = synchronise_waiting(&mut self.learners, peer, self.epoch);
        self.reject(peer, rejected);
    }

    /// Txns were applied, and these sessions have ended.
    pub(super) fn applied(&mut self, peer: &mut PeerState, ended: &[SessionId]) {
        for session in ended {
            self.session_is_gone(*session);
        }
        if self.learners.values().any(LearnerHandler::awaits_sync) {
            self.synchronise(peer);
        }
    }

    /// The log on disk was read for an observer.
    pub(crate) fn log_read(&mut self, peer: &mut PeerState, link: LinkId, txns: Option<Vec<LoggedTxn>>) {
        self.pass_on(peer, None);
        let rejected = log_read(&mut self.learners, peer, link, txns, self.epoch);
        self.reject(peer, rejected);
    }

    /// The leader has answered the heartbeat that this server sent at `sent_at`.
    pub(super) fn answer_heartbeats(&mut self, peer: &mut PeerState, sent_at: Instant) {
        while let Some(heartbeat) = self.heartbeats.pop_front_if(|heartbeat| heartbeat.arrived_at < sent_at) {
            peer.outbox.send_to_learner(heartbeat.link, &Packet::Heartbeat(heartbeat.sent));
        }
    }

    /// The leader has sent CONFIRMED for the heartbeat that this server sent at `sent_at`.
    pub(super) fn confirm_heartbeats(&mut self, peer: &mut PeerState, sent_at: Instant) {
        let newly_confirmed = self.confirmed_until..sent_at;
        self.confirmed_until = self.confirmed_until.max(sent_at);
        for heartbeat in self.heartbeats.iter().filter(|heartbeat| newly_confirmed.contains(&heartbeat.arrived_at)) {
            if self.learners.get(&heartbeat.link).is_some_and(|learner| learner.takes_urgent) {
                peer.outbox.send_urgently(heartbeat.link, &Packet::Confirmed(heartbeat.sent));
            }
        }
    }

    /// Passes on the leader's ENDED to the observers that may have reported those sessions.
    pub(super) fn send_ended(&self, peer: &mut PeerState, ended: &Packet) {
        for learner in self.learners.values().filter(|learner| learner.takes_urgent) {
            peer.outbox.send_urgently(learner.link, ended);
        }
    }

    /// Passes on the leader's CARDS.
    pub(super) fn send_cards(&self, peer: &mut PeerState, cards: &Packet) {
        send_cards(&self.learners, &mut peer.outbox, cards);
    }

    /// Passes on the leader's response to an observer.
    pub(super) fn send_to(&self, peer: &mut PeerState, sid: Sid, packet: &Packet) {
        if let Some(learner) = self.learners.values().find(|learner| learner.sid == Some(sid) && learner.is_serving()) {
            peer.outbox.send_to_learner(learner.link, packet);
        }
    }

    /// Requests that an observer sends on behalf of its clients.
    fn request(&mut self, peer: &mut PeerState, now: Now, link: LinkId, packet: Packet) {
        match packet {
            Packet::Request(_) if peer.stopping => {}
            Packet::Request(request) => self.forward(peer, link, request),
            Packet::Heartbeat(sent) if self.leader.has_leases() => {
                self.heartbeats.push_back(PendingHeartbeat { link, arrived_at: now.instant, sent });
            }
            Packet::Cards(_) | Packet::Move(MoveMessage::Request(_)) if self.leader.is_zkd() => {
                peer.outbox.send_to_leader(&packet)
            }
            Packet::Pong { sessions, .. } => self.heard.extend(sessions),
            other => debug!(?link, ?other, "ignored"),
        }
    }

    /// Forwards a request of an observer's client to the leader.
    fn forward(&mut self, peer: &mut PeerState, link: LinkId, request: LearnerRequest) {
        let request = match request.op {
            OpCode::SYNC => {
                // An observer that resumes its clients relies on the leader knowing of them when the sync is answered.
                if !self.heard.is_empty() {
                    peer.outbox.report_sessions(peer.log.last, self.take_active_sessions().into_iter().collect());
                }
                peer.clients.forwarded.push_relayed(link);
                request
            }
            // A client may end its session at any server where it was.
            op if op != OpCode::CLOSE_SESSION && self.has_moved(peer, request.session, Some(link)) => {
                // The client may be there after all, if its other connection was an abandoned one that was read late. Then it
                // has to reconnect, and of all errors only SessionMoved makes it do that.
                if !self.leader.is_zkd() {
                    return self.close(
                        peer,
                        link,
                        "it forwarded a delayed write from a client that has since moved to another server",
                    );
                }
                // The observer waits for a txn, which only the leader can make.
                LearnerRequest { op: OpCode::ERROR, ..LearnerRequest::failing(request.session, request.cxid) }
            }
            _ => request,
        };
        peer.outbox.send_to_leader(&Packet::Request(request));
    }

    /// Whether a session's client is at another server now. If its place is unknown, it is where its first write comes from.
    /// `from` is the observer that has sent a write, or `None` for this server's own client.
    pub(super) fn has_moved(&mut self, peer: &PeerState, session: SessionId, from: Option<LinkId>) -> bool {
        // The leader lets a session move as soon as its creation is proposed.
        if !self.locations.contains_key(&session) && !peer.database.read().sessions().contains_key(&session) {
            return false;
        }
        *self.locations.entry(session).or_insert(from) != from
    }

    /// A session's client has connected to this server.
    pub(super) fn session_is_here(&mut self, session: SessionId) {
        self.locations.insert(session, None);
    }

    /// A session has ended.
    pub(super) fn session_is_gone(&mut self, session: SessionId) {
        self.locations.remove(&session);
    }

    /// The leader says whether a session may go on at an observer.
    pub(super) fn revalidated(&mut self, peer: &mut PeerState, link: LinkId, session: SessionId, valid: bool) {
        if !valid {
            self.session_is_gone(session);
        }
        peer.outbox.send_to_learner(link, &Packet::Revalidated { session, valid });
    }

    /// Takes the sessions of which observers have heard since the last call.
    pub(super) fn take_active_sessions(&mut self) -> BTreeMap<SessionId, SessionTimeout> {
        std::mem::take(&mut self.heard)
    }

    /// Sends observers the newly committed txns, before they are applied. `activation` is a reconfiguration among them.
    pub(super) fn pass_on(&mut self, peer: &mut PeerState, activation: Option<Activation>) {
        let passed_on = self.passed_on;
        let committed = peer.log.committed;
        if self.learners.is_empty() || committed <= passed_on {
            return;
        }
        let txns = peer.log.in_flight.txns().skip_while(|(zxid, _)| *zxid <= passed_on);
        for (zxid, txn) in txns.take_while(|(zxid, _)| *zxid <= committed) {
            let txn = txn.clone();
            let packet = match activation {
                Some(Activation { reconfig, designated }) if reconfig == zxid => {
                    Packet::InformAndActivate { zxid, designated, txn }
                }
                Some(_) | None => Packet::Inform { zxid, txn },
            };
            for learner in self.learners.values().filter(|learner| learner.is_forwarded_to()) {
                peer.outbox.send_to_learner(learner.link, &packet);
            }
            self.passed_on = zxid;
        }
    }

    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) {
        if now.instant < self.ping_at {
            return;
        }
        self.ping_at = now.instant + peer.heartbeat_interval();
        let mut late = Vec::new();
        for (link, learner) in &mut self.learners {
            if let Some(reason) = learner.why_late(peer, now.instant) {
                late.push(Rejected { link: *link, reason });
            }
            if learner.is_forwarded_to() {
                peer.outbox.send_to_learner(*link, &Packet::Ping(self.passed_on));
            }
        }
        self.reject(peer, late);
    }

    /// When [`Observers::tick`] is due.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if self.learners.is_empty() { None } else { Some(self.ping_at) }
    }
}
