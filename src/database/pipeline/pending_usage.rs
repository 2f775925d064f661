//! What the txns in flight add to the tree's memory, to quotas and to the ephemerals of sessions. With it, limits hold exactly.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::database::tree::{QuotaUsage, ZNODE_BYTES};
use crate::wire::ids::{SessionId, Zxid};

/// A change of one znode's size, or the deletion of a session's ephemerals.
#[derive(Debug)]
pub(super) struct UsageChange {
    pub(super) zxid: Zxid,
    /// The number of znodes and the bytes of data that it adds.
    pub(super) added: QuotaUsage,
    /// By how much the memory of the tree grows.
    pub(super) memory_bytes: i64,
    /// The path of the quota that it counts towards.
    pub(super) quota: Option<Arc<str>>,
    /// The owner of an ephemeral that is created or deleted, if ephemerals are counted.
    pub(super) owner: Option<SessionId>,
}

/// The sums of the changes that are proposed and not applied yet.
#[derive(Debug, Default)]
pub(super) struct PendingUsage {
    changes: VecDeque<UsageChange>,
    memory_bytes: i64,
    quotas: BTreeMap<Arc<str>, QuotaUsage>,
    ephemerals: BTreeMap<SessionId, i64>,
}

/// By how much the tree's memory grows, bytes.
pub(super) const fn memory_growth(added: QuotaUsage, path_length: usize) -> i64 {
    added.bytes + added.count * (ZNODE_BYTES as i64 + path_length as i64)
}

impl PendingUsage {
    pub(super) fn add(&mut self, change: UsageChange) {
        self.count(&change, 1);
        self.changes.push_back(change);
    }

    /// Removes the changes up to `zxid`, which the tree now contains.
    pub(super) fn applied(&mut self, zxid: Zxid) {
        while let Some(change) = self.changes.pop_front_if(|change| change.zxid <= zxid) {
            self.count(&change, -1);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Removes all changes but the first `len`.
    pub(super) fn truncate(&mut self, len: usize) {
        for change in self.changes.split_off(len) {
            self.count(&change, -1);
        }
    }

    fn count(&mut self, change: &UsageChange, sign: i64) {
        self.memory_bytes += sign * change.memory_bytes;
        if let Some(quota) = &change.quota {
            let sum = self.quotas.entry(Arc::clone(quota)).or_default();
            (sum.count, sum.bytes) = (sum.count + sign * change.added.count, sum.bytes + sign * change.added.bytes);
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
