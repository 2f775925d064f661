//! The operations that [`crate::database::storage`] needs from a disk, and the names of unfinished files.

use std::io::{self, ErrorKind, Read, Write};

use rustix::io::Errno;

/// One of the directories of a server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Dir {
    /// `dataDir/version-2`: snapshots and epoch files.
    Snapshots,
    /// `dataLogDir/version-2`: txn logs. It can be the same directory as [`Dir::Snapshots`].
    Logs,
    /// `dataDir` itself: zkServer-initialize.sh puts the `initialize` marker there.
    DataRoot,
    /// `dataLogDir` itself: Apache looks for the `initialize` marker there. It can be the same directory as
    /// [`Dir::DataRoot`].
    LogRoot,
}

/// The directories of a server. `name` is always a plain file name. An error of kind `NotFound` means that there is no
/// such file.
pub trait Disk {
    /// Returns the names of all files in a directory, in any order.
    ///
    /// # Errors
    /// File system errors; the same holds for all methods below.
    fn names(&self, dir: Dir) -> io::Result<Vec<String>>;

    /// Returns the size of a file in bytes.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn size(&self, dir: Dir, name: &str) -> io::Result<u64>;

    /// Opens a file for reading from byte `offset` on. Reads are not buffered.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>>;

    /// Opens a file that will be read once, from its beginning to its end and as fast as possible.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn open_to_load(&self, dir: Dir, name: &str) -> io::Result<Box<dyn Read + Send>> {
        self.open(dir, name, 0)
    }

    /// Writes a whole file and returns its size in bytes. After a crash either the old or the new file is there. Steps:
    /// write under a [`temporary_name`], flush, check the length, rename, flush the directory.
    ///
    /// # Errors
    /// See [`names`](Self::names); also the errors from `fill`. The temporary file is then removed.
    fn replace(&self, dir: Dir, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64>;

    /// Writes over the beginning of a file, which is created if necessary. Nothing has to be flushed.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn overwrite(&self, dir: Dir, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.replace(dir, name, &mut |out| out.write_all(bytes)).map(drop)
    }

    /// Whether the file exists, and [`overwrite`](Self::overwrite) changes it in place rather than replacing it by a copy.
    fn can_overwrite(&self, dir: Dir, name: &str) -> bool {
        self.size(dir, name).is_ok()
    }

    /// A number that stays the same when the file is overwritten in place, and differs for a copy of it; 0 if the disk has none.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn identity(&self, dir: Dir, name: &str) -> io::Result<u64> {
        self.size(dir, name).map(|_| 0)
    }

    /// Removes a file. A crash can bring it back until [`sync_dir`](Self::sync_dir) returns.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn remove(&self, dir: Dir, name: &str) -> io::Result<()>;

    /// Truncates a file to `size` bytes and flushes it.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn truncate(&self, dir: Dir, name: &str, size: u64) -> io::Result<()>;

    /// Flushes the content of a file.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn sync_file(&self, dir: Dir, name: &str) -> io::Result<()>;

    /// Flushes a directory, that is the names of the files in it.
    ///
    /// # Errors
    /// See [`names`](Self::names).
    fn sync_dir(&self, dir: Dir) -> io::Result<()>;
}

/// Reads a whole small file. Returns `None` if there is none.
///
/// # Errors
/// Disk errors.
pub fn read_if_exists(disk: &dyn Disk, dir: Dir, name: &str) -> io::Result<Option<Vec<u8>>> {
    let mut file = match disk.open(dir, name, 0) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Replaces a small file beside the snapshots.
///
/// # Errors
/// Disk errors.
pub fn write_text(disk: &dyn Disk, name: &str, text: &str) -> io::Result<()> {
    disk.replace(Dir::Snapshots, name, &mut |out| out.write_all(text.as_bytes())).map(drop)
}

/// The name under which a file is written before it is renamed to `name`.
///
/// Snapshots and logs get a prefix, because Apache would load `snapshot.5.tmp` as a snapshot. All other names end in
/// `.tmp` as in Apache: an unfinished `currentEpoch.tmp` has a meaning at the next start (storage.md 1.1).
#[must_use]
pub fn temporary_name(name: &str) -> String {
    if is_data(name) { format!("tmp.{name}") } else { format!("{name}.tmp") }
}

/// Whether an error only says that there is no space or no file descriptor left. Both can become available again.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Whether a file is an unfinished snapshot or log, of zkd or of Apache.
#[must_use]
pub fn is_unfinished_file(name: &str) -> bool {
    match name.strip_prefix("tmp.") {
        Some(rest) => is_data(rest),
        None => is_data(name) && name.ends_with(".tmp"),
    }
}

/// Whether zkd has begun this snapshot or log. Only such files are removed at start: a name that ends in `.tmp` may be an
/// operator's.
#[must_use]
pub fn is_own_unfinished_file(name: &str) -> bool {
    name.strip_prefix("tmp.").is_some_and(is_data)
}

fn is_data(name: &str) -> bool {
    name.starts_with("snapshot.") || name.starts_with("log.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_snapshots_and_logs_do_not_look_like_finished_ones() {
        assert_eq!(temporary_name("snapshot.5.gz"), "tmp.snapshot.5.gz");
        assert_eq!(temporary_name("log.5"), "tmp.log.5");
        assert_eq!(temporary_name("currentEpoch"), "currentEpoch.tmp");
        for name in ["tmp.snapshot.5.gz", "tmp.log.5", "snapshot.5.tmp", "log.7.tmp"] {
            assert!(is_unfinished_file(name), "{name}");
        }
        for name in ["snapshot.5", "log.5", "currentEpoch.tmp", "zoo.cfg.tmp", "tmp.mine"] {
            assert!(!is_unfinished_file(name), "{name}");
        }
    }
}
