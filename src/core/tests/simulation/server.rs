//! A simulated machine and the server process on it: how the process starts, handles inputs, and ends.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use zkd_core::config::Secret;
use zkd_core::database::auth::AuthConfig;
use zkd_core::files::purge::PurgeSteps;
use zkd_core::metrics::Metrics;
use zkd_core::operations::drain::DrainSteps;
use zkd_core::replication::peer::{EnsembleConfig, Input, OracleAnswer, PeerConfig, QuorumPeer};
use zkd_core::replication::zab::{MemberCard, Membership};
use zkd_core::time::Instant;
use zkd_core::wire::ids::{Sid, Zxid};

use super::apache::ApacheMember;
use super::back_pressure::BackPressure;
use super::bit_rot::Rot;
use super::election::ElectionPeer;
use super::migration::Installation;
use super::plan::{Plan, sid};
use super::program::ServerProgram;
use super::schedule::{Event, Us, ms};
use super::settings::ServerSettings;
use super::support::client_port::ClientPort;
use super::support::disk::SimDisk;
use super::support::environment::Environment;
use super::support::executor::OutputExecutor;
use super::support::log_writer::LogFiles;
use super::support::quorum_port::QuorumPort;
use super::support::storage::{Storage, files_config};
use super::world::{Phase, World};

/// A real server would use a whole core if its ticks went on like that.
const URGENT_TICKS_MAX: u32 = 200;

/// The machine of a server.
pub(crate) struct Server {
    pub(crate) node: usize,
    /// The members in its configuration files, now and before the last change.
    pub(crate) members: Membership,
    pub(crate) members_before: Membership,
    /// Its configuration has no server lines.
    pub(crate) is_standalone: bool,
    pub(crate) installation: Installation,
    pub(crate) settings: ServerSettings,
    pub(crate) card: MemberCard,
    /// `db.autocreate`.
    pub(crate) autocreate: bool,
    pub(crate) disk: Rc<SimDisk>,
    /// An earlier copy of the disk.
    pub(crate) old_disk: Option<SimDisk>,
    /// Its own disk, while it runs on that of another ensemble.
    pub(crate) own_disk: Option<Rc<SimDisk>>,
    /// It has lost its data, or never had any, or cannot vouch for them, and knows that.
    pub(crate) is_lost: bool,
    pub(crate) rot: Rot,
    /// It has found damage, and has not joined an epoch since.
    pub(crate) is_repairing: bool,
    pub(crate) process: Option<Box<Process>>,
    /// Counts the processes on this machine.
    pub(crate) boots: u32,
    pub(crate) powered: bool,
    pub(crate) paused: bool,
    /// When its last pause ended.
    pub(crate) resumed_at: Option<Us>,
    /// Those of its databases. They outlast restarts.
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) stalled: bool,
    pub(crate) wall_offset_ms: i64,
    /// The next flush fails.
    pub(crate) fails_flush: bool,
    /// The process crashes after this many outputs.
    pub(crate) outputs_until_crash: Option<u32>,
    /// A start is already scheduled.
    pub(crate) starting: bool,
}

/// A server's process.
pub(crate) struct Process {
    pub(crate) boot: u32,
    pub(crate) program: ServerProgram,
    pub(crate) inbox: VecDeque<Input>,
    /// Handling the inbox is already scheduled.
    stepping: bool,
    /// The time of the scheduled tick.
    tick_at: Option<Instant>,
    /// How many ticks in a row have left the next one due at once.
    urgent_ticks: u32,
    pub(crate) stopping: bool,
    /// The timeout of the last attempt to connect to a leader.
    pub(crate) dial_timeout: Us,
    pub(crate) storage: Storage,
    pub(crate) quorum_port: QuorumPort,
    pub(crate) back_pressure: BackPressure,
    pub(crate) client_port: ClientPort,
    pub(crate) election: BTreeMap<Sid, ElectionPeer>,
    /// The members whose addresses the ports know.
    pub(crate) membership: Option<Membership>,
    pub(crate) drain: Option<DrainSteps>,
    pub(crate) purge: PurgeSteps,
    /// The last zxid of a received database that is not on disk yet.
    pub(crate) installing: Option<Zxid>,
    /// What the peer reports to an operator.
    pub(crate) metrics: Arc<Metrics>,
}

/// How a process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Death {
    /// Only the process ends: the operating system closes its sockets and keeps what it wrote.
    Kill,
    /// The machine loses power: its peers are not notified, and unflushed data is lost.
    PowerCut,
}

