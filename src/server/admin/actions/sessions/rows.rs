//! Collects the sessions of this member. The database is locked for a slice of them at a time, so that writes go on.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::yield_now;
use zkd_client::admin_api::sessions::{SessionIdText, SessionRow};
use zkd_core::database::auth::{AuthConfig, Identity};
use zkd_core::database::pipeline::{ClientConnection, Database};
use zkd_core::database::tree::{ZnodeOwner, ZnodeRef};
use zkd_core::time::Instant;
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::OpCode;
use zkd_io::net::is_own_connection;

use crate::admin::view::ServerView;

/// Sessions that are looked up under one lock of the database.
pub(in super::super) const SESSIONS_AT_ONCE: usize = 1000;
/// The same for znodes.
const ZNODES_AT_ONCE: usize = 10_000;
/// Requests are counted for this long to get their rate.
const RATE_INTERVAL: Duration = Duration::from_millis(500);
/// Clients choose their identities, so a row shows only this many, and this many bytes of each.
const IDENTITIES_MAX: (usize, usize) = (8, 256);
/// Clients can watch a path of a megabyte. Longer paths than this are truncated, bytes.
const PATH_BYTES_MAX: usize = 1024;

/// A client's session with its connection.
pub(in super::super) type ConnectedSession = (SessionId, Arc<ClientConnection>);

/// The sessions whose clients are connected to this member, the oldest connection first.
pub(in super::super) fn connected_here(view: &ServerView) -> Vec<ConnectedSession> {
    let with_session = |connection: Arc<ClientConnection>| {
        let session = Some(connection.lock()).filter(|state| state.is_open())?.session();
        Some((session, connection))
    };
    let clients = view.connections.all().into_iter().filter(|connection| !is_own_connection(connection));
    clients.filter_map(with_session).collect()
}

/// Which sessions a list shows.
#[derive(Debug, Default)]
pub(super) struct SessionFilter {
    pub(super) ids: Option<HashSet<SessionId>>,
    /// An IP address, and perhaps a port.
    pub(super) address: Option<(IpAddr, Option<u16>)>,
    /// A part of an identity.
    pub(super) user: Option<String>,
}

impl SessionFilter {
    pub(super) fn has_id(&self, session: SessionId) -> bool {
        self.ids.as_ref().is_none_or(|ids| ids.contains(&session))
    }

    /// Whether a session without a connection can pass.
    pub(super) const fn needs_no_connection(&self) -> bool {
        self.address.is_none() && self.user.is_none()
    }

    fn has_address(&self, client: SocketAddr) -> bool {
        self.address
            .is_none_or(|(ip, port)| ip.to_canonical() == client.ip() && port.is_none_or(|port| port == client.port()))
    }

    fn has_user(&self, row: &SessionRow) -> bool {
        self.user.as_ref().is_none_or(|user| row.identities.iter().any(|identity| identity.contains(user)))
    }
}

/// The rows of the connected sessions that pass the filter.
pub(super) async fn connected_rows(view: &ServerView, filter: &SessionFilter) -> Vec<SessionRow> {
    let mut sessions = connected_here(view);
    sessions.retain(|(session, connection)| filter.has_id(*session) && filter.has_address(connection.address()));
    if sessions.is_empty() {
        return Vec::new();
    }
    let count = |(_, connection): &ConnectedSession| (connection.info().statistics.received, view.clock.now().instant);
    let before: Vec<_> = sessions.iter().map(count).collect();
    tokio::time::sleep(RATE_INTERVAL).await;
    let mut rows = Vec::new();
    for (sessions, before) in sessions.chunks(SESSIONS_AT_ONCE).zip(before.chunks(SESSIONS_AT_ONCE)) {
        {
            let database = view.database.read();
            let slice = sessions.iter().zip(before).map(|(session, before)| row(view, &database, session, *before));
            rows.extend(slice.filter(|row| filter.has_user(row)));
        }
        yield_now().await;
    }
    rows
}

