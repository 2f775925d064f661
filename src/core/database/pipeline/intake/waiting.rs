//! What a connection remembers while it waits (docs/operator-guide/overload.md). `stages` has the things that a request waits for, in their order.
//!
//! 1. Every wait for a limit has a deadline. Then the request goes ahead; memory is overdrawn only by a little. While the
//!    memory for all requests is short (`memory`), it waits for as long as that lasts.
//! 2. The client's pings are answered meanwhile (`backlog`).
//! 3. A client that waits for its rate limit or for itself holds nothing. A write in a queue keeps the memory for its own bytes,
//!    which only writes behind it wait for.

use tracing::warn;

use super::backlog::RequestBacklog;
use super::stages::{RequestStage, RequestTicket};
use super::{Intake, IntakePass, LENGTH_BYTES, frame_length};
use crate::database::pipeline::admission::{Overdraft, PoolShare};
use crate::database::pipeline::{ConnectionState, LongRead, path_of_request};
use crate::metrics::{AdvancedSummary, Counter};
use crate::time::{Instant, Millis};
use crate::wire::proto::{OpCode, RequestHeader};

/// How often a request asks again for memory that has no queue, or that it is overdue for.
const RETRY_INTERVAL: Millis = Millis(20);
/// While others wait for the memory, a client may pause for this long in the middle of a large request.
const SENDER_PAUSE: Millis = Millis(3000);
/// ClickHouse ends its session if a request takes `operation_timeout_ms`, by default 10 s.
const CLICKHOUSE_DELAY: Millis = Millis(3000);
/// The longest wait for the changes that persistent watches have missed.
const CATCH_UP_TIME: Millis = Millis(1000);
/// This many requests are released to get to a ping that the server cannot see. Large ones fill the buffers of a socket, and
/// small ones add little to a rate.
const RELEASED_REQUESTS: u32 = 32;

/// Why a connection handles no request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitReason {
    /// It has too many requests in flight. As with Apache, its pings wait too, so that it leaves a server that is stuck.
    OwnWrites,
    /// Its client does not read the responses.
    OwnOutput,
    /// Its client has reconnected, and the claim is not committed yet (rule C2 of docs/internals/replication.md).
    Claim,
    /// `rateLimit`.
    Rate,
    /// `request_throttle_max_requests`.
    Throttle,
    /// Memory for a large request or response, or for preparing a long read.
    Memory,
    /// Other connections go first.
    Turn,
}

/// What a connection waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// The cause.
    pub reason: WaitReason,
    /// When the next pass is due. `None` if the connection waits for itself or for its claim.
    pub deadline: Option<Instant>,
}

/// The next request of a connection.
pub(super) struct NextRequest<'a> {
    /// As much of the request as has arrived, without the length field.
    pub(super) start: &'a [u8],
    /// The value of its length field.
    pub(super) length: usize,
    /// The bytes that have arrived of this frame and of later ones.
    pub(super) arrived: usize,
}

impl NextRequest<'_> {
    #[inline]
    pub(super) const fn is_complete(&self) -> bool {
        self.start.len() == self.length
    }

    /// The size of the whole frame, with its length field.
    #[inline]
    pub(super) const fn frame_bytes(&self) -> usize {
        LENGTH_BYTES + self.length
    }
}

/// The state of a connection whose requests are not simply read and handled. Most connections have none.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// The progress of the next request, once it has entered the stages of admission.
    pub(super) ticket: Option<RequestTicket>,
    long_read: Option<LongReadTicket>,
    /// What the client has sent since the wait became long.
    pub(super) backlog: Option<RequestBacklog>,
    /// Since when the connection has waited without a response.
    pub(super) blocked_since: Option<Instant>,
    pub(super) unread_ping: Option<UnreadPing>,
    /// Since when its requests have waited for `request_throttle_max_requests`.
    pub(super) throttled_since: Option<Instant>,
    /// How many more bytes belong to a request that is too long.
    pub(super) skip: usize,
    /// The header of that request, which is refused when those bytes have arrived.
    pub(super) skipped_header: Option<Box<[u8]>>,
}

/// A ping that may be in the socket behind a full backlog, where the server cannot see it.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnreadPing {
    /// Since when the backlog has been full.
    pub(super) since: Instant,
    /// How many requests were released ahead of their rate limit to get to the ping.
    pub(super) requests_released: u32,
}

