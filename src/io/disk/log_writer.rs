//! The log thread (group commit). It takes all waiting txns, writes them together, flushes once, and reports that they are
//! durable. Under load the batches grow by themselves, because txns accumulate while the previous batch is flushed.
//!
//! If the disk is full, the thread waits for space: no waiting txn has been acknowledged. It reports that only after a moment,
//! because a purge may be under way, and the report ends a member's role. If a write or a flush fails, the writer ends. The
//! content of the file is then unknown, and another flush would only hide that.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use zkd_core::config::Config;
use zkd_core::database::storage::Durable;
use zkd_core::database::storage::txns_after::RecordPosition;
use zkd_core::wire::ids::Zxid;

use super::data_directory::DataDirectory;
use super::direct_io::BLOCK_BYTES;
use super::flush_pace::{FlushLatency, Rendezvous};
use super::log_segment::{BatchError, LogBatch, LogDir, LogSegments};
use super::real_log_file::RealLogDir;
use super::volume::is_out_of_space;
use crate::memory::free_pages;
use crate::memory::small_thread;

/// The settings of the log writer.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// `zookeeper.preAllocSize` in bytes: files grow in units of this size. 0: they do not grow in advance.
    pub prealloc_bytes: u64,
    /// `forceSync`. Without it a txn counts as durable once it is written, and a power failure can lose it.
    pub force_sync: bool,
    /// `fsync.warningthresholdms`: a batch that takes longer is logged and counted.
    pub fsync_warning_ms: u64,
    /// `zookeeper.txnLogSizeLimitInKb` in bytes, including padding; `None`: no limit.
    pub size_limit_bytes: Option<u64>,
    /// A batch with more bytes than this is complete. The txns of one command stay together.
    pub batch_bytes_max: usize,
    /// When a batch is complete.
    pub flush: FlushConfig,
}

/// When a batch is written and flushed. Without these settings that is as soon as no more txns wait, or are about to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FlushConfig {
    /// `zookeeper.flushDelay`: a batch gathers txns until this long after the last flush. 0: it does not wait.
    pub delay: Duration,
    /// `zookeeper.maxWriteQueuePollTime`: the batch is complete earlier if no txn comes for this long.
    pub poll: Duration,
    /// `zookeeper.maxBatchSize`: the batch is complete with this many txns. Txns that come together stay together.
    pub txns_max: Option<usize>,
}

impl LogOptions {
    /// The options of a server with these settings.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        let [delay, poll] = [config.flush_delay_ms, config.flush_poll_ms.unwrap_or(config.flush_delay_ms / 3)]
            .map(Duration::from_millis);
        Self {
            prealloc_bytes: config.log_preallocation_bytes,
            force_sync: config.force_sync,
            fsync_warning_ms: config.fsync_warning_ms,
            size_limit_bytes: config.log_bytes_max,
            batch_bytes_max: COMMAND_BYTES_MAX,
            flush: FlushConfig { delay, poll, txns_max: config.flush_txns_max },
        }
    }

    /// Lets a batch be as large as this many bytes of writes in flight, within bounds. One batch is all that a disk takes in a
    /// round trip, but it is also a copy.
    #[must_use]
    pub fn for_window(self, bytes: usize) -> Self {
        Self { batch_bytes_max: bytes.clamp(COMMAND_BYTES_MAX, 4 * COMMAND_BYTES_MAX), ..self }
    }
}

/// A report of the log thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogReport {
    /// A batch is on stable storage.
    Durable {
        /// The proof for everything up to the last txn of the batch.
        durable: Durable,
        /// The number of txns in the batch.
        txns: usize,
        /// The length of their records in bytes.
        bytes: usize,
        /// The time for writing and flushing.
        took: Duration,
        /// The part of that time that recent flushes take whatever their size.
        latency: Duration,
        /// Whether this time was above `fsync_warning_ms`.
        slow: bool,
        /// The first txn of the batch, if it has begun a file.
        new_file: Option<Zxid>,
        /// How long the txns waited before that.
        waited: Vec<WaitedTxns>,
        /// The position of its first txn. Only one batch in each MiB of a file reports it.
        position: Option<RecordPosition>,
    },
    /// The file is larger than `size_limit_bytes`; its size in bytes. Reported once for each file.
    SizeLimit(u64),
    /// There is no space, and the batch waits for some. Reported once until [`LogReport::SpaceAgain`].
    Full(String),
    /// There is space again, and the batch that waited is written.
    SpaceAgain,
    /// The writer has ended because of an error. Txns after the last [`LogReport::Durable`] may be lost.
    Failed(String),
}

