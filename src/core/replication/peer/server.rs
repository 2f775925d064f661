//! `QuorumPeer`: holds a server's current role and dispatches inputs to it.

use std::sync::Arc;

use super::config::PeerConfig;
use super::following::{Learner, Observers, Truncation};
use super::leading::Leader;
use super::leave::{HandOver, Leave, Outcome};
use super::local_sessions::LocalSessions;
use super::no_service::NoService;
use super::read_only::ReadOnlyService;
use super::role_status::{ExpirySets, PeerCounters};
use super::standalone::Standalone;
use super::state::{PeerState, ServiceMode};
use super::write_coordinator::WriteCoordinator;
use super::{Input, OracleAnswer, Output, RecoveredState, StateMachine};
use crate::database::pipeline::{ClientConnection, DatabaseBuilder, SessionRequest, WriteRequest};
use crate::database::session::Sessions;
use crate::replication::zab::{Election, ElectionConfig, MoveRequest};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{LinkId, SessionId, Zxid};

/// One server: standalone, or a member of an ensemble.
#[derive(Debug)]
pub struct QuorumPeer {
    pub(super) state: PeerState,
    /// `None` on a standalone server.
    pub(super) election: Option<Election>,
    pub(super) role: Role,
    /// When a server that has to stop no longer waits for requests in flight.
    stop_by: Option<Instant>,
    pub(super) no_service: NoService,
    /// A snapshot that an operator restores. It replaces the database once nothing is in flight.
    pub(super) to_restore: Option<Box<DatabaseBuilder>>,
    /// How many snapshots were restored.
    pub(super) restored: u64,
}

/// The role of a server. Each role owns the data that only it needs.
#[derive(Debug)]
pub(super) enum Role {
    /// The last role has ended. Everything that it has logged has to be synced before the next role begins (ZOOKEEPER-4712).
    WindingUp {
        /// The next role does not begin before this time.
        not_before: Instant,
        /// The successor that the last leader has named. It leads without an election.
        hand_over: Option<HandOver>,
    },
    /// It looks for a leader. If that takes long, it may serve read-only clients.
    Looking { read_only_at: Option<Instant>, read_only: Option<Box<ReadOnlyService>> },
    /// It has no ensemble.
    Standalone(Box<Standalone>),
    /// It leads an ensemble.
    Leading(Box<Leader>),
    /// It follows a leader, as a follower or an observer.
    Following(Box<Learner>),
}

/// Who handles the learners of a server.
enum LearnerMaster<'a> {
    Leader(&'a mut Leader),
    ObserverMaster(&'a mut Observers),
    Nobody,
}

impl Role {
    /// What orders writes, on a standalone server or a leader that serves.
    pub(super) fn coordinator_mut(&mut self) -> Option<&mut WriteCoordinator> {
        match self {
            Self::Standalone(standalone) => Some(&mut standalone.coordinator),
            Self::Leading(leader) => leader.coordinator_mut(),
            Self::Following(_) | Self::WindingUp { .. } | Self::Looking { .. } => None,
        }
    }

    fn master(&mut self) -> LearnerMaster<'_> {
        match self {
            Self::Leading(leader) => LearnerMaster::Leader(leader),
            Self::Following(learner) => {
                learner.observers_mut().map_or(LearnerMaster::Nobody, LearnerMaster::ObserverMaster)
            }
            Self::Standalone(_) | Self::WindingUp { .. } | Self::Looking { .. } => LearnerMaster::Nobody,
        }
    }
}

/// How long a server that has to stop waits for requests in flight.
const STOP_TIMEOUT: Millis = Millis(2000);

impl QuorumPeer {
    /// A server with the state that was recovered from disk.
    #[must_use]
    pub fn new(config: PeerConfig, recovered_state: RecoveredState, now: Now) -> Self {
        let state = PeerState::new(config, recovered_state, now);
        let observer_writes = state.quorum().observer_writes;
        let sync_limit = state.sync_limit();
        let election = state.config.ensemble.as_ref().map(|ensemble| {
            Election::new(state.me(), ElectionConfig { observer_writes, sync_limit, ..ensemble.election })
        });
        let mut peer = Self {
            state,
            election,
            role: Role::WindingUp { not_before: now.instant, hand_over: None },
            stop_by: None,
            no_service: NoService::default(),
            to_restore: None,
            restored: 0,
        };
        if peer.election.is_some() {
            peer.report_looking();
            peer.look(now);
            peer.elect(now);
        } else {
            // Only a member of an ensemble joins epochs.
            let has_data_of_a_member = peer.state.epochs.current > 0;
            if has_data_of_a_member {
                peer.state.provenance.forks_after = Some(peer.state.log.last);
            }
            match Standalone::begin(&mut peer.state, now) {
                Ok(standalone) => {
                    peer.role = Role::Standalone(Box::new(standalone));
                    peer.state.begin_due_snapshot();
                }
                Err(leave) => peer.state.outbox.push(Output::Fail(leave.reason)),
            }
        }
        peer
    }

