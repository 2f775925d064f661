//! What a start does with the files that it finds.

use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use tracing::{error, info, warn};

use super::committed_zxid::read_committed;
use super::inspection::{Inspection, Inspector};
use super::needed_files::NeededFiles;
use super::new_database::NewDatabase;
use super::progress::Progress;
use super::replacement::settle_earlier_replacement;
use super::{FilesConfig, ServerDisk, ServerFiles, SharedDisk};
use crate::database::storage::consent::{Consent, INITIALIZE_FILE, remove_initialize_file};
use crate::database::storage::disk::is_own_unfinished_file;
use crate::database::storage::epochs::{
    EpochError, EpochFile, is_epoch_of_restore, open_epochs, read_epoch, standalone_epochs, write_epoch,
};
use crate::database::storage::flushed_zxid::{create_flushed, last_recorded};
use crate::database::storage::misnamed_files::{describe, misnamed_files};
use crate::database::storage::recovery::{DatabaseOrigin, RecoveryError};
use crate::database::storage::repair::{RepairCause, RepairHistory};
use crate::database::storage::{Dir, Disk};
use crate::replication::peer::{RecoveredState, RepairState};
use crate::time::WallTime;
use crate::wire::ids::{Epoch, Zxid};

/// How many files with a wrong name are logged at most.
const MISNAMED_FILES_MAX: usize = 10;
/// Larger snapshots with a wrong name are not read at start, in bytes. Smaller ones take a few tenths of a second.
const MISNAMED_BYTES_MAX: u64 = 64 << 20;

/// What a server begins with.
#[derive(Debug)]
pub struct Started<D> {
    /// Its files.
    pub files: ServerFiles<D>,
    /// What its peer has to know of them.
    pub state: RecoveredState,
    /// Whether the peer has to repair them.
    pub repair: RepairState,
    /// How many damaged files were found.
    pub damaged_files: usize,
}

/// Why a server must not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// What an earlier process has left unfinished cannot be cleared away.
    #[error("{0}")]
    Unfinished(io::Error),
    /// The database cannot be loaded.
    #[error("{error}{}", step.as_ref().map(|step| format!(". {step}")).unwrap_or_default())]
    Recovery {
        /// The cause.
        error: RecoveryError,
        /// How an operator accepts the loss, if the server could go on then.
        step: Option<String>,
    },
    /// Going on could lose acknowledged writes. The text says which, what else to do, and how to accept that.
    #[error("{0}")]
    Refused(String),
    /// The epoch files cannot be used.
    #[error(transparent)]
    Epochs(#[from] EpochError),
    /// The first snapshot cannot be written, or a small file cannot be used.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<RecoveryError> for StartError {
    fn from(error: RecoveryError) -> Self {
        Self::Recovery { error, step: None }
    }
}

impl<D: SharedDisk> ServerFiles<D> {
    /// Recovers the database from its snapshots and logs. If there was no snapshot, it writes one at once. `after_snapshot` is called
    /// when a snapshot has been read, and the log comes next.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(
        shared_disk: D,
        config: FilesConfig,
        wall: WallTime,
        after_snapshot: impl Fn() + Send + 'static,
    ) -> Result<Started<D>, StartError> {
        let disk = &*shared_disk;
        settle_earlier_replacement(disk)?;
        remove_unfinished_files(disk).map_err(StartError::Unfinished)?;
        warn_of_misnamed_files(disk);
        let repairs = RepairHistory::load(disk)?;
        let mut loader = config.loader();
        loader.after_snapshot = Some(Box::new(after_snapshot));
        let consent = Consent::read(disk, disk.describe(Dir::DataRoot, INITIALIZE_FILE), config.member);
        let consent = consent.map_err(RecoveryError::Io)?;
        // An accepted loss removes this record.
        let recorded = last_recorded(disk)?;
        let mut inspector = Inspector::new(disk, &config, consent, may_repair(&config, &repairs, wall), wall);
        let Inspection { recovered, damage, remains, loss, mut record } = inspector.load(&mut loader)?;
        for note in &recovered.notes {
            if note.is_warning() { warn!("{note}") } else { info!("{note}") }
        }
        if let Some(loss) = &loss {
            warn!(
                "this server does not vote with these files. Start the other members. {}",
                inspector.consent.step_for(loss)
            );
        }
        let differs_since = loader.differs_since();
        let (database, history) = loader.finish(Arc::clone(&config.auth));
        let last = recovered.last_zxid;
        inspector.refuse_member_data(&database, last, record.as_ref(), differs_since)?;
        // This comes before any snapshot, which would hide the mismatch.
        let suspicion = inspector.check_tree(differs_since, record.as_mut())?;
        if let Some(suspicion) = suspicion {
            error!(
                "this tree failed its digest check at startup: it can be wrong, or the tree of the leader that wrote the digests. \
                 Discard nothing before you have followed \"Digest mismatch\" in the troubleshooting guide. {}",
                inspector.consent.step_for(&suspicion.loss())
            );
        }
        let Inspector { consent, has_accepted_loss, .. } = inspector;
        let database = Arc::new(RwLock::new(database));
        let needed = NeededFiles::new(last);
        let files = Self { disk: shared_disk, config, database, needed, progress: Progress::default() };
        let disk = &*files.disk;

        if matches!(recovered.origin, DatabaseOrigin::New | DatabaseOrigin::TrustedLogs) {
            files.write_unchanging(last).map_err(|error| error.cause)?;
            if consent.declares_new_database() {
                remove_initialize_file(disk)?;
            }
        }
        let epochs = if let Some(damage) = &damage {
            damage.epochs
        } else {
            files.note_durable(last);
            files.write_last_logged();
            // If this fails, the next start may take an interrupted write for damage, which loses nothing.
            let _best_effort = create_flushed(disk);
            if files.config.is_member() {
                open_epochs(disk, last)?
            } else {
                if has_accepted_loss {
                    skip_lost_zxids(disk, last.max(recorded.unwrap_or_default()))?;
                }
                standalone_epochs(disk, last)
            }
        };
        let committed = load_committed(disk, epochs.accepted)?;
        // A zxid that damage has raised must not keep the file from being written.
        files.note_committed(committed.min(last));

        let skipped = recovered.notes.iter().filter(|note| note.is_damage()).count();
        let damaged_files = skipped + usize::from(damage.is_some()) + usize::from(record.is_none());
        let state = RecoveredState {
            database: Arc::clone(&files.database),
            history,
            durable: recovered.durable,
            replayed_txns: recovered.replayed,
            epochs,
            committed,
            record,
            consent,
            has_accepted_loss,
        };
        let is_enabled = files.config.settings.self_repair;
        let repair = RepairState { is_enabled, history: repairs, damage, remains, loss, committed, suspicion };
        Ok(Started { files, state, repair, damaged_files })
    }
}

