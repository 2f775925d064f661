//! When a leader steps down although a quorum is connected: it hears none, or its own disk has stopped.

use std::collections::BTreeSet;

use super::{Leader, LeaderPhase};
use crate::replication::peer::learner_handler::{LearnerHandler, LearnerStage};
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::state::PeerState;
use crate::replication::peer::succession::OwnVote;
use crate::replication::zab::{Oracle, Packet};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Sid;

/// How long a leader's log may make no progress if its backlog stops all commits. If twice the allowed silence is longer, that
/// applies instead.
const DISK_STALL: Millis = Millis(3000);
/// UNHEARD names at most this many sessions. The live ones among them soon make room for others.
const UNHEARD_MAX: usize = 1000;

impl Leader {
    /// Whether the followers for which `counts` is true form a quorum.
    fn has_quorum_of(&self, peer: &PeerState, own_vote: OwnVote, counts: impl Fn(&LearnerHandler) -> bool) -> bool {
        let counted = self.learners.values().filter(|learner| counts(learner));
        let mut counted: BTreeSet<Sid> = counted.filter_map(LearnerHandler::follower).collect();
        if own_vote == OwnVote::Included {
            counted.insert(peer.me());
        }
        peer.membership().quorums(Oracle::Absent).is_quorum(|sid| counted.contains(&sid))
    }

    /// Ends the role if no quorum is heard, and the followers could elect another leader. If this one can still send, they would keep
    /// it, and could commit nothing. Apache servers may collect garbage for seconds: they have `syncLimit`. If the oracle allows it,
    /// the leader goes on without the silent follower instead.
    pub(super) fn check_silence(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let LeaderPhase::Broadcast(broadcast) = &self.phase else { return Ok(()) };
        let timeout = peer.silence_max();
        let is_recent = |at: Instant| now.instant <= at + timeout;
        let is_heard = |learner: &LearnerHandler| is_recent(learner.heard_at) || learner.is_excused(now.instant);
        // Silence means nothing while this server itself has not been listening.
        let has_just_paused = is_recent(peer.pauses.listening_since());
        if broadcast.is_replaced() || has_just_paused {
            return Ok(());
        }
        let seems_alive =
            |learner: &LearnerHandler| learner.is_synced() && (is_heard(learner) || !learner.features.is_zkd());
        if self.has_quorum_of(peer, OwnVote::Included, seems_alive) {
            peer.end_cut_off();
            return Ok(());
        }
        // A quorum that is not even connected is left to `check_quorum`.
        if !self.has_quorum_of(peer, OwnVote::Included, LearnerHandler::is_synced) {
            return Ok(());
        }
        if let Oracle::Allows(_) = peer.oracle()
            && let Some(follower) = self.other_voter(peer)
        {
            self.close(peer, follower, "it is silent, and the oracle allows this leader to serve alone");
            peer.end_cut_off();
            return Ok(());
        }
        // Every other leader would need this server's vote, and so the links that have failed.
        if peer.oracle() == Oracle::Absent && !self.has_quorum_of(peer, OwnVote::Excluded, LearnerHandler::is_synced) {
            peer.note_cut_off(now);
            return Ok(());
        }
        peer.detector.timed_out(now, peer.me());
        Err(Leave::because(format!(
            "a quorum is connected, but this leader has heard nothing from it for {timeout} ms (peerTimeoutMs)"
        )))
    }

    /// If all voters are connected and no quorum can flush, no other leader could commit either. So this one keeps its followers,
    /// and reads go on (F3). An Apache follower may have lost an ACK, which only a new connection repairs.
    /// While only claims wait for the disks, a voter may be absent: giving up the others would stop the reads for no write.
    pub(super) fn excuse_common_stall(&mut self, peer: &PeerState, now: Now) {
        if peer.oracle() != Oracle::Absent || peer.membership().pending().is_some() {
            return;
        }
        let follows = |sid| {
            self.learners.values().any(|one| one.follower() == Some(sid) && one.is_serving() && one.features.is_zkd())
        };
        let is_absent = |sid| self.learners.values().all(|one| one.sid != Some(sid));
        let has_only_claims = peer.has_only_claims_in_flight();
        // An Apache server that has logged such a claim cannot join before the claim is committed, which may need its ACK.
        let is_apache = |sid| peer.members.releases.get(&sid).is_some_and(|features| !features.is_zkd());
        let may_be_absent = |sid| has_only_claims && !is_apache(sid);
        let is_accounted_for = |sid| sid == peer.me() || follows(sid) || (may_be_absent(sid) && is_absent(sid));
        if peer.members().voters().all(is_accounted_for) {
            for learner in self.learners.values_mut() {
                learner.excuse_uncommitted(now.instant, peer.log.committed);
            }
        }
    }