/// Txns that were appended together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WaitedTxns {
    /// How many.
    pub txns: usize,
    /// The time from appending them until their batch was written.
    pub time: Duration,
}

/// The log writer accepts nothing any more. It was stopped, or it has failed and has reported why.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the log writer has stopped")]
pub struct LogWriterStopped;

enum LogCommand {
    /// With the time at which they were appended.
    Append(Vec<(Zxid, Bytes)>, Instant),
    Roll,
    Stop,
}

/// The handle of the log thread.
#[derive(Debug)]
pub struct LogWriter {
    commands: Sender<LogCommand>,
    waiting_bytes: Arc<AtomicUsize>,
    /// The number of txns in `commands`.
    queued_txns: Arc<AtomicUsize>,
    stopping: Arc<AtomicBool>,
    thread: WriterThread,
    /// Disconnected when the thread has finished with this writer.
    running: Receiver<Infallible>,
    stop_max: Duration,
}

/// The thread that runs one [`LogWriter`] after the other. So a server needs no new thread to truncate its log, which the system
/// might refuse. It ends with its last clone.
#[derive(Clone, Debug)]
pub struct WriterThread {
    writers: Sender<(LogThread, Sender<Infallible>)>,
    thread: Thread,
}

impl WriterThread {
    /// # Errors
    /// If the thread cannot be started.
    pub fn start() -> std::io::Result<Self> {
        let (writers, queue) = channel::<(LogThread, Sender<Infallible>)>();
        let work = move || queue.iter().for_each(|(writer, _runs)| writer.run());
        let thread = small_thread("txn-log").spawn(work)?.thread().clone();
        Ok(Self { writers, thread })
    }
}

/// The retry interval and the timeout of the log writer.
#[derive(Clone, Copy)]
struct WaitTimes {
    /// The time between two attempts to write to a full disk.
    full_retry: Duration,
    /// How long a batch waits for space before the disk is reported as full.
    full_grace: Duration,
    /// How long stopping waits for a disk that does not respond.
    stop_max: Duration,
}

impl LogWriter {
    /// Starts a writer on `thread`. The first txn begins a new file: after a restart no existing file is appended to.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn start(
        thread: &WriterThread,
        dir: Arc<DataDirectory>,
        options: LogOptions,
        report: Box<dyn Fn(LogReport) + Send>,
    ) -> std::io::Result<LogWriter> {
        // Direct writes only help if every batch is flushed and space is allocated in advance.
        let direct = options.force_sync && options.prealloc_bytes >= BLOCK_BYTES as u64;
        Self::start_in(thread.clone(), Box::new(RealLogDir::new(dir, direct)), options, WAIT_TIMES, report)
    }

    fn start_in(
        thread: WriterThread,
        dir: Box<dyn LogDir>,
        options: LogOptions,
        WaitTimes { full_retry, full_grace, stop_max }: WaitTimes,
        report: Box<dyn Fn(LogReport) + Send>,
    ) -> std::io::Result<LogWriter> {
        let (commands, queue) = channel();
        let (runs, running) = channel();
        let (waiting_bytes, stopping) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
        let queued_txns = Arc::new(AtomicUsize::new(0));
        let log_thread = LogThread {
            queue,
            queued_txns: Arc::clone(&queued_txns),
            latency: FlushLatency::default(),
            rendezvous: Rendezvous::default(),
            waiting_bytes: Arc::clone(&waiting_bytes),
            taken_bytes: 0,
            segments: LogSegments::new(dir, options.prealloc_bytes, options.force_sync),
            batch: LogBatch::new(),
            appended: Vec::new(),
            options,
            full_retry,
            full_grace,
            stopping: Arc::clone(&stopping),
            size_limit_reported: false,
            flushed: Instant::now(),
            report,
        };
        thread.writers.send((log_thread, runs)).map_err(|_| std::io::Error::other(LogWriterStopped))?;
        Ok(LogWriter { commands, waiting_bytes, queued_txns, stopping, thread, running, stop_max })
    }

    /// Appends txns in the order of their zxids, each with its encoded [`LogEntry`](zkd_core::wire::txn::LogEntry). Never waits
    /// for the disk; [`LogWriter::waiting_bytes`] shows how much is queued.
    ///
    /// # Errors
    /// When the writer has stopped.
    pub fn append(&self, mut txns: Vec<(Zxid, Bytes)>) -> Result<(), LogWriterStopped> {
        let bytes = txns.iter().map(|(_, body)| body.len()).sum();
        // A batch is a copy. What has arrived during a synchronisation is too much to be in memory twice.
        if bytes > COMMAND_BYTES_MAX && txns.len() > 1 {
            let later = txns.split_off(txns.len() / 2);
            return self.append(txns).and_then(|()| self.append(later));
        }
        self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.queued_txns.fetch_add(txns.len(), Ordering::Relaxed);
        self.commands.send(LogCommand::Append(txns, Instant::now())).map_err(|_| LogWriterStopped)
    }

    /// Closes the log file after all txns that were appended so far. The next txn begins another file.
    ///
    /// # Errors
    /// When the writer has stopped.
    pub fn roll(&self) -> Result<(), LogWriterStopped> {
        self.commands.send(LogCommand::Roll).map_err(|_| LogWriterStopped)
    }

    /// The length of the txns that were appended and are not durable yet, in bytes.
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// Writes all waiting txns and closes the file. Does not wait for space on a full disk, nor for a
    /// disk that does not respond: no txn that waits was acknowledged.
    pub fn stop(self) {
        self.stopping.store(true, Ordering::Release);
        self.thread.thread.unpark();
        // Sending fails only if the writer has ended, and then it has reported why.
        let _ = self.commands.send(LogCommand::Stop);
        if self.running.recv_timeout(self.stop_max) == Err(RecvTimeoutError::Timeout) {
            tracing::error!("the disk of the txn log does not respond; the server stops without waiting for it");
        }
    }
}

