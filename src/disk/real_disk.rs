//! The data directories of a running server. They are opened once and locked, and unfinished files are removed.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;

use super::atomic_file::{replace, sync_dir};
use super::direct_io::PieceSize;
use super::own_files::{create_directory, open_unshared};
use super::read_ahead::PrefetchingReader;
use super::snapshot_reserve::{SnapshotReserve, SpendingWriter};
use super::volume::is_out_of_space;
use crate::database::storage::disk::is_unfinished_file;
use crate::database::storage::snapshot_files::SnapshotFile;
use crate::database::storage::{Dir, Disk};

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
    /// Another process uses the directory.
    #[error("{0} is in use by another server process; stop it, or give this server a different directory")]
    Locked(PathBuf),
    /// There are snapshots in the directory of the logs, or logs in that of the snapshots (ST-01).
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
    snapshots: PathBuf,
    logs: PathBuf,
    data_root: PathBuf,
    log_root: PathBuf,
    reserve: SnapshotReserve,
    locks: Mutex<Vec<Option<File>>>,
}

impl RealDisk {
    /// Creates missing directories, locks the directories, and removes unfinished snapshots and logs.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(directories: &Directories) -> Result<Self, OpenError> {
        let disk = Self::lock(directories)?;
        disk.remove_unfinished_files()?;
        Ok(disk)
    }

    /// Creates missing directories and locks the directories.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn lock(directories: &Directories) -> Result<Self, OpenError> {
        let (snapshots, logs) = (directories.data_dir.join(VERSION_DIR), directories.data_log_dir.join(VERSION_DIR));
        for dir in [&snapshots, &logs] {
            ensure(dir, directories.autocreate)?;
        }
        let mut locks = vec![lock(&snapshots)?];
        if !is_same(&snapshots, &logs).map_err(io_at(&logs))? {
            locks.push(lock(&logs)?);
            refuse_mixed_up(&snapshots, "log.", &logs)?;
            refuse_mixed_up(&logs, "snapshot.", &snapshots)?;
        }
        let (data_root, log_root) = (directories.data_dir.clone(), directories.data_log_dir.clone());
        let reserve = SnapshotReserve::new(snapshots.clone());
        Ok(Self { snapshots, logs, data_root, log_root, reserve, locks: Mutex::new(locks) })
    }

    /// False if a file system has no locks. Then nothing keeps another process from using the directories.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.locks.lock().iter().all(Option::is_some)
    }

    /// Creates and locks a `version-2` directory again that somebody has removed. If `dataDir` or `dataLogDir` itself is gone, its
    /// volume may be, so that is left to the operator.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn restore_directories(&self) -> Result<(), OpenError> {
        for (dir, root) in [(&self.snapshots, &self.data_root), (&self.logs, &self.log_root)] {
            if !dir.is_dir() && root.is_dir() {
                ensure(dir, true)?;
                self.locks.lock().push(lock(dir)?);
            }
        }
        Ok(())
    }

    /// The directory in which the [`LogWriter`](super::LogWriter) writes.
    #[must_use]
    pub fn log_dir(&self) -> &Path {
        &self.logs
    }

    /// The directory of the snapshots, the epoch files and other small files.
    #[must_use]
    pub fn snapshot_dir(&self) -> &Path {
        &self.snapshots
    }

    /// The space that is held for the next snapshot.
    #[must_use]
    pub const fn reserve(&self) -> &SnapshotReserve {
        &self.reserve
    }

    /// Removes unfinished snapshots and logs.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn remove_unfinished_files(&self) -> Result<(), OpenError> {
        for dir in [&self.snapshots, &self.logs] {
            for name in names(dir).map_err(io_at(dir))?.into_iter().filter(|name| is_unfinished_file(name)) {
                let path = dir.join(name);
                tracing::info!("removing {}, which was never finished", path.display());
                fs::remove_file(&path).map_err(io_at(&path))?;
            }
        }
        Ok(())
    }

    fn dir(&self, dir: Dir) -> &Path {
        match dir {
            Dir::Snapshots => &self.snapshots,
            Dir::Logs => &self.logs,
            Dir::DataRoot => &self.data_root,
            Dir::LogRoot => &self.log_root,
        }
    }

    fn path(&self, dir: Dir, name: &str) -> PathBuf {
        self.dir(dir).join(name)
    }

    /// [`Disk::replace`] for a snapshot, which may spend the reserve.
    ///
    /// # Errors
    /// File system errors, and those of `fill`.
    pub fn replace_snapshot(
        &self,
        name: &str,
        piece_size: PieceSize,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<u64> {
        let mut loan = self.reserve.lend();
        let spend = &mut |out: &mut dyn Write| fill(&mut SpendingWriter { out, loan: &mut loan });
        replace(self.dir(Dir::Snapshots), name, piece_size, spend).inspect_err(|_| loan.repay())
    }
}

