//! Recovers a server's database from disk at startup.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use parking_lot::RwLock;
use zkd_core::database::pipeline::{Database, SharedDatabase};
use zkd_core::database::storage::epochs::{Epochs, is_epoch_of_restore, open_epochs, standalone_epochs};
use zkd_core::database::storage::flushed_zxid::create_flushed;
use zkd_core::database::storage::misnamed_files::{describe, misnamed_files};
use zkd_core::database::storage::recovery::{DatabaseOrigin, Recovered, remove_initialize_marker};
use zkd_core::database::storage::repair::{Damage, RepairCause, RepairHistory};
use zkd_core::database::storage::{Dir, suspect_tree};
use zkd_core::database::tree::TreeOptions;
use zkd_core::events::Event;
use zkd_core::metrics::{BasicSummary, Metrics};
use zkd_core::replication::peer::{DatabaseLoader, RecoveredState, RepairState, can_be_repaired};
use zkd_core::replication::zab::{EnsembleRecord, LoggedTxn};
use zkd_core::shell_word::quoted;
use zkd_core::time::Now;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{RealDisk, load_database_timed};

use super::recovery_advice::recovery_advice;
use crate::admin::user_name;
use crate::node::backup::log_index::LogIndex;
use crate::node::clock::millis;
use crate::node::config::settings::{ServerSettings, absolute};
use crate::node::files::last_logged::LastLoggedFile;
use crate::node::files::restart_files::{CommittedZxidFile, read_restart_files};
use crate::node::files::snapshot_writer::SnapshotTask;
use crate::node::integrity::kept_files::KeptFiles;
use crate::node::integrity::needed_files::NeededFiles;
use crate::node::server_error::ServerError;

/// How many files with a wrong name are logged at most.
const MISNAMED_FILES_MAX: usize = 10;
/// Larger snapshots with a wrong name are not read at start, in bytes. Smaller ones take a few tenths of a second.
const MISNAMED_BYTES_MAX: u64 = 64 << 20;

/// The database in memory, and what writes its files while the server runs.
pub(crate) struct ServerData {
    pub(crate) disk: Arc<RealDisk>,
    pub(crate) tree: TreeOptions,
    pub(crate) database: SharedDatabase,
    pub(crate) snapshots: SnapshotTask,
    pub(crate) last_logged: Arc<LastLoggedFile>,
    pub(crate) log_index: Arc<LogIndex>,
    pub(crate) needed: Arc<NeededFiles>,
    pub(crate) kept: Arc<KeptFiles>,
    pub(crate) committed_zxid: CommittedZxidFile,
}

