//! What a client sends while its requests wait. The server goes on reading, so that it answers pings in time, and knows when it
//! has last heard from the client.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, BytesMut};

use super::waiting::UnreadPing;
use super::{Intake, IntakeContext, IntakeTurn, WaitReason, frame_length};
use crate::database::pipeline::admission::PoolShare;
use crate::database::pipeline::{ConnectionState, FrameArrival};
use crate::time::{Instant, Millis, earliest};

/// A ping: length, xid and op code.
const PING: [u8; 12] = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];
/// The rest of a longer backlog stays in the socket.
const BYTES_MAX: usize = 64 << 20;
/// During a shorter wait the socket is not read, so that TCP slows a flood down.
const SHORT_WAIT: Millis = Millis(200);

/// The bytes that follow those in a connection's input, without the pings.
#[derive(Debug, Default)]
pub(super) struct RequestBacklog {
    bytes: VecDeque<u8>,
    /// The start of the last frame, until it shows whether that is a ping.
    head: Vec<u8>,
    /// How many bytes of the last frame have yet to arrive.
    frame_rest: usize,
    /// The pings that are not answered yet.
    pings: usize,
    /// For the bytes beyond those that every backlog may have. Nobody waits for this memory.
    pub(super) memory: Option<PoolShare>,
    /// Whether the client has closed its side of the connection.
    pub(super) has_ended: bool,
    /// When the backlog began.
    pub(super) since: Instant,
    /// When bytes have last arrived, or could not for lack of room.
    pub(super) heard_at: Instant,
    /// Whether the requests have since waited for the client to read its responses.
    has_waited_for_client: bool,
}

impl RequestBacklog {
    /// Takes the bytes of `input`, perhaps except for its first frame. The next `skip` bytes belong to a frame that is discarded.
    fn begin(input: &mut BytesMut, skip: usize, leaves_first: bool, now: Instant) -> Self {
        let first = frame_length(input).filter(|_| leaves_first).map_or(skip, frame_bytes);
        let kept = first.min(input.len());
        let mut backlog = Self { frame_rest: first - kept, since: now, heard_at: now, ..Self::default() };
        backlog.add(&input[kept..]);
        input.truncate(kept);
        backlog
    }

    pub(super) fn add(&mut self, mut bytes: &[u8]) {
        while let Some(&byte) = bytes.first() {
            if self.frame_rest > 0 {
                let (part, rest) = bytes.split_at(self.frame_rest.min(bytes.len()));
                self.bytes.extend(part);
                (self.frame_rest, bytes) = (self.frame_rest - part.len(), rest);
                continue;
            }
            self.head.push(byte);
            bytes = &bytes[1..];
            if self.head == PING {
                self.pings += 1;
                self.head.clear();
            } else if let Some(length) = frame_length(&self.head).filter(|_| !PING.starts_with(&self.head)) {
                self.frame_rest = frame_bytes(length) - self.head.len();
                self.bytes.extend(self.head.drain(..));
            }
        }
    }

    /// How many more bytes it can take now. It asks for more memory if it is full.
    fn make_room(&mut self, context: &IntakeContext<'_>) -> usize {
        let (used, free) = (self.bytes.len() + self.head.len(), context.admission.small_bytes);
        let memory = self.memory.get_or_insert_with(|| context.admission.backlogs.ask(0, context.waker));
        let allowed = free + memory.amount;
        if (allowed..BYTES_MAX).contains(&used) && memory.try_grow((2 * used).min(BYTES_MAX) - allowed) {
            self.bytes.reserve_exact(free + memory.amount - self.bytes.len());
        }
        (free + memory.amount).saturating_sub(used)
    }

    /// Whether the backlog has outlasted its release. Its requests renewed the session when they arrived, and now do so again: the
    /// server is slow, and a client without pings would expire for that. A wait for the client itself is no such reason: the kernel
    /// of a frozen process still takes output for a long time.
    pub(super) fn is_overdue(&self, state: &ConnectionState, now: Instant) -> bool {
        !self.has_ended && !self.has_waited_for_client && now >= self.heard_at + state.timeout().duration() / 5 * 3
    }
}

/// The size of a frame with its prefix. A negative length closes the connection when its turn comes.
fn frame_bytes(length: i32) -> usize {
    4 + usize::try_from(length).unwrap_or(0)
}

impl Intake {
    /// The client has closed its side of the connection. Returns whether a backlog has to be handled first.
    pub fn socket_has_ended(&mut self) -> bool {
        let backlog = self.waiting.as_mut().and_then(|waiting| waiting.backlog.as_mut());
        backlog.map(|backlog| backlog.has_ended = true).is_some()
    }

