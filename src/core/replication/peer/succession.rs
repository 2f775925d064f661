//! Which server a leader hands over to, and when it does so by itself (rules H1 to H5 of docs/internals/replication.md).

use std::cmp::Reverse;

use super::learner_handler::{LearnerHandler, LearnerHandlers};
use super::state::PeerState;
use crate::backoff::Backoff;
use crate::replication::zab::{Ensemble, Rank};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Sid;

/// Each attempt to hand over to a server doubles the wait before the next one, up to this factor.
pub(super) const WAIT_FACTOR_MAX: u64 = 64;

/// How long a leader that does not stop pauses writes for its successor. A follower that owes an ACK for longer is behind.
pub(super) fn pause_max(peer: &PeerState) -> Millis {
    peer.peer_timeout() * 2 / 3
}

/// A later ACK shows a slow disk. If the leader's own is as slow, that speaks against no successor.
pub(super) fn ack_delay_max(peer: &PeerState) -> Millis {
    pause_max(peer).max(2 * peer.detector.flush_time())
}

fn is_heard(learner: &LearnerHandler, peer: &PeerState, now: Now) -> bool {
    now.instant <= learner.heard_at + peer.peer_timeout()
}

/// Whether a learner serves, and is neither silent nor behind.
pub(super) fn keeps_up(learner: &LearnerHandler, peer: &PeerState, now: Now) -> bool {
    let is_slow = learner.late_ack.is_some() || learner.lag(now.instant) > pause_max(peer);
    learner.is_serving() && is_heard(learner, peer, now) && !is_slow
}

/// How often this server has recently handed over to another by itself. An attempt that succeeded counts too: if another is needed
/// soon, that server did not last as the leader.
pub(super) fn recent_attempts(peer: &PeerState, now: Now, sid: Sid) -> Backoff {
    let mut attempts = peer.attempts.get(&sid).copied().unwrap_or_default();
    attempts.forget_after(4 * WAIT_FACTOR_MAX * peer.sync_limit(), now.instant);
    attempts
}

/// Whether the leader counts itself towards a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OwnVote {
    Included,
    Excluded,
}

/// The server that can take over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Successor {
    /// This server: it has the whole history, and a quorum is there to follow it.
    Ready(Sid),
    /// A server that does not have the whole history yet.
    NotYet,
    /// There is none: an election has to find a leader.
    Nobody,
}

/// The learners of a leader as possible successors, at one point in time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Succession<'a> {
    pub(super) learners: &'a LearnerHandlers,
    pub(super) peer: &'a PeerState,
    pub(super) now: Now,
}

