//! The servers that are backed up, as far as it matters to a location.
//!
//! A test system that runs on a copy of their files has their history too. Only the members tell the two apart.

use zkd_core::database::storage::last_backup::BackupPlace;

use super::manifest::Manifest;

/// What the servers have told about themselves.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupOrigin {
    /// The names of the current members, which manifests record: admin addresses, host names and data directories.
    pub members: Vec<String>,
    /// These, and any others by which a manifest may know them, such as those of members that this process has seen leave.
    pub known_as: Vec<String>,
    /// The identity of the ensemble. A standalone server has none.
    pub ensemble_id: Option<String>,
    /// Whether a member remembers any backup.
    pub remembers_backup: bool,
    /// The locations that the members remember.
    pub places: Vec<BackupPlace>,
    /// Whether each member that has responded doubts its own tree.
    pub is_suspect: bool,
}

impl BackupOrigin {
    /// Whether these are the members that a backup was last copied from, or have taken over from those.
    pub(super) fn has_members_of(&self, manifest: &Manifest) -> bool {
        let recorded =
            if manifest.members.is_empty() { std::slice::from_ref(&manifest.server) } else { &manifest.members };
        // Members that have got the data from a leader remember no backup. Copied directories do.
        let recorded_id = manifest.ensemble_id.as_ref().unwrap_or(&manifest.ensemble);
        let were_all_replaced = self.ensemble_id.as_ref() == Some(recorded_id) && !self.remembers_backup;
        were_all_replaced || recorded.iter().any(|name| self.known_as.contains(name))
    }

    /// Records the members in a manifest that is about to be written.
    pub(super) fn record_in(&self, manifest: &mut Manifest) {
        manifest.members.clone_from(&self.members);
        if self.ensemble_id.is_some() {
            manifest.ensemble_id.clone_from(&self.ensemble_id);
        }
    }
}
