//! Applies committed txns in order, and answers the clients that requested them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use bytes::Bytes;

use super::activity::SLOW_MS;
use super::answer::{put_path_or_null, put_result};
use super::client_connection::{ClientConnection, answer_waiting};
use super::database::Database;
use crate::database::session::Heartbeat;
use crate::metrics::AdvancedSummary;
use crate::wire::ids::{LinkId, Now, SessionId, Zxid};
use crate::wire::proto::{ErrorCode, OpCode, ReplyHeader};
use crate::wire::txn::{LogEntry, Txn, TxnHeader};

/// The client that waits for a txn, as far as it is known when the txn is queued.
#[derive(Debug)]
pub enum Origin {
    /// No client is recorded with the txn. On a learner, the client may be in [`ForwardedRequests`], where it is looked
    /// up when the txn is applied. Otherwise no client of this server waits.
    NoClientRecorded,
    /// A client's request.
    Request {
        /// The client's connection.
        connection: Arc<ClientConnection>,
        /// The client's id for the request.
        xid: i32,
        /// The requested operation.
        op: OpCode,
        /// When the request came in, monotonic clock, ms.
        received_ms: u64,
        /// The op codes under which the results of a multi are sent.
        result_ops: Box<[OpCode]>,
    },
    /// A client's request for a new session.
    Connect {
        /// The client's connection.
        connection: Arc<ClientConnection>,
        /// The new session.
        session: SessionId,
        /// The timeout of the session, ms.
        timeout_ms: i32,
        /// Shared with the table of sessions.
        heartbeat: Arc<Heartbeat>,
        /// The read-only flag of the response; `None` for old clients.
        read_only: Option<bool>,
        /// When the request was first handled, monotonic clock, ms.
        asked_ms: u64,
    },
    /// A client that has reconnected while its session had writes in flight. Its reads wait for them.
    Reconnected(Arc<ClientConnection>),
}

impl Origin {
    /// Notes that the request will not be answered, and is no longer outstanding.
    pub fn abandon(self) {
        if let Self::Request { connection, .. } = self {
            connection.statistics().outstanding.fetch_sub(1, Relaxed);
        }
    }

    /// The connection that waits.
    fn connection(&self) -> Option<&Arc<ClientConnection>> {
        match self {
            Self::NoClientRecorded => None,
            Self::Request { connection, .. } | Self::Connect { connection, .. } | Self::Reconnected(connection) => {
                Some(connection)
            }
        }
    }
}

/// An element of [`InFlight`].
#[derive(Debug)]
pub enum InFlightItem {
    /// A txn that is not committed yet.
    Txn {
        /// Its zxid.
        zxid: Zxid,
        /// The log record.
        body: Bytes,
        /// The client that waits for it.
        origin: Origin,
    },
    /// A response without a txn. It waits until everything before it is answered, because a client gets its responses in
    /// order.
    Answer {
        /// The error code of the response.
        error: ErrorCode,
        /// The client that waits for it.
        origin: Origin,
    },
    /// A sync. It is answered when everything before it is applied.
    Sync(SyncRequest),
}

/// A client's `sync` request.
#[derive(Debug)]
pub struct SyncRequest {
    /// The client that waits for it.
    pub origin: Origin,
    /// The path in the request. The response repeats it.
    pub path: Option<String>,
}

impl SyncRequest {
    /// Answers the client: this server has caught up with where the leader was when the client asked.
    pub fn answer(&self, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        let path = self.path.as_deref();
        answer_client(&self.origin, database, now, wake, database.last_zxid(), ErrorCode::OK, |out| {
            put_path_or_null(path, out)
        });
    }
}

impl InFlightItem {
    const fn origin(&self) -> &Origin {
        match self {
            Self::Txn { origin, .. } | Self::Answer { origin, .. } | Self::Sync(SyncRequest { origin, .. }) => origin,
        }
    }
}

