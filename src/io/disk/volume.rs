//! The size and the free space of the file system that holds a directory.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;

use zkd_core::files::DiskSpace;

use super::directory::Directory;

/// The most that is left free for small files, bytes.
const FLOOR_BYTES_MAX: u64 = 2 << 20;
/// With fewer free inodes a volume is short of them, unless they are a tenth of all.
const INODES_MIN: u64 = 100;

/// A file system at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Volume {
    /// The bytes that this process can still write.
    pub free: u64,
    /// Its size in bytes.
    pub total: u64,
    /// Its device number.
    pub device: u64,
    /// How many more files can be created, if that number is limited and nearly used up.
    pub last_inodes: Option<u64>,
}

impl Volume {
    /// Stands in for a file system that does not report its size. It never runs short.
    const UNLIMITED: Self = Self { free: 1 << 56, total: 1 << 56, device: 0, last_inodes: None };

    /// The volume that holds an open file or directory.
    pub(super) fn of(file: &File) -> Self {
        let (Ok(stats), Ok(metadata)) = (rustix::fs::fstatvfs(file), file.metadata()) else { return Self::UNLIMITED };
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize).min(Self::UNLIMITED.total);
        let is_root = rustix::process::geteuid().is_root();
        let free =
            if is_root { blocks_for_root(stats.f_blocks, stats.f_bfree, stats.f_bavail) } else { stats.f_bavail };
        // File systems without a limit report 0 inodes.
        let last_inodes = Some(stats.f_favail).filter(|free| *free < INODES_MIN.min(stats.f_files.div_ceil(10)));
        match bytes(stats.f_blocks) {
            0 => Self::UNLIMITED,
            total => Self { free: bytes(free), total, device: metadata.dev(), last_inodes },
        }
    }

    /// The bytes that the log and the reserve leave free for the epoch files and the other small files.
    #[must_use]
    pub fn floor(self) -> u64 {
        (self.total / 16).min(FLOOR_BYTES_MAX)
    }

    /// The free bytes above the [`floor`](Self::floor).
    #[must_use]
    pub fn room(self) -> u64 {
        self.free.saturating_sub(self.floor())
    }

    /// Whether both draw on the same free space. Directories with quotas of their own share a device, but differ in size.
    #[must_use]
    pub fn is_shared_with(self, other: Self) -> bool {
        (self.device, self.total) == (other.device, other.total)
    }
}

impl Directory {
    /// The space of the volume that holds this directory.
    ///
    /// # Errors
    /// If the file system does not report it.
    pub fn space(&self) -> io::Result<DiskSpace> {
        let stats = rustix::fs::fstatvfs(self.handle())?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
        Ok(DiskSpace { free_bytes: bytes(stats.f_bavail), total_bytes: bytes(stats.f_blocks) })
    }
}

/// The blocks that root can write. Of the `free` blocks that are not `available` to everybody, ext4 keeps 2 % of the volume, at
/// most 4096, for its own metadata. That is more than the [`floor`](Volume::floor).
fn blocks_for_root(total: u64, free: u64, available: u64) -> u64 {
    free.saturating_sub((total / 50).min(4096)).max(available)
}

/// Whether an error says that a volume or a quota is full.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// The space that a file takes, bytes. Holes take none.
pub(super) fn allocated_bytes(metadata: &fs::Metadata) -> u64 {
    metadata.blocks().saturating_mul(512)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_cannot_use_the_blocks_that_ext4_keeps_for_itself() {
        assert_eq!(blocks_for_root(250_000, 4096, 0), 0);
        assert_eq!(blocks_for_root(50_000, 3000, 0), 2000, "the blocks that are kept for root");
        assert_eq!(blocks_for_root(50_000, 3000, 3000), 3000, "a file system that keeps none");
    }
}
