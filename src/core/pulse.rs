//! The progress of a server, which its threads share: probes, heartbeats and background work act on it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use crate::time::{AtomicInstant, Instant, Millis};
use crate::wire::ids::Zxid;

/// A task or thread is considered stalled after this time without progress. Slow disks can take seconds.
const HANGS_AFTER: Millis = Millis(30_000);
/// Writes that wait for this long are stalled. Clients with a common session timeout of 10 s give up soon afterwards.
const STALLS_AFTER: Millis = Millis(5000);

/// The progress of the event loop, the log thread and the clients. Unlike the metrics, it is never reset.
#[derive(Debug, Default)]
pub struct Pulse {
    /// When the event loop last handled its inputs.
    event_loop_at: AtomicInstant,
    /// When the log thread last had nothing to do, or had finished something.
    log_at: AtomicInstant,
    logged_bytes: AtomicU64,
    /// `logged_bytes` at `log_at`.
    logged_before: AtomicU64,
    /// When a txn was last committed, or none was waiting for that.
    commit_at: AtomicInstant,
    /// The last committed txn at `commit_at`.
    committed: AtomicI64,
    flushes: AtomicU64,
    requests: AtomicU64,
    /// How many changes of znodes the event loop has applied, or prepared for the end of a session. It moves within one txn, too.
    steps: AtomicU64,
    disk_full: AtomicBool,
    /// Set while the database is loaded again, which may take minutes.
    loading: AtomicBool,
}

impl Pulse {
    /// Records that the event loop is running. `is_waiting`: the disk has work to do.
    pub fn beat(&self, now: Instant, is_waiting: bool) {
        self.event_loop_at.store(now, Relaxed);
        let logged = self.logged_bytes();
        if !is_waiting || self.loading.load(Relaxed) || self.logged_before.load(Relaxed) != logged {
            self.logged_before.store(logged, Relaxed);
            self.log_at.store(now, Relaxed);
        }
    }

    /// Records the last committed txn. `is_waiting`: a later one is proposed.
    pub fn note_commits(&self, now: Instant, committed: Zxid, is_waiting: bool) {
        if !is_waiting || self.committed.load(Relaxed) != committed.0 {
            self.committed.store(committed.0, Relaxed);
            self.commit_at.store(now, Relaxed);
        }
    }

    /// Whether proposed txns have long been waiting for a quorum of disks.
    #[must_use]
    pub fn are_writes_stalled(&self) -> bool {
        self.now().since(self.commit_at.load(Relaxed)) >= STALLS_AFTER
    }

    /// Records that the log has flushed `bytes` more.
    pub fn count_logged(&self, bytes: u64) {
        self.logged_bytes.fetch_add(bytes, Relaxed);
        self.flushes.fetch_add(1, Relaxed);
    }

    /// How often the log was flushed since the start.
    #[must_use]
    pub fn flushes(&self) -> u64 {
        self.flushes.load(Relaxed)
    }

    /// How many bytes the log has flushed since the start.
    #[must_use]
    pub fn logged_bytes(&self) -> u64 {
        self.logged_bytes.load(Relaxed)
    }

    /// Records that clients have sent `frames` more. Returns how many there were before.
    pub fn count_requests(&self, frames: u64) -> u64 {
        self.requests.fetch_add(frames, Relaxed)
    }

    /// How many frames clients have sent since the start, without four-letter words.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.requests.load(Relaxed)
    }

    /// Records that the event loop has dealt with one more znode.
    #[inline]
    pub fn count_step(&self) {
        // Only the event loop writes this, so it needs no locked instruction.
        self.steps.store(self.steps().wrapping_add(1), Relaxed);
    }

    /// A number that moves while the event loop works on a long txn, and stands still while it hangs or is idle.
    #[must_use]
    #[inline]
    pub fn steps(&self) -> u64 {
        self.steps.load(Relaxed)
    }

    /// When the event loop last handled its inputs.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.event_loop_at.load(Relaxed)
    }

    /// Runs `load`, which loads the database. The disk is not considered stalled meanwhile.
    pub fn while_loading<T>(&self, load: impl FnOnce() -> T) -> T {
        self.loading.store(true, Relaxed);
        let loaded = load();
        self.loading.store(false, Relaxed);
        loaded
    }

    /// Whether writes wait for space on the disk.
    pub fn set_disk_full(&self, full: bool) {
        self.disk_full.store(full, Relaxed);
    }

    /// Whether writes wait for space on the disk.
    #[must_use]
    pub fn disk_is_full(&self) -> bool {
        self.disk_full.load(Relaxed)
    }

    /// Describes what is stalled, if anything. A log thread that waits for disk space is excluded: a restart would not help.
    #[must_use]
    pub fn hangs(&self, now: Instant) -> Option<String> {
        let silent = |since: &AtomicInstant| Some(now.since(since.load(Relaxed))).filter(|time| *time >= HANGS_AFTER);
        if let Some(time) = silent(&self.event_loop_at) {
            return Some(format!("requests have not been handled for {} s", time.as_secs()));
        }
        let time = silent(&self.log_at).filter(|_| !self.disk_is_full())?;
        Some(format!("the disk of the transaction log has not responded for {} s", time.as_secs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_stalled_only_while_one_waits_and_none_is_committed() {
        let pulse = Pulse::default();
        for (millis, committed, is_waiting, is_stalled) in [
            (60_000, 1, false, false),
            (64_000, 1, true, false),
            (64_900, 2, true, false),
            (69_800, 2, true, false),
            (69_900, 2, true, true),
            (70_000, 3, true, false),
        ] {
            let now = Instant::from_millis(millis);
            pulse.note_commits(now, Zxid(committed), is_waiting);
            pulse.beat(now, false);
            assert_eq!(pulse.are_writes_stalled(), is_stalled, "at {millis}");
        }
    }

    #[test]
    fn a_log_thread_that_hangs_is_noticed_and_a_full_disk_is_none() {
        let pulse = Pulse::default();
        for (millis, waiting_bytes, logged) in [(1000, 0, 4), (2000, 10, 0), (3000, 10, 1), (32_999, 20, 0)] {
            let now = Instant::from_millis(millis);
            pulse.count_logged(logged);
            pulse.beat(now, waiting_bytes > 0);
            assert_eq!(pulse.hangs(now), None);
        }
        pulse.beat(Instant::from_millis(33_000), true);
        assert_eq!(
            pulse.hangs(Instant::from_millis(33_000)).as_deref(),
            Some("the disk of the transaction log has not responded for 30 s")
        );
        pulse.set_disk_full(true);
        assert_eq!(pulse.hangs(Instant::from_millis(33_000)), None);
        assert_eq!(
            pulse.hangs(Instant::from_millis(63_000)).as_deref(),
            Some("requests have not been handled for 30 s")
        );
        pulse.set_disk_full(false);
        pulse.while_loading(|| pulse.beat(Instant::from_millis(600_000), true));
        assert_eq!(pulse.hangs(Instant::from_millis(600_000)), None);
        assert_eq!(
            pulse.hangs(Instant::from_millis(630_000)).as_deref(),
            Some("requests have not been handled for 30 s")
        );
    }
}
