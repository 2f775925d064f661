//! One complete backup: its folder, its manifest, and the range of txns that it covers.

use jiff::Timestamp;
use zkd_core::wire::ids::Zxid;

use super::clock::ClockStep;
use super::manifest::{BackupPart, Manifest};

/// A finished backup: a snapshot and the log after it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    folder: String,
    manifest: Manifest,
}

impl Backup {
    pub(crate) const fn new(folder: String, manifest: Manifest) -> Self {
        Self { folder, manifest }
    }

    /// The name of its folder: the zxid of its snapshot with 16 digits.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.folder
    }

    /// Its files, and where they come from.
    #[must_use]
    pub const fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The earliest txn after which the database can be restored: the last one of the snapshot.
    #[must_use]
    pub fn first_zxid(&self) -> Zxid {
        let BackupPart { last_zxid, .. } = self.manifest.snapshot();
        *last_zxid
    }

    /// The last txn that the backup has.
    #[must_use]
    pub fn last_zxid(&self) -> Zxid {
        self.manifest.log_end().max(self.first_zxid())
    }

    /// The time of the snapshot.
    #[must_use]
    pub fn first_time(&self) -> Timestamp {
        self.manifest.snapshot().time
    }

    /// The time of the last txn.
    #[must_use]
    pub fn last_time(&self) -> Timestamp {
        self.manifest.files().last().map_or_else(|| self.first_time(), |part| part.time)
    }

    /// The time up to which the backup has every txn. An idle ensemble has no txns, so this can be after the last one.
    #[must_use]
    pub fn complete_until(&self) -> Timestamp {
        let of_txns = match self.manifest.clock_steps.last() {
            // The time of the last txn had not come yet when it was copied.
            Some(step) if step.after == self.manifest.log_end() => step.to,
            Some(_) => self.last_time(),
            None => self.last_time().max(self.first_time()),
        };
        self.manifest.complete_until.unwrap_or(Timestamp::MIN).max(of_txns)
    }

    /// A step back of the servers' clock that has made this time occur twice.
    pub(super) fn clock_step_at(&self, time_ms: i64) -> Option<ClockStep> {
        // Before format 3, only the ends of the files show steps.
        let between_files = self.manifest.log().windows(2).map(|pair| ClockStep {
            after: pair[0].last_zxid,
            from: pair[0].time,
            to: pair[1].time,
        });
        self.manifest.clock_steps.iter().copied().chain(between_files).find(|step| step.contains(time_ms))
    }

    /// The ID of its ensemble.
    #[must_use]
    pub fn ensemble(&self) -> &str {
        &self.manifest.ensemble
    }

    /// The length of all files in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.manifest.files().iter().fold(0, |sum, part| sum.saturating_add(part.bytes))
    }
}
