//! The state of a client connection, without its socket: identities, session, pending requests and unsent responses. ZooKeeper
//! calls this a ServerCnxn.
//!
//! A client sees its requests take effect in order (semantics.md 2). If nothing before a read is unanswered, the thread that
//! received the read answers it at once. Otherwise the read waits in the queue until the write before it is applied,
//! and is answered before any later txn is applied.

mod authentication;
mod chunks;
mod hold;
mod info;
mod invariants;
mod long_read;
mod output_mix;
mod queue;
mod receive;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::task::Waker;

use bytes::Bytes;
pub(super) use chunks::OutputChunk;
pub use chunks::UnsentMemory;
pub use info::ConnectionInfo;
pub use long_read::LongRead;
use parking_lot::{Mutex, MutexGuard};
pub use receive::{FrameArrival, receive};
pub(super) use receive::{ReceiveBatch, begin_too_long, keep_alive, receive_in, refuse_too_long};
use tracing::info;

pub(super) use self::queue::WriteTurn;
use self::queue::{LargeRequest, QueuedRequest, RequestQueue, WaitingRead, WritePermit};
use super::audit::{AuditRecord, DeletionNote};
use super::database::Database;
use super::early_refusal::RefusalReason;
use super::read::{self, IfLong};
use super::read_tally::ReadTally;
use super::statistics::{ConnectionStatistics, RequestTimes, ServerStatistics};
use crate::database::auth::{ApplicableRules, Identities, Identity};
use crate::database::session::Heartbeat;
use crate::database::watch::WatcherId;
use crate::metrics::{AdvancedSummary, CachedNamespace};
use crate::time::{Instant, SessionTimeout, WallTime};
use crate::wire::id_table::HasId;
use crate::wire::ids::{ConnectionId, SessionId};
use crate::wire::proto::{ConnectResponse, OpCode, ReplyHeader, RequestHeader, end_frame, start_frame, start_reply};

/// Events are sent in chunks of about this size. A buffer is freed only when all of it is sent, bytes.
const EVENT_CHUNK_BYTES: usize = 1 << 20;

/// The phase of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionPhase {
    /// The client has sent nothing yet.
    New,
    /// The client has sent a connect request or a four-letter word, and waits for the response.
    Connecting,
    /// The client has a session and sends requests.
    Open,
    /// The server has no leader. Requests are read and wait, and new output is withheld (rule C1 of docs/internals/replication.md).
    Held {
        /// Whether the connection closes once the withheld output is sent.
        closes: bool,
    },
    /// The output buffer is still sent; then the socket is closed. Nothing more is read.
    Closing,
}

/// The port to which a client has connected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ClientPortKind {
    /// `clientPort`. With port unification it also accepts TLS.
    Plain,
    /// `secureClientPort`.
    Secure,
}

/// One client connection.
#[derive(Debug)]
pub struct ClientConnection {
    /// The number of the connection.
    pub id: ConnectionId,
    /// Stored separately, IP address and port take less memory than a `SocketAddr`.
    ip: IpAddr,
    port: u16,
    /// The server's port.
    pub port_kind: ClientPortKind,
    accepts_read_only: AtomicBool,
    /// A `hold::ClaimState`: whether a client that has reconnected waits for the txn that logs its reconnection. It is
    /// outside of `state`, because here it fits into padding.
    claim: AtomicU8,
    /// Whether this client's first delete still needs its line in the server's log. It is outside of `state`, because here
    /// it fits into padding.
    pub(super) deletion_note: Mutex<DeletionNote>,
    /// When it was accepted.
    pub established_at: WallTime,
    state: Mutex<ConnectionState>,
    statistics: Arc<ServerStatistics>,
}

impl HasId for ClientConnection {
    type Id = ConnectionId;

    fn id(&self) -> ConnectionId {
        self.id
    }
}

