//! Decides when the next snapshot is due.
//!
//! A limit that an operator has set always applies. Without `snapCount`, Apache's default limits apply only once the log since the
//! last snapshot is also a share of the next snapshot's size. So a write causes the same amount of snapshot whatever the size of the
//! tree, and the time for replay is proportional to the time for loading the snapshot.

use std::ops::Range;
use std::sync::Arc;

use super::PeerState;
use crate::config::Config;
use crate::replication::zab::HistoryState;
use crate::time::{Instant, Millis};
use crate::wire::ids::Zxid;

/// When to write snapshots (storage.md 2.1). `None` for a key that is not set: then the size of the tree matters as well.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SnapshotConfig {
    /// `snapCount`: a snapshot is written after a random number of txns between half of this and all of it.
    txns: Option<u64>,
    /// `snapSizeLimitInKb`, in bytes: a snapshot is written once the txns take between half of this and all of it; 0 is no limit.
    bytes: Option<u64>,
}

impl SnapshotConfig {
    pub(super) const fn of(settings: &Config) -> Self {
        Self { txns: settings.snapshot_txns, bytes: settings.snapshot_bytes }
    }
}

/// Apache's defaults for `snapCount` and `snapSizeLimitInKb`.
const DEFAULT_TXNS: u64 = 100_000;
const DEFAULT_BYTES: u64 = 4 << 30;
/// The share of the snapshot's size that the log must reach, in thousandths. It is smaller once no txn has arrived for
/// [`QUIET_AFTER`]: then a snapshot probably delays no write, and it shortens the next start after a bulk load.
const BUSY_SHARE: Range<u64> = 375..440;
const QUIET_SHARE: Range<u64> = 250..310;
const QUIET_AFTER: Millis = Millis(1000);

/// Counts txns and bytes until the next snapshot. A part of each limit is random, so that servers do not write their snapshots
/// at the same time.
#[derive(Debug)]
pub(super) struct SnapshotSchedule {
    config: SnapshotConfig,
    random: fastrand::Rng,
    /// How many txns were logged since the last snapshot began.
    txns: u64,
    /// The size of the txns that were logged since the last snapshot began.
    bytes: u64,
    txns_limit: u64,
    bytes_limit: u64,
    /// The limit for `bytes` that the free disk space sets.
    space_limit: u64,
    /// Until a snapshot is written, only the log has the txns that were replayed at the start. They would be lost with its directory.
    has_replayed: bool,
    /// The size of a snapshot of the current tree.
    snapshot_bytes: u64,
    /// The value that was drawn from [`BUSY_SHARE`].
    busy_share: u64,
    /// The value that was drawn from [`QUIET_SHARE`].
    quiet_share: u64,
    activity: LogActivity,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LogActivity {
    /// The current input has logged a txn.
    Logging,
    /// The time of the last txn.
    LastAt(Instant),
    Quiet,
}

impl SnapshotSchedule {
    pub(super) fn new(config: SnapshotConfig, replayed_txns: u64, seed: u64) -> Self {
        let mut schedule = Self {
            config,
            random: fastrand::Rng::with_seed(seed),
            txns: 0,
            bytes: 0,
            txns_limit: 0,
            bytes_limit: 0,
            space_limit: u64::MAX,
            has_replayed: false,
            snapshot_bytes: 0,
            busy_share: 0,
            quiet_share: 0,
            activity: LogActivity::Quiet,
        };
        schedule.begun();
        Self { has_replayed: replayed_txns > 0, ..schedule }
    }

    /// A snapshot has begun: counts from zero again, and draws the limits for the next one.
    pub(super) fn begun(&mut self) {
        self.txns = 0;
        self.bytes = 0;
        self.has_replayed = false;
        let mut limit = |whole: u64| whole / 2 + self.random.u64(0..(whole / 2).max(1));
        self.txns_limit = limit(self.config.txns.unwrap_or(DEFAULT_TXNS));
        self.bytes_limit = limit(self.config.bytes.unwrap_or(DEFAULT_BYTES));
        if self.config.bytes == Some(0) {
            self.bytes_limit = u64::MAX;
        }
        if self.config.txns.is_none() {
            self.busy_share = self.random.u64(BUSY_SHARE);
            self.quiet_share = self.random.u64(QUIET_SHARE);
        }
    }

