//! A committed txn is on stable storage on a quorum, and no crash removes a flushed txn (Zab, DSN 2011, section 4;
//! zab.md 5 and 6; ZOOKEEPER-3911, -4646, -4785).

use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Zxid;

use super::super::plan::node;
use super::lineage::Lineage;

/// The end of each server's log, and the part of it that is flushed.
pub(crate) struct Durability {
    /// The last txn of each log, flushed or not.
    pub(super) logged: Vec<Zxid>,
    pub(super) durable: Vec<Zxid>,
    /// What was flushed on a disk that has lost it since. An ACK for it may still be under way.
    lost: Vec<Zxid>,
    /// The zxid to which a log is being truncated, or that of a leader's database that is replacing it.
    cutting: Vec<Option<Zxid>>,
    /// What was flushed before a leader's snapshot was written. Its files may remain, and be preferred at a start, until the
    /// server joins the epoch.
    replaced: Vec<Option<Zxid>>,
    /// The voter that the oracle has allowed to serve alone since both voters last served together. Its disk is a quorum.
    pub(crate) may_be_alone: Option<usize>,
}

impl Durability {
    pub(super) fn new(servers: usize) -> Self {
        let zero = vec![Zxid::ZERO; servers];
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
    pub(super) fn recovered(&mut self, lineage: &Lineage, node: usize, zxid: Zxid, is_lost: bool) {
        let durable = self.durable[node];
        let mut cut = self.cutting[node].take().into_iter().chain(self.replaced[node].take());
        assert!(
            lineage.holds(zxid, durable)
                || cut.any(|cut| lineage.holds(zxid, cut))
                // A server that has lost files knows that until it has removed their remains.
                || is_lost && self.lost[node] > Zxid::ZERO,
            "[durability] server {} comes back with {zxid}, and {durable} was flushed",
            node + 1
        );
        (self.logged[node], self.durable[node]) = (zxid, zxid);
    }

    /// A txn that some logs may end with has turned out to stand for the one before it.
    pub(super) fn make_canonical(&mut self, lineage: &Lineage) {
        let ends = self.logged.iter_mut().chain(&mut self.durable).chain(&mut self.lost);
        let cuts = self.cutting.iter_mut().chain(&mut self.replaced).flatten();
        ends.chain(cuts).for_each(|zxid| *zxid = lineage.canonical(*zxid));
    }

    /// The last txn that a server has flushed.
    pub(crate) fn flushed_on(&self, node: usize) -> Zxid {
        self.durable[node]
    }

    /// A fault has removed flushed txns.
    pub(super) fn lose(&mut self, node: usize) {
        self.lost[node] = std::mem::take(&mut self.durable[node]);
        (self.logged[node], self.cutting[node]) = (Zxid::ZERO, None);
    }

    /// The log is flushed up to `zxid`.
    pub(super) fn flushed(&mut self, node: usize, zxid: Zxid) {
        self.durable[node] = self.durable[node].max(zxid);
    }

    /// A truncation begins: a crash may now leave or remove any later txn.
    pub(super) fn cutting(&mut self, node: usize, zxid: Zxid) {
        self.cutting[node] = Some(zxid);
    }

    /// The truncation is complete.
    pub(super) fn cut(&mut self, lineage: &Lineage, node: usize, zxid: Zxid) {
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
    pub(super) fn installed(&mut self, node: usize, zxid: Zxid) {
        self.logged[node] = zxid;
        self.cutting[node] = Some(zxid);
    }

    /// A snapshot that includes all txns up to `zxid` is on disk.
    pub(super) fn snapshot(&mut self, lineage: &Lineage, node: usize, zxid: Zxid) {
        let is_installed = self.cutting[node].take_if(|cut| *cut == zxid).is_some();
        if is_installed {
            self.replaced[node] = Some(self.durable[node]);
        }
        if is_installed || !lineage.holds(self.durable[node], zxid) {
            self.durable[node] = zxid;
        }
    }

    /// A server has joined an epoch, or removed the files that a leader's snapshot has replaced.
    pub(super) fn replacement_ended(&mut self, node: usize) {
        self.replaced[node] = None;
    }

    /// Checks that a quorum of the voters has flushed a committed txn, in each configuration that counts. Once files were set back, a
    /// leader's may keep only half of those voters.
    pub(super) fn committed(&self, lineage: &Lineage, name: &str, zxid: Zxid, members: &[Ensemble], may_be_half: bool) {
        if self.may_be_alone.is_some_and(|node| lineage.holds(self.durable[node], zxid)) {
            return;
        }
        for members in members {
            let has_it = |sid| [&self.durable, &self.lost].iter().any(|of| lineage.holds(of[node(sid)], zxid));
            let is_in_every_quorum = !members.is_quorum(|sid| !has_it(sid));
            assert!(
                members.is_quorum(has_it) || may_be_half && is_in_every_quorum,
                "[durability] {name} commits {zxid}, which no quorum of {} has flushed: {:?}",
                members.text().replace('\n', " "),
                self.durable
            );
        }
    }
}
