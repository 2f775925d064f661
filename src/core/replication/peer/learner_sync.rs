//! Synchronising learners: what each is sent before it may serve (zab.md 4). A leader does this for all its learners, an
//! observer master for its observers.

use std::sync::Arc;

use tracing::debug;

use super::Output;
use super::learner_handler::{LearnerHandler, LearnerHandlers, LearnerStage};
use super::role_status::Mode;
use super::state::PeerState;
use crate::metrics::{BasicSummary, Counter};
use crate::replication::zab::{LoggedTxn, Packet, SyncPlan, plan_sync};
use crate::wire::ids::{LinkId, Zxid};

/// What a learner is sent to catch up with its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum SyncMethod {
    /// The txns that it lacks.
    #[default]
    Txns,
    /// The whole database.
    Snapshot,
}

/// A learner that has to be disconnected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rejected {
    pub(super) link: LinkId,
    pub(super) reason: &'static str,
}

/// Whether as many learners as allowed are being synchronised like this. Those that get txns from memory are done at once.
fn is_throttled(learners: &LearnerHandlers, peer: &PeerState, plan: SyncPlan) -> bool {
    let reading = learners.values().filter(|learner| matches!(learner.stage, LearnerStage::ReadingLog { .. }));
    match plan {
        SyncPlan::Snap => peer.snapshots.transfers() >= peer.quorum().snap_syncs_max,
        SyncPlan::Log { .. } => reading.count() >= peer.quorum().diff_syncs_max,
        SyncPlan::Diff { .. } | SyncPlan::Trunc { .. } => false,
    }
}

/// Whether this learner is an Apache server that has more txns than this server. It cannot forget them (docs/internals/design.md,
/// "Replication").
fn has_more(learner: &LearnerHandler, zxid: Zxid, last: Zxid) -> bool {
    !learner.features.is_zkd() && zxid > last
}

/// Whether there is no quorum without this voter. Other connected learners that have more txns do not count.
fn is_needed(learners: &LearnerHandlers, peer: &PeerState, link: LinkId, last: Zxid) -> bool {
    let is_voter =
        learners.get(&link).and_then(LearnerHandler::follower).is_some_and(|sid| peer.membership().is_voter(sid));
    let is_ahead = |learner: &LearnerHandler| match learner.stage {
        LearnerStage::Unsynced(zxid) => has_more(learner, zxid, last),
        _ => false,
    };
    let others = || learners.values().filter(|other| other.link != link && !is_ahead(other));
    let may_join = |sid| sid == peer.me() || others().any(|other| other.follower() == Some(sid));
    is_voter && !peer.quorums().is_quorum(may_join)
}

/// Synchronises the learners that wait for it, as far as that is possible now. Followers come first: a quorum may need them.
/// `epoch` is the zxid before the first txn of the epoch that they join.
///
/// Before this is called, all proposals and commits so far must have been sent to the learners that are synchronised already.
pub(super) fn synchronise_waiting(learners: &mut LearnerHandlers, peer: &mut PeerState, epoch: Zxid) -> Vec<Rejected> {
    let waiting = learners.values().filter(|learner| learner.awaits_sync());
    let mut waiting: Vec<_> = waiting.map(|learner| (learner.is_observer(), learner.link)).collect();
    waiting.sort_unstable();
    let mut rejected = Vec::new();
    for (_, link) in waiting {
        if let Some(rejection) = synchronise(learners, peer, link, epoch) {
            rejected.push(rejection);
        }
    }
    rejected
}

