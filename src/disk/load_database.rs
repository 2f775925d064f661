//! Loads the database from disk, when a server starts and after its log was truncated.
//!
//! [`recover`] chooses the newest usable snapshot, reads it, and then applies the txns that the log has after it. The znodes of
//! the snapshot go through [`ParsedZnodes`] into a [`TreeBuilder`]. [`DatabaseLoader`] receives everything else: sessions,
//! ACLs, digests and txns.
//!
//! # Which thread does what
//!
//! | thread | work |
//! | --- | --- |
//! | the one that calls [`load_database`] | reads the file, decompresses it, computes its checksums, parses its records, copies name and data of each znode ([`ParsedZnodes`]); afterwards it applies the log |
//! | `tree-builder` | finds the parent of each znode, computes its digest, and adds the znode to the tree and its indexes ([`TreeBuilder`]) |
//!
//! Both need about the same time. The second thread starts once [`BATCH_ZNODES`] znodes are parsed and ends with the snapshot.
//! If it cannot be created, the first thread does all the work.
//!
//! # Memory limits
//!
//! * The file goes through a buffer of 256 KiB. The buffer grows only if a record is larger; a record above 1 GiB is refused.
//! * The first thread waits while [`BATCHES_MAX`] batches are queued. Queued names and data are not copied again: they are the
//!   ones that the tree keeps.
//! * The index of the tree gets its final size early, estimated from the size of the file and at most for 67 million znodes.
//! * The tree of a damaged snapshot is freed before the next snapshot is read.
//!
//! # Detecting and handling corruption
//!
//! | damage | found by |
//! | --- | --- |
//! | the file is truncated | its last bytes, before it is read; in compressed files the decoder |
//! | bytes have changed | the checksums after the body and after each part of the trailer, or a record that cannot be parsed |
//! | a znode has no parent, or is there twice | [`TreeBuilder`]; the first thread learns it with one of the next batches, or at the end |
//!
//! In all these cases nothing of the snapshot is used. [`recover`] logs a warning and tries the next older snapshot, which needs
//! more of the log. If the log does not have all txns after the older snapshot, or if no snapshot is good, all files stay as they are:
//! a member waits for a leader's database ([`recover_or_repair`]), and a standalone server refuses to start.
//!
//! If a snapshot is complete and only the digest of its tree is wrong, [`DatabaseLoader`] logs an error, and the server starts.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::database::storage::Disk;
use crate::database::storage::read_until::{ReadDatabase, read_until};
use crate::database::storage::recovery::{Recovered, RecoveryError, RecoveryOptions, RecoveryTarget, recover};
use crate::database::storage::repair::{Damage, recover_or_repair};
use crate::database::storage::snapshot::Trailer;
use crate::database::storage::snapshot_body::SnapshotSink;
use crate::database::tree::{ParsedZnodes, SnapshotZnodeError, StoredStat, TreeBuilder};
use crate::replication::peer::DatabaseLoader;
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;
use crate::wire::txn::LogEntry;

/// Znodes that go to the second thread together.
const BATCH_ZNODES: usize = 2048;
/// Batches that may wait for the second thread.
const BATCHES_MAX: usize = 4;

/// Fills `loader` from disk, with two threads.
///
/// # Errors
/// As [`recover`].
pub fn load_database(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    loader: &mut DatabaseLoader,
) -> Result<Recovered, RecoveryError> {
    recover(disk, options, &mut TwoThreadLoader::new(loader))
}

/// Fills `loader` when a server starts. Also returns how long the snapshot took; the rest of the time went into the log.
///
/// # Errors
/// As [`recover_or_repair`].
pub fn load_database_timed(
    disk: &dyn Disk,
    options: &RecoveryOptions,
    may_repair: bool,
    loader: &mut DatabaseLoader,
) -> Result<(Recovered, Option<Damage>, Duration), RecoveryError> {
    let mut target = TwoThreadLoader::new(loader);
    let (recovered, damage) = recover_or_repair(disk, options, may_repair, &mut target)?;
    Ok((recovered, damage, target.snapshot_took))
}

/// Fills `loader` with the database as it was after `until`, or after the last txn if `until` is `None`. Changes nothing on disk.
/// Returns `None` if there is no snapshot that is old enough.
///
/// # Errors
/// As [`read_until`].
pub fn load_database_until(
    disk: &dyn Disk,
    until: Option<Zxid>,
    loader: &mut DatabaseLoader,
) -> Result<Option<ReadDatabase>, RecoveryError> {
    read_until(disk, until, &mut TwoThreadLoader::new(loader))
}

