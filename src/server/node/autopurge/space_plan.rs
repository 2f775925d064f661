//! Decides how a server uses the space on its volumes: how large the reserve is, how often it takes a snapshot, and when it
//! purges. All sizes are in bytes.
//!
//! The *reserve* is disk space that is held back for the next snapshot. An *interval* is the size of the txns between two snapshots.

use std::time::Duration;

use zkd_io::disk::Volume;

const MIB: u64 = 1 << 20;
/// With this much room the log is not short of space, however large the volume is.
const ENOUGH_BYTES: u64 = 64 * MIB;
/// Nobody is asked to purge while this much is free.
const PLENTY_BYTES: u64 = 25 << 30;
/// No disk takes more than this per millisecond.
const FASTEST_BYTES_PER_MS: u64 = 2 * MIB;
/// Besides the logs after each retained snapshot, the volume needs room for this many intervals between snapshots: the log that
/// straddles the oldest snapshot, the log that grows while the next one is written, and a spare.
const EXTRA_INTERVALS: u64 = 3;

/// What the decisions are made from.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpaceFacts {
    pub(super) snapshot_volume: Volume,
    pub(super) log_volume: Volume,
    /// All finished snapshots.
    pub(super) snapshots: u64,
    /// All logs.
    pub(super) logs: u64,
    /// The reserve, and the part of it that the snapshot in progress has spent.
    pub(super) reserved: u64,
    /// The expected size of the next snapshot.
    pub(super) next_snapshot: u64,
    /// `autopurge.snapRetainCount`; `None` without autopurge.
    pub(super) keep: Option<u64>,
}

impl SpaceFacts {
    /// The size that the reserve should have. The margin is for a tree that grows between two checks.
    pub(super) fn reserve_wanted(&self) -> u64 {
        let margin = self.next_snapshot / 8 + MIB;
        (self.next_snapshot + margin).next_multiple_of(MIB)
    }

    /// Whether the reserve can have its wanted size and still leave the log some room.
    pub(super) fn reserve_fits(&self) -> bool {
        let missing = self.reserve_wanted().saturating_sub(self.reserved);
        let for_log = if self.is_shared() { self.log_volume.floor() } else { 0 };
        missing == 0 || missing + for_log <= self.snapshot_volume.room()
    }

    /// The size to which the reserve grows now. A part of a reserve stops the log earlier. So it is taken only with autopurge,
    /// and only if it holds the snapshot, or `can_give_up` says that old snapshots will make way for the rest.
    pub(super) fn reserve_target(&self, can_give_up: bool) -> u64 {
        if self.reserve_fits() {
            self.reserve_wanted()
        } else if self.keep.is_some() && (self.snapshot_fits() || can_give_up) {
            (self.next_snapshot + MIB).min(self.reserved + self.snapshot_volume.room())
        } else {
            0
        }
    }

    /// What the reserve lacks of the space that it shares with the log.
    pub(super) fn owed_to_reserve(&self) -> u64 {
        if self.is_shared() { self.reserve_wanted().saturating_sub(self.reserved) } else { 0 }
    }

    /// Whether the next snapshot can be written.
    pub(super) fn snapshot_fits(&self) -> bool {
        self.next_snapshot <= self.reserved + self.snapshot_volume.room()
    }

    /// After how many bytes of txns the next snapshot is due.
    pub(super) fn log_limit(&self) -> u64 {
        if self.keep.is_some() {
            self.interval().min(self.log_room() / 2).max(self.interval_min())
        } else {
            // The snapshots come closer together as the volume fills, so the last three need few of the logs. Each takes space
            // itself, and must make more than that purgeable.
            self.log_room().max(2 * self.next_snapshot).max(MIB)
        }
    }

    /// Whether old files have to go before `autopurge.purgeInterval` has passed.
    pub(super) fn is_tight(&self) -> bool {
        let logs_are_tight = self.log_room() < self.log_budget(self.retainable()) / 2;
        let snapshots_are_tight = self.snapshot_volume.room() < 2 * self.reserve_wanted();
        logs_are_tight || snapshots_are_tight || self.is_short()
    }

