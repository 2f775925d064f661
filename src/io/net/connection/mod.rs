//! The socket I/O of one client connection: a future that reads requests, passes them to `database::pipeline`, and writes the
//! responses. [`ClientConnection`] holds the state that is shared with other threads.
//!
//! [`requests`] passes what has arrived to the core, which decides what waits.

mod dead_host;
pub(super) mod report;
mod requests;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use zkd_core::config::CurrentValue;
use zkd_core::database::pipeline::{
    ClientConnection, ClientLimits, ConnectionPhase, Intake, LARGE_RESPONSE_BYTES, UNREAD_COUNTED_BYTES_MIN, disconnect,
};
use zkd_core::metrics::Counter;
use zkd_core::time::Millis;
use zkd_core::wire::proto::KeeperFraming;

use super::ClientContext;
use super::connection_group::ConnectionGroup;
use crate::security::tls::Stream;

/// Size of the read buffer that all connections of a thread share.
const SHARED_BUFFER_BYTES: usize = 64 * 1024;
/// An output buffer of up to this size is reused by its connection.
const REUSED_BYTES_MAX: usize = 1024;
/// A larger one, up to this size, becomes [`SPARE_OUTPUT`] once it is sent.
const SPARE_OUTPUT_BYTES_MAX: usize = 128 * 1024;
/// Smaller output buffers are freed as well, since they are cheap to allocate. An idle client, which only receives ping
/// responses, therefore holds no buffer.
const REUSED_BYTES_MIN: usize = 256;
/// Steps (write, read, process) of one connection before it yields to the other connections of its thread.
const STEPS_MAX: usize = 4;
/// Socket writes in one step. Without a limit, watch events that arrive as fast as they are sent would never let a step end.
const WRITES_MAX: usize = 16;
/// If the connection is to be closed and the client reads nothing of the remaining output for this long, the rest is dropped.
const LAST_OUTPUT_MAX: Duration = Duration::from_secs(10);
/// A client with a session gets this part of its timeout for the remaining output, however well it reads. Its session is no longer
/// renewed, and it does not move to another server while it receives something.
const LAST_OUTPUT_TIMEOUT_DIVISOR: u32 = 4;

thread_local! {
    /// Every read goes here first. Only a frame that is incomplete, or has to wait, needs its own buffer.
    static SHARED_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; SHARED_BUFFER_BYTES]);
    /// An output buffer for the next connection that has many reads to answer.
    static SPARE_OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub(super) struct ConnectionIo {
    context: Arc<ClientContext>,
    limits: CurrentValue<ClientLimits>,
    group: Arc<ConnectionGroup>,
    connection: Arc<ClientConnection>,
    stream: Stream,
    /// Set for a ClickHouse client with frames of its own. `intake` and `output` hold the translated bytes.
    framing: Option<Box<KeeperFraming>>,
    intake: Intake,
    output: Vec<u8>,
    /// How many bytes of `output` have been sent.
    sent: usize,
    /// Whether the server-wide total of unread responses may include bytes of this connection.
    is_in_unread_total: bool,
    /// Whether the connection had output that must wait for a leader, when it was last asked for some.
    is_withholding: bool,
    /// Whether the socket has taken output since that total was last updated.
    has_sent: bool,
    /// Whether the socket has taken output since the intake's last pass.
    has_taken_output: bool,
    /// Whether the kernel ends the connection if the client's host acknowledges nothing.
    is_host_watched: bool,
    /// Whether the first bytes have arrived and were not a four-letter word.
    is_protocol_client: bool,
    /// Whether [`Connections::num_clients`](super::Connections::num_clients) includes this connection.
    is_counted: bool,
    /// Whether other connections are served before the next step.
    must_yield: bool,
    /// Runs until the intake's next pass is due.
    intake_timer: Option<Pin<Box<Sleep>>>,
    /// Set while a four-letter word is answered in slices.
    report: Option<Box<report::Report>>,
    /// Runs while the connection is to be closed and has output left.
    last_output_timer: Option<Pin<Box<Sleep>>>,
}

/// What one step has achieved.
enum StepResult {
    /// Something was read or processed: another step may follow.
    More,
    /// The connection has ended.
    Closed,
}

impl ConnectionIo {
    pub(super) fn new(
        context: Arc<ClientContext>,
        group: Arc<ConnectionGroup>,
        connection: Arc<ClientConnection>,
        stream: Stream,
    ) -> Self {
        context.connections.with_tls.fetch_add(stream.is_secure().into(), Relaxed);
        Self {
            limits: context.limits.get(),
            context,
            group,
            connection,
            stream,
            framing: None,
            intake: Intake::default(),
            output: Vec::new(),
            sent: 0,
            is_in_unread_total: false,
            is_withholding: false,
            has_sent: false,
            has_taken_output: false,
            is_host_watched: false,
            is_protocol_client: false,
            is_counted: false,
            must_yield: false,
            intake_timer: None,
            report: None,
            last_output_timer: None,
        }
    }

