//! Sends the response to a four-letter word in slices. One slice is computed while the one before it is sent, and no more.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;
use tokio::time::{Sleep, sleep};

use super::{ConnectionIo, StepResult};
use crate::net::ResponseSlices;
use crate::net::word_thread::{NextSlice, send_and_close};
use crate::security::tls::Stream;

/// A client may read nothing for this many times `nio.sessionlessCnxnTimeout`: a minute by default.
const STUCK_TIMEOUTS: u32 = 6;

/// A response that is being sent.
pub(super) struct ReportOutput {
    unsent: Bytes,
    next: NextSlice,
    /// Runs while the socket takes no output.
    stuck_timer: Option<Pin<Box<Sleep>>>,
}

impl ReportOutput {
    fn poll_send(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent.advance(sent),
            }
            self.stuck_timer = None;
        }
        ready!(Pin::new(stream).poll_flush(cx))?;
        self.stuck_timer = None;
        Poll::Ready(Ok(()))
    }
}

impl ConnectionIo {
    /// The connection takes no more input from here on.
    pub(super) fn begin_report(&mut self, slices: ResponseSlices) {
        self.connection.lock().pause_for_word_answer();
        let next = self.group.words().next_slice(slices);
        self.report = Some(Box::new(ReportOutput { unsent: Bytes::new(), next, stuck_timer: None }));
    }

    /// Sends one slice, and closes the connection after the last.
    #[cold]
    pub(super) fn send_report(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        let must_close = self.must_close(cx);
        let Some(report) = self.report.as_mut().filter(|_| !must_close) else {
            return Poll::Ready(Ok(StepResult::Closed));
        };
        if report.poll_send(&mut self.stream, cx)?.is_pending() {
            let timeout = Duration::from_millis(self.limits.settings.sessionless_ms).saturating_mul(STUCK_TIMEOUTS);
            ready!(report.stuck_timer.get_or_insert_with(|| Box::pin(sleep(timeout))).as_mut().poll(cx));
            tracing::info!(
                client = %self.connection.address(), ?timeout,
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