/// Whether a learner whose log ends at `zxid` has to wait: for the epoch's establishment, or until this server has applied more than
/// `last`.
fn has_to_wait(
    learners: &LearnerHandlers,
    learner: &LearnerHandler,
    peer: &PeerState,
    zxid: Zxid,
    last: Zxid,
    epoch: Zxid,
) -> bool {
    // If the epoch is never established, a server that has joined it is newer than all that have not. Unless it may lead, it would
    // block every candidate whose quorum needs it.
    let is_established = peer.role_status.epoch > 0;
    let may_lead = learner.follower().is_some_and(|sid| peer.membership().may_lead(sid));
    if !is_established && !may_lead {
        return true;
    }
    if learner.awaited_round.is_some() {
        return true;
    }
    // An Apache server waits until this one has overtaken it, unless there is no quorum without it.
    if has_more(learner, zxid, last) {
        // The epoch's first txn is no reason to wait: a snapshot from an earlier attempt has that zxid.
        let has_writes_of_this_epoch = zxid > Zxid::new(epoch.epoch(), 1);
        if has_writes_of_this_epoch || !is_needed(learners, peer, learner.link, last) {
            return true;
        }
    }
    // An observer may come from another server, with txns whose COMMIT has not reached this master yet.
    let is_master = peer.role_status.mode == Mode::Follower;
    if is_master && zxid.epoch() >= epoch.epoch() && zxid > last {
        return true;
    }
    // A follower must not be set back behind what it has committed early (P3).
    learner.may_have_committed.is_some_and(|committed| committed > last)
}

/// Sends a learner DIFF, TRUNC or SNAP, or begins to read the log for it, unless it has to wait.
fn synchronise(learners: &mut LearnerHandlers, peer: &mut PeerState, link: LinkId, epoch: Zxid) -> Option<Rejected> {
    let learner = learners.get(&link)?;
    let LearnerStage::Unsynced(zxid) = learner.stage else { return None };
    let applied = peer.database.read().last_zxid();
    // An observer master may follow a leader whose epoch has no txns.
    let is_master = peer.role_status.mode == Mode::Follower;
    let last = if is_master { applied.max(epoch) } else { applied };
    if has_to_wait(learners, learner, peer, zxid, last, epoch) {
        return None;
    }
    let has_more = has_more(learner, zxid, last);
    let config = peer.quorum();
    let mut plan = plan_sync(&peer.log.history, last, zxid, learner.features, config.force_snapshot_sync);
    if matches!(plan, SyncPlan::Log { .. }) && config.log_sync_factor.is_none() {
        plan = SyncPlan::Snap;
    }
    // Followers are never throttled: without them there is no quorum.
    if learner.is_observer() && is_throttled(learners, peer, plan) {
        return Some(Rejected {
            link,
            reason: "too many other learners are being synchronised; it has to reconnect later",
        });
    }
    let learner = learners.get_mut(&link)?;
    if let Some(sid) = learner.sid {
        peer.members.releases.insert(sid, learner.features);
    }
    // Whoever has a part of this history must know who may be serving its sessions.
    learner.send_unleased(peer);
    learner.send_voters_with_data(peer);
    debug!(learner = learner.sid.map(|sid| sid.0), has = %zxid, last = %last, ?plan, "synchronising a learner");
    match plan {
        SyncPlan::Diff { from, .. } | SyncPlan::Trunc { to: from } => {
            let packet = if let SyncPlan::Diff { to, .. } = plan { Packet::Diff(to) } else { Packet::Trunc(from) };
            peer.outbox.send_to_learner(link, &packet);
            peer.outbox.committed_to_learner(link, peer.log.history.after(from));
            send_new_leader(learners, peer, link, epoch, SyncMethod::Txns);
        }
        SyncPlan::Log { from, until } => {
            learner.stage = LearnerStage::ReadingLog { from, until };
            peer.log.history.hold();
            peer.outbox.after_log(Output::ReadLog { link, after: from, before: until });
        }
        SyncPlan::Snap => {
            let database = Arc::clone(&peer.database);
            let mut start = peer.snapshots.begin_transfer(&mut database.write(), link);
            // After a restart, an Apache server replays the txns in its log that are newer than its snapshot. The epoch's first txn
            // is newer than those, and will not change the tree. The epoch's own zxid would say that the epoch has begun.
            start.zxid = if has_more { Zxid::new(epoch.epoch(), 1) } else { last };
            peer.outbox.snapshot_to_learner(link, start);
            send_new_leader(learners, peer, link, epoch, SyncMethod::Snapshot);
        }
    }
    None
}

