//! What a location holds: its backups, and the folders that cannot be read as one.
//!
//! A folder that cannot be read is damaged, not absent. It may be archived, have lost its manifest in a copy, or be left by a killed
//! run, and zkd cannot tell which. So it is named, it stops no other backup, and it is never changed.

use std::fmt;
use std::io::{self, ErrorKind};

use zkd_core::wire::ids::Zxid;
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use super::backup::Backup;
use super::encryption::AGE_SUFFIX;
use super::folder_name::FolderName;
use super::location::{BackupError, Location};
use super::manifest::{MANIFEST, MANIFEST_BYTES_MAX, Manifest, ManifestError};
use super::objects::is_bucket;
use super::removal::REMOVAL_MARKER;
use super::timeline::Timeline;

/// Begins the name of an empty file in a backup that follows one with a higher zxid. The name of that one comes after it.
pub(super) const FOLLOWS_PREFIX: &str = "follows-";

/// The content of a location at one time.
#[derive(Debug)]
pub struct Catalog {
    pub(super) location: Location,
    /// The backups whose manifests can be read, the newest first.
    pub backups: Vec<Backup>,
    /// The folders of backups that a retention has begun to remove.
    pub half_removed: Vec<String>,
    /// The other folders.
    pub unreadable: Vec<UnreadableFolder>,
}

/// A folder with files of a backup, but without a usable manifest.
#[derive(Debug)]
pub struct UnreadableFolder {
    name: String,
    address: String,
    fault: ManifestFault,
    /// The names of its snapshots and logs. `None` if it cannot be listed.
    files: Option<Vec<String>>,
    /// The backup that it is known to follow, although its zxid is lower.
    follows: Option<String>,
}

/// Why a folder has no usable manifest.
#[derive(Debug)]
pub(super) enum ManifestFault {
    Missing,
    /// The store does not send it. It may be sound.
    NotRead(io::Error),
    Invalid(ManifestError),
}

impl Location {
    /// Reads all manifests.
    ///
    /// # Errors
    /// If the location itself cannot be read.
    pub fn catalog(&self) -> Result<Catalog, BackupError> {
        let mut catalog =
            Catalog { location: self.clone(), backups: Vec::new(), half_removed: Vec::new(), unreadable: Vec::new() };
        for folder in self.folders()? {
            match self.backup(&folder) {
                Ok(backup) => catalog.backups.push(backup),
                Err(fault) => catalog.add_faulty(folder, fault)?,
            }
        }
        catalog.backups.sort_by(|a, b| (b.manifest().order(), b.name()).cmp(&(a.manifest().order(), a.name())));
        Ok(catalog)
    }

    /// Reads the manifest in a folder.
    pub(super) fn backup(&self, folder: &str) -> Result<Backup, ManifestFault> {
        let text = self.objects.read_small(folder, MANIFEST, MANIFEST_BYTES_MAX).map_err(ManifestFault::NotRead)?;
        let manifest = Manifest::parse(&text.ok_or(ManifestFault::Missing)?).map_err(ManifestFault::Invalid)?;
        Ok(Backup::new(folder.to_owned(), manifest))
    }
}

impl Catalog {
    /// Looks at the files of a folder whose manifest has failed.
    fn add_faulty(&mut self, name: String, mut fault: ManifestFault) -> io::Result<()> {
        let location = &self.location;
        let mut files = match location.objects.files(&name) {
            Ok(files) => Some(files.into_iter().map(|file| file.name).collect::<Vec<_>>()),
            // The whole store fails. Each further folder would take as long to do so.
            Err(error) if is_bucket(location.address()) && error.kind() == ErrorKind::Other => return Err(error),
            Err(_) => None,
        };
        let is_listed = |wanted: &str| files.iter().flatten().any(|name| name == wanted);
        let is_missing = matches!(fault, ManifestFault::Missing);
        if is_missing && is_listed(MANIFEST) {
            // A writer has finished the backup in the meantime, or the store is wrong.
            match location.backup(&name) {
                Ok(backup) => {
                    self.backups.push(backup);
                    return Ok(());
                }
                Err(second_fault) => fault = second_fault,
            }
        } else if is_missing && is_listed(REMOVAL_MARKER) {
            self.half_removed.push(name);
            return Ok(());
        }
        let follows = files.iter().flatten().find_map(|name| name.strip_prefix(FOLLOWS_PREFIX)).map(str::to_owned);
        if let Some(files) = &mut files {
            files.retain(|name| name.starts_with("snapshot.") || name.starts_with("log."));
        }
        // The snapshot is still being written, or the backup was removed.
        if matches!(fault, ManifestFault::Missing) && files.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        let address = location.address_of(&name);
        self.unreadable.push(UnreadableFolder { name, address, fault, files, follows });
        Ok(())
    }

