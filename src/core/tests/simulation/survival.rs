//! The phase after the faults: an arbitrary quorum works, and the other servers stay down or cut off. The quorum must find a leader
//! within a bound, under the conditions of docs/internals/replication.md.

use std::collections::BTreeSet;

use zkd_core::database::storage::epochs::{EpochFile, read_epoch};
use zkd_core::replication::peer::Mode;
use zkd_core::replication::zab::{Ensemble, EnsembleRecord};
use zkd_core::wire::ids::Sid;

use super::bit_rot::Rot;
use super::network::{DIAL_TIMEOUT, TCP_TIMEOUT_MAX};
use super::plan::{node as node_of, sid};
use super::schedule::{Us, ms};
use super::server::Death;
use super::world::{Phase, World};

/// Which servers work.
#[derive(Default)]
pub(crate) struct Survival {
    survivors: BTreeSet<usize>,
    /// Servers that do not start again. The other non-survivors run, and reach no survivor.
    down: BTreeSet<usize>,
}

impl World {
    /// Chooses the survivors, and takes the others away.
    pub(crate) fn begin_survival(&mut self) {
        self.enter(Phase::Survival);
        self.in_maintenance = None;
        let hung = self.choose_hung_server();
        self.complete_quorum(hung);
        for node in (0..self.servers.len()).filter(|node| !self.survival.survivors.contains(node)).collect::<Vec<_>>() {
            if hung == Some(node) {
                self.survival.down.insert(node);
                self.hang_disk(node);
                continue;
            }
            let death = [None, Some(Death::Kill), Some(Death::PowerCut)][self.random.usize(0..3)];
            let Some(death) = death else { continue };
            self.survival.down.insert(node);
            if self.servers[node].process.is_some() {
                self.die(node, death);
            }
        }
        self.isolate_survivors();
    }

    /// Whether the survivors have a leader, which may have a hung disk as long as it commits. A reconfiguration that was in flight can call for more of them; then their time
    /// begins anew.
    pub(crate) fn have_survivors_a_leader(&mut self) -> bool {
        if self.complete_quorum(None) {
            self.isolate_survivors();
            self.phase_since = self.now;
        }
        if self.hung_disk.is_some() {
            return self.have_survivors_written();
        }
        let role = |node: usize| self.servers[node].process.as_ref().map(|_| &self.invariants.role_status[node]);
        self.survival.survivors.iter().filter_map(|node| role(*node)).filter(|role| role.mode == Mode::Leader).any(
            |leader| {
                let serves = |sid| {
                    let node = node_of(sid);
                    self.survival.survivors.contains(&node) && role(node).is_some_and(|role| role.epoch == leader.epoch)
                };
                leader.membership.as_ref().is_some_and(|members| self.is_quorum(members.committed(), serves))
            },
        )
    }

    /// Whether all servers together are no quorum: a change of members has made one indispensable that has lost its data, or too
    /// many are damaged, or files were set back behind the data. Then zkd waits for an operator.
    pub(crate) fn is_quorum_lost(&self) -> bool {
        let has_rot = self.servers.iter().any(|server| server.rot != Rot::Never);
        let changes_members = self.plan.reconfigures || self.plan.new_lines.is_some();
        let is_hopeless =
            (changes_members || has_rot || self.may_assume_data()) && self.servers.iter().any(|server| server.is_lost);
        (is_hopeless || self.invariants.members.are_files_outdated)
            && !self.are_a_quorum(&(0..self.servers.len()).collect())
            && self.now - self.phase_since > self.survival_bound() / 2
    }

    /// How long the survivors may take. Silent servers are noticed only by timeouts: one wait for TCP, one for a leader that is
    /// gone, and one for each candidate that is tried. After a partition nobody connects before a vote is due again.
    pub(crate) fn survival_bound(&self) -> Us {
        let (timing, tick_ms) = (self.plan.timing, self.plan.tick_ms);
        let limits = timing.init_limit.max(timing.connect_limit) + timing.sync_limit;
        let resend_ms =
            timing.election.resend_max.0.min(self.plan.faults_until / 500).max(timing.election.resend_min.0);
        let each_candidate = ms(tick_ms + 6 * timing.election.finalize_wait.0) + DIAL_TIMEOUT;
        // An Apache member waits out `initLimit` after each election that fails.
        let apache_ms = self.plan.apache_nodes.map_or(0, |_| tick_ms * u64::from(limits) * 3 + resend_ms);
        TCP_TIMEOUT_MAX
            + ms(tick_ms * u64::from(limits) + resend_ms)
            + each_candidate * self.servers.len() as u64
            + self.slowness.allowance()
            + self.plan.distance.allowance()
            + self.hung_disk_allowance()
            + ms(apache_ms)
    }

