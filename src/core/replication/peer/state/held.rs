//! Keeps clients connected while this server has no leader (rules C1 to C3 of docs/internals/replication.md).
//!
//! ```text
//! serving ── the role ends ──► held ── a leader's history is committed here ──► resumed
//!                                └── too long, or in any doubt ──► closed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tracing::warn;

use super::PeerState;
use crate::database::pipeline::{ClientConnection, ConnectionPhase, Origin, WriteRequest};
use crate::database::session::Heartbeat;
use crate::events::Event;
use crate::replication::peer::local_sessions::LocalSessions;
use crate::time::{Instant, Now, SessionTimeout, earliest};
use crate::wire::ids::{ConnectionId, Epoch, SessionId};
use crate::wire::proto::{ErrorCode, OpCode};

/// A connection is held for at most this fraction of its session's timeout. A client pings after a third of it, and has the last
/// third to reach another server.
const TIMEOUT_DIVISOR: u64 = 3;

/// The clients that wait for this server to serve again.
#[derive(Debug, Default)]
pub(crate) struct HeldClients {
    connections: BTreeMap<SessionId, Arc<ClientConnection>>,
    /// When each connection is closed.
    deadlines: BTreeSet<(Instant, SessionId)>,
    /// Writes that no leader has seen, oldest first.
    pub(crate) unsent: Vec<WriteRequest>,
    /// The local sessions of the last role.
    pub(crate) local: Option<LocalSessions>,
    /// The epoch in which the held clients were served last.
    pub(crate) epoch: Epoch,
    /// Where their writes went in that epoch.
    pub(crate) upstream: Upstream,
    /// The previous leader has heard of all activity of the held clients before this time.
    pub(crate) reported_at: Instant,
}

/// Where the writes of this server's clients go.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Upstream {
    /// To a leader that grants leases, which may be this server. It ignores a learner's link once it has admitted the next one.
    #[default]
    Leader,
    /// Through an observer master to a leader that grants leases.
    ObserverMaster,
    /// To an Apache server or zkd 0.1, which grant no leases.
    WithoutLeases {
        /// The leader had received everything that was sent until this time, and the sessions that it had expired by then have ended
        /// here.
        reached_at: Instant,
    },
}

/// A global session whose connection is held.
#[derive(Debug)]
pub(crate) struct HeldSession {
    pub(crate) session: SessionId,
    pub(crate) connection: ConnectionId,
    pub(crate) timeout: SessionTimeout,
    /// The timeout that a new leader knows.
    pub(crate) logged_timeout: SessionTimeout,
    pub(crate) heartbeat: Arc<Heartbeat>,
}

impl HeldClients {
    pub(crate) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    fn has(&self, session: SessionId, connection: &ClientConnection) -> bool {
        self.connections.get(&session).is_some_and(|held| held.id == connection.id)
    }

    /// When [`PeerState::expire_held`] is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }
}

impl PeerState {
    /// A role has ended: holds the connections that can be resumed, and closes the others. `local` are the role's local sessions.
    pub(crate) fn hold_clients(&mut self, now: Now, local: Option<LocalSessions>, upstream: Upstream) {
        let _role_has_ended = self.apply(now, self.log.committed, &[]);
        self.log.in_flight.hand_clients_to(&mut self.clients.forwarded);
        let may_serve_soon = !self.stopping && !self.disk_full;
        let keeps = may_serve_soon && self.config.ensemble.is_some() && self.quorum().keeps_connections;
        if keeps && local.is_some() {
            self.clients.held.local = local;
        }
        // If clients of an earlier role are still held, the others have only just connected.
        if keeps && self.role_status.epoch > 0 && self.clients.held.is_empty() {
            self.hold_open_connections(now, upstream);
            self.clients.forwarded.interrupt();
        }
        self.clients.forwarded.abandon();
        self.abort_unheld();
        if !keeps {
            self.abort_all_held();
        }
        self.drop_requests_if_none_held();
    }

