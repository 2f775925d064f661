//! The sans-I/O core of a server: a state machine that turns inputs into outputs. Nothing here blocks, reads a clock or touches a
//! file.
//!
//! A server has one role at a time. A standalone server serves at once. A member of an ensemble looks for a leader, then leads
//! or follows. When that role ends, it winds up (everything that it has logged is synced), and looks for a leader again:
//!
//! ```text
//!                ┌──► leading     discovery ─► establishment ─► broadcast
//! looking ───────┤
//!    ▲           └──► following   connecting ─► handshake ─► synchronisation ─► serving
//!    │                        │
//! winding up ◄────────────────┘   the quorum or the leader is lost
//! ```

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod backups;
mod config;
mod database_loader;
mod file_damage;
mod following;
mod leading;
mod learner_clients;
mod learner_handler;
mod learner_sync;
mod leave;
mod local_sessions;
mod no_service;
mod operator;
mod outbox;
mod read_only;
mod role_change;
mod role_status;
mod server;
mod standalone;
mod state;
mod succession;
mod write_coordinator;

use std::sync::Arc;

pub use backups::{HistoryExtent, LogProgress};
use bytes::Bytes;
pub use config::{EnsembleConfig, PeerConfig, PeerLimits, ReloadedSettings};
pub use database_loader::{DatabaseLoader, DigestCounts};
pub(crate) use file_damage::can_be_repaired;
pub use file_damage::{ExpectedFiles, MemberFiles};
pub use role_status::{ExpirySets, LearnerStatus, LinkTest, Mode, MoveVerdict, PeerCounters, RoleStatus};
pub use server::QuorumPeer;

pub use self::state::{OracleAnswer, ProposalSizes, RepairState, VoterTooSmall};
use crate::database::pipeline::{ClientConnection, DatabaseBuilder, SessionRequest, SharedDatabase, WriteRequest};
use crate::database::storage::Durable;
use crate::database::storage::consent::{AcceptedLoss, Consent};
use crate::database::storage::epochs::{EpochFile, Epochs};
use crate::database::storage::repair::RepairStep;
use crate::database::storage::snapshot::SnapshotDigest;
use crate::replication::zab::{
    EnsembleRecord, LeaderMessage, LoggedTxn, MemberCard, Membership, Notification, Packet, Proof,
};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{ConnectionId, Epoch, LinkId, SessionId, Sid, SnapshotId, Zxid};

