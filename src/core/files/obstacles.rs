//! What keeps a server from going on with its files, and how it gives that up once an operator has accepted the loss (rule L4 of
//! docs/internals/replication.md). Whatever is given up goes to `discarded.TIME`.

use std::io::{self, ErrorKind};

use super::committed_zxid::COMMITTED_FILE;
use super::load::{promised_epoch, remains_of};
use super::repair::remove_marker;
use super::set_aside::{discard_all, keep_for_good};
use super::suspect_tree::MISMATCH_FILE;
use super::truncate::{Truncation, carry_out, plan_cleanup_after_snapshot, plan_cut};
use super::{FilesConfig, ServerDisk, VERSION_DIR};
use crate::database::auth::SavedSettings;
use crate::database::storage::consent::Loss;
use crate::database::storage::epochs::{EpochFile, write_epoch};
use crate::database::storage::last_logged::{LastLogged, read_last_logged, remove_last_logged, write_incomplete};
use crate::database::storage::recovery::MissingTxns;
use crate::database::storage::repair::{DamageCause, REPAIR_MARKER};
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::storage::{Dir, Disk};
use crate::replication::zab::EnsembleRecord;
use crate::shell_word::quoted;
use crate::time::WallTime;
use crate::wire::ids::Zxid;

/// Follows `version-2` in the name of a directory in which a running server has saved its database.
const SAVED: &str = ".saved.";
/// Takes the place of [`SAVED`] once a start has gone on without that database.
const PASSED: &str = ".before-";

/// Something in a server's files that only an operator may give up.
#[derive(Debug)]
pub(super) struct Obstacle {
    pub(super) loss: Loss,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    MissingTxns,
    Damage(DamageCause),
    DamagedRecord,
    Saved(SavedDatabase),
    /// Nothing is wrong with the files, but the other members have another history.
    History,
}

impl Obstacle {
    pub(super) fn missing_txns(missing: &MissingTxns) -> Self {
        let loss = Loss(format!("the logged txns after {}, up to {} at least", missing.found, missing.last.zxid));
        Self { loss, kind: Kind::MissingTxns }
    }

    /// `last` is the last txn that can still be read.
    pub(super) fn damage(cause: DamageCause, last: Zxid) -> Self {
        let what = match &cause {
            DamageCause::Log { file, offset } => format!("the log from byte {offset} of {file} on"),
            DamageCause::After(txn) => format!("all txns after {txn}"),
            DamageCause::Snapshots => "all snapshots and logs".to_owned(),
            DamageCause::Epochs => "the epoch files".to_owned(),
            DamageCause::UnfinishedRepair => "what an interrupted repair has removed".to_owned(),
        };
        Self { loss: Loss(format!("{what}, with txns up to {last}")), kind: Kind::Damage(cause) }
    }

    pub(super) fn damaged_record(last: Zxid) -> Self {
        Self { loss: Loss(format!("the damaged {} at {last}", EnsembleRecord::FILE)), kind: Kind::DamagedRecord }
    }

    pub(super) fn saved(saved: SavedDatabase, last: Zxid) -> Self {
        let loss = Loss(format!("the txns after {last} in {}, up to {}", saved.name, saved.last));
        Self { loss, kind: Kind::Saved(saved) }
    }

    pub(super) fn history(last: Zxid) -> Self {
        Self { loss: Loss::of_history(last), kind: Kind::History }
    }

    /// Whether the server goes on with less than it had, rather than with a leader's database.
    pub(super) const fn goes_on_with_rest(&self) -> bool {
        !matches!(self.kind, Kind::History)
    }

    /// Changes the files so that the next attempt to load them gets further.
    pub(super) fn give_up(&self, disk: &impl ServerDisk, config: &FilesConfig, wall: WallTime) -> io::Result<()> {
        match &self.kind {
            Kind::MissingTxns => forget_progress(disk),
            Kind::Damage(DamageCause::Log { file, offset }) => cut(disk, &plan_cut(disk, file, *offset)?, wall),
            Kind::Damage(DamageCause::After(txn)) => {
                cut(disk, &plan_cleanup_after_snapshot(disk, *txn, config.recovery.body_bytes_max)?, wall)
            }
            Kind::Damage(DamageCause::Epochs) => {
                let last = remains_of(disk, &config.recovery)?.last;
                write_epoch(disk, EpochFile::Accepted, promised_epoch(disk, last)?).map_err(io::Error::other)?;
                remove(disk, EpochFile::Current.name())
            }
            Kind::Damage(DamageCause::UnfinishedRepair) => remove_marker(disk),
            Kind::Damage(DamageCause::Snapshots) | Kind::History => {
                let epochs = [EpochFile::Current.name(), EpochFile::Accepted.name()];
                let others = [COMMITTED_FILE, EnsembleRecord::FILE, SavedSettings::FILE, MISMATCH_FILE, REPAIR_MARKER];
                discard_all(disk, &[&others[..], &epochs].concat(), wall)?;
                // This comes last, so that a start after a crash does not take a part of the files for all of them.
                remove_last_logged(disk)
            }
            Kind::DamagedRecord => remove(disk, EnsembleRecord::FILE),
            Kind::Saved(saved) => saved.pass(disk),
        }
    }
}