    fn hold_open_connections(&mut self, now: Now, upstream: Upstream) {
        let until_max = now.instant + self.sync_limit();
        let database = self.database.read();
        let held = &mut self.clients.held;
        held.epoch = self.role_status.epoch;
        held.upstream = upstream;
        held.reported_at = match upstream {
            Upstream::WithoutLeases { reached_at } => reached_at,
            Upstream::Leader | Upstream::ObserverMaster => earliest(now.instant, database.confirmed_at()),
        };
        // Without a lease, only the last contact with the leader shows for how long a session is safe.
        let from = match upstream {
            Upstream::WithoutLeases { reached_at } => reached_at,
            Upstream::Leader | Upstream::ObserverMaster => self.detector.cut_off_since.unwrap_or(now.instant),
        };
        let mut closing = Vec::new();
        for connection in self.clients.connections.iter() {
            let mut state = connection.lock();
            let session = state.session();
            let is_local = || held.local.as_ref().is_some_and(|local| local.is_here(session, connection.id));
            if state.phase() == ConnectionPhase::Closing {
                closing.push(connection.id);
            } else if connection.awaits_claim() {
                // The next leader may not have the claim. The client reconnects, and makes a new one.
                continue;
            } else if state.is_open() && (database.sessions().contains_key(&session) || is_local()) {
                let until = until_max.min(from + state.timeout().duration() / TIMEOUT_DIVISOR);
                // Without leases all activity counts as confirmed, but the session still ends one timeout after the last.
                let confirmed_at = database.confirmed_at().unwrap_or(Instant::MAX);
                held.deadlines.insert((earliest(until, state.lease_end(confirmed_at)), session));
                held.connections.insert(session, Arc::clone(connection));
                state.hold();
            }
        }
        // These still send their last responses.
        for connection in closing {
            self.clients.connections.remove(connection);
        }
    }

    /// A server that is cut off keeps a connection no longer than it would hold it, so that the client has time to move.
    pub(super) fn abort_cut_off_clients(&mut self, now: Now) {
        let Some(since) = self.detector.cut_off_since else { return };
        let is_overdue = |connection: &ClientConnection| {
            let state = connection.lock();
            !state.is_held() && since + state.timeout().duration() / TIMEOUT_DIVISOR <= now.instant
        };
        let overdue: Vec<_> = self.clients.connections.iter().filter(|one| is_overdue(one)).map(|one| one.id).collect();
        for connection in overdue {
            self.abort_connection(connection);
        }
    }

    /// Closes all connections that are not held.
    pub(crate) fn abort_unheld(&mut self) {
        let is_held = |connection: &ClientConnection| self.clients.held.has(connection.lock().session(), connection);
        let others: Vec<_> = self.clients.connections.iter().filter(|one| !is_held(one)).map(|one| one.id).collect();
        for connection in others {
            self.abort_connection(connection);
        }
    }

    /// Closes the held connection of a session, if it has one.
    pub(crate) fn abort_held(&mut self, session: SessionId) {
        let Some(connection) = self.clients.held.connections.remove(&session) else { return };
        self.outbox.abort_client(&connection);
        self.clients.connections.remove(connection.id);
        self.drop_requests_if_none_held();
    }

    /// Closes all held connections.
    pub(crate) fn abort_all_held(&mut self) {
        self.abort_held_if(|_| true);
    }

    /// Closes the held connections for which `is_chosen` is true.
    pub(crate) fn abort_held_if(&mut self, is_chosen: impl Fn(&ClientConnection) -> bool) {
        let chosen = self.clients.held.connections.iter().filter(|(_, connection)| is_chosen(connection));
        for session in chosen.map(|(session, _)| *session).collect::<Vec<_>>() {
            self.abort_held(session);
        }
    }

    /// These sessions have ended. A client that has closed its own still gets the response.
    pub(super) fn held_sessions_ended(&mut self, ended: &[SessionId]) {
        for session in ended {
            let held = self.clients.held.connections.get(session);
            if held.is_some_and(|connection| connection.lock().is_open()) {
                self.abort_held(*session);
            }
        }
    }

