//! The data directories of a running server. They are opened once and locked, and unfinished files are removed.

use std::collections::HashSet;
use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::OFlags;
use zkd_core::database::storage::log_files::{LogFile, list_logs};
use zkd_core::database::storage::snapshot_files::{SnapshotFile, list_snapshots, looks_complete};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::replacement::refuse_interrupted_swap;
use zkd_core::files::{DiskSpace, ServerDisk, VERSION_DIR, remove_unfinished_files};

use super::atomic_file::{NewFile, replace};
use super::data_directory::{DataDirectory, LockResult, are_same, lock};
use super::direct_io::PieceSize;
use super::directory::Directory;
use super::file_stamp::{FileStamp, identity_of};
use super::own_files::{create_directory, create_subdirectory, open_unshared};
use super::read_ahead::PrefetchingReader;
use super::snapshot_reserve::{SnapshotReserve, SpendingWriter};
use super::volume::is_out_of_space;

/// A smaller file is not worth the buffers and the thread of [`PrefetchingReader`].
const READ_AHEAD_BYTES_MIN: u64 = 256 << 20;

/// The directories of the database, as the configuration names them.
#[derive(Clone, Debug)]
pub struct Directories {
    /// `dataDir`.
    pub data_dir: PathBuf,
    /// `dataLogDir`, or `dataDir` if that is not set.
    pub data_log_dir: PathBuf,
    /// `zookeeper.datadir.autocreate`: whether missing directories are created.
    pub autocreate: bool,
}

/// Why the data directories cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A directory is missing, and the configuration forbids creating it.
    #[error("there is no directory {0}, and zookeeper.datadir.autocreate is false; create it or correct dataDir")]
    Missing(PathBuf),
    /// The file system reports an error.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The directory or file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// What an earlier process has left unfinished cannot be cleared away.
    #[error("{0}")]
    Unfinished(io::Error),
    /// Another process uses the directory.
    #[error("{0} is in use by another server process; stop it, or give this server a different directory")]
    Locked(PathBuf),
    /// There are snapshots in the directory of the logs, or logs in that of the snapshots (storage.md 1).
    #[error("{dir} has {name}, which belongs in {other}; move the files, or correct dataDir and dataLogDir")]
    MixedUp {
        /// The directory with the wrong file.
        dir: PathBuf,
        /// One of the wrong files.
        name: String,
        /// The directory in which it belongs.
        other: PathBuf,
    },
}

/// The data directories. They are locked for this process while this value exists.
#[derive(Debug)]
pub struct RealDisk {
    snapshots: Arc<DataDirectory>,
    logs: Arc<DataDirectory>,
    reserve: SnapshotReserve,
    is_locked: bool,
}

