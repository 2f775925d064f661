//! Runs the simulator's checks of agreement and durability. They panic, so `UPDATE_SCENARIOS` cannot record a lost write.
//!
//! The simulator identifies a txn by its zxid. Scenarios have diverged histories, in which a zxid is used twice, so here a
//! txn is identified by its bytes and by the txn before it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::replication::peer::{Mode, Output};
use zkd_core::replication::zab::{Ensemble, LoggedTxn};
use zkd_core::wire::ids::Zxid;

use super::initial_files::txn;
use super::show::runs;
use super::support::agreement::{Agreement, Histories, changes_nothing};
use super::support::durability::Durability;
use super::support::environment::DiskChange;
use super::world::{Node, World};

/// The highest server ID in a scenario.
const NODE_MAX: usize = 9;

/// The last txn of a history. The default is the empty history.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct End {
    zxid: Zxid,
    /// Tells txns with the same zxid apart.
    number: usize,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (txn {})", self.zxid, self.number)
    }
}

/// All txns that any log ever had, except those that change nothing: a history is the same without them.
#[derive(Default)]
struct Txns {
    after: BTreeMap<(End, Bytes), End>,
    before: BTreeMap<End, End>,
}

impl Txns {
    fn extend(&mut self, mut last: End, txns: impl IntoIterator<Item = LoggedTxn>) -> End {
        for (zxid, body) in txns.into_iter().filter(|(_, body)| !changes_nothing(body)) {
            let new = End { zxid, number: self.before.len() + 1 };
            let end = *self.after.entry((last, body)).or_insert(new);
            self.before.insert(end, last);
            last = end;
        }
        last
    }

    /// A history, newest txn first.
    fn walk(&self, last: End) -> impl Iterator<Item = End> {
        std::iter::successors(Some(last), |end| self.before.get(end).copied())
    }

    /// The part of a history up to `zxid`.
    fn up_to(&self, last: End, zxid: Zxid) -> End {
        self.walk(last).find(|end| end.zxid <= zxid).unwrap_or_default()
    }
}

impl Histories<End> for Txns {
    fn holds(&self, later: End, earlier: End) -> bool {
        self.up_to(later, earlier.zxid) == earlier
    }
}

/// What has been logged, flushed and committed in a scenario.
pub(crate) struct Judge {
    txns: Txns,
    agreement: Agreement<End>,
    durability: Durability<End>,
    /// The snapshot that is on its way to a learner: its zxid and its history.
    transfers: BTreeMap<Node, (Zxid, End)>,
    /// The servers whose files a step has damaged or removed. They may start with less than they had flushed.
    pub(crate) damaged: BTreeSet<Node>,
    /// The servers that the oracle has allowed to serve alone.
    pub(crate) alone: BTreeSet<Node>,
    /// The logs of the servers that have started without loading their files.
    unloaded: BTreeMap<Node, End>,
    /// The losses that steps have announced, and that have not happened yet.
    pub(crate) expected_losses: Vec<String>,
}

fn index(node: Node) -> usize {
    node as usize - 1
}

impl Default for Judge {
    fn default() -> Self {
        Self {
            txns: Txns::default(),
            agreement: Agreement::default(),
            durability: Durability::new(NODE_MAX),
            transfers: BTreeMap::new(),
            damaged: BTreeSet::new(),
            alone: BTreeSet::new(),
            unloaded: BTreeMap::new(),
            expected_losses: Vec::new(),
        }
    }
}

impl Judge {
    /// The part of a server's log up to `zxid`.
    fn logged(&self, node: Node, zxid: Zxid) -> End {
        self.txns.up_to(self.durability.logged[index(node)], zxid)
    }

    fn initial_history(&mut self, zxids: impl IntoIterator<Item = Zxid>) -> End {
        self.txns.extend(End::default(), BTreeSet::from_iter(zxids).into_iter().map(txn))
    }

    /// A server gets a disk with these txns.
    pub(crate) fn new_disk(&mut self, node: Node, zxids: impl IntoIterator<Item = Zxid>) {
        let last = self.initial_history(zxids);
        self.durability.lose(index(node));
        self.durability.recovered(&self.txns, index(node), last, false);
    }

    /// A server has loaded its files up to `zxid`.
    pub(crate) fn started(&mut self, node: Node, zxid: Zxid) {
        let logged = self.durability.logged[index(node)];
        let durable = self.durability.flushed_on(index(node));
        // A leader's snapshot may have replaced the history in memory, but not yet on disk.
        let on_disk = if self.txns.holds(logged, durable) { logged } else { durable };
        // Files that an earlier start has not loaded are still there, unless a leader has replaced them.
        let on_disk = self.unloaded.remove(&node).filter(|_| on_disk == End::default()).unwrap_or(on_disk);
        if zxid < Zxid::ZERO {
            self.unloaded.insert(node, on_disk);
        }
        if self.damaged.remove(&node) {
            self.durability.lose(index(node));
        }
        self.durability.recovered(&self.txns, index(node), self.txns.up_to(on_disk, zxid), false);
    }

    pub(crate) fn flushed(&mut self, node: Node, zxid: Zxid) {
        self.durability.flushed(index(node), self.logged(node, zxid));
    }

    /// A scripted learner has no disk, so its ACK is taken at its word.
    pub(crate) fn scripted_ack(&mut self, learner: Node, leader: Node, zxid: Zxid) {
        self.durability.flushed(index(learner), self.logged(leader, zxid));
    }

    pub(crate) fn scripted_snapshot(&mut self, learner: Node, zxid: Zxid, zxids: Vec<Zxid>) {
        let last = self.initial_history(zxids);
        self.transfers.insert(learner, (zxid, last));
    }