/// The log on disk was read for a learner. `None`: it does not go back far enough, or the txns are too many.
pub(super) fn log_read(
    learners: &mut LearnerHandlers,
    peer: &mut PeerState,
    link: LinkId,
    txns: Option<Vec<LoggedTxn>>,
    epoch: Zxid,
) -> Option<Rejected> {
    let learner = learners.get_mut(&link)?;
    let LearnerStage::ReadingLog { from, until } = learner.stage else { return None };
    // The txns in memory are limited in bytes even while they are needed, so the oldest may be gone.
    let is_kept = peer.log.history.bounds().is_none_or(|(min, _)| min <= until);
    let txns = match txns {
        Some(txns) if is_kept => txns,
        Some(_) | None => {
            peer.log.history.release();
            // A learner without any txn gets a snapshot.
            learner.stage = LearnerStage::Unsynced(Zxid(-1));
            return synchronise(learners, peer, link, epoch);
        }
    };
    let read = txns.last().map_or(from, |(zxid, _)| *zxid);
    let last = peer.log.history.bounds().map_or(read, |(_, max)| max);
    peer.outbox.send_to_learner(link, &Packet::Diff(last));
    peer.outbox.committed_to_learner(link, txns.iter());
    peer.outbox.committed_to_learner(link, peer.log.history.after(read));
    // Only now may the txns in memory be dropped.
    peer.log.history.release();
    send_new_leader(learners, peer, link, epoch, SyncMethod::Txns);
    None
}

/// Sends NEWLEADER, and after it everything that is not applied yet (zab.md 12.1).
fn send_new_leader(
    learners: &mut LearnerHandlers,
    peer: &mut PeerState,
    link: LinkId,
    epoch: Zxid,
    method: SyncMethod,
) {
    let Some(learner) = learners.get_mut(&link) else { return };
    // Before the epoch begins, a proposed configuration is part of the history. Later it comes as a txn.
    let membership = peer.membership();
    let members = if peer.role_status.epoch > 0 { membership.of_leader() } else { membership.newest() };
    let new_leader = Packet::NewLeader { zxid: epoch, config: Some(members.text().into()) };
    peer.outbox.send_to_learner(learner.link, &new_leader);
    for (zxid, txn) in peer.log.in_flight.txns() {
        let is_committed = zxid <= peer.log.committed;
        let txn = txn.clone();
        if !learner.is_observer() {
            peer.outbox.send_to_learner(learner.link, &Packet::Proposal { zxid, txn });
            if is_committed {
                peer.outbox.send_to_learner(learner.link, &Packet::Commit(zxid));
            }
        } else if is_committed {
            peer.outbox.send_to_learner(learner.link, &Packet::Inform { zxid, txn });
        }
    }
    learner.synced_upto = peer.database.read().last_zxid();
    learner.stage = LearnerStage::NewLeaderSent;
    learner.synced_by = method;
    let counter = match method {
        SyncMethod::Txns => Counter::diff_count,
        SyncMethod::Snapshot => Counter::snap_count,
    };
    peer.config.metrics.count(counter, 1);
    sample_syncs(learners, peer, method);
}

/// Notes how many learners are being synchronised with this method: from what they are sent until they acknowledge NEWLEADER.
pub(super) fn sample_syncs(learners: &LearnerHandlers, peer: &PeerState, method: SyncMethod) {
    let metric = match method {
        SyncMethod::Txns => BasicSummary::inflight_diff_count,
        SyncMethod::Snapshot => BasicSummary::inflight_snap_count,
    };
    let is_counted =
        |learner: &&LearnerHandler| learner.stage == LearnerStage::NewLeaderSent && learner.synced_by == method;
    peer.config.metrics.sample(metric, learners.values().filter(is_counted).count() as u64);
}
