//! Takes a connection's requests from the bytes that its client has sent, or lets them wait (`stages`).
//!
//! The I/O layer gives an [`Intake`] what it has read, and is told how much to read next and when to call again. One such call is
//! a *pass* ([`IntakePass`]).

mod ageing;
mod backlog;
mod memory;
mod stages;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use bytes::{Buf, BytesMut};
use parking_lot::MutexGuard;
use tracing::debug;

use self::waiting::{NextRequest, Waiting};
pub use self::waiting::{Wait, WaitReason};
use super::admission::{Footprint, PoolShare};
use super::client_connection::{ReceiveBatch, WriteTurn, begin_too_long, keep_alive, receive_in, refuse_too_long};
use super::{
    AdmissionControl, ClientConnection, ClientLimits, ConnectionPhase, ConnectionState, Database, FrameArrival,
    LARGE_RESPONSE_BYTES, UNREAD_COUNTED_BYTES_MIN, WriteRequest,
};
use crate::database::auth::is_operator_action;
use crate::time::{Instant, Now};
use crate::wire::proto::{OpCode, RequestHeader};

/// A connection takes no more requests while this many wait for a write to be applied, or this many bytes of them.
const WAITING_MAX: usize = 1000;
const WAITING_BYTES_MAX: usize = 16 << 20;
/// A connection takes no more requests while it has this many bytes of unsent responses, apart from those that follow up on events.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// Replaces [`UNSENT_BYTES_MAX`] while large responses have no room. If small ones have none either, the limit is
/// [`UNREAD_COUNTED_BYTES_MIN`].
const UNSENT_BYTES_WITHOUT_ROOM: usize = LARGE_RESPONSE_BYTES / 2;
/// Reading the clock costs a tenth of a get. So this many quick requests in a row share one reading.
const UNTIMED_MAX: usize = 16;
/// The longest request that can be quick, bytes.
const QUICK_BYTES_MAX: usize = 4096;
/// So much of a request that is too long is read before it is refused, to log its path, bytes.
const TOO_LONG_START_BYTES: usize = 1024;
/// The size of the length field with which each frame begins.
const LENGTH_BYTES: usize = 4;
/// The least and the most room that is reserved at once for the responses to many quick reads, bytes.
const RESERVED_BYTES_MIN: usize = 8 << 10;
const RESERVED_BYTES_MAX: usize = 64 << 10;

/// The requests of one connection that have arrived and are not handled yet.
#[derive(Debug, Default)]
pub struct Intake {
    /// The first part of an incomplete frame, or frames that have to wait.
    input: BytesMut,
    /// The size of the buffer of `input`.
    input_allocation: usize,
    waiting: Option<Box<Waiting>>,
    footprint: Footprint,
}

/// What the I/O layer knows of a connection.
#[derive(Clone, Copy, Debug)]
pub struct IntakeContext<'a> {
    /// The connection.
    pub connection: &'a Arc<ClientConnection>,
    /// What it shares with the others.
    pub admission: &'a AdmissionControl,
    /// The limits in effect.
    pub limits: &'a ClientLimits,
    /// Woken when a pool grants the share that the connection waits for.
    pub waker: &'a Waker,
    /// Bytes of output that were taken from the connection and are not sent yet.
    pub unsent: usize,
    /// Whether the socket has taken output since the last pass.
    pub has_taken_output: bool,
    /// The memory that TLS holds for input that has not been read yet, bytes.
    pub decrypted_bytes: usize,
    /// Whether the next read would decrypt much more than it returns, without [`AdmissionControl::has_memory_for_records`].
    pub lacks_memory_for_record: bool,
    /// Gives an empty buffer for many responses.
    pub spare_output: fn() -> Vec<u8>,
}

/// What the I/O layer has to do after a pass.
#[derive(Debug, Default)]
pub struct IntakeOutcome {
    /// The first frame of the connection, for [`receive_connect_request`](super::receive_connect_request).
    pub connect_request: Option<Vec<u8>>,
    /// For the event loop.
    pub writes: Vec<WriteRequest>,
    /// How many frames were handled in their order.
    pub frames: u64,
    /// How many pings were answered ahead of requests that wait.
    pub overtaking_pings: u64,
    /// Whether anything was handled, or the connection was closed.
    pub has_progressed: bool,
    /// How many bytes may be read now.
    pub readable: usize,
    /// When the next pass is due at the latest. If that is now, other connections go first.
    pub due: Option<Instant>,
    /// What the connection waits for.
    pub wait: Option<Wait>,
    /// Whether nothing may be read for lack of memory.
    pub is_backlog_full: bool,
}