    /// The global sessions, on the server that tracks them: the leader or a standalone server.
    #[must_use]
    pub fn sessions(&self) -> Option<&Sessions> {
        match &self.role {
            Role::Standalone(standalone) => Some(&standalone.coordinator.sessions),
            Role::Leading(leader) => leader.coordinator().map(|coordinator| &coordinator.sessions),
            Role::WindingUp { .. } | Role::Looking { .. } | Role::Following(_) => None,
        }
    }

    /// The size that the tree must not exceed, as far as this server knows, bytes.
    #[must_use]
    pub fn data_bytes_max(&self) -> u64 {
        self.state.data_bytes_max()
    }

    /// The size of the leader's txns that wait in memory while a snapshot is written or the log is truncated, bytes.
    #[must_use]
    pub fn sync_backlog_bytes(&self) -> usize {
        if let Role::Following(learner) = &self.role { learner.backlog_bytes(&self.state) } else { 0 }
    }

    /// False while the tree is dropped from memory to make room for its replacement.
    #[must_use]
    pub const fn has_tree(&self) -> bool {
        self.state.has_tree()
    }

    /// The numbers that reports show beside the [`RoleStatus`](super::RoleStatus).
    #[must_use]
    pub fn report(&self) -> PeerCounters {
        PeerCounters {
            local_sessions: self.local_sessions().map_or(0, |local| local.sessions().len()),
            proposal_bytes: self.state.log.proposal_bytes,
            pending_syncs: match &self.role {
                Role::Leading(leader) => leader.pending_syncs(),
                Role::Standalone(_) | Role::Following(_) | Role::WindingUp { .. } | Role::Looking { .. } => 0,
            },
        }
    }

    /// The sessions by expiry time.
    #[must_use]
    pub fn expiry_sets(&self) -> ExpirySets {
        ExpirySets {
            tracked: self.sessions().map(Sessions::expiry_sets),
            local: self.local_sessions().map(|local| local.sessions().expiry_sets()),
        }
    }

    fn local_sessions(&self) -> Option<&LocalSessions> {
        match &self.role {
            Role::Standalone(standalone) => standalone.coordinator.local.as_ref(),
            Role::Leading(leader) => leader.coordinator()?.local.as_ref(),
            Role::Following(learner) => learner.clients()?.local.as_ref(),
            Role::Looking { read_only, .. } => read_only.as_ref().map(|read_only| &read_only.local),
            Role::WindingUp { .. } => None,
        }
    }

    /// `srst`: resets the sizes of proposals.
    pub const fn reset_report(&mut self) {
        self.state.log.proposal_bytes = None;
    }

    /// The last txn in the log that is known to be committed. The server needs it at its next start, so it must hold for good.
    /// An observer that keeps no log names none: its disk may still have a log that ends with txns which were never committed. Nor
    /// does a member whose history another may replace (rule D4 of docs/internals/replication.md).
    #[must_use]
    pub fn known_committed(&self) -> Zxid {
        let is_replaceable = self.election.is_some() && self.state.database.read().tree().is_untouched();
        if self.state.has_current_files() && !is_replaceable {
            self.state.provenance.known_committed
        } else {
            Zxid::ZERO
        }
    }

    /// The last txn that is known to be committed.
    #[must_use]
    pub const fn committed(&self) -> Zxid {
        self.state.log.committed
    }

    /// Whether this server works with a quorum, and has logged a txn that is not committed yet.
    #[must_use]
    pub fn awaits_commit(&self) -> bool {
        self.state.role_status.mode.has_quorum() && self.state.log.last > self.state.log.committed
    }

