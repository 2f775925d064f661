//! Tells operators about a lack of disk space: in the log, in the metrics and in `zkd status`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use zkd_core::metrics::Metrics;

use super::space_plan::SpaceFacts;

/// A warning is logged at most this often.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// When a warning was last logged.
#[derive(Default)]
struct LastWarned(Option<Instant>);

impl LastWarned {
    /// Whether it is time to log the warning. If so, it counts as logged now.
    fn is_due(&mut self) -> bool {
        let is_due = self.0.is_none_or(|at| at.elapsed() >= REPEAT_INTERVAL);
        if is_due {
            self.0 = Some(Instant::now());
        }
        is_due
    }
}

pub(super) struct SpaceWarnings {
    metrics: Arc<Metrics>,
    needs_purge: LastWarned,
    lacks_snapshot_room: LastWarned,
    retains_fewer: LastWarned,
    lacks_inodes: LastWarned,
}

impl SpaceWarnings {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        let never = LastWarned::default;
        Self {
            metrics,
            needs_purge: never(),
            lacks_snapshot_room: never(),
            retains_fewer: never(),
            lacks_inodes: never(),
        }
    }

    /// `retains_all`: there are as many snapshots as `autopurge.snapRetainCount` asks for.
    pub(super) fn update(&mut self, facts: &SpaceFacts, retains_all: bool, reserve_bytes: u64) {
        let metrics = &self.metrics.disk_space;
        metrics.reserve_bytes.store(reserve_bytes, Relaxed);
        if facts.needs_purge() && self.needs_purge.is_due() {
            tracing::warn!(
                free_bytes = facts.log_volume.free.min(facts.snapshot_volume.free),
                used_bytes = facts.logs + facts.snapshots,
                "snapshots and logs are filling the disk, and autopurge is off; writes will stop when it is full. Set \
                 autopurge.purgeInterval, or run zkCleanup.sh -n 3"
            );
        }
        metrics.needs_purge.store(facts.needs_purge(), Relaxed);
        if !facts.snapshot_fits() && self.lacks_snapshot_room.is_due() {
            tracing::warn!(
                free_bytes = facts.snapshot_volume.free,
                snapshot_bytes = facts.next_snapshot,
                "the disk of dataDir has no room for another snapshot, and newer logs cannot be purged without one; free \
                 some space or enlarge the volume"
            );
        }
        metrics.lacks_snapshot_room.store(!facts.snapshot_fits(), Relaxed);
        let last_inodes = [facts.log_volume, facts.snapshot_volume].into_iter().filter_map(|on| on.last_inodes).min();
        if last_inodes.is_some() && self.lacks_inodes.is_due() {
            tracing::warn!(
                free_inodes = last_inodes,
                "the disk of dataDir or dataLogDir is running out of inodes; writes stop when no file can be created. Remove \
                 files from that disk, however small"
            );
        }
        *metrics.last_inodes.lock() = last_inodes;
        if retains_all || facts.retention_fits() {
            metrics.retains_fewer.store(false, Relaxed);
        }
    }

    /// `count` snapshots were removed to make space, and `kept` are left.
    pub(super) fn note_given_up(&mut self, count: usize, kept: usize) {
        if count == 0 {
            return;
        }
        if self.retains_fewer.is_due() {
            tracing::warn!(
                kept,
                "the disk is nearly full: autopurge keeps fewer snapshots than autopurge.snapRetainCount, so that writes \
                 can go on; free some space or enlarge the volume"
            );
        }
        self.metrics.disk_space.snapshots_given_up.fetch_add(count as u64, Relaxed);
        self.metrics.disk_space.retains_fewer.store(true, Relaxed);
    }
}