impl UnreadPing {
    /// When requests begin to be released to get to the ping.
    fn release_at(self, state: &ConnectionState) -> Instant {
        self.since + state.timeout().duration() / 5
    }
}

/// The progress of a deferred read.
#[derive(Debug)]
struct LongReadTicket {
    queued_at: Instant,
    /// The right to prepare a long read, or a place in the queue for it. `None` while there is no room for the response.
    share: Option<PoolShare>,
    /// `None` until `share` is granted.
    progress: Option<LongRead>,
}

/// The deadline of a request in the queues.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub(super) at: Instant,
    pub(super) now: Instant,
}

impl Deadline {
    pub(super) fn is_over(self) -> bool {
        self.now >= self.at
    }

    /// Whether a share is granted. An overdue request takes a turn in any case, but memory only one at a time.
    pub(super) fn grants(self, share: &mut PoolShare, reason: WaitReason) -> Result<(), Wait> {
        let overdraft = if !self.is_over() {
            Overdraft::Refused
        } else if reason == WaitReason::Memory {
            Overdraft::Single
        } else {
            Overdraft::Allowed
        };
        if share.is_granted(overdraft) {
            return Ok(());
        }
        let next_attempt = if self.is_over() { self.now + RETRY_INTERVAL } else { self.at };
        Err(Wait { reason, deadline: Some(next_attempt) })
    }

    /// The wait for room for a response. That has no queue, so the request asks again shortly.
    pub(super) fn retry(self) -> Wait {
        Wait { reason: WaitReason::Memory, deadline: Some(self.now + RETRY_INTERVAL) }
    }
}

/// The longest wait for a rate limit, and then for the queues. Clients give up a connection that is silent for two thirds of
/// their session timeout.
pub(super) fn wait_max(state: &ConnectionState) -> Millis {
    let third = state.timeout().duration() / 3;
    if state.is_clickhouse() { third.min(CLICKHOUSE_DELAY) } else { third }
}

impl Waiting {
    /// Whether the next request has entered the stages of admission.
    pub(super) const fn has_begun(&self) -> bool {
        self.ticket.is_some()
    }

    /// Whether nothing has to be remembered.
    pub(super) const fn is_idle(&self) -> bool {
        self.ticket.is_none()
            && self.long_read.is_none()
            && self.backlog.is_none()
            && self.blocked_since.is_none()
            && self.unread_ping.is_none()
            && self.skip == 0
    }

    /// When the rate limit ends for a client that could otherwise lose its connection. kazoo gives a ping a third of the
    /// timeout. The C client and Rust's send none while they get responses, so they need them all in time for the next ping.
    pub(super) fn release_at(&self, state: &ConnectionState, now: Instant) -> Instant {
        let waiting_since = self.backlog.as_ref().map_or(now, |backlog| backlog.since);
        let heard_at = self.backlog.as_ref().map_or(now, |backlog| backlog.heard_at);
        let mut release_at = heard_at + state.timeout().duration() / 2;
        if state.is_clickhouse() {
            release_at = release_at.min(waiting_since + CLICKHOUSE_DELAY);
        }
        if let Some(ping) = self.unread_ping {
            release_at = release_at.min(ping.release_at(state));
        }
        release_at
    }

    /// Whether the client has closed its side of the connection behind a backlog.
    fn has_client_left(&self) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| backlog.has_ended)
    }

    /// Notes that the next request is handled now, and returns its ticket.
    pub(super) fn end_wait(&mut self, state: &ConnectionState, now: Instant) -> Option<RequestTicket> {
        self.blocked_since = None;
        if let Some(ping) = &mut self.unread_ping
            && now >= ping.release_at(state)
        {
            ping.requests_released += 1;
            if ping.requests_released >= RELEASED_REQUESTS {
                self.unread_ping = None;
            }
        }
        self.ticket.take()
    }
}

impl Intake {
    /// A part of [`ClientConnection::check_invariants`](super::ClientConnection::check_invariants).
    pub(in crate::database::pipeline) fn check_invariants(&self) {
        let Some(waiting) = &self.waiting else { return };
        if let Some(ticket) = &waiting.ticket {
            ticket.check_invariants();
        }
    }

