//! Handles a request of a connection that has a session.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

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
use crate::database::pipeline::{Database, path_of_request};
use crate::metrics::ClientLimit;
use crate::time::{Instant, Millis, WallTime};
use crate::wire::proto::{ErrorCode, OpCode, OpKind, RequestHeader};

/// When a frame came in.
#[derive(Clone, Copy, Debug)]
pub struct FrameArrival {
    /// When the frame is handled.
    pub now: Instant,
    /// The same time on the wall clock. Kerberos tickets are validated against it.
    pub wall: WallTime,
    /// How long the frame waited because too many requests were in flight.
    pub waited: Millis,
    /// False for a frame that was delayed: its arrival has renewed the session.
    pub renews_session: bool,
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
        }
    }
}

/// Handles the frames that have arrived on one connection together. The server's statistics have its reads once it is dropped.
#[derive(Debug)]
pub(crate) struct ReceiveTurn<'a> {
    connection: &'a Arc<ClientConnection>,
    reads: ReadTally<'a>,
    /// Those of the last read. The next one saves two atomic operations if they are the same.
    identities: Option<Identities>,
}

impl<'a> ReceiveTurn<'a> {
    /// Begins a turn of `connection`.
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
    receive_in(&mut ReceiveTurn::new(connection), database, state, frame, (arrival, None))
}

/// Handles a request of `length` bytes that exceeds `jute.maxbuffer`, of which `start` has arrived. It gets an error in its turn.
/// The connection is closed instead if the client would not notice that error.
pub(crate) fn receive_too_long(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    (start, length): (&[u8], usize),
    arrival: FrameArrival,
) {
    let unnoticed = [OpCode::SET_WATCHES, OpCode::SET_WATCHES2, OpCode::PING, OpCode::CLOSE_SESSION];
    let is_answered = |op: OpCode| matches!(op.kind(), OpKind::Read | OpKind::Write) && !unnoticed.contains(&op);
    let (client, path, max) = (connection.address(), path_of_request(start), database.limits().request_bytes_max);
    let is_logged = database.overload().reach(ClientLimit::Size);
    if let Some((body, _)) = RequestHeader::decode(start).ok().filter(|(_, header)| is_answered(header.op)) {
        if is_logged {
            warn!(%client, path, bytes = length, max, "refusing a request: it is longer than jute.maxbuffer allows");
        }
        let header = &start[..start.len() - body.len()];
        receive_in(&mut ReceiveTurn::new(connection), database, state, header, (arrival, Some(RefusalReason::TooLong)));
        return;
    }
    if is_logged {
        warn!(
            %client, path, bytes = length, max,
            "closing a client's connection: its request is longer than jute.maxbuffer allows"
        );
    }
    state.cut();
}

/// Renews the session, because bytes of its client have arrived. If it may have expired, closes the connection and returns false.
#[inline]
pub(crate) fn keep_alive(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    now: Instant,
) -> bool {
    if let Some(heartbeat) = &state.heartbeat
        && !heartbeat.renew(now, database.confirmed_at(), state.timeout)
        && !state.is_held()
    {
        end_of_lease(connection, state);
        return false;
    }
    true
}

