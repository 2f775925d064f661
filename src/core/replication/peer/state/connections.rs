//! The connections of this server's clients, in whichever role it serves them.

use std::ops::Range;
use std::sync::Arc;

use tracing::{info, warn};

use super::PeerState;
use super::held::HeldClients;
use crate::database::pipeline::{ClientConnection, ForwardedRequests, InFlightItem, Origin, SessionRequest};
use crate::database::session::Heartbeat;
use crate::replication::peer::role_status::Mode;
use crate::replication::zab::LearnerRequest;
use crate::time::{Instant, Now, SessionTimeout};
use crate::wire::id_table::IdTable;
use crate::wire::ids::{ConnectionId, SessionId};
use crate::wire::proto::{ErrorCode, OpCode};

/// A confirmation is overdue after this many heartbeat intervals. Through an observer master it takes two.
const OVERDUE_HEARTBEATS: u64 = 3;

/// The cxids of claims. Clients count upwards from 1, and use a few small negative numbers.
const CLAIM_CXIDS: Range<i32> = i32::MIN / 2..-1024;

/// Whether a learner's request is a claim.
pub(crate) fn is_claim(request: &LearnerRequest) -> bool {
    request.op == OpCode::DELETE && CLAIM_CXIDS.contains(&request.cxid)
}

/// Whether a server takes writes, as it tells a client that connects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ServiceMode {
    ReadWrite,
    ReadOnly,
}

impl ServiceMode {
    /// The field `readOnly` of the connect response. The response has that field only if the request has it.
    pub(crate) fn flag_for(self, request: &SessionRequest) -> Option<bool> {
        if request.read_only.is_some() { Some(self == Self::ReadOnly) } else { None }
    }
}

/// The clients that are connected to this server.
#[derive(Debug)]
pub(crate) struct ConnectedClients {
    pub(crate) connections: IdTable<Arc<ClientConnection>>,
    /// On a learner: the requests that wait for the leader.
    pub(crate) forwarded: ForwardedRequests,
    pub(crate) held: HeldClients,
    next_session: SessionId,
}

impl ConnectedClients {
    pub(super) fn new(first_session: SessionId) -> Self {
        Self {
            connections: IdTable::default(),
            forwarded: ForwardedRequests::default(),
            held: HeldClients::default(),
            next_session: first_session,
        }
    }

    /// Warns if a client at another address takes over a session, whose old connection is closed then.
    pub(crate) fn warn_of_takeover(&self, session: SessionId, old: Option<ConnectionId>, client: &ClientConnection) {
        let Some(old) = old.and_then(|old| self.connections.get(old)) else { return };
        let old = old.address();
        if old.ip() != client.address().ip() {
            warn!(%session, %old, new = %client.address(), "a client has resumed this session from another address; closing its old connection");
        }
    }
}

impl PeerState {
    /// Closes a client's connection after everything that was sent on it.
    pub(crate) fn close_connection(&mut self, connection: ConnectionId) {
        if let Some(connection) = self.clients.connections.remove(connection) {
            self.outbox.wake.extend(connection.lock().close_after_sending());
        }
    }

    /// Closes a client's connection at once.
    pub(crate) fn abort_connection(&mut self, connection: ConnectionId) {
        if let Some(connection) = self.clients.connections.remove(connection) {
            self.outbox.abort_client(&connection);
        }
    }

    /// The next id for a session of a client of this server.
    pub(crate) fn new_session(&mut self, is_taken: impl Fn(SessionId) -> bool) -> SessionId {
        let database = Arc::clone(&self.database);
        let database = database.read();
        while is_taken(self.clients.next_session) || database.sessions().contains_key(&self.clients.next_session) {
            self.clients.next_session = self.clients.next_session.next();
        }
        let session = self.clients.next_session;
        self.clients.next_session = session.next();
        session
    }

    /// Whether the txn that stores the generated secret may be on its way: it is among the first of a zkd leader's epoch. A local
    /// session would get a password that is about to become invalid, so a new session is global until then.
    pub(crate) fn may_await_secret(&self) -> bool {
        let database = self.database.read();
        let applied = database.last_zxid();
        let has_txns_ahead = applied.counter() == 0 || applied < self.log.last;
        has_txns_ahead && self.config.generated_secret.is_some() && database.is_new()
    }

