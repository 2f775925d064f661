//! How a leader begins its epoch (zab.md 3, 4): a quorum agrees on the epoch, accepts it, and gets this leader's history.
//!
//! The leader's own disk works at the same time as those of its followers, and is part of a quorum only when it has finished.

use std::collections::{BTreeMap, BTreeSet};

use tracing::debug;

use super::broadcast::Broadcast;
use super::{Leader, LeaderPhase};
use crate::database::storage::epochs::EpochFile;
use crate::replication::peer::Output;
use crate::replication::peer::learner_handler::{LearnerHandler, LearnerStage, too_new};
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::state::{MissingWrites, PeerState};
use crate::replication::zab::{
    EpochHistory, EpochStart, LearnerInfo, Notification, Packet, PeerFeatures, PeerState as ElectionState, StateSummary,
};
use crate::time::{Instant, Now};
use crate::wire::ids::{Epoch, LinkId, Sid, Zxid};

/// Until a quorum has reported its accepted epochs.
#[derive(Debug)]
pub(super) struct Discovery {
    /// The highest accepted epoch that a server has reported. Servers without a vote raise it too.
    highest: Epoch,
    /// The followers that have reported their accepted epochs, and this server.
    reported: BTreeSet<Sid>,
    /// When this leader times out and steps down.
    pub(super) until: Instant,
}

impl Discovery {
    /// The new epoch has to be above the newest that was promised to another server, and above the epoch of the active members: the
    /// next members have the zxid of a txn as their version, which has to be newer.
    pub(super) fn begin(peer: &PeerState, until: Instant) -> Self {
        let version = Zxid(peer.membership().newest_version());
        let accepted = peer.epochs.accepted;
        // The epoch of a failed attempt is used again. If each attempt raised acceptedEpoch, this server could not follow an
        // Apache leader that is elected later with a lower epoch.
        let offers_it_again = peer.unused_epoch == Some(accepted) && version <= Zxid::new(accepted, 0);
        let own = if offers_it_again { accepted - 1 } else { accepted.max(version.epoch()) };
        Self { highest: own.max(peer.promised), reported: [peer.me()].into(), until }
    }
}

/// The epoch that a leader begins.
#[derive(Debug, Default)]
pub(super) struct NewEpoch {
    pub(super) number: Epoch,
    /// The epochs of this leader's history, the new one included.
    pub(super) history: EpochHistory,
    /// When this leader began to write the epoch as its current one. Its quorum acknowledges NEWLEADER after that.
    pub(super) joined_at: Instant,
}

impl NewEpoch {
    /// The epoch's zxid before its first txn.
    pub(super) const fn zxid(&self) -> Zxid {
        Zxid::new(self.number, 0)
    }
}

/// Until a quorum has accepted the new epoch, and has this leader's history.
#[derive(Debug)]
pub(super) struct Establishment {
    pub(super) epoch: NewEpoch,
    /// This leader's own history, with which those of its followers are compared.
    own: StateSummary,
    /// When this leader times out and steps down.
    pub(super) until: Instant,
    step: EstablishmentStep,
}

#[derive(Debug)]
enum EstablishmentStep {
    /// Until a quorum has accepted the epoch, and no server of that quorum has a newer history than this leader.
    Comparing { compared: BTreeMap<Sid, StateSummary> },
    /// Until a quorum has this leader's history.
    Synchronising { synced: BTreeSet<Sid> },
}

impl Establishment {
    /// Whether learners are sent this leader's history.
    pub(super) const fn synchronises(&self) -> bool {
        matches!(self.step, EstablishmentStep::Synchronising { .. })
    }

    /// Gives the quorum `initLimit` from now on.
    pub(super) fn extend(&mut self, peer: &PeerState, now: Now) {
        self.until = now.instant + peer.init_limit();
    }

    /// What this leader waits for.
    pub(super) const fn awaited(&self) -> &'static str {
        match self.step {
            EstablishmentStep::Comparing { .. } => "a quorum to accept its epoch",
            EstablishmentStep::Synchronising { .. } => "a quorum to synchronise with it",
        }
    }
}