impl ServerData {
    /// Recovers the database from its snapshots and logs. If there was no snapshot, it writes one at once.
    pub(crate) fn recover(
        settings: &ServerSettings,
        disk: Arc<RealDisk>,
        metrics: &Arc<Metrics>,
        hash_seed: u64,
        now: Now,
    ) -> Result<(Self, RecoveredState, RepairState), ServerError> {
        zkd_core::files::replacement::settle_earlier_replacement(&*disk)?;
        disk.remove_unfinished_files()?;
        if !disk.is_locked() {
            tracing::warn!(
                "the file system of dataDir or dataLogDir has no locks; make sure that no second server uses these directories"
            );
        }
        warn_of_misnamed_files(&disk);
        let tree = settings.tree_options(hash_seed);
        let repairs = RepairHistory::load(&*disk).map_err(ServerError::Snapshot)?;
        let may_repair = may_repair(settings, &repairs, now);
        let Loaded { mut database, history, recovered, damage, fails_digests } =
            load(settings, &disk, tree, metrics, may_repair)?;
        // This comes before any snapshot, which would hide the mismatch.
        let is_tree_suspect = check_tree(&disk, fails_digests)?;
        database.set_metrics(metrics);
        database.set_limits(settings.database_limits());
        database.audit_as(&user_name());
        let database = Arc::new(RwLock::new(database));
        let last_logged =
            LastLoggedFile::new(Arc::clone(&disk), &absolute(settings.config.log_dir()), settings.log.force_sync);
        let needed = Arc::new(NeededFiles::new(recovered.last_zxid));
        let snapshots = SnapshotTask {
            disk: Arc::clone(&disk),
            database: Arc::clone(&database),
            compression: settings.config.snapshot_compression,
            last_zxid: settings.config.snapshot_last_zxid,
            metrics: Arc::clone(metrics),
            pulse: Arc::clone(&database.read().pulse),
            space: Arc::default(),
            needed: Arc::clone(&needed),
            last_logged: Arc::clone(&last_logged),
        };
        write_first_snapshot(&snapshots, &recovered)?;
        if damage.is_none() {
            last_logged.note_durable(recovered.last_zxid);
            last_logged.write();
            // If this fails, the next start may take an interrupted write for damage, which loses nothing.
            let _best_effort = create_flushed(&*disk);
        }
        last_logged.start_flushed_writer()?;
        let epochs = match (&damage, &settings.ensemble) {
            (Some(damage), _) => damage.epochs,
            (None, Some(_)) => open_epochs(&*disk, recovered.last_zxid)?,
            (None, None) => standalone_epochs(&*disk, recovered.last_zxid),
        };
        let (committed, record) = read_restart_files(&*disk, epochs.accepted).map_err(ServerError::Snapshot)?;
        if record.is_none() {
            metrics.repair.damage_found.fetch_add(1, Relaxed);
        }
        if settings.ensemble.is_none() {
            warn_of_member_data(epochs, recovered.last_zxid, record.as_ref());
        }
        let state = RecoveredState {
            database: Arc::clone(&database),
            history,
            durable: recovered.durable,
            replayed_txns: recovered.replayed,
            epochs,
            committed,
            record,
        };
        // A zxid that damage has raised must not keep the file from being written.
        let written = committed.min(recovered.last_zxid).max(Zxid::ZERO);
        let committed_zxid = CommittedZxidFile::start(disk.dir(Dir::Snapshots).clone(), written)?;
        let is_enabled = settings.config.self_repair;
        let repair = RepairState { is_enabled, history: repairs, damage, committed, is_tree_suspect };
        let data = Self {
            disk,
            tree,
            database,
            snapshots,
            last_logged,
            log_index: Arc::default(),
            kept: Arc::default(),
            needed,
            committed_zxid,
        };
        Ok((data, state, repair))
    }
}

/// Returns whether the tree is suspect.
fn check_tree(disk: &RealDisk, fails_digests: bool) -> Result<bool, ServerError> {
    let is_suspect = suspect_tree::check_at_start(disk, fails_digests).map_err(ServerError::Snapshot)?;
    if is_suspect {
        tracing::error!(
            "this tree failed its digest check at startup: it can be wrong, or the tree of the leader that wrote the digests. \
             Discard nothing before you have followed \"Digest mismatch\" in the troubleshooting guide. If this tree turns out to \
             be right, accept it with: touch {}",
            quoted(&disk.snapshot_dir().describe(suspect_tree::ACCEPT_FILE))
        );
    }
    Ok(is_suspect)
}

/// Writes a snapshot if the database was not loaded from one.
fn write_first_snapshot(snapshots: &SnapshotTask, recovered: &Recovered) -> Result<(), ServerError> {
    match recovered.origin {
        DatabaseOrigin::New => {
            snapshots.write_now(Zxid::ZERO).map_err(ServerError::Snapshot)?;
            remove_initialize_marker(&*snapshots.disk)?;
        }
        DatabaseOrigin::TrustedLogs => {
            snapshots.write_now(recovered.last_zxid).map_err(ServerError::Snapshot)?;
        }
        DatabaseOrigin::Snapshot(..) | DatabaseOrigin::Lost => {}
    }
    Ok(())
}

