//! Keeps `lastLoggedZxid`, `flushedZxid` and `committedZxid` up to date. They tell the next start how far this server has logged and
//! committed, so that it notices missing txns. Neither the log nor the peer ever waits for them.
//!
//! All are lower bounds, so a failed write loses a check and no data. The server goes on without them, unless the error shows that
//! the disk has failed. `lastLoggedZxid` is replaced rarely, in both data directories. The other two follow the log closely, and
//! `flushedZxid` exists only until an orderly stop.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use rustix::io::Errno;
use tracing::warn;

use super::committed_zxid::{COMMITTED_FILE, flush_committed, write_committed};
use super::{ServerDisk, ServerFiles, SharedDisk};
use crate::database::storage::flushed_zxid::{FLUSHED_FILE, write_flushed};
use crate::database::storage::last_logged::{
    LAST_LOGGED_FILE, read_last_logged, remove_last_logged, write_last_logged,
};
use crate::database::storage::{Dir, Disk};
use crate::time::{Instant, Millis};
use crate::wire::ids::Zxid;

/// The files are flushed at most this often, and at most this long after a write. Otherwise the kernel would keep them for half a minute.
const FLUSH_INTERVAL: Millis = Millis(1000);

/// How far a server has come. The files follow later.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The last txn on stable storage; 0 while that is unknown.
    durable: AtomicI64,
    committed: AtomicI64,
    /// Held while a file is written and while the log is truncated: no file may name txns that were truncated.
    writing: Mutex<()>,
    /// The first error that has shown a failed disk.
    failure: OnceLock<String>,
}

/// The zxids for `flushedZxid` and `committedZxid`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Zxids {
    durable: Zxid,
    committed: Zxid,
}

impl Progress {
    fn zxids(&self) -> Zxids {
        let durable = Zxid(self.durable.load(Relaxed));
        // A quorum can commit what this server has not flushed. A start would take such a txn for lost.
        Zxids { durable, committed: Zxid(self.committed.load(Relaxed)).min(durable.max(Zxid::ZERO)) }
    }

    /// Notes a failed disk, if the result of writing the file `name` shows one. Returns any other error.
    fn note_result(&self, name: &str, written: io::Result<()>) -> Option<io::Error> {
        let error = written.err()?;
        if !shows_failed_disk(&error) {
            return Some(error);
        }
        self.failure.get_or_init(|| format!("cannot write {name}: {error}"));
        None
    }
}

/// Whether the device or its file system is broken. A full volume, a lack of permissions and a removed directory are not that.
fn shows_failed_disk(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        // After an error of its own, a file system makes itself read-only. `ENOTCONN`: the daemon of a FUSE volume has died.
        Some(Errno::IO | Errno::NXIO | Errno::NODEV | Errno::ROFS | Errno::NOTCONN) => true,
        // Damaged metadata, a wrong checksum, and the block layer's errors for a bad medium or target.
        #[cfg(target_os = "linux")]
        Some(Errno::UCLEAN | Errno::BADMSG | Errno::NODATA | Errno::REMOTEIO | Errno::NOLINK) => true,
        _ => false,
    }
}

/// What the thread that writes `flushedZxid` and `committedZxid` remembers between its steps.
#[derive(Debug)]
pub struct ProgressRecorder {
    written: Zxids,
    flushed: Zxids,
    flush_at: Instant,
    /// Whether the last write of `committedZxid` has failed, which is logged once.
    has_failed: bool,
}

impl ProgressRecorder {
    /// The pause after each step.
    pub const PAUSE: Millis = Millis(100);

    /// For a server that has just started.
    #[must_use]
    pub fn new<D>(files: &ServerFiles<D>, now: Instant) -> Self {
        let written = files.progress.zxids();
        // The start has recorded the end of the log in `lastLoggedZxid`. The last process may not have flushed `committedZxid`.
        let flushed = Zxids { committed: Zxid::ZERO, ..written };
        Self { written, flushed, flush_at: now + FLUSH_INTERVAL, has_failed: false }
    }

    /// Writes and flushes what is due. Returns when the next step is needed even if the server makes no progress.
    pub fn step(&mut self, files: &ServerFiles<impl SharedDisk>, now: Instant) -> Option<Instant> {
        let disk = &*files.disk;
        let progress = &files.progress;
        let writing = progress.writing.lock();
        let zxids = progress.zxids();
        // A warning for `flushedZxid` would repeat ten times a second. The next write of `lastLoggedZxid` logs one.
        if zxids.durable != self.written.durable {
            progress.note_result(FLUSHED_FILE, write_flushed(disk, zxids.durable));
        }
        // Zero means unknown, as during a truncation. The file then keeps what it knows.
        if zxids.committed != self.written.committed && zxids.committed > Zxid::ZERO {
            let error = progress.note_result(COMMITTED_FILE, write_committed(disk, zxids.committed));
            let has_failed_before = std::mem::replace(&mut self.has_failed, error.is_some());
            if !has_failed_before && let Some(error) = error {
                warn!(
                    %error,
                    file = %disk.describe(Dir::Snapshots, COMMITTED_FILE),
                    "cannot record the last committed zxid; after a restart, this server may take longer to detect that other \
                     servers have lost transactions"
                );
            }
        }
        drop(writing);
        self.written = zxids;
        if zxids == self.flushed {
            return None;
        }
        if now < self.flush_at {
            return Some(self.flush_at);
        }
        if zxids.durable != self.flushed.durable {
            progress.note_result(FLUSHED_FILE, disk.sync_file(Dir::Logs, FLUSHED_FILE));
        }
        if zxids.committed != self.flushed.committed {
            progress.note_result(COMMITTED_FILE, flush_committed(disk));
        }
        self.flushed = zxids;
        self.flush_at = now + FLUSH_INTERVAL;
        None
    }
}

