//! Confirms with a quorum that this server still leads, without a disk write (rules C4, C6 and C8 of docs/internals/replication.md).
//!
//! The leader sends PINGs in numbered rounds. A follower that answers one has promised no newer epoch. So once a quorum has
//! answered, no other leader had committed anything when the round began.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Leader, LeaderPhase};
use crate::database::pipeline::SyncBarrier;
use crate::replication::peer::learner_handler::LearnerHandler;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{LearnerRequest, Oracle, Packet};
use crate::time::{Instant, Now, SessionTimeout};
use crate::wire::ids::{LinkId, SessionId, Sid, Zxid};
use crate::wire::proto::OpCode;

/// A round's number is at least its start time in milliseconds, multiplied by this. So the number tells when the round began.
const ROUNDS_PER_MS: u64 = 1024;
/// One ENDED names at most this many sessions, which keeps it below the limit of its size.
const ENDED_SESSIONS_MAX: usize = 10_000;

/// When a round began.
const fn round_began_at(round: u64) -> Instant {
    Instant::from_millis(round / ROUNDS_PER_MS)
}

/// The rounds of a leader, and the responses to learners that wait for them.
#[derive(Debug, Default)]
pub(super) struct Confirmation {
    /// The last round that has begun.
    round: u64,
    /// The last round that a quorum has answered.
    confirmed: u64,
    /// Whether a round is to begin at the end of this input.
    is_wanted: bool,
    /// Whether a quorum may have answered a later round than `confirmed`.
    has_new_answers: bool,
    /// The SYNC requests of learners, oldest first.
    syncs: VecDeque<PendingSync>,
    /// The responses that grant leases and wait for a round, oldest first.
    leases: VecDeque<PendingLease>,
    /// The responses whose round is confirmed, by the txn whose commit they still wait for.
    after_commit: BTreeMap<Zxid, Vec<PendingLease>>,
}

/// A learner's SYNC request that has no response yet.
#[derive(Debug)]
struct PendingSync {
    link: LinkId,
    barrier: SyncBarrier,
}

/// A response that tells a learner that its sessions are alive, and has not been sent yet.
#[derive(Debug)]
struct PendingLease {
    link: LinkId,
    /// The round that a quorum has to answer first.
    round: u64,
    response: Packet,
}

impl Confirmation {
    /// Asks for a round that begins after now. Returns a number that only such a round reaches.
    pub(super) const fn request(&mut self) -> u64 {
        self.is_wanted = true;
        self.round + 1
    }

    pub(super) const fn last_round(&self) -> u64 {
        self.round
    }

    pub(super) const fn confirmed_round(&self) -> u64 {
        self.confirmed
    }

    /// The PING of the last round. No other PING has a zxid below -1.
    pub(super) const fn ping(&self) -> Packet {
        Packet::Ping(Zxid(!self.round.cast_signed()))
    }

    /// How many SYNC requests of learners wait.
    pub(super) fn pending_syncs(&self) -> usize {
        self.syncs.len()
    }

    /// The last proposal before the oldest sync that this learner waits for.
    pub(super) fn next_sync_of(&self, link: LinkId) -> Option<Zxid> {
        self.syncs.iter().find(|sync| sync.link == link).map(|sync| sync.barrier.after)
    }

    /// Takes the learner of the oldest sync, if that arrived before this txn was proposed. The txn is about to be committed,
    /// which confirms the leader as well as a round does.
    pub(super) fn pop_sync_before(&mut self, zxid: Zxid) -> Option<LinkId> {
        self.syncs.pop_front_if(|sync| sync.barrier.after < zxid).map(|sync| sync.link)
    }
}

impl Leader {
    /// The round that a request which has just come from this learner needs. It is 0 if the learner and this leader are a quorum:
    /// the request shows that the learner still followed when it was sent.
    fn round_for(&mut self, peer: &PeerState, link: LinkId) -> u64 {
        let asker = self.learners.get(&link).and_then(LearnerHandler::follower);
        let quorums = peer.membership().quorums(self.oracle_for_commits(peer));
        if quorums.is_quorum(|sid| sid == peer.me() || Some(sid) == asker) { 0 } else { self.confirmation.request() }
    }

