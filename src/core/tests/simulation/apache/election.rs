//! Apache's fast leader election (election.md 4, 5). A vote is never retracted, and reachability plays no part.

use std::collections::{BTreeMap, VecDeque};

use zkd_core::replication::peer::Output;
use zkd_core::replication::zab::{ElectionConfig, NO_SERVER, PeerState, Vote};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{Epoch, Sid, Zxid};

use super::handshake::notification;
use super::state::ApacheState;

type Ballots = BTreeMap<Sid, (PeerState, Vote)>;

pub(super) struct FastElection {
    config: ElectionConfig,
    peer_state: PeerState,
    /// The result of the last election.
    result: Vote,
    /// This member's vote. Its round is the logical clock.
    proposal: Vote,
    queue: VecDeque<(Sid, PeerState, Vote)>,
    /// The votes of this round.
    of_round: Ballots,
    /// The votes of servers that follow or lead, from any round.
    of_decided: Ballots,
    /// A quorum agrees, and only a better vote before the deadline changes that.
    is_finalizing: bool,
    timeout: Millis,
    pub(super) deadline: Instant,
    last_sent: Ballots,
}

fn beats(new: Vote, old: Vote) -> bool {
    (new.epoch, new.zxid, new.leader) > (old.epoch, old.zxid, old.leader)
}

fn own_vote(state: &ApacheState, round: i64) -> Vote {
    if state.is_observer() {
        return Vote { leader: NO_SERVER, zxid: Zxid(NO_SERVER), round, epoch: NO_SERVER };
    }
    Vote { leader: state.config.sid.0, zxid: state.last_zxid(), round, epoch: state.epochs.current.into() }
}

/// The voter that a vote names.
fn candidate(state: &ApacheState, vote: Vote) -> Option<Sid> {
    Sid::new(vote.leader).filter(|sid| state.members.is_voter(*sid))
}

impl FastElection {
    pub(super) fn new(state: &ApacheState) -> Self {
        Self {
            config: state.config.ensemble.as_ref().expect("a member of an ensemble").election,
            peer_state: PeerState::Looking,
            result: own_vote(state, 0),
            proposal: own_vote(state, 0),
            queue: VecDeque::new(),
            of_round: Ballots::new(),
            of_decided: Ballots::new(),
            is_finalizing: false,
            timeout: Millis::ZERO,
            deadline: Instant::ORIGIN,
            last_sent: Ballots::new(),
        }
    }

    /// The role has ended. Notifications wait for the next election.
    pub(super) const fn suspend(&mut self) {
        self.peer_state = PeerState::Looking;
    }

    pub(super) fn look(&mut self, state: &mut ApacheState) {
        (self.of_round, self.of_decided) = Default::default();
        (self.is_finalizing, self.timeout) = (false, self.config.resend_min);
        self.propose(state, own_vote(state, self.proposal.round + 1));
    }

    /// This member serves in the epoch (5.6).
    pub(super) fn activated(&mut self, epoch: Epoch) {
        self.result.epoch = epoch.into();
    }

    /// A new connection begins with the last message to that server, however old it is (2.2).
    pub(super) fn connected(&mut self, state: &mut ApacheState, sid: Sid) {
        if let Some(&(peer_state, vote)) = self.last_sent.get(&sid) {
            self.send(state, sid, peer_state, vote);
        }
    }

    /// The receiver's thread (5.4). Apache's observers respond too, and its voters respond to every message of an observer. The
    /// model leaves out that endless exchange.
    pub(super) fn receive(&mut self, state: &mut ApacheState, from: Sid, peer_state: PeerState, vote: Vote) {
        let (is_looking, is_voter) = (self.peer_state == PeerState::Looking, state.members.is_voter(from));
        if is_looking && is_voter {
            self.queue.push_back((from, peer_state, vote));
        }
        let response = match (is_voter, is_looking) {
            _ if peer_state != PeerState::Looking || state.is_observer() => return,
            (false, _) => Vote { round: self.proposal.round, ..self.result },
            (true, false) => self.result,
            (true, true) if vote.round < self.proposal.round => self.proposal,
            (true, true) => return,
        };
        self.send(state, from, self.peer_state, response);
    }

