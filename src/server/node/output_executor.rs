//! Carries out the outputs of the peer, on the event loop's thread: writes files, sends packets, reports the role.
//!
//! The peer makes the decisions and does no I/O; this module does the I/O and makes no decisions.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc};

use super::ensemble_ports::EnsembleOutputs;
use super::event_loop::EventLoopHandle;
use super::log_files::LogFiles;
use super::role_times::RoleTimes;
use super::snapshot_writer::SnapshotTask;
use crate::database::storage::Disk;
use crate::database::storage::disk::is_full;
use crate::database::storage::epochs::{EpochError, EpochFile, write_epoch};
use crate::metrics::Counter;
use crate::net::ClientContext;
use crate::replication::peer::{Input, Output, RoleStatus};
use crate::replication::zab::EnsembleRecord;
use crate::server::admin::SharedRoleStatus;
use crate::wire::ids::Epoch;

/// How long the server waits before it writes an epoch to a full disk again.
const FULL_DISK_RETRY: Duration = Duration::from_millis(500);

/// Everything that is needed to carry out outputs.
pub(super) struct OutputExecutor {
    pub(super) log: LogFiles,
    pub(super) snapshots: SnapshotTask,
    pub(super) event_loop: EventLoopHandle,
    /// Tells the server why it has to stop.
    pub(super) failures: mpsc::Sender<String>,
    pub(super) role_status: SharedRoleStatus,
    pub(super) role_times: RoleTimes,
    pub(super) clients: Arc<ClientContext>,
    /// `None` for a standalone server.
    pub(super) ensemble: Option<EnsembleOutputs>,
    /// The last ensemble record, if the disk was too full to write it.
    pub(super) unwritten_record: Option<Box<EnsembleRecord>>,
    /// Wakes backups that wait for the next txn.
    pub(super) history_changed: Arc<Notify>,
}

impl OutputExecutor {
    pub(super) fn carry_out(&mut self, output: Output) {
        match output {
            Output::Append(txns) => self.log.append(txns),
            Output::RollLog => self.log.roll(),
            Output::WriteSnapshot(start) => self.snapshots.write_on_thread(start, &self.event_loop),
            Output::DiscardAbove(zxid) => {
                let discarded = self.log.discard_above(zxid);
                self.stop_if_failed(discarded);
            }
            Output::Repair(step) => {
                let done = self.log.repair(&step).map_err(|error| format!("cannot replace the damaged files: {error}"));
                self.stop_if_failed(done);
            }
            Output::WriteEpoch(file, epoch) => self.write_epoch(file, epoch),
            Output::WriteEnsembleRecord(record) => self.write_ensemble_record(record),
            Output::Truncate(zxid) => {
                self.snapshots.metrics.pulse.begin_loading();
                let truncated = self.log.truncate(zxid);
                if let Some(reloaded) = self.stop_if_failed(truncated) {
                    self.event_loop.send(Input::Truncated(reloaded.map(Box::new)));
                }
            }
            Output::Reload(last) => {
                self.snapshots.metrics.pulse.begin_loading();
                let reloaded = self.log.reload(last);
                if let Some(reloaded) = self.stop_if_failed(reloaded) {
                    self.event_loop.send(Input::Truncated(Some(Box::new(reloaded))));
                }
            }
            Output::TruncateLog(zxid) => {
                let truncated = self.log.truncate_log(zxid);
                if let Some(durable) = self.stop_if_failed(truncated) {
                    self.event_loop.send(Input::LogTruncated(durable));
                }
            }
            Output::ReadLog(link, from, until) => self.log.read_on_thread(link, from, until, &self.event_loop),
            Output::SessionExpired(_) => self.snapshots.metrics.count(Counter::stale_sessions_expired, 1),
            Output::ElectionStarted => self.role_times.election_started(Instant::now()),
            Output::ElectionEnded => self.role_times.election_ended(Instant::now()),
            Output::RoleStatus(role_status) => self.report_role(role_status),
            Output::Fail(reason) => self.fail(reason),
            Output::Notify(..)
            | Output::MembershipChanged(_)
            | Output::Listen(_)
            | Output::ToLearner(..)
            | Output::SnapshotToLearner(..)
            | Output::CloseLearner(_)
            | Output::DuplicateMyid { .. }
            | Output::Dial(..)
            | Output::ToLeader(..)
            | Output::CloseLeader(_) => {
                if let Some(ensemble) = &mut self.ensemble {
                    ensemble.carry_out(output);
                }
            }
        }
    }

