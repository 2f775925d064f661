//! Takes a connection's requests from the bytes that its client has sent, or lets them wait (`stages`).
//!
//! The I/O layer gives an [`Intake`] what it has read, and is told how much to read next and when to call again.

mod backlog;
mod stages;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use bytes::{Buf, BytesMut};
use parking_lot::MutexGuard;

use self::waiting::{NextRequest, Waiting};
pub use self::waiting::{Wait, WaitReason};
use super::admission::PoolShare;
use super::client_connection::{ReceiveTurn, keep_alive, receive_in, receive_too_long};
use super::{
    AdmissionControl, ClientConnection, ClientLimits, ConnectionPhase, ConnectionState, Database, FrameArrival,
    UNREAD_COUNTED_BYTES_MIN, WriteRequest,
};
use crate::database::auth::is_operator_action;
use crate::time::{Instant, Millis, Now};
use crate::wire::proto::{OpCode, RequestHeader};

/// A connection takes no more requests while this many wait for a write to be applied, or this many bytes of them.
const WAITING_MAX: usize = 1000;
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The same for bytes of unsent responses.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// The same while unread responses have no room. One more small response leaves the connection too small to be counted.
const UNSENT_BYTES_WITHOUT_ROOM: usize = UNREAD_COUNTED_BYTES_MIN / 2;
/// Reading the clock costs a tenth of a get. So this many quick requests in a row share one reading.
const UNTIMED_MAX: usize = 16;
/// The longest request that can be quick, bytes.
const QUICK_BYTES_MAX: usize = 4096;
/// So much of a request that is too long is read before it is refused, to log its path, bytes.
const TOO_LONG_START_BYTES: usize = 1024;

/// The requests of one connection that have arrived and are not handled yet.
#[derive(Debug, Default)]
pub struct Intake {
    /// The first part of an incomplete frame, or frames that have to wait.
    input: BytesMut,
    waiting: Option<Box<Waiting>>,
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
    /// Woken when it is the connection's turn in a queue.
    pub waker: &'a Waker,
    /// Bytes of output that were taken from the connection and are not sent yet.
    pub unsent: usize,
    /// Whether the socket has taken output since the last turn.
    pub has_taken_output: bool,
    /// Gives an empty buffer for many responses.
    pub spare_output: fn() -> Vec<u8>,
}

/// What the I/O layer has to do after a turn.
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
    /// When the next turn is due at the latest. If that is now, other connections go first.
    pub due: Option<Instant>,
    /// What the connection waits for.
    pub wait: Option<Wait>,
}

/// One turn of a connection, during which it and the database are locked.
#[derive(Debug)]
pub struct IntakeTurn<'a> {
    context: IntakeContext<'a>,
    database: &'a Database,
    intake: &'a mut Intake,
    state: MutexGuard<'a, ConnectionState>,
    /// New bytes while `intake.input` is empty. They are copied only if they have to wait.
    arrived: &'a [u8],
    has_heard: bool,
    first_phase: ConnectionPhase,
    /// Whether every request has to be checked against the limits, and not only large ones.
    checks_all: bool,
    receiver: ReceiveTurn<'a>,
    /// One part of the write window covers all writes that have arrived together. With it, the bytes of those so far.
    write_turn: Option<(PoolShare, usize)>,
    outcome: IntakeOutcome,
}

impl IntakeContext<'_> {
    /// Closing connections is not enough to limit their memory: each frees its buffer only in its next turn, after all others have
    /// filled theirs.
    #[inline]
    fn has_slow_reader(&self, unsent: usize) -> bool {
        let unsent = self.unsent + unsent;
        let has_room = || self.connection.statistics().unread.find_room(UNREAD_COUNTED_BYTES_MIN, false);
        unsent >= UNSENT_BYTES_WITHOUT_ROOM && (unsent >= UNSENT_BYTES_MAX || !has_room())
    }

    /// Why the connection begins no further request. `globalOutstandingLimit` applies only to the first one of a turn.
    #[inline]
    fn pause(&self, state: &ConnectionState, is_first: bool) -> Option<WaitReason> {
        let is_server_busy = || self.connection.statistics().outstanding.load(Relaxed) >= self.limits.outstanding_max;
        if self.has_slow_reader(state.unsent()) {
            return Some(WaitReason::OwnOutput);
        }
        let is_full =
            state.waiting() >= WAITING_MAX || state.waiting_bytes() >= WAITING_BYTES_MAX || state.expects_much();
        (is_full || state.is_dismissed || is_first && state.waiting() > 0 && is_server_busy())
            .then_some(WaitReason::OwnWrites)
    }
}