/// The requests of this server's clients that were forwarded to the leader and have not come back, oldest first.
///
/// The leader turns each forwarded write into exactly one txn, in the order in which they were sent. So a txn answers the
/// oldest write if session and cxid match (zab.md 7). A txn that was proposed before the write was sent belongs to an older
/// request: some clients restart their cxids when they reconnect. Syncs come back in the same order, and responses that need no
/// leader wait for their turn.
#[derive(Debug, Default)]
pub struct ForwardedRequests {
    queue: VecDeque<ForwardedRequest>,
}

#[derive(Debug)]
enum ForwardedRequest {
    /// A write, which comes back as a txn.
    Write {
        session: SessionId,
        cxid: i32,
        /// The last proposal when the write was sent. The txn has a higher zxid.
        sent_after: Zxid,
        origin: Origin,
    },
    Sync(SyncRequest),
    /// A sync of an observer that is connected to this server.
    Relayed(LinkId),
    /// A response that needs no leader.
    Answer(ErrorCode, Origin),
}

/// What became of a sync that has come back from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncOutcome {
    /// It was requested by a client of this server, and is answered.
    Answered,
    /// It was requested by an observer, which has to be told.
    Relayed(LinkId),
    /// No sync was expected: another request is older.
    OutOfTurn,
}

impl ForwardedRequests {
    /// Adds a write that was sent to the leader. `last` was the last proposal at that time.
    pub fn push(&mut self, session: SessionId, cxid: i32, last: Zxid, origin: Origin) {
        self.queue.push_back(ForwardedRequest::Write { session, cxid, sent_after: last, origin });
    }

    /// Whether a write of this session has not come back.
    #[must_use]
    pub fn has_request_of(&self, session: SessionId) -> bool {
        self.queue
            .iter()
            .any(|request| matches!(request, ForwardedRequest::Write { session: of, .. } if *of == session))
    }

    /// Adds a sync that was sent to the leader.
    pub fn push_sync(&mut self, request: SyncRequest) {
        self.queue.push_back(ForwardedRequest::Sync(request));
    }

    /// Adds a sync that was sent to the leader for an observer.
    pub fn push_relayed(&mut self, link: LinkId) {
        self.queue.push_back(ForwardedRequest::Relayed(link));
    }

    /// Answers a request without the leader, after everything that was sent before it.
    pub fn answer(&mut self, error: ErrorCode, origin: Origin, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        self.push_answer(error, origin);
        self.answer_first(database, now, wake);
    }

    /// Adds a response that needs no leader and waits for its turn.
    pub fn push_answer(&mut self, error: ErrorCode, origin: Origin) {
        self.queue.push_back(ForwardedRequest::Answer(error, origin));
    }

    /// Handles the return of the oldest sync.
    pub fn synced(&mut self, database: &Database, now: Now, wake: &mut Vec<Waker>) -> SyncOutcome {
        let synced = match self.queue.pop_front() {
            Some(ForwardedRequest::Sync(request)) => {
                request.answer(database, now, wake);
                SyncOutcome::Answered
            }
            Some(ForwardedRequest::Relayed(link)) => SyncOutcome::Relayed(link),
            Some(other) => {
                self.queue.push_front(other);
                return SyncOutcome::OutOfTurn;
            }
            None => return SyncOutcome::OutOfTurn,
        };
        self.answer_first(database, now, wake);
        synced
    }

    /// Sends the responses at the front of the queue that need no leader.
    fn answer_first(&mut self, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        while let Some(ForwardedRequest::Answer(error, origin)) =
            self.queue.pop_front_if(|request| matches!(request, ForwardedRequest::Answer(..)))
        {
            log_audit_record(&origin, database, None, error);
            answer_client(&origin, database, now, wake, database.last_zxid(), error, |_| ());
        }
    }

    /// Describes the oldest request, for messages about one that does not come back.
    #[must_use]
    pub fn oldest(&self) -> String {
        match self.queue.front() {
            None => "nothing".to_owned(),
            Some(ForwardedRequest::Write { session, cxid, .. }) => format!("a txn of session {session}, number {cxid}"),
            Some(ForwardedRequest::Sync(_)) => "a sync".to_owned(),
            Some(ForwardedRequest::Relayed(_)) => "an observer's sync".to_owned(),
            Some(ForwardedRequest::Answer(error, _)) => format!("a response {error:?}"),
        }
    }

