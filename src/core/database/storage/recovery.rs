//! Recovery: the newest good snapshot is loaded, and then every txn that the log has after it (storage.md 7).

use std::{fmt, io};

use super::damage::is_altered_snapshot;
use super::disk::{Dir, Disk};
use super::durable::Durable;
use super::last_logged::{LAST_LOGGED_FILE, LastLogged};
use super::log_files::{LogFile, LogWalk, Tail, TailKind, files_to_replay, list_logs};
use super::snapshot::{SnapshotError, Trailer, read_snapshot};
use super::snapshot_body::SnapshotSink;
use super::snapshot_files::{SnapshotFile, list_snapshots, looks_complete};
use super::txn_log::{BODY_BYTES_MAX_DEFAULT, LogError, LogFault};
use crate::config::{Compression, Config};
use crate::wire::ids::Zxid;
use crate::wire::txn::LogEntry;

/// Receives the database that recovery reads.
pub trait RecoveryTarget: SnapshotSink {
    /// Returns to an empty database with the built-in znodes and no session. Called first, and again after a snapshot
    /// turned out to be damaged.
    fn reset(&mut self);

    /// The whole snapshot of `zxid` was read and is good.
    fn snapshot_loaded(&mut self, zxid: Zxid, trailer: &Trailer);

    /// Applies one txn by the rules for replay (storage.md 5). `body` is the same entry as it is in the log.
    ///
    /// # Errors
    /// Why the txn cannot be applied. The server must not start then.
    fn apply(&mut self, entry: &LogEntry<'_>, body: &[u8]) -> Result<(), String>;

    /// Whether it is known that no client has ever changed a znode.
    fn is_untouched(&self) -> bool {
        false
    }
}

/// The settings of recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryOptions {
    /// `zookeeper.db.autocreate`: an empty directory, or an empty database, counts as new, not as lost.
    pub autocreate: bool,
    /// `zookeeper.snapshot.trust.empty`: if there are logs and no snapshot, the logs are replayed from an empty tree.
    pub trust_empty_snapshot: bool,
    /// The longest txn whose length is believed before its checksum is verified, in bytes: jute.maxbuffer and its extra size.
    pub body_bytes_max: usize,
    /// Whether the server is a member of an ensemble. A member gets txns that it has lost from a leader. A standalone
    /// server must not start without them.
    pub is_ensemble_member: bool,
    /// Whether the files that were discarded earlier leave room for the end of a log.
    pub may_keep_tail: bool,
}

impl RecoveryOptions {
    /// The options in a server's configuration.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        Self {
            autocreate: config.creates_database(),
            trust_empty_snapshot: config.trust_empty_snapshot,
            body_bytes_max: config.record_bytes_max(),
            is_ensemble_member: config.is_distributed(),
            may_keep_tail: true,
        }
    }
}

impl Default for RecoveryOptions {
    fn default() -> Self {
        Self {
            autocreate: true,
            trust_empty_snapshot: false,
            body_bytes_max: BODY_BYTES_MAX_DEFAULT,
            is_ensemble_member: false,
            may_keep_tail: true,
        }
    }
}

/// The result of recovery.
#[derive(Debug)]
pub struct Recovered {
    /// The last txn of the snapshot or the log, committed or not. It goes into votes and FOLLOWERINFO. -1 for
    /// [`DatabaseOrigin::Lost`].
    pub last_zxid: Zxid,
    /// The proof that all of it is on stable storage: recovery has flushed the files that it has read.
    pub durable: Durable,
    /// What the txns were applied to.
    pub origin: DatabaseOrigin,
    /// How many txns were replayed.
    pub replayed: u64,
    /// What operators should know.
    pub notes: Vec<RecoveryNote>,
}

/// What the txns of the log were applied to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DatabaseOrigin {
    /// A snapshot.
    Snapshot(SnapshotFile, Trailer),
    /// A new database. The start writes `snapshot.0`, and then removes the marker `initialize`.
    New,
    /// The database is empty and may have replaced another, or logged txns are missing. The server must not vote. It can only
    /// join an existing leader.
    Lost,
    /// An empty tree, because a setting says so and there are only logs. The start writes a snapshot.
    TrustedLogs,
}

