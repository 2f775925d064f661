//! One member's tree goes wrong in memory, and it may be the leader's. A snapshot can spread it, as in Apache. But no right tree is
//! repaired without an operator's word, and in the end there is an alarm exactly if the trees differ.
//!
//! The fault changes the data of `/zookeeper`, which is in the digest and which no client reads.

use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::consent::Consent;
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::files::suspect_tree;
use zkd_core::replication::peer::Output;
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::OpCode;
use zkd_core::wire::txn::{LogEntry, SetDataTxn, Txn, TxnHeader};

use super::bit_rot::Rot;
use super::plan::sid;
use super::schedule::{Us, ms};
use super::server::Death;
use super::support::consent::follow_step;
use super::support::executor::OutputExecutor;
use super::world::World;

const PATH: &str = "/zookeeper";
/// Enough for two comparisons of the trees.
const SETTLING_MS: u64 = 12_000;

/// What has happened to the wrong tree of a run.
#[derive(Default)]
pub(crate) struct WrongTree {
    pub(crate) is_planted: bool,
    /// A leader has had it, so the logs may have its digests.
    has_led: bool,
    /// All voters have had it at once, so no comparison could find another.
    was_unanimous: bool,
    /// Since when the alarms have not fitted the trees at the end of the run.
    misreported_since: Option<Us>,
    has_operator_accepted: bool,
    /// The operator does not compare the trees first, and has accepted the wrong one.
    is_accepted: bool,
    /// Since when a member has taken no clients because of its tree, at the end of the run.
    withheld_since: Option<Us>,
}

pub(crate) fn is_wrong(database: &Database) -> bool {
    database.tree().find(PATH).is_some_and(|znode| !znode.data().unwrap_or_default().is_empty())
}

impl World {
    pub(crate) fn plant_wrong_tree(&mut self, node: usize) {
        if self.wrong_tree.is_planted || self.is_foreign(node) || !self.invariants.role_status[node].serves {
            return;
        }
        let Some(process) = &self.servers[node].process else { return };
        let mut database = process.storage.database.write();
        let zxid = database.last_zxid();
        let header = TxnHeader { session: SessionId::NONE, cxid: 0, zxid, time_ms: 0, op: OpCode::SET_DATA };
        let txn = Txn::SetData(SetDataTxn { path: PATH.into(), data: Some(b"wrong"), version: 1 });
        database.apply(&LogEntry { header, txn, digest: None }, &mut Vec::new());
        drop(database);
        self.trace(|world| format!("the tree of {} goes wrong", world.name(node)));
        self.wrong_tree.is_planted = true;
        self.invariants.states.expect_mismatches();
        self.follow_wrong_tree(node);
    }

    fn has_wrong_tree(&self, node: usize) -> bool {
        self.servers[node].process.as_ref().is_some_and(|process| is_wrong(&process.storage.database.read()))
    }

    /// After each step of a server: notes where the wrong tree is, and keeps the file `digestMismatch` as the file watcher does.
    pub(crate) fn follow_wrong_tree(&mut self, node: usize) {
        if !self.wrong_tree.is_planted {
            return;
        }
        let leads = self.invariants.leaders.newest().is_some_and(|(_, leader)| leader == node);
        self.wrong_tree.has_led |= leads && self.has_wrong_tree(node);
        self.wrong_tree.was_unanimous |= (0..self.plan.voters).all(|voter| self.has_wrong_tree(voter));
        if self.reports(node, "self_repair_in_progress") {
            self.servers[node].is_lost = true;
            if self.servers[node].rot == Rot::Never {
                // A restart finds the marker of the repair, which counts as damage.
                self.servers[node].rot = Rot::Scrubbed;
            }
        }
        let disk = self.disk(node);
        if let Some(peer) = self.process(node).program.zkd() {
            let _tried_again = suspect_tree::record(&*disk, peer.suspicion());
        }
        self.survives(node);
    }

    /// A server that has started with intact files repairs itself only because of its digest.
    pub(crate) fn check_repair_of_tree(&self, node: usize, output: &Output) {
        if !matches!(output, Output::Repair(RepairStep::Begin(..))) || self.servers[node].is_repairing {
            return;
        }
        let voters_with_it = (0..self.plan.voters).filter(|voter| self.has_wrong_tree(*voter)).count();
        let is_operators_choice = self.wrong_tree.is_accepted && 2 * voters_with_it > self.plan.voters;
        assert!(
            self.has_wrong_tree(node) || self.wrong_tree.was_unanimous || is_operators_choice,
            "[wrong tree] {} gives up a right tree",
            self.name(node)
        );
    }