    /// Whether a client knows the password of the session that it asks for.
    pub(crate) fn has_password(&self, request: &SessionRequest) -> bool {
        self.database.read().session_passwords().accepts(request.session, &request.password)
    }

    /// The cxid for a claim: a write that always fails, and shows in the log that a client has reconnected (rule C2 of
    /// docs/internals/replication.md).
    pub(crate) fn claim_cxid(&mut self) -> i32 {
        self.random.i32(CLAIM_CXIDS)
    }

    /// Begins the lease of a global session, whose timeout starts at `from` or later.
    pub(crate) fn grant_lease(
        &self,
        session: SessionId,
        timeout: SessionTimeout,
        heartbeat: &Heartbeat,
        from: Instant,
    ) {
        let logged_timeout = self.database.read().sessions().get(&session).copied();
        heartbeat.grant_lease(from, logged_timeout.unwrap_or(timeout));
    }

    /// While confirmations are overdue, closes the connections whose leases end before the next heartbeat. Their clients would
    /// otherwise find out only with their next request.
    pub(crate) fn abort_if_lease_ends(&mut self, now: Now) {
        let Some(confirmed_at) = self.database.read().confirmed_at() else { return };
        let heartbeat_interval = self.heartbeat_interval();
        if now.since(confirmed_at) <= OVERDUE_HEARTBEATS * heartbeat_interval {
            return;
        }
        let is_ending = |connection: &&Arc<ClientConnection>| {
            let state = connection.lock();
            !state.is_held() && state.lease_end(confirmed_at).is_some_and(|end| end <= now.instant + heartbeat_interval)
        };
        let ending: Vec<_> = self.clients.connections.iter().filter(is_ending).map(|one| one.id).collect();
        if !ending.is_empty() {
            info!(connections = ending.len(), "closing client connections: no leader confirms their sessions");
        }
        for connection in ending {
            self.abort_connection(connection);
        }
    }

    /// Opens a connection for an existing session. Its reads come after the writes that the session has in flight: a client
    /// that has lost its connection comes back to see whether its writes have succeeded.
    pub(crate) fn open_connection(
        &mut self,
        connection: &Arc<ClientConnection>,
        session: SessionId,
        timeout: SessionTimeout,
        heartbeat: Arc<Heartbeat>,
        read_only: Option<bool>,
    ) {
        // A deposed leader must not tell a client that its session is alive. The connect request was its last activity.
        let confirmed_at = self.database.read().confirmed_at();
        if let Some(confirmed_at) = confirmed_at
            && let Some(lease_end) = heartbeat.lease_end(confirmed_at, timeout)
            && lease_end <= heartbeat.heard_at() + self.heartbeat_interval()
        {
            self.outbox.abort_client(connection);
            return;
        }
        // On a learner, the writes of its clients are in `forwarded` until they come back from the leader.
        let is_learner = matches!(self.role_status.mode, Mode::Follower | Mode::Observer);
        let has_writes_in_flight = if connection.awaits_claim() {
            // The claim comes after them. Unlike the wait for a write, that for a claim lets pings through.
            false
        } else if is_learner {
            self.clients.forwarded.has_request_of(session)
        } else {
            self.log.in_flight.has_request_of(session)
        };
        self.clients.forwarded.arrived(session);
        let waker =
            connection.open(&self.database.read(), session, timeout, heartbeat, read_only, has_writes_in_flight);
        self.outbox.wake.extend(waker);
        if !has_writes_in_flight {
            return;
        }
        // This entry follows the session's writes, and lets the connection go on once they are applied.
        let origin = Origin::Reconnected(Arc::clone(connection));
        if is_learner {
            self.clients.forwarded.push_answer(ErrorCode::OK, origin);
        } else {
            self.log.in_flight.push(InFlightItem::Answer { error: ErrorCode::OK, origin });
        }
    }
}