impl Leader {
    /// A learner has said who it is, and no other connection has its `myid`.
    pub(super) fn admit(&mut self, peer: &mut PeerState, now: Now, link: LinkId, info: LearnerInfo) -> Outcome {
        if let Some(reason) = too_new(info, peer) {
            self.close(peer, link, &reason);
            return Ok(());
        }
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        learner.introduce(info, peer.membership());
        let sid = learner.sid;
        let follower = learner.follower();
        let voter = follower.is_some_and(|sid| peer.membership().is_voter(sid));
        debug!(learner = sid.map(|sid| sid.0), observer = info.observer, voter, "a learner has connected");
        if let LeaderPhase::Discovery(discovery) = &mut self.phase {
            discovery.highest = discovery.highest.max(info.epoch);
            if let Some(follower) = follower {
                discovery.reported.insert(follower);
            }
            self.try_agree(peer, now);
            return Ok(());
        }
        if self.is_member(peer, link) && self.phase.epoch().is_some_and(|epoch| info.epoch > epoch.number) {
            // It has accepted the epoch of a server that never came to lead, and cannot follow an older one. A new election
            // finds an epoch above that.
            peer.promised = peer.promised.max(info.epoch);
            let sid = sid.map_or(0, |sid| sid.0);
            let epoch = info.epoch;
            return Err(Leave::because(format!(
                "server {sid} has accepted epoch {epoch}, which is newer than this leader's"
            )));
        }
        self.send_epoch(peer, link);
        Ok(())
    }

    /// Begins the new epoch's establishment once a quorum has reported its accepted epochs.
    pub(super) fn try_agree(&mut self, peer: &mut PeerState, now: Now) {
        let LeaderPhase::Discovery(discovery) = &mut self.phase else { return };
        if !peer.quorums().is_quorum(|sid| discovery.reported.contains(&sid)) {
            return;
        }
        let Some(number) = discovery.highest.checked_add(1) else { return };
        let mut history = peer.provenance.record.epochs.clone();
        history.begin(EpochStart::of_leader(number, peer.log.last, &mut peer.random));
        let epoch = NewEpoch { number, history, joined_at: Instant::ORIGIN };
        name_first_configuration(peer, epoch.zxid());
        peer.unused_epoch = Some(number);
        peer.disk_work(Output::WriteEpoch(EpochFile::Accepted, number));
        let own = peer.own_history().reported();
        self.renew_entry_if_due(peer, peer.me(), own);
        let until = now.instant + peer.init_limit();
        let step = EstablishmentStep::Comparing { compared: BTreeMap::new() };
        self.phase = LeaderPhase::Establishment(Establishment { epoch, own, until, step });
        let introduced = self.learners.values().filter(|learner| learner.stage == LearnerStage::Introduced);
        for link in introduced.map(|learner| learner.link).collect::<Vec<_>>() {
            self.send_epoch(peer, link);
        }
    }

    /// Sends a learner LEADERINFO.
    fn send_epoch(&mut self, peer: &mut PeerState, link: LinkId) {
        let Some(epoch) = self.phase.epoch() else { return };
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let epochs = if learner.features.is_zkd() { Some(epoch.history.clone()) } else { None };
        let configurations = peer.membership().configurations().cloned().collect();
        let leader_info =
            Packet::LeaderInfo { zxid: epoch.zxid(), features: PeerFeatures::Current, epochs, configurations };
        peer.outbox.send_to_learner(link, &leader_info);
        learner.stage = LearnerStage::EpochSent;
    }

    /// An epoch file of this server is written.
    pub(in crate::replication::peer) fn epoch_written(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        file: EpochFile,
    ) -> Outcome {
        let LeaderPhase::Establishment(establishment) = &mut self.phase else { return Ok(()) };
        establishment.extend(peer, now);
        match (file, &mut establishment.step) {
            (EpochFile::Accepted, EstablishmentStep::Comparing { compared }) => {
                compared.insert(peer.me(), establishment.own);
                self.try_join(peer, now);
                Ok(())
            }
            (EpochFile::Accepted, EstablishmentStep::Synchronising { .. }) => Ok(()),
            (EpochFile::Current, _) => self.history_acknowledged(peer, now, Some(peer.me())),
        }
    }

