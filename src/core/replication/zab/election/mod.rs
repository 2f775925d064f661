//! Fast leader election (election.md 4, 5), by the rules E1 to E10 of docs/internals/replication.md.
//!
//! An election only proposes a leader. Safety rests on discovery, so a wrong result costs time and nothing else. A server is
//! in a [`LeaderSearch`] while it is LOOKING. Afterwards it has a [`Decision`], and keeps track of who else supports that leader,
//! so that it can give up as soon as the leader can no longer reach a quorum.

mod decision;
mod heartbeats;
mod link;
mod pre_vote;
mod search;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tracing::warn;

use self::decision::Decision;
pub use self::decision::Support;
pub use self::link::{CallRefusal, ElectionLink, Fit, LinkStep};
pub use self::pre_vote::LeaderLoss;
use self::search::{LeaderSearch, QUICK_ATTEMPTS};
use super::notification::{NOTIFICATION_VERSION, Notification, PeerState, Vote};
use super::{Ensemble, Membership, OwnHistory, PeerFeatures, Quorums, StateSummary};
use crate::backoff::Backoff;
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{Epoch, Sid};

/// A vote with a higher round is ignored: the next round must fit into the number as well.
const ROUND_MAX: i64 = i64::MAX >> 1;
/// Failed attempts raise [`Election::grace`] up to this time, or [`ElectionConfig::sync_limit`] if that is longer.
const GRACE_MAX: Millis = Millis(10_000);
/// A missing voter is called this often within [`ElectionConfig::bootstrap_wait`].
const CALLS_PER_WAIT: u64 = 4;

/// Election timeouts.
#[derive(Clone, Copy, Debug)]
pub struct ElectionConfig {
    /// `zookeeper.fastleader.minNotificationInterval`: the vote is sent again after this time, ...
    pub resend_min: Millis,
    /// ... and then after twice the time before, up to `zookeeper.fastleader.maxNotificationInterval`.
    pub resend_max: Millis,
    /// Once a quorum agrees: how long the server waits for a better vote.
    pub finalize_wait: Millis,
    /// With `bootstrapOnce`: how long an empty server waits for a call from an existing ensemble (E8).
    pub bootstrap_wait: Option<Millis>,
    /// `syncEnabled`; see [`Membership::observes`].
    pub observer_writes: bool,
    /// `syncLimit`: the longest round trip with which an ensemble can work.
    pub sync_limit: Millis,
}

impl Default for ElectionConfig {
    fn default() -> Self {
        Self {
            resend_min: Millis(200),
            resend_max: Millis(1000),
            finalize_wait: Millis(200),
            bootstrap_wait: None,
            observer_writes: true,
            sync_limit: Millis::ZERO,
        }
    }
}

/// The elections of one server, as long as it runs.
#[derive(Debug)]
pub struct Election {
    context: Context,
    phase: Phase,
}

/// What outlives a search.
#[derive(Debug, Default)]
struct Context {
    me: Sid,
    config: ElectionConfig,
    /// The election round, which Apache calls the logical clock. It never decreases, and is only in memory.
    round: i64,
    /// How many elections were decided since this server served last.
    attempts: Backoff,
    /// How long a message and its response took when this server served last.
    round_trip: Millis,
    /// Servers whose election connection has ended or could not be made.
    unreachable: BTreeSet<Sid>,
    /// What the last notification of each server has shown.
    features: BTreeMap<Sid, PeerFeatures>,
    /// The history with which each server has last stood for election. Unlike its vote, this outlasts its connection.
    candidacies: BTreeMap<Sid, StateSummary>,
    /// Leaders that this server could not join, and until when it neither votes for them nor follows them.
    avoided: BTreeMap<Sid, Instant>,
    /// Until when no empty server is eligible (E8).
    bootstraps_at: Option<Instant>,
    /// When the voters that cannot be reached are called next (E8).
    calls_at: Option<Instant>,
    outbox: VecDeque<(Sid, Notification)>,
}

#[derive(Debug)]
enum Phase {
    /// Between two roles: the server answers nobody.
    Paused {
        has_followed: bool,
    },
    Looking(Box<LeaderSearch>),
    Decided(Decision),
}

impl Election {
    /// The server `me`, which is not LOOKING yet.
    #[must_use]
    pub fn new(me: Sid, config: ElectionConfig) -> Self {
        let context = Context { me, config, ..Context::default() };
        Self { context, phase: Phase::Paused { has_followed: false } }
    }

