//! Applies committed txns in order, and answers the clients that requested them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use bytes::Bytes;

use super::activity::SLOW_REQUEST_TIME;
use super::answer::{put_path_or_null, put_result};
use super::audit::note_deletion;
use super::client_connection::{ClientConnection, WriteRequest, answer_waiting};
use super::database::Database;
use super::forwarded::ForwardedRequests;
use super::statistics::RequestTimes;
use super::trace::{trace_deletions, trace_write};
use crate::database::session::Heartbeat;
use crate::metrics::AdvancedSummary;
use crate::time::{Instant, Now, SessionTimeout, WallTime};
use crate::wire::ids::{SessionId, Zxid};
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
        /// The request. It is sent again if an election loses it.
        request: WriteRequest,
        /// The op codes under which the results of a multi are sent.
        result_ops: Box<[OpCode]>,
    },
    /// A client's request for a new session.
    Connect {
        /// The client's connection.
        connection: Arc<ClientConnection>,
        /// The new session.
        session: SessionId,
        /// The timeout of the session.
        timeout: SessionTimeout,
        /// Shared with the table of sessions.
        heartbeat: Arc<Heartbeat>,
        /// The read-only flag of the response; `None` for old clients.
        read_only: Option<bool>,
        /// When the request was first handled.
        asked_at: Instant,
    },
    /// A client that has reconnected while its session had writes in flight. Its reads wait for them.
    Reconnected(Arc<ClientConnection>),
    /// The claim of a client that has reconnected (rule C2 of docs/internals/replication.md). It has no response, and on a standalone server
    /// no txn.
    Claim(Arc<ClientConnection>),
}

impl Origin {
    /// A client's request that is not a multi.
    #[must_use]
    pub fn of(request: WriteRequest) -> Self {
        Self::Request { request, result_ops: Box::default() }
    }

    /// Answers the client without a txn.
    pub fn answer(&self, error: ErrorCode, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        log_audit_record(self, database, None, error);
        self.trace(database, None, error, now);
        answer_client(self, database, now, wake, database.last_zxid(), error, |_| ());
    }

    fn trace(&self, database: &Database, txn: Option<&Txn<'_>>, error: ErrorCode, now: Now) {
        if database.tracer().is_on()
            && let Self::Request { request, .. } = self
        {
            trace_write(database, request, txn, error, now.instant);
        }
    }

    /// Notes that the request will not be answered, and is no longer outstanding.
    pub fn abandon(self) {
        if let Self::Request { request, .. } = self {
            request.connection.statistics().outstanding.fetch_sub(1, Relaxed);
        }
    }

    /// A claim changes nothing, so no read has to wait for it.
    pub(super) const fn is_claim(&self) -> bool {
        matches!(self, Self::Claim(_))
    }

