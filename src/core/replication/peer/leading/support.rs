//! When a leader steps down without waiting for a timeout: it can no longer reach a quorum, or it yields to a member whose
//! data it lacks (rules E7 and D4 of docs/internals/replication.md).

use tracing::error;

use super::{Leader, LeaderPhase};
use crate::metrics::Counter;
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{Election, HistoryState, Packet, Support};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{LinkId, Sid, Zxid};

/// How long a yielding leader waits for its learners to leave. Apache's do not leave by themselves.
const YIELD_TIMEOUT: Millis = Millis(500);

/// A leader whose database no client has written to yields to a member with data.
#[derive(Clone, Copy, Debug)]
pub(super) struct Yielding {
    member: Sid,
    /// The last txn of `member`.
    last: Zxid,
    pub(super) until: Instant,
}

impl Leader {
    /// REFUSE: a learner has txns up to `last` in a history that has diverged from this leader's.
    pub(super) fn refused(&mut self, peer: &mut PeerState, now: Now, link: LinkId, last: Zxid) -> Outcome {
        let Some(learner) = self.learners.get(&link) else { return Ok(()) };
        let member = learner.claimed_sid.map_or(0, |sid| sid.0);
        let follower = learner.follower();
        self.close(peer, link, "it refuses to follow this leader");
        if let Some(follower) = follower.filter(|follower| peer.membership().may_lead(*follower)) {
            if peer.is_replaceable() {
                self.yield_to(peer, now, follower, last);
                return Ok(());
            }
            if last > peer.log.last && self.missing_writes(peer).is_some() {
                return Err(Leave::for_newer_data(follower, peer.avoid_time()));
            }
        }
        error!(
            member,
            %last,
            "server {member} does not follow: it has committed transactions that this ensemble lacks. See that server's \
            log for what to do"
        );
        Ok(())
    }

    /// Begins to step down for a member that has txns up to `last`.
    fn yield_to(&mut self, peer: &mut PeerState, now: Now, member: Sid, last: Zxid) {
        peer.provenance.state = HistoryState::Replaceable;
        self.yielding.get_or_insert(Yielding { member, last, until: now.instant + YIELD_TIMEOUT });
        // Otherwise the learners would elect one of themselves, with the same history.
        for learner in self.learners.values().filter(|learner| learner.features.is_zkd()) {
            peer.outbox.send_to_learner(learner.link, &Packet::Refuse(last));
        }
    }

    /// Ends the role if there is nothing left to wait for.
    pub(in crate::replication::peer) fn check_support(
        &self,
        peer: &PeerState,
        now: Now,
        election: &Election,
    ) -> Outcome {
        if let Some(Yielding { member, last, until }) = self.yielding {
            if now.instant < until && self.learners.values().any(|learner| learner.features.is_zkd()) {
                return Ok(());
            }
            let member = member.0;
            return Err(Leave::because(format!(
                "server {member} has data up to {last}, and this ensemble has none yet; stepping down so that it can lead"
            )));
        }
        if let LeaderPhase::Broadcast(_) = self.phase {
            return Ok(());
        }
        if let Some(voter) = self.better_candidate(peer) {
            return Err(Leave::for_newer_data(voter, peer.avoid_time()));
        }
        if let Some(Sid(id)) = self.voter_that_needs_a_new_epoch(peer) {
            return Err(Leave::because(format!("server {id} has accepted this epoch before, and needs a higher one")));
        }
        if self.phase.epoch().is_some_and(|epoch| peer.losses.forbids(epoch.number)) {
            return Err(Leave::because(
                "an operator has accepted a loss, so the next epoch must be above those that are lost",
            ));
        }
        let is_early = now.instant < self.elected_at + election.grace();
        let may_join = |sid| match self.learners.values().find(|learner| learner.sid == Some(sid)) {
            Some(learner) => !learner.is_observer() && !self.is_left_out(learner),
            None => {
                let is_supporter = election.support_of(sid) == Support::Present;
                // Just after the election, a server's vote for this leader may still be on its way.
                let may_connect = is_supporter || is_early && election.is_reachable(sid);
                may_connect && now.instant < self.supporters_expected_until
            }
        };
        if peer.quorums().is_quorum(|sid| sid == peer.me() || may_join(sid)) {
            return Ok(());
        }
        peer.config.metrics.count(Counter::quit_leading_due_to_disloyal_voter, 1);
        Err(Leave::because("too few servers can still follow this one to form a quorum"))
    }
}
