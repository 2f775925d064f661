//! Tickets: what the KDC gives to a client for a service.

use super::encryption::EncryptionKey;
use super::messages::Ticket;
use super::principal::Principal;

/// A ticket for one service, with the key that the client shares with that service. `Debug` does not print the key.
#[derive(Clone, Debug)]
pub struct ServiceTicket {
    /// Whom the ticket belongs to.
    pub client: Principal,
    /// What it is for.
    pub service: Principal,
    /// The start of its validity, in milliseconds since the Unix epoch. Never later than the time it was issued.
    pub starts_ms: i64,
    /// Until when it is valid, milliseconds since the Unix epoch.
    pub expires_ms: i64,
    /// Until when it can be renewed. 0: it cannot.
    pub renewable_until_ms: i64,
    pub(super) session_key: EncryptionKey,
    pub(super) ticket: Ticket,
}

impl ServiceTicket {
    /// Whether 80% of its lifetime has passed, so that it is due for renewal. Java's clients have the same threshold.
    #[must_use]
    pub const fn is_old(&self, wall_ms: i64) -> bool {
        let lifetime_ms = self.expires_ms.saturating_sub(self.starts_ms);
        wall_ms.saturating_sub(self.starts_ms) >= lifetime_ms / 5 * 4
    }

    /// Whether both are copies of one ticket.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.ticket == other.ticket
    }

    /// Whether it has expired.
    #[must_use]
    pub const fn is_expired(&self, wall_ms: i64) -> bool {
        wall_ms >= self.expires_ms
    }
}
