//! The state of a running server that four-letter words, admin commands and metrics report.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI32, AtomicI64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use zkd_client::admin_api::http_client::AdminUrl;
use zkd_core::config::{Config, HostPort, Reloadable};
use zkd_core::database::auth::SettingsHealth;
use zkd_core::database::pipeline::{ServerStatistics, SharedDatabase};
use zkd_core::metrics::Metrics;
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::{ExpirySets, Input, Mode, PeerCounters, RoleStatus, VoterTooSmall};
use zkd_core::replication::zab::Ensemble;
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::Sid;
use zkd_io::net::{Clock, Connections, Throttles};
use zkd_io::security::tls::Tls;

use super::actions::backup::BackupRecord;
use super::actions::reload::ConfigReloader;
use super::disk_figures::DiskFigures;
use super::history::MetricHistory;
use super::peers::Peers;
use super::top_cache::TopCache;

/// What does not change while the server runs.
#[derive(Clone, Debug)]
pub struct ServerInfo {
    /// `clientPort` and `clientPortAddress`, if the configuration has them.
    pub client_address: Option<HostPort>,
    /// Where the admin server listens.
    pub admin_url: Option<AdminUrl>,
    /// `dataDir/version-2`, as text: no report touches a disk.
    pub snapshot_dir: String,
    /// `dataLogDir/version-2`.
    pub log_dir: String,
    /// When the server started.
    pub started_at: Instant,
    /// How many threads serve clients.
    pub client_threads: usize,
    /// `myid`; `None` for a standalone server.
    pub my_id: Option<Sid>,
}

/// The latest role of the server. The event loop replaces it after each change.
pub type SharedRoleStatus = Arc<RwLock<Arc<RoleStatus>>>;

/// Queries that only the event loop can answer, and operators' requests to it.
pub trait EventLoopQueries: Send + Sync {
    /// Gives the server's state machine an input, without waiting.
    fn send(&self, input: Input);
    /// The counters of the server's state machine.
    fn report(&self) -> PeerCounters;
    /// The sessions by expiry time.
    fn expiry_sets(&self) -> ExpirySets;
    /// Why the voters of `next` have no room for the tree, if that is known.
    fn too_small_voter(&self, next: Ensemble) -> Option<VoterTooSmall>;
    /// How long the event loop's thread has worked since the start, rather than waited for work. It does not ask the event loop.
    fn busy_time(&self) -> Duration;
    /// Resets the counts that `srst` resets.
    fn reset(&self);
}

/// Access to everything that reports show of a running server.
#[derive(Clone)]
pub struct ServerView {
    /// What does not change.
    pub info: ServerInfo,
    /// The settings in effect.
    pub settings: Arc<Reloadable<Arc<Config>>>,
    /// How far the shared settings are among them. The reloader replaces it after each change.
    pub settings_health: Arc<Mutex<SettingsHealth>>,
    /// Reloads the configuration. It is set at the end of the start.
    pub reloader: Arc<OnceLock<Arc<dyn ConfigReloader>>>,
    /// `clientPort`, which a reconfiguration can change; -1 if there is none.
    pub client_port: Arc<AtomicI32>,
    /// The TLS port, which a reconfiguration can change too.
    pub secure_address: Arc<Reloadable<Option<HostPort>>>,
    /// The server's role.
    pub role_status: SharedRoleStatus,
    /// Whether the server makes progress.
    pub pulse: Arc<Pulse>,
    /// The tree and the watches.
    pub database: SharedDatabase,
    /// The client connections.
    pub connections: Arc<Connections>,
    /// Counts of requests and replies.
    pub statistics: Arc<ServerStatistics>,
    /// Limits on new connections and on requests.
    pub throttles: Arc<Throttles>,
    /// The mask that `stmk` sets and `gtmk` returns. In Apache, it selects log lines; in zkd, it has no effect.
    pub trace_mask: Arc<AtomicI64>,
    /// The memory that this server may use.
    pub memory_bytes: u64,
    /// All other metrics.
    pub metrics: Arc<Metrics>,
    /// What `top` keeps from one call to the next.
    pub top: Arc<TopCache>,
    /// The last hour.
    pub history: Arc<MetricHistory>,
    /// The last backup.
    pub backup: Arc<BackupRecord>,
    /// The last known figures of the data directories.
    pub disks: Arc<DiskFigures>,
    /// The other members.
    pub peers: Arc<Peers>,
    /// The certificates that the server presents.
    pub certificates: Vec<Arc<Tls>>,
    /// The clock of the server.
    pub clock: Arc<dyn Clock>,
    /// Queries to the event loop.
    pub event_loop: Arc<dyn EventLoopQueries>,
}

/// Apache's trace mask after a start.
pub const TRACE_MASK: i64 = 306;

impl ServerView {
    /// The memory for the responses of the admin server. The smallest servers get as much as one with 256 MiB.
    pub(in crate::admin) fn admin_bytes_max(&self) -> usize {
        let total = self.memory_bytes.max(256 << 20);
        usize::try_from(zkd_core::config::MemoryBudget::admin_bytes_of(total)).unwrap_or(usize::MAX)
    }

    /// What the unsent responses of each HTTP port may take, and those to four-letter words. The rest of
    /// [that memory](Self::admin_bytes_max) is for the response that is being built.
    pub(crate) fn unsent_bytes_max(&self) -> usize {
        self.admin_bytes_max() / 4
    }

    /// The role of the server.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.role_status.read().mode
    }

    /// The number of requests that await a response.
    pub(super) fn outstanding(&self) -> i64 {
        self.statistics.outstanding.load(Relaxed).max(0)
    }

    /// How long a standalone server has been running, or how long a member has had its role.
    pub(super) fn uptime(&self) -> Millis {
        let began_at = self.info.started_at.max(self.role_status.read().serving_since);
        self.clock.now().since(began_at)
    }
}
