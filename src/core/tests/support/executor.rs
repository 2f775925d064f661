//! Hands the outputs of a simulated server to its files and its network, and stands in for the threads of a real one.

use zkd_core::database::storage::disk::read_if_exists;
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::storage::{Dir, Durable};
use zkd_core::database::tree::WalkProgress;
use zkd_core::files::scrub::{find_damage, has_member_files};
use zkd_core::files::{Done, FileError, ProgressRecorder, changes_log};
use zkd_core::replication::peer::{ExpectedFiles, FileWork, Input, Output, QuorumPeer};
use zkd_core::time::Millis;
use zkd_core::wire::ids::{SnapshotId, Zxid};

use super::environment::{DiskChange, Environment, Work};
use super::log_writer::Started;
use super::quorum_port::{Message, QuorumPortExecutor};
use super::storage::{SimFiles, SnapshotJob, try_start};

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
    pub(crate) fn of(files: &SimFiles, expected: &ExpectedFiles) -> Self {
        let (disk, bytes_max) = (&*files.disk, files.config.recovery.body_bytes_max);
        if let Some(damage) = find_damage(disk, expected.durable, bytes_max).expect("a disk that can be read") {
            return Self::Database(damage);
        }
        let is_intact =
            expected.member.iter().all(|member| has_member_files(disk, member).expect("a disk that can be read"));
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
        match output.file_work() {
            Some(_) if !self.storage(node).file_queue.is_empty() => self.storage(node).file_queue.push_back(output),
            Some(FileWork::Blocks) if self.has_slow_files() => {
                self.storage(node).file_queue.push_back(output);
                self.plan(node, Work::File);
            }
            Some(_) | None => self.execute(node, output),
        }
    }

    /// Carries out the queued outputs up to the next one that takes time.
    fn continue_files(&mut self, node: Self::Node) {
        while let Some(output) = self.storage(node).file_queue.pop_front() {
            self.execute(node, output);
            if self.has_died(node) || self.storage(node).awaits_space {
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
            Output::DiscardAbove(_)
            | Output::Repair(_)
            | Output::RecordLoss(_)
            | Output::WriteEpoch(..)
            | Output::WriteEnsembleRecord(_)
            | Output::Truncate(_)
            | Output::TruncateLog(_)
            | Output::Reload(_) => self.change_files(node, output),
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
            Work::File | Work::RetryFile => self.continue_files(node),
            Work::RetryLog => self.retry_log(node),
            Work::RetrySnapshot(snapshot, zxid) => {
                assert_eq!(
                    self.storage(node).database.read().last_zxid(),
                    zxid,
                    "the database has changed while its snapshot waited"
                );
                self.give(node, Input::DiskFull { is_full: false });
                self.write_snapshot(node, snapshot, zxid, |files| files.write_unchanging(zxid));
            }
            Work::SnapshotStep(snapshot) => self.continue_snapshot(node, snapshot),
            Work::DatabaseStep(link) => self.continue_database(node, link),
            Work::ReadLog { link, after, before } => {
                let txns = self.storage(node).files.read_log(after, before).unwrap_or(None);
                self.give(node, Input::LogRead(link, txns));
            }
            Work::LastLogged => {
                self.storage(node).files.write_last_logged();
                self.survives(node);
            }
            Work::Record(_) => self.record_progress(node),
        }
    }

    /// Ends the process if its machine has died in work whose errors are ignored. Returns whether it still runs.
    fn survives(&mut self, node: Self::Node) -> bool {
        let is_dead = self.storage(node).files.disk.is_dead();
        if is_dead {
            self.disk_failed(node, "the machine has died");
        }
        !is_dead
    }

    fn change_files(&mut self, node: Self::Node, output: Output) {
        let change = DiskChange::of(&output);
        if changes_log(&output) && !self.close_log(node)
            || change.is_some_and(|change| !self.before_change(node, change))
        {
            return;
        }
        if matches!(output, Output::Repair(RepairStep::Finish)) {
            self.before_repair_ends(node);
        }
        let wall = self.now(node).wall;
        let storage = self.storage(node);
        let result = checked(&storage.files, &output, || storage.files.carry_out(&output, wall));
        let awaits_space = result.as_ref().is_err_and(|error| error.awaits_space);
        if std::mem::replace(&mut storage.awaits_space, awaits_space) || awaits_space {
            self.give(node, Input::DiskFull { is_full: awaits_space });
        }
        let done = match result {
            Ok(done) => done,
            Err(_) if awaits_space => {
                self.storage(node).file_queue.push_front(output);
                return self.plan(node, Work::RetryFile);
            }
            Err(error) => return self.disk_failed(node, &error.to_string()),
        };
        if matches!(done.input, Some(Input::Truncated(None) | Input::LogTruncated(None))) {
            self.truncation_refused(node);
        } else if change.is_some_and(|change| !self.after_change(node, change)) || !self.survives(node) {
            return;
        }
        if done.is_last_logged_due {
            self.plan(node, Work::LastLogged);
        }
        if let Some(input) = done.input {
            self.give(node, input);
        }
    }

    /// The event loop does this after each round.
    fn note_committed(&mut self, node: Self::Node, known: Zxid) {
        let storage = self.storage(node);
        if storage.file_queue.is_empty() && storage.files.note_committed(known) {
            self.wake_recorder(node);
        }
    }

    fn wake_recorder(&mut self, node: Self::Node) {
        if self.storage(node).recorder_has_news.replace(true).is_none() {
            self.plan(node, Work::Record(Millis::ZERO));
        }
    }

    fn record_progress(&mut self, node: Self::Node) {
        let now = self.now(node).instant;
        let storage = self.storage(node);
        if storage.recorder_has_news.take() == Some(true) {
            storage.recorder_has_news = Some(storage.recorder.step(&storage.files, now).is_some());
            self.plan(node, Work::Record(ProgressRecorder::PAUSE));
            self.survives(node);
        }
    }

    /// The last work of a server that stops. Returns whether its process has lived through it.
    fn finish_files(&mut self, node: Self::Node) -> bool {
        if !self.storage(node).file_queue.is_empty() {
            return true;
        }
        let lives = self.close_log(node);
        if lives {
            self.storage(node).files.finish();
        }
        lives
    }

    /// Writes the txns that wait for the log, unless a flush is under way.
    fn start_writing(&mut self, node: Self::Node) {
        let storage = self.storage(node);
        match storage.log.start(&storage.files.disk) {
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
        if storage.files.disk.is_full() {
            self.plan(node, Work::RetryLog);
            return;
        }
        storage.log_full = false;
        self.give(node, Input::DiskFull { is_full: false });
        self.start_writing(node);
    }

    fn flush_log(&mut self, node: Self::Node) {
        if !self.before_change(node, DiskChange::Flush) {
            return;
        }
        let storage = self.storage(node);
        match storage.log.flushed(&storage.files.disk) {
            Ok(durable) if self.after_change(node, DiskChange::Flush) => {
                self.tell_durable(node, durable);
                self.start_writing(node);
            }
            Ok(_) => {}
            Err(error) => self.disk_failed(node, &error.to_string()),
        }
    }

    fn tell_durable(&mut self, node: Self::Node, durable: Option<Zxid>) {
        let Some(zxid) = durable else { return };
        let storage = self.storage(node);
        let new_file = storage.log.new_file.take();
        storage.files.note_logged(zxid, new_file);
        if new_file.is_some() {
            self.plan(node, Work::LastLogged);
        }
        self.wake_recorder(node);
        self.before_durable(node, zxid);
        self.give(node, Input::Durable(Durable::after_flush(zxid)));
    }

    /// Writes and flushes all txns, as before any other change of log files. Returns whether the server still runs.
    fn close_log(&mut self, node: Self::Node) -> bool {
        let storage = self.storage(node);
        let closed = storage.log.close(&storage.files.disk);
        match &closed {
            Ok(durable) => self.tell_durable(node, *durable),
            Err(error) => self.disk_failed(node, &error.to_string()),
        }
        closed.is_ok()
    }

    /// Txns are applied between the steps of the walk, so the file is written after the last one.
    fn continue_snapshot(&mut self, node: Self::Node, snapshot: SnapshotId) {
        let storage = self.storage(node);
        let Some(at) = storage.snapshots.iter().position(|job| job.start.snapshot == snapshot) else { return };
        let walked =
            storage.database.read().continue_snapshot(snapshot, Self::STEP_BYTES, &mut storage.snapshots[at].body);
        if walked == WalkProgress::More {
            return self.plan(node, Work::SnapshotStep(snapshot));
        }
        let SnapshotJob { start, mut body } = storage.snapshots.remove(at);
        let mut walk = |step: &mut Vec<u8>| {
            step.append(&mut body);
            walked
        };
        self.write_snapshot(node, snapshot, start.zxid, |files| files.write_snapshot(&start, &mut walk));
    }

    fn write_snapshot(
        &mut self,
        node: Self::Node,
        snapshot: SnapshotId,
        zxid: Zxid,
        write: impl FnOnce(&SimFiles) -> Result<u64, FileError>,
    ) {
        let change = DiskChange::Snapshot(zxid);
        if !self.before_change(node, change) {
            return;
        }
        let written = write(&self.storage(node).files);
        if written.is_ok() && !self.after_change(node, change) || !self.survives(node) {
            return;
        }
        if written.as_ref().is_err_and(|error| error.awaits_space) {
            self.give(node, Input::DiskFull { is_full: true });
            return self.plan(node, Work::RetrySnapshot(snapshot, zxid));
        }
        self.give(node, Input::SnapshotWritten { snapshot, durable: written.ok().map(|_| Durable::after_flush(zxid)) });
    }
}

/// Runs `carry_out`, and checks what no later step would show.
fn checked(
    files: &SimFiles,
    output: &Output,
    carry_out: impl FnOnce() -> Result<Done, FileError>,
) -> Result<Done, FileError> {
    let disk = &*files.disk;
    let mut newest_snapshot = None;
    if matches!(output, Output::Repair(RepairStep::SetAside)) {
        let newest = list_snapshots(disk)?.into_iter().next();
        newest_snapshot = newest.map_or(Ok(None), |file| read_if_exists(disk, Dir::Snapshots, &file.name))?;
    }
    // The last txn that a truncation removes, if nothing keeps the server from making a copy.
    let mut removed = None;
    if let Output::TruncateLog(zxid) = output
        && !disk.is_full()
        && !disk.risks_trouble()
        && disk.data_files().iter().map(Vec::len).sum::<usize>() < 15_000
    {
        let last = try_start(disk).ok().map(|storage| storage.database.read().last_zxid());
        removed = last.filter(|last| last > zxid && last.counter() != 0);
    }
    let result = carry_out();
    if let Some(txn) = removed {
        let has_txn = |file: &Vec<u8>| file.windows(8).any(|bytes| bytes == txn.0.to_be_bytes());
        assert!(disk.data_files().iter().any(has_txn), "[truncation] no copy of {txn} is kept");
    }
    let is_kept =
        newest_snapshot.is_none_or(|old| disk.is_full() || old.len() > 15_000 || disk.data_files().contains(&old));
    assert!(is_kept, "[repair] the newest snapshot is gone, although there is room for it");
    if let Ok(Done { input: Some(Input::LogTruncated(Some(end))), .. }) = &result {
        let found = try_start(disk).map(|storage| storage.database.read().last_zxid());
        assert_eq!(found, Ok(end.zxid()), "[durability] the log ends elsewhere than the server assumes");
    }
    result
}
