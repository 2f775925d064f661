//! What a server reports about the space on its volumes.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;

use super::Warning;

/// What a server reports about the space on its volumes.
#[derive(Debug, Default)]
pub struct DiskSpaceMetrics {
    /// The space that is held for the next snapshot, bytes.
    pub reserve_bytes: AtomicU64,
    /// How many snapshots were removed although `autopurge.snapRetainCount` asks for them.
    pub snapshots_given_up: AtomicU64,
    /// Autopurge is off, and snapshots and logs are filling a volume.
    pub needs_purge: AtomicBool,
    /// There is no room for another snapshot.
    pub lacks_snapshot_room: AtomicBool,
    /// Fewer snapshots are kept than `autopurge.snapRetainCount`, for lack of space.
    pub retains_fewer: AtomicBool,
    /// How many more files can be created, if a volume has nearly used up its inodes.
    pub last_inodes: Mutex<Option<u64>>,
}

impl DiskSpaceMetrics {
    /// The metrics, without the prefix `zk_`.
    #[must_use]
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("disk_reserve_bytes", self.reserve_bytes.load(Relaxed)),
            ("disk_needs_purge", self.needs_purge.load(Relaxed).into()),
            ("disk_lacks_snapshot_room", self.lacks_snapshot_room.load(Relaxed).into()),
            ("disk_retains_fewer_snapshots", self.retains_fewer.load(Relaxed).into()),
            ("disk_short_of_inodes", self.last_inodes.lock().is_some().into()),
            ("disk_snapshots_given_up", self.snapshots_given_up.load(Relaxed)),
        ]
    }

    /// What `zkd status` says about this server.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let warnings = [
            (&self.needs_purge, Warning::NeedsPurge),
            (&self.lacks_snapshot_room, Warning::NoRoomForSnapshot),
            (&self.retains_fewer, Warning::RetainsFewerSnapshots),
        ];
        let warnings = warnings.into_iter().filter(|(holds, _)| holds.load(Relaxed)).map(|(_, warning)| warning);
        warnings.chain(self.last_inodes.lock().map(|free| Warning::ShortOfInodes { free })).collect()
    }
}
