//! Keeps snapshots and logs from filling their volumes.
//!
//! Every server holds a reserve for its next snapshot, takes snapshots more often when space gets short, and warns. With
//! `autopurge.purgeInterval` it also removes old files: at that interval, and sooner if it needs the space.

mod space_keeper;
mod space_plan;
mod space_warnings;

use std::io;

use zkd_core::database::storage::Disk;
use zkd_core::events::Event;
use zkd_core::files::retention::Purge;
use zkd_io::memory::small_thread;

use self::space_keeper::SpaceKeeper;
use super::config::settings::ServerSettings;
use super::event_loop_handle::EventLoopHandle;
use super::files::snapshot_writer::SnapshotTask;

/// Starts the thread that watches the free space and, if the configuration asks for it, removes old files.
pub(super) fn start_purging(
    settings: &ServerSettings,
    snapshots: &SnapshotTask,
    event_loop: &EventLoopHandle,
) -> io::Result<()> {
    let keeper = SpaceKeeper::new(settings, snapshots, event_loop);
    small_thread("disk-space").spawn(move || keeper.run()).map(drop)
}

/// Removes the files. One that cannot be removed is logged, and stays. Returns whether all are gone.
fn remove_files(disk: &dyn Disk, old: &Purge) -> bool {
    let remove = |dir, name: &str| match disk.remove(dir, name) {
        Ok(()) => {
            Event::Purged { name }.report();
            true
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => {
            tracing::warn!(name, %error, "autopurge cannot remove this file; it tries again later");
            false
        }
    };
    // A full volume may refuse the flush, and must be purged all the same.
    old.carry_out(remove, |dir| drop(disk.sync_dir(dir)))
}