impl Server {
    pub(crate) fn new(node: usize, plan: &Plan) -> Self {
        let members = Membership::settled(plan.members_of(node));
        let waits_for_data = plan.spares_wait_for_data() && node >= plan.voters + plan.observers;
        Self {
            node,
            members_before: members.clone(),
            members,
            is_standalone: plan.begins_standalone && node == 0,
            installation: Installation::new(plan, node),
            settings: ServerSettings::new(plan, node),
            card: MemberCard::default(),
            autocreate: !waits_for_data,
            disk: Rc::default(),
            old_disk: None,
            own_disk: None,
            is_lost: waits_for_data,
            rot: Rot::Never,
            is_repairing: false,
            process: None,
            boots: 0,
            powered: true,
            paused: false,
            resumed_at: None,
            metrics: Arc::default(),
            stalled: false,
            wall_offset_ms: 0,
            fails_flush: false,
            outputs_until_crash: None,
            starting: true,
        }
    }
}

fn rules(plan: &Plan, server: &Server, auth: &Arc<AuthConfig>, seed: u64) -> PeerConfig {
    PeerConfig {
        // With a secret, sessions could not move to a member that runs Apache or an older release.
        generated_secret: (!plan.has_members_without_leases()).then(|| Secret(format!("{seed:032x}"))),
        sid: sid(server.node),
        settings: Arc::clone(&server.settings.config),
        auth: Arc::clone(auth),
        epoch_txns_max: (!server.is_standalone).then_some(u32::MAX - 1),
        metrics: Arc::default(),
        limits: server.settings.limits(seed),
        seed,
        ensemble: (!server.is_standalone)
            .then(|| EnsembleConfig { membership: server.members.clone(), election: plan.timing.election }),
    }
}

impl World {
    /// Starts a server's process.
    pub(crate) fn start(&mut self, node: usize) {
        if self.servers[node].process.is_some() || self.is_left_down(node) {
            return;
        }
        let seed = self.random.u64(..);
        let auth = Arc::new(AuthConfig { skip_acl: self.plan.reconfigures, ..AuthConfig::default() });
        let now = self.clock(node);
        let server = &mut self.servers[node];
        (server.powered, server.paused, server.starting) = (true, false, false);
        server.boots += 1;
        let (boot, disk) = (server.boots, Rc::clone(&server.disk));
        server.installation.prepare_start(&disk);
        let config = rules(&self.plan, server, &auth, seed);
        let mut files = files_config(&config);
        files.recovery.autocreate = server.autocreate;
        let log_files = if self.plan.padded { LogFiles::Padded } else { LogFiles::Exact };
        if std::mem::take(&mut server.installation.has_lost_power) && !server.installation.is_apache() {
            server.rot = Rot::Scrubbed;
        }
        let has_rot = server.rot != Rot::Never;
        let errors = disk.errors();
        let (storage, recovered_state, repair) = match Storage::start(&disk, files, log_files, now) {
            Ok(started) => started,
            Err(error) => {
                if disk.errors() == errors {
                    self.start_refused(node, &error);
                }
                return self.disk_failed(node, &error);
            }
        };
        let damage = &repair.damage;
        let (last, epochs) = (recovered_state.durable.zxid(), recovered_state.epochs);
        let name = if self.is_apache(node) { "Apache" } else { "zkd" };
        self.trace(|world| format!("{} starts {name}, last txn {last}, epochs {epochs:?}", world.name(node)));
        assert!(has_rot || damage.is_none(), "[recovery] {} takes a crash for damage: {damage:?}", self.name(node));
        let was_repairing = std::mem::replace(&mut self.servers[node].is_repairing, damage.is_some());
        assert!(!was_repairing || damage.is_some(), "[repair] {} starts with the rest of its files", self.name(node));
        self.servers[node].is_lost = last == Zxid(-1) || recovered_state.record.is_none();
        let record = recovered_state.record.as_ref();
        self.locks.has_lost_record |= record.is_some_and(|record| record.is_outdated(epochs.current));
        if has_rot && last == Zxid(-1) {
            self.invariants.found_damage(node);
        }
        if !self.is_foreign(node) {
            self.invariants.started(node, last, epochs);
        }
        storage.database.write().set_metrics(&self.servers[node].metrics);
        assert!(
            repair.suspicion.is_none() || self.wrong_tree.is_planted,
            "[repair] {} takes its sound tree for a suspect one",
            self.name(node)
        );
        let peer_metrics = Arc::clone(&config.metrics);
        let membership = config.ensemble.as_ref().map(|ensemble| ensemble.membership.clone());
        let program = if self.is_apache(node) {
            ServerProgram::Apache(Box::new(ApacheMember::new(config, recovered_state, now)))
        } else {
            ServerProgram::Zkd(Box::new(QuorumPeer::new(config, recovered_state, now).with_repair_state(now, repair)))
        };
        let client_port = self.client_port(node, Arc::clone(&storage.database));
        self.servers[node].process = Some(Box::new(Process {
            boot,
            program,
            inbox: self.plan.has_oracle.then_some(Input::Oracle(OracleAnswer::No)).into_iter().collect(),
            stepping: false,
            tick_at: None,
            urgent_ticks: 0,
            stopping: false,
            dial_timeout: 0,
            storage,
            quorum_port: QuorumPort::default(),
            back_pressure: BackPressure::default(),
            client_port,
            election: BTreeMap::new(),
            membership,
            drain: None,
            purge: PurgeSteps::default(),
            installing: None,
            metrics: peer_metrics,
        }));
        let was_observer = self.servers[node].members.committed().is_observer(sid(node));
        self.announce_card(node);
        self.settle(node);
        // Only its database says that it is a voter, so it cannot know whether it has stored the history of its last epoch.
        if was_observer && !self.plan.observer_writes && epochs.current > last.epoch() {
            let members = self.invariants.role_status[node].membership.as_ref();
            self.servers[node].is_lost |= members.is_some_and(|members| members.committed().is_voter(sid(node)));
        }
    }