impl IntakeOutcome {
    /// Whether the requests wait until the client has read its responses.
    #[must_use]
    pub fn waits_for_client(&self) -> bool {
        self.wait.is_some_and(|wait| wait.reason == WaitReason::OwnOutput)
    }
}

/// One pass over the input of a connection, during which it and the database are locked.
#[derive(Debug)]
pub struct IntakePass<'a> {
    context: IntakeContext<'a>,
    database: &'a Database,
    intake: &'a mut Intake,
    state: MutexGuard<'a, ConnectionState>,
    /// New bytes while `intake.input` is empty. They are copied only if they have to wait.
    arrived: &'a [u8],
    /// Whether the client has shown in this pass that it is alive.
    has_heard: bool,
    /// [`Intake::silent_since`] when the pass began.
    silent_since: Option<Instant>,
    /// The phase when the pass began.
    first_phase: ConnectionPhase,
    /// Whether every request has to be checked against the limits, and not only large ones.
    checks_all: bool,
    receiver: ReceiveBatch<'a>,
    write_turn: Option<OpenTurn>,
    outcome: IntakeOutcome,
}

/// A part of the write window that is being filled. It covers all writes that have arrived together.
#[derive(Debug)]
struct OpenTurn {
    share: PoolShare,
    /// The bytes of the writes that were received under it so far.
    used: usize,
}

/// The result of [`IntakePass::take_frames`].
struct TakenFrames {
    /// How many bytes of the input were handled or discarded.
    bytes: usize,
    /// Whether more can be handled at once.
    has_more: bool,
}

impl IntakeContext<'_> {
    /// Whether the client leaves so many responses unread that its requests have to wait. Events do not count: the client cannot
    /// ask for fewer, and `unreadAnswersMaxBytes` limits them.
    ///
    /// Closing connections is not enough to limit their memory: each frees its buffer only in its next pass, after all others have
    /// filled theirs.
    #[inline]
    fn has_slow_reader(&self, state: &ConnectionState) -> bool {
        let unsent = self.unsent + state.unsent();
        if unsent < UNREAD_COUNTED_BYTES_MIN {
            return false;
        }
        let unread = &self.connection.statistics().unread;
        let responses = state.response_bytes_in(unsent);
        if responses < UNSENT_BYTES_WITHOUT_ROOM {
            return !unread.find_room(responses, false);
        }
        if unsent < UNSENT_BYTES_MAX {
            return !unread.find_room(LARGE_RESPONSE_BYTES, false);
        }
        let is_over_own_limit = responses >= UNSENT_BYTES_MAX && !state.follows_up_on_events();
        // So large a reader takes room from others, so no connection is closed for its sake.
        is_over_own_limit || !unread.has_room(LARGE_RESPONSE_BYTES, false)
    }

    /// Why the connection begins no further request, if its own state is the cause.
    #[inline]
    fn pause(&self, state: &ConnectionState) -> Option<WaitReason> {
        if self.has_slow_reader(state) {
            return Some(WaitReason::OwnOutput);
        }
        let is_full = state.waiting() >= WAITING_MAX
            || state.waiting_bytes() >= WAITING_BYTES_MAX
            || state.expects_large_responses();
        if is_full || state.closes_when_idle { Some(WaitReason::OwnWrites) } else { None }
    }

    /// Like [`Self::pause`], for the first request of a pass. `globalOutstandingLimit` applies only to that one, and only if the
    /// connection has a request in flight.
    #[inline]
    fn pause_before_first(&self, state: &ConnectionState) -> Option<WaitReason> {
        if let Some(reason) = self.pause(state) {
            return Some(reason);
        }
        if state.waiting() > 0 && self.is_server_busy() { Some(WaitReason::OwnWrites) } else { None }
    }

    #[inline]
    fn is_server_busy(&self) -> bool {
        self.connection.statistics().outstanding.load(Relaxed) >= self.limits.outstanding_max
    }
}

impl Intake {
    /// Whether the connection only waits for its client, so that the socket can be read without a pass.
    #[must_use]
    #[inline]
    pub fn is_idle(&mut self, context: &IntakeContext<'_>) -> bool {
        let state = context.connection.lock();
        // Writes are answered without a pass.
        if self.footprint.bytes() > 0 {
            self.count_memory(context, &state);
        }
        let is_empty = self.input.is_empty() && self.waiting.is_none() && !context.lacks_memory_for_record;
        is_empty && takes_frames(&state) && context.pause_before_first(&state).is_none()
    }

