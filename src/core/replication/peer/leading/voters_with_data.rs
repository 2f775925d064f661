//! Keeps the list of the voters that have had data, and passes it on (rule L1 of docs/internals/replication.md).
//!
//! An entry changes only when its voter is new or has lost its data, so an ordinary election writes nothing for it.

use std::collections::BTreeMap;

use super::{Leader, LeaderPhase};
use crate::replication::peer::state::PeerState;
use crate::replication::zab::StateSummary;
use crate::wire::ids::{LinkId, Sid, Zxid};

/// For each voter whose entry is being renewed: the last txn that this leader had when the voter came.
///
/// The entry is complete once it has a later txn. No earlier host with that ID can have that one.
pub(super) type Renewals = BTreeMap<Sid, Zxid>;

impl Leader {
    /// A server has reported its history for this epoch.
    pub(super) fn renew_entry_if_due(&mut self, peer: &PeerState, sid: Sid, history: StateSummary) {
        let is_listed = peer.losses.voters_with_data.contains_key(&sid);
        let has_lost_data =
            history == StateSummary::LOST || (history.is_valid() && peer.losses.has_forgotten(sid, history));
        if is_listed && has_lost_data {
            self.renewals.insert(sid, peer.log.last);
        }
    }

    /// A voter that has lost its data may have helped another leader since this one last heard its quorum. So it must not be what
    /// gives this leader its quorum back, and waits until the others have confirmed it.
    pub(super) fn hold_back_if_forgetful(&mut self, peer: &PeerState, link: LinkId) {
        let is_established = matches!(self.phase, LeaderPhase::Broadcast(_));
        let could_be_replaced = peer.quorums().is_quorum(|sid| sid != peer.me());
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let has_forgotten = learner.follower().is_some_and(|sid| self.renewals.contains_key(&sid));
        if is_established && could_be_replaced && has_forgotten {
            learner.awaited_round = Some(self.confirmation.request());
        }
    }

    /// A quorum has confirmed this round.
    pub(super) fn admit_forgetful_voters(&mut self, peer: &mut PeerState, round: u64) {
        let mut has_admitted = false;
        for learner in self.learners.values_mut() {
            has_admitted |= learner.awaited_round.take_if(|awaited| *awaited <= round).is_some();
        }
        if has_admitted {
            self.synchronise_waiting(peer);
        }
    }

    /// Adds the voters that have stored this leader's history. If the list has changed, stores it and sends it to the learners.
    pub(in crate::replication::peer) fn update_voters_with_data(&mut self, peer: &mut PeerState) {
        let Some(epoch) = self.epoch() else { return };
        let synced = self.learners.values().filter(|learner| learner.is_synced());
        let followers = synced.filter_map(|learner| Some((learner.follower()?, learner.acked)));
        let has_joined = peer.epochs.current == epoch;
        let own = has_joined.then_some((peer.me(), peer.log.durable.zxid()));
        let mut has_changed = false;
        for (sid, flushed) in followers.chain(own) {
            // A txn that is not committed may rightly be removed again.
            let kept = flushed.min(peer.log.committed);
            if self.renewals.get(&sid).is_some_and(|before| kept > *before && kept.counter() != 0) {
                self.renewals.remove(&sid);
                peer.losses.voters_with_data.insert(sid, kept);
                has_changed = true;
            } else if peer.membership().is_voter(sid) && !peer.losses.voters_with_data.contains_key(&sid) {
                peer.losses.voters_with_data.insert(sid, Zxid::ZERO);
                has_changed = true;
            }
        }
        if !has_changed {
            return;
        }
        peer.update_record();
        for learner in self.learners.values().filter(|learner| learner.is_forwarded_to()) {
            learner.send_voters_with_data(peer);
        }
    }
}