    /// Schedules the handling of a server's inbox, unless that is scheduled already.
    pub(crate) fn plan_step(&mut self, node: usize) {
        let (paused, boot) = (self.servers[node].paused, self.boot_of(node));
        if paused || std::mem::replace(&mut self.process(node).stepping, true) {
            return;
        }
        let at = self.now + self.random.u64(1..=80);
        self.schedule.at(at, Event::Step { node, boot });
    }

    /// One round of the owner's loop, as in `node::owner`: handles some inputs, then carries out the outputs.
    pub(crate) fn step(&mut self, node: usize) {
        self.process(node).stepping = false;
        if self.servers[node].paused {
            return;
        }
        let most = if self.random.u32(0..4) == 0 { self.random.usize(1..4) } else { 1024 };
        let now = self.clock(node);
        let tracing = self.is_traced();
        for _ in 0..most {
            let Some(input) = self.process(node).inbox.pop_front() else { break };
            if tracing {
                self.trace_input(node, &input);
            }
            self.note_witness(node, &input);
            self.invariants.handles(node, &input);
            // The election port says this with the notification. As an input of its own, it would change what every seed draws.
            if let Input::Notified(from, ..) = input
                && self.knows_address(node, from)
            {
                self.process(node).program.machine().handle(now, Input::ElectionAtConfiguredAddress(from));
            }
            self.process(node).program.machine().handle(now, input);
        }
        self.tick_if_due(node);
        if self.process(node).back_pressure.is_paused() {
            self.trace_input(node, &Input::PeerInputPaused);
            self.process(node).program.machine().handle(now, Input::PeerInputPaused);
        }
        self.add_to_fingerprint(node as u64, now.instant.as_millis());
        self.settle(node);
    }

    fn tick_if_due(&mut self, node: usize) {
        let now = self.clock(node);
        let process = self.process(node);
        let is_due =
            |process: &mut Process| process.program.machine().next_deadline().is_some_and(|at| at <= now.instant);
        if !is_due(process) {
            return;
        }
        process.program.machine().handle(now, Input::Tick);
        // A tick can make the next one due at the same instant, which then needs a step of its own.
        process.tick_at.take_if(|planned| *planned <= now.instant);
        process.urgent_ticks = if is_due(process) { process.urgent_ticks + 1 } else { 0 };
        let has_rested = process.urgent_ticks < URGENT_TICKS_MAX;
        assert!(has_rested, "[busy loop] {} has a deadline that its ticks do not end", self.name(node));
    }

