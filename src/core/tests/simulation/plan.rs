//! The plan of a run, drawn from its seed: the members, how fast everything is, and which faults can happen. Each run
//! leaves out some kinds of faults, because a fault that happens all the time hides the effects of others.

use zkd_core::config::{ServerRole, ServerSpec};
use zkd_core::replication::zab::{ElectionConfig, Ensemble};
use zkd_core::time::Millis;
use zkd_core::wire::ids::Sid;

use super::distance::Distance;
use super::older_peers::OlderPeers;
use super::schedule::{Us, ms};

const CLIENTS_MAX: usize = 4;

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
    pub(crate) disk: u32,
    pub(crate) depose: u32,
    pub(crate) bit_rot: u32,
    pub(crate) abandon: u32,
    pub(crate) flap: u32,
    pub(crate) foreign: u32,
    pub(crate) migrate: u32,
    pub(crate) freeze: u32,
    pub(crate) lag: u32,
    pub(crate) wrong_tree: u32,
    /// If this is not 0, clients are away between their visits.
    pub(crate) visit: u32,
}

/// All timing settings of the servers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) init_limit: u32,
    pub(crate) sync_limit: u32,
    pub(crate) connect_limit: u32,
    pub(crate) connect_retry_ms: u64,
    pub(crate) observer_reconnect_ms: u64,
    pub(crate) observer_delay_ms: u64,
    pub(crate) election: ElectionConfig,
}

impl Timing {
    /// Each range goes from the smallest valid value, or from one at which a run still ends, to well above the default.
    fn draw(random: &mut fastrand::Rng) -> Self {
        let limit = |random: &mut fastrand::Rng, most| u32::try_from(scaled(random, 1, most)).expect("a small number");
        let resend_min_ms = scaled(random, 1, 2000);
        Self {
            init_limit: limit(random, 30),
            sync_limit: limit(random, 15),
            connect_limit: if random.bool() { 0 } else { limit(random, 30) },
            connect_retry_ms: scaled(random, 1, 1000) - 1,
            observer_reconnect_ms: scaled(random, 1, 1000) - 1,
            observer_delay_ms: scaled(random, 1, 1000) - 1,
            election: ElectionConfig {
                resend_min: Millis(resend_min_ms),
                resend_max: Millis(scaled(random, 50, 120_000)),
                finalize_wait: Millis(scaled(random, 10, 400)),
                bootstrap_wait: resend_min_ms.is_multiple_of(5).then_some(Millis(600)),
                ..ElectionConfig::default()
            },
        }
    }
}

/// A number from `least` to `most`. Each order of magnitude is equally likely.
fn scaled(random: &mut fastrand::Rng, least: u64, most: u64) -> u64 {
    let bits = random.u32(least.ilog2()..=most.ilog2());
    random.u64((1 << bits).max(least)..=((2 << bits) - 1).min(most))
}

/// Which requests a client sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Workload {
    /// Requests of all kinds, one at a time.
    Mixed,
    /// Also several at once, and malformed writes among them.
    Pipelines,
    /// Little more than pings, until the faults have ended.
    MostlyIdle,
    /// Only `sync` and a read, with a long session timeout and mostly at the leader, until the faults have ended. At a deposed leader
    /// a write would hold up all later requests.
    SyncedReads,
    /// One persistent watch on each connection, and no one-shot watches.
    PersistentWatch,
}

/// How a client behaves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientPlan {
    pub(crate) workload: Workload,
    /// Its xids begin at 1 on each connection, as kazoo's do.
    pub(crate) restarts_xids: bool,
}

