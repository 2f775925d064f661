//! Writes backups: a snapshot, the log after it, and after each file a new manifest.
//!
//! Whatever is written is parsed on the way, so a manifest never names a file that a server could not read. If the process ends at
//! any time, the location has the backup as the last manifest describes it; other files are removed by the next process.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::time::Duration;

use jiff::Timestamp;

use super::backup::Backup;
use super::location::{BackupError, Location};
use super::manifest::{BackupPart, MANIFEST, MANIFEST_BYTES_MAX, Manifest};
use super::merge::merge_log;
use super::objects::is_bucket;
use super::pack::Packer;
use super::upload::Upload;
use crate::database::storage::compression::Compression;
use crate::database::storage::log_files::{LogFile, follows};
use crate::database::storage::snapshot::{RECORD_BYTES_MAX, SnapshotError, read_snapshot};
use crate::database::storage::snapshot_body::SnapshotSink;
use crate::database::storage::snapshot_files::SnapshotFile;
use crate::database::storage::txn_log::{LogError, LogFault, LogReader, LogStep, put_header, put_record};
use crate::database::tree::StoredStat;
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;
use crate::wire::txn::{LogEntry, TxnHeader};

/// The approximate maximum size of a part of the log, in bytes.
const LOG_BYTES_MAX: u64 = 32 << 20;
/// How long to keep files that a merge has replaced: a reader may still be using an older manifest.
const REPLACED_FILES_STAY: Duration = Duration::from_secs(3600);

/// Writes backups into a location.
#[derive(Debug)]
pub struct BackupWriter {
    location: Location,
    /// The backup whose log is continued.
    current: Option<Backup>,
    /// Held while this process writes into a directory.
    _lock: Option<File>,
}

