//! What the I/O layer tells and asks a server about damage to its files.

use super::core::RepairState;
use super::server::QuorumPeer;
use crate::database::storage::epochs::Epochs;
use crate::replication::zab::{Ensemble, EnsembleRecord};
use crate::time::{Instant, Now};
use crate::wire::ids::{Sid, Zxid};

/// R2: whether the other members can have a leader without `me`, so that `me` need not have the only copy of a txn.
#[must_use]
pub fn can_be_repaired(me: Sid, members: &Ensemble, has_oracle: bool) -> bool {
    members.is_quorum(|sid| sid != me) || has_oracle && members.voters().count() == 2
}

/// What the files of a server have to contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedFiles {
    /// When the server's role began. Files are truncated or replaced only between two roles.
    pub role_since: Instant,
    /// The newest snapshot and the log lead at least to this txn.
    pub durable: Zxid,
    /// The epoch files and `ensembleRecord`; `None` on a standalone server.
    pub member: Option<(Epochs, EnsembleRecord)>,
}

impl QuorumPeer {
    /// Lets a member that was just created repair itself.
    #[must_use]
    pub fn with_repair_state(mut self, now: Now, state: RepairState) -> Self {
        self.core.set_repair_state(now, state);
        self
    }

    /// What a scrub has to find; `None` while this server does not serve, or if it keeps nothing on disk.
    #[must_use]
    pub fn expected_files(&self) -> Option<ExpectedFiles> {
        let core = &self.core;
        let is_member = self.election.is_some();
        let serves = self.writes_snapshots() && core.is_free() && (!is_member || core.role_status.epoch > 0);
        serves.then(|| ExpectedFiles {
            role_since: core.role_status.serving_since,
            durable: core.log.durable.zxid(),
            member: is_member.then(|| (core.epochs, core.provenance.record.clone())),
        })
    }

    /// Writes the epoch files and `ensembleRecord` again, because a scrub has found them damaged.
    pub fn rewrite_epoch_files(&mut self) {
        self.core.rewrite_epoch_files();
    }
}
