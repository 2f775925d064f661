//! Discovery, the first phase of Zab: how a leader finds the number of its epoch (zab.md 3).

use std::collections::BTreeSet;

use super::quorums::Quorums;
use crate::wire::ids::{Epoch, Sid};

/// Collects the accepted epochs of servers. Once a quorum has reported them, the new epoch is the next one above all of them.
#[derive(Clone, Debug)]
pub struct EpochAgreement {
    highest: Epoch,
    told: BTreeSet<Sid>,
    agreed: Option<Epoch>,
}

impl EpochAgreement {
    /// Begins with the accepted epoch of the leader, `me`.
    #[must_use]
    pub fn new(me: Sid, accepted: Epoch) -> Self {
        Self { highest: accepted, told: BTreeSet::from([me]), agreed: None }
    }

    /// A server reports its accepted epoch. A server without a vote (`sid` is `None`) can raise the new epoch, but does not count
    /// towards the quorum. Once the epoch is agreed, nothing changes it.
    pub fn tell(&mut self, sid: Option<Sid>, accepted: Epoch) {
        if self.agreed.is_none() {
            self.highest = self.highest.max(accepted);
            self.told.extend(sid);
        }
    }

    /// The new epoch, once a quorum has reported its accepted epochs. `None` as well if one of those is the last possible epoch.
    pub fn agree(&mut self, quorums: Quorums<'_>) -> Option<Epoch> {
        if self.agreed.is_none() && quorums.is_quorum(|sid| self.told.contains(&sid)) {
            self.agreed = self.highest.checked_add(1);
        }
        self.agreed
    }
}
