//! Passes one of the peer's outputs for files to the core or to a thread, and reports the result to the event loop.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use zkd_core::files::{Done, FileError, changes_log, kept_file_of};
use zkd_core::replication::peer::{Input, Output};
use zkd_core::wire::ids::{LinkId, Zxid};
use zkd_io::net::Clock;
use zkd_io::workers::FILE_WORK;

use super::kept_files::KeptFiles;
use super::log_files::LogFiles;
use super::member_files::MemberFiles;
use super::progress_writer::write_last_logged_soon;
use super::snapshot_writer::SnapshotTask;
use super::space_wait::SpaceWait;
use crate::node::event_loop_handle::EventLoopHandle;

pub(crate) struct FileExecutor {
    pub(crate) log: LogFiles,
    pub(crate) snapshots: SnapshotTask,
    /// `None` without `reconfigEnabled`.
    pub(crate) members: Option<Arc<Mutex<MemberFiles>>>,
    pub(crate) kept: Arc<KeptFiles>,
    /// Asks for a scrub before the next one is due.
    pub(crate) scrub: SyncSender<()>,
    pub(crate) clock: Arc<dyn Clock>,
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
        match output {
            Output::Append(txns) => self.log.append(txns),
            Output::RollLog => self.log.roll(),
            Output::WriteSnapshot(start) => self.snapshots.write_on_thread(start, &self.event_loop),
            Output::ReadLog { link, after, before } => self.read_log_on_thread(link, after, before),
            Output::MembershipChanged(membership) => {
                if let Some(members) = &self.members {
                    members.lock().update(&membership);
                }
            }
            _ => {
                if let Err(error) = self.change_files(&output) {
                    self.has_failed = true;
                    let _already_failed = self.failures.try_send(error.to_string());
                }
            }
        }
    }

    fn change_files(&mut self, output: &Output) -> Result<(), FileError> {
        let SnapshotTask { files, pulse, .. } = &self.snapshots;
        let change = || files.carry_out(output, self.clock.now().wall);
        let kept_file = kept_file_of(output);
        let what = kept_file.unwrap_or("a copy of what it gives up");
        let wait = SpaceWait { pulse, event_loop: &self.event_loop, what, may_fit: &|| kept_file.is_some() };
        let Done { input, is_last_logged_due } = if let Some(name) = kept_file {
            wait.repeat(|| self.kept.while_writing(files.disk.snapshot_dir(), name, change))?
        } else if changes_log(output) {
            let mut change = || self.log.while_stopped(|| wait.repeat(change));
            let loads_database = matches!(output, Output::Truncate(_) | Output::Reload(_));
            if loads_database { pulse.while_loading(change)? } else { change()? }
        } else {
            wait.repeat(change)?
        };
        if is_last_logged_due {
            write_last_logged_soon(files);
        }
        if let Some(input) = input {
            self.event_loop.send(input);
        }
        Ok(())
    }

    /// Reads the txns between two zxids for a learner, on another thread, and gives them to the event loop.
    fn read_log_on_thread(&self, link: LinkId, after: Zxid, before: Zxid) {
        let files = Arc::clone(&self.snapshots.files);
        let event_loop = self.event_loop.clone();
        let scrub = self.scrub.clone();
        let work = move || {
            let txns = files.read_log(after, before).unwrap_or_else(|error| {
                tracing::warn!(
                    error = error.to_string(),
                    "cannot read the log for a learner; sending it a snapshot instead"
                );
                let _asked_already_or_disabled = scrub.try_send(());
                None
            });
            event_loop.send(Input::LogRead(link, txns));
        };
        if let Err(error) = FILE_WORK.begin(work) {
            tracing::error!(
                %error,
                "cannot start a thread to read the log for a learner; sending it a snapshot instead"
            );
            self.event_loop.send(Input::LogRead(link, None));
        }
    }
}
