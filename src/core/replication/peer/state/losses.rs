//! What a server knows of writes that a leader could lack, and which losses its operator has accepted (rules L1 to L4 of
//! docs/internals/replication.md).

use std::collections::{BTreeMap, BTreeSet};

use super::PeerState;
use crate::database::storage::consent::{Consent, Loss};
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::replication::peer::Output;
use crate::replication::zab::{
    CommittedHistory, Ensemble, EnsembleRecord, HistoryState, Notification, StateSummary, Vote,
};
use crate::wire::ids::{Epoch, Sid, Zxid};

/// How many epochs a leader skips after an accepted loss. Clients may have seen zxids of lost epochs: a server would refuse them for
/// being ahead, and their fencing tokens would outrank new ones.
const EPOCHS_SKIPPED: Epoch = 1000;

/// The state of this file's rules.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    consent: Consent,
    /// The loss that this process has accepted. It holds for further attempts to lead, until this server serves.
    accepted: Option<Loss>,
    /// Whether an accepted loss may have taken locks with it, so that all sessions end if this server helps to begin the next epoch.
    pub(crate) ends_sessions: bool,
    /// The lowest epoch that this server may begin after that loss.
    first_epoch: Option<Epoch>,
    /// What this server would have to give up in order to vote, if its files are damaged or incomplete.
    pub(crate) in_files: Option<Loss>,
    /// [`EnsembleRecord::voters_with_data`] of the next record.
    pub(crate) voters_with_data: BTreeMap<Sid, Zxid>,
    /// What other members have told since this server last began to serve. It outlasts their connections, which may flap.
    witnesses: BTreeMap<Sid, CommittedHistory>,
    /// The vote of the last leader that lacked this server's writes, and was given the time to step down.
    held_back_from: Option<Vote>,
    /// Whether this server has begun to keep txns that it gives up, and has not served since.
    pub(crate) is_keeping_txns: bool,
}

/// Why a leader that has a quorum does not begin its epoch.
#[derive(Debug)]
pub(crate) struct MissingWrites {
    pub(crate) loss: Loss,
    /// What is missing, and how to go on without a loss.
    pub(crate) explanation: String,
}

impl Losses {
    pub(super) fn new(consent: Consent, has_accepted_loss: bool) -> Self {
        Self { consent, ends_sessions: has_accepted_loss, ..Self::default() }
    }

    /// The sentence with which a refusal ends.
    pub(crate) fn step_for(&self, loss: &Loss) -> String {
        self.consent.step_for(loss)
    }

    /// This server has begun to serve in an epoch.
    pub(crate) fn settle(&mut self) {
        self.accepted = None;
        self.ends_sessions = false;
        self.first_epoch = None;
        self.in_files = None;
        self.is_keeping_txns = false;
        self.held_back_from = None;
        self.witnesses.clear();
    }

    /// L4: whether this epoch may be among those that an accepted loss has given up.
    pub(crate) fn forbids(&self, epoch: Epoch) -> bool {
        self.first_epoch.is_some_and(|first| epoch < first)
    }

    /// L1: whether a voter with this history is known to have had more.
    pub(crate) fn has_forgotten(&self, voter: Sid, history: StateSummary) -> bool {
        self.voters_with_data.get(&voter).is_some_and(|had| history.epoch <= 0 || history.zxid < *had)
    }
}

impl PeerState {
    /// L4: whether the operator has accepted this loss. The first yes puts that on record.
    pub(crate) fn accept(&mut self, loss: &Loss) -> bool {
        if let Some(accepted) = self.losses.consent.spend(loss) {
            self.outbox.after_log(Output::RecordLoss(accepted));
            self.losses.accepted = Some(loss.clone());
            self.losses.ends_sessions = true;
        }
        self.losses.accepted.as_ref() == Some(loss)
    }

    /// L4: a quorum has accepted `epoch`. If that comes with an accepted loss, this server's next attempt to lead skips many epochs.
    pub(crate) fn skip_lost_epochs(&mut self, epoch: Epoch) {
        if self.losses.ends_sessions && self.losses.first_epoch.is_none() {
            let first = epoch.saturating_add(EPOCHS_SKIPPED);
            self.losses.first_epoch = Some(first);
            self.promised = self.promised.max(first - 1);
        }
    }

    /// At the start: finds out which voters have had data. Apache and earlier releases keep no such list, so with their data, all
    /// voters of the last epoch may have had some.
    pub(super) fn recover_voters_with_data(&mut self) {
        let Some(membership) = &self.members.membership else { return };
        let record = &self.provenance.record;
        let current = self.epochs.current;
        let has_joined_epoch = current > 0 && !is_epoch_of_restore(current);
        let was_run_by_apache = record.newest_epoch().is_none_or(|newest| newest < current);
        let mut voters = record.voters_with_data.clone().unwrap_or_default();
        let recorded: BTreeSet<_> = record.configurations.iter().flat_map(Ensemble::voters).collect();
        voters.retain(|sid, _| membership.is_voter(*sid) || recorded.contains(sid));
        self.losses.voters_with_data = voters;
        if has_joined_epoch && was_run_by_apache && recorded.is_empty() {
            self.assume_data_at(membership.voters());
        } else if has_joined_epoch && (was_run_by_apache || record.voters_with_data.is_none()) {
            self.assume_data_at(recorded);
        }
    }