impl RealDisk {
    /// Creates missing directories, locks the directories, and removes unfinished snapshots and logs.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(directories: &Directories) -> Result<Self, OpenError> {
        let disk = Self::lock(directories)?;
        remove_unfinished_files(&disk).map_err(OpenError::Unfinished)?;
        Ok(disk)
    }

    /// Whether another process has locked one of the directories. Creates nothing.
    #[must_use]
    pub fn is_in_use(directories: &Directories) -> bool {
        [&directories.data_dir, &directories.data_log_dir]
            .into_iter()
            .any(|root| Directory::open(&root.join(VERSION_DIR)).is_ok_and(|dir| lock(&dir) == LockResult::Taken))
    }

    /// Creates missing directories and locks the directories.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn lock(directories: &Directories) -> Result<Self, OpenError> {
        let [snapshot_path, log_path] =
            [&directories.data_dir, &directories.data_log_dir].map(|root| root.join(VERSION_DIR));
        // Before `version-2` is created, which would be in the way of the remedy if the old one is a link.
        explain_missing_database(&directories.data_dir)?;
        for path in [&snapshot_path, &log_path] {
            ensure(path, directories.autocreate)?;
        }
        let (data_root, snapshots) = open_in(&directories.data_dir)?;
        let (log_root, mut logs) = open_in(&directories.data_log_dir)?;
        let mut is_locked = lock_or_refuse(&snapshots, &snapshot_path)?;
        if are_same(&snapshots, &logs).map_err(io_at(&log_path))? {
            logs = snapshots.also_named(&logs);
        } else {
            is_locked &= lock_or_refuse(&logs, &log_path)?;
            refuse_mixed_up(&snapshot_path, "log.", &log_path)?;
            refuse_mixed_up(&log_path, "snapshot.", &snapshot_path)?;
        }
        Ok(Self {
            reserve: SnapshotReserve::new(snapshots.clone()),
            snapshots: Arc::new(DataDirectory::new(data_root, snapshots).map_err(io_at(&snapshot_path))?),
            logs: Arc::new(DataDirectory::new(log_root, logs).map_err(io_at(&log_path))?),
            is_locked,
        })
    }

    /// False if a file system has no locks. Then nothing keeps another process from using the directories.
    #[must_use]
    pub const fn is_locked(&self) -> bool {
        self.is_locked
    }

    /// Creates and locks a `version-2` directory again that somebody has removed.
    ///
    /// # Errors
    /// If `dataDir` or `dataLogDir` is gone as well.
    pub fn restore_directories(&self) -> io::Result<()> {
        self.snapshots.restore()?;
        self.logs.restore()
    }

    /// The stamps of the snapshots and logs that this server takes for its own. Some may be gone.
    #[must_use]
    pub fn own_stamps(&self) -> HashSet<FileStamp> {
        self.snapshots.own_stamps().into_iter().chain(self.logs.own_stamps()).collect()
    }

    /// The complete snapshots that another program has written since the start.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn foreign_snapshots(&self) -> io::Result<Vec<(SnapshotFile, FileStamp)>> {
        let mut foreign = Vec::new();
        for file in list_snapshots(self)? {
            if let Some(stamp) = self.snapshots.foreign_stamp(&file.name)
                && looks_complete(self, &file).unwrap_or(true)
            {
                foreign.push((file, stamp));
            }
        }
        Ok(foreign)
    }

    /// The logs with a txn that another program has written since the start.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn foreign_logs(&self) -> io::Result<Vec<FileStamp>> {
        let logs = list_logs(self)?;
        let foreign = logs.iter().filter_map(|log| self.logs.foreign_stamp(&log.name));
        Ok(foreign.filter(FileStamp::is_log_with_txn).collect())
    }

    /// Leaves both `version-2` directories to the data that somebody has put there, and continues beside them. The server's snapshots
    /// and logs go along, except those in `staying`. So do the files `records`, whoever has written them.
    ///
    /// # Errors
    /// File system errors. They are a [`conflict`](DataDirectory::conflict), because more files of this server would undo the restore.
    pub fn give_way(&self, staying: &HashSet<FileStamp>, records: &[&str]) -> io::Result<()> {
        let leave = || {
            if are_same(&self.snapshots, &self.logs)? {
                return self.snapshots.give_way(&[&self.snapshots, &self.logs], staying, records);
            }
            self.logs.give_way(&[&self.logs], staying, records)?;
            self.snapshots.give_way(&[&self.snapshots], staying, records)
        };
        leave().inspect_err(|error| {
            self.logs.note_conflict(format!(
                "other data have taken the place of this server's files in {}, and it cannot move its own files aside ({error}); \
                 if you are restoring a backup, repeat the whole restore",
                **self.snapshots
            ));
        })
    }

    /// The directory in which the [`LogWriter`](super::LogWriter) writes.
    #[must_use]
    pub const fn log_dir(&self) -> &Arc<DataDirectory> {
        &self.logs
    }

    /// The directory of the snapshots, the epoch files and other small files.
    #[must_use]
    pub fn snapshot_dir(&self) -> &DataDirectory {
        &self.snapshots
    }

    /// The space that is held for the next snapshot.
    #[must_use]
    pub const fn reserve(&self) -> &SnapshotReserve {
        &self.reserve
    }

    /// One of the four directories.
    #[must_use]
    pub fn dir(&self, dir: Dir) -> &Directory {
        match dir {
            Dir::Snapshots => &self.snapshots,
            Dir::Logs => &self.logs,
            Dir::DataRoot => self.snapshots.root(),
            Dir::LogRoot => self.logs.root(),
        }
    }

    /// [`Disk::replace`] for a snapshot, which may spend the reserve.
    fn replace_snapshot(
        &self,
        name: &str,
        piece_size: PieceSize,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<u64> {
        // Beside an overwritten log, a snapshot of this server would make a mixture of two databases.
        self.logs.check_newest_log()?;
        self.snapshots.forget_removed_files();
        self.logs.forget_removed_files();
        let mut loan = self.reserve.lend();
        let mut write = || {
            let mut file = NewFile::create_in_pieces(&self.snapshots, name, piece_size)?;
            fill(&mut SpendingWriter { out: &mut file, loan: &mut loan })?;
            self.snapshots.publish_as(name, || file.finish())
        };
        write().inspect_err(|_| loan.repay())
    }
}

