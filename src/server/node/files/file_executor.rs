//! Carries out one output of the peer that concerns files, and reports the result to the event loop.

use std::fmt::Display;
use std::sync::Arc;

use anyhow::anyhow;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use zkd_core::database::storage::disk::is_full;
use zkd_core::database::storage::epochs::{EpochError, EpochFile, write_epoch};
use zkd_core::replication::peer::{Input, Output};
use zkd_core::replication::zab::EnsembleRecord;

use super::log_files::LogFiles;
use super::member_files::MemberFiles;
use super::snapshot_writer::SnapshotTask;
use super::space_wait::SpaceWait;
use crate::node::event_loop::EventLoopHandle;
use crate::node::integrity::kept_files::KeptFiles;

pub(crate) struct FileExecutor {
    pub(crate) log: LogFiles,
    pub(crate) snapshots: SnapshotTask,
    /// `None` without `reconfigEnabled`.
    pub(crate) members: Option<Arc<Mutex<MemberFiles>>>,
    pub(crate) kept: Arc<KeptFiles>,
    pub(crate) is_member: bool,
    pub(crate) event_loop: EventLoopHandle,
    /// Tells the server why it has to stop.
    pub(crate) failures: mpsc::Sender<String>,
    pub(crate) has_failed: bool,
}

impl FileExecutor {
    /// After a failure the server stops, and changes no more files: they are in an unknown state.
    pub(crate) fn carry_out(&mut self, output: Output) {
        if self.has_failed {
            return;
        }
        if let Err(error) = self.try_to_carry_out(output) {
            self.has_failed = true;
            let _already_failed = self.failures.try_send(error.to_string());
        }
    }

    fn try_to_carry_out(&mut self, output: Output) -> anyhow::Result<()> {
        let pulse = &self.snapshots.pulse;
        match output {
            Output::Append(txns) => self.log.append(txns),
            Output::RollLog => self.log.roll(),
            Output::WriteSnapshot(start) => self.snapshots.write_on_thread(start, &self.event_loop),
            Output::ReadLog { link, after: from, before: until } => {
                self.log.read_on_thread(link, from, until, &self.event_loop)
            }
            Output::DiscardAbove(zxid) => self.log.discard_above(zxid)?,
            Output::Repair(step) => {
                let disk = Arc::clone(&self.log.disk);
                let accepted = EpochFile::Accepted.name();
                let repaired = self.kept.while_writing(disk.snapshot_dir(), accepted, || self.log.repair(&step));
                repaired.map_err(|error| anyhow!("cannot replace the damaged files: {error}"))?;
            }
            Output::WriteEpoch(file, epoch) => {
                self.write_small_file(file.name(), || write_epoch(&*self.log.disk, file, epoch), EpochError::is_full)?;
                if file == EpochFile::Accepted {
                    self.log.last_logged.write_on_thread();
                }
                self.event_loop.send(Input::EpochWritten(file, epoch));
            }
            Output::WriteEnsembleRecord(record) => {
                self.write_small_file(EnsembleRecord::FILE, || record.save(&*self.log.disk), is_full)?
            }
            Output::MembershipChanged(membership) => {
                if let Some(members) = &self.members {
                    members.lock().update(&membership);
                }
            }
            Output::Truncate(zxid) => {
                let reloaded = pulse.while_loading(|| self.log.truncate(zxid))?;
                self.event_loop.send(Input::Truncated(reloaded.map(Box::new)));
            }
            Output::Reload(last) => {
                let reloaded = pulse.while_loading(|| self.log.reload(last))?;
                self.event_loop.send(Input::Truncated(Some(Box::new(reloaded))));
            }
            Output::TruncateLog(zxid) => {
                let durable = self.log.truncate_log(zxid)?;
                self.event_loop.send(Input::LogTruncated(durable));
            }
            _ => {}
        }
        Ok(())
    }

    /// A member repeats `write` until its disk has space. Until then it has no role.
    fn write_small_file<E: Display>(
        &self,
        name: &str,
        write: impl Fn() -> Result<(), E>,
        is_full: fn(&E) -> bool,
    ) -> Result<(), E> {
        let write = || self.kept.while_writing(self.log.disk.snapshot_dir(), name, &write);
        let wait =
            SpaceWait { pulse: &self.snapshots.pulse, event_loop: &self.event_loop, what: name, may_fit: &|| true };
        wait.repeat(write, |error| self.is_member && is_full(error))
    }
}
