//! A member with damaged files or a wrong tree replaces its database by a leader's (rules R1 to R6, R8 and R9 of docs/internals/replication.md).
//!
//! It takes part in the protocol as a server that has lost its history. What this adds is the order of the changes to its files,
//! and the knowledge with which it refuses a leader that lacks committed txns.

use std::sync::atomic::Ordering::Relaxed;

use tracing::{error, info, warn};

use super::PeerState;
use crate::database::storage::consent::Loss;
use crate::database::storage::epochs::EpochFile;
use crate::database::storage::remains::Remains;
use crate::database::storage::repair::{Damage, DamageCause, RepairCause, RepairHistory, RepairStep, Suspicion};
use crate::replication::peer::Output;
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::role_status::{Mode, RoleStatus};
use crate::replication::zab::HistoryState;
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Zxid;

/// How long `zkd status` mentions a repair after its end.
const REPORTED_FOR: Millis = Millis(600_000);

/// What a member knows about repairs when it starts.
#[derive(Debug, Default)]
pub struct RepairState {
    /// `selfRepair`.
    pub is_enabled: bool,
    /// Its recent repairs.
    pub history: RepairHistory,
    /// The damage, if it has started without its database.
    pub damage: Option<Damage>,
    /// What its files still show, if they are damaged or incomplete.
    pub remains: Option<Remains>,
    /// What an operator would have to accept so that it votes with such files.
    pub loss: Option<Loss>,
    /// As [`RecoveredState::committed`](crate::replication::peer::RecoveredState::committed).
    pub committed: Zxid,
    /// R8: set if this start or an earlier one has loaded a tree that fails its digests, and no operator has accepted it.
    pub suspicion: Option<Suspicion>,
}

/// What a tree is worth in a comparison of the members' trees.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TreeTrust {
    /// It is evidence for the digest that it has.
    Witness,
    /// R9: it is only as good as the leader's tree from which it was copied.
    Copied,
    /// R8: it, or the tree from which it was copied, has failed its digests at a start.
    Suspect,
}

/// How far a repair has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RepairStage {
    /// No file has changed. The cause is `None` if the history has this repair already.
    AwaitingLeader(Option<RepairCause>),
    /// The marker is on disk.
    AwaitingDatabase,
    /// The old files are set aside.
    Installing,
}

/// The repairs of a server.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    is_enabled: bool,
    history: RepairHistory,
    stage: Option<RepairStage>,
    suspicion: Option<Suspicion>,
    /// Until when the last repair is reported.
    reported_until: Option<Instant>,
}

impl PeerState {
    pub(crate) fn set_repair_state(&mut self, now: Now, state: RepairState) {
        let RepairState { is_enabled, history, damage, remains, loss, committed, suspicion } = state;
        self.repairs = Repairs { is_enabled, history, ..Repairs::default() };
        self.losses.in_files = loss;
        self.set_suspicion(suspicion);
        if let Some(remains) = remains {
            // D1, for a log that is not loaded.
            let is_standalone = self.provenance.record.epochs.is_standalone(remains.last.epoch());
            let shown = if is_standalone { remains.last } else { remains.before_last_epoch };
            let txns = [committed, shown].into_iter().filter(|zxid| zxid.counter() != 0);
            self.provenance.known_committed = txns.fold(Zxid::ZERO, Zxid::max);
            self.provenance.remains = Some(remains);
        }
        if let Some(Damage { reason, cause, .. }) = damage {
            // A repair that is resumed after a restart is in the history already.
            let is_resumed = cause == Some(DamageCause::UnfinishedRepair);
            self.await_repair(if is_resumed { None } else { Some(RepairCause::Files) }, &reason);
        }
        self.report_repairs(now);
    }

    /// R8: set if the tree has failed its digests at a start.
    pub(crate) const fn suspicion(&self) -> Option<Suspicion> {
        self.repairs.suspicion
    }

    pub(crate) const fn is_tree_suspect(&self) -> bool {
        self.repairs.suspicion.is_some()
    }

    /// R8: whether this server takes no clients, because the digests that its tree has failed are known to be right for some tree.
    pub(crate) fn withholds_tree(&self) -> bool {
        self.repairs.suspicion.is_some_and(|suspicion| suspicion.is_certain)
    }

    pub(super) fn why_tree_is_withheld(&self) -> Option<String> {
        let suspicion = self.repairs.suspicion.filter(|suspicion| suspicion.is_certain)?;
        Some(format!(
            "its tree has failed its digest check, so it takes no clients until the other members have confirmed or replaced that \
             tree. Start all members, or follow \"Digest mismatch\" in the troubleshooting guide. {}",
            self.losses.step_for(&suspicion.loss())
        ))
    }

    pub(crate) fn set_suspicion(&mut self, suspicion: Option<Suspicion>) {
        let was_withheld = self.withholds_tree();
        self.repairs.suspicion = suspicion;
        self.config.metrics.repair.is_tree_suspect.store(suspicion.is_some(), Relaxed);
        if self.withholds_tree() != was_withheld && self.role_status.epoch > 0 {
            let serves = self.role_status.mode != Mode::Leader || self.quorum().leader_serves;
            self.report_status(RoleStatus { serves, no_service: None, ..self.role_status.clone() });
        }
    }

