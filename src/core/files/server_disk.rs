//! What the owner of a server's files needs from a disk, beyond reading and writing single files.

use std::io::{self, Write};
use std::ops::Deref;

use crate::database::storage::{Dir, Disk};

/// The directory in `dataDir` and `dataLogDir` that has the files.
pub const VERSION_DIR: &str = "version-2";

/// The space of a volume as `df` shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// What every user can still write.
    pub free_bytes: u64,
    /// The size of the volume.
    pub total_bytes: u64,
}

/// The directories of a server that this process may change. A crash can undo a change of names until [`Disk::sync_dir`] returns.
///
/// Every method fails with the errors of the file system.
pub trait ServerDisk: Disk + Sized {
    /// Opens a directory in `dir` as a disk that has its snapshots and logs there. A missing one is created, and its name flushed.
    fn subdirectory(&self, dir: Dir, name: &str) -> io::Result<Self>;

    /// Removes a directory in `dir`, if it is empty.
    fn remove_subdirectory(&self, dir: Dir, name: &str) -> io::Result<()>;

    /// Moves a file into a [`subdirectory`](Self::subdirectory).
    fn move_into(&self, dir: Dir, name: &str, other: &Self) -> io::Result<()>;

    /// Gives a file a second name in a [`subdirectory`](Self::subdirectory).
    fn link_into(&self, dir: Dir, name: &str, other: &Self) -> io::Result<()>;

    /// Renames a file or a directory.
    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()>;

    /// Swaps two names in one step. Not every file system can do that.
    fn exchange(&self, dir: Dir, one: &str, other: &str) -> io::Result<()>;

    /// Whether [`VERSION_DIR`] in `dataDir` and in `dataLogDir` now lead to the same directory.
    fn has_one_directory(&self) -> io::Result<bool>;

    /// The space of the volume, once all removed files are freed.
    fn space(&self, dir: Dir) -> io::Result<DiskSpace>;

    /// The path of a file, for messages.
    fn describe(&self, dir: Dir, name: &str) -> String;

    /// [`Disk::replace`] for a snapshot that txns wait for, so that it need not spare the log's flushes.
    fn replace_urgently(&self, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        self.replace(Dir::Snapshots, name, fill)
    }
}

/// A pointer to a [`ServerDisk`] that others use as well.
pub trait SharedDisk: Deref<Target: ServerDisk> {}

impl<P: Deref<Target: ServerDisk>> SharedDisk for P {}
