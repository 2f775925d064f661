//! The place where backups are kept: which there are, and whether they are whole.

use std::io;

use jiff::Timestamp;

use super::backup_disk::BackupDisk;
use super::manifest::{BackupPart, MANIFEST, MANIFEST_BYTES_MAX, Manifest, ManifestError};
use super::objects::Objects;
use super::part::check_part;
use crate::tools::offline::MomentError;
use crate::wire::ids::Zxid;

/// A directory or a bucket with backups.
#[derive(Clone, Debug)]
pub struct Location {
    address: String,
    pub(super) objects: Objects,
}

/// A finished backup: a snapshot and the log after it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    folder: String,
    manifest: Manifest,
}

/// Why backups cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The location cannot be read, or a file is damaged.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A manifest cannot be used.
    #[error("{folder}/{MANIFEST} is damaged: {error}; to use the other backups, move the folder {folder} elsewhere")]
    Manifest {
        /// The folder of the backup.
        folder: String,
        /// What is wrong.
        error: ManifestError,
    },
    /// A later version has written the manifest.
    #[error("{folder}/{MANIFEST}: {error}")]
    Newer {
        /// The folder of the backup.
        folder: String,
        /// Which format it has.
        error: ManifestError,
    },
    /// There is no finished backup.
    #[error("{0} holds no finished backup")]
    Empty(String),
    /// All backups begin later than the moment.
    #[error("the oldest backup begins with txn {first_zxid} of {time}, which is later than that moment")]
    TooEarly {
        /// The last txn of the oldest snapshot.
        first_zxid: Zxid,
        /// Its time.
        time: Timestamp,
    },
    /// The moment cannot be found in the log.
    #[error(transparent)]
    Moment(#[from] MomentError),
}

impl Location {
    /// Opens a directory, or `s3://BUCKET/PREFIX`. The variables `AWS_*` tell credentials, region and endpoint.
    ///
    /// # Errors
    /// If there is no such directory, or the address cannot be parsed.
    pub fn open(address: &str) -> Result<Self, BackupError> {
        Ok(Self { address: address.to_owned(), objects: Objects::open(address)? })
    }

    /// The address as it was given.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// All finished backups, the newest first.
    ///
    /// # Errors
    /// If the location cannot be read, or one of the manifests is damaged.
    pub fn backups(&self) -> Result<Vec<Backup>, BackupError> {
        let (backups, damaged) = self.usable_backups()?;
        damaged.into_iter().next().map_or(Ok(backups), Err)
    }

    /// The finished backups whose manifests can be read, the newest first, and what is wrong with the others.
    ///
    /// # Errors
    /// If the location cannot be read.
    pub fn usable_backups(&self) -> Result<(Vec<Backup>, Vec<BackupError>), BackupError> {
        let (mut backups, mut damaged) = (Vec::new(), Vec::new());
        for folder in self.folders()? {
            match self.backup(folder) {
                Ok(backup) => backups.extend(backup),
                Err(error @ BackupError::Io(_)) => return Err(error),
                Err(error) => damaged.push(error),
            }
        }
        backups.sort_by(|a, b| (b.manifest.created, &b.folder).cmp(&(a.manifest.created, &a.folder)));
        Ok((backups, damaged))
    }

    /// The folders that can be backups, finished or not.
    pub(super) fn folders(&self) -> Result<Vec<String>, BackupError> {
        Ok(self.objects.folders()?.into_iter().filter(|name| is_backup_name(name)).collect())
    }

    /// Returns `None` if the backup is not finished.
    pub(super) fn backup(&self, folder: String) -> Result<Option<Backup>, BackupError> {
        let text = self.objects.read_small(&folder, MANIFEST, MANIFEST_BYTES_MAX);
        let text = text.map_err(|error| io::Error::new(error.kind(), format!("read {folder}/{MANIFEST}: {error}")))?;
        let Some(text) = text else { return Ok(None) };
        match Manifest::parse(&text) {
            Ok(manifest) => Ok(Some(Backup { folder, manifest })),
            Err(error @ ManifestError::Newer(_)) => Err(BackupError::Newer { folder, error }),
            Err(error) => Err(BackupError::Manifest { folder, error }),
        }
    }

    /// A backup as a data directory that is only read.
    #[must_use]
    pub fn disk(&self, backup: &Backup) -> BackupDisk {
        BackupDisk::new(&self.objects, std::slice::from_ref(backup))
    }

    /// Reads all files of a backup, and compares their lengths and checksums. `progress` gets the number of bytes after
    /// each step, and can end the work with an error.
    ///
    /// # Errors
    /// The first file that is missing or damaged.
    pub fn verify(&self, backup: &Backup, progress: &mut dyn FnMut(u64) -> io::Result<()>) -> Result<(), BackupError> {
        for part in backup.manifest.files() {
            check_part(&self.objects, &backup.folder, part, progress)?;
        }
        Ok(())
    }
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

    /// The length of all files in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.manifest.files().iter().fold(0, |sum, part| sum.saturating_add(part.bytes))
    }
}

/// Whether a folder can be that of a backup: 16 digits. If another history has begun with the same zxid, a number follows.
fn is_backup_name(name: &str) -> bool {
    let (zxid, number) = name.split_once('-').unwrap_or((name, "1"));
    zxid.len() == 16 && zxid.bytes().all(|b| b.is_ascii_hexdigit()) && number.parse::<u32>().is_ok()
}
