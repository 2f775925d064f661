//! Writes whole files. After a crash either the old or the new file is there, never a part of one.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Once;

use rustix::io::Errno;

use super::direct_io::{DirectWriter, PieceSize};
use super::own_files::{create_file, create_file_like};
use crate::database::storage::disk::temporary_name;

/// See [`Disk::replace`](crate::database::storage::Disk::replace).
pub(super) fn replace(
    dir: &Path,
    name: &str,
    piece_size: PieceSize,
    fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<u64> {
    let mut file = NewFile::create_by(dir, name, piece_size, create_file)?;
    fill(&mut file)?;
    file.finish()
}

/// Replaces a file `path` that does not belong to the database. It gets the permissions of the file `like`, and also its
/// owner if root writes it.
///
/// # Errors
/// File system errors.
pub fn replace_file(path: &Path, like: &Path, bytes: &[u8]) -> io::Result<()> {
    let (Some(dir), Some(name)) = (path.parent(), path.file_name().and_then(OsStr::to_str)) else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a valid file name"));
    };
    let mut file = NewFile::create_by(dir, name, PieceSize::Small, |path| create_file_like(path, like))?;
    file.write_all(bytes)?;
    file.finish().map(drop)
}

/// A file that is being written. It gets its final name when it is complete. If this value is dropped first, the file is
/// removed.
#[derive(Debug)]
pub struct NewFile {
    dir: PathBuf,
    name: String,
    temporary: PathBuf,
    /// `None` after the end.
    out: Option<DirectWriter>,
}

impl NewFile {
    /// Begins to write the file `name`, which will replace any existing file of that name.
    ///
    /// # Errors
    /// File system errors.
    pub fn create(dir: &Path, name: &str) -> io::Result<Self> {
        Self::create_by(dir, name, PieceSize::Small, create_file)
    }

    fn create_by(
        dir: &Path,
        name: &str,
        piece_size: PieceSize,
        create: impl FnOnce(&Path) -> io::Result<File>,
    ) -> io::Result<Self> {
        let temporary = dir.join(temporary_name(name));
        let out = Some(DirectWriter::new(create(&temporary)?, piece_size));
        Ok(Self { dir: dir.to_owned(), name: name.to_owned(), temporary, out })
    }

    /// Flushes the file and makes it visible. Returns its length in bytes.
    ///
    /// # Errors
    /// File system errors. The file that was there before then stays.
    pub fn finish(mut self) -> io::Result<u64> {
        let written = self.out.take().map_or(Ok(0), DirectWriter::finish).and_then(|written| {
            let size = fs::metadata(&self.temporary)?.len();
            if size != written {
                let error = format!("{} has {size} bytes, {written} were written", self.temporary.display());
                return Err(io::Error::other(error));
            }
            fs::rename(&self.temporary, self.dir.join(&self.name))?;
            Ok(size)
        });
        if written.is_err() {
            self.remove();
        }
        let size = written?;
        sync_dir(&self.dir)?;
        Ok(size)
    }

    fn remove(&self) {
        // Another error tells what happened. If the file cannot be removed now, the next start removes it.
        let _ = fs::remove_file(&self.temporary);
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.as_mut().map_or(Ok(0), |out| out.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if self.out.take().is_some() {
            self.remove();
        }
    }
}

/// Flushes a directory, that is the names of the files in it.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    sync_open_dir(dir, &File::open(dir)?)
}

/// The same for a directory that is open already.
///
/// Some shared file systems cannot flush directories. As databases do, the server continues on them, and logs one warning.
pub(super) fn sync_open_dir(dir: &Path, handle: &File) -> io::Result<()> {
    match handle.sync_all() {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::BADF)) => {
            WARNED.call_once(|| {
                tracing::warn!(
                    "the file system of {} cannot flush directories ({error}): a power failure can lose newly created \
                     files; use a local file system for important data",
                    dir.display()
                );
            });
            Ok(())
        }
        synced => synced,
    }
}

static WARNED: Once = Once::new();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_cannot_be_flushed_is_used_nevertheless() {
        // Linux refuses to flush the directories of its process file system, as some shared file systems do.
        let dir = Path::new("/proc/self");
        let refused = File::open(dir).and_then(|dir| dir.sync_all()).expect_err("there is nothing to flush");
        assert_eq!(Errno::from_io_error(&refused), Some(Errno::INVAL));
        assert!(sync_dir(dir).is_ok());
        assert!(sync_dir(Path::new("/proc/self/nothing")).is_err());
    }
}
