//! The simulated world: machines, network, clients and faults. One event at a time moves it forward.

use std::rc::Rc;

use zkd_core::replication::peer::Input;
use zkd_core::time::{Instant, Now, WallTime};

use super::client::{Client, Kept};
use super::hung_disk::{HungDisk, MAINTENANCE_TICKS};
use super::invariants::Invariants;
use super::invariants::persistent_watches::CommitTimes;
use super::lag::Lag;
use super::locks::Locks;
use super::network::{ConnectionKind, Network};
use super::operations::RunningChange;
use super::oracle::Oracle;
use super::outage::Outage;
use super::plan::{Plan, sid};
use super::rejoining::Rejoining;
use super::requests::ANCHOR;
use super::schedule::{Event, FaultEnd, Purpose, Schedule, Us, ms};
use super::server::{Process, Server};
use super::slowness::Slowness;
use super::support::disk::SimDisk;
use super::support::environment::{ConnId, Environment};
use super::support::executor::OutputExecutor;
use super::survival::Survival;
use super::wrong_tree::WrongTree;

/// The phases of a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    /// Faults happen.
    Faults,
    /// A quorum works without faults, and the other servers are down or cut off: the quorum has to find a leader.
    Survival,
    /// There are no more faults: the ensemble has to recover.
    Calm,
    /// Clients have stopped: all servers must reach the same state.
    Quiet,
    /// The run has ended.
    Over,
}

/// The state of a run.
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: Us,
    pub(crate) random: fastrand::Rng,
    pub(crate) schedule: Schedule,
    pub(crate) network: Network,
    pub(crate) servers: Vec<Server>,
    pub(crate) clients: Vec<Client>,
    pub(crate) invariants: Invariants,
    pub(crate) locks: Locks,
    pub(crate) commit_times: CommitTimes,
    pub(crate) seed: u64,
    pub(crate) kept: Kept,
    /// How often a server has replaced its damaged database.
    pub(crate) repairs: u64,
    pub(crate) change: Option<RunningChange>,
    pub(crate) oracle: Oracle,
    pub(crate) survival: Survival,
    pub(crate) slowness: Slowness,
    pub(crate) lag: Lag,
    pub(crate) rejoining: Rejoining,
    pub(crate) outage: Option<Outage>,
    pub(crate) wrong_tree: WrongTree,
    pub(crate) hung_disk: Option<HungDisk>,
    /// The server that stays down until the faults end.
    pub(crate) in_maintenance: Option<usize>,
    /// When the last visit of clients ends, in a run with idle epochs.
    pub(crate) visit_until: Us,
    /// The server whose files were lost or replaced last, until it serves again.
    pub(crate) recovering: Option<usize>,
    pub(crate) phase: Phase,
    pub(crate) phase_since: Us,
    /// When the last write to a stalled disk returns. Until then that fault has not ended.
    pub(crate) stalls_until: Us,
    /// A fault waits for the next early commit.
    pub(crate) is_loss_of_acks_due: bool,
    pub(crate) events: u64,
    /// A hash of all events so far: equal for equal runs.
    pub(crate) fingerprint: u64,
    tracing: bool,
}

/// The wall clock at the beginning of a run, ms since the Unix epoch.
const WALL_MS: i64 = 1_700_000_000_000;

/// With more events than this, the run is in an endless loop.
const EVENTS_MAX: u64 = 3_000_000;