    /// The bytes that are not handled yet, if new ones may be appended to them. A large frame has its capacity here.
    pub fn buffer(&mut self) -> Option<&mut BytesMut> {
        if self.backlog().is_some() { None } else { Some(&mut self.input) }
    }

    /// Begins a pass. Call [`IntakePass::advance`] for as long as the connection may use its thread. `input` is `None` if nothing
    /// was read, and empty if the bytes were appended to [`Intake::buffer`].
    pub fn begin_pass<'a>(
        &'a mut self,
        context: IntakeContext<'a>,
        database: &'a Database,
        input: Option<&'a [u8]>,
    ) -> IntakePass<'a> {
        let mut arrived = input.unwrap_or_default();
        if let Some(backlog) = self.backlog_mut() {
            backlog.add(std::mem::take(&mut arrived));
        } else if !self.input.is_empty() {
            self.input.extend_from_slice(std::mem::take(&mut arrived));
            self.note_input_allocation();
        }
        let IntakeContext { connection, limits, .. } = context;
        let mut state = connection.lock();
        state.note_unsent(context.unsent);
        let is_limited = !limits.rates.is_empty() || limits.throttles() || connection.statistics().unread.is_tight();
        IntakePass {
            context,
            database,
            silent_since: self.silent_since(),
            intake: self,
            first_phase: state.phase(),
            checks_all: is_limited && !is_operator_action(state.identities()),
            state,
            arrived,
            has_heard: input.is_some(),
            receiver: ReceiveBatch::new(connection),
            write_turn: None,
            outcome: IntakeOutcome::default(),
        }
    }
}