    /// The election round.
    #[must_use]
    pub const fn round(&self) -> i64 {
        self.context.round
    }

    /// The next message to send. The caller adds [`Notification::committed`].
    pub fn poll_send(&mut self) -> Option<(Sid, Notification)> {
        self.context.outbox.pop_front()
    }

    /// When [`Election::step`] or [`Election::call_missing_voters`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let Context { avoided, bootstraps_at, calls_at, .. } = &self.context;
        match &self.phase {
            Phase::Looking(search) => {
                let ends_of_waits = avoided.values().chain(bootstraps_at).copied();
                Some(ends_of_waits.fold(search.next_deadline(), Instant::min))
            }
            Phase::Decided(_) => *calls_at,
            Phase::Paused { .. } => None,
        }
    }

    /// This server's role has ended, and it does not look for a leader yet.
    pub fn pause(&mut self) {
        let has_followed = matches!(&self.phase, Phase::Decided(decision) if decision.state != PeerState::Leading);
        self.phase = Phase::Paused { has_followed };
    }

    /// Passes `leader` over until `until`, or until it has reconnected (E6). That may be this server itself.
    pub fn avoid(&mut self, leader: Sid, until: Instant) {
        self.context.avoided.insert(leader, until);
    }

    /// A message and its response take this long.
    pub const fn set_round_trip(&mut self, round_trip: Millis) {
        self.context.round_trip = round_trip;
    }

    /// For how long a server that was elected ignores that its supporters vote again (E7). On a slow network they do so before
    /// they hear of the result, and each new attempt would end in the same way.
    #[must_use]
    pub fn grace(&self) -> Millis {
        self.context.grace()
    }

    /// Starts to look for a leader.
    ///
    /// A server that has lost its leader skips a round. The old leader begins the next round when it steps down, and can
    /// be elected again only after it has heard of the later one. If it can send and not receive, its votes stay too old.
    pub fn look(&mut self, now: Now, own: OwnHistory) {
        let is_first = self.context.round == 0;
        if is_first && own == OwnHistory::Known(StateSummary::EMPTY) {
            self.context.bootstraps_at = self.context.config.bootstrap_wait.map(|wait| now.instant + wait);
        }
        let rounds = if matches!(self.phase, Phase::Paused { has_followed: true }) { 2 } else { 1 };
        self.context.round = self.context.round.saturating_add(rounds);
        self.phase = Phase::Looking(Box::new(LeaderSearch::new(now, own, is_first, &self.context)));
    }

    /// There is a new connection to a server. It gets this server's current vote (E4).
    pub fn connected(&mut self, sid: Sid, membership: &Membership) {
        self.context.unreachable.remove(&sid);
        self.context.avoided.remove(&sid);
        match &mut self.phase {
            Phase::Looking(search) => search.connection_changed(sid, true),
            Phase::Decided(decision) => {
                if membership.is_voter(sid) {
                    decision.pre_votes.connected(sid);
                }
                // The decision may have been lost with the last connection, and the other server may still count an older vote.
                self.context.send([sid], decision.state, decision.vote, membership);
            }
            Phase::Paused { .. } => {}
        }
    }

    /// A server cannot be reached.
    pub fn unreachable(&mut self, sid: Sid) {
        self.context.unreachable.insert(sid);
        let has_heartbeats = self.features_of(sid).is_zkd();
        match &mut self.phase {
            Phase::Looking(search) => search.connection_changed(sid, false),
            Phase::Decided(decision) => decision.disconnected(sid, has_heartbeats),
            Phase::Paused { .. } => {}
        }
    }

    /// A notification from another server.
    pub fn receive(&mut self, now: Now, from: Sid, heard: &Notification, membership: &Membership) {
        if from == self.context.me {
            return;
        }
        if heard.vote.round > ROUND_MAX {
            warn!(from = from.0, round = heard.vote.round, "ignoring a vote with an invalid election round");
            return;
        }
        self.context.unreachable.remove(&from);
        self.context.features.insert(from, heard.features);
        if heard.vote.leader == from.0 {
            self.context.candidacies.insert(from, heard.vote.history());
        }
        match &mut self.phase {
            Phase::Looking(search) => search.receive(now, from, heard, self.context.config),
            Phase::Decided(decision) => {
                if membership.is_voter(from) {
                    decision.note_later_leader(heard);
                    decision.pre_votes.note(now.instant, from, heard, decision.vote);
                }
                if decision.receive(now, from, heard, self.context.config) {
                    self.context.send([from], decision.state, decision.vote, membership);
                }
            }
            Phase::Paused { .. } => {}
        }
    }

    /// A notification from a host that is not the one in the entry of `from`. It has no vote, and is only told who leads.
    pub fn answer(&mut self, now: Now, from: Sid, heard: &Notification, membership: &Membership) {
        if let Phase::Decided(decision) = &mut self.phase
            && decision.must_answer(now, from, heard, self.context.config)
        {
            self.context.send([from], decision.state, decision.vote, membership);
        }
    }

    /// Draws the conclusions from everything that has happened. It has to follow every other call that changes something, and
    /// every change of `quorums`. Returns the elected server when the search ends.
    pub fn step(&mut self, now: Now, quorums: Quorums<'_>) -> Option<Sid> {
        self.context.bootstraps_at.take_if(|at| *at <= now.instant);
        let Phase::Looking(search) = &mut self.phase else { return None };
        self.context.avoided.retain(|_, until| *until > now.instant);
        let (leader, vote) = search.step(&mut self.context, now, quorums)?;
        let membership = quorums.membership();
        let state = self.context.state_under(leader, membership);
        let audience = search.audience(membership);
        let supporters = search.supporters(vote);
        self.context.round = self.context.round.max(vote.round);
        self.context.attempts.fail(now.instant);
        // Servers that have this server's earlier vote must not go on counting it (E4).
        self.context.send(audience, state, vote, membership);
        self.phase = Phase::Decided(Decision::elected(state, vote, supporters.into_iter().chain([leader])));
        Some(leader)
    }

    /// E8: notifies the voters that cannot be reached, if it is time. One may be reinstalled with a configuration so
    /// old that it names no running member.
    pub fn call_missing_voters(&mut self, now: Now, membership: &Membership) {
        let context = &mut self.context;
        let Phase::Decided(decision) = &self.phase else { return };
        let Some(wait) = context.config.bootstrap_wait else { return };
        if context.calls_at.is_none_or(|at| at <= now.instant) {
            context.calls_at = Some(now.instant + wait.div_ceil(CALLS_PER_WAIT));
            let missing = &context.unreachable & &membership.addressed_voters();
            context.send(missing, decision.state, decision.vote, membership);
        }
    }

    /// Whether this server is empty, and still waits for a call from an existing ensemble (E8).
    #[must_use]
    pub const fn awaits_call(&self) -> bool {
        self.context.bootstraps_at.is_some()
    }

    /// The last leader has named its successor, so there is no search. The `expected` servers were told the same.
    pub fn hand_over(&mut self, successor: Sid, own: OwnHistory, expected: BTreeSet<Sid>, membership: &Membership) {
        let state = self.context.state_under(successor, membership);
        let vote = Vote::new(successor.0, own.reported(), self.context.round);
        self.phase = Phase::Decided(Decision::handed_over(state, vote, expected.into_iter().chain([successor])));
    }

    /// Whether a server supports this server's leader, as far as its notifications tell (E7).
    #[must_use]
    pub fn support_of(&self, sid: Sid) -> Support {
        match &self.phase {
            Phase::Decided(decision) => decision.support_of(sid),
            Phase::Paused { .. } | Phase::Looking(_) => Support::Absent,
        }
    }

    /// A server that leads in a later epoch than that of the server that this one has settled on (E7).
    #[must_use]
    pub const fn later_leader(&self) -> Option<Sid> {
        match &self.phase {
            Phase::Decided(decision) => decision.later_leader,
            Phase::Paused { .. } | Phase::Looking(_) => None,
        }
    }

    /// F1: tells the voters that this server finds its leader silent. An observer has no say, and asks them who leads.
    pub fn doubt_leader(&mut self, membership: &Membership) {
        let Phase::Decided(decision) = &self.phase else { return };
        let context = &mut self.context;
        let voters = membership.addressed_voters();
        if decision.state == PeerState::Observing {
            return context.send(voters, PeerState::Looking, Vote::of_observer(context.round), membership);
        }
        let doubt = Notification { doubts_leader: true, ..notification(decision.state, decision.vote, membership) };
        // An Apache server has no use for it, and repeats its own vote only while it receives nothing.
        let is_apache = |sid: &Sid| context.features.get(sid).is_some_and(|features| !features.is_zkd());
        let told = voters.into_iter().filter(|sid| *sid != context.me && !is_apache(sid));
        context.outbox.extend(told.map(|sid| (sid, doubt.clone())));
    }

    /// F1: why it is no use to wait for `leader`, by what the voters have said since its last packet at `heard_at`.
    #[must_use]
    pub fn leader_loss(&self, leader: Sid, heard_at: Instant, quorums: Quorums<'_>) -> Option<LeaderLoss> {
        let Phase::Decided(decision) = &self.phase else { return None };
        decision.pre_votes.loss(self.context.me, leader, heard_at, quorums)
    }

    /// Whether a voter other than `except` has sent a notification at `since` or later.
    #[must_use]
    pub fn has_heard_voter(&self, except: Sid, since: Instant) -> bool {
        matches!(&self.phase, Phase::Decided(decision) if decision.pre_votes.has_word(except, since))
    }

    /// Whether a server's election port can be reached, as far as this server knows.
    #[must_use]
    pub fn is_reachable(&self, sid: Sid) -> bool {
        !self.context.unreachable.contains(&sid)
    }

    /// What a server's last notification has shown.
    #[must_use]
    pub fn features_of(&self, sid: Sid) -> PeerFeatures {
        self.context.features.get(&sid).copied().unwrap_or_default()
    }

    /// The new leader's epoch has begun. From now on the vote names it (election.md 5.6).
    pub fn epoch_began(&mut self, epoch: Epoch) {
        if let Phase::Decided(decision) = &mut self.phase {
            decision.vote.epoch = epoch.into();
            self.context.attempts = Backoff::NONE;
        }
    }

    /// The voters that have sent nothing since this server began to look for a leader.
    #[must_use]
    pub fn silent(&self, membership: &Membership) -> Vec<Sid> {
        let is_heard = |sid| matches!(&self.phase, Phase::Looking(search) if search.has_heard(sid));
        membership.voters().into_iter().filter(|sid| *sid != self.context.me && !is_heard(*sid)).collect()
    }
}