    /// The connection that waits.
    #[must_use]
    pub const fn connection(&self) -> Option<&Arc<ClientConnection>> {
        match self {
            Self::NoClientRecorded => None,
            Self::Request { request: WriteRequest { connection, .. }, .. }
            | Self::Connect { connection, .. }
            | Self::Reconnected(connection)
            | Self::Claim(connection) => Some(connection),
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
    /// A sync. It is answered when everything before it is applied, and its barrier is passed.
    Sync(SyncRequest, SyncBarrier),
}

/// What a sync waits for on the server that orders writes (rule C6 of docs/internals/replication.md).
#[derive(Clone, Copy, Debug)]
pub struct SyncBarrier {
    /// The last proposal when the sync arrived.
    pub after: Zxid,
    /// The round in which a quorum has to confirm that this server still leads; 0 if none is needed.
    pub round: u64,
    /// Whether only claims were in flight when the sync arrived. They change nothing, so the sync need not wait for their commit.
    pub overtakes_claims: bool,
}

impl SyncBarrier {
    /// Whether the sync may be answered. The commit of a later proposal confirms the leader as well as a round does.
    #[must_use]
    pub fn is_passed(self, committed: Zxid, confirmed_round: u64) -> bool {
        if committed > self.after {
            return true;
        }
        let has_all_changes = committed == self.after || self.overtakes_claims;
        has_all_changes && self.round <= confirmed_round
    }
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
        self.origin.trace(database, None, ErrorCode::OK, now);
        answer_client(&self.origin, database, now, wake, database.last_zxid(), ErrorCode::OK, |out| {
            put_path_or_null(path, out)
        });
    }
}

impl InFlightItem {
    const fn origin(&self) -> &Origin {
        match self {
            Self::Txn { origin, .. } | Self::Answer { origin, .. } | Self::Sync(SyncRequest { origin, .. }, _) => {
                origin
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
    /// How many of the applied txns were requested by clients of this server.
    pub own_txns: usize,
}

/// A txn that was just applied.
struct AppliedTxn {
    /// When its leader made it.
    proposed_at: WallTime,
    /// Whether a client of this server had asked for it.
    is_own: bool,
}

/// The txns that are logged or proposed and not applied yet, in order, with responses and syncs that wait for them.
#[derive(Debug, Default)]
pub struct InFlight {
    queue: VecDeque<InFlightItem>,
    /// The last round in which a quorum has confirmed that this server leads.
    confirmed_round: u64,
    /// On a leader: the last claims that it has proposed without another txn between them.
    claims: Option<ClaimRun>,
}

/// Consecutive txns that are all claims of rule C2 in docs/internals/replication.md.
#[derive(Clone, Copy, Debug)]
struct ClaimRun {
    /// The txn before the first claim.
    after: Zxid,
    last: Zxid,
}

impl InFlight {
    /// Adds an element at the end.
    pub fn push(&mut self, item: InFlightItem) {
        self.queue.push_back(item);
    }

    /// The txn `claim`, which follows `previous`, is a claim that syncs may overtake.
    pub fn note_claim(&mut self, previous: Zxid, claim: Zxid) {
        let after = match self.claims {
            Some(run) if run.last == previous => run.after,
            Some(_) | None => previous,
        };
        self.claims = Some(ClaimRun { after, last: claim });
    }

    /// Whether there are txns after `committed` up to `last`, and all of them are claims that syncs may overtake.
    #[must_use]
    pub fn has_only_claims(&self, committed: Zxid, last: Zxid) -> bool {
        self.claims.is_some_and(|run| run.last == last && (run.after..last).contains(&committed))
    }

    /// Whether a txn of this session is in flight.
    #[must_use]
    pub fn has_request_of(&self, session: SessionId) -> bool {
        // A log record begins with its session, so it need not be decoded.
        let session = session.0.to_be_bytes();
        self.queue.iter().any(|item| match item {
            InFlightItem::Txn { body, origin, .. } => body.starts_with(&session) && !origin.is_claim(),
            InFlightItem::Answer { .. } | InFlightItem::Sync(..) => false,
        })
    }

    /// Answers a request without a txn. If the same client has something in flight, the response comes after that.
    pub fn refuse(&mut self, error: ErrorCode, origin: Origin, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        if self.has_request_from(&origin) {
            self.queue.push_back(InFlightItem::Answer { error, origin });
        } else {
            origin.answer(error, database, now, wake);
        }
    }

    /// Answers a sync after everything that is in flight. If the txns in flight are `stuck`, it is answered at once,
    /// unless the same client waits for one of them.
    pub fn sync(
        &mut self,
        request: SyncRequest,
        barrier: SyncBarrier,
        stuck: bool,
        database: &Database,
        now: Now,
        wake: &mut Vec<Waker>,
    ) {
        if stuck && !self.has_request_from(&request.origin) {
            request.answer(database, now, wake);
        } else {
            self.queue.push_back(InFlightItem::Sync(request, barrier));
        }
    }

    /// A quorum has confirmed in this round that this server leads.
    pub const fn confirm(&mut self, round: u64) {
        self.confirmed_round = round;
    }

    /// Whether the client of this request also waits for something in flight.
    fn has_request_from(&self, origin: &Origin) -> bool {
        let id_of = |origin: &Origin| origin.connection().map(|connection| connection.id);
        let connection = id_of(origin);
        self.queue.iter().any(|item| id_of(item.origin()) == connection)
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

    /// Whether an element can be applied or answered, if txns up to `committed` are committed.
    #[must_use]
    pub fn is_ready(&self, committed: Zxid) -> bool {
        self.next_ready(committed).is_some()
    }

    /// The position of the element that can be applied or answered next. It is the first one, or a sync behind claims that are not committed yet.
    #[inline]
    fn next_ready(&self, committed: Zxid) -> Option<usize> {
        if is_ready(self.queue.front()?, committed, self.confirmed_round) {
            return Some(0);
        }
        let run = self.claims?;
        if committed >= run.last {
            return None;
        }
        let is_claim = |item: &InFlightItem| match item {
            InFlightItem::Txn { zxid, .. } => run.after < *zxid && *zxid <= run.last,
            InFlightItem::Answer { .. } | InFlightItem::Sync(..) => false,
        };
        let position = self.queue.iter().position(|item| !is_claim(item))?;
        match &self.queue[position] {
            InFlightItem::Sync(_, barrier) if barrier.is_passed(committed, self.confirmed_round) => Some(position),
            InFlightItem::Sync(..) | InFlightItem::Txn { .. } | InFlightItem::Answer { .. } => None,
        }
    }

    /// This server no longer orders writes. Its clients wait in `forwarded` from now on, like those of a learner. Only the txns
    /// stay.
    pub fn hand_clients_to(&mut self, forwarded: &mut ForwardedRequests) {
        self.claims = None;
        for item in std::mem::take(&mut self.queue) {
            match item {
                InFlightItem::Txn { zxid, body, origin } => {
                    if matches!(origin, Origin::Request { .. } | Origin::Claim(_))
                        && let Ok((_, txn)) = TxnHeader::decode(&body)
                    {
                        // Only this very txn, or a later one of its epoch, can answer the request.
                        let sent_after = Zxid(zxid.0 - 1);
                        forwarded.push(txn.session, txn.cxid, sent_after, origin);
                    }
                    self.queue.push_back(InFlightItem::Txn { zxid, body, origin: Origin::NoClientRecorded });
                }
                InFlightItem::Answer { error, origin } => forwarded.push_answer(error, origin),
                InFlightItem::Sync(request, _) => forwarded.push_sync(request),
            }
        }
    }

    /// Drops the txns after `last`, which the leader does not have. No client may be waiting here.
    pub fn truncate(&mut self, last: Zxid) {
        self.queue.retain(|item| matches!(item, InFlightItem::Txn { zxid, .. } if *zxid <= last));
    }

    /// The txns, oldest first.
    pub fn txns(&self) -> impl DoubleEndedIterator<Item = (Zxid, &Bytes)> {
        self.queue.iter().filter_map(|item| match item {
            InFlightItem::Txn { zxid, body, .. } => Some((*zxid, body)),
            InFlightItem::Answer { .. } | InFlightItem::Sync(..) => None,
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
        mut keep: impl FnMut(Zxid, Bytes, WallTime),
        wake: &mut Vec<Waker>,
    ) -> Applied {
        let mut applied = Applied::default();
        while let Some(position) = self.next_ready(committed)
            && let Some(item) = self.queue.remove(position)
        {
            match item {
                InFlightItem::Txn { zxid, body, origin } => {
                    let txn = apply_txn(zxid, &body, origin, forwarded, database, now, &mut applied.ended, wake);
                    forwarded.answer_first(database, now, wake);
                    applied.txns += 1;
                    applied.own_txns += usize::from(txn.is_own);
                    keep(zxid, body, txn.proposed_at);
                }
                InFlightItem::Sync(request, _) => request.answer(database, now, wake),
                InFlightItem::Answer { error, origin } => origin.answer(error, database, now, wake),
            }
        }
        if applied.txns > 0 {
            let last = database.last_zxid();
            database.timeline.note_time(last, now.instant);
        }
        applied
    }
}

fn is_ready(item: &InFlightItem, committed: Zxid, confirmed_round: u64) -> bool {
    match item {
        InFlightItem::Txn { zxid, .. } => *zxid <= committed,
        InFlightItem::Answer { .. } => true,
        InFlightItem::Sync(_, barrier) => barrier.is_passed(committed, confirmed_round),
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
        Origin::NoClientRecorded => {
            forwarded.take(&entry.header, database, now, wake).unwrap_or(Origin::NoClientRecorded)
        }
        origin => origin,
    };
    let error = match &entry.txn {
        Txn::Error(code) => *code,
        // An Apache leader checks for each part whether the session has moved. Clients never get this error.
        Txn::Multi(parts) if parts.iter().any(is_moved) => ErrorCode::SESSION_MOVED,
        _ => ErrorCode::OK,
    };
    forwarded.note_writer(&entry.header, error, &origin, database);
    // A trace shows a write before the notifications that it causes.
    if database.tracer().is_on() {
        origin.trace(database, Some(&entry.txn), error, now);
        trace_deletions(database, &entry);
    }
    database.apply(&entry, wake);
    let database = &*database;
    if let Txn::CloseSession(_) = entry.txn {
        ended.push(entry.header.session);
    }
    log_audit_record(&origin, database, Some(&entry.txn), error);
    if let Origin::Request { request, .. } = &origin {
        note_deletion(&request.connection, database.auth(), &entry.txn);
        let times = times_of(request, now);
        if times.latency() >= SLOW_REQUEST_TIME {
            let activity = &request.connection.statistics().activity;
            activity.note_slow_write(request.connection.address(), entry.header.session, times, entry.txn.path());
        }
    }
    answer_client(&origin, database, now, wake, zxid, error, |out| {
        if let Origin::Request { request, result_ops } = &origin {
            put_result(request.op, &entry.txn, database.stats(), result_ops, out);
        }
    });
    AppliedTxn {
        proposed_at: WallTime::from_unix_millis(entry.header.time_ms),
        is_own: !matches!(origin, Origin::NoClientRecorded),
    }
}

const fn times_of(request: &WriteRequest, now: Now) -> RequestTimes {
    RequestTimes { op: request.op, received_at: request.received_at, answered_at: now.instant }
}

fn is_moved((_, part): &(OpCode, Txn<'_>)) -> bool {
    matches!(part, Txn::Error(ErrorCode::SESSION_MOVED))
}

/// Writes the result of a client's request to the audit log.
fn log_audit_record(origin: &Origin, database: &Database, txn: Option<&Txn<'_>>, error: ErrorCode) {
    if database.audits()
        && let Origin::Request { request: WriteRequest { connection, xid, .. }, .. } = origin
        && let Some(record) = connection.lock().take_audit_record(*xid)
    {
        record.log_result(txn, error);
    }
}

/// Tells the client of `origin` the outcome. `record` appends what follows the header of a reply.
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
        Origin::Claim(connection) if error == ErrorCode::SESSION_MOVED => wake.extend(connection.lock().abort()),
        Origin::Claim(connection) => wake.extend(connection.claim_is_committed()),
        Origin::NoClientRecorded => {}
        Origin::Connect { connection, session, timeout, heartbeat, read_only, asked_at } => {
            connection.statistics().count_operation(OpCode::CREATE_SESSION);
            let latency = now.since(*asked_at);
            connection.statistics().count_latencies(AdvancedSummary::updatelatency, latency, 1);
            let has_writes_in_flight = false;
            let heartbeat = Arc::clone(heartbeat);
            wake.extend(connection.open(database, *session, *timeout, heartbeat, *read_only, has_writes_in_flight));
        }
        Origin::Reconnected(connection) => {
            let mut state = connection.lock();
            if state.pop_write(now.instant) {
                let _reads = answer_waiting(database, connection, &mut state, now.instant, None);
                connection.announce_output(state, wake);
            }
        }
        Origin::Request { request, .. } => {
            let header = ReplyHeader { xid: request.xid, zxid, error };
            answer_request(request, database, now, wake, header, record);
        }
    }
}

/// Sends the response to a write or a sync, and then those to the reads that have waited for it.
#[inline]
fn answer_request(
    request: &WriteRequest,
    database: &Database,
    now: Now,
    wake: &mut Vec<Waker>,
    header: ReplyHeader,
    record: impl FnOnce(&mut Vec<u8>),
) {
    let connection = &request.connection;
    let statistics = connection.statistics();
    statistics.outstanding.fetch_sub(1, Relaxed);
    let mut state = connection.lock();
    let queued = state.waiting();
    if !state.pop_write(now.instant) {
        statistics.count_stale_reply();
        return;
    }
    if header.error == ErrorCode::SESSION_MOVED {
        // The client has moved its session to another server, and must get nothing more from this one.
        wake.extend(state.abort());
        return;
    }
    if header.error == ErrorCode::OK {
        statistics.count_operation(request.op);
    }
    let kind = if request.op == OpCode::SYNC { AdvancedSummary::readlatency } else { AdvancedSummary::updatelatency };
    state.push_reply(statistics, Some(kind), times_of(request, now), header, record);
    if request.op == OpCode::CLOSE_SESSION {
        wake.extend(state.close_after_sending());
        return;
    }
    let reads = answer_waiting(database, connection, &mut state, now.instant, None);
    statistics.count_session_queue(queued, reads);
    connection.announce_output(state, wake);
}
