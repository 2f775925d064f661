//! When a learner gives up a leader that sends nothing (rules F1 and F2 of docs/internals/replication.md).
//!
//! ```text
//! heard ── silent for the timeout ──► in doubt ── the voters agree, or syncLimit ends ──► left
//!   ▲                                    │
//!   └────────── a packet arrives ────────┘
//! ```

use super::{Learner, LearnerPhase};
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{Election, LeaderLoss};
use crate::time::{Instant, Millis, Now, earliest};

/// A serving learner finds its leader silent, and keeps its connection while it asks the voters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doubt {
    since: Instant,
    /// When the voters are asked next.
    asks_at: Instant,
    /// Behind an observer master, once another voter has responded: when this server tries another master.
    leaves_master_at: Option<Instant>,
}

impl Learner {
    /// A packet of the leader has come.
    pub(super) fn note_heard(&mut self, peer: &mut PeerState, now: Now) {
        if self.doubt.take().is_some() {
            // An outage excuses nothing, or the next failover would wait for a multiple of it.
            peer.end_cut_off();
        } else if self.serving().is_some() {
            self.excused_until = self.excused_until.max(Some(peer.excused_until(self.heard_at, now)));
        }
        self.heard_at = now.instant;
    }

    /// Time has passed. A learner that does not serve yet has no clients to lose, so it leaves without asking anybody.
    pub(super) fn check_silence(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let is_over = self.limit_ends_at(peer).is_some_and(|at| at <= now.instant);
        let has_timed_out = self.times_out_at(peer).is_some_and(|at| at <= now.instant);
        if self.serving().is_none() {
            if !is_over && !has_timed_out {
                return Ok(());
            }
            peer.detector.failed_joins.fail(now.instant);
            return Err(Leave::avoiding(self.dialling.target(), peer.avoid_time(), &self.describe_silence(now)));
        }
        if is_over {
            return Err(self.leave_silent(peer, now, ""));
        }
        if has_timed_out {
            self.doubt.get_or_insert(Doubt { since: now.instant, asks_at: now.instant, leaves_master_at: None });
        }
        Ok(())
    }

    /// While the leader is in doubt: asks the voters if that is due, and ends the role if they show that waiting is no use.
    pub(in crate::replication::peer) fn pre_vote(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        election: &mut Election,
    ) -> Outcome {
        let Some(mut doubt) = self.doubt else { return Ok(()) };
        match election.leader_loss(self.leader, self.heard_at, peer.quorums()) {
            Some(LeaderLoss::SteppedDown) => {
                return Err(Leave::because(format!("{}, and no longer leads", self.describe_silence(now))));
            }
            Some(LeaderLoss::Replaced(other)) => {
                return Err(self.leave_silent(peer, now, &format!(", and server {} leads now", other.0)));
            }
            Some(LeaderLoss::Abandoned) => return Err(self.leave_silent(peer, now, "")),
            None => {}
        }
        let target = self.dialling.target();
        if target != self.leader && election.has_heard_voter(target, doubt.since) {
            // A late response shows an outage at this end. TCP then needs about as long again to bring the master's packets.
            let leaves_at = *doubt.leaves_master_at.get_or_insert_with(|| now.instant + now.since(doubt.since));
            if leaves_at <= now.instant {
                return Err(self.leave_silent(peer, now, ""));
            }
        }
        if doubt.asks_at <= now.instant {
            doubt.asks_at = now.instant + peer.heartbeat_interval();
            election.doubt_leader(peer.membership());
            peer.note_cut_off(now);
            if let Some(observers) = self.observers_mut() {
                observers.close_all(peer, "this server does not hear its leader");
            }
        }
        self.doubt = Some(doubt);
        Ok(())
    }

    fn leave_silent(&self, peer: &mut PeerState, now: Now, addition: &str) -> Leave {
        peer.detector.timed_out(now, self.leader);
        Leave::without(self.dialling.target(), self.describe_silence(now) + addition)
    }

    fn describe_silence(&self, now: Now) -> String {
        format!("the leader has sent nothing for {} ms", now.since(self.heard_at))
    }

    /// When [`Learner::check_silence`] or [`Learner::pre_vote`] is due.
    pub(super) fn silence_deadline(&self, peer: &PeerState) -> Option<Instant> {
        let sooner = match self.doubt {
            Some(doubt) => Some(earliest(doubt.asks_at, doubt.leaves_master_at)),
            None => self.times_out_at(peer),
        };
        Some(earliest(self.limit_ends_at(peer)?, sooner))
    }

    /// When `initLimit` or `syncLimit` ends. While this server connects, `Dialling` has a limit of its own.
    fn limit_ends_at(&self, peer: &PeerState) -> Option<Instant> {
        let limit = match &self.phase {
            LearnerPhase::Connecting => return None,
            LearnerPhase::Synchronising(synchronisation) if synchronisation.has_joined() => peer.sync_limit(),
            LearnerPhase::Serving(_) => peer.sync_limit(),
            _ => peer.init_limit(),
        };
        Some(self.heard_at + limit)
    }

    fn times_out_at(&self, peer: &PeerState) -> Option<Instant> {
        // Silence means nothing while this server itself has not been listening.
        let silent_since = self.heard_at.max(peer.pauses.listening_since());
        let timed_out_at = silent_since + self.heartbeat_timeout(peer)?;
        Some(self.excused_until.map_or(timed_out_at, |excused| excused.max(timed_out_at)))
    }

    /// The shorter timeout for a leader that sends heartbeats in this phase; `None` if only `initLimit` or `syncLimit` applies.
    fn heartbeat_timeout(&self, peer: &PeerState) -> Option<Millis> {
        match &self.phase {
            LearnerPhase::Serving(_) if self.features.has_leases() => Some(peer.silence_max()),
            LearnerPhase::Connecting | LearnerPhase::Serving(_) => None,
            // A long transfer that every hiccup restarts would never end.
            LearnerPhase::Synchronising(synchronisation) if synchronisation.is_by_snapshot => None,
            _ if self.features.is_zkd_leader() => Some(peer.join_timeout(peer.silence_max())),
            LearnerPhase::AwaitingEpoch if self.is_successor && self.dialling.target() == self.leader => {
                Some(peer.join_timeout(peer.silence_max()))
            }
            _ => None,
        }
    }
}
