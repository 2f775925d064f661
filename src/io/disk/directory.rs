//! An open directory. Its files are reached through its handle, so nothing that happens to its path leads to other files.
//!
//! `cap-std` has such a type, but refuses links that lead out of the directory. Operators use those, for `myid` and for old
//! snapshots.

use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Once, OnceLock};
use std::{fmt, io};

use parking_lot::RwLock;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, Stat, linkat, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::{Errno, retry_on_intr};
use zkd_core::database::storage::disk::is_full;

use super::file_lock::LockableFile;
use super::volume::Volume;
use crate::platform::{SEARCH_ONLY, is_unlistable_as_removed};

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// An open directory. Clones share the handle. `name` is always a plain file name.
#[derive(Clone, Debug)]
pub struct Directory {
    /// It changes only when the directory has been removed, and a new one takes its place.
    handle: Arc<RwLock<Arc<LockableFile>>>,
    /// It is never handed out, so that no file can be reached through it.
    path: Arc<Path>,
    /// Why a flush has failed, if the disk is at fault.
    failure: Arc<OnceLock<String>>,
}

/// What a directory knows of a file without opening it.
#[derive(Clone, Copy, Debug)]
pub struct FileFacts {
    /// Its length.
    pub bytes: u64,
    /// The space that it takes. Holes take none.
    pub allocated_bytes: u64,
    /// When it was last written, in seconds since 1970.
    pub modified_seconds: i64,
    /// Whether it is a regular file.
    pub is_file: bool,
}

impl FileFacts {
    #[allow(clippy::unnecessary_cast, reason = "the types of these fields differ between platforms")]
    fn of(stat: &Stat) -> Self {
        Self {
            bytes: stat.st_size as u64,
            allocated_bytes: (stat.st_blocks as u64).saturating_mul(512),
            modified_seconds: stat.st_mtime as i64,
            is_file: FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile,
        }
    }
}

impl Directory {
    /// Opens the directory to which `path` leads now.
    ///
    /// # Errors
    /// File system errors, here and in all other methods.
    pub fn open(path: &Path) -> io::Result<Self> {
        let open = |flags| retry_on_intr(|| openat(CWD, path, flags, Mode::empty()));
        let handle = match open(DIRECTORY) {
            // A user who may not list a directory can still use its files.
            Err(Errno::ACCESS) => open(DIRECTORY | SEARCH_ONLY),
            opened => opened,
        };
        Ok(Self::new(handle?.into(), path))
    }

    /// Opens the directory that has the file `path`, and returns it with the name of that file.
    pub fn of_file(path: &Path) -> io::Result<(Self, &str)> {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not a valid file name"))?;
        Ok((Self::open(parent(path))?, name))
    }

    fn new(handle: File, path: &Path) -> Self {
        Self { handle: Arc::new(RwLock::new(Arc::new(handle.into()))), path: path.into(), failure: Arc::default() }
    }

    pub(super) fn handle(&self) -> Arc<LockableFile> {
        Arc::clone(&self.handle.read())
    }

    /// Opens a directory in this one.
    pub fn subdirectory(&self, name: &str) -> io::Result<Self> {
        self.subdirectory_with(name, OFlags::empty())
    }

    pub(super) fn subdirectory_with(&self, name: &str, flags: OFlags) -> io::Result<Self> {
        Ok(Self::new(self.open_with(name, DIRECTORY | flags, Mode::empty())?, &self.path.join(name)))
    }

    /// This directory under the path of `other`, which leads to it as well.
    pub(super) fn also_named(&self, other: &Self) -> Self {
        Self { path: Arc::clone(&other.path), ..self.clone() }
    }

    /// Makes this value and its clones stand for `new`, which has taken the place of a removed directory.
    pub(super) fn continue_in(&self, new: &Self) {
        *self.handle.write() = new.handle();
    }

    /// Opens the directory to which the path leads now. That may be another one.
    pub(super) fn open_again(&self) -> io::Result<Self> {
        Self::open(&self.path)
    }

