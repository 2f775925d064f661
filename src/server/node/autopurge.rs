//! Keeps snapshots and logs from filling their volumes.
//!
//! Every server holds a reserve for its next snapshot, takes snapshots more often when space gets short, and warns. With
//! `autopurge.purgeInterval` it also removes old files: at that interval, and sooner if it needs the space.

mod space_keeper;
mod space_plan;
mod space_warnings;

use std::io;
use std::thread;

use self::space_keeper::SpaceKeeper;
use super::event_loop::EventLoopHandle;
use super::settings::ServerSettings;
use super::snapshot_writer::SnapshotTask;
use crate::database::storage::log_files::list_logs;
use crate::database::storage::retention::{Purge, purge};
use crate::database::storage::snapshot_files::{list_snapshots, looks_complete};
use crate::database::storage::{Dir, Disk};

/// Starts the thread that watches the free space and, if the configuration asks for it, removes old files.
pub(super) fn start_purging(
    settings: &ServerSettings,
    snapshots: &SnapshotTask,
    event_loop: &EventLoopHandle,
) -> io::Result<()> {
    let keeper = SpaceKeeper::new(settings, snapshots, event_loop);
    thread::Builder::new().name("disk-space".to_owned()).spawn(move || keeper.run()).map(drop)
}

/// Lists the files that are not needed to recover from any of the newest `keep` snapshots (ST-17). Snapshots that cannot be
/// read do not count as kept ones.
///
/// # Errors
/// If a directory cannot be read.
pub fn old_files(disk: &dyn Disk, keep: usize) -> io::Result<Purge> {
    let mut snapshots = Vec::new();
    for file in list_snapshots(disk)? {
        let is_complete = looks_complete(disk, &file).unwrap_or_else(|error| {
            tracing::warn!(
                name = file.name, %error,
                "cannot read this snapshot; it does not count towards autopurge.snapRetainCount"
            );
            false
        });
        snapshots.push((file, is_complete));
    }
    Ok(purge(&snapshots, &list_logs(disk)?, keep, None))
}

/// Removes the files. One that cannot be removed is logged, and stays. Returns whether all are gone.
fn remove_files(disk: &dyn Disk, old: &Purge) -> bool {
    let mut are_gone = true;
    // A snapshot marks where a sync from the leader has left a gap in the log, so it must be removed after the logs that precede
    // it.
    for (dir, names) in [(Dir::Logs, &old.logs), (Dir::Snapshots, &old.snapshots)] {
        for name in names {
            match disk.remove(dir, name) {
                Ok(()) => tracing::info!(name, "removed by autopurge"),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(name, %error, "autopurge cannot remove this file; it tries again later");
                    are_gone = false;
                }
            }
        }
    }
    are_gone
}
