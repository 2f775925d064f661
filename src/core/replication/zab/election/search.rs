//! The search for a leader while a server is LOOKING (rules E1 to E6 and E9 of docs/internals/replication.md).
//!
//! Notifications are only stored. [`LeaderSearch::step`] derives the vote from the last notification of each server, so the result
//! does not depend on the way in which they arrived.

use std::collections::{BTreeMap, BTreeSet};

use super::{Context, ElectionConfig};
use crate::backoff::Backoff;
use crate::replication::zab::{
    Candidate, Ensemble, Membership, NO_SERVER, Notification, Oracle, OwnHistory, PeerState, Quorums, StateSummary,
    Vote,
};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Sid;

/// This many consecutive elections may end without waiting for a better vote. Servers that decide and give up at once could
/// otherwise keep ending each other's attempts.
pub(super) const QUICK_ATTEMPTS: u32 = 2;
/// The limit for a candidate's timeout, which has to be able to outgrow the round trip of any network. Otherwise each candidate
/// would withdraw before its votes arrive.
const CANDIDACY_TIMEOUT_MAX: Millis = Millis(60_000);

/// The last notification of another server.
#[derive(Debug)]
struct Heard {
    state: PeerState,
    vote: Vote,
    /// If it leads: its configuration.
    members: Option<Ensemble>,
}

impl Heard {
    /// Whether the server takes part in an election. One that has lost its history only asks who leads.
    fn is_voting(&self) -> bool {
        self.state == PeerState::Looking && self.vote.history().is_valid()
    }

    /// Whether this notification of a candidate shows that votes for it in `round` are out of date.
    fn withdraws(&self, candidate: Candidate, round: i64) -> bool {
        match self.state {
            PeerState::Leading => self.vote.history() < candidate.history,
            PeerState::Following | PeerState::Observing => true,
            PeerState::Looking => {
                let votes_for_less = self.vote.round >= round && self.vote.candidate() < Some(candidate);
                !self.is_voting() || votes_for_less
            }
        }
    }
}

/// A server that says that it leads, and that this server would follow.
struct Claim {
    sid: Sid,
    vote: Vote,
    has_quorum: bool,
}

/// One search.
#[derive(Debug)]
pub(super) struct LeaderSearch {
    me: Sid,
    /// Whether it is the first since the server has started.
    is_first: bool,
    own: OwnHistory,
    /// The last notification of each server on the connection that it has now.
    heard: BTreeMap<Sid, Heard>,
    /// The candidate that this server votes for in the current round.
    choice: Option<Candidate>,
    candidacy: Candidacy,
    /// The vote that was last sent to everybody.
    sent: Option<Vote>,
    /// Servers that may have missed it.
    uninformed: BTreeSet<Sid>,
    /// How often it was sent again since a vote changed.
    resends: Backoff,
    resend_at: Instant,
    /// How often this server has made Apache servers vote again (E9).
    restarts: Backoff,
    /// While a quorum agrees: when the election is decided.
    final_at: Option<Instant>,
}

/// Whether this server stands for election, if it may lead at all (E5).
#[derive(Debug)]
struct Candidacy {
    is_withdrawn: bool,
    /// Whether a better candidate stands, which then withdraws first.
    has_better_rival: bool,
    /// The other voters that took part when this was last checked.
    participants: BTreeSet<Sid>,
    /// When a vote changed last.
    changed_at: Instant,
    first_timeout: Millis,
    /// How often this server has stood again in vain.
    retries: Backoff,
    /// Since when this server is withdrawn, or stands without a quorum.
    waits_since: Option<Instant>,
}

impl LeaderSearch {
    pub(super) fn new(now: Now, own: OwnHistory, is_first: bool, context: &Context) -> Self {
        let config = context.config;
        Self {
            me: context.me,
            is_first,
            own,
            heard: BTreeMap::new(),
            choice: None,
            candidacy: Candidacy::new(now, BTreeSet::new(), context),
            sent: None,
            uninformed: BTreeSet::new(),
            resends: Backoff::NONE,
            resend_at: now.instant + config.resend_min,
            restarts: Backoff::NONE,
            final_at: None,
        }
    }

    pub(super) fn next_deadline(&self) -> Instant {
        self.final_at.into_iter().chain(self.candidacy.next_change_at()).fold(self.resend_at, Instant::min)
    }

