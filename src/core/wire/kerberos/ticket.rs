//! Tickets: what the KDC gives to a client for a service.

use super::encryption::EncryptionKey;
use super::messages::Ticket;
use super::principal::Principal;
use crate::time::WallTime;

/// A ticket for one service, with the key that the client shares with that service. `Debug` does not print the key.
#[derive(Clone, Debug)]
pub struct ServiceTicket {
    /// Whom the ticket belongs to.
    pub client: Principal,
    /// What it is for.
    pub service: Principal,
    /// The start of its validity. Never later than the time it was issued.
    pub starts_at: WallTime,
    /// Until when it is valid.
    pub expires_at: WallTime,
    /// Until when it can be renewed. `None` if it cannot.
    pub renewable_until: Option<WallTime>,
    pub(super) session_key: EncryptionKey,
    pub(super) ticket: Ticket,
}

impl ServiceTicket {
    /// Whether 80% of its lifetime has passed, so that it is due for renewal. Java's clients have the same threshold.
    #[must_use]
    pub fn is_old(&self, wall: WallTime) -> bool {
        let lifetime = self.expires_at.since(self.starts_at);
        wall >= self.starts_at + lifetime / 5 * 4
    }

    /// Whether both are copies of one ticket.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.ticket == other.ticket
    }

    /// Whether it has expired.
    #[must_use]
    pub fn is_expired(&self, wall: WallTime) -> bool {
        wall >= self.expires_at
    }
}
