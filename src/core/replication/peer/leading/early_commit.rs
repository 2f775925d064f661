//! Lets a follower commit without waiting for COMMIT, where it and the leader are a quorum (rules P1 to P4 of
//! docs/internals/replication.md).

use super::Leader;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{Oracle, Packet};
use crate::time::Now;
use crate::wire::ids::{LinkId, Zxid};

impl Leader {
    /// Rule P3. A learner has rejoined with a flushed log that ends at `last`, which stands in for the ACKs that were lost.
    pub(super) fn settle_early_commits(&mut self, peer: &mut PeerState, now: Now, link: LinkId, last: Zxid) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let Some(&announced) = learner.sid.and_then(|sid| self.announced.get(&sid)) else { return };
        // A learner that asks for a snapshot does not tell what it has, so it may have committed all that it was told of.
        let has_told_its_log = last > Zxid::ZERO;
        let upto = if has_told_its_log { last.min(announced) } else { announced };
        if upto <= peer.log.committed {
            learner.may_have_committed = None;
            return;
        }
        learner.may_have_committed = Some(upto);
        if has_told_its_log && let Some(sid) = learner.follower() {
            self.acks.note(sid, upto);
            self.commit(peer, now);
        }
    }

    /// Tells each follower that forms a quorum with this leader how far the leader's log is flushed.
    pub(in crate::replication::peer) fn announce_flush(&mut self, peer: &mut PeerState) {
        let durable = peer.log.durable.zxid();
        if !peer.quorum().commits_early
            || durable <= peer.log.committed
            || !self.takes_writes()
            || peer.membership().pending().is_some()
            || self.digest_polls.waits_for_commits()
        {
            return;
        }
        for learner in self.learners.values() {
            if !learner.is_serving() || !learner.features.is_zkd() {
                continue;
            }
            let Some(follower) = learner.follower() else { continue };
            let quorums = peer.membership().quorums(Oracle::Absent);
            if !quorums.is_quorum(|sid| sid == peer.me() || sid == follower) {
                continue;
            }
            // A learner matches txns and SYNCs with its requests in order.
            let upto = self.confirmation.next_sync_of(learner.link).map_or(durable, |after| after.min(durable));
            let announced = self.announced.entry(follower).or_default();
            if upto > peer.log.committed.max(*announced) {
                *announced = upto;
                peer.outbox.send_to_learner(learner.link, &Packet::Flushed(upto));
            }
        }
    }
}
