//! Which clients can be sent to another member without losing their sessions, and how fast. Rebalancing uses this too.

use std::sync::Arc;
use std::time::Duration;

use jiff::SignedDuration;
use tokio::time::{Instant, sleep_until};
use zkd_core::database::pipeline::ClientConnection;
use zkd_core::database::tree::Tree;
use zkd_core::time::{self, Millis};
use zkd_core::wire::ids::SessionId;

use super::super::sessions::{SESSIONS_AT_ONCE, connected_here};
use crate::admin::view::ServerView;

/// Java's client waits for up to 2 s before it reconnects, so a session with a shorter timeout than this may expire.
const TIMEOUT_MIN: Millis = Millis(2500);
/// After a delay, at most the clients of this much time are closed at once.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);
/// This many ephemerals of a session are examined to recognise ClickHouse.
const EXAMINED_EPHEMERALS_MAX: usize = 64;

/// A client of this member.
pub(in super::super) struct PresentClient {
    pub(in super::super) connection: Arc<ClientConnection>,
    pub(in super::super) session: SessionId,
    pub(in super::super) timeout: Millis,
    pub(in super::super) has_ephemerals: bool,
    /// False for ClickHouse, which opens a new session whenever it has lost its connection.
    pub(in super::super) resumes_session: bool,
    /// Why closing its connection would lose the session.
    pub(in super::super) obstacle: Option<&'static str>,
}

impl PresentClient {
    /// Whether the client has missed a ping. It may be paused or dead, and is left alone until it speaks or expires: closing
    /// its connection would restart its timeout, and a dead client would keep its locks for longer.
    pub(in super::super) fn is_silent(&self, now: time::Instant) -> bool {
        let heard_at =
            self.connection.lock().heartbeat().map_or(time::Instant::ORIGIN, |heartbeat| heartbeat.heard_at());
        now.since(heard_at) > self.timeout / 2
    }
}

/// The clients of this member, the oldest connection first.
pub(in super::super) fn present_clients(view: &ServerView) -> Vec<PresentClient> {
    let mut clients = Vec::new();
    for slice in connected_here(view).chunks(SESSIONS_AT_ONCE) {
        let database = view.database.read();
        clients.extend(slice.iter().map(|(session, connection)| {
            let timeout = connection.lock().timeout().duration();
            let obstacle = if database.sessions().contains_key(session) {
                (timeout < TIMEOUT_MIN).then_some("its session timeout is too short to reconnect safely")
            } else {
                Some("it has a local session, which no other server knows")
            };
            let has_ephemerals = database.tree().num_ephemerals_of(*session) > 0;
            let is_clickhouse = connection.lock().is_clickhouse();
            PresentClient {
                connection: Arc::clone(connection),
                session: *session,
                timeout,
                has_ephemerals,
                resumes_session: !is_clickhouse && !is_clickhouse_replica(database.tree(), *session),
                obstacle,
            }
        }));
    }
    clients
}

/// Recognises a ClickHouse server that has not asked for Keeper's features: it owns `replicas/NAME/is_active` of its tables.
fn is_clickhouse_replica(tree: &Tree, session: SessionId) -> bool {
    let mut ephemerals = tree.ephemeral_znodes_of(session).take(EXAMINED_EPHEMERALS_MAX);
    ephemerals.any(|znode| znode.name() == "is_active" && znode.path().rsplit('/').nth(2) == Some("replicas"))
}

/// A duration for a sentence.
pub(in super::super) fn about(duration: Duration) -> String {
    format!("about {:#}", SignedDuration::from_secs(duration.as_secs().max(1).cast_signed()))
}

/// The time for moving this many clients, unless the operator chooses one: 5 s for 100 clients, 50 s for 10,000. Every client
/// costs its next server a handshake, a login and its watches, so the rate grows more slowly than their number.
pub(in super::super) fn default_duration(clients: u64) -> Duration {
    Duration::from_millis(500) * u32::try_from(clients.isqrt().max(1)).unwrap_or(u32::MAX)
}

/// Spreads the closing of connections evenly over time.
pub(in super::super) struct ClosingPace {
    interval: Duration,
    next: Instant,
}

impl ClosingPace {
    pub(in super::super) fn new(clients: u64, over: Duration) -> Self {
        Self { interval: over / u32::try_from(clients.max(1)).unwrap_or(u32::MAX), next: Instant::now() }
    }

    /// Waits until the next connection may be closed, but not beyond `deadline`. Returns whether it may.
    pub(in super::super) async fn wait(&self, deadline: Instant) -> bool {
        sleep_until(self.next.min(deadline)).await;
        self.next <= deadline
    }

    /// Notes that a connection was closed.
    pub(in super::super) fn count(&mut self) {
        let now = Instant::now();
        self.next = self.next.max(now.checked_sub(CATCH_UP_MAX).unwrap_or(now)) + self.interval;
    }
}