/// `before` is the number of the connection's requests at an earlier time, and that time.
fn row(
    view: &ServerView,
    database: &Database,
    (session, connection): &ConnectedSession,
    before: (u64, Instant),
) -> SessionRow {
    let (info, now) = (connection.info(), view.clock.now());
    let requests = info.statistics.received.saturating_sub(before.0);
    let is_idle = requests == 1 && info.statistics.last_op == Some(OpCode::PING);
    let identities = identities(database.auth(), connection.lock().identities());
    SessionRow {
        id: SessionIdText(*session),
        connected: true,
        member: view.info.my_id.map(|me| me.0),
        address: Some(info.address.to_string()),
        identities,
        certificate_valid_from: view.connections.certificate_validity(connection.id).map(|valid| valid.not_before),
        age_ms: Some(now.wall.since(info.established_at).0),
        timeout_ms: info.timeout.0,
        ephemerals: database.tree().num_ephemerals_of(*session),
        watches: info.watcher.map_or(0, |watcher| database.with_watches(|watches| watches.num_paths_of(watcher))),
        requests_per_second: if is_idle { 0 } else { requests * 1000 / now.since(before.1).0.max(1) },
        local: !database.sessions().contains_key(session),
    }
}

/// The id of a digest identity contains the hash of the password, so only user names are shown.
fn identities(auth: &AuthConfig, identities: &[Identity]) -> Vec<String> {
    let text = |identity: &Identity| match auth.user(identity) {
        "" => identity.scheme.to_string(),
        user => format!("{}:{}", identity.scheme, shortened(user, IDENTITIES_MAX.1)),
    };
    identities.iter().filter(|identity| &*identity.scheme != "ip").take(IDENTITIES_MAX.0).map(text).collect()
}

fn shortened(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}…", &text[..text.floor_char_boundary(bytes_max)])
    }
}

/// What every member knows of a global session; `None` if there is no such session.
pub(super) fn unconnected_row(database: &Database, session: SessionId) -> Option<SessionRow> {
    let (timeout_ms, ephemerals) = (database.sessions().get(&session)?.0, database.tree().num_ephemerals_of(session));
    Some(SessionRow { id: SessionIdText(session), timeout_ms, ephemerals, ..SessionRow::default() })
}

/// Up to `limit` ephemerals of a session, sorted.
pub(super) fn ephemeral_paths(database: &Database, session: SessionId, limit: usize) -> Vec<String> {
    let znodes = database.tree().ephemeral_znodes_of(session).take(limit);
    sorted(znodes.map(|znode| shortened(&znode.path(), PATH_BYTES_MAX)).collect())
}

/// Up to `limit` paths that a connection watches, sorted.
pub(super) fn watched_paths(database: &Database, connection: &ClientConnection, limit: usize) -> Vec<String> {
    let Some(watcher) = connection.info().watcher else { return Vec::new() };
    sorted(database.with_watches(|watches| {
        watches.paths_of(watcher).take(limit).map(|path| shortened(path, PATH_BYTES_MAX)).collect()
    }))
}

fn sorted(mut paths: Vec<String>) -> Vec<String> {
    paths.sort_unstable();
    paths
}

/// The sessions that own an ephemeral at or below `path`.
pub(super) async fn owners_below(view: &ServerView, path: &str) -> HashSet<SessionId> {
    let owner = |znode: ZnodeRef<'_>| match znode.owner() {
        ZnodeOwner::Session(session) => Some(session),
        ZnodeOwner::Nobody | ZnodeOwner::Container | ZnodeOwner::Ttl(_) => None,
    };
    {
        let database = view.database.read();
        let Some(top) = database.tree().find(path) else { return HashSet::new() };
        if top.subtree().nth(ZNODES_AT_ONCE).is_none() {
            return top.subtree().filter_map(owner).collect();
        }
    }
    // A walk of a subtree cannot be resumed after the tree has changed. A scan of all slots can.
    let is_below = |znode: ZnodeRef<'_>| {
        znode.path().strip_prefix(path.trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'))
    };
    let (mut owners, mut next) = (HashSet::new(), Some(0));
    while let Some(from) = next {
        next = view.database.read().tree().scan(from, ZNODES_AT_ONCE, |znode| {
            let found = owner(znode).filter(|session| !owners.contains(session) && is_below(znode));
            owners.extend(found);
        });
        yield_now().await;
    }
    owners
}
