//! Snapshots on request, and the replacement of the database by a snapshot that an operator restores.
//!
//! Only a standalone server restores a snapshot: its own log is the quorum. It finishes pending disk work as at the end of any
//! role, writes the new database to disk with a zxid above all txns in its log, and only then serves again.

use super::leave::{Leave, Outcome};
use super::role_status::Mode;
use super::server::{QuorumPeer, Role};
use super::standalone::Standalone;
use super::{Output, SnapshotStart};
use crate::database::pipeline::DatabaseBuilder;
use crate::replication::zab::EpochHistory;
use crate::time::Now;
use crate::wire::ids::Zxid;

/// How far the txns in a server's log are committed and applied.
#[derive(Clone, Copy, Debug)]
pub struct LogProgress {
    /// The last txn that is known to be committed.
    pub committed: Zxid,
    /// The last txn in the database.
    pub applied: Zxid,
}

/// How far the history of a server reaches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryExtent {
    /// The last committed txn that the database has applied, or the beginning of the current epoch.
    pub applied: Zxid,
    /// Everything up to here is on this server's disk, in the log or in a snapshot.
    pub durable: Zxid,
    /// The epochs of the history.
    pub epochs: EpochHistory,
}

impl QuorumPeer {
    /// How far this server's history reaches; `None` while it does not serve, or if it keeps nothing on disk.
    #[must_use]
    pub fn history_extent(&self) -> Option<HistoryExtent> {
        let role_status = &self.state.role_status;
        let serves = role_status.serves || role_status.mode == Mode::Standalone;
        if !serves || !self.writes_snapshots() {
            return None;
        }
        // A follower's tree has the epoch's zxid only after the first txn of the epoch.
        let applied = self.state.database.read().last_zxid().max(Zxid::new(role_status.epoch, 0));
        Some(HistoryExtent {
            applied,
            durable: self.state.log.durable.zxid(),
            epochs: self.state.provenance.record.epochs.clone(),
        })
    }

    /// Everything up to here is committed and on this server's disk.
    #[must_use]
    pub fn committed_on_disk(&self) -> Zxid {
        self.state.log.committed.min(self.state.log.durable.zxid())
    }

    /// Begins a snapshot that the caller writes to a file, and then reports with
    /// [`Input::SnapshotWritten`](super::Input::SnapshotWritten). `None`: this server cannot write one, or not now.
    #[must_use]
    pub fn begin_snapshot(&mut self) -> Option<SnapshotStart> {
        if self.writes_snapshots() { self.state.begin_asked() } else { None }
    }

    /// From now on a snapshot is due after `bytes` of txns at the latest, so that the logs fit on the disk. Returns `None` if
    /// this server keeps nothing on disk.
    pub fn limit_log(&mut self, bytes: u64) -> Option<LogProgress> {
        self.state.limit_log(bytes);
        if !self.state.keeps_log() {
            return None;
        }
        Some(LogProgress {
            committed: self.state.provenance.known_committed,
            applied: self.state.database.read().last_zxid(),
        })
    }

    /// Begins a snapshot because the log waits for space, unless the snapshot at `newest` has everything. Returns whether one
    /// has begun.
    pub fn snapshot_for_space(&mut self, newest: Zxid) -> bool {
        self.state.has_only_committed_txns() && self.snapshot_after(newest)
    }

    /// Begins a snapshot because a file is missing, unless the snapshot at `newest` has everything. Returns whether one has begun.
    ///
    /// Without a role, the snapshot may get txns that are not committed, as Apache's do at each start. A leader that lacks those
    /// txns replaces it.
    pub fn snapshot_after(&mut self, newest: Zxid) -> bool {
        !self.restoring() && self.state.snapshot_after(newest)
    }

    /// Whether a snapshot file is being written.
    #[must_use]
    pub const fn is_writing_snapshot(&self) -> bool {
        self.state.snapshots.is_writing_file()
    }

    /// False for an observer that keeps nothing on disk.
    #[must_use]
    pub fn keeps_log(&self) -> bool {
        self.state.keeps_log()
    }

    /// Whether this server can write snapshots: not while it looks for a leader, and not as an observer that keeps nothing on
    /// disk.
    #[must_use]
    pub fn writes_snapshots(&self) -> bool {
        matches!(self.role, Role::Standalone(_) | Role::Leading(_) | Role::Following(_)) && self.state.keeps_log()
    }

    /// Whether a restored database is not in place yet.
    #[must_use]
    pub fn restoring(&self) -> bool {
        self.election.is_none() && matches!(self.role, Role::WindingUp { .. })
    }

    /// How many restored databases have been put in place.
    #[must_use]
    pub const fn restored(&self) -> u64 {
        self.restored
    }

    /// An operator restores a snapshot, which replaces this server's database.
    pub(super) fn restore(&mut self, load: Box<DatabaseBuilder>) -> Outcome {
        if self.state.stopping || !matches!(self.role, Role::Standalone(_)) {
            return Ok(());
        }
        self.to_restore = Some(load);
        Err(Leave::because("the database is being replaced by a restored snapshot"))
    }

    /// Replaces the database once nothing is in flight any more, and serves again once the new one is on disk.
    pub(super) fn try_restore(&mut self, now: Now) {
        if !self.state.is_settled() || self.state.snapshots.is_writing_file() {
            return;
        }
        let last = self.state.log.last;
        self.state.apply_log(now);
        if let Some(mut load) = self.to_restore.take() {
            // This leaves a gap in the log. Without it, txns after the restore would appear to continue those before it.
            load.advance_last_zxid(Zxid(last.0 + 1));
            // A client that resumed its session would own the locks of that time without knowing it, and miss what was undone.
            load.forget_sessions();
            self.restored += 1;
            self.state.take_over(now, *load);
            return;
        }
        match Standalone::begin(&mut self.state, now) {
            Ok(standalone) => self.role = Role::Standalone(Box::new(standalone)),
            Err(leave) => self.state.outbox.push(Output::Fail(leave.reason)),
        }
    }
}
