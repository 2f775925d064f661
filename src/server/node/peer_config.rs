//! Builds the configuration of the peer, the server's sans-I/O state machine.

use std::sync::Arc;

use super::settings::ServerSettings;
use crate::database::pipeline::{PrepareConfig, SharedDatabase};
use crate::metrics::Metrics;
use crate::replication::peer::{PeerConfig, PeerLimits};
use crate::wire::ids::Sid;

/// A standalone server issues session ids as server 1 (CL-08).
const STANDALONE_SID: Sid = Sid(1);
/// Apache's leaders step down before they use the last zxid of an epoch (EN-17).
const EPOCH_TXNS_MAX: u32 = u32::MAX - 1;

pub(super) const fn peer_limits(settings: &ServerSettings) -> PeerLimits {
    PeerLimits {
        data: Some(settings.budget.data),
        replaced_tree_bytes_max: settings.budget.replaced_tree,
        error_code: settings.memory.error_code,
        session_ephemerals_max: settings.memory.session_ephemerals_max,
        history_bytes_max: settings.budget.history,
    }
}

pub(super) fn peer_config(
    settings: &ServerSettings,
    database: &SharedDatabase,
    metrics: &Arc<Metrics>,
    seed: u64,
) -> PeerConfig {
    let database = database.read();
    PeerConfig {
        sid: settings.ensemble.as_ref().map_or(STANDALONE_SID, |ensemble| ensemble.me),
        tick_ms: settings.tick_ms,
        session_timeouts: settings.session_timeouts,
        prepare: PrepareConfig {
            auth: Arc::clone(database.auth()),
            extended_types: settings.extended_types,
            enforce_quota: settings.enforce_quota,
            namespaces: Arc::clone(database.namespaces()),
            reconfig_enabled: settings.reconfig_enabled,
            digest: settings.digest,
            close_session_txn: settings.close_session_txn,
            record_bytes_max: settings.recovery.body_bytes_max,
            epoch_txns_max: settings.ensemble.as_ref().map(|_| EPOCH_TXNS_MAX),
        },
        metrics: Arc::clone(metrics),
        snapshots: settings.snapshots,
        reaper: settings.reaper,
        limits: peer_limits(settings),
        seed,
        ensemble: settings.ensemble.as_ref().map(|ensemble| ensemble.config.clone()),
    }
}