impl Disk for RealDisk {
    fn names(&self, dir: Dir) -> io::Result<Vec<String>> {
        self.dir(dir).names()
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        Ok(self.dir(dir).facts(name)?.bytes)
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let mut file = self.dir(dir).open_file(name)?;
        if offset > 0 {
            file.seek(SeekFrom::Start(offset))?;
        }
        Ok(Box::new(file))
    }

    fn overwrite(&self, dir: Dir, name: &str, bytes: &[u8]) -> io::Result<()> {
        open_unshared(self.dir(dir), name, u64::MAX)?.write_all(bytes)
    }

    fn can_overwrite(&self, dir: Dir, name: &str) -> bool {
        let file = self.dir(dir).open_to_change(name);
        file.and_then(|file| file.metadata()).is_ok_and(|metadata| metadata.nlink() <= 1)
    }

    fn identity(&self, dir: Dir, name: &str) -> io::Result<u64> {
        identity_of(self.dir(dir), name)
    }

    fn open_to_load(&self, dir: Dir, name: &str) -> io::Result<Box<dyn Read + Send>> {
        if self.size(dir, name)? >= READ_AHEAD_BYTES_MIN
            && let Ok(reader) = PrefetchingReader::start(self.dir(dir).open_file(name)?)
        {
            return Ok(Box::new(reader));
        }
        self.open(dir, name, 0)
    }

    fn replace(&self, dir: Dir, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        if SnapshotFile::parse(name).is_some() {
            return self.replace_snapshot(name, PieceSize::Small, fill);
        }
        if LogFile::parse(name).is_some() {
            return self.logs.publish_as(name, || replace(self.dir(dir), name, fill));
        }
        match replace(self.dir(dir), name, fill) {
            // Another program has taken the space that the log leaves for small files.
            Err(error) if is_out_of_space(&error) && dir == Dir::Snapshots && self.reserve.release_step() => {
                replace(self.dir(dir), name, fill)
            }
            written => written,
        }
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.dir(dir).remove(name)
    }

    fn truncate(&self, dir: Dir, name: &str, size: u64) -> io::Result<()> {
        self.logs.check_newest_log()?;
        let dir = self.dir(dir);
        dir.facts(name)?;
        // If the disk has no room for a copy of a linked file, this fails. The link may be somebody's only backup.
        let file = self.logs.while_changing(name, || open_unshared(dir, name, size))?;
        file.set_len(size)?;
        file.sync_all()
    }

    fn sync_file(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.dir(dir).open_file(name)?.sync_all()
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        self.dir(dir).sync()
    }
}

impl ServerDisk for RealDisk {
    fn subdirectory(&self, dir: Dir, name: &str) -> io::Result<Self> {
        let root = self.dir(dir);
        create_subdirectory(root, name)?;
        // Root must not change the files to which a link of the server's user leads.
        let files = root.subdirectory_with(name, OFlags::NOFOLLOW)?;
        // A restore puts it in the place of `version-2`, and no server may start there before the restore has ended.
        let is_locked = lock(&files) == LockResult::Locked;
        let reserve = SnapshotReserve::new(files.clone());
        let snapshots = Arc::new(DataDirectory::new(root.clone(), files)?);
        Ok(Self { logs: Arc::clone(&snapshots), snapshots, reserve, is_locked })
    }

    fn remove_subdirectory(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.dir(dir).remove_subdirectory(name)
    }

