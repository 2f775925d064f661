//! What a connection remembers while it waits (docs/overload.md). `stages` has the things that a request waits for, in their order.
//!
//! 1. Every wait for a limit has a deadline. Then the request goes ahead; memory is overdrawn only by a little.
//! 2. The client's pings are answered meanwhile (`backlog`).
//! 3. A client that waits for its rate limit or for itself holds nothing. A write in a queue keeps the memory for its own bytes,
//!    which only writes behind it wait for.

use super::backlog::RequestBacklog;
use super::stages::{RequestStage, RequestTicket};
use super::{Intake, IntakeTurn, frame_length};
use crate::database::pipeline::admission::{Overdraft, PoolShare};
use crate::database::pipeline::{ConnectionState, LongRead, path_of_request};
use crate::metrics::{AdvancedSummary, Counter};
use crate::time::{Instant, Millis, earliest};
use crate::wire::proto::OpCode;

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
    /// Its client has reconnected, and the claim is not committed yet (rule C2 of docs/replication.md).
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
    /// When the next turn is due. `None` if the connection waits for itself or for its claim.
    pub deadline: Option<Instant>,
}

/// The next request of a connection.
pub(super) struct NextRequest<'a> {
    /// As much of it as has arrived.
    pub(super) start: &'a [u8],
    pub(super) length: usize,
    /// The bytes that have arrived of it and of later ones.
    pub(super) arrived: usize,
}

/// The state of a connection whose requests are not simply read and handled. Most connections have none.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) ticket: Option<RequestTicket>,
    long_read: Option<LongReadTicket>,
    pub(super) backlog: Option<RequestBacklog>,
    /// Since when the connection has waited without a response.
    pub(super) blocked_since: Option<Instant>,
    pub(super) unread_ping: Option<UnreadPing>,
    /// Since when its requests have waited for `request_throttle_max_requests`.
    pub(super) throttled_since: Option<Instant>,
    /// How many more bytes belong to a request that is too long.
    pub(super) skip: usize,
}

/// A ping that may be in the socket behind a full backlog, where the server cannot see it.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnreadPing {
    /// Since when the backlog has been full.
    pub(super) since: Instant,
    /// How many requests were released ahead of their rate limit to get to the ping.
    pub(super) requests_released: u32,
}

/// The progress of a deferred read.
#[derive(Debug)]
struct LongReadTicket {
    queued_at: Instant,
    turn: Option<PoolShare>,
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
        let overdraft = if reason == WaitReason::Memory { Overdraft::Single } else { Overdraft::Allowed };
        let is_granted = share.is_granted(if self.is_over() { overdraft } else { Overdraft::Refused });
        let deadline = Some(if self.is_over() { self.now + RETRY_INTERVAL } else { self.at });
        if is_granted { Ok(()) } else { Err(Wait { reason, deadline }) }
    }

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
        let (since, heard_at) = self.backlog.as_ref().map_or((now, now), |backlog| (backlog.since, backlog.heard_at));
        let for_clickhouse = state.is_clickhouse().then(|| since + CLICKHOUSE_DELAY);
        let for_unseen_ping = self.unread_ping.map(|ping| ping.since + state.timeout().duration() / 5);
        let for_any_client = heard_at + state.timeout().duration() / 2;
        earliest(earliest(for_any_client, for_clickhouse), for_unseen_ping)
    }

    /// The next request is handled.
    pub(super) fn end_wait(&mut self, state: &ConnectionState, now: Instant) -> Option<RequestTicket> {
        self.blocked_since = None;
        if let Some(ping) = &mut self.unread_ping
            && now >= ping.since + state.timeout().duration() / 5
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
        // Each turn ends by dropping an empty `Waiting`. Otherwise the connection would never take the fast path again.
        assert!(!waiting.is_idle(), "[connection] an intake waits for nothing");
        if let Some(ticket) = &waiting.ticket {
            ticket.check_invariants();
        }
    }

    /// Calls `visit` with each share of a pool that the intake holds or waits for.
    pub(in crate::database::pipeline) fn visit_shares(&self, visit: &mut impl FnMut(&PoolShare)) {
        let Some(waiting) = &self.waiting else { return };
        if let Some(ticket) = &waiting.ticket {
            ticket.visit_shares(visit);
        }
        if let Some(LongReadTicket { turn: Some(share), .. }) = &waiting.long_read {
            visit(share);
        }
        if let Some(RequestBacklog { memory: Some(share), .. }) = &waiting.backlog {
            visit(share);
        }
    }
}

