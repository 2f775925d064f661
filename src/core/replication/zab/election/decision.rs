//! The result of an election, and which servers still support it (rule E7 of docs/internals/replication.md).

use std::collections::{BTreeMap, BTreeSet};

use super::ElectionConfig;
use super::pre_vote::PreVotes;
use crate::replication::zab::{Notification, PeerState, Vote};
use crate::time::{Instant, Now};
use crate::wire::ids::Sid;

/// Whether a server supports this server's leader. A leader supports itself as long as it means to lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Support {
    /// Its last notification says so.
    Present,
    /// It did until its election connection ended. It may have stopped, or only have replaced that connection.
    Disconnected,
    /// It does not.
    Absent,
}

/// The leader that this server has settled on.
#[derive(Debug)]
pub(super) struct Decision {
    /// The state and vote with which this server answers servers that are LOOKING.
    pub(super) state: PeerState,
    pub(super) vote: Vote,
    /// The servers whose last notification supports the leader.
    supporters: BTreeSet<Sid>,
    /// The servers whose election connection has ended since their last notification.
    disconnected: BTreeSet<Sid>,
    /// Whether the last leader has named this one. After a reconfiguration Apache servers close all election connections, so
    /// the end of one means that the server is gone only if it is a successor with heartbeats.
    is_handed_over: bool,
    /// The leader that a voter has reported, if its epoch is later than this leader's.
    pub(super) later_leader: Option<Sid>,
    pub(super) pre_votes: PreVotes,
    /// The last vote of each server that was answered, and when.
    answered: BTreeMap<Sid, (Vote, Instant)>,
}

impl Decision {
    pub(super) fn elected(state: PeerState, vote: Vote, supporters: impl Iterator<Item = Sid>) -> Self {
        Self {
            state,
            vote,
            supporters: supporters.collect(),
            disconnected: BTreeSet::new(),
            is_handed_over: false,
            later_leader: None,
            pre_votes: PreVotes::default(),
            answered: BTreeMap::new(),
        }
    }

    pub(super) fn handed_over(state: PeerState, vote: Vote, expected: impl Iterator<Item = Sid>) -> Self {
        Self { is_handed_over: true, ..Self::elected(state, vote, expected) }
    }

    pub(super) fn support_of(&self, sid: Sid) -> Support {
        if !self.supporters.contains(&sid) {
            Support::Absent
        } else if self.disconnected.contains(&sid) {
            Support::Disconnected
        } else {
            Support::Present
        }
    }

    pub(super) fn disconnected(&mut self, sid: Sid, has_heartbeats: bool) {
        self.answered.remove(&sid);
        let is_leader_with_heartbeats = has_heartbeats && self.vote.leader == sid.0;
        if !self.is_handed_over || is_leader_with_heartbeats {
            self.disconnected.insert(sid);
        }
    }

    /// Notes a notification. Returns whether it has to be answered.
    pub(super) fn receive(&mut self, now: Now, from: Sid, heard: &Notification, config: ElectionConfig) -> bool {
        self.disconnected.remove(&from);
        if self.vote.is_supported_by(heard.state, heard.vote) || self.is_earlier_candidacy(from, heard) {
            self.supporters.insert(from);
        } else {
            self.supporters.remove(&from);
        }
        self.must_answer(now, from, heard, config)
    }

    /// Whether the leader votes for itself in an earlier round. Nearer servers can pass a round on before a distant candidate's own
    /// votes arrive, so that is no withdrawal.
    fn is_earlier_candidacy(&self, from: Sid, heard: &Notification) -> bool {
        let votes_for_itself = from.0 == self.vote.leader && heard.vote.candidate() == self.vote.candidate();
        votes_for_itself && heard.vote.round < self.vote.round
    }

    /// Notes it if a notification from a voter shows that the ensemble has gone on without this leader.
    pub(super) fn note_later_leader(&mut self, heard: &Notification) {
        let has_decided = matches!(heard.state, PeerState::Leading | PeerState::Following);
        let has_other_leader = has_decided && heard.vote.leader != self.vote.leader;
        // The notifications of a leader that has handed over may still be on their way.
        if has_other_leader && heard.vote.epoch > self.vote.epoch && !self.is_handed_over {
            self.later_leader = Some(Sid(heard.vote.leader));
        }
    }

    /// Whether a notification asks who leads, or waits for a leader that this server has left behind.
    pub(super) fn must_answer(&mut self, now: Now, from: Sid, heard: &Notification, config: ElectionConfig) -> bool {
        if heard.doubts_leader {
            return heard.vote.leader != self.vote.leader || heard.vote.epoch < self.vote.epoch;
        }
        if heard.state != PeerState::Looking {
            return false;
        }
        // An Apache server answers every message of a server that is not one of its voters. That echo is not answered again.
        let is_echo = |(vote, at): &(Vote, Instant)| *vote == heard.vote && now.instant < *at + config.resend_min / 2;
        if self.answered.get(&from).is_some_and(is_echo) {
            return false;
        }
        self.answered.insert(from, (heard.vote, now.instant));
        true
    }
}
