//! A backup location: its address and its folders, and the integrity of a backup in it.

use std::io;
use std::path::Path;

use zkd_core::wire::ids::Zxid;

use super::backup::Backup;
use super::backup_disk::BackupDisk;
use super::encryption::MissingKey;
use super::folder_name::FolderName;
use super::manifest::{MANIFEST, MANIFEST_BYTES_MAX};
use super::objects::{Objects, is_bucket};
use super::part::{Damage, check_part, find_damage};
use crate::common::load::ACCEPT_LOSS_VARIABLE;
use crate::common::offline::PointInTimeError;

/// A directory or a bucket with backups.
#[derive(Clone, Debug)]
pub struct Location {
    address: String,
    pub(super) objects: Objects,
    /// The folder, if the address names a single backup. `objects` is then the directory above it.
    pub(super) only: Option<String>,
}

/// Why backups cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The location cannot be read, or a file is damaged.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A backup is encrypted, and no key fits.
    #[error(transparent)]
    MissingKey(#[from] MissingKey),
    /// There is no finished backup.
    #[error("{0} holds no finished backup")]
    Empty(String),
    /// All folders are unreadable.
    #[error("{0} holds no backup that can be read")]
    NoneReadable(String),
    /// The latest state may be in a folder that cannot be read.
    #[error(
        "the backup {unreadable} cannot be read, and may be the newest; to use the older one that is complete until {until}, \
         give {readable} as the source"
    )]
    NewerUnreadable {
        /// The name of that folder.
        unreadable: String,
        /// The address of the latest backup that can be read.
        readable: String,
        /// The time at which that one ends.
        until: String,
    },
    /// The point in time may be before, between or after the backups.
    #[error("{why}. {available}")]
    NotCovered {
        /// What is missing.
        why: String,
        /// What can be restored instead.
        available: String,
    },
    /// Backups of different histories have the point in time.
    #[error("two different histories have {what}; name the one to use as the source: {} or {}", .folders[0], .folders[1])]
    Ambiguous {
        /// The point in time.
        what: String,
        /// Two of the backups.
        folders: [String; 2],
    },
    /// The servers' clock has shown the time twice.
    #[error(
        "that time matches two points, because the servers' clock went back from {from} to {to} after transaction {after}. Use \
         --before {after} for the first point, or --zxid {after} or a later one for the second. `zkd log` shows the transactions"
    )]
    RepeatedTime {
        /// The txn before the step.
        after: Zxid,
        /// The time before the step.
        from: String,
        /// The time after it.
        to: String,
    },
    /// The server doubted the tree in that backup.
    #[error(
        "the backup {suspect} is of a tree that had failed its digest check, so znodes may be missing or wrong. Use another \
         backup{}. To accept the loss instead, repeat this command with the variable {ACCEPT_LOSS_VARIABLE}={loss}",
        .sound.as_ref().map(|sound| format!(", such as {sound}")).unwrap_or_default()
    )]
    Suspect {
        /// Its address.
        suspect: String,
        /// The address of the newest other kind of backup.
        sound: Option<String>,
        /// The name that accepts it.
        loss: String,
    },
    /// The point in time cannot be found in the log.
    #[error(transparent)]
    PointInTime(#[from] PointInTimeError),
}

impl Location {
    /// Opens a directory, or a bucket such as `s3://BUCKET/PREFIX` with the credentials that its provider's tools would use.
    /// The folder of a single backup is a location with only that backup.
    ///
    /// # Errors
    /// If there is no such directory, or the address cannot be parsed.
    pub fn open(address: &str) -> Result<Self, BackupError> {
        let (objects, only) = match single_backup(address)? {
            Some((objects, folder)) => (objects, Some(folder)),
            None => (Objects::open(address)?, None),
        };
        Ok(Self { address: address.to_owned(), objects, only })
    }

    /// The address as it was given.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The address of one of its folders.
    #[must_use]
    pub fn address_of(&self, folder: &str) -> String {
        match self.only {
            Some(_) => self.address.clone(),
            None => format!("{}/{folder}", self.address.trim_end_matches('/')),
        }
    }

    /// The folders that can be backups, finished or not.
    pub(super) fn folders(&self) -> Result<Vec<String>, BackupError> {
        if let Some(folder) = &self.only {
            return Ok(vec![folder.clone()]);
        }
        Ok(self.objects.folders()?.into_iter().filter(|name| is_backup_name(name)).collect())
    }

    /// A backup as a read-only data directory.
    #[must_use]
    pub fn disk(&self, backup: &Backup) -> BackupDisk {
        BackupDisk::new(&self.objects, std::slice::from_ref(backup))
    }

    /// The first file of a backup that is missing or has the wrong length. Unlike [`verify`](Self::verify), this reads no file.
    ///
    /// # Errors
    /// If the location cannot be read, so that nothing is known.
    pub fn find_damage(&self, backup: &Backup) -> Result<Option<Damage>, BackupError> {
        Ok(find_damage(&self.objects, backup.name(), backup.manifest().files())?)
    }

    /// Reads all files of a backup, and compares their lengths and checksums. `progress` gets the number of bytes after
    /// each step, and can end the work with an error.
    ///
    /// # Errors
    /// The first file that is missing or damaged.
    pub fn verify(&self, backup: &Backup, progress: &mut dyn FnMut(u64) -> io::Result<()>) -> Result<(), BackupError> {
        for part in backup.manifest().files() {
            check_part(&self.objects, backup.name(), part, progress)?;
        }
        Ok(())
    }
}

/// The parent and the name of the folder that `address` names, if that folder has a manifest.
fn single_backup(address: &str) -> io::Result<Option<(Objects, String)>> {
    if is_bucket(address) {
        let Some((parent, folder)) = address.trim_end_matches('/').rsplit_once('/') else { return Ok(None) };
        // In `s3://BUCKET`, the last name is that of the bucket.
        if parent.ends_with('/') || !is_backup_name(folder) {
            return Ok(None);
        }
        let objects = Objects::open(parent)?;
        if objects.read_small(folder, MANIFEST, MANIFEST_BYTES_MAX)?.is_none() {
            return Ok(None);
        }
        return Ok(Some((objects, folder.to_owned())));
    }
    // A copy may have any name.
    if !Path::new(address).join(MANIFEST).is_file() {
        return Ok(None);
    }
    let path = Path::new(address).canonicalize()?;
    let Some(parent) = path.parent().and_then(Path::to_str) else { return Ok(None) };
    let Some(folder) = path.file_name().and_then(|name| name.to_str()) else { return Ok(None) };
    Ok(Some((Objects::open(parent)?, folder.to_owned())))
}

fn is_backup_name(name: &str) -> bool {
    FolderName::parse(name).is_some()
}
