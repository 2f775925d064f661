//! What a test program provides for its simulated servers: time, a network, and faults.

use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::replication::peer::{Input, LearnerPort, Output};
use zkd_core::replication::zab::{Membership, Notification};
use zkd_core::time::{Millis, Now};
use zkd_core::wire::ids::{Epoch, LinkId, Sid, SnapshotId, Zxid};

use super::quorum_port::QuorumPort;
use super::storage::Storage;

/// Disk work that takes time. The environment decides how long, then calls `OutputExecutor::finish`.
#[derive(Debug)]
pub(crate) enum Work {
    /// Flush the log.
    Flush,
    /// Carry out the first output in the queue for files.
    File,
    /// Try again to write the log: the disk was full.
    RetryLog,
    /// The same for the first output in the queue for files.
    RetryFile,
    /// The same for a snapshot.
    RetrySnapshot(SnapshotId, Zxid),
    /// Write `lastLoggedZxid`.
    LastLogged,
    /// Let the recorder of `flushedZxid` and `committedZxid` take a step, after this time.
    Record(Millis),
    /// Write the next part of the snapshot file with this walk number.
    SnapshotStep(SnapshotId),
    /// Send the next part of the database to a learner.
    DatabaseStep(LinkId),
    /// Read the txns between two zxids from the log, for a learner.
    ReadLog { link: LinkId, after: Zxid, before: Zxid },
}

/// A change on disk that a crash can precede or follow.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DiskChange {
    /// The log is flushed.
    Flush,
    /// This epoch is written to its file.
    Epoch(EpochFile, Epoch),
    /// A snapshot file with this last zxid is written.
    Snapshot(Zxid),
    /// Txns after this zxid are removed from the log.
    Truncate(Zxid),
    /// Files with anything after this zxid are removed: a snapshot from the leader has replaced them.
    DiscardAbove(Zxid),
    /// A repair takes all snapshots and logs out of their directories.
    SetAside,
}

impl DiskChange {
    pub(super) const fn of(output: &Output) -> Option<Self> {
        match *output {
            Output::WriteEpoch(file, epoch) => Some(Self::Epoch(file, epoch)),
            Output::Truncate(zxid) | Output::TruncateLog(zxid) => Some(Self::Truncate(zxid)),
            Output::DiscardAbove(zxid) => Some(Self::DiscardAbove(zxid)),
            Output::Repair(RepairStep::SetAside) => Some(Self::SetAside),
            _ => None,
        }
    }
}

/// The number of a connection in the simulated network.
pub(crate) type ConnId = usize;

/// The learner's end of a quorum connection. The leader has the other end.
pub(crate) const LEARNER_END: usize = 0;
/// The leader's end of a quorum connection.
pub(crate) const LEADER_END: usize = 1;

/// The surroundings of simulated servers. Only ensembles need the methods that panic by default.
pub(crate) trait Environment: Sized {
    /// Identifies a server in this test program.
    type Node: Copy;

    /// How much of a database is written or sent in one step, bytes.
    const STEP_BYTES: usize = usize::MAX;

    fn storage(&mut self, node: Self::Node) -> &mut Storage;

    fn now(&self, node: Self::Node) -> Now;

    /// Gives an input to a server, now or soon.
    fn give(&mut self, node: Self::Node, input: Input);

    /// Plans disk work.
    fn plan(&mut self, node: Self::Node, work: Work);

    /// Whether it takes time to write files other than logs and snapshots.
    fn has_slow_files(&self) -> bool {
        false
    }

    /// A server is about to record that it has repaired itself.
    fn before_repair_ends(&mut self, _node: Self::Node) {}

    /// Whether the server's process has ended.
    fn has_died(&self, _node: Self::Node) -> bool {
        false
    }

    /// Sees each output before it is carried out.
    fn before_output(&mut self, node: Self::Node, output: &Output);

    /// Returns whether the server still runs: a test may let it crash before the change.
    fn before_change(&mut self, _node: Self::Node, _change: DiskChange) -> bool {
        true
    }

    /// Returns whether the server still runs: a test may let it crash after the change.
    fn after_change(&mut self, _node: Self::Node, _change: DiskChange) -> bool {
        true
    }

    /// The files do not allow the truncation that was announced.
    fn truncation_refused(&mut self, _node: Self::Node) {}

    /// The log is durable up to this zxid; the server does not know it yet.
    fn before_durable(&mut self, _node: Self::Node, _zxid: Zxid) {}

    /// An operation on the disk has failed, which ends a server.
    fn disk_failed(&mut self, _node: Self::Node, error: &str) {
        panic!("the simulated disk failed: {error}");
    }

    /// A server cannot continue.
    fn fail(&mut self, _node: Self::Node, reason: &str) {
        panic!("the server cannot continue: {reason}");
    }

    /// Writes the members to a server's configuration files.
    fn write_members(&mut self, _node: Self::Node, _members: Membership) {
        panic!("this server is no member of an ensemble");
    }

    fn quorum_port(&mut self, _node: Self::Node) -> &mut QuorumPort {
        panic!("this server is no member of an ensemble");
    }

    /// Sends a notification to another server's election port.
    fn notify(&mut self, _node: Self::Node, _to: Sid, _notification: &Notification) {
        panic!("this server is no member of an ensemble");
    }

    /// Connects to another server's quorum port.
    fn dial(&mut self, _node: Self::Node, _link: LinkId, _to: Sid, _door: LearnerPort, _timeout: Millis) {
        panic!("this server is no member of an ensemble");
    }

    /// Sends bytes from one end of a quorum connection.
    fn send(&mut self, _conn: ConnId, _end: usize, _bytes: Vec<u8>) {
        panic!("this server is no member of an ensemble");
    }

    /// Sends packets to a learner, ahead of any that wait because it lags.
    fn send_urgently(&mut self, conn: ConnId, bytes: Vec<u8>) {
        self.send(conn, LEADER_END, bytes);
    }

    /// Closes one end of a quorum connection.
    fn hang_up(&mut self, _conn: ConnId, _end: usize) {
        panic!("this server is no member of an ensemble");
    }
}
