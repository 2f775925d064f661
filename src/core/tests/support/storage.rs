//! A simulated server's database and files: opened when the server starts, as `node::server_data` does.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use parking_lot::RwLock;
use zkd_core::config::Compression;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::{Database, SharedDatabase};
use zkd_core::database::storage::epochs::{open_epochs, standalone_epochs};
use zkd_core::database::storage::flushed_zxid::create_flushed;
use zkd_core::database::storage::last_logged::{remove_last_logged, write_last_logged};
use zkd_core::database::storage::recovery::{DatabaseOrigin, RecoveryOptions, recover, remove_initialize_marker};
use zkd_core::database::storage::repair::{Damage, recover_or_repair};
use zkd_core::database::storage::snapshot::Trailer;
use zkd_core::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
use zkd_core::database::storage::suspect_tree::check_at_start;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::{TreeOptions, WalkProgress};
use zkd_core::files::replacement::settle_earlier_replacement;
use zkd_core::replication::peer::{DatabaseLoader, Output, RecoveredState, ReloadedDatabase, SnapshotStart};
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::wire::ids::{SnapshotId, Zxid};

use super::disk::SimDisk;
use super::log_writer::{LogFiles, LogWriter};

/// A snapshot file that is being written.
pub(super) struct SnapshotJob {
    pub(super) start: SnapshotStart,
    pub(super) body: Vec<u8>,
}

/// What the process of a server has open.
pub(crate) struct Storage {
    pub(crate) disk: Rc<SimDisk>,
    pub(crate) database: SharedDatabase,
    pub(crate) log: LogWriter,
    /// The log waits for space.
    pub(super) log_full: bool,
    /// The snapshot that waits for space.
    pub(super) unwritten_snapshot: Option<SnapshotJob>,
    pub(super) snapshots: Vec<SnapshotJob>,
    /// The work on files that is under way, and what waits for it.
    pub(crate) file_queue: VecDeque<Output>,
    /// A running server loads its files by the same rules as at its start.
    recovery: RecoveryOptions,
    pub(crate) tree: TreeOptions,
    /// `zookeeper.commitLogCount`.
    pub(crate) history_txns: usize,
    /// Whether this start or an earlier one has loaded a tree that fails its digests.
    pub(crate) is_tree_suspect: bool,
}

/// How a server opens its files.
pub(crate) struct OpenOptions {
    pub(crate) recovery: RecoveryOptions,
    /// A member of an ensemble has files with its epochs.
    pub(crate) is_member: bool,
    pub(crate) tree: TreeOptions,
    /// `zookeeper.commitLogCount`.
    pub(crate) history_txns: usize,
    pub(crate) log_files: LogFiles,
}

impl Storage {
    pub(crate) fn new(disk: Rc<SimDisk>, database: SharedDatabase, options: &OpenOptions) -> Self {
        Self {
            disk,
            database,
            log: LogWriter::new(options.log_files),
            log_full: false,
            unwritten_snapshot: None,
            snapshots: Vec::new(),
            file_queue: VecDeque::new(),
            recovery: options.recovery,
            tree: options.tree,
            history_txns: options.history_txns,
            is_tree_suspect: false,
        }
    }

    /// The database that the files of a running server have.
    pub(crate) fn load_again(&self) -> Result<ReloadedDatabase, String> {
        let mut loading = DatabaseLoader::new(self.tree, self.history_txns);
        let recovered = recover(&*self.disk, &self.recovery, &mut loading).map_err(|error| error.to_string())?;
        Ok(loading.into_reloaded(recovered.durable))
    }

    /// Recovers a database from disk. Returns it with what the server begins with.
    pub(crate) fn open(
        disk: &Rc<SimDisk>,
        options: &OpenOptions,
        auth: Arc<AuthConfig>,
    ) -> Result<(Self, RecoveredState), String> {
        Self::open_or_repair(disk, options, auth, false).map(|(storage, state, _)| (storage, state))
    }