impl Intake {
    /// Whether the connection only waits for its client, so that the socket can be read without a turn.
    #[must_use]
    #[inline]
    pub fn is_idle(&self, context: &IntakeContext<'_>) -> bool {
        let state = context.connection.lock();
        self.input.is_empty() && self.waiting.is_none() && takes_frames(&state) && context.pause(&state, true).is_none()
    }

    /// The bytes that are not handled yet, if new ones may be appended to them. A large frame has its capacity here.
    pub fn buffer(&mut self) -> Option<&mut BytesMut> {
        self.waiting.as_ref().is_none_or(|waiting| waiting.backlog.is_none()).then_some(&mut self.input)
    }

    /// Begins a turn. Call [`IntakeTurn::advance`] for as long as the connection may use its thread. `input` is `None` if nothing
    /// was read, and empty if the bytes were appended to [`Intake::buffer`].
    pub fn turn<'a>(
        &'a mut self,
        context: IntakeContext<'a>,
        database: &'a Database,
        input: Option<&'a [u8]>,
    ) -> IntakeTurn<'a> {
        let mut arrived = input.unwrap_or_default();
        if let Some(backlog) = self.waiting.as_mut().and_then(|waiting| waiting.backlog.as_mut()) {
            backlog.add(std::mem::take(&mut arrived));
        } else if !self.input.is_empty() {
            self.input.extend_from_slice(std::mem::take(&mut arrived));
        }
        let IntakeContext { connection, limits, .. } = context;
        let state = connection.lock();
        let is_limited = !limits.rates.is_empty() || limits.throttles() || connection.statistics().unread.is_tight();
        IntakeTurn {
            context,
            database,
            intake: self,
            first_phase: state.phase(),
            checks_all: is_limited && !is_operator_action(state.identities()),
            state,
            arrived,
            has_heard: input.is_some(),
            receiver: ReceiveTurn::new(connection),
            write_turn: None,
            outcome: IntakeOutcome::default(),
        }
    }
}

