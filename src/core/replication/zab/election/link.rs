//! The election connection to one other server: what it sends, when it is dialled, and when it is replaced.
//!
//! Only the newest unsent message is kept, because a newer vote replaces the older one.

use bytes::{Bytes, BytesMut};

use super::heartbeats::{Beat, Heartbeats};
use crate::replication::zab::notification::{ELECTION_HEARTBEAT, Notification};
use crate::time::Millis;
use crate::wire::jute::JuteWrite;

/// What the I/O layer has to do for an [`ElectionLink`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum LinkStep {
    /// Nothing.
    Wait,
    /// Connect, and then call [`ElectionLink::dial_ended`].
    Dial,
    /// Send [`ElectionLink::take_message`].
    Send,
    /// Close the connection, and report that to [`ElectionLink::lost`] as a network failure.
    Close,
}

/// The state that outlives the connections to a server.
#[derive(Debug, Default)]
pub struct ElectionLink {
    message: Option<Bytes>,
    is_connected: bool,
    is_dialling: bool,
    heartbeats: Heartbeats,
}

impl ElectionLink {
    /// The time between two calls of [`ElectionLink::interval_ended`]. It stays short, because a new connection costs
    /// little, and an old one waits for TCP's back-off after a partition.
    #[must_use]
    pub fn interval(peer_timeout: Millis) -> Millis {
        (peer_timeout / 3).clamp(Millis(500), Millis(1000))
    }

    /// Queues a notification.
    pub fn notify(&mut self, notification: &Notification) -> LinkStep {
        let mut message = BytesMut::new();
        notification.encode(&mut message);
        self.message = Some(message.freeze());
        if self.is_connected { LinkStep::Send } else { self.require() }
    }

    /// The next message, with its length.
    pub const fn take_message(&mut self) -> Option<Bytes> {
        self.message.take()
    }

    /// A connection is needed.
    pub const fn require(&mut self) -> LinkStep {
        if self.is_connected { LinkStep::Wait } else { self.require_another() }
    }

    /// The present connection leads to another host than the server's entry names. That must not keep this server from calling the
    /// right one.
    pub const fn require_another(&mut self) -> LinkStep {
        if self.is_dialling {
            return LinkStep::Wait;
        }
        self.is_dialling = true;
        LinkStep::Dial
    }

    /// An attempt to connect has ended, successfully or not. After a failure, the next notification causes another. Returns
    /// whether the other server has connected meanwhile, so that a failure says nothing about it.
    pub const fn dial_ended(&mut self) -> bool {
        self.is_dialling = false;
        self.is_connected
    }

    /// There is a new connection, from either side. The waiting message may be a vote of an earlier election, so it is dropped:
    /// the election sends its current vote when it learns that the server can be reached.
    pub fn connected(&mut self) {
        self.is_connected = true;
        self.message = None;
        self.heartbeats.connected();
    }

    /// This server has closed the connection on purpose.
    pub const fn closed(&mut self) {
        self.is_connected = false;
    }

    /// The connection has ended. After a network failure the last vote may be lost.
    pub const fn lost(&mut self, is_network_failure: bool) -> LinkStep {
        self.closed();
        if is_network_failure || self.message.is_some() { self.require() } else { LinkStep::Wait }
    }

    /// A message has arrived: a notification, or else a heartbeat.
    pub fn heard(&mut self, notification: Option<&Notification>) {
        self.heartbeats.heard(notification.is_none_or(|notification| notification.features.has_early_heartbeats()));
    }

    /// The connection has lasted for another interval.
    pub fn interval_ended(&mut self) -> LinkStep {
        match self.heartbeats.interval_ended() {
            Beat::Skip => LinkStep::Wait,
            Beat::Close => LinkStep::Close,
            Beat::Send => {
                let mut heartbeat = BytesMut::new();
                heartbeat.buffer(Some(ELECTION_HEARTBEAT));
                self.message.get_or_insert_with(|| heartbeat.freeze());
                LinkStep::Send
            }
        }
    }
}
