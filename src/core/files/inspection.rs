//! Decides whether a starting server may go on with what its files hold. If that could lose acknowledged writes, a standalone server
//! refuses, and a member does not vote, until an operator has accepted the loss.

use std::io;

use tracing::warn;

use super::empty_database::note_initialized;
use super::former_member::epoch_as_member;
use super::load::{epoch_damage, recover_or_repair, remains_of};
use super::log_tail::has_room_for_tail;
use super::obstacles::{Obstacle, SavedDatabase};
use super::{FilesConfig, ServerDisk, StartError, VERSION_DIR, suspect_tree};
use crate::database::pipeline::Database;
use crate::database::storage::Dir;
use crate::database::storage::consent::{Consent, Loss, was_accepted};
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::database::storage::flushed_zxid::last_recorded;
use crate::database::storage::recovery::{Recovered, RecoveryError, RecoveryNote, RecoveryOptions};
use crate::database::storage::remains::Remains;
use crate::database::storage::repair::{Damage, DamageCause, Suspicion};
use crate::replication::peer::DatabaseLoader;
use crate::replication::zab::EnsembleRecord;
use crate::time::WallTime;
use crate::wire::ids::Zxid;

/// The checks of one start.
pub(super) struct Inspector<'a, D> {
    disk: &'a D,
    config: &'a FilesConfig,
    options: RecoveryOptions,
    may_repair: bool,
    wall: WallTime,
    pub(super) consent: Consent,
    /// Whether txns were given up with that consent.
    pub(super) has_accepted_loss: bool,
}

/// What a start goes on with.
pub(super) struct Inspection {
    pub(super) recovered: Recovered,
    pub(super) damage: Option<Damage>,
    /// What the files show, if they are not loaded.
    pub(super) remains: Option<Remains>,
    /// What a member would have to give up in order to vote.
    pub(super) loss: Option<Loss>,
    /// `None` if `ensembleRecord` is damaged: it may have named voters without which this server must not form a quorum.
    pub(super) record: Option<EnsembleRecord>,
}

/// The result of one attempt to load the database.
struct Attempt {
    /// What the server does unless the obstacle is given up.
    outcome: Result<Inspection, StartError>,
    obstacle: Option<Obstacle>,
}

impl<'a, D: ServerDisk> Inspector<'a, D> {
    pub(super) const fn new(
        disk: &'a D,
        config: &'a FilesConfig,
        consent: Consent,
        may_repair: bool,
        wall: WallTime,
    ) -> Self {
        Self { disk, config, options: config.recovery, may_repair, wall, consent, has_accepted_loss: false }
    }

    /// Whether the operator has accepted this loss. If so, that is put on record.
    fn accept(&mut self, loss: &Loss) -> io::Result<bool> {
        let Some(accepted) = self.consent.spend(loss) else { return Ok(false) };
        accepted.record(self.disk).map(|()| true)
    }

    /// Loads the database, and gives up what the operator has accepted to lose.
    pub(super) fn load(&mut self, loader: &mut DatabaseLoader) -> Result<Inspection, StartError> {
        self.options.may_keep_tail = has_room_for_tail(self.disk).map_err(RecoveryError::Io)?;
        let Attempt { outcome, obstacle } = self.attempt(loader)?;
        // A member learns only from a leader that its history has diverged, so it had named this loss before the restart.
        let history = match &outcome {
            Ok(found) if self.config.is_member() => Some(Obstacle::history(found.last_in_files())),
            _ => None,
        };
        for obstacle in obstacle.into_iter().chain(history) {
            if self.accept(&obstacle.loss)? {
                obstacle.give_up(self.disk, self.config, self.wall)?;
                if obstacle.goes_on_with_rest() {
                    self.has_accepted_loss = true;
                    // The rest may be nothing.
                    if !std::mem::replace(&mut self.options.autocreate, true) {
                        note_initialized(self.disk)?;
                    }
                }
                return self.load(loader);
            }
        }
        let lacks_end = |note: &RecoveryNote| matches!(note, RecoveryNote::EndMissing(_));
        // Whoever starts a copy of a running server's directory has given up what came after the copy, which may be a lock.
        self.has_accepted_loss |= outcome.as_ref().is_ok_and(|found| found.recovered.notes.iter().any(lacks_end));
        outcome
    }

