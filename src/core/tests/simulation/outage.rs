//! A short outage on the links of one learner, at the end of a run. Apache would wait for `syncLimit`, so as long as the leader
//! stays, that learner must keep its role (rule F1 of docs/internals/replication.md).

use zkd_core::replication::peer::Mode;

use super::network::RETRANSMISSION_MAX;
use super::plan::sid;
use super::schedule::{Event, FaultEnd, Us, ms};
use super::world::World;

/// The longest time between two heartbeats of a zkd leader. Apache sends two in a tick.
const HEARTBEAT_MAX: Us = ms(250);
/// How long a leader may keep its role after it has named its successor.
const HAND_OVER_MAX: Us = ms(2000);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    learner: usize,
    leader: usize,
    /// How many roles of the two had ended before.
    ended_roles: [u64; 2],
    /// When the learner has certainly heard its leader again.
    judged_at: Us,
}

impl World {
    /// Begins an outage. Returns false if this run has no room for one.
    pub(crate) fn begin_outage(&mut self) -> bool {
        let Some((_, leader)) = self.invariants.leaders.newest() else { return false };
        let statuses = &self.invariants.role_status;
        let learns_directly = |node: &usize| *node != leader && statuses[*node].leader == Some(sid(leader));
        let learners: Vec<_> = (0..self.servers.len()).filter(learns_directly).collect();
        let round_trip = self.plan.distance.longest_round_trip() + 4 * self.plan.latency;
        let heartbeat =
            if self.is_apache(leader) { HEARTBEAT_MAX.max(ms(self.plan.tick_ms) / 2) } else { HEARTBEAT_MAX };
        let margin = 2 * heartbeat + round_trip + RETRANSMISSION_MAX;
        let longest = (ms(self.plan.tick_ms) * u64::from(self.plan.timing.sync_limit)).saturating_sub(margin);
        // An oracle may let either side go on alone.
        if learners.is_empty() || longest == 0 || self.plan.has_oracle || self.plan.slows_down {
            return false;
        }
        let learner = learners[self.random.usize(..learners.len())];
        let ended_roles = [learner, leader].map(|node| statuses[node].ended_roles);
        let ends_at = self.now + self.random.u64(..longest);
        self.outage = Some(Outage { learner, leader, ended_roles, judged_at: ends_at + margin });
        self.phase_since = ends_at;
        self.trace(|world| format!("-- the links of {} fail until {ends_at} us", world.name(learner)));

        let is_isolated = self.random.bool();
        let way = self.random.u32(0..3);
        let is_far = |node| is_isolated || node == leader;
        self.block(|from, to| {
            (from == learner && is_far(to) && way != 1) || (to == learner && is_far(from) && way != 2)
        });
        self.schedule.at(ends_at, Event::FaultEnds(FaultEnd::Partition));
        true
    }

    /// Whether the outage is over, and has been judged.
    pub(crate) fn judge_outage(&self, Outage { learner, leader, ended_roles, judged_at }: Outage) -> bool {
        if self.now < judged_at {
            return false;
        }
        let [of_learner, of_leader] = [learner, leader].map(|node| &self.invariants.role_status[node]);
        // It may have handed over to a member with a higher priority.
        let has_leader_stayed = of_leader.mode == Mode::Leader && of_leader.ended_roles == ended_roles[1];
        // A leader that hands over tells its learners a moment before it ends its own role.
        if has_leader_stayed && of_learner.ended_roles != ended_roles[0] && self.now < judged_at + HAND_OVER_MAX {
            return false;
        }
        assert!(
            !has_leader_stayed || (of_learner.ended_roles == ended_roles[0] && !of_learner.is_cut_off),
            "[short outage] {} has left the working leader {}",
            self.name(learner),
            self.name(leader)
        );
        true
    }
}