impl IntakeTurn<'_> {
    /// The write that was just received counts towards `request_throttle_max_requests` until it is answered.
    pub(super) fn count_outstanding(&mut self, ticket: Option<RequestTicket>) {
        if let Some(write) = self.context.limits.throttles().then(|| self.state.last_write()).flatten() {
            let ask = || self.context.admission.outstanding.ask(1, self.context.waker);
            write
                .slot
                .insert(ticket.and_then(|ticket| ticket.passed.slot).unwrap_or_else(ask))
                .is_granted(Overdraft::Allowed);
        }
    }

    /// Whether a throttled request is dropped, and its connection closed, because no client waits for the response any more.
    /// closeSession is never dropped: the session has to end even if its client is gone.
    pub(super) fn drops_stale_request(&mut self, frame: &[u8], waited: Millis) -> bool {
        let (config, metrics) = (&self.context.limits.settings.throttle, self.database.metrics());
        if self.context.limits.throttles() {
            metrics.observe(AdvancedSummary::request_throttle_queue_time_ms, waited.0);
        }
        let Some(waiting) = self.intake.waiting.as_ref().filter(|waiting| waiting.throttled_since.is_some()) else {
            return false;
        };
        let is_gone = config.stale_connection && waiting.backlog.as_ref().is_some_and(|backlog| backlog.has_ended);
        let is_late = config.stale_latency && waited > self.state.timeout().duration();
        if !(is_gone || is_late) || frame.get(4..8) == Some(&OpCode::CLOSE_SESSION.0.to_be_bytes()[..]) {
            return false;
        }
        metrics.count(if config.drop_stale { Counter::stale_requests_dropped } else { Counter::stale_requests }, 1);
        if config.drop_stale {
            self.state.cut();
        }
        config.drop_stale
    }

    /// Whether a deferred read comes next. A request that has begun to wait is taken first, so that it holds nothing meanwhile.
    #[inline]
    pub(super) fn is_long_read_due(&mut self) -> bool {
        let Some(waiting) = &mut self.intake.waiting else { return self.state.has_long_read() };
        let is_due = self.state.has_long_read() && !waiting.has_begun();
        waiting.long_read.take_if(|_| !is_due);
        is_due
    }

    /// Works on the connection's deferred read, which passes the queues like a request. Returns whether it is answered.
    #[cold]
    pub(super) fn advance_long_read(&mut self, now: Instant) -> bool {
        self.outcome.wait = self.try_long_read(now).err();
        if self.outcome.wait.is_none_or(|wait| wait.reason == WaitReason::OwnOutput) {
            self.intake.waiting.iter_mut().for_each(|waiting| waiting.long_read = None);
        }
        self.outcome.has_progressed |= self.outcome.wait.is_none();
        self.outcome.wait.is_none()
    }

    fn try_long_read(&mut self, now: Instant) -> Result<(), Wait> {
        if self.context.has_slow_reader(self.state.unsent()) {
            return Err(Wait { reason: WaitReason::OwnOutput, deadline: None });
        }
        let (context, waiting) = (self.context, &mut **self.intake.waiting.get_or_insert_default());
        let ticket = waiting.long_read.get_or_insert(LongReadTicket { queued_at: now, turn: None, progress: None });
        let is_catch_up = self.state.has_catch_up();
        let wait = if is_catch_up { wait_max(&self.state).min(CATCH_UP_TIME) } else { wait_max(&self.state) };
        let deadline = Deadline { at: ticket.queued_at + wait, now };
        if is_catch_up && waiting.backlog.as_ref().is_some_and(|backlog| backlog.has_ended) {
            self.state.cut();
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
            if !unread.find_room(self.state.long_read_bytes(self.database, unread), deadline.is_over()) {
                ticket.turn = None;
                return Err(deadline.retry());
            }
            // Only the reads that are being prepared have memory that `unread` does not count.
            let pool = if is_catch_up { &context.admission.catch_ups } else { &context.admission.long_reads };
            deadline.grants(ticket.turn.get_or_insert_with(|| pool.ask(1, context.waker)), WaitReason::Memory)?;
            ticket.progress = Some(LongRead::default());
        }
        // Other connections are served before each slice, and so between two long reads as well.
        Err(Wait { reason: WaitReason::Turn, deadline: Some(now) })
    }

    /// Sets the time of the next turn. Returns how many bytes may be read until then.
    #[inline]
    pub(super) fn plan_next_turn(&mut self, now: Instant) -> usize {
        if let Some(waiting) = &mut self.intake.waiting {
            let reason = self.outcome.wait.map(|wait| wait.reason);
            waiting.throttled_since.take_if(|_| reason != Some(WaitReason::Throttle));
            waiting.blocked_since.take_if(|_| reason.is_none_or(|reason| reason == WaitReason::OwnWrites));
        }
        if let Some(wait) = self.outcome.wait {
            self.outcome.due = wait.deadline;
            return self.listen(wait.reason, now);
        }
        if self.outcome.due.is_some() {
            0
        } else {
            self.receive_large_frame(now).unwrap_or_else(|| self.context.admission.large_bytes())
        }
    }

    /// Makes room for the rest of a frame that has its memory, and returns that number of bytes.
    pub(super) fn reserve_large_frame(&mut self) -> Option<usize> {
        let RequestStage::Receiving { .. } = self.intake.waiting.as_ref()?.ticket.as_ref()?.stage else { return None };
        let input = &mut self.intake.input;
        let whole = 4 + usize::try_from(frame_length(input)?).ok()?;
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
        let until = (*heard_at + SENDER_PAUSE).min(*began_at + whole_max);
        self.outcome.due = Some(if now < until { until } else { now + SENDER_PAUSE / 3 });
        if now >= until && memory.is_wanted() {
            warn!(
                client = %self.context.connection.address(), path = self.intake.input.get(4..).and_then(path_of_request),
                bytes = frame_length(&self.intake.input),
                "closing a client's connection: it is too slow to send a large request, and others wait for that share of \
                 memoryMaxBytes"
            );
            self.state.cut();
        }
        Some(missing)
    }
}