/// Passes the znodes of a snapshot to the second thread, and everything else to a [`DatabaseLoader`].
struct TwoThreadLoader<'a> {
    loader: &'a mut DatabaseLoader,
    /// The znodes that the second thread gets next.
    batch: ParsedZnodes,
    /// While it runs, it has the loader's [`TreeBuilder`].
    thread: Option<BuilderThread>,
    began: Instant,
    /// The time until the snapshot was loaded.
    snapshot_took: Duration,
}

impl<'a> TwoThreadLoader<'a> {
    fn new(loader: &'a mut DatabaseLoader) -> Self {
        let batch = ParsedZnodes::new(BATCH_ZNODES);
        Self { loader, batch, thread: None, began: Instant::now(), snapshot_took: Duration::ZERO }
    }

    fn insert_batch(&mut self) -> Result<(), SnapshotZnodeError> {
        let (batch, builder) = (self.batch.take(), self.loader.tree_builder());
        if self.thread.is_none() && builder.is_empty() {
            match BuilderThread::start(builder) {
                Ok(thread) => self.thread = Some(thread),
                Err(error) => {
                    tracing::warn!(%error, "cannot start a second thread to load the snapshot; loading will take longer")
                }
            }
        }
        match &self.thread {
            None => builder.insert(batch),
            Some(thread) if thread.batches.send(batch).is_ok() => Ok(()),
            // The thread ends early only if a znode does not fit.
            Some(_) => self.finish_thread(),
        }
    }

    /// Waits until the second thread has added all its znodes, and takes the tree back.
    fn finish_thread(&mut self) -> Result<(), SnapshotZnodeError> {
        if let Some(thread) = self.thread.take() {
            *self.loader.tree_builder() = thread.finish()?;
        }
        Ok(())
    }
}

impl SnapshotSink for TwoThreadLoader<'_> {
    fn expect_bytes(&mut self, bytes: u64) {
        self.loader.expect_bytes(bytes);
    }

    fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.loader.session(id, timeout_ms);
    }

    fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
        self.loader.acl(key, acl);
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Result<(), String> {
        self.batch.push(path, data, acl_key, stat).map_err(|error| error.to_string())?;
        if self.batch.len() < BATCH_ZNODES {
            return Ok(());
        }
        self.insert_batch().map_err(|error| error.to_string())
    }

    fn end(&mut self) -> Result<(), String> {
        self.insert_batch().and_then(|()| self.finish_thread()).map_err(|error| error.to_string())
    }
}

impl RecoveryTarget for TwoThreadLoader<'_> {
    fn reset(&mut self) {
        drop(self.batch.take());
        // Its tree is freed with it, whether it was good or not.
        drop(self.thread.take().map(BuilderThread::finish));
        self.loader.reset();
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, trailer: &Trailer) {
        self.snapshot_took = self.began.elapsed();
        self.loader.snapshot_loaded(zxid, trailer);
    }

    fn apply(&mut self, entry: &LogEntry<'_>, body: &[u8]) -> Result<(), String> {
        self.loader.apply(entry, body)
    }
}

/// The second thread: it adds znodes to the tree.
struct BuilderThread {
    batches: SyncSender<ParsedZnodes>,
    thread: JoinHandle<Result<TreeBuilder, SnapshotZnodeError>>,
}

impl BuilderThread {
    /// Starts the thread and moves `builder` to it. If the system refuses a thread, `builder` stays as it is.
    fn start(builder: &mut TreeBuilder) -> io::Result<Self> {
        let (batches, queue) = sync_channel::<ParsedZnodes>(BATCHES_MAX);
        let (give, take) = sync_channel::<TreeBuilder>(1);
        let work = move || {
            let Ok(mut builder) = take.recv() else { unreachable!("the builder is sent right after the start") };
            for batch in queue {
                builder.insert(batch)?;
            }
            Ok(builder)
        };
        let thread = thread::Builder::new().name("tree-builder".to_owned()).spawn(work)?;
        let empty = TreeBuilder::new(builder.options());
        let sent = give.send(std::mem::replace(builder, empty));
        assert!(sent.is_ok(), "the thread waits for the builder");
        Ok(Self { batches, thread })
    }