/// Whether a server with damaged files may wait for a leader's database: only if the others can elect a leader without it.
fn may_repair(settings: &ServerSettings, repairs: &RepairHistory, now: Now) -> bool {
    let Some(ensemble) = &settings.ensemble else { return false };
    if !settings.config.self_repair {
        return false;
    }
    if !repairs.allows(RepairCause::Files, now.wall) {
        tracing::warn!(
            in_last_day = repairs.in_last_day(now.wall),
            "this server has repaired itself too often, and does not do so again for now; check its disk. To lift the limit, \
             remove the file repairHistory from the version-2 directory of dataDir"
        );
        return false;
    }
    can_be_repaired(ensemble.me, ensemble.config.membership.committed(), settings.config.quorum.oracle.is_some())
}

/// Warns if a standalone server starts on data that a member of an ensemble has used last. That may be intended, with a copy.
fn warn_of_member_data(epochs: Epochs, last: Zxid, record: Option<&EnsembleRecord>) {
    let has_diverged = record.is_some_and(|record| {
        let is_latest_epoch = record.epochs.starts().last().is_some_and(|start| start.epoch == last.epoch());
        is_latest_epoch && record.epochs.is_standalone(last.epoch())
    });
    if epochs.current > 0 && !is_epoch_of_restore(epochs.current) && !has_diverged {
        tracing::warn!(
            epoch = epochs.current,
            "this standalone server has the data of a member of an ensemble. If both it and that ensemble accept \
             writes, their histories diverge. If it should be a member, stop it and add the server.N entries"
        );
    }
}

/// Warns of snapshots and logs that the server ignores: somebody has put them there, and expects that they are used.
fn warn_of_misnamed_files(disk: &RealDisk) {
    // A directory that cannot be listed is an error of the recovery, which comes next.
    for file in misnamed_files(disk).unwrap_or_default().iter().take(MISNAMED_FILES_MAX) {
        tracing::warn!("{}", describe(file, disk, MISNAMED_BYTES_MAX));
    }
}

/// What [`load`] has read from disk.
struct Loaded {
    database: Database,
    /// The last txns, which are kept in memory for learners.
    history: Vec<LoggedTxn>,
    recovered: Recovered,
    /// Set if the files are damaged, and the server waits for a leader's database.
    damage: Option<Damage>,
    fails_digests: bool,
}

/// Loads the newest snapshot that is good, and applies the txns of the log after it.
fn load(
    settings: &ServerSettings,
    disk: &RealDisk,
    options: TreeOptions,
    metrics: &Metrics,
    may_repair: bool,
) -> Result<Loaded, ServerError> {
    let began = Instant::now();
    let mut loader = DatabaseLoader::new(options, settings.history_txns()).keep_at_most(settings.budget.history);
    let (recovered, damage, snapshot_took) = load_database_timed(disk, &settings.recovery, may_repair, &mut loader)
        .map_err(|error| ServerError::Recovery { advice: recovery_advice(&error, settings), error })?;
    for note in &recovered.notes {
        if note.is_warning() { tracing::warn!("{note}") } else { tracing::info!("{note}") }
    }
    let damaged = recovered.notes.iter().filter(|note| note.is_damage()).count() + usize::from(damage.is_some());
    metrics.repair.damage_found.fetch_add(damaged as u64, Relaxed);
    let took_ms = millis(began.elapsed());
    let snapshot_ms = millis(snapshot_took);
    metrics.sample(BasicSummary::dbinittime, took_ms);
    metrics.sample(BasicSummary::startup_snap_load_time, snapshot_ms);
    metrics.sample(BasicSummary::startup_txns_loaded, recovered.replayed);
    metrics.sample(BasicSummary::startup_txns_load_time, took_ms - snapshot_ms);
    let fails_digests = loader.fails_digests();
    let (database, history) = loader.finish(Arc::new(settings.auth.clone()));
    Event::DatabaseLoaded {
        zxid: recovered.last_zxid,
        znodes: database.tree().reported_len(),
        sessions: database.sessions().len(),
        txns: recovered.replayed,
        ms: took_ms,
    }
    .report();
    Ok(Loaded { database, history, recovered, damage, fails_digests })
}