    /// The snapshot could not be written. The log before it is large enough for the next one already.
    pub(super) const fn failed(&mut self) {
        self.busy_share = 0;
        self.quiet_share = 0;
    }

    /// Counts a txn. Returns whether the log file should end after it. The files of a large tree stay as small as those of a small
    /// one: recovery, truncation and backups read whole files, and only whole files are purged.
    pub(super) const fn logged(&mut self, bytes: u64) -> bool {
        self.txns += 1;
        self.bytes += bytes;
        self.activity = LogActivity::Logging;
        let completes_default_txns = self.txns.is_multiple_of(DEFAULT_TXNS);
        let crosses_default_bytes = self.bytes % DEFAULT_BYTES < bytes;
        // With `snapCount`, only a snapshot ends a file.
        (completes_default_txns || crosses_default_bytes) && self.config.txns.is_none()
    }

    /// Notes how large a snapshot would be now.
    pub(super) const fn resize(&mut self, snapshot_bytes: u64) {
        self.snapshot_bytes = snapshot_bytes;
    }

    /// Notes the time, after each input.
    pub(super) fn note_time(&mut self, now: Instant) {
        self.activity = match self.activity {
            LogActivity::Logging => LogActivity::LastAt(now),
            LogActivity::LastAt(at) if now >= at + QUIET_AFTER => LogActivity::Quiet,
            unchanged => unchanged,
        };
    }

    /// When a snapshot becomes due if no txn is logged until then.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.activity {
            LogActivity::LastAt(at) if self.config.txns.is_none() && self.is_due_at(self.quiet_share) => {
                Some(at + QUIET_AFTER)
            }
            _ => None,
        }
    }

    pub(super) const fn is_due(&self) -> bool {
        let share = if matches!(self.activity, LogActivity::Quiet) { self.quiet_share } else { self.busy_share };
        self.has_replayed || self.bytes > self.space_limit || self.is_due_at(share)
    }

    /// Whether a snapshot is due if the log has to reach `share` thousandths of the snapshot's size.
    const fn is_due_at(&self, share: u64) -> bool {
        let exceeds_bytes = self.bytes > self.bytes_limit;
        let exceeds_txns = self.txns > self.txns_limit;
        if !exceeds_bytes && !exceeds_txns {
            return false;
        }
        let is_operators_limit = self.config.txns.is_some() || (exceeds_bytes && self.config.bytes.is_some());
        is_operators_limit || self.bytes >= self.snapshot_bytes / 1000 * share
    }
}

impl PeerState {
    /// A snapshot is due after `bytes` of txns at the latest.
    pub(crate) fn limit_log(&mut self, bytes: u64) {
        self.snapshots.schedule.space_limit = bytes;
        if self.role_status.serves && self.is_disk_work_done() {
            self.begin_due_snapshot();
        }
    }

    pub(crate) fn has_only_committed_txns(&self) -> bool {
        let last = self.database.read().last_zxid();
        // The beginning of an epoch is not a txn, and the history before it is committed.
        last <= self.provenance.known_committed || last.counter() == 0
    }

