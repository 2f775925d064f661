//! Keeps the files `lastLoggedZxid` and `flushedZxid` up to date. They tell the next start how far this server has logged, so that
//! the start notices missing txns. The log thread never waits for them.
//!
//! Both are lower bounds, so a failed write loses a check and no data. `lastLoggedZxid` is replaced rarely, in both data directories.
//! `flushedZxid` follows the log closely, and exists only until an orderly stop.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zkd_core::database::storage::flushed_zxid::{FLUSHED_FILE, write_flushed};
use zkd_core::database::storage::last_logged::{
    LAST_LOGGED_FILE, read_last_logged, remove_last_logged, write_last_logged,
};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::RealDisk;
use zkd_io::workers::FILE_WORK;

/// `flushedZxid` is written at most this often.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// `flushedZxid` itself gets an fsync at most this often, and at most this long after a write. Otherwise the kernel would keep it for
/// half a minute.
const FSYNC_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct LastLoggedFile {
    disk: Arc<RealDisk>,
    data_log_dir: String,
    /// `forceSync`. Without it a power cut can remove txns that were acknowledged; the next start must not count them as
    /// missing.
    force_sync: bool,
    /// The last txn on stable storage; 0 while that is unknown.
    durable: AtomicI64,
    /// Held while either file is written and while the log is truncated: neither may name txns that were truncated.
    writing: Mutex<()>,
    /// The thread that writes `flushedZxid`.
    flushed_writer: OnceLock<Thread>,
}

impl LastLoggedFile {
    pub(crate) fn new(disk: Arc<RealDisk>, data_log_dir: &Path, force_sync: bool) -> Arc<Self> {
        let data_log_dir = data_log_dir.display().to_string();
        Arc::new(Self {
            disk,
            data_log_dir,
            force_sync,
            durable: AtomicI64::new(0),
            writing: Mutex::new(()),
            flushed_writer: OnceLock::new(),
        })
    }

    /// Starts the thread that writes `flushedZxid`.
    pub(crate) fn start_flushed_writer(self: &Arc<Self>) -> io::Result<()> {
        let file = Arc::downgrade(self);
        let thread =
            thread::Builder::new().name("flushed-zxid".to_owned()).spawn(move || Self::keep_flushed_current(&file))?;
        self.flushed_writer.get_or_init(|| thread.thread().clone());
        Ok(())
    }

    /// Writes `flushedZxid` whenever the log has advanced, until the server has dropped `file`.
    fn keep_flushed_current(file: &Weak<Self>) {
        let mut last_synced = None;
        let mut sync_at = Instant::now() + FSYNC_INTERVAL;
        while let Some(file) = file.upgrade() {
            let written = file.write_flushed();
            // The first zxid needs no flush: the start has recorded it in `lastLoggedZxid`.
            let synced = last_synced.get_or_insert(written);
            if written != *synced && Instant::now() >= sync_at {
                // If the disk fails, the next write of `lastLoggedZxid` logs that.
                let _may_fail = file.disk.sync_file(Dir::Logs, FLUSHED_FILE);
                *synced = written;
                sync_at = Instant::now() + FSYNC_INTERVAL;
            }
            drop(file);
            thread::sleep(WRITE_INTERVAL);
            // `note_logged` wakes this thread.
            if written == *synced {
                thread::park();
            } else {
                thread::park_timeout(sync_at.saturating_duration_since(Instant::now()));
            }
        }
    }

    /// Writes `flushedZxid`, and returns the zxid that it was to get.
    fn write_flushed(&self) -> Zxid {
        let _one_at_a_time = self.writing.lock();
        let durable = Zxid(self.durable.load(Relaxed));
        // A warning here would repeat ten times a second. The next write of `lastLoggedZxid` logs it.
        let _may_fail = write_flushed(&*self.disk, durable);
        durable
    }

    /// Notes that the log thread has written every txn up to `zxid`.
    pub(crate) fn note_logged(&self, zxid: Zxid) {
        if self.force_sync {
            self.note_durable(zxid);
            if let Some(writer) = self.flushed_writer.get() {
                writer.unpark();
            }
        }
    }

    /// Notes that every txn up to `zxid` is on stable storage. The files are written later.
    pub(crate) fn note_durable(&self, zxid: Zxid) {
        self.durable.fetch_max(zxid.0, Relaxed);
    }

    /// Writes both files. If that fails, the server continues, but its next start may not detect missing logs.
    pub(crate) fn write(&self) {
        self.write_flushed();
        let _one_at_a_time = self.writing.lock();
        if let Err(error) = write_last_logged(&*self.disk, Zxid(self.durable.load(Relaxed)), &self.data_log_dir) {
            tracing::warn!(
                "cannot write {LAST_LOGGED_FILE}: {error}; until it is written, a start may not notice that logs are missing"
            );
        }
    }

    /// Records an orderly stop: `lastLoggedZxid` is exact, and `flushedZxid` is removed.
    pub(crate) fn finish(&self) {
        self.write();
        // Nothing is truncated. This excludes the writer thread, and leaves it no zxid to write.
        let _may_fail = self.while_truncating(|| self.disk.remove(Dir::Logs, FLUSHED_FILE));
    }

    /// Writes `lastLoggedZxid` again if it cannot be parsed, or names a txn that was not logged. Returns whether it was damaged.
    pub(crate) fn rewrite_if_damaged(&self) -> io::Result<bool> {
        let _one_at_a_time = self.writing.lock();
        let files = read_last_logged(&*self.disk)?;
        let durable = Zxid(self.durable.load(Relaxed));
        // `durable` is zero while it is unknown, as after a truncation.
        let is_ahead_of_log = durable > Zxid::ZERO && files.last.is_some_and(|last| last.zxid > durable);
        let is_damaged = files.damaged || is_ahead_of_log;
        if is_damaged {
            remove_last_logged(&*self.disk)?;
            write_last_logged(&*self.disk, durable, &self.data_log_dir)?;
        }
        Ok(is_damaged)
    }

    /// Writes both files on another thread.
    pub(crate) fn write_on_thread(self: &Arc<Self>) {
        let this = Arc::clone(self);
        if let Err(error) = FILE_WORK.begin(move || this.write()) {
            tracing::warn!(
                %error,
                "cannot start a thread to write {LAST_LOGGED_FILE}; until it is written, a start may not notice \
                 that logs are missing"
            );
        }
    }

    /// Forgets which txns are on stable storage, and runs `truncate` while nobody writes the files. It must lower them itself.
    pub(crate) fn while_truncating<T>(&self, truncate: impl FnOnce() -> T) -> T {
        let _one_at_a_time = self.writing.lock();
        self.durable.store(0, Relaxed);
        truncate()
    }
}
