//! The state that a server keeps across roles. Each subject has a file here, with its state and the methods that change it.

mod cards;
mod connections;
mod data_limit;
mod divergence;
mod edited_files;
mod failure_detector;
mod held;
mod log;
mod losses;
mod members;
mod oracle;
mod pauses;
mod repair;
mod snapshot_schedule;
mod snapshots;
mod unloading;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use self::cards::CardSource;
use self::connections::ConnectedClients;
pub(super) use self::connections::{ServiceMode, is_claim};
pub use self::data_limit::VoterTooSmall;
use self::divergence::Provenance;
use self::failure_detector::FailureDetector;
pub(super) use self::held::{HeldSession, Upstream};
use self::log::LogTail;
pub use self::log::ProposalSizes;
pub(super) use self::log::txn_age;
use self::losses::Losses;
pub(super) use self::losses::{MissingWrites, servers};
use self::members::Members;
pub use self::oracle::OracleAnswer;
use self::pauses::Pauses;
pub use self::repair::RepairState;
use self::repair::Repairs;
pub(crate) use self::repair::TreeTrust;
use self::snapshot_schedule::{SnapshotConfig, SnapshotSchedule};
use self::snapshots::Snapshots;
use super::config::PeerConfig;
use super::local_sessions::LocalSessions;
use super::outbox::Outbox;
use super::role_status::{MoveVerdict, RoleStatus};
use super::{Output, RecoveredState};
use crate::backoff::Backoff;
use crate::config::QuorumConfig;
use crate::database::pipeline::SharedDatabase;
use crate::database::storage::epochs::{EpochFile, Epochs};
use crate::replication::zab::{History, MemberCard, MoveRequest};
use crate::time::{Millis, Now};
use crate::wire::ids::{Epoch, LinkId, SessionId, Sid};

/// A leader that could not be joined is avoided for at least this multiple of the wait for a better vote.
const AVOID_FINALIZE_WAITS: u64 = 5;
/// The longest interval between heartbeats.
const HEARTBEAT_MAX: Millis = Millis(250);
/// At least this many heartbeats fit into `peerTimeoutMs`, and into the shortest session timeout.
const HEARTBEATS_PER_TIMEOUT: u64 = 6;

/// What a server keeps in every role.
#[derive(Debug)]
pub(super) struct PeerState {
    pub(super) config: PeerConfig,
    pub(super) database: SharedDatabase,
    pub(super) log: LogTail,
    pub(super) snapshots: Snapshots,
    pub(super) clients: ConnectedClients,
    pub(super) members: Members,
    /// The last known card of each server.
    cards: BTreeMap<Sid, MemberCard>,
    /// For each successor, the hand-overs to it that this server has begun by itself.
    pub(super) attempts: BTreeMap<Sid, Backoff>,
    /// See [`RoleStatus::move_verdict`].
    move_verdict: Option<MoveVerdict>,
    /// How many roles have ended since the start.
    pub(super) ended_roles: u64,
    pub(super) provenance: Provenance,
    pub(super) losses: Losses,
    repairs: Repairs,
    pub(super) pauses: Pauses,
    pub(super) detector: FailureDetector,
    pub(super) epochs: Epochs,
    /// The newest epoch that a member had accepted while this server led with an older one.
    pub(super) promised: Epoch,
    /// Whether this observer has refused an older epoch. It then tells the leader itself, which an observer master would not do.
    pub(super) has_later_epoch: bool,
    /// The epoch of this server's last attempt to lead, if it was not claimed, and no other leader has offered it since.
    pub(super) unused_epoch: Option<Epoch>,
    /// How many epoch files are being written, and logs truncated. No new role begins before that is done.
    disk_work: usize,
    next_link: u64,
    pub(super) random: fastrand::Rng,
    pub(super) disk_full: bool,
    pub(super) stopping: bool,
    /// The last status that was reported.
    pub(super) role_status: RoleStatus,
    pub(super) outbox: Outbox,
}

