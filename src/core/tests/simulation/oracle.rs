//! The oracle of two voters. It changes its mind at random, within the rules of docs/operator-guide/membership.md.

use zkd_core::replication::peer::{Input, Mode, OracleAnswer, RoleStatus};
use zkd_core::time::{Instant, Millis};

use super::plan::{node, sid};
use super::schedule::{Event, ms};
use super::world::{Phase, World};

/// How long a yes counts, ticks. Shorter than some pauses between two answers, so that answers expire.
const VALID_TICKS: u64 = 4;

pub(crate) struct Oracle {
    /// The two voters that have last served together.
    pair: [usize; 2],
    says_yes: bool,
    /// When the last yes expires.
    until: Instant,
}

impl Default for Oracle {
    fn default() -> Self {
        Self { pair: [0, 1], says_yes: false, until: Instant::ORIGIN }
    }
}

impl World {
    /// The server to which the oracle says yes.
    pub(crate) fn allowed_alone(&self) -> Option<usize> {
        self.invariants.durability.may_be_alone.filter(|_| self.oracle.says_yes)
    }

    /// Gives the chosen server the oracle's next answer.
    pub(crate) fn oracle_acts(&mut self) {
        // After the faults it keeps to its answer, and repeats it in time.
        let is_erratic = self.phase == Phase::Faults;
        let pause = self.random.u64(1..ms(self.plan.tick_ms * if is_erratic { VALID_TICKS + 1 } else { 1 }));
        self.schedule.at(self.now + pause, Event::Oracle);
        let now = self.clock(0).instant;
        if let Some(pair) = self.serving_pair().filter(|_| is_erratic && now >= self.oracle.until) {
            (self.oracle.pair, self.invariants.durability.may_be_alone) = (pair, None);
        }
        self.oracle.says_yes ^= is_erratic && self.random.u32(0..4) == 0;
        let mut answer = OracleAnswer::No;
        if self.oracle.says_yes {
            self.invariants.durability.may_be_alone.get_or_insert_with(|| self.oracle.pair[self.random.usize(0..2)]);
            self.oracle.until = now + Millis(self.plan.tick_ms) * VALID_TICKS;
            answer = OracleAnswer::Yes { until: self.oracle.until };
        }
        if let Some(node) = self.invariants.durability.may_be_alone.filter(|node| self.servers[*node].process.is_some())
        {
            self.process(node).inbox.push_back(Input::Oracle(answer));
            self.plan_step(node);
        }
    }

    /// The voters, if there are two: one says that it follows, and the other that it leads with that follower.
    fn serving_pair(&self) -> Option<[usize; 2]> {
        let voters: Vec<_> = self.invariants.members.in_force.voters().map(node).collect();
        let pair = <[usize; 2]>::try_from(voters).ok()?;
        let role = |node: usize| self.servers[node].process.as_ref().map(|_| &self.invariants.role_status[node]);
        let leads = |leader, follower| {
            let has_follower =
                |role: &RoleStatus| role.learners.iter().any(|one| one.synced && one.sid == Some(sid(follower)));
            role(leader).zip(role(follower)).is_some_and(|(leader, follower)| {
                (leader.mode, follower.mode) == (Mode::Leader, Mode::Follower)
                    && leader.epoch == follower.epoch
                    && has_follower(leader)
            })
        };
        (leads(pair[0], pair[1]) || leads(pair[1], pair[0])).then_some(pair)
    }
}
