//! Snapshots that are being written or sent, and replacing the database by another one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::PeerState;
use super::divergence::TopZnodes;
use super::snapshot_schedule::SnapshotSchedule;
use crate::database::pipeline::{Database, DatabaseBuilder, ForwardedRequests, InFlight};
use crate::database::storage::Durable;
use crate::replication::peer::role_status::Mode;
use crate::replication::peer::{Output, ReloadedDatabase, SnapshotStart};
use crate::replication::zab::{HistoryState, LoggedTxn};
use crate::time::{Instant, Now};
use crate::wire::ids::{LinkId, SnapshotId, Zxid};

/// A database that has replaced this server's, and is being written to disk.
#[derive(Clone, Copy, Debug)]
struct Installing {
    /// The snapshot that it is written to.
    snapshot: SnapshotId,
    /// The last txn in the log before the database was replaced.
    logged_before: Zxid,
    /// Whether this server has kept no log so far.
    was_unlogged: bool,
}

/// The snapshots of a server. It writes one file at a time, and sends to any number of learners beside that.
#[derive(Debug)]
pub(crate) struct Snapshots {
    pub(super) schedule: SnapshotSchedule,
    /// The snapshot for the file that is being written.
    file: Option<SnapshotId>,
    /// The learners that are being sent a snapshot, by the id of the snapshot.
    transfers: BTreeMap<SnapshotId, LinkId>,
    installing: Option<Installing>,
    /// The truncation that waits until the snapshot file has its final name, and so can be found and removed.
    truncation: Option<Zxid>,
    /// Set while the tree is dropped from memory: what a leader's snapshot is compared with.
    pub(super) unloaded: Option<TopZnodes>,
    /// This server was an observer without a log, and has become a voter. Its database has to go to disk before it votes.
    pub(crate) has_unlogged: bool,
}

impl Snapshots {
    pub(super) const fn new(schedule: SnapshotSchedule) -> Self {
        Self {
            schedule,
            file: None,
            transfers: BTreeMap::new(),
            installing: None,
            truncation: None,
            unloaded: None,
            has_unlogged: false,
        }
    }

    /// Notes the time, after each input.
    pub(crate) fn note_time(&mut self, now: Now) {
        self.schedule.note_time(now.instant);
    }

    /// When a snapshot becomes due without another txn.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.schedule.next_deadline()
    }

    /// Whether a snapshot is due, and no other file is being written.
    pub(super) const fn can_begin_due(&self) -> bool {
        self.schedule.is_due() && self.file.is_none()
    }

    /// Begins to walk the tree for a file. An input tells the end of the walk. `None` while another file is being written.
    fn begin_file_walk(&mut self, database: &mut Database) -> Option<SnapshotStart> {
        if self.unloaded.is_some() {
            return None;
        }
        let mut head = Vec::new();
        let snapshot = database.begin_snapshot(&mut head)?;
        self.file = Some(snapshot);
        Some(SnapshotStart {
            snapshot,
            zxid: database.last_zxid(),
            digest: database.snapshot_digest(),
            head,
            blocks_txns: false,
        })
    }

    /// Begins to walk the tree for a learner. An input tells the end of the walk.
    pub(crate) fn begin_transfer(&mut self, database: &mut Database, link: LinkId) -> SnapshotStart {
        let mut head = Vec::new();
        let snapshot = database.begin_transfer(&mut head);
        self.transfers.insert(snapshot, link);
        SnapshotStart {
            snapshot,
            zxid: database.last_zxid(),
            digest: database.snapshot_digest(),
            head,
            blocks_txns: false,
        }
    }

    /// How many snapshots are being sent to learners.
    pub(crate) fn transfers(&self) -> usize {
        self.transfers.len()
    }

    /// Whether a snapshot file is being written. Until it has its final name, nothing may be truncated or replaced.
    pub(crate) const fn is_writing_file(&self) -> bool {
        self.file.is_some()
    }

    /// Whether a truncation waits for the snapshot file.
    pub(crate) const fn delays_truncation(&self) -> bool {
        self.truncation.is_some()
    }

    /// Whether a database that has replaced this server's is not on disk yet.
    pub(crate) const fn is_installing(&self) -> bool {
        self.installing.is_some()
    }
}

impl PeerState {
    /// If this server serves and a snapshot is due, begins it without waiting for the next txn.
    pub(crate) fn begin_due_snapshot(&mut self) {
        if !self.snapshots.schedule.is_due() {
            return;
        }
        let in_service = self.role_status.epoch > 0 || self.role_status.mode == Mode::Standalone;
        if in_service && self.snapshots.file.is_none() && self.keeps_log() {
            let database = Arc::clone(&self.database);
            let _snapshot = self.begin_file(&mut database.write());
        }
    }

    /// Begins to write a snapshot file. Returns its id; `None` while another one is being written.
    pub(crate) fn begin_file(&mut self, database: &mut Database) -> Option<SnapshotId> {
        let start = self.snapshots.begin_file_walk(database)?;
        Some(self.write_file(start))
    }

    /// Begins to write a snapshot file of a database that the log does not lead to. Returns its id.
    ///
    /// A standalone server does not wait for space, because a restart brings back the database that the operator wanted to
    /// replace, and with it the service.
    fn begin_installing(&mut self) -> Option<SnapshotId> {
        let start = self.snapshots.begin_file_walk(&mut self.database.write())?;
        Some(self.write_file(SnapshotStart { blocks_txns: self.members.membership.is_some(), ..start }))
    }

