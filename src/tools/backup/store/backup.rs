//! One complete backup: its folder, its manifest, and the range of txns that it covers.

use jiff::Timestamp;
use zkd_core::wire::ids::Zxid;

use super::manifest::{BackupPart, Manifest};

/// A finished backup: a snapshot and the log after it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    folder: String,
    manifest: Manifest,
}

impl Backup {
    pub(super) const fn new(folder: String, manifest: Manifest) -> Self {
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
        self.manifest.complete_until.unwrap_or(Timestamp::MIN).max(self.last_time()).max(self.first_time())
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
