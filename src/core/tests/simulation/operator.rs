//! An operator who moves the leader, changes priorities and settings, drains members and closes sessions, while the faults happen.

use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::MemberCard;
use zkd_core::wire::ids::SessionId;

use super::plan::{pick, sid};
use super::schedule::Event;
use super::support::environment::Environment;
use super::world::{Phase, World};

impl World {
    /// Whether a server runs zkd as a member of an ensemble.
    fn is_operated(&self, node: usize) -> bool {
        !self.servers[node].is_standalone && self.servers[node].process.is_some() && !self.is_apache(node)
    }

    /// Does one thing at any server, and schedules the next.
    pub(crate) fn operator_acts(&mut self) {
        let Some(every) = self.plan.operator_every.filter(|_| self.phase == Phase::Faults) else { return };
        self.schedule.at(self.now + self.random.u64(1..every * 2), Event::Operator);
        let servers = self.servers.len();
        let node = self.random.usize(0..servers);
        if !self.is_operated(node) {
            return;
        }
        if !self.servers[node].paused {
            self.continue_drain(node);
            self.continue_purge(node);
            self.plan_step(node);
        }
        if self.plan.reloads && self.random.bool() {
            self.reload(node);
        }
        let input = match self.random.u32(0..10) {
            0..2 => Input::MoveLeader(None),
            // One id is no member's.
            2..6 => Input::MoveLeader(Some(sid(self.random.usize(0..=servers)))),
            6..8 => {
                let (leader_priority, draining) =
                    (*pick(&mut self.random, &[0, 0, 0, 1, 2]), self.random.u32(0..4) == 0);
                self.servers[node].card = MemberCard { leader_priority, draining, ..MemberCard::default() };
                Input::Announce(Box::new(self.servers[node].card.clone()))
            }
            _ => {
                let session = pick(&mut self.random, &self.clients).session();
                if session == SessionId::NONE {
                    return;
                }
                self.invariants.pings.closed_by_operator(session);
                Input::CloseSession(session)
            }
        };
        self.give(node, input);
    }

    /// Gives a new process its card, if there is an operator. Its priority is a setting, and draining ends with a restart.
    pub(crate) fn announce_card(&mut self, node: usize) {
        if self.plan.operator_every.is_some() && self.is_operated(node) {
            let server = &mut self.servers[node];
            server.card.draining = false;
            let card = Box::new(server.card.clone());
            self.give(node, Input::Announce(card));
        }
    }
}
