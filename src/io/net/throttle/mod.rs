//! Throttles the rate of new sessions. `mntr` reports it under Apache's names.

mod sessions;

use std::sync::Arc;

use parking_lot::Mutex;
use zkd_core::config::Config;
use zkd_core::metrics::{BasicSummary, Counter, Metrics};
use zkd_core::time::Instant;
use zkd_core::wire::ids::SessionId;

use self::sessions::TokenBucket;

/// The throttle for new sessions.
#[derive(Debug)]
pub struct Throttles {
    bucket: Mutex<TokenBucket>,
    pub(super) metrics: Arc<Metrics>,
}

impl Throttles {
    /// The bucket for new sessions is full at first.
    #[must_use]
    pub fn new(config: &Config, metrics: Arc<Metrics>) -> Self {
        Self { bucket: Mutex::new(TokenBucket::new(config)), metrics }
    }

    /// Changes the limits.
    pub fn configure(&self, config: &Config) {
        self.bucket.lock().configure(config);
    }

    /// Whether a client may open or renew this session now. `dice` is a random number in `0.0..1.0`.
    pub fn admit(&self, session: SessionId, now: Instant, dice: f64) -> bool {
        let missing = {
            let mut bucket = self.bucket.lock();
            if !bucket.take(session == SessionId::NONE, now, dice) {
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
