//! Broadcast (zab.md 7): proposals go to all followers, and what a quorum has synced is committed.

use bytes::Bytes;

use super::establishment::NewEpoch;
use super::hand_over::Transfer;
use super::{Leader, LeaderPhase};
use crate::events::Event;
use crate::metrics::{AdvancedSummary, Counter};
use crate::replication::peer::learner_handler::{LearnerHandler, LearnerStage};
use crate::replication::peer::learner_sync::sample_syncs;
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::state::PeerState;
use crate::replication::peer::succession::{ack_delay_max, designated_leader};
use crate::replication::peer::write_coordinator::WriteCoordinator;
use crate::replication::zab::Packet;
use crate::time::{Instant, Now, earliest};
use crate::wire::ids::{LinkId, SessionId, Sid, Zxid};

/// A txn is applied as soon as it is committed, so both metrics get its age at that moment.
const LATENCIES: &[AdvancedSummary] = &[AdvancedSummary::propagation_latency, AdvancedSummary::quorum_ack_latency];

/// The epoch has begun: this leader takes writes.
#[derive(Debug)]
pub(super) struct Broadcast {
    pub(super) epoch: NewEpoch,
    pub(super) coordinator: WriteCoordinator,
    /// When the epoch began.
    pub(super) since: Instant,
    /// The sessions with ephemerals that have not been active in this epoch.
    pub(super) unheard: Vec<SessionId>,
    /// Proposals up to here have been sent to the followers.
    pub(super) proposed: Zxid,
    /// When this leader checks next whether a quorum follows it.
    check_at: Instant,
    pub(super) transfer: Transfer,
    /// Set once the learners are told of another leader, unless this server stops. From then on this leader commits nothing.
    replaced: Option<Replaced>,
}

/// A reconfiguration or a hand-over transfers leadership to another server.
#[derive(Clone, Copy, Debug)]
struct Replaced {
    /// The next leader, if this one could choose it.
    successor: Option<Sid>,
    /// Until when this leader waits for its followers to leave.
    until: Instant,
}

impl Broadcast {
    /// Begins the epoch. Everything in this leader's history is committed.
    pub(super) fn begin(peer: &mut PeerState, now: Now, epoch: NewEpoch) -> Self {
        peer.note_leader(now, peer.me());
        // A quorum of the previous configurations has joined this epoch, so they can elect nobody with an older history.
        peer.end_change_of_members(None);
        peer.write_record(epoch.history.clone(), vec![peer.members().clone()]);
        let zxid = epoch.zxid();
        peer.database.read().confirm(Some(epoch.joined_at));
        peer.log.in_flight.confirm(0);
        Event::Leads { epoch: epoch.number }.report();
        // This may complete a reconfiguration of the last leader, and the new members may not include this server as a voter.
        // The others see that at UPTODATE, and hold an election.
        let stays_leader = peer.membership().proposed().is_none_or(|next| peer.stays_leader(peer.me(), next));
        let until = now.instant + peer.sync_limit();
        let replaced = if stays_leader { None } else { Some(Replaced { successor: None, until }) };
        peer.commit(zxid);
        peer.publish_members(now);
        Self {
            coordinator: WriteCoordinator::begin(peer, now, zxid),
            epoch,
            since: now.instant,
            unheard: peer.database.read().tree().ephemeral_sessions().collect(),
            proposed: zxid,
            check_at: now.instant + peer.config.settings.tick(),
            transfer: Transfer::NotBegun,
            replaced,
        }
    }

    /// Whether the learners were told of another leader.
    pub(super) const fn is_replaced(&self) -> bool {
        self.replaced.is_some()
    }

    /// This leader follows `successor` as soon as its quorum has left, and at `until` at the latest.
    pub(super) const fn replace_by(&mut self, successor: Sid, until: Instant) {
        self.replaced = Some(Replaced { successor: Some(successor), until });
    }

    pub(super) fn next_deadline(&self, peer: &PeerState) -> Instant {
        let own_due = earliest(self.check_at, self.replaced.map(|replaced| replaced.until));
        let other_due = match &self.transfer {
            Transfer::NotBegun => self.coordinator.next_deadline(peer),
            Transfer::Paused(pause) => Some(pause.until),
            Transfer::Ended => None,
        };
        earliest(own_due, other_due)
    }
}

impl Leader {
    /// This server's own log is synced up to `peer.log.durable`.
    pub(in crate::replication::peer) fn log_synced(&mut self, peer: &mut PeerState, now: Now) {
        self.acks.note(peer.me(), peer.log.durable.zxid());
        self.commit(peer, now);
    }