    fn step(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        if self.report.is_some() {
            return self.send_report(cx);
        }
        let is_all_sent = self.flush(cx)?.is_ready();
        if !is_all_sent && self.output.capacity() <= SPARE_OUTPUT_BYTES_MAX {
            // Only its length counts as unread.
            self.output.shrink_to_fit();
        }
        self.report_unread(is_all_sent && !self.is_withholding);
        if is_all_sent && self.is_finished() {
            let is_over = self.stream.poll_close_notify(cx)?.is_ready() || self.last_output_timed_out(cx);
            return if is_over { Poll::Ready(Ok(StepResult::Closed)) } else { Poll::Pending };
        }
        if !is_all_sent && self.must_close(cx) {
            self.intake = Intake::default();
            let is_over = self.connection.lock().is_aborted() || self.last_output_timed_out(cx);
            return if is_over { Poll::Ready(Ok(StepResult::Closed)) } else { Poll::Pending };
        }
        let readable = if !self.is_protocol_client {
            if self.connection.lock().phase() == ConnectionPhase::New {
                self.context.admission.large_bytes()
            } else {
                0
            }
        } else if self.is_idle(cx) {
            self.context.admission.large_bytes()
        } else {
            match self.process(None, cx) {
                Some(readable) => readable,
                None => return Poll::Ready(Ok(StepResult::More)),
            }
        };
        if readable == 0 { Poll::Pending } else { self.read(readable, cx) }
    }

