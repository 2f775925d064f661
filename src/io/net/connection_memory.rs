//! Limits the client connections by their memory, unless `maxCnxns` is set (docs/reference/limits.md).

use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

use zkd_core::config::ConnectionBudget;
use zkd_core::database::pipeline::Database;
use zkd_core::metrics::ClientLimit;

use super::ClientContext;

/// A plaintext connection with its session and its socket, and with a request that waits while memory is short.
const CONNECTION_BYTES: u64 = 4 << 10;
/// What TLS adds to that: keys, certificates and the buffer for a record.
const TLS_BYTES: u64 = 9 << 10;
/// What a handshake adds while it is in progress.
const HANDSHAKE_BYTES: u64 = 24 << 10;

/// What a connection needs room for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConnectionUse {
    NewSession,
    /// A session that is resumed, or an operator's.
    PreferredSession,
    /// It has just been accepted.
    Unknown,
}

/// How many connections there are of each kind.
#[derive(Clone, Copy, Debug, Default)]
struct ConnectionCounts {
    open: u64,
    with_session: u64,
    with_tls: u64,
    in_handshake: u64,
}

impl ConnectionCounts {
    const fn bytes(self) -> u64 {
        self.open * CONNECTION_BYTES + self.with_tls * TLS_BYTES + self.in_handshake * HANDSHAKE_BYTES
    }

    /// Whether one more connection fits.
    const fn has_room(self, wanted: ConnectionUse, budget: ConnectionBudget) -> bool {
        let sessions = (self.with_session + 1) * CONNECTION_BYTES + self.with_tls * TLS_BYTES;
        match wanted {
            ConnectionUse::NewSession => sessions <= budget.sessions,
            ConnectionUse::PreferredSession => sessions <= budget.preferred_sessions(),
            ConnectionUse::Unknown => self.bytes() + CONNECTION_BYTES <= budget.all(),
        }
    }
}

/// How many sessions a server admits without `maxCnxns`, if all of them use TLS or none does.
#[must_use]
pub const fn sessions_max(budget: ConnectionBudget, has_tls: bool) -> u64 {
    budget.sessions / (CONNECTION_BYTES + if has_tls { TLS_BYTES } else { 0 })
}

impl ClientContext {
    /// Whether the memory permits one more connection.
    pub(super) fn has_memory_for(&self, wanted: ConnectionUse) -> bool {
        if self.limits.get().settings.connections_max.is_some() {
            return true;
        }
        self.connection_counts().has_room(wanted, self.connection_budget)
    }

    /// Tells the database and the reports how much memory the client connections take now.
    pub fn publish_connection_memory(&self) {
        let counts = self.connection_counts();
        self.database.read().note_connection_bytes(counts.bytes());
        // Where clients use TLS, the next one probably does too.
        let next = ConnectionCounts { with_tls: counts.with_tls + counts.with_tls.min(1), ..counts };
        let has_own_limit = self.limits.get().settings.connections_max.is_some();
        let is_full = !has_own_limit && !next.has_room(ConnectionUse::NewSession, self.connection_budget);
        self.connections.is_memory_full.store(is_full, Relaxed);
    }

    fn connection_counts(&self) -> ConnectionCounts {
        let connections = &self.connections;
        ConnectionCounts {
            open: connections.len() as u64,
            with_session: connections.num_clients(),
            with_tls: connections.with_tls.load(Relaxed),
            in_handshake: connections.handshakes.load(Relaxed),
        }
    }

    /// Counts and logs a connection for which there is no memory.
    pub(super) fn report_refusal(&self, database: &Database, client: SocketAddr) {
        let connections = &self.connections;
        connections.rejected.fetch_add(1, Relaxed);
        if database.overload().reach(ClientLimit::Connections) {
            tracing::warn!(
                target: "zkd::net::accepted", %client, connections = connections.len(), with_tls = connections.with_tls.load(Relaxed),
                "client connections fill their share of memoryMaxBytes; closing the new one. Add memory or members, or set \
                 maxCnxns if there is memory to spare"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: ConnectionBudget = ConnectionBudget { sessions: 64 << 20 };

    /// How many connections of one kind a server with 256 MiB admits.
    fn admitted(wanted: ConnectionUse, has_tls: bool) -> u64 {
        let counts = |count: u64| {
            // A connection's TLS is counted before it asks for a session.
            let with_tls = if has_tls { count + 1 } else { 0 };
            ConnectionCounts { open: count, with_session: count, with_tls, in_handshake: 0 }
        };
        (0..100_000).find(|count| !counts(*count).has_room(wanted, BUDGET)).expect("a limit")
    }

    #[test]
    fn room_is_kept_for_the_clients_of_a_failed_member_and_then_for_probes() {
        let uses = [ConnectionUse::NewSession, ConnectionUse::PreferredSession, ConnectionUse::Unknown];
        assert_eq!(uses.map(|wanted| admitted(wanted, false)), [16_384, 24_576, 25_600]);
        assert_eq!(uses.map(|wanted| admitted(wanted, true)), [5041, 7561, 7876]);
    }

    #[test]
    fn handshakes_count_only_against_new_connections() {
        let storm = ConnectionCounts { open: 4000, in_handshake: 4000, ..ConnectionCounts::default() };
        assert!(!storm.has_room(ConnectionUse::Unknown, BUDGET) && storm.has_room(ConnectionUse::NewSession, BUDGET));
    }
}