    pub(super) fn has_heard(&self, sid: Sid) -> bool {
        self.heard.contains_key(&sid)
    }

    /// What a server has said is void with its connection, and this server's vote may have been lost with it.
    pub(super) fn connection_changed(&mut self, sid: Sid, is_connected: bool) {
        self.heard.remove(&sid);
        if is_connected {
            self.uninformed.insert(sid);
        }
    }

    pub(super) fn receive(&mut self, now: Now, from: Sid, heard: &Notification, config: ElectionConfig) {
        let Notification { state, vote, .. } = *heard;
        if heard.doubts_leader {
            // It waits to hear that others have left its leader.
            self.uninformed.insert(from);
        }
        let members = if state == PeerState::Leading { heard.members() } else { None };
        let before = self.heard.insert(from, Heard { state, vote, members }).map(|old| (old.state, old.vote));
        if before == Some((state, vote)) {
            return;
        }
        self.note_change(now, config);
        // A server drops the votes that reach it before it is in their round.
        if state == PeerState::Looking && before.is_none_or(|(was, old)| was != state || old.round != vote.round) {
            self.uninformed.insert(from);
        }
    }

    /// A vote has changed, so there may be a leader soon. An Apache server says that only when it is asked again.
    fn note_change(&mut self, now: Now, config: ElectionConfig) {
        self.candidacy.changed_at = now.instant;
        self.resends = Backoff::NONE;
        self.resend_at = self.resend_at.min(now.instant + config.resend_min);
    }

    /// Everybody who may count this server's vote.
    pub(super) fn audience(&self, membership: &Membership) -> BTreeSet<Sid> {
        let waiting =
            self.heard.iter().filter(|(_, heard)| matches!(heard.state, PeerState::Looking | PeerState::Leading));
        let reported = membership.reported().map(|(sid, _)| sid);
        let called = membership.addressed_voters().into_iter().chain(self.asked_observers(membership));
        called.chain(reported).chain(waiting.map(|(sid, _)| *sid)).collect()
    }

    /// L2: a voter that is empty or has just started calls the observers too, and waits for them as for voters. They may have the
    /// only copy.
    fn asked_observers(&self, membership: &Membership) -> Vec<Sid> {
        let is_voter = !membership.committed().is_observer(self.me);
        if !is_voter || (!self.is_first && self.own != OwnHistory::Known(StateSummary::EMPTY)) {
            return Vec::new();
        }
        let members = membership.committed();
        members.servers().map(|(sid, _)| sid).filter(|sid| members.is_observer(*sid)).collect()
    }

    /// The other servers that support the leader which `vote` names.
    pub(super) fn supporters(&self, vote: Vote) -> BTreeSet<Sid> {
        let supporting = self.heard.iter().filter(|(_, heard)| vote.is_supported_by(heard.state, heard.vote));
        supporting.map(|(sid, _)| *sid).collect()
    }

    /// Updates and sends this server's vote. Returns the leader, and the vote for it, when the search ends.
    pub(super) fn step(&mut self, context: &mut Context, now: Now, quorums: Quorums<'_>) -> Option<(Sid, Vote)> {
        if let Some(leader) = self.existing_leader(context, quorums) {
            return Some(leader);
        }
        let membership = quorums.membership();
        let is_observer = membership.observes(context.me, context.config.observer_writes);
        let vote = if is_observer {
            Vote::of_observer(context.round)
        } else {
            match self.own {
                OwnHistory::Lost => Vote::new(context.me.0, self.own.reported(), context.round),
                OwnHistory::Replaceable | OwnHistory::Known(_) => self.vote(context, now, quorums),
            }
        };
        if self.sent != Some(vote) {
            let is_lower = |sent: Vote| vote.round == sent.round && vote.candidate() < sent.candidate();
            assert!(!self.sent.is_some_and(is_lower), "a vote falls within a round: {:?}, {vote:?}", self.sent);
            self.final_at = None;
            self.note_change(now, context.config);
        }
        let elected = self.count_votes(context, now, vote, quorums);
        let votes_for_itself = self.choice.is_some_and(|choice| choice.sid == context.me);
        let lacks_quorum = votes_for_itself && self.final_at.is_none();
        self.candidacy.schedule(now, lacks_quorum);
        // This server cannot vote for a candidate that its entries lack. If the two withdrew together, neither would ever win.
        self.candidacy.has_better_rival = self.heard.iter().any(|(sid, heard)| {
            heard.is_voting() && heard.vote.leader == sid.0 && heard.vote.candidate() > self.choice
        });
        self.send(context, now, vote, membership);
        elected.map(|leader| (leader, vote))
    }

