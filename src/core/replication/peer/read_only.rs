//! Read-only mode: a server without a quorum serves clients that accept a read-only server (semantics.md 7.1).

use std::sync::Arc;

use super::local_sessions::LocalSessions;
use super::role_status::{Mode, RoleStatus};
use super::state::PeerState;
use crate::database::pipeline::{ClientConnection, Origin, SessionRequest, WriteRequest, may_take_or_release_lock};
use crate::events::Event;
use crate::time::Now;
use crate::wire::ids::SessionId;
use crate::wire::proto::{ErrorCode, OpCode};

/// The read-only service of a server that looks for a leader and finds none.
#[derive(Debug)]
pub(super) struct ReadOnlyService {
    pub(super) local: LocalSessions,
}

impl ReadOnlyService {
    /// Begins to serve.
    pub(super) fn begin(peer: &mut PeerState, now: Now) -> Self {
        Event::ReadOnly.report();
        // Only a connect response can tell a client that its server is read-only.
        peer.abort_held_if(ClientConnection::accepts_read_only);
        // Clients may have seen any txn in the log at other servers.
        peer.apply_log(now);
        let since = peer.database.read().last_zxid();
        peer.report_status(RoleStatus {
            mode: Mode::ReadOnly,
            serves: true,
            since,
            serving_since: now.instant,
            no_service: peer.role_status.no_service.clone(),
            ..RoleStatus::default()
        });
        Self { local: LocalSessions::read_only(peer) }
    }

    pub(super) fn connect(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) {
        let session = request.session;
        let has = |local: &LocalSessions| local.sessions().get(session).is_some();
        let is_known = has(&self.local)
            || peer.clients.held.local.as_ref().is_some_and(has)
            || peer.database.read().sessions().contains_key(&session);
        let is_new = session == SessionId::NONE;
        // With local sessions, an unknown session may have been a local one of another server. Then it is over. Without them, it
        // may be newer than this server's database.
        let is_over = !is_new && !is_known && peer.quorum().local_sessions;
        let can_answer = is_new || is_known || is_over;
        // A client that is connected believes in its locks, and a leader elsewhere may have given them to another one.
        let may_hold_lock = peer.database.read().tree().num_ephemerals_of(session) > 0;
        if peer.stopping || request.read_only != Some(true) || !can_answer || may_hold_lock {
            peer.outbox.abort_client(connection);
        } else if is_new {
            self.local.create(peer, now, connection, request);
        } else if is_over {
            peer.outbox.refuse_client(connection, Some(true));
        } else if !self.local.reattach(peer, now, connection, request) {
            self.local.attach(peer, now, connection, request);
        }
    }

    /// Refuses all writes, because they need a quorum. A client may end a session that only this server knows.
    pub(super) fn writes(&mut self, peer: &mut PeerState, now: Now, requests: Vec<WriteRequest>) {
        for request in requests {
            // This server may not know of a lock that a global session has asked for, or may have a release that was never committed.
            // Recipes find that out by repeating the request, but only after a connection loss.
            let is_global = peer.database.read().sessions().contains_key(&request.session);
            if is_global && may_take_or_release_lock(request.op, &request.body, peer.database.read().tree()) {
                peer.outbox.drop_request(&request.connection);
                continue;
            }
            let error = if request.op == OpCode::CLOSE_SESSION {
                self.local.remove(request.session);
                ErrorCode::OK
            } else {
                ErrorCode::NOT_READ_ONLY
            };
            peer.log.in_flight.refuse(error, Origin::of(request), &peer.database.read(), now, &mut peer.outbox.wake);
        }
    }
}