impl PeerState {
    pub(super) fn new(config: PeerConfig, recovered_state: RecoveredState, now: Now) -> Self {
        let RecoveredState {
            database,
            history,
            durable,
            replayed_txns,
            epochs,
            committed,
            record,
            consent,
            has_accepted_loss,
        } = recovered_state;
        let ensemble = config.ensemble.as_ref();
        let origin = fastrand::Rng::with_seed(config.seed).u64(..);
        // A standalone server has no learners to keep txns for.
        let recent = History::new(if ensemble.is_some() { config.settings.quorum.commit_log_count } else { 0 });
        database.write().configure(Arc::clone(&config.settings));
        let mut peer = Self {
            log: LogTail::new(recent.keep_at_most(config.limits.history_bytes_max), history, durable),
            snapshots: Snapshots::new(SnapshotSchedule::new(
                SnapshotConfig::of(&config.settings),
                replayed_txns,
                config.seed,
            )),
            clients: ConnectedClients::new(SessionId::first(config.sid, now.wall.unix_millis().unsigned_abs(), origin)),
            members: Members::new(ensemble.map(|ensemble| ensemble.membership.clone())),
            provenance: Provenance::new(durable.zxid(), record),
            random: fastrand::Rng::with_seed(config.seed),
            cards: BTreeMap::new(),
            attempts: BTreeMap::new(),
            move_verdict: None,
            ended_roles: 0,
            losses: Losses::new(consent, has_accepted_loss),
            repairs: Repairs::default(),
            pauses: Pauses::default(),
            detector: FailureDetector::default(),
            config,
            database,
            epochs,
            promised: 0,
            has_later_epoch: false,
            unused_epoch: None,
            disk_work: 0,
            next_link: 0,
            disk_full: false,
            stopping: false,
            role_status: RoleStatus::default(),
            outbox: Outbox::default(),
        };
        peer.note_committed(committed);
        peer.recover_voters_with_data();
        peer.doubt_outdated_record();
        peer.infer_committed();
        peer.recover_members(now);
        peer.fit_data_limit_to_tree();
        peer
    }

    pub(super) const fn me(&self) -> Sid {
        self.config.sid
    }

    /// The settings that only a member of an ensemble uses.
    pub(super) fn quorum(&self) -> &QuorumConfig {
        &self.config.settings.quorum
    }

    /// The local sessions for a new role, if they are enabled.
    pub(super) fn take_local_sessions(&mut self) -> Option<LocalSessions> {
        if self.config.ensemble.is_none() || !self.quorum().local_sessions {
            return None;
        }
        let of_last_role = self.clients.held.local.take();
        Some(of_last_role.unwrap_or_else(|| LocalSessions::new(self)))
    }

    /// `peerTimeoutMs`: the least that [`PeerState::silence_max`] can be.
    pub(super) fn peer_timeout(&self) -> Millis {
        if self.config.ensemble.is_none() {
            return HEARTBEATS_PER_TIMEOUT * HEARTBEAT_MAX;
        }
        Millis(self.quorum().peer_timeout_ms).min(self.sync_limit())
    }

    /// The shortest session timeout for which leases are renewed in time.
    fn shortest_session_timeout(&self) -> Millis {
        self.config.session_timeouts().min.duration().max(self.config.settings.tick() / 4)
    }

    /// The interval between heartbeats.
    pub(super) fn heartbeat_interval(&self) -> Millis {
        let shortest_timeout = self.peer_timeout().min(self.shortest_session_timeout());
        (shortest_timeout / HEARTBEATS_PER_TIMEOUT).clamp(Millis(1), HEARTBEAT_MAX)
    }

    /// A server that handles no input for longer than this, although it has asked for ticks, was paused.
    pub(super) fn input_gap_max(&self) -> Millis {
        (self.peer_timeout() / 3).clamp(Millis(2), 2 * HEARTBEAT_MAX)
    }

    /// How long a leader that could not be joined is passed over: long enough for the others to elect another one.
    pub(super) fn avoid_time(&self) -> Millis {
        self.config.settings.tick().max(AVOID_FINALIZE_WAITS * self.finalize_wait())
    }

