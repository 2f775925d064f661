//! What a client sends while its requests are delayed. The server goes on reading, so that it answers pings in time, and knows
//! when it has last heard from the client.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use super::requests::frame_length;
use super::{ConnectionIo, SHARED_BUFFER, SHARED_BUFFER_BYTES, StepResult};
use crate::database::pipeline::{ConnectionPhase, FrameArrival, receive};
use crate::net::AdmissionControl;
use crate::net::connections::takes_requests;

/// A ping: length, xid and op code.
const PING: [u8; 12] = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];
/// Every backlog may have this many bytes, whatever the others take.
const FREE_BYTES: usize = 16 << 10;
/// The rest of a longer backlog stays in the socket.
const BYTES_MAX: usize = 64 << 20;
/// The same for a client that does not read its responses.
const SLOW_READER_BYTES_MAX: usize = 256 << 10;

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
    room: Option<OwnedSemaphorePermit>,
    /// Whether the client has closed its side of the connection.
    pub(super) has_ended: bool,
    /// When the backlog began, ms.
    pub(super) since_ms: u64,
    /// When bytes have last arrived, or could not for lack of room, ms.
    pub(super) heard_ms: u64,
}

impl RequestBacklog {
    /// Takes all that follows the first frame from `input`. The next `skip` bytes belong to a frame that is discarded.
    fn begin(input: &mut BytesMut, skip: usize, now_ms: u64) -> Self {
        let first = frame_length(input).map_or(skip, frame_bytes);
        let kept = first.min(input.len());
        let mut backlog = Self { frame_rest: first - kept, since_ms: now_ms, heard_ms: now_ms, ..Self::default() };
        backlog.add(&input[kept..]);
        input.truncate(kept);
        backlog
    }

    fn add(&mut self, mut bytes: &[u8]) {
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
    fn make_room(&mut self, admission: &AdmissionControl, bytes_max: usize) -> usize {
        let used = self.bytes.len() + self.head.len();
        let mut allowed = FREE_BYTES + self.room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if (allowed..bytes_max).contains(&used)
            && let Some(mut more) = admission.backlog_room(allowed, (2 * used).min(bytes_max) - allowed)
        {
            allowed += more.num_permits();
            self.room.take().into_iter().for_each(|room| more.merge(room));
            self.room = Some(more);
            self.bytes.reserve_exact(allowed - self.bytes.len());
        }
        allowed.saturating_sub(used)
    }
}

/// The size of a frame with its prefix. A negative length closes the connection when its turn comes.
fn frame_bytes(length: i32) -> usize {
    4 + usize::try_from(length).unwrap_or(0)
}

impl ConnectionIo {
    /// The connection cannot handle its next request now. Unless that ends soon, it reads on into its backlog.
    #[cold]
    pub(super) fn listen(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<StepResult>> {
        if self.connection.lock().phase() != ConnectionPhase::Open {
            return Poll::Pending;
        }
        ready!(self.waiting.get_or_insert_default().poll_is_long(cx));
        if self.answer_pings() {
            return Poll::Ready(Ok(StepResult::More));
        }
        let (now_ms, waiting) = (self.context.clock.now().steady_ms, self.waiting.get_or_insert_default());
        let is_delayed = waiting.waits();
        let Some(backlog) = &mut waiting.backlog else {
            waiting.backlog = Some(RequestBacklog::begin(&mut self.input, waiting.skip, now_ms));
            if !self.input.is_empty() {
                self.keep_alive();
            }
            return Poll::Ready(Ok(StepResult::More));
        };
        let bytes_max = if is_delayed { BYTES_MAX } else { SLOW_READER_BYTES_MAX };
        let room = backlog.make_room(&self.context.admission, bytes_max).min(SHARED_BUFFER_BYTES);
        if backlog.has_ended || room == 0 && !is_delayed {
            return Poll::Pending;
        }
        if room == 0 {
            // The client may be sending, and must not suffer because the server does not read.
            backlog.heard_ms = now_ms;
            return if self.keep_alive() { Poll::Pending } else { Poll::Ready(Ok(StepResult::More)) };
        }
        let received = ready!(SHARED_BUFFER.with_borrow_mut(|shared| {
            let mut buffer = ReadBuf::new(&mut shared[..room]);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            match &mut self.framing {
                Some(framing) => backlog.add(&framing.requests(buffer.filled()).map_err(io::Error::other)?),
                None => backlog.add(buffer.filled()),
            }
            Poll::Ready(io::Result::Ok(buffer.filled().len()))
        }))?;
        backlog.has_ended = received == 0;
        if received > 0 {
            backlog.heard_ms = now_ms;
            self.context.connections.bytes_received.fetch_add(received as u64, Relaxed);
            self.keep_alive();
        }
        Poll::Ready(Ok(StepResult::More))
    }

    /// Lets the pings overtake the backlog. Returns whether there were any that the connection could take.
    fn answer_pings(&mut self) -> bool {
        let backlog = self.waiting.as_mut().and_then(|waiting| waiting.backlog.as_mut());
        let Some(RequestBacklog { pings: pings @ 1.., .. }) = backlog else { return false };
        let arrival = FrameArrival { renews_session: false, ..FrameArrival::at(self.context.clock.now().steady_ms) };
        let (database, mut state, before) = (self.context.database.read(), self.connection.lock(), *pings);
        while *pings > 0 && takes_requests(&state) {
            receive(&database, &self.connection, &mut state, &PING[4..], arrival);
            self.context.statistics.received(1);
            *pings -= 1;
        }
        *pings < before
    }

    /// Fills the input from the backlog in place of the socket, or ends the backlog if it is empty.
    #[cold]
    pub(super) fn read_backlog(&mut self) {
        self.answer_pings();
        let room = self.input_room();
        let Some(backlog) = self.waiting.as_mut().map(|waiting| &mut waiting.backlog) else { return };
        if let Some(ended) = backlog.take_if(|backlog| backlog.bytes.is_empty() && backlog.pings == 0) {
            self.input.extend_from_slice(&ended.head);
        } else if let Some(backlog) = backlog {
            self.input.put((&mut backlog.bytes).take(room));
        }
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
                let mut backlog = RequestBacklog::begin(&mut input, 0, 0);
                stream[arrived..].chunks(size).for_each(|part| backlog.add(part));
                input.put(backlog.bytes);
                assert_eq!(input, [&with_ping_inside[..], &[0; 4], &with_ping_inside, &close].concat());
                assert_eq!(backlog.pings, 3);
            }
        }
    }
}