/// The part of a connection that its lock protects.
#[derive(Debug)]
pub struct ConnectionState {
    phase: ConnectionPhase,
    /// Whether the connection is closed without sending the rest.
    is_aborted: bool,
    /// Whether it takes no more requests, and closes when those in flight are answered.
    pub(super) closes_when_idle: bool,
    /// Whether it is a TLS connection.
    secure: bool,
    /// Whether the client has asked for the features of ClickHouse Keeper.
    pub(super) is_clickhouse: bool,
    session: SessionId,
    timeout: SessionTimeout,
    identities: Identities,
    /// Which `appRule` settings, which confine clients to subtrees, apply to `identities`. It is cached, so that a read need
    /// not search the rules.
    pub(super) applicable_rules: ApplicableRules,
    /// The `Database::auth_version` for which `applicable_rules` was computed; 0 if it has to be computed again.
    pub(super) applicable_rules_version: u32,
    /// Created with the first write or event: most connections only read, and stay small.
    queue: Option<Box<RequestQueue>>,
    heartbeat: Option<Arc<Heartbeat>>,
    /// The output buffer: responses and events that are not sent yet. The chunks in `queue` are sent before it.
    out: Vec<u8>,
    /// Wakes the task that serves the socket.
    waker: Option<Waker>,
    /// The connection's number in the watch tables, once it has set a watch.
    pub(super) watcher: Option<WatcherId>,
    /// The top-level znode of the last read, under which metrics count it.
    pub(super) read: CachedNamespace,
    pub(super) statistics: ConnectionStatistics,
}

/// A request that the connection's own thread answers: it reads the database, or is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRequest<'a> {
    pub(super) header: RequestHeader,
    pub(super) body: &'a [u8],
    pub(super) identities: &'a [Identity],
    pub(super) received_at: Instant,
    pub(super) refusal: Option<RefusalReason>,
    /// Whether it is a ping that is answered ahead of earlier requests.
    pub(super) overtakes: bool,
}

impl ReadRequest<'_> {
    /// The times of the request if it is answered now.
    #[inline]
    pub(super) const fn times(&self, now: Instant) -> RequestTimes {
        RequestTimes { op: self.header.op, received_at: self.received_at, answered_at: now }
    }
}

/// A write that is passed to the event loop.
#[derive(Debug)]
pub struct WriteRequest {
    /// The client that waits for the response.
    pub connection: Arc<ClientConnection>,
    /// The client's session.
    pub session: SessionId,
    /// The client's id for the request.
    pub xid: i32,
    /// The requested operation.
    pub op: OpCode,
    /// The request's record, encoded.
    pub body: Bytes,
    /// The identities of the client when the request came in.
    pub identities: Identities,
    /// When the request came in.
    pub received_at: Instant,
    /// Whether it was sent to a leader before, and has not got through.
    pub is_repeated: bool,
}

impl ClientConnection {
    /// A new connection from `address`.
    #[must_use]
    pub fn new(
        id: ConnectionId,
        address: SocketAddr,
        established_at: WallTime,
        statistics: Arc<ServerStatistics>,
    ) -> Arc<Self> {
        let identities = [Identity::ip(address.ip())].into();
        Self::of(identities, id, address, ClientPortKind::Plain, established_at, statistics)
    }

    /// A new connection with these identities. Connections from one address can share them.
    #[must_use]
    pub fn of(
        identities: Identities,
        id: ConnectionId,
        address: SocketAddr,
        port_kind: ClientPortKind,
        established_at: WallTime,
        statistics: Arc<ServerStatistics>,
    ) -> Arc<Self> {
        let state = ConnectionState {
            phase: ConnectionPhase::New,
            is_aborted: false,
            closes_when_idle: false,
            secure: false,
            is_clickhouse: false,
            session: SessionId::NONE,
            timeout: SessionTimeout(0),
            identities,
            applicable_rules: ApplicableRules::Unknown,
            applicable_rules_version: 0,
            queue: None,
            heartbeat: None,
            out: Vec::new(),
            waker: None,
            watcher: None,
            read: None,
            statistics: ConnectionStatistics::default(),
        };
        Arc::new(Self {
            id,
            ip: address.ip(),
            port: address.port(),
            port_kind,
            deletion_note: Mutex::new(DeletionNote::Unneeded),
            claim: AtomicU8::new(hold::ClaimState::Settled as u8),
            accepts_read_only: AtomicBool::new(false),
            established_at,
            state: Mutex::new(state),
            statistics,
        })
    }

    /// The client's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Locks the state.
    pub fn lock(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock()
    }