/// Why nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Another process writes backups there.
    #[error(
        "another zkd backup writes to {0}; use a separate location for each ensemble, or stop one of the two processes"
    )]
    InUse(String),
    /// What is there cannot be read.
    #[error(transparent)]
    Location(#[from] BackupError),
    /// The location cannot be written, or the source cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The snapshot that was sent is damaged.
    #[error("the snapshot was not stored: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The log that was sent is damaged.
    #[error("the log was not stored: {0}")]
    Log(#[from] LogError),
}

/// Where a snapshot comes from.
#[derive(Clone, Debug)]
pub struct SnapshotOrigin {
    /// The zxid in the name of the file.
    pub zxid: Zxid,
    /// The address of the server.
    pub server: String,
    /// The time of the last txn, or that of the snapshot.
    pub time: Timestamp,
}

impl BackupWriter {
    /// Opens a location, creates its directory if it is missing, and continues the newest backup.
    ///
    /// # Errors
    /// If the location cannot be used, or another process writes there.
    pub fn open(address: &str) -> Result<Self, WriteError> {
        let lock = if is_bucket(address) { None } else { lock_directory(address)? };
        let location = Location::open(address)?;
        let (backups, damaged) = location.usable_backups()?;
        for error in damaged {
            tracing::warn!("{error}; it is left as it is");
        }
        Ok(Self { location, current: backups.into_iter().next(), _lock: lock })
    }

    /// The place where it writes.
    #[must_use]
    pub const fn location(&self) -> &Location {
        &self.location
    }

    /// The backup whose log is continued.
    #[must_use]
    pub const fn current(&self) -> Option<&Backup> {
        self.current.as_ref()
    }

    /// Begins a new backup with a snapshot file as a server has it on disk, compressed or not. Returns the number of its znodes.
    ///
    /// # Errors
    /// See [`WriteError`]. The current backup then stays as it is.
    pub fn add_snapshot(&mut self, source: impl Read, origin: &SnapshotOrigin) -> Result<u64, WriteError> {
        let created = Timestamp::now();
        let folder = self.unused_folder(origin.zxid)?;
        let SnapshotFile { name, .. } = SnapshotFile::new(origin.zxid, Compression::Gz);
        let mut packer = Packer::new(self.location.objects.upload(&folder, &name)?);
        let mut count = CountZnodes(0);
        let copied = CopyingReader { source: Compression::detect(source)?, copy: &mut packer };
        let trailer = read_snapshot(copied, Compression::Plain, &format!("snapshot.{:x}", origin.zxid.0), &mut count)?;
        let (upload, packed) = packer.finish()?;
        upload.finish()?;
        let zxids = (origin.zxid, origin.zxid.max(trailer.end_zxid().unwrap_or_default()));
        let manifest = Manifest::new(&origin.server, created, packed.into_part(name, None, zxids, origin.time));
        self.location.objects.put(&folder, MANIFEST, manifest.to_text())?;
        self.current = Some(Backup::new(folder, manifest));
        Ok(count.0)
    }

    /// Adds txns to the current backup, up to `until`. `source` is a log file. Returns the part of the log that was
    /// written, if there were txns.
    ///
    /// If the source ends early, what came until then is stored.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn add_log(&mut self, source: impl Read, until: Option<Zxid>) -> Result<Option<BackupPart>, WriteError> {
        let Some(backup) = &self.current else { return Ok(None) };
        let after = backup.manifest().log_end();
        let begin = |name: &str| self.location.objects.upload_log(backup.name(), name);
        let Some((part, upload)) = pack_log(source, after, until, begin)? else { return Ok(None) };
        let (folder, mut manifest) = (backup.name().to_owned(), backup.manifest().clone());
        self.refuse_other_writer(backup)?;
        upload.finish()?;
        manifest.add(part.clone());
        if let Some(merged) = merge_log(&self.location.objects, &folder, &manifest)? {
            manifest = merged;
        }
        self.location.objects.put(&folder, MANIFEST, manifest.to_text())?;
        self.current = Some(Backup::new(folder, manifest));
        Ok(Some(part))
    }

    /// Removes files that no manifest names: those of an unfinished backup, and after an hour also those that were replaced.
    ///
    /// # Errors
    /// Errors of the location.
    pub fn remove_leftovers(&self) -> Result<(), WriteError> {
        let objects = &self.location.objects;
        for folder in self.location.folders()? {
            let manifest = match self.location.backup(folder.clone()) {
                Ok(backup) => backup.map(|backup| backup.manifest().clone()),
                // Without a readable manifest, it is unknown which files belong to the backup.
                Err(_) => continue,
            };
            let is_named = |name: &str| {
                manifest
                    .as_ref()
                    .is_some_and(|manifest| name == MANIFEST || manifest.files().iter().any(|part| part.name == name))
            };
            for (name, age) in objects.files(&folder)? {
                if !is_named(&name) && (manifest.is_none() || age > REPLACED_FILES_STAY) {
                    objects.remove(&folder, &name)?;
                }
            }
            objects.remove_unfinished_files(&folder)?;
        }
        Ok(())
    }

    /// Removes a whole backup.
    ///
    /// # Errors
    /// Errors of the location.
    pub fn remove(&self, backup: &Backup) -> Result<(), WriteError> {
        let objects = &self.location.objects;
        // Without its manifest, it is an unfinished backup, whose other files are removed now or by the next process.
        objects.remove(backup.name(), MANIFEST)?;
        for (name, _) in objects.files(backup.name())? {
            objects.remove(backup.name(), &name)?;
        }
        objects.remove_unfinished_files(backup.name())?;
        Ok(())
    }

    /// The folder for a snapshot. Another history of the same ensemble may have begun with the same zxid.
    fn unused_folder(&self, zxid: Zxid) -> Result<String, WriteError> {
        let name = format!("{:016x}", zxid.0);
        let names = (2..).map(|number| format!("{name}-{number}"));
        for folder in std::iter::once(name.clone()).chain(names) {
            if self.location.objects.read_small(&folder, MANIFEST, MANIFEST_BYTES_MAX)?.is_none() {
                return Ok(folder);
            }
        }
        Err(WriteError::InUse(self.location.address().to_owned()))
    }

    /// A bucket cannot be locked. If somebody else has written the manifest, this process stops before it damages the backup.
    fn refuse_other_writer(&self, backup: &Backup) -> Result<(), WriteError> {
        if !is_bucket(self.location.address()) {
            return Ok(());
        }
        let stored = self.location.objects.read_small(backup.name(), MANIFEST, MANIFEST_BYTES_MAX)?;
        if stored.is_some_and(|text| text == backup.manifest().to_text()) {
            return Ok(());
        }
        Err(WriteError::InUse(self.location.address().to_owned()))
    }
}

