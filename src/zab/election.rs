//! Fast leader election (election.md 4, 5): which server this one votes for, and when the election is decided.
//!
//! Votes decide nothing about the data: the elected server still needs a quorum that accepts its new epoch. So this election
//! may end earlier than Apache's. Once every voter has voted or cannot be reached, there is nothing to wait for, unless another
//! server has reported unconfirmed members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ensemble::Ensemble;
use super::notification::{NO_SERVER, NOTIFICATION_VERSION, Notification, PeerState, Vote};
use super::quorums::Quorums;
use crate::ids::{Epoch, Now, Sid, Zxid};

/// The waiting times of elections.
#[derive(Clone, Copy, Debug)]
pub struct ElectionRules {
    /// `zookeeper.fastleader.minNotificationInterval`, ms: the vote is sent again after this time, ...
    pub resend_min_ms: u64,
    /// ... and then after twice the time before, up to `zookeeper.fastleader.maxNotificationInterval`, ms.
    pub resend_max_ms: u64,
    /// Once a quorum agrees: how long the server waits for a better vote, ms.
    pub finalize_ms: u64,
}

impl Default for ElectionRules {
    /// Apache's defaults.
    fn default() -> Self {
        Self { resend_min_ms: 200, resend_max_ms: 60_000, finalize_ms: 200 }
    }
}

/// A server's history, as votes compare it. Apache calls this the state summary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateSummary {
    /// The last txn in its log, committed or not; -1 if its database is lost.
    pub zxid: Zxid,
    /// Its current epoch.
    pub epoch: Epoch,
}

/// The last vote of another server.
#[derive(Clone, Copy, Debug)]
struct ReceivedVote {
    vote: Vote,
    state: PeerState,
}

/// A search for a leader, while this server is LOOKING.
#[derive(Debug)]
struct Search {
    own: StateSummary,
    proposal: Vote,
    /// The votes of this round.
    votes: BTreeMap<Sid, ReceivedVote>,
    /// The votes of servers that follow or lead, of any round. Apache calls them out of election.
    decided: BTreeMap<Sid, ReceivedVote>,
    /// The vote of each server that was answered last. The same vote is not answered twice.
    answered: BTreeMap<Sid, Vote>,
    /// The servers that have sent something on the connection that they have now.
    heard: BTreeSet<Sid>,
    resend_after_ms: u64,
    resend_at_ms: u64,
    /// While a quorum agrees: when the election is decided.
    final_at_ms: Option<u64>,
}

impl Search {
    /// Whether the vote was sent again twice without a decision.
    const fn is_stalled(&self, rules: ElectionRules) -> bool {
        self.resend_after_ms > 2 * rules.resend_min_ms
    }
}

/// The elections of one server, as long as it runs.
#[derive(Debug)]
pub struct Election {
    me: Sid,
    rules: ElectionRules,
    /// The election round, which Apache calls the logical clock. It grows with each search, and is only in memory.
    round: i64,
    /// Whether the last search has elected another server.
    has_followed: bool,
    search: Option<Search>,
    /// While this server follows or leads: its state and vote, with which it answers servers that are LOOKING.
    decided: Option<(PeerState, Vote)>,
    /// The servers that had voted like this one when the election was decided.
    backers: BTreeSet<Sid>,
    unreachable: BTreeSet<Sid>,
    outbox: VecDeque<(Sid, Notification)>,
}

impl Election {
    /// The server `me`, which is not LOOKING yet.
    #[must_use]
    pub const fn new(me: Sid, rules: ElectionRules) -> Self {
        Self {
            me,
            rules,
            round: 0,
            has_followed: false,
            search: None,
            decided: None,
            backers: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            outbox: VecDeque::new(),
        }
    }

    /// The election round.
    #[must_use]
    pub const fn round(&self) -> i64 {
        self.round
    }

    /// The next message to send.
    pub fn poll_send(&mut self) -> Option<(Sid, Notification)> {
        self.outbox.pop_front()
    }