    /// Changes the state from outside the connection's task, and wakes that task.
    pub fn interrupt(&self, change: impl FnOnce(&mut ConnectionState) -> Option<Waker>) {
        let waker = change(&mut self.lock());
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Adds the connection's waker to `wake` after output was added, and counts its unsent bytes towards the server's limit. At that
    /// limit any connection may be closed, so the lock is released first.
    pub(super) fn announce_output(self: &Arc<Self>, mut state: MutexGuard<'_, ConnectionState>, wake: &mut Vec<Waker>) {
        wake.extend(state.take_waker());
        let unsent = state.unsent_memory();
        drop(state);
        self.statistics.unread.raise(self, unsent, wake);
    }

    /// The statistics of the server.
    #[must_use]
    pub const fn statistics(&self) -> &Arc<ServerStatistics> {
        &self.statistics
    }

    /// Marks a TLS connection and adds the identities of the client's certificate, if it has presented one.
    pub fn secure(&self, identities: Vec<Identity>) {
        let mut state = self.lock();
        state.secure = true;
        state.identities = state.identities.iter().cloned().chain(identities).collect();
    }

    /// Answers the connect request with a session. If the session still has writes in flight, the client's reads wait for
    /// them, until [`Origin::Reconnected`](super::Origin::Reconnected) is answered.
    pub fn open(
        &self,
        database: &Database,
        session: SessionId,
        timeout: SessionTimeout,
        heartbeat: Arc<Heartbeat>,
        read_only: Option<bool>,
        has_writes_in_flight: bool,
    ) -> Option<Waker> {
        let mut state = self.lock();
        if state.phase != ConnectionPhase::Connecting {
            return None;
        }
        state.phase = ConnectionPhase::Open;
        if has_writes_in_flight {
            // A placeholder of 0 bytes for those writes, behind which reads queue up.
            state.queue.get_or_insert_default().push_write(0, LargeRequest::default());
        }
        state.session = session;
        state.timeout = timeout;
        state.heartbeat = Some(heartbeat);
        let password = database.session_passwords().of(session);
        state.push_connect_response(&ConnectResponse { timeout_ms: timeout.0, session, password, read_only });
        state.statistics.last_op = Some(OpCode::CREATE_SESSION);
        state.statistics.last_cxid = -1;
        self.statistics.sent();
        state.take_waker()
    }

    /// Answers the connect request: the session is not valid. Then the connection is closed (client-protocol.md 3.2).
    pub fn refuse(&self, read_only: Option<bool>) -> Option<Waker> {
        let mut state = self.lock();
        state.push_connect_response(&ConnectResponse::invalid(read_only));
        self.statistics.sent();
        state.close_after_sending()
    }
}

impl ConnectionState {
    /// The phase of the connection.
    #[must_use]
    pub const fn phase(&self) -> ConnectionPhase {
        self.phase
    }

    /// Whether the connection has a session and is not closing. It may be held.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Open | ConnectionPhase::Held { closes: false })
    }

    /// Whether the connection is closed without sending the rest.
    #[must_use]
    pub const fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    /// Whether the client has asked for the features of ClickHouse Keeper.
    #[must_use]
    pub const fn is_clickhouse(&self) -> bool {
        self.is_clickhouse
    }

    /// The session; [`SessionId::NONE`] before there is one.
    #[must_use]
    pub const fn session(&self) -> SessionId {
        self.session
    }

    /// The identities that the client has proven.
    #[must_use]
    pub fn identities(&self) -> &[Identity] {
        &self.identities
    }

    /// The session's timeout; zero before there is one.
    #[must_use]
    pub const fn timeout(&self) -> SessionTimeout {
        self.timeout
    }

