//! Role transitions: a server finishes its pending disk work ("winds up"), looks for a leader, and then leads or follows.

use tracing::debug;

use super::Output;
use super::following::Learner;
use super::leading::Leader;
use super::leave::{AfterRole, HandOver, Leave, Outcome};
use super::server::{QuorumPeer, Role};
use super::state::Upstream;
use crate::events::Event;
use crate::replication::zab::{Ensemble, HistoryState, Notification, PeerState as ElectionState, Proof, Standing};
use crate::time::{Millis, Now};
use crate::wire::ids::Sid;

/// How long a successor waits at least for the servers that were told to follow it, ticks.
const SUCCESSOR_TIMEOUT_TICKS: u32 = 1;
/// How long a server looks for a leader before it serves read-only clients. If a tick is longer, the tick applies instead
/// (election.md 10).
const READ_ONLY_AFTER: Millis = Millis(2000);

impl QuorumPeer {
    /// Ends the role.
    pub(super) fn wind_up(&mut self, now: Now, leave: Leave) {
        let Leave { reason, next } = leave;
        match (&self.election, &self.role) {
            (Some(_), Role::Leading(_)) => Event::SteppedDown { reason: &reason }.report(),
            (Some(_), _) => Event::StoppedFollowing { reason: &reason }.report(),
            (None, _) => Event::StoppedServing { reason: &reason }.report(),
        }
        let mut not_before = now.instant;
        let mut hand_over = None;
        if let Some(election) = &mut self.election {
            election.pause();
            match next {
                AfterRole::Election => {}
                AfterRole::Without(leader) => election.unreachable(leader),
                AfterRole::Pause(pause) => not_before += pause,
                AfterRole::Avoid { leader, duration } => election.avoid(leader, now.instant + duration),
                AfterRole::Withdraw(duration) => election.avoid(self.state.me(), now.instant + duration),
                AfterRole::HandOver(named) => hand_over = Some(named),
            }
        }
        let mut local = None;
        let mut upstream = Upstream::Leader;
        match &mut self.role {
            Role::Leading(leader) => {
                self.state.outbox.after_log(Output::Listen(None));
                local = leader.coordinator_mut().and_then(|coordinator| coordinator.local.take());
            }
            Role::Following(learner) => {
                learner.leave(&mut self.state);
                if let Some(clients) = learner.clients_mut() {
                    upstream = clients.upstream;
                    local = clients.local.take();
                }
                if self.state.observes() && hand_over.is_none() {
                    let jitter = Millis(self.state.random.u64(0..self.state.quorum().observer_election_ms.max(1)));
                    not_before += Millis(self.state.quorum().observer_reconnect_ms) + jitter;
                }
            }
            Role::Standalone(_) | Role::WindingUp { .. } | Role::Looking { .. } => {}
        }
        self.state.outbox.discard_packets();
        self.no_service.role_ended(now, &reason, next);
        if let Role::Leading(leader) = &self.role {
            self.no_service.missing_writes = leader.why_writes_may_be_missing(&self.state);
        }
        self.state.ended_roles += 1;
        self.role = Role::WindingUp { not_before, hand_over };
        self.state.log.history.release_all();
        self.state.hold_clients(now, local, upstream);
        self.state.detector.cut_off_since = None;
        self.report_looking();
    }

    /// Looks for a leader once the whole log is synced: a vote covers everything in it (election.md 4). Txns that are not
    /// known to be committed stay unapplied, because the next leader may not have them.
    pub(super) fn try_look(&mut self, now: Now) {
        let Role::WindingUp { not_before, hand_over } = self.role else { return };
        self.state.reload_if_unloaded();
        self.state.write_unlogged(now);
        if !self.state.is_settled() || now.instant < not_before {
            return;
        }
        match hand_over {
            Some(hand_over) => self.take_over(now, hand_over),
            None => self.look(now),
        }
    }

    /// Begins to look for a leader.
    pub(super) fn look(&mut self, now: Now) {
        let Some(election) = &mut self.election else { return };
        assert!(self.state.is_settled(), "a server votes before its history is on disk");
        let timeout = self.state.config.settings.tick().max(READ_ONLY_AFTER);
        // Without its data it would tell clients that their znodes do not exist.
        let may_serve_reads = self.state.quorum().read_only_mode && self.state.provenance.state == HistoryState::Known;
        let read_only_at = if may_serve_reads { Some(now.instant + timeout) } else { None };
        self.role = Role::Looking { read_only_at, read_only: None };
        self.state.outbox.after_log(Output::ElectionStarted);
        self.state.detector.search_began(now);
        election.set_round_trip(self.state.detector.round_trip().min(self.state.silence_max() / 2));
        election.look(now, self.state.own_history());
    }