struct LogThread {
    queue: Receiver<LogCommand>,
    queued_txns: Arc<AtomicUsize>,
    latency: FlushLatency,
    rendezvous: Rendezvous,
    waiting_bytes: Arc<AtomicUsize>,
    /// The part of `waiting_bytes` that is in the batch.
    taken_bytes: usize,
    segments: LogSegments,
    batch: LogBatch,
    /// When the txns of the batch were appended, and how many each time.
    appended: Vec<(Instant, usize)>,
    options: LogOptions,
    full_retry: Duration,
    full_grace: Duration,
    stopping: Arc<AtomicBool>,
    size_limit_reported: bool,
    /// The time of the last flush.
    flushed: Instant,
    report: Box<dyn Fn(LogReport) + Send>,
}

/// The writer must end: it was stopped or has failed.
struct WriterEnds;

impl LogThread {
    fn run(mut self) {
        while let Ok(command) = self.queue.recv() {
            let next = self.gather(command);
            let outcome = self.write().and_then(|()| match next {
                Some(LogCommand::Roll) => self.roll(),
                Some(LogCommand::Stop) => self.roll().and(Err(WriterEnds)),
                Some(LogCommand::Append(..)) | None => Ok(()),
            });
            if let Err(WriterEnds) = outcome {
                return;
            }
            free_pages::free_if_requested();
        }
    }

    /// Adds `first` and all waiting txns to the batch, until the batch is complete. Returns the command that ended it,
    /// if it was another one.
    fn gather(&mut self, first: LogCommand) -> Option<LogCommand> {
        let mut command = first;
        loop {
            match command {
                LogCommand::Append(txns, at) => {
                    self.appended.push((at, txns.len()));
                    self.queued_txns.fetch_sub(txns.len(), Ordering::Relaxed);
                    for (zxid, body) in &txns {
                        self.taken_bytes += body.len();
                        self.batch.push(*zxid, body);
                    }
                }
                LogCommand::Roll | LogCommand::Stop => return Some(command),
            }
            let flush = self.options.flush;
            let left = flush.delay.saturating_sub(self.flushed.elapsed());
            let is_due = !flush.delay.is_zero() && left.is_zero();
            let is_full = flush.txns_max.is_some_and(|max| self.batch.txns() >= max);
            if is_due || is_full || self.batch.bytes() >= self.options.batch_bytes_max {
                return None;
            }
            let wait = if flush.delay.is_zero() {
                self.rendezvous.wait(Instant::now(), self.batch.txns())
            } else {
                left.min(flush.poll)
            };
            command = if wait.is_zero() { self.queue.try_recv().ok()? } else { self.queue.recv_timeout(wait).ok()? };
        }
    }

