//! Implements the admin server's backup commands: taking a snapshot, and restoring the database from one.

use std::io::Read;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zkd_core::config::{Compression, ElasticShare};
use zkd_core::database::pipeline::DatabaseBuilder;
use zkd_core::database::storage::snapshot::read_snapshot;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_core::database::tree::TreeOptions;
use zkd_core::metrics::BasicSummary;
use zkd_core::replication::peer::{Input, SnapshotStart};
use zkd_core::wire::ids::{Epoch, Zxid};
use zkd_core::wire::txn::TxnDigest;
use zkd_io::disk::{BackgroundSpeed, LoaderThreads};

use super::limited_sink::LimitedSink;
use super::stored_backups::StoredBackups;
use crate::admin::{BackupCommandError, BackupService, ServerView, StoredSnapshot, StoredTxns, TakenSnapshot};
use crate::node::clock::millis;
use crate::node::config::settings::ServerSettings;
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::server_data::ServerData;
use crate::node::files::snapshot_writer::SnapshotTask;

/// How long `snapshot` waits for another snapshot to finish.
const BUSY_MAX: Duration = Duration::from_secs(60);
/// How often the state of the peer is checked while a command waits for it.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// What the peer reports about restores.
struct RestoreProgress {
    is_under_way: bool,
    /// How many restores there have been since the start.
    completed: u64,
}

/// Carries out the backup commands on a running server.
pub(crate) struct ServerBackups {
    snapshots: SnapshotTask,
    event_loop: EventLoopHandle,
    tree: TreeOptions,
    is_standalone: bool,
    /// The memory for the tree of a restore.
    uploaded_tree: ElasticShare,
    /// Held during a restore: there is one at a time.
    restoring: Mutex<()>,
    stored: StoredBackups,
    history_changed: Arc<Notify>,
}

impl BackupService for ServerBackups {
    fn take(&self, speed: BackgroundSpeed) -> Result<TakenSnapshot, BackupCommandError> {
        if speed != BackgroundSpeed::Normal {
            self.wait_for_running_snapshot();
        }
        let start = self.begin()?;
        let written = self.snapshots.write_and_log(&start, speed);
        self.event_loop
            .send(Input::SnapshotWritten { snapshot: start.snapshot, durable: written.map(|(durable, _)| durable) });
        let Some((_, bytes)) = written else { return Err(failed("the snapshot cannot be written")) };
        let name = SnapshotFile::new(start.zxid, self.snapshots.files.config.settings.snapshot_compression).name;
        let file = self.snapshots.files.disk.snapshot_dir().open_file(&name).map_err(failed)?;
        Ok(TakenSnapshot { file, bytes, zxid: start.zxid })
    }

    fn restore(&self, source: Box<dyn Read + Send>) -> Result<Zxid, BackupCommandError> {
        if !self.is_standalone {
            return Err(BackupCommandError::InEnsemble);
        }
        let began = Instant::now();
        let _one_at_a_time = self.restoring.lock();
        let new_database = self.read(source)?;
        tracing::warn!(
            zxid = %new_database.last_zxid(),
            "replacing the database of this server, as requested by the admin command restore"
        );
        let before = self.restore_progress()?;
        self.event_loop.send(Input::Restore(Box::new(new_database)));
        let mut progress = self.restore_progress()?;
        while progress.is_under_way {
            thread::sleep(CHECK_INTERVAL);
            progress = self.restore_progress()?;
        }
        if progress.completed == before.completed {
            return Err(BackupCommandError::NotNow("the server is stopping and cannot restore a database".to_owned()));
        }
        self.snapshots.metrics.sample(BasicSummary::restore_time, millis(began.elapsed()));
        Ok(self.snapshots.files.database.read().last_zxid())
    }

    fn stored_snapshot(&self, zxid: Option<Zxid>) -> Result<StoredSnapshot, BackupCommandError> {
        self.stored.snapshot(zxid)
    }

    fn txns_after(&self, after: Zxid) -> Result<Option<StoredTxns>, BackupCommandError> {
        self.stored.txns_after(after)
    }

    fn history_changed(&self) -> Arc<Notify> {
        Arc::clone(&self.history_changed)
    }
}

