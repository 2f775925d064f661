//! When a leader steps down although a quorum is connected: it hears none, or its own disk has stopped.

use std::collections::BTreeSet;

use super::{Leader, LeaderPhase};
use crate::replication::peer::core::Core;
use crate::replication::peer::learner_handler::{LearnerHandler, LearnerStage};
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::zab::{Oracle, Packet};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Sid;

/// How long a leader's log may make no progress if its backlog stops all commits. If twice the allowed silence is longer, that
/// applies instead.
const DISK_STALL: Millis = Millis(3000);
/// UNHEARD names at most this many sessions. The live ones among them soon make room for others.
const UNHEARD_MAX: usize = 1000;

impl Leader {
    /// Whether the followers for which `counts` is true form a quorum, with this server or without it.
    fn has_quorum_of(&self, core: &Core, with_me: bool, counts: impl Fn(&LearnerHandler) -> bool) -> bool {
        let counted = self.learners.values().filter(|learner| counts(learner));
        let counted: BTreeSet<Sid> = counted.filter_map(LearnerHandler::follower).collect();
        core.membership().quorums(Oracle::Absent).is_quorum(|sid| with_me && sid == core.me() || counted.contains(&sid))
    }

    /// Ends the role if a quorum is connected and none is heard. If this leader can still send, its followers would keep it, and
    /// could commit nothing. Apache servers may collect garbage for seconds: they have `syncLimit`. If the oracle allows it, the
    /// leader goes on without the silent follower instead.
    pub(super) fn check_silence(&mut self, core: &mut Core, now: Now) -> Outcome {
        let LeaderPhase::Broadcast(broadcast) = &self.phase else { return Ok(()) };
        let timeout = core.silence_max();
        let is_recent = |at: Instant| now.instant <= at + timeout;
        let is_heard = |learner: &LearnerHandler| is_recent(learner.heard_at) || learner.is_excused(now.instant);
        if broadcast.is_replaced()
            || is_recent(core.pauses.listening_since())
            || self.has_quorum_of(core, true, |learner| {
                learner.is_synced() && (is_heard(learner) || !learner.features.is_zkd())
            })
            || !self.has_quorum_of(core, true, LearnerHandler::is_synced)
        {
            return Ok(());
        }
        let (Oracle::Allows(_), Some(follower)) = (core.oracle(), self.other_voter(core)) else {
            core.detector.timed_out(now, core.me());
            return Err(Leave::because(format!(
                "a quorum is connected, but this leader has heard nothing from it for {timeout} ms (peerTimeoutMs)"
            )));
        };
        self.close(core, follower, "it is silent, and the oracle allows this leader to serve alone");
        Ok(())
    }

    /// If all voters are connected and no quorum can flush, no other leader could commit either. So this one keeps its followers,
    /// and reads go on (F3). An Apache follower may have lost an ACK, which only a new connection repairs.
    /// While only claims wait for the disks, a voter may be absent: giving up the others would stop the reads for no write.
    pub(super) fn excuse_common_stall(&mut self, core: &Core, now: Now) {
        let follows = |sid| {
            self.learners.values().any(|one| one.follower() == Some(sid) && one.is_serving() && one.features.is_zkd())
        };
        let is_absent = |sid| self.learners.values().all(|one| one.sid != Some(sid));
        let has_only_claims = core.has_only_claims_in_flight();
        if core.oracle() == Oracle::Absent
            && core.membership().pending().is_none()
            && core.members().voters().all(|sid| sid == core.me() || follows(sid) || has_only_claims && is_absent(sid))
        {
            self.learners.values_mut().for_each(|learner| learner.excuse_uncommitted(now.instant, core.log.committed));
        }
    }

    /// Tells the followers which sessions the next election would renew, although their clients may be dead (F4).
    pub(super) fn report_unheard(&mut self, core: &mut Core, now: Now) {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        let (sessions, since) = (&broadcast.coordinator.sessions, broadcast.since);
        broadcast.unheard.retain(|id| sessions.get(*id).is_some_and(|session| session.heartbeat.heard_at() <= since));
        let with_timeouts = broadcast.unheard.iter().filter_map(|&id| Some((id, sessions.get(id)?.timeout)));
        let unheard: Vec<_> = with_timeouts.take(UNHEARD_MAX).collect();
        core.detector.note_unheard(now, &unheard);
        let packet = Packet::Unheard(unheard);
        for learner in
            self.learners.values_mut().filter(|learner| learner.is_serving() && learner.features.takes_notices())
        {
            if !std::mem::replace(&mut learner.knows_all_heard, broadcast.unheard.is_empty()) {
                core.outbox.send_to_learner(learner.link, &packet);
            }
        }
    }

    /// Sends a snapshot, which needs no disk, to the learners that have waited too long for txns from this server's log.
    pub(super) fn give_up_reading(&mut self, core: &mut Core, now: Now) {
        let is_stalled = core.detector.log_stalled_for(now) >= DISK_STALL;
        let is_overdue = |learner: &&LearnerHandler| {
            matches!(learner.stage, LearnerStage::ReadingLog { .. })
                && (is_stalled || now.instant > learner.heard_at + core.sync_limit().min(core.init_limit() / 2))
        };
        for link in self.learners.values().filter(is_overdue).map(|learner| learner.link).collect::<Vec<_>>() {
            self.log_read(core, link, None);
        }
    }

    /// Ends the role if this server's log makes no progress, and the other voters are a quorum without it. They elect one of
    /// themselves, because this server takes part in no election until its log is flushed. A follower that is no faster does not
    /// count; one that is not synchronised yet does, because it may be waiting for this disk.
    pub(super) fn check_disk(&self, core: &mut Core, now: Now) -> Outcome {
        let (durable, stalled_for) = (core.log.durable.zxid(), core.detector.log_stalled_for(now));
        // Then ACKs are left unread, so nothing is committed, and followers seem to lag or to be silent.
        let is_backlogged = core.detector.backlogged_at.is_some_and(|at| now.instant <= at + core.peer_timeout());
        let is_too_long = stalled_for >= DISK_STALL.max(2 * core.silence_max())
            && (is_backlogged || stalled_for >= core.log_stall_max() && !core.detector.has_overdue_session);
        let is_faster = |learner: &LearnerHandler| {
            !learner.is_synced()
                || is_backlogged && now.instant > learner.heard_at + core.peer_timeout() / 2
                || learner.acked > durable && (is_backlogged || learner.lag(now.instant) <= stalled_for / 4)
        };
        if !is_too_long || !self.has_quorum_of(core, false, is_faster) {
            return Ok(());
        }
        core.detector.disk_failures.fail(now.instant);
        Err(Leave::because(format!(
            "its disk has not completed a write for {stalled_for} ms, and the other servers can go on without it"
        )))
    }
}