    /// How many requests have not come back.
    #[must_use]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Drops all requests: their clients are disconnected.
    pub fn abandon(&mut self) {
        for request in self.queue.drain(..) {
            match request {
                ForwardedRequest::Write { origin, .. }
                | ForwardedRequest::Sync(SyncRequest { origin, .. })
                | ForwardedRequest::Answer(_, origin) => origin.abandon(),
                ForwardedRequest::Relayed(_) => {}
            }
        }
    }

    /// Whether all requests have come back.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    fn take(&mut self, header: &TxnHeader) -> Option<Origin> {
        let is_this = |request: &mut ForwardedRequest| match request {
            ForwardedRequest::Write { session, cxid, sent_after, .. } => {
                (*session, *cxid) == (header.session, header.cxid) && header.zxid > *sent_after
            }
            ForwardedRequest::Sync(_) | ForwardedRequest::Relayed(_) | ForwardedRequest::Answer(..) => false,
        };
        match self.queue.pop_front_if(is_this) {
            Some(ForwardedRequest::Write { origin, .. }) => Some(origin),
            Some(ForwardedRequest::Sync(_) | ForwardedRequest::Relayed(_) | ForwardedRequest::Answer(..)) | None => {
                None
            }
        }
    }
}

/// What the event loop has to do after txns were applied.
#[derive(Debug, Default)]
pub struct Applied {
    /// These sessions were closed.
    pub ended: Vec<SessionId>,
    /// How many txns were applied.
    pub txns: usize,
    /// How many of them were requested by clients of this server.
    pub own_txns: usize,
}

/// A txn that was just applied.
struct AppliedTxn {
    /// When its leader made it, ms since the Unix epoch.
    time_ms: i64,
    /// Whether a client of this server had asked for it.
    is_own: bool,
}

/// The txns that are logged or proposed and not applied yet, in order, with responses and syncs that wait for them.
#[derive(Debug, Default)]
pub struct InFlight {
    queue: VecDeque<InFlightItem>,
}

impl InFlight {
    /// Adds an element at the end.
    pub fn push(&mut self, item: InFlightItem) {
        self.queue.push_back(item);
    }

    /// Whether a txn of this session is in flight.
    #[must_use]
    pub fn has_request_of(&self, session: SessionId) -> bool {
        let of = session.0.to_be_bytes();
        self.queue.iter().any(|item| matches!(item, InFlightItem::Txn { body, .. } if body.starts_with(&of)))
    }

    /// Answers a request without a txn. If the same client has something in flight, the response comes after that.
    pub fn refuse(&mut self, error: ErrorCode, origin: Origin, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        if self.has_request_from(&origin) {
            self.queue.push_back(InFlightItem::Answer { error, origin });
        } else {
            log_audit_record(&origin, database, None, error);
            answer_client(&origin, database, now, wake, database.last_zxid(), error, |_| ());
        }
    }

    /// Answers a sync after everything that is in flight. If the txns in flight are `stuck`, it is answered at once,
    /// unless the same client waits for one of them.
    pub fn sync(&mut self, request: SyncRequest, stuck: bool, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        if stuck && !self.has_request_from(&request.origin) {
            request.answer(database, now, wake);
        } else {
            self.queue.push_back(InFlightItem::Sync(request));
        }
    }

    /// Whether the client of this request also waits for something in flight.
    fn has_request_from(&self, origin: &Origin) -> bool {
        let connection = origin.connection().map(|connection| connection.id);
        self.queue.iter().any(|item| item.origin().connection().map(|connection| connection.id) == connection)
    }

    /// How many elements are in flight.
    #[must_use]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether nothing is in flight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the first element can be applied or answered, if txns up to `committed` are committed.
    #[must_use]
    pub fn is_ready(&self, committed: Zxid) -> bool {
        self.queue.front().is_some_and(|item| is_ready(item, committed))
    }

