//! The txn log of a running server: the thread that appends to it, and the changes to its files while that thread is stopped.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use zkd_core::config::MemoryBudget;
use zkd_core::database::storage::log_range::read_txns_between;
use zkd_core::database::storage::recovery::RecoveryOptions;
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::storage::truncate::{carry_out, plan_cleanup_after_snapshot, plan_truncation};
use zkd_core::database::storage::{Dir, Disk, Durable};
use zkd_core::database::tree::TreeOptions;
use zkd_core::metrics::{AdvancedSummary, BasicSummary};
use zkd_core::replication::peer::{DatabaseLoader, Input, ReloadedDatabase};
use zkd_core::time::Millis;
use zkd_core::wire::ids::{LinkId, Zxid};
use zkd_io::disk::{LogOptions, LogReport, LogWriter, RealDisk, WaitedTxns, WriterThread, load_database};
use zkd_io::workers::FILE_WORK;

use super::last_logged::LastLoggedFile;
use crate::admin::ServerView;
use crate::node::clock::millis;
use crate::node::config::settings::ServerSettings;
use crate::node::event_loop::EventLoopHandle;
use crate::node::integrity::damaged_files::carry_out_repair;
use crate::node::integrity::needed_files::NeededFiles;
use crate::node::integrity::scrubber::ScrubTrigger;
use crate::node::recovery::server_data::ServerData;

/// A flush that takes longer may be the reason why a request is slow.
const SLOW_FLUSH: Duration = Duration::from_millis(100);
/// A learner can get at least this many bytes of txns from the log, even if the newest snapshot is small: reading them costs
/// less than writing a snapshot.
const SYNC_BYTES_MIN: u64 = 4 << 20;
/// A learner gets at most this many bytes of txns from the log: all of them are in memory at once, and the leader closes the
/// connection of a learner that has too much to receive.
const SYNC_BYTES_MAX: u64 = 128 << 20;

/// Receives what the log thread reports.
type LogReports = Arc<dyn Fn(LogReport) + Send + Sync>;

pub(crate) struct LogFiles {
    pub(crate) disk: Arc<RealDisk>,
    pub(crate) last_logged: Arc<LastLoggedFile>,
    needed: Arc<NeededFiles>,
    options: LogOptions,
    recovery: RecoveryOptions,
    tree: TreeOptions,
    /// How many txns the server keeps in memory for learners.
    history_txns: usize,
    /// `snapshotSizeFactor`: a learner gets txns from the log up to this fraction of the newest snapshot's size.
    sync_factor: f64,
    budget: MemoryBudget,
    reports: LogReports,
    scrub: ScrubTrigger,
    thread: WriterThread,
    /// `None` while the writer is stopped.
    writer: Option<LogWriter>,
}

impl LogFiles {
    /// Starts the log thread.
    ///
    /// # Errors
    /// If the system is out of threads or file descriptors.
    pub(crate) fn open(
        settings: &ServerSettings,
        data: &ServerData,
        reports: LogReports,
        scrub: ScrubTrigger,
    ) -> io::Result<Self> {
        let sync_factor = if settings.ensemble.is_some() { settings.config.quorum.log_sync_factor } else { None };
        let mut log = Self {
            disk: Arc::clone(&data.disk),
            last_logged: Arc::clone(&data.last_logged),
            needed: Arc::clone(&data.needed),
            options: settings.log,
            recovery: settings.recovery,
            tree: data.tree,
            history_txns: settings.history_txns(),
            sync_factor: sync_factor.unwrap_or(0.0),
            budget: settings.budget,
            reports,
            scrub,
            thread: WriterThread::start()?,
            writer: None,
        };
        log.start_writer()?;
        Ok(log)
    }