    /// Handles the notifications that wait, and the timeout. Returns the leader once there is one.
    pub(super) fn poll(&mut self, state: &mut ApacheState) -> Option<Sid> {
        let now = state.now.instant;
        while let Some((from, peer_state, vote)) = self.queue.pop_front() {
            if self.is_finalizing && !beats(vote, self.proposal) {
                continue;
            }
            (self.is_finalizing, self.deadline) = (false, now + self.timeout);
            match (peer_state, candidate(state, vote)) {
                (_, None) | (PeerState::Observing, _) => {}
                (PeerState::Looking, Some(_)) => self.count(state, from, vote),
                (PeerState::Following | PeerState::Leading, Some(leader)) => {
                    if self.is_confirmed(state, (from, peer_state, vote), leader) {
                        return self.decide(state, vote);
                    }
                }
            }
        }
        if now < self.deadline {
            return None;
        }
        if self.is_finalizing {
            return self.decide(state, self.proposal);
        }
        self.timeout = (2 * self.timeout).min(self.config.resend_max);
        self.propose(state, self.proposal);
        self.poll(state)
    }

    /// A vote of a server that looks for a leader (5.2).
    fn count(&mut self, state: &mut ApacheState, from: Sid, vote: Vote) {
        if vote.zxid == Zxid(-1) || vote.round < self.proposal.round {
            return;
        }
        if vote.round > self.proposal.round {
            self.of_round.clear();
            let own = own_vote(state, vote.round);
            self.propose(state, if beats(vote, own) { vote } else { own });
        } else if beats(vote, self.proposal) {
            self.propose(state, vote);
        }
        self.of_round.insert(from, (PeerState::Looking, vote));
        if state.members.is_quorum(|sid| self.of_round.get(&sid).is_some_and(|(_, vote)| *vote == self.proposal)) {
            // A JVM does not wake up on time. With exact times, a follower could call too early in every election.
            let mut random = fastrand::Rng::with_seed(state.config.seed ^ self.proposal.round.cast_unsigned());
            let wait = self.config.finalize_wait + Millis(random.u64(..=self.config.finalize_wait.0 / 2));
            (self.is_finalizing, self.deadline) = (true, state.now.instant + wait);
        }
    }

    /// A vote of a server that has decided (5.3). Returns whether a quorum and the leader itself agree with it.
    fn is_confirmed(&mut self, state: &ApacheState, ballot: (Sid, PeerState, Vote), leader: Sid) -> bool {
        let (from, peer_state, vote) = ballot;
        let is_this_round = vote.round == self.proposal.round;
        if is_this_round {
            self.of_round.insert(from, (peer_state, vote));
        }
        self.of_decided.insert(from, (peer_state, vote));
        let confirms = |ballots: &Ballots, agrees: &dyn Fn(PeerState, Vote) -> bool| {
            let leads = ballots.get(&leader).is_some_and(|(peer_state, _)| *peer_state == PeerState::Leading);
            state.members.is_quorum(|sid| ballots.get(&sid).is_some_and(|&(of, other)| agrees(of, other)))
                && if leader == state.config.sid { is_this_round } else { leads }
        };
        let in_round = |of, other: Vote| other == vote || of != PeerState::Looking && other.leader == vote.leader;
        is_this_round && confirms(&self.of_round, &in_round)
            || confirms(&self.of_decided, &|_, other| (other.leader, other.epoch) == (vote.leader, vote.epoch))
    }

    fn decide(&mut self, state: &ApacheState, vote: Vote) -> Option<Sid> {
        let leader = candidate(state, vote)?;
        (self.result, self.proposal.round) = (vote, vote.round);
        self.queue.clear();
        self.peer_state = match leader == state.config.sid {
            true => PeerState::Leading,
            false if state.is_observer() => PeerState::Observing,
            false => PeerState::Following,
        };
        Some(leader)
    }

    /// Sends a vote to all voters, this member included.
    fn propose(&mut self, state: &mut ApacheState, vote: Vote) {
        (self.proposal, self.deadline) = (vote, state.now.instant + self.timeout);
        for sid in state.members.voters().collect::<Vec<_>>() {
            if sid == state.config.sid {
                self.queue.push_back((sid, PeerState::Looking, vote));
            } else {
                self.send(state, sid, PeerState::Looking, vote);
            }
        }
    }

    fn send(&mut self, state: &mut ApacheState, to: Sid, peer_state: PeerState, vote: Vote) {
        self.last_sent.insert(to, (peer_state, vote));
        state.outputs.push_back(Output::Notify(to, notification(state, peer_state, vote)));
    }
}