    /// Tells the followers which sessions the next election would renew, although their clients may be dead (F4).
    pub(super) fn report_unheard(&mut self, peer: &mut PeerState, now: Now) {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        let sessions = &broadcast.coordinator.sessions;
        let since = broadcast.since;
        broadcast.unheard.retain(|id| sessions.get(*id).is_some_and(|session| session.heartbeat.heard_at() <= since));
        let with_timeouts = broadcast.unheard.iter().filter_map(|&id| Some((id, sessions.get(id)?.timeout)));
        let unheard: Vec<_> = with_timeouts.take(UNHEARD_MAX).collect();
        peer.detector.note_unheard(now, &unheard);
        let packet = Packet::Unheard(unheard);
        for learner in self.learners.values_mut() {
            if !learner.is_serving() || !learner.features.is_zkd() {
                continue;
            }
            // The list only shrinks, so an empty one is sent only once.
            if !learner.knows_all_heard {
                peer.outbox.send_to_learner(learner.link, &packet);
            }
            learner.knows_all_heard = broadcast.unheard.is_empty();
        }
    }

    /// Sends a snapshot, which needs no disk, to the learners that have waited too long for txns from this server's log.
    pub(super) fn give_up_reading(&mut self, peer: &mut PeerState, now: Now) {
        let is_stalled = peer.detector.log_stalled_for(now) >= DISK_STALL;
        let wait_max = peer.sync_limit().min(peer.init_limit() / 2);
        let is_overdue = |learner: &&LearnerHandler| {
            let awaits_log = matches!(learner.stage, LearnerStage::ReadingLog { .. });
            let has_waited_too_long = now.instant > learner.heard_at + wait_max;
            awaits_log && (is_stalled || has_waited_too_long)
        };
        for link in self.learners.values().filter(is_overdue).map(|learner| learner.link).collect::<Vec<_>>() {
            self.log_read(peer, link, None);
        }
    }

    /// Ends the role if this server's log makes no progress, and the other voters are a quorum without it. They elect one of
    /// themselves, because this server takes part in no election until its log is flushed (F3).
    pub(super) fn check_disk(&self, peer: &mut PeerState, now: Now) -> Outcome {
        let stall = LogStall::of(peer, now);
        if !stall.is_too_long(peer) {
            return Ok(());
        }
        if !self.has_quorum_of(peer, OwnVote::Excluded, |learner| stall.spares(learner, peer, now)) {
            return Ok(());
        }
        peer.detector.disk_failures.fail(now.instant);
        let stalled_for = stall.duration;
        Err(Leave::because(format!(
            "its disk has not completed a write for {stalled_for} ms, and the other servers can go on without it"
        )))
    }
}

/// A time in which the leader's log makes no progress.
struct LogStall {
    duration: Millis,
    /// Whether so many txns wait for the disk that packets are left unread. Then no ACK is seen and nothing is committed, and
    /// followers seem to lag or to be silent.
    is_backlogged: bool,
}

impl LogStall {
    fn of(peer: &PeerState, now: Now) -> Self {
        let is_recent = |at: Instant| now.instant <= at + peer.peer_timeout();
        Self {
            duration: peer.detector.log_stalled_for(now),
            is_backlogged: peer.detector.backlogged_at.is_some_and(is_recent),
        }
    }

    /// Whether the stall is worth an election.
    fn is_too_long(&self, peer: &PeerState) -> bool {
        let always_tolerated = DISK_STALL.max(2 * peer.silence_max());
        if self.duration < always_tolerated {
            return false;
        }
        if self.is_backlogged {
            return true;
        }
        // The followers still commit without this disk. An election would renew the session of a client that seems dead (F4).
        self.duration >= peer.log_stall_max() && !peer.detector.has_overdue_session
    }

    /// Whether a follower's disk seems to be spared by the stall, so that an ensemble without this leader would do better.
    fn spares(&self, learner: &LearnerHandler, peer: &PeerState, now: Now) -> bool {
        if !learner.is_synced() {
            // It may be waiting for nothing but this leader's disk.
            return true;
        }
        let is_ahead = learner.acked > peer.log.durable.zxid();
        if self.is_backlogged {
            // Its ACKs may be among the unread packets, so its lag tells nothing.
            let seems_unread = now.instant > learner.heard_at + peer.peer_timeout() / 2;
            return is_ahead || seems_unread;
        }
        let keeps_up = learner.lag(now.instant) <= self.duration / 4;
        is_ahead && keeps_up
    }
}
