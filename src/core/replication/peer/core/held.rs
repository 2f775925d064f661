//! Keeps clients connected while this server has no leader (rules C1 to C3 of docs/replication.md).
//!
//! ```text
//! serving ── the role ends ──► held ── a leader's history is committed here ──► resumed
//!                                └── too long, or the outcome of a write is unknown ──► closed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;

use super::{Core, drop_request};
use crate::database::pipeline::{ClientConnection, ConnectionPhase, Origin, WriteRequest};
use crate::database::session::Heartbeat;
use crate::replication::peer::local_sessions::LocalSessions;
use crate::wire::ids::{Epoch, Now, SessionId};
use crate::wire::proto::ErrorCode;

/// A connection is held for at most this fraction of its session's timeout. A client pings after a third of it, and has the last
/// third to reach another server.
const TIMEOUT_DIVISOR: u64 = 3;

/// The clients that wait for this server to serve again.
#[derive(Debug, Default)]
pub(crate) struct HeldClients {
    connections: BTreeMap<SessionId, Arc<ClientConnection>>,
    /// When each connection is closed, ms.
    deadlines: BTreeSet<(u64, SessionId)>,
    /// The sessions that were not global when the role ended. If an election loses their upgrade, they are local ones again.
    were_local: BTreeSet<SessionId>,
    /// Writes that no leader has seen, oldest first.
    pub(crate) unsent: Vec<WriteRequest>,
    /// The local sessions of the last role.
    pub(crate) local: Option<LocalSessions>,
    /// The epoch that this server served in last.
    pub(crate) epoch: Epoch,
}

/// A connection that goes on in a new role.
#[derive(Debug)]
pub(crate) struct ResumedSession {
    pub(crate) session: SessionId,
    pub(crate) connection: Arc<ClientConnection>,
    pub(crate) timeout_ms: i32,
    pub(crate) heartbeat: Arc<Heartbeat>,
    pub(crate) is_global: bool,
}

/// Which of the interrupted writes that the history lacks can no longer take effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fenced {
    All,
    GlobalSessions,
    None,
}

impl HeldClients {
    pub(crate) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    /// The sessions with their timeouts, ms.
    pub(crate) fn sessions(&self) -> Vec<(SessionId, i32)> {
        let open = self.connections.iter().map(|(session, connection)| (*session, connection.lock()));
        open.filter(|(_, state)| state.is_held()).map(|(session, state)| (session, state.timeout_ms())).collect()
    }

    fn has(&self, session: SessionId, connection: &ClientConnection) -> bool {
        self.connections.get(&session).is_some_and(|held| held.id == connection.id)
    }

    /// When [`Core::expire_held`] is due.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(at_ms, _)| *at_ms)
    }
}

impl Core {
    /// A role has ended. `local` are its local sessions.
    pub(crate) fn hold_clients(&mut self, now: Now, local: Option<LocalSessions>, wake: &mut Vec<Waker>) {
        let applied = self.apply(now, self.log.committed, &[], wake);
        self.log.in_flight.hand_clients_to(&mut self.clients.forwarded);
        let may_serve_soon = !self.stopping && !self.disk_full;
        let keeps = may_serve_soon && self.config.ensemble.as_ref().is_some_and(|config| config.keeps_connections);
        if keeps {
            self.clients.held.local = local.or_else(|| self.clients.held.local.take());
        }
        // If clients of an earlier role are still held, the others have only just connected.
        if keeps && self.role_status.epoch > 0 && self.clients.held.is_empty() {
            self.hold_open_connections(now, &applied.ended, wake);
            self.clients.forwarded.interrupt();
        }
        if self.role_status.epoch > 0 {
            self.clients.held.epoch = self.role_status.epoch;
        }
        self.clients.forwarded.abandon();
        self.cut_unheld(wake);
        self.cut_held_if(|_| !keeps, wake);
        self.drop_requests_if_none_held(wake);
    }

