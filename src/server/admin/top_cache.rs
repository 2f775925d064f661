//! What the command `top` remembers between calls, to compute rates and to avoid scanning the tree each time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use zkd_core::time::Instant;
use zkd_core::wire::ids::ConnectionId;

use super::json::Json;

/// The results of the previous call of `top`.
#[derive(Debug, Default)]
pub struct TopCache {
    pub(super) clients: Mutex<Option<ClientCounts>>,
    /// The time and the result of the last scan of the tree.
    pub(super) tree: Mutex<Option<(Instant, Arc<LargeZnodes>)>>,
}

#[derive(Debug)]
pub(super) struct ClientCounts {
    pub(super) at: Instant,
    /// For each connection, the number of requests and the sum of their latencies in ms.
    pub(super) requests: HashMap<ConnectionId, (u64, u64)>,
    /// The requests of all clients, including those that have disconnected.
    pub(super) received: u64,
    pub(super) event_loop_busy: Duration,
    pub(super) rates: ClientRates,
}

/// What a call returns about clients.
#[derive(Clone, Debug)]
pub(super) struct ClientRates {
    /// The rows of the list.
    pub(super) busiest: Vec<Json>,
    /// Requests per second of all clients. `None` if there was no recent call to compare with.
    pub(super) total: Option<u64>,
    /// How busy they keep the event loop. `None` in the same case.
    pub(super) event_loop_percent: Option<u64>,
}

/// The znodes with the most data and with the most children, as sizes and paths.
#[derive(Debug, Default)]
pub(super) struct LargeZnodes {
    pub(super) largest: Vec<(u64, String)>,
    pub(super) children: Vec<(u64, String)>,
}
