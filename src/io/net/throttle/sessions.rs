//! The session throttle: a token bucket, as in Apache's `BlueThrottle`. Opening a session takes tokens, which are refilled over
//! time.

use zkd_core::config::{Config, ThrottleConfig};
use zkd_core::time::{Instant, Millis};

#[derive(Debug)]
pub(super) struct TokenBucket {
    config: ThrottleConfig,
    /// The size of the bucket, with the weights applied; 0 is no limit.
    tokens_max: u32,
    /// Whether new sessions are local ones.
    has_local_sessions: bool,
    tokens: u32,
    filled_at: Instant,
    drop_chance: f64,
    /// When `drop_chance` was last adjusted.
    adjusted_at: Instant,
}

impl TokenBucket {
    pub(super) fn new(settings: &Config) -> Self {
        let (config, has_local_sessions) =
            (settings.throttle.clone(), settings.is_distributed() && settings.quorum.local_sessions);
        let tokens_max = config.tokens.saturating_mul(config.weights().global);
        Self {
            config,
            tokens_max,
            has_local_sessions,
            tokens: tokens_max,
            filled_at: Instant::ORIGIN,
            drop_chance: 0.0,
            adjusted_at: Instant::ORIGIN,
        }
    }

    /// With another configuration, the bucket is full again.
    pub(super) fn configure(&mut self, settings: &Config) {
        if settings.throttle != self.config {
            *self = Self::new(settings);
        }
    }

    /// Takes the tokens for a session; false if the client is refused.
    pub(super) fn take(&mut self, is_new_session: bool, now: Instant, dice: f64) -> bool {
        if self.tokens_max == 0 {
            return true;
        }
        self.fill(now);
        if let Some(freeze_ms) = self.config.freeze_ms
            && self.is_dropped(Millis(freeze_ms), now, dice)
        {
            return false;
        }
        let weights = self.config.weights();
        let need = match (is_new_session, self.has_local_sessions) {
            (false, _) => weights.renew,
            (true, true) => weights.local,
            (true, false) => weights.global,
        };
        let left = self.tokens.checked_sub(need);
        self.tokens = left.unwrap_or(self.tokens);
        left.is_some()
    }

    fn fill(&mut self, now: Instant) {
        let config = &self.config;
        let passed = now.since(self.filled_at);
        if passed > Millis(config.fill_ms) {
            let added = passed.0.saturating_mul(config.fill_count.saturating_mul(config.weights().global).into())
                / config.fill_ms.max(1);
            let tokens = u64::from(self.tokens).saturating_add(added).min(self.tokens_max.into());
            self.tokens = u32::try_from(tokens).unwrap_or(self.tokens_max);
            self.filled_at = now;
        }
    }

    /// Adjusts the drop probability if that is due, and decides whether to drop this client.
    fn is_dropped(&mut self, freeze: Millis, now: Instant, dice: f64) -> bool {
        let config = &self.config;
        if now.since(self.adjusted_at) > freeze {
            if self.tokens == 0 {
                self.drop_chance = (self.drop_chance + config.drop_increase).min(1.0);
            } else if f64::from(self.missing()) <= (f64::from(self.tokens_max) * config.decrease_ratio).round() {
                self.drop_chance = (self.drop_chance - config.drop_decrease).max(0.0);
            }
            self.adjusted_at = now;
        }
        dice < self.drop_chance
    }

    /// How many tokens are missing from a full bucket.
    pub(super) const fn missing(&self) -> u32 {
        self.tokens_max - self.tokens
    }

    pub(super) const fn drop_chance(&self) -> f64 {
        self.drop_chance
    }
}
