//! A phase with lasting delays of flushes, messages and connects, on one, some or all servers. A delayed connect stands for a slow
//! name lookup too. The delays stay within `syncLimit` and `initLimit`, so Apache would work.
//!
//! The clients die, and the leader is restarted. The ensemble must elect a leader within a multiple of the delays, keep it, and
//! expire all sessions.

use zkd_core::wire::ids::Epoch;

use super::schedule::{Us, ms};
use super::server::Death;
use super::world::{Phase, World};

/// The number of epochs that may begin in this phase, with those that are never established.
const EPOCHS_MAX: Epoch = 8;
/// A leader must serve after this multiple of the sum of the delays, besides what a fast ensemble may take.
const LEADER_WITHIN_DELAYS: u64 = 60;

#[derive(Clone, Copy, Debug, Default)]
struct Delay {
    /// One bit for each machine.
    nodes: u32,
    by: Us,
}

impl Delay {
    fn draw(random: &mut fastrand::Rng, servers: usize, most: Us) -> Self {
        let all = (1 << servers) - 1;
        let nodes = [0, 1 << random.usize(..servers), random.u32(..=all), all][random.usize(..4)];
        Self { nodes, by: if nodes == 0 { 0 } else { random.u64(..=most) } }
    }

    const fn on(self, node: usize) -> Us {
        if self.nodes >> node & 1 == 1 { self.by } else { 0 }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Slowness {
    disk: Delay,
    message: Delay,
    connect: Delay,
    /// The last epoch before the delays, once they have begun.
    after: Option<Epoch>,
}

impl Slowness {
    pub(crate) const fn of_disk(&self, node: usize) -> Us {
        self.disk.on(node)
    }

    pub(crate) fn of_link(&self, from: usize, to: usize) -> Us {
        self.message.on(from).max(self.message.on(to))
    }

    pub(crate) const fn of_connect(&self, node: usize) -> Us {
        self.connect.on(node)
    }

    /// How much longer than usual an election may take.
    pub(crate) const fn allowance(&self) -> Us {
        LEADER_WITHIN_DELAYS * (self.disk.by + self.message.by + self.connect.by)
    }
}

impl World {
    pub(crate) fn slow_down_for_good(&mut self) {
        let Some((epoch, leader)) = self.invariants.leaders.newest() else { return };
        let timing = self.plan.timing;
        let limits = [timing.init_limit, timing.sync_limit, timing.connect_limit];
        let limit = ms(self.plan.tick_ms) * u64::from(limits.into_iter().filter(|ticks| *ticks > 0).min().unwrap_or(1));
        // An ACK takes two messages and up to two flushes. A connection takes two more messages for each round of its handshakes.
        let message_part = 8 * (1 + self.plan.distance.handshake_round_trips);
        let [disk, message, connect] =
            [5, message_part, 5].map(|part| Delay::draw(&mut self.random, self.servers.len(), limit / part));
        self.slowness = Slowness { disk, message, connect, after: Some(epoch) };
        self.trace(|world| format!("{:?}", world.slowness));
        self.die(leader, Death::Kill);
    }

    pub(crate) fn check_slow_ensemble(&self) {
        let (Phase::Quiet, Some(after), Some((epoch, _))) =
            (self.phase, self.slowness.after, self.invariants.leaders.newest())
        else {
            return;
        };
        assert!(epoch <= after + EPOCHS_MAX, "[slow is not dead] epoch {epoch} after {after}: {:?}", self.slowness);
        assert!(
            epoch > after || self.now < self.phase_since + self.survival_bound(),
            "[slow is not dead] no leader: {:?}",
            self.slowness
        );
    }
}