    pub(crate) fn is_left_down(&self, node: usize) -> bool {
        self.phase == Phase::Survival && self.survival.down.contains(&node) || self.in_maintenance == Some(node)
    }

    /// Adds random servers until the survivors are a quorum of every configuration that one of them requires. Returns whether it
    /// has added any. It takes `spared` last.
    fn complete_quorum(&mut self, spared: Option<usize>) -> bool {
        let before = self.survival.survivors.len();
        let mut others: Vec<_> =
            (0..self.servers.len()).filter(|node| !self.survival.survivors.contains(node)).collect();
        self.random.shuffle(&mut others);
        others.sort_by_key(|node| Some(*node) != spared);
        while !self.are_a_quorum(&self.survival.survivors)
            && let Some(node) = others.pop()
        {
            self.trace(|world| format!("{} is among the survivors", world.name(node)));
            self.survival.survivors.insert(node);
            self.survival.down.remove(&node);
            self.revive(node);
        }
        self.survival.survivors.len() > before
    }

    /// Apache and earlier releases do not tell which voters have had data, nor does a record that is lost. Then each empty voter may
    /// have had some (L1).
    fn may_assume_data(&self) -> bool {
        self.plan.has_members_without_leases() || self.locks.has_lost_record
    }

    fn are_a_quorum(&self, survivors: &BTreeSet<usize>) -> bool {
        let votes = |sid| survivors.contains(&node_of(sid)) && self.can_vote(node_of(sid));
        if survivors.iter().any(|node| self.awaits_newer_members(*node, survivors)) {
            return false;
        }
        if survivors.iter().any(|node| self.cannot_learn_of_added_voter(*node, survivors)) {
            return false;
        }
        let mut configurations = self.configurations_of(survivors.iter().copied());
        if self.plan.reconfigures {
            configurations.push(self.invariants.members.in_force.clone());
            configurations.extend(survivors.iter().flat_map(|node| self.members_that_files_lack(*node)));
        }
        if configurations.iter().any(|members| self.may_hide_writes(members, survivors)) {
            return false;
        }
        // Servers that have given way wait for the one with the data.
        let has_data = !self.plan.begins_standalone || survivors.contains(&0);
        // A server with the new lines may not know where the removed voters are, so none of those can lead it.
        let has_new_lines =
            |node: &usize| Some(self.servers[*node].members.committed()) == self.plan.new_lines.as_ref();
        let old = &self.plan.ensemble;
        if let Some(lines) = &self.plan.new_lines
            && survivors.iter().any(has_new_lines)
        {
            if configurations.iter().any(|members| members.same_quorums(old)) && !has_all_writes(old, lines, votes) {
                return false;
            }
            if survivors.iter().all(has_new_lines) {
                configurations.retain(|members| !members.same_quorums(old));
            }
        }
        has_data && !survivors.is_empty() && configurations.iter().all(|members| self.is_quorum(members, votes))
    }

    /// A voter that has forgotten its data cannot stand in for the ones that are down, in any configuration that a survivor has
    /// recorded (L1).
    fn may_hide_writes(&self, members: &Ensemble, survivors: &BTreeSet<usize>) -> bool {
        let votes = |sid| survivors.contains(&node_of(sid)) && self.can_vote(node_of(sid));
        let has_joined = |node: usize| {
            read_epoch(&self.servers[node].disk.copy(), EpochFile::Current).is_ok_and(|epoch| epoch > Some(0))
        };
        let may_look_emptied =
            |node| self.may_assume_data() && !has_joined(node) && survivors.iter().any(|other| has_joined(*other));
        let has_forgotten = |sid| self.recovering == Some(node_of(sid)) || may_look_emptied(node_of(sid));
        let is_one_forgetful = members.voters().any(|sid| votes(sid) && has_forgotten(sid));
        is_one_forgetful && !members.voters().all(votes) && members.is_quorum(|sid| !votes(sid) || has_forgotten(sid))
    }