    fn attempt(&self, loader: &mut DatabaseLoader) -> Result<Attempt, StartError> {
        let disk = self.disk;
        let (recovered, damage) = match recover_or_repair(disk, &self.options, self.may_repair, loader) {
            Ok(found) => found,
            Err(error) => return self.refuse_recovery(error),
        };
        let last = recovered.last_zxid;
        let missing = recovered.notes.iter().find_map(|note| match note {
            RecoveryNote::TxnsMissing(missing) => Some(missing),
            _ => None,
        });
        let is_loaded = damage.is_none() && missing.is_none();
        let remains = match &damage {
            Some(damage) => Some(damage.remains.clone()),
            None => missing.map(|_| remains_of(disk, &self.options)).transpose()?,
        };
        let last_in_files = remains.as_ref().map_or(last, |remains| remains.last);

        if is_loaded && let Some(saved) = SavedDatabase::newest(disk)?.filter(|saved| saved.last > last.max(Zxid::ZERO))
        {
            if !self.config.is_member() {
                return Ok(self.refuse_saved(saved, last));
            }
            saved.leave_to_leader(disk)?;
            return self.attempt(loader);
        }
        if is_loaded
            && self.config.is_member()
            && let Some(reason) = epoch_damage(disk, last)?
        {
            let reason =
                format!("{reason}; restore both files, or resynchronise this member while the others have a leader");
            return Ok(self.refuse(&reason, Obstacle::damage(DamageCause::Epochs, last)));
        }

        let record = load_record(disk)?;
        let obstacle = match (&damage, missing) {
            (Some(damage), _) => damage.cause.clone().map(|cause| Obstacle::damage(cause, last_in_files)),
            (None, Some(missing)) => Some(Obstacle::missing_txns(missing)),
            (None, None) if record.is_none() && self.config.is_member() => Some(Obstacle::damaged_record(last)),
            (None, None) => None,
        };
        let loss = obstacle.as_ref().map(|obstacle| obstacle.loss.clone());
        Ok(Attempt { outcome: Ok(Inspection { recovered, damage, remains, loss, record }), obstacle })
    }

    fn refuse(&self, reason: &str, obstacle: Obstacle) -> Attempt {
        let refusal = StartError::Refused(format!("{reason}. {}", self.consent.step_for(&obstacle.loss)));
        Attempt { outcome: Err(refusal), obstacle: Some(obstacle) }
    }

    fn refuse_recovery(&self, error: RecoveryError) -> Result<Attempt, StartError> {
        let is_gone = matches!(error, RecoveryError::NoDatabase | RecoveryError::Missing(_));
        if is_gone && let Some(saved) = SavedDatabase::newest(self.disk)?.filter(|saved| saved.last > Zxid::ZERO) {
            return Ok(self.refuse_saved(saved, Zxid::ZERO));
        }
        let obstacle = match (&error, DamageCause::of(&error)) {
            (RecoveryError::Missing(missing), _) => Some(Obstacle::missing_txns(missing)),
            (_, Some(cause)) => Some(Obstacle::damage(cause, remains_of(self.disk, &self.options)?.last)),
            (_, None) => None,
        };
        let step = obstacle.as_ref().map(|obstacle| self.consent.step_for(&obstacle.loss));
        Ok(Attempt { outcome: Err(StartError::Recovery { error, step }), obstacle })
    }

    fn refuse_saved(&self, saved: SavedDatabase, last: Zxid) -> Attempt {
        let path = saved.path(self.disk);
        let place = self.disk.describe(Dir::DataRoot, VERSION_DIR);
        let reason = format!(
            "the files of this server were replaced while it ran, and it has saved its database in {path}. That has the writes up \
             to {}, which {place} lacks. To serve them, move {VERSION_DIR} out of dataDir and dataLogDir, and run `{}`",
            saved.last,
            saved.command_to_serve(self.disk)
        );
        self.refuse(&reason, Obstacle::saved(saved, last))
    }