    /// When [`Election::tick`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<u64> {
        let search = self.search.as_ref()?;
        Some(search.final_at_ms.map_or(search.resend_at_ms, |at| at.min(search.resend_at_ms)))
    }

    /// This server neither looks for a leader nor has one: it answers nobody.
    pub fn pause(&mut self) {
        (self.search, self.decided) = (None, None);
    }

    /// Starts to look for a leader. Returns the elected server at once if this server is a quorum by itself.
    ///
    /// A server that has lost its leader skips a round. The old leader begins the next round when it gives up its role, and can
    /// be elected again only after it has heard of the later one. If it can send and not receive, its votes stay too old to
    /// count.
    pub fn look(&mut self, now: Now, own: StateSummary, quorums: Quorums<'_>) -> Option<Vote> {
        let rounds = if std::mem::take(&mut self.has_followed) { 2 } else { 1 };
        self.round = self.round.saturating_add(rounds);
        self.decided = None;
        let heard = self.search.take().map(|search| search.heard).unwrap_or_default();
        let proposal = self.initial(own, quorums);
        let resend_after_ms = self.rules.resend_min_ms;
        self.search = Some(Search {
            own,
            proposal,
            votes: BTreeMap::new(),
            decided: BTreeMap::new(),
            answered: BTreeMap::new(),
            heard,
            resend_after_ms,
            resend_at_ms: now.steady_ms + resend_after_ms,
            final_at_ms: None,
        });
        self.propose(now, quorums)
    }

    /// The first vote in a round: for this server itself, if it may lead.
    fn initial(&self, own: StateSummary, quorums: Quorums<'_>) -> Vote {
        let round = self.round;
        if quorums.committed.is_voter(self.me) || self.is_future_voter(quorums) && self.round % 2 == 0 {
            Vote { leader: self.me.0.into(), zxid: own.zxid, round, epoch: own.epoch.into() }
        } else if quorums.committed.is_observer(self.me) {
            Vote { leader: NO_SERVER, zxid: Zxid(NO_SERVER), round, epoch: NO_SERVER }
        } else {
            Vote { leader: NO_SERVER, zxid: own.zxid, round, epoch: own.epoch.into() }
        }
    }

    /// Whether this server is a voter only in the proposed configuration. It may be the only server that has everything that
    /// the voters of both configurations have, and then no other can lead. But servers that do not know of the reconfiguration
    /// would not elect it. So it votes for itself in every other round.
    fn is_future_voter(&self, quorums: Quorums<'_>) -> bool {
        let members = quorums.committed;
        quorums.is_voter(self.me) && !members.is_voter(self.me) && !members.is_observer(self.me)
    }

    /// The election is decided. From now on servers that are LOOKING are answered with this state and vote.
    pub fn decide(&mut self, state: PeerState, vote: Vote) {
        self.has_followed = state != PeerState::Leading;
        let votes = self.search.take().into_iter().flat_map(|search| search.votes);
        self.backers = votes.filter(|(_, heard)| heard.vote == vote).map(|(sid, _)| sid).collect();
        self.decided = Some((state, vote));
    }

    /// Whether a server had voted like this one when the last election was decided.
    #[must_use]
    pub fn is_backed_by(&self, sid: Sid) -> bool {
        self.decided.is_some() && self.backers.contains(&sid)
    }

    /// The new leader's epoch has begun. From now on the vote names it (election.md 5.6).
    pub fn epoch_began(&mut self, epoch: Epoch) {
        if let Some((_, vote)) = &mut self.decided {
            vote.epoch = epoch.into();
        }
    }

    /// There is a new connection to a server, or it cannot be reached. Returns the elected server if that decides the election.
    pub fn reachable(&mut self, now: Now, sid: Sid, reachable: bool, quorums: Quorums<'_>) -> Option<Vote> {
        if !reachable {
            self.unreachable.insert(sid);
            if let Some(search) = &mut self.search {
                search.heard.remove(&sid);
            }
            return self.check_quorum(now, quorums);
        }
        self.unreachable.remove(&sid);
        // The vote may have been lost with the last connection. A server that is not LOOKING only answers.
        if let Some(search) = &self.search {
            let message = notification(quorums, PeerState::Looking, search.proposal);
            self.outbox.push_back((sid, message));
        }
        None
    }

    /// The voters that have sent nothing since this server began to look for a leader.
    #[must_use]
    pub fn silent(&self, quorums: Quorums<'_>) -> Vec<Sid> {
        let is_heard = |sid| self.search.as_ref().is_some_and(|search| search.heard.contains(&sid));
        quorums.voters().into_iter().filter(|sid| *sid != self.me && !is_heard(*sid)).collect()
    }

    /// Time has passed. Returns the elected server once the election is decided.
    pub fn tick(&mut self, now: Now, quorums: Quorums<'_>) -> Option<Vote> {
        let search = self.search.as_mut()?;
        if search.final_at_ms.is_some_and(|at| at <= now.steady_ms) {
            return Some(search.proposal);
        }
        if search.resend_at_ms <= now.steady_ms {
            search.resend_after_ms = (search.resend_after_ms * 2).min(self.rules.resend_max_ms);
            search.resend_at_ms = now.steady_ms + search.resend_after_ms;
            if search.final_at_ms.is_none() && search.is_stalled(self.rules) && self.is_future_voter(quorums) {
                return self.begin_round(now, quorums);
            }
            self.send_all(quorums);
        }
        None
    }

    /// Begins the next round, because this one came to no decision.
    fn begin_round(&mut self, now: Now, quorums: Quorums<'_>) -> Option<Vote> {
        self.round = self.round.saturating_add(1);
        let own = self.search.as_ref()?.own;
        let initial = self.initial(own, quorums);
        let search = self.search.as_mut()?;
        search.votes.clear();
        search.proposal = initial;
        self.propose(now, quorums)
    }

    /// A notification from another server. Returns the elected server once the election is decided.
    pub fn receive(&mut self, now: Now, from: Sid, heard: &Notification, quorums: Quorums<'_>) -> Option<Vote> {
        if from == self.me {
            return None;
        }
        self.unreachable.remove(&from);
        if let Some(search) = &mut self.search {
            search.heard.insert(from);
        }
        if heard.vote.round > ROUND_MAX {
            tracing::warn!(from = from.0, round = heard.vote.round, "ignoring a vote of an impossible round");
            return None;
        }
        let leads_unknown = heard.state == PeerState::Leading && quorums.may_lead(from);
        if !quorums.is_voter(from) && !leads_unknown {
            // A server that follows or leads would answer that answer, and so on for ever.
            if heard.state == PeerState::Looking {
                self.answer_outsider(from, quorums);
            }
            return None;
        }
        if self.search.is_none() {
            if let (PeerState::Looking, Some((state, vote))) = (heard.state, self.decided) {
                let message = notification(quorums, state, vote);
                self.outbox.push_back((from, message));
            }
            return None;
        }
        match heard.state {
            PeerState::Looking => self.receive_looking(now, from, heard.vote, quorums),
            PeerState::Following | PeerState::Leading => self.receive_decided(now, from, heard, quorums),
            PeerState::Observing => None,
        }
    }

    /// Answers a server without a vote: an observer, or a server that joins or was removed. It is told the state of the
    /// election whatever it votes.
    fn answer_outsider(&mut self, from: Sid, quorums: Quorums<'_>) {
        let message = match (&self.search, self.decided) {
            (Some(search), _) => notification(quorums, PeerState::Looking, search.proposal),
            (None, Some((state, vote))) => notification(quorums, state, Vote { round: self.round, ..vote }),
            (None, None) => return,
        };
        self.outbox.push_back((from, message));
    }

    fn receive_looking(&mut self, now: Now, from: Sid, vote: Vote, quorums: Quorums<'_>) -> Option<Vote> {
        let search = self.search.as_mut()?;
        let ties = if search.is_stalled(self.rules) { Ties::AlsoLastCounted } else { Ties::VotersInForce };
        // If the server has changed its vote, it may return to the earlier one, and then needs the answer again.
        search.answered.retain(|sid, answered| *sid != from || *answered == vote);
        if vote.round < self.round {
            // The server is in an older round. It joins this one when it hears of it.
            self.answer(from, vote, quorums);
            return None;
        }
        // A server that is a voter only in the proposed configuration may vote for nobody at first. Its round counts all the
        // same: in an older round, servers that need its vote would wait for ever. And it has voted, so nobody waits for its
        // vote to decide the election.
        let names_somebody = names_voter(vote, quorums);
        if search.own.zxid == Zxid(-1) || vote.zxid == Zxid(-1) {
            return None;
        }
        let heard = ReceivedVote { vote, state: PeerState::Looking };
        if !names_somebody && vote.round == self.round {
            search.votes.entry(from).or_insert(heard);
            return self.check_quorum(now, quorums);
        }
        if vote.round > self.round {
            self.round = vote.round;
            search.votes.clear();
            let own = search.own;
            let initial = self.initial(own, quorums);
            let better = names_somebody && beats(vote, initial, quorums, ties);
            let search = self.search.as_mut()?;
            search.proposal = if better { vote } else { initial };
            // Each round gets its full time. Otherwise several future voters would keep ending each other's rounds.
            search.resend_at_ms = now.steady_ms + search.resend_after_ms;
            if names_somebody {
                search.votes.insert(from, heard);
            }
            return self.propose(now, quorums);
        }
        search.votes.insert(from, heard);
        if beats(vote, search.proposal, quorums, ties) {
            search.proposal = vote;
            return self.propose(now, quorums);
        }
        if beats(search.proposal, vote, quorums, ties) {
            // The server may have missed this vote: it came to the round later, or still followed a leader. Votes are sent
            // again only much later.
            self.answer(from, vote, quorums);
        }
        self.check_quorum(now, quorums)
    }

    /// Answers a server that is LOOKING and has a worse vote, once for each vote. A server that does not take this one for a
    /// voter would answer with the same vote again, and both would go on for ever.
    fn answer(&mut self, from: Sid, vote: Vote, quorums: Quorums<'_>) {
        let Some(search) = &mut self.search else { return };
        if quorums.is_voter(self.me) && search.answered.insert(from, vote) != Some(vote) {
            let message = notification(quorums, PeerState::Looking, search.proposal);
            self.outbox.push_back((from, message));
        }
    }

    /// Votes for the proposal, and sends it to all servers.
    fn propose(&mut self, now: Now, quorums: Quorums<'_>) -> Option<Vote> {
        let search = self.search.as_mut()?;
        search.final_at_ms = None;
        search.proposal.round = self.round;
        if quorums.is_voter(self.me) {
            search.votes.insert(self.me, ReceivedVote { vote: search.proposal, state: PeerState::Looking });
        }
        self.send_all(quorums);
        self.check_quorum(now, quorums)
    }

    fn send_all(&mut self, quorums: Quorums<'_>) {
        let Some(search) = &self.search else { return };
        let message = notification(quorums, PeerState::Looking, search.proposal);
        let unconfirmed = quorums.unconfirmed.into_iter().flat_map(Ensemble::voters);
        let others: BTreeSet<_> =
            quorums.voters().into_iter().chain(unconfirmed).filter(|sid| *sid != self.me).collect();
        for sid in others {
            self.outbox.push_back((sid, message.clone()));
        }
    }

    /// Returns the proposal if a quorum agrees with it and no better vote can come. If one can, the server waits for a limited
    /// time.
    pub fn check_quorum(&mut self, now: Now, quorums: Quorums<'_>) -> Option<Vote> {
        let search = self.search.as_mut()?;
        if search.own.zxid == Zxid(-1) {
            return None;
        }
        let proposal = search.proposal;
        let agrees = |sid: Sid| search.votes.get(&sid).is_some_and(|heard| heard.vote == proposal);
        if !quorums.is_quorum(agrees) {
            if !quorums.last_counted.is_empty() && quorums.is_following(agrees) {
                // These votes may be enough for a server with other lines. It tells that it leads only if it is asked again.
                let decided_by_ms = now.steady_ms + self.rules.finalize_ms + self.rules.resend_min_ms;
                search.resend_at_ms = search.resend_at_ms.min(decided_by_ms);
            }
            search.final_at_ms = None;
            return None;
        }
        let silent = |sid: &Sid| !search.votes.contains_key(sid) && !self.unreachable.contains(sid);
        // Servers that know of a reconfiguration which this one has not seen may need more votes, and may still change theirs.
        if quorums.unconfirmed.is_none() && !quorums.voters().iter().any(silent) {
            return Some(proposal);
        }
        search.final_at_ms.get_or_insert(now.steady_ms + self.rules.finalize_ms);
        None
    }

    fn receive_decided(&mut self, now: Now, from: Sid, heard: &Notification, quorums: Quorums<'_>) -> Option<Vote> {
        if !names_voter(heard.vote, quorums) {
            return None;
        }
        let (vote, entry) = (heard.vote, ReceivedVote { vote: heard.vote, state: heard.state });
        let (me, round) = (self.me, self.round);
        // Only the members in force decide whether a leader exists. A configuration that is proposed here may be unknown to
        // them, and may be dropped.
        let search = self.search.as_mut()?;
        search.answered.remove(&from);
        if vote.round == round {
            search.votes.insert(from, entry);
            let agrees = |sid: Sid| {
                search.votes.get(&sid).is_some_and(|other| match other.state {
                    PeerState::Looking => other.vote == vote,
                    _ => other.vote.leader == vote.leader,
                })
            };
            if quorums.is_following(agrees) && is_alive(me, round, vote, &search.votes) {
                return Some(vote);
            }
        }
        search.decided.insert(from, entry);
        let agrees = |sid: Sid| {
            search
                .decided
                .get(&sid)
                .is_some_and(|other| other.vote.leader == vote.leader && other.vote.epoch == vote.epoch)
        };
        if quorums.is_following(agrees) && is_alive(me, round, vote, &search.decided) {
            self.round = vote.round;
            return Some(vote);
        }
        // The other server may have voted like this one before. It has decided for another leader, so that vote is gone.
        self.check_quorum(now, quorums)
    }
}

