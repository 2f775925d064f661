//! A server's log lines on their way to standard error. A thread writes them, so that a log collector that stops reading, or a
//! stalled disk, does not stop the server.
//!
//! While the output keeps up, a caller waits for its line, so that a crash loses none.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// Beyond this many queued bytes, lines are dropped.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// Callers wait at most this long in each [`PERIOD`], and not at all for a write that has already taken longer.
const WAIT_MAX: Duration = Duration::from_millis(100);
const PERIOD: Duration = Duration::from_secs(1);
/// How long a process that exits waits for its last lines.
const FLUSH_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<QueueState>,
    has_lines: Condvar,
    is_written: Condvar,
}

#[derive(Default)]
struct QueueState {
    lines: Vec<u8>,
    writing_since: Option<Instant>,
    /// When the period began, and how long callers have waited in it.
    period: Option<Instant>,
    waited: Duration,
    dropped: u64,
}

impl QueueState {
    const fn is_busy(&mut self) -> bool {
        !self.lines.is_empty() || self.writing_since.is_some()
    }
}

impl LogQueue {
    /// Starts the thread. It lives as long as the process.
    pub(super) fn start(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::<Self>::default();
        let writer = Arc::clone(&queue);
        thread::Builder::new().name("log-output".to_owned()).spawn(move || writer.write_for_ever(output))?;
        Ok(queue)
    }

    pub(super) fn push(&self, line: &[u8]) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.lines.len() >= QUEUED_BYTES_MAX {
            state.dropped += 1;
            return;
        }
        state.lines.extend_from_slice(line);
        self.has_lines.notify_one();
        if state.period.is_none_or(|began| now >= began + PERIOD) {
            (state.period, state.waited) = (Some(now), Duration::ZERO);
        }
        let until = (now + WAIT_MAX.saturating_sub(state.waited)).min(state.writing_since.unwrap_or(now) + WAIT_MAX);
        if until > now {
            self.is_written.wait_while_until(&mut state, QueueState::is_busy, until);
            state.waited += now.elapsed();
        }
    }

    /// Waits until all lines are written, unless that takes too long.
    pub(super) fn flush(&self) {
        self.is_written.wait_while_for(&mut self.state.lock(), QueueState::is_busy, FLUSH_MAX);
    }

    /// How many lines were dropped.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    fn write_for_ever(&self, mut output: impl Write) {
        let mut reported = 0;
        loop {
            let (lines, dropped) = {
                let mut state = self.state.lock();
                state.writing_since = None;
                self.is_written.notify_all();
                self.has_lines.wait_while(&mut state, |state| state.lines.is_empty());
                state.writing_since = Some(Instant::now());
                (std::mem::take(&mut state.lines), state.dropped)
            };
            if dropped > reported {
                let lines = dropped - std::mem::replace(&mut reported, dropped);
                tracing::warn!(
                    lines,
                    "log lines were dropped because the output did not keep up; check the log collector"
                );
            }
            // One write for each line keeps lines whole in a pipe that other processes share.
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                let _an_error_could_not_be_written_either = output.write_all(line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    /// Logs numbered lines of 1 KiB before anybody reads. Returns the numbers that arrive, and how many lines were dropped.
    fn log_unread(count: usize) -> (Vec<usize>, usize) {
        let (reader, writer) = io::pipe().expect("a pipe");
        let queue = LogQueue::start(writer).expect("a thread");
        (0..count).for_each(|number| queue.push(format!("{number:01023}\n").as_bytes()));
        let dropped = queue.dropped() as usize;
        let lines = BufReader::new(reader).lines().take(count - dropped);
        (lines.map(|line| line.expect("a line").parse().expect("a number")).collect(), dropped)
    }

    #[test]
    fn a_reader_that_pauses_loses_nothing() {
        assert_eq!(log_unread(4000), ((0..4000).collect(), 0));
    }

    #[test]
    fn without_a_reader_whole_lines_are_dropped_and_counted() {
        let (numbers, dropped) = log_unread(12_000);
        assert!(numbers.is_sorted() && numbers.len() >= 4096 && dropped > 0, "{dropped}");
    }
}
