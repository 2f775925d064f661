//! Handles a request of a connection that has a session.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tracing::warn;

use super::queue::LargeRequestGuard;
use super::{
    ClientConnection, ConnectionState, LargeRequest, ReadRequest, WaitingRead, WriteRequest, answer_waiting,
    authentication, check_lease, end_of_lease,
};
use crate::config::Config;
use crate::database::auth::{Identities, Identity, is_operator_action};
use crate::database::pipeline::activity::is_sampled;
use crate::database::pipeline::audit::{AuditRecord, logged_in};
use crate::database::pipeline::early_refusal::{RefusalReason, refuse_early};
use crate::database::pipeline::read::{self, IfLong, SLICE_BYTES};
use crate::database::pipeline::read_tally::ReadTally;
use crate::database::pipeline::statistics::RequestTimes;
use crate::database::pipeline::{Database, path_of_request};
use crate::metrics::ClientLimit;
use crate::time::{Instant, Millis, WallTime};
use crate::wire::proto::{ErrorCode, OpCode, OpKind, RequestHeader};

/// When a frame came in.
#[derive(Clone, Copy, Debug)]
pub struct FrameArrival {
    /// When the frame is handled.
    pub now: Instant,
    /// When the frame is handled, on the wall clock. Kerberos tickets are validated against it.
    pub wall: WallTime,
    /// How long the frame waited because too many requests were in flight.
    pub waited: Millis,
    /// False for a frame that was delayed: its arrival has renewed the session.
    pub renews_session: bool,
    /// Whether it is a ping that is handled ahead of requests that wait.
    pub overtakes: bool,
}

impl FrameArrival {
    /// A frame that did not wait, while both clocks show the same time.
    #[must_use]
    pub const fn at(now: Instant) -> Self {
        Self {
            now,
            wall: WallTime::from_unix_millis(now.as_millis().cast_signed()),
            waited: Millis::ZERO,
            renews_session: true,
            overtakes: false,
        }
    }
}

/// Handles the frames that have arrived on one connection together. The server's statistics have its reads once it is dropped.
#[derive(Debug)]
pub(crate) struct ReceiveBatch<'a> {
    connection: &'a Arc<ClientConnection>,
    reads: ReadTally<'a>,
    /// The identities of the last read. While they stay the same, the next read saves the two atomic operations of a clone.
    identities: Option<Identities>,
}

impl<'a> ReceiveBatch<'a> {
    pub(crate) fn new(connection: &'a Arc<ClientConnection>) -> Self {
        Self { connection, reads: ReadTally::new(&connection.statistics), identities: None }
    }
}

/// Handles one request frame: answers it, puts it into the queue, or returns a write for the event loop.
pub fn receive(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    frame: &[u8],
    arrival: FrameArrival,
) -> Option<WriteRequest> {
    receive_in(&mut ReceiveBatch::new(connection), database, state, frame, arrival, None)
}

/// Begins a request of `length` bytes that exceeds `jute.maxbuffer`, of which `start` has arrived. Returns its header, for
/// [`refuse_too_long`]. The connection is closed instead if the client would not notice that error.
pub(crate) fn begin_too_long(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    start: &[u8],
    length: usize,
) -> Option<Box<[u8]>> {
    let client = connection.address();
    let path = path_of_request(start);
    let max = database.limits().request_bytes_max;
    let is_logged = database.overload().reach(ClientLimit::Size);
    if let Ok((body, header)) = RequestHeader::decode(start)
        && client_notices_error(header.op)
    {
        if is_logged {
            warn!(%client, path, bytes = length, max, "refusing a request: it is longer than jute.maxbuffer allows");
        }
        return Some(start[..start.len() - body.len()].into());
    }
    if is_logged {
        warn!(
            %client, path, bytes = length, max,
            "closing a client's connection: its request is longer than jute.maxbuffer allows"
        );
    }
    state.abort();
    None
}

/// Gives a request that is too long an error, after the responses to earlier requests. All of it must have arrived: the Java client
/// disconnects at a response to a request that it is still sending.
pub(crate) fn refuse_too_long(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    header: &[u8],
    arrival: FrameArrival,
) {
    receive_in(&mut ReceiveBatch::new(connection), database, state, header, arrival, Some(RefusalReason::TooLong));
}

