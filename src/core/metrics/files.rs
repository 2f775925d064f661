//! What a server reports about files that it has lost, or cannot write.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::Warning;

/// What a server reports about files that it has lost, or cannot write.
#[derive(Debug, Default)]
pub struct FileMetrics {
    /// A file that the next start would need and that somebody has removed, until a snapshot has made it unnecessary.
    pub missing: Mutex<Option<String>>,
    /// How often that has happened.
    pub vanished: AtomicU64,
    /// Why the file system has refused the last snapshot, unless for lack of space.
    pub snapshot_failure: Mutex<Option<String>>,
    /// Why the configuration files are not up to date.
    pub unsaved: Mutex<Option<UnsavedMembers>>,
}

/// A failure to write the members to the configuration files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnsavedMembers {
    /// The error.
    pub reason: String,
    /// Whether the files name other members than the ensemble has. Otherwise a restart does no harm yet.
    pub is_outdated: bool,
}

impl FileMetrics {
    /// The metrics, without the prefix `zk_`.
    #[must_use]
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("needed_files_vanished", self.vanished.load(Relaxed)),
            ("membership_unsaved", self.outdated_members().is_some().into()),
        ]
    }

    /// Why a restart would begin with the wrong members.
    #[must_use]
    pub fn outdated_members(&self) -> Option<String> {
        self.unsaved.lock().clone().filter(|unsaved| unsaved.is_outdated).map(|unsaved| unsaved.reason)
    }

    /// What `zkd status` says about this server.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let missing = self.missing.lock().clone().map(|name| Warning::MissingFile { name });
        let failed = self.snapshot_failure.lock().clone().map(|reason| Warning::SnapshotFailed { reason });
        let unsaved = self.outdated_members().map(|reason| Warning::MembersUnsaved { reason });
        [missing, failed, unsaved].into_iter().flatten().collect()
    }

    /// What does no harm yet.
    #[must_use]
    pub fn notice(&self) -> Option<Warning> {
        let unsaved = self.unsaved.lock().clone().filter(|unsaved| !unsaved.is_outdated)?;
        Some(Warning::CannotSaveMembers { reason: unsaved.reason })
    }
}