/// Everything that can happen to a server.
#[derive(Debug)]
pub enum Input {
    /// A client has connected and asks for a session.
    Connect(Arc<ClientConnection>, SessionRequest),
    /// Writes and syncs of clients. Those of one connection are in the order in which it received them.
    Writes(Vec<WriteRequest>),
    /// A client's connection is gone.
    Disconnected(ConnectionId),
    /// The log is synced up to this txn.
    Durable(Durable),
    /// The log, or another file that a role needs, begins or ceases to wait for space on its disk.
    DiskFull {
        /// Whether it waits now.
        is_full: bool,
    },
    /// [`Output::SnapshotToLearner`] is done.
    SnapshotSent {
        /// The id from [`SnapshotStart::snapshot`].
        snapshot: SnapshotId,
        /// Whether all of it was sent.
        is_complete: bool,
    },
    /// [`Output::WriteSnapshot`] is done.
    SnapshotWritten {
        /// The id from [`SnapshotStart::snapshot`].
        snapshot: SnapshotId,
        /// Up to where the file is synced. `None`: there is no file.
        durable: Option<Durable>,
    },
    /// The log file has reached its size limit, so a new one has to begin.
    LogFileFull,
    /// Another server has sent a notification on the election port.
    Notified(Sid, Notification, Proof),
    /// The election port of another server can be reached, or cannot any more.
    Reachable {
        /// The other server.
        server: Sid,
        /// Whether it can be reached now.
        is_reachable: bool,
    },
    /// The present election connection of a server has an address in its `server.N` entry.
    ElectionAtConfiguredAddress(Sid),
    /// The test of another voter's ports has a new result.
    LinkTested(Sid, LinkTest),
    /// A learner has connected to the quorum port, or to `observerMasterPort`.
    LearnerConnected(LinkId, Proof),
    /// A learner's certificate proves other hosts than before, because names have been resolved.
    LearnerProved(LinkId, Proof),
    /// The next FOLLOWERINFO or OBSERVERINFO comes from an address in the `server.N` entry of the `myid` in it.
    LearnerAtConfiguredAddress(LinkId),
    /// Packets from a learner. While a large one arrives, the list is empty.
    FromLearner(LinkId, Vec<Packet>),
    /// A learner has received more of its snapshot.
    SnapshotProgress(LinkId),
    /// A learner's connection is gone.
    LearnerGone(LinkId),
    /// [`Output::Dial`] has reached the leader.
    LeaderConnected(LinkId),
    /// What the leader has sent. While a snapshot or a large packet arrives, the list is empty.
    FromLeader(LinkId, Vec<LeaderMessage>),
    /// The leader was not reached, or its connection is gone.
    LeaderGone(LinkId),
    /// The connection to the leader was closed, because what it has sent cannot be decoded, for this reason.
    LeaderUnreadable(LinkId, String),
    /// Packets of other servers are not read until this server's disk has caught up. So their silence means nothing.
    PeerInputPaused,
    /// [`Output::WriteEpoch`] is done.
    EpochWritten(EpochFile, Epoch),
    /// [`Output::Truncate`] or [`Output::Reload`] is done: the database in the files. `None`: they cannot be truncated there.
    Truncated(Option<Box<ReloadedDatabase>>),
    /// [`Output::TruncateLog`] is done: the new end of the log. `None`: the files on disk do not allow it.
    LogTruncated(Option<Durable>),
    /// [`Output::ReadLog`] is done. `None`: the log does not go back far enough, or the txns are too many.
    LogRead(LinkId, Option<Vec<LoggedTxn>>),
    /// An operator restores a snapshot: it replaces this server's database. Members of an ensemble ignore this.
    Restore(Box<DatabaseBuilder>),
    /// The oracle was asked. Only a member of an ensemble with `oraclePath` gets this.
    Oracle(OracleAnswer),
    /// This server's own card, which it passes on to the other members: at the start, and whenever it changes.
    Announce(Box<MemberCard>),
    /// The configuration was reloaded, or the shared settings have changed.
    NewSettings(Box<ReloadedSettings>),
    /// An operator closes a global session, or a local session of this server. Nothing reports the result: a global session
    /// leaves the database. The request is lost if this server has no leader or the leader changes, and may be repeated.
    CloseSession(SessionId),
    /// An operator wants this server to lead, or the best one besides the leader. [`RoleStatus::move_verdict`] reports what the
    /// leader says.
    MoveLeader(Option<Sid>),
    /// Like [`Input::MoveLeader`], but the leader only says what it would do.
    CheckLeaderMove(Option<Sid>),
    /// Time has passed.
    Tick,
    /// The server has to stop: it accepts no more writes, and finishes those that it has accepted.
    Stop,
}

