//! What a server remembers between rebalancing runs, so that it does not close the same clients again and again.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::SessionId;

/// After this time a client is tried again: its connection string or the network may have changed.
const REMEMBERED_FOR: Millis = Millis(600_000);

/// The sessions that came back after rebalancing had closed their connections, and those that were not seen again.
#[derive(Debug, Default)]
pub struct Comebacks {
    /// How often, and when last.
    sessions: HashMap<SessionId, (u32, Instant)>,
    /// The sessions that were not resumed: the client's address, and when that was noticed.
    lost: HashMap<SessionId, (IpAddr, Instant)>,
}

impl Comebacks {
    /// Notes that a session has come back.
    pub fn add(&mut self, session: SessionId, now: Instant) {
        self.sessions.insert(session, (self.of(session).saturating_add(1), now));
    }

    /// How often a session has come back.
    #[must_use]
    pub fn of(&self, session: SessionId) -> u32 {
        self.sessions.get(&session).map_or(0, |(times, _)| *times)
    }

    /// Notes that a client has not resumed its session. Only its address links it to its next one.
    pub fn add_lost(&mut self, session: SessionId, address: IpAddr, now: Instant) {
        self.lost.insert(session, (address, now));
    }

    /// Forgets the lost sessions whose clients were only slow.
    pub fn forget_resumed(&mut self, is_connected: impl Fn(&SessionId) -> bool) {
        self.lost.retain(|session, _| !is_connected(session));
    }

    /// The addresses of the clients that have not resumed their sessions.
    #[must_use]
    pub fn spared_addresses(&self) -> HashSet<IpAddr> {
        self.lost.values().map(|(address, _)| *address).collect()
    }

    /// Forgets what happened long ago.
    pub fn expire(&mut self, now: Instant) {
        self.sessions.retain(|_, (_, at)| now.since(*at) < REMEMBERED_FOR);
        self.lost.retain(|_, (_, at)| now.since(*at) < REMEMBERED_FOR);
        self.sessions.shrink_to_fit();
    }
}