    fn move_into(&self, dir: Dir, name: &str, other: &Self) -> io::Result<()> {
        self.dir(dir).move_to(name, other.dir(dir))
    }

    fn link_into(&self, dir: Dir, name: &str, other: &Self) -> io::Result<()> {
        self.dir(dir).link_into(name, other.dir(dir))
    }

    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        self.dir(dir).rename(from, to)
    }

    fn exchange(&self, dir: Dir, one: &str, other: &str) -> io::Result<()> {
        crate::platform::exchange(&self.dir(dir).handle(), one, other)
    }

    fn has_one_directory(&self) -> io::Result<bool> {
        are_same(&self.snapshots.root().subdirectory(VERSION_DIR)?, &self.logs.root().subdirectory(VERSION_DIR)?)
    }

    fn space(&self, dir: Dir) -> io::Result<DiskSpace> {
        self.dir(dir).space()
    }

    fn describe(&self, dir: Dir, name: &str) -> String {
        self.dir(dir).describe(name)
    }

    fn replace_urgently(&self, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        self.replace_snapshot(name, PieceSize::Large, fill)
    }
}

/// Fails if an interrupted restore is the reason why `dataDir` has no database. That is a better message than any that follows.
pub(super) fn explain_missing_database(data_dir: &Path) -> Result<(), OpenError> {
    let files = names(&data_dir.join(VERSION_DIR)).unwrap_or_default();
    if files.iter().any(|name| SnapshotFile::parse(name).is_some()) {
        return Ok(());
    }
    let path_of = |name: &str| data_dir.join(name).display().to_string();
    refuse_interrupted_swap(&names(data_dir).unwrap_or_default(), path_of).map_err(OpenError::Unfinished)
}

fn ensure(dir: &Path, autocreate: bool) -> Result<(), OpenError> {
    if dir.is_dir() {
        return Ok(());
    }
    if !autocreate {
        return Err(OpenError::Missing(dir.to_owned()));
    }
    create_directory(dir).map_err(io_at(dir))
}

/// Opens `dataDir` or `dataLogDir`, and its `version-2`.
fn open_in(path: &Path) -> Result<(Directory, Directory), OpenError> {
    let root = Directory::open(path).map_err(io_at(path))?;
    let files = root.subdirectory(VERSION_DIR).map_err(io_at(path.join(VERSION_DIR)))?;
    Ok((root, files))
}

/// Returns false if the file system has no locks.
fn lock_or_refuse(dir: &Directory, path: &Path) -> Result<bool, OpenError> {
    match lock(dir) {
        LockResult::Locked => Ok(true),
        LockResult::Taken => Err(OpenError::Locked(path.to_owned())),
        LockResult::Unsupported => Ok(false),
    }
}

/// Compares the directories and not their paths: a link to a directory is the same directory.
pub fn is_same(a: &Path, b: &Path) -> io::Result<bool> {
    let (a, b) = (fs::metadata(a)?, fs::metadata(b)?);
    Ok((a.dev(), a.ino()) == (b.dev(), b.ino()))
}

pub(super) fn refuse_mixed_up(dir: &Path, prefix: &str, other: &Path) -> Result<(), OpenError> {
    match names(dir).map_err(io_at(dir))?.into_iter().find(|name| name.starts_with(prefix)) {
        Some(name) => Err(OpenError::MixedUp { dir: dir.to_owned(), name, other: other.to_owned() }),
        None => Ok(()),
    }
}

pub(super) fn names(dir: &Path) -> io::Result<Vec<String>> {
    Directory::open(dir)?.names()
}