/// Something that operators should know.
#[derive(Debug)]
pub enum RecoveryNote {
    /// The last bytes of a snapshot are not those of a complete one.
    SnapshotIncomplete(String),
    /// The bytes that show a snapshot to be complete are damaged.
    SnapshotAltered(String),
    /// A snapshot is damaged, and an older one was loaded.
    SnapshotDamaged(SnapshotError),
    /// A log file without content was removed.
    BlankLogRemoved(String),
    /// The last write to the log was incomplete or damaged, and was cut off.
    TailCut(Tail),
    /// There are other bytes after the padding of a log file. They were left there and are not read.
    HoleLeft(Tail),
    /// The bytes after the last good record of the log are in the file with this name.
    TailKept(String),
    /// There is an `initialize` marker.
    MarkerFound,
    /// See [`DatabaseOrigin::Lost`]: there is no txn.
    NotVoting,
    /// See [`DatabaseOrigin::Lost`]: logged txns are missing.
    TxnsMissing(MissingTxns),
    /// A standalone server starts on a copy that was made while the last txns were logged.
    EndMissing(MissingTxns),
    /// [`LAST_LOGGED_FILE`] cannot be parsed.
    LastLoggedDamaged,
    /// See [`DatabaseOrigin::TrustedLogs`].
    EmptySnapshotTrusted,
}

impl RecoveryNote {
    /// Whether it is logged as a warning.
    #[must_use]
    pub const fn is_warning(&self) -> bool {
        !matches!(self, RecoveryNote::MarkerFound)
    }

    /// Whether it tells of a damaged file.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::SnapshotAltered(_) | Self::SnapshotDamaged(_) | Self::LastLoggedDamaged)
    }
}

impl fmt::Display for RecoveryNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecoveryNote::SnapshotIncomplete(name) => write!(f, "skipped {name}: it is not complete"),
            RecoveryNote::SnapshotAltered(name) => write!(f, "skipped a damaged snapshot: {name}"),
            RecoveryNote::SnapshotDamaged(error) => write!(f, "skipped a damaged snapshot: {error}"),
            RecoveryNote::BlankLogRemoved(name) => write!(f, "removed {name}: it contains no transaction"),
            RecoveryNote::TailCut(Tail { file, offset, kind: TailKind::BadRecord }) => {
                write!(
                    f,
                    "truncated {file} at byte {offset}: its last transaction has a wrong checksum or length, and is \
                     assumed to be an interrupted write that was never acknowledged"
                )
            }
            RecoveryNote::TailCut(Tail { file, offset, kind: TailKind::Reordered }) => {
                write!(
                    f,
                    "truncated {file} at byte {offset}: a block after the last recorded flush reads as zeros, so the \
                     transactions from there on are assumed to be an interrupted write that was never acknowledged"
                )
            }
            RecoveryNote::TailCut(Tail { file, offset, .. }) => {
                write!(f, "truncated {file} at byte {offset}: its last transaction is incomplete, so it was never acknowledged")
            }
            RecoveryNote::HoleLeft(Tail { file, offset, .. }) => {
                write!(f, "{file} has data after its last record, which ends at byte {offset}: ignoring it as an interrupted write")
            }
            RecoveryNote::TailKept(name) => {
                write!(f, "kept the end of that log in {name}: if the disk has lost a block, it has acknowledged writes")
            }
            RecoveryNote::MarkerFound => f.write_str("found the file initialize: this server may vote with an empty database"),
            RecoveryNote::NotVoting => f.write_str(
                "the database is empty, db.autocreate=false or bootstrapOnce=true forbids a new database, and neither dataDir \
                 nor dataLogDir contains a file named initialize: not voting until a leader has sent the database",
            ),
            RecoveryNote::TxnsMissing(missing) => write!(f, "{missing}: not voting until a leader has sent the database"),
            RecoveryNote::EndMissing(missing) => write!(
                f,
                "{missing}: continuing without the missing transactions, and ending all sessions, because this is a copy of a running \
                 server's directory"
            ),
            RecoveryNote::LastLoggedDamaged => write!(
                f,
                "{LAST_LOGGED_FILE} cannot be parsed, so the server cannot tell whether transactions are missing; rewriting the file"
            ),
            RecoveryNote::EmptySnapshotTrusted => f.write_str(
                "there is no snapshot: the logs are replayed from an empty tree, because zookeeper.snapshot.trust.empty is \
                 set; remove this setting after the first start",
            ),
        }
    }
}

/// Txns that this server has logged and that are not in its files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingTxns {
    /// A lower bound for the last txn that the server had logged.
    pub last: LastLogged,
    /// The last txn that is in the files.
    pub found: Zxid,
}

impl fmt::Display for MissingTxns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { last: LastLogged { zxid, data_log_dir, .. }, found } = self;
        write!(f, "this server had logged at least up to {zxid}, but its snapshots and logs end at {found}")?;
        if data_log_dir.is_empty() { Ok(()) } else { write!(f, " (its dataLogDir was {data_log_dir})") }
    }
}

