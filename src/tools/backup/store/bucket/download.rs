//! Reads an object, and resumes where a connection broke. The library does that only ten times, and only in the first minutes.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStoreExt};

use super::Bucket;

/// The pause after an attempt to resume has failed.
const PAUSE: Duration = Duration::from_secs(1);

/// A download that goes on for as long as it makes progress.
pub(in super::super) struct ResumedDownload {
    bucket: Arc<Bucket>,
    meta: ObjectMeta,
    /// `None` after the connection broke.
    pieces: Option<BoxStream<'static, object_store::Result<Bytes>>>,
    piece: Bytes,
    received: u64,
}

impl ResumedDownload {
    pub(in super::super) fn begin(bucket: &Arc<Bucket>, path: &Path) -> io::Result<Self> {
        let result = bucket.runtime.block_on(bucket.store.get(path)).map_err(|error| bucket.explain(&error))?;
        let meta = result.meta.clone();
        let pieces = Some(result.into_stream());
        Ok(Self { bucket: Arc::clone(bucket), meta, pieces, piece: Bytes::new(), received: 0 })
    }

    /// The length of the object.
    pub(in super::super) const fn size(&self) -> u64 {
        self.meta.size
    }

    fn next_piece(&mut self) -> io::Result<Bytes> {
        let mut pieces = match self.pieces.take() {
            Some(pieces) => pieces,
            None => self.resume()?,
        };
        let piece =
            self.bucket.runtime.block_on(pieces.next()).ok_or_else(|| io::Error::other("the response ended"))?;
        let piece = piece.map_err(|error| self.bucket.explain(&error))?;
        self.pieces = Some(pieces);
        self.received += piece.len() as u64;
        Ok(piece)
    }

    fn resume(&self) -> io::Result<BoxStream<'static, object_store::Result<Bytes>>> {
        let options = GetOptions { range: Some(GetRange::Offset(self.received)), ..GetOptions::default() };
        let result = self.bucket.runtime.block_on(self.bucket.store.get_opts(&self.meta.location, options));
        let result = result.map_err(|error| self.bucket.explain(&error))?;
        if (&result.meta.e_tag, result.meta.size) != (&self.meta.e_tag, self.meta.size) {
            return Err(io::Error::new(ErrorKind::NotFound, "the object was replaced in the meantime"));
        }
        Ok(result.into_stream())
    }
}

impl Read for ResumedDownload {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut failing_since: Option<Instant> = None;
        while self.piece.is_empty() && self.received < self.meta.size {
            match self.next_piece() {
                Ok(piece) => self.piece = piece,
                Err(_) if failing_since.is_none() => failing_since = Some(Instant::now()),
                Err(error)
                    if error.kind() == ErrorKind::Other
                        && failing_since.is_some_and(|since| since.elapsed() < self.bucket.retry_timeout) =>
                {
                    thread::sleep(PAUSE);
                }
                Err(error) => {
                    let received = self.received;
                    let size = self.meta.size;
                    return Err(io::Error::other(format!(
                        "the download broke off after {received} of {size} bytes: {error}"
                    )));
                }
            }
        }
        let count = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..count]);
        Ok(count)
    }
}
