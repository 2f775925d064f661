//! A server's log lines on their way to standard error. A thread writes them, so that a log collector that stops reading, or a
//! stalled disk, does not stop the server.
//!
//! While the output keeps up, a caller waits for its line, so that a crash loses none.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use zkd_io::memory::small_thread;

use super::journal_limit::JournalLimit;

/// How often lines beyond journald's limit are reported.
const JOURNAL_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Callers wait at most this long in each [`PERIOD`], and not at all for a write that has already taken longer.
const WAIT_MAX: Duration = Duration::from_millis(100);
const PERIOD: Duration = Duration::from_secs(1);
/// How long a process that exits waits for its last lines.
const FLUSH_MAX: Duration = Duration::from_secs(2);
/// The same for audit entries. It is below the timeouts of systemd and Kubernetes for a stop.
const AUDIT_FLUSH_MAX: Duration = Duration::from_secs(15);

/// A flood of less important lines leaves room in the queue for the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Importance {
    Debug,
    Audit,
    Info,
    /// Warnings and errors.
    Problem,
}

impl Importance {
    /// Beyond this many queued bytes, such lines are dropped.
    const fn queued_bytes_max(self) -> usize {
        match self {
            Self::Debug | Self::Audit => 4096 << 10,
            Self::Info => 4352 << 10,
            Self::Problem => 4608 << 10,
        }
    }
}

#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<QueueState>,
    has_lines: Condvar,
    is_written: Condvar,
}

#[derive(Default)]
struct QueueState {
    lines: Vec<u8>,
    /// Whether there has been an audit entry since the queue was last empty.
    has_audit: bool,
    writer: Option<ThreadId>,
    writing_since: Option<Instant>,
    /// When the period began, and how long callers have waited in it.
    period: Option<Instant>,
    waited: Duration,
    /// Lines that the queue or the output has not taken.
    dropped: u64,
    /// Lines that journald may have dropped.
    beyond_journal_limit: u64,
}

impl QueueState {
    const fn is_busy(&mut self) -> bool {
        !self.lines.is_empty() || self.writing_since.is_some()
    }
}

impl LogQueue {
    /// Starts the thread. It lives as long as the process.
    pub(super) fn start(output: impl Write + Send + 'static, journal: Option<JournalLimit>) -> io::Result<Arc<Self>> {
        let queue = Arc::<Self>::default();
        let writer = Arc::clone(&queue);
        small_thread("log-output").spawn(move || writer.write_for_ever(output, journal))?;
        Ok(queue)
    }

