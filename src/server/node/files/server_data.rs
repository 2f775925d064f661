//! Opens a server's files at startup, and reports what it has found.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::Instant;

use zkd_core::events::Event;
use zkd_core::files::{StartError, Started};
use zkd_core::metrics::{BasicSummary, Metrics};
use zkd_core::replication::peer::{RecoveredState, RepairState};
use zkd_core::time::Now;
use zkd_io::disk::{OpenError, RealDisk};

use super::RealFiles;
use super::kept_files::KeptFiles;
use super::log_index::LogIndex;
use super::progress_writer::start_recorder;
use super::recovery_advice::recovery_advice;
use super::snapshot_writer::SnapshotTask;
use crate::admin::user_name;
use crate::node::clock::millis;
use crate::node::config::settings::ServerSettings;
use crate::node::server_error::ServerError;

/// The database and its files, and what writes them while the server runs.
pub(crate) struct ServerData {
    pub(crate) files: Arc<RealFiles>,
    pub(crate) snapshots: SnapshotTask,
    pub(crate) log_index: Arc<LogIndex>,
    pub(crate) kept: Arc<KeptFiles>,
    /// See [`start_recorder`].
    pub(crate) recorder: Thread,
}

impl ServerData {
    pub(crate) fn recover(
        settings: &ServerSettings,
        disk: Arc<RealDisk>,
        metrics: &Arc<Metrics>,
        hash_seed: u64,
        now: Now,
    ) -> Result<(Self, RecoveredState, RepairState), ServerError> {
        if !disk.is_locked() {
            tracing::warn!(
                "the file system of dataDir or dataLogDir has no locks; make sure that no second server uses these directories"
            );
        }
        let began = Instant::now();
        let snapshot_ms = Arc::new(OnceLock::new());
        let measured = Arc::clone(&snapshot_ms);
        let after_snapshot = move || {
            measured.get_or_init(|| millis(began.elapsed()));
        };
        let started = RealFiles::start(disk, settings.files_config(hash_seed), now.wall, after_snapshot);
        let Started { files, state, repair, damaged_files } = started.map_err(|error| match error {
            StartError::Unfinished(error) => OpenError::Unfinished(error).into(),
            StartError::Recovery { error, step } => {
                let advice =
                    std::iter::once(recovery_advice(&error, settings)).chain(step).collect::<Vec<_>>().join(". ");
                ServerError::Recovery { advice, error }
            }
            StartError::Refused(reason) => ServerError::Refused(reason),
            StartError::Epochs(error) => error.into(),
            StartError::Io(error) => ServerError::Snapshot(error),
        })?;

        let took_ms = millis(began.elapsed());
        let snapshot_ms = snapshot_ms.get().copied().unwrap_or(0);
        metrics.repair.damage_found.fetch_add(damaged_files as u64, Relaxed);
        metrics.sample(BasicSummary::dbinittime, took_ms);
        metrics.sample(BasicSummary::startup_snap_load_time, snapshot_ms);
        metrics.sample(BasicSummary::startup_txns_loaded, state.replayed_txns);
        metrics.sample(BasicSummary::startup_txns_load_time, took_ms - snapshot_ms);
        let mut database = state.database.write();
        Event::DatabaseLoaded {
            zxid: state.durable.zxid(),
            znodes: database.tree().reported_len(),
            sessions: database.sessions().len(),
            txns: state.replayed_txns,
            ms: took_ms,
        }
        .report();
        database.set_metrics(metrics);
        database.set_limits(settings.database_limits());
        database.audit_as(&user_name());
        let pulse = Arc::clone(&database.pulse);
        drop(database);

        let files = Arc::new(files);
        let snapshots =
            SnapshotTask { files: Arc::clone(&files), metrics: Arc::clone(metrics), pulse, space: Arc::default() };
        let recorder = start_recorder(&files)?;
        Ok((Self { files, snapshots, log_index: Arc::default(), kept: Arc::default(), recorder }, state, repair))
    }
}
