//! Serves backups from this server's existing files: snapshots, and the committed txns of the log.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

use zkd_core::database::storage::snapshot_files::{list_snapshots, looks_complete};
use zkd_core::database::storage::txn_log::{LogError, LogFault};
use zkd_core::database::storage::txns_after::{KnownHistory, LogPart, TxnsAfter, find_txns_after};
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::HistoryExtent;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{BackgroundPace, BackgroundSpeed, Directory, RealDisk, ReportingDisk};

use crate::admin::{BackupCommandError, FilePart, StoredSnapshot, StoredTxns};
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::log_index::LogIndex;

/// The approximate size of the txns in one response, bytes.
const RESPONSE_BYTES: u64 = 16 << 20;
/// How often a search begins again because autopurge has removed a file meanwhile.
const ATTEMPTS: usize = 3;
/// After this time a search in a long file continues at full speed: the caller waits for the beginning of the response.
const SLOW_SEARCH_MAX: Duration = Duration::from_secs(15);

pub(crate) struct StoredBackups {
    disk: Arc<RealDisk>,
    event_loop: EventLoopHandle,
    pulse: Arc<Pulse>,
    body_bytes_max: usize,
    index: Arc<LogIndex>,
}

impl StoredBackups {
    pub(crate) fn new(
        disk: Arc<RealDisk>,
        index: Arc<LogIndex>,
        event_loop: EventLoopHandle,
        pulse: Arc<Pulse>,
        body_bytes_max: usize,
    ) -> Self {
        Self { disk, event_loop, pulse, body_bytes_max, index }
    }

    /// Opens the snapshot of this zxid, or the newest one.
    pub(crate) fn snapshot(&self, zxid: Option<Zxid>) -> Result<StoredSnapshot, BackupCommandError> {
        // This fails unless the server is serving.
        self.extent()?;
        for found in list_snapshots(&*self.disk).map_err(failed)? {
            let is_wanted = zxid.is_none_or(|zxid| zxid == found.zxid);
            if !is_wanted || !looks_complete(&*self.disk, &found).unwrap_or(false) {
                continue;
            }
            // Autopurge may have removed it meanwhile.
            if let Ok(file) = self.disk.snapshot_dir().open_file(&found.name) {
                let bytes = file.metadata().map_err(failed)?.len();
                return Ok(StoredSnapshot { name: found.name, file, bytes, zxid: found.zxid });
            }
        }
        Err(BackupCommandError::NoSnapshot(zxid))
    }

    /// Finds the next committed txns after `after`. `None`: there is none yet.
    pub(crate) fn txns_after(&self, after: Zxid) -> Result<Option<StoredTxns>, BackupCommandError> {
        let HistoryExtent { applied, durable, epochs } = self.extent()?;
        if after > applied {
            let why = format!("the history of this server ends at {applied}, before {after}");
            return Err(BackupCommandError::NotInHistory(why));
        }
        let history = KnownHistory { upto: applied.min(durable), last_txns: epochs.last_txns() };
        let disk = self.throttled_disk();
        for _ in 0..ATTEMPTS {
            let position = self.index.at_or_before(after);
            match find_txns_after(&disk, after, &history, position.as_ref(), RESPONSE_BYTES, self.body_bytes_max) {
                Ok(TxnsAfter::Found(part)) => match open_records(self.disk.log_dir(), &part) {
                    // Autopurge has removed a file since the search.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    records => {
                        let records = records.map_err(failed)?;
                        let txns = StoredTxns { first: part.first, last: part.last.zxid, records };
                        self.index.note_sent(after, part.last);
                        return Ok(Some(txns));
                    }
                },
                Ok(TxnsAfter::Nothing) => return Ok(None),
                Ok(TxnsAfter::Gap) => return Err(BackupCommandError::LogGap(after)),
                Ok(TxnsAfter::Unknown) => {
                    let why = format!(
                        "the history of this server does not contain {after}: that zxid belongs to another database"
                    );
                    return Err(BackupCommandError::NotInHistory(why));
                }
                Err(LogError { fault: LogFault::Io(error), .. }) if error.kind() == ErrorKind::NotFound => {}
                Err(error @ LogError { fault: LogFault::Io(_), .. }) => return Err(failed(error)),
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "a part of the log is damaged; a backup needs a new snapshot"
                    );
                    return Err(BackupCommandError::LogGap(after));
                }
            }
        }
        Err(BackupCommandError::LogGap(after))
    }

    /// The disk, with throttled reads. The log is not in the page cache, so a search competes with its flushes for the disk.
    fn throttled_disk(&self) -> ReportingDisk<'_> {
        let began = Instant::now();
        let mut pace = BackgroundPace::new(&self.pulse, BackgroundSpeed::CatchingUp, began);
        ReportingDisk::new(&*self.disk, move |bytes| {
            if began.elapsed() < SLOW_SEARCH_MAX {
                pace.sleep_after(bytes);
            }
            Ok(())
        })
    }

    fn extent(&self) -> Result<HistoryExtent, BackupCommandError> {
        let not_now = |why: &str| BackupCommandError::NotNow(why.to_owned());
        let extent = self
            .event_loop
            .inspect_files(|peer| peer.history_extent())
            .ok_or_else(|| not_now("the server is stopping"))?;
        extent.ok_or_else(|| not_now("this server is not serving with a quorum, or does not store its data on disk"))
    }
}

/// Opens the files now: autopurge may remove them before they are sent.
fn open_records(log_dir: &Directory, part: &LogPart) -> std::io::Result<Vec<FilePart>> {
    let open = |name: &str| log_dir.open_file(name).map(Arc::new);
    part.chunks
        .iter()
        .map(|chunk| Ok(FilePart { file: open(&chunk.file)?, start: chunk.start, end: chunk.end }))
        .collect()
}

fn failed(error: impl ToString) -> BackupCommandError {
    BackupCommandError::Failed(error.to_string())
}
