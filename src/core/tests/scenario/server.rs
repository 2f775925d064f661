//! The machine of a server, and the process on it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use zkd_core::config::{Config, QuorumConfig, ServerSpec};
use zkd_core::database::auth::AuthConfig;
use zkd_core::metrics::Metrics;
use zkd_core::replication::peer::{
    EnsembleConfig, Input, PeerConfig, PeerLimits, QuorumPeer, RoleStatus, StateMachine,
};
use zkd_core::replication::zab::{ElectionConfig, Ensemble, Membership};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{Sid, Zxid};

use super::initial_files::TREE;
use super::support::client_port::ClientPort;
use super::support::disk::SimDisk;
use super::support::environment::Work;
use super::support::executor::OutputExecutor;
use super::support::log_writer::LogFiles;
use super::support::quorum_port::QuorumPort;
use super::support::storage::{Storage, files_config};
use super::world::{Event, Node, World};

/// The settings of a scenario.
pub(crate) struct Settings {
    pub(crate) members: BTreeMap<Node, &'static str>,
    pub(crate) groups: Vec<(u64, Vec<Sid>)>,
    pub(crate) weights: Vec<(Sid, u64)>,
    pub(crate) quorum: QuorumConfig,
    /// `snapCount`.
    pub(crate) snapshot_txns: u64,
    pub(crate) limits: PeerLimits,
    /// Off in most scenarios, whose zxids would all be higher by one.
    pub(crate) generates_secret: bool,
    /// How long a server waits for a better vote.
    pub(crate) finalize_wait_ms: u64,
    /// The delay of the network between the servers, one way.
    pub(crate) latency_ms: u64,
    pub(crate) epoch_txns_max: u32,
    /// `zookeeper.db.autocreate`.
    pub(crate) autocreate: bool,
    pub(crate) bootstraps_once: bool,
    /// The server is standalone.
    pub(crate) standalone: bool,
    pub(crate) self_repair: bool,
    pub(crate) reconfig_enabled: bool,
    pub(crate) standalone_enabled: bool,
    /// Servers that are not members at the beginning. Each knows the members and itself.
    pub(crate) outside: BTreeMap<Node, &'static str>,
    /// Whether a server's connections come from the address in its entry.
    pub(crate) is_at_home: BTreeMap<Node, bool>,
    /// The host in a server's certificate, if the others verify it.
    pub(crate) certificates: BTreeMap<Node, String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            members: BTreeMap::new(),
            groups: Vec::new(),
            weights: Vec::new(),
            quorum: QuorumConfig {
                init_limit: 10,
                sync_limit: 5,
                commit_log_count: 500,
                snap_syncs_max: 10,
                diff_syncs_max: 10,
                observer_election_ms: 1,
                connect_retry_ms: 100,
                ..QuorumConfig::default()
            },
            snapshot_txns: 100_000,
            limits: PeerLimits::NONE,
            generates_secret: false,
            finalize_wait_ms: 200,
            latency_ms: 0,
            epoch_txns_max: u32::MAX - 1,
            autocreate: true,
            bootstraps_once: false,
            standalone: false,
            self_repair: true,
            reconfig_enabled: false,
            standalone_enabled: true,
            outside: BTreeMap::new(),
            is_at_home: BTreeMap::new(),
            certificates: BTreeMap::new(),
        }
    }
}

/// `tickTime` of every server, ms.
pub(crate) const TICK_MS: u64 = 500;

/// A machine.
#[derive(Default)]
pub(crate) struct Server {
    pub(crate) disk: Rc<SimDisk>,
    pub(crate) process: Option<Process>,
    pub(crate) boot: u32,
    /// The members in its configuration files, after the first change.
    pub(crate) members: Option<Membership>,
    /// Disk work that the scenario holds: `flush`, `snapshot`, `read`.
    pub(crate) held: BTreeSet<String>,
    /// The machine crashes before (`true`) or after this change on its disk.
    pub(crate) crash: Option<(bool, String)>,
}

/// The role in the output of a scenario.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Looking,
    Leading,
    Following,
    Observing,
}

impl Role {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Looking => "LOOKING",
            Self::Leading => "LEADING",
            Self::Following => "FOLLOWING",
            Self::Observing => "OBSERVING",
        }
    }
}

/// A server's process.
pub(crate) struct Process {
    pub(crate) peer: QuorumPeer,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) storage: Storage,
    pub(crate) quorum_port: QuorumPort,
    pub(crate) client_port: ClientPort,
    /// Disk work that waits until the scenario releases it.
    pub(crate) held_work: Vec<Work>,
    /// What it reported last.
    pub(crate) status: Arc<RoleStatus>,
    pub(crate) stopping: bool,
    pub(crate) role: Role,
    /// The last committed txn that the judge has seen.
    pub(crate) judged: Zxid,
    tick_at: Option<Instant>,
}

impl World {
    fn ensemble(&self, node: Node) -> Ensemble {
        let itself = self.settings.outside.get(&node).map(|role| (node, *role));
        let members = self.settings.members.iter().map(|(node, role)| (*node, *role));
        let servers = members.chain(itself).map(|(node, role)| {
            ServerSpec::parse(node, &format!("h{node}:2888:3888:{role};2181")).expect("a server's line")
        });
        let ensemble = Ensemble::new(0, servers);
        if self.settings.groups.is_empty() {
            return ensemble;
        }
        let grouped = ensemble.with_groups(self.settings.groups.clone(), self.settings.weights.clone());
        grouped.expect("groups that are in order")
    }

