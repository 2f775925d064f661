//! Writes whole files. After a crash either the old or the new file is there, never a part of one.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use zkd_core::database::storage::disk::temporary_name;

use super::direct_io::{DirectWriter, PieceSize};
use super::directory::Directory;
use super::own_files::{create_file, create_file_like};

/// See [`Disk::replace`](zkd_core::database::storage::Disk::replace).
pub(super) fn replace(
    dir: &Directory,
    name: &str,
    fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<u64> {
    let mut file = NewFile::create(dir, name)?;
    fill(&mut file)?;
    file.finish()
}

/// Writes a small file, in place of any other of that name.
pub fn write_file(dir: &Directory, name: &str, bytes: &[u8]) -> io::Result<()> {
    replace(dir, name, &mut |out| out.write_all(bytes)).map(drop)
}

/// Replaces a file `path` that does not belong to the database. It gets the permissions of the file `like`, and also its
/// owner if root writes it.
///
/// # Errors
/// File system errors.
pub fn replace_file(path: &Path, like: &Path, bytes: &[u8]) -> io::Result<()> {
    let (dir, name) = Directory::of_file(path)?;
    let out = create_file_like(&dir, &temporary_name(name), like)?;
    let mut file = NewFile::new(&dir, name, out, PieceSize::Small);
    file.write_all(bytes)?;
    file.finish().map(drop)
}

/// A file that is being written. It gets its final name when it is complete. If this value is dropped first, the file is
/// removed.
#[derive(Debug)]
pub struct NewFile {
    dir: Directory,
    name: String,
    temporary: String,
    /// `None` after the end.
    out: Option<DirectWriter>,
}

impl NewFile {
    /// Begins to write the file `name`, which will replace any existing file of that name.
    ///
    /// # Errors
    /// File system errors.
    pub fn create(dir: &Directory, name: &str) -> io::Result<Self> {
        Self::create_in_pieces(dir, name, PieceSize::Small)
    }

    pub(super) fn create_in_pieces(dir: &Directory, name: &str, piece_size: PieceSize) -> io::Result<Self> {
        Ok(Self::new(dir, name, create_file(dir, &temporary_name(name))?, piece_size))
    }

    fn new(dir: &Directory, name: &str, file: File, piece_size: PieceSize) -> Self {
        let out = Some(DirectWriter::new(file, piece_size));
        Self { dir: dir.clone(), name: name.to_owned(), temporary: temporary_name(name), out }
    }

    /// Flushes the file and makes it visible. Returns its length in bytes.
    ///
    /// # Errors
    /// File system errors. The file that was there before then stays.
    pub fn finish(mut self) -> io::Result<u64> {
        let written = self.out.take().map_or(Ok(0), DirectWriter::finish);
        let published = written.and_then(|bytes| self.publish(bytes).map(|()| bytes));
        let bytes = published.inspect_err(|_| self.remove())?;
        self.dir.sync()?;
        Ok(bytes)
    }

    fn publish(&self, written: u64) -> io::Result<()> {
        let size = self.dir.facts(&self.temporary)?.bytes;
        if size != written {
            let path = self.dir.describe(&self.temporary);
            return Err(io::Error::other(format!("{path} has {size} bytes, {written} were written")));
        }
        self.dir.rename(&self.temporary, &self.name)
    }

    fn remove(&self) {
        // Another error tells what happened. If the file cannot be removed now, the next start removes it.
        let _ = self.dir.remove(&self.temporary);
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
