//! Once the faults have ended, a zkd member that reaches a working leader serves within a bounded number of round trips.
//!
//! It has reached the leader when that one and a quorum have told it who leads, as rule E1 requires. When servers dial again after
//! a fault depends on timers, and is left to the bounds in `recovery`.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::replication::peer::{Input, Mode};
use zkd_core::replication::zab::{Membership, PeerState};
use zkd_core::wire::ids::{Epoch, Sid};

use super::network::ConnectionKind;
use super::plan::sid;
use super::schedule::{Us, ms};
use super::support::environment::{LEADER_END, LEARNER_END};
use super::world::{Phase, World};

/// A learner may connect three times: the leader's first offer can make it ask for another proof, and then for a snapshot.
const CONNECTIONS: u64 = 3;
/// For TCP, LEADERINFO, the history and UPTODATE.
const ROUND_TRIPS_PER_CONNECTION: u64 = 4;
/// Two epoch files, the record, the log and a snapshot, some of them twice, and those of the leader that it has to wait for.
const FLUSHES: u64 = 20;
/// For reading the leader's log, and for the steps of a snapshot.
const TRANSFER: Us = ms(100);
/// How long an observer waits for an observer master that does not respond.
const MASTER_TIMEOUT: Us = ms(1300);

/// The members outside its epoch that have heard of the working leader.
#[derive(Default)]
pub(crate) struct Rejoining {
    joiners: BTreeMap<usize, Joiner>,
    /// The processes that were running when the faults ended.
    old_boots: Vec<u32>,
    /// When each server has last called a leader.
    dialled_at: BTreeMap<usize, Us>,
    /// The members that have met an old connection of their own at a leader. They may avoid it even in its next epoch.
    delayed: BTreeSet<usize>,
    /// The servers whose last write has found the disk full. Their time begins with the first election after they have space.
    short_of_space: BTreeSet<usize>,
}

struct Joiner {
    leader: usize,
    epoch: Epoch,
    boot: u32,
    /// The servers whose last notification has told it of that leader.
    witnesses: BTreeSet<Sid>,
    /// When it has to serve; `None` until it has reached the leader.
    deadline: Option<Us>,
}

impl World {
    /// The faults end now.
    pub(crate) fn expect_rejoining(&mut self) {
        self.rejoining.old_boots = self.servers.iter().map(|server| server.boots).collect();
    }

    /// A server begins an attempt to join a leader.
    pub(crate) fn note_dial(&mut self, node: usize) {
        self.rejoining.dialled_at.insert(node, self.now);
    }

    /// Looks at an input that a server is about to handle.
    pub(crate) fn note_witness(&mut self, node: usize, input: &Input) {
        match input {
            Input::DiskFull { is_full: true } => {
                self.rejoining.short_of_space.insert(node);
                self.rejoining.joiners.remove(&node);
            }
            Input::DiskFull { is_full: false } => _ = self.rejoining.short_of_space.remove(&node),
            _ => {}
        }
        let Input::Notified(from, notification, _) = input else { return };
        let Some((epoch, leader)) = self.invariants.leaders.newest() else { return };
        // A fault can delay what a process said about an earlier epoch of the same leader.
        let is_current = notification.vote.epoch == i64::from(epoch);
        let names_leader =
            notification.state != PeerState::Looking && notification.vote.leader == sid(leader).0 && is_current;
        if self.phase != Phase::Calm || self.is_apache(node) || self.rejoining.short_of_space.contains(&node) {
            return;
        }
        if !names_leader {
            // Only a server's last notification counts towards a quorum.
            if let Some(joiner) = self.rejoining.joiners.get_mut(&node) {
                joiner.witnesses.remove(from);
            }
            return;
        }
        let known = self.rejoining.joiners.remove(&node).filter(|joiner| self.is_waiting(node, joiner));
        let boot = self.boot_of(node);
        let mut joiner = known.unwrap_or(Joiner { leader, epoch, boot, witnesses: BTreeSet::new(), deadline: None });
        joiner.witnesses.insert(*from);
        // Nobody tells a removed server that its candidate has given up.
        let of_leader = self.invariants.role_status[leader].membership.as_ref();
        let is_member = of_leader.is_some_and(|members| members.committed().server(sid(node)).is_some());
        if joiner.deadline.is_none() && is_member && self.has_reached_leader(&joiner) && !self.awaits_master(node) {
            if self.has_old_connection(node, leader) {
                self.rejoining.delayed.insert(node);
            }
            joiner.deadline = Some(self.now.max(self.stalls_until) + self.rejoining_bound(node));
        }
        if self.is_waiting(node, &joiner) {
            self.rejoining.joiners.insert(node, joiner);
        }
    }

    /// Whether an observer has no master to learn from, because the leader serves alone with the oracle's word.
    fn awaits_master(&self, node: usize) -> bool {
        let members = self.servers[node].members.committed();
        let needs_master = self.plan.observer_masters && members.is_observer(sid(node)) && members.voters().count() > 1;
        needs_master && !self.invariants.role_status.iter().any(|status| status.mode == Mode::Follower)
    }

