//! Small files that a member needs for its next start, and keeps a copy of in memory. A job that removes files by their age finds
//! them first, because they change only with an election, or never.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::disk::NewFile;

/// The content of each file. The lock is held while one is written.
#[derive(Debug, Default)]
pub(crate) struct KeptFiles(Mutex<BTreeMap<PathBuf, Vec<u8>>>);

/// A kept file that another program has removed.
pub(crate) struct RemovedFile {
    pub(crate) path: PathBuf,
    /// False if it could not be written again.
    pub(crate) is_restored: bool,
}

impl KeptFiles {
    /// Runs `write`, and keeps what it leaves at `path`.
    pub(crate) fn while_writing<T>(&self, path: PathBuf, write: impl FnOnce() -> T) -> T {
        let mut kept = self.0.lock();
        let written = write();
        match fs::read(&path) {
            Ok(content) => kept.insert(path, content),
            // The copy would be outdated.
            Err(_) => kept.remove(&path),
        };
        written
    }

    /// Keeps the file at `path`, if there is one.
    pub(crate) fn keep(&self, path: PathBuf) {
        self.while_writing(path, || ());
    }

    pub(crate) fn forget(&self, path: &Path) {
        self.0.lock().remove(path);
    }

    /// Writes again the files that are gone, and returns them.
    pub(crate) fn restore(&self) -> Vec<RemovedFile> {
        let kept = self.0.lock();
        let mut removed = Vec::new();
        for (path, content) in kept.iter() {
            let is_gone = path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
            if is_gone {
                let is_restored = write(path, content).is_ok();
                removed.push(RemovedFile { path: path.clone(), is_restored });
            }
        }
        removed
    }
}

fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let dir = path.parent().ok_or(ErrorKind::InvalidInput)?;
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
    let mut file = NewFile::create(dir, &name.to_string_lossy())?;
    file.write_all(content)?;
    file.finish().map(drop)
}
