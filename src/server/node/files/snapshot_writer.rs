//! Writes snapshots of the database while the server keeps serving.

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use parking_lot::Mutex;
use zkd_core::database::storage::Durable;
use zkd_core::database::tree::WalkProgress;
use zkd_core::events::Event;
use zkd_core::files::{FileError, SNAPSHOT_STEP_BYTES};
use zkd_core::metrics::{BasicSummary, Counter, Metrics};
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::{Input, SnapshotStart};
use zkd_io::disk::{BackgroundPace, BackgroundSpeed, is_out_of_space};
use zkd_io::workers::FILE_WORK;

use super::RealFiles;
use super::space_wait::SpaceWait;
use crate::node::clock::millis;
use crate::node::event_loop_handle::EventLoopHandle;

/// How many bytes of txns may be logged during a snapshot before it stops being throttled. After a crash, all that was logged
/// during an unfinished snapshot is replayed too.
const LOG_SLACK_BYTES: u64 = 64 << 20;
/// [`LOG_SLACK_BYTES`] grows by one byte for this many bytes of the snapshot that are written.
const LOG_FACTOR: u64 = 8;

/// What the free space means for snapshots. The thread that watches the volumes keeps it up to date.
#[derive(Debug, Default)]
pub(crate) struct SpacePressure {
    /// The free space calls for a snapshot after this many bytes of txns; 0 until that is known.
    pub(crate) log_limit_bytes: u64,
    /// The log is waiting for space, or soon will be.
    pub(crate) is_short: bool,
    pub(crate) lacks_snapshot_room: bool,
}

impl SpacePressure {
    /// Whether a snapshot must go on at full speed, now that `logged_bytes` were logged since it began. Until it is complete, no
    /// log can be purged.
    const fn snapshot_is_urgent(&self, logged_bytes: u64) -> bool {
        self.is_short || (self.log_limit_bytes > 0 && logged_bytes > self.log_limit_bytes / 8)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SnapshotTask {
    pub(crate) files: Arc<RealFiles>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pulse: Arc<Pulse>,
    pub(crate) space: Arc<Mutex<SpacePressure>>,
}

impl SnapshotTask {
    /// Writes a snapshot that the peer has begun, on another thread, and tells the peer when it is done.
    pub(crate) fn write_on_thread(&self, start: SnapshotStart, event_loop: &EventLoopHandle) {
        let this = self.clone();
        let handle = event_loop.clone();
        let snapshot = start.snapshot;
        let work = move || {
            let written = this.log_result(&start, || this.write_or_wait(&start, &handle));
            if written.is_none() {
                this.metrics.count(Counter::snapshot_error_count, 1);
            }
            handle.send(Input::SnapshotWritten { snapshot, durable: written.map(|(durable, _)| durable) });
        };
        if let Err(error) = FILE_WORK.begin(work) {
            tracing::error!(
                %error,
                "cannot start a thread to write a snapshot; the server tries again later"
            );
            event_loop.send(Input::SnapshotWritten { snapshot, durable: None });
        }
    }

    fn write_or_wait(&self, start: &SnapshotStart, event_loop: &EventLoopHandle) -> Result<u64, FileError> {
        // A traversal of the tree cannot be repeated, so each further attempt begins its own.
        let mut unused = Some(start);
        let write = || match unused.take() {
            Some(start) => self.write(start, BackgroundSpeed::Normal),
            None => self.files.write_unchanging(start.zxid),
        };
        let may_fit = &|| !self.space.lock().lacks_snapshot_room;
        let wait = SpaceWait { pulse: &self.pulse, event_loop, what: "a snapshot of its new database", may_fit };
        wait.repeat(write)
    }

    /// Writes a snapshot and logs the result. Returns the proof that the file is complete and on stable storage, and its length
    /// in bytes; `None` if it could not be written.
    pub(crate) fn write_and_log(&self, start: &SnapshotStart, speed: BackgroundSpeed) -> Option<(Durable, u64)> {
        self.log_result(start, || self.write(start, speed))
    }

    fn log_result(
        &self,
        start: &SnapshotStart,
        write: impl FnOnce() -> Result<u64, FileError>,
    ) -> Option<(Durable, u64)> {
        let began = Instant::now();
        match write() {
            Ok(bytes) => {
                *self.metrics.files.snapshot_failure.lock() = None;
                let ms = millis(began.elapsed());
                self.metrics.sample(BasicSummary::snapshottime, ms);
                Event::SnapshotWritten { zxid: start.zxid, bytes, ms }.report();
                Some((Durable::after_flush(start.zxid), bytes))
            }
            // The log still has every txn. The peer begins the next snapshot after at most `snapCount` more.
            Err(FileError { cause: error, .. }) => {
                // A snapshot that the server has abandoned itself is no fault, and a full disk has warnings of its own.
                if error.raw_os_error().is_some() && !is_out_of_space(&error) {
                    *self.metrics.files.snapshot_failure.lock() = Some(error.to_string());
                }
                tracing::error!(
                    zxid = %start.zxid, %error,
                    "snapshot not written; the log has all txns, and the server tries again later"
                );
                None
            }
        }
    }

    fn write(&self, start: &SnapshotStart, speed: BackgroundSpeed) -> Result<u64, FileError> {
        let mut pace = BackgroundPace::new(&self.pulse, speed, Instant::now());
        let logged_before = self.pulse.logged_bytes();
        let is_urgent = |written: u64| {
            let logged = self.pulse.logged_bytes().saturating_sub(logged_before);
            let logged_max = LOG_SLACK_BYTES + written / LOG_FACTOR;
            logged > logged_max
                || self.space.lock().snapshot_is_urgent(logged)
                || self.files.needed.missing.lock().is_some()
        };
        let mut written = 0;
        self.files.write_snapshot(start, &mut |step| {
            let database = self.files.database.read();
            let progress = database.continue_snapshot(start.snapshot, SNAPSHOT_STEP_BYTES, step);
            let is_awaited = start.blocks_txns || database.snapshot_is_awaited();
            drop(database);
            written += step.len() as u64;
            let may_rest = progress == WalkProgress::More && !is_awaited && !is_urgent(written);
            if may_rest {
                thread::sleep(pace.rest_after(step.len(), Instant::now()));
            }
            progress
        })
    }
}