    /// Whether the log or the next snapshot is about to run out of space.
    pub(super) fn is_short(&self) -> bool {
        let log_room_min = (self.interval() / 4).clamp(MIB, ENOUGH_BYTES);
        self.log_room() < log_room_min || !self.reserve_fits()
    }

    /// Whether the log may be unable to write a batch of txns.
    pub(super) fn log_may_be_full(&self) -> bool {
        self.log_volume.room() < ENOUGH_BYTES
    }

    /// Whether nothing purges the snapshots and logs, and they are what fills a volume.
    pub(super) fn needs_purge(&self) -> bool {
        if self.keep.is_some() {
            return false;
        }
        let fills = |volume: Volume, own_bytes: u64| {
            let free_min = own_bytes.min(volume.total / 4).min(PLENTY_BYTES);
            volume.free < free_min
        };
        if self.is_shared() {
            let own_bytes = self.logs + self.snapshots;
            fills(self.log_volume, own_bytes) || fills(self.snapshot_volume, own_bytes)
        } else {
            fills(self.log_volume, self.logs) || fills(self.snapshot_volume, self.snapshots)
        }
    }

    /// Whether `autopurge.snapRetainCount` snapshots fit, with their logs.
    pub(super) fn retention_fits(&self) -> bool {
        self.keep.is_none_or(|keep| self.retainable() == keep) && !self.is_short()
    }

    /// The time until the next check: too short for the log to use up its room.
    pub(super) fn check_interval(&self, is_writing: bool) -> Duration {
        let least_ms = if is_writing { 25 } else { 200 };
        let until_full_ms = self.log_room() / FASTEST_BYTES_PER_MS;
        Duration::from_millis(until_full_ms.clamp(least_ms, 1000))
    }

    fn is_shared(&self) -> bool {
        self.log_volume.is_shared_with(self.snapshot_volume)
    }

    /// What the log can still take once the reserve is complete.
    fn log_room(&self) -> u64 {
        let missing = if self.reserve_fits() { self.owed_to_reserve() } else { 0 };
        self.log_volume.room().saturating_sub(missing)
    }

    /// The space for snapshots, and on a shared volume for the logs too, beside a complete reserve.
    fn snapshot_budget(&self) -> u64 {
        let logs = if self.is_shared() { self.logs } else { 0 };
        let available = self.snapshot_volume.room() + self.snapshots + self.reserved + logs;
        available.saturating_sub(self.reserve_wanted())
    }

    /// The space for logs if `count` snapshots are retained.
    fn log_budget(&self, count: u64) -> u64 {
        if self.is_shared() {
            self.snapshot_budget().saturating_sub(count.saturating_mul(self.next_snapshot))
        } else {
            self.log_volume.room() + self.logs
        }
    }

    /// How many snapshots can be retained: as many as configured, if they fit with the shortest intervals.
    fn retainable(&self) -> u64 {
        let snapshot = self.next_snapshot.max(1);
        let interval = self.interval_min();
        let fitting = if self.is_shared() {
            let budget = self.snapshot_budget().saturating_sub(EXTRA_INTERVALS * interval);
            budget / (snapshot + interval)
        } else {
            let fitting_snapshots = self.snapshot_budget() / snapshot;
            let fitting_intervals = self.log_budget(0) / interval;
            fitting_snapshots.min(fitting_intervals.saturating_sub(EXTRA_INTERVALS))
        };
        fitting.min(self.keep.unwrap_or(1)).max(1)
    }

    /// The bytes of txns between two snapshots with which the retained logs fit.
    fn interval(&self) -> u64 {
        let count = self.retainable();
        self.log_budget(count) / (count + EXTRA_INTERVALS)
    }