impl IntakeTurn<'_> {
    /// Works for at most a few milliseconds. Returns whether there is more to do.
    pub fn advance(&mut self, now: Now) -> bool {
        self.serve_backlog(now.instant);
        let has_more = if self.is_long_read_due() {
            self.advance_long_read(now.instant)
        } else if self.intake.input.is_empty() {
            let (done, has_more) = self.take_frames(self.arrived, now);
            self.arrived = &self.arrived[done..];
            has_more
        } else {
            let mut input = std::mem::take(&mut self.intake.input);
            let (done, has_more) = self.take_frames(&input, now);
            input.advance(done);
            self.intake.input = if input.is_empty() { BytesMut::new() } else { input };
            has_more
        };
        let has_more = self.outcome.wait.is_none() && (has_more || self.is_long_read_due() || self.refill());
        self.outcome.due = has_more.then_some(now.instant);
        has_more
    }

    /// Ends the turn, and unlocks the connection.
    #[must_use]
    pub fn end(mut self, now: Instant) -> IntakeOutcome {
        self.end_write_turn(now);
        self.intake.input.extend_from_slice(self.arrived);
        if self.has_heard && self.outcome.frames == 0 && self.state.is_open() {
            keep_alive(self.database, self.context.connection, &mut self.state, now);
        }
        if self.state.is_dismissed && self.state.phase() == ConnectionPhase::Open && self.state.waiting() == 0 {
            // The client has its whole session timeout to reconnect, however long ago its last ping was.
            self.state.heartbeat().iter().for_each(|heartbeat| heartbeat.touch(now));
            self.state.close_unwoken();
        }
        self.outcome.readable = if takes_frames(&self.state) { self.plan_next_turn(now) } else { 0 };
        self.intake.waiting.take_if(|waiting| waiting.is_idle());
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
        if let Some((mut turn, bytes)) = self.write_turn.take().filter(|(_, bytes)| *bytes > 0) {
            turn.shrink_to(bytes);
            self.state.last_write().into_iter().zip([turn]).for_each(|(write, turn)| write.turn = Some((turn, now)));
        }
    }

    /// Handles frames that can share one reading of the clock. Returns the number of bytes used, and whether more may follow.
    fn take_frames(&mut self, input: &[u8], now: Now) -> (usize, bool) {
        let mut done = self.skip(input, 0);
        for _ in 0..UNTIMED_MAX {
            let Some(next) = self.next_request(&input[done..], now.instant) else { return (done, false) };
            self.outcome.frames += 1;
            if next.start.len() < next.length {
                let (arrival, start) = (self.arrival(now), (next.start, next.length));
                receive_too_long(self.database, self.context.connection, &mut self.state, start, arrival);
                return (done + self.skip(&input[done..], 4 + next.length), true);
            }
            done += 4 + next.length;
            if self.state.phase() == ConnectionPhase::New {
                (self.outcome.connect_request, self.intake.waiting) = (Some(next.start.to_vec()), None);
                return (done, false);
            }
            self.handle(&next, now);
            if done == input.len() || !is_quick(next.start) {
                break;
            }
        }
        (done, done < input.len() || self.intake.waiting.is_some())
    }

    /// The request that `input` begins with, if it is to be handled now. It is incomplete only if it exceeds `jute.maxbuffer`.
    #[inline]
    fn next_request<'i>(&mut self, input: &'i [u8], now: Instant) -> Option<NextRequest<'i>> {
        if !takes_frames(&self.state) {
            return None;
        }
        // A request that has begun to wait goes on, so that a paused connection holds nothing.
        let has_begun = self.intake.waiting.as_ref().is_some_and(|waiting| waiting.has_begun());
        if !has_begun && let Some(reason) = self.context.pause(&self.state, self.outcome.frames == 0) {
            self.outcome.wait = Some(Wait { reason, deadline: None });
            return None;
        }
        let (announced, max) = (frame_length(input)?, self.context.limits.settings.frame_bytes_max);
        let Some(length) = usize::try_from(announced).ok().filter(|length| *length <= max || self.state.is_open())
        else {
            debug!(
                client = %self.context.connection.address(), length = announced, max,
                "closing a client connection: a request is longer than jute.maxbuffer allows, or its length is negative"
            );
            self.state.cut();
            return None;
        };
        if length > max {
            let start = input.get(4..4 + (length - 1).min(TOO_LONG_START_BYTES))?;
            return Some(NextRequest { start, length, arrived: 0 });
        }
        let next = NextRequest { start: &input[4..input.len().min(4 + length)], length, arrived: input.len() };
        let (is_complete, large) = (next.start.len() == length, self.context.admission.large_bytes());
        // A client that announces a large frame and sends little of it costs no memory.
        let is_checked = if is_complete {
            // A turn covers what had arrived when it was asked for, and not the backlog behind that.
            if self.write_turn.as_ref().is_some_and(|(turn, bytes)| *bytes > 0 && bytes + length > turn.amount) {
                self.end_write_turn(now);
            }
            let is_small = length + self.state.waiting_bytes() <= self.context.admission.small_bytes;
            self.checks_all
                || has_begun
                || self.context.connection.awaits_claim()
                || !is_small && self.write_turn.is_none()
        } else {
            has_begun || length > large && input.len() >= large / 2
        };
        self.outcome.wait = if is_checked { self.admit(&next, now).err() } else { None };
        (is_complete && self.outcome.wait.is_none()).then_some(next)
    }

    #[inline]
    fn handle(&mut self, next: &NextRequest<'_>, now: Now) {
        let arrival = self.arrival(now);
        let ticket = self.intake.waiting.as_mut().and_then(|waiting| waiting.end_wait(&self.state, now.instant));
        if self.checks_all && self.drops_stale_request(next.start, arrival.waited) {
            return;
        }
        match receive_in(&mut self.receiver, self.database, &mut self.state, next.start, (arrival, None)) {
            Some(request) => {
                self.outcome.writes.push(request);
                self.write_turn.iter_mut().for_each(|(_, bytes)| *bytes += next.length);
                if self.checks_all {
                    self.count_outstanding(ticket);
                }
            }
            None if self.outcome.frames == 1 && next.arrived > 4 + next.length && is_quick(next.start) => {
                // The other responses are probably as long. A buffer that grew with them would be copied several times.
                let expected = self.state.unsent().saturating_mul(next.arrived / (4 + next.length) - 1);
                if expected >= 8 << 10 {
                    self.state.reserve_out(expected.min(64 << 10), self.context.spare_output);
                }
            }
            None => {}
        }
    }

    #[inline]
    fn arrival(&self, Now { instant: now, wall }: Now) -> FrameArrival {
        let waiting = self.intake.waiting.as_deref();
        let waited = waiting.and_then(|waiting| waiting.throttled_since).map_or(Millis::ZERO, |since| now.since(since));
        let backlog = waiting.and_then(|waiting| waiting.backlog.as_ref());
        let renews_session = backlog.is_none_or(|backlog| backlog.is_overdue(&self.state, now));
        FrameArrival { now, wall, waited, renews_session }
    }

    /// Discards what `input` has of a request that is too long, with `more` bytes of a new one. Returns the number of bytes.
    #[inline]
    fn skip(&mut self, input: &[u8], more: usize) -> usize {
        if more == 0 && self.intake.waiting.is_none() {
            return 0;
        }
        let rest = &mut self.intake.waiting.get_or_insert_default().skip;
        let skipped = input.len().min(*rest + more);
        *rest = *rest + more - skipped;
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
