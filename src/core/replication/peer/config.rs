//! The configuration of a server, in the form that the sans-I/O core uses.

use std::sync::Arc;

use crate::config::{Config, DataLimit, Secret};
use crate::database::auth::AuthConfig;
use crate::database::pipeline::{DatabaseLimits, PrepareConfig};
use crate::database::session::SessionTimeoutBounds;
use crate::metrics::Metrics;
use crate::replication::zab::{ElectionConfig, Membership};
use crate::time::SessionTimeout;
use crate::wire::ids::Sid;

/// The settings of any server.
#[derive(Clone, Debug)]
pub struct PeerConfig {
    /// Its `myid`, which goes into the top byte of session ids. A standalone server uses 1.
    pub sid: Sid,
    /// The settings in effect.
    pub settings: Arc<Config>,
    /// How clients authenticate, and what ACLs allow.
    pub auth: Arc<AuthConfig>,
    /// How many txns a leader's epoch can have. `None` on a standalone server, whose counter rolls over into the next epoch.
    pub epoch_txns_max: Option<u32>,
    /// The metrics that it updates.
    pub metrics: Arc<Metrics>,
    /// What it limits to save memory.
    pub limits: PeerLimits,
    /// The seed of its random numbers.
    pub seed: u64,
    /// The session secret for a database that this server founds. It must not follow from `seed`, which clients can guess.
    pub generated_secret: Option<Secret>,
    /// The settings of a member of an ensemble; `None` for a standalone server.
    pub ensemble: Option<EnsembleConfig>,
}

impl PeerConfig {
    pub(super) fn session_timeouts(&self) -> SessionTimeoutBounds {
        let (min_ms, max_ms) = self.settings.session_timeouts_ms();
        SessionTimeoutBounds { min: SessionTimeout(min_ms), max: SessionTimeout(max_ms) }
    }

    pub(super) fn prepare(&self) -> PrepareConfig {
        PrepareConfig {
            settings: Arc::clone(&self.settings),
            auth: Arc::clone(&self.auth),
            metrics: Arc::clone(&self.metrics),
            epoch_txns_max: self.epoch_txns_max,
        }
    }
}

/// The settings after a reload, and what follows from them. Only reloadable settings differ from those of the start.
#[derive(Debug)]
pub struct ReloadedSettings {
    /// Replaces [`PeerConfig::settings`].
    pub settings: Arc<Config>,
    /// Replaces [`PeerConfig::auth`].
    pub auth: Arc<AuthConfig>,
    /// Replaces [`PeerConfig::limits`].
    pub limits: PeerLimits,
    /// Replaces the limits of the database.
    pub database_limits: DatabaseLimits,
}

/// What a server limits to save memory.
#[derive(Clone, Copy, Debug)]
pub struct PeerLimits {
    /// The size of the tree that this server can hold. With `None` it tells no limit to other servers either.
    pub data: Option<DataLimit>,
    /// A larger tree is dropped before its replacement is loaded, bytes.
    pub replaced_tree_bytes_max: u64,
    /// The size of the txns that are kept in memory for learners, bytes.
    pub history_bytes_max: usize,
}

impl PeerLimits {
    /// No limits.
    pub const NONE: Self = Self { data: None, replaced_tree_bytes_max: u64::MAX, history_bytes_max: usize::MAX };
}

/// What only a member of an ensemble has.
#[derive(Clone, Debug)]
pub struct EnsembleConfig {
    /// The members when the server starts.
    pub membership: Membership,
    /// Election timeouts.
    pub election: ElectionConfig,
}