    /// Whether a server that has to stop has finished what it has accepted. On a full disk it cannot finish the rest, and no
    /// client has received a response to those writes.
    #[must_use]
    pub fn is_idle(&self, now: Now) -> bool {
        let is_done = match &self.role {
            Role::Standalone(_) => self.state.log.in_flight.is_empty(),
            Role::Leading(leader) => leader.can_stop(&self.state),
            Role::Following(_) | Role::WindingUp { .. } | Role::Looking { .. } => true,
        };
        is_done || self.state.disk_full || self.stop_by.is_some_and(|at| now.instant >= at)
    }

    /// Checks the invariants of a leader or a learner, and of the local sessions in any role. They hold between any two inputs.
    /// It is for tests: a server never calls it.
    ///
    /// # Panics
    /// If an invariant is broken.
    pub fn check_role_invariants(&self) {
        match &self.role {
            Role::Leading(leader) => leader.check_invariants(&self.state),
            Role::Following(learner) => learner.check_invariants(&self.state),
            Role::Standalone(_) | Role::WindingUp { .. } | Role::Looking { .. } => {}
        }
        if let Some(local) = self.local_sessions() {
            local.sessions().check_invariants();
        }
    }

    fn dispatch(&mut self, now: Now, input: Input) -> Outcome {
        match input {
            Input::Connect(connection, request) => self.connect(now, &connection, &request)?,
            Input::Writes(requests) => self.writes(now, requests)?,
            Input::Disconnected(connection) => {
                if let Some(connection) = self.state.clients.connections.remove(connection) {
                    self.disconnected(&connection);
                }
            }
            Input::Durable(durable) => {
                self.state.log_synced(now, durable);
                match &mut self.role {
                    Role::Standalone(_) => self.state.commit(self.state.log.durable.zxid()),
                    Role::Leading(leader) => leader.log_synced(&mut self.state, now),
                    Role::Following(learner) => learner.log_synced(&mut self.state, now),
                    Role::WindingUp { .. } | Role::Looking { .. } => {}
                }
            }
            Input::DiskFull { is_full } => self.disk_full(now, is_full)?,
            Input::SnapshotSent { snapshot, is_complete } => {
                let learner = self.state.end_walk(snapshot);
                if !is_complete && let Some(link) = learner {
                    self.close_learner(link, "the snapshot could not be sent");
                }
            }
            Input::SnapshotWritten { snapshot, durable } => {
                self.state.snapshot_written(snapshot, durable);
                if let Role::Following(learner) = &mut self.role {
                    learner.snapshot_written(&mut self.state, now)?;
                }
            }
            Input::LogFileFull => self.state.outbox.after_log(Output::RollLog),
            Input::EpochWritten(file, epoch) => {
                self.state.epoch_written(file, epoch);
                match &mut self.role {
                    Role::Leading(leader) => leader.epoch_written(&mut self.state, now, file)?,
                    Role::Following(learner) => learner.epoch_written(&mut self.state, now, file, epoch),
                    Role::Standalone(_) | Role::WindingUp { .. } | Role::Looking { .. } => {}
                }
            }
            Input::LearnerConnected(link, proof) => match self.role.master() {
                LearnerMaster::Leader(leader) => leader.learner_connected(&mut self.state, now, link, proof),
                LearnerMaster::ObserverMaster(master) => master.connected(&mut self.state, now, link, proof),
                LearnerMaster::Nobody => self.state.outbox.close_learner(link),
            },
            Input::LearnerProved(link, proof) => match self.role.master() {
                LearnerMaster::Leader(leader) => leader.learner_proved(&mut self.state, now, link, proof),
                LearnerMaster::ObserverMaster(master) => master.proved(&mut self.state, link, proof),
                LearnerMaster::Nobody => {}
            },
            Input::LearnerAtConfiguredAddress(link) => {
                if let Role::Leading(leader) = &mut self.role {
                    leader.note_configured_address(link);
                }
            }
            Input::FromLearner(link, packets) => match &mut self.role {
                Role::Leading(leader) => leader.learner_packets(&mut self.state, now, link, packets)?,
                Role::Following(learner) => learner.observer_packets(&mut self.state, now, link, packets),
                Role::Standalone(_) | Role::WindingUp { .. } | Role::Looking { .. } => {}
            },
            Input::SnapshotProgress(link) => match self.role.master() {
                LearnerMaster::Leader(leader) => leader.snapshot_progress(&self.state, now, link),
                LearnerMaster::ObserverMaster(master) => master.snapshot_progress(now, link),
                LearnerMaster::Nobody => {}
            },
            Input::LearnerGone(link) => match self.role.master() {
                LearnerMaster::Leader(leader) => leader.learner_gone(&mut self.state, link),
                LearnerMaster::ObserverMaster(master) => master.gone(&mut self.state, link),
                LearnerMaster::Nobody => {}
            },
            Input::LogRead(link, txns) => match self.role.master() {
                LearnerMaster::Leader(leader) => leader.log_read(&mut self.state, link, txns),
                LearnerMaster::ObserverMaster(master) => master.log_read(&mut self.state, link, txns),
                LearnerMaster::Nobody => {}
            },
            Input::LeaderConnected(link) => {
                if let Role::Following(learner) = &mut self.role {
                    learner.leader_connected(&mut self.state, now, link);
                }
            }
            Input::FromLeader(link, messages) => {
                if let Role::Following(learner) = &mut self.role {
                    learner.leader_messages(&mut self.state, now, link, messages)?;
                }
            }
            Input::LeaderGone(link) => {
                if let Role::Following(learner) = &mut self.role {
                    learner.leader_gone(&mut self.state, now, link)?;
                }
            }
            Input::LeaderUnreadable(link, reason) => {
                if let Role::Following(learner) = &self.role {
                    learner.leader_unreadable(link, &reason)?;
                }
            }
            Input::Truncated(Some(reloaded)) => {
                self.state.take_truncated(now, *reloaded);
                self.truncated(now, Truncation::Done)?;
            }
            Input::LogTruncated(Some(durable)) => {
                self.state.log_truncated(now, durable);
                self.truncated(now, Truncation::Done)?;
            }
            Input::Truncated(None) | Input::LogTruncated(None) => self.truncated(now, Truncation::Impossible)?,
            Input::Notified(from, notification, proof) => self.notified(now, from, &notification, &proof)?,
            Input::Reachable { server, is_reachable } => {
                self.state.members.set_at_configured_address(server, false);
                match &mut self.election {
                    Some(election) if is_reachable => election.connected(server, self.state.membership()),
                    Some(election) => election.unreachable(server),
                    None => {}
                }
            }
            Input::ElectionAtConfiguredAddress(server) => self.state.members.set_at_configured_address(server, true),
            Input::LinkTested(server, result) => {
                self.state.detector.link_tests.insert(server, result);
                self.state.report_status(self.state.role_status.clone());
            }
            Input::PeerInputPaused => {
                self.state.pauses.note_pause(now);
                self.state.detector.backlogged_at = Some(now.instant);
            }
            Input::Restore(load) => self.restore(load)?,
            Input::Oracle(answer) => self.oracle_answered(now, answer)?,
            Input::Announce(card) => self.announce(*card),
            Input::NewSettings(new) => self.change_settings(*new),
            Input::CloseSession(session) => self.close_session(now, session)?,
            Input::MoveLeader(wanted) => {
                self.move_leader(now, MoveRequest { asker: self.state.me(), wanted, is_dry_run: false })
            }
            Input::CheckLeaderMove(wanted) => {
                self.move_leader(now, MoveRequest { asker: self.state.me(), wanted, is_dry_run: true })
            }
            Input::Tick => self.tick(now)?,
            Input::Stop => {
                self.state.stopping = true;
                self.stop_by = Some(now.instant + STOP_TIMEOUT);
            }
        }
        Ok(())
    }

