//! What holds for a learner between any two inputs. The simulator and the scenarios check it; a server never does.

use super::synchronisation::SyncStep;
use super::{Learner, LearnerPhase};
use crate::replication::peer::state::PeerState;
use crate::replication::zab::HistoryState;

impl Learner {
    /// Panics if an invariant of the learner is broken.
    pub(in crate::replication::peer) fn check_invariants(&self, peer: &PeerState) {
        let epochs = peer.epochs;
        let last = peer.log.last;

        // Clients are served from UPTODATE on, and in the leader's epoch.
        let served_epoch = peer.role_status.epoch;
        assert!(served_epoch == self.epoch().unwrap_or(0), "epoch {served_epoch} is served in another phase");
        // The leader's messages wait only for work on files, whose end handles them.
        let is_truncating = matches!(self.phase, LearnerPhase::Truncating(_));
        let may_wait = is_truncating || peer.snapshots.is_writing_file();
        assert!(self.inbox.is_empty() || may_wait, "messages of the leader wait for nothing");

        match &self.phase {
            LearnerPhase::Connecting | LearnerPhase::AwaitingEpoch | LearnerPhase::Refused => {}
            LearnerPhase::AcceptingEpoch(epoch) => {
                // An older epoch is refused, and one that is accepted already needs no write.
                assert!(epochs.accepted < epoch.number, "epoch {} is being accepted after {epochs:?}", epoch.number);
            }
            LearnerPhase::AwaitingSync(epoch) => {
                // ACKEPOCH is a promise, so it is sent only when the epoch is on disk.
                assert!(epochs.accepted == epoch.number, "epoch {} is acknowledged with {epochs:?}", epoch.number);
            }
            LearnerPhase::Truncating(sync) | LearnerPhase::Synchronising(sync) => {
                let epoch = sync.epoch.number;
                // A learner makes no other promise while it follows this leader.
                assert!(epochs.accepted == epoch, "epoch {epoch} is being joined with {epochs:?}");
                // A txn that does not continue the history ends the synchronisation.
                let received = || sync.received.iter().map(|(zxid, _)| *zxid);
                assert!(received().is_sorted_by(|a, b| a < b), "the leader's txns are out of order");
                assert!(received().all(|zxid| zxid <= sync.last), "a txn was received after the last one");
                // The history is on disk before the epoch, and the epoch before the ACK of NEWLEADER (ZOOKEEPER-4643, -4646).
                if matches!(sync.step, SyncStep::Joining | SyncStep::Joined) {
                    let is_logged = received().all(|zxid| zxid > sync.committed_at_new_leader);
                    assert!(is_logged && peer.is_log_synced(), "epoch {epoch} is joined without its history");
                }
                if sync.step == SyncStep::Joined {
                    assert!(epochs.current == epoch, "NEWLEADER of epoch {epoch} is acknowledged with {epochs:?}");
                }
            }
            LearnerPhase::Serving(serving) => {
                let epoch = serving.epoch;
                let epoch_start = serving.epoch_start();
                let committed = peer.log.committed;
                // UPTODATE is accepted only after the ACK of NEWLEADER, when the leader's history and epoch are on disk.
                assert!(epochs.accepted == epoch && epochs.current == epoch, "epoch {epoch} is served with {epochs:?}");
                assert!(peer.provenance.state == HistoryState::Known, "a learner serves without a history");
                // UPTODATE commits the history before the epoch. After that, a txn is logged, committed and applied, in this order.
                assert!(epoch_start <= committed, "epoch {epoch} is served, but only {committed} is committed");
                assert!(committed <= last.max(epoch_start), "{committed} is committed, but the log ends at {last}");
                let applied = peer.database.read().last_zxid();
                assert!(applied <= committed, "{applied} is applied, but only {committed} is committed");
                // Each COMMIT is matched with the oldest proposal, so they wait in the order of the log.
                assert!(serving.pending.iter().is_sorted_by(|a, b| a < b), "proposals are out of order");
                assert!(serving.pending.iter().all(|zxid| *zxid <= last), "a proposal is not in the log");
                // Only a follower is an observer master, and observers cannot take a txn back.
                if let Some(observers) = &serving.observers {
                    assert!(!self.is_observer, "an observer is an observer master");
                    assert!(observers.passed_on <= committed, "{} is passed on uncommitted", observers.passed_on);
                }
            }
        }
    }
}