    /// As [`Storage::open`]. With `may_repair`, a member starts with damaged files too.
    pub(crate) fn open_or_repair(
        disk: &Rc<SimDisk>,
        options: &OpenOptions,
        auth: Arc<AuthConfig>,
        may_repair: bool,
    ) -> Result<(Self, RecoveredState, Option<Damage>), String> {
        settle_earlier_replacement(&**disk).map_err(|error| error.to_string())?;
        let mut loading = DatabaseLoader::new(options.tree, options.history_txns);
        let (recovered, damage) = recover_or_repair(&**disk, &options.recovery, may_repair, &mut loading)
            .map_err(|error| error.to_string())?;
        let is_tree_suspect = check_at_start(&**disk, loading.fails_digests()).map_err(|error| error.to_string())?;
        let (mut database, history) = loading.finish(auth);
        if recovered.origin == DatabaseOrigin::New {
            let digest = database.snapshot_digest();
            let body = encode_database(&mut database);
            let start = SnapshotStart {
                snapshot: SnapshotId(0),
                zxid: Zxid::ZERO,
                digest,
                head: Vec::new(),
                blocks_txns: false,
            };
            write_snapshot_file(disk, &start, &body).map_err(|error| error.to_string())?;
            remove_initialize_marker(&**disk).map_err(|error| error.to_string())?;
        }
        if damage.is_none() {
            // A server starts without this record if the disk is full.
            let _full = write_last_logged(&**disk, recovered.last_zxid, "");
            create_flushed(&**disk).map_err(|error| error.to_string())?;
        }
        let epochs = match &damage {
            Some(damage) => damage.epochs,
            None if options.is_member => {
                open_epochs(&**disk, recovered.last_zxid).map_err(|error| error.to_string())?
            }
            None => standalone_epochs(&**disk, recovered.last_zxid),
        };
        let record = EnsembleRecord::load(&**disk).map_err(|error| error.to_string())?.ok();
        let database: SharedDatabase = Arc::new(RwLock::new(database));
        let recovered_state = RecoveredState {
            database: Arc::clone(&database),
            history,
            durable: recovered.durable,
            replayed_txns: recovered.replayed,
            epochs,
            committed: Zxid::ZERO,
            record,
        };
        let storage = Self { is_tree_suspect, ..Self::new(Rc::clone(disk), database, options) };
        Ok((storage, recovered_state, damage))
    }
}

/// The database with which a standalone server would start on a copy of a disk.
pub(crate) fn try_start(disk: &SimDisk) -> Result<SharedDatabase, String> {
    let options = OpenOptions {
        recovery: RecoveryOptions::default(),
        is_member: false,
        tree: TreeOptions::default(),
        history_txns: 0,
        log_files: LogFiles::None,
    };
    Ok(Storage::open(&Rc::new(disk.copy()), &options, Arc::default())?.0.database)
}

/// A database as it is written to snapshot files and sent to learners.
pub(crate) fn encode_database(database: &mut Database) -> Vec<u8> {
    let mut body = Vec::new();
    let snapshot = database.begin_snapshot(&mut body).expect("no other snapshot is being written");
    while let WalkProgress::More = database.continue_snapshot(snapshot, 1 << 16, &mut body) {}
    database.end_snapshot(snapshot);
    body
}

/// Writes a snapshot file, as `node::snapshot_writer` does.
pub(crate) fn write_snapshot_file(disk: &SimDisk, start: &SnapshotStart, body: &[u8]) -> io::Result<u64> {
    let file = SnapshotFile::new(start.zxid, Compression::Plain);
    let trailer = Trailer { digest: start.digest, last_zxid: Some(start.zxid) };
    write_snapshot(disk, &file, &mut |out| {
        out.write_body(&start.head)?;
        out.write_body(body)?;
        Ok(trailer)
    })
}

/// Removes the files that only zkd writes. What is left is what an Apache server would have written, and an empty
/// `flushedZxid`, without which an interrupted write may need an operator.
pub(crate) fn remove_text_files(disk: &SimDisk) {
    let _may_be_missing = disk.remove(Dir::Snapshots, EnsembleRecord::FILE);
    remove_last_logged(disk).and_then(|()| disk.sync_dir(Dir::Snapshots)).expect("a disk that works");
}

/// Removes everything in `dataLogDir`.
pub(crate) fn remove_logs(disk: &SimDisk) {
    let remove = || disk.names(Dir::Logs)?.iter().try_for_each(|name| disk.remove(Dir::Logs, name));
    remove().and_then(|()| disk.sync_dir(Dir::Logs)).expect("a disk that works");
}