    /// E1: a server that says itself that it leads. Its word is enough if this server can be part of its quorum.
    /// Otherwise it must have a quorum already.
    fn existing_leader(&self, context: &Context, quorums: Quorums<'_>) -> Option<(Sid, Vote)> {
        let claims = self.heard.iter().filter_map(|(sid, heard)| self.claim_of(context, *sid, heard, quorums));
        let best = claims.max_by_key(|claim| (claim.has_quorum, claim.vote.history(), claim.sid))?;
        Some((best.sid, best.vote))
    }

    /// `None` unless `heard`, the last notification of `sid`, says that it leads, and this server would follow it.
    fn claim_of(&self, context: &Context, sid: Sid, heard: &Heard, quorums: Quorums<'_>) -> Option<Claim> {
        let claims_lead = heard.state == PeerState::Leading && heard.vote.leader == sid.0;
        if !claims_lead || !self.is_eligible(context, sid, heard.vote.history(), quorums.membership()) {
            return None;
        }
        let has_decided_for_it = |other: &Heard| other.state != PeerState::Looking && other.vote.leader == sid.0;
        let follows = |voter: Sid| self.heard.get(&voter).is_some_and(has_decided_for_it);
        let members = heard.members.as_ref().unwrap_or_else(|| quorums.membership().committed());
        let may_lead_alone = quorums.oracle() != Oracle::Absent && members.voters().count() == 2;
        let has_quorum = members.is_quorum(follows) || may_lead_alone;
        if !has_quorum && !self.own.is_covered_by(heard.vote.history()) {
            return None;
        }
        Some(Claim { sid, vote: heard.vote, has_quorum })
    }

    /// E2: whether this server would follow `sid` with `history`. A server without data must not begin a second history beside
    /// one that a voter has.
    fn is_eligible(&self, context: &Context, sid: Sid, history: StateSummary, membership: &Membership) -> bool {
        if !membership.is_electable(sid) || context.unreachable.contains(&sid) || context.avoided.contains_key(&sid) {
            return false;
        }
        if history != StateSummary::EMPTY {
            return true;
        }
        let has_data =
            |(sid, heard): (&Sid, &Heard)| membership.is_voter(*sid) && heard.vote.history() > StateSummary::EMPTY;
        context.bootstraps_at.is_none() && !self.heard.iter().any(has_data)
    }

    /// The other voters that take part in this election. One that has decided for a server which is still voting is among them:
    /// it has counted the votes under different configurations from that server's.
    fn participants(&self, me: Sid, membership: &Membership) -> BTreeSet<Sid> {
        let is_voting = |sid| sid == me || self.heard.get(&sid).is_some_and(Heard::is_voting);
        let takes_part = |heard: &Heard| match heard.state {
            PeerState::Following => heard.vote.candidate().is_some_and(|leader| is_voting(leader.sid)),
            PeerState::Looking | PeerState::Leading | PeerState::Observing => heard.is_voting(),
        };
        self.heard
            .iter()
            .filter(|(sid, heard)| membership.is_voter(**sid) && takes_part(heard))
            .map(|(sid, _)| *sid)
            .collect()
    }

    /// This server as a candidate, if it stands for election.
    fn own_candidate(&self, context: &Context, membership: &Membership) -> Option<Candidate> {
        let OwnHistory::Known(history) = self.own else { return None };
        let stands = membership.may_lead(context.me)
            && !self.candidacy.is_withdrawn
            && self.is_eligible(context, context.me, history, membership);
        stands.then_some(Candidate { history, sid: context.me })
    }

    /// Whether a quorum of Apache servers has decided for this server. They report that only when they are asked, which may be
    /// after this one has withdrawn. A zkd server gives up its decision when it hears of the withdrawal.
    fn is_elected_by_apache(&self, context: &Context, quorums: Quorums<'_>) -> bool {
        let OwnHistory::Known(history) = self.own else { return false };
        let own = Candidate { history, sid: context.me };
        let follows = |heard: &Heard| heard.state == PeerState::Following && heard.vote.candidate() == Some(own);
        let is_apache = |sid| context.features.get(&sid).is_some_and(|features| !features.is_zkd());
        quorums.is_quorum(|sid| sid == context.me || (is_apache(sid) && self.heard.get(&sid).is_some_and(follows)))
    }