impl ServerBackups {
    pub(crate) fn new(
        settings: &ServerSettings,
        data: &ServerData,
        view: &ServerView,
        event_loop: &EventLoopHandle,
    ) -> Self {
        Self {
            snapshots: data.snapshots.clone(),
            event_loop: event_loop.clone(),
            tree: data.files.config.tree,
            is_standalone: settings.ensemble.is_none(),
            uploaded_tree: settings.budget.uploaded_tree,
            restoring: Mutex::new(()),
            stored: StoredBackups::new(
                Arc::clone(&data.files.disk),
                Arc::clone(&data.log_index),
                event_loop.clone(),
                Arc::clone(&view.pulse),
                settings.recovery.body_bytes_max,
            ),
            history_changed: Arc::default(),
        }
    }

    fn restore_progress(&self) -> Result<RestoreProgress, BackupCommandError> {
        let progress = self
            .event_loop
            .inspect_files(|peer| RestoreProgress { is_under_way: peer.restoring(), completed: peer.restored() });
        progress.ok_or_else(is_stopping)
    }

    /// Waits for a limited time without asking for a snapshot: that would make the running one go at full speed.
    fn wait_for_running_snapshot(&self) {
        let deadline = Instant::now() + BUSY_MAX;
        while self.snapshots.files.database.read().is_writing_snapshot() && Instant::now() < deadline {
            thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Begins a snapshot. It waits while another one is being written.
    fn begin(&self) -> Result<SnapshotStart, BackupCommandError> {
        let deadline = Instant::now() + BUSY_MAX;
        loop {
            let attempt = self.event_loop.inspect_files(|peer| (peer.begin_snapshot(), peer.writes_snapshots()));
            let (start, writes_snapshots) = attempt.ok_or_else(is_stopping)?;
            if let Some(start) = start {
                return Ok(start);
            }
            if !writes_snapshots {
                let why = "this server cannot take a snapshot: it is not serving with a quorum, or does not store its \
                    data on disk";
                return Err(BackupCommandError::NotNow(why.to_owned()));
            }
            if Instant::now() > deadline {
                let why = format!("another snapshot is still being written after {} s", BUSY_MAX.as_secs());
                return Err(BackupCommandError::NotNow(why));
            }
            thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Reads a snapshot, compressed or not. Apache accepts only uncompressed ones.
    fn read(&self, source: Box<dyn Read + Send>) -> Result<DatabaseBuilder, BackupCommandError> {
        let mut builder = DatabaseBuilder::with_loader(self.tree, LoaderThreads::boxed);
        let source = Compression::detect(source).map_err(unusable)?;
        let bytes_max = self.uploaded_tree.bytes_beside(self.snapshots.files.database.read().taken_bytes());
        let mut sink = LimitedSink::new(&mut builder, bytes_max);
        let trailer = read_snapshot(source, Compression::Plain, "the request body", &mut sink);
        if sink.is_exceeded() {
            return Err(BackupCommandError::TooLarge(bytes_max));
        }
        let trailer = trailer.map_err(unusable)?;
        let zxid = trailer.last_zxid.or_else(|| trailer.end_zxid()).unwrap_or(Zxid::ZERO);
        if zxid.0 < 0 || zxid.epoch() == Epoch::MAX {
            return Err(unusable(format!("its last zxid is {zxid}, and there is no epoch after it")));
        }
        builder.snapshot_loaded(zxid);
        let expected = trailer.digest.filter(|digest| digest.version == TxnDigest::VERSION && digest.zxid > Zxid::ZERO);
        // Apache may apply txns while it writes a snapshot. Here no log follows that would correct the tree, so the digests may
        // differ.
        if let Some(found) = builder.digest()
            && let Some(expected) = expected
            && expected.tree != found
        {
            tracing::warn!(
                said = expected.tree,
                found,
                "the digest in the restored snapshot does not match its tree; check the data"
            );
        }
        Ok(builder)
    }
}

fn unusable(error: impl ToString) -> BackupCommandError {
    BackupCommandError::Unusable(error.to_string())
}

fn is_stopping() -> BackupCommandError {
    BackupCommandError::NotNow("the server is stopping".to_owned())
}

fn failed(error: impl ToString) -> BackupCommandError {
    BackupCommandError::Failed(error.to_string())
}