    fn has_reached_leader(&self, joiner: &Joiner) -> bool {
        let Some(members) = &self.invariants.role_status[joiner.leader].membership else { return false };
        let is_witness = |sid| joiner.witnesses.contains(&sid);
        is_witness(sid(joiner.leader)) && members.committed().is_quorum(is_witness)
    }

    /// Whether that leader still works, and the member does not serve yet.
    fn is_waiting(&self, node: usize, joiner: &Joiner) -> bool {
        let of_leader = &self.invariants.role_status[joiner.leader];
        let leader_works = self.servers[joiner.leader].process.is_some()
            && of_leader.mode == Mode::Leader
            && of_leader.epoch == joiner.epoch;
        leader_works && self.runs(node, joiner.boot) && self.invariants.role_status[node].epoch < joiner.epoch
    }

    pub(crate) fn check_rejoining(&mut self) {
        let mut joiners = std::mem::take(&mut self.rejoining.joiners);
        joiners.retain(|node, joiner| self.is_waiting(*node, joiner));
        for (node, joiner) in &joiners {
            assert!(
                joiner.deadline.is_none_or(|deadline| self.now <= deadline),
                "[rejoining] {} has reached the leader {}, and had to serve at {:?} us",
                self.name(*node),
                self.name(joiner.leader),
                joiner.deadline
            );
        }
        self.rejoining.joiners = joiners;
    }

    fn rejoining_bound(&self, node: usize) -> Us {
        let plan = &self.plan;
        let round_trip = plan.distance.longest_round_trip() + 4 * plan.latency;
        let round_trips = CONNECTIONS * (ROUND_TRIPS_PER_CONNECTION + plan.distance.handshake_round_trips);
        round_trips * round_trip + FLUSHES * plan.flush + TRANSFER + self.configured_waits(node) + self.aftermath(node)
    }

    /// The time for which settings make a member wait, although the leader works.
    fn configured_waits(&self, node: usize) -> Us {
        let timing = self.plan.timing;
        // An empty server does not believe an empty leader at once (E8).
        let mut time = timing.election.bootstrap_wait.map_or(0, |wait| ms(wait.0));
        if self.plan.begins_standalone && node == 0 {
            // The new voters may have begun without its data. It passes such a leader over once (L2).
            time += self.avoid_time();
        }
        let known = self.invariants.role_status[node].membership.as_ref().map(Membership::committed);
        let mut configurations = known.into_iter().chain([&self.invariants.members.in_force]);
        if configurations.any(|members| members.is_observer(sid(node))) {
            // An observer pauses before it tries again.
            time += 2 * ms(timing.observer_reconnect_ms + timing.observer_delay_ms);
            if self.plan.observer_masters {
                // It tries the followers in turn, also those that are not back yet.
                time += self.servers.len() as u64 * MASTER_TIMEOUT;
            }
        }
        time
    }

    /// For how long a member passes a leader over (E6).
    fn avoid_time(&self) -> Us {
        ms(self.plan.tick_ms).max(5 * ms(self.plan.timing.election.finalize_wait.0))
    }

    /// Whether the leader has not noticed yet that an earlier connection of this member has ended.
    fn has_old_connection(&self, node: usize, leader: usize) -> bool {
        let is_forgotten = |(conn, end): &(usize, usize)| {
            let conn = &self.network.conns[*conn];
            let is_quorum = matches!(conn.kind, ConnectionKind::Quorum(..));
            is_quorum && *end == LEADER_END && conn.ends[LEARNER_END].node == node && !conn.ends[LEARNER_END].open
        };
        self.network.ends_of(leader, self.boot_of(leader)).iter().any(is_forgotten)
    }

    /// The timeouts that a fault may have left running. A member that was restarted, or has only looked for a leader, has none.
    fn aftermath(&self, node: usize) -> Us {
        let plan = &self.plan;
        let tick = ms(plan.tick_ms);
        // The leader makes sure that an earlier connection is not another server with the same ID.
        let duplicate = tick.max(ms(1000)).max(ms(plan.peer_timeout_ms)) + tick;
        // One attempt to join can fail, and then the member avoids that leader for a while (E6).
        let attempt = tick * u64::from(plan.timing.init_limit.max(plan.timing.connect_limit));
        let failed_attempt = attempt + self.avoid_time() * 3 / 2;
        if self.invariants.role_status[node].epoch > 0 {
            // It still serves in an earlier epoch, at most until its leader or its quorum has been silent for `syncLimit`.
            return tick * u64::from(plan.timing.sync_limit + 1) + duplicate + failed_attempt;
        }
        let had_old_connection = self.rejoining.delayed.contains(&node);
        let has_old_process = self.rejoining.old_boots[node] == self.boot_of(node);
        let has_old_attempt = self.rejoining.dialled_at.get(&node).is_some_and(|at| self.now < at + failed_attempt);
        // A leader that gives up notifies only the members (E7). Any other server learns it when its attempt to join fails.
        let is_member = self.invariants.members.in_force.server(sid(node)).is_some();
        // While a disk still stalls, the leader may commit nothing, and an attempt can fail for that.
        let is_stalled = self.now < self.stalls_until;
        if had_old_connection || (has_old_process && has_old_attempt) || !is_member || is_stalled {
            duplicate + failed_attempt
        } else {
            0
        }
    }
}