/// L4: a standalone server goes on in the epoch that a restore would choose, above all zxids that clients may have seen.
///
/// A former member does not: back in its ensemble, it would win the election with a history that the others refuse.
fn skip_lost_zxids(disk: &dyn Disk, seen: Zxid) -> Result<(), EpochError> {
    let accepted = read_epoch(disk, EpochFile::Accepted).ok().flatten().unwrap_or_default();
    let was_member = accepted > 0 && !is_epoch_of_restore(accepted);
    if was_member {
        return Ok(());
    }
    let Some(next) = NewDatabase::after_epoch(seen.epoch().max(accepted)) else { return Ok(()) };
    write_epoch(disk, EpochFile::Accepted, next.zxid.epoch())?;
    write_epoch(disk, EpochFile::Current, next.zxid.epoch())
}

/// Removes unfinished snapshots and logs.
///
/// # Errors
/// Disk errors, with the path.
pub fn remove_unfinished_files(disk: &impl ServerDisk) -> io::Result<()> {
    for dir in [Dir::Snapshots, Dir::Logs] {
        let unusable =
            |name: &str, error| io::Error::other(format!("cannot use {}: {error}", disk.describe(dir, name)));
        let names = disk.names(dir).map_err(|error| unusable("", error))?;
        for name in names.iter().filter(|name| is_own_unfinished_file(name)) {
            info!("removing {}, which was never finished", disk.describe(dir, name));
            disk.remove(dir, name).map_err(|error| unusable(name, error))?;
        }
    }
    Ok(())
}

/// Whether a server with damaged files may wait for a leader's database: only if the others can elect a leader without it.
fn may_repair(config: &FilesConfig, repairs: &RepairHistory, wall: WallTime) -> bool {
    if !config.is_member() || !config.settings.self_repair {
        return false;
    }
    if !repairs.allows(RepairCause::Files, wall) {
        warn!(
            in_last_day = repairs.in_last_day(wall),
            "this server has repaired itself too often, and does not do so again for now; check its disk. To lift the limit, \
             remove the file repairHistory from the version-2 directory of dataDir"
        );
        return false;
    }
    config.is_dispensable
}

/// A damaged zxid is ignored, because it is only a lower bound. One from a later epoch than `accepted` counts as damaged.
fn load_committed(disk: &dyn Disk, accepted: Epoch) -> io::Result<Zxid> {
    let possible_epochs = 0..=accepted.max(0);
    let committed = read_committed(disk)?.filter(|zxid| possible_epochs.contains(&zxid.epoch()));
    if committed.is_none() {
        warn!("committedZxid in the version-2 directory of dataDir is damaged, and is ignored");
    }
    Ok(committed.unwrap_or_default())
}

/// Warns of snapshots and logs that the server ignores: somebody has put them there, and expects that they are used.
fn warn_of_misnamed_files(disk: &dyn Disk) {
    // A directory that cannot be listed is an error of the recovery, which comes next.
    for file in misnamed_files(disk).unwrap_or_default().iter().take(MISNAMED_FILES_MAX) {
        warn!("{}", describe(file, disk, MISNAMED_BYTES_MAX));
    }
}
