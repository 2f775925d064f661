//! The thread that reads the files which the next start would need, every `scrubInterval`. The database in memory is still
//! complete if they are damaged, so a new snapshot makes them unnecessary.

use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use zkd_core::database::storage::Dir;
use zkd_core::database::storage::log_files::{files_from, list_logs};
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::files::scrub::{find_damage, has_member_files};
use zkd_core::replication::peer::{ExpectedFiles, Input, QuorumPeer};
use zkd_io::disk::{BackgroundSpeed, RealDisk, ReportingDisk};
use zkd_io::memory::free_pages;
use zkd_io::memory::small_thread;

use crate::node::config::settings::ServerSettings;
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::snapshot_writer::SnapshotTask;

/// How fast a scrub reads.
const BYTES_PER_SECOND: f64 = 8.0 * 1024.0 * 1024.0;
/// How long a scrub waits if the server is busy with its files, or does not serve.
const RETRY: Duration = Duration::from_secs(1);
/// A scrub writes at most this many snapshots. The first may not include damaged txns that were still in flight.
const SNAPSHOTS_MAX: usize = 2;

/// Starts the thread, unless `scrubInterval` is 0. A message to the sender asks for a scrub before the next one is due.
pub(crate) fn start_scrubbing(
    settings: &ServerSettings,
    snapshots: &SnapshotTask,
    event_loop: &EventLoopHandle,
) -> io::Result<SyncSender<()>> {
    let (trigger, triggered) = sync_channel(1);
    if let Some(interval) = settings.config.scrub_interval {
        let body_bytes_max = settings.recovery.body_bytes_max;
        let scrubber = Scrubber { snapshots: snapshots.clone(), event_loop: event_loop.clone(), body_bytes_max };
        small_thread("scrub").spawn(move || scrubber.run(interval, &triggered))?;
    }
    Ok(trigger)
}

struct Scrubber {
    snapshots: SnapshotTask,
    event_loop: EventLoopHandle,
    body_bytes_max: usize,
}

impl Scrubber {
    fn run(&self, interval: Duration, triggered: &Receiver<()>) {
        while triggered.recv_timeout(interval) != Err(RecvTimeoutError::Disconnected) {
            if let Err(error) = self.scrub() {
                tracing::warn!(
                    %error,
                    "cannot check the snapshot and the log for damage; trying again after scrubInterval"
                );
            }
            free_pages::free_now();
        }
    }

    fn scrub(&self) -> io::Result<()> {
        let metrics = &self.snapshots.metrics.repair;
        let mut damage = self.find_damage()?;
        if let Some(reason) = &damage {
            metrics.damage_found.fetch_add(1, Relaxed);
            tracing::error!(
                reason,
                "a file that the next start would need is damaged; writing a new snapshot in its place. Check the disk"
            );
        }
        for _ in 0..SNAPSHOTS_MAX {
            if damage.is_none() {
                break;
            }
            metrics.set_scrub_finding(damage);
            self.write_snapshot();
            damage = self.find_damage()?;
        }
        if let Some(reason) = &damage {
            tracing::error!(
                reason,
                "the files are still damaged after a new snapshot; trying again after scrubInterval. Check the disk and its \
                 free space before this server is restarted"
            );
        }
        metrics.set_scrub_finding(damage);
        self.scrub_small_files()?;
        metrics.scrubs.fetch_add(1, Relaxed);
        Ok(())
    }

    /// What the peer expects the files to contain. It waits until the server serves.
    fn expected_files(&self) -> ExpectedFiles {
        loop {
            if let Some(expected) = self.event_loop.inspect_files(|peer| peer.expected_files()).flatten() {
                return expected;
            }
            thread::sleep(RETRY);
        }
    }

    /// Checks the snapshot and the log. Files that are truncated or purged meanwhile look damaged, so then it begins again.
    fn find_damage(&self) -> io::Result<Option<String>> {
        let disk = &*self.snapshots.files.disk;
        let newest_snapshot = || list_snapshots(disk).map(|files| files.into_iter().next());
        loop {
            let expected = self.expected_files();
            let snapshot = newest_snapshot()?;
            drop_cached_pages(disk)?;
            let slow_disk = throttled(disk, snapshot.as_ref().map(|file| file.name.clone()));
            let found = match find_damage(&slow_disk, expected.durable, self.body_bytes_max) {
                Ok(None) => return Ok(None),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                found => found,
            };
            let has_same_role = self.expected_files().role_since == expected.role_since;
            if has_same_role && newest_snapshot()? == snapshot {
                return found;
            }
            thread::sleep(RETRY);
        }
    }

    fn write_snapshot(&self) {
        let start = loop {
            if let Some(start) = self.event_loop.inspect_files(QuorumPeer::begin_snapshot).flatten() {
                break start;
            }
            thread::sleep(RETRY);
        };
        let written = self.snapshots.write_and_log(&start, BackgroundSpeed::Normal);
        let durable = written.map(|(durable, _)| durable);
        self.event_loop.send(Input::SnapshotWritten { snapshot: start.snapshot, durable });
    }

    /// Writes the small files again if they do not contain what the server knows.
    fn scrub_small_files(&self) -> io::Result<()> {
        let disk = &*self.snapshots.files.disk;
        let expected = self.expected_files();
        let mut is_damaged = self.snapshots.files.rewrite_last_logged_if_damaged()?;
        if let Some(member) = &expected.member {
            let are_intact = has_member_files(disk, member)?;
            // The peer may have changed the files itself while they were being read.
            if !are_intact && self.expected_files().member == expected.member {
                self.event_loop.inspect_files(QuorumPeer::rewrite_epoch_files);
                is_damaged = true;
            }
        }
        if is_damaged {
            self.snapshots.metrics.repair.damage_found.fetch_add(1, Relaxed);
            tracing::error!(
                "an epoch file, ensembleRecord or lastLoggedZxid is damaged; writing it again. Check the disk"
            );
        }
        Ok(())
    }
}

/// Reads fail with `NotFound` once `snapshot` is purged. An open file keeps its space, which the next snapshot may need.
fn throttled(disk: &RealDisk, snapshot: Option<String>) -> ReportingDisk<'_> {
    let dir = disk.dir(Dir::Snapshots).clone();
    ReportingDisk::new(disk, move |bytes| {
        thread::sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND));
        if let Some(name) = &snapshot {
            dir.facts(name)?;
        }
        Ok(())
    })
}

/// Makes the next reads go to the disk: the page cache may still have the intact content.
fn drop_cached_pages(disk: &RealDisk) -> io::Result<()> {
    let snapshots = list_snapshots(disk)?;
    let logs = list_logs(disk)?;
    let Some(snapshot) = snapshots.first() else { return Ok(()) };
    let log_files = files_from(&logs, snapshot.zxid).iter().map(|log| disk.log_dir().open_file(&log.name));
    let snapshot_file = disk.snapshot_dir().open_file(&snapshot.name);
    // A file that cannot be opened is skipped.
    for file in log_files.chain([snapshot_file]).flatten() {
        zkd_io::platform::drop_from_cache(&file);
    }
    Ok(())
}