    pub(crate) fn before_change(&mut self, node: Node, change: DiskChange) {
        match change {
            DiskChange::Truncate(zxid) => self.durability.cutting(index(node), self.logged(node, zxid)),
            DiskChange::DiscardAbove(zxid) => {
                self.durability.forgetting(&self.txns, index(node), self.logged(node, zxid))
            }
            DiskChange::SetAside => _ = self.damaged.insert(node),
            DiskChange::Flush | DiskChange::Epoch(..) | DiskChange::Snapshot(_) => {}
        }
    }

    pub(crate) fn truncation_refused(&mut self, node: Node) {
        self.durability.uncut(index(node));
    }

    pub(crate) fn after_change(&mut self, node: Node, change: DiskChange) {
        match change {
            DiskChange::Truncate(zxid) => self.durability.cut(&self.txns, index(node), self.logged(node, zxid)),
            DiskChange::DiscardAbove(zxid) => self.durability.forgotten(index(node), self.logged(node, zxid)),
            DiskChange::Snapshot(zxid) => self.durability.snapshot(&self.txns, index(node), self.logged(node, zxid)),
            DiskChange::Epoch(EpochFile::Current, _) => {
                self.damaged.remove(&node);
                self.durability.replacement_ended(index(node));
            }
            DiskChange::Flush | DiskChange::Epoch(..) | DiskChange::SetAside => {}
        }
    }

    /// A history goes on. It must have all committed txns, unless a step has announced the loss of exactly the missing ones.
    fn goes_on(&mut self, node: Node, last: End) {
        let committed = self.txns.walk(self.agreement.committed);
        let mut lost: Vec<_> = committed.take_while(|end| !self.txns.holds(last, *end)).collect();
        lost.reverse();
        let Some(first) = lost.first() else { return };
        let zxids = runs(&lost.iter().map(|end| end.zxid).collect::<Vec<_>>());
        let step = self.expected_losses.iter().position(|expected| *expected == zxids);
        let step = step.unwrap_or_else(|| panic!("[lost write] server {node} goes on without the committed {zxids}"));
        self.expected_losses.remove(step);
        self.agreement.committed = self.txns.before[first];
    }

    /// A server treats its txns up to `zxid` as committed. A quorum of each of `members` must have flushed them.
    pub(crate) fn commits(&mut self, node: Node, zxid: Zxid, members: &[Ensemble]) {
        let last = self.logged(node, zxid);
        let name = format!("server {node}");
        if !self.txns.holds(self.agreement.committed, last) {
            self.goes_on(node, last);
        }
        if self.agreement.commits(&self.txns, &name, last) {
            self.durability.may_be_alone = self.alone.contains(&node).then_some(index(node));
            self.durability.committed(&self.txns, &name, last, members);
        }
    }
}

impl World {
    /// The initial txns that a quorum has may have been acknowledged, so they count as committed.
    pub(crate) fn judge_initial_files(&mut self, node: Node) {
        let members = self.members(node);
        let Judge { txns, durability, agreement, .. } = &mut self.judge;
        let has = |id, end| txns.holds(durability.flushed_on(index(id)), end);
        let on_quorum = txns.before.keys().rfind(|end| members.committed().is_quorum(|sid| has(sid.0, **end)));
        agreement.committed = agreement.committed.max(on_quorum.copied().unwrap_or_default());
    }

    pub(crate) fn judge_output(&mut self, node: Node, output: &Output) {
        let at = index(node);
        let last = self.judge.durability.logged[at];
        match output {
            Output::Append(txns) => self.judge.durability.logged[at] = self.judge.txns.extend(last, txns.clone()),
            Output::Dial { .. } => _ = self.judge.transfers.remove(&node),
            Output::SnapshotToLearner(link, start) => {
                let transfer = (start.zxid, self.judge.logged(node, start.zxid));
                let learner = self.learner_at(node, *link).expect("a learner");
                self.judge.transfers.insert(learner, transfer);
            }
            Output::WriteSnapshot(start) => {
                let Judge { txns, transfers, durability, agreement, .. } = &mut self.judge;
                let applied = txns.up_to(agreement.committed, start.zxid);
                if transfers.get(&node).is_some_and(|(zxid, _)| *zxid == start.zxid) {
                    durability.installed(at, transfers.remove(&node).expect("a transfer").1);
                } else if !self.settings.quorum.observer_writes && !txns.holds(last, applied) {
                    // An observer without a log has applied only what is committed.
                    durability.installed(at, applied);
                }
            }
            Output::RoleStatus(status) if matches!(status.mode, Mode::Leader | Mode::Standalone) => {
                let before = &self.process(node).status;
                if (before.mode, before.serves) != (status.mode, status.serves) {
                    self.judge.goes_on(node, last);
                }
            }
            _ => {}
        }
    }

    /// Judges what a server has committed since it was last asked.
    pub(crate) fn judge_progress(&mut self, node: Node) {
        let process = self.process(node);
        let committed = process.peer.committed();
        if std::mem::replace(&mut process.judged, committed) != committed {
            self.judge_commit(node, committed);
        }
    }

    pub(crate) fn judge_commit(&mut self, node: Node, zxid: Zxid) {
        let members = self.members(node);
        let proposed = members.proposed().filter(|next| next.zxid() <= zxid);
        let mut quorums: Vec<_> = proposed.into_iter().chain([members.committed()]).cloned().collect();
        if self.settings.standalone {
            quorums = vec![super::steps::entries(0, &[&node.to_string()]).expect("an entry")];
        } else if self.scripted_peers.keys().any(|peer| self.is_led_by(node, *peer)) {
            // The followers of a scripted leader need not be part of the scenario.
            quorums.clear();
        }
        self.judge.commits(node, zxid, &quorums);
    }
}
