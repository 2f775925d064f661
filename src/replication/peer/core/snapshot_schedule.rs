//! Decides when the next snapshot is due.

use crate::replication::peer::config::SnapshotConfig;

/// Counts txns and bytes until the next snapshot. A part of each limit is random, so that servers do not write their snapshots
/// at the same time.
#[derive(Debug)]
pub(super) struct SnapshotSchedule {
    config: SnapshotConfig,
    random: fastrand::Rng,
    txns: u64,
    bytes: u64,
    txns_limit: u64,
    bytes_limit: u64,
}

impl SnapshotSchedule {
    /// If txns were replayed at the start, a snapshot is due at once: until it is written, only the log has these txns, and
    /// they would be lost with the log directory.
    pub(super) fn new(config: SnapshotConfig, replayed_txns: u64, seed: u64) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        let mut schedule = Self { config, random, txns: 0, bytes: 0, txns_limit: 0, bytes_limit: 0 };
        schedule.begun();
        if replayed_txns > 0 {
            (schedule.txns, schedule.txns_limit) = (replayed_txns, 0);
        }
        schedule
    }

    pub(super) fn begun(&mut self) {
        (self.txns, self.bytes) = (0, 0);
        let mut limit = |whole: u64| whole / 2 + self.random.u64(0..(whole / 2).max(1));
        (self.txns_limit, self.bytes_limit) = (limit(self.config.txns), limit(self.config.bytes));
    }

    pub(super) const fn logged(&mut self, bytes: u64) {
        self.txns += 1;
        self.bytes += bytes;
    }

    pub(super) const fn is_due(&self) -> bool {
        self.txns > self.txns_limit || (self.config.bytes > 0 && self.bytes > self.bytes_limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_that_replayed_txns_is_followed_by_a_snapshot() {
        let config = SnapshotConfig { txns: 100_000, bytes: 0 };
        assert!(!SnapshotSchedule::new(config, 0, 1).is_due());
        let mut schedule = SnapshotSchedule::new(config, 1, 1);
        assert!(schedule.is_due());
        schedule.begun();
        schedule.logged(10);
        assert!(!schedule.is_due(), "the next one comes after the usual number of txns");
    }
}