/// Why a server must not start. What an operator can do depends on the server: see `server::node::ServerError`.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The disk reports an error.
    #[error("cannot read the data directories: {0}")]
    Io(io::Error),
    /// The log is damaged, or a part of it is missing.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Files are missing, and there is no other server that can send them.
    #[error("{0}")]
    Missing(MissingTxns),
    /// A txn cannot be applied to the tree.
    #[error("cannot apply txn {zxid} at {file}:{offset}: {reason}")]
    Apply {
        /// The log file.
        file: String,
        /// The start of its record in the file, in bytes.
        offset: u64,
        /// The zxid of the txn.
        zxid: Zxid,
        /// Why it cannot be applied.
        reason: String,
    },
    /// There is a log and no snapshot to which it can be applied.
    #[error("there is {log} and no snapshot: the database before this log is missing")]
    LogWithoutSnapshot {
        /// The oldest log.
        log: String,
    },
    /// A complete snapshot is damaged, and the log does not have all its txns.
    #[error("snapshot.{:x} is damaged, and the log lacks the transactions from {last_found} up to it", snapshot.0)]
    LostWithSnapshot {
        /// The zxid of the damaged snapshot.
        snapshot: Zxid,
        /// The last txn before it that was found.
        last_found: Zxid,
    },
    /// There are snapshots, and none of them is good.
    #[error("none of the {} newest snapshots can be loaded: {}", tried.len(), Joined(tried))]
    NoGoodSnapshot {
        /// Each snapshot with its damage.
        tried: Vec<RecoveryNote>,
    },
    /// A standalone server has no files, may not create them, and has no leader to wait for.
    #[error("there is no database, and db.autocreate=false or bootstrapOnce=true forbids a new one")]
    NoDatabase,
    /// The end of a log would have to be kept, and the files that were kept earlier have reached their limit.
    #[error(
        "the end of {log} has to be cut off and kept, but the files discarded.log.* take a tenth of the volume already"
    )]
    NoRoom {
        /// The name of the log.
        log: String,
    },
    /// A standalone server has the files of a member that was repairing itself.
    #[error("these directories belong to a member of an ensemble that had not finished replacing its damaged database")]
    RepairUnfinished,
}

// Not `#[from]`: the message has the cause already, and a command that prints an error's sources would repeat it.
impl From<io::Error> for RecoveryError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

struct Joined<'a>(&'a [RecoveryNote]);

impl fmt::Display for Joined<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, note) in self.0.iter().enumerate() {
            if i > 0 {
                f.write_str(", ")?;
            }
            note.fmt(f)?;
        }
        Ok(())
    }
}

/// Loads the newest good snapshot that has no txn after `until`. Returns `None` if there is none, or only the very first
/// one, `snapshot.0`, and that is unfinished or damaged. Adds complete snapshots that are damaged to `damaged`. An
/// incomplete snapshot is the trace of a crash: no server has relied on its content.
pub(crate) fn load_snapshot(
    disk: &dyn Disk,
    until: Zxid,
    target: &mut impl RecoveryTarget,
    notes: &mut Vec<RecoveryNote>,
    damaged: &mut Vec<Zxid>,
) -> Result<Option<(SnapshotFile, Trailer)>, RecoveryError> {
    let mut skipped = Vec::new();
    let mut tried = 0;
    let mut unfinished = Zxid::ZERO;
    for file in list_snapshots(disk)?.into_iter().filter(|file| file.zxid <= until) {
        if tried == SNAPSHOTS_TRIED_MAX {
            break;
        }
        if !looks_complete(disk, &file)? {
            if is_altered_snapshot(disk, &file)? {
                damaged.push(file.zxid);
                skipped.push(RecoveryNote::SnapshotAltered(file.name));
            } else {
                unfinished = unfinished.max(file.zxid);
                skipped.push(RecoveryNote::SnapshotIncomplete(file.name));
            }
            continue;
        }
        tried += 1;
        let source = disk.open_to_load(Dir::Snapshots, &file.name)?;
        if file.compression == Compression::Plain {
            target.expect_bytes(disk.size(Dir::Snapshots, &file.name)?);
        }
        match read_snapshot(source, file.compression, &file.name, target) {
            // An Apache server kept applying txns while it wrote this snapshot.
            Ok(trailer) if trailer.end_zxid().is_some_and(|end| end > until) => target.reset(),
            Ok(trailer) => {
                target.snapshot_loaded(file.zxid, &trailer);
                notes.append(&mut skipped);
                return Ok(Some((file, trailer)));
            }
            Err(error) => {
                skipped.push(RecoveryNote::SnapshotDamaged(error));
                damaged.push(file.zxid);
                target.reset();
            }
        }
    }
    // The content of `snapshot.0` is known: it is the empty database.
    if damaged.iter().all(|zxid| *zxid == Zxid::ZERO) && unfinished == Zxid::ZERO {
        notes.append(&mut skipped);
        return Ok(None);
    }
    Err(RecoveryError::NoGoodSnapshot { tried: skipped })
}

