//! The first request of a connection: the client asks for a new session or for its old one (client-protocol.md 3.2).

use std::net::SocketAddr;

use tracing::info;

use super::client_connection::ConnectionState;
use super::database::Database;
use crate::wire::ids::SessionId;
use crate::wire::proto::ConnectRequest;

/// A client asks for a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// The session that the client had before; [`SessionId::NONE`] for a new one.
    pub session: SessionId,
    /// The password of the earlier session.
    pub password: Vec<u8>,
    /// The timeout it asks for, ms.
    pub timeout_ms: i32,
    /// Whether the client accepts a read-only server. `None`: an old client that does not know of them.
    pub read_only: Option<bool>,
}

/// Handles the first frame, which came from `client`. `admit` tells whether the server accepts another connect request
/// for this session. Returns `None` if the connection is closed without a response.
pub fn receive_connect_request(
    database: &Database,
    state: &mut ConnectionState,
    client: SocketAddr,
    frame: &[u8],
    admit: impl FnOnce(SessionId) -> bool,
) -> Option<SessionRequest> {
    let Ok((_, request)) = ConnectRequest::decode(frame) else {
        state.abort();
        return None;
    };
    let is_admitted = admit(request.session);
    if !is_admitted || !knows_what_client_has_seen(database, client, &request) {
        state.abort();
        return None;
    }
    state.connecting();
    Some(SessionRequest {
        session: request.session,
        password: request.password.unwrap_or_default().to_vec(),
        timeout_ms: request.timeout_ms,
        read_only: request.read_only,
    })
}

/// Whether this server has applied everything that the client has already seen. Otherwise the client would see older
/// data than before.
fn knows_what_client_has_seen(database: &Database, client: SocketAddr, request: &ConnectRequest<'_>) -> bool {
    let seen = request.last_zxid_seen;
    let last = database.last_zxid();
    if seen > last {
        info!(
            %client, session = ?request.session, %seen, %last,
            "refusing a client that has seen a later zxid than this server: it must connect to another server"
        );
    }
    seen <= last
}