    /// E3: the best candidate that a voter names in the highest round.
    fn vote(&mut self, context: &mut Context, now: Now, quorums: Quorums<'_>) -> Vote {
        let membership = quorums.membership();
        let voting = || self.heard.iter().filter(|(sid, heard)| heard.is_voting() && membership.is_voter(**sid));
        let participants = self.participants(context.me, membership);
        if self.candidacy.is_withdrawn && self.is_elected_by_apache(context, quorums) {
            self.candidacy = Candidacy::new(now, participants, context);
        } else {
            self.candidacy.update(now, participants, context);
        }
        let own = self.own_candidate(context, membership);
        let is_acceptable = |candidate: &Candidate, round: i64| {
            let stands = if candidate.sid == context.me {
                own == Some(*candidate)
            } else {
                !self.heard.get(&candidate.sid).is_some_and(|heard| heard.withdraws(*candidate, round))
            };
            stands
                && self.own.is_covered_by(candidate.history)
                && self.is_eligible(context, candidate.sid, candidate.history, membership)
        };
        let best_in = |round: i64| {
            // Apache servers ignore a vote for nobody, and its round. So a server that does not stand takes a candidate of an
            // older round along into its own.
            let is_current = |(sid, heard): &(&Sid, &Heard)| {
                let is_taken_along = own.is_none() && heard.vote.leader == sid.0;
                heard.vote.round == round || is_taken_along
            };
            let named = voting().filter(is_current).filter_map(|(_, heard)| heard.vote.candidate());
            let kept = if round == context.round { self.choice } else { None };
            named.chain(own).chain(kept).filter(|candidate| is_acceptable(candidate, round)).max()
        };
        let mut round = voting().map(|(_, heard)| heard.vote.round).fold(context.round, i64::max);
        if round == context.round && best_in(round) < self.choice {
            // A vote cannot be taken back within a round.
            round = round.saturating_add(1);
        }
        let choice = best_in(round);
        self.choice = choice;
        context.round = round;
        match choice {
            Some(Candidate { history, sid }) => Vote::new(sid.0, history, round),
            None => Vote::new(NO_SERVER, self.own.reported(), round),
        }
    }

    /// E4: returns this server's candidate if a quorum agrees, and no better vote can come or has come in time.
    fn count_votes(&mut self, context: &Context, now: Now, vote: Vote, quorums: Quorums<'_>) -> Option<Sid> {
        let choice = self.choice?;
        let heard = |sid| self.heard.get(&sid);
        let agrees = |sid| {
            let names_choice = |heard: &Heard| heard.vote.candidate() == Some(choice);
            sid == context.me
                || heard(sid).is_some_and(|heard| names_choice(heard) && vote.is_supported_by(heard.state, heard.vote))
        };
        if !quorums.is_quorum(agrees) {
            self.final_at = None;
            return None;
        }
        let is_settled = |sid| {
            let has_voted = |heard: &Heard| {
                // A server with newer data that has withdrawn stands again as soon as it hears of the others (E5).
                let may_stand = heard.vote.leader == NO_SERVER && heard.vote.history() > choice.history;
                let only_asks = heard.state == PeerState::Looking && !heard.is_voting();
                (heard.vote.round == vote.round && !may_stand) || only_asks
            };
            // A connection also ends when it is replaced, so a server with newer data gets the time to come back.
            let has_newer_data = context.candidacies.get(&sid).is_some_and(|history| *history > choice.history);
            let is_gone = context.unreachable.contains(&sid) && !has_newer_data;
            agrees(sid) || is_gone || heard(sid).is_some_and(has_voted)
        };
        let final_at = *self.final_at.get_or_insert(now.instant + context.config.finalize_wait);
        let may_end_early = context.attempts.failures() < QUICK_ATTEMPTS;
        let mut awaited = quorums.membership().voters().into_iter().chain(self.asked_observers(quorums.membership()));
        let ends_early = may_end_early && awaited.all(is_settled);
        if ends_early || final_at <= now.instant { Some(choice.sid) } else { None }
    }