impl World {
    pub(crate) fn new(seed: u64, tracing: bool) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let plan = Plan::draw(&mut random, &mut fastrand::Rng::with_seed(!seed));
        let servers: Vec<_> = (0..plan.servers()).map(|node| Server::new(node, &plan)).collect();
        let clients: Vec<_> =
            (0..plan.clients).map(|number| Client::new(plan.servers() + number, plan.client_plans[number])).collect();
        let invariants = Invariants::new(&plan);
        Self {
            now: 0,
            random,
            schedule: Schedule::default(),
            network: Network::new(plan.servers() + plan.clients),
            servers,
            clients,
            invariants,
            locks: Locks::default(),
            commit_times: CommitTimes::default(),
            seed,
            kept: Kept::default(),
            oracle: Oracle::default(),
            survival: Survival::default(),
            slowness: Slowness::default(),
            lag: Lag::default(),
            rejoining: Rejoining::default(),
            wrong_tree: WrongTree::default(),
            outage: None,
            hung_disk: None,
            in_maintenance: None,
            visit_until: 0,
            recovering: None,
            change: None,
            repairs: 0,
            phase: Phase::Faults,
            phase_since: 0,
            stalls_until: 0,
            is_loss_of_acks_due: false,
            events: 0,
            fingerprint: seed,
            tracing,
            plan,
        }
    }

    /// Runs all phases. Panics if an invariant is violated.
    pub(crate) fn run(&mut self) {
        self.trace(|world| world.plan.line());
        // The servers that join a standalone one are started by the operator who changes the lines.
        for node in 0..if self.plan.begins_standalone { 1 } else { self.plan.servers() } {
            let at = self.random.u64(0..50_000);
            self.schedule.at(at, Event::Start { node });
        }
        for client in 0..self.plan.clients {
            self.schedule.at(self.random.u64(0..200_000), Event::Client { client });
        }
        if self.plan.new_lines.is_some() {
            let spares = if self.plan.begins_standalone { self.plan.spares } else { 0 };
            for node in 0..self.plan.voters + self.plan.observers + spares {
                // Some servers keep their old lines until after the last fault.
                let at = self.random.u64(0..self.plan.faults_until * if spares > 0 { 3 } else { 5 } / 4);
                self.schedule.at(at, Event::NewLines { node });
            }
        }
        if self.plan.has_oracle {
            self.schedule.at(0, Event::Oracle);
        }
        if let Some(every) = self.plan.operator_every {
            self.schedule.at(every, Event::Operator);
        }
        if self.plan.hangs_for_good {
            self.schedule.at(self.plan.faults_until - ms(self.plan.tick_ms * MAINTENANCE_TICKS), Event::Maintenance);
        }
        self.schedule.at(0, Event::CheckLocks);
        self.schedule.at(self.plan.fault_every, Event::Fault);
        self.schedule.at(self.plan.faults_until, Event::Check);
        while self.phase != Phase::Over {
            let Some((at, event)) = self.schedule.pop() else { panic!("[liveness] nothing happens any more") };
            self.now = at;
            self.events += 1;
            assert!(self.events < EVENTS_MAX, "[liveness] {EVENTS_MAX} events, and no end");
            self.handle_event(event);
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Deliver { conn, from_end, chunk } => self.deliver(conn, from_end, chunk),
            Event::Release { conn, from_end } => self.release(conn, from_end),
            Event::Broken { conn, end } => self.time_out(conn, end),
            Event::Dialled { from, boot, to, purpose } => self.dialled(from, boot, to, purpose),
            Event::Secured { from, boot, to, purpose } => self.secured(from, boot, to, purpose),
            Event::Dequeue { conn } => self.dequeue(conn),
            Event::DialFailed { from, boot, to, purpose } => {
                if self.boot_of(from) == boot {
                    self.dial_failed(from, to, purpose);
                }
            }
            Event::Step { node, boot } if self.runs(node, boot) => self.step(node),
            Event::Work { node, boot, work } if self.runs(node, boot) => {
                if let Some(work) = self.unless_hung(node, boot, work) {
                    self.finish(node, work);
                }
            }
            Event::Notify { node, boot, to } if self.runs(node, boot) => self.notify_now(node, to),
            Event::Step { .. } | Event::Work { .. } | Event::Notify { .. } => {}
            Event::ElectionInterval { conn, end } => self.election_interval_ended(conn, end),
            Event::Client { client } => self.client_acts(client),
            Event::Start { node } => self.start(node),
            Event::NewLines { node } => self.new_lines(node),
            Event::Resume { node } => self.resume(node),
            Event::FaultEnds(FaultEnd::Partition) if self.phase == Phase::Survival => {}
            Event::FaultEnds(FaultEnd::Partition) => self.heal(),
            Event::FaultEnds(FaultEnd::Slow) => self.network.speed_up(),
            Event::FaultEnds(FaultEnd::Lag) => self.end_lag(),
            Event::FaultEnds(FaultEnd::Stall(node)) => self.servers[node].stalled = false,
            Event::FaultEnds(FaultEnd::Full(node)) => self.servers[node].disk.set_full(false),
            Event::FaultEnds(FaultEnd::Foreign) => self.return_own_directory(),
            Event::Flap { node, left } => self.flap(node, left),
            Event::CheckLocks => self.check_dead_holders(),
            Event::Scrub { node } => self.scrub_rotten(node),
            Event::Operator => self.operator_acts(),
            Event::Maintenance => self.begin_maintenance(),
            Event::Oracle => self.oracle_acts(),
            Event::Fault => self.fault(),
            Event::Check => self.check(),
        }
    }

    /// Whether the process with this number still runs.
    pub(crate) fn runs(&self, node: usize, boot: u32) -> bool {
        self.servers[node].process.as_ref().is_some_and(|process| process.boot == boot)
    }

    /// The number of the process on a machine. It never changes for clients.
    pub(crate) fn boot_of(&self, node: usize) -> u32 {
        self.servers.get(node).map_or(0, |server| server.boots)
    }

    pub(crate) fn is_powered(&self, node: usize) -> bool {
        self.servers.get(node).is_none_or(|server| server.powered)
    }

    /// Whether a server accepts connections of this kind.
    pub(crate) fn accepts(&self, node: usize, purpose: Purpose) -> bool {
        let process = self.servers.get(node).and_then(|server| server.process.as_ref());
        process.is_some_and(|process| match purpose {
            Purpose::Follow(_, _, door) => process.quorum_port.listens == Some(door),
            Purpose::Election => !self.servers[node].is_standalone,
            // Clients do not know the new servers before those have the data of the standalone one.
            Purpose::Client if self.plan.begins_standalone && node > 0 => {
                !process.stopping && process.storage.database.read().tree().find(ANCHOR).is_some()
            }
            Purpose::Client => !process.stopping,
        })
    }

    /// The clocks of a machine.
    pub(crate) fn clock(&self, node: usize) -> Now {
        let millis = self.now / 1000;
        let offset = self.servers.get(node).map_or(0, |server| server.wall_offset_ms);
        Now {
            instant: Instant::from_millis(millis + 1000),
            wall: WallTime::from_unix_millis(WALL_MS + millis.cast_signed() + offset),
        }
    }

    pub(crate) fn process(&mut self, node: usize) -> &mut Process {
        self.servers[node].process.as_mut().expect("a process that runs")
    }

    /// A new connection is established.
    pub(crate) fn connected(&mut self, conn: ConnId, purpose: Purpose) {
        self.trace(|world| {
            let ends = &world.network.conns[conn].ends;
            format!("connection {conn} from {} to {} ({purpose:?})", world.name(ends[0].node), world.name(ends[1].node))
        });
        match self.network.conns[conn].kind {
            ConnectionKind::Election => self.election_connected(conn),
            ConnectionKind::Quorum(..) => self.quorum_connected(conn),
            ConnectionKind::Client => self.client_connected(conn),
        }
    }

    /// Bytes have arrived at one end of a connection.
    pub(crate) fn received(&mut self, conn: ConnId, end: usize, bytes: &[u8]) {
        self.add_to_fingerprint(conn as u64 * 2 + end as u64, crc32fast::hash(bytes).into());
        match self.network.conns[conn].kind {
            ConnectionKind::Election => self.election_bytes(conn, end, bytes),
            ConnectionKind::Quorum(..) => self.quorum_bytes_arrive(conn, end, bytes),
            ConnectionKind::Client if end == 0 => self.client_bytes(conn, bytes),
            ConnectionKind::Client => self.server_bytes(conn, bytes),
        }
    }

    /// One end has learned that its connection is closed.
    pub(crate) fn lost(&mut self, conn: ConnId, end: usize) {
        match self.network.conns[conn].kind {
            ConnectionKind::Election => self.election_lost(conn, end),
            ConnectionKind::Quorum(..) => self.quorum_lost(conn, end),
            ConnectionKind::Client if end == 0 => self.client_lost(conn),
            ConnectionKind::Client => self.server_lost_client(conn),
        }
    }

    pub(crate) fn dial_failed(&mut self, from: usize, to: usize, purpose: Purpose) {
        match purpose {
            Purpose::Election => self.election_refused(from, to),
            Purpose::Follow(link, ..) => self.give(from, Input::LeaderGone(link)),
            Purpose::Client => self.client_refused(from),
        }
    }

    /// Adds a value to the fingerprint.
    pub(crate) fn add_to_fingerprint(&mut self, what: u64, value: u64) {
        let mixed = (self.fingerprint ^ what).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23);
        self.fingerprint = (mixed ^ value ^ self.now).wrapping_mul(0xff51_afd7_ed55_8ccd);
    }

    pub(crate) fn name(&self, node: usize) -> String {
        if node < self.servers.len() {
            format!("S{}", sid(node).0)
        } else {
            format!("C{}", node - self.servers.len() + 1)
        }
    }

    /// Prints a line, if `--trace` is set.
    #[expect(clippy::print_stdout, reason = "a trace is for people")]
    pub(crate) fn trace(&self, line: impl FnOnce(&Self) -> String) {
        if self.tracing {
            println!("{:>9.3} {}", self.now as f64 / 1e6, line(self));
        }
    }

    /// Whether `--trace` is set.
    pub(crate) fn is_traced(&self) -> bool {
        self.tracing
    }

    pub(crate) fn enter(&mut self, phase: Phase) {
        self.trace(|_| format!("== {phase:?}"));
        (self.phase, self.phase_since) = (phase, self.now);
    }

    /// A machine's disk.
    pub(crate) fn disk(&self, node: usize) -> Rc<SimDisk> {
        Rc::clone(&self.servers[node].disk)
    }
}