impl ClientPlan {
    fn draw(random: &mut fastrand::Rng, number: usize) -> Self {
        // The first client always writes.
        let workload = match random.u32(0..if number == 0 { 7 } else { 13 }) {
            0..3 => Workload::Mixed,
            3..7 => Workload::Pipelines,
            7..9 => Workload::MostlyIdle,
            9..12 => Workload::SyncedReads,
            _ => Workload::PersistentWatch,
        };
        Self { workload, restarts_xids: random.u32(0..3) == 0 }
    }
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
    /// The only voter is a standalone server until it gets the new lines.
    pub(crate) begins_standalone: bool,
    /// A reconfiguration must leave two voters.
    pub(crate) standalone_enabled: bool,
    pub(crate) clients: usize,
    pub(crate) client_plans: [ClientPlan; CLIENTS_MAX],
    /// Sessions are local until they create an ephemeral.
    pub(crate) local_sessions: bool,
    /// `keepClientConnections`.
    pub(crate) keeps_connections: bool,
    pub(crate) commits_early: bool,
    /// Clients set their persistent watches again after a reconnection.
    pub(crate) resumes_watches: bool,
    /// `peerTimeoutMs`.
    pub(crate) peer_timeout_ms: u64,
    /// How much longer than usual a stalled disk hangs in a flush, whatever the tick is.
    pub(crate) disk_hangs: Us,
    pub(crate) ensemble: Ensemble,
    pub(crate) tick_ms: u64,
    pub(crate) timing: Timing,
    /// A proxy before each port accepts every connection, and closes it if nothing listens behind it.
    pub(crate) has_proxies: bool,
    /// Each server also calls the others through a proxy on its own host, which accepts at once and so hides the distance.
    pub(crate) has_local_proxies: bool,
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
    /// What the connections between servers take beyond that.
    pub(crate) distance: Distance,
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
    /// The mean time between two actions of an operator, if there is one.
    pub(crate) operator_every: Option<Us>,
    pub(crate) older_peers: Option<OlderPeers>,
    /// In a mixed ensemble: the machines that begin with Apache, one bit for each.
    pub(crate) apache_nodes: Option<u16>,
    /// A disk hangs while the survivors have to work.
    pub(crate) hangs_for_good: bool,
    /// A server with a larger backlog of its log stops reading from other servers, bytes.
    pub(crate) log_backlog: Option<usize>,
    /// Writing an epoch file takes as long as a flush, and packets overtake it.
    pub(crate) has_slow_files: bool,
    /// The run has a phase with lasting delays.
    pub(crate) slows_down: bool,
    pub(crate) read_only_mode: bool,
    /// `dataMaxBytes`.
    pub(crate) data_bytes_max: Option<u64>,
    /// `maxWatchesPerSession`.
    pub(crate) session_watches_max: Option<usize>,
    /// The operator also changes the limits of running servers.
    pub(crate) reloads: bool,
    pub(crate) weights: FaultWeights,
    /// The percentage of faults for a single server that hit the leader.
    pub(crate) aim_at_leader: u32,
}