    pub(in crate::database::pipeline) const fn footprint_bytes(&self) -> usize {
        self.footprint.bytes()
    }

    /// Calls `visit` with each share of a pool that the intake holds or waits for.
    pub(in crate::database::pipeline) fn visit_shares(&self, visit: &mut impl FnMut(&PoolShare)) {
        let Some(waiting) = &self.waiting else { return };
        if let Some(ticket) = &waiting.ticket {
            ticket.visit_shares(visit);
        }
        if let Some(LongReadTicket { share: Some(share), .. }) = &waiting.long_read {
            visit(share);
        }
        if let Some(RequestBacklog { memory: Some(share), .. }) = &waiting.backlog {
            visit(share);
        }
    }
}

impl IntakePass<'_> {
    /// The write that was just received counts towards `request_throttle_max_requests` until it is answered.
    pub(super) fn count_outstanding(&mut self, ticket: Option<RequestTicket>) {
        if !self.context.limits.throttles() {
            return;
        }
        let Some(write) = self.state.last_write_permit() else { return };
        let mut slot = match ticket.and_then(|ticket| ticket.passed.slot) {
            Some(slot) => slot,
            None => self.context.admission.outstanding.ask(1, self.context.waker),
        };
        // The write is in flight already, so it counts even if the pool is full. With this overdraft, a slot that still waits
        // leaves the queue and is granted now.
        let _always_granted = slot.is_granted(Overdraft::Allowed);
        write.slot = Some(slot);
    }

    /// Whether a throttled request is dropped, and its connection closed, because no client waits for the response any more.
    /// closeSession is never dropped: the session has to end even if its client is gone.
    pub(super) fn drops_stale_request(&mut self, frame: &[u8], waited: Millis) -> bool {
        let config = &self.context.limits.settings.throttle;
        let metrics = self.database.metrics();
        if self.context.limits.throttles() {
            metrics.observe(AdvancedSummary::request_throttle_queue_time_ms, waited.0);
        }
        let Some(waiting) = &self.intake.waiting else { return false };
        if waiting.throttled_since.is_none() {
            return false;
        }
        let is_gone = config.stale_connection && waiting.has_client_left();
        let is_late = config.stale_latency && waited > self.state.timeout().duration();
        if !is_gone && !is_late {
            return false;
        }
        if RequestHeader::decode(frame).is_ok_and(|(_, header)| header.op == OpCode::CLOSE_SESSION) {
            return false;
        }
        if !config.drop_stale {
            metrics.count(Counter::stale_requests, 1);
            return false;
        }
        metrics.count(Counter::stale_requests_dropped, 1);
        self.state.abort();
        true
    }

    /// Whether a deferred read comes next. A request that has begun to wait is taken first, so that it holds nothing meanwhile.
    #[inline]
    pub(super) fn is_long_read_due(&mut self) -> bool {
        let Some(waiting) = &mut self.intake.waiting else { return self.state.has_long_read() };
        let is_due = self.state.has_long_read() && !waiting.has_begun();
        if !is_due {
            waiting.long_read = None;
        }
        is_due
    }

    /// Works on the connection's deferred read, which passes the queues like a request. Returns whether it is answered.
    #[cold]
    pub(super) fn advance_long_read(&mut self, now: Instant) -> bool {
        self.outcome.wait = self.try_long_read(now).err();
        let is_answered = self.outcome.wait.is_none();
        // A client that waits for itself holds nothing, so its read begins again later.
        if (is_answered || self.outcome.waits_for_client())
            && let Some(waiting) = &mut self.intake.waiting
        {
            waiting.long_read = None;
        }
        self.outcome.has_progressed |= is_answered;
        is_answered
    }

    fn try_long_read(&mut self, now: Instant) -> Result<(), Wait> {
        if self.context.has_slow_reader(&self.state) {
            return Err(Wait { reason: WaitReason::OwnOutput, deadline: None });
        }
        let context = self.context;
        let waiting = self.intake.waiting.get_or_insert_default();
        let has_client_left = waiting.has_client_left();
        let ticket = waiting.long_read.get_or_insert(LongReadTicket { queued_at: now, share: None, progress: None });
        let is_catch_up = self.state.has_catch_up();
        let wait = if is_catch_up { wait_max(&self.state).min(CATCH_UP_TIME) } else { wait_max(&self.state) };
        let deadline = Deadline { at: ticket.queued_at + wait, now };
        if is_catch_up && has_client_left {
            self.state.abort();
            return Ok(());
        }
        if is_catch_up && deadline.is_over() {
            LongRead::skip(self.database, context.connection, &mut self.state, now);
            return Ok(());
        }
        if let Some(read) = &mut ticket.progress {
            if read.advance(self.database, context.connection, &mut self.state, now) {
                return Ok(());
            }
        } else {
            let unread = &context.connection.statistics().unread;
            let bytes = self.state.long_read_bytes(self.database, unread);
            if !unread.find_room(bytes, deadline.is_over()) {
                ticket.share = None;
                return Err(deadline.retry());
            }
            // Only the reads that are being prepared have memory that `unread` does not count.
            let pool = if is_catch_up { &context.admission.catch_ups } else { &context.admission.long_reads };
            let share = ticket.share.get_or_insert_with(|| pool.ask(1, context.waker));
            deadline.grants(share, WaitReason::Memory)?;
            ticket.progress = Some(LongRead::default());
        }
        // Other connections are served before each slice, and so between two long reads as well.
        Err(Wait { reason: WaitReason::Turn, deadline: Some(now) })
    }

    /// Sets the time of the next pass. Returns how many bytes may be read until then.
    #[inline]
    pub(super) fn plan_next_pass(&mut self, now: Instant) -> usize {
        if self.outcome.wait.is_none() && self.outcome.due.is_none() {
            self.outcome.wait = self.wait_for_record(now);
        }
        if let Some(waiting) = &mut self.intake.waiting {
            let reason = self.outcome.wait.map(|wait| wait.reason);
            if reason != Some(WaitReason::Throttle) {
                waiting.throttled_since = None;
            }
            if matches!(reason, None | Some(WaitReason::OwnWrites)) {
                waiting.blocked_since = None;
            }
        }
        if let Some(wait) = self.outcome.wait {
            self.outcome.due = wait.deadline;
            return self.listen(wait.reason, now);
        }
        // What has arrived already is handled before more is read.
        if self.outcome.due.is_some() {
            return 0;
        }
        self.receive_large_frame(now).unwrap_or_else(|| self.context.admission.large_bytes())
    }

    /// Makes room for the rest of a frame that has its memory, and returns that number of bytes.
    pub(super) fn reserve_large_frame(&mut self) -> Option<usize> {
        let ticket = self.intake.waiting.as_ref()?.ticket.as_ref()?;
        if !matches!(ticket.stage, RequestStage::Receiving { .. }) {
            return None;
        }
        let input = &mut self.intake.input;
        let whole = LENGTH_BYTES + usize::try_from(frame_length(input)?).ok()?;
        if input.capacity() < whole {
            let start = std::mem::replace(input, bytes::BytesMut::with_capacity(whole));
            input.extend_from_slice(&start);
        }
        whole.checked_sub(input.len())
    }

    /// Like [`Self::reserve_large_frame`]. A client that is too slow to send the frame is disconnected if others wait for the memory.
    /// With Apache, its session would expire after one timeout.
    fn receive_large_frame(&mut self, now: Instant) -> Option<usize> {
        let missing = self.reserve_large_frame()?;
        let stage = &mut self.intake.waiting.as_mut()?.ticket.as_mut()?.stage;
        let RequestStage::Receiving { memory, began_at, heard_at } = stage else { return None };
        if self.has_heard {
            *heard_at = now;
        }
        let whole_max = self.state.timeout().duration().max(SENDER_PAUSE);
        let next_bytes_due = *heard_at + SENDER_PAUSE;
        let last_bytes_due = *began_at + whole_max;
        let until = next_bytes_due.min(last_bytes_due);
        // A late client may go on while nobody else wants the memory, so that is checked from time to time.
        self.outcome.due = Some(if now < until { until } else { now + SENDER_PAUSE / 3 });
        if now >= until && memory.is_wanted() {
            warn!(
                client = %self.context.connection.address(), path = self.intake.input.get(LENGTH_BYTES..).and_then(path_of_request),
                bytes = frame_length(&self.intake.input),
                "closing a client's connection: it is too slow to send a large request, and others wait for that share of \
                 memoryMaxBytes"
            );
            self.state.abort();
        }
        Some(missing)
    }
}