    /// Bytes of the requests that are not answered yet.
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.waiting_bytes)
    }

    /// How many requests are not answered yet.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.waiting.len())
    }

    /// Whether the responses to the waiting reads will be so large that the connection should take no more requests.
    #[must_use]
    pub fn expects_large_responses(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.expected_bytes >= read::SLICE_BYTES)
    }

    /// What the newest write in the queue holds of the server's limits, which is created if it has nothing yet. `None` if no
    /// write is in flight.
    pub(super) fn last_write_permit(&mut self) -> Option<&mut WritePermit> {
        self.queue.as_mut()?.waiting.iter_mut().rev().find_map(|request| match request {
            QueuedRequest::Write { permit, .. } => Some(&mut **permit.get_or_insert_default()),
            QueuedRequest::Read(_) => None,
        })
    }

    /// Notes that the connect request goes to the event loop.
    pub fn connecting(&mut self) {
        self.statistics.received += 1;
        self.phase = ConnectionPhase::Connecting;
    }

    /// Takes the next buffer to be sent. [`ConnectionState::recycle`] gives it back.
    #[inline]
    pub fn take_out(&mut self) -> Vec<u8> {
        if self.has_chunks() || self.is_held() { self.take_chunks() } else { std::mem::take(&mut self.out) }
    }

    /// Whether there is something to send.
    #[must_use]
    pub fn has_out(&self) -> bool {
        self.has_chunks() || (!self.out.is_empty() && !self.is_held())
    }

    /// Whether the socket is to be closed, because nothing more will be sent.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.phase == ConnectionPhase::Closing && self.unsent() == 0
    }

    /// Bytes of responses and events that [`ConnectionState::take_out`] has not taken yet.
    #[must_use]
    #[inline]
    pub fn unsent(&self) -> usize {
        self.out.len() + self.queue.as_ref().map_or(0, |queue| queue.chunks.bytes)
    }

    /// Sends text without a frame, then closes the connection: the response to a four-letter word.
    pub fn send_text_and_close(&mut self, text: &[u8]) -> Option<Waker> {
        self.out.extend_from_slice(text);
        self.close_after_sending()
    }

    /// Reads nothing more until the response to a four-letter word is ready.
    pub fn pause_for_word_answer(&mut self) {
        if self.phase == ConnectionPhase::New {
            self.phase = ConnectionPhase::Connecting;
        }
    }

    /// Gives back a buffer whose content was sent.
    pub fn recycle(&mut self, mut buffer: Vec<u8>) {
        if self.out.capacity() == 0 {
            buffer.clear();
            self.out = buffer;
        }
    }

    /// Prepares for `bytes` more of output. If little is waiting, that moves into `spare`, which is probably in the CPU's cache.
    /// Otherwise the buffer grows when it is written to.
    pub fn reserve_out(&mut self, bytes: usize, spare: impl FnOnce() -> Vec<u8>) {
        let free = self.out.capacity() - self.out.len();
        if free < bytes && self.out.len() <= bytes {
            let mut buffer = spare();
            buffer.clear();
            buffer.reserve(self.out.len() + bytes);
            buffer.extend_from_slice(&self.out);
            self.out = buffer;
        }
    }

    /// Sets the waker for the task of the socket. It is woken when there is something to send or the connection has to
    /// close.
    pub fn set_waker(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.waker = Some(waker.clone());
        }
    }

    /// Takes the waker. The caller has to wake it.
    pub fn take_waker(&mut self) -> Option<Waker> {
        self.waker.take()
    }

    /// Closes the connection after sending the output buffer. Waiting requests are dropped.
    pub fn close_after_sending(&mut self) -> Option<Waker> {
        let is_withheld = self.is_held() && !self.is_aborted;
        self.phase = if is_withheld { ConnectionPhase::Held { closes: true } } else { ConnectionPhase::Closing };
        if let Some(queue) = &mut self.queue {
            queue.clear();
        }
        self.take_waker()
    }

    /// Closes the connection between two requests, so that every request that was executed gets its response.
    pub fn close_when_idle(&mut self) -> Option<Waker> {
        self.closes_when_idle = true;
        self.take_waker()
    }

    /// Closes the connection at once, without sending the rest.
    pub fn abort(&mut self) -> Option<Waker> {
        self.is_aborted = true;
        self.out = Vec::new();
        if let Some(queue) = &mut self.queue {
            queue.chunks = Default::default();
        }
        self.close_after_sending()
    }

    /// Like [`ConnectionState::abort`], but the waker stays for the caller's next `take_waker`.
    pub(super) fn abort_unwoken(&mut self) {
        self.waker = self.abort();
    }

    /// Like [`ConnectionState::close_after_sending`], but the waker stays for the caller's next `take_waker`.
    pub(super) fn close_after_sending_unwoken(&mut self) {
        self.waker = self.close_after_sending();
    }

    #[inline]
    pub(super) fn push_event(&mut self, frame: &[u8]) {
        self.push_events(frame, 1);
    }

    #[inline]
    pub(super) fn push_events(&mut self, frames: &[u8], count: usize) {
        if !self.is_open() {
            return;
        }
        self.count_events(count);
        if self.out.len() + frames.len() > EVENT_CHUNK_BYTES {
            self.all_in_chunks();
        }
        self.out.extend_from_slice(frames);
    }

    fn push_connect_response(&mut self, response: &ConnectResponse) {
        let frame = start_frame(&mut self.out);
        response.encode(&mut self.out);
        end_frame(&mut self.out, frame);
        self.statistics.sent += 1;
    }

    /// Appends a reply: its header, and what `record` writes. `kind` selects the latency metric, of reads or of
    /// updates.
    pub(super) fn push_reply(
        &mut self,
        server: &ServerStatistics,
        kind: Option<AdvancedSummary>,
        times: RequestTimes,
        header: ReplyHeader,
        record: impl FnOnce(&mut Vec<u8>),
    ) {
        let bytes = self.push_uncounted_reply(times, header, record);
        server.count_reply(bytes, kind, times.latency());
    }

    /// Appends a reply that the caller adds to the server's statistics. Returns its size without the length field, bytes.
    #[inline]
    pub(super) fn push_uncounted_reply(
        &mut self,
        times: RequestTimes,
        header: ReplyHeader,
        record: impl FnOnce(&mut Vec<u8>),
    ) -> usize {
        let frame = start_reply(&mut self.out, header);
        record(&mut self.out);
        end_frame(&mut self.out, frame);
        self.statistics.count_reply(times, header);
        let frame_bytes = self.out.len() - frame;
        self.count_response(frame_bytes);
        frame_bytes - 4
    }

    /// Takes the audit record of a request.
    pub(super) fn take_audit_record(&mut self, xid: i32) -> Option<AuditRecord> {
        self.queue.as_mut()?.audit_records.pop_front_if(|record| record.xid == xid)
    }

    /// Removes the write that was just committed from the queue. Returns false if the connection was closed meanwhile.
    pub(super) fn pop_write(&mut self, now: Instant) -> bool {
        if !self.is_open() {
            return false;
        }
        let was_first = match &mut self.queue {
            Some(queue) => queue.pop_write(now),
            None => false,
        };
        assert!(was_first, "a write was committed that the connection does not wait for: {:?}", self.queue);
        true
    }
}

