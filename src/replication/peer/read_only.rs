//! Read-only mode: a server without a quorum serves clients that accept a read-only server (semantics.md 7.1).

use std::sync::Arc;
use std::task::Waker;

use super::core::Core;
use super::local_sessions::LocalSessions;
use super::role_status::{Mode, RoleStatus};
use crate::database::pipeline::{ClientConnection, Origin, SessionRequest, WriteRequest};
use crate::wire::ids::{ConnectionId, Now, SessionId};
use crate::wire::proto::{ErrorCode, OpCode};

/// The read-only service of a server that looks for a leader and finds none.
#[derive(Debug)]
pub(super) struct ReadOnlyService {
    pub(super) local: LocalSessions,
}

impl ReadOnlyService {
    /// Begins to serve.
    pub(super) fn begin(core: &mut Core, now: Now) -> Self {
        tracing::warn!("no quorum was found: serving read-only clients");
        let since = core.database.read().last_zxid();
        let since_ms = now.steady_ms;
        core.report_status(RoleStatus { mode: Mode::ReadOnly, serves: true, since, since_ms, ..RoleStatus::default() });
        Self { local: LocalSessions::new(core, true) }
    }

    pub(super) fn connect(
        &mut self,
        core: &mut Core,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
        wake: &mut Vec<Waker>,
    ) {
        let known = self.local.sessions().get(request.session).is_some();
        let is_new = request.session == SessionId::NONE;
        // With local sessions, an unknown session may have been a local one of another server. Then it is over. A global one
        // may still be alive at another server.
        let is_global = core.database.read().sessions().contains_key(&request.session);
        let is_over = !is_new && !known && !is_global && core.ensemble().local_sessions;
        if core.stopping || request.read_only != Some(true) || !(is_new || known || is_over) {
            wake.extend(connection.lock().cut());
        } else if is_over {
            wake.extend(connection.refuse(Some(true)));
        } else if known {
            self.local.reattach(core, now, connection, request, wake);
        } else {
            self.local.create(core, now, connection, request, wake);
        }
    }

    /// Refuses all writes, because they need a quorum. A client may end its session.
    pub(super) fn writes(&mut self, core: &mut Core, now: Now, requests: Vec<WriteRequest>, wake: &mut Vec<Waker>) {
        for request in requests {
            let WriteRequest { connection, session, xid, op, received_ms, .. } = request;
            let mut error = ErrorCode::NOT_READ_ONLY;
            if op == OpCode::CLOSE_SESSION {
                self.local.remove(session);
                error = ErrorCode::OK;
            }
            let origin = Origin::Request { connection, xid, op, received_ms, result_ops: Box::default() };
            core.log.in_flight.refuse(error, origin, &core.database.read(), now, wake);
        }
    }

    pub(super) fn disconnected(&mut self, session: SessionId, connection: ConnectionId) {
        self.local.disconnected(session, connection);
    }
}