    /// Forgets the waiting clients, which are disconnected. Only the txns stay.
    pub fn abandon(&mut self) {
        for item in &mut self.queue {
            let (InFlightItem::Txn { origin, .. }
            | InFlightItem::Answer { origin, .. }
            | InFlightItem::Sync(SyncRequest { origin, .. })) = item;
            std::mem::replace(origin, Origin::NoClientRecorded).abandon();
        }
        self.queue.retain(|item| matches!(item, InFlightItem::Txn { .. }));
    }

    /// The txns, oldest first.
    pub fn txns(&self) -> impl Iterator<Item = (Zxid, &Bytes)> {
        self.queue.iter().filter_map(|item| match item {
            InFlightItem::Txn { zxid, body, .. } => Some((*zxid, body)),
            InFlightItem::Answer { .. } | InFlightItem::Sync(_) => None,
        })
    }

    /// Applies all txns up to `committed` and answers their clients, also those whose writes were forwarded. Each txn
    /// is then given to `keep`, with the time at which its leader made it. Connections that have to be woken are added
    /// to `wake`.
    pub fn apply(
        &mut self,
        committed: Zxid,
        database: &mut Database,
        forwarded: &mut ForwardedRequests,
        now: Now,
        mut keep: impl FnMut(Zxid, Bytes, i64),
        wake: &mut Vec<Waker>,
    ) -> Applied {
        let mut applied = Applied::default();
        while let Some(item) = self.queue.pop_front_if(|item| is_ready(item, committed)) {
            match item {
                InFlightItem::Txn { zxid, body, origin } => {
                    let txn = apply_txn(zxid, &body, origin, forwarded, database, now, &mut applied.ended, wake);
                    forwarded.answer_first(database, now, wake);
                    applied.txns += 1;
                    applied.own_txns += usize::from(txn.is_own);
                    keep(zxid, body, txn.time_ms);
                }
                InFlightItem::Sync(request) => request.answer(database, now, wake),
                InFlightItem::Answer { error, origin } => {
                    log_audit_record(&origin, database, None, error);
                    let zxid = database.last_zxid();
                    answer_client(&origin, database, now, wake, zxid, error, |_| ());
                }
            }
        }
        applied
    }
}

fn is_ready(item: &InFlightItem, committed: Zxid) -> bool {
    match item {
        InFlightItem::Txn { zxid, .. } => *zxid <= committed,
        InFlightItem::Answer { .. } | InFlightItem::Sync(_) => true,
    }
}

#[expect(clippy::too_many_arguments, reason = "the innermost step of applying touches all of it")]
fn apply_txn(
    zxid: Zxid,
    body: &Bytes,
    origin: Origin,
    forwarded: &mut ForwardedRequests,
    database: &mut Database,
    now: Now,
    ended: &mut Vec<SessionId>,
    wake: &mut Vec<Waker>,
) -> AppliedTxn {
    let entry = match LogEntry::decode(body) {
        Ok(entry) => entry,
        // The record was encoded on this server, or checked when it arrived.
        Err(error) => panic!("txn {zxid} does not decode: {error}"),
    };
    assert_eq!(entry.header.zxid, zxid, "the record says another zxid");
    let origin = match origin {
        Origin::NoClientRecorded => forwarded.take(&entry.header).unwrap_or(Origin::NoClientRecorded),
        origin => origin,
    };
    database.apply(&entry, wake);
    let database = &*database;
    if let Txn::CloseSession(_) = entry.txn {
        ended.push(entry.header.session);
    }
    let error = match &entry.txn {
        Txn::Error(code) => *code,
        // An Apache leader checks for each part whether the session has moved. Clients never get this error (CL-58).
        Txn::Multi(parts) if parts.iter().any(is_moved) => ErrorCode::SESSION_MOVED,
        _ => ErrorCode::OK,
    };
    log_audit_record(&origin, database, Some(&entry.txn), error);
    if let Origin::Request { connection, op, received_ms, .. } = &origin {
        let took_ms = now.steady_ms.saturating_sub(*received_ms);
        if took_ms >= SLOW_MS {
            let client = (connection.address(), entry.header.session);
            let activity = &connection.statistics().activity;
            activity.note_slow_write(client, *op, entry.txn.path(), (now.steady_ms, took_ms));
        }
    }
    answer_client(&origin, database, now, wake, zxid, error, |out| {
        if let Origin::Request { op, result_ops, .. } = &origin {
            put_result(*op, &entry.txn, database.stats(), result_ops, out);
        }
    });
    AppliedTxn { time_ms: entry.header.time_ms, is_own: !matches!(origin, Origin::NoClientRecorded) }
}

