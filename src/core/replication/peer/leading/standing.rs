//! Keeps up with which learners count under their IDs. That can change while they are connected: an entry appears or gets another
//! host, or a name gets another address.

use super::{Leader, LeaderPhase};
use crate::replication::peer::learner_handler::earlier_connection;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::Proof;
use crate::time::Now;
use crate::wire::ids::{LinkId, Sid, Zxid};

impl Leader {
    /// What a learner's certificate proves has changed.
    pub(in crate::replication::peer) fn learner_proved(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        proof: Proof,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.proof = proof;
        self.review_learner(peer, link);
        self.commit(peer, now);
    }

    /// Reviews all learners, if the members have changed. It has to precede whatever counts them.
    pub(super) fn review_learners(&mut self, peer: &mut PeerState) {
        if self.reviewed_changes == peer.members.changes {
            return;
        }
        self.reviewed_changes = peer.members.changes;
        for link in self.learners.keys().copied().collect::<Vec<_>>() {
            self.review_learner(peer, link);
        }
    }

    /// Whether the members have changed since [`Self::review_learners`].
    pub(in crate::replication::peer) const fn needs_review(&self, peer: &PeerState) -> bool {
        self.reviewed_changes != peer.members.changes
    }

    fn review_learner(&mut self, peer: &mut PeerState, link: LinkId) {
        let Some(learner) = self.learners.get(&link) else { return };
        let before = learner.sid;
        let after = learner.accepted_id(learner.claimed_sid, peer.membership());
        if after == before {
            return;
        }
        // A new connection goes through the handshake, and the search for a duplicate `myid`, under the right ID.
        let is_broadcasting = matches!(self.phase, LeaderPhase::Broadcast(_));
        let is_taken = earlier_connection(&self.learners, link, after).is_some();
        if !is_broadcasting || !learner.is_serving() || is_taken {
            self.close(peer, link, "the server.N entry with its myid has changed");
            return;
        }
        self.change_id(link, after);
        self.report_status(peer);
    }

    /// A learner stays connected, because the quorum of a reconfiguration may be waiting for its ACK.
    fn change_id(&mut self, link: LinkId, sid: Option<Sid>) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        if let Some(before) = learner.sid {
            self.acks.forget(before);
        }
        learner.sid = sid;
        if let Some(follower) = learner.follower()
            && learner.acked > Zxid::ZERO
        {
            self.acks.note(follower, learner.acked);
        }
    }
}
