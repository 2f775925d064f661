//! What the I/O layer tells and asks a server about damage to its files.

use super::server::QuorumPeer;
use super::state::RepairState;
use crate::database::storage::epochs::Epochs;
use crate::database::storage::repair::Suspicion;
use crate::replication::zab::{Ensemble, EnsembleRecord};
use crate::time::{Instant, Now};
use crate::wire::ids::{Sid, Zxid};

/// R2: whether the other members can have a leader without `me`, so that `me` need not have the only copy of a txn.
pub(crate) fn can_be_repaired(me: Sid, members: &Ensemble, has_oracle: bool) -> bool {
    let others_are_a_quorum = members.is_quorum(|sid| sid != me);
    let other_may_serve_alone = has_oracle && members.voters().count() == 2;
    others_are_a_quorum || other_may_serve_alone
}

/// What the files of a server have to contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedFiles {
    /// When the server's role began. Files are truncated or replaced only between two roles.
    pub role_since: Instant,
    /// The newest snapshot and the log lead at least to this txn.
    pub durable: Zxid,
    /// The epoch files and `ensembleRecord`; `None` on a standalone server.
    pub member: Option<MemberFiles>,
}

/// The contents of the files that only a member of an ensemble has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberFiles {
    /// `acceptedEpoch` and `currentEpoch`.
    pub epochs: Epochs,
    /// `ensembleRecord`.
    pub record: EnsembleRecord,
}

impl QuorumPeer {
    /// Lets a member that was just created repair itself.
    #[must_use]
    pub fn with_repair_state(mut self, now: Now, state: RepairState) -> Self {
        self.state.set_repair_state(now, state);
        self
    }

    /// R8: set if the tree has failed its digests at a start.
    #[must_use]
    pub const fn suspicion(&self) -> Option<Suspicion> {
        self.state.suspicion()
    }

    /// What a scrub has to find; `None` while this server does not serve, or if it keeps nothing on disk.
    #[must_use]
    pub fn expected_files(&self) -> Option<ExpectedFiles> {
        let peer = &self.state;
        let is_member = self.election.is_some();
        let has_role = !is_member || peer.role_status.epoch > 0;
        if !has_role || !self.writes_snapshots() || !peer.is_disk_work_done() {
            return None;
        }
        Some(ExpectedFiles {
            role_since: peer.role_status.serving_since,
            durable: peer.log.durable.zxid(),
            member: if is_member {
                Some(MemberFiles { epochs: peer.epochs, record: peer.provenance.record.clone() })
            } else {
                None
            },
        })
    }

    /// Writes the epoch files and `ensembleRecord` again, because a scrub has found them damaged.
    pub fn rewrite_epoch_files(&mut self) {
        self.state.rewrite_epoch_files();
    }
}