    /// How long an election waits for better votes.
    pub(super) fn finalize_wait(&self) -> Millis {
        self.config.ensemble.as_ref().map_or(Millis::ZERO, |ensemble| ensemble.election.finalize_wait)
    }

    pub(super) fn ticks(&self, ticks: u32) -> Millis {
        self.config.settings.tick() * u64::from(ticks)
    }

    /// `initLimit`: how long a learner may be silent until it is synchronised (zab.md 2).
    pub(super) fn init_limit(&self) -> Millis {
        self.ticks(self.quorum().init_limit)
    }

    /// `syncLimit`: how long a learner may be silent once it is synchronised.
    pub(super) fn sync_limit(&self) -> Millis {
        self.ticks(self.quorum().sync_limit)
    }

    /// An epoch file is written.
    pub(super) fn epoch_written(&mut self, file: EpochFile, epoch: Epoch) {
        self.disk_work_done();
        assert!(epoch >= self.epochs.accepted, "{file:?} epoch {epoch} breaks a promise: {:?}", self.epochs);
        match file {
            EpochFile::Accepted => self.epochs.accepted = epoch,
            EpochFile::Current => {
                assert!(epoch == self.epochs.accepted, "epoch {epoch} is joined and not accepted: {:?}", self.epochs);
                self.epochs.current = epoch;
            }
        }
    }

    /// Reports this server's role.
    pub(super) fn report_status(&mut self, mut role_status: RoleStatus) {
        if role_status.epoch > 0
            && let Some(reason) = self.why_tree_is_withheld()
        {
            role_status.serves = false;
            role_status.no_service = Some(reason);
        }
        if role_status.is_writable() != self.role_status.is_writable() {
            self.restart_timeline(role_status.is_writable());
        }
        self.role_status = RoleStatus {
            membership: self.members.membership.clone(),
            ensemble_id: self.provenance.record.epochs.ensemble_id(),
            cards: self.cards.clone(),
            is_cut_off: self.detector.cut_off_since.is_some(),
            link_tests: self.detector.link_tests.clone(),
            ended_roles: self.ended_roles,
            move_verdict: self.move_verdict.clone(),
            ..role_status
        };
        self.outbox.push(Output::RoleStatus(Arc::new(self.role_status.clone())));
    }

    /// Resumes or interrupts the timeline, which decides which txns are too old to be replayed to persistent watches. Sessions
    /// cannot expire while this server does not serve or stands still, so that time does not age a txn.
    pub(super) fn restart_timeline(&self, serves: bool) {
        let mut database = self.database.write();
        let last = database.last_zxid();
        if serves {
            database.timeline.resume(last, self.pauses.last_input_at());
        } else {
            database.timeline.interrupt();
        }
    }

    /// Reports what became of a move of the leader that was asked for here.
    pub(super) fn report_verdict(&mut self, request: MoveRequest, successor: Result<Sid, String>) {
        let number = self.move_verdict.as_ref().map_or(0, |last| last.number) + 1;
        self.move_verdict = Some(MoveVerdict { number, request, successor });
        self.report_status(self.role_status.clone());
    }

    pub(super) fn new_link(&mut self) -> LinkId {
        self.next_link += 1;
        LinkId(self.next_link)
    }

    /// Begins work on disk. [`PeerState::disk_work_done`] has to follow.
    pub(super) fn disk_work(&mut self, output: Output) {
        self.disk_work += 1;
        self.outbox.after_log(output);
    }

    pub(super) const fn disk_work_done(&mut self) {
        self.disk_work = self.disk_work.saturating_sub(1);
    }

    /// Whether no work on disk is under way that a new role has to wait for, except for the log.
    pub(super) fn is_disk_work_done(&self) -> bool {
        let awaits_snapshot = self.snapshots.is_installing() || self.snapshots.delays_truncation();
        self.disk_work == 0 && !awaits_snapshot && self.has_tree()
    }

    /// Whether everything that this server has begun to write is on disk.
    pub(super) fn is_settled(&self) -> bool {
        self.is_disk_work_done() && !self.snapshots.has_unlogged && self.is_log_synced()
    }
}