impl<'a> Succession<'a> {
    /// The learners that would follow HANDOVER. Apache servers do not understand it.
    fn told(self) -> impl Iterator<Item = &'a LearnerHandler> {
        let is_told = move |learner: &&LearnerHandler| {
            learner.is_serving() && learner.features.is_zkd() && is_heard(learner, self.peer, self.now)
        };
        self.learners.values().filter(is_told)
    }

    /// The followers that would follow HANDOVER and may lead.
    fn candidates(self) -> impl Iterator<Item = (Sid, &'a LearnerHandler)> {
        let followers = self.told().filter_map(|learner| Some((learner.follower()?, learner)));
        followers.filter(move |(sid, _)| self.peer.members().may_lead(*sid))
    }

    fn has_all(self, learner: &LearnerHandler) -> bool {
        learner.acked >= self.peer.log.last
    }

    /// Whether the learners that would follow HANDOVER, and for which `counts` is true, are a quorum.
    fn is_quorum(self, own_vote: OwnVote, counts: impl Fn(&LearnerHandler) -> bool) -> bool {
        let with_me = own_vote == OwnVote::Included;
        let is_in = |sid| self.told().any(|learner| learner.sid == Some(sid) && counts(learner));
        self.peer.members().is_quorum(|sid| if sid == self.peer.me() { with_me } else { is_in(sid) })
    }

    /// H1: the best of the candidates for which `is_eligible` is true.
    ///
    /// It prefers the server that the fewest learners have removed from their static configurations. That change ends only under
    /// a leader that has the new configuration, and until then the removed voters cannot be stopped.
    fn best(self, is_eligible: impl Fn(Sid, &LearnerHandler) -> bool) -> Option<(Sid, &'a LearnerHandler)> {
        let Self { peer, now, .. } = self;
        let removals =
            |sid| self.told().filter_map(|learner| learner.sid).filter(|at| peer.is_removed_at(*at, sid)).count();
        self.candidates().filter(|(sid, learner)| is_eligible(*sid, learner)).max_by_key(|&(sid, learner)| {
            let Rank { is_available, priority } = peer.rank(sid);
            let is_reachable = peer.role_status.link_failure(sid).is_none();
            // The criteria, the most important first.
            (is_reachable, keeps_up(learner, peer, now), is_available, Reverse(removals(sid)), priority, sid)
        })
    }

    /// The successor of a leader that stops. The others must be a quorum without it.
    pub(super) fn for_stop(self) -> Successor {
        if !self.is_quorum(OwnVote::Excluded, |_| true) {
            return Successor::Nobody;
        }
        match self.best(|_, _| true) {
            Some((sid, learner)) if self.has_all(learner) => Successor::Ready(sid),
            Some(_) => Successor::NotYet,
            None => Successor::Nobody,
        }
    }

    /// Whether the chosen successor of a leader that stays can take over. It and a quorum must have answered the PINGs of `round`,
    /// which began with the pause: without writes, nothing else shows that they still run.
    pub(super) fn for_move(self, successor: Sid, round: u64) -> Successor {
        let is_ready = |learner: &LearnerHandler| self.has_all(learner) && learner.answered_round >= round;
        let own_vote = if self.peer.is_log_synced() { OwnVote::Included } else { OwnVote::Excluded };
        match self.candidates().find(|(sid, _)| *sid == successor) {
            Some((_, learner)) if is_ready(learner) && self.is_quorum(own_vote, is_ready) => {
                Successor::Ready(successor)
            }
            Some(_) => Successor::NotYet,
            None => Successor::Nobody,
        }
    }

    /// H3: why a leader that stays cannot hand over to this server now.
    fn obstacle(self, sid: Sid) -> Option<String> {
        let Self { peer, now, .. } = self;
        let members = peer.members();
        let learner = self.learners.values().find(|learner| learner.sid == Some(sid));
        let what = match learner {
            _ if members.server(sid).is_none() => "is not a member of the ensemble",
            _ if members.is_observer(sid) => "is an observer, and only a voter can lead",
            _ if !members.may_lead(sid) => "has the weight 0, so it cannot lead",
            None => "is down or not connected to the leader",
            Some(learner) if !learner.features.is_zkd() => "runs Apache ZooKeeper, which cannot take over",
            Some(learner) if learner.is_observer() => "is connected as an observer, and only a voter can lead",
            Some(learner) if !learner.is_serving() => "is behind: it is still synchronising with the leader",
            Some(learner) if !is_heard(learner, peer, now) => "does not respond to the leader",
            Some(_) if peer.card(sid).is_none() => "is behind: it has only just joined",
            Some(_) if peer.role_status.link_failure(sid).is_some() => {
                "cannot lead, because new connections to it fail; `zkd status` says why"
            }
            Some(_) if peer.is_draining(sid) => "is draining",
            Some(learner) if !keeps_up(learner, peer, now) => "is behind: it is slow to acknowledge writes",
            Some(_) if !self.is_quorum(OwnVote::Included, |learner| keeps_up(learner, peer, now)) => {
                "would not get a quorum at once: too few voters run zkd and keep up with the leader"
            }
            Some(_) => return None,
        };
        Some(format!("server {} {what}", sid.0))
    }

    /// The successor for an operator's request, or why there is none.
    pub(super) fn for_operator(self, wanted: Option<Sid>) -> Result<Sid, String> {
        let peer = self.peer;
        let best = || self.best(|sid, _| self.obstacle(sid).is_none()).map(|(sid, _)| sid);
        let successor = wanted.or_else(best).ok_or_else(|| self.why_nobody())?;
        if let Some(obstacle) = self.obstacle(successor) {
            return Err(obstacle);
        }
        // H5: a server with a higher rank would take the leadership back at once.
        let rivals = self.candidates().map(|(sid, _)| sid).filter(|sid| self.obstacle(*sid).is_none());
        match rivals.chain([peer.me()]).max_by_key(|sid| peer.rank(*sid)) {
            Some(rival) if peer.rank(rival) > peer.rank(successor) => Err(format!(
                "server {} has leaderPriority {}, so server {rival} with leaderPriority {} would take the leadership from \
                 it; drain server {rival}, or change the priorities",
                successor.0,
                peer.rank(successor).priority,
                peer.rank(rival).priority,
                rival = rival.0,
            )),
            Some(_) | None => Ok(successor),
        }
    }

    fn why_nobody(self) -> String {
        /// Keeps the text within the limit of the packet MOVE.
        const REASONS_MAX: usize = 6;
        let others = self.peer.members().voters().filter(|sid| *sid != self.peer.me());
        let reasons: Vec<_> = others.filter_map(|sid| self.obstacle(sid)).take(REASONS_MAX).collect();
        if reasons.is_empty() {
            return "the leader is the only voter".to_owned();
        }
        format!("no other voter can take over: {}", reasons.join("; "))
    }

    /// H4: the server to which this leader should hand over by itself, because it is draining or has a lower priority.
    pub(super) fn preferred(self) -> Option<Sid> {
        let Self { peer, now, .. } = self;
        let is_due = |sid, learner: &LearnerHandler| {
            let attempts = recent_attempts(peer, now, sid);
            let factor = attempts.factor(WAIT_FACTOR_MAX);
            let attempted_at = attempts.last_failure();
            if peer.is_draining(peer.me()) {
                return attempted_at.is_none_or(|at| now.instant >= at + factor * peer.config.settings.tick());
            }
            let has_waited = |since: Instant| {
                let from = attempted_at.map_or(since, |at| at.max(since));
                now.instant >= from + factor * peer.sync_limit()
            };
            // A rolling change of the static configuration must not be set back.
            learner.steady_since.is_some_and(has_waited) && !peer.has_other_voters(sid, peer.members())
        };
        let is_better = |sid| peer.rank(sid) > peer.rank(peer.me());
        let best = self.best(|sid, learner| is_better(sid) && is_due(sid, learner) && self.obstacle(sid).is_none());
        best.map(|(sid, _)| sid)
    }
}

/// The next leader, if a reconfiguration removes this one: the server with the newest ACK among those that have acknowledged
/// the reconfiguration.
pub(super) fn designated_leader(learners: &LearnerHandlers, peer: &PeerState, next: &Ensemble) -> Option<Sid> {
    let follows = |learner: &&LearnerHandler| learner.is_synced() && learner.acked >= next.zxid();
    let candidates = learners.values().filter(follows).filter_map(|learner| Some((learner.acked, learner.follower()?)));
    let eligible = candidates.filter(|(_, sid)| *sid != peer.me() && next.may_lead(*sid));
    eligible.max_by_key(|&(acked, sid)| (acked, peer.rank(sid), sid)).map(|(_, sid)| sid)
}
