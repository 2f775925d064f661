//! Small files that a member needs for its next start, and keeps a copy of in memory. A job that removes files by their age finds
//! them first, because they change only with an election, or never.

use std::collections::BTreeMap;
use std::path::Path;

use parking_lot::Mutex;
use zkd_io::disk::{Directory, write_file};

/// The files by their paths. The lock is held while one is written.
#[derive(Debug, Default)]
pub(crate) struct KeptFiles(Mutex<BTreeMap<String, KeptFile>>);

#[derive(Debug)]
struct KeptFile {
    dir: Directory,
    name: String,
    content: Vec<u8>,
    /// Whether it belongs to the configuration. A deployment may replace that directory by a new one.
    is_configuration: bool,
}

/// A kept file that another program has removed.
pub(crate) struct RemovedFile {
    pub(crate) path: String,
    /// False if it could not be written again.
    pub(crate) is_restored: bool,
}

impl KeptFiles {
    /// Runs `write`, and keeps what it leaves in the file `name`.
    pub(crate) fn while_writing<T>(&self, dir: &Directory, name: &str, write: impl FnOnce() -> T) -> T {
        let mut kept = self.0.lock();
        let written = write();
        match KeptFile::read(dir, name) {
            Some(file) => kept.insert(dir.describe(name), file),
            // The copy would be outdated.
            None => kept.remove(&dir.describe(name)),
        };
        written
    }

    /// Keeps a file of a data directory, if there is one.
    pub(crate) fn keep(&self, dir: &Directory, name: &str) {
        self.while_writing(dir, name, || ());
    }

    /// Keeps the configuration file at `path`, if there is one.
    pub(crate) fn keep_configuration(&self, path: &Path) {
        let file = Directory::of_file(path).ok().and_then(|(dir, name)| KeptFile::read(&dir, name));
        if let Some(file) = file {
            self.0.lock().insert(path.display().to_string(), KeptFile { is_configuration: true, ..file });
        }
    }

    pub(crate) fn forget_configuration(&self, path: &Path) {
        self.0.lock().remove(&path.display().to_string());
    }

    /// Writes again the files that are gone, and returns them.
    pub(crate) fn restore(&self) -> Vec<RemovedFile> {
        let kept = self.0.lock();
        let mut removed = Vec::new();
        for (path, file) in kept.iter() {
            if file.is_configuration {
                let _reported_as_missing = file.dir.follow_if_removed();
            }
            if file.dir.lacks(&file.name) {
                let is_restored = write_file(&file.dir, &file.name, &file.content).is_ok();
                removed.push(RemovedFile { path: path.clone(), is_restored });
            }
        }
        removed
    }
}

impl KeptFile {
    fn read(dir: &Directory, name: &str) -> Option<Self> {
        let content = dir.read(name).ok()?;
        Some(Self { dir: dir.clone(), name: name.to_owned(), content, is_configuration: false })
    }
}