    /// Carries out all outputs, checks the invariants, and schedules the next step.
    fn settle(&mut self, node: usize) {
        if let Some(peer) = self.process(node).program.zkd() {
            peer.check_role_invariants();
        }
        let boot = self.boot_of(node);
        loop {
            let Some(output) = self.process(node).program.machine().poll_output() else { break };
            if let Some(left) = &mut self.servers[node].outputs_until_crash {
                if *left == 0 {
                    self.trace(|world| format!("{} dies before {output:?}", world.name(node)));
                    let death = if self.random.bool() { Death::Kill } else { Death::PowerCut };
                    self.die(node, death);
                    return;
                }
                *left -= 1;
            }
            self.carry_out(node, output);
            if !self.runs(node, boot) {
                return;
            }
        }
        if let Some(known) = self.process(node).program.zkd().map(QuorumPeer::known_committed) {
            self.note_committed(node, known);
        }
        self.follow_wrong_tree(node);
        if !self.runs(node, boot) {
            return;
        }
        if !self.is_foreign(node) {
            self.observe(node);
            self.lose_acks_if_due(node);
        }
        self.commit_times.note(self.now, self.invariants.model.last);
        self.check_settings(node);
        self.serve_clients(node);
        self.check_lock_holders();
        self.apply_back_pressure(node);
        let now = self.clock(node);
        let process = self.process(node);
        if process.stopping && process.program.zkd().is_none_or(|peer| peer.is_idle(now)) {
            if self.finish_files(node) {
                self.die(node, Death::Kill);
            }
            return;
        }
        let process = self.process(node);
        if !process.inbox.is_empty() {
            self.plan_step(node);
            return;
        }
        let due = process.program.machine().next_deadline();
        self.plan_tick(node, due);
    }

    /// Schedules a step. One that comes too early schedules the next one.
    pub(crate) fn plan_tick(&mut self, node: usize, due: Option<Instant>) {
        let (now, boot) = (self.clock(node), self.boot_of(node));
        let process = self.process(node);
        let is_needed = |at: &Instant| {
            process.tick_at.is_none_or(|planned| *at < planned || planned <= now.instant && *at != planned)
        };
        if let Some(at) = due.filter(is_needed) {
            process.tick_at = Some(at);
            let in_ms = at.since(now.instant).0;
            let at = (self.now / 1000 + in_ms) * 1000;
            self.schedule.at(at.max(self.now + 1), Event::Step { node, boot });
        }
    }

    /// Shows the server's state to the invariants.
    fn observe(&mut self, node: usize) {
        let process = self.servers[node].process.as_ref().expect("a process that runs");
        let database = process.storage.database.read();
        let has_tree = process.program.zkd().is_none_or(QuorumPeer::has_tree);
        self.invariants.observe(node, process.program.committed(), has_tree.then_some(&*database));
    }

    /// The process ends.
    pub(crate) fn die(&mut self, node: usize, death: Death) {
        self.trace(|world| format!("{} dies ({death:?})", world.name(node)));
        if self.phase == Phase::Calm && death == Death::PowerCut {
            // A power cut that was arranged earlier can strike late, and leaves timeouts running at the others.
            self.expect_rejoining();
        }
        let boot = self.boot_of(node);
        for (conn, end) in self.network.ends_of(node, boot) {
            match death {
                Death::Kill => self.close_end(conn, end),
                Death::PowerCut => self.network.conns[conn].ends[end].open = false,
            }
        }
        let server = &mut self.servers[node];
        server.process = None;
        (server.outputs_until_crash, server.fails_flush, server.paused) = (None, false, false);
        match death {
            Death::Kill => server.disk.process_ended(),
            Death::PowerCut => {
                (server.powered, server.installation.has_lost_power) = (false, server.installation.is_apache());
                // A new configuration may not be on disk yet. The removal of one is on disk before the log continues
                // without it.
                let is_news = server.members.newest().version() > server.members_before.newest().version();
                if is_news && self.random.u32(0..4) == 0 {
                    server.members = server.members_before.clone();
                    self.invariants.members.are_files_outdated = true;
                }
                server.disk.power_cut(&mut self.random);
            }
        }
        // A new number, so that no scheduled event finds this process.
        server.boots += 1;
        self.restart_later(node);
    }

    /// Schedules a restart, unless one is scheduled already.
    pub(crate) fn restart_later(&mut self, node: usize) {
        if std::mem::replace(&mut self.servers[node].starting, true) {
            return;
        }
        let calm = self.phase > Phase::Faults;
        let wait = if calm { ms(50) } else { self.random.u64(ms(1)..self.plan.fault_lasts.max(ms(2)) * 2) };
        self.schedule.at(self.now + wait, Event::Start { node });
    }

    /// A paused server continues.
    pub(crate) fn resume(&mut self, node: usize) {
        if !std::mem::replace(&mut self.servers[node].paused, false) || self.servers[node].process.is_none() {
            return;
        }
        self.trace(|world| format!("{} goes on", world.name(node)));
        self.servers[node].resumed_at = Some(self.now);
        let process = self.process(node);
        process.stepping = false;
        process.tick_at = None;
        self.plan_step(node);
    }
}
