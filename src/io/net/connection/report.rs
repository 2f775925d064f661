//! Sends the response to a four-letter word in slices. One slice is computed while the one before it is sent, and no more.
//!
//! Reports take turns, so that their memory has a limit however many clients ask at once.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

use super::{ConnectionIo, StepResult};
use crate::net::ResponseSlices;
use crate::net::word_thread::{NextSlice, send_and_close};
use crate::security::tls::Stream;

/// A client may read nothing for this many times `nio.sessionlessCnxnTimeout`: a minute by default.
const STUCK_TIMEOUTS: u32 = 6;
/// For this long, if no turn is free. Otherwise a few stalled clients would keep the monitoring out.
const STUCK_WHILE_FULL: Duration = Duration::from_secs(2);
/// Two slices, and what a report needs for the rest, roughly.
const REPORT_BYTES: usize = 256 << 10;

/// Limits how many reports are sent at once.
#[derive(Debug)]
pub struct ReportTurns(Arc<Semaphore>);

impl ReportTurns {
    /// For as many reports as fit into `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Semaphore::new((bytes_max / REPORT_BYTES).max(1))))
    }
}

type AwaitedTurn = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>;

/// The response to a four-letter word.
pub(super) enum Report {
    Waiting(AwaitedTurn, ResponseSlices),
    Sending(ReportOutput),
}

/// A response that is being sent.
pub(super) struct ReportOutput {
    unsent: Bytes,
    next: NextSlice,
    /// Since when the socket has taken no output, and the timer for the next check of that.
    stuck: Option<(Instant, Pin<Box<Sleep>>)>,
    _turn: OwnedSemaphorePermit,
}

impl ReportOutput {
    /// Returns how long the socket has taken no output, once that is too long.
    fn poll_stuck(&mut self, timeout: Duration, turns: &ReportTurns, cx: &mut Context<'_>) -> Poll<Duration> {
        let step = timeout.min(STUCK_WHILE_FULL);
        let (since, timer) = self.stuck.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(step))));
        loop {
            ready!(timer.as_mut().poll(cx));
            if since.elapsed() >= timeout || turns.0.available_permits() == 0 {
                return Poll::Ready(since.elapsed());
            }
            timer.set(sleep(step));
        }
    }

    fn poll_send(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent.advance(sent),
            }
            self.stuck = None;
        }
        ready!(Pin::new(stream).poll_flush(cx))?;
        self.stuck = None;
        Poll::Ready(Ok(()))
    }
}

impl ConnectionIo {
    /// The connection takes no more input from here on.
    pub(super) fn begin_report(&mut self, slices: ResponseSlices) {
        self.connection.lock().pause_for_word_answer();
        let turn = Arc::clone(&self.context.report_turns.0).acquire_owned();
        self.report = Some(Box::new(Report::Waiting(Box::pin(turn), slices)));
    }

    /// Sends one slice, and closes the connection after the last.
    #[cold]
    pub(super) fn send_report(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        let must_close = self.must_close(cx);
        let Some(report) = self.report.as_mut().filter(|_| !must_close) else {
            return Poll::Ready(Ok(StepResult::Closed));
        };
        let report = match &mut **report {
            Report::Sending(output) => output,
            Report::Waiting(turn, slices) => {
                let turn = ready!(turn.as_mut().poll(cx)).map_err(io::Error::other)?;
                let next = self.group.words().next_slice(std::mem::replace(slices, Box::new(std::iter::empty())));
                **report = Report::Sending(ReportOutput { unsent: Bytes::new(), next, stuck: None, _turn: turn });
                return Poll::Ready(Ok(StepResult::More));
            }
        };
        if report.poll_send(&mut self.stream, cx)?.is_pending() {
            let timeout = Duration::from_millis(self.limits.settings.sessionless_ms).saturating_mul(STUCK_TIMEOUTS);
            let waited = ready!(report.poll_stuck(timeout, &self.context.report_turns, cx));
            tracing::info!(
                client = %self.connection.address(), ?waited,
                "closing a connection that has stopped reading the response to its four-letter word"
            );
            return Poll::Ready(Ok(StepResult::Closed));
        }
        match ready!(Pin::new(&mut report.next).poll(cx)).map_err(io::Error::other)? {
            Some((slice, rest)) => (report.unsent, report.next) = (slice.into(), self.group.words().next_slice(rest)),
            None => {
                self.report = None;
                send_and_close(&self.connection, "");
            }
        }
        Poll::Ready(Ok(StepResult::More))
    }
}