/// Whether the session's lease allows requests to be answered. If not, the connection is closed.
#[inline]
fn check_lease(database: &Database, connection: &ClientConnection, state: &mut ConnectionState, now: Instant) -> bool {
    // Without leases, as on a standalone server or under an Apache leader, nothing has to be confirmed.
    let Some(confirmed_at) = database.confirmed_at() else { return true };
    // A held connection sends nothing new, so it needs no lease meanwhile.
    let is_valid = state.is_held() || state.lease_end(confirmed_at).is_none_or(|end| now < end);
    if !is_valid {
        end_of_lease(connection, state);
    }
    is_valid
}

/// Closes a connection whose session may have expired. The client finds out when it reconnects.
#[cold]
fn end_of_lease(connection: &ClientConnection, state: &mut ConnectionState) {
    info!(
        client = %connection.address(), session = %state.session,
        "closing a client's connection: no leader has confirmed its session within the session timeout"
    );
    state.abort_unwoken();
}

/// Handles the end of a socket: nothing more is sent, and the watches of the connection are removed.
pub fn disconnect(database: &Database, connection: &ClientConnection) {
    connection.statistics.unread.forget(connection.id);
    let mut state = connection.lock();
    let _closed_already = state.abort();
    if let Some(watcher) = state.watcher.take() {
        database.forget_watcher(watcher);
    }
}

/// Answers the reads at the front of the queue, and returns their number. `first` says what happens to the first of them, if
/// that was deferred.
pub(super) fn answer_waiting(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    now: Instant,
    mut first: Option<IfLong<'_>>,
) -> usize {
    let mut answered = 0;
    let mut tally = ReadTally::new(&connection.statistics);
    while let Some(read) = state.queue.as_mut().and_then(|queue| queue.pop_read()) {
        if !check_lease(database, connection, state, now) {
            break;
        }
        let WaitingRead { header, ref body, ref identities, received_at, refusal, overtakes, .. } = *read;
        let request = ReadRequest { header, body, identities, received_at, refusal, overtakes };
        let if_long = match first.take() {
            Some(if_long) => if_long,
            // Only the last request can be deferred. A write behind it would be applied before the read is answered.
            None if state.waiting() == 0 => IfLong::Defer,
            None => IfLong::Answer,
        };
        let is_answered = read::answer(database, connection, state, &request, now, &mut tally, if_long);
        if !is_answered {
            // The read is deferred, and stays in the queue.
            state.queue.get_or_insert_default().push_read(read, read::SLICE_BYTES);
            break;
        }
        answered += 1;
    }
    answered
}

#[cfg(test)]
mod tests {
    use super::ClientConnection;

    /// With the two counters of its `Arc`, a connection fits into 256 bytes. The allocator's next size class is 320.
    #[test]
    fn a_connection_fits_into_256_bytes() {
        assert!(size_of::<ClientConnection>() + 2 * size_of::<usize>() <= 256, "{}", size_of::<ClientConnection>());
    }
}
