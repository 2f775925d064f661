//! Carries out the outputs of a simulated server, as `node::output_executor` does for a real one.

use std::fmt::Display;

use zkd_core::database::storage::epochs::write_epoch;
use zkd_core::database::storage::flushed_zxid::write_flushed;
use zkd_core::database::storage::last_logged::write_last_logged;
use zkd_core::database::storage::log_range::read_txns_between;
use zkd_core::database::storage::recovery::RecoveryOptions;
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::database::storage::scrub::{find_damage, has_epochs};
use zkd_core::database::storage::truncate::{carry_out, plan_cleanup_after_snapshot, plan_truncation};
use zkd_core::database::storage::{Disk, Durable};
use zkd_core::database::tree::WalkProgress;
use zkd_core::replication::peer::{ExpectedFiles, FileWork, Input, MemberFiles, Output, QuorumPeer, SnapshotStart};
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::wire::ids::{LinkId, SnapshotId, Zxid};

use super::disk::SimDisk;
use super::environment::{DiskChange, Environment, Work};
use super::log_writer::Started;
use super::quorum_port::{Message, QuorumPortExecutor};
use super::storage::{SnapshotJob, Storage, write_snapshot_file};

/// Txns from the log are sent to a learner up to this many bytes.
const LOG_SYNC_BYTES_MAX: u64 = 20_000;

/// What a scrub has found; see `node::scrubber`.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Scrubbed {
    Intact,
    /// The snapshot or the log is damaged in this way.
    Database(String),
    /// An epoch file or `ensembleRecord` is damaged.
    EpochFiles,
}

impl Scrubbed {
    pub(crate) fn of(disk: &SimDisk, expected: &ExpectedFiles) -> Self {
        let body_bytes_max = RecoveryOptions::default().body_bytes_max;
        if let Some(damage) = find_damage(disk, expected.durable, body_bytes_max).expect("a disk that can be read") {
            return Self::Database(damage);
        }
        let is_intact = expected.member.as_ref().is_none_or(|MemberFiles { epochs, record }| {
            has_epochs(disk, *epochs).expect("a disk that can be read")
                && EnsembleRecord::load(disk).expect("a disk that can be read").as_ref() == Ok(record)
        });
        if is_intact { Self::Intact } else { Self::EpochFiles }
    }

    /// Has the server replace what is damaged. Returns the output that the server itself does not give.
    pub(crate) fn mend(&self, peer: &mut QuorumPeer) -> Option<Output> {
        match self {
            Self::Intact => None,
            Self::Database(_) => peer.begin_snapshot().map(Output::WriteSnapshot),
            Self::EpochFiles => {
                peer.rewrite_epoch_files();
                None
            }
        }
    }
}

impl<E: Environment> OutputExecutor for E {}

/// The executor of outputs, for every [`Environment`].
pub(crate) trait OutputExecutor: Environment {
    /// Carries out one output.
    fn carry_out(&mut self, node: Self::Node, output: Output) {
        self.before_output(node, &output);
        match output.file_work().filter(|_| self.has_slow_files()) {
            Some(_) if !self.storage(node).file_queue.is_empty() => self.storage(node).file_queue.push_back(output),
            Some(FileWork::Blocks) => {
                self.storage(node).file_queue.push_back(output);
                self.plan(node, Work::File);
            }
            Some(FileWork::Starts) | None => self.execute(node, output),
        }
    }

    /// Carries out the queued outputs up to the next one that takes time.
    fn continue_files(&mut self, node: Self::Node) {
        while let Some(output) = self.storage(node).file_queue.pop_front() {
            self.execute(node, output);
            if self.has_died(node) {
                return;
            }
            if self.storage(node).file_queue.front().and_then(Output::file_work) == Some(FileWork::Blocks) {
                return self.plan(node, Work::File);
            }
        }
    }

