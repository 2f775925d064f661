//! The thread that measures the data directories for all reports, and checks that the next start would find them.
//!
//! A server writes only into the directories that it has opened. If their paths come to lead elsewhere, it would go on
//! acknowledging writes that its next start cannot find. So a standalone server stops. A member goes on, and is reported: it can
//! get those writes from a leader, but not if the same change on every host has stopped all members at once.
//!
//! The thread also stops the server if a disk has failed in work that no write waits for.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot};
use zkd_core::database::storage::Dir;
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_io::disk::{DataDirectory, DiskSpace, FileFacts, PathTarget};
use zkd_io::memory::small_thread;

use crate::admin::{DiskFigures, ListedSnapshot, Listing, Measurement, Spaces};
use crate::node::config::settings::ServerSettings;
use crate::node::files::RealFiles;

const INTERVAL: Duration = Duration::from_secs(1);
/// How often the directories are listed although no report asks for it.
const LISTING_INTERVAL: Duration = Duration::from_secs(60);
/// How long a path may lead elsewhere. To mount a volume again, or to replace a link, takes two steps.
const DISPLACED_MAX: Duration = Duration::from_secs(5);

/// Measures once, and starts the thread. The result gets the reason if the server has to stop because its files are displaced,
/// and `failures` if a disk has failed.
pub(crate) fn watch_disks(
    settings: &ServerSettings,
    files: &Arc<RealFiles>,
    figures: &Arc<DiskFigures>,
    failures: mpsc::WeakSender<String>,
) -> io::Result<oneshot::Receiver<String>> {
    let is_standalone = settings.ensemble.is_none();
    let mut watcher =
        DiskWatcher { files: Arc::clone(files), failures, is_standalone, listed: Instant::now(), displaced: None };
    watcher.measure(figures, true);
    let (stop, must_stop) = oneshot::channel();
    let figures = Arc::downgrade(figures);
    small_thread("disk-watch").spawn(move || watcher.run(&figures, stop))?;
    Ok(must_stop)
}

/// Why the server must stop as after a failed write of its log, if a directory or a record of its progress could not be written.
pub(crate) fn disk_failure(files: &RealFiles) -> Option<String> {
    let dirs = [Dir::Snapshots, Dir::Logs, Dir::DataRoot, Dir::LogRoot];
    let failed_flush = dirs.into_iter().find_map(|dir| files.disk.dir(dir).failure());
    let reason = failed_flush.or_else(|| files.record_failure())?;
    Some(format!("the disk of dataDir or dataLogDir has failed: {reason}"))
}

struct DiskWatcher {
    files: Arc<RealFiles>,
    failures: mpsc::WeakSender<String>,
    is_standalone: bool,
    listed: Instant,
    displaced: Option<Displacement>,
}

/// A path that does not lead to its directory.
struct Displacement {
    reason: String,
    since: Instant,
    /// When the path was last seen to lead elsewhere.
    confirmed: Instant,
}

impl DiskWatcher {
    /// Runs until the server has dropped `figures`.
    fn run(mut self, figures: &Weak<DiskFigures>, stop: oneshot::Sender<String>) {
        let mut stop = Some(stop);
        while let Some(figures) = figures.upgrade() {
            let is_asked = figures.begin_after(INTERVAL);
            // This comes first, because a failed disk may not answer any more.
            if let Some(failure) = disk_failure(&self.files)
                && let Some(failures) = self.failures.upgrade()
            {
                let _already_failed = failures.try_send(failure);
            }
            self.measure(&figures, is_asked || self.listed.elapsed() >= LISTING_INTERVAL);
            if let Some(reason) = self.reason_to_stop()
                && let Some(stop) = stop.take()
            {
                let _is_stopping = stop.send(reason);
            }
        }
    }

    fn reason_to_stop(&self) -> Option<String> {
        if let Some(conflict) = self.files.disk.log_dir().conflict() {
            return Some(conflict);
        }
        if !self.is_standalone {
            return None;
        }
        let displaced = self.displaced.as_ref()?;
        let has_lasted = displaced.confirmed - displaced.since >= DISPLACED_MAX;
        has_lasted.then(|| displaced.reason.clone())
    }

