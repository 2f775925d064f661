//! The plan of a run, drawn from its seed: the members, how fast everything is, and which faults can happen. Each run
//! leaves out some kinds of faults, because a fault that happens all the time hides the effects of others.

use zkd::config::{ServerRole, ServerSpec};
use zkd::ids::Sid;
use zkd::zab::Ensemble;

use super::schedule::{Us, ms};

/// How often each kind of fault is chosen, relative to the others.
#[derive(Clone, Debug)]
pub(crate) struct FaultWeights {
    pub(crate) kill: u32,
    pub(crate) power_off: u32,
    pub(crate) stop: u32,
    pub(crate) pause: u32,
    pub(crate) partition: u32,
    pub(crate) cut: u32,
    pub(crate) slow: u32,
    pub(crate) clock: u32,
    pub(crate) stall: u32,
    pub(crate) full: u32,
    pub(crate) failed_flush: u32,
    pub(crate) fuse: u32,
    pub(crate) crash_amid_outputs: u32,
    pub(crate) client: u32,
    pub(crate) all_down: u32,
}

/// The plan of one run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) voters: usize,
    pub(crate) observers: usize,
    /// Servers that are not members at the beginning.
    pub(crate) spares: usize,
    /// There are two voters, and an oracle allows one of them to serve alone.
    pub(crate) has_oracle: bool,
    /// Clients reconfigure the ensemble.
    pub(crate) reconfigures: bool,
    /// Without `reconfigEnabled`: an operator restarts one server after the other, with these lines if they name it.
    pub(crate) new_lines: Option<Ensemble>,
    /// A reconfiguration must leave two voters.
    pub(crate) standalone_enabled: bool,
    pub(crate) clients: usize,
    pub(crate) ensemble: Ensemble,
    pub(crate) tick_ms: u64,
    pub(crate) init_limit: u32,
    pub(crate) sync_limit: u32,
    pub(crate) finalize_ms: u64,
    pub(crate) history_txns: usize,
    pub(crate) sync_from_log: bool,
    pub(crate) force_snapshot: bool,
    pub(crate) leader_serves: bool,
    /// Observers keep a log of their own.
    pub(crate) observer_writes: bool,
    /// Observers learn from followers.
    pub(crate) observer_masters: bool,
    pub(crate) snapshot_txns: u64,
    /// The mean latency of the network.
    pub(crate) latency: Us,
    /// The mean duration of a flush.
    pub(crate) flush: Us,
    /// The mean time between two requests of a client.
    pub(crate) think: Us,
    /// Log files are padded with zeros.
    pub(crate) padded: bool,
    /// The time of the last fault.
    pub(crate) faults_until: Us,
    /// The mean time between two faults.
    pub(crate) fault_every: Us,
    /// The mean duration of a fault, and of the downtime of a server.
    pub(crate) fault_lasts: Us,
    pub(crate) weights: FaultWeights,
    /// The percentage of faults for a single server that hit the leader.
    pub(crate) aim_at_leader: u32,
}

impl Plan {
    /// Draws a plan.
    pub(crate) fn draw(random: &mut fastrand::Rng, seed: u64) -> Self {
        // Later additions have random generators of their own, so that the runs of existing seeds stay the same.
        let mut member_random = fastrand::Rng::with_seed(!seed);
        // No seed in regressions.txt that is about other ensembles has this remainder.
        let has_oracle = seed % 16 == 14;
        let reconfigures = member_random.u32(0..5) < 2 && !has_oracle;
        let observer_masters = fastrand::Rng::with_seed(seed ^ MASTERS).u32(0..3) > 0;
        let voters = if has_oracle { 2 } else { *pick(random, &[3, 3, 3, 3, 3, 5, 5, 5, 7]) };
        let mut line_random = fastrand::Rng::with_seed(seed ^ LINES);
        let grows_by = match line_random.u32(0..6) {
            _ if reconfigures || has_oracle => None,
            0 => Some(line_random.i32(1..=2)),
            1 => Some(-line_random.i32(1..=if voters == 3 { 1 } else { 2 })),
            _ => None,
        };
        let observers = *pick(random, &[0, 0, 0, 1, 1, 2]);
        let tick_ms = *pick(random, &[50, 100, 200]);
        let mut weight = |chance: u32, most: u32| if random.u32(0..100) < chance { random.u32(1..=most) } else { 0 };
        let weights = FaultWeights {
            kill: weight(70, 6),
            power_off: weight(80, 8),
            stop: weight(30, 3),
            pause: weight(50, 4),
            partition: weight(70, 8),
            cut: weight(60, 6),
            slow: weight(30, 3),
            clock: weight(30, 2),
            stall: weight(40, 4),
            full: weight(20, 2),
            failed_flush: weight(25, 2),
            fuse: weight(50, 6),
            crash_amid_outputs: weight(50, 6),
            client: weight(60, 4),
            all_down: weight(15, 1),
        };
        Self {
            voters,
            observers,
            spares: if reconfigures {
                member_random.usize(0..=2)
            } else {
                grows_by.map_or(0, |by| usize::try_from(by).unwrap_or(0))
            },
            new_lines: grows_by.map(|by| lines(voters, observers, by)),
            has_oracle,
            reconfigures,
            standalone_enabled: member_random.bool(),
            clients: random.usize(2..=4),
            ensemble: ensemble(voters, observers),
            tick_ms,
            init_limit: random.u32(5..=10),
            sync_limit: random.u32(3..=6),
            finalize_ms: *pick(random, &[10, 50, 200]),
            history_txns: *pick(random, &[3, 10, 50, 500]),
            sync_from_log: random.u32(0..4) > 0,
            force_snapshot: random.u32(0..10) == 0,
            leader_serves: random.u32(0..8) > 0,
            observer_writes: random.u32(0..4) > 0,
            observer_masters,
            snapshot_txns: *pick(random, &[8, 30, 100, 10_000]),
            latency: *pick(random, &[100, 500, 2000, 8000]),
            flush: *pick(random, &[50, 500, 2000, 10_000]),
            think: *pick(random, &[10, 30, 80]) * 1000,
            padded: random.bool(),
            faults_until: ms(tick_ms * random.u64(30..120)),
            fault_every: ms(tick_ms * random.u64(2..12)),
            fault_lasts: ms(tick_ms * random.u64(2..15)),
            weights,
            aim_at_leader: *pick(random, &[20, 50, 80]),
        }
    }