    /// A learner's client wants to see everything that has been proposed so far.
    pub(super) fn sync(&mut self, peer: &PeerState, link: LinkId) {
        let barrier = peer.sync_barrier(self.round_for(peer, link));
        self.confirmation.syncs.push_back(PendingSync { link, barrier });
    }

    /// Sends a response that tells a learner that its sessions are alive.
    pub(super) fn send_confirmed(&mut self, peer: &PeerState, link: LinkId, response: Packet) {
        let round = self.round_for(peer, link);
        self.confirmation.leases.push_back(PendingLease { link, round, response });
    }

    /// A learner reports active sessions. For one that is expiring the report comes too late, and must not extend its lease.
    pub(super) fn sessions_heard(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        sessions: &[(SessionId, SessionTimeout)],
    ) {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        let Some(learner) = self.learners.get(&link) else { return };
        broadcast.coordinator.touch(now, sessions);
        for &(session, _) in sessions {
            let Some(&zxid) = broadcast.coordinator.expiring.get(&session) else { continue };
            if learner.features.has_leases() {
                peer.outbox.send_to_learner(link, &Packet::Expiring(zxid, session));
            }
        }
        if learner.takes_urgent {
            self.report_ended(peer, link, sessions);
        }
    }

    /// CONFIRMED overtakes EXPIRING and the txns that end sessions. So the learner has to hear of those sessions first (C8).
    fn report_ended(&mut self, peer: &mut PeerState, link: LinkId, sessions: &[(SessionId, SessionTimeout)]) {
        let Some(coordinator) = self.coordinator() else { return };
        let reported = sessions.iter().map(|(session, _)| *session);
        let mut ended: BTreeSet<SessionId> = reported.filter(|session| !coordinator.is_alive(*session)).collect();
        if ended.is_empty() {
            return;
        }
        // During a hand-over, a session may be unknown because its creation waits.
        for deferred in self.pause_mut().iter().flat_map(|pause| &pause.deferred) {
            if let Packet::Request(LearnerRequest { op: OpCode::CREATE_SESSION, session, .. }) = &deferred.packet {
                ended.remove(session);
            }
        }
        for some in Vec::from_iter(ended).chunks(ENDED_SESSIONS_MAX) {
            peer.outbox.send_urgently(link, &Packet::Ended(some.to_vec()));
        }
    }

    /// A learner has answered the PING with this zxid.
    pub(super) fn ping_answered(&mut self, link: LinkId, zxid: Zxid) {
        // The inverse of `Confirmation::ping`. Other zxids belong to no round.
        let Ok(round) = u64::try_from(!zxid.0) else { return };
        if round > self.confirmation.round {
            return;
        }
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.answered_round = learner.answered_round.max(round);
        if let Some(sid) = learner.sid {
            self.unleased.reported_at.insert(sid, round_began_at(learner.answered_round));
        }
        self.confirmation.has_new_answers = true;
    }

    /// Begins a round if one is wanted, and sends the responses that no longer have to wait.
    pub(in crate::replication::peer) fn confirm(&mut self, peer: &mut PeerState, now: Now) {
        if std::mem::take(&mut self.confirmation.is_wanted) {
            self.begin_round(peer, now);
        }
        let has_new_answers = std::mem::take(&mut self.confirmation.has_new_answers);
        if has_new_answers && matches!(self.phase, LeaderPhase::Broadcast(_)) {
            self.count_answers(peer, now);
        }
        self.answer_syncs(peer);
        self.send_leases(peer, now);
    }

    fn begin_round(&mut self, peer: &mut PeerState, now: Now) {
        let first_of_this_millisecond = now.instant.as_millis() * ROUNDS_PER_MS;
        self.confirmation.round = (self.confirmation.round + 1).max(first_of_this_millisecond);
        // This leader has answered its own round, and may be a quorum by itself.
        self.confirmation.has_new_answers = true;
        let ping = self.confirmation.ping();
        // An observer's answer confirms nothing, but shows that its `myid` is in use.
        let is_asked = |learner: &LearnerHandler| !learner.is_observer() || !self.duplicates.is_empty();
        for learner in self.learners.values().filter(|learner| learner.is_forwarded_to() && is_asked(learner)) {
            learner.send_ping(&mut peer.outbox, &ping);
        }
    }

