//! Decides when the next snapshot is due.

use std::sync::Arc;

use super::Core;
use crate::replication::peer::config::SnapshotConfig;
use crate::replication::zab::HistoryState;
use crate::wire::ids::Zxid;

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
    /// The limit for `bytes` that the free disk space sets.
    space_limit: u64,
}

impl SnapshotSchedule {
    /// If txns were replayed at the start, a snapshot is due at once: until it is written, only the log has these txns, and
    /// they would be lost with the log directory.
    pub(super) fn new(config: SnapshotConfig, replayed_txns: u64, seed: u64) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        let mut schedule =
            Self { config, random, txns: 0, bytes: 0, txns_limit: 0, bytes_limit: 0, space_limit: u64::MAX };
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
        self.txns > self.txns_limit
            || self.bytes > self.space_limit
            || (self.config.bytes > 0 && self.bytes > self.bytes_limit)
    }
}

impl Core {
    /// A snapshot is due after `bytes` of txns at the latest.
    pub(crate) fn limit_log(&mut self, bytes: u64) {
        self.snapshots.schedule.space_limit = bytes;
        if self.role_status.serves && self.is_free() {
            self.begin_due_snapshot();
        }
    }

    /// Begins a snapshot if the database is ahead of `newest` and has only committed txns. It needs no role: a member whose disk
    /// is full has none. Returns whether a snapshot has begun.
    pub(crate) fn snapshot_for_space(&mut self, newest: Zxid) -> bool {
        if !self.keeps_log() || !self.is_free() || self.provenance.state != HistoryState::Known {
            return false;
        }
        let database = Arc::clone(&self.database);
        let mut database = database.write();
        let last = database.last_zxid();
        // The beginning of an epoch is not a txn, and the history before it is committed.
        let is_committed = last <= self.provenance.known_committed || last.counter() == 0;
        last > newest && is_committed && self.begin_file(&mut database).is_some()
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

    #[test]
    fn a_lack_of_space_brings_the_snapshot_forward() {
        let mut schedule = SnapshotSchedule::new(SnapshotConfig { txns: 100_000, bytes: 0 }, 0, 1);
        schedule.logged(1000);
        assert!(!schedule.is_due());
        schedule.space_limit = 999;
        assert!(schedule.is_due());
        schedule.begun();
        assert!(!schedule.is_due());
        schedule.logged(1000);
        assert!(schedule.is_due(), "the limit stays");
    }
}
