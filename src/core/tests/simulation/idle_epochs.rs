//! Runs in which clients only visit, so that epochs begin and end without a txn of theirs.

use super::schedule::ms;
use super::world::{Phase, World};

impl World {
    /// Whether clients close their sessions and stay away. A hung disk is tested with their writes.
    pub(crate) fn are_clients_away(&self) -> bool {
        self.plan.weights.visit > 0
            && self.phase <= Phase::Survival
            && !self.needs_writes()
            && self.now >= self.visit_until
            && self.invariants.anchor().is_some()
    }

    /// Clients come for a moment. Often the leader is cut off just then, so that their txns are the last of its log, and are
    /// discarded.
    pub(crate) fn visit(&mut self) {
        self.visit_until = self.now + self.random.u64(ms(self.plan.tick_ms)..ms(self.plan.tick_ms * 3));
        if self.random.u32(0..4) > 0 {
            self.depose();
        }
    }
}