    pub(crate) const fn servers(&self) -> usize {
        self.voters + self.observers + self.spares
    }

    /// The members in a server's configuration. A server that is not a member knows the members and itself.
    pub(crate) fn members_of(&self, node: usize) -> Ensemble {
        if node < self.voters + self.observers {
            return self.ensemble.clone();
        }
        if let Some(lines) = &self.new_lines {
            return lines.clone();
        }
        let role = if node.is_multiple_of(2) { ServerRole::Participant } else { ServerRole::Observer };
        let others = self.ensemble.servers().map(|(_, server)| server.clone());
        Ensemble::new(0, others.chain([server(node, role, 2000)]))
    }

    /// A summary in one line.
    pub(crate) fn line(&self) -> String {
        format!(
            "{} voters, {} observers{}, {} outside{}, {} clients, tick {} ms, window {} txns, snapshot every {}, network {} us, flush {} us",
            self.voters,
            self.observers,
            if self.observer_masters { " with masters" } else { "" },
            self.spares,
            if self.new_lines.is_some() { ", new server lines" } else { "" },
            self.clients,
            self.tick_ms,
            self.history_txns,
            self.snapshot_txns,
            self.latency,
            self.flush
        )
    }
}

/// Seeds the generator that decides on observer masters.
const MASTERS: u64 = 0x6d61_7374_6572_7300;

/// Seeds the generator that decides on new server lines.
const LINES: u64 = 0x6c69_6e65_7300;

/// The server lines with `by` more voters, or fewer if it is negative.
fn lines(voters: usize, observers: usize, by: i32) -> Ensemble {
    let before = ensemble(voters, observers);
    let kept = before.servers().map(|(_, server)| server.clone()).filter(|server| {
        by >= 0 || server.role == ServerRole::Observer || node(Sid(server.id)) >= by.unsigned_abs() as usize
    });
    let new = (0..usize::try_from(by).unwrap_or(0))
        .map(|new| server(voters + observers + new, ServerRole::Participant, 2000));
    Ensemble::new(0, kept.chain(new))
}

/// The server id of a machine.
pub(crate) fn sid(node: usize) -> Sid {
    Sid(u8::try_from(node + 1).expect("a small ensemble"))
}

/// The machine of a server id.
pub(crate) fn node(sid: Sid) -> usize {
    usize::from(sid.0) - 1
}

/// Picks one element.
pub(crate) fn pick<'a, T>(random: &mut fastrand::Rng, of: &'a [T]) -> &'a T {
    &of[random.usize(0..of.len())]
}

/// A server line. The quorum port is `port` plus the number of the machine.
pub(crate) fn server(node: usize, role: ServerRole, port: usize) -> ServerSpec {
    let line = format!("127.0.0.1:{}:{}:{role};{}", port + node, 3000 + node, 4000 + node);
    ServerSpec::parse(sid(node).0, &line).expect("a server's line")
}

fn ensemble(voters: usize, observers: usize) -> Ensemble {
    let role = |node| if node < voters { ServerRole::Participant } else { ServerRole::Observer };
    Ensemble::new(0, (0..voters + observers).map(|node| server(node, role(node), 2000)))
}