/// A notification with this vote, the configuration in force, and a second one if the receiver may need it.
fn notification(quorums: Quorums<'_>, state: PeerState, vote: Vote) -> Notification {
    let text = |ensemble: &Ensemble| ensemble.text().into();
    let config = Some(text(quorums.committed));
    let second_config = quorums.proposed.or_else(|| lines_with_removed_leader(vote, quorums)).map(text);
    Notification { state, vote, version: NOTIFICATION_VERSION, config, second_config }
}

/// If a vote names a voter that was removed from this server's lines: the earlier lines, which tell where that voter is. A
/// receiver that has only the new lines could not follow it otherwise.
fn lines_with_removed_leader(vote: Vote, quorums: Quorums<'_>) -> Option<&Ensemble> {
    let leader = u8::try_from(vote.leader).ok().map(Sid).filter(|sid| !quorums.committed.is_voter(*sid))?;
    quorums.last_counted.iter().rfind(|members| members.is_voter(leader))
}

/// A vote with a higher round is ignored: the next round must fit into the number as well.
const ROUND_MAX: i64 = i64::MAX >> 1;

/// Whether a vote names a server that may be elected.
fn names_voter(vote: Vote, quorums: Quorums<'_>) -> bool {
    u8::try_from(vote.leader).is_ok_and(|sid| quorums.may_lead(Sid(sid)))
}