/// Whether an error in the response to this operation reaches the application.
fn client_notices_error(op: OpCode) -> bool {
    let unnoticed = [OpCode::SET_WATCHES, OpCode::SET_WATCHES2, OpCode::PING, OpCode::CLOSE_SESSION];
    matches!(op.kind(), OpKind::Read | OpKind::Write) && !unnoticed.contains(&op)
}

/// Renews the session, because bytes of its client have arrived. If it may have expired, closes the connection and returns false.
#[inline]
pub(crate) fn keep_alive(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    now: Instant,
) -> bool {
    let Some(heartbeat) = &state.heartbeat else { return true };
    let has_lease = heartbeat.renew(now, database.confirmed_at(), state.timeout);
    if has_lease || state.is_held() {
        return true;
    }
    end_of_lease(connection, state);
    false
}

/// A request that has passed the checks of its connection and its session.
struct CheckedRequest<'a> {
    header: RequestHeader,
    body: &'a [u8],
    received_at: Instant,
    refusal: Option<RefusalReason>,
    overtakes: bool,
    size: LargeRequest,
}

/// Like [`receive`], for one frame of a batch. With a `refusal`, the request is answered with an error.
#[inline]
pub(crate) fn receive_in(
    batch: &mut ReceiveBatch<'_>,
    database: &Database,
    state: &mut ConnectionState,
    frame: &[u8],
    arrival: FrameArrival,
    refusal: Option<RefusalReason>,
) -> Option<WriteRequest> {
    let connection = batch.connection;
    let now = arrival.now;
    if !state.is_open() {
        return None;
    }
    state.statistics.received += 1;
    let Some(size) = admit_size(connection, state.identities(), frame.len(), database.settings()) else {
        state.abort();
        return None;
    };
    let Ok((body, header)) = RequestHeader::decode(frame) else {
        state.abort();
        return None;
    };
    if is_sampled(state.statistics.received) {
        connection.statistics.activity.count(header.op, body, now);
    }
    if header.op.kind() == OpKind::Connection {
        let known = state.identities.len();
        authentication::authenticate(database, connection, state, header, body, arrival.wall);
        let proven = state.identities.get(known..).unwrap_or_default();
        logged_in(connection.address(), database.auth(), proven);
        return None;
    }
    if !database.auth().admits(&state.identities) {
        let reply = authentication::connection_reply(header.xid, ErrorCode::SESSION_CLOSED_REQUIRE_AUTH);
        let times = RequestTimes { op: header.op, received_at: now, answered_at: now };
        state.push_reply(&connection.statistics, None, times, reply, |_| ());
        state.close_after_sending();
        return None;
    }
    let has_lease = if arrival.renews_session {
        keep_alive(database, connection, state, now)
    } else {
        check_lease(database, connection, state, now)
    };
    if !has_lease {
        return None;
    }
    let received_at = now - arrival.waited;
    let refusal = refusal.or_else(|| refuse_early(database, &state.identities, header.op, body, arrival.waited));
    if refusal == Some(RefusalReason::Throttled) {
        connection.statistics.throttled_ops.fetch_add(1, Relaxed);
    }
    let asks_event_loop = header.op.kind() == OpKind::Write || header.op == OpCode::SYNC;
    let overtakes = arrival.overtakes || is_overtaking_ping(connection, state, header.op);
    let request = CheckedRequest { header, body, received_at, refusal, overtakes, size };
    if asks_event_loop && refusal.is_none() {
        Some(queue_write(database, connection, state, request, now))
    } else {
        answer_or_queue_read(batch, database, state, request, now);
        None
    }
}

/// Gives a write or a sync its place in the connection's queue, and returns it for the event loop.
#[inline]
fn queue_write(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    request: CheckedRequest<'_>,
    now: Instant,
) -> WriteRequest {
    let CheckedRequest { header, body, received_at, size, .. } = request;
    if matches!(header.op, OpCode::DELETE | OpCode::MULTI | OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE) {
        connection.deletion_note.lock().note_request(database.tree(), state.session, header.op, body);
    }
    let identities = Arc::clone(&state.identities);
    let queue = state.queue.get_or_insert_default();
    queue.push_write(body.len(), size);
    queue.has_close |= header.op == OpCode::CLOSE_SESSION;
    if database.audits()
        && let Some(record) = AuditRecord::new(header, body, state.session, connection.ip, database.auth(), &identities)
    {
        queue.audit_records.push_back(record);
    }
    // A read that was deferred must not see this write.
    if state.has_long_read() {
        let _reads = answer_waiting(database, connection, state, now, None);
    }
    connection.statistics.outstanding.fetch_add(1, Relaxed);
    WriteRequest {
        connection: Arc::clone(connection),
        session: state.session,
        xid: header.xid,
        op: header.op,
        body: Bytes::copy_from_slice(body),
        identities,
        received_at,
        is_repeated: false,
    }
}