/// An action that the I/O layer performs for the server. The event loop executes outputs in order; `outbox.rs` has the rules for
/// it.
#[derive(Debug)]
pub enum Output {
    /// Append these records to the log, and sync it. Completion is reported with [`Input::Durable`].
    Append(Vec<LoggedTxn>),
    /// Begin a new log file with the next record.
    RollLog,
    /// Write a snapshot file: this is its beginning, and a tree walk yields the rest. Completion is reported with
    /// [`Input::SnapshotWritten`].
    WriteSnapshot(SnapshotStart),
    /// Remove all txns and snapshots above this zxid, except the snapshot that was just written: it holds the leader's
    /// database, which has replaced them. This has to be done before anything else is appended.
    DiscardAbove(Zxid),
    /// Change files for a repair.
    Repair(RepairStep),
    /// Add a loss to the file `acceptedLosses`.
    RecordLoss(AcceptedLoss),
    /// Write an epoch file. Completion is reported with [`Input::EpochWritten`].
    WriteEpoch(EpochFile, Epoch),
    /// Write the file `ensembleRecord`.
    WriteEnsembleRecord(Box<EnsembleRecord>),
    /// Remove the txns after this one from the log, and load the database that is left. Completion is reported with
    /// [`Input::Truncated`].
    Truncate(Zxid),
    /// Remove the txns after this one from the log. The database has applied none of them. Completion is reported with
    /// [`Input::LogTruncated`].
    TruncateLog(Zxid),
    /// Load the database from the files again, or stop if they end before this txn. Completion is reported with
    /// [`Input::Truncated`].
    Reload(Zxid),
    /// Read txns from the log for a learner. Completion is reported with [`Input::LogRead`].
    ReadLog {
        /// The connection of the learner.
        link: LinkId,
        /// Only txns after this one are read. The log has to begin at or before it.
        after: Zxid,
        /// Only txns before this one are read.
        before: Zxid,
    },
    /// Send a notification to another server on the election port.
    Notify(Sid, Notification),
    /// The members have changed: write them to disk before anything else is appended, and use the new addresses.
    MembershipChanged(Box<Membership>),
    /// Accept learners at this port and at no other, and close all earlier connections of learners.
    Listen(Option<LearnerPort>),
    /// Send these bytes to a learner.
    ToLearner(LinkId, Vec<u8>),
    /// Send these bytes to a learner between any two packets, ahead of those that still wait. They keep their order among themselves.
    UrgentToLearner(LinkId, Vec<u8>),
    /// Send a snapshot to a learner: SNAP, this beginning, what a tree walk yields, and the signature. It keeps its place among
    /// the packets before and after it. Completion is reported with [`Input::SnapshotSent`].
    SnapshotToLearner(LinkId, SnapshotStart),
    /// From now on, these bytes are a sign of life for this learner. Send them while the event loop is busy with one long txn, between
    /// any two packets.
    SignOfLifeForLearner(LinkId, Vec<u8>),
    /// Close a learner's connection.
    CloseLearner(LinkId),
    /// Warn the operator that two servers have the same `myid`.
    DuplicateMyid {
        /// Their `myid`.
        sid: Sid,
        /// The connection of the server that follows.
        serves: LinkId,
        /// The connection of the server that came later, and waits.
        waits: LinkId,
    },
    /// Connect to a server, to learn from it. An earlier connection is closed. Completion is reported with
    /// [`Input::LeaderConnected`], or with [`Input::LeaderGone`] if TCP has not connected in time.
    Dial {
        /// The id for the new connection.
        link: LinkId,
        /// The server to connect to.
        server: Sid,
        /// Which of its ports.
        port: LearnerPort,
        /// How long TCP may take to connect.
        timeout: Millis,
    },
    /// Send these bytes to the leader.
    ToLeader(LinkId, Vec<u8>),
    /// Like [`Output::SignOfLifeForLearner`], for the leader.
    SignOfLifeForLeader(LinkId, Vec<u8>),
    /// Close the connection to the leader.
    CloseLeader(LinkId),
    /// A session has expired.
    SessionExpired(SessionId),
    /// This server's role has changed, or what reports show of it.
    RoleStatus(Arc<RoleStatus>),
    /// An election has begun.
    ElectionStarted,
    /// The election has chosen a leader. Once this server serves, [`Output::RoleStatus`] tells it.
    ElectionEnded,
    /// The server cannot go on. The process has to report this reason and end.
    Fail(String),
}

/// What an [`Output`] does with files. Such outputs wait for each other, and no other output waits for them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileWork {
    /// It hands work to the log or to a thread of its own.
    Starts,
    /// It waits for the disk.
    Blocks,
}