    /// The attributes of whatever the path leads to now.
    pub(super) fn metadata_at_path(&self) -> io::Result<Metadata> {
        self.path.metadata()
    }

    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        self.handle().metadata()
    }

    /// Whether the directory itself has been removed. That is not so if it was renamed, or its volume unmounted.
    pub fn is_removed(&self) -> bool {
        match self.metadata() {
            Ok(metadata) => metadata.nlink() == 0 || self.is_dead(),
            Err(error) => is_gone(&error),
        }
    }

    /// On overlayfs and FUSE, a removed directory keeps its link count. But the kernel refuses to list it.
    fn is_dead(&self) -> bool {
        match self.open_with(".", DIRECTORY, Mode::empty()) {
            Ok(listing) => is_unlistable_as_removed(&listing),
            Err(error) => is_gone(&error),
        }
    }

    /// If the directory has been removed and somebody has created it again, uses the new one from now on.
    pub fn follow_if_removed(&self) -> io::Result<()> {
        if self.is_removed() {
            self.continue_in(&self.open_again()?);
        }
        Ok(())
    }

    /// The path of a file, for messages.
    pub fn describe(&self, name: &str) -> String {
        self.path.join(name).display().to_string()
    }

    /// The names of all entries, in any order. A name that is not UTF-8 is left out: it is none of zkd's.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let listing = rustix::fs::Dir::new(self.open_with(".", DIRECTORY, Mode::empty())?)?;
        let mut names = Vec::new();
        for entry in listing {
            if let Ok(name) = entry?.file_name().to_str()
                && !matches!(name, "." | "..")
            {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    /// The facts of a file, or of the file to which a link leads.
    pub fn facts(&self, name: &str) -> io::Result<FileFacts> {
        Ok(FileFacts::of(&statat(self.handle(), name, AtFlags::empty())?))
    }

    /// The facts of an entry itself, even if it is a link.
    pub fn entry_facts(&self, name: &str) -> io::Result<FileFacts> {
        Ok(FileFacts::of(&statat(self.handle(), name, AtFlags::SYMLINK_NOFOLLOW)?))
    }

    /// Whether there is certainly no such entry.
    pub fn lacks(&self, name: &str) -> bool {
        self.entry_facts(name).is_err_and(|error| is_gone(&error))
    }

    /// Opens a file for reading.
    pub fn open_file(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OFlags::RDONLY, Mode::empty())
    }

    /// Opens an existing file for reading and writing.
    pub fn open_to_change(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OFlags::RDWR, Mode::empty())
    }

    pub(super) fn open_with(&self, name: &str, flags: OFlags, mode: Mode) -> io::Result<File> {
        let handle = self.handle();
        Ok(retry_on_intr(|| openat(&handle, name, flags | OFlags::CLOEXEC, mode))?.into())
    }

    /// Reads a whole small file.
    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        io::Read::read_to_end(&mut self.open_file(name)?, &mut bytes)?;
        Ok(bytes)
    }

    /// Gives a file another name, in place of any file of that name.
    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let handle = self.handle();
        Ok(renameat(&handle, from, &handle, to)?)
    }

    /// Moves a file to another directory of the same volume.
    pub fn move_to(&self, name: &str, other: &Self) -> io::Result<()> {
        Ok(renameat(self.handle(), name, other.handle(), name)?)
    }

    /// Gives a file a second name in another directory of the same volume.
    pub fn link_into(&self, name: &str, other: &Self) -> io::Result<()> {
        Ok(linkat(self.handle(), name, other.handle(), name, AtFlags::empty())?)
    }

    /// Removes a name. A file is never shortened to free its space in steps: no process can know who else reads it, for example
    /// through a bind mount in a container.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(self.handle(), name, AtFlags::empty())?)
    }

    pub(super) fn make_subdirectory(&self, name: &str) -> io::Result<()> {
        Ok(mkdirat(self.handle(), name, Mode::from_raw_mode(0o777))?)
    }

    /// Removes an empty directory.
    pub fn remove_subdirectory(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(self.handle(), name, AtFlags::REMOVEDIR)?)
    }

    /// The volume that holds this directory.
    #[must_use]
    pub fn volume(&self) -> Volume {
        Volume::of(&self.handle())
    }

    /// Flushes the names of the files.
    ///
    /// Some shared file systems cannot do that. As databases do, the server continues on them, and logs one warning.
    pub fn sync(&self) -> io::Result<()> {
        static WARNED: Once = Once::new();
        let is_unsupported = |error: &io::Error| {
            matches!(Errno::from_io_error(error), Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS | Errno::BADF))
        };
        match self.handle().sync_all() {
            Err(error) if is_unsupported(&error) => {
                WARNED.call_once(|| {
                    tracing::warn!(
                        "the file system of {self} cannot flush directories ({error}): a power failure can lose newly created \
                         files; use a local file system for important data"
                    );
                });
                Ok(())
            }
            Err(error) if !is_full(&error) && !is_gone(&error) => {
                self.failure.get_or_init(|| format!("cannot flush the directory {self}: {error}"));
                Err(error)
            }
            synced => synced,
        }
    }

    /// Why [`sync`](Self::sync) has failed, unless the volume was only full or the directory removed. A later flush may succeed
    /// without writing what that one has lost, so a server must stop.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }
}

/// The path by which it was opened.
impl fmt::Display for Directory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(out)
    }
}

/// Flushes a directory that does not belong to a running server.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    Directory::open(dir)?.sync()
}

/// Whether an error says that an open file or directory has been removed. NFS reports `ESTALE`, and FUSE either of the two.
fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::STALE))
}

pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_directory_that_cannot_be_flushed_is_used_nevertheless() {
        // Linux refuses to flush the directories of its process file system, as some shared file systems do.
        let dir = Path::new("/proc/self");
        let refused = File::open(dir).and_then(|dir| dir.sync_all()).expect_err("there is nothing to flush");
        assert_eq!(Errno::from_io_error(&refused), Some(Errno::INVAL));
        let opened = Directory::open(dir).expect("opens");
        assert!(opened.sync().is_ok() && opened.failure().is_none());
        assert!(sync_dir(Path::new("/proc/self/nothing")).is_err());
    }

    #[test]
    fn files_are_found_in_the_directory_that_was_opened_and_through_links() {
        let root = tempfile::tempdir().expect("a directory");
        let [path, moved, outside] = ["data", "moved", "outside"].map(|name| root.path().join(name));
        fs::create_dir(&path).and_then(|()| fs::write(&outside, "linked")).expect("writes");
        std::os::unix::fs::symlink(&outside, path.join("link")).expect("links");
        let dir = Directory::open(&path).expect("opens");
        fs::rename(&path, &moved).and_then(|()| fs::create_dir(&path)).expect("moves");
        fs::write(path.join("other"), "").expect("writes");
        assert_eq!(dir.names().expect("lists"), ["link"]);
        assert_eq!(dir.read("link").expect("reads"), b"linked");
        assert!(dir.lacks("other") && !dir.is_removed());
        fs::remove_dir_all(&moved).expect("removes");
        assert!(dir.is_removed());
    }
}