fn is_moved((_, part): &(OpCode, Txn<'_>)) -> bool {
    matches!(part, Txn::Error(ErrorCode::SESSION_MOVED))
}

/// Writes the result of a client's request to the audit log.
fn log_audit_record(origin: &Origin, database: &Database, txn: Option<&Txn<'_>>, error: ErrorCode) {
    if database.audits()
        && let Origin::Request { connection, xid, .. } = origin
        && let Some(record) = connection.lock().take_audit_record(*xid)
    {
        record.log_result(txn, error);
    }
}

fn answer_client(
    origin: &Origin,
    database: &Database,
    now: Now,
    wake: &mut Vec<Waker>,
    zxid: Zxid,
    error: ErrorCode,
    record: impl FnOnce(&mut Vec<u8>),
) {
    match origin {
        Origin::NoClientRecorded => {}
        Origin::Connect { connection, session, timeout_ms, heartbeat, read_only, asked_ms } => {
            connection.statistics().count_operation(OpCode::CREATE_SESSION);
            let latency_ms = now.steady_ms.saturating_sub(*asked_ms);
            connection.statistics().count_latency(AdvancedSummary::updatelatency, latency_ms);
            wake.extend(connection.open(*session, *timeout_ms, Arc::clone(heartbeat), *read_only, false));
        }
        Origin::Reconnected(connection) => {
            let mut state = connection.lock();
            if state.pop_write() {
                let _reads = answer_waiting(database, connection, &mut state, now.steady_ms);
                wake.extend(state.take_waker());
                let unsent = state.unsent();
                drop(state);
                connection.statistics().unread.raise(connection, unsent, wake);
            }
        }
        Origin::Request { connection, xid, op, received_ms, .. } => {
            connection.statistics().outstanding.fetch_sub(1, Relaxed);
            let mut state = connection.lock();
            let queued = state.waiting();
            if !state.pop_write() {
                connection.statistics().count_stale_reply();
                return;
            }
            if error == ErrorCode::SESSION_MOVED {
                // The client has moved its session to another server, and must get nothing more from this one.
                wake.extend(state.cut());
                return;
            }
            if error == ErrorCode::OK {
                connection.statistics().count_operation(*op);
            }
            let header = ReplyHeader { xid: *xid, zxid, error };
            let kind = if *op == OpCode::SYNC { AdvancedSummary::readlatency } else { AdvancedSummary::updatelatency };
            state.push_reply(connection.statistics(), Some(kind), (*op, *received_ms, now.steady_ms), header, record);
            if *op == OpCode::CLOSE_SESSION {
                wake.extend(state.close());
                return;
            }
            let reads = answer_waiting(database, connection, &mut state, now.steady_ms);
            connection.statistics().count_session_queue(queued, reads);
            wake.extend(state.take_waker());
            let unsent = state.unsent();
            drop(state);
            connection.statistics().unread.raise(connection, unsent, wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client library kazoo restarts its request numbers with each connection.
    #[test]
    fn a_txn_that_was_proposed_before_a_request_does_not_answer_it() {
        let mut forwarded = ForwardedRequests::default();
        forwarded.push(SessionId(7), 1, Zxid(5), Origin::NoClientRecorded);
        let txn = |zxid| TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(zxid), time_ms: 0, op: OpCode::CREATE };
        assert!(forwarded.take(&txn(5)).is_none() && forwarded.has_request_of(SessionId(7)));
        assert!(forwarded.take(&txn(6)).is_some() && forwarded.is_empty());
    }
}
