//! When a leader steps down although a quorum is connected: it hears none, or its own disk has stopped.

use std::collections::BTreeSet;

use super::{Leader, LeaderPhase};
use crate::replication::peer::core::Core;
use crate::replication::peer::learner_handler::{LearnerHandler, LearnerStage};
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::zab::Oracle;
use crate::wire::ids::{Now, Sid, Zxid};

/// How long a leader's log may make no progress, ms. If twice `peerTimeoutMs` is longer, that applies instead. The followers
/// commit without it meanwhile.
const DISK_STALL_MS: u64 = 3000;

/// The end of the leader's flushed log while txns wait for the disk, and since when it has been there, ms.
pub(super) type DiskStall = Option<(Zxid, u64)>;

impl Leader {
    /// Whether the synchronised followers for which `counts` is true form a quorum, with this server or without it.
    fn has_quorum_of(&self, core: &Core, with_me: bool, counts: impl Fn(&LearnerHandler) -> bool) -> bool {
        let counted = self.learners.values().filter(|learner| learner.stage >= LearnerStage::Synced && counts(learner));
        let counted: BTreeSet<Sid> = counted.filter_map(LearnerHandler::follower).collect();
        core.membership().quorums(Oracle::Absent).is_quorum(|sid| with_me && sid == core.me() || counted.contains(&sid))
    }

    /// Ends the role if a quorum is connected and none is heard. If this leader can still send, its followers would keep it, and
    /// could commit nothing. Apache servers may collect garbage for seconds: they have `syncLimit`. If the oracle allows it, the
    /// leader goes on without the silent follower instead.
    pub(super) fn check_silence(&mut self, core: &mut Core, now: Now) -> Outcome {
        let LeaderPhase::Broadcast(broadcast) = &self.phase else { return Ok(()) };
        let timeout_ms = core.peer_timeout_ms();
        let is_recent = |at_ms: u64| now.steady_ms <= at_ms + timeout_ms;
        if broadcast.is_replaced()
            || is_recent(core.pauses.listening_since_ms())
            || self.has_quorum_of(core, true, |learner| is_recent(learner.heard_ms) || !learner.is_zkd())
            || !self.has_quorum_of(core, true, |_| true)
        {
            return Ok(());
        }
        let (Oracle::Allows(_), Some(follower)) = (core.oracle(), self.other_voter(core)) else {
            return Err(Leave::because(format!(
                "a quorum is connected, but this leader has heard nothing from it for {timeout_ms} ms (peerTimeoutMs)"
            )));
        };
        self.close(core, follower, "it is silent, and the oracle allows this leader to serve alone");
        Ok(())
    }

    /// Ends the role if this server's log makes no progress, and a quorum of other servers has flushed more. They elect one of
    /// themselves, because this server takes part in no election until its log is flushed.
    pub(super) fn check_disk(&mut self, core: &Core, now: Now) -> Outcome {
        let durable = core.log.durable.zxid();
        self.disk_stall.take_if(|(at, _)| *at != durable);
        if core.is_log_synced() {
            return Ok(());
        }
        let (_, since_ms) = *self.disk_stall.get_or_insert((durable, now.steady_ms));
        let stalled_ms = now.steady_ms - since_ms;
        if stalled_ms < DISK_STALL_MS.max(2 * core.peer_timeout_ms())
            || !self.has_quorum_of(core, false, |learner| learner.acked > durable)
        {
            return Ok(());
        }
        Err(Leave::because(format!(
            "its disk has not completed a write for {stalled_ms} ms, and the other servers can go on without it"
        )))
    }
}
