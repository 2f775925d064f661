//! Leading without the other of two voters, while the oracle allows it.

use super::Leader;
use crate::replication::peer::leave::Outcome;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::Oracle;
use crate::time::Now;
use crate::wire::ids::LinkId;

impl Leader {
    /// The connection of the other voter, if it is sent proposals.
    pub(super) fn other_voter(&self, peer: &PeerState) -> Option<LinkId> {
        let mut learners = self.learners.values().filter(|learner| learner.is_forwarded_to());
        let voter = learners.find(|learner| learner.follower().is_some_and(|sid| peer.members().is_voter(sid)));
        voter.map(|learner| learner.link)
    }

    /// From NEWLEADER on, commits wait for the other voter, whatever the oracle says. So a follower that serves has everything that is
    /// committed, and the oracle may turn to it.
    pub(super) fn oracle_for_commits(&self, peer: &PeerState) -> Oracle {
        match peer.oracle() {
            Oracle::Allows(_) if self.other_voter(peer).is_some() => Oracle::Denies,
            oracle => oracle,
        }
    }

    /// Commits the proposals that have waited for a follower which is gone.
    pub(super) fn commit_alone(&mut self, peer: &mut PeerState, now: Now) {
        if let Oracle::Allows(_) = self.oracle_for_commits(peer) {
            self.commit(peer, now);
        }
    }

    /// The oracle has changed its answer: the quorum that this leader waits for may be complete, or its quorum may be lost.
    pub(in crate::replication::peer) fn oracle_changed(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        self.check_quorum_at_once();
        self.try_agree(peer, now);
        self.try_join(peer, now);
        self.try_begin(peer, now)
    }
}