    fn execute(&mut self, node: Self::Node, output: Output) {
        match output {
            Output::Append(txns) => {
                self.storage(node).log.append(txns);
                self.start_writing(node);
            }
            Output::RollLog => {
                self.storage(node).log.roll();
                self.start_writing(node);
            }
            Output::WriteSnapshot(start) => {
                let snapshot = start.snapshot;
                self.storage(node).snapshots.push(SnapshotJob { start, body: Vec::new() });
                self.plan(node, Work::SnapshotStep(snapshot));
            }
            Output::DiscardAbove(zxid) => self.forget(node, zxid),
            Output::Repair(step) => self.repair(node, &step),
            Output::WriteEpoch(file, epoch) => {
                let change = DiskChange::Epoch(file, epoch);
                if self.change_disk(node, change, |storage| write_epoch(&*storage.disk, file, epoch)).is_some() {
                    self.give(node, Input::EpochWritten(file, epoch));
                }
            }
            Output::WriteEnsembleRecord(record) => {
                if let Err(error) = record.save(&*self.storage(node).disk) {
                    self.disk_failed(node, &error.to_string());
                }
            }
            Output::Truncate(zxid) => self.truncate(node, zxid, true),
            Output::TruncateLog(zxid) => self.truncate(node, zxid, false),
            Output::Reload(last) => self.reload(node, last),
            Output::ReadLog { link, after, before } => self.plan(node, Work::ReadLog { link, after, before }),
            Output::Fail(reason) => self.fail(node, &reason),
            Output::MembershipChanged(members) => self.write_members(node, *members),
            Output::Notify(to, notification) => self.notify(node, to, &notification),
            Output::Listen(port) => self.listen(node, port),
            Output::ToLearner(link, bytes) => self.send_to_learner(node, link, Message::Bytes(bytes)),
            Output::UrgentToLearner(link, bytes) => self.send_urgent_packets(node, link, bytes),
            Output::SnapshotToLearner(link, start) => self.send_to_learner(node, link, Message::Database(start)),
            Output::CloseLearner(link) => self.close_learner(node, link),
            Output::Dial { link, server: to, port, timeout } => self.dial_leader(node, link, to, port, timeout),
            Output::ToLeader(link, bytes) => self.send_to_leader(node, link, bytes),
            Output::CloseLeader(link) => self.close_leader(node, link),
            // No input takes time here, so no server is ever busy.
            Output::SignOfLifeForLearner(..) | Output::SignOfLifeForLeader(..) => {}
            // Reports for operators.
            Output::RoleStatus(_)
            | Output::SessionExpired(_)
            | Output::ElectionStarted
            | Output::ElectionEnded
            | Output::DuplicateMyid { .. } => {}
        }
    }

    /// Completes work that [`Environment::plan`] has planned.
    fn finish(&mut self, node: Self::Node, work: Work) {
        match work {
            Work::Flush => self.flush_log(node),
            Work::File => self.continue_files(node),
            Work::RetryLog => self.retry_log(node),
            Work::RetrySnapshot => self.retry_snapshot(node),
            Work::SnapshotStep(snapshot) => self.continue_snapshot(node, snapshot),
            Work::DatabaseStep(link) => self.continue_database(node, link),
            Work::ReadLog { link, after, before } => self.read_log(node, link, after, before),
        }
    }

    /// Changes the disk. Returns `None` if the server has died.
    fn change_disk<T, Error: Display>(
        &mut self,
        node: Self::Node,
        change: DiskChange,
        work: impl FnOnce(&mut Storage) -> Result<T, Error>,
    ) -> Option<T> {
        if !self.before_change(node, change) {
            return None;
        }
        match work(self.storage(node)) {
            Ok(done) => self.after_change(node, change).then_some(done),
            Err(error) => {
                self.disk_failed(node, &error.to_string());
                None
            }
        }
    }

    /// Writes the txns that wait for the log, unless a flush is under way.
    fn start_writing(&mut self, node: Self::Node) {
        let storage = self.storage(node);
        match storage.log.start(&storage.disk) {
            Ok(Started::Nothing) => {}
            Ok(Started::Flushing) => self.plan(node, Work::Flush),
            Ok(Started::Full) => {
                if !std::mem::replace(&mut storage.log_full, true) {
                    self.give(node, Input::DiskFull { is_full: true });
                    self.plan(node, Work::RetryLog);
                }
            }
            Err(error) => self.disk_failed(node, &error.to_string()),
        }
    }

    fn retry_log(&mut self, node: Self::Node) {
        let storage = self.storage(node);
        if !storage.log_full {
            return;
        }
        if storage.disk.is_full() {
            self.plan(node, Work::RetryLog);
            return;
        }
        storage.log_full = false;
        self.give(node, Input::DiskFull { is_full: false });
        self.start_writing(node);
    }

    fn flush_log(&mut self, node: Self::Node) {
        let flushed = self.change_disk(node, DiskChange::Flush, |storage| storage.log.flushed(&storage.disk));
        if let Some(durable) = flushed {
            self.tell_durable(node, durable);
            self.start_writing(node);
        }
    }

    fn tell_durable(&mut self, node: Self::Node, durable: Option<Zxid>) {
        let Some(zxid) = durable else { return };
        if zxid.counter().is_multiple_of(Self::RECORD_LOGGED_EVERY.div_ceil(3)) {
            let _lower_bound = write_flushed(&*self.storage(node).disk, zxid);
        }
        if zxid.counter().is_multiple_of(Self::RECORD_LOGGED_EVERY) {
            // A server continues without this record if the disk is full.
            let _full = write_last_logged(&*self.storage(node).disk, zxid, "");
        }
        self.before_durable(node, zxid);
        self.give(node, Input::Durable(Durable::after_flush(zxid)));
    }

    /// Writes and flushes all txns, as before any other change of log files. Returns whether the server still runs.
    fn close_log(&mut self, node: Self::Node) -> bool {
        let storage = self.storage(node);
        match storage.log.close(&storage.disk) {
            Ok(durable) => {
                self.tell_durable(node, durable);
                true
            }
            Err(error) => {
                self.disk_failed(node, &error.to_string());
                false
            }
        }
    }

