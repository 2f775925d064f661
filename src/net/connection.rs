//! The socket I/O of one client connection: a future that reads requests, passes them to `database::pipeline`, and writes the
//! responses. [`ClientConnection`] holds the state that is shared with other threads.
//!
//! Complete frames are handled in [`requests`].

mod backlog;
mod report;
mod requests;
mod waiting;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use self::requests::frame_length;
use self::waiting::Waiting;
use super::connection_group::ConnectionGroup;
use super::connections::{UNSENT_BYTES_MAX, takes_requests};
use super::throttle::Stall;
use super::{ClientContext, ClientLimits};
use crate::config::CurrentValue;
use crate::database::pipeline::{
    ClientConnection, ConnectionPhase, UNREAD_COUNTED_BYTES_MIN, disconnect, keep_alive, path_of_request,
};
use crate::metrics::Counter;
use crate::security::tls::Stream;
use crate::wire::proto::KeeperFraming;

/// Size of the read buffer that all connections of a thread share.
const SHARED_BUFFER_BYTES: usize = 64 * 1024;
/// An output buffer of up to this size is reused by its connection.
const REUSED_BYTES_MAX: usize = 1024;
/// A larger one, up to this size, becomes [`SPARE_OUTPUT`] once it is sent.
const SPARE_OUTPUT_BYTES_MAX: usize = 128 * 1024;
/// Smaller output buffers are freed as well, since they are cheap to allocate. An idle client, which only receives ping
/// responses, therefore holds no buffer.
const REUSED_BYTES_MIN: usize = 256;
/// The minimum capacity to reserve for a partially received frame.
const FRAME_ROOM_BYTES_MIN: usize = 4096;
/// Steps (write, read, process) of one connection before it yields to the other connections of its thread.
const STEPS_MAX: usize = 4;
/// Socket writes in one step. Without a limit, watch events that arrive as fast as they are sent would never let a step end.
const WRITES_MAX: usize = 16;
/// If the connection is to be closed and the client reads nothing of the remaining output for this long, the rest is dropped.
const LAST_OUTPUT_MAX: Duration = Duration::from_secs(10);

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
    /// Set for a ClickHouse client with frames of its own. `input` and `output` hold the translated bytes.
    framing: Option<Box<KeeperFraming>>,
    /// The first part of an incomplete frame, or frames that have to wait.
    input: BytesMut,
    output: Vec<u8>,
    /// How many bytes of `output` have been sent.
    sent: usize,
    /// Whether the server-wide total of unread responses may include bytes of this connection.
    is_in_unread_total: bool,
    /// Whether the socket has taken output since that total was last updated.
    has_sent: bool,
    /// Whether the first bytes have arrived and were not a four-letter word.
    is_protocol_client: bool,
    /// Whether [`Connections::num_clients`](super::Connections::num_clients) includes this connection.
    is_counted: bool,
    /// Set while the frames in `input` wait because too many requests are in flight.
    stall: Option<Box<Stall>>,
    /// Set while the next request waits for anything else, or is large.
    waiting: Option<Box<Waiting>>,
    /// Set while a four-letter word is answered in slices.
    report: Option<Box<report::ReportOutput>>,
    /// Runs while the connection is to be closed and the client does not read the remaining output.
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
        Self {
            limits: context.limits.get(),
            context,
            group,
            connection,
            stream,
            framing: None,
            input: BytesMut::new(),
            output: Vec::new(),
            sent: 0,
            is_in_unread_total: false,
            has_sent: false,
            is_protocol_client: false,
            is_counted: false,
            stall: None,
            waiting: None,
            report: None,
            last_output_timer: None,
        }
    }

    fn step(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        if self.report.is_some() {
            return self.send_report(cx);
        }
        let is_all_sent = self.flush(cx)?.is_ready();
        self.report_unread(is_all_sent);
        if is_all_sent && self.is_finished() {
            let is_over = self.stream.poll_close_notify(cx)?.is_ready() || self.last_output_timed_out(cx);
            return if is_over { Poll::Ready(Ok(StepResult::Closed)) } else { Poll::Pending };
        }
        if !is_all_sent && self.must_close(cx) {
            let is_over = self.connection.lock().is_cut() || self.last_output_timed_out(cx);
            return if is_over { Poll::Ready(Ok(StepResult::Closed)) } else { Poll::Pending };
        }
        let is_dismissed = self.context.connections.is_dismissed(self.connection.id);
        if is_dismissed && self.close_if_answered() {
            return Poll::Ready(Ok(StepResult::More));
        }
        if is_dismissed || self.must_not_read() {
            if self.work_while_paused(cx).is_ready() {
                return Poll::Ready(Ok(StepResult::More));
            }
            // Behind its writes in flight, a client waits as it does with Apache.
            let is_slow = !is_all_sent || self.connection.lock().has_long_read();
            return if is_slow { self.listen(cx) } else { Poll::Pending };
        }
        if let Some(stall) = &mut self.stall {
            stall.client_is_gone |= self.stream.socket().is_some_and(|socket| has_disconnected(socket, cx));
            if stall.poll(cx).is_pending() {
                self.waiting.iter_mut().for_each(|waiting| waiting.give_way());
                return Poll::Pending;
            }
        }
        if self.waiting.as_mut().is_some_and(|waiting| waiting.poll(cx).is_pending()) {
            return self.listen(cx);
        }
        if !self.input.is_empty() && (self.process_input() || self.stall.is_some() || self.waits()) {
            return Poll::Ready(Ok(StepResult::More));
        }
        self.read(cx)
    }

    /// Closes a dismissed connection if no request is in flight. Returns whether it did.
    #[cold]
    fn close_if_answered(&self) -> bool {
        let mut state = self.connection.lock();
        if state.phase() != ConnectionPhase::Open || state.waiting() > 0 || state.is_held() {
            return false;
        }
        // The client has its whole session timeout to reconnect, however long ago its last ping was.
        if let Some(heartbeat) = state.heartbeat() {
            heartbeat.touch(self.context.clock.now().steady_ms);
        }
        let _this_task = state.close();
        true
    }

    fn waits(&self) -> bool {
        self.waiting.as_ref().is_some_and(|waiting| waiting.waits())
    }

    /// While the connection takes no requests, it answers a deferred read, if the client has read the responses before it.
    fn work_while_paused(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.waiting.iter_mut().for_each(|waiting| waiting.give_way());
        let state = self.connection.lock();
        let is_due = state.has_long_read() && self.output.len() - self.sent + state.unsent() < UNSENT_BYTES_MAX;
        drop(state);
        if is_due {
            return self.waiting.get_or_insert_default().poll_long_read(&self.context, &self.connection, cx);
        }
        self.waiting.iter_mut().for_each(|waiting| waiting.drop_long_read());
        Poll::Pending
    }

    /// Sends the waiting output. Stops after [`WRITES_MAX`] writes, so that other connections are served.
    fn flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..WRITES_MAX {
            if self.sent == self.output.len() && !self.next_buffer(cx) {
                return Pin::new(&mut self.stream).poll_flush(cx);
            }
            if self.output.is_empty() {
                ready!(self.write_pieces(cx))?;
            } else {
                self.sent += ready!(write_some(&mut self.stream, cx, &self.output[self.sent..]))?;
            }
            (self.has_sent, self.last_output_timer) = (true, None);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Sends some of the connection's pieces through the thread's buffer, so that a slow client keeps no copy of them.
    #[cold]
    fn write_pieces(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(socket) = self.stream.socket() {
            ready!(socket.poll_write_ready(cx))?;
        }
        SHARED_BUFFER.with_borrow_mut(|buffer| {
            let length = self.connection.lock().peek_pieces(buffer);
            let sent = ready!(write_some(&mut self.stream, cx, &buffer[..length]))?;
            self.connection.lock().consume_pieces(sent);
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
        let (mut memory, is_cut) = {
            let state = self.connection.lock();
            (state.unsent_memory(), state.is_cut())
        };
        memory.own += self.output.len();
        if !is_cut && (self.is_in_unread_total || memory.bytes() >= UNREAD_COUNTED_BYTES_MIN) {
            self.is_in_unread_total = true;
            let mut wake = Vec::new();
            unread.set(&self.connection, memory, std::mem::take(&mut self.has_sent), &mut wake);
            wake.into_iter().for_each(Waker::wake);
        }
    }

    /// Takes the next output buffer from the connection, unless pieces come first; false if there is nothing to send.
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
        // The event loop may have added the pieces to the total already.
        self.is_in_unread_total |= state.has_pieces();
        if state.has_pieces() && self.framing.is_none() {
            return true;
        }
        self.output = if state.has_out() { state.take_out() } else { Vec::new() };
        drop(state);
        if let Some(framing) = self.framing.as_mut().filter(|_| !self.output.is_empty()) {
            self.output = framing.responses(&self.output);
        }
        // The event loop may have added this buffer to the total already.
        self.is_in_unread_total |= self.output.len() >= UNREAD_COUNTED_BYTES_MIN;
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

    /// Whether the client has read nothing of the remaining output for [`LAST_OUTPUT_MAX`]. The first call starts the timer.
    fn last_output_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        let timer = self.last_output_timer.get_or_insert_with(|| Box::pin(sleep(LAST_OUTPUT_MAX)));
        timer.as_mut().poll(cx).is_ready()
    }

    /// Whether reading is paused (backpressure): this client, or all clients together, have too much in flight.
    fn must_not_read(&self) -> bool {
        if self.output.len() - self.sent > UNSENT_BYTES_MAX {
            return true;
        }
        let state = self.connection.lock();
        let waiting = state.waiting();
        // If the connection was closed a moment ago, nothing more is read. Its last response is sent in the next step.
        matches!(state.phase(), ConnectionPhase::Connecting | ConnectionPhase::Closing)
            || !takes_requests(&state)
            || (waiting > 0 && self.context.statistics.outstanding.load(Relaxed) >= self.limits.outstanding_max)
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        if !self.input.is_empty() && self.make_room(cx).is_pending() {
            return self.listen(cx);
        }
        if self.waiting.as_ref().is_some_and(|waiting| waiting.backlog.is_some()) {
            self.read_backlog();
            return Poll::Ready(Ok(StepResult::More));
        }
        let received = if self.input.is_empty() && self.framing.is_none() {
            SHARED_BUFFER.with_borrow_mut(|shared| {
                let mut buffer = ReadBuf::new(shared);
                ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
                let frames = buffer.filled();
                let done = self.process(frames);
                if done < frames.len() {
                    self.input = BytesMut::from(&frames[done..]);
                }
                Poll::Ready(io::Result::Ok(frames.len()))
            })
        } else {
            let received = self.append_to_input(cx)?;
            if received.is_pending()
                && self.waiting.as_mut().is_some_and(|waiting| waiting.is_holding_up_others(&self.context, cx))
            {
                tracing::warn!(
                    client = %self.connection.address(), path = self.input.get(4..).and_then(path_of_request),
                    bytes = frame_length(&self.input),
                    "closing a client's connection: it is too slow to send a large request, and others wait for that share of \
                     memoryMaxBytes"
                );
                return Poll::Ready(Ok(StepResult::Closed));
            }
            let received = ready!(received);
            if !self.process_input() && received > 0 {
                self.waiting.iter_mut().for_each(|waiting| waiting.note_progress());
                self.keep_alive();
            }
            Poll::Ready(Ok(received))
        };
        match ready!(received)? {
            0 => {
                self.context.throttles.metrics.count(Counter::connection_drop_count, 1);
                Poll::Ready(Ok(StepResult::Closed))
            }
            received => {
                self.context.connections.bytes_received.fetch_add(received as u64, Relaxed);
                Poll::Ready(Ok(StepResult::More))
            }
        }
    }

    /// Renews the session for bytes that have arrived and are not handled yet. Returns whether the connection is open.
    fn keep_alive(&self) -> bool {
        let (database, mut state) = (self.context.database.read(), self.connection.lock());
        state.phase() == ConnectionPhase::Open
            && keep_alive(&database, &self.connection, &mut state, self.context.clock.now().steady_ms)
    }

    /// How many bytes may be added to `self.input`.
    fn input_room(&self) -> usize {
        let room = if self.input.is_empty() { usize::MAX } else { self.input.capacity() - self.input.len() };
        room.clamp(1, SHARED_BUFFER_BYTES)
    }

    /// Reads more bytes into the room that `self.input` has. Returns how many were received.
    fn append_to_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let room = self.input_room();
        let Some(framing) = &mut self.framing else { return pin!(self.stream.read_buf(&mut self.input)).poll(cx) };
        SHARED_BUFFER.with_borrow_mut(|shared| {
            let mut buffer = ReadBuf::new(&mut shared[..room]);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            self.input.extend_from_slice(&framing.requests(buffer.filled()).map_err(io::Error::other)?);
            Poll::Ready(Ok(buffer.filled().len()))
        })
    }

    /// Reserves room for more of an incomplete frame. At first that is no more than has arrived already, or
    /// [`FRAME_ROOM_BYTES_MIN`]. So a client that announces a long frame and sends nothing costs no memory. A frame that has proven
    /// to be large waits until there is memory for all of it.
    fn make_room(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let length = frame_length(&self.input).and_then(|length| usize::try_from(length).ok()).unwrap_or(0);
        let missing = (4 + length).saturating_sub(self.input.len());
        if missing == 0 || length <= SHARED_BUFFER_BYTES || self.input.len() < SHARED_BUFFER_BYTES / 2 {
            self.input.reserve(missing.clamp(64, self.input.len().max(FRAME_ROOM_BYTES_MIN)));
            return Poll::Ready(());
        }
        ready!(self.waiting.get_or_insert_default().poll_room((&self.context, &self.connection), length, cx));
        if self.input.capacity() < 4 + length {
            let mut whole = BytesMut::with_capacity(4 + length);
            whole.extend_from_slice(&self.input);
            self.input = whole;
        }
        Poll::Ready(())
    }

    /// Processes the frames in `self.input`; returns whether any byte was used.
    fn process_input(&mut self) -> bool {
        let input = std::mem::take(&mut self.input);
        let done = self.process(&input);
        self.input = input;
        self.input.advance(done);
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        done > 0
    }
}

