//! Writes a new object: with one request if it is small, and otherwise in pieces.

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt};

use super::{Bucket, names, no_free_name};

/// An upload to a bucket. If this is dropped before it is finished, nothing stays.
pub(in super::super) struct ObjectUpload {
    bucket: Arc<Bucket>,
    folder: Path,
    name: String,
    piece_bytes: usize,
    piece: Vec<u8>,
    sent: u64,
    /// `None` before the first piece, and after the last.
    multipart: Option<Box<dyn MultipartUpload>>,
}

impl ObjectUpload {
    /// Nothing is sent until more than `piece_bytes` were written.
    pub(in super::super) fn new(bucket: &Arc<Bucket>, folder: Path, name: &str, piece_bytes: usize) -> Self {
        let bucket = Arc::clone(bucket);
        let name = name.to_owned();
        Self { bucket, folder, name, piece_bytes, piece: Vec::new(), sent: 0, multipart: None }
    }

    /// Makes the object visible. Returns its name, which has more leading zeros if the first choice was taken.
    pub(in super::super) fn finish(mut self) -> io::Result<String> {
        if self.multipart.is_none() {
            return self.bucket.create(&self.folder, &self.name, &mem::take(&mut self.piece).into());
        }
        self.send_piece()?;
        // The library cannot make the last request conditional.
        let path = self.path();
        if self.bucket.size(&path)?.is_some() {
            return Err(io::Error::other("another process has stored a file of this name in the meantime"));
        }
        if let Some(multipart) = &mut self.multipart
            && let Err(error) = self.bucket.runtime.block_on(multipart.complete())
            // If only the response was lost, the repeated request finds no such upload.
            && self.bucket.size(&path).ok() != Some(Some(self.sent))
        {
            return Err(self.bucket.explain(&error));
        }
        self.multipart = None;
        Ok(mem::take(&mut self.name))
    }

    fn path(&self) -> Path {
        self.folder.clone().join(self.name.as_str())
    }

    fn send_piece(&mut self) -> io::Result<()> {
        let piece = Bytes::from(mem::take(&mut self.piece));
        self.sent += piece.len() as u64;
        if let Some(multipart) = &mut self.multipart {
            let sent = self.bucket.runtime.block_on(multipart.put_part(piece.into()));
            return sent.map_err(|error| self.bucket.explain(&error));
        }
        self.name = self.free_name()?;
        let path = self.path();
        // A provider that needs checksums refuses the first piece, and the upload must begin again.
        let begun = self.bucket.write(|store| {
            self.bucket.runtime.block_on(async {
                let mut multipart = store.put_multipart(&path).await?;
                if let Err(error) = multipart.put_part(piece.clone().into()).await {
                    let _left_to_lifecycle_rules = multipart.abort().await;
                    return Err(error);
                }
                Ok(multipart)
            })
        });
        self.multipart = Some(begun.map_err(|error| self.bucket.explain(&error))?);
        Ok(())
    }

    fn free_name(&self) -> io::Result<String> {
        for name in names(&self.name) {
            if self.bucket.size(&self.folder.clone().join(name.as_str()))?.is_none() {
                return Ok(name);
            }
        }
        Err(no_free_name())
    }
}

impl Write for ObjectUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == self.piece_bytes && !bytes.is_empty() {
            self.send_piece()?;
        }
        let count = bytes.len().min(self.piece_bytes - self.piece.len());
        self.piece.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        if let Some(multipart) = &mut self.multipart {
            let _left_to_lifecycle_rules = self.bucket.runtime.block_on(multipart.abort());
        }
    }
}