impl Plan {
    /// Draws a plan. New choices come from `extra`, so that the seeds in `regressions.txt` keep the rest of their plans.
    pub(crate) fn draw(random: &mut fastrand::Rng, extra: &mut fastrand::Rng) -> Self {
        let has_oracle = random.u32(0..12) == 0;
        let reconfigures = random.u32(0..5) < 2;
        let begins_standalone = !has_oracle && !reconfigures && random.u32(0..8) == 0;
        let voters = match (has_oracle, begins_standalone) {
            (true, _) => 2,
            (_, true) => 1,
            (_, _) => *pick(random, &[3, 3, 3, 3, 3, 4, 5, 5, 5, 7]),
        };
        // How many voters a change of the static configuration removes, and how many it adds. One that removes half of them can need
        // an operator, so it is left to the run of `moves` and to the search.
        let minority = (voters - 1) / 2;
        let change = match random.u32(0..6) {
            _ if reconfigures || has_oracle => None,
            _ if begins_standalone => Some((0, *pick(random, &[1, 2, 2, 4]))),
            0 => Some((0, random.usize(1..=4))),
            1 => Some((random.usize(1..voters).min(minority), 0)),
            2 => Some((random.usize(1..voters).min(minority), random.usize(1..=2))),
            _ => None,
        };
        let observers = if begins_standalone { 0 } else { *pick(random, &[0, 0, 0, 1, 1, 2]) };
        let tick_ms = scaled(random, 20, 3000);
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
            disk: weight(40, 8),
            depose: if extra.u32(0..100) < 40 { extra.u32(1..=8) } else { 0 },
            bit_rot: 0,
            abandon: 0,
            flap: 0,
            foreign: 0,
            migrate: 0,
            freeze: 0,
            lag: 0,
            wrong_tree: 0,
            visit: 0,
        };
        let mut plan = Self {
            voters,
            observers,
            spares: if reconfigures { random.usize(0..=2) } else { change.map_or(0, |(_, added)| added) },
            new_lines: change.map(|(removed, added)| lines(voters, observers, removed, added)),
            begins_standalone,
            has_oracle,
            reconfigures,
            standalone_enabled: random.bool(),
            clients: random.usize(2..=CLIENTS_MAX),
            client_plans: std::array::from_fn(|number| ClientPlan::draw(extra, number)),
            local_sessions: extra.u32(0..8) == 0,
            keeps_connections: extra.u32(0..12) > 0,
            peer_timeout_ms: if extra.u32(0..3) == 0 { 1500 } else { scaled(extra, tick_ms, tick_ms * 15) },
            disk_hangs: if extra.u32(0..3) == 0 { ms(extra.u64(4000..30_000)) } else { 0 },
            ensemble: ensemble(voters, observers),
            tick_ms,
            timing: Timing::draw(random),
            has_proxies: random.u32(0..4) == 0,
            has_local_proxies: false,
            history_txns: *pick(random, &[3, 10, 50, 500]),
            sync_from_log: random.u32(0..4) > 0,
            force_snapshot: random.u32(0..10) == 0,
            leader_serves: random.u32(0..8) > 0,
            observer_writes: random.u32(0..4) > 0,
            observer_masters: random.u32(0..3) > 0,
            snapshot_txns: *pick(random, &[8, 30, 100, 10_000]),
            // The shortest timeout is one tick. A handshake, with its flushes, has to fit into that.
            latency: scaled(random, 100, ms(tick_ms) / 25),
            distance: Distance::default(),
            flush: scaled(random, 50, ms(tick_ms) / 25),
            think: ms(tick_ms) * random.u64(1..10) / 10,
            padded: random.bool(),
            faults_until: ms(tick_ms * random.u64(30..120)),
            fault_every: ms(tick_ms * random.u64(2..12)),
            fault_lasts: ms(tick_ms * random.u64(2..15)),
            operator_every: None,
            older_peers: None,
            apache_nodes: None,
            hangs_for_good: false,
            log_backlog: None,
            has_slow_files: false,
            slows_down: false,
            commits_early: false,
            resumes_watches: false,
            read_only_mode: false,
            data_bytes_max: None,
            session_watches_max: None,
            reloads: false,
            weights,
            aim_at_leader: *pick(random, &[20, 50, 80]),
        };
        plan.weights.bit_rot = if extra.u32(0..4) == 0 { extra.u32(4..=24) } else { 0 };
        plan.operator_every = extra.bool().then(|| ms(tick_ms) * extra.u64(1..12) / 2);
        plan.weights.abandon = if extra.u32(0..3) == 0 { extra.u32(4..=40) } else { 0 };
        plan.weights.flap = if extra.u32(0..6) == 0 { extra.u32(1..=20) } else { 0 };
        plan.weights.foreign = if extra.u32(0..3) == 0 { extra.u32(1..=8) } else { 0 };
        // Only zkd's additions make a change of the static configuration safe.
        plan.older_peers = (extra.u32(0..5) == 0 && plan.new_lines.is_none()).then(|| OlderPeers::draw(extra));
        plan.read_only_mode = extra.u32(0..6) == 0;
        plan.data_bytes_max = (extra.u32(0..8) == 0).then(|| extra.u64(1500..4000));
        plan.session_watches_max = (extra.u32(0..8) == 0).then(|| extra.usize(1..5));
        plan.has_slow_files = extra.u32(0..4) > 0;
        plan.slows_down = plan.has_slow_files && extra.u32(0..10) == 0;
        plan.commits_early = extra.u32(0..3) == 0;
        plan.resumes_watches = extra.bool();
        plan.reloads = plan.operator_every.is_some() && extra.u32(0..3) == 0;
        let is_plain = !has_oracle && !reconfigures && plan.new_lines.is_none() && plan.older_peers.is_none();
        plan.hangs_for_good = extra.u32(0..3) == 0 && is_plain && plan.has_slow_files;
        let has_backlog = extra.u32(0..12) < if plan.hangs_for_good { 6 } else { 1 };
        let backlog = extra.usize(300..2000);
        plan.log_backlog = (has_backlog && !plan.slows_down).then_some(backlog);
        if extra.u32(0..3) > 0 && is_plain && plan.weights.bit_rot == 0 {
            plan.add_apache_members(extra);
        }
        plan.add_distance(extra);
        // C7 assumes that no packet for a member without leases is delayed.
        if extra.u32(0..4) == 0 && !plan.has_members_without_leases() {
            plan.weights.lag = extra.u32(2..=16);
        }
        // A recursive watch would see the fault.
        let has_watcher = plan.client_plans.iter().any(|client| client.workload == Workload::PersistentWatch);
        if extra.bool() && is_plain && plan.apache_nodes.is_none() && !has_watcher {
            plan.weights.wrong_tree = extra.u32(4..=24);
        }
        // Apache asks for a call back with each message, so behind such proxies it elects only by luck.
        plan.has_local_proxies = plan.has_proxies && plan.apache_nodes.is_none() && extra.u32(0..3) > 0;
        plan
    }

    pub(crate) const fn has_members_without_leases(&self) -> bool {
        self.older_peers.is_some() || self.apache_nodes.is_some()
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

    /// Whether the servers that the new lines add start with `db.autocreate=false`. They have to if they are a quorum by
    /// themselves (docs/operator-guide/membership.md), except beside a standalone server.
    pub(crate) fn spares_wait_for_data(&self) -> bool {
        let is_spare = |sid| node(sid) >= self.voters + self.observers;
        !self.begins_standalone && self.new_lines.as_ref().is_some_and(|lines| lines.is_quorum(is_spare))
    }

    /// A summary in one line.
    pub(crate) fn line(&self) -> String {
        format!(
            "{} voters, {} observers{}, {} outside{}, {} clients, tick {} ms, window {} txns, snapshot every {}, network {} us, {:?}, flush {} us, \
             {:?}, peer timeout {} ms, {:?}, {:?}, Apache {:?}, limits {:?}{}{}{}{}{}{}{}{}{}",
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
            self.distance,
            self.flush,
            self.timing,
            self.peer_timeout_ms,
            &self.client_plans[..self.clients],
            self.older_peers,
            self.apache_nodes,
            (self.data_bytes_max, self.session_watches_max, self.log_backlog),
            if self.weights.visit > 0 { ", idle epochs" } else { "" },
            if self.read_only_mode { ", read-only mode" } else { "" },
            if self.local_sessions { ", local sessions" } else { "" },
            if self.keeps_connections { "" } else { ", connections close with the role" },
            if self.has_proxies { ", proxies" } else { "" },
            if self.has_local_proxies { " at both ends" } else { "" },
            if self.has_oracle { ", an oracle" } else { "" },
            if self.weights.bit_rot > 0 { ", bit rot" } else { "" },
            if self.operator_every.is_some() { ", an operator" } else { "" },
        )
    }
}

/// The server lines without the first `removed` voters, and with `added` new ones.
fn lines(voters: usize, observers: usize, removed: usize, added: usize) -> Ensemble {
    let before = ensemble(voters, observers);
    let kept = before.servers().skip(removed).map(|(_, server)| server.clone());
    let new = (0..added).map(|new| server(voters + observers + new, ServerRole::Participant, 2000));
    Ensemble::new(0, kept.chain(new))
}

/// The server id of a machine.
pub(crate) fn sid(node: usize) -> Sid {
    Sid(i64::try_from(node + 1).expect("a small ensemble"))
}

/// The machine of a server id.
pub(crate) fn node(sid: Sid) -> usize {
    sid.0 as usize - 1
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
