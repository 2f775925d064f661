//! The two client throttles: the rate of new sessions (TH-03), and the number of requests in flight (TH-05). `mntr` reports them
//! under Apache's names.

mod requests;
mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::task::Waker;

use parking_lot::Mutex;

pub(super) use self::requests::Stall;
use self::sessions::TokenBucket;
use crate::config::{Config, Reloadable, ThrottleConfig};
use crate::database::pipeline::ServerStatistics;
use crate::metrics::{BasicSummary, Counter, Metrics};
use crate::wire::ids::SessionId;

/// Both throttles.
#[derive(Debug)]
pub struct Throttles {
    bucket: Mutex<TokenBucket>,
    pub(super) requests: Reloadable<ThrottleConfig>,
    /// The limit in `requests`, which every request reads.
    requests_max: AtomicI64,
    statistics: Arc<ServerStatistics>,
    pub(super) metrics: Arc<Metrics>,
    /// Connections whose requests wait, in the order in which they began to wait.
    stalled: Mutex<BTreeMap<u64, Waker>>,
    /// Whether `stalled` has entries. Checked after every response, without the lock.
    has_stalled: AtomicBool,
    next_place: AtomicU64,
}

impl Throttles {
    /// The bucket for new sessions is full at first.
    #[must_use]
    pub fn new(config: &Config, statistics: Arc<ServerStatistics>, metrics: Arc<Metrics>) -> Self {
        Self {
            bucket: Mutex::new(TokenBucket::new(config)),
            requests: Reloadable::new(config.throttle.clone()),
            requests_max: AtomicI64::new(config.throttle.requests_max),
            statistics,
            metrics,
            stalled: Mutex::default(),
            has_stalled: AtomicBool::new(false),
            next_place: AtomicU64::new(0),
        }
    }

    /// Changes the limits. Stalled requests notice that when they check the limit next.
    pub fn configure(&self, config: &Config) {
        self.bucket.lock().configure(config);
        self.requests.set(config.throttle.clone());
        self.requests_max.store(config.throttle.requests_max, Relaxed);
    }

    /// Whether a client may open or renew this session now. `dice` is a random number in `0.0..1.0`.
    pub fn admit(&self, session: SessionId, now_ms: u64, dice: f64) -> bool {
        let missing = {
            let mut bucket = self.bucket.lock();
            if !bucket.take(session == SessionId::NONE, now_ms, dice) {
                return false;
            }
            bucket.missing()
        };
        self.metrics.sample(BasicSummary::connection_token_deficit, missing.into());
        self.metrics.count(Counter::connection_request_count, 1);
        true
    }

    /// The probability that a client is refused although tokens are available.
    #[must_use]
    pub fn drop_chance(&self) -> f64 {
        self.bucket.lock().drop_chance()
    }
}

#[cfg(test)]
mod tests;