    fn write(&mut self) -> Result<(), WriterEnds> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.rendezvous.complete(self.batch.txns());
        let mut started = Instant::now();
        if let Err(error) = self.segments.append(&self.batch) {
            started = self.wait_for_space(error)?;
        }
        let (took, size) = (started.elapsed(), self.segments.size());
        let begins_file = self.segments.began_with(&self.batch);
        self.size_limit_reported &= !begins_file;
        let slow = took > Duration::from_millis(self.options.fsync_warning_ms);
        if slow {
            tracing::warn!(
                "writing and flushing the txn log took {} ms, for {} txns in a file of {size} bytes; this delays \
                 client writes; put the log on a dedicated disk (dataLogDir)",
                took.as_millis(),
                self.batch.txns()
            );
        }
        let durable = Durable::after_flush(self.batch.last());
        let (txns, bytes) = (self.batch.txns(), self.batch.bytes());
        let appended = self.appended.drain(..);
        let waited =
            appended.map(|(at, txns)| WaitedTxns { txns, time: started.saturating_duration_since(at) }).collect();
        let passes_mark = self.segments.end() % POSITION_EVERY_BYTES < bytes as u64;
        let position = passes_mark.then(|| self.segments.position_of(&self.batch)).flatten();
        let new_file = begins_file.then(|| self.batch.first());
        self.batch.clear(self.segments.end());
        self.waiting_bytes.fetch_sub(std::mem::take(&mut self.taken_bytes), Ordering::Relaxed);
        self.flushed = Instant::now();
        let latency = self.latency.after(bytes, took);
        self.rendezvous.flushed(self.flushed, (txns, self.queued_txns.load(Ordering::Relaxed)), latency);
        (self.report)(LogReport::Durable { durable, txns, bytes, took, latency, slow, new_file, waited, position });
        if self.options.size_limit_bytes.is_some_and(|limit| size > limit) && !self.size_limit_reported {
            self.size_limit_reported = true;
            (self.report)(LogReport::SizeLimit(size));
        }
        Ok(())
    }

    /// Tries the batch again until there is space, or the writer is stopped. Returns when the last attempt began: a full disk is
    /// not a slow one.
    fn wait_for_space(&mut self, mut error: BatchError) -> Result<Instant, WriterEnds> {
        let (began, mut reported) = (Instant::now(), false);
        loop {
            let full = match error {
                BatchError::Full(full) => full,
                BatchError::Failed(text) => return self.fail(text),
            };
            if !reported && is_out_of_space(&full) && began.elapsed() < self.full_grace {
                thread::sleep(GRACE_RETRY);
            } else if self.stopping.load(Ordering::Acquire) {
                return self
                    .fail(format!("stopped while the disk was full; {} txns were not written", self.batch.txns()));
            } else {
                if !reported {
                    reported = true;
                    (self.report)(LogReport::Full(full.to_string()));
                }
                thread::park_timeout(self.full_retry);
            }
            let attempt = Instant::now();
            match self.segments.append(&self.batch) {
                Ok(()) => {
                    if reported {
                        (self.report)(LogReport::SpaceAgain);
                    }
                    return Ok(attempt);
                }
                Err(again) => error = again,
            }
        }
    }

    fn roll(&mut self) -> Result<(), WriterEnds> {
        match self.segments.roll() {
            Ok(()) => Ok(()),
            Err(BatchError::Full(error)) => self.fail(error.to_string()),
            Err(BatchError::Failed(text)) => self.fail(text),
        }
    }

    fn fail<T>(&self, text: String) -> Result<T, WriterEnds> {
        (self.report)(LogReport::Failed(text));
        Err(WriterEnds)
    }
}

/// More txns than this are split into several commands, bytes.
const COMMAND_BYTES_MAX: usize = 4 << 20;
const POSITION_EVERY_BYTES: u64 = 1 << 20;
/// The time between two attempts to write during `full_grace`.
const GRACE_RETRY: Duration = Duration::from_millis(10);
/// `full_grace` is shorter than the time after which a leader steps down because its disk makes no progress.
const WAIT_TIMES: WaitTimes = WaitTimes {
    full_retry: Duration::from_millis(500),
    full_grace: Duration::from_secs(2),
    stop_max: Duration::from_secs(5),
};

#[cfg(test)]
#[path = "log_writer_tests.rs"]
mod tests;
