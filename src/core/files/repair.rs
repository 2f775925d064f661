//! The changes of files in a repair (rule R4 of docs/internals/replication.md).

use std::io::{self, ErrorKind};

use tracing::warn;

use super::set_aside::{keep_replaced, set_aside};
use super::{ServerFiles, SharedDisk, suspect_tree};
use crate::database::storage::disk::write_text;
use crate::database::storage::epochs::EpochFile;
use crate::database::storage::flushed_zxid::create_flushed;
use crate::database::storage::repair::{REPAIR_MARKER, RepairStep};
use crate::database::storage::{Dir, Disk};
use crate::time::WallTime;

impl<D: SharedDisk> ServerFiles<D> {
    pub(super) fn repair(&self, step: &RepairStep, wall: WallTime) -> io::Result<()> {
        let disk = &*self.disk;
        match step {
            RepairStep::Begin(history, accepted) => {
                write_text(
                    disk,
                    REPAIR_MARKER,
                    "This server is getting its database from a leader. Its files are incomplete.\n",
                )?;
                history.save(disk)?;
                write_text(disk, EpochFile::Accepted.name(), &accepted.to_string())
            }
            RepairStep::SetAside => self.while_removing(|| set_aside(disk, wall)),
            RepairStep::Finish => {
                create_flushed(disk)?;
                suspect_tree::record(disk, false)?;
                remove_marker(disk)
            }
            RepairStep::KeepReplaced => {
                if let Err(error) = keep_replaced(disk, wall) {
                    warn!(%error, "cannot keep the old snapshots and logs; copy version-2 before a purge removes them");
                }
                Ok(())
            }
        }
    }
}

pub(super) fn remove_marker(disk: &dyn Disk) -> io::Result<()> {
    match disk.remove(Dir::Snapshots, REPAIR_MARKER) {
        Ok(()) => disk.sync_dir(Dir::Snapshots),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
