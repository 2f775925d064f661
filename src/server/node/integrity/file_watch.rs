//! The thread that keeps the files ready for the next start, even if other programs remove some of them or make them unwritable.
//!
//! A cron job that keeps the three newest logs is enough for Apache, which begins a log only with a snapshot. zkd also begins logs
//! in between. While the server runs it has everything in memory, so it can write again what is lost.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use std::{io, thread};

use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::files::needed_files::MissingFile;
use zkd_core::files::suspect_tree;
use zkd_core::metrics::Metrics;
use zkd_core::replication::peer::QuorumPeer;
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::wire::ids::Zxid;
use zkd_io::memory::small_thread;

use super::restore_watch::RestoreWatch;
use crate::node::config::settings::ServerSettings;
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::RealFiles;
use crate::node::files::kept_files::KeptFiles;
use crate::node::files::member_files::MemberFiles;
use crate::node::files::server_data::ServerData;

/// How often the files are checked.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often the files are checked while a stopping server waits for a snapshot.
const STOPPING_INTERVAL: Duration = Duration::from_millis(20);
/// How long a stopping server waits for the last check. The disk may hang.
const CHECK_MAX: Duration = Duration::from_secs(3);
/// How long a stopping server waits for the snapshots that replace a missing file.
const SNAPSHOTS_TIME_MAX: Duration = Duration::from_secs(600);
/// This many snapshots are tried without a pause. The first may lack txns of the missing log that were still in flight.
const ATTEMPTS_AT_ONCE: u32 = 3;
/// The pause between further attempts. The disk may be full.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(30);

/// The handle of the thread, which ends when this is dropped.
pub(crate) struct FileWatch {
    /// Asks for a check. The thread sends a message back if it waits for a snapshot, and drops that sender when it is done.
    requests: Sender<UnboundedSender<()>>,
}

impl FileWatch {
    /// Notes which files there are, and starts the thread.
    pub(crate) fn start(
        settings: &ServerSettings,
        data: &ServerData,
        members: Option<Arc<Mutex<MemberFiles>>>,
        event_loop: &EventLoopHandle,
    ) -> io::Result<Self> {
        let _next_check_tries_again = data.files.needed.find_missing(&*data.files.disk);
        if settings.ensemble.is_some() {
            let names = [EpochFile::Accepted.name(), EpochFile::Current.name(), EnsembleRecord::FILE];
            for name in names {
                data.kept.keep(data.files.disk.snapshot_dir(), name);
            }
            data.kept.keep(data.files.disk.snapshot_dir().root(), "myid");
        }
        let watcher = FileWatcher {
            files: Arc::clone(&data.files),
            metrics: Arc::clone(&data.snapshots.metrics),
            event_loop: event_loop.clone(),
            members,
            kept: Arc::clone(&data.kept),
            attempts: 0,
            last_attempt: Instant::now(),
            restore_watch: RestoreWatch::new(
                data.snapshots.files.config.settings.snapshot_compression,
                &data.files.disk,
            ),
        };
        let (requests, asked) = channel();
        small_thread("file-watch").spawn(move || watcher.run(&asked))?;
        Ok(Self { requests })
    }

    /// Checks the files before the server stops, and waits for a snapshot if one is needed.
    pub(crate) async fn settle(self) {
        let (sender, mut progress) = unbounded_channel();
        let _ended = self.requests.send(sender);
        if timeout(CHECK_MAX, progress.recv()).await == Ok(Some(())) {
            tracing::info!("waiting for a snapshot before the stop, because a file is missing");
            let _disk_hangs = timeout(SNAPSHOTS_TIME_MAX, progress.recv()).await;
        }
    }
}

struct FileWatcher {
    files: Arc<RealFiles>,
    metrics: Arc<Metrics>,
    event_loop: EventLoopHandle,
    members: Option<Arc<Mutex<MemberFiles>>>,
    kept: Arc<KeptFiles>,
    /// How many snapshots were begun since a file went missing.
    attempts: u32,
    /// When the last of those snapshots was begun.
    last_attempt: Instant,
    restore_watch: RestoreWatch,
}