fn cut(disk: &impl ServerDisk, plan: &Truncation, wall: WallTime) -> io::Result<()> {
    keep_for_good(disk, plan, None, wall)?;
    carry_out(disk, plan)?;
    forget_progress(disk)
}

/// Removes what says that the history goes further than the files. Without `currentEpoch`, a member claims only the epoch of its
/// last txn, so that it wins no election against one that has more.
fn forget_progress(disk: &dyn Disk) -> io::Result<()> {
    remove(disk, COMMITTED_FILE)?;
    remove(disk, EpochFile::Current.name())?;
    remove_last_logged(disk)
}

fn remove(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.remove(Dir::Snapshots, name) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk.sync_dir(Dir::Snapshots)),
    }
}

/// The database that a server has saved because its files were replaced while it ran.
#[derive(Clone, Debug)]
pub(super) struct SavedDatabase {
    root: Dir,
    name: String,
    /// Its last txn.
    pub(super) last: Zxid,
    /// The name of the directory with its logs, if that is in a separate `dataLogDir`.
    logs: Option<String>,
}

impl SavedDatabase {
    /// The one with the latest txn.
    pub(super) fn newest(disk: &impl ServerDisk) -> io::Result<Option<Self>> {
        let mut all = Vec::new();
        for root in [Dir::LogRoot, Dir::DataRoot] {
            for name in disk.names(root)?.into_iter().filter(|name| name.starts_with(&format!("{VERSION_DIR}{SAVED}")))
            {
                // It may be an archive of such a directory.
                let Ok(saved) = disk.subdirectory(root, &name) else { continue };
                let snapshot = list_snapshots(&saved)?.first().map(|file| file.zxid);
                let logged = read_last_logged(&saved)?.last.map(|logged| logged.zxid);
                all.push(Self { root, name, last: snapshot.max(logged).unwrap_or_default(), logs: None });
            }
        }
        // Of equal ones this is the last, and so the one in `dataDir`.
        let Some(newest) = all.iter().max_by_key(|saved| saved.last) else { return Ok(None) };
        let is_separate =
            newest.root == Dir::DataRoot && disk.describe(Dir::LogRoot, &newest.name) != newest.path(disk);
        let has_its_logs = |saved: &&Self| is_separate && saved.root == Dir::LogRoot && saved.last == newest.last;
        let logs = all.iter().rfind(has_its_logs).map(|saved| saved.name.clone());
        Ok(Some(Self { logs, ..newest.clone() }))
    }

    pub(super) fn path(&self, disk: &impl ServerDisk) -> String {
        disk.describe(self.root, &self.name)
    }

    /// Its directories, each with the directory that it is in.
    fn parts(&self) -> impl Iterator<Item = (Dir, &String)> {
        self.logs.iter().map(|name| (Dir::LogRoot, name)).chain([(self.root, &self.name)])
    }

    /// The command that puts it back.
    pub(super) fn command_to_serve(&self, disk: &impl ServerDisk) -> String {
        let path = |root, name: &str| quoted(&disk.describe(root, name)).to_string();
        let moves = self.parts().map(|(root, name)| format!("mv -T {} {}", path(root, name), path(root, VERSION_DIR)));
        moves.collect::<Vec<_>>().join(" && ")
    }

    /// A member can get these txns from a leader, but must not vote without them.
    pub(super) fn leave_to_leader(&self, disk: &impl ServerDisk) -> io::Result<()> {
        let data_log_dir = disk.describe(self.root, &self.name.replace(SAVED, PASSED));
        write_incomplete(disk, &LastLogged { zxid: self.last, epoch: 0, data_log_dir })?;
        self.pass(disk)
    }

    /// Renames its directories, so that no later start asks again.
    fn pass(&self, disk: &impl ServerDisk) -> io::Result<()> {
        for (root, name) in self.parts() {
            disk.rename(root, name, &name.replace(SAVED, PASSED))?;
            disk.sync_dir(root)?;
        }
        Ok(())
    }
}
