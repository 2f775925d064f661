//! The data directories of another server, which are only read: nothing is created, locked or removed. Changes that a
//! starting server would make are counted instead.

use std::collections::HashMap;
use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use zkd_core::database::storage::{Dir, Disk};

use super::VERSION_DIR;
use super::live_log::{LiveLog, WrittenEnd};
use super::real_disk::{Directories, OpenError, explain_missing_database, is_same, names, refuse_mixed_up};

/// Data directories that are only read.
#[derive(Debug)]
pub struct ReadOnlyDisk {
    snapshots: PathBuf,
    logs: PathBuf,
    data_root: PathBuf,
    log_root: PathBuf,
    changes: AtomicUsize,
    log_ends: Mutex<HashMap<String, WrittenEnd>>,
}

impl ReadOnlyDisk {
    /// Finds the directories.
    ///
    /// # Errors
    /// If one of them is missing, or has the files of the other one.
    pub fn open(directories: &Directories) -> Result<Self, OpenError> {
        explain_missing_database(&directories.data_dir)?;
        Self::with_files_in(directories.data_dir.join(VERSION_DIR), directories.data_log_dir.join(VERSION_DIR))
    }

    /// Opens directories that have the files themselves, such as a copy of `version-2` under another name.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn with_files_in(snapshots: PathBuf, logs: PathBuf) -> Result<Self, OpenError> {
        for dir in [&snapshots, &logs] {
            if !dir.is_dir() {
                return Err(OpenError::Missing(dir.clone()));
            }
        }
        let same = is_same(&snapshots, &logs).map_err(|source| OpenError::Io { path: logs.clone(), source })?;
        if !same {
            refuse_mixed_up(&snapshots, "log.", &logs)?;
            refuse_mixed_up(&logs, "snapshot.", &snapshots)?;
        }
        let root = |dir: &Path| dir.parent().unwrap_or(dir).to_owned();
        let (data_root, log_root) = (root(&snapshots), root(&logs));
        Ok(Self { snapshots, logs, data_root, log_root, changes: AtomicUsize::new(0), log_ends: Mutex::default() })
    }

    /// The number of changes that a starting server would have made.
    #[must_use]
    pub fn changes(&self) -> usize {
        self.changes.load(Relaxed)
    }

    fn path(&self, dir: Dir, name: &str) -> PathBuf {
        self.dir(dir).join(name)
    }

    const fn dir(&self, dir: Dir) -> &PathBuf {
        match dir {
            Dir::Snapshots => &self.snapshots,
            Dir::Logs => &self.logs,
            Dir::DataRoot => &self.data_root,
            Dir::LogRoot => &self.log_root,
        }
    }

    fn count_change(&self) {
        self.changes.fetch_add(1, Relaxed);
    }
}

impl Disk for ReadOnlyDisk {
    fn names(&self, dir: Dir) -> io::Result<Vec<String>> {
        // A log may have a successor by now, and an earlier end would leave a gap before that.
        if dir == Dir::Logs {
            self.log_ends.lock().clear();
        }
        names(self.dir(dir))
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        fs::metadata(self.path(dir, name)).map(|metadata| metadata.len())
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let mut file = fs::File::open(self.path(dir, name))?;
        if dir == Dir::Logs && name.starts_with("log.") {
            let end = self.log_ends.lock().entry(name.to_owned()).or_default().clone();
            return Ok(Box::new(LiveLog { file, offset, end }));
        }
        file.seek(SeekFrom::Start(offset))?;
        Ok(Box::new(file))
    }

    fn replace(&self, _: Dir, _: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        self.count_change();
        let mut bytes = Vec::new();
        fill(&mut bytes)?;
        Ok(bytes.len() as u64)
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        fs::metadata(self.path(dir, name))?;
        self.count_change();
        Ok(())
    }

    fn truncate(&self, _: Dir, _: &str, _: u64) -> io::Result<()> {
        self.count_change();
        Ok(())
    }

    fn sync_file(&self, _: Dir, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: Dir) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_log_gets_no_hole_and_a_real_hole_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let before = [vec![1; 100], vec![0; 70_000], vec![2; 100], vec![0; 200_000]].concat();
        fs::write(dir.path().join("log.1"), &before).expect("written");
        let disk = ReadOnlyDisk::with_files_in(dir.path().into(), dir.path().into()).expect("opened");
        let open = || disk.open(Dir::Logs, "log.1", 0).expect("a log");
        let whole = || io::read_to_string(open()).expect("read").into_bytes();
        let (mut reader, mut seen) = (open(), vec![0; 80_000]);
        reader.read_exact(&mut seen).expect("read");

        let mut after = before.clone();
        after[70_200..100_000].fill(3);
        fs::write(dir.path().join("log.1"), &after).expect("written");
        reader.read_to_end(&mut seen).expect("read");
        assert!(seen == before && whole() == before, "later txns are visible");
        disk.names(Dir::Logs).expect("listed");
        assert!(whole() == after, "a new listing does not show them");
    }

    #[test]
    fn a_server_finds_no_files_beside_version_2() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("snapshot.5"), "").expect("written");
        let path = dir.path().to_owned();
        let directories = Directories { data_dir: path.clone(), data_log_dir: path.clone(), autocreate: false };
        assert!(matches!(ReadOnlyDisk::open(&directories), Err(OpenError::Missing(_))));
        let copy = ReadOnlyDisk::with_files_in(path.clone(), path).expect("a copy of version-2");
        assert_eq!(copy.names(Dir::Snapshots).expect("reads"), ["snapshot.5"]);
    }
}
