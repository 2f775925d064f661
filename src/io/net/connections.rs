//! The table of open client connections, and the limits on them (client-protocol.md 10).

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;
use zkd_core::config::Config;
use zkd_core::database::auth::{Identities, Identity};
use zkd_core::database::pipeline::{
    ClientConnection, ClientPortKind, ConnectionPhase, ConnectionState, Database, ServerStatistics,
};
use zkd_core::time::{Instant, Millis, Now};
use zkd_core::wire::id_table::IdTable;
use zkd_core::wire::ids::{ConnectionId, SessionId};
use zkd_core::wire::proto::ConnectRequest;

use super::drain::{Drain, DrainPhase};
use super::rebalance::Comebacks;

/// A surplus connection has this long to resume a session.
const SURPLUS_TIMEOUT: Millis = Millis(1000);
/// While there are fewer surplus connections in all, each address may have a few, so that an operator's command finds the admin port.
const FEW_SURPLUS: (usize, usize) = (64, 4);

/// Whether the server has opened this connection to itself. Such a connection has port 0, which no TCP client has. It does not
/// count as a client, and neither a drain nor rebalancing refuses or closes it.
#[must_use]
pub fn is_own_connection(connection: &ClientConnection) -> bool {
    connection.address().port() == 0
}

/// All client connections of a server.
#[derive(Debug, Default)]
pub struct Connections {
    table: Mutex<ConnectionTable>,
    next_id: AtomicU64,
    /// See [`Connections::num_clients`].
    pub(super) clients: AtomicU64,
    /// Connections that have completed a TLS handshake.
    pub(super) with_tls: AtomicU64,
    /// Opens connections of the server to itself.
    pub own: super::OwnConnections,
    /// For the client port and the secure port: the address from a reconfiguration, if it cannot be opened there.
    pub closed_ports: Mutex<[Option<String>; 2]>,
    /// Whether new sessions were being refused for lack of memory, at the last check.
    pub is_memory_full: AtomicBool,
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
    /// Connections that may not have asked for a session yet, the oldest first, with the time they were accepted.
    newcomers: VecDeque<(Instant, ConnectionId)>,
    per_address: HashMap<(ClientPortKind, IpAddr), AddressUse>,
    /// Connections above the limits, with the time they were accepted. They can only resume a session: see
    /// [`Connections::admit_surplus`].
    surplus: HashMap<ConnectionId, (Instant, ConnectionLimits)>,
    /// Only for the clients that have a certificate. It is not in `ClientConnection`, so that other clients do not pay for it.
    certificates: HashMap<ConnectionId, CertificateValidity>,
}

/// When a client's certificate is valid, seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct CertificateValidity {
    /// The start, by which a revocation tells certificates apart.
    pub not_before: i64,
    /// The end.
    pub not_after: i64,
}

/// The connections from one address to one port.
#[derive(Debug)]
struct AddressUse {
    /// Connections within the limits.
    regular: usize,
    surplus: usize,
    /// What all of them start with.
    identities: Identities,
}

/// `maxClientCnxns` and `maxCnxns`.
#[derive(Clone, Copy, Debug, Default)]
struct ConnectionLimits {
    per_address: Option<usize>,
    total: Option<usize>,
}

impl ConnectionTable {
    fn has_room(&self, from: (ClientPortKind, IpAddr), limits: ConnectionLimits) -> bool {
        limits.per_address.is_none_or(|max| self.per_address.get(&from).map_or(0, |used| used.regular) < max)
            && limits.total.is_none_or(|max| self.connections.len() - self.surplus.len() < max)
    }
}

impl Connections {
    /// Adds a new connection. Above the `limits`, an address may have as many surplus connections as regular ones, or a few; then `None`.
    pub fn admit(
        &self,
        limits: Option<&Config>,
        (port, address): (ClientPortKind, SocketAddr),
        now: Now,
        statistics: &Arc<ServerStatistics>,
    ) -> Option<Arc<ClientConnection>> {
        let mut table = self.table.lock();
        let limits = limits
            .map(|it| ConnectionLimits { per_address: it.connections_per_address_max, total: it.connections_max });
        let (from, limits) = ((port, address.ip()), limits.unwrap_or_default());
        let has_room = table.has_room(from, limits);
        let (regular, surplus) = table.per_address.get(&from).map_or((0, 0), |used| (used.regular, used.surplus));
        let may_wait = surplus < regular || table.surplus.len() < FEW_SURPLUS.0 && surplus < FEW_SURPLUS.1;
        if !has_room && (address.port() == 0 || !may_wait) {
            drop(table);
            self.reject(address, limits);
            return None;
        }
        let id = ConnectionId(self.next_id.fetch_add(1, Relaxed));
        let unused = || AddressUse { regular: 0, surplus: 0, identities: [Identity::ip(address.ip())].into() };
        let used = table.per_address.entry(from).or_insert_with(unused);
        *if has_room { &mut used.regular } else { &mut used.surplus } += 1;
        let connection =
            ClientConnection::of(Arc::clone(&used.identities), id, address, port, now.wall, Arc::clone(statistics));
        table.surplus.extend((!has_room).then_some((id, (now.instant, limits))));
        table.connections.insert(Arc::clone(&connection));
        table.newcomers.push_back((now.instant, id));
        Some(connection)
    }

