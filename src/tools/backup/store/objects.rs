//! The files of a backup location, in a directory or a bucket. All calls block.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetResultPayload, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt};
use tokio::runtime::{Builder, Runtime};

use super::bucket::{Bucket, BucketAddress, ResumedDownload, split_address};
use super::encryption::AgeIdentities;

/// Folders of files. A file appears atomically.
///
/// The methods must not be called from an async task: they wait on a runtime of their own.
#[derive(Clone, Debug)]
pub(super) struct Objects {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) prefix: Path,
    pub(super) backend: Backend,
    /// The keys for reading encrypted files.
    pub(super) identities: AgeIdentities,
    pub(super) runtime: Arc<Runtime>,
}

/// Where the files are.
#[derive(Clone, Debug)]
pub(super) enum Backend {
    Directory(PathBuf),
    Bucket(Arc<Bucket>),
}

/// A file in the listing of a folder.
pub(super) struct StoredFile {
    pub(super) name: String,
    pub(super) bytes: u64,
    /// How long ago it was written.
    pub(super) age: Duration,
}

impl Objects {
    /// Opens a directory, or a bucket such as `s3://BUCKET/PREFIX`. Nothing is sent to a bucket yet.
    pub(super) fn open(address: &str) -> io::Result<Self> {
        let runtime = Arc::new(Builder::new_current_thread().enable_all().build()?);
        let identities = AgeIdentities::default();
        let Some(BucketAddress { scheme, name, prefix }) = split_address(address) else {
            let directory = existing_directory(address)?;
            // Some shared file systems cannot flush directories, and every write would fail.
            let can_flush = File::open(directory).and_then(|directory| directory.sync_all()).is_ok();
            let store = Arc::new(LocalFileSystem::new_with_prefix(directory)?.with_fsync(can_flush));
            let backend = Backend::Directory(directory.to_owned());
            return Ok(Self { store, prefix: Path::default(), backend, identities, runtime });
        };
        let prefix = Path::parse(prefix).map_err(invalid)?;
        let bucket = Arc::new(Bucket::open(scheme, name, Arc::clone(&runtime))?);
        Ok(Self { store: bucket.store(), prefix, backend: Backend::Bucket(bucket), identities, runtime })
    }

    /// Waits for a request to the store.
    pub(super) fn wait<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(request).map_err(|error| match &self.backend {
            Backend::Bucket(bucket) => bucket.explain(&error),
            Backend::Directory(_) => error.into(),
        })
    }

    /// The names of the folders.
    pub(super) fn folders(&self) -> io::Result<Vec<String>> {
        let list = self.list(&self.prefix)?;
        Ok(list.common_prefixes.iter().filter_map(|path| path.filename().map(str::to_owned)).collect())
    }

    /// The length of a file. Returns `None` if there is none.
    pub(super) fn size(&self, folder: &str, name: &str) -> io::Result<Option<u64>> {
        match &self.backend {
            Backend::Bucket(bucket) => bucket.size(&self.path(folder, name)),
            Backend::Directory(directory) => match fs::metadata(directory.join(folder).join(name)) {
                Ok(metadata) => Ok(Some(metadata.len())),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            },
        }
    }

    /// The files in a folder.
    pub(super) fn files(&self, folder: &str) -> io::Result<Vec<StoredFile>> {
        let list = self.list(&self.prefix.clone().join(folder))?;
        let now_ms = Timestamp::now().as_millisecond();
        let stored = |file: &ObjectMeta| {
            let age_ms = now_ms.saturating_sub(file.last_modified.timestamp_millis());
            Some(StoredFile {
                name: file.location.filename()?.to_owned(),
                bytes: file.size,
                age: Duration::from_millis(age_ms.try_into().unwrap_or(0)),
            })
        };
        Ok(list.objects.iter().filter_map(stored).collect())
    }

    fn list(&self, path: &Path) -> io::Result<ListResult> {
        match &self.backend {
            Backend::Bucket(bucket) => bucket.list(path),
            Backend::Directory(_) => self.wait(self.store.list_with_delimiter(Some(path))),
        }
    }

    /// Opens a file. Returns its length, too.
    pub(super) fn read(&self, folder: &str, name: &str) -> io::Result<(u64, Box<dyn Read + Send>)> {
        let path = self.path(folder, name);
        if let Backend::Bucket(bucket) = &self.backend {
            let download = match ResumedDownload::begin(bucket, &path) {
                // The library believes these at once, but a gateway or a replica can be wrong for a moment.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                    ResumedDownload::begin(bucket, &path)?
                }
                other => other?,
            };
            return Ok((download.size(), Box::new(download)));
        }
        let result = self.wait(self.store.get(&path))?;
        match result.payload {
            GetResultPayload::File(file, _) => Ok((result.meta.size, Box::new(file))),
            GetResultPayload::Stream(_) => Err(invalid(format!("{path} is not a file"))),
        }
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
    split_address(address).is_some()
}

fn existing_directory(path: &str) -> io::Result<&FilePath> {
    if path.contains("://") {
        return Err(invalid(format!(
            "{path} is neither a directory nor a bucket: expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        )));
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
