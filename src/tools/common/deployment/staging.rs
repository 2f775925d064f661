//! Writes a set of files so that a failure leaves none of them: all are written and flushed in a temporary directory, and then
//! renamed.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use zeroize::Zeroizing;
use zkd_io::disk::{LockableFile, sync_dir};

/// The temporary directory. If a killed command has left it, the next one removes it.
pub(crate) const INCOMPLETE: &str = ".incomplete";
const SECRET_MODE: u32 = 0o600;
const PUBLIC_MODE: u32 = 0o644;
const GROUP_READS: u32 = 0o040;
const DIRECTORY_MODE: u32 = 0o700;

/// Files that wait to be written below one directory, which is locked against other commands.
pub(crate) struct StagedFiles {
    root: PathBuf,
    /// `None` in a dry run, whose directory may not exist.
    _lock: Option<LockableFile>,
    /// Directories that must not exist yet. Each appears with all its files at once.
    new_directories: Vec<PathBuf>,
    files: Vec<StagedFile>,
}

struct StagedFile {
    path: PathBuf,
    text: Zeroizing<String>,
    mode: u32,
}

impl StagedFiles {
    pub(crate) fn lock(root: &Path) -> anyhow::Result<Self> {
        let lock = File::open(root).with_context(|| format!("open {}", root.display()))?;
        let lock = LockableFile::from(lock);
        // Some network file systems cannot lock a directory, which is no reason to refuse them.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            bail!("another zkd command is writing to {}; try again when it has ended", root.display());
        }
        Ok(Self { _lock: Some(lock), ..Self::for_dry_run(root) })
    }

    /// Files that will not be written.
    pub(crate) fn for_dry_run(root: &Path) -> Self {
        Self { root: root.to_owned(), _lock: None, new_directories: Vec::new(), files: Vec::new() }
    }

    /// The text that waits to be written to this file.
    pub(crate) fn staged(&self, directory: &str, name: &str) -> Option<&str> {
        let path = Path::new(directory).join(name);
        self.files.iter().find(|file| file.path == path).map(|file| file.text.as_str())
    }

    /// The paths of the files, below the root.
    pub(crate) fn paths(&self) -> impl Iterator<Item = String> {
        self.files.iter().map(|file| file.path.display().to_string())
    }

    /// Declares a directory as new. Files in any other directory replace those that are there.
    pub(crate) fn new_directory(&mut self, directory: &str) -> anyhow::Result<()> {
        let path = self.root.join(directory);
        ensure!(path.symlink_metadata().is_err(), "{} already exists, and is not overwritten", path.display());
        self.new_directories.push(directory.into());
        Ok(())
    }

    pub(crate) fn secret(&mut self, directory: &str, name: &str, text: Zeroizing<String>) {
        self.stage(StagedFile { path: Path::new(directory).join(name), text, mode: SECRET_MODE });
    }

    pub(crate) fn public(&mut self, directory: &str, name: &str, text: &str) {
        let text = Zeroizing::new(text.to_owned());
        self.stage(StagedFile { path: Path::new(directory).join(name), text, mode: PUBLIC_MODE });
    }

    /// A later text for the same path takes the place of the earlier one.
    fn stage(&mut self, file: StagedFile) {
        self.files.retain(|earlier| earlier.path != file.path);
        self.files.push(file);
    }

    pub(crate) fn commit(self) -> anyhow::Result<()> {
        let staging = self.root.join(INCOMPLETE);
        let _none_left = fs::remove_dir_all(&staging);
        let mut moved = Vec::new();
        let result = self.write_all(&staging).and_then(|()| self.move_all(&staging, &mut moved));
        if result.is_err() {
            // The first error tells what has happened.
            moved.iter().for_each(|directory| drop(fs::remove_dir_all(directory)));
        }
        let _harmless = fs::remove_dir_all(&staging);
        result
    }

    fn write_all(&self, staging: &Path) -> anyhow::Result<()> {
        for file in &self.files {
            let target = self.root.join(&file.path);
            file.write(&staging.join(&file.path), &target).with_context(|| format!("write {}", target.display()))?;
        }
        Ok(())
    }

    fn move_all(&self, staging: &Path, moved: &mut Vec<PathBuf>) -> anyhow::Result<()> {
        let is_replacement = |path: &&PathBuf| !self.new_directories.iter().any(|new| path.starts_with(new));
        let replacements = self.files.iter().map(|file| &file.path).filter(is_replacement);
        for path in self.new_directories.iter().chain(replacements) {
            let target = self.root.join(path);
            let parent = target.parent().unwrap_or(&self.root);
            let renamed = create_directories(parent).and_then(|()| fs::rename(staging.join(path), &target));
            renamed.and_then(|()| sync_dir(parent)).with_context(|| format!("write {}", target.display()))?;
            if self.new_directories.contains(path) {
                moved.push(target);
            }
        }
        Ok(())
    }
}

impl StagedFile {
    fn write(&self, path: &Path, target: &Path) -> io::Result<()> {
        let parent = path.parent().unwrap_or(path);
        create_directories(parent)?;
        let mut file = File::options().write(true).create_new(true).mode(SECRET_MODE).open(path)?;
        let mut mode = self.mode;
        if let Ok(old) = fs::metadata(target) {
            if old.is_dir() {
                return Err(ErrorKind::IsADirectory.into());
            }
            // A server that reads the old file as its owner or through its group must be able to read the new one.
            let (new, group_mode) = (file.metadata()?, old.mode() & GROUP_READS);
            if old.uid() != new.uid() || group_mode != 0 && old.gid() != new.gid() {
                fchown(&file, Some(old.uid()), Some(old.gid()))?;
            }
            // The user may have added a password to the old file.
            mode = mode & (old.mode() | SECRET_MODE) | group_mode;
        }
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(self.text.as_bytes())?;
        file.sync_all()?;
        sync_dir(parent)
    }
}

/// Creates a directory and its missing parents, for their owner alone, whatever the umask is.
pub(crate) fn create_directories(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|directory| !directory.is_dir()).collect();
    for directory in missing.into_iter().rev() {
        // A path that ends with `..` exists as soon as its parent does.
        if !directory.is_dir() {
            DirBuilder::new().mode(DIRECTORY_MODE).create(directory)?;
            fs::set_permissions(directory, Permissions::from_mode(DIRECTORY_MODE))?;
        }
    }
    Ok(())
}
