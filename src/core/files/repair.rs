//! The changes of files in a repair (rule R4 of docs/internals/replication.md).

use std::io::{self, ErrorKind};

use super::set_aside::{keep_for_good, keep_replaced, set_aside};
use super::truncate::plan_cleanup_after_snapshot;
use super::{FileError, ServerFiles, SharedDisk, suspect_tree};
use crate::database::storage::disk::write_text;
use crate::database::storage::epochs::EpochFile;
use crate::database::storage::flushed_zxid::create_flushed;
use crate::database::storage::repair::{REPAIR_MARKER, RepairStep};
use crate::database::storage::{Dir, Disk};
use crate::time::WallTime;

impl<D: SharedDisk> ServerFiles<D> {
    pub(super) fn repair(&self, step: &RepairStep, wall: WallTime) -> Result<(), FileError> {
        let disk = &*self.disk;
        let changed = match step {
            RepairStep::Begin(history, accepted) => write_text(
                disk,
                REPAIR_MARKER,
                "This server is getting its database from a leader. Its files are incomplete.\n",
            )
            .and_then(|()| history.save(disk))
            .and_then(|()| write_text(disk, EpochFile::Accepted.name(), &accepted.to_string())),
            RepairStep::SetAside => self.while_removing(|| set_aside(disk, wall)),
            RepairStep::Finish => {
                create_flushed(disk).and_then(|()| suspect_tree::record(disk, None)).and_then(|()| remove_marker(disk))
            }
            RepairStep::KeepReplaced => return keep_replaced(disk, wall).map_err(FileError::awaiting_space),
            RepairStep::KeepTxnsAfter(zxid) => {
                let plan = plan_cleanup_after_snapshot(disk, *zxid, self.config.recovery.body_bytes_max)?;
                return keep_for_good(disk, &plan, Some(*zxid), wall).map_err(FileError::awaiting_space);
            }
        };
        Ok(changed.map_err(|error| io::Error::other(format!("cannot replace the damaged files: {error}")))?)
    }
}

pub(super) fn remove_marker(disk: &dyn Disk) -> io::Result<()> {
    match disk.remove(Dir::Snapshots, REPAIR_MARKER) {
        Ok(()) => disk.sync_dir(Dir::Snapshots),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