    fn hold_open_connections(&mut self, now: Now, ended: &[SessionId], wake: &mut Vec<Waker>) {
        let hold_max_ms = self.ticks_ms(self.ensemble().sync_limit);
        let ended: BTreeSet<_> = ended.iter().collect();
        let database = self.database.read();
        let mut closed = Vec::new();
        self.clients.held.were_local.clear();
        for connection in self.clients.connections.iter() {
            let mut state = connection.lock();
            let session = state.session();
            if state.phase() == ConnectionPhase::Closing || ended.contains(&session) {
                wake.extend(state.close());
                closed.push(connection.id);
            } else if state.phase() == ConnectionPhase::Open && !state.has_unknown_write(&database) {
                let hold_ms = (u64::try_from(state.timeout_ms()).unwrap_or(0) / TIMEOUT_DIVISOR).min(hold_max_ms);
                let until_ms = (now.steady_ms + hold_ms).min(state.lease_end_ms(database.confirmed_ms()));
                state.account_for(database.last_zxid());
                state.hold();
                self.clients.held.connections.insert(session, Arc::clone(connection));
                self.clients.held.deadlines.insert((until_ms, session));
                if session.issuer() == self.config.sid && !database.sessions().contains_key(&session) {
                    self.clients.held.were_local.insert(session);
                }
            }
        }
        for connection in closed {
            self.clients.connections.remove(connection);
        }
    }

    /// Closes all connections that are not held.
    pub(crate) fn cut_unheld(&mut self, wake: &mut Vec<Waker>) {
        let is_held = |connection: &ClientConnection| self.clients.held.has(connection.lock().session(), connection);
        let others: Vec<_> = self.clients.connections.iter().filter(|one| !is_held(one)).map(|one| one.id).collect();
        others.into_iter().for_each(|connection| self.clients.cut_connection(Some(connection), wake));
    }

    /// Closes the held connection of a session, if it has one.
    pub(crate) fn cut_held(&mut self, session: SessionId, wake: &mut Vec<Waker>) {
        let Some(connection) = self.clients.held.connections.remove(&session) else { return };
        wake.extend(connection.lock().cut());
        self.clients.connections.remove(connection.id);
        self.drop_requests_if_none_held(wake);
    }

    /// Closes the held connections for which `is_chosen` is true.
    pub(crate) fn cut_held_if(&mut self, is_chosen: impl Fn(&ClientConnection) -> bool, wake: &mut Vec<Waker>) {
        let chosen = self.clients.held.connections.iter().filter(|(_, connection)| is_chosen(connection));
        for session in chosen.map(|(session, _)| *session).collect::<Vec<_>>() {
            self.cut_held(session, wake);
        }
    }

    /// These sessions have ended. A client that has closed its own still gets the response.
    pub(super) fn held_sessions_ended(&mut self, ended: &[SessionId], wake: &mut Vec<Waker>) {
        for session in ended {
            let held = self.clients.held.connections.get(session);
            if held.is_some_and(|connection| connection.lock().phase() == ConnectionPhase::Open) {
                self.cut_held(*session, wake);
            }
        }
    }

    /// Closes the connections that were held for too long.
    pub(crate) fn expire_held(&mut self, now: Now, wake: &mut Vec<Waker>) {
        let before = self.clients.held.connections.len();
        while let Some(&(_, session)) = self.clients.held.deadlines.first().filter(|(at, _)| *at <= now.steady_ms) {
            self.clients.held.deadlines.pop_first();
            self.cut_held(session, wake);
        }
        let connections = before - self.clients.held.connections.len();
        if connections > 0 {
            debug!(connections, "closing client connections that have waited too long for a leader");
        }
    }

