//! The files of a backup location, in a directory or an S3 bucket. All calls block.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetResultPayload, ObjectStore, ObjectStoreExt};
use tokio::runtime::{Builder, Runtime};

/// The beginning of the address of a bucket.
const S3: &str = "s3://";

/// Folders of files. A file appears atomically.
///
/// The methods must not be called from an async task: they wait on a runtime of their own.
#[derive(Clone, Debug)]
pub(super) struct Objects {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) prefix: Path,
    /// `None` for a bucket.
    pub(super) directory: Option<PathBuf>,
    pub(super) runtime: Arc<Runtime>,
}

impl Objects {
    /// Opens a directory, or `s3://BUCKET/PREFIX`. Nothing is sent to a bucket yet.
    pub(super) fn open(address: &str) -> io::Result<Self> {
        let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
        let Some(bucket) = address.strip_prefix(S3) else {
            let directory = existing_directory(address)?;
            // Some shared file systems cannot flush directories, and every write would fail.
            let can_flush = File::open(directory).and_then(|directory| directory.sync_all()).is_ok();
            let store = LocalFileSystem::new_with_prefix(directory)?.with_fsync(can_flush);
            let directory = Some(directory.to_owned());
            return Ok(Self { store: Arc::new(store), prefix: Path::default(), directory, runtime });
        };
        let (bucket, prefix) = bucket.split_once('/').unwrap_or((bucket, ""));
        if bucket.is_empty() {
            return Err(invalid(format!("{address} names no bucket; expected s3://BUCKET/PREFIX")));
        }
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
        // An endpoint without TLS is used only if the operator names one.
        if builder.get_config_value(&AmazonS3ConfigKey::Endpoint).is_some_and(|url| url.starts_with("http://")) {
            builder = builder.with_allow_http(true);
        }
        let prefix = Path::parse(prefix.trim_end_matches('/')).map_err(invalid)?;
        Ok(Self { store: Arc::new(builder.build()?), prefix, directory: None, runtime })
    }

    /// The names of the folders.
    pub(super) fn folders(&self) -> io::Result<Vec<String>> {
        let list = self.runtime.block_on(self.store.list_with_delimiter(Some(&self.prefix)))?;
        Ok(list.common_prefixes.iter().filter_map(|path| path.filename().map(str::to_owned)).collect())
    }

    /// Opens a file. Returns its length, too.
    pub(super) fn read(&self, folder: &str, name: &str) -> io::Result<(u64, Box<dyn Read + Send>)> {
        let result = self.runtime.block_on(self.store.get(&self.path(folder, name)))?;
        let size = result.meta.size;
        Ok(match result.payload {
            GetResultPayload::File(file, _) => (size, Box::new(file)),
            GetResultPayload::Stream(pieces) => {
                (size, Box::new(StreamReader { pieces, piece: Bytes::new(), runtime: Arc::clone(&self.runtime) }))
            }
        })
    }

    /// Reads a whole file of at most `bytes_max` bytes. Returns `None` if there is none.
    pub(super) fn read_small(&self, folder: &str, name: &str, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        let (size, file) = match self.read(folder, name) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        if size > bytes_max {
            return Err(invalid(format!("it has {size} bytes, which exceeds the limit of {bytes_max}")));
        }
        let mut bytes = Vec::new();
        file.take(bytes_max).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    pub(super) fn path(&self, folder: &str, name: &str) -> Path {
        self.prefix.clone().join(folder).join(name)
    }
}

/// Whether an address names a bucket, and not a directory.
pub(super) fn is_bucket(address: &str) -> bool {
    address.starts_with(S3)
}

fn existing_directory(path: &str) -> io::Result<&FilePath> {
    if path.contains("://") {
        return Err(invalid(format!("{path} is neither a directory nor s3://BUCKET/PREFIX")));
    }
    let path = FilePath::new(path);
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => Ok(path),
        Ok(_) => Err(io::Error::new(ErrorKind::NotADirectory, format!("{} is not a directory", path.display()))),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot open {}: {error}", path.display()))),
    }
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, error)
}

/// Reads a download.
struct StreamReader {
    pieces: BoxStream<'static, object_store::Result<Bytes>>,
    piece: Bytes,
    runtime: Arc<Runtime>,
}

impl Read for StreamReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.runtime.block_on(self.pieces.next()) {
                Some(piece) => self.piece = piece?,
                None => return Ok(0),
            }
        }
        let count = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..count]);
        Ok(count)
    }
}
