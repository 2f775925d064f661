//! Writes snapshots of the database while the server keeps serving.

use std::sync::Arc;
use std::time::Instant;
use std::{io, thread};

use parking_lot::Mutex;
use zkd_core::config::Compression;
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::database::storage::Durable;
use zkd_core::database::storage::disk::is_full;
use zkd_core::database::storage::snapshot::{SnapshotWriter, Trailer};
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_core::database::tree::WalkProgress;
use zkd_core::events::Event;
use zkd_core::metrics::{BasicSummary, Counter, Metrics};
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::{Input, SnapshotStart};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{BackgroundPace, BackgroundSpeed, PieceSize, RealDisk, is_out_of_space};
use zkd_io::workers::FILE_WORK;

use super::last_logged::LastLoggedFile;
use super::space_wait::SpaceWait;
use crate::node::clock::millis;
use crate::node::event_loop::EventLoopHandle;
use crate::node::integrity::needed_files::NeededFiles;

/// How many bytes of the tree are encoded under one shared lock. Txns are not applied meanwhile.
const STEP_BYTES: usize = 16 * 1024;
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
    pub(crate) disk: Arc<RealDisk>,
    pub(crate) database: SharedDatabase,
    pub(crate) compression: Compression,
    /// `zookeeper.serializeLastProcessedZxid.enabled`.
    pub(crate) last_zxid: bool,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pulse: Arc<Pulse>,
    pub(crate) space: Arc<Mutex<SpacePressure>>,
    pub(crate) needed: Arc<NeededFiles>,
    pub(crate) last_logged: Arc<LastLoggedFile>,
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

    /// Writes a snapshot at the start of the server, before the peer exists.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn write_now(&self, zxid: Zxid) -> io::Result<()> {
        self.write_unchanging(zxid).map(drop)
    }

    /// Writes a database that stays at `zxid`, with a traversal of its own.
    fn write_unchanging(&self, zxid: Zxid) -> io::Result<u64> {
        let mut head = Vec::new();
        let mut database = self.database.write();
        let snapshot = database.begin_transfer(&mut head);
        let digest = database.snapshot_digest();
        drop(database);
        let start = SnapshotStart { snapshot, zxid, digest, head, blocks_txns: false };
        let written = self.write(&start, BackgroundSpeed::Normal);
        self.database.write().end_snapshot(snapshot);
        written
    }

    fn write_or_wait(&self, start: &SnapshotStart, event_loop: &EventLoopHandle) -> io::Result<u64> {
        // A traversal of the tree cannot be repeated, so each further attempt begins its own.
        let mut unused = Some(start);
        let write = || match unused.take() {
            Some(start) => self.write(start, BackgroundSpeed::Normal),
            None => self.write_unchanging(start.zxid),
        };
        let may_fit = &|| !self.space.lock().lacks_snapshot_room;
        let wait = SpaceWait { pulse: &self.pulse, event_loop, what: "a snapshot of its new database", may_fit };
        wait.repeat(write, |error| start.blocks_txns && is_full(error))
    }

    /// Writes a snapshot and logs the result. Returns the proof that the file is complete and on stable storage, and its length
    /// in bytes; `None` if it could not be written.
    pub(crate) fn write_and_log(&self, start: &SnapshotStart, speed: BackgroundSpeed) -> Option<(Durable, u64)> {
        self.log_result(start, || self.write(start, speed))
    }

    fn log_result(&self, start: &SnapshotStart, write: impl FnOnce() -> io::Result<u64>) -> Option<(Durable, u64)> {
        let began = Instant::now();
        match write() {
            Ok(bytes) => {
                *self.metrics.files.snapshot_failure.lock() = None;
                let ms = millis(began.elapsed());
                self.metrics.sample(BasicSummary::snapshottime, ms);
                Event::SnapshotWritten { zxid: start.zxid, bytes, ms }.report();
                // Before the peer learns of the snapshot: after that, the snapshot may be removed together with a part of the
                // log.
                self.last_logged.note_durable(start.zxid);
                self.last_logged.write();
                Some((Durable::after_flush(start.zxid), bytes))
            }
            // The log still has every txn. The peer begins the next snapshot after at most `snapCount` more.
            Err(error) => {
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

    fn write(&self, start: &SnapshotStart, speed: BackgroundSpeed) -> io::Result<u64> {
        let file = SnapshotFile::new(start.zxid, self.compression);
        let trailer = Trailer { digest: start.digest, last_zxid: self.last_zxid.then_some(start.zxid) };
        let mut pace = BackgroundPace::new(&self.pulse, speed, Instant::now());
        let logged_before = self.pulse.logged_bytes();
        let is_urgent = |written: u64| {
            let logged = self.pulse.logged_bytes().saturating_sub(logged_before);
            let logged_max = LOG_SLACK_BYTES + written / LOG_FACTOR;
            logged > logged_max || self.space.lock().snapshot_is_urgent(logged) || self.needed.missing.lock().is_some()
        };
        let piece_size = if start.blocks_txns { PieceSize::Large } else { PieceSize::Small };
        self.disk.replace_snapshot(&file.name, piece_size, &mut |out| {
            let mut out = SnapshotWriter::begin(out, file.compression)?;
            out.write_body(&start.head)?;
            let mut step = Vec::with_capacity(STEP_BYTES * 2);
            let mut written = 0;
            loop {
                step.clear();
                let database = self.database.read();
                let progress = database.continue_snapshot(start.snapshot, STEP_BYTES, &mut step);
                let is_awaited = start.blocks_txns || database.snapshot_is_awaited();
                // Txns must not wait for the disk.
                drop(database);
                out.write_body(&step)?;
                written += step.len() as u64;
                match progress {
                    WalkProgress::More if is_awaited || is_urgent(written) => {}
                    WalkProgress::More => thread::sleep(pace.rest_after(step.len(), Instant::now())),
                    WalkProgress::Done => return out.finish(&trailer).map(drop),
                    WalkProgress::Lost => {
                        return Err(io::Error::other("the database was replaced, or has changed too much meanwhile"));
                    }
                }
            }
        })
    }
}
