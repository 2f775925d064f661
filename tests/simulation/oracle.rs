//! The oracle of two voters. It changes its mind at random, within the rules of docs/operations.md.

use zkd::peer::{Input, Mode, OracleAnswer};

use super::schedule::{Event, ms};
use super::world::{Phase, World};

/// How long a yes counts, ticks. Shorter than some pauses between two answers, so that answers expire.
const VALID_TICKS: u64 = 4;

#[derive(Default)]
pub(crate) struct Oracle {
    says_yes: bool,
    /// When the last yes expires, ms.
    until_ms: u64,
}

impl World {
    /// Gives the chosen server the oracle's next answer.
    pub(crate) fn oracle_acts(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let pause = self.random.u64(1..ms(self.plan.tick_ms * (VALID_TICKS + 1)));
        self.schedule.at(self.now + pause, Event::Oracle);
        let now_ms = self.clock(0).steady_ms;
        if now_ms >= self.oracle.until_ms && self.both_serve() {
            self.invariants.durability.may_be_alone = None;
        }
        self.oracle.says_yes ^= self.random.u32(0..4) == 0;
        let mut answer = OracleAnswer::No;
        if self.oracle.says_yes {
            self.invariants.durability.may_be_alone.get_or_insert_with(|| self.random.usize(0..2));
            self.oracle.until_ms = now_ms + self.plan.tick_ms * VALID_TICKS;
            answer = OracleAnswer::Yes { until_ms: self.oracle.until_ms };
        }
        if let Some(node) = self.invariants.durability.may_be_alone.filter(|node| self.servers[*node].process.is_some())
        {
            self.process(node).inbox.push_back(Input::Oracle(answer));
            self.plan_step(node);
        }
    }

    /// Whether one voter says that it follows, and the other that it leads with a synchronised follower.
    fn both_serve(&self) -> bool {
        let running = (0..2).filter(|node| self.servers[*node].process.is_some());
        let mut roles = running.map(|node| &self.invariants.role_status[node]);
        roles.clone().any(|role| role.mode == Mode::Follower)
            && roles.any(|role| role.mode == Mode::Leader && role.learners.iter().any(|one| one.voter && one.synced))
    }
}