    /// These voters may have acknowledged writes. The next record stores that.
    pub(crate) fn assume_data_at(&mut self, voters: BTreeSet<Sid>) {
        for sid in voters {
            self.losses.voters_with_data.entry(sid).or_default();
        }
    }

    /// Writes `ensembleRecord` again, if what this server keeps beside the epochs and configurations has changed.
    pub(crate) fn update_record(&mut self) {
        let EnsembleRecord { epochs, configurations, .. } = self.provenance.record.clone();
        self.write_record(epochs, configurations);
    }

    /// What this server tells in its notifications.
    pub(crate) fn committed_history(&self) -> CommittedHistory {
        let has_client_writes = self.provenance.remains.is_some() || !self.database.read().tree().is_untouched();
        let is_witness = has_client_writes && self.provenance.state != HistoryState::Replaceable;
        let last = if is_witness { self.provenance.known_committed } else { Zxid::ZERO };
        CommittedHistory { last, epochs: self.provenance.record.epochs.clone() }
    }

    /// L2: notes what a server has told, whose active configuration is `members`. Returns true if that is news, and shows that this
    /// server lacks acknowledged writes.
    pub(crate) fn note_witness(&mut self, from: Sid, members: &Ensemble, told: Option<&CommittedHistory>) -> bool {
        if !self.is_named(from, members) {
            return false;
        }
        // A host that no longer lists this server has left the ensemble, and its writes are another's.
        let is_member = members.server(self.me()).is_some();
        let Some(told) = told.filter(|told| is_member && told.last > Zxid::ZERO) else {
            self.losses.witnesses.remove(&from);
            return false;
        };
        let before = self.losses.witnesses.insert(from, told.clone());
        before.as_ref() != Some(told) && self.is_behind(told)
    }

    /// L2: whether to pass over this leader for a moment, because it lacks writes that this server knows to be acknowledged. If it is
    /// not established yet, it steps down when it hears that. Following it at once would raise a false alarm of a split brain.
    pub(crate) fn holds_back_from(&mut self, leader: &Notification) -> bool {
        let Some(told) = &leader.committed else { return false };
        let is_behind = leader.vote.history().zxid.max(told.last) < self.committed_history().last;
        let could_lead = self.provenance.state == HistoryState::Known && self.membership().may_lead(self.me());
        is_behind && could_lead && self.losses.held_back_from.replace(leader.vote) != Some(leader.vote)
    }

    /// Whether this server lacks acknowledged writes that a witness has, and has none of its own to set against them.
    fn is_behind(&self, witness: &CommittedHistory) -> bool {
        let own = &self.provenance.record.epochs;
        // With a restore or a recovery, an operator has chosen what to go on with.
        if !witness.is_missing_from(own, self.log.last) || self.unused_restore().is_some() {
            return false;
        }
        witness.continues(own, self.provenance.known_committed) || self.is_replaceable()
    }

    /// L1 and L2: the acknowledged writes that this server could lack if it led with a quorum of these histories.
    pub(crate) fn missing_writes(&self, quorum: &BTreeMap<Sid, StateSummary>) -> Option<MissingWrites> {
        let last = self.log.last;
        let is_ahead = |(sid, witness): &(&Sid, &CommittedHistory)| {
            self.membership().server(**sid).is_some() && self.is_behind(witness)
        };
        let ahead = self.losses.witnesses.iter().filter(is_ahead);
        if let Some((Sid(id), witness)) = ahead.max_by_key(|(_, witness)| witness.last) {
            let theirs = witness.last;
            return Some(MissingWrites {
                loss: Loss(format!("the writes of server {id} up to {theirs}, which a leader with {last} lacks")),
                explanation: format!(
                    "server {id} knows of acknowledged writes up to {theirs} that this server lacks, so this server does not lead. \
                     Start a voter that has them; if only server {id} has them and it cannot lead, stop all servers and run \
                     `zkd recover` there"
                ),
            });
        }

        let has_forgotten = |sid| quorum.get(&sid).is_some_and(|history| self.losses.has_forgotten(sid, *history));
        let is_absent = |sid| !quorum.contains_key(&sid);
        // Only a quorum can have acknowledged a write. If all voters take part, what none of them has is gone anyway.
        let may_hide_writes = |members: &&Ensemble| {
            members.voters().any(is_absent) && members.is_quorum(|sid| is_absent(sid) || has_forgotten(sid))
        };
        let members = self.membership().configurations().find(may_hide_writes)?;
        let absent = servers(members.voters().filter(|sid| is_absent(*sid)));
        let forgetful = servers(members.voters().filter(|sid| has_forgotten(*sid)));
        Some(MissingWrites {
            loss: Loss(format!("any writes after {last} that {forgetful} lost and only {absent} may have")),
            explanation: format!(
                "{forgetful} had data and came back empty or with an older copy, so only {absent} may have the acknowledged writes \
                 after {last}, and this server does not lead. Start {absent} with intact files, which loses nothing; if it runs \
                 already, its own report says why it does not take part"
            ),
        })
    }
}

/// Lists IDs as `server 2` or `servers 2, 3`.
pub(crate) fn servers(sids: impl Iterator<Item = Sid>) -> String {
    let ids: Vec<_> = sids.map(|sid| sid.0.to_string()).collect();
    let noun = if ids.len() == 1 { "server" } else { "servers" };
    format!("{noun} {}", ids.join(", "))
}