    /// Another server has sent a notification.
    pub(super) fn notified(&mut self, now: Now, from: Sid, heard: &Notification, proof: &Proof) -> Outcome {
        if self.election.is_none() {
            return Ok(());
        }
        let members = self.state.members.parse(heard);
        let mut is_behind = false;
        let mut is_member = false;
        if let Some(members) = &members {
            self.learn_members(now, from, heard, proof, members)?;
            is_member = proof.standing(from, self.state.membership()) == Standing::Member;
            is_behind = is_member && self.state.note_witness(from, members, heard.committed.as_ref());
        }
        let Some(election) = &mut self.election else { return Ok(()) };
        let is_looking = matches!(self.role, Role::Looking { .. });
        if is_looking && heard.state == ElectionState::Leading && self.state.holds_back_from(heard) {
            election.avoid(from, now.instant + self.state.avoid_time());
        }
        let membership = self.state.membership();
        match proof.standing(from, membership) {
            // The quorums do not count an ID without an entry.
            Standing::Member | Standing::Unlisted => election.receive(now, from, heard, membership),
            Standing::OtherHost => election.answer(now, from, heard, membership),
        }
        let Role::Leading(leader) = &self.role else { return Ok(()) };
        if is_member && leader.waits_for_better_candidate(&self.state, from, heard) {
            return Err(Leave::for_newer_data(from, self.state.avoid_time()));
        }
        // L2: the next election may find a better leader.
        if is_behind && leader.epoch().is_none() {
            return Err(Leave::because(format!("server {} has acknowledged writes that this server lacks", from.0)));
        }
        Ok(())
    }

    /// While this server looks for a leader, it learns of other members from notifications. If newer ones are committed, the
    /// election begins again with them (election.md 6).
    fn learn_members(
        &mut self,
        now: Now,
        from: Sid,
        heard: &Notification,
        proof: &Proof,
        members: &Ensemble,
    ) -> Outcome {
        self.state.note_config(from, proof, members);
        if self.state.is_foreign(heard.committed.as_ref()) {
            return Ok(());
        }
        self.state.learn_hosts(from, proof, members);
        let Role::Looking { .. } = self.role else { return Ok(()) };
        let Some(election) = &mut self.election else { return Ok(()) };
        let is_news = self.state.adopt_members(now, from, proof, members);
        self.state.learn_candidates(from, proof, members, heard.second_members().as_ref());
        if !is_news {
            return Ok(());
        }
        if self.state.snapshots.has_unlogged {
            return Err(Leave::because("this server has become a voter, and has to write its database to disk first"));
        }
        election.look(now, self.state.own_history());
        Ok(())
    }

    /// Lets the election take a step. If that decides it, this server takes its new role.
    pub(super) fn elect(&mut self, now: Now) {
        let Some(election) = &mut self.election else { return };
        election.call_missing_voters(now, self.state.membership());
        let is_looking = matches!(self.role, Role::Looking { .. });
        let elected = if is_looking { election.step(now, self.state.quorums()) } else { None };
        while let Some((sid, notification)) = election.poll_send() {
            let committed = Some(self.state.committed_history());
            self.state.outbox.push(Output::Notify(sid, Notification { committed, ..notification }));
        }
        if let Some(leader) = elected {
            debug!(leader = leader.0, round = election.round(), "the election is decided");
            self.state.outbox.after_log(Output::ElectionEnded);
            self.state.detector.search_ended(now);
            let timeout = self.state.init_limit();
            self.take_role(now, leader, timeout);
        }
    }

    /// Takes a role without an election, because the last leader has named its successor.
    fn take_over(&mut self, now: Now, HandOver { successor, stopping }: HandOver) {
        let Some(election) = &mut self.election else { return };
        let mut expected = self.state.membership().voters();
        expected.retain(|sid| Some(*sid) != stopping);
        election.hand_over(successor, self.state.own_history(), expected, self.state.membership());
        // The servers that were told to follow connect at once.
        let timeout = self.state.join_timeout(self.state.ticks(SUCCESSOR_TIMEOUT_TICKS).max(self.state.silence_max()));
        self.take_role(now, successor, timeout);
        if let Role::Following(learner) = &mut self.role {
            learner.is_successor = true;
        }
    }

    /// Leads or follows. A leader's quorum has to connect within `timeout`.
    fn take_role(&mut self, now: Now, leader: Sid, timeout: Millis) {
        if let Role::Looking { read_only: Some(_), .. } = self.role {
            self.state.abort_unheld();
            self.report_looking();
        }
        self.role = if leader == self.state.me() {
            Role::Leading(Box::new(Leader::begin(&mut self.state, now, timeout)))
        } else {
            let features = self.election.as_ref().map(|election| election.features_of(leader)).unwrap_or_default();
            Role::Following(Box::new(Learner::begin(&mut self.state, now, leader, features)))
        };
    }

    /// Serves the held clients again, if this server has begun an epoch.
    pub(super) fn resume_as_leader(&mut self, now: Now) -> Outcome {
        match &mut self.role {
            Role::Leading(leader) if !self.state.clients.held.is_empty() => leader.resume_clients(&mut self.state, now),
            _ => Ok(()),
        }
    }

    /// Ends a role that is waiting for something that can no longer happen.
    pub(super) fn check_support(&mut self, now: Now) -> Outcome {
        match (&mut self.role, &mut self.election) {
            (Role::Leading(leader), Some(election)) => leader.check_support(&self.state, now, election),
            (Role::Following(learner), Some(election)) => {
                learner.check_support(&self.state, election)?;
                learner.pre_vote(&mut self.state, now, election)
            }
            (_, _) => Ok(()),
        }
    }
}