    /// Forgets what is kept for held clients, unless there are any.
    fn drop_requests_if_none_held(&mut self, wake: &mut Vec<Waker>) {
        if self.clients.held.is_empty() {
            self.clients.held.deadlines.clear();
            self.clients.held.unsent.drain(..).for_each(|request| drop_request(&request.connection, wake));
            self.clients.forwarded.take_interrupted().into_iter().for_each(Origin::abandon);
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

    /// Serves the held clients again. The database must have every txn that can answer an interrupted write, except for writes
    /// that are not `fenced`. The leader must have heard of their sessions at or after `leased_from_ms`.
    ///
    /// Returns the sessions for the role to take over, and the writes that it has to order.
    pub(crate) fn resume_clients(
        &mut self,
        now: Now,
        (fenced, leased_from_ms): (Fenced, u64),
        wake: &mut Vec<Waker>,
    ) -> (Vec<ResumedSession>, Vec<WriteRequest>) {
        self.expire_held(now, wake);
        self.cut_doubtful(fenced, wake);
        let database = Arc::clone(&self.database);
        let database = database.read();
        let mut sessions = Vec::new();
        for (&session, connection) in &self.clients.held.connections {
            let state = connection.lock();
            state.account_for(database.last_zxid());
            if let Some(heartbeat) = state.heartbeat().filter(|_| state.phase() == ConnectionPhase::Open).cloned() {
                let logged_timeout_ms = database.sessions().get(&session);
                match logged_timeout_ms {
                    Some(logged_timeout_ms) => heartbeat.grant_lease(leased_from_ms, *logged_timeout_ms),
                    None => heartbeat.drop_lease(),
                }
                let (timeout_ms, is_global) = (state.timeout_ms(), logged_timeout_ms.is_some());
                let connection = Arc::clone(connection);
                sessions.push(ResumedSession { session, connection, timeout_ms, heartbeat, is_global });
            }
            drop(state);
            connection.release(&database, now.steady_ms, wake);
        }
        let mut writes = Vec::new();
        for origin in self.clients.forwarded.take_interrupted() {
            match origin {
                Origin::Request { request, .. } => writes.push(request),
                Origin::Reconnected(_) => origin.answer(ErrorCode::OK, &database, now, wake),
                Origin::NoClientRecorded | Origin::Connect { .. } => {}
            }
        }
        self.clients.forwarded.answer_first(&database, now, wake);
        writes.append(&mut self.clients.held.unsent);
        let is_gone = |write: &mut WriteRequest| write.connection.lock().phase() != ConnectionPhase::Open;
        writes.extract_if(.., is_gone).for_each(|write| drop_request(&write.connection, wake));
        self.clients.held.connections.clear();
        self.clients.held.deadlines.clear();
        info!(connections = sessions.len(), writes = writes.len(), "clients that stayed connected are served again");
        (sessions, writes)
    }

    /// Closes the held connections whose session is gone, or that have a write with an unknown outcome.
    fn cut_doubtful(&mut self, fenced: Fenced, wake: &mut Vec<Waker>) {
        let database = Arc::clone(&self.database);
        let database = database.read();
        let is_global = |session| database.sessions().contains_key(&session);
        // Nothing shows whether a snapshot contains a write of a local session.
        let is_local_fenced = fenced == Fenced::All && !self.clients.forwarded.has_skipped_txns();
        let is_fenced = |session| if is_global(session) { fenced != Fenced::None } else { is_local_fenced };
        let writers = self.clients.forwarded.unanswered_writes().filter_map(Origin::connection);
        let unknown: BTreeSet<_> =
            writers.filter(|connection| !is_fenced(connection.lock().session())).map(|writer| writer.id).collect();
        let doubtful = self.clients.held.connections.iter().filter(|(session, connection)| {
            let state = connection.lock();
            let may_be_local = self.ensemble().local_sessions && self.clients.held.were_local.contains(session);
            let has_ended = state.phase() == ConnectionPhase::Open && !is_global(**session) && !may_be_local;
            has_ended || unknown.contains(&connection.id) || state.has_unknown_write(&database)
        });
        for session in doubtful.map(|(session, _)| *session).collect::<Vec<_>>() {
            info!(%session, "closing a client's connection: its session has ended or moved, or a write's outcome is unknown");
            self.cut_held(session, wake);
        }
    }
}