impl IntakePass<'_> {
    /// Works for at most a few milliseconds. Returns whether there is more to do.
    pub fn advance(&mut self, now: Now) -> bool {
        self.serve_backlog(now.instant);
        let has_more = if self.is_long_read_due() {
            self.advance_long_read(now.instant)
        } else if self.intake.input.is_empty() {
            let taken = self.take_frames(self.arrived, now);
            self.arrived = &self.arrived[taken.bytes..];
            taken.has_more
        } else {
            let mut input = std::mem::take(&mut self.intake.input);
            let taken = self.take_frames(&input, now);
            input.advance(taken.bytes);
            // An idle connection keeps no buffer.
            self.intake.input = if input.is_empty() { BytesMut::new() } else { input };
            taken.has_more
        };
        let has_more = if self.outcome.wait.is_some() {
            false
        } else if has_more || self.is_long_read_due() {
            true
        } else {
            self.refill()
        };
        self.outcome.due = if has_more { Some(now.instant) } else { None };
        has_more
    }

    /// Ends the pass, and unlocks the connection.
    #[must_use]
    pub fn end(mut self, now: Instant) -> IntakeOutcome {
        self.end_write_turn(now);
        self.intake.input.extend_from_slice(self.arrived);
        if self.context.admission.is_memory_short() {
            self.intake.shrink_input();
        }
        // A request that is handled renews the session. The bytes of an incomplete or waiting one do so here.
        if self.has_heard && self.outcome.frames == 0 && self.state.is_open() {
            keep_alive(self.database, self.context.connection, &mut self.state, now);
        }
        if self.state.closes_when_idle && self.state.phase() == ConnectionPhase::Open && self.state.waiting() == 0 {
            // The client has its whole session timeout to reconnect, however long ago its last ping was.
            if let Some(heartbeat) = self.state.heartbeat() {
                heartbeat.touch(now);
            }
            self.state.close_after_sending_unwoken();
        }
        self.outcome.readable = if takes_frames(&self.state) { self.plan_next_pass(now) } else { 0 };
        if let Some(silent_since) = self.silent_since {
            self.excuse_silence(silent_since, now);
        }
        self.intake.waiting.take_if(|waiting| waiting.is_idle());
        self.intake.note_input_allocation();
        if self.intake.count_memory(&self.context, &self.state) {
            self.report_shortage();
        }
        if matches!(self.state.phase(), ConnectionPhase::Closing | ConnectionPhase::Held { closes: true }) {
            *self.intake = Intake::default();
        }
        self.outcome.has_progressed |= self.outcome.frames + self.outcome.overtaking_pings > 0;
        self.outcome.has_progressed |= self.state.phase() != self.first_phase;
        self.outcome
    }

    /// The last write holds the part of the write window that was used, until it is answered.
    #[inline]
    fn end_write_turn(&mut self, now: Instant) {
        let Some(OpenTurn { mut share, used }) = self.write_turn.take() else { return };
        if used == 0 {
            return;
        }
        share.shrink_to(used);
        if let Some(write) = self.state.last_write_permit() {
            write.turn = Some(WriteTurn { share, began_at: now });
        }
    }

    /// Handles frames that can share one reading of the clock.
    fn take_frames(&mut self, input: &[u8], now: Now) -> TakenFrames {
        let mut done = self.skip(input, now);
        for _ in 0..UNTIMED_MAX {
            let Some(next) = self.next_request(&input[done..], now.instant) else {
                return TakenFrames { bytes: done, has_more: false };
            };
            self.outcome.frames += 1;
            if !next.is_complete() {
                let connection = self.context.connection;
                let header = begin_too_long(self.database, connection, &mut self.state, next.start, next.length);
                let waiting = self.intake.waiting.get_or_insert_default();
                waiting.skip = next.frame_bytes();
                waiting.skipped_header = header;
                done += self.skip(&input[done..], now);
                return TakenFrames { bytes: done, has_more: true };
            }
            done += next.frame_bytes();
            if self.state.phase() == ConnectionPhase::New {
                self.outcome.connect_request = Some(next.start.to_vec());
                self.intake.waiting = None;
                return TakenFrames { bytes: done, has_more: false };
            }
            self.handle(&next, now);
            if done == input.len() || !is_quick(next.start) {
                break;
            }
        }
        TakenFrames { bytes: done, has_more: done < input.len() || self.intake.waiting.is_some() }
    }

    /// The request that `input` begins with, if it is to be handled now. It is incomplete only if it exceeds `jute.maxbuffer`.
    #[inline]
    fn next_request<'i>(&mut self, input: &'i [u8], now: Instant) -> Option<NextRequest<'i>> {
        if !takes_frames(&self.state) {
            return None;
        }
        // A request that has begun to wait goes on, so that a paused connection holds nothing.
        let has_begun = self.intake.waiting.as_ref().is_some_and(|waiting| waiting.has_begun());
        if !has_begun && let Some(reason) = self.pause() {
            self.outcome.wait = Some(Wait { reason, deadline: None });
            return None;
        }
        let length = self.checked_length(input)?;
        let after_length = &input[LENGTH_BYTES..];
        if length > self.context.limits.settings.frame_bytes_max {
            // At least one byte is left out, which tells the caller that the request is too long.
            let start = after_length.get(..(length - 1).min(TOO_LONG_START_BYTES))?;
            return Some(NextRequest { start, length, arrived: 0 });
        }
        let start = &after_length[..length.min(after_length.len())];
        let next = NextRequest { start, length, arrived: input.len() };
        if next.is_complete() {
            self.end_write_turn_if_full(length, now);
        }
        self.outcome.wait = if has_begun || self.may_have_to_wait(&next) { self.admit(&next, now).err() } else { None };
        if next.is_complete() && self.outcome.wait.is_none() { Some(next) } else { None }
    }

    /// Why the connection begins no further request now.
    #[inline]
    fn pause(&self) -> Option<WaitReason> {
        if self.outcome.frames == 0 {
            self.context.pause_before_first(&self.state)
        } else {
            self.context.pause(&self.state)
        }
    }

    /// The length of the next request, if that has arrived. An invalid one closes the connection.
    #[inline]
    fn checked_length(&mut self, input: &[u8]) -> Option<usize> {
        let announced = frame_length(input)?;
        let max = self.context.limits.settings.frame_bytes_max;
        // A request that is too long can be answered with an error, but only within a session.
        if let Ok(length) = usize::try_from(announced)
            && (length <= max || self.state.is_open())
        {
            return Some(length);
        }
        debug!(
            client = %self.context.connection.address(), length = announced, max,
            "closing a client connection: a request is longer than jute.maxbuffer allows, or its length is negative"
        );
        self.state.abort();
        None
    }

    /// Ends the turn unless it has room for `length` more bytes. It covers what had arrived when it was asked for, and not the
    /// backlog behind that.
    #[inline]
    fn end_write_turn_if_full(&mut self, length: usize, now: Instant) {
        if let Some(turn) = &self.write_turn
            && turn.used > 0
            && turn.used + length > turn.share.amount
        {
            self.end_write_turn(now);
        }
    }

    /// Whether a new request has to go through the stages of admission. Most requests do not.
    #[inline]
    fn may_have_to_wait(&self, next: &NextRequest<'_>) -> bool {
        if next.is_complete() {
            return self.checks_all || self.context.connection.awaits_claim() || self.needs_write_turn(next.length);
        }
        // A client that announces a large frame and sends little of it costs no memory.
        let large = self.context.admission.large_bytes();
        next.length > large && next.arrived >= large / 2
    }

    /// Whether a write of `length` bytes would have to ask for a turn.
    #[inline]
    fn needs_write_turn(&self, length: usize) -> bool {
        let is_small = length + self.state.waiting_bytes() <= self.context.admission.small_bytes();
        !is_small && self.write_turn.is_none()
    }

    /// Handles a request that is complete and need not wait any longer.
    #[inline]
    fn handle(&mut self, next: &NextRequest<'_>, now: Now) {
        let arrival = self.arrival(now);
        let ticket = match &mut self.intake.waiting {
            Some(waiting) => waiting.end_wait(&self.state, now.instant),
            None => None,
        };
        if self.checks_all && self.drops_stale_request(next.start, arrival.waited) {
            return;
        }
        match receive_in(&mut self.receiver, self.database, &mut self.state, next.start, arrival, None) {
            Some(request) => {
                self.outcome.writes.push(request);
                if let Some(turn) = &mut self.write_turn {
                    turn.used += next.length;
                }
                if self.checks_all {
                    self.count_outstanding(ticket);
                }
            }
            None if self.outcome.frames == 1 => self.reserve_for_similar_reads(next),
            None => {}
        }
    }

    /// Makes room for the responses to the requests behind the `first` read of a pass. They are probably as long as its own, and a
    /// buffer that grew with them would be copied several times.
    #[inline]
    fn reserve_for_similar_reads(&mut self, first: &NextRequest<'_>) {
        if first.arrived <= first.frame_bytes() || !is_quick(first.start) {
            return;
        }
        let further_requests = first.arrived / first.frame_bytes() - 1;
        let expected = self.state.unsent().saturating_mul(further_requests);
        // Room that is reserved and not filled is not counted as unread.
        if expected >= RESERVED_BYTES_MIN && !self.context.connection.statistics().unread.is_tight() {
            self.state.reserve_out(expected.min(RESERVED_BYTES_MAX), self.context.spare_output);
        }
    }

    /// How the next request has arrived: whether it was throttled, and whether it comes from a backlog.
    #[inline]
    fn arrival(&self, now: Now) -> FrameArrival {
        let mut arrival = FrameArrival { wall: now.wall, ..FrameArrival::at(now.instant) };
        let Some(waiting) = &self.intake.waiting else { return arrival };
        if let Some(since) = waiting.throttled_since {
            arrival.waited = now.since(since);
        }
        arrival.renews_session = waiting.backlog.is_none();
        arrival
    }

    /// Discards the bytes at the start of `input` that belong to a request which is too long, and returns their number.
    #[inline]
    fn skip(&mut self, input: &[u8], now: Now) -> usize {
        let Some(waiting) = &mut self.intake.waiting else { return 0 };
        let skipped = input.len().min(waiting.skip);
        waiting.skip -= skipped;
        if waiting.skip == 0
            && let Some(header) = waiting.skipped_header.take()
            && takes_frames(&self.state)
        {
            let arrival = self.arrival(now);
            refuse_too_long(self.database, self.context.connection, &mut self.state, &header, arrival);
            self.outcome.has_progressed = true;
        }
        skipped
    }
}

fn takes_frames(state: &ConnectionState) -> bool {
    state.is_open() || state.phase() == ConnectionPhase::New
}

/// Whether a request concerns one znode and lists nothing, so that it takes microseconds on this thread.
fn is_quick(frame: &[u8]) -> bool {
    const QUICK: [OpCode; 6] =
        [OpCode::GET_DATA, OpCode::EXISTS, OpCode::SET_DATA, OpCode::CREATE, OpCode::CREATE2, OpCode::DELETE];
    frame.len() <= QUICK_BYTES_MAX && RequestHeader::decode(frame).is_ok_and(|(_, header)| QUICK.contains(&header.op))
}

/// The length that a frame begins with, if it has arrived.
fn frame_length(input: &[u8]) -> Option<i32> {
    input.first_chunk().map(|length| i32::from_be_bytes(*length))
}