    fn measure(&mut self, figures: &DiskFigures, lists: bool) {
        let disk = Arc::clone(&self.files.disk);
        let snapshots = WatchedDirectory::new(disk.snapshot_dir(), figures);
        let logs = WatchedDirectory::new(disk.log_dir(), figures);
        let spaces = Spaces { snapshots: snapshots.space(), logs: logs.space() };
        let _is_remembered = logs.ask().check_newest_log();
        self.check_paths([&snapshots, &logs]);
        let mut listing = None;
        if lists {
            listing = Some(list(&snapshots, &logs));
            self.listed = Instant::now();
        }
        let moved = self.displaced.as_ref().map(|found| found.reason.clone());
        let displacement = disk.log_dir().conflict().or(moved);
        figures.publish(Measurement { spaces, listing, displacement });
    }

    fn check_paths(&mut self, directories: [&WatchedDirectory<'_>; 2]) {
        let mut is_known = true;
        for dir in directories {
            let found = match dir.ask().path_target() {
                PathTarget::Own => continue,
                PathTarget::Unknown => {
                    is_known = false;
                    continue;
                }
                PathTarget::Other => "now leads to another directory than the one that this server has opened",
                PathTarget::Nothing => "no longer leads to the directory that this server has opened",
            };
            self.note_displaced(format!("{} {found}", dir.path));
            return;
        }
        if is_known && self.displaced.is_some() {
            self.displaced = None;
            tracing::info!("the data directories are in their places again");
        }
    }

    fn note_displaced(&mut self, reason: String) {
        let now = Instant::now();
        if self.displaced.is_none() {
            tracing::warn!(
                reason,
                "a data directory was moved, unmounted or mounted over; this server goes on writing to its own files, which \
                 its next start would not find. A standalone server stops unless that is undone within 5 s"
            );
        }
        let since = self.displaced.as_ref().map_or(now, |found| found.since);
        self.displaced = Some(Displacement { reason, since, confirmed: now });
    }
}

/// A directory that is named in `zkd status` if a call to it does not return.
struct WatchedDirectory<'w> {
    dir: &'w DataDirectory,
    path: String,
    figures: &'w DiskFigures,
}

impl<'w> WatchedDirectory<'w> {
    fn new(dir: &'w DataDirectory, figures: &'w DiskFigures) -> Self {
        Self { dir, path: dir.to_string(), figures }
    }

    /// The directory, for one call. Notes that call first, so that it can be reported if it hangs.
    fn ask(&self) -> &DataDirectory {
        self.figures.note_call(&self.path);
        self.dir
    }

    fn space(&self) -> Option<DiskSpace> {
        self.ask().space().ok()
    }

    fn files(&self) -> impl Iterator<Item = (String, FileFacts)> {
        let names = self.ask().names().unwrap_or_default();
        names.into_iter().filter_map(|name| {
            let facts = self.ask().entry_facts(&name).ok()?;
            Some((name, facts))
        })
    }
}

fn list(snapshots: &WatchedDirectory<'_>, logs: &WatchedDirectory<'_>) -> Listing {
    let bytes = |file: FileFacts| if file.is_file { file.bytes } else { 0 };
    let mut listing = Listing::default();
    for (name, file) in snapshots.files() {
        listing.snapshot_dir_bytes += bytes(file);
        if let Some(SnapshotFile { zxid, .. }) = SnapshotFile::parse(&name)
            && listing.newest_snapshot.is_none_or(|newest| newest.zxid < zxid)
        {
            listing.newest_snapshot = Some(ListedSnapshot { zxid, written_seconds: file.modified_seconds });
        }
    }
    for (name, file) in logs.files() {
        listing.log_dir_bytes += bytes(file);
        if let Some(LogFile { zxid, .. }) = LogFile::parse(&name)
            && listing.first_logged.is_none_or(|first| zxid < first)
        {
            listing.first_logged = Some(zxid);
        }
    }
    listing
}
