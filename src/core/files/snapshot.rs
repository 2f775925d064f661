//! Writes the snapshot files of a running server.

use std::io::{self, Write};

use super::{FileError, ServerDisk, ServerFiles, SharedDisk};
use crate::database::storage::disk::is_full;
use crate::database::storage::snapshot::{SnapshotWriter, Trailer};
use crate::database::storage::snapshot_files::SnapshotFile;
use crate::database::storage::{Dir, Disk};
use crate::database::tree::WalkProgress;
use crate::replication::peer::SnapshotStart;
use crate::wire::ids::Zxid;

/// How many bytes of the tree are encoded under one shared lock. Txns are not applied meanwhile.
pub const SNAPSHOT_STEP_BYTES: usize = 16 * 1024;

impl<D: SharedDisk> ServerFiles<D> {
    /// Writes a snapshot that the peer has begun, and returns its size in bytes. `walk` encodes the next part of the tree.
    ///
    /// # Errors
    /// Disk errors, and a walk that is lost. After a wait for space, the caller goes on with
    /// [`write_unchanging`](Self::write_unchanging), because a walk cannot be repeated.
    pub fn write_snapshot(
        &self,
        start: &SnapshotStart,
        walk: &mut dyn FnMut(&mut Vec<u8>) -> WalkProgress,
    ) -> Result<u64, FileError> {
        let settings = &self.config.settings;
        let file = SnapshotFile::new(start.zxid, settings.snapshot_compression);
        let trailer = Trailer { digest: start.digest, last_zxid: settings.snapshot_last_zxid.then_some(start.zxid) };
        let mut fill = |out: &mut dyn Write| {
            let mut out = SnapshotWriter::begin(out, file.compression)?;
            out.write_body(&start.head)?;
            write_tree(&mut out, &mut |step| Ok(walk(step)))?;
            out.finish(&trailer).map(drop)
        };
        // The empty database of a first start is not worth large buffers.
        let written = if start.blocks_txns && start.zxid > Zxid::ZERO {
            self.disk.replace_urgently(&file.name, &mut fill)
        } else {
            self.disk.replace(Dir::Snapshots, &file.name, &mut fill)
        };
        let bytes = written.map_err(|cause| FileError { awaits_space: start.blocks_txns && is_full(&cause), cause })?;
        // Before the peer learns of the snapshot: after that, the snapshot may be removed together with a part of the log.
        self.note_durable(start.zxid);
        self.write_last_logged();
        Ok(bytes)
    }

    /// Writes a database that stays at `zxid` meanwhile, with a walk of its own.
    ///
    /// # Errors
    /// Disk errors.
    pub fn write_unchanging(&self, zxid: Zxid) -> Result<u64, FileError> {
        let mut head = Vec::new();
        let snapshot = self.database.write().begin_transfer(&mut head);
        let digest = self.database.read().snapshot_digest();
        let start = SnapshotStart { snapshot, zxid, digest, head, blocks_txns: true };
        let mut walk = |step: &mut _| self.database.read().continue_snapshot(snapshot, SNAPSHOT_STEP_BYTES, step);
        let written = self.write_snapshot(&start, &mut walk);
        self.database.write().end_snapshot(snapshot);
        written
    }
}

/// Writes what `walk` encodes, until it is done.
pub(super) fn write_tree(
    out: &mut SnapshotWriter<&mut dyn Write>,
    walk: &mut dyn FnMut(&mut Vec<u8>) -> io::Result<WalkProgress>,
) -> io::Result<()> {
    let mut step = Vec::with_capacity(2 * SNAPSHOT_STEP_BYTES);
    loop {
        step.clear();
        let progress = walk(&mut step)?;
        out.write_body(&step)?;
        match progress {
            WalkProgress::More => {}
            WalkProgress::Done => return Ok(()),
            WalkProgress::Lost => {
                return Err(io::Error::other("the database was replaced, or has changed too much meanwhile"));
            }
        }
    }
}