    fn close_learner(&mut self, link: LinkId, reason: &str) {
        match self.role.master() {
            LearnerMaster::Leader(leader) => leader.close(&mut self.state, link, reason),
            LearnerMaster::ObserverMaster(master) => master.close(&mut self.state, link, reason),
            LearnerMaster::Nobody => {}
        }
    }

    fn connect(&mut self, now: Now, connection: &Arc<ClientConnection>, request: &SessionRequest) -> Outcome {
        let state = &mut self.state;
        if state.withholds_tree() || state.detector.cut_off_since.is_some() {
            state.outbox.abort_client(connection);
            return Ok(());
        }
        // Apache closes the session's connection first (client-protocol.md 3.2), which would let any client disconnect any other.
        let has_secret = state.database.read().session_passwords().has_secret();
        if has_secret && request.session != SessionId::NONE && !state.has_password(request) {
            self.state.outbox.refuse_client(connection, ServiceMode::ReadWrite.flag_for(request));
            return Ok(());
        }
        connection.set_accepts_read_only(request.read_only == Some(true));
        if request.session != SessionId::NONE && self.election.is_some() {
            connection.require_claim();
        }
        state.abort_held(request.session);
        match &mut self.role {
            Role::Standalone(standalone) => standalone.coordinator.connect(state, now, connection, request)?,
            Role::Leading(leader) => leader.connect(state, now, connection, request)?,
            Role::Following(learner) => learner.connect(state, now, connection, request),
            Role::Looking { read_only: Some(read_only), .. } => read_only.connect(state, now, connection, request),
            Role::WindingUp { .. } | Role::Looking { .. } => self.state.outbox.abort_client(connection),
        }
        Ok(())
    }

