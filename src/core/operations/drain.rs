//! The steps of a drain: when a member sends its clients away, and when it has to keep them.

use super::health::Liveness;
use crate::replication::peer::Mode;
use crate::time::{Instant, Millis};
use crate::wire::ids::Sid;

/// A leader keeps its clients for this long, so that they do not reconnect in the middle of its handover.
const HANDOVER_WAIT: Millis = Millis(10_000);
/// The drain pauses after this many looks in a row have found no member that takes clients. One can be due to an election.
const LOOKS_BEFORE_PAUSE: u32 = 2;

/// What a draining member does with its clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DrainStep {
    /// It closes their connections, gradually.
    SendAway,
    /// It keeps them until it follows a leader.
    AwaitLeader,
    /// It serves them and accepts new ones, because no other member can.
    Pause,
}

/// A drain in progress.
#[derive(Debug)]
pub struct DrainSteps {
    me: Sid,
    began_at: Instant,
    destinations: Vec<Sid>,
    /// A drain that was forced although no other member took clients does not pause for that reason.
    had_destination: bool,
    looks_in_vain: u32,
}

impl DrainSteps {
    /// Begins the drain of the member `me`.
    #[must_use]
    pub fn new(me: Sid, now: Instant, live: &Liveness) -> Self {
        let destinations: Vec<_> = live.destinations(me).collect();
        Self { me, began_at: now, had_destination: !destinations.is_empty(), destinations, looks_in_vain: 0 }
    }

    /// Takes note of the members' states. Returns whether one has begun to take clients, which is a new chance for those that
    /// have come back.
    pub fn look(&mut self, live: &Liveness) -> bool {
        let before = std::mem::replace(&mut self.destinations, live.destinations(self.me).collect());
        let is_electing = live.states.get(&self.me).is_some_and(|state| state.mode == Mode::Looking);
        self.had_destination |= !self.destinations.is_empty();
        self.looks_in_vain = if self.destinations.is_empty() && !is_electing { self.looks_in_vain + 1 } else { 0 };
        self.destinations.iter().any(|sid| !before.contains(sid))
    }

    /// What the member does now, in this role.
    #[must_use]
    pub fn next(&self, now: Instant, mode: Mode) -> DrainStep {
        if self.had_destination && self.looks_in_vain >= LOOKS_BEFORE_PAUSE {
            DrainStep::Pause
        } else if !mode.has_quorum() || mode == Mode::Leader && now < self.began_at + HANDOVER_WAIT {
            DrainStep::AwaitLeader
        } else {
            DrainStep::SendAway
        }
    }
}
