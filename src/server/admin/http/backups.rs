//! Backup commands: rate limiting, and the interface to the server that does the work.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use zkd_core::time::{Instant, Millis, Now};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::BackgroundSpeed;

use super::content::FilePart;

/// A new snapshot file.
#[derive(Debug)]
pub struct TakenSnapshot {
    /// The file, open for reading.
    pub file: File,
    /// Its length, bytes.
    pub bytes: u64,
    /// The zxid of the last txn in it.
    pub zxid: Zxid,
}

/// An existing snapshot file on this server's disk.
#[derive(Debug)]
pub struct StoredSnapshot {
    /// The file's name, which indicates its compression.
    pub name: String,
    /// The file, open for reading.
    pub file: File,
    /// Its length, bytes.
    pub bytes: u64,
    /// The zxid in its name.
    pub zxid: Zxid,
}

/// Committed txns in this server's log.
#[derive(Debug)]
pub struct StoredTxns {
    /// The first txn.
    pub first: Zxid,
    /// The last txn.
    pub last: Zxid,
    /// Their records in the log files.
    pub records: Vec<FilePart>,
}

/// Why a backup command failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupCommandError {
    /// `restore` works only on standalone servers.
    #[error(
        "only a standalone server can be restored over HTTP; to restore an ensemble, stop it and copy the snapshot file"
    )]
    InEnsemble,
    /// The request body is not a valid snapshot.
    #[error("nothing was restored: {0}; send the file as it was downloaded (curl --data-binary @file)")]
    Unusable(String),
    /// The uploaded tree needs more than this many bytes, which is all that the present one leaves.
    #[error(
        "nothing was restored: the snapshot does not fit into the {} MiB of memory that are free beside the present data; \
         stop the server and use `zkd restore`, or give it more memory", .0 >> 20
    )]
    TooLarge(u64),
    /// A parameter is missing or invalid.
    #[error("{0}")]
    InvalidRequest(String),
    /// There is no such snapshot on this server.
    #[error("this server has no complete snapshot{}", .0.map(|zxid| format!(" of {zxid}")).unwrap_or_default())]
    NoSnapshot(Option<Zxid>),
    /// The history of this server does not contain the txn.
    #[error("{0}")]
    NotInHistory(String),
    /// The log does not have all txns after this one.
    #[error(
        "the log of this server no longer has all transactions after {0}: old files were removed, or a snapshot has \
         replaced the database; take a new snapshot"
    )]
    LogGap(Zxid),
    /// The server cannot do it in its present state.
    #[error("{0}")]
    NotNow(String),
    /// Another failure.
    #[error("{0}")]
    Failed(String),
}

