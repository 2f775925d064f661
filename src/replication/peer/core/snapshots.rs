//! Snapshots that are being written or sent, and replacing the database by another one.

use std::sync::Arc;
use std::task::Waker;

use super::Core;
use super::snapshot_schedule::SnapshotSchedule;
use crate::database::pipeline::{Database, DatabaseBuilder};
use crate::database::storage::Durable;
use crate::replication::peer::role_status::Mode;
use crate::replication::peer::{Output, ReloadedDatabase, SnapshotStart};
use crate::replication::zab::{HistoryState, LoggedTxn};
use crate::wire::ids::{LinkId, Now, Zxid};

/// The snapshot for which the tree is being walked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WalkFor {
    /// A snapshot file on disk.
    File,
    /// A snapshot for a learner.
    Learner(LinkId),
}

/// A database that has replaced this server's, and is being written to disk.
#[derive(Debug)]
struct Installing {
    walk: u64,
    /// The last txn in the log before that.
    logged_before: Zxid,
}

/// The snapshots of a server. The tree is walked for one of them at a time.
#[derive(Debug)]
pub(crate) struct Snapshots {
    pub(super) schedule: SnapshotSchedule,
    walk: Option<(u64, WalkFor)>,
    installing: Option<Installing>,
    /// This server was an observer without a log, and has become a voter. Its database has to go to disk before it votes.
    pub(crate) has_unlogged: bool,
}

impl Snapshots {
    pub(super) const fn new(schedule: SnapshotSchedule) -> Self {
        Self { schedule, walk: None, installing: None, has_unlogged: false }
    }

    /// Whether a snapshot is due, and the tree is free to be walked.
    pub(super) const fn can_begin_due(&self) -> bool {
        self.schedule.is_due() && self.walk.is_none()
    }

    /// Begins to walk the tree for a snapshot. An input tells the end of the walk. `None` while another walk is under way.
    pub(crate) fn begin_walk(&mut self, database: &mut Database, whom: WalkFor) -> Option<SnapshotStart> {
        let mut head = Vec::new();
        let walk = database.begin_snapshot(&mut head)?;
        self.walk = Some((walk, whom));
        Some(SnapshotStart { walk, zxid: database.last_zxid(), digest: database.snapshot_digest(), head })
    }

    /// Whether a snapshot is being sent to a learner.
    pub(crate) const fn walks_for_learner(&self) -> bool {
        matches!(self.walk, Some((_, WalkFor::Learner(_))))
    }

    /// Whether a snapshot file is being written. Until it has its final name, nothing may be truncated or replaced.
    pub(crate) const fn is_writing_file(&self) -> bool {
        matches!(self.walk, Some((_, WalkFor::File)))
    }

    /// Whether a database that has replaced this server's is not on disk yet.
    pub(crate) const fn is_installing(&self) -> bool {
        self.installing.is_some()
    }
}

impl Core {
    /// If this server serves and a snapshot is due, begins it without waiting for the next txn.
    pub(crate) fn begin_due_snapshot(&mut self) {
        if !self.snapshots.schedule.is_due() {
            return;
        }
        let in_service = self.role_status.epoch > 0 || self.role_status.mode == Mode::Standalone;
        if in_service && self.snapshots.walk.is_none() && self.keeps_log() {
            let database = Arc::clone(&self.database);
            let _walk = self.begin_file(&mut database.write());
        }
    }

    /// Begins to write a snapshot file. Returns the number of its tree walk; `None` while the tree is walked for another
    /// snapshot.
    pub(crate) fn begin_file(&mut self, database: &mut Database) -> Option<u64> {
        let start = self.snapshots.begin_walk(database, WalkFor::File)?;
        let walk = start.walk;
        self.snapshots.schedule.begun();
        self.outbox.after_log(Output::RollLog);
        self.outbox.after_log(Output::WriteSnapshot(start));
        Some(walk)
    }

