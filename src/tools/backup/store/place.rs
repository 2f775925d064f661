//! Tells a new location from one whose backups are gone, such as the mount point of a volume that is not mounted. Only the servers
//! can know that, so each backup is reported to them with its place.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf, absolute};

use sha2::{Digest, Sha256};
use zkd_core::database::storage::last_backup::BackupPlace;

use super::objects::is_bucket;

/// Where a location is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    id: u64,
    parent: u64,
    /// Whether this process has created the directory.
    is_new: bool,
}

impl Place {
    /// Call this once the directory exists.
    pub(super) fn of(address: &str, is_new: bool) -> Self {
        // Links are not followed: one into a volume that is not mounted must give the same ID.
        let path = if is_bucket(address) { None } else { absolute(address).ok() };
        let path: Option<PathBuf> = path.map(|path| path.components().collect());
        let name = path.as_deref().map_or_else(|| address.trim_end_matches('/').into(), Path::to_string_lossy);
        let hash = Sha256::digest(name.as_bytes());
        let id = hash.first_chunk().copied().map_or(0, u64::from_be_bytes);
        let parent = path.and_then(|path| fs::metadata(path.parent()?).ok()).map_or(0, |parent| parent.ino());
        Self { id, parent, is_new }
    }

    pub(super) const fn to_report(self, is_encrypted: bool) -> BackupPlace {
        BackupPlace { id: self.id, parent: self.parent, is_encrypted }
    }

    /// What the servers remember of it.
    pub(super) fn find_in(self, places: &[BackupPlace]) -> Option<BackupPlace> {
        // A member that was down may have missed a change, and encryption must not end because of that.
        places.iter().filter(|place| place.id == self.id).max_by_key(|place| place.is_encrypted).copied()
    }

    /// Whether somebody has deleted or moved the directory itself. An unmounted volume leaves an empty one, or another parent.
    pub(super) const fn was_deleted(self, remembered: BackupPlace) -> bool {
        self.is_new && self.parent == remembered.parent
    }
}