    pub(super) fn push(&self, line: &[u8], importance: Importance) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        state.has_audit |= importance == Importance::Audit;
        if state.lines.len() >= importance.queued_bytes_max() {
            state.dropped += 1;
            return;
        }
        state.lines.extend_from_slice(line);
        self.has_lines.notify_one();
        if state.period.is_none_or(|began| now >= began + PERIOD) {
            (state.period, state.waited) = (Some(now), Duration::ZERO);
        }
        // The thread that writes has warnings of its own, and cannot wait for itself.
        if state.writer == Some(thread::current().id()) {
            return;
        }
        let until = (now + WAIT_MAX.saturating_sub(state.waited)).min(state.writing_since.unwrap_or(now) + WAIT_MAX);
        if until > now {
            self.is_written.wait_while_until(&mut state, QueueState::is_busy, until);
            state.waited += now.elapsed();
        }
    }

    /// Waits until all lines are written, unless that takes too long. Returns false if audit entries may be left.
    pub(super) fn flush(&self) -> bool {
        let has_audit = self.state.lock().has_audit;
        self.flush_within(if has_audit { AUDIT_FLUSH_MAX } else { FLUSH_MAX })
    }

    fn flush_within(&self, time_limit: Duration) -> bool {
        let mut state = self.state.lock();
        self.is_written.wait_while_for(&mut state, QueueState::is_busy, time_limit);
        !state.has_audit
    }

    /// How many lines were dropped, or may have been by journald.
    pub(super) fn dropped(&self) -> u64 {
        let state = self.state.lock();
        state.dropped + state.beyond_journal_limit
    }

    fn write_for_ever(&self, mut output: impl Write, mut journal: Option<JournalLimit>) {
        self.state.lock().writer = Some(thread::current().id());
        let (mut reported, mut journal_warned) = (0, None::<Instant>);
        loop {
            let lines = self.take_lines();
            let (mut refused, mut beyond_limit) = (0, 0);
            // One write for each line keeps lines whole in a pipe that other processes share.
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                if output.write_all(line).is_err() {
                    refused += 1;
                } else if journal.as_mut().is_some_and(|limit| !limit.admits(line, Instant::now())) {
                    beyond_limit += 1;
                }
            }
            let dropped = {
                let mut state = self.state.lock();
                state.dropped += refused;
                state.beyond_journal_limit += beyond_limit;
                state.dropped
            };
            // An output that refuses lines would refuse the warning too.
            if dropped > reported && refused == 0 {
                let lines = dropped - std::mem::replace(&mut reported, dropped);
                tracing::warn!(
                    lines,
                    "log lines were dropped because the output did not keep up; check the log collector"
                );
            }
            if beyond_limit > 0 && journal_warned.is_none_or(|at| at.elapsed() >= JOURNAL_WARNING_INTERVAL) {
                journal_warned = Some(Instant::now());
                tracing::warn!(
                    "log lines exceed journald's rate limit, so it may drop them, audit entries too; set \
                     LogRateLimitIntervalSec=1s and LogRateLimitBurst=10000000 in this server's unit"
                );
            }
        }
    }

    /// Waits for the next lines.
    fn take_lines(&self) -> Vec<u8> {
        let mut state = self.state.lock();
        state.writing_since = None;
        state.has_audit &= !state.lines.is_empty();
        self.is_written.notify_all();
        self.has_lines.wait_while(&mut state, |state| state.lines.is_empty());
        state.writing_since = Some(Instant::now());
        std::mem::take(&mut state.lines)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    /// Logs numbered lines of 1 KiB before anybody reads. Returns the numbers that arrive, and how many lines were dropped.
    fn log_unread(count: usize) -> (Vec<usize>, usize) {
        let (reader, writer) = io::pipe().expect("a pipe");
        let queue = LogQueue::start(writer, None).expect("a thread");
        (0..count).for_each(|number| queue.push(format!("{number:01023}\n").as_bytes(), Importance::Audit));
        let dropped = queue.dropped() as usize;
        let lines = BufReader::new(reader).lines().take(count - dropped);
        (lines.map(|line| line.expect("a line").parse().expect("a number")).collect(), dropped)
    }

    #[test]
    fn a_reader_that_pauses_loses_nothing() {
        assert_eq!(log_unread(4000), ((0..4000).collect(), 0));
    }

    #[test]
    fn a_flood_leaves_room_for_an_error() {
        let (reader, writer) = io::pipe().expect("a pipe");
        let queue = LogQueue::start(writer, None).expect("a thread");
        for (line, importance) in [("a".repeat(999), Importance::Audit), ("i".repeat(999), Importance::Info)] {
            (0..12_000).for_each(|_| queue.push(format!("{line}\n").as_bytes(), importance));
        }
        let dropped = queue.dropped();
        queue.push(b"error\n", Importance::Problem);
        assert_eq!(queue.dropped(), dropped);
        assert!(BufReader::new(reader).lines().any(|line| line.expect("a line") == "error"));
    }

    #[test]
    fn lines_that_the_output_refuses_are_counted() {
        let queue = LogQueue::start(io::Cursor::new([0; 0]), None).expect("a thread");
        queue.push(b"one\ntwo\n", Importance::Audit);
        queue.flush();
        assert_eq!(queue.dropped(), 2);
    }

    #[test]
    fn an_exit_knows_whether_audit_entries_are_left() {
        let (mut reader, writer) = io::pipe().expect("a pipe");
        let queue = LogQueue::start(writer, None).expect("a thread");
        queue.push(&[b'a'; 1 << 20], Importance::Audit);
        assert!(!queue.flush_within(Duration::ZERO));
        io::Read::read_exact(&mut reader, &mut vec![0; 1 << 20]).expect("reads");
        assert!(queue.flush());
    }

    #[test]
    fn without_a_reader_whole_lines_are_dropped_and_counted() {
        let (numbers, dropped) = log_unread(12_000);
        assert!(numbers.is_sorted() && numbers.len() >= 4096 && dropped > 0, "{dropped}");
    }
}