    pub(crate) const fn tree_trust(&self) -> TreeTrust {
        if self.is_tree_suspect() {
            TreeTrust::Suspect
        } else if self.provenance.is_tree_copied {
            TreeTrust::Copied
        } else {
            TreeTrust::Witness
        }
    }

    /// A comparison has shown that this server has the ensemble's tree, which ends every doubt about it.
    pub(crate) fn confirm_tree(&mut self) {
        if self.is_tree_suspect() {
            info!("the tree that had failed its digest check is equal to that of members without such a mismatch");
        }
        self.config.metrics.repair.is_outvoted.store(false, Relaxed);
        self.set_suspicion(None);
        if std::mem::take(&mut self.provenance.is_tree_copied) {
            self.update_record();
        }
    }

    fn await_repair(&mut self, cause: Option<RepairCause>, reason: &str) {
        error!(
            reason,
            "the database of this server is damaged. It does not vote until a leader has sent it the database, and keeps its \
             files until then"
        );
        self.provenance.state = HistoryState::Lost;
        self.repairs.stage = Some(RepairStage::AwaitingLeader(cause));
        self.config.metrics.repair.began(reason);
    }

    /// Whether this server waits for a leader's database in place of a damaged one.
    pub(crate) const fn is_repairing(&self) -> bool {
        self.repairs.stage.is_some()
    }

    /// Whether the damaged files are still in place.
    pub(super) const fn awaits_repair(&self) -> bool {
        matches!(self.repairs.stage, Some(RepairStage::AwaitingLeader(_) | RepairStage::AwaitingDatabase))
    }

    /// R5: a quorum of other voters agrees on a tree that is not this server's. Ends the role if this server may repair itself.
    pub(crate) fn tree_is_outvoted(&mut self, now: Now, zxid: Zxid) -> Outcome {
        let was_known = self.config.metrics.repair.is_outvoted.swap(true, Relaxed);
        if self.repairs.is_enabled && self.repairs.history.allows(RepairCause::Digest, now.wall) {
            let reason = format!("the digest of its tree at {zxid} differs from that of a quorum");
            self.await_repair(Some(RepairCause::Digest), &reason);
            return Err(Leave::because(reason));
        }
        if !was_known {
            error!(
                %zxid,
                "the digest of this server's tree differs from that of a quorum, and the server does not repair itself: \
                 selfRepair is false, or it has done so too often. Check its memory and disk; then stop it, move its version-2 \
                 directories to a safe place, and start it once with db.autocreate=false"
            );
        }
        Ok(())
    }

    /// R4: a leader with a quorum is found, and this server is about to change its files.
    pub(crate) fn begin_repair(&mut self, now: Now) {
        let Some(RepairStage::AwaitingLeader(cause)) = self.repairs.stage else { return };
        if let Some(cause) = cause {
            self.repairs.history.note(cause, now.wall);
        }
        self.repairs.stage = Some(RepairStage::AwaitingDatabase);
        self.outbox.after_log(Output::Repair(RepairStep::Begin(self.repairs.history.clone(), self.epochs.accepted)));
    }

    /// R4: the leader's database has arrived, and has everything that this server knows to be committed.
    pub(crate) fn set_damaged_files_aside(&mut self) {
        self.provenance.remains = None;
        if self.repairs.stage == Some(RepairStage::AwaitingDatabase) {
            self.repairs.stage = Some(RepairStage::Installing);
            self.outbox.after_log(Output::Repair(RepairStep::SetAside));
        }
    }

    /// R4: the leader's history and epoch are on disk.
    pub(crate) fn finish_repair(&mut self, now: Now) {
        let Some(stage) = self.repairs.stage.take() else { return };
        assert!(stage == RepairStage::Installing, "a repair ends without a leader's database: {stage:?}");
        self.outbox.after_log(Output::Repair(RepairStep::Finish));
        warn!("this server has repaired itself with the leader's database; check its disk and memory");
        self.repairs.reported_until = Some(now.instant + REPORTED_FOR);
        self.config.metrics.repair.finished();
        self.report_repairs(now);
    }

    /// Updates what reports show of earlier repairs.
    pub(crate) fn report_repairs(&self, now: Now) {
        let metrics = &self.config.metrics.repair;
        metrics.repairs_in_last_day.store(self.repairs.history.in_last_day(now.wall) as u64, Relaxed);
        metrics.is_just_repaired.store(self.repairs.reported_until.is_some_and(|until| now.instant < until), Relaxed);
    }

    /// Writes the epoch files and `ensembleRecord` again, if this server serves in an epoch.
    pub(crate) fn rewrite_epoch_files(&mut self) {
        if self.role_status.epoch > 0 && self.epochs.current == self.role_status.epoch {
            self.outbox.after_log(Output::WriteEnsembleRecord(Box::new(self.provenance.record.clone())));
            self.disk_work(Output::WriteEpoch(EpochFile::Accepted, self.epochs.accepted));
            self.disk_work(Output::WriteEpoch(EpochFile::Current, self.epochs.current));
        }
    }

    /// The digest of the tree, if it has applied exactly the txns that are committed, and if digests are enabled.
    pub(crate) fn committed_digest(&self) -> Option<u64> {
        let database = self.database.read();
        let applied = database.last_zxid().max(Zxid::new(self.role_status.epoch, 0));
        if applied != self.log.committed || !database.tree().options().digest {
            return None;
        }
        Some(database.tree().digest())
    }
}