    /// At the end of a run: whether there is an alarm exactly if the trees differ. It may take two comparisons.
    pub(crate) fn do_alarms_fit_the_trees(&mut self) -> bool {
        let nodes = 0..self.servers.len();
        let do_trees_differ = nodes.clone().any(|node| self.has_wrong_tree(node) != self.has_wrong_tree(0));
        let alarms: Vec<_> = nodes.filter(|node| self.reports(*node, "tree_digest_differs")).collect();
        if do_trees_differ != alarms.is_empty() {
            return true;
        }
        let since = *self.wrong_tree.misreported_since.get_or_insert(self.now);
        if self.now < since + ms(SETTLING_MS + 4 * self.plan.tick_ms) {
            return false;
        }
        assert!(!do_trees_differ, "[wrong tree] the trees differ, and no server reports it");
        // Logs with wrong digests look like a snapshot and a log that do not belong together. Only an operator can tell.
        let needs_operator = self.wrong_tree.has_led && !self.wrong_tree.has_operator_accepted;
        assert!(needs_operator, "[wrong tree] all trees are equal, and the nodes {alarms:?} still have an alarm");
        self.accept_tree();
        false
    }

    fn reports(&self, node: usize, gauge: &'static str) -> bool {
        let process = self.servers[node].process.as_ref();
        process.is_some_and(|process| process.metrics.repair.gauges().contains(&(gauge, 1)))
    }

    /// The operator accepts the tree on each member that withholds it, once the members have had the time to compare their trees.
    pub(crate) fn accept_withheld_trees(&mut self) {
        let withholds = |world: &Self, node: usize| {
            let reason = world.servers[node]
                .process
                .as_ref()
                .and_then(|_| world.invariants.role_status[node].no_service.clone());
            reason.filter(|reason| reason.contains("its tree has failed its digest check"))
        };
        let Some((node, refusal)) = (0..self.servers.len()).find_map(|node| Some((node, withholds(self, node)?)))
        else {
            self.wrong_tree.withheld_since = None;
            return;
        };
        let since = *self.wrong_tree.withheld_since.get_or_insert(self.now);
        if self.now > since + ms(SETTLING_MS + 4 * self.plan.tick_ms) {
            assert!(
                self.wrong_tree.has_led || self.has_wrong_tree(node),
                "[wrong tree] {} withholds a right tree",
                self.name(node)
            );
            if self.plan.force_snapshot { self.accept_tree() } else { self.accept_tree_of(node, &refusal) }
        }
    }

    /// The operator accepts the tree on the leader, and on the observers that the leader may not compare.
    fn accept_tree(&mut self) {
        self.wrong_tree.has_operator_accepted = true;
        self.wrong_tree.misreported_since = None;
        let leader = self.invariants.leaders.newest().map(|(_, leader)| leader);
        if let Some(leader) = leader
            && !(0..self.servers.len()).any(|node| self.reports_suspicion(node))
        {
            // Its tree has spread by snapshots, and still contradicts the digests that it computes for its txns.
            self.trace(|world| format!("the operator restarts {}", world.name(leader)));
            self.die(leader, Death::Kill);
            self.phase_since = self.now;
            return;
        }
        for node in 0..self.servers.len() {
            let may_have_master = node >= self.plan.voters && self.plan.observer_masters;
            // With `forceSnapshotSync`, the next leader would send its suspect tree to the restarted one.
            let is_overwritten = self.plan.force_snapshot;
            let suspicion = self.servers[node].process.as_ref().and_then(|process| process.program.zkd()?.suspicion());
            if let Some(suspicion) = suspicion.filter(|_| Some(node) == leader || may_have_master || is_overwritten) {
                // This step is only in the server's log.
                let consent = Consent::read(&*self.disk(node), "initialize".to_owned(), Some(sid(node)));
                self.accept_tree_of(node, &consent.expect("a disk that works").step_for(&suspicion.loss()));
            }
        }
    }

    fn reports_suspicion(&self, node: usize) -> bool {
        self.servers[node]
            .process
            .as_ref()
            .is_some_and(|process| process.program.zkd().is_some_and(|peer| peer.suspicion().is_some()))
    }

    fn accept_tree_of(&mut self, node: usize, refusal: &str) {
        self.trace(|world| format!("the operator accepts the tree of {}", world.name(node)));
        self.wrong_tree.is_accepted |= self.has_wrong_tree(node);
        self.die(node, Death::Kill);
        follow_step(&self.disk(node), refusal);
        self.phase_since = self.now;
    }
}