/// Answers a read or a refused request at once, unless it has to wait for earlier requests, or is so long that it is deferred.
#[inline]
fn answer_or_queue_read(
    batch: &mut ReceiveBatch<'_>,
    database: &Database,
    state: &mut ConnectionState,
    request: CheckedRequest<'_>,
    now: Instant,
) {
    let CheckedRequest { header, body, received_at, refusal, overtakes, size } = request;
    let identities = match &mut batch.identities {
        Some(cached) if Arc::ptr_eq(cached, &state.identities) => &*cached,
        outdated => &*outdated.insert(Arc::clone(&state.identities)),
    };
    let request = ReadRequest { header, body, identities, received_at, refusal, overtakes };
    let expected = if has_to_wait(batch.connection, state, header.op) {
        // A read can be deferred only if nothing follows it. So large an estimate pauses the connection.
        let least = if read::restores_much(database, state, &request) { SLICE_BYTES } else { 0 };
        let estimate = state.queue.get_or_insert_default().estimate_response(database, header.op, body);
        estimate.max(least)
    } else {
        let is_answered =
            read::answer(database, batch.connection, state, &request, now, &mut batch.reads, IfLong::Defer);
        if is_answered {
            return;
        }
        SLICE_BYTES
    };
    let body = Bytes::copy_from_slice(body);
    let identities = Arc::clone(identities);
    let read =
        WaitingRead { header, body, identities, received_at, refusal, overtakes, expected_bytes: 0, _size: size };
    state.queue.get_or_insert_default().push_read(Box::new(read), expected);
}

/// Whether a read has to wait for earlier requests, or for the end of a hold.
#[inline]
fn has_to_wait(connection: &ClientConnection, state: &ConnectionState, op: OpCode) -> bool {
    if state.is_held() {
        return true;
    }
    state.waiting() > 0 && !is_overtaking_ping(connection, state, op)
}

#[inline]
fn is_overtaking_ping(connection: &ClientConnection, state: &ConnectionState, op: OpCode) -> bool {
    op == OpCode::PING && state.waiting() > 0 && connection.lets_pings_overtake(state)
}

impl ClientConnection {
    /// A ping overtakes a deferred read, but not a write: a client has to leave a server whose writes are stuck.
    ///
    /// Only a standalone server keeps its clients while its disk is full, and they have nowhere else to go. Curator loses track of a
    /// lock that it has asked for if its connection is lost twice.
    ///
    /// No ping overtakes a close: kazoo and Java wait for its response for as long as their pings are answered.
    pub(in crate::database::pipeline) fn lets_pings_overtake(&self, state: &ConnectionState) -> bool {
        let has_close = state.queue.as_ref().is_some_and(|queue| queue.has_close);
        !has_close && (state.has_long_read() || self.statistics.pulse.disk_is_full())
    }
}

/// Counts a request if it is large. Returns `None` if too many bytes of large requests are in flight.
fn admit_size(connection: &ClientConnection, who: &[Identity], bytes: usize, config: &Config) -> Option<LargeRequest> {
    let is_large = config.large_request_threshold.is_some_and(|threshold| bytes > threshold);
    if !is_large || is_operator_action(who) {
        return Some(LargeRequest::default());
    }
    let statistics = &connection.statistics;
    let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
    let in_flight = statistics.large_request_bytes.fetch_add(bytes, Relaxed).saturating_add(bytes);
    // If the request is refused, dropping the guard takes its bytes out of the sum again.
    let counted = Some(LargeRequestGuard { statistics: Arc::clone(statistics), bytes });
    if usize::try_from(in_flight).is_ok_and(|in_flight| in_flight <= config.large_request_bytes_max) {
        return Some(counted);
    }
    statistics.large_requests_rejected.fetch_add(1, Relaxed);
    warn!(
        client = %connection.address(), bytes, in_flight,
        "large requests in flight exceed largeRequestMaxBytes; closing this connection"
    );
    None
}
