//! What a client sends while its requests wait. The server goes on reading, so that it answers pings in time, and knows when it
//! has last heard from the client.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, BytesMut};

use super::waiting::UnreadPing;
use super::{Intake, IntakeContext, IntakePass, LENGTH_BYTES, WaitReason, frame_length};
use crate::database::pipeline::admission::PoolShare;
use crate::database::pipeline::{ConnectionState, FrameArrival};
use crate::time::{Instant, Millis, earliest};

/// A ping: length, xid and op code.
const PING: [u8; 12] = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];
/// Where the op code begins in a frame.
const OP_CODE_AT: usize = 8;
/// The op code of closeSession, whose frame is as long as that of a ping.
const CLOSE_SESSION: [u8; 4] = [255, 255, 255, 245];
/// The rest of a longer backlog stays in the socket.
const BYTES_MAX: usize = 64 << 20;
/// During a shorter wait the socket is not read, so that TCP slows a flood down.
const SHORT_WAIT: Millis = Millis(200);

/// The bytes that follow those in a connection's input, without the pings.
#[derive(Debug, Default)]
pub(super) struct RequestBacklog {
    bytes: VecDeque<u8>,
    /// The start of the last frame, until it shows whether that is a ping or a close.
    head: Vec<u8>,
    /// How many bytes of the last frame have yet to arrive.
    frame_rest: usize,
    /// The pings that are not answered yet.
    pings: usize,
    /// Whether it has a closeSession. Later pings are not answered, so that the client's wait for that response ends.
    has_close: bool,
    /// For the bytes beyond those that every backlog may have. Nobody waits for this memory.
    pub(super) memory: Option<PoolShare>,
    /// Whether the client has closed its side of the connection.
    pub(super) has_ended: bool,
    /// When the backlog began.
    pub(super) since: Instant,
    /// When bytes have last arrived, or could not for lack of room.
    pub(super) heard_at: Instant,
}

impl RequestBacklog {
    /// Takes the bytes of `input`, except for the `first` ones. Those belong to a frame that has begun to wait or is being
    /// discarded, and may not all have arrived.
    fn begin(input: &mut BytesMut, first: usize, now: Instant) -> Self {
        let kept = first.min(input.len());
        let has_close = first == PING.len() && input.get(OP_CODE_AT..first) == Some(&CLOSE_SESSION);
        let mut backlog = Self { frame_rest: first - kept, has_close, since: now, heard_at: now, ..Self::default() };
        backlog.add(&input[kept..]);
        input.truncate(kept);
        backlog
    }

    /// Appends bytes that have arrived, and counts the pings among them instead of keeping them.
    pub(super) fn add(&mut self, mut bytes: &[u8]) {
        while let Some(&byte) = bytes.first() {
            if self.frame_rest > 0 {
                let (part, rest) = bytes.split_at(self.frame_rest.min(bytes.len()));
                self.bytes.extend(part);
                self.frame_rest -= part.len();
                bytes = rest;
                continue;
            }
            self.head.push(byte);
            bytes = &bytes[1..];
            let Some(size) = frame_length(&self.head).map(frame_bytes) else { continue };
            if size == PING.len() && self.head.len() < size {
                continue;
            }
            if self.head == PING {
                self.add_ping();
                self.head.clear();
                continue;
            }
            self.has_close |= self.head.get(OP_CODE_AT..) == Some(&CLOSE_SESSION);
            self.frame_rest = size - self.head.len();
            self.bytes.extend(self.head.drain(..));
        }
    }

    const fn add_ping(&mut self) {
        if !self.has_close {
            self.pings += 1;
        }
    }

    /// How many more bytes it can take now. It asks for more memory if it is full.
    fn make_room(&mut self, context: &IntakeContext<'_>) -> usize {
        let used = self.bytes.len() + self.head.len();
        let without_pool = context.admission.small_bytes();
        let memory = self.memory.get_or_insert_with(|| context.admission.backlogs.ask(0, context.waker));
        let mut allowed = without_pool + memory.amount;
        if used >= allowed && used < BYTES_MAX {
            let doubled = (2 * used).min(BYTES_MAX);
            if memory.try_grow(doubled - allowed) {
                allowed = doubled;
                self.bytes.reserve_exact(allowed - self.bytes.len());
            }
        }
        allowed.saturating_sub(used)
    }

