//! Loads a database from disk with several threads. The commands do that here; a server does it in the same way.
//!
//! [`recover`](zkd_core::files::load::recover) chooses the newest usable snapshot, reads it, and then applies the txns that the log has after it, all to a
//! [`DatabaseLoader`]. [`LoaderThreads`] share the work on the znodes of the snapshot.
//!
//! # Memory limits
//!
//! * The file goes through a buffer of 256 KiB. The buffer grows only if a record is larger; a record above 1 GiB is refused.
//! * A large file is read ahead, into at most five buffers of 4 MiB.
//! * The index of the tree gets its final size early, estimated from the size of the file.
//! * The tree of a damaged snapshot is freed before the next snapshot is read.
//!
//! # Detecting and handling corruption
//!
//! | damage | found by |
//! | --- | --- |
//! | the file is truncated | its last bytes, before it is read; in compressed files the decoder |
//! | bytes have changed | the checksums after the body and after each part of the trailer, or a record that cannot be parsed |
//! | a znode has no parent, or is there twice | the thread that builds the tree; the reader learns it with a later batch, or at the end |
//!
//! In all these cases nothing of the snapshot is used. The start logs a warning and tries the next older snapshot, which needs
//! more of the log. If the log does not have all txns after the older snapshot, or if no snapshot is good, all files stay as they are:
//! a member waits for a leader's database, and a standalone server refuses to start.
//!
//! If a snapshot is complete and only the digest of its tree is wrong, [`DatabaseLoader`] logs an error, and the server starts.

use zkd_core::database::storage::Disk;
use zkd_core::database::storage::read_until::{ReadDatabase, read_until};
use zkd_core::database::storage::recovery::RecoveryError;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::Zxid;

use super::LoaderThreads;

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
    loader.load_with(LoaderThreads::boxed);
    read_until(disk, until, loader)
}

#[cfg(test)]
mod tests {
    use zkd_core::config::Compression;
    use zkd_core::database::pipeline::{Database, NewZnodeLoader, SameThreadLoader};
    use zkd_core::database::storage::MemoryDisk;
    use zkd_core::database::storage::recovery::{Recovered, RecoveryOptions};
    use zkd_core::database::storage::snapshot::Trailer;
    use zkd_core::database::storage::snapshot_body::{put_count, put_terminator, put_znode};
    use zkd_core::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
    use zkd_core::database::tree::{ContentCrc, StoredStat, TreeOptions};
    use zkd_core::files::load::recover;
    use zkd_core::wire::ids::SessionId;
    use zkd_core::wire::txn::LogEntry;

    use super::*;

    /// About as many as one batch has.
    const BATCH_ZNODES: usize = 3000;
    const LOADERS: [NewZnodeLoader; 3] =
        [SameThreadLoader::boxed, || LoaderThreads::with_parsers(1), || LoaderThreads::with_parsers(3)];

    fn paths(count: usize) -> Vec<String> {
        let children = (0..count).map(|number| format!("/a/{number}"));
        ["".to_owned(), "/a".to_owned()].into_iter().chain(children).collect()
    }

    fn stat(number: usize) -> StoredStat {
        let (version, cversion) = (number.is_multiple_of(7).into(), number.is_multiple_of(3).into());
        StoredStat { version, cversion, ..StoredStat::at_creation(7, 8) }
    }

    fn put_snapshot(disk: &MemoryDisk, zxid: i64, paths: &[String]) {
        let file = SnapshotFile::new(Zxid(zxid), Compression::Plain);
        let written = write_snapshot(disk, &file, &mut |writer| {
            let mut body = Vec::new();
            put_count(&mut body, 0);
            put_count(&mut body, 0);
            for (number, path) in paths.iter().enumerate() {
                put_znode(&mut body, path, Some(b"data"), -1, &stat(number));
            }
            put_terminator(&mut body);
            writer.write_body(&body)?;
            Ok(Trailer::default())
        });
        written.expect("memory");
    }

    fn load(disk: &MemoryDisk, new_loader: NewZnodeLoader) -> Result<(Database, Recovered), RecoveryError> {
        let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
        loader.load_with(new_loader);
        let recovered = recover(disk, &RecoveryOptions::default(), &mut loader)?;
        Ok((loader.finish(Default::default()).0, recovered))
    }

    #[test]
    fn any_number_of_threads_loads_the_tree_of_the_snapshot() {
        for count in [0, 1, BATCH_ZNODES, 10 * BATCH_ZNODES + 5] {
            // Each znode is below a random earlier one. Only some Stats show that a znode has children.
            let (mut paths, mut random) = (paths(0), fastrand::Rng::with_seed(count as u64));
            for number in 0..count {
                paths.push(format!("{}/{}", paths[random.usize(1..paths.len())], number));
            }
            let disk = MemoryDisk::new();
            put_snapshot(&disk, 5, &paths);
            for new_loader in LOADERS {
                let (database, _) = load(&disk, new_loader).expect("good");
                let (tree, mut digest) = (database.tree(), 0);
                for (number, path) in paths.iter().enumerate() {
                    let znode = tree.find(path).expect("it is in the index");
                    assert_eq!((znode.data(), znode.stored_stat()), (Some(&b"data"[..]), stat(number)), "{path}");
                    digest += u64::from(ContentCrc::of(path, znode.data()).digest(&stat(number)));
                }
                assert_eq!((tree.len(), tree.digest()), (paths.len(), digest), "{count}");
            }
        }
    }

    #[test]
    fn an_older_snapshot_is_loaded_if_a_znode_of_the_newest_does_not_fit() {
        let last = 10 * BATCH_ZNODES + 2;
        for (place, path, reason) in [
            (10, "/b/orphan", "a znode comes before its parent"),
            (50, "noslash", "a znode comes before its parent"),
            (5 * BATCH_ZNODES, "/a/7", "a znode appears twice"),
            (last, "/a/9", "a znode appears twice"),
            (last, "/b/orphan", "a znode comes before its parent"),
        ] {
            let disk = MemoryDisk::new();
            put_snapshot(&disk, 4, &paths(3000));
            let mut damaged = paths(10 * BATCH_ZNODES);
            damaged.insert(place, path.to_owned());
            put_snapshot(&disk, 5, &damaged);
            disk.put(zkd_core::database::storage::Dir::Logs, "log.5", log_with_txn_5());
            for new_loader in LOADERS {
                let (database, recovered) = load(&disk, new_loader).expect("the older one is good");
                assert_eq!((database.tree().len(), database.last_zxid()), (3000 + 2, Zxid(5)));
                let notes: Vec<_> = recovered.notes.iter().map(ToString::to_string).collect();
                assert!(notes.iter().any(|note| note.contains(reason)), "{reason}: {notes:?}");
            }
        }
    }

    fn log_with_txn_5() -> Vec<u8> {
        use zkd_core::database::storage::txn_log::{put_header, put_record};
        use zkd_core::wire::proto::{ErrorCode, OpCode};
        use zkd_core::wire::txn::{Txn, TxnHeader};
        let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: Zxid(5), time_ms: 1, op: OpCode::ERROR };
        let (mut log, mut record) = (Vec::new(), Vec::new());
        LogEntry { header, txn: Txn::Error(ErrorCode::NO_NODE), digest: None }.encode(&mut record);
        put_header(&mut log);
        put_record(&mut log, &record);
        log
    }
}
