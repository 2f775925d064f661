//! What admin commands, metrics and client connections see of a running server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32};

use parking_lot::{Mutex, RwLock};
use zkd_core::config::Reloadable;
use zkd_core::database::auth::SettingsHealth;
use zkd_core::database::pipeline::{AdmissionControl, ClientLimits, ServerStatistics};
use zkd_core::metrics::Metrics;
use zkd_core::replication::peer::{Mode, RoleStatus};
use zkd_core::time::Instant;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::VERSION_DIR;
use zkd_io::net::{ClientContext, Clock, Connections, ReportTurns, Throttles};
use zkd_io::security::tls::Tls;

use super::config::settings::{ServerSettings, absolute};
use super::event_loop_handle::EventLoopHandle;
use super::files::server_data::ServerData;
use crate::admin::{BackupRecord, FourLetterCommands, Peers, ServerInfo, ServerView, SharedRoleStatus, TRACE_MASK};

/// `conf` reports this port for a server without a client port.
const NO_PORT: i32 = -1;

pub(super) fn server_view(
    settings: &ServerSettings,
    started_at: Instant,
    data: &ServerData,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    event_loop: &EventLoopHandle,
    certificates: Vec<Arc<Tls>>,
) -> ServerView {
    let database = &data.files.database;
    let pulse = Arc::clone(&data.snapshots.pulse);
    let statistics = Arc::new(ServerStatistics::new(Arc::clone(&metrics), Arc::clone(&pulse)));
    statistics.unread.limit(database.read().unread_bytes_max());
    if settings.ensemble.is_some() {
        statistics.activity.set_ensemble();
    }
    let throttles = Arc::new(Throttles::new(&settings.config, Arc::clone(&metrics)));
    let client_port = settings.client_address.as_ref().map_or(NO_PORT, |client| client.port.into());
    let connections = Arc::new(Connections::default());
    let applied = if settings.config.sharing.is_enabled { Some(Zxid::ZERO) } else { None };
    ServerView {
        info: server_info(settings, started_at),
        settings: Arc::new(Reloadable::new(Arc::clone(&settings.config))),
        settings_health: Arc::new(Mutex::new(SettingsHealth { applied, ..SettingsHealth::default() })),
        reloader: Arc::default(),
        client_port: Arc::new(AtomicI32::new(client_port)),
        secure_address: Arc::new(Reloadable::new(settings.secure_address.clone())),
        role_status: first_role_status(settings),
        pulse,
        database: Arc::clone(database),
        connections,
        statistics,
        throttles,
        trace_mask: Arc::new(TRACE_MASK.into()),
        memory_bytes: settings.budget.total,
        metrics,
        top: Arc::default(),
        history: Arc::default(),
        backup: Arc::new(BackupRecord::load(&data.files.disk)),
        disks: Arc::default(),
        peers: Arc::new(Peers::new(settings.config.tls.clone())),
        certificates,
        clock,
        event_loop: Arc::new(event_loop.clone()),
    }
}

pub(super) fn client_context(
    settings: &ServerSettings,
    view: &ServerView,
    event_loop: &EventLoopHandle,
) -> Arc<ClientContext> {
    Arc::new(ClientContext {
        database: Arc::clone(&view.database),
        event_loop: Arc::new(event_loop.clone()),
        words: Arc::new(FourLetterCommands::new(view.clone())),
        report_turns: ReportTurns::new(view.unsent_bytes_max()),
        clock: Arc::clone(&view.clock),
        connections: Arc::clone(&view.connections),
        statistics: Arc::clone(&view.statistics),
        pulse: Arc::clone(&view.pulse),
        settings_health: Arc::clone(&view.settings_health),
        limits: Reloadable::new(ClientLimits::new(&settings.config)),
        throttles: Arc::clone(&view.throttles),
        admission: AdmissionControl::new(&settings.budget, &settings.config),
        connection_budget: settings.budget.connections(view.database.read().tree().memory_bytes()),
        serving: AtomicBool::new(view.role_status.read().serves),
    })
}

/// The role until the peer reports one. A standalone server serves clients from the start.
fn first_role_status(settings: &ServerSettings) -> SharedRoleStatus {
    let mode = if settings.ensemble.is_some() { Mode::Looking } else { Mode::Standalone };
    let membership = settings.ensemble.as_ref().map(|ensemble| ensemble.config.membership.clone());
    let first = RoleStatus { mode, serves: mode == Mode::Standalone, membership, ..RoleStatus::default() };
    Arc::new(RwLock::new(Arc::new(first)))
}

fn server_info(settings: &ServerSettings, started_at: Instant) -> ServerInfo {
    ServerInfo {
        client_threads: settings.budget.threads.count,
        client_address: settings.client_address.clone(),
        admin_url: None,
        snapshot_dir: absolute(&settings.config.data_dir).join(VERSION_DIR).display().to_string(),
        log_dir: absolute(settings.config.log_dir()).join(VERSION_DIR).display().to_string(),
        started_at,
        my_id: settings.ensemble.as_ref().map(|ensemble| ensemble.me),
    }
}
