//! Purges old snapshots and logs: `autopurge.purgeInterval`, and the command that does the same once.

use std::io;
use std::sync::Arc;
use std::thread;

use super::event_loop::EventLoopHandle;
use super::settings::ServerSettings;
use super::snapshot_writer::SnapshotTask;
use crate::database::storage::log_files::list_logs;
use crate::database::storage::retention::{Purge, purge};
use crate::database::storage::snapshot_files::{list_snapshots, looks_complete};
use crate::database::storage::{Dir, Disk};

/// Starts the thread that removes old files, if the configuration asks for it. It lives as long as the process.
pub(super) fn start_purging(
    settings: &ServerSettings,
    snapshots: &SnapshotTask,
    _event_loop: &EventLoopHandle,
) -> io::Result<()> {
    let Some(interval) = settings.purge_interval else { return Ok(()) };
    let (disk, keep) = (Arc::clone(&snapshots.disk), settings.purge_keep);
    let work = move || {
        loop {
            if let Err(error) = remove_old_files(&*disk, keep) {
                tracing::error!(
                    %error,
                    "autopurge cannot list snapshots and logs; it tries again after autopurge.purgeInterval"
                );
            }
            thread::sleep(interval);
        }
    };
    thread::Builder::new().name("autopurge".to_owned()).spawn(work).map(drop)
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

/// Removes the old files. One that cannot be removed is logged, and stays.
fn remove_old_files(disk: &dyn Disk, keep: usize) -> io::Result<()> {
    let old = old_files(disk, keep)?;
    // A snapshot marks where a sync from the leader has left a gap in the log, so it must be removed after the logs that precede
    // it.
    for (dir, names) in [(Dir::Logs, &old.logs), (Dir::Snapshots, &old.snapshots)] {
        for name in names {
            match disk.remove(dir, name) {
                Ok(()) => tracing::info!(name, "removed by autopurge"),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(name, %error, "autopurge cannot remove this file; it tries again later")
                }
            }
        }
    }
    Ok(())
}