impl FileWatcher {
    fn run(mut self, requests: &Receiver<UnboundedSender<()>>) {
        let mut pause = INTERVAL;
        let progress = loop {
            match requests.recv_timeout(pause) {
                Ok(progress) => break progress,
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {}
            }
            let began = Instant::now();
            self.check();
            // Directories with very many files are listed less often.
            pause = began.elapsed().saturating_mul(20).clamp(INTERVAL, 5 * INTERVAL);
        };
        // The server stops. A snapshot that it needs is tried without a pause, whatever has failed before.
        self.attempts = 0;
        let awaits_snapshot = self.check();
        if awaits_snapshot {
            let _gave_up = progress.send(());
            while self.check() {
                thread::sleep(STOPPING_INTERVAL);
            }
        }
    }

    /// Returns whether a file is missing, and a snapshot is being written.
    fn check(&mut self) -> bool {
        if let Some(members) = &self.members {
            members.lock().retry();
        }
        if let Err(error) = self.files.disk.restore_directories() {
            tracing::debug!(%error, "cannot create a data directory again");
        }
        // A new snapshot also begins a new log, and the server would stop if it could not.
        for dir in [self.files.disk.snapshot_dir(), self.files.disk.log_dir()] {
            if dir.is_removed() {
                self.report(Some(&dir.to_string()));
                return false;
            }
        }
        let checked = self.restore_watch.check(&self.files.disk, &self.files.needed);
        // The files are now those of another database, and the server stops.
        if self.files.disk.log_dir().check_newest_log().is_err() {
            return false;
        }
        if let Err(error) = self.follow_suspect_tree() {
            tracing::debug!(%error, "cannot update the files about a suspect tree");
        }
        let unrestored = self.restore_kept_files();
        let Ok(missing) = checked else { return false };
        if missing.is_none() {
            self.files.needed.remove_emptied_logs(&*self.files.disk);
        }
        match missing {
            Some(file) if self.keeps_log() => {
                self.report(Some(&file.name));
                self.replace_by_snapshot(&file)
            }
            _ => {
                self.report(unrestored.as_deref());
                self.attempts = 0;
                false
            }
        }
    }

    /// Keeps the file of a suspect tree for as long as the peer suspects it.
    fn follow_suspect_tree(&self) -> io::Result<()> {
        let Some(suspicion) = self.event_loop.inspect(|peer| peer.suspicion()) else { return Ok(()) };
        suspect_tree::record(&*self.files.disk, suspicion)
    }

    /// Whether the peer stores its txns on disk. Otherwise no log is needed.
    fn keeps_log(&self) -> bool {
        self.event_loop.inspect(|peer| peer.keeps_log()) == Some(true)
    }

    /// Writes again the small files that were removed. Returns the name of one that could not be written.
    fn restore_kept_files(&self) -> Option<String> {
        let mut unrestored = None;
        for file in self.kept.restore() {
            if file.is_restored {
                self.warn(&file.path);
            } else {
                unrestored = Some(file.path);
            }
        }
        unrestored
    }

    /// Begins a snapshot that makes the `missing` file unnecessary, if an attempt is due. Returns whether one is being written.
    fn replace_by_snapshot(&mut self, missing: &MissingFile) -> bool {
        let may_begin = self.attempts < ATTEMPTS_AT_ONCE || self.last_attempt.elapsed() >= ATTEMPT_INTERVAL;
        // Without any snapshot, even one of an empty database at zxid 0 is newer.
        let newest = missing.snapshot.unwrap_or(Zxid(-1));
        let begin = move |peer: &mut QuorumPeer| {
            let has_begun = may_begin && peer.snapshot_after(newest);
            (has_begun, peer.is_writing_snapshot())
        };
        let (has_begun, is_writing) = self.event_loop.inspect_files(begin).unwrap_or_default();
        if has_begun {
            self.attempts = self.attempts.saturating_add(1);
            self.last_attempt = Instant::now();
        }
        is_writing
    }

    fn report(&self, missing: Option<&str>) {
        *self.metrics.files.missing.lock() = missing.map(str::to_owned);
        let before = std::mem::replace(&mut *self.files.needed.missing.lock(), missing.map(str::to_owned));
        match (before, missing) {
            (None, Some(name)) => self.warn(name),
            (Some(_), None) => tracing::info!("the files are complete again"),
            _ => {}
        }
    }

    fn warn(&self, file: &str) {
        self.metrics.files.vanished.fetch_add(1, Relaxed);
        tracing::warn!(
            file,
            "another program has removed or overwritten a file that the next start would need; this server writes it anew \
             from memory if dataDir and dataLogDir exist, but a crash before that would lose data. If you are restoring a backup, \
             this can undo it: stop the server, and repeat the whole restore. Otherwise use autopurge or zkCleanup.sh \
             instead of a job that deletes files"
        );
    }
}