impl Disk for RealDisk {
    fn names(&self, dir: Dir) -> io::Result<Vec<String>> {
        names(self.dir(dir))
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        fs::metadata(self.path(dir, name)).map(|metadata| metadata.len())
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let mut file = File::open(self.path(dir, name))?;
        if offset > 0 {
            file.seek(SeekFrom::Start(offset))?;
        }
        Ok(Box::new(file))
    }

    fn overwrite(&self, dir: Dir, name: &str, bytes: &[u8]) -> io::Result<()> {
        open_unshared(&self.path(dir, name), u64::MAX)?.write_all(bytes)
    }

    fn can_overwrite(&self, dir: Dir, name: &str) -> bool {
        let file = OpenOptions::new().write(true).open(self.path(dir, name));
        file.and_then(|file| file.metadata()).is_ok_and(|metadata| metadata.nlink() <= 1)
    }

    fn identity(&self, dir: Dir, name: &str) -> io::Result<u64> {
        // Inode numbers are reused, and not every file system has the time of creation.
        let metadata = fs::metadata(self.path(dir, name))?;
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(metadata.ino().rotate_left(32) ^ created.unwrap_or_default().as_nanos() as u64)
    }

    fn open_to_load(&self, dir: Dir, name: &str) -> io::Result<Box<dyn Read + Send>> {
        if self.size(dir, name)? >= READ_AHEAD_BYTES_MIN
            && let Ok(reader) = PrefetchingReader::start(File::open(self.path(dir, name))?)
        {
            return Ok(Box::new(reader));
        }
        self.open(dir, name, 0)
    }

    fn replace(&self, dir: Dir, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        if SnapshotFile::parse(name).is_some() {
            return self.replace_snapshot(name, PieceSize::Small, fill);
        }
        match replace(self.dir(dir), name, PieceSize::Small, fill) {
            // Another program has taken the space that the log leaves for small files.
            Err(error) if is_out_of_space(&error) && dir == Dir::Snapshots && self.reserve.release_step() => {
                replace(self.dir(dir), name, PieceSize::Small, fill)
            }
            written => written,
        }
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(dir, name))
    }

    fn truncate(&self, dir: Dir, name: &str, size: u64) -> io::Result<()> {
        let path = self.path(dir, name);
        fs::metadata(&path)?;
        let file = match open_unshared(&path, size) {
            // Serving comes before a linked copy, which loses only what this server has found to be torn or uncommitted.
            Err(error) if is_out_of_space(&error) => OpenOptions::new().write(true).open(&path)?,
            opened => opened?,
        };
        file.set_len(size)?;
        file.sync_all()
    }

    fn sync_file(&self, dir: Dir, name: &str) -> io::Result<()> {
        File::open(self.path(dir, name))?.sync_all()
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        sync_dir(self.dir(dir))
    }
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

/// Locks the directory itself. So there is no lock file that could disturb an Apache server. Returns `None` if the file system has
/// no locks, as some network file systems do: Apache needs none.
fn lock(dir: &Path) -> Result<Option<File>, OpenError> {
    let file = File::open(dir).map_err(io_at(dir))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(OpenError::Locked(dir.to_owned())),
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

/// Compares the directories and not their paths: a link to a directory is the same directory.
pub(crate) fn is_same(a: &Path, b: &Path) -> io::Result<bool> {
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
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        // A file whose name is not UTF-8 is not a file of the database.
        if let Ok(name) = entry?.file_name().into_string() {
            names.push(name);
        }
    }
    Ok(names)
}

fn io_at(path: &Path) -> impl FnOnce(io::Error) -> OpenError {
    let path = path.to_owned();
    |source| OpenError::Io { path, source }
}

pub(crate) const VERSION_DIR: &str = "version-2";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::compression::Compression;
    use crate::database::storage::epochs::{EpochFile, read_epoch, write_epoch};
    use crate::database::storage::snapshot::Trailer;
    use crate::database::storage::snapshot_files::{SnapshotFile, looks_complete, write_snapshot};
    use crate::wire::ids::Zxid;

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
        assert_eq!(names, ["currentEpoch.tmp", "notes", "snapshot.5"]);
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