impl Context {
    fn grace(&self) -> Millis {
        let finalize = self.config.finalize_wait;
        let grace_max = GRACE_MAX.max(self.config.sync_limit);
        let slow_attempts = self.attempts.excusing(QUICK_ATTEMPTS);
        let grown = slow_attempts.grow(finalize, finalize + grace_max) - finalize;
        grown.max(2 * self.round_trip)
    }

    fn state_under(&self, leader: Sid, membership: &Membership) -> PeerState {
        if leader == self.me {
            PeerState::Leading
        } else if membership.observes(self.me, self.config.observer_writes) {
            PeerState::Observing
        } else {
            PeerState::Following
        }
    }

    fn send(&mut self, to: impl IntoIterator<Item = Sid>, state: PeerState, vote: Vote, membership: &Membership) {
        let mut to = to.into_iter().filter(|sid| *sid != self.me).peekable();
        if to.peek().is_none() {
            return;
        }
        let message = notification(state, vote, membership);
        self.outbox.extend(to.map(|sid| (sid, message.clone())));
    }
}

/// A vote with the active configuration, and a second one if the receiver may need it to find the candidate.
fn notification(state: PeerState, vote: Vote, membership: &Membership) -> Notification {
    let text = |ensemble: &Ensemble| ensemble.text().into();
    let reported = reported_candidate(vote, membership);
    Notification {
        state,
        vote,
        version: NOTIFICATION_VERSION,
        config: Some(text(membership.committed())),
        second_config: membership.proposed().or(reported.as_ref()).map(text),
        features: PeerFeatures::Current,
        doubts_leader: false,
        committed: None,
    }
}

/// A configuration with only the candidate of `vote`, if the active one does not let it lead and another member has reported it.
fn reported_candidate(vote: Vote, membership: &Membership) -> Option<Ensemble> {
    let candidate = vote.candidate()?;
    if membership.committed().may_lead(candidate.sid) {
        return None;
    }
    let (_, server) = membership.reported().find(|(sid, _)| *sid == candidate.sid)?;
    Some(Ensemble::new(0, [server.clone()]))
}

#[cfg(test)]
mod tests;