    pub(super) fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Whether the last byte that has arrived ends a frame.
    fn ends_with_whole_frame(&self) -> bool {
        self.frame_rest == 0 && self.head.is_empty()
    }
}

/// How often a connection with a full backlog gets a pass. It is never zero.
fn full_backlog_interval(state: &ConnectionState) -> Millis {
    state.timeout().duration() / 16 + Millis(1)
}

/// The size of a frame with its prefix. A negative length closes the connection when the frame is handled.
fn frame_bytes(length: i32) -> usize {
    LENGTH_BYTES + usize::try_from(length).unwrap_or(0)
}

impl Intake {
    #[inline]
    pub(super) fn backlog(&self) -> Option<&RequestBacklog> {
        self.waiting.as_ref()?.backlog.as_ref()
    }

    #[inline]
    pub(super) fn backlog_mut(&mut self) -> Option<&mut RequestBacklog> {
        self.waiting.as_mut()?.backlog.as_mut()
    }

    /// The client has closed its side of the connection. Returns whether a backlog has to be handled first.
    pub fn socket_has_ended(&mut self) -> bool {
        let Some(backlog) = self.backlog_mut() else { return false };
        backlog.has_ended = true;
        true
    }

    /// All that has arrived was read. If that ends with a whole frame, the client's last ping was seen.
    #[inline]
    pub fn socket_is_empty(&mut self) {
        let Some(waiting) = &mut self.waiting else { return };
        let ends_with_whole_frame = match &waiting.backlog {
            Some(backlog) => backlog.ends_with_whole_frame(),
            None => self.input.is_empty(),
        };
        if ends_with_whole_frame {
            waiting.unread_ping = None;
        }
    }
}

