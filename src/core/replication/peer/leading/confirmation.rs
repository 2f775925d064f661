//! Confirms with a quorum that this server still leads, without a disk write (rules C4 and C6 of docs/replication.md).
//!
//! The leader sends PINGs in numbered rounds. A follower that answers one has promised no newer epoch. So once a quorum has
//! answered, no other leader had committed anything when the round began.

use std::collections::{BTreeMap, VecDeque};

use super::{Leader, LeaderPhase};
use crate::database::pipeline::SyncBarrier;
use crate::replication::peer::core::Core;
use crate::replication::peer::learner_handler::LearnerHandler;
use crate::replication::zab::{Oracle, Packet};
use crate::time::{Instant, Now, SessionTimeout};
use crate::wire::ids::{LinkId, SessionId, Sid, Zxid};

/// A round's number is at least this multiple of the time at which it began, ms. So the number tells that time.
const ROUNDS_PER_MS: u64 = 1024;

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
    has_news: bool,
    syncs: VecDeque<(SyncBarrier, LinkId)>,
    /// Responses that grant leases, each with its round.
    leases: VecDeque<(u64, LinkId, Packet)>,
    /// The responses that also wait for a commit: of an expiry, of a claim, or of the barrier of rule C7.
    after_expiry: BTreeMap<Zxid, Vec<(LinkId, Packet)>>,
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
        self.syncs.iter().find(|(_, of)| *of == link).map(|(barrier, _)| barrier.after)
    }

    /// Takes the learner of the oldest sync, if that arrived before this txn was proposed. The txn is about to be committed,
    /// which confirms the leader as well as a round does.
    pub(super) fn pop_sync_before(&mut self, zxid: Zxid) -> Option<LinkId> {
        self.syncs.pop_front_if(|(barrier, _)| barrier.after < zxid).map(|(_, link)| link)
    }
}

impl Leader {
    /// The round that a request which has just come from this learner needs. None if the learner and this leader are a quorum:
    /// the request shows that the learner still followed when it was sent.
    fn round_for(&mut self, core: &Core, link: LinkId) -> u64 {
        let asker = self.learners.get(&link).and_then(LearnerHandler::follower);
        let quorums = core.membership().quorums(self.oracle_for_commits(core));
        if quorums.is_quorum(|sid| sid == core.me() || Some(sid) == asker) { 0 } else { self.confirmation.request() }
    }

    /// A learner's client wants to see everything that has been proposed so far.
    pub(super) fn sync(&mut self, core: &Core, link: LinkId) {
        let barrier = core.sync_barrier(self.round_for(core, link));
        self.confirmation.syncs.push_back((barrier, link));
    }

    /// Sends a response that tells a learner that its sessions are alive.
    pub(super) fn send_confirmed(&mut self, core: &Core, link: LinkId, response: Packet) {
        let round = self.round_for(core, link);
        self.confirmation.leases.push_back((round, link, response));
    }

    /// A learner reports active sessions. For one that is expiring the report comes too late, and must not extend its lease.
    pub(super) fn sessions_heard(
        &mut self,
        core: &mut Core,
        now: Now,
        link: LinkId,
        sessions: &[(SessionId, SessionTimeout)],
    ) {
        let (LeaderPhase::Broadcast(broadcast), Some(learner)) = (&mut self.phase, self.learners.get_mut(&link)) else {
            return;
        };
        broadcast.coordinator.touch(now, sessions);
        for (&session, &zxid) in sessions.iter().filter_map(|(id, _)| broadcast.coordinator.expiring.get_key_value(id))
        {
            if learner.features.takes_notices() {
                core.outbox.send_to_learner(link, &Packet::Expiring(zxid, session));
            } else {
                learner.last_expiry = learner.last_expiry.max(zxid);
            }
        }
    }

    /// A learner has answered the PING with this zxid.
    pub(super) fn ping_answered(&mut self, link: LinkId, zxid: Zxid) {
        let round = u64::try_from(!zxid.0).ok().filter(|round| *round <= self.confirmation.round);
        if let (Some(round), Some(learner)) = (round, self.learners.get_mut(&link)) {
            learner.answered_round = learner.answered_round.max(round);
            self.unleased.reported_at.extend(learner.sid.map(|sid| (sid, round_began_at(learner.answered_round))));
            self.confirmation.has_news = true;
        }
    }

