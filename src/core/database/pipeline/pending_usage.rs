//! What the txns in flight add to the tree's memory, to quotas and to the ephemerals of sessions. With it, limits hold exactly.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::database::tree::{QuotaUsage, ZNODE_BYTES};
use crate::wire::ids::{SessionId, Zxid};

/// A change that counts towards a quota, or towards a session's ephemerals.
#[derive(Debug)]
pub(super) struct UsageChange {
    pub(super) zxid: Zxid,
    /// The number of znodes and the bytes of data that it adds.
    pub(super) added: QuotaUsage,
    /// The path of the quota that it counts towards.
    pub(super) quota: Option<Arc<str>>,
    /// The owner of an ephemeral that is created or deleted, if ephemerals are counted.
    pub(super) owner: Option<SessionId>,
}

/// The sums of the changes that are proposed and not applied yet.
#[derive(Debug, Default)]
pub(super) struct PendingUsage {
    /// By how much each change lets the memory of the tree grow.
    growths: VecDeque<(Zxid, i64)>,
    /// The sum of `growths`.
    memory_bytes: i64,
    changes: VecDeque<UsageChange>,
    /// The sums of `changes` by the path of the quota. Sums of zero are left out.
    quotas: BTreeMap<Arc<str>, QuotaUsage>,
    /// The number of ephemerals that `changes` add, by owner. Sums of zero are left out.
    ephemerals: BTreeMap<SessionId, i64>,
}

/// The lengths of the queues of a [`PendingUsage`] before a multi.
#[derive(Clone, Copy, Debug)]
pub(super) struct UsageSavepoint {
    growths: usize,
    changes: usize,
}

/// By how much the tree's memory grows, bytes.
pub(super) const fn memory_growth(added: QuotaUsage, path_length: usize) -> i64 {
    let bytes_per_znode = ZNODE_BYTES as i64 + path_length as i64;
    added.bytes + added.count * bytes_per_znode
}

impl PendingUsage {
    #[inline]
    pub(super) fn add_memory(&mut self, zxid: Zxid, bytes: i64) {
        self.memory_bytes += bytes;
        self.growths.push_back((zxid, bytes));
    }

    pub(super) fn add(&mut self, change: UsageChange) {
        self.count(&change, 1);
        self.changes.push_back(change);
    }

    /// Removes the changes up to `zxid`, which the tree now contains.
    #[inline]
    pub(super) fn applied(&mut self, zxid: Zxid) {
        while let Some((_, bytes)) = self.growths.pop_front_if(|(of, _)| *of <= zxid) {
            self.memory_bytes -= bytes;
        }
        if !self.changes.is_empty() {
            self.changes_applied(zxid);
        }
    }

    #[inline(never)]
    fn changes_applied(&mut self, zxid: Zxid) {
        while let Some(change) = self.changes.pop_front_if(|change| change.zxid <= zxid) {
            self.count(&change, -1);
        }
    }

    /// What [`PendingUsage::roll_back`] goes back to.
    pub(super) fn savepoint(&self) -> UsageSavepoint {
        UsageSavepoint { growths: self.growths.len(), changes: self.changes.len() }
    }

    /// Removes the changes that were added since the savepoint.
    pub(super) fn roll_back(&mut self, to: UsageSavepoint) {
        for (_, bytes) in self.growths.drain(to.growths..) {
            self.memory_bytes -= bytes;
        }
        for change in self.changes.split_off(to.changes) {
            self.count(&change, -1);
        }
    }

    /// Adds a change to the sums if `sign` is 1, and takes it out of them if `sign` is -1.
    fn count(&mut self, change: &UsageChange, sign: i64) {
        if let Some(quota) = &change.quota {
            let sum = self.quotas.entry(Arc::clone(quota)).or_default();
            sum.count += sign * change.added.count;
            sum.bytes += sign * change.added.bytes;
            if *sum == QuotaUsage::default() {
                self.quotas.remove(quota);
            }
        }
        if let Some(owner) = change.owner {
            let sum = self.ephemerals.entry(owner).or_default();
            *sum += sign * change.added.count;
            if *sum == 0 {
                self.ephemerals.remove(&owner);
            }
        }
    }

    pub(super) const fn memory_bytes(&self) -> i64 {
        self.memory_bytes
    }

    pub(super) fn quota(&self, subject: &str) -> QuotaUsage {
        self.quotas.get(subject).copied().unwrap_or_default()
    }

    pub(super) fn ephemerals(&self, session: SessionId) -> i64 {
        self.ephemerals.get(&session).copied().unwrap_or(0)
    }
}
