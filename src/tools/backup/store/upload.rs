//! Writes and removes files of a backup location.

use std::error::Error;
use std::fs;
use std::io::{self, Write};
use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use jiff::Timestamp;
use object_store::{MultipartUpload, ObjectStoreExt};
use tokio::runtime::Runtime;

use super::objects::Objects;
use crate::disk::{NewFile, sync_dir};

/// A large file is sent to a bucket in pieces of this size, in bytes. S3 takes 10,000 of them.
const PIECE_BYTES: usize = 16 << 20;

impl Objects {
    /// Creates or replaces a file.
    pub(super) fn put(&self, folder: &str, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        let path = self.path(folder, name);
        self.runtime
            .block_on(self.store.put(&path, bytes.into()))
            .map_err(|error| cannot_write(folder, name, &error))?;
        Ok(())
    }

    /// Begins to write a large file. There is none until [`Upload::finish`] returns.
    pub(super) fn upload(&self, folder: &str, name: &str) -> io::Result<Upload> {
        if let Some(location) = &self.directory {
            fs::create_dir_all(location.join(folder))?;
            sync_dir(location)?;
            return Upload::file(location, folder, name);
        }
        let begun = self.runtime.block_on(self.store.put_multipart(&self.path(folder, name)));
        let upload = begun.map_err(|error| cannot_write(folder, name, &error))?;
        let (folder, name) = (folder.to_owned(), name.to_owned());
        let runtime = Arc::clone(&self.runtime);
        Ok(Upload::Object(ObjectUpload { upload: Some(upload), piece: Vec::new(), folder, name, runtime }))
    }

    /// Begins to write a part of the log into a folder that exists. There is none until [`Upload::finish`] returns.
    pub(super) fn upload_log(&self, folder: &str, name: &str) -> io::Result<Upload> {
        let Some(location) = &self.directory else {
            let (folder, name) = (folder.to_owned(), name.to_owned());
            return Ok(Upload::SmallObject { objects: self.clone(), folder, name, bytes: Vec::new() });
        };
        Upload::file(location, folder, name)
    }

    /// The names of all files in a folder, and how long ago each was written.
    pub(super) fn files(&self, folder: &str) -> io::Result<Vec<(String, Duration)>> {
        let path = self.prefix.clone().join(folder);
        let files: Vec<_> = self.runtime.block_on(self.store.list(Some(&path)).try_collect())?;
        let now = Timestamp::now().as_millisecond();
        let age = |written_ms: i64| Duration::from_millis(u64::try_from(now - written_ms).unwrap_or(0));
        let named = files.iter().filter_map(|file| {
            let name = file.location.filename()?.to_owned();
            Some((name, age(file.last_modified.timestamp_millis())))
        });
        Ok(named.collect())
    }

    /// Removes a file. It is not an error if there is none.
    pub(super) fn remove(&self, folder: &str, name: &str) -> io::Result<()> {
        match self.runtime.block_on(self.store.delete(&self.path(folder, name))) {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(io::Error::other(format!("cannot remove {folder}/{name}: {error}"))),
        }
    }

    /// Removes partial files left by a killed process. In a bucket they are invisible, and its lifecycle rules remove them.
    pub(super) fn remove_unfinished_files(&self, folder: &str) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        for entry in fs::read_dir(directory.join(folder))? {
            let entry = entry?;
            // While the local store writes a file, its name ends in # and a number. `NewFile` puts a word in front.
            let name = entry.file_name();
            let number = name.to_str().and_then(|name| name.rsplit_once('#')).map(|(_, number)| number);
            let is_temporary = name.to_str().is_some_and(|name| name.starts_with("tmp.log."));
            if is_temporary || number.is_some_and(|number| number.bytes().all(|b| b.is_ascii_digit())) {
                fs::remove_file(entry.path())?;
            }
        }
        // Remove the folder if it is empty. An error means that it still has files.
        let _not_empty = fs::remove_dir(directory.join(folder));
        Ok(())
    }
}

/// A file that is being written. If this is dropped before it is finished, nothing stays.
pub(super) enum Upload {
    /// Backups are often on the disk of a server. [`NewFile`] writes in small pieces, which the server's log hardly notices.
    File {
        file: NewFile,
        folder: String,
        name: String,
    },
    Object(ObjectUpload),
    /// It is sent to the bucket in one request at the end.
    SmallObject {
        objects: Objects,
        folder: String,
        name: String,
        bytes: Vec<u8>,
    },
}

impl Upload {
    fn file(location: &Path, folder: &str, name: &str) -> io::Result<Self> {
        let file = NewFile::create(&location.join(folder), name).map_err(|error| cannot_write(folder, name, &error))?;
        Ok(Self::File { file, folder: folder.to_owned(), name: name.to_owned() })
    }

    /// Makes the file visible, atomically.
    pub(super) fn finish(self) -> io::Result<()> {
        match self {
            Self::File { file, folder, name } => {
                file.finish().map(drop).map_err(|error| cannot_write(&folder, &name, &error))
            }
            Self::SmallObject { objects, folder, name, bytes } => objects.put(&folder, &name, bytes),
            Self::Object(upload) => upload.finish(),
        }
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::File { file, folder, name } => file.write(bytes).map_err(|error| cannot_write(folder, name, &error)),
            Self::SmallObject { bytes: collected, .. } => collected.write(bytes),
            Self::Object(upload) => upload.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An upload to a bucket.
pub(super) struct ObjectUpload {
    /// `None` once it is finished.
    upload: Option<Box<dyn MultipartUpload>>,
    piece: Vec<u8>,
    folder: String,
    name: String,
    runtime: Arc<Runtime>,
}

impl ObjectUpload {
    fn finish(mut self) -> io::Result<()> {
        self.send_piece()?;
        if let Some(upload) = &mut self.upload {
            let completed = self.runtime.block_on(upload.complete());
            completed.map_err(|error| cannot_write(&self.folder, &self.name, &error))?;
        }
        self.upload = None;
        Ok(())
    }

    fn send_piece(&mut self) -> io::Result<()> {
        let Some(upload) = &mut self.upload else { return Ok(()) };
        let sent = upload.put_part(mem::take(&mut self.piece).into());
        self.runtime.block_on(sent).map_err(|error| cannot_write(&self.folder, &self.name, &error))
    }
}

impl Write for ObjectUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..count]);
        if self.piece.len() == PIECE_BYTES {
            self.send_piece()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        if let Some(upload) = &mut self.upload {
            // If this fails, the next process removes what is left.
            let _ = self.runtime.block_on(upload.abort());
        }
    }
}

fn cannot_write(folder: &str, name: &str, error: &dyn Error) -> io::Error {
    io::Error::other(format!("cannot write {folder}/{name}: {error}"))
}
