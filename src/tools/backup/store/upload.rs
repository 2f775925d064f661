//! Writes files of a backup location.

use std::error::Error;
use std::fs;
use std::io::{self, Write};

use zkd_io::disk::{Directory, NewFile, sync_dir};

use super::bucket::ObjectUpload;
use super::objects::{Backend, Objects};

/// A large file is sent to a bucket in pieces of this size, in bytes. S3 takes 10,000 of them.
const PIECE_BYTES: usize = 16 << 20;

impl Objects {
    /// Begins to write a large file. There is none until [`Upload::finish`] returns.
    pub(super) fn upload(&self, folder: &str, name: &str) -> io::Result<Upload> {
        if let Backend::Directory(location) = &self.backend {
            fs::create_dir_all(location.join(folder))?;
            sync_dir(location)?;
        }
        self.begin_upload(folder, name, PIECE_BYTES)
    }

    /// Begins to write a small file. Its folder is not created, so one that was moved away does not come back.
    pub(super) fn upload_small(&self, folder: &str, name: &str) -> io::Result<Upload> {
        // Only a single request can be conditional.
        self.begin_upload(folder, name, usize::MAX)
    }

    fn begin_upload(&self, folder: &str, name: &str, piece_bytes: usize) -> io::Result<Upload> {
        let target = match &self.backend {
            Backend::Bucket(bucket) => {
                UploadTarget::Object(ObjectUpload::new(bucket, self.prefix.clone().join(folder), name, piece_bytes))
            }
            Backend::Directory(location) => {
                let file = Directory::open(&location.join(folder)).and_then(|dir| NewFile::create(&dir, name));
                UploadTarget::File(file.map_err(|error| cannot_write(folder, name, &error))?)
            }
        };
        Ok(Upload { target, folder: folder.to_owned(), name: name.to_owned() })
    }
}

/// A file that is being written. If this is dropped before it is finished, nothing stays.
pub(super) struct Upload {
    target: UploadTarget,
    folder: String,
    name: String,
}

enum UploadTarget {
    /// Backups are often on the disk of a server. [`NewFile`] writes in small pieces, which the server's log hardly notices.
    File(NewFile),
    Object(ObjectUpload),
}

impl Upload {
    /// Makes the file visible, atomically, and returns its name. In a bucket, a name that is taken gets another leading zero.
    pub(super) fn finish(self) -> io::Result<String> {
        let finished = match self.target {
            UploadTarget::File(file) => file.finish().map(|_| self.name.clone()),
            UploadTarget::Object(upload) => upload.finish(),
        };
        finished.map_err(|error| cannot_write(&self.folder, &self.name, &error))
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = match &mut self.target {
            UploadTarget::File(file) => file.write(bytes),
            UploadTarget::Object(upload) => upload.write(bytes),
        };
        written.map_err(|error| cannot_write(&self.folder, &self.name, &error))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn cannot_write(folder: &str, name: &str, error: &dyn Error) -> io::Error {
    io::Error::other(format!("cannot write {folder}/{name}: {error}"))
}