    fn reject(&self, client: SocketAddr, limits: ConnectionLimits) {
        self.rejected.fetch_add(1, Relaxed);
        tracing::warn!(
            target: "zkd::net::accepted", %client, per_address_max = limits.per_address.unwrap_or(0), total_max = limits.total.unwrap_or(0),
            "too many connections; closing the new one. Find out why this client opens so many, or raise maxClientCnxns (for \
             each address) or maxCnxns (for all)"
        );
    }

    pub(super) fn note_certificate(&self, connection: ConnectionId, validity: CertificateValidity) {
        let mut table = self.table.lock();
        // A connection that has been replaced during its handshake is not removed a second time.
        if table.connections.get(connection).is_some() {
            table.certificates.insert(connection, validity);
        }
    }

    /// When the certificate of a connection is valid.
    #[must_use]
    pub fn certificate_validity(&self, connection: ConnectionId) -> Option<CertificateValidity> {
        self.table.lock().certificates.get(&connection).copied()
    }

    pub(super) fn is_surplus(&self, connection: ConnectionId) -> bool {
        self.table.lock().surplus.contains_key(&connection)
    }

    /// Admits a surplus connection whose connect request resumes a session. When a NAT forgets its connections, they stay open here.
    /// So it replaces the session's old connection from its address. Other connections from there that have missed their pings do
    /// not count against it, but stay open: their clients may only have paused. The caller must not hold the lock of any connection.
    pub(super) fn admit_surplus(
        &self,
        new: &ClientConnection,
        database: &Database,
        frame: &[u8],
        now: Instant,
    ) -> bool {
        let Ok((_, ConnectRequest { session, password, .. })) = ConnectRequest::decode(frame) else { return false };
        if session == SessionId::NONE || !database.session_passwords().accepts(session, password.unwrap_or_default()) {
            return false;
        }
        let from = (new.port_kind, new.address().ip());
        let is_neighbour = |old: &&Arc<ClientConnection>| (old.port_kind, old.address().ip()) == from;
        let neighbours: Vec<_> = self.table.lock().connections.iter().filter(is_neighbour).cloned().collect();
        let mut uncounted = 0;
        let mut replaces_own = false;
        for old in neighbours {
            let state = old.lock();
            let Some(heartbeat) = state.heartbeat() else { continue };
            let is_silent = now >= heartbeat.heard_at() + state.timeout().duration() / 2;
            let is_own = state.session() == session;
            drop(state);
            if is_own {
                tracing::debug!(client = %new.address(), old = %old.address(), %session, "a resumed session replaces a connection");
                old.interrupt(ConnectionState::abort);
                self.remove(&old);
                replaces_own = true;
            } else if is_silent && database.sessions().contains_key(&session) {
                uncounted += 1;
            }
        }
        // The address may be above its limit already, and one connection for another changes nothing.
        self.admit_if_room(new, if replaces_own { usize::MAX } else { uncounted })
    }

    /// `uncounted` connections do not count towards the limits, which at most doubles those.
    fn admit_if_room(&self, new: &ClientConnection, uncounted: usize) -> bool {
        let (mut table, from) = (self.table.lock(), (new.port_kind, new.address().ip()));
        let raise = |max: usize| max.saturating_add(uncounted.min(max));
        let has_room = table.surplus.get(&new.id).is_some_and(|(_, limits)| {
            let raised =
                ConnectionLimits { per_address: limits.per_address.map(raise), total: limits.total.map(raise) };
            table.has_room(from, raised)
        });
        if let Some(used) = table.per_address.get_mut(&from).filter(|_| has_room) {
            (used.regular, used.surplus) = (used.regular + 1, used.surplus - 1);
            table.surplus.remove(&new.id);
        }
        has_room
    }

