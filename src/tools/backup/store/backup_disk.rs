//! Presents backups as a read-only data directory. Logs are decompressed as they are read.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};

use parking_lot::Mutex;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::wire::ids::Zxid;

use super::backup::Backup;
use super::expansion::MeasuredSnapshot;
use super::manifest::BackupPart;
use super::objects::Objects;
use super::part::{UnpackedLog, open_part};

/// The files of a backup under the names that they have in a data directory.
///
/// Opening a missing, truncated or modified file returns an error that names it, and none of its data.
pub struct BackupDisk {
    objects: Objects,
    files: Vec<File>,
    /// The files that were read as a whole once, by their place in `files`.
    checked: Mutex<HashSet<usize>>,
    /// The backups that none of the keys decrypts, by their folders, and the message about that.
    missing_keys: HashMap<String, String>,
}

struct File {
    dir: Dir,
    name: String,
    folder: String,
    part: BackupPart,
}

impl BackupDisk {
    /// The files of these backups, which are ordered newest first. An older backup contributes its log up to the next snapshot,
    /// so that no txn appears twice. Backups from an earlier history with higher zxids are omitted.
    pub(super) fn new(objects: &Objects, backups: &[Backup]) -> Self {
        let mut files = Vec::new();
        // The zxid of the oldest snapshot so far, at which the log of the next older backup has to end.
        let mut end: Option<Zxid> = None;
        for backup in backups {
            if end.is_some_and(|end| backup.manifest().snapshot().first_zxid >= end) {
                continue;
            }
            let file = |dir, name: &str, part: &BackupPart| File {
                dir,
                name: name.to_owned(),
                folder: backup.name().to_owned(),
                part: part.clone(),
            };
            let snapshot = backup.manifest().snapshot();
            let log = backup.manifest().log();
            files.push(file(Dir::Snapshots, snapshot.decrypted_name(), snapshot));
            for part in log {
                let is_before_next = end.is_none_or(|end| part.last_zxid <= end);
                if is_before_next && let Some(name) = part.log_name() {
                    files.push(file(Dir::Logs, name, part));
                }
            }
            end = Some(snapshot.first_zxid);
        }
        let missing_key = |backup: &Backup| {
            let error = objects.identities.check(backup.name(), &backup.manifest().recipients).err()?;
            Some((backup.name().to_owned(), error.to_string()))
        };
        let missing_keys = backups.iter().filter_map(missing_key).collect();
        Self { objects: objects.clone(), files, checked: Mutex::default(), missing_keys }
    }

    fn find(&self, dir: Dir, name: &str) -> io::Result<(usize, &File)> {
        let is_it = |(_, file): &(usize, &File)| file.dir == dir && file.name == name;
        let missing = || io::Error::new(ErrorKind::NotFound, format!("the backup has no file {name}"));
        self.files.iter().enumerate().find(is_it).ok_or_else(missing)
    }
}

impl fmt::Debug for BackupDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupDisk").field("files", &self.files.len()).finish_non_exhaustive()
    }
}

impl Disk for BackupDisk {
    fn names(&self, dir: Dir) -> io::Result<Vec<String>> {
        Ok(self.files.iter().filter(|file| file.dir == dir).map(|file| file.name.clone()).collect())
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        let (_, File { part, .. }) = self.find(dir, name)?;
        Ok(if dir == Dir::Logs { part.unpacked_bytes } else { part.bytes })
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let (index, File { folder, part, .. }) = self.find(dir, name)?;
        if let Some(why) = self.missing_keys.get(folder) {
            return Err(io::Error::new(ErrorKind::PermissionDenied, why.clone()));
        }
        let is_checked = self.checked.lock().contains(&index);
        let packed = open_part(&self.objects, folder, part, is_checked)?;
        self.checked.lock().insert(index);
        let mut file: Box<dyn Read + Send> = if dir == Dir::Logs {
            Box::new(UnpackedLog::new(packed, folder, part))
        } else {
            Box::new(MeasuredSnapshot::new(packed, folder, part))
        };
        io::copy(&mut (&mut file).take(offset), &mut io::sink())?;
        Ok(file)
    }

    fn replace(&self, _: Dir, _: &str, _: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        Err(read_only())
    }

    fn remove(&self, _: Dir, _: &str) -> io::Result<()> {
        Err(read_only())
    }

    fn truncate(&self, _: Dir, _: &str, _: u64) -> io::Result<()> {
        Err(read_only())
    }

    fn sync_file(&self, _: Dir, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: Dir) -> io::Result<()> {
        Ok(())
    }
}

fn read_only() -> io::Error {
    io::Error::new(ErrorKind::ReadOnlyFilesystem, "a backup is read-only")
}