/// Creates a directory and locks it. Returns `None` if its file system has no locks.
fn lock_directory(path: &str) -> Result<Option<File>, WriteError> {
    if !path.contains("://") {
        let context = |error: io::Error| io::Error::new(error.kind(), format!("cannot create {path}: {error}"));
        fs::create_dir_all(path).map_err(context)?;
        let directory = File::open(path)?;
        match directory.try_lock() {
            Ok(()) => return Ok(Some(directory)),
            Err(TryLockError::WouldBlock) => return Err(WriteError::InUse(path.to_owned())),
            Err(TryLockError::Error(error)) => tracing::warn!(
                %error,
                "the file system of {path} does not support locks: make sure that only one zkd backup writes there"
            ),
        }
    }
    Ok(None)
}

/// Packs a part of a log file into the upload that `begin` makes for its name. Returns `None` if it has no txn after `after`.
fn pack_log(
    source: impl Read,
    after: Zxid,
    until: Option<Zxid>,
    begin: impl FnOnce(&str) -> io::Result<Upload>,
) -> Result<Option<(BackupPart, Upload)>, WriteError> {
    let mut reader = LogReader::open(source, "the log that the server sent", RECORD_BYTES_MAX)?;
    let Some(first) = next_txn(&mut reader, after, until)? else { return Ok(None) };
    let name = LogFile::new(first.zxid).name + Compression::Gz.suffix();
    let mut packer = Packer::new(begin(&name)?);
    let (mut last, mut record) = (first, Vec::new());
    put_header(&mut record);
    loop {
        put_record(&mut record, reader.body());
        packer.write_all(&record)?;
        record.clear();
        if packer.unpacked_bytes() >= LOG_BYTES_MAX {
            break;
        }
        match next_txn(&mut reader, last.zxid, until) {
            Ok(Some(next)) => last = next,
            // If the connection was lost, the next request continues after the last whole txn.
            Ok(None) | Err(LogError { fault: LogFault::Io(_), .. }) => break,
            Err(error) => return Err(error.into()),
        }
    }
    let (upload, packed) = packer.finish()?;
    let time = Timestamp::from_millisecond(last.time_ms).unwrap_or_default();
    Ok(Some((packed.into_part(name, Some(after), (first.zxid, last.zxid), time), upload)))
}

/// Goes to the txn that follows `previous`. Returns `None` at the end of the log, or after `until`.
fn next_txn(
    reader: &mut LogReader<impl Read>,
    previous: Zxid,
    until: Option<Zxid>,
) -> Result<Option<TxnHeader>, LogError> {
    if reader.advance()? != LogStep::Record {
        return Ok(None);
    }
    let header = LogEntry::decode(reader.body()).map_err(|error| reader.fault(LogFault::Record(error)))?.header;
    if until.is_some_and(|until| header.zxid > until) {
        return Ok(None);
    }
    if !follows(previous, header.zxid) {
        return Err(reader.fault(LogFault::Gap { previous, found: header.zxid }));
    }
    Ok(Some(header))
}

/// Copies what is read.
struct CopyingReader<'a, R, W> {
    source: R,
    copy: &'a mut W,
}

impl<R: Read, W: Write> Read for CopyingReader<'_, R, W> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        self.copy.write_all(&out[..count])?;
        Ok(count)
    }
}

/// Reads a snapshot only to find damage.
struct CountZnodes(u64);

impl SnapshotSink for CountZnodes {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StoredStat) -> Result<(), String> {
        self.0 += 1;
        Ok(())
    }
}