    fn answer_syncs(&mut self, peer: &mut PeerState) {
        let committed = peer.log.committed;
        let confirmed = self.confirmation.confirmed;
        while let Some(sync) = self.confirmation.syncs.pop_front_if(|sync| sync.barrier.is_passed(committed, confirmed))
        {
            peer.outbox.send_to_learner(sync.link, &Packet::Sync);
        }
    }

    fn send_leases(&mut self, peer: &mut PeerState, now: Now) {
        let committed = peer.log.committed;
        let confirmed = self.confirmation.confirmed;
        while let Some(waiting) = self.confirmation.after_commit.first_entry()
            && *waiting.key() <= committed
        {
            for lease in waiting.remove() {
                self.send_lease(peer, now, lease);
            }
        }
        while let Some(lease) = self.confirmation.leases.pop_front_if(|lease| lease.round <= confirmed) {
            match self.awaited_txn(&lease) {
                Some(zxid) if zxid > committed => self.confirmation.after_commit.entry(zxid).or_default().push(lease),
                Some(_) | None => self.send_lease(peer, now, lease),
            }
        }
    }

    /// The last txn that has to be committed before a response is sent: an expiry, a claim, or the barrier of rule C7.
    fn awaited_txn(&self, lease: &PendingLease) -> Option<Zxid> {
        let Packet::Revalidated { session, .. } = lease.response else { return None };
        let barrier = Some(self.unleased.barrier);
        let Some(coordinator) = self.coordinator() else { return barrier };
        let expiry = coordinator.expiring.get(&session).copied();
        let claim = coordinator.sessions.get(session).map(|tracked| tracked.claimed_at);
        expiry.max(claim).max(barrier)
    }

    fn send_lease(&mut self, peer: &mut PeerState, now: Now, mut lease: PendingLease) {
        if let Packet::Revalidated { session, valid } = &mut lease.response {
            // The session may have ended while the response waited.
            *valid &= self.coordinator().is_some_and(|coordinator| coordinator.is_alive(*session));
            self.note_served(now, lease.link, *session);
        }
        if let Packet::Heartbeat(sent) = lease.response
            && self.learners.get(&lease.link).is_some_and(|learner| learner.takes_urgent)
        {
            peer.outbox.send_urgently(lease.link, &Packet::Confirmed(sent));
        }
        peer.outbox.send_to_learner(lease.link, &lease.response);
    }

    /// Finds the newest round that a quorum has answered, and confirms this leader as of the beginning of that round.
    fn count_answers(&mut self, peer: &mut PeerState, now: Now) {
        let me = peer.me();
        let answers = || {
            let followers =
                self.learners.values().filter_map(|learner| Some((learner.follower()?, learner.answered_round)));
            followers.chain([(me, self.confirmation.round)])
        };
        let quorums = peer.membership().quorums(self.oracle_for_commits(peer));
        let has_answered = |sid: Sid, round| answers().any(|(server, answered)| server == sid && answered >= round);
        let newer = answers().map(|(_, round)| round).filter(|round| *round > self.confirmation.confirmed);
        let newest = newer.filter(|round| quorums.is_quorum(|sid| has_answered(sid, *round))).max();
        let Some(round) = newest else { return };
        self.confirmation.confirmed = round;
        peer.log.in_flight.confirm(round);
        peer.detector.note_round_trip(round_began_at(round), now, &peer.pauses);
        // No other leader can replace a server that is a quorum by itself, so its clients need no leases.
        let is_only_voter = peer.membership().quorums(Oracle::Absent).is_quorum(|sid| sid == me);
        peer.database.read().confirm(if is_only_voter { None } else { Some(round_began_at(round)) });
        self.admit_forgetful_voters(peer, round);
    }
}