    /// Sends the waiting output. Stops after [`WRITES_MAX`] writes, so that other connections are served.
    fn flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..WRITES_MAX {
            if self.sent == self.output.len() && !self.next_buffer(cx) {
                return Pin::new(&mut self.stream).poll_flush(cx);
            }
            if self.output.is_empty() {
                ready!(self.write_chunks(cx))?;
            } else {
                self.sent += ready!(write_some(&mut self.stream, cx, &self.output[self.sent..]))?;
            }
            self.has_sent = true;
            self.has_taken_output = true;
            if self.last_output_timer.is_some() && self.session_timeout().is_none() {
                self.last_output_timer = None;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Sends some of the connection's chunks through the thread's buffer, so that a slow client keeps no copy of them.
    #[cold]
    fn write_chunks(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(socket) = self.stream.socket() {
            ready!(socket.poll_write_ready(cx))?;
        }
        SHARED_BUFFER.with_borrow_mut(|buffer| {
            let length = self.connection.lock().peek_chunks(buffer);
            let sent = ready!(write_some(&mut self.stream, cx, &buffer[..length]))?;
            self.connection.lock().consume_chunks(sent);
            Poll::Ready(Ok(()))
        })
    }

    /// Updates this connection's part of the server-wide total of unread responses (`unreadAnswersMaxBytes`).
    fn report_unread(&mut self, is_all_sent: bool) {
        let unread = &self.context.statistics.unread;
        if is_all_sent {
            if std::mem::take(&mut self.is_in_unread_total) {
                unread.forget(self.connection.id);
            }
            return;
        }
        let (mut memory, is_aborted) = {
            let state = self.connection.lock();
            (state.unsent_memory(), state.is_aborted())
        };
        memory.own += self.output.len() + self.stream.encrypted_bytes();
        if !is_aborted && (self.is_in_unread_total || memory.bytes() >= UNREAD_COUNTED_BYTES_MIN) {
            self.is_in_unread_total = true;
            let mut wake = Vec::new();
            unread.set(&self.connection, memory, std::mem::take(&mut self.has_sent), &mut wake);
            wake.into_iter().for_each(Waker::wake);
        }
    }

    /// Takes the next output buffer from the connection, unless chunks come first; false if there is nothing to send.
    fn next_buffer(&mut self, cx: &Context<'_>) -> bool {
        let sent = std::mem::take(&mut self.output);
        self.sent = 0;
        let mut state = self.connection.lock();
        if (REUSED_BYTES_MIN..=REUSED_BYTES_MAX).contains(&sent.capacity()) {
            state.recycle(sent);
        } else if (REUSED_BYTES_MAX..=SPARE_OUTPUT_BYTES_MAX).contains(&sent.capacity()) {
            SPARE_OUTPUT.set(sent);
        }
        state.set_waker(cx.waker());
        // The event loop may have added the chunks to the total already.
        self.is_in_unread_total |= state.has_chunks();
        if state.has_chunks() && self.framing.is_none() {
            return true;
        }
        self.output = if state.has_out() { state.take_out() } else { Vec::new() };
        self.is_withholding = self.output.is_empty() && state.unsent() > 0;
        drop(state);
        if let Some(framing) = self.framing.as_mut().filter(|_| !self.output.is_empty()) {
            self.output = framing.responses(&self.output);
        }
        // The event loop may have added this buffer to the total already.
        self.is_in_unread_total |= self.output.len() >= LARGE_RESPONSE_BYTES;
        !self.output.is_empty()
    }

    /// Whether the connection is to be closed and all its output is sent.
    fn is_finished(&self) -> bool {
        self.output.is_empty() && self.connection.lock().is_finished()
    }

    /// Whether the connection is to be closed once its output is sent. This also registers the waker, so that closing the
    /// connection wakes this future even while the socket takes no output.
    fn must_close(&self, cx: &Context<'_>) -> bool {
        let mut state = self.connection.lock();
        state.set_waker(cx.waker());
        state.phase() == ConnectionPhase::Closing
    }

    /// Whether the time for the remaining output is over. The first call starts the timer.
    fn last_output_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        let limit = match self.session_timeout() {
            Some(timeout) => LAST_OUTPUT_MAX.min(timeout / LAST_OUTPUT_TIMEOUT_DIVISOR),
            None => LAST_OUTPUT_MAX,
        };
        let timer = self.last_output_timer.get_or_insert_with(|| Box::pin(sleep(limit)));
        timer.as_mut().poll(cx).is_ready()
    }

    /// `None` for a connection without a session, such as that of a four-letter word.
    #[cold]
    fn session_timeout(&self) -> Option<Duration> {
        let timeout = self.connection.lock().timeout().duration();
        (timeout > Millis::ZERO).then(|| timeout.to_duration())
    }

    fn read(&mut self, readable: usize, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        let Poll::Ready(received) = self.read_and_process(readable, cx)? else {
            self.intake.socket_is_empty();
            self.watch_host(false);
            return Poll::Pending;
        };
        if received == 0 && !self.intake.socket_has_ended() {
            self.context.throttles.metrics.count(Counter::connection_drop_count, 1);
            return Poll::Ready(Ok(StepResult::Closed));
        }
        self.context.connections.bytes_received.fetch_add(received as u64, Relaxed);
        Poll::Ready(Ok(StepResult::More))
    }

    fn read_and_process(&mut self, readable: usize, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // The rest of a large frame is read into its place.
        if let Some(frame) = self.intake.buffer().filter(|_| readable > SHARED_BUFFER_BYTES && self.framing.is_none()) {
            let received = ready!(pin!(self.stream.read_buf(&mut frame.limit(readable))).poll(cx))?;
            if received > 0 {
                self.process(Some(&[]), cx);
            }
            return Poll::Ready(Ok(received));
        }
        SHARED_BUFFER.with_borrow_mut(|shared| {
            let mut buffer = ReadBuf::new(&mut shared[..readable.min(SHARED_BUFFER_BYTES)]);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            match (buffer.filled(), &mut self.framing) {
                ([], _) => {}
                (bytes, Some(framing)) => {
                    let translated = framing.requests(bytes).map_err(io::Error::other)?;
                    self.process(Some(&translated), cx);
                }
                (bytes, None) if self.is_protocol_client => drop(self.process(Some(bytes), cx)),
                (bytes, None) => self.first_bytes(bytes, cx),
            }
            Poll::Ready(Ok(buffer.filled().len()))
        })
    }
}

/// Writes at least one byte.
#[inline]
fn write_some(stream: &mut Stream, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
    let sent = ready!(stream.poll_write_frames(cx, bytes))?;
    Poll::Ready(if sent == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(sent) })
}

impl Future for ConnectionIo {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { context, limits, .. } = &mut *self;
        context.limits.refresh(limits);
        self.must_yield = false;
        let steps = if self.group.allow_poll() { STEPS_MAX } else { 0 };
        for _ in 0..steps {
            match self.step(cx) {
                Poll::Pending | Poll::Ready(Ok(StepResult::More)) if self.must_yield => break,
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(StepResult::More)) => {}
                Poll::Ready(Ok(StepResult::Closed)) => return Poll::Ready(()),
                Poll::Ready(Err(error)) => {
                    tracing::debug!(client = %self.connection.address(), %error, "a client connection has failed");
                    return Poll::Ready(());
                }
            }
        }
        // The last step's responses wait for the turns of all other connections, which must know that this memory is taken.
        self.report_unread(false);
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for ConnectionIo {
    fn drop(&mut self) {
        disconnect(&self.context.database.read(), &self.connection);
        self.context.connections.remove(&self.connection);
        self.context.connections.clients.fetch_sub(self.is_counted.into(), Relaxed);
        self.context.connections.with_tls.fetch_sub(self.stream.is_secure().into(), Relaxed);
        self.group.flush_writes();
        self.context.event_loop.connection_closed(self.connection.id);
    }
}
