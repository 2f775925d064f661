//! Builds the configuration of the peer, the server's sans-I/O state machine.

use std::io;
use std::sync::Arc;

use zkd_core::config::Secret;
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::metrics::Metrics;
use zkd_core::replication::peer::{PeerConfig, PeerLimits};
use zkd_core::wire::ids::Sid;
use zkd_io::security::secret_bytes;

use super::settings::ServerSettings;

/// A standalone server issues session ids as server 1 (client-protocol.md 3.3).
const STANDALONE_SID: Sid = Sid(1);
/// Apache's leaders step down before they use the last zxid of an epoch (zab.md 7).
const EPOCH_TXNS_MAX: u32 = u32::MAX - 1;

pub(crate) const fn peer_limits(settings: &ServerSettings) -> PeerLimits {
    PeerLimits {
        data: Some(settings.budget.data),
        replaced_tree_bytes_max: settings.budget.replaced_tree,
        history_bytes_max: settings.budget.history,
    }
}

pub(crate) fn peer_config(
    settings: &ServerSettings,
    database: &SharedDatabase,
    metrics: &Arc<Metrics>,
    seed: u64,
) -> io::Result<PeerConfig> {
    Ok(PeerConfig {
        sid: settings.ensemble.as_ref().map_or(STANDALONE_SID, |ensemble| ensemble.me),
        settings: Arc::clone(&settings.config),
        auth: Arc::clone(database.read().auth()),
        epoch_txns_max: settings.ensemble.as_ref().map(|_| EPOCH_TXNS_MAX),
        metrics: Arc::clone(metrics),
        limits: peer_limits(settings),
        seed,
        generated_secret: Some(Secret(hex::encode(secret_bytes::<32>()?))),
        ensemble: settings.ensemble.as_ref().map(|ensemble| ensemble.config.clone()),
    })
}
