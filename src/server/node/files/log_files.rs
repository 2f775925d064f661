//! The thread that appends to the txn log, and what it reports.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use zkd_core::files::FileError;
use zkd_core::metrics::{AdvancedSummary, BasicSummary};
use zkd_core::replication::peer::Input;
use zkd_core::time::Millis;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{DataDirectory, LogOptions, LogReport, LogWriter, WaitedTxns, WriterThread};

use super::progress_writer::write_last_logged_soon;
use super::server_data::ServerData;
use crate::admin::ServerView;
use crate::node::clock::millis;
use crate::node::config::settings::ServerSettings;
use crate::node::event_loop_handle::EventLoopHandle;

/// A flush that takes longer may be the reason why a request is slow.
const SLOW_FLUSH: Duration = Duration::from_millis(100);

/// Receives what the log thread reports.
type LogReports = Arc<dyn Fn(LogReport) + Send + Sync>;

pub(crate) struct LogFiles {
    dir: Arc<DataDirectory>,
    options: LogOptions,
    reports: LogReports,
    thread: WriterThread,
    /// `None` while the writer is stopped.
    writer: Option<LogWriter>,
}

impl LogFiles {
    /// Starts the log thread.
    ///
    /// # Errors
    /// If the system is out of threads or file descriptors.
    pub(crate) fn open(dir: &Arc<DataDirectory>, options: LogOptions, reports: LogReports) -> io::Result<Self> {
        let mut log = Self { dir: Arc::clone(dir), options, reports, thread: WriterThread::start()?, writer: None };
        log.start_writer()?;
        Ok(log)
    }

    fn start_writer(&mut self) -> io::Result<()> {
        let reports = Arc::clone(&self.reports);
        let reports = Box::new(move |report| reports(report));
        self.writer = Some(LogWriter::start(&self.thread, Arc::clone(&self.dir), self.options, reports)?);
        Ok(())
    }

    /// Writes everything that waits, and stops the log thread.
    pub(crate) fn stop_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.stop();
        }
    }

    /// Appends txns. If the log thread has failed, it has reported why, and the server stops.
    pub(crate) fn append(&self, txns: Vec<(Zxid, Bytes)>) {
        if let Some(writer) = &self.writer {
            let _reported = writer.append(txns);
        }
    }

    /// Begins a new log file with the next txn.
    pub(crate) fn roll(&self) {
        if let Some(writer) = &self.writer {
            let _reported = writer.roll();
        }
    }

    /// Bytes of txns that are not durable yet.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.writer.as_ref().map_or(0, LogWriter::waiting_bytes)
    }

    /// Runs `change` while nothing is appended. If it fails, the writer stays stopped.
    pub(super) fn while_stopped<T>(&mut self, change: impl FnOnce() -> Result<T, FileError>) -> Result<T, FileError> {
        self.stop_writer();
        let changed = change()?;
        self.start_writer()?;
        Ok(changed)
    }
}

/// Handles the reports of the log thread: passes them to the event loop, counts them, and stops the server if the log has failed.
pub(crate) fn log_reports(
    settings: &ServerSettings,
    view: &ServerView,
    data: &ServerData,
    event_loop: &EventLoopHandle,
    failures: &mpsc::Sender<String>,
) -> LogReports {
    let slow_ms = settings.log.fsync_warning_ms;
    let metrics = Arc::clone(&view.metrics);
    let pulse = Arc::clone(&view.pulse);
    let statistics = Arc::clone(&view.statistics);
    let files = Arc::clone(&data.files);
    let recorder = data.recorder.clone();
    let index = Arc::clone(&data.log_index);
    let event_loop = event_loop.clone();
    let failures = failures.clone();
    Arc::new(move |report| match report {
        LogReport::Durable { durable, txns, bytes, took, latency, new_file, waited, position, .. } => {
            if let Some(position) = position {
                index.note_written(position);
            }
            pulse.count_logged(bytes as u64);
            files.note_logged(durable.zxid(), new_file);
            recorder.unpark();
            if new_file.is_some() {
                write_last_logged_soon(&files);
            }
            statistics.flush_latency_ms.store(millis(latency), Relaxed);
            metrics.sample(BasicSummary::fsynctime, millis(took));
            if millis(took) > slow_ms {
                statistics.slow_flushes.fetch_add(1, Relaxed);
            }
            if took > SLOW_FLUSH {
                statistics.activity.note_slow_flush(pulse.now(), Millis::from_duration(took));
            }
            metrics.sample(BasicSummary::sync_processor_batch_size, txns as u64);
            for WaitedTxns { txns, time } in waited {
                let queue_time = AdvancedSummary::sync_processor_queue_time_ms;
                metrics.advanced(queue_time).add_times(millis(time), txns as u64);
                let total_time = AdvancedSummary::sync_processor_queue_and_flush_time_ms;
                metrics.advanced(total_time).add_times(millis(time + took), txns as u64);
            }
            event_loop.send(Input::Durable(durable));
        }
        LogReport::SizeLimit(_) => event_loop.send(Input::LogFileFull),
        LogReport::Full(reason) => {
            tracing::error!(reason, "the disk is full: writes wait until there is space again");
            pulse.set_disk_full(true);
            event_loop.send(Input::DiskFull { is_full: true });
        }
        LogReport::SpaceAgain => {
            tracing::warn!("there is space on the disk again: accepting writes");
            pulse.set_disk_full(false);
            event_loop.send(Input::DiskFull { is_full: false });
        }
        LogReport::Failed(reason) => {
            let _already_failed =
                failures.try_send(format!("the transaction log failed, so no write can be made durable: {reason}"));
        }
    })
}