    /// Begins a round if one is wanted, and sends the responses that no longer have to wait.
    pub(in crate::replication::peer) fn confirm(&mut self, core: &mut Core, now: Now) {
        if std::mem::take(&mut self.confirmation.is_wanted) {
            self.confirmation.round = (self.confirmation.round + 1).max(now.instant.as_millis() * ROUNDS_PER_MS);
            self.confirmation.has_news = true;
            let ping = self.confirmation.ping();
            // An observer's answer confirms nothing, but shows that its `myid` is in use.
            let is_asked = |learner: &LearnerHandler| !learner.is_observer() || !self.duplicates.is_empty();
            for learner in self.learners.values().filter(|learner| learner.is_forwarded_to() && is_asked(learner)) {
                core.outbox.send_to_learner(learner.link, &ping);
            }
        }
        if std::mem::take(&mut self.confirmation.has_news) && matches!(self.phase, LeaderPhase::Broadcast(_)) {
            self.count_answers(core, now);
        }
        let (committed, confirmed) = (core.log.committed, self.confirmation.confirmed);
        while let Some((_, link)) =
            self.confirmation.syncs.pop_front_if(|(barrier, _)| barrier.is_passed(committed, confirmed))
        {
            core.outbox.send_to_learner(link, &Packet::Sync);
        }
        while let Some(first) = self.confirmation.after_expiry.first_entry().filter(|first| *first.key() <= committed) {
            for (link, response) in first.remove() {
                self.send_lease(core, now, link, response);
            }
        }
        while let Some((_, link, response)) = self.confirmation.leases.pop_front_if(|(round, ..)| *round <= confirmed) {
            let expiry = if let Packet::Revalidated { session, .. } = &response {
                let expiry = self.coordinator().and_then(|coordinator| coordinator.expiring.get(session).copied());
                let tracked = self.coordinator().and_then(|coordinator| coordinator.sessions.get(*session));
                let claim = tracked.map(|tracked| tracked.claimed_at);
                expiry.max(claim).max(Some(self.unleased.barrier))
            } else {
                self.learners.get(&link).map(|learner| learner.last_expiry)
            };
            match expiry.filter(|expiry| *expiry > committed) {
                Some(expiry) => self.confirmation.after_expiry.entry(expiry).or_default().push((link, response)),
                None => self.send_lease(core, now, link, response),
            }
        }
    }

    fn send_lease(&mut self, core: &mut Core, now: Now, link: LinkId, mut response: Packet) {
        if let Packet::Revalidated { session, valid } = &mut response {
            // The session may have ended while the response waited.
            *valid &= self.coordinator().is_some_and(|coordinator| coordinator.is_alive(*session));
            self.note_served(now, link, *session);
        }
        core.outbox.send_to_learner(link, &response);
    }

    fn count_answers(&mut self, core: &mut Core, now: Now) {
        let me = core.me();
        let answers = || {
            let followers =
                self.learners.values().filter_map(|learner| Some((learner.follower()?, learner.answered_round)));
            followers.chain([(me, self.confirmation.round)])
        };
        let quorums = core.membership().quorums(self.oracle_for_commits(core));
        let has_answered = |sid: Sid, round| answers().any(|(of, answered)| of == sid && answered >= round);
        let newer = answers().map(|(_, round)| round).filter(|round| *round > self.confirmation.confirmed);
        let newest = newer.filter(|round| quorums.is_quorum(|sid| has_answered(sid, *round))).max();
        let Some(round) = newest else { return };
        self.confirmation.confirmed = round;
        core.log.in_flight.confirm(round);
        core.detector.note_round_trip(round_began_at(round), now, &core.pauses);
        let is_only_voter = core.membership().quorums(Oracle::Absent).is_quorum(|sid| sid == me);
        core.database.read().confirm(if is_only_voter { None } else { Some(round_began_at(round)) });
    }
}