    /// Names each unreadable folder on standard error.
    pub fn print_warnings(&self) {
        for folder in &self.unreadable {
            print_error_line(format!("zkd: warning: {folder}"));
        }
    }

    /// The unreadable folders that may have txns after the latest backup.
    pub fn unreadable_after_latest(&self) -> impl Iterator<Item = &UnreadableFolder> {
        let latest = Timeline(&self.backups).latest();
        self.unreadable.iter().filter(move |folder| latest.is_none_or(|latest| folder.may_go_beyond(latest)))
    }

    /// The error for a caller that needs a backup, and finds none.
    #[must_use]
    pub fn no_backup(&self) -> BackupError {
        let address = self.location.address().to_owned();
        if self.unreadable.is_empty() { BackupError::Empty(address) } else { BackupError::NoneReadable(address) }
    }
}

impl UnreadableFolder {
    /// Its name in the location.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The zxid of its snapshot, as its name tells.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        FolderName::parse(&self.name).map_or(Zxid::ZERO, |name| name.zxid)
    }

    /// Whether there is no manifest at all.
    #[must_use]
    pub const fn lacks_manifest(&self) -> bool {
        matches!(self.fault, ManifestFault::Missing)
    }

    /// Whether it may be sound, and only be out of reach.
    pub(super) const fn was_not_read(&self) -> bool {
        matches!(self.fault, ManifestFault::NotRead(_))
    }

    /// Whether it has encrypted files. `None` if that is unknown.
    pub(super) fn is_encrypted(&self) -> Option<bool> {
        self.files.as_ref().map(|files| files.iter().any(|name| name.ends_with(AGE_SUFFIX)))
    }

    /// Whether it began after a backup. Its order is in the manifest, so only names can tell.
    pub(super) fn begins_after(&self, backup: &Backup) -> bool {
        self.is_known_to_follow(backup) || FolderName::parse(&self.name) > FolderName::parse(backup.name())
    }

    fn is_known_to_follow(&self, backup: &Backup) -> bool {
        self.follows.as_deref() == Some(backup.name())
    }

    /// Whether it has only a snapshot, as after a run that was killed before its manifest.
    pub(super) fn looks_interrupted(&self) -> bool {
        let lacks_log = self.files.as_ref().is_some_and(|files| !files.iter().any(|name| name.starts_with("log.")));
        self.lacks_manifest() && lacks_log
    }

    /// Whether it may have txns after the end of a backup.
    pub(super) fn may_go_beyond(&self, backup: &Backup) -> bool {
        // An interrupted run has copied the old backup's log up to its snapshot.
        let is_covered = self.looks_interrupted() && self.zxid() <= backup.last_zxid();
        self.is_known_to_follow(backup) || (self.begins_after(backup) && !is_covered)
    }
}

impl fmt::Display for UnreadableFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let remedy = format!("delete {} if you do not need it", self.address);
        let text = match &self.fault {
            ManifestFault::Missing => {
                format!("{name} has no {MANIFEST}, so it is damaged or left by an interrupted run ({remedy})")
            }
            ManifestFault::NotRead(error) => format!("cannot read {name}/{MANIFEST}: {error}"),
            ManifestFault::Invalid(error @ ManifestError::Newer(_)) => format!("{name}/{MANIFEST}: {error}"),
            ManifestFault::Invalid(error) => format!("{name}/{MANIFEST} is damaged: {error} ({remedy})"),
        };
        write!(f, "{}", Safe(&text))
    }
}