impl IntakePass<'_> {
    /// The connection cannot handle its next request. Unless that ends soon, it reads on. Returns how many bytes it can take.
    #[cold]
    pub(super) fn listen(&mut self, reason: WaitReason, now: Instant) -> usize {
        if reason == WaitReason::OwnWrites || !self.state.is_open() {
            return 0;
        }
        let waiting = &mut **self.intake.waiting.get_or_insert_default();
        let blocked_since = *waiting.blocked_since.get_or_insert(now);
        let Some(backlog) = &mut waiting.backlog else {
            // Under a rate limit, many short waits add up.
            if !matches!(reason, WaitReason::Rate | WaitReason::Throttle) && now < blocked_since + SHORT_WAIT {
                self.call_again_by(blocked_since + SHORT_WAIT);
                return 0;
            }
            self.begin_backlog(now);
            return self.listen(reason, now);
        };
        if backlog.has_ended {
            return 0;
        }
        let room = if self.context.lacks_memory_for_record { 0 } else { backlog.make_room(&self.context) };
        if room > 0 {
            return room.min(self.context.admission.large_bytes());
        }
        self.outcome.is_backlog_full = true;
        // The session may have to be renewed, and only memory from another backlog can end the wait of a client that is blocked in
        // its own send.
        self.call_again_by(now + full_backlog_interval(&self.state));
        if reason != WaitReason::OwnOutput {
            self.answer_unread_ping(reason, blocked_since, now);
        }
        0
    }

    /// Moves the input into a new backlog, and answers the pings in it.
    fn begin_backlog(&mut self, now: Instant) {
        let waiting = self.intake.waiting.get_or_insert_default();
        let input = &mut self.intake.input;
        self.has_heard |= !input.is_empty();
        let first = match frame_length(input) {
            Some(length) if waiting.has_begun() => frame_bytes(length),
            Some(_) | None => waiting.skip,
        };
        waiting.backlog = Some(RequestBacklog::begin(input, first, now));
        self.serve_backlog(now);
    }

    /// A limit of the server keeps it from reading the socket, in which a ping may wait.
    fn answer_unread_ping(&mut self, reason: WaitReason, blocked_since: Instant, now: Instant) {
        let waiting = self.intake.waiting.get_or_insert_default();
        waiting.unread_ping.get_or_insert(UnreadPing { since: now, requests_released: 0 });
        // After half a timeout without a response, every library has sent a ping. It is answered unseen, as are the next ones.
        let quarter = self.state.timeout().duration() / 4;
        let owes_ping = now >= blocked_since + 2 * quarter;
        if owes_ping && let Some(backlog) = &mut waiting.backlog {
            backlog.add_ping();
        }
        if reason == WaitReason::Rate {
            let release_at = waiting.release_at(&self.state, now);
            self.call_again_by(release_at);
        }
        self.serve_backlog(now);
        if owes_ping && let Some(waiting) = &mut self.intake.waiting {
            // This makes the next ping due after a quarter of the timeout.
            waiting.blocked_since = Some(now - quarter);
        }
    }

    /// Asks for the next pass at `at`, unless it is due earlier.
    fn call_again_by(&mut self, at: Instant) {
        self.outcome.due = Some(earliest(at, self.outcome.due));
    }

    /// Renews the session if the client was heard, and lets its pings overtake the backlog.
    #[inline]
    pub(super) fn serve_backlog(&mut self, now: Instant) {
        let Some(waiting) = &mut self.intake.waiting else { return };
        let Some(backlog) = &mut waiting.backlog else { return };
        let arrival = FrameArrival { renews_session: false, overtakes: true, ..FrameArrival::at(now) };
        let takes_pings = |state: &ConnectionState| match self.context.pause(state) {
            None => true,
            Some(WaitReason::OwnWrites) => self.context.connection.lets_pings_overtake(state),
            Some(_) => false,
        };
        if std::mem::take(&mut self.has_heard) {
            // kazoo goes on pinging while it waits for its close. That must not prolong its rate limit.
            if !backlog.has_close {
                backlog.heard_at = now;
            }
            super::keep_alive(self.database, self.context.connection, &mut self.state, now);
        }
        while backlog.pings > 0 && takes_pings(&self.state) {
            super::receive_in(&mut self.receiver, self.database, &mut self.state, &PING[LENGTH_BYTES..], arrival, None);
            backlog.pings -= 1;
            self.outcome.overtaking_pings += 1;
            waiting.blocked_since = None;
        }
    }

    /// Fills the input from the backlog in place of the socket, or ends the backlog if it is empty. Returns whether it did.
    #[inline]
    pub(super) fn refill(&mut self) -> bool {
        if self.intake.waiting.is_none() || !self.state.is_open() {
            return false;
        }
        let room = self.reserve_large_frame().unwrap_or_else(|| self.context.admission.large_bytes());
        let Some(waiting) = &mut self.intake.waiting else { return false };
        let Some(backlog) = &mut waiting.backlog else { return false };
        if !backlog.bytes.is_empty() {
            self.intake.input.put((&mut backlog.bytes).take(room));
            return true;
        }
        if backlog.pings > 0 {
            return false;
        }
        self.intake.input.extend_from_slice(&backlog.head);
        waiting.backlog = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pings_are_taken_out_however_the_bytes_arrive() {
        let close = [0, 0, 0, 8, 0, 0, 0, 1, 255, 255, 255, 245];
        let with_ping_inside = [&[0, 0, 0, 12][..], &PING].concat();
        let stream = [&with_ping_inside[..], &PING, &[0; 4], &PING, &with_ping_inside, &close, &PING].concat();
        for arrived in 0..=stream.len() {
            for size in 1..20 {
                let mut input = BytesMut::from(&stream[..arrived]);
                let first = frame_length(&input).map_or(0, frame_bytes);
                let mut backlog = RequestBacklog::begin(&mut input, first, Instant::ORIGIN);
                stream[arrived..].chunks(size).for_each(|part| backlog.add(part));
                input.put(backlog.bytes);
                assert_eq!(input, [&with_ping_inside[..], &[0; 4], &with_ping_inside, &close].concat());
                assert_eq!(backlog.pings, 2, "the last one follows the close");
            }
        }
    }
}
