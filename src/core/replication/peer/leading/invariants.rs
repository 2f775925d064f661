//! What holds for a leader between any two inputs. The simulator and the scenarios check it; a server never does.

use std::collections::BTreeSet;

use super::{Leader, LeaderPhase};
use crate::replication::peer::learner_handler::LearnerStage;
use crate::replication::peer::role_status::Mode;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{HistoryState, Oracle};

impl Leader {
    /// Panics if an invariant of the leader is broken.
    pub(in crate::replication::peer) fn check_invariants(&self, peer: &PeerState) {
        let last = peer.log.last;
        let durable = peer.log.durable.zxid();
        let committed = peer.log.committed;

        // Only a server with a known history is elected. It gives that history up only to yield to a member with data.
        assert!(peer.provenance.state == HistoryState::Known || self.yielding.is_some(), "a leader lacks its history");
        // A leader only appends to its log, and a flush covers nothing but what was appended.
        assert!(durable <= last, "the log is flushed up to {durable}, but ends at {last}");
        // Only a round that has begun can be answered.
        let round = self.confirmation.last_round();
        assert!(self.confirmation.confirmed_round() <= round, "a round is confirmed before it has begun");

        // A learner whose `myid` is in use waits without being admitted, so no voter has two connections in a quorum.
        let mut admitted = BTreeSet::new();
        for learner in self.learners.values() {
            if let Some(sid) = learner.sid {
                assert!(admitted.insert(sid), "{sid:?} is admitted twice");
            }
            let accepted = learner.accepted_id(learner.claimed_sid, peer.membership());
            assert!(learner.sid == accepted, "{:?} counts as {:?}", learner.proof, learner.sid);
            assert!(learner.answered_round <= round, "{:?} has answered a round that has not begun", learner.sid);
        }
        for link in self.duplicates.keys() {
            let stage = self.learners.get(link).map(|learner| learner.stage);
            assert!(stage == Some(LearnerStage::Connected), "a learner with a duplicate myid is at {stage:?}");
        }

        // Each phase lets learners take only the steps that its quorum has made safe.
        for learner in self.learners.values() {
            let stage = learner.stage;
            let fits_phase = match &self.phase {
                // There is no epoch to send yet.
                LeaderPhase::Discovery(_) => stage <= LearnerStage::Introduced,
                // UPTODATE says that the history is committed, which it is not yet.
                LeaderPhase::Establishment(phase) if phase.synchronises() => stage < LearnerStage::Serving,
                // No learner's history is changed before a quorum has shown that it has no newer one.
                LeaderPhase::Establishment(_) => stage <= LearnerStage::EpochSent || learner.awaits_sync(),
                // UPTODATE follows the ACK of NEWLEADER at once.
                LeaderPhase::Broadcast(_) => stage != LearnerStage::Synced,
            };
            assert!(fits_phase, "{:?} is at {stage:?}, which the leader's phase does not allow", learner.sid);
        }

        // The epoch was chosen above this server's promise, and a leader makes no other promise.
        if let Some(epoch) = self.phase.epoch() {
            assert!(peer.epochs.accepted <= epoch.number, "epoch {} is led after {:?}", epoch.number, peer.epochs);
        }

        let LeaderPhase::Broadcast(broadcast) = &self.phase else {
            // Until a quorum has this leader's history, it neither serves nor proposes, and lets no follower commit.
            assert!(peer.role_status.mode == Mode::Looking, "a leader serves before its epoch has begun");
            assert!(self.announced.is_empty(), "FLUSHED was sent before the epoch has begun");
            assert!(durable == last, "txns up to {last} are logged before the epoch has begun");
            return;
        };
        let epoch_start = broadcast.epoch.zxid();
        let proposed = broadcast.proposed;
        assert!(peer.role_status.epoch == broadcast.epoch.number, "a leader reports another epoch than its own");

        // Every input ends with sending the new proposals, and they all belong to this epoch.
        assert!(proposed == last.max(epoch_start), "{proposed} is proposed, but the log ends at {last}");
        assert!(proposed.epoch() == broadcast.epoch.number, "{proposed} is proposed in the epoch of {epoch_start}");
        // Beginning the epoch commits the history before it. After that, only proposals are committed, and only then applied.
        assert!(epoch_start <= committed, "the epoch of {epoch_start} has begun, but only {committed} is committed");
        assert!(committed <= proposed, "{committed} is committed, but only {proposed} is proposed");
        let applied = peer.database.read().last_zxid();
        assert!(applied <= committed, "{applied} is applied, but only {committed} is committed");

        // An ACK of a txn that was never proposed is ignored.
        for learner in self.learners.values() {
            assert!(learner.acked <= proposed, "{:?} has acknowledged {} of {proposed}", learner.sid, learner.acked);
        }
        // Every ACK is followed by a commit, so nothing that a quorum has acknowledged waits. The converse holds only at the
        // moment of the commit, because the ACKs of a follower are forgotten when it disconnects.
        if let Some(acknowledged) = self.acks.committed(peer.membership(), Oracle::Absent) {
            assert!(acknowledged <= proposed, "a quorum has acknowledged {acknowledged} of {proposed}");
            assert!(acknowledged <= committed || !self.takes_writes(), "{acknowledged} has a quorum and no commit");
        }
        // A follower that commits early takes FLUSHED as the leader's ACK (rule P1 of docs/internals/replication.md).
        for (follower, announced) in &self.announced {
            assert!(*announced <= durable, "{follower:?} was told of {announced}, but only {durable} is flushed");
        }
    }
}