    /// Files that were set back look edited. If the voters in them may lack a write, the server needs one that they name, and that
    /// has its members.
    fn awaits_newer_members(&self, node: usize, survivors: &BTreeSet<usize>) -> bool {
        let in_data = self.members_that_files_lack(node);
        let Some(newest) = in_data.last() else { return false };
        let in_files = self.servers[node].members.committed();
        let votes = |sid| survivors.contains(&node_of(sid)) && self.can_vote(node_of(sid));
        let mut named = in_files.servers().map(|(sid, _)| node_of(sid));
        let is_newer = |other: usize| self.servers[other].members.committed().version() >= newest.version();
        !in_data.iter().all(|members| has_all_writes(members, in_files, votes))
            && !named.any(|other| survivors.contains(&other) && is_newer(other))
    }

    /// Whether a server with the old lines requires the vote of a survivor whose address no survivor can tell it. That one may have
    /// the newest history, and then it is not viable (docs/internals/replication.md).
    fn cannot_learn_of_added_voter(&self, node: usize, survivors: &BTreeSet<usize>) -> bool {
        let Some(lines) = &self.plan.new_lines else { return false };
        let in_files = self.servers[node].members.committed();
        if in_files == lines {
            return false;
        }
        let is_added = |other: &usize| lines.is_voter(sid(*other)) && !in_files.is_voter(sid(*other));
        let can_tell =
            |other: &usize| in_files.is_voter(sid(*other)) && self.servers[*other].members.committed() == lines;
        survivors.iter().any(is_added) && !survivors.iter().any(can_tell)
    }

    /// The configurations in a server's data, if its files were set back behind them.
    fn members_that_files_lack(&self, node: usize) -> Vec<Ensemble> {
        if !self.invariants.members.are_files_outdated {
            return Vec::new();
        }
        let in_data = self.invariants.members_in_data(node);
        let files = &self.servers[node].members;
        let is_in_files = |members: &Ensemble| members.version() <= files.newest().version();
        if in_data.iter().all(is_in_files) { Vec::new() } else { in_data }
    }

    fn is_quorum(&self, members: &Ensemble, is_in: impl Fn(Sid) -> bool) -> bool {
        let is_allowed = |node| members.is_voter(sid(node)) && is_in(sid(node)) && !self.plan.reconfigures;
        members.is_quorum(&is_in) || self.allowed_alone().is_some_and(is_allowed)
    }

    /// Whether a server has its data, and does not take itself for an observer.
    pub(crate) fn can_vote(&self, node: usize) -> bool {
        !self.servers[node].is_lost && !self.servers[node].members.committed().is_observer(sid(node))
    }

    /// The configurations in the files of these servers, without those that one of them knows to be outdated.
    pub(crate) fn configurations_of(&self, nodes: impl Iterator<Item = usize> + Clone) -> Vec<Ensemble> {
        let servers = nodes.map(|node| &self.servers[node]);
        // Without data, the version in a server's files proves nothing: an operator may have written them.
        let with_data = servers.clone().filter(|server| !server.is_lost);
        let newest = with_data.map(|server| server.members.committed().version()).max().unwrap_or(0);
        let of_server = servers.flat_map(|server| {
            let record = EnsembleRecord::load(&*server.disk).expect("a disk that can be read");
            assert!(record.is_ok() || server.rot != Rot::Never, "an invalid record: {record:?}");
            let record = record.unwrap_or_default();
            server.members.configurations().cloned().chain(record.configurations).collect::<Vec<_>>()
        });
        of_server.filter(|members| members.version() >= newest).collect()
    }

    fn isolate_survivors(&mut self) {
        self.heal();
        let (servers, mut survivors) = (self.servers.len(), self.survival.survivors.clone());
        survivors.extend((0..servers).filter(|node| self.is_hung(*node)));
        self.block(|from, to| from < servers && to < servers && survivors.contains(&from) != survivors.contains(&to));
    }
}

/// Whether the voters that `old` and `new` have in common hold every write that `old` has acknowledged.
fn has_all_writes(old: &Ensemble, new: &Ensemble, votes: impl Fn(Sid) -> bool) -> bool {
    2 * old.voters().filter(|sid| new.is_voter(*sid) && votes(*sid)).count() > old.voters().count()
}
