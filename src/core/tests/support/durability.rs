//! A committed txn is on stable storage on a quorum, and no crash removes a flushed txn (Zab, DSN 2011, section 4;
//! zab.md 5 and 6; ZOOKEEPER-3911, -4646, -4785).

use std::fmt::{Debug, Display};

use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Sid;

use super::agreement::Histories;

/// The end of each server's log, and the part of it that is flushed. Server 1 has the index 0.
pub(crate) struct Durability<End> {
    /// The last txn of each log, flushed or not.
    pub(crate) logged: Vec<End>,
    pub(crate) durable: Vec<End>,
    /// What was flushed on a disk that has lost it since. An ACK for it may still be under way.
    lost: Vec<End>,
    /// The zxid to which a log is being truncated, or that of a leader's database that is replacing it.
    cutting: Vec<Option<End>>,
    /// What was flushed before a leader's snapshot was written. Its files may remain, and be preferred at a start, until the
    /// server joins the epoch.
    replaced: Vec<Option<End>>,
    /// The voter that the oracle has allowed to serve alone since both voters last served together. Its disk is a quorum.
    pub(crate) may_be_alone: Option<usize>,
}

impl<End: Copy + Default + Ord + Debug + Display> Durability<End> {
    pub(crate) fn new(servers: usize) -> Self {
        let zero = vec![End::default(); servers];
        Self {
            logged: zero.clone(),
            durable: zero.clone(),
            lost: zero,
            cutting: vec![None; servers],
            replaced: vec![None; servers],
            may_be_alone: None,
        }
    }

    /// A server has restarted, and its log ends with `zxid`.
    pub(crate) fn recovered(&mut self, lineage: &impl Histories<End>, node: usize, zxid: End, is_lost: bool) {
        let durable = self.durable[node];
        let mut cut = self.cutting[node].take().into_iter().chain(self.replaced[node].take());
        assert!(
            lineage.holds(zxid, durable)
                || cut.any(|cut| lineage.holds(zxid, cut))
                // A server that has lost files knows that until it has removed their remains.
                || is_lost && self.lost[node] > End::default(),
            "[durability] server {} comes back with {zxid}, and {durable} was flushed",
            node + 1
        );
        (self.logged[node], self.durable[node]) = (zxid, zxid);
    }

    /// A txn that some logs may end with has turned out to stand for the one before it.
    pub(crate) fn make_canonical(&mut self, canonical: impl Fn(End) -> End) {
        let ends = self.logged.iter_mut().chain(&mut self.durable).chain(&mut self.lost);
        let cuts = self.cutting.iter_mut().chain(&mut self.replaced).flatten();
        ends.chain(cuts).for_each(|zxid| *zxid = canonical(*zxid));
    }

    /// The last txn that a server has flushed.
    pub(crate) fn flushed_on(&self, node: usize) -> End {
        self.durable[node]
    }

    /// A fault has removed flushed txns.
    pub(crate) fn lose(&mut self, node: usize) {
        self.lost[node] = std::mem::take(&mut self.durable[node]);
        (self.logged[node], self.cutting[node]) = (End::default(), None);
    }

    /// The log is flushed up to `zxid`.
    pub(crate) fn flushed(&mut self, node: usize, zxid: End) {
        self.durable[node] = self.durable[node].max(zxid);
    }

    /// A truncation begins: a crash may now leave or remove any later txn.
    pub(crate) fn cutting(&mut self, node: usize, zxid: End) {
        self.cutting[node] = Some(zxid);
    }

    /// The truncation has not begun after all.
    pub(crate) fn uncut(&mut self, node: usize) {
        self.cutting[node] = None;
    }

    /// The truncation is complete.
    pub(crate) fn cut(&mut self, lineage: &impl Histories<End>, node: usize, zxid: End) {
        assert!(
            lineage.holds(self.logged[node], zxid),
            "[durability] server {} is cut to {zxid}, and its log with {} does not lead there",
            node + 1,
            self.logged[node]
        );
        self.cutting[node] = None;
        (self.logged[node], self.durable[node]) = (zxid, zxid);
    }

    /// A leader's database replaces that of a server. Once it is on disk, the server's earlier txns may be removed.
    pub(crate) fn installed(&mut self, node: usize, zxid: End) {
        self.logged[node] = zxid;
        self.cutting[node] = Some(zxid);
    }

    /// A snapshot that includes all txns up to `zxid` is on disk.
    pub(crate) fn snapshot(&mut self, lineage: &impl Histories<End>, node: usize, zxid: End) {
        let is_installed = self.cutting[node].take_if(|cut| *cut == zxid).is_some();
        if is_installed {
            self.replaced[node] = Some(self.durable[node]);
        }
        if is_installed || !lineage.holds(self.durable[node], zxid) {
            self.durable[node] = zxid;
        }
    }

    /// A server begins to remove everything after `zxid` from its disk. A crash may now leave or remove any of that.
    pub(crate) fn forgetting(&mut self, lineage: &impl Histories<End>, node: usize, zxid: End) {
        if lineage.holds(self.durable[node], zxid) {
            self.durable[node] = zxid;
        }
    }

    /// A server has removed everything after `zxid` from its disk.
    pub(crate) fn forgotten(&mut self, node: usize, zxid: End) {
        self.durable[node] = zxid;
        self.replacement_ended(node);
    }

    /// A server has joined an epoch, or removed the files that a leader's snapshot has replaced.
    pub(crate) fn replacement_ended(&mut self, node: usize) {
        self.replaced[node] = None;
    }

    /// Checks that a quorum of the voters has flushed a committed txn, in each configuration that counts.
    pub(crate) fn committed(&self, lineage: &impl Histories<End>, name: &str, zxid: End, members: &[Ensemble]) {
        if self.may_be_alone.is_some_and(|node| lineage.holds(self.durable[node], zxid)) {
            return;
        }
        for members in members {
            let has_it =
                |Sid(id)| [&self.durable, &self.lost].iter().any(|of| lineage.holds(of[id as usize - 1], zxid));
            assert!(
                members.is_quorum(has_it),
                "[durability] {name} commits {zxid}, which no quorum of {} has flushed: {:?}",
                members.text().replace('\n', " "),
                self.durable
            );
        }
    }
}