    fn write_file(&mut self, start: SnapshotStart) -> SnapshotId {
        let snapshot = start.snapshot;
        self.snapshots.schedule.begun();
        self.outbox.after_log(Output::RollLog);
        self.outbox.after_log(Output::WriteSnapshot(start));
        snapshot
    }

    /// Begins a snapshot that the caller writes to a file.
    pub(crate) fn begin_asked(&mut self) -> Option<SnapshotStart> {
        // While the log is being truncated, the database is about to be replaced.
        if !self.is_disk_work_done() {
            return None;
        }
        let database = Arc::clone(&self.database);
        let start = self.snapshots.begin_file_walk(&mut database.write())?;
        self.snapshots.schedule.begun();
        self.outbox.after_log(Output::RollLog);
        Some(start)
    }

    /// A tree walk has ended. Returns the learner that it was for, unless the tree has been replaced.
    pub(crate) fn end_walk(&mut self, snapshot: SnapshotId) -> Option<LinkId> {
        self.database.write().end_snapshot(snapshot);
        if self.snapshots.file == Some(snapshot) {
            self.snapshots.file = None;
        }
        self.snapshots.transfers.remove(&snapshot)
    }

    /// A snapshot file is written, or could not be written.
    pub(crate) fn snapshot_written(&mut self, snapshot: SnapshotId, durable: Option<Durable>) {
        let _no_learner = self.end_walk(snapshot);
        if durable.is_none() {
            self.snapshots.schedule.failed();
        }
        if let Some(last) = self.snapshots.truncation.take() {
            self.truncate_database(last);
        }
        let Some(installing) = self.snapshots.installing else { return };
        if installing.snapshot != snapshot {
            return;
        }
        match durable {
            Some(durable) => {
                self.snapshots.installing = None;
                self.installed(&installing, durable);
            }
            None => self.outbox.push(Output::Fail("cannot write the replacement database to disk".to_owned())),
        }
    }

    /// Whether the files are those of this server's history. After a time without a log, that takes a complete snapshot.
    pub(crate) fn has_current_files(&self) -> bool {
        self.keeps_log() && !self.snapshots.installing.as_ref().is_some_and(|installing| installing.was_unlogged)
    }

    fn installed(&mut self, installing: &Installing, durable: Durable) {
        self.log.durable = durable;
        if !installing.was_unlogged {
            // R8: no start loads the old tree again.
            self.set_suspicion(None);
        }
        if installing.logged_before > self.log.last {
            // These txns were never committed. After a restart, they must not be replayed on the leader's database.
            self.outbox.after_log(Output::DiscardAbove(self.log.last));
        }
    }

    /// If this server was an observer without a log and has become a voter, it writes its database to disk. That waits until no
    /// older snapshot is being written.
    pub(crate) fn write_unlogged(&mut self, now: Now) {
        if !self.wants_log() {
            self.snapshots.has_unlogged = false;
        }
        if self.snapshots.has_unlogged && self.snapshots.file.is_none() {
            self.apply_log(now);
            let snapshot = self.begin_installing();
            self.snapshots.installing = snapshot.map(|snapshot| Installing {
                snapshot,
                logged_before: self.log.durable.zxid(),
                was_unlogged: true,
            });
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
            // The new history may use the same zxids for txns that are not committed yet.
            self.provenance.known_committed = Zxid::ZERO;
            self.log.committed = Zxid::ZERO;
            // After a crash, the txns of the old history must not be replayed on the new snapshot.
            self.outbox.after_log(Output::DiscardAbove(Zxid::ZERO));
        }
        self.install(now, load, Vec::new());
        if !self.keeps_log() {
            self.set_suspicion(None);
            return;
        }
        let snapshot = self.begin_installing();
        self.snapshots.installing =
            snapshot.map(|snapshot| Installing { snapshot, logged_before, was_unlogged: false });
    }

    /// Removes the txns after `last` from the files, and loads the database again. That also happens if the role ends first.
    pub(crate) fn truncate_database(&mut self, last: Zxid) {
        if self.snapshots.is_writing_file() {
            self.snapshots.truncation = Some(last);
            return;
        }
        self.unload_large_tree();
        self.disk_work(Output::Truncate(last));
    }

    /// The log was truncated, and this database is left.
    pub(crate) fn take_truncated(&mut self, now: Now, restored: ReloadedDatabase) {
        self.install(now, restored.load, restored.history);
        self.log.durable = restored.durable;
    }

    /// Replaces the database, and drops the txns that it has not applied.
    fn install(&mut self, now: Now, load: DatabaseBuilder, history: Vec<LoggedTxn>) {
        self.abort_all_held();
        self.clients.forwarded = ForwardedRequests::default();
        self.log.in_flight = InFlight::default();
        self.log.last = load.last_zxid();
        self.log.history.clear();
        for (zxid, body) in history {
            self.log.history.push(zxid, body);
        }
        self.snapshots.file = None;
        self.snapshots.unloaded = None;
        self.snapshots.transfers.clear();
        self.database.write().install(load);
        self.snapshots.schedule.resize(self.database.read().tree().snapshot_bytes());
        self.reload_members(now);
    }
}