    /// The members in a server's configuration files.
    pub(crate) fn members(&self, node: Node) -> Membership {
        let written = self.servers.get(&node).and_then(|server| server.members.clone());
        written.unwrap_or_else(|| Membership::settled(self.ensemble(node)))
    }

    fn rules(&self, node: Node, auth: &Arc<AuthConfig>) -> PeerConfig {
        let settings = &self.settings;
        PeerConfig {
            generated_secret: settings.generates_secret.then(|| zkd_core::config::Secret(format!("{node:032}"))),
            sid: Sid(node),
            settings: Arc::new(Config {
                tick_ms: TICK_MS,
                reconfig: settings.reconfig_enabled,
                standalone: settings.standalone_enabled,
                snapshot_txns: Some(settings.snapshot_txns),
                self_repair: settings.self_repair,
                quorum: settings.quorum.clone(),
                ..Config::default()
            }),
            auth: Arc::clone(auth),
            epoch_txns_max: (!settings.standalone).then_some(settings.epoch_txns_max),
            metrics: Arc::default(),
            limits: settings.limits,
            seed: node as u64,
            ensemble: (!settings.standalone).then(|| EnsembleConfig {
                membership: self.members(node),
                election: ElectionConfig {
                    resend_min: Millis(200),
                    resend_max: Millis(2000),
                    finalize_wait: Millis(settings.finalize_wait_ms),
                    bootstrap_wait: settings.bootstraps_once.then_some(Millis(2000)),
                    ..ElectionConfig::default()
                },
            }),
        }
    }

    pub(crate) fn process(&mut self, node: Node) -> &mut Process {
        let server = self.servers.get_mut(&node).expect("a server of this scenario");
        server.process.as_mut().expect("a process that runs")
    }

    pub(crate) fn disk(&self, node: Node) -> Rc<SimDisk> {
        Rc::clone(&self.servers[&node].disk)
    }

    /// Starts a server, as `node::server` does.
    pub(crate) fn start(&mut self, node: Node) -> Result<(), String> {
        let disk = self.disk(node);
        let auth = Arc::new(AuthConfig { skip_acl: self.settings.reconfig_enabled, ..AuthConfig::default() });
        let (config, now) = (self.rules(node, &auth), self.clock());
        let mut files = files_config(&config);
        (files.tree, files.recovery.autocreate) = (TREE, self.settings.autocreate);
        let (storage, mut recovered_state, repair) = Storage::start(&disk, files, LogFiles::Exact, now)?;
        // Scenarios begin with logs, and would all show the snapshot that follows a replay. `src/core/tests/core/standalone_server.rs` tests
        // this snapshot.
        recovered_state.replayed_txns = 0;
        self.judge.started(node, recovered_state.durable.zxid());
        let metrics = Arc::clone(&config.metrics);
        let peer = QuorumPeer::new(config, recovered_state, now).with_repair_state(now, repair);
        let server = self.servers.get_mut(&node).expect("a server of this scenario");
        server.boot += 1;
        server.process = Some(Process {
            judged: peer.committed(),
            peer,
            metrics,
            client_port: ClientPort::new(Arc::clone(&storage.database)),
            storage,
            quorum_port: QuorumPort::default(),
            held_work: Vec::new(),
            status: Arc::default(),
            stopping: false,
            role: Role::Looking,
            tick_at: None,
        });
        self.settle(node);
        Ok(())
    }

    pub(crate) fn handle(&mut self, node: Node, input: Input) {
        let now = self.clock();
        self.process(node).peer.handle(now, input);
        self.settle(node);
    }

    pub(crate) fn tick(&mut self, node: Node) {
        let now = self.clock();
        let process = self.process(node);
        process.tick_at = None;
        if process.peer.next_deadline().is_some_and(|at| at <= now.instant) {
            process.peer.handle(now, Input::Tick);
        }
        self.settle(node);
    }

    /// Carries out all outputs of a server, and schedules its next tick.
    fn settle(&mut self, node: Node) {
        let boot = self.servers[&node].boot;
        self.print_warnings(node);
        self.process(node).peer.check_role_invariants();
        while let Some(output) = self.process(node).peer.poll_output() {
            self.carry_out(node, output);
            if self.servers[&node].process.is_none() || self.servers[&node].boot != boot {
                return;
            }
        }
        let known = self.process(node).peer.known_committed();
        self.note_committed(node, known);
        self.judge_progress(node);
        self.serve_clients(node);
        let now = self.clock();
        let process = self.process(node);
        if process.stopping && process.peer.is_idle(now) {
            self.finish_files(node);
            self.end(node);
            self.print(format!("{node} has stopped"));
            return;
        }
        let process = self.process(node);
        if let Some(at) = process.peer.next_deadline().filter(|at| Some(*at) != process.tick_at) {
            process.tick_at = Some(at);
            self.after(at.since(now.instant).0.max(1), Event::Tick(node, boot));
        }
    }

    /// The process ends, and the operating system closes its connections.
    pub(crate) fn end(&mut self, node: Node) {
        let server = self.servers.get_mut(&node).expect("a server of this scenario");
        let Some(process) = server.process.take() else { return };
        server.boot += 1;
        server.crash = None;
        server.disk.process_ended();
        self.leave_network(node);
        for id in process.client_port.ids() {
            self.client_lost(id);
        }
    }

    /// The machine loses power, and its disk all unflushed data.
    pub(crate) fn crash(&mut self, node: Node) {
        self.end(node);
        self.servers[&node].disk.lose_unflushed();
    }
}