/// Like [`receive`], within a turn. With a reason, the request is refused.
#[inline]
pub(crate) fn receive_in(
    turn: &mut ReceiveTurn<'_>,
    database: &Database,
    state: &mut ConnectionState,
    frame: &[u8],
    (arrival, refusal): (FrameArrival, Option<RefusalReason>),
) -> Option<WriteRequest> {
    let (connection, now) = (turn.connection, arrival.now);
    if !state.is_open() {
        return None;
    }
    state.statistics.received += 1;
    let Some(size) = admit_size(connection, state.identities(), frame.len(), database.settings()) else {
        state.cut();
        return None;
    };
    let Ok((body, header)) = RequestHeader::decode(frame) else {
        state.cut();
        return None;
    };
    if is_sampled(state.statistics.received) {
        connection.statistics.activity.count(header.op, body, now);
    }
    if header.op.kind() == OpKind::Connection {
        let known = state.identities.len();
        authentication::authenticate(database, connection, state, header, body, arrival.wall);
        logged_in(connection.address(), database.auth(), state.identities.get(known..).unwrap_or_default());
        return None;
    }
    if !database.auth().admits(&state.identities) {
        let reply = authentication::connection_reply(header.xid, ErrorCode::SESSION_CLOSED_REQUIRE_AUTH);
        state.push_reply(&connection.statistics, None, (header.op, now, now), reply, |_| ());
        state.close();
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
    let refusal = refusal.or_else(|| refuse_early(database, &state.identities, (header.op, body), arrival.waited));
    if refusal == Some(RefusalReason::Throttled) {
        connection.statistics.throttled_ops.fetch_add(1, Relaxed);
    }
    let asks_event_loop = header.op.kind() == OpKind::Write || header.op == OpCode::SYNC;
    if asks_event_loop && refusal.is_none() {
        if matches!(header.op, OpCode::DELETE | OpCode::MULTI | OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE) {
            connection.deletion_note.lock().expect(database.tree(), state.session, header.op, body);
        }
        let identities = Arc::clone(&state.identities);
        let queue = state.queue.get_or_insert_default();
        queue.push_write(body.len(), size);
        if database.audits() {
            let asked = (header.op, header.xid, body);
            queue.audit_records.extend(AuditRecord::new(
                asked,
                state.session,
                connection.ip,
                (database.auth(), &identities),
            ));
        }
        // A read that was deferred must not see this write.
        if state.has_long_read() {
            let _reads = answer_waiting(database, connection, state, now, None);
        }
        connection.statistics.outstanding.fetch_add(1, Relaxed);
        return Some(WriteRequest {
            connection: Arc::clone(connection),
            session: state.session,
            xid: header.xid,
            op: header.op,
            body: Bytes::copy_from_slice(body),
            identities,
            received_at,
        });
    }
    turn.identities.take_if(|known| !Arc::ptr_eq(known, &state.identities));
    let identities = &*turn.identities.get_or_insert_with(|| Arc::clone(&state.identities));
    // A ping overtakes a deferred read, but not a write: a client has to leave a server whose writes are stuck.
    let waits = state.is_held() || state.waiting() > 0 && !(header.op == OpCode::PING && state.has_long_read());
    let request = ReadRequest { header, body, identities, received_at, refusal };
    let expected = if waits {
        // A read can be deferred only if nothing follows it.
        let least = if read::restores_much(database, state, &request) { SLICE_BYTES } else { 0 };
        state.queue.get_or_insert_default().expect(database, header.op, body).max(least)
    } else if read::answer(database, connection, state, &request, (now, &mut turn.reads), IfLong::Defer) {
        return None;
    } else {
        SLICE_BYTES
    };
    let (body, identities) = (Bytes::copy_from_slice(body), Arc::clone(identities));
    let read = WaitingRead { header, body, identities, received_at, refusal, expected_bytes: 0, _size: size };
    state.queue.get_or_insert_default().push_read(Box::new(read), expected);
    None
}

/// Counts a request if it is large (TH-07). Returns `None` if too many bytes of large requests are in flight.
fn admit_size(connection: &ClientConnection, who: &[Identity], bytes: usize, config: &Config) -> Option<LargeRequest> {
    if config.large_request_threshold.is_none_or(|threshold| bytes <= threshold || is_operator_action(who)) {
        return Some(LargeRequest::default());
    }
    let statistics = &connection.statistics;
    let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
    let in_flight = statistics.large_request_bytes.fetch_add(bytes, Relaxed).saturating_add(bytes);
    let counted = LargeRequest(Some((Arc::clone(statistics), bytes)));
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