/// The result of the replay of the log.
pub(crate) struct Replayed {
    /// The files that were read.
    pub(crate) files: Vec<LogFile>,
    /// The files without content after them.
    pub(crate) blank: Vec<LogFile>,
    /// How the last file ends.
    pub(crate) tail: Option<Tail>,
    /// See [`LogWalk::altered_tail`].
    pub(crate) altered_tail: Option<LogError>,
    /// The last txn that was replayed, or that of the snapshot if there was none.
    pub(crate) last: Zxid,
    /// How many txns were replayed.
    pub(crate) count: u64,
}

/// The txns that are replayed.
#[derive(Clone, Copy)]
pub(crate) struct ReplayRange<'a> {
    /// The last txn that the database has already.
    pub(crate) done: Zxid,
    /// No later txn is applied.
    pub(crate) until: Zxid,
    /// The complete snapshots that were skipped because they are damaged.
    pub(crate) damaged: &'a [Zxid],
}

/// Applies the txns in `range`.
///
/// A damaged snapshot can be one that a leader has sent. Then txns are missing in the log at that place, and between
/// two epochs the zxids do not show the gap. The same holds after a snapshot whose logs an interrupted purge has removed.
pub(crate) fn replay(
    disk: &dyn Disk,
    body_bytes_max: usize,
    range: ReplayRange<'_>,
    target: &mut impl RecoveryTarget,
) -> Result<Replayed, RecoveryError> {
    let ReplayRange { done, until, damaged } = range;
    let (files, blank) = files_to_replay(disk, done)?;
    let mut walk = LogWalk::new(disk, &files, done, body_bytes_max).after_crash();
    let mut last = done;
    let mut count = 0;
    let may_be_purged = !damaged.is_empty() && may_lack_logs_after(disk, done)?;
    // Fails if a damaged snapshot lies between two txns that are not known to be consecutive. `next` is `None` at the end of the log.
    let refuse_gap = |previous: Zxid, next: Option<Zxid>| -> Result<(), RecoveryError> {
        let is_previous_logged = previous > done || !may_be_purged;
        for &snapshot in damaged {
            if snapshot <= previous {
                continue;
            }
            let has_no_gap = match next {
                None => false,
                // Within an epoch, the zxids would show a gap.
                Some(next) if next.epoch() == previous.epoch() => true,
                Some(next) => is_previous_logged && next <= snapshot,
            };
            if !has_no_gap {
                return Err(RecoveryError::LostWithSnapshot { snapshot, last_found: previous });
            }
        }
        Ok(())
    };
    while let Some(zxid) = walk.advance()? {
        refuse_gap(last, Some(zxid))?;
        if zxid > until {
            return Ok(Replayed { files, blank, tail: None, altered_tail: None, last, count });
        }
        apply(&walk, zxid, target)?;
        last = zxid;
        count += 1;
    }
    refuse_gap(last, None)?;
    let altered_tail = walk.altered_tail();
    let tail = walk.into_tail();
    Ok(Replayed { files, blank, tail, altered_tail, last, count })
}

/// Whether a purge may have removed logs with txns after `done`.
fn may_lack_logs_after(disk: &dyn Disk, done: Zxid) -> io::Result<bool> {
    let logs = list_logs(disk)?;
    let Some(oldest) = logs.first() else { return Ok(true) };
    let has_very_first_txn = done == Zxid::ZERO && oldest.zxid == Zxid::new(1, 1);
    Ok(oldest.zxid > done && !has_very_first_txn)
}

fn apply(walk: &LogWalk<'_>, zxid: Zxid, target: &mut impl RecoveryTarget) -> Result<(), RecoveryError> {
    let entry =
        LogEntry::decode(walk.body()).map_err(|error| LogFault::Record(error).at(walk.file(), walk.offset()))?;
    target.apply(&entry, walk.body()).map_err(|reason| RecoveryError::Apply {
        file: walk.file().to_owned(),
        offset: walk.offset(),
        zxid,
        reason,
    })
}

/// Later than every txn.
pub(crate) const LAST: Zxid = Zxid(i64::MAX);
/// The same number as in Apache (storage.md 3.3).
const SNAPSHOTS_TRIED_MAX: usize = 100;