impl BackupCommandError {
    pub(super) const fn status(&self) -> StatusCode {
        match self {
            Self::InEnsemble => StatusCode::NOT_IMPLEMENTED,
            Self::Unusable(_) | Self::InvalidRequest(_) => StatusCode::BAD_REQUEST,
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::NoSnapshot(_) => StatusCode::NOT_FOUND,
            Self::NotInHistory(_) => StatusCode::CONFLICT,
            Self::LogGap(_) => StatusCode::GONE,
            Self::NotNow(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

/// Takes snapshots and restores them, which can take minutes, and finds what is already on disk.
pub trait BackupService: Send + Sync {
    /// Writes a snapshot of the current database.
    ///
    /// # Errors
    /// See [`BackupCommandError`].
    fn take(&self, speed: BackgroundSpeed) -> Result<TakenSnapshot, BackupCommandError>;

    /// Replaces this server's database, in memory and on disk, with the content of a snapshot file. Returns its last zxid.
    ///
    /// # Errors
    /// See [`BackupCommandError`]. After an error, the database is unchanged.
    fn restore(&self, source: Box<dyn Read + Send>) -> Result<Zxid, BackupCommandError>;

    /// Opens the snapshot of this zxid, or the newest one.
    ///
    /// # Errors
    /// See [`BackupCommandError`].
    fn stored_snapshot(&self, zxid: Option<Zxid>) -> Result<StoredSnapshot, BackupCommandError>;

    /// Finds the next committed txns after `after`. `None`: there is none yet.
    ///
    /// # Errors
    /// See [`BackupCommandError`].
    fn txns_after(&self, after: Zxid) -> Result<Option<StoredTxns>, BackupCommandError>;

    /// Notified when there can be another result of [`txns_after`](Self::txns_after).
    fn history_changed(&self) -> Arc<Notify>;
}

/// Allows one successful request in each interval, and one request at a time. The first interval begins with the server.
#[derive(Debug)]
pub(super) struct RateLimiter {
    interval: Millis,
    state: Mutex<RateLimiterState>,
}

#[derive(Debug)]
struct RateLimiterState {
    began_at: Instant,
    is_used_up: bool,
    is_under_way: bool,
}

impl RateLimiter {
    pub(super) fn new(interval: Millis, now: Now) -> Arc<Self> {
        let state = RateLimiterState { began_at: now.instant, is_used_up: false, is_under_way: false };
        Arc::new(Self { interval, state: Mutex::new(state) })
    }

    /// Permits a request, or returns how long it is until the next one is allowed.
    pub(super) fn permit(self: &Arc<Self>, now: Now) -> Result<RatePermit, Millis> {
        let mut state = self.state.lock();
        let until = state.began_at + self.interval;
        if now.instant > until {
            (state.began_at, state.is_used_up) = (now.instant, false);
        }
        if state.is_used_up || state.is_under_way {
            return Err(until.since(now.instant) + Millis(1));
        }
        state.is_under_way = true;
        Ok(RatePermit { limiter: Arc::clone(self), succeeded: false })
    }
}

/// The permission for one request. Only a successful request uses up the interval.
#[derive(Debug)]
pub(super) struct RatePermit {
    limiter: Arc<RateLimiter>,
    succeeded: bool,
}

impl RatePermit {
    /// Runs the permitted work to its end, even if the caller has closed the connection.
    pub(super) fn run<T>(
        mut self,
        act: impl FnOnce() -> Result<T, BackupCommandError>,
    ) -> Result<T, BackupCommandError> {
        let done = act();
        self.succeeded = done.is_ok();
        done
    }
}

impl Drop for RatePermit {
    fn drop(&mut self) {
        let mut state = self.limiter.state.lock();
        state.is_under_way = false;
        state.is_used_up |= self.succeeded;
    }
}

/// The maximum number of chunks that wait between the two threads.
const CHUNKS_MAX: usize = 4;

/// Lets a thread read a request body that another thread receives.
pub(super) struct RequestBodyReader {
    chunks: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    /// Set at the end of the body. Without it, the connection has ended too early.
    is_whole: Arc<std::sync::atomic::AtomicBool>,
}

impl RequestBodyReader {
    /// Returns the reader, the sender for chunks of the body, and the flag to set at the end of the body.
    pub(super) fn new() -> (Self, mpsc::Sender<Bytes>, Arc<std::sync::atomic::AtomicBool>) {
        let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
        let is_whole = Arc::default();
        (Self { chunks, chunk: Bytes::new(), is_whole: Arc::clone(&is_whole) }, sender, is_whole)
    }
}

impl Read for RequestBodyReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.chunk = chunk,
                None if self.is_whole.load(std::sync::atomic::Ordering::Acquire) => return Ok(0),
                None => return Err(io::ErrorKind::ConnectionReset.into()),
            }
        }
        let count = out.len().min(self.chunk.len());
        out[..count].copy_from_slice(&self.chunk.split_to(count));
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::time::WallTime;

    use super::*;

    #[test]
    fn one_successful_request_is_allowed_in_each_interval() {
        let at = |millis| Now { instant: Instant::from_millis(millis), wall: WallTime::UNIX_EPOCH };
        let limiter = RateLimiter::new(Millis(300), at(1000));
        let run = |ms| limiter.permit(at(ms)).map(|permit| drop(permit.run(|| Ok(()))));
        let allowed = [1000, 1001, 1300, 1301, 1500, 1601, 1602].map(|ms| run(ms).is_ok());
        assert_eq!(allowed, [true, false, false, true, false, false, true]);
        assert_eq!(run(1802), Err(Millis(101)));
    }

    #[test]
    fn a_failed_request_does_not_use_up_the_interval() {
        let limiter = RateLimiter::new(Millis(300), Now::default());
        for _ in 0..3 {
            let failed = limiter.permit(Now::default()).expect("nothing has succeeded");
            assert!(limiter.permit(Now::default()).is_err(), "one at a time");
            assert!(failed.run(|| Err::<(), _>(BackupCommandError::Unusable(String::new()))).is_err());
        }
        drop(limiter.permit(Now::default()).expect("nor does a request without a result"));
        assert!(limiter.permit(Now::default()).is_ok());
    }

    #[test]
    fn an_incomplete_body_is_an_error() {
        let (mut reader, sender, is_whole) = RequestBodyReader::new();
        sender.blocking_send(Bytes::from_static(b"abc")).expect("room");
        sender.blocking_send(Bytes::from_static(b"de")).expect("room");
        is_whole.store(true, std::sync::atomic::Ordering::Release);
        drop(sender);
        let mut text = String::new();
        reader.read_to_string(&mut text).expect("whole");
        assert_eq!(text, "abcde");
        let (mut reader, sender, _) = RequestBodyReader::new();
        drop(sender);
        assert!(reader.read(&mut [0; 4]).is_err());
    }
}