    /// Begins a snapshot if the database is ahead of `newest`. It needs no role: a member whose disk is full has none.
    /// Returns whether a snapshot has begun.
    pub(crate) fn snapshot_after(&mut self, newest: Zxid) -> bool {
        if !self.keeps_log() || !self.is_disk_work_done() || self.provenance.state != HistoryState::Known {
            return false;
        }
        let database = Arc::clone(&self.database);
        let mut database = database.write();
        database.last_zxid() > newest && self.begin_file(&mut database).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TXN_BYTES: u64 = 200;

    /// How many txns are logged until a snapshot of this size is due.
    fn txns_until_due(config: SnapshotConfig, snapshot_bytes: u64, txn_bytes: u64, seed: u64) -> u64 {
        let mut schedule = SnapshotSchedule::new(config, 0, seed);
        schedule.resize(snapshot_bytes);
        while !schedule.is_due() {
            schedule.logged(txn_bytes);
        }
        schedule.txns
    }

    #[test]
    fn a_small_tree_has_a_snapshot_as_often_as_in_apache() {
        for seed in 0..5 {
            let txns = txns_until_due(SnapshotConfig::default(), 20 << 20, TXN_BYTES, seed);
            assert!((50_000..=100_000).contains(&txns), "{txns}");
        }
    }

    #[test]
    fn a_large_tree_writes_as_much_snapshot_for_each_byte_of_log_at_any_size() {
        for (snapshot_bytes, txn_bytes) in [(100 << 20, TXN_BYTES), (1 << 30, 4000), (50 << 30, 1 << 20)] {
            let logged = txns_until_due(SnapshotConfig::default(), snapshot_bytes, txn_bytes, txn_bytes) * txn_bytes;
            assert!((2.0..3.0).contains(&(snapshot_bytes as f64 / logged as f64)), "{snapshot_bytes}: {logged}");
        }
    }

    #[test]
    fn a_limit_that_is_set_applies_to_a_large_tree() {
        let until_due = |txns, bytes| txns_until_due(SnapshotConfig { txns, bytes }, 1 << 40, TXN_BYTES, 1);
        assert!((500..=1000).contains(&until_due(Some(1000), None)));
        assert!((500..=1000).contains(&until_due(Some(1000), Some(0))));
        assert!((500..=1000).contains(&until_due(None, Some(1000 * TXN_BYTES))));
    }

    #[test]
    fn a_pause_in_writes_makes_a_snapshot_due_once_the_log_is_a_quarter_of_its_size() {
        for (logged_mib, is_due) in [(240, false), (320, true)] {
            let mut schedule = SnapshotSchedule::new(SnapshotConfig::default(), 0, 1);
            schedule.resize(1000 << 20);
            for _ in 0..logged_mib << 10 {
                schedule.logged(1 << 10);
            }
            schedule.note_time(Instant::from_millis(5000));
            schedule.note_time(Instant::from_millis(5999));
            assert_eq!(
                (schedule.is_due(), schedule.next_deadline()),
                (false, is_due.then_some(Instant::from_millis(6000)))
            );
            schedule.note_time(Instant::from_millis(6000));
            assert_eq!((schedule.is_due(), schedule.next_deadline()), (is_due, None));
            schedule.logged(1);
            assert!(!schedule.is_due());
        }
    }

    #[test]
    fn log_files_end_between_two_snapshots_unless_snap_count_is_set() {
        for (txns, txn_bytes, files) in [(None, TXN_BYTES, 3), (None, 1 << 16, 3 + 5), (Some(1_000_000), TXN_BYTES, 0)]
        {
            let mut schedule = SnapshotSchedule::new(SnapshotConfig { txns, bytes: None }, 0, 1);
            let mut ended = 0;
            for _ in 0..350_000 {
                if schedule.logged(txn_bytes) {
                    ended += 1;
                }
            }
            assert_eq!(ended, files);
        }
    }

    #[test]
    fn a_failed_snapshot_is_retried_after_the_default_count_even_for_a_large_tree() {
        let mut schedule = SnapshotSchedule::new(SnapshotConfig::default(), 0, 1);
        schedule.resize(1 << 40);
        schedule.failed();
        assert!(!schedule.is_due());
        for _ in 0..DEFAULT_TXNS {
            schedule.logged(TXN_BYTES);
        }
        assert!(schedule.is_due());
    }

    #[test]
    fn a_start_that_replayed_txns_is_followed_by_a_snapshot() {
        let config = SnapshotConfig::default();
        assert!(!SnapshotSchedule::new(config, 0, 1).is_due());
        let mut schedule = SnapshotSchedule::new(config, 1, 1);
        assert!(schedule.is_due());
        schedule.begun();
        schedule.logged(10);
        assert!(!schedule.is_due(), "the next one comes after the usual number of txns");
    }

    #[test]
    fn a_lack_of_space_brings_the_snapshot_forward() {
        let mut schedule = SnapshotSchedule::new(SnapshotConfig::default(), 0, 1);
        schedule.resize(1 << 30);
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