    /// A standalone server does not serve a member's data by itself: that the others are silent never proves that they are gone.
    pub(super) fn refuse_member_data(
        &mut self,
        database: &Database,
        last: Zxid,
        record: Option<&EnsembleRecord>,
        differs_since: Option<Zxid>,
    ) -> Result<(), StartError> {
        if self.config.is_member() {
            return Ok(());
        }
        let Some(epoch) = epoch_as_member(self.disk, self.config.settings.my_id, database, last, record) else {
            return Ok(());
        };
        let loss = Loss(format!("any writes that the other members have after {last} in epoch {epoch}"));
        // The start that used the consent may have been refused for its tree. The step for that continues the same attempt.
        let found = differs_since.map(|since| Suspicion { since, is_certain: true });
        let accepts_tree =
            suspect_tree::read(self.disk)?.or(found).is_some_and(|tree| self.consent.accepts(&tree.loss()));
        if self.accept(&loss)? || (accepts_tree && was_accepted(self.disk, &loss)?) {
            self.has_accepted_loss = true;
            return Ok(());
        }
        Err(StartError::Refused(format!(
            "the configuration makes this server standalone, but its data are those of a member of an ensemble, up to {last}. The \
             other members may have newer writes, or be serving, so that a lock would get two holders. If it is a member, put the \
             server.N entries back. Serving alone gives up whatever the others have. {}",
            self.consent.step_for(&loss)
        )))
    }

    /// R8: returns the suspicion against the tree, unless the operator has accepted that. `differs_since` is the first txn of the
    /// mismatch that this start has found.
    pub(super) fn check_tree(
        &mut self,
        differs_since: Option<Zxid>,
        record: Option<&mut EnsembleRecord>,
    ) -> Result<Option<Suspicion>, StartError> {
        let disk = self.disk;
        let recorded = last_recorded(disk)?;
        let is_by_zkd = |txn: Zxid| {
            let has_mark = record.as_ref().is_some_and(|record| record.epochs.agrees_at(txn, &record.epochs));
            // These epochs have no leader. zkd has written what it has recorded, or has checked it at an earlier start.
            let is_standalone = txn.epoch() == 0 || is_epoch_of_restore(txn.epoch());
            has_mark || (is_standalone && Some(txn) <= recorded)
        };
        let found = differs_since.map(|since| Suspicion { since, is_certain: is_by_zkd(since) });
        let mut suspicion = suspect_tree::read(disk)?.or(found);
        if let Some(open) = suspicion
            && self.accept(&open.loss())?
        {
            suspicion = None;
            // A txn with the digest of this tree keeps the next start from asking again.
            self.has_accepted_loss |= !self.config.is_member();
            if let Some(record) = record {
                record.is_tree_copied = false;
                record.save(disk)?;
            }
            suspect_tree::record(disk, None)?;
        }
        match suspicion {
            Some(open) if open.is_certain && !self.config.is_member() => Err(StartError::Refused(format!(
                "the tree in the snapshot and the log does not have the digest that this server has logged for {}, so it can be \
                 wrong, as after a manual restore from files that do not belong together. Put the right files back, or restore a \
                 backup. {}",
                open.since,
                self.consent.step_for(&open.loss())
            ))),
            _ => {
                // The disk may be full. A running server tries again.
                let _best_effort = suspect_tree::record(disk, suspicion);
                Ok(suspicion)
            }
        }
    }
}

impl Inspection {
    fn last_in_files(&self) -> Zxid {
        self.remains.as_ref().map_or(self.recovered.last_zxid, |remains| remains.last)
    }
}

fn load_record(disk: &impl ServerDisk) -> io::Result<Option<EnsembleRecord>> {
    let record = EnsembleRecord::load(disk)?;
    if let Err(why) = &record {
        warn!(
            why,
            "ensembleRecord in the version-2 directory of dataDir is damaged: in an ensemble this server does not vote \
             until a leader has sent it the database"
        );
    }
    Ok(record.ok())
}
