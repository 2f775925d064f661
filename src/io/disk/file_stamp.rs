//! What tells a snapshot or log from another one that a program has put under its name.

use std::hash::{Hash, Hasher};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::time::{SystemTime, UNIX_EPOCH};

use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::txn_log::LogOrigin;

use super::directory::Directory;

/// It stays the same while the server appends to a log. It changes if the file is replaced, or overwritten as by `cp`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileStamp {
    identity: u64,
    content: Content,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Content {
    Log(Option<LogOrigin>),
    Snapshot { bytes: u64, modified: SystemTime },
}

impl Hash for FileStamp {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity.hash(state);
    }
}

impl FileStamp {
    /// Whether this is a log that has a txn. One that was emptied is nobody's data.
    pub(super) const fn is_log_with_txn(&self) -> bool {
        matches!(self.content, Content::Log(Some(_)))
    }

    pub(super) fn of(dir: &Directory, name: &str) -> io::Result<Self> {
        let content = if LogFile::parse(name).is_some() {
            Content::Log(origin_of(dir, name))
        } else {
            let metadata = dir.open_file(name)?.metadata()?;
            Content::Snapshot { bytes: metadata.len(), modified: metadata.modified()? }
        };
        Ok(Self { identity: identity_of(dir, name)?, content })
    }
}

/// Inode numbers are reused, and not every file system has the time of creation. So this has both.
pub(super) fn identity_of(dir: &Directory, name: &str) -> io::Result<u64> {
    let metadata = dir.open_file(name)?.metadata()?;
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Ok(metadata.ino().rotate_left(32) ^ created.unwrap_or_default().as_nanos() as u64)
}

/// How a log begins. `None` if it has no txn.
pub(super) fn origin_of(dir: &Directory, log: &str) -> Option<LogOrigin> {
    let mut start = [0; LogOrigin::BYTES];
    dir.open_file(log).and_then(|mut file| file.read_exact(&mut start)).ok()?;
    LogOrigin::parse(&start)
}