impl<D: SharedDisk> ServerFiles<D> {
    /// Notes that the log thread has written every txn up to `last`. If it has begun a log with the txn `new_file`, the caller has
    /// [`write_last_logged`](Self::write_last_logged) called.
    pub fn note_logged(&self, last: Zxid, new_file: Option<Zxid>) {
        // Without `forceSync` a power cut can remove txns that were acknowledged. The next start must not count them as missing.
        if self.config.settings.force_sync {
            self.note_durable(last);
        }
        self.needed.note_logged(&*self.disk, last, new_file);
    }

    /// Notes that every txn up to `zxid` is on stable storage.
    pub(super) fn note_durable(&self, zxid: Zxid) {
        self.progress.durable.fetch_max(zxid.0, Relaxed);
    }

    /// Notes the last txn in the log that is known to be committed, while no work on files is queued. Returns whether that is news.
    pub fn note_committed(&self, zxid: Zxid) -> bool {
        self.progress.committed.fetch_max(zxid.0, Relaxed) < zxid.0
    }

    /// Why the server must stop, if a write of one of these files has shown that a disk has failed.
    pub fn record_failure(&self) -> Option<&str> {
        self.progress.failure.get().map(String::as_str)
    }

    /// Writes `lastLoggedZxid` and `flushedZxid`. If that fails, the next start may not detect missing logs.
    pub fn write_last_logged(&self) {
        let _one_at_a_time = self.progress.writing.lock();
        let durable = self.progress.zxids().durable;
        self.progress.note_result(FLUSHED_FILE, write_flushed(&*self.disk, durable));
        let written = write_last_logged(&*self.disk, durable, &self.config.data_log_dir);
        if let Some(error) = self.progress.note_result(LAST_LOGGED_FILE, written) {
            warn!(
                "cannot write {LAST_LOGGED_FILE}: {error}; until it is written, a start may not notice that logs are missing"
            );
        }
    }

    /// Records an orderly stop, after the log thread has ended: the zxids are exact, and `flushedZxid` is removed.
    pub fn finish(&self) {
        self.write_last_logged();
        let disk = &*self.disk;
        let committed = self.progress.zxids().committed;
        // Nothing is truncated. This excludes the recorder, and leaves it no zxid for `flushedZxid`.
        self.while_truncating(|| {
            self.progress.note_result(FLUSHED_FILE, disk.remove(Dir::Logs, FLUSHED_FILE));
            if committed > Zxid::ZERO {
                let written = write_committed(disk, committed).and_then(|()| flush_committed(disk));
                self.progress.note_result(COMMITTED_FILE, written);
            }
        });
    }

    /// Writes `lastLoggedZxid` again if it cannot be parsed, or names a txn that was not logged. Returns whether it was damaged.
    ///
    /// # Errors
    /// Disk errors.
    pub fn rewrite_last_logged_if_damaged(&self) -> io::Result<bool> {
        let _one_at_a_time = self.progress.writing.lock();
        let files = read_last_logged(&*self.disk)?;
        let durable = self.progress.zxids().durable;
        // `durable` is zero while it is unknown, as after a truncation.
        let is_ahead_of_log = durable > Zxid::ZERO && files.last.is_some_and(|last| last.zxid > durable);
        let is_damaged = files.damaged || is_ahead_of_log;
        if is_damaged {
            remove_last_logged(&*self.disk)?;
            write_last_logged(&*self.disk, durable, &self.config.data_log_dir)?;
        }
        Ok(is_damaged)
    }

    /// Forgets which txns are on stable storage, and runs `truncate` while nobody writes the files. It must lower them itself.
    pub(super) fn while_truncating<T>(&self, truncate: impl FnOnce() -> T) -> T {
        let _one_at_a_time = self.progress.writing.lock();
        self.progress.durable.store(0, Relaxed);
        truncate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_of_the_device_is_a_failed_disk() {
        let is_failure = |errno: Errno| {
            let progress = Progress::default();
            let other_error = progress.note_result(COMMITTED_FILE, Err(errno.into()));
            assert_eq!(other_error.is_none(), progress.failure.get().is_some());
            other_error.is_none()
        };
        assert!(is_failure(Errno::IO) && is_failure(Errno::ROFS));
        for errno in [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::ACCESS, Errno::NOENT, Errno::STALE, Errno::INVAL]
        {
            assert!(!is_failure(errno), "{errno}");
        }
    }
}
