//! What the other voters say about a leader that this server finds silent (rule F1 of docs/internals/replication.md).
//!
//! As in Raft's pre-vote, a learner leaves only if another leader could be elected. Its own link may be all that has failed.

use std::collections::{BTreeMap, BTreeSet};

use crate::replication::zab::{Notification, PeerState, Quorums, Vote};
use crate::time::Instant;
use crate::wire::ids::Sid;

/// Why it is no use to wait for a silent leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaderLoss {
    /// The leader itself says that it no longer leads in this epoch.
    SteppedDown,
    /// This other server says that it leads.
    Replaced(Sid),
    /// A quorum, with this server, finds the leader silent or has left it.
    Abandoned,
}

/// What a notification says about this server's leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stance {
    /// Its sender is content with that leader, or could not help to elect another.
    Content,
    /// Its sender would vote for another leader, or has one.
    Gone,
    /// Its sender leads in its place.
    Leads,
}

#[derive(Debug, Default)]
pub(super) struct PreVotes {
    /// The last word of each voter, and when it has arrived.
    words: BTreeMap<Sid, (Stance, Instant)>,
    /// The voters that have said nothing yet on their present connection.
    newly_connected: BTreeSet<Sid>,
}

impl PreVotes {
    pub(super) fn connected(&mut self, voter: Sid) {
        self.newly_connected.insert(voter);
    }

    /// Notes a voter's notification. `own` names this server's leader.
    pub(super) fn note(&mut self, now: Instant, from: Sid, heard: &Notification, own: Vote) {
        let is_other_term = heard.vote.leader != own.leader || heard.vote.epoch > own.epoch;
        let has_vote = heard.vote.history().is_valid() || from.0 == own.leader;
        // Apache begins a connection with its last notification, however old. If it still has no leader, it soon votes again.
        let may_be_old = self.newly_connected.remove(&from) && !heard.features.is_zkd();
        let stance = match heard.state {
            _ if may_be_old => Stance::Content,
            PeerState::Leading if is_other_term => Stance::Leads,
            PeerState::Looking if has_vote => Stance::Gone,
            PeerState::Following | PeerState::Observing if is_other_term || heard.doubts_leader => Stance::Gone,
            _ => Stance::Content,
        };
        self.words.insert(from, (stance, now));
    }

    /// Only words from after `since` apply: the leader's last packet has outdated the earlier ones.
    pub(super) fn loss(&self, me: Sid, leader: Sid, since: Instant, quorums: Quorums<'_>) -> Option<LeaderLoss> {
        let stance = |sid: Sid| match self.words.get(&sid) {
            Some((stance, at)) if *at > since => *stance,
            Some(_) | None => Stance::Content,
        };
        if stance(leader) != Stance::Content {
            return Some(LeaderLoss::SteppedDown);
        }
        if let Some(other) = self.words.keys().find(|sid| stance(**sid) == Stance::Leads) {
            return Some(LeaderLoss::Replaced(*other));
        }
        quorums.is_quorum(|sid| sid == me || stance(sid) == Stance::Gone).then_some(LeaderLoss::Abandoned)
    }

    /// Whether a voter other than `except` has said anything at `since` or later.
    pub(super) fn has_word(&self, except: Sid, since: Instant) -> bool {
        self.words.iter().any(|(sid, (_, at))| *sid != except && *at >= since)
    }
}