    /// All that has arrived was read. If that ends with a whole frame, the client's last ping was seen.
    #[inline]
    pub fn socket_is_empty(&mut self) {
        if let Some(waiting) = &mut self.waiting {
            let backlog = waiting.backlog.as_ref();
            let is_whole =
                backlog.map_or(self.input.is_empty(), |backlog| backlog.frame_rest + backlog.head.len() == 0);
            if is_whole {
                waiting.unread_ping = None;
            }
        }
    }
}

impl IntakeTurn<'_> {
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
                return self.call_again_by(blocked_since + SHORT_WAIT);
            }
            let (input, leaves_first) = (&mut self.intake.input, waiting.has_begun());
            self.has_heard |= !input.is_empty();
            waiting.backlog = Some(RequestBacklog::begin(input, waiting.skip, leaves_first, now));
            self.serve_backlog(now);
            return self.listen(reason, now);
        };
        if backlog.has_ended {
            return 0;
        }
        backlog.has_waited_for_client |= reason == WaitReason::OwnOutput;
        let room = backlog.make_room(&self.context);
        if room > 0 {
            return room.min(self.context.admission.large_bytes());
        }
        let quarter = self.state.timeout().duration() / 4;
        if reason == WaitReason::OwnOutput {
            // The server cannot see the client's pings now. But the socket is full, so it takes output only if the client reads.
            self.has_heard |= self.context.has_taken_output;
            self.serve_backlog(now);
            // The client may be blocked in its own send, so that only memory from another backlog can end the wait.
            return self.call_again_by(now + quarter / 4 + Millis(1));
        }
        // The client may be sending, and must not suffer because the server does not read.
        self.has_heard = true;
        waiting.unread_ping.get_or_insert(UnreadPing { since: now, requests_released: 0 });
        // After half a timeout without a response, every library has sent a ping. It is answered unseen, as are the next ones.
        let is_owed = now >= blocked_since + 2 * quarter;
        backlog.pings += usize::from(is_owed);
        let release_at = if reason == WaitReason::Rate { Some(waiting.release_at(&self.state, now)) } else { None };
        self.serve_backlog(now);
        if let Some(waiting) = self.intake.waiting.as_mut().filter(|_| is_owed) {
            waiting.blocked_since = Some(now - quarter);
        }
        self.call_again_by(earliest(now + quarter / 4 + Millis(1), release_at))
    }

    /// Returns that nothing is read until then.
    fn call_again_by(&mut self, at: Instant) -> usize {
        self.outcome.due = Some(earliest(at, self.outcome.due));
        0
    }

    /// Renews the session if the client was heard, and lets its pings overtake the backlog.
    #[inline]
    pub(super) fn serve_backlog(&mut self, now: Instant) {
        let Some(waiting) = &mut self.intake.waiting else { return };
        let Some(backlog) = &mut waiting.backlog else { return };
        let arrival = FrameArrival { renews_session: false, ..FrameArrival::at(now) };
        let takes_pings = |state: &ConnectionState| match self.context.pause(state, false) {
            Some(WaitReason::OwnWrites) => state.has_long_read(),
            pause => pause.is_none(),
        };
        if std::mem::take(&mut self.has_heard) {
            backlog.heard_at = now;
            backlog.has_waited_for_client = false;
            super::keep_alive(self.database, self.context.connection, &mut self.state, now);
        }
        while backlog.pings > 0 && takes_pings(&self.state) {
            super::receive_in(&mut self.receiver, self.database, &mut self.state, &PING[4..], (arrival, None));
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
        let Some(backlog) = self.intake.waiting.as_mut().map(|waiting| &mut waiting.backlog) else { return false };
        let Some(RequestBacklog { bytes, head, pings, .. }) = backlog else { return false };
        if !bytes.is_empty() {
            self.intake.input.put(bytes.take(room));
        } else if *pings == 0 {
            self.intake.input.extend_from_slice(head);
            *backlog = None;
        } else {
            return false;
        }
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
                let mut backlog = RequestBacklog::begin(&mut input, 0, true, Instant::ORIGIN);
                stream[arrived..].chunks(size).for_each(|part| backlog.add(part));
                input.put(backlog.bytes);
                assert_eq!(input, [&with_ping_inside[..], &[0; 4], &with_ping_inside, &close].concat());
                assert_eq!(backlog.pings, 3);
            }
        }
    }
}