    /// With a shorter interval the server would do little else than write snapshots.
    fn interval_min(&self) -> u64 {
        (self.next_snapshot / 4).max(MIB)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A volume of `total` MiB with a complete reserve. All arguments are in MiB.
    fn shared(total: u64, snapshot: u64, snapshots: u64, logs: u64) -> SpaceFacts {
        let volume = Volume { free: 0, total: total * MIB, device: 1, last_inodes: None };
        let mut facts = SpaceFacts {
            snapshot_volume: volume,
            log_volume: volume,
            snapshots: snapshots * MIB,
            logs: logs * MIB,
            reserved: 0,
            next_snapshot: snapshot * MIB,
            keep: Some(3),
        };
        facts.reserved = facts.reserve_wanted();
        with_free(facts, volume.total - facts.snapshots - facts.logs - facts.reserved)
    }

    fn with_free(mut facts: SpaceFacts, free: u64) -> SpaceFacts {
        (facts.snapshot_volume.free, facts.log_volume.free) = (free, free);
        facts
    }

    #[test]
    fn the_retained_snapshots_and_their_logs_fit_without_a_shortage() {
        for (total, snapshot) in [(64, 0), (64, 5), (256, 0), (256, 40), (10_000, 1000)] {
            let interval = shared(total, snapshot, 3 * snapshot, 0).log_limit() / MIB;
            let fullest = shared(total, snapshot, 3 * snapshot, 5 * interval);
            assert!(interval >= 5 && fullest.retention_fits() && fullest.is_tight(), "{total} {snapshot}: {interval}");
        }
    }

    #[test]
    fn a_large_volume_changes_nothing() {
        let facts = shared(100_000, 100, 2000, 10_000);
        assert!(facts.log_limit() > 4 << 30, "snapSizeLimitInKb comes first");
        assert!(!facts.is_tight() && !SpaceFacts { keep: None, ..facts }.needs_purge());
        assert_eq!(facts.check_interval(true), Duration::from_secs(1));
    }

    #[test]
    fn snapshots_come_sooner_if_old_logs_leave_little_room() {
        let facts = shared(1000, 1, 3, 900);
        assert!(!facts.is_short() && facts.log_limit() < 50 * MIB);
    }

    #[test]
    fn fewer_snapshots_are_planned_only_if_the_configured_number_cannot_fit() {
        assert_eq!(shared(256, 40, 0, 0).retainable(), 3);
        assert_eq!(shared(256, 50, 0, 0).retainable(), 2);
        assert_eq!(shared(256, 100, 0, 0).retainable(), 1);
        assert!(!shared(256, 50, 50, 0).retention_fits());
    }

    #[test]
    fn a_snapshot_may_fit_although_the_whole_reserve_does_not() {
        let spent = SpaceFacts { reserved: 0, ..shared(256, 40, 120, 0) };
        assert!(with_free(spent, 60 * MIB).reserve_fits());
        let cramped = with_free(spent, 45 * MIB);
        assert!(!cramped.reserve_fits() && cramped.is_short() && cramped.snapshot_fits());
        assert!(!with_free(spent, 30 * MIB).snapshot_fits());
        assert!(with_free(shared(256, 40, 120, 0), 0).snapshot_fits());
    }

    #[test]
    fn the_log_cannot_take_the_space_that_the_next_snapshot_needs() {
        let spent = SpaceFacts { reserved: 0, ..shared(256, 40, 120, 0) };
        let target = |facts, free, can_give_up| with_free(facts, free * MIB).reserve_target(can_give_up) / MIB;
        assert_eq!([60, 45, 30].map(|free| target(spent, free, false)), [46, 41, 0]);
        assert_eq!(target(spent, 30, true), 28);
        assert_eq!([60, 45].map(|free| target(SpaceFacts { keep: None, ..spent }, free, true)), [46, 0]);
    }

    #[test]
    fn each_of_two_volumes_is_judged_by_its_own_files() {
        let mut facts = shared(256, 40, 120, 0);
        facts.log_volume = Volume { free: 62 * MIB, total: 64 * MIB, device: 2, last_inodes: None };
        assert_eq!((facts.log_limit(), facts.retention_fits()), (10 * MIB, true));
        (facts.snapshot_volume.free, facts.reserved) = (20 * MIB, 0);
        assert!(facts.is_short() && facts.log_room() == 60 * MIB);
    }

    #[test]
    fn without_autopurge_the_server_warns_if_its_own_files_leave_less_than_a_quarter_free() {
        let unpurged = |logs| SpaceFacts { keep: None, ..shared(256, 1, 1, logs) };
        assert!(!unpurged(180).needs_purge() && unpurged(200).needs_purge());
        assert!(!with_free(unpurged(5), 20 * MIB).needs_purge(), "other programs have filled the volume");
        assert!(!shared(256, 1, 1, 200).needs_purge());
    }
}
