//! What the process of a simulated server has open: its files, and the state of the threads that work on them.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use tracing::subscriber::NoSubscriber;
use zkd_core::database::pipeline::{Database, SharedDatabase};
use zkd_core::database::storage::last_logged::remove_last_logged;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::WalkProgress;
use zkd_core::files::committed_zxid::COMMITTED_FILE;
use zkd_core::files::{FilesConfig, ProgressRecorder, ServerFiles, Started};
use zkd_core::replication::peer::{Output, PeerConfig, RecoveredState, RepairState, SnapshotStart};
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::time::{Instant, Now, WallTime};

use super::consent::follow_step;
use super::disk::SimDisk;
use super::log_writer::{LogFiles, LogWriter};

pub(crate) type SimFiles = ServerFiles<Rc<SimDisk>>;

/// A snapshot file that is being written.
pub(super) struct SnapshotJob {
    pub(super) start: SnapshotStart,
    pub(super) body: Vec<u8>,
}

pub(crate) struct Storage {
    pub(crate) files: SimFiles,
    pub(crate) database: SharedDatabase,
    pub(crate) log: LogWriter,
    /// The log waits for space.
    pub(crate) log_full: bool,
    pub(super) snapshots: Vec<SnapshotJob>,
    /// The work on files that is under way, and what waits for it.
    pub(crate) file_queue: VecDeque<Output>,
    /// The first output in that queue waits for space.
    pub(super) awaits_space: bool,
    pub(super) recorder: ProgressRecorder,
    /// `None` while the recorder's thread is parked, and else whether it has news for its next step.
    pub(super) recorder_has_news: Option<bool>,
}

/// The settings for the files of a server with this peer.
pub(crate) fn files_config(peer: &PeerConfig) -> FilesConfig {
    let member = peer.ensemble.as_ref().map(|ensemble| (peer.sid, &ensemble.membership));
    let mut config = FilesConfig::new(&peer.settings, member, Arc::clone(&peer.auth), peer.seed);
    // So that some learners get a snapshot.
    config.sync_bytes_max = 20_000;
    config
}

impl Storage {
    /// Starts a server's files. Returns them with what its peer begins with.
    pub(crate) fn start(
        disk: &Rc<SimDisk>,
        config: FilesConfig,
        log_files: LogFiles,
        now: Now,
    ) -> Result<(Self, RecoveredState, RepairState), String> {
        let errors = disk.errors();
        let started = ServerFiles::start(Rc::clone(disk), config, now.wall, || ());
        let Started { files, state, repair, .. } = started.map_err(|error| error.to_string())?;
        // A start ignores some errors.
        let unflushed = disk.unflushed_names();
        assert!(
            unflushed.is_empty() || disk.errors() > errors,
            "[durability] after a start, a power cut could undo {unflushed:?}"
        );
        let storage = Self {
            recorder: ProgressRecorder::new(&files, now.instant),
            recorder_has_news: None,
            database: Arc::clone(&files.database),
            files,
            log: LogWriter::new(log_files),
            log_full: false,
            snapshots: Vec::new(),
            file_queue: VecDeque::new(),
            awaits_space: false,
        };
        Ok((storage, state, repair))
    }
}

/// Starts a standalone server with the default settings, on a copy of a disk. It may be a member's, or have a wrong tree.
pub(crate) fn try_start(disk: &SimDisk) -> Result<Storage, String> {
    let config = FilesConfig::new(&Arc::default(), None, Arc::default(), 0);
    let now = Now { instant: Instant::ORIGIN, wall: WallTime::UNIX_EPOCH };
    let disk = Rc::new(disk.copy());
    let start = || {
        // What it logs is no output of the server under test.
        let _silence = tracing::subscriber::set_default(NoSubscriber::new());
        Storage::start(&disk, config.clone(), LogFiles::Exact, now).map(|(storage, ..)| storage)
    };
    loop {
        match start() {
            Err(refusal)
                if refusal.contains("makes this server standalone") || refusal.contains("does not have the digest") =>
            {
                follow_step(&disk, &refusal);
            }
            started => return started,
        }
    }
}

/// A database as it is written to snapshot files and sent to learners.
pub(crate) fn encode_database(database: &mut Database) -> Vec<u8> {
    let mut body = Vec::new();
    let snapshot = database.begin_snapshot(&mut body).expect("no other snapshot is being written");
    while let WalkProgress::More = database.continue_snapshot(snapshot, 1 << 16, &mut body) {}
    database.end_snapshot(snapshot);
    body
}

/// Removes the files that only zkd writes. What is left is what an Apache server would have written, and an empty
/// `flushedZxid`, without which an interrupted write may need an operator.
pub(crate) fn remove_text_files(disk: &SimDisk) {
    remove_last_logged(disk).expect("a disk that works");
    remove_files(disk, Dir::Snapshots, |name| [EnsembleRecord::FILE, COMMITTED_FILE].contains(&name));
}

/// Removes all files in `dataLogDir`.
pub(crate) fn remove_logs(disk: &SimDisk) {
    remove_files(disk, Dir::Logs, |_| true);
}

pub(crate) fn remove_files(disk: &SimDisk, dir: Dir, is_removed: impl Fn(&str) -> bool) {
    for name in disk.names(dir).expect("a disk that works").iter().filter(|name| is_removed(name)) {
        let _directories_stay = disk.remove(dir, name);
    }
    disk.sync_dir(dir).expect("a disk that works");
}