    fn start_writer(&mut self) -> io::Result<()> {
        let reports = Arc::clone(&self.reports);
        let reports = Box::new(move |report| reports(report));
        self.writer = Some(LogWriter::start(&self.thread, Arc::clone(self.disk.log_dir()), self.options, reports)?);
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

    /// Runs `remove` so that neither the check for missing files nor `lastLoggedZxid` takes the removed txns for lost.
    fn while_removing(&self, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.needed.while_changing(&*self.disk, || self.last_logged.while_truncating(remove))
    }

    /// Removes the log and the snapshots above `zxid`, after a snapshot of the leader has replaced the database there.
    pub(crate) fn discard_above(&mut self, zxid: Zxid) -> io::Result<()> {
        self.stop_writer();
        let plan = plan_cleanup_after_snapshot(&*self.disk, zxid, self.recovery.body_bytes_max)?;
        tracing::info!(
            %zxid, ?plan,
            "removing logs and snapshots above this zxid: a snapshot of the leader has replaced the database"
        );
        self.while_removing(|| carry_out(&*self.disk, &plan))?;
        self.last_logged.note_durable(zxid);
        self.last_logged.write_on_thread();
        self.start_writer()
    }

    /// Changes files for a repair.
    pub(crate) fn repair(&mut self, step: &RepairStep) -> io::Result<()> {
        if *step != RepairStep::SetAside {
            return carry_out_repair(&self.disk, step);
        }
        self.stop_writer();
        self.while_removing(|| carry_out_repair(&self.disk, step))?;
        self.start_writer()
    }

    /// Removes the txns after `zxid` and loads the remaining database. Returns `None` if the files cannot restore the database
    /// at `zxid`.
    pub(crate) fn truncate(&mut self, zxid: Zxid) -> anyhow::Result<Option<ReloadedDatabase>> {
        self.truncate_and(zxid, Self::load)
    }

    /// Loads the database again, from files that must reach the txn `last`.
    pub(crate) fn reload(&mut self, last: Zxid) -> anyhow::Result<ReloadedDatabase> {
        self.stop_writer();
        let (found, database) = self.load()?;
        anyhow::ensure!(found >= last, "the log ends at {found}, although it was flushed up to {last}");
        self.start_writer()?;
        Ok(database)
    }

    fn load(&self) -> anyhow::Result<(Zxid, ReloadedDatabase)> {
        let mut loader = DatabaseLoader::new(self.tree, self.history_txns).keep_at_most(self.budget.history);
        let recovered = load_database(&*self.disk, &self.recovery, &mut loader)?;
        Ok((recovered.last_zxid, loader.into_reloaded(recovered.durable)))
    }

    /// Removes the txns after `zxid`. Returns `None` if the files cannot restore the database at `zxid`.
    pub(crate) fn truncate_log(&mut self, zxid: Zxid) -> anyhow::Result<Option<Durable>> {
        // The log thread has flushed everything before it stopped.
        self.truncate_and(zxid, |_| Ok((zxid, Durable::after_flush(zxid))))
    }

    /// `then` runs before the log thread starts again. It returns the last txn in the log, and the result.
    fn truncate_and<T>(
        &mut self,
        zxid: Zxid,
        then: impl FnOnce(&Self) -> anyhow::Result<(Zxid, T)>,
    ) -> anyhow::Result<Option<T>> {
        self.stop_writer();
        let result = match plan_truncation(&*self.disk, zxid, self.recovery.body_bytes_max)? {
            Some(plan) => {
                tracing::info!(
                    %zxid, ?plan,
                    "removing txns above this zxid, which the leader does not have"
                );
                self.while_removing(|| carry_out(&*self.disk, &plan))?;
                let (last, result) = then(self)?;
                self.last_logged.note_durable(last);
                self.last_logged.write_on_thread();
                Some(result)
            }
            None => None,
        };
        self.start_writer()?;
        Ok(result)
    }

    /// Reads the txns between two zxids for a learner, on another thread, and gives them to the event loop.
    pub(crate) fn read_on_thread(&self, link: LinkId, from: Zxid, until: Zxid, event_loop: &EventLoopHandle) {
        let disk = Arc::clone(&self.disk);
        let factor = self.sync_factor;
        let body_bytes_max = self.recovery.body_bytes_max;
        let affordable = self.budget.learner_queues as u64 / 3;
        let handle = event_loop.clone();
        let scrub = self.scrub.clone();
        let read = move || {
            let bytes_max = sync_bytes_max(&*disk, factor).map_err(|error| error.to_string())?;
            let txns = read_txns_between(&*disk, from, until, bytes_max.min(affordable), body_bytes_max);
            txns.map_err(|error| error.to_string())
        };
        let work = move || {
            let txns = match read() {
                Ok(txns) => txns,
                Err(error) => {
                    tracing::warn!(error, "cannot read the log for a learner; sending it a snapshot instead");
                    scrub.scrub_soon();
                    None
                }
            };
            handle.send(Input::LogRead(link, txns));
        };
        if let Err(error) = FILE_WORK.begin(work) {
            tracing::error!(
                %error,
                "cannot start a thread to read the log for a learner; sending it a snapshot instead"
            );
            event_loop.send(Input::LogRead(link, None));
        }
    }
}

/// The maximum number of bytes of txns that a learner gets from the log: `factor` times the size of the newest snapshot, within
/// bounds.
fn sync_bytes_max(disk: &dyn Disk, factor: f64) -> io::Result<u64> {
    let Some(newest) = list_snapshots(disk)?.into_iter().next() else { return Ok(SYNC_BYTES_MIN) };
    let size = disk.size(Dir::Snapshots, &newest.name)?;
    let bytes = (size as f64 * factor) as u64;
    Ok(bytes.clamp(SYNC_BYTES_MIN, SYNC_BYTES_MAX))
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
    let last_logged = Arc::clone(&data.last_logged);
    let index = Arc::clone(&data.log_index);
    let needed = Arc::clone(&data.needed);
    let event_loop = event_loop.clone();
    let failures = failures.clone();
    let disk = Arc::clone(&data.disk);
    Arc::new(move |report| match report {
        LogReport::Durable { durable, txns, bytes, took, latency, new_file, waited, position, .. } => {
            if let Some(position) = position {
                index.note_written(position);
            }
            pulse.count_logged(bytes as u64);
            last_logged.note_logged(durable.zxid());
            needed.note_logged(&*disk, durable.zxid(), new_file);
            if new_file.is_some() {
                last_logged.write_on_thread();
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