    fn repair(&mut self, node: Self::Node, step: &RepairStep) {
        if *step == RepairStep::Finish {
            self.before_repair_ends(node);
        }
        let work =
            |Storage { disk, .. }: &mut Storage| step.carry_out(&**disk, &mut |dir, name| disk.remove(dir, name));
        if *step == RepairStep::SetAside {
            if self.close_log(node) {
                self.change_disk(node, DiskChange::SetAside, work);
            }
        } else if let Err(error) = work(self.storage(node)) {
            self.disk_failed(node, &error.to_string());
        }
    }

    fn forget(&mut self, node: Self::Node, zxid: Zxid) {
        if self.close_log(node) {
            self.change_disk(node, DiskChange::DiscardAbove(zxid), |Storage { disk, .. }| {
                let plan = plan_cleanup_after_snapshot(&**disk, zxid, RecoveryOptions::default().body_bytes_max)?;
                carry_out(&**disk, &plan)
            });
        }
    }

    fn truncate(&mut self, node: Self::Node, zxid: Zxid, reloads: bool) {
        if !self.close_log(node) {
            return;
        }
        let options = RecoveryOptions::default();
        let plan = match plan_truncation(&*self.storage(node).disk, zxid, options.body_bytes_max) {
            Ok(Some(plan)) => plan,
            Ok(None) => {
                self.give(node, if reloads { Input::Truncated(None) } else { Input::LogTruncated(None) });
                return;
            }
            Err(error) => {
                self.disk_failed(node, &error.to_string());
                return;
            }
        };
        let restored = self.change_disk(node, DiskChange::Truncate(zxid), |storage| {
            carry_out(&*storage.disk, &plan).map_err(|error| error.to_string())?;
            storage.load_again()
        });
        if let Some(restored) = restored {
            let input = if reloads {
                Input::Truncated(Some(Box::new(restored)))
            } else {
                assert_eq!(restored.durable.zxid(), zxid, "the log ends elsewhere than the server assumes");
                Input::LogTruncated(Some(restored.durable))
            };
            self.give(node, input);
        }
    }

    fn reload(&mut self, node: Self::Node, last: Zxid) {
        if !self.close_log(node) {
            return;
        }
        match self.storage(node).load_again() {
            Ok(loaded) if loaded.durable.zxid() >= last => self.give(node, Input::Truncated(Some(Box::new(loaded)))),
            Ok(_) => self.disk_failed(node, "flushed txns are missing"),
            Err(error) => self.disk_failed(node, &error),
        }
    }

    fn read_log(&mut self, node: Self::Node, link: LinkId, after: Zxid, before: Zxid) {
        let body_bytes_max = RecoveryOptions::default().body_bytes_max;
        let disk = &self.storage(node).disk;
        let txns = read_txns_between(&**disk, after, before, LOG_SYNC_BYTES_MAX, body_bytes_max).unwrap_or(None);
        self.give(node, Input::LogRead(link, txns));
    }

    fn continue_snapshot(&mut self, node: Self::Node, snapshot: SnapshotId) {
        let storage = self.storage(node);
        let Some(at) = storage.snapshots.iter().position(|job| job.start.snapshot == snapshot) else { return };
        let job = &mut storage.snapshots[at];
        let walked = storage.database.read().continue_snapshot(snapshot, Self::STEP_BYTES, &mut job.body);
        match walked {
            WalkProgress::More => self.plan(node, Work::SnapshotStep(snapshot)),
            WalkProgress::Lost => {
                storage.snapshots.remove(at);
                self.give(node, Input::SnapshotWritten { snapshot, durable: None });
            }
            WalkProgress::Done if job.start.blocks_txns && storage.disk.is_full() => {
                storage.unwritten_snapshot = Some(storage.snapshots.remove(at));
                self.retry_snapshot(node);
            }
            WalkProgress::Done => {
                let SnapshotJob { start, body } = storage.snapshots.remove(at);
                self.write_snapshot(node, &start, &body);
            }
        }
    }

    fn retry_snapshot(&mut self, node: Self::Node) {
        let storage = self.storage(node);
        if storage.disk.is_full() {
            self.give(node, Input::DiskFull { is_full: true });
            return self.plan(node, Work::RetrySnapshot);
        }
        let SnapshotJob { start, body } = storage.unwritten_snapshot.take().expect("a snapshot that waits");
        // A real server walks its tree again.
        assert_eq!(
            storage.database.read().last_zxid(),
            start.zxid,
            "the database has changed while its snapshot waited"
        );
        self.give(node, Input::DiskFull { is_full: false });
        self.write_snapshot(node, &start, &body);
    }

    fn write_snapshot(&mut self, node: Self::Node, start: &SnapshotStart, body: &[u8]) {
        let change = DiskChange::Snapshot(start.zxid);
        if !self.before_change(node, change) {
            return;
        }
        let disk = &self.storage(node).disk;
        let written = write_snapshot_file(disk, start, body).is_ok();
        if disk.is_dead() {
            self.disk_failed(node, "amid a snapshot");
            return;
        }
        // Without space there is no file, and the server continues.
        if !written || self.after_change(node, change) {
            let durable = written.then(|| Durable::after_flush(start.zxid));
            self.give(node, Input::SnapshotWritten { snapshot: start.snapshot, durable });
        }
    }
}