/// Which servers win against others with the same history, whatever their ids are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ties {
    /// So a member that was removed from the server lines does not lead without need.
    VotersInForce,
    /// While server lines are edited, members have different voters in force, and can split evenly between two servers. If an
    /// election does not end, the voters that the last leader counted rank equal, and all members compare ids alike.
    AlsoLastCounted,
}

/// Whether a vote is better than another (EN-05). A server with weight 0 never leads. A server that is a voter only in a
/// proposed configuration loses against an equal one in force: the others may not know of it.
fn beats(new: Vote, current: Vote, quorums: Quorums<'_>, ties: Ties) -> bool {
    let known = || {
        [Some(quorums.committed), quorums.proposed, quorums.unconfirmed]
            .into_iter()
            .flatten()
            .chain(quorums.last_counted)
    };
    let weight_of = |sid| known().find(|members| members.is_voter(sid)).map_or(0, |members| members.weight(sid));
    let weight = u8::try_from(new.leader).map_or(0, |sid| weight_of(Sid(sid)));
    let was_counted =
        |sid| ties == Ties::AlsoLastCounted && quorums.last_counted.iter().any(|members| members.is_voter(sid));
    let wins_ties = |vote: Vote| {
        u8::try_from(vote.leader).map(Sid).is_ok_and(|sid| quorums.committed.is_voter(sid) || was_counted(sid))
    };
    let rank = |vote: Vote| (vote.epoch, vote.zxid, wins_ties(vote), vote.leader);
    weight != 0 && rank(new) > rank(current)
}

/// Whether the leader itself has said that it leads. The word of its followers is not enough: it may be dead.
fn is_alive(me: Sid, round: i64, vote: Vote, heard: &BTreeMap<Sid, ReceivedVote>) -> bool {
    if vote.leader == i64::from(me.0) {
        return vote.round == round;
    }
    let leader = u8::try_from(vote.leader).ok().and_then(|sid| heard.get(&Sid(sid)));
    leader.is_some_and(|leader| leader.state == PeerState::Leading)
}

#[cfg(test)]
#[path = "election_tests.rs"]
mod tests;