    fn writes(&mut self, now: Now, mut requests: Vec<WriteRequest>) -> Outcome {
        self.state.defer_held_writes(&mut requests);
        match &mut self.role {
            Role::Standalone(standalone) => standalone.writes(&mut self.state, now, requests),
            Role::Leading(leader) => leader.writes(&mut self.state, now, requests),
            Role::Following(learner) => {
                learner.writes(&mut self.state, now, requests);
                Ok(())
            }
            Role::Looking { read_only: Some(read_only), .. } => {
                read_only.writes(&mut self.state, now, requests);
                Ok(())
            }
            Role::WindingUp { .. } | Role::Looking { .. } => {
                self.state.outbox.drop_requests(&requests);
                Ok(())
            }
        }
    }

    fn truncated(&mut self, now: Now, truncation: Truncation) -> Outcome {
        self.state.disk_work_done();
        let Role::Following(learner) = &mut self.role else { return Ok(()) };
        learner.truncated(&mut self.state, now, truncation)
    }

    /// Whether this server has to notice its own pauses: it expires sessions, or judges the silence of other servers.
    fn watches_time(&self) -> bool {
        let has_sessions = |sessions: Option<&Sessions>| sessions.is_some_and(|sessions| !sessions.is_empty());
        let judges_silence = self.state.role_status.epoch > 0 || matches!(self.role, Role::Following(_));
        if judges_silence {
            return true;
        }
        // The expiry of a global session is a txn, which a full disk cannot take.
        let expires_global_sessions = has_sessions(self.sessions()) && !self.state.disk_full;
        expires_global_sessions || has_sessions(self.local_sessions().map(LocalSessions::sessions))
    }

    /// A client's connection is gone. On a leader, a global session keeps it as its owner until the client has connected again. So
    /// late requests on a still older connection are refused.
    fn disconnected(&mut self, connection: &Arc<ClientConnection>) {
        let session = connection.lock().session();
        let local = match &mut self.role {
            Role::Following(learner) => {
                let Some(clients) = learner.clients_mut() else { return };
                clients.disconnected(session, connection.id);
                clients.local.as_mut()
            }
            Role::Looking { read_only, .. } => read_only.as_mut().map(|read_only| &mut read_only.local),
            role => role.coordinator_mut().and_then(|coordinator| coordinator.local.as_mut()),
        };
        if let Some(local) = local {
            local.disconnected(session, connection.id);
        }
    }

    /// A standalone server waits for space on its disk. A member of an ensemble ends its role: it cannot log, so it cannot
    /// acknowledge anything.
    fn disk_full(&mut self, now: Now, full: bool) -> Outcome {
        let was_full = std::mem::replace(&mut self.state.disk_full, full);
        if was_full
            && !full
            && let Some(coordinator) = self.role.coordinator_mut()
        {
            coordinator.space_returned(&self.state, now);
        }
        self.state.database.write().timeline.interrupt();
        if full && matches!(self.role, Role::Leading(_) | Role::Following(_)) {
            let reason = if self.state.losses.is_keeping_txns {
                super::no_service::NO_ROOM_TO_KEEP
            } else {
                "the disk of dataDir or dataLogDir is full"
            };
            return Err(Leave::because(reason));
        }
        Ok(())
    }

    fn oracle_answered(&mut self, now: Now, answer: OracleAnswer) -> Outcome {
        let has_changed_quorums = self.state.note_oracle(now, answer);
        if has_changed_quorums && let Role::Leading(leader) = &mut self.role {
            return leader.oracle_changed(&mut self.state, now);
        }
        Ok(())
    }