    /// Closes the connections that were held for too long.
    pub(crate) fn expire_held(&mut self, now: Now) {
        while let Some(&(deadline, session)) = self.clients.held.deadlines.first()
            && deadline <= now.instant
        {
            self.clients.held.deadlines.pop_first();
            self.abort_held(session);
        }
    }

    /// Forgets what is kept for held clients, unless there are any.
    fn drop_requests_if_none_held(&mut self) {
        if self.clients.held.is_empty() {
            self.clients.held.deadlines.clear();
            for request in self.clients.held.unsent.drain(..) {
                self.outbox.drop_request(&request.connection);
            }
            for origin in self.clients.forwarded.take_interrupted() {
                origin.abandon();
            }
        }
    }

    /// Keeps the writes of held connections for later, and leaves the others in `requests`.
    pub(crate) fn defer_held_writes(&mut self, requests: &mut Vec<WriteRequest>) {
        let held = &mut self.clients.held;
        if !held.is_empty() {
            let deferred: Vec<_> =
                requests.extract_if(.., |write| held.has(write.session, &write.connection)).collect();
            held.unsent.extend(deferred);
        }
    }

    /// The sessions that a new role has to take over.
    pub(crate) fn held_sessions(&self) -> Vec<HeldSession> {
        let database = self.database.read();
        let mut sessions = Vec::new();
        for (&session, connection) in &self.clients.held.connections {
            let state = connection.lock();
            // A local session is not in the database.
            let Some(&logged_timeout) = database.sessions().get(&session) else { continue };
            if state.is_open()
                && let Some(heartbeat) = state.heartbeat()
            {
                sessions.push(HeldSession {
                    session,
                    connection: connection.id,
                    timeout: state.timeout(),
                    logged_timeout,
                    heartbeat: Arc::clone(heartbeat),
                });
            }
        }
        sessions
    }

    /// Serves the held clients again. The database must have every txn that an interrupted write can ever cause. Returns the
    /// writes that the role has to order.
    pub(crate) fn resume_clients(&mut self, now: Now) -> Vec<WriteRequest> {
        self.expire_held(now);
        let database = self.database.read();
        let clients = &mut self.clients;
        let mut writes = Vec::new();
        for origin in clients.forwarded.take_interrupted() {
            match origin {
                Origin::Request { request, .. } => writes.push(request),
                Origin::Claim(connection) => connection.require_claim(),
                Origin::Reconnected(_) => origin.answer(ErrorCode::OK, &database, now, &mut self.outbox.wake),
                Origin::NoClientRecorded | Origin::Connect { .. } => {}
            }
        }
        // One of the writes that fail twice may be the cause, and then those behind it are innocent.
        let repeated = writes.iter().filter(|write| write.is_repeated && write.op != OpCode::SYNC);
        if let Some(largest) = repeated.max_by_key(|write| write.body.len()) {
            warn!(
                session = %largest.session,
                bytes = largest.body.len(),
                "closing a client's connection: its write has twice failed to get through to a leader"
            );
            self.outbox.abort_client(&largest.connection);
        }
        for write in &mut writes {
            write.is_repeated = true;
        }
        writes.append(&mut clients.held.unsent);
        if let Upstream::WithoutLeases { .. } = clients.held.upstream {
            // Such a leader logs no claims, so the history cannot show that these writes are still wanted.
            for write in writes.iter().filter(|write| write.op != OpCode::SYNC) {
                self.outbox.abort_client(&write.connection);
            }
        }
        clients.held.deadlines.clear();
        let connections = clients.held.connections.len();
        for (session, connection) in std::mem::take(&mut clients.held.connections) {
            if clients.forwarded.has_moved(session) {
                self.outbox.abort_client(&connection);
            }
            connection.release(&database, now.instant, &mut self.outbox.wake);
        }
        clients.forwarded.answer_first(&database, now, &mut self.outbox.wake);
        let is_gone = |write: &mut WriteRequest| !write.connection.lock().is_open();
        for write in writes.extract_if(.., is_gone) {
            self.outbox.drop_request(&write.connection);
        }
        Event::ClientsResumed { connections, writes: writes.len() }.report();
        writes
    }
}
