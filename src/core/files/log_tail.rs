//! Removes the trace of a crash from the end of the log.
//!
//! A write that was interrupted was never acknowledged. But a disk that has lost a flushed block leaves the same trace, so the bytes
//! that may hold whole txns are kept first.

use std::io::{self, Read};

use super::ServerDisk;
use super::set_aside::{DISCARDED_PREFIX, has_room};
use crate::database::storage::log_files::{Tail, TailKind};
use crate::database::storage::recovery::RecoveryError;
use crate::database::storage::txn_log::HEADER_LENGTH;
use crate::database::storage::{Dir, Disk};

/// How many bytes are read at once.
const BLOCK_BYTES: usize = 64 << 10;

/// Whether the end of another log may be kept. These have their own bound, so that a kept database prevents no start after a power cut.
pub(super) fn has_room_for_tail(disk: &impl ServerDisk) -> io::Result<bool> {
    has_room(disk, Dir::Logs, &format!("{DISCARDED_PREFIX}log."))
}

impl Tail {
    /// Its good records must go too: the server will use their zxids for other txns.
    pub(super) const fn needs_cut(&self) -> bool {
        matches!(self.kind, TailKind::Torn | TailKind::BadRecord | TailKind::Reordered)
    }

    /// Cuts off an incomplete or damaged last write. A file without any other record is removed.
    pub(super) fn cut(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.offset > HEADER_LENGTH as u64 {
            return disk.truncate(Dir::Logs, &self.file, self.offset);
        }
        disk.remove(Dir::Logs, &self.file)?;
        disk.sync_dir(Dir::Logs)
    }

    /// Copies the bytes after the last good record to a file beside the log, unless they are only a part of one record. Returns its
    /// name.
    pub(super) fn keep(&self, disk: &dyn Disk, has_room: bool) -> Result<Option<String>, RecoveryError> {
        if matches!(self.kind, TailKind::Clean | TailKind::Torn) {
            return Ok(None);
        }
        let open = || disk.open(Dir::Logs, &self.file, self.offset);
        let length = length_without_padding(open()?)?;
        let mut checksum = crc32fast::Hasher::new();
        each_block(open()?.take(length), |block| checksum.update(block))?;
        // With the checksum in the name, a start that finds the same end again keeps no second copy.
        let name = format!("{DISCARDED_PREFIX}{}.from-{}.{:08x}", self.file, self.offset, checksum.finalize());
        if disk.size(Dir::Logs, &name).is_err() {
            if !has_room {
                return Err(RecoveryError::NoRoom { log: self.file.clone() });
            }
            disk.replace(Dir::Logs, &name, &mut |out| io::copy(&mut open()?.take(length), out).map(drop))?;
        }
        Ok(Some(name))
    }
}

fn length_without_padding(source: impl Read) -> io::Result<u64> {
    let mut length = 0;
    let mut offset = 0;
    each_block(source, |block| {
        if let Some(at) = block.iter().rposition(|byte| *byte != 0) {
            length = offset + at as u64 + 1;
        }
        offset += block.len() as u64;
    })?;
    Ok(length)
}

fn each_block(mut source: impl Read, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
    let mut block = vec![0; BLOCK_BYTES];
    loop {
        match source.read(&mut block)? {
            0 => return Ok(()),
            count => visit(&block[..count]),
        }
    }
}