    fn finish(self) -> Result<TreeBuilder, SnapshotZnodeError> {
        drop(self.batches);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::pipeline::Database;
    use crate::database::storage::MemoryDisk;
    use crate::database::storage::compression::Compression;
    use crate::database::storage::snapshot_body::{put_count, put_terminator, put_znode};
    use crate::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
    use crate::database::tree::TreeOptions;

    fn paths(count: usize) -> Vec<String> {
        let children = (0..count).map(|number| format!("/a/{number}"));
        ["".to_owned(), "/a".to_owned()].into_iter().chain(children).collect()
    }

    fn put_snapshot(disk: &MemoryDisk, zxid: i64, paths: &[String]) {
        let file = SnapshotFile::new(Zxid(zxid), Compression::Plain);
        let written = write_snapshot(disk, &file, &mut |writer| {
            let mut body = Vec::new();
            put_count(&mut body, 0);
            put_count(&mut body, 0);
            for (number, path) in paths.iter().enumerate() {
                let stat = StoredStat { version: (number % 7 == 0).into(), ..StoredStat::at_creation(7, 8) };
                put_znode(&mut body, path, Some(b"data"), -1, &stat);
            }
            put_terminator(&mut body);
            writer.write_body(&body)?;
            Ok(Trailer::default())
        });
        written.expect("memory");
    }

    type Load = fn(&dyn Disk, &RecoveryOptions, &mut DatabaseLoader) -> Result<Recovered, RecoveryError>;

    fn load(disk: &MemoryDisk, load: Load) -> Result<(Database, Recovered), RecoveryError> {
        let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
        let recovered = load(disk, &RecoveryOptions::default(), &mut loader)?;
        Ok((loader.finish(Default::default()).0, recovered))
    }

    #[test]
    fn two_threads_load_the_same_tree_as_one() {
        for count in [0, 1, BATCH_ZNODES - 2, BATCH_ZNODES, 10 * BATCH_ZNODES + 5] {
            let disk = MemoryDisk::new();
            put_snapshot(&disk, 5, &paths(count));
            let (one, _) = load(&disk, |disk, options, loader| recover(disk, options, loader)).expect("good");
            let (two, _) = load(&disk, load_database).expect("good");
            let numbers = |database: &Database| {
                let tree = database.tree();
                (tree.digest(), tree.len(), tree.approximate_bytes(), database.last_zxid())
            };
            assert_eq!(numbers(&one), numbers(&two), "{count}");
            let last = format!("/a/{}", count.saturating_sub(1));
            let znode = |database: &Database| {
                let znode = database.tree().find(&last)?;
                Some((znode.data().map(<[u8]>::to_vec), znode.stored_stat()))
            };
            assert_eq!((znode(&one), znode(&two).is_some()), (znode(&two), count > 0));
        }
    }

    #[test]
    fn an_older_snapshot_is_loaded_if_a_znode_of_the_newest_does_not_fit() {
        let last = 10 * BATCH_ZNODES + 2;
        for (place, path, reason) in [
            (10, "/b/orphan", "znode \"/b/orphan\" comes before its parent"),
            (50, "noslash", "znode \"noslash\" comes before its parent"),
            (5 * BATCH_ZNODES, "/a/7", "znode \"/a/7\" appears twice"),
            (last, "/b/orphan", "znode \"/b/orphan\" comes before its parent"),
        ] {
            let disk = MemoryDisk::new();
            put_snapshot(&disk, 4, &paths(3000));
            let mut damaged = paths(10 * BATCH_ZNODES);
            damaged.insert(place, path.to_owned());
            put_snapshot(&disk, 5, &damaged);
            disk.put(crate::database::storage::Dir::Logs, "log.5", log_with_txn_5());
            let (database, recovered) = load(&disk, load_database).expect("the older one is good");
            assert_eq!((database.tree().len(), database.last_zxid()), (3000 + 2, Zxid(5)));
            let notes: Vec<_> = recovered.notes.iter().map(ToString::to_string).collect();
            assert!(notes.iter().any(|note| note.contains(reason)), "{reason}: {notes:?}");
        }
    }

    fn log_with_txn_5() -> Vec<u8> {
        use crate::database::storage::txn_log::{put_header, put_record};
        use crate::wire::proto::{ErrorCode, OpCode};
        use crate::wire::txn::{Txn, TxnHeader};
        let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: Zxid(5), time_ms: 1, op: OpCode::ERROR };
        let (mut log, mut record) = (Vec::new(), Vec::new());
        LogEntry { header, txn: Txn::Error(ErrorCode::NO_NODE), digest: None }.encode(&mut record);
        put_header(&mut log);
        put_record(&mut log, &record);
        log
    }
}