    /// Removes a connection that has ended.
    pub fn remove(&self, connection: &ClientConnection) {
        let mut table = self.table.lock();
        if table.connections.remove(connection.id).is_none() {
            return;
        }
        let from = (connection.port_kind, connection.address().ip());
        table.certificates.remove(&connection.id);
        let surplus = table.surplus.remove(&connection.id);
        if let Some(used) = table.per_address.get_mut(&from) {
            *if surplus.is_some() { &mut used.surplus } else { &mut used.regular } -= 1;
            if used.regular + used.surplus == 0 {
                table.per_address.remove(&from);
            }
        }
        drop(table);
        surplus.into_iter().for_each(|(_, limits)| self.reject(connection.address(), limits));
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

    /// Closes the connections that have not asked for a session within `timeout_ms` (client-protocol.md 3.6). Each connection is
    /// checked once, because one that has asked for a session never goes back to the state before.
    pub fn expire_sessionless(&self, timeout: Millis, now: Instant) {
        let overdue: Vec<_> = {
            let ConnectionTable { connections, newcomers, surplus, .. } = &mut *self.table.lock();
            let is_old = |(since, _): &(Instant, _)| now.since(*since) > timeout;
            let old = newcomers.iter().take_while(|newcomer| is_old(newcomer)).count();
            let late = surplus.iter().filter(|(_, (since, _))| now > *since + SURPLUS_TIMEOUT).map(|(id, _)| *id);
            let ids = newcomers.drain(..old).map(|(_, id)| id).chain(late);
            let overdue = ids.filter_map(|id| connections.get(id).cloned()).collect();
            newcomers.shrink_to(2 * newcomers.len());
            overdue
        };
        for connection in overdue {
            connection.interrupt(|state| {
                let is_new = state.phase() == ConnectionPhase::New;
                self.sessionless_expired.fetch_add(is_new.into(), Relaxed);
                if is_new { state.abort() } else { None }
            });
        }
    }

    /// Closes the connections with such identities at once.
    pub fn abort_if(&self, is_evicted: impl Fn(&[Identity]) -> bool) {
        for connection in self.all() {
            connection.interrupt(|state| if is_evicted(state.identities()) { state.abort() } else { None });
        }
    }

    /// Closes all connections: the server stops.
    pub fn close_all(&self) {
        for connection in self.all() {
            connection.interrupt(|state| if state.is_held() { state.abort() } else { state.close_after_sending() });
        }
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::time::WallTime;

    use super::*;

    const LOCAL: ([u8; 4], u16) = ([127, 0, 0, 1], 1);

    #[test]
    fn each_port_counts_the_connections_of_an_address() {
        let (connections, statistics) = (Connections::default(), Arc::default());
        let limits = Config { connections_per_address_max: Some(1), ..Config::default() };
        let now = Now { instant: Instant::from_millis(0), wall: WallTime::UNIX_EPOCH };
        let admit = |port| connections.admit(Some(&limits), (port, LOCAL.into()), now, &statistics);
        let plain = admit(ClientPortKind::Plain).expect("room");
        let surplus = admit(ClientPortKind::Plain).expect("it may resume a session");
        assert!(connections.is_surplus(surplus.id) && std::iter::from_fn(|| admit(ClientPortKind::Plain)).count() == 3);
        let secure = admit(ClientPortKind::Secure).expect("room");
        assert_eq!(connections.at(ClientPortKind::Secure).len(), 1);
        connections.remove(&plain);
        assert!(admit(ClientPortKind::Secure).is_some_and(|new| connections.is_surplus(new.id)));
        connections.remove(&secure);
        assert!(admit(ClientPortKind::Secure).is_some_and(|new| !connections.is_surplus(new.id)));
    }

    #[test]
    fn only_connections_without_a_session_request_time_out() {
        let (connections, statistics) = (Connections::default(), Arc::default());
        let admit = |millis| {
            let now = Now { instant: Instant::from_millis(millis), wall: WallTime::UNIX_EPOCH };
            connections.admit(None, (ClientPortKind::Plain, LOCAL.into()), now, &statistics).expect("room")
        };
        let (first, removed, second) = (admit(0), admit(0), admit(5000));
        connections.remove(&removed);
        let closing = |connection: &ClientConnection| connection.lock().phase() == ConnectionPhase::Closing;
        connections.expire_sessionless(Millis(10_000), Instant::from_millis(10_000));
        assert_eq!((closing(&first), closing(&second)), (false, false), "the limit is not exceeded yet");
        connections.expire_sessionless(Millis(10_000), Instant::from_millis(10_001));
        assert_eq!((closing(&first), closing(&second)), (true, false));
        connections.expire_sessionless(Millis(10_000), Instant::from_millis(15_001));
        assert!(closing(&second));
        connections.expire_sessionless(Millis(10_000), Instant::from_millis(60_000));
        assert_eq!(connections.sessionless_expired.load(Relaxed), 2);
    }
}
