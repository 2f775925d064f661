//! Local sessions: only this server knows them, and no txn begins or ends them. A read-only server treats every
//! session as a local one.

use std::sync::Arc;

use super::state::{PeerState, ServiceMode};
use crate::database::pipeline::{ClientConnection, SessionRequest};
use crate::database::session::{Session, SessionOwner, Sessions};
use crate::events::Event;
use crate::time::{Instant, Now};
use crate::wire::ids::{ConnectionId, SessionId};

/// The local sessions of a server.
#[derive(Debug)]
pub(super) struct LocalSessions {
    sessions: Sessions,
    mode: ServiceMode,
}

impl LocalSessions {
    /// No sessions yet, on a server that takes writes.
    pub(super) fn new(peer: &PeerState) -> Self {
        Self { sessions: Sessions::new(peer.config.settings.tick()), mode: ServiceMode::ReadWrite }
    }

    /// No sessions yet, on a read-only server.
    pub(super) fn read_only(peer: &PeerState) -> Self {
        Self { mode: ServiceMode::ReadOnly, ..Self::new(peer) }
    }

    /// All local sessions.
    pub(super) const fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// A client asks for a new session.
    pub(super) fn create(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) {
        let session = peer.new_session(|id| self.sessions.get(id).is_some());
        self.open(peer, now, connection, session, request);
        if let Some(new) = self.sessions.get(session) {
            new.heartbeat.begin_locally(peer.database.read().last_zxid());
        }
    }

    /// A client reconnects to its session. Returns false if that is not a local session.
    pub(super) fn reattach(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) -> bool {
        let session = request.session;
        let Some(tracked) = self.sessions.get_mut(session) else { return false };
        let old = tracked.connection();
        tracked.owner = None;
        // The old connection is closed before the password is checked (client-protocol.md 3.2).
        peer.clients.warn_of_takeover(session, old, connection);
        if let Some(old) = old {
            peer.abort_connection(old);
        }
        self.attach(peer, now, connection, request);
        true
    }

    /// Opens a connection for the session that a client names, if it has the password.
    pub(super) fn attach(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) {
        if peer.has_password(request) {
            self.open(peer, now, connection, request.session, request);
        } else {
            peer.outbox.refuse_client(connection, self.mode.flag_for(request));
        }
    }

    fn open(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        session: SessionId,
        request: &SessionRequest,
    ) {
        let timeout = peer.config.session_timeouts().negotiate(request.timeout_ms);
        let tracked = self.sessions.track(now, session, timeout);
        tracked.owner = Some(SessionOwner::Connection(connection.id));
        let read_only = self.mode.flag_for(request);
        peer.open_connection(connection, session, timeout, Arc::clone(&tracked.heartbeat), read_only);
        peer.clients.connections.insert(Arc::clone(connection));
    }

    /// Whether this connection belongs to this local session.
    pub(super) fn is_here(&self, session: SessionId, connection: ConnectionId) -> bool {
        self.sessions.get(session).is_some_and(|session| session.connection() == Some(connection))
    }

    /// A connection is gone. Its session waits for another one until it expires.
    pub(super) fn disconnected(&mut self, session: SessionId, connection: ConnectionId) {
        if let Some(session) = self.sessions.get_mut(session)
            && session.connection() == Some(connection)
        {
            session.owner = None;
        }
    }

    /// Removes a session: it has ended, or becomes a global one.
    pub(super) fn remove(&mut self, session: SessionId) -> Option<Session> {
        self.sessions.remove(session)
    }

    /// Ends the sessions that have expired.
    pub(super) fn expire(&mut self, peer: &mut PeerState, now: Now) {
        if now.instant < peer.pauses.expires_from() {
            return;
        }
        for session in self.sessions.expire(now) {
            Event::LocalSessionExpired { session }.report();
            if let Some(connection) = self.sessions.remove(session).and_then(|session| session.connection()) {
                peer.abort_connection(connection);
            }
        }
    }

    /// An operator closes a session. Returns false if it is not a local one.
    pub(super) fn close(&mut self, peer: &mut PeerState, session: SessionId) -> bool {
        let Some(closed) = self.sessions.remove(session) else { return false };
        peer.abort_held(session);
        if let Some(connection) = closed.connection() {
            peer.abort_connection(connection);
        }
        true
    }

    /// When [`LocalSessions::expire`] is due.
    pub(super) fn next_deadline(&self, peer: &PeerState) -> Option<Instant> {
        self.sessions.next_deadline().map(|at| at.max(peer.pauses.expires_from()))
    }
}