    /// Sends the vote to everybody if it has changed or is due again, and otherwise to those that may have missed it.
    fn send(&mut self, context: &mut Context, now: Now, vote: Vote, membership: &Membership) {
        let is_due = self.resend_at <= now.instant;
        if is_due {
            self.resends.fail(now.instant);
            self.resend_at = now.instant + self.resends.grow(context.config.resend_min, context.config.resend_max);
        }
        let mut to = std::mem::take(&mut self.uninformed);
        let has_changed = self.sent != Some(vote);
        self.sent = Some(vote);
        if has_changed || is_due {
            to.append(&mut self.audience(membership));
        }
        context.send(to, PeerState::Looking, vote, membership);
        if is_due && vote.history().is_valid() {
            self.restart_apache_votes(context, now, vote, membership);
        }
    }

    /// E9: an Apache server keeps its vote for a dead server until it hears of a later round. This server's vote for nobody does
    /// not tell it of one, and a vote for that Apache server gives this one no reason to begin one.
    fn restart_apache_votes(&mut self, context: &mut Context, now: Now, vote: Vote, membership: &Membership) {
        let wait = self.restarts.grow(self.candidacy.first_timeout, CANDIDACY_TIMEOUT_MAX);
        let is_stuck = |sid: Sid, heard: &Heard| {
            let Some(named) = heard.vote.candidate().filter(|named| named.sid != sid) else { return false };
            let blocks_own_vote = vote.leader == sid.0 && context.unreachable.contains(&named.sid);
            heard.is_voting()
                && (vote.leader == NO_SERVER || blocks_own_vote)
                && membership.is_voter(sid)
                && !context.features.get(&sid).is_some_and(|has| has.is_zkd())
        };
        let stuck: Vec<_> = self.heard.iter().filter(|(sid, heard)| is_stuck(**sid, heard)).collect();
        if stuck.is_empty() || self.candidacy.is_withdrawn || now.instant < self.candidacy.changed_at + wait {
            return;
        }
        self.restarts.fail(now.instant);
        for (&sid, _) in stuck {
            context.send([sid], PeerState::Looking, Vote::restarting(sid, context.round.saturating_add(1)), membership);
        }
    }
}

impl Candidacy {
    fn new(now: Now, participants: BTreeSet<Sid>, context: &Context) -> Self {
        Self {
            is_withdrawn: false,
            has_better_rival: false,
            participants,
            changed_at: now.instant,
            first_timeout: 2 * context.config.finalize_wait + context.grace(),
            retries: Backoff::NONE,
            waits_since: None,
        }
    }

    /// E5: a candidate that gets no quorum withdraws, so that the next best can try. It stands again at once when the
    /// participants change.
    fn update(&mut self, now: Now, participants: BTreeSet<Sid>, context: &Context) {
        if participants != self.participants {
            *self = Self::new(now, participants, context);
        } else if self.next_change_at().is_some_and(|at| at <= now.instant) {
            if self.is_withdrawn {
                self.retries.fail(now.instant);
            }
            self.is_withdrawn = !self.is_withdrawn;
            self.changed_at = now.instant;
            self.waits_since = None;
        }
    }

    /// `lacks_quorum`: this server votes for itself, and no quorum agrees.
    fn schedule(&mut self, now: Now, lacks_quorum: bool) {
        let waits = self.is_withdrawn || (lacks_quorum && !self.participants.is_empty());
        if !waits {
            self.waits_since = None;
        } else if self.waits_since.is_none() {
            self.waits_since = Some(now.instant);
        }
    }

    /// When this server withdraws or stands again: once the votes stop changing, or once every participant has had time for an
    /// attempt. Candidates that cannot win may keep the votes changing for ever.
    fn next_change_at(&self) -> Option<Instant> {
        let timeout = self.retries.grow(self.first_timeout, CANDIDACY_TIMEOUT_MAX);
        let wait = if self.is_withdrawn || self.has_better_rival { 2 * timeout } else { timeout };
        let attempts = self.participants.len() as u64 + 1;
        let votes_settled_at = self.changed_at + wait;
        let waits_since = self.waits_since?;
        let all_have_tried_at = waits_since + attempts * wait;
        Some(votes_settled_at.min(all_have_tried_at))
    }
}