impl Output {
    /// `None` if it touches no file.
    #[must_use]
    pub const fn file_work(&self) -> Option<FileWork> {
        match self {
            Self::Append(_) | Self::RollLog | Self::WriteSnapshot(_) | Self::ReadLog { .. } => Some(FileWork::Starts),
            Self::DiscardAbove(_)
            | Self::Repair(_)
            | Self::RecordLoss(_)
            | Self::WriteEpoch(..)
            | Self::WriteEnsembleRecord(_)
            | Self::Truncate(_)
            | Self::TruncateLog(_)
            | Self::Reload(_)
            | Self::MembershipChanged(_) => Some(FileWork::Blocks),
            Self::Notify(..)
            | Self::Listen(_)
            | Self::ToLearner(..)
            | Self::UrgentToLearner(..)
            | Self::SnapshotToLearner(..)
            | Self::CloseLearner(_)
            | Self::DuplicateMyid { .. }
            | Self::Dial { .. }
            | Self::ToLeader(..)
            | Self::CloseLeader(_)
            | Self::SessionExpired(_)
            | Self::RoleStatus(_)
            | Self::ElectionStarted
            | Self::ElectionEnded
            | Self::SignOfLifeForLearner(..)
            | Self::SignOfLifeForLeader(..)
            | Self::Fail(_) => None,
        }
    }
}

/// The port at which a server accepts learners.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LearnerPort {
    /// The quorum port of a leader.
    Quorum,
    /// `observerMasterPort` of a follower, from which observers may learn instead.
    ObserverMaster,
}

/// The beginning of a snapshot. A tree walk yields the rest.
#[derive(Debug)]
pub struct SnapshotStart {
    /// Identifies the snapshot and its tree walk.
    pub snapshot: SnapshotId,
    /// The last txn in the snapshot, which also names the file.
    pub zxid: Zxid,
    /// The tree's digest; `None` if digests are off.
    pub digest: Option<SnapshotDigest>,
    /// The encoded sessions and ACL table.
    pub head: Vec<u8>,
    /// Whether a member logs and applies no txn until the file is written, because its log does not lead to this database. Such a
    /// file is written at full speed, and tried again until the disk has space.
    pub blocks_txns: bool,
}

/// The database that is left after the log was truncated.
#[derive(Debug)]
pub struct ReloadedDatabase {
    /// The database.
    pub load: DatabaseBuilder,
    /// The last txns, as many as are kept in memory, oldest first.
    pub history: Vec<LoggedTxn>,
    /// The last txn. Everything up to it is synced.
    pub durable: Durable,
}

/// What a server has recovered from disk when it starts.
#[derive(Debug)]
pub struct RecoveredState {
    /// The database.
    pub database: SharedDatabase,
    /// The last txns, as many as are kept in memory, oldest first.
    pub history: Vec<LoggedTxn>,
    /// The last txn in the log, all of which is synced; -1 if the database is lost.
    pub durable: Durable,
    /// How many txns were replayed on the snapshot. They count towards the next snapshot.
    pub replayed_txns: u64,
    /// The content of the epoch files. A standalone server only learns from it that its data are a member's.
    pub epochs: Epochs,
    /// The last txn that was known to be committed when the server stopped. More may be.
    pub committed: Zxid,
    /// The content of the file `ensembleRecord`; `None` if it is damaged.
    pub record: Option<EnsembleRecord>,
    /// What is left of the operator's consent to a loss.
    pub consent: Consent,
    /// Whether the start has given up txns with that consent.
    pub has_accepted_loss: bool,
}

/// How the event loop drives a server.
pub trait StateMachine {
    /// Handles one input completely. Its outputs wait in [`StateMachine::poll_output`].
    fn handle(&mut self, now: Now, input: Input);
    /// Takes the next output.
    fn poll_output(&mut self) -> Option<Output>;
    /// Wakes the tasks of the client connections that have something to send.
    fn wake_clients(&mut self);
    /// When [`Input::Tick`] is due.
    fn next_deadline(&self) -> Option<Instant>;
}

/// The log record of a txn.
type TxnRecord = Bytes;