/// Writes at least one byte.
#[inline]
fn write_some(stream: &mut Stream, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
    let sent = ready!(stream.poll_write_frames(cx, bytes))?;
    Poll::Ready(if sent == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(sent) })
}

/// Whether the client has closed the connection. Data that it has sent before stays unread.
fn has_disconnected(stream: &TcpStream, cx: &mut Context<'_>) -> bool {
    let mut byte = [0];
    match stream.poll_peek(cx, &mut ReadBuf::new(&mut byte)) {
        Poll::Pending => false,
        Poll::Ready(peeked) => peeked.map_or(true, |bytes| bytes == 0),
    }
}

impl Future for ConnectionIo {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { context, limits, .. } = &mut *self;
        context.limits.refresh(limits);
        let steps = if self.group.allow_poll() { STEPS_MAX } else { 0 };
        for _ in 0..steps {
            match self.step(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(StepResult::More)) => {}
                Poll::Ready(Ok(StepResult::Closed)) => return Poll::Ready(()),
                Poll::Ready(Err(error)) => {
                    tracing::debug!(client = %self.connection.address(), %error, "a client connection has failed");
                    return Poll::Ready(());
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for ConnectionIo {
    fn drop(&mut self) {
        disconnect(&self.context.database.read(), &self.connection);
        self.context.connections.remove(&self.connection);
        self.context.connections.clients.fetch_sub(self.is_counted.into(), Relaxed);
        self.group.flush_writes();
        self.context.event_loop.connection_closed(self.connection.id);
    }
}
