//! The table of open client connections, and the limits on them (TH-01, TH-02).

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::drain::{Drain, DrainPhase};
use super::rebalance::Comebacks;
use crate::config::Config;
use crate::database::auth::SettingsZnode;
use crate::database::auth::{Identities, Identity};
use crate::database::pipeline::{ClientConnection, ClientPortKind, ConnectionPhase, ConnectionState, ServerStatistics};
use crate::database::tree::Tree;
use crate::wire::id_table::IdTable;
use crate::wire::ids::{ConnectionId, Zxid};

/// If this many requests of one connection wait for a write to be applied, the connection is not read.
const WAITING_MAX: usize = 1000;
/// The same limit in bytes of waiting requests.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// If a connection has this many bytes of unsent responses, it is not read.
pub(super) const UNSENT_BYTES_MAX: usize = 1 << 20;

/// Whether a connection that has a session has so little in flight that it takes another request.
pub(super) fn takes_requests(state: &ConnectionState) -> bool {
    state.waiting() < WAITING_MAX
        && state.waiting_bytes() < WAITING_BYTES_MAX
        && state.unsent() < UNSENT_BYTES_MAX
        && !state.expects_much()
}

/// Whether the server has opened this connection to itself. Such a connection has port 0, which no TCP client has. It does not
/// count as a client, and neither a drain nor rebalancing refuses or closes it.
#[must_use]
pub fn is_own_connection(connection: &ClientConnection) -> bool {
    connection.address().port() == 0
}

/// All client connections of a server.
#[derive(Debug, Default)]
pub struct Connections {
    /// With `sharedSettings`: the txn whose shared settings this server has applied.
    pub shared_settings: Mutex<Option<Zxid>>,
    table: Mutex<ConnectionTable>,
    next_id: AtomicU64,
    /// Whether `ConnectionTable::dismissed` has entries. It saves every request a look into the table.
    has_dismissed: AtomicBool,
    /// See [`Connections::num_clients`].
    pub(super) clients: AtomicU64,
    /// Opens connections of the server to itself.
    pub own: super::OwnConnections,
    /// The drain of this server.
    pub drain: Drain,
    /// Locked for as long as this server rebalances.
    pub rebalancing: tokio::sync::Mutex<Comebacks>,
    /// Connections refused because a limit was reached.
    pub rejected: AtomicU64,
    /// Connections closed because they did not ask for a session in time.
    pub sessionless_expired: AtomicU64,
    /// TLS handshakes in progress.
    pub handshakes: AtomicU64,
    /// Plaintext connections from other hosts since the start.
    pub plain_remote: AtomicU64,
    /// Plaintext connections from this host since the start.
    pub plain_local: AtomicU64,
    /// Bytes received from clients.
    pub bytes_received: AtomicU64,
}

#[derive(Debug, Default)]
struct ConnectionTable {
    connections: IdTable<Arc<ClientConnection>>,
    /// Connections that may not have asked for a session yet, the oldest first, with the time they were accepted, ms.
    newcomers: VecDeque<(u64, ConnectionId)>,
    /// For each port and client address, the number of connections and the identities that all of them start with.
    per_address: HashMap<(ClientPortKind, IpAddr), (usize, Identities)>,
    /// See [`Connections::dismiss`].
    dismissed: HashSet<ConnectionId>,
}

impl Connections {
    /// Whether the tree has shared settings that are not in force yet, so that a retired password may still work.
    #[must_use]
    pub fn awaits_settings(&self, tree: &Tree) -> bool {
        self.shared_settings.lock().is_some_and(|applied| SettingsZnode::find(tree).unwrap_or_default().zxid != applied)
    }

    /// Adds a new connection. `None` if it would exceed one of the `limits`.
    pub fn admit(
        &self,
        limits: Option<&Config>,
        (port, address): (ClientPortKind, SocketAddr),
        now: crate::wire::ids::Now,
        statistics: &Arc<ServerStatistics>,
    ) -> Option<Arc<ClientConnection>> {
        let mut table = self.table.lock();
        let from_address = table.per_address.get(&(port, address.ip())).map_or(0, |(count, _)| *count);
        let is_reached = |max: Option<usize>, count: usize| max.is_some_and(|max| count >= max);
        if limits.is_some_and(|it| {
            is_reached(it.connections_per_address_max, from_address)
                || is_reached(it.connections_max, table.connections.len())
        }) {
            self.rejected.fetch_add(1, Relaxed);
            return None;
        }
        let id = ConnectionId(self.next_id.fetch_add(1, Relaxed));
        let same_address = table.per_address.entry((port, address.ip()));
        let (count, identities) = same_address.or_insert_with(|| (0, [Identity::ip(address.ip())].into()));
        *count += 1;
        let connection =
            ClientConnection::of(Arc::clone(identities), id, address, port, now.wall_ms, Arc::clone(statistics));
        table.connections.insert(Arc::clone(&connection));
        table.newcomers.push_back((now.steady_ms, id));
        Some(connection)
    }

    /// Removes a connection that has ended.
    pub fn remove(&self, connection: &ClientConnection) {
        let mut table = self.table.lock();
        if table.connections.remove(connection.id).is_none() {
            return;
        }
        if table.dismissed.remove(&connection.id) {
            self.has_dismissed.store(!table.dismissed.is_empty(), Relaxed);
        }
        let from = (connection.port_kind, connection.address().ip());
        if let Some((count, _)) = table.per_address.get_mut(&from) {
            *count -= 1;
            if *count == 0 {
                table.per_address.remove(&from);
            }
        }
    }