    fn tick(&mut self, now: Now) -> Outcome {
        self.explain_no_service(now);
        self.state.report_repairs(now);
        self.state.expire_held(now);
        match &mut self.role {
            Role::Standalone(standalone) => standalone.coordinator.tick(&mut self.state, now, |_| true),
            Role::Leading(leader) => leader.tick(&mut self.state, now),
            Role::Following(learner) => learner.tick(&mut self.state, now),
            Role::Looking { read_only_at, read_only } => {
                if let Some(read_only) = read_only {
                    read_only.local.expire(&mut self.state, now);
                } else if read_only_at.is_some_and(|at| at <= now.instant) {
                    *read_only = Some(Box::new(ReadOnlyService::begin(&mut self.state, now)));
                }
                Ok(())
            }
            Role::WindingUp { .. } => Ok(()),
        }
    }

    /// Lets the role handle an input. An error ends the role.
    fn handle_in_role(&mut self, now: Now, input: Input) -> Outcome {
        self.dispatch(now, input)?;
        self.check_support(now)?;
        self.resume_as_leader(now)
    }

    /// Does what is due after every input.
    fn settle(&mut self, now: Now) {
        match &mut self.role {
            Role::Standalone(standalone) => standalone.apply(&mut self.state, now),
            Role::Leading(leader) => {
                if leader.needs_review(&self.state) {
                    leader.commit(&mut self.state, now);
                    leader.update_voters_with_data(&mut self.state);
                }
                leader.confirm(&mut self.state, now);
                leader.apply(&mut self.state, now);
                leader.hand_over(&mut self.state, now);
                leader.send_proposals(&mut self.state);
                leader.announce_flush(&mut self.state);
            }
            Role::Following(learner) => learner.apply(&mut self.state, now),
            Role::WindingUp { .. } if self.election.is_none() => self.try_restore(now),
            Role::WindingUp { .. } => self.try_look(now),
            Role::Looking { .. } => {}
        }
        self.elect(now);
        self.state.outbox.send_packets();
        self.state.snapshots.note_time(now);
        self.state.begin_due_snapshot();
        let epoch = match &self.role {
            Role::Leading(leader) => leader.epoch(),
            Role::Following(learner) => learner.epoch(),
            Role::Standalone(_) | Role::WindingUp { .. } | Role::Looking { .. } => None,
        };
        if let Some(election) = &mut self.election {
            self.state.update_detector(now);
            self.no_service.note(now, epoch.is_some());
            if let Some(epoch) = epoch {
                election.epoch_began(epoch);
            }
        }
    }
}

impl StateMachine for QuorumPeer {
    fn handle(&mut self, now: Now, input: Input) {
        let gap_max = if self.watches_time() { Some(self.state.input_gap_max()) } else { None };
        if self.state.pauses.note_input(now, gap_max) {
            self.state.restart_timeline(self.state.role_status.is_writable());
        }
        // No input may be handled under an answer of the oracle that has expired.
        let has_oracle_expired = self.state.members.oracle_answer.is_some_and(|answer| answer.has_expired(now));
        if has_oracle_expired && !matches!(input, Input::Oracle(_)) {
            self.handle(now, Input::Oracle(OracleAnswer::No));
        }
        if let Err(leave) = self.handle_in_role(now, input) {
            if self.election.is_some() || self.to_restore.is_some() {
                self.wind_up(now, leave);
            } else {
                self.state.outbox.push(Output::Fail(leave.reason));
            }
        }
        self.settle(now);
    }

    fn wake_clients(&mut self) {
        self.state.outbox.wake.drain(..).for_each(std::task::Waker::wake);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.state.outbox.poll()
    }

    fn next_deadline(&self) -> Option<Instant> {
        let election = self.election.as_ref().and_then(Election::next_deadline);
        let role = match &self.role {
            Role::Standalone(standalone) => standalone.coordinator.next_deadline(&self.state),
            Role::Leading(leader) => Some(leader.next_deadline(&self.state)),
            Role::Following(learner) => learner.next_deadline(&self.state),
            Role::WindingUp { not_before, .. } if self.election.is_some() && self.state.is_settled() => {
                Some(*not_before)
            }
            Role::WindingUp { .. } => None,
            Role::Looking { read_only_at, read_only: None } => *read_only_at,
            Role::Looking { read_only: Some(read_only), .. } => read_only.local.next_deadline(&self.state),
        };
        // Regular ticks let a longer gap between two inputs show that the process stood still.
        let pulse = if self.watches_time() {
            Some(self.state.pauses.last_input_at() + self.state.input_gap_max() / 2)
        } else {
            None
        };
        let held = self.state.clients.held.next_deadline();
        let snapshot = self.state.snapshots.next_deadline();
        [election, role, pulse, held, snapshot, self.stop_by, self.no_service.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }
}
