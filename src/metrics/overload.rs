//! What a server reports about its memory.

/// What a server reports about its memory.
#[derive(Debug, Default)]
pub struct OverloadMetrics {}

impl OverloadMetrics {
    /// The metrics, without the prefix `zk_`.
    #[must_use]
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// What `zkd status` says about this server. Each text continues "Server 1".
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        Vec::new()
    }
}