    /// Begins a snapshot that the caller writes to a file.
    pub(crate) fn begin_asked(&mut self) -> Option<SnapshotStart> {
        // While the log is being truncated, the database is about to be replaced.
        if !self.is_free() {
            return None;
        }
        let database = Arc::clone(&self.database);
        let start = self.snapshots.begin_walk(&mut database.write(), WalkFor::File)?;
        self.snapshots.schedule.begun();
        self.outbox.after_log(Output::RollLog);
        Some(start)
    }

    /// A tree walk has ended. Returns its snapshot, unless the tree has been replaced.
    pub(crate) fn end_walk(&mut self, number: u64) -> Option<WalkFor> {
        self.database.write().end_snapshot(number);
        self.snapshots.walk.take_if(|(walk, _)| *walk == number).map(|(_, whom)| whom)
    }

    /// A snapshot file is written, or could not be written.
    pub(crate) fn snapshot_written(&mut self, number: u64, durable: Option<Durable>) {
        let _this_file = self.end_walk(number);
        if let Some(installing) = self.snapshots.installing.take_if(|installing| installing.walk == number) {
            match durable {
                Some(durable) => self.installed(&installing, durable),
                None => self.outbox.push(Output::Fail("cannot write the replacement database to disk".to_owned())),
            }
        }
    }

    fn installed(&mut self, installing: &Installing, durable: Durable) {
        self.log.durable = durable;
        if installing.logged_before > self.log.last {
            // These txns were never committed. After a restart, they must not be replayed on the leader's database.
            self.outbox.after_log(Output::DiscardAbove(self.log.last));
        }
    }

    /// If this server was an observer without a log and has become a voter, it writes its database to disk. That waits until no
    /// older snapshot is being written.
    pub(crate) fn write_unlogged(&mut self, now: Now, wake: &mut Vec<Waker>) {
        self.snapshots.has_unlogged &= self.wants_log();
        if self.snapshots.has_unlogged && self.snapshots.walk.is_none() {
            let _nobody_is_connected = self.apply(now, self.log.last, &[], wake);
            let database = Arc::clone(&self.database);
            let walk = self.begin_file(&mut database.write());
            self.snapshots.installing = walk.map(|walk| Installing { walk, logged_before: self.log.durable.zxid() });
            self.snapshots.has_unlogged = self.snapshots.installing.is_none();
        }
    }

    /// Another database replaces this server's. It is written to disk before anything is logged after it.
    pub(crate) fn take_over(&mut self, now: Now, load: DatabaseBuilder) {
        let before = match &self.snapshots.installing {
            Some(earlier) => earlier.logged_before,
            // The remains of a lost or replaced database may have any zxid.
            None if self.provenance.state != HistoryState::Known => Zxid(i64::MAX),
            None => self.log.last,
        };
        let logged_before = before.max(self.log.last);
        if self.provenance.state == HistoryState::Replaceable {
            self.provenance.known_committed = Zxid::ZERO;
        }
        self.install(now, load, Vec::new());
        if !self.keeps_log() {
            return;
        }
        let database = Arc::clone(&self.database);
        let walk = self.begin_file(&mut database.write());
        self.snapshots.installing = walk.map(|walk| Installing { walk, logged_before });
    }

    /// The log was truncated, and this database is left.
    pub(crate) fn take_truncated(&mut self, now: Now, restored: ReloadedDatabase) {
        self.install(now, restored.load, restored.history);
        self.log.durable = restored.durable;
    }

    /// Replaces the database. Nothing is in flight, and no client is connected.
    fn install(&mut self, now: Now, load: DatabaseBuilder, history: Vec<LoggedTxn>) {
        self.log.last = load.last_zxid();
        self.log.history.clear();
        history.into_iter().for_each(|(zxid, body)| self.log.history.push(zxid, body));
        self.snapshots.walk = None;
        self.database.write().install(load);
        self.reload_members(now);
    }
}
