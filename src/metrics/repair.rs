//! What a server reports about damaged files and their repair.

/// What a server reports about damaged files and their repair.
#[derive(Debug, Default)]
pub struct RepairMetrics {}

impl RepairMetrics {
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