    /// Closes a connection between two requests: it takes no further ones, and ends when those in flight are answered. So every
    /// request that was executed gets its response. The session stays.
    pub fn dismiss(&self, connection: &ClientConnection) {
        let mut table = self.table.lock();
        if table.connections.contains(connection.id) {
            table.dismissed.insert(connection.id);
            self.has_dismissed.store(true, Relaxed);
        }
        drop(table);
        let waker = connection.lock().take_waker();
        waker.into_iter().for_each(std::task::Waker::wake);
    }

    /// Whether [`Connections::dismiss`] was called for a connection.
    #[inline]
    pub(super) fn is_dismissed(&self, connection: ConnectionId) -> bool {
        self.has_dismissed.load(Relaxed) && self.table.lock().dismissed.contains(&connection)
    }

    /// Whether a drain has begun and was not ended.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.drain.phase() != DrainPhase::Off
    }

    /// The number of connections that have asked for a session: without four-letter words and the server's own connections.
    #[must_use]
    pub fn num_clients(&self) -> u64 {
        self.clients.load(Relaxed)
    }

    /// The number of open connections.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.lock().connections.len()
    }

    /// Whether no connection is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All open connections at one port, the oldest first.
    #[must_use]
    pub fn at(&self, port: ClientPortKind) -> Vec<Arc<ClientConnection>> {
        let mut all = self.all();
        all.retain(|connection| connection.port_kind == port);
        all
    }

    /// All open connections, the oldest first.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<ClientConnection>> {
        let mut all: Vec<_> = self.table.lock().connections.iter().map(Arc::clone).collect();
        all.sort_unstable_by_key(|connection| connection.id);
        all
    }

    /// Closes the connections that have not asked for a session within `timeout_ms` (SE-09). Each connection is
    /// checked once, because one that has asked for a session never goes back to the state before.
    pub fn expire_sessionless(&self, timeout_ms: u64, steady_ms: u64) {
        let overdue: Vec<_> = {
            let ConnectionTable { connections, newcomers, .. } = &mut *self.table.lock();
            let is_old = |(since, _): &(u64, _)| steady_ms.saturating_sub(*since) > timeout_ms;
            let old = newcomers.iter().take_while(|newcomer| is_old(newcomer)).count();
            let overdue = newcomers.drain(..old).filter_map(|(_, id)| connections.get(id).cloned()).collect();
            newcomers.shrink_to(2 * newcomers.len());
            overdue
        };
        for connection in overdue {
            let mut state = connection.lock();
            if state.phase() == ConnectionPhase::New {
                self.sessionless_expired.fetch_add(1, Relaxed);
                let waker = state.cut();
                drop(state);
                waker.into_iter().for_each(std::task::Waker::wake);
            }
        }
    }

    /// Closes the connections with such identities at once.
    pub fn cut_if(&self, is_evicted: impl Fn(&[Identity]) -> bool) {
        for connection in self.all() {
            let waker = Some(connection.lock())
                .filter(|state| is_evicted(state.identities()))
                .and_then(|mut state| state.cut());
            waker.into_iter().for_each(std::task::Waker::wake);
        }
    }

    /// Closes all connections: the server stops.
    pub fn close_all(&self) {
        for connection in self.all() {
            let mut state = connection.lock();
            let waker = if state.is_held() { state.cut() } else { state.close() };
            drop(state);
            waker.into_iter().for_each(std::task::Waker::wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ids::Now;

    const LOCAL: ([u8; 4], u16) = ([127, 0, 0, 1], 1);

    #[test]
    fn each_port_counts_the_connections_of_an_address() {
        let (connections, statistics) = (Connections::default(), Arc::default());
        let limits = Config { connections_per_address_max: Some(1), ..Config::default() };
        let now = Now { steady_ms: 0, wall_ms: 0 };
        let admit = |port| connections.admit(Some(&limits), (port, LOCAL.into()), now, &statistics);
        let plain = admit(ClientPortKind::Plain).expect("room");
        assert!(admit(ClientPortKind::Plain).is_none());
        let secure = admit(ClientPortKind::Secure).expect("room");
        assert_eq!(connections.at(ClientPortKind::Secure).len(), 1);
        connections.remove(&plain);
        assert!(admit(ClientPortKind::Secure).is_none());
        connections.remove(&secure);
        assert!(admit(ClientPortKind::Secure).is_some());
    }

    #[test]
    fn only_connections_without_a_session_request_time_out() {
        let (connections, statistics) = (Connections::default(), Arc::default());
        let admit = |steady_ms| {
            let now = Now { steady_ms, wall_ms: 0 };
            connections.admit(None, (ClientPortKind::Plain, LOCAL.into()), now, &statistics).expect("room")
        };
        let (first, removed, second) = (admit(0), admit(0), admit(5000));
        connections.remove(&removed);
        let closing = |connection: &ClientConnection| connection.lock().phase() == ConnectionPhase::Closing;
        connections.expire_sessionless(10_000, 10_000);
        assert_eq!((closing(&first), closing(&second)), (false, false), "the limit is not exceeded yet");
        connections.expire_sessionless(10_000, 10_001);
        assert_eq!((closing(&first), closing(&second)), (true, false));
        connections.expire_sessionless(10_000, 15_001);
        assert!(closing(&second));
        connections.expire_sessionless(10_000, 60_000);
        assert_eq!(connections.sessionless_expired.load(Relaxed), 2);
    }
}