    /// ACKEPOCH: a learner has accepted the epoch. It is part of the quorum if it has made this promise to this leader and to no
    /// other, and its history is not newer. Any other learner waits until there is a quorum without it.
    pub(super) fn epoch_accepted(&mut self, peer: &mut PeerState, now: Now, link: LinkId, history: StateSummary) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.stage = LearnerStage::Unsynced(history.zxid);
        learner.came_with = Some(history);
        let follower = learner.follower();
        if let Some(sid) = learner.sid {
            self.unleased.connected(sid);
            self.renew_entry_if_due(peer, sid, history);
        }
        let LeaderPhase::Establishment(Establishment { own, step: EstablishmentStep::Comparing { compared }, .. }) =
            &mut self.phase
        else {
            self.settle_early_commits(peer, now, link, history.zxid);
            self.hold_back_if_forgetful(peer, link);
            return self.synchronise_waiting(peer);
        };
        // A learner that had accepted this epoch before sends the epoch -1, which is not valid.
        let is_covered = history.is_valid() && history <= *own;
        if is_covered && let Some(follower) = follower {
            compared.insert(follower, history);
        }
        self.try_join(peer, now);
    }

    /// Whether a learner cannot be part of the quorum that this leader waits for, although it has responded.
    pub(super) fn is_left_out(&self, learner: &LearnerHandler) -> bool {
        let LeaderPhase::Establishment(Establishment { step: EstablishmentStep::Comparing { compared }, .. }) =
            &self.phase
        else {
            return false;
        };
        learner.stage > LearnerStage::EpochSent && !learner.sid.is_some_and(|sid| compared.contains_key(&sid))
    }

    /// Once a quorum has accepted the epoch, begins to join it and to synchronise the learners.
    pub(super) fn try_join(&mut self, peer: &mut PeerState, now: Now) {
        if self.missing_writes(peer).is_some_and(|missing| !peer.accept(&missing.loss)) {
            return;
        }
        let LeaderPhase::Establishment(establishment) = &mut self.phase else { return };
        if let EstablishmentStep::Comparing { compared } = &establishment.step
            && peer.quorums().is_quorum(|sid| compared.contains_key(&sid))
        {
            peer.skip_lost_epochs(establishment.epoch.number);
            if peer.losses.forbids(establishment.epoch.number) {
                return;
            }
            establishment.step = EstablishmentStep::Synchronising { synced: BTreeSet::new() };
            establishment.epoch.joined_at = now.instant;
            peer.unused_epoch = None;
            establishment.extend(peer, now);
            let history = establishment.epoch.history.clone();
            let number = establishment.epoch.number;
            peer.apply_log(now);
            self.inherit_unleased(peer, now);
            peer.write_record(history, peer.membership().configurations().cloned().collect());
            peer.disk_work(Output::WriteEpoch(EpochFile::Current, number));
            self.synchronise_waiting(peer);
        }
    }

    /// The writes for which this leader waits although a quorum has accepted its epoch (rules L1 and L2).
    pub(super) fn missing_writes(&self, peer: &PeerState) -> Option<MissingWrites> {
        let LeaderPhase::Establishment(Establishment { own, step: EstablishmentStep::Comparing { compared }, .. }) =
            &self.phase
        else {
            return None;
        };
        if !peer.quorums().is_quorum(|sid| compared.contains_key(&sid)) {
            return None;
        }
        // An observer may not know yet that a reconfiguration makes it a voter. It has no vote, but its history hides no write.
        let observers = self.learners.values().filter(|learner| learner.is_observer());
        let histories = observers.filter_map(|observer| Some((observer.sid?, observer.came_with?)));
        let mut present: BTreeMap<_, _> =
            histories.filter(|(_, history)| history.is_valid() && history <= own).collect();
        present.extend(compared);
        peer.missing_writes(&present)
    }

    /// Explains [`Self::missing_writes`] to the operator.
    pub(in crate::replication::peer) fn why_writes_may_be_missing(&self, peer: &PeerState) -> Option<String> {
        let MissingWrites { loss, explanation } = self.missing_writes(peer)?;
        Some(format!("{explanation}. {}", peer.losses.step_for(&loss)))
    }

    /// A voter that cannot end the wait for missing writes, because it had accepted this epoch before it came.
    pub(super) fn voter_that_needs_a_new_epoch(&self, peer: &PeerState) -> Option<Sid> {
        let number = self.phase.epoch()?.number;
        let left_out = self.learners.values().filter(|one| one.accepted_epoch == number && self.is_left_out(one));
        let voter = left_out.filter_map(LearnerHandler::follower).find(|sid| peer.membership().is_voter(*sid))?;
        self.missing_writes(peer).map(|_| voter)
    }

    /// A voter with a newer history that has come while this leader waits for missing writes.
    pub(super) fn better_candidate(&self, peer: &PeerState) -> Option<Sid> {
        let LeaderPhase::Establishment(Establishment { own, .. }) = &self.phase else { return None };
        let newer = self.learners.values().filter(|learner| learner.came_with.is_some_and(|history| history > *own));
        let candidate = newer.filter_map(LearnerHandler::follower).find(|sid| peer.membership().may_lead(*sid))?;
        self.missing_writes(peer).map(|_| candidate)
    }

    /// Whether this leader waits for missing writes, and a voter with a newer history stands for election.
    pub(in crate::replication::peer) fn waits_for_better_candidate(
        &self,
        peer: &PeerState,
        from: Sid,
        heard: &Notification,
    ) -> bool {
        let LeaderPhase::Establishment(Establishment { own, .. }) = &self.phase else { return false };
        let stands = heard.state == ElectionState::Looking && peer.membership().may_lead(from);
        let has_newer_data = heard.vote.candidate().is_some_and(|named| named.sid == from && named.history > *own);
        stands && has_newer_data && self.missing_writes(peer).is_some()
    }

    /// Notes it if a learner that has its own limit on txns has hung up before the epoch was established.
    pub(super) fn note_hang_up(&self, peer: &mut PeerState, learner: &LearnerHandler) {
        let is_synchronising = matches!(&self.phase, LeaderPhase::Establishment(epoch) if epoch.synchronises());
        if is_synchronising && learner.is_forwarded_to() && !learner.features.is_zkd() {
            peer.members.hung_up = learner.sid;
        }
    }

    /// This leader's history and epoch are on a server's disk.
    pub(super) fn history_acknowledged(&mut self, peer: &mut PeerState, now: Now, follower: Option<Sid>) -> Outcome {
        if let LeaderPhase::Establishment(establishment) = &mut self.phase
            && let EstablishmentStep::Synchronising { synced } = &mut establishment.step
            && let Some(follower) = follower
        {
            synced.insert(follower);
        }
        self.try_begin(peer, now)?;
        self.update_voters_with_data(peer);
        Ok(())
    }

    /// Begins to broadcast once a quorum has this leader's history.
    pub(super) fn try_begin(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let LeaderPhase::Establishment(Establishment { epoch, step, .. }) = &mut self.phase else { return Ok(()) };
        let EstablishmentStep::Synchronising { synced } = step else { return Ok(()) };
        if !peer.quorums().is_quorum(|sid| synced.contains(&sid)) {
            return Ok(());
        }
        let epoch = std::mem::take(epoch);
        self.phase = LeaderPhase::Broadcast(Box::new(Broadcast::begin(peer, now, epoch)));
        for learner in self.learners.values_mut().filter(|learner| learner.stage == LearnerStage::Synced) {
            learner.let_serve(peer, now);
        }
        // The establishment may have taken longer than a lease lasts.
        self.confirmation.request();
        self.report_status(peer);
        self.keep_apaches_passwords_if_mixed();
        if let Some(coordinator) = self.coordinator_mut() {
            // This must be the first txn: an Apache learner may already have a snapshot with its zxid.
            coordinator.propose_nothing(peer, now)?;
            coordinator.close_orphans(peer, now)?;
            coordinator.end_sessions_after_loss(peer, now)?;
            // The leader is not asked for a local session, so the secret cannot wait for the first one.
            if peer.quorum().local_sessions {
                coordinator.found_database(peer, now)?;
            }
        }
        peer.losses.settle();
        self.update_unleased(peer, now);
        self.synchronise_waiting(peer);
        Ok(())
    }
}

/// The configuration that an ensemble began with gets the first leader's epoch as its version. So it is newer than the
/// configuration of a server that joins later (zab.md 6).
fn name_first_configuration(peer: &mut PeerState, epoch: Zxid) {
    let membership = peer.membership();
    if membership.committed().version() == 0 && membership.proposed().is_none() {
        let mut members = membership.committed().clone();
        members.set_version(epoch.0);
        peer.propose_members(members);
    }
}
