//! The settings of a simulated server, and reloads that change them while it runs.

use std::sync::Arc;

use zkd_core::config::{Config, DataLimit, MemoryConfig, QuorumConfig};
use zkd_core::database::pipeline::DatabaseLimits;
use zkd_core::replication::peer::{Input, PeerLimits, ReloadedSettings};

use super::plan::Plan;
use super::support::environment::Environment;
use super::world::World;

/// What is in a server's configuration file. It outlasts restarts.
pub(crate) struct ServerSettings {
    pub(crate) config: Arc<Config>,
    data_bytes_max: Option<u64>,
}

impl ServerSettings {
    pub(crate) fn new(plan: &Plan, node: usize) -> Self {
        let timing = plan.timing;
        let quorum = QuorumConfig {
            init_limit: timing.init_limit,
            sync_limit: timing.sync_limit,
            connect_limit: Some(timing.connect_limit).filter(|ticks| *ticks > 0),
            leader_serves: plan.leader_serves,
            commit_log_count: plan.history_txns,
            force_snapshot_sync: plan.force_snapshot,
            ack_latency_every: 3,
            snap_syncs_max: 2,
            diff_syncs_max: 2,
            log_sync_factor: plan.sync_from_log.then_some(1.0),
            connect_retry_ms: timing.connect_retry_ms,
            observer_writes: plan.observer_writes,
            observer_reconnect_ms: timing.observer_reconnect_ms,
            observer_master_port: plan.observer_masters.then_some(2191),
            observer_election_ms: timing.observer_delay_ms,
            local_sessions: plan.local_sessions,
            local_sessions_upgrade: plan.local_sessions,
            read_only_mode: plan.read_only_mode,
            commits_early: plan.commits_early,
            keeps_connections: plan.keeps_connections && !plan.is_older(node),
            peer_timeout_ms: if plan.is_older(node) { u64::MAX } else { plan.peer_timeout_ms },
            ..QuorumConfig::default()
        };
        let config = Config {
            tick_ms: plan.tick_ms,
            reconfig: plan.reconfigures,
            standalone: plan.standalone_enabled,
            snapshot_txns: Some(plan.snapshot_txns),
            memory: MemoryConfig { session_watches_max: plan.session_watches_max, ..MemoryConfig::default() },
            quorum,
            ..Config::default()
        };
        Self { config: Arc::new(config), data_bytes_max: plan.data_bytes_max }
    }

    /// For one seed in three, there is no room for two trees.
    pub(crate) fn limits(&self, seed: u64) -> PeerLimits {
        PeerLimits {
            replaced_tree_bytes_max: if seed.is_multiple_of(3) { 0 } else { u64::MAX },
            data: self.data_bytes_max.map(DataLimit::fixed),
            ..PeerLimits::NONE
        }
    }
}

impl World {
    /// Sets or lifts a server's limits, in whichever role it is and whatever it has in flight.
    pub(crate) fn reload(&mut self, node: usize) {
        let (random, own) = (&mut self.random, &mut self.servers[node].settings);
        let config = Arc::make_mut(&mut own.config);
        config.memory.session_watches_max = (random.u32(0..3) == 0).then(|| random.usize(1..5));
        config.memory.session_ephemerals_max = (random.u32(0..3) == 0).then(|| random.usize(1..5));
        config.enforce_quota = random.bool();
        own.data_bytes_max = (random.u32(0..3) == 0).then(|| random.u64(1500..4000));
        let (settings, limits) = (Arc::clone(&own.config), own.limits(random.u64(..)));
        let auth = Arc::clone(self.process(node).storage.database.read().auth());
        let new = ReloadedSettings { settings, auth, limits, database_limits: DatabaseLimits::NONE };
        self.give(node, Input::NewSettings(Box::new(new)));
    }

    /// The newest settings apply, also after the database was replaced or loaded again.
    pub(crate) fn check_settings(&mut self, node: usize) {
        let newest = Arc::clone(&self.servers[node].settings.config);
        let process = self.process(node);
        let applies = Arc::ptr_eq(process.storage.database.read().settings(), &newest)
            || process.inbox.iter().any(|input| matches!(input, Input::NewSettings(_)));
        assert!(applies, "[settings] {} serves with outdated settings", self.name(node));
    }
}