fn io_at(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> OpenError {
    let path = path.into();
    |source| OpenError::Io { path, source }
}

#[cfg(test)]
mod tests {
    use zkd_core::config::Compression;
    use zkd_core::database::storage::epochs::{EpochFile, read_epoch, write_epoch};
    use zkd_core::database::storage::snapshot::Trailer;
    use zkd_core::database::storage::snapshot_files::{SnapshotFile, looks_complete, write_snapshot};
    use zkd_core::wire::ids::Zxid;

    use super::*;

    fn directories(root: &Path, log_dir: &str) -> Directories {
        Directories { data_dir: root.join("data"), data_log_dir: root.join(log_dir), autocreate: true }
    }

    #[test]
    fn missing_directories_are_created_or_refused() {
        let root = tempfile::tempdir().expect("a directory");
        let mut careful = directories(root.path(), "data");
        careful.autocreate = false;
        assert!(matches!(RealDisk::open(&careful), Err(OpenError::Missing(_))));
        RealDisk::open(&directories(root.path(), "data")).expect("created");
        RealDisk::open(&careful).expect("there now");
    }

    #[test]
    fn a_second_server_finds_the_directories_locked() {
        let root = tempfile::tempdir().expect("a directory");
        let first = RealDisk::open(&directories(root.path(), "logs")).expect("free");
        assert!(matches!(RealDisk::open(&directories(root.path(), "logs")), Err(OpenError::Locked(_))));
        let other_data = Directories { data_dir: root.path().join("other"), ..directories(root.path(), "logs") };
        assert!(matches!(RealDisk::open(&other_data), Err(OpenError::Locked(dir)) if dir.ends_with("logs/version-2")));
        drop(first);
        RealDisk::open(&directories(root.path(), "logs")).expect("free again");
        assert_eq!(fs::read_dir(root.path().join("logs")).expect("there").count(), 1, "no lock file");
    }

    #[test]
    fn logs_among_snapshots_are_refused_unless_it_is_one_directory() {
        let root = tempfile::tempdir().expect("a directory");
        RealDisk::open(&directories(root.path(), "data")).expect("one directory");
        fs::write(root.path().join("data/version-2/log.1"), "").expect("writes");
        RealDisk::open(&directories(root.path(), "data")).expect("one directory");
        std::os::unix::fs::symlink("data", root.path().join("link")).expect("links");
        RealDisk::open(&directories(root.path(), "link")).expect("still one directory");
        let error = RealDisk::open(&directories(root.path(), "logs")).expect_err("mixed up");
        assert!(matches!(error, OpenError::MixedUp { name, .. } if name == "log.1"));
    }

    #[test]
    fn unfinished_files_are_removed_and_others_left() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path().join("data/version-2");
        fs::create_dir_all(&dir).expect("creates");
        for name in ["tmp.snapshot.5", "log.5.tmp", "currentEpoch.tmp", "snapshot.5", "notes"] {
            fs::write(dir.join(name), "").expect("writes");
        }
        let disk = RealDisk::open(&directories(root.path(), "data")).expect("opens");
        let mut names = disk.names(Dir::Snapshots).expect("lists");
        names.sort();
        assert_eq!(names, ["currentEpoch.tmp", "log.5.tmp", "notes", "snapshot.5"]);
    }

    #[test]
    fn files_are_replaced_whole() {
        let root = tempfile::tempdir().expect("a directory");
        let disk = RealDisk::open(&directories(root.path(), "data")).expect("opens");
        write_epoch(&disk, EpochFile::Current, 5).expect("writes");
        assert_eq!(read_epoch(&disk, EpochFile::Current).expect("reads"), Some(5));
        let failed = disk.replace(Dir::Snapshots, "currentEpoch", &mut |out| {
            out.write_all(b"6")?;
            Err(io::Error::other("no more"))
        });
        assert!(failed.is_err());
        assert_eq!(read_epoch(&disk, EpochFile::Current).expect("reads"), Some(5));
        assert_eq!(disk.names(Dir::Snapshots).expect("lists"), ["currentEpoch"]);
    }

    #[test]
    fn a_written_snapshot_is_complete() {
        let root = tempfile::tempdir().expect("a directory");
        let disk = RealDisk::open(&directories(root.path(), "data")).expect("opens");
        let file = SnapshotFile::new(Zxid(7), Compression::Plain);
        let size = write_snapshot(&disk, &file, &mut |writer| {
            writer.write_body(&[7; 1_000_000])?;
            Ok(Trailer::default())
        });
        assert_eq!(size.expect("writes"), disk.size(Dir::Snapshots, "snapshot.7").expect("there"));
        assert!(looks_complete(&disk, &file).expect("reads"));
        assert_eq!(disk.names(Dir::Snapshots).expect("lists").len(), 1);
    }
}