    fn write_epoch(&mut self, file: EpochFile, epoch: Epoch) {
        let record = self.unwritten_record.take();
        match write_record_and_epoch(&*self.log.disk, record.as_deref(), file, epoch) {
            Err(error) if error.is_full() => self.write_epoch_later(record, file, epoch, &error),
            written => {
                if self.stop_if_failed(written).is_some() {
                    if file == EpochFile::Accepted {
                        self.log.last_logged.write_on_thread();
                    }
                    self.event_loop.send(Input::EpochWritten(file, epoch));
                }
            }
        }
    }

    /// Tries to write the epoch again until the disk has space. Until then the server has no role.
    fn write_epoch_later(
        &self,
        record: Option<Box<EnsembleRecord>>,
        file: EpochFile,
        epoch: Epoch,
        error: &EpochError,
    ) {
        tracing::error!(
            %error,
            "the disk is full: this server has no role until it can write its epoch; make space on the disk"
        );
        let metrics = Arc::clone(&self.snapshots.metrics);
        metrics.pulse.set_disk_full(true);
        self.event_loop.send(Input::DiskFull(true));
        let (disk, event_loop, failures) = (Arc::clone(&self.log.disk), self.event_loop.clone(), self.failures.clone());
        let work = move || {
            loop {
                thread::sleep(FULL_DISK_RETRY);
                match write_record_and_epoch(&*disk, record.as_deref(), file, epoch) {
                    Ok(()) => {
                        metrics.pulse.set_disk_full(false);
                        event_loop.send(Input::DiskFull(false));
                        return event_loop.send(Input::EpochWritten(file, epoch));
                    }
                    Err(error) if error.is_full() => {}
                    Err(error) => return drop(failures.try_send(error.to_string())),
                }
            }
        };
        self.stop_if_failed(thread::Builder::new().name("epoch".to_owned()).spawn(work));
    }

    fn write_ensemble_record(&mut self, record: Box<EnsembleRecord>) {
        match record.save(&*self.log.disk) {
            // The record is written together with the next epoch: until the disk has space, the server joins none.
            Err(error) if is_full(&error) && self.ensemble.is_some() => self.unwritten_record = Some(record),
            written => {
                self.stop_if_failed(written);
            }
        }
    }

    fn report_role(&mut self, role_status: Arc<RoleStatus>) {
        self.clients.serving.store(role_status.serves, Relaxed);
        self.role_times.role_changed(Instant::now(), role_status.mode);
        let since_ms = role_status.since_ms;
        let before = std::mem::replace(&mut *self.role_status.write(), role_status);
        self.history_changed.notify_waiters();
        // Apache creates a new server object for each role, so its statistics are reset as well.
        if since_ms > before.since_ms {
            self.clients.statistics.reset();
        }
    }

    /// Stops the server if work on its files has failed: it must not continue with files in an unknown state.
    fn stop_if_failed<T, E: Display>(&self, result: Result<T, E>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.fail(error.to_string());
                None
            }
        }
    }

    /// Makes the server stop. Only the first reason is reported.
    fn fail(&self, reason: String) {
        let _already_failed = self.failures.try_send(reason);
    }

    /// Sends learners their last packets and finishes the log.
    pub(super) async fn stop(mut self) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.stop().await;
        }
        self.log.stop_writer();
        self.log.last_logged.finish();
    }
}

/// Writes an epoch. If an ensemble record is still unwritten, it is written first: it belongs to the epoch.
fn write_record_and_epoch(
    disk: &dyn Disk,
    record: Option<&EnsembleRecord>,
    file: EpochFile,
    epoch: Epoch,
) -> Result<(), EpochError> {
    if let Some(record) = record {
        record.save(disk).map_err(|source| EpochError::Io { file: EnsembleRecord::FILE.to_owned(), source })?;
    }
    write_epoch(disk, file, epoch)
}