    /// ACK: a learner has synced its log up to `zxid`. With the epoch's own zxid it acknowledges NEWLEADER, and then UPTODATE.
    /// The caller commits afterwards.
    pub(super) fn ack(&mut self, peer: &mut PeerState, now: Now, link: LinkId, zxid: Zxid) -> Outcome {
        let Some(epoch) = self.phase.epoch().map(NewEpoch::zxid) else { return Ok(()) };
        if zxid == epoch {
            return self.new_leader_acknowledged(peer, now, link);
        }
        let is_proposal = zxid.epoch() == epoch.epoch() && zxid <= peer.log.last;
        if is_proposal {
            self.proposal_acknowledged(peer, now, link, zxid);
        }
        Ok(())
    }

    fn proposal_acknowledged(&mut self, peer: &PeerState, now: Now, link: LinkId, zxid: Zxid) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.note_ack(now.instant, zxid, peer.log.last, ack_delay_max(peer));
        if let Some(sid) = learner.sid {
            peer.observe_ack(now, sid, zxid);
        }
        // Until it has acknowledged NEWLEADER, a follower may lack the history before this txn.
        if learner.is_synced()
            && let Some(sid) = learner.follower()
        {
            self.acks.note(sid, learner.acked);
        }
    }

    fn new_leader_acknowledged(&mut self, peer: &mut PeerState, now: Now, link: LinkId) -> Outcome {
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        if learner.is_synced() {
            // This is the ACK of UPTODATE, which has the same zxid.
            return Ok(());
        }
        learner.stage = LearnerStage::Synced;
        if learner.features.is_zkd() {
            // An Apache server may acknowledge NEWLEADER before the history is on its disk (zab.md 12).
            learner.acked = learner.acked.max(learner.synced_upto);
        }
        Event::MemberJoined { server: learner.claimed_sid.map(|sid| sid.0), observer: learner.is_observer() }.report();
        let follower = learner.follower();
        let method = learner.synced_by;
        if let Some(sid) = follower
            && learner.acked > Zxid::ZERO
        {
            self.acks.note(sid, learner.acked);
        }
        sample_syncs(&self.learners, peer, method);
        if let LeaderPhase::Broadcast(_) = self.phase {
            if let Some(learner) = self.learners.get_mut(&link) {
                learner.let_serve(peer, now);
            }
            self.digest_polls.request();
            self.update_unleased(peer, now);
            self.update_voters_with_data(peer);
            self.report_status(peer);
            return Ok(());
        }
        self.history_acknowledged(peer, now, follower)
    }

    /// Sends followers the proposals since the last call.
    pub(in crate::replication::peer) fn send_proposals(&mut self, peer: &mut PeerState) {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        if peer.log.last <= broadcast.proposed {
            return;
        }
        let newest_first = peer.log.in_flight.txns().rev();
        let mut new: Vec<_> = newest_first.take_while(|(zxid, _)| *zxid > broadcast.proposed).collect();
        new.reverse();
        for follower in self.learners.values().filter(|learner| learner.is_forwarded_to() && !learner.is_observer()) {
            peer.outbox.propose_to_learner(follower.link, &new, peer.log.in_flight.len());
        }
        peer.config.metrics.count(Counter::proposal_count, new.len() as u64);
        broadcast.proposed = peer.log.last;
    }

    /// Commits what a quorum has synced. After a reconfiguration the quorums are different ones, so it is committed by itself.
    pub(in crate::replication::peer) fn commit(&mut self, peer: &mut PeerState, now: Now) {
        self.send_proposals(peer);
        self.review_learners(peer);
        while self.takes_writes()
            && let Some(upto) = self.committable(peer)
            && upto > peer.log.committed
        {
            assert!(upto <= peer.log.last, "{upto} is committed, and the last proposal is {}", peer.log.last);
            match peer.membership().pending() {
                Some(reconfig) if reconfig <= upto => {
                    self.commit_upto(peer, Zxid(reconfig.0 - 1));
                    self.commit_reconfig(peer, now, reconfig);
                    self.review_learners(peer);
                }
                Some(_) | None => self.commit_upto(peer, upto),
            }
        }
    }

    fn committable(&self, peer: &PeerState) -> Option<Zxid> {
        self.acks.committed(peer.membership(), self.oracle_for_commits(peer))
    }

    fn commit_upto(&mut self, peer: &mut PeerState, upto: Zxid) {
        self.send_commits(peer, upto, Packet::Commit, |zxid, txn| Packet::Inform { zxid, txn });
        peer.commit(upto.max(peer.log.committed));
    }

    /// Commits a reconfiguration, and tells everybody who leads from now on. If that is another server, the followers leave
    /// this leader, and then it steps down. The next leader commits the txns after the reconfiguration.
    fn commit_reconfig(&mut self, peer: &mut PeerState, now: Now, reconfig: Zxid) {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        let Some(next) = peer.membership().proposed() else { return };
        let me = peer.me();
        let mut leader = me;
        if !peer.stays_leader(me, next) {
            let successor = designated_leader(&self.learners, peer, next);
            leader = successor.unwrap_or(me);
            Event::Replaced { successor: successor.map(|sid| sid.0) }.report();
            broadcast.replaced = Some(Replaced { successor, until: now.instant + peer.sync_limit() });
        }
        let designated = leader.0;
        let commit = |zxid| Packet::CommitAndActivate { zxid, designated };
        self.send_commits(peer, reconfig, commit, |zxid, txn| Packet::InformAndActivate { zxid, designated, txn });
        peer.commit(reconfig);
        self.report_status(peer);
    }

    /// Tells learners what is newly committed: followers get a `commit`, observers an `inform`, which holds the txn.
    fn send_commits(
        &mut self,
        peer: &mut PeerState,
        upto: Zxid,
        commit: impl Fn(Zxid) -> Packet,
        inform: impl Fn(Zxid, Bytes) -> Packet,
    ) {
        let committed = peer.log.committed;
        let uncommitted = peer.log.in_flight.txns().skip_while(|(zxid, _)| *zxid <= committed);
        let mut count = 0;
        for (zxid, txn) in uncommitted.take_while(|(zxid, _)| *zxid <= upto) {
            count += 1;
            // A learner matches what comes back with its requests in order, so SYNC has its place between two txns.
            while let Some(link) = self.confirmation.pop_sync_before(zxid) {
                peer.outbox.send_to_learner(link, &Packet::Sync);
            }
            let commit = commit(zxid);
            for learner in self.learners.values_mut().filter(|learner| learner.is_forwarded_to()) {
                if learner.is_observer() {
                    peer.outbox.send_to_learner(learner.link, &inform(zxid, txn.clone()));
                } else {
                    learner.send_commit(&mut peer.outbox, &commit);
                }
            }
        }
        peer.config.metrics.count(Counter::commit_count, count);
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(in crate::replication::peer) fn apply(&mut self, peer: &mut PeerState, now: Now) {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        broadcast.coordinator.apply(peer, now, LATENCIES);
        if self.learners.values().any(LearnerHandler::awaits_sync) {
            self.synchronise_waiting(peer);
        }
        self.poll_digests(peer, now);
    }

    /// Sets the time of the next [`Leader::check_quorum`].
    pub(super) fn check_quorum_at(&mut self, at: Instant) {
        if let Some(broadcast) = self.broadcast_mut() {
            broadcast.check_at = at;
        }
    }

    /// Makes [`Leader::check_quorum`] due with the next tick.
    pub(super) fn check_quorum_at_once(&mut self) {
        self.check_quorum_at(Instant::ORIGIN);
    }

    /// Ends the role if no quorum follows any more. A leader that was replaced waits for that, and for a limited time.
    pub(super) fn check_quorum(&mut self, peer: &PeerState, now: Now) -> Outcome {
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return Ok(()) };
        if now.instant < broadcast.check_at && !broadcast.is_replaced() {
            return Ok(());
        }
        broadcast.check_at = now.instant + peer.config.settings.tick();
        let replaced = broadcast.replaced;
        let has_handed_over = matches!(broadcast.transfer, Transfer::Ended);
        let followers = self.followers(peer, now);
        let has_quorum = peer.quorums().is_quorum(|sid| sid == peer.me() || followers.contains(&sid));
        // Apache servers are not told of a hand-over, so they stay until this leader closes their connections.
        let has_zkd_learner = self.learners.values().any(|learner| learner.features.is_zkd() && learner.is_serving());
        let awaits_learners = !has_handed_over || has_zkd_learner;
        match replaced {
            Some(Replaced { until, .. }) if has_quorum && awaits_learners && now.instant < until => Ok(()),
            Some(Replaced { successor: Some(next), .. }) if has_handed_over => {
                Err(Leave::to(next, None, "it has handed over to"))
            }
            Some(Replaced { successor: Some(next), .. }) => {
                Err(Leave::to(next, None, "a reconfiguration transfers leadership to"))
            }
            Some(Replaced { successor: None, .. }) => {
                Err(Leave::because("a reconfiguration ends this server's leadership"))
            }
            None if has_quorum => Ok(()),
            None => {
                let left: Vec<_> = followers.iter().map(|sid| sid.0.to_string()).collect();
                let left = if left.is_empty() { "none".to_owned() } else { left.join(", ") };
                Err(Leave::because(format!("the quorum is lost; remaining followers: {left}")))
            }
        }
    }
}
