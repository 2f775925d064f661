//! Backups of a server in a directory or a bucket: snapshots, and the log between them.
//!
//! ```text
//! LOCATION/0000000100000003/snapshot.100000003.gz
//! LOCATION/0000000100000003/log.100000004.gz        a part of the log, named by its first zxid
//! LOCATION/0000000100000003/manifest.json           the files, their lengths and checksums
//! ```
//!
//! Each folder is one backup: a snapshot and the log after it. The manifest is written last and replaced as a whole.
//! Unpacked, the files are those of an Apache server: `gunzip` is enough to use them, after `age --decrypt` if their names
//! end in `.age`. The [`Catalog`] of a [`Location`] has its backups, [`BackupDisk`] reads them like a data directory, and
//! [`BackupWriter`] writes them.

mod backup;
mod backup_disk;
mod bucket;
mod catalog;
mod checksums;
mod choose;
mod clock;
mod commit;
mod encryption;
mod evidence;
mod expansion;
mod folder_name;
mod idle_work;
mod lineage;
mod location;
mod location_keys;
mod locked_directory;
mod manifest;
mod merge;
mod objects;
mod pack;
mod pack_log;
mod part;
mod place;
mod removal;
mod source;
#[cfg(test)]
mod tests;
mod timeline;
mod upload;
mod writer;

pub use backup::Backup;
pub use backup_disk::BackupDisk;
pub use catalog::{Catalog, UnreadableFolder};
pub use checksums::{Checksums, Soundness, VERIFIED_HOLDS};
pub use clock::{CLOCK_TOLERANCE, Clocks, later_by};
pub use encryption::{AgeIdentities, AgeKeyError, AgeRecipients, MissingKey, PRIVATE_KEY_PREFIX, show_keys};
pub use evidence::{SnapshotSource, txn_fingerprint};
pub use lineage::{OtherEnsemble, Relation, SnapshotOrigin};
pub use location::{BackupError, Location};
pub(crate) use manifest::MANIFEST;
pub use manifest::{BackupPart, Manifest, ManifestError};
pub use part::Damage;
pub(crate) use removal::REPLACED_FILES_STAY;
pub use source::BackupOrigin;
pub use timeline::{Period, Timeline};
pub use writer::{BackupWriter, WriteError};
