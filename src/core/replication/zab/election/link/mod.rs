//! The election connection to one other server: who dials, which connection is kept, and what it sends (election.md 2).
//!
//! Only a connection that the larger ID has dialled is kept. The smaller ID dials to ask for one: the other server then closes
//! any connection that the two have, and calls back.
//!
//! The election port and the simulator report what happens on their sockets, and then carry out all [`LinkStep`]s.

use std::cmp::Ordering;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use super::heartbeats::{Beat, Heartbeats};
use crate::backoff::Backoff;
use crate::replication::zab::notification::{ELECTION_HEARTBEAT, Notification};
use crate::time::{Instant, Millis};
use crate::wire::ids::Sid;
use crate::wire::jute::JuteWrite;

/// A call back takes at most twice as long as the request for it, if both hosts are equally fast. This leaves a margin.
const CALL_BACK_PER_DIAL: u64 = 3;
/// A connection that has lasted for this many intervals was not ended by a request that had been under way at its beginning. It is
/// also the longest that the wait for a call back grows to.
const LASTING_INTERVALS: u64 = 16;
/// A connection is alive if it has had a message within this many intervals.
const ALIVE_INTERVALS: u64 = 2;
/// For this many intervals, a second connection may be the same server's own attempt from behind NAT.
const SETTLING_INTERVALS: u64 = 4;

/// What the I/O layer has to do for an [`ElectionLink`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkStep {
    /// Connect and send the hello. Then call [`ElectionLink::dial_succeeded`] or [`ElectionLink::dial_failed`].
    Dial,
    /// Send [`ElectionLink::take_message`].
    Send,
    /// Close the present connection, and do not report its end.
    Close,
    /// Make the new connection the present one.
    Keep,
    /// Tell the election.
    Report {
        /// Whether there is a new connection. Otherwise one has ended, or could not be made.
        is_reachable: bool,
    },
}

/// Why a call is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallRefusal {
    /// The caller has this server's ID.
    #[error("the other server has the same myid as this one")]
    OwnId,
    /// Another host with the caller's ID is connected, and fits that server's entry better.
    #[error("the server with this myid is connected from its configured address")]
    Duplicate {
        /// Whether the operator should be told now. That is true once for each connection.
        needs_warning: bool,
    },
}

/// How well a connection fits the entry of its ID. The order of the fields makes the certificate outrank the address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Fit {
    /// Its certificate, if it is checked, is not that of another host.
    pub is_proved: bool,
    /// It comes from an address in the entry.
    pub is_at_configured_address: bool,
}

#[derive(Debug)]
struct Connection {
    since: Instant,
    /// When its last message has arrived.
    heard_at: Option<Instant>,
    /// Whether the operator was told of another server with the same `myid`.
    has_warned: bool,
}

/// The state that outlives the connections to a server.
#[derive(Debug)]
pub struct ElectionLink {
    /// How this server's ID compares with the other's.
    own_id: Ordering,
    interval: Millis,
    /// Only the newest unsent message is kept, because a newer vote replaces the older one.
    message: Option<Bytes>,
    connection: Option<Connection>,
    dialling_since: Option<Instant>,
    /// Until when the call back that this server has asked for may be under way.
    call_back_by: Instant,
    /// How many connections in a row have not lasted.
    short_connections: Backoff,
    heartbeats: Heartbeats,
    steps: VecDeque<LinkStep>,
}

impl ElectionLink {
    /// The time between two calls of [`ElectionLink::interval_ended`]. It stays short, because a new connection costs
    /// little, and an old one waits for TCP's back-off after a partition.
    #[must_use]
    pub fn interval(peer_timeout: Millis) -> Millis {
        (peer_timeout / 3).clamp(Millis(500), Millis(1000))
    }

    /// The link from `me` to `other`, which has no connection yet.
    #[must_use]
    pub fn new(me: Sid, other: Sid, interval: Millis) -> Self {
        Self {
            own_id: me.cmp(&other),
            interval,
            message: None,
            connection: None,
            dialling_since: None,
            call_back_by: Instant::ORIGIN,
            short_connections: Backoff::NONE,
            heartbeats: Heartbeats::default(),
            steps: VecDeque::new(),
        }
    }

    /// The next thing to do.
    pub fn poll_step(&mut self) -> Option<LinkStep> {
        self.steps.pop_front()
    }

    /// Queues a notification. `present` describes the present connection, if there is one.
    pub fn notify(&mut self, now: Instant, notification: &Notification, present: Option<Fit>) {
        let mut message = BytesMut::new();
        notification.encode(&mut message);
        self.message = Some(message.freeze());
        if self.connection.is_some() {
            self.steps.push_back(LinkStep::Send);
        }
        // A connection to another host than the entry names must not keep this server from calling the right one.
        if present.is_none_or(|fit| !fit.is_proved) {
            self.dial(now);
        }
    }

    /// The next message, with its length.
    pub const fn take_message(&mut self) -> Option<Bytes> {
        self.message.take()
    }

    /// A connection is needed.
    pub fn require(&mut self, now: Instant) {
        if self.connection.is_none() {
            self.dial(now);
        }
    }

    /// A second request for a call back would close the connection that the first has brought. The end of that connection would
    /// cause a third, and so on for ever (rule E10 of docs/internals/replication.md).
    fn dial(&mut self, now: Instant) {
        let awaits_call_back = now < self.call_back_by;
        if self.dialling_since.is_some() || awaits_call_back {
            return;
        }
        self.dialling_since = Some(now);
        self.steps.push_back(LinkStep::Dial);
    }

    /// The hello was sent on a new connection. Unless a [`LinkStep::Keep`] follows, that connection has to be closed.
    pub fn dial_succeeded(&mut self, now: Instant) {
        let dial_time = now.since(self.dialling_since.take().unwrap_or(now));
        if self.own_id == Ordering::Greater {
            self.keep(now);
        } else {
            // A local proxy accepts a connection at once, and so hides the distance. Then each call back is ended by the next
            // request, until the wait has grown enough.
            let hidden_time = self.short_connections.grow(self.interval, LASTING_INTERVALS * self.interval);
            self.call_back_by = now + CALL_BACK_PER_DIAL * dial_time + hidden_time;
        }
    }

    /// An attempt to connect has failed. The next notification causes another.
    pub fn dial_failed(&mut self) {
        self.dialling_since = None;
        // The other server may have connected meanwhile.
        if self.connection.is_none() {
            self.steps.push_back(LinkStep::Report { is_reachable: false });
        }
    }

    /// The other server has called, and has sent its hello. Unless a [`LinkStep::Keep`] follows, its connection has to be closed.
    /// `present` describes the present connection, if there is one.
    ///
    /// # Errors
    /// If the caller is a clone of this server or of the other one.
    pub fn called(&mut self, now: Instant, caller: Fit, present: Option<Fit>) -> Result<(), CallRefusal> {
        if present > Some(caller) {
            self.refuse_duplicate(now)?;
        }
        match self.own_id {
            Ordering::Equal => return Err(CallRefusal::OwnId),
            Ordering::Less => self.keep(now),
            Ordering::Greater => {
                // The caller has no connection, so it may have restarted. As with Apache, it repeats what it has sent already.
                self.disconnect();
                self.dial(now);
            }
        }
        Ok(())
    }

    /// A call does not replace a better connection that is alive. So a server behind NAT that has restarted waits until its old
    /// connection is silent.
    fn refuse_duplicate(&mut self, now: Instant) -> Result<(), CallRefusal> {
        let Some(present) = &mut self.connection else { return Ok(()) };
        let is_alive = present.heard_at.is_some_and(|at| now.since(at) < ALIVE_INTERVALS * self.interval);
        if !is_alive {
            return Ok(());
        }
        let has_settled = now.since(present.since) > SETTLING_INTERVALS * self.interval;
        let needs_warning = has_settled && !present.has_warned;
        present.has_warned |= needs_warning;
        Err(CallRefusal::Duplicate { needs_warning })
    }

    fn keep(&mut self, now: Instant) {
        self.end_connection(now);
        self.connection = Some(Connection { since: now, heard_at: None, has_warned: false });
        // It may be a vote of an earlier election. The election sends its current vote when it gets the report.
        self.message = None;
        self.heartbeats.connected();
        self.steps.push_back(LinkStep::Report { is_reachable: true });
        self.steps.push_back(LinkStep::Keep);
    }

    fn end_connection(&mut self, now: Instant) {
        match &self.connection {
            Some(ended) if now.since(ended.since) < LASTING_INTERVALS * self.interval => {
                self.short_connections.fail(now)
            }
            Some(_) => self.short_connections = Backoff::NONE,
            None => {}
        }
        self.disconnect();
    }

    /// Closes the present connection on purpose.
    pub fn disconnect(&mut self) {
        if self.connection.take().is_some() {
            self.steps.push_back(LinkStep::Close);
        }
    }

    /// The present connection has ended. After a network failure the last vote may be lost.
    pub fn lost(&mut self, now: Instant, is_network_failure: bool) {
        self.end_connection(now);
        self.steps.push_back(LinkStep::Report { is_reachable: false });
        if is_network_failure || self.message.is_some() {
            self.dial(now);
        }
    }

    /// A message has arrived on the present connection: a notification, or else a heartbeat.
    pub fn heard(&mut self, now: Instant, notification: Option<&Notification>) {
        self.heartbeats.heard(notification.is_none_or(|notification| notification.features.is_zkd()));
        if let Some(connection) = &mut self.connection {
            connection.heard_at = Some(now);
        }
    }

    /// The present connection has lasted for another interval.
    pub fn interval_ended(&mut self, now: Instant) {
        match self.heartbeats.interval_ended() {
            Beat::Skip => {}
            Beat::Close => self.lost(now, true),
            Beat::Send => {
                let mut heartbeat = BytesMut::new();
                heartbeat.buffer(Some(ELECTION_HEARTBEAT));
                self.message.get_or_insert_with(|| heartbeat.freeze());
                self.steps.push_back(LinkStep::Send);
            }
        }
    }
}

#[cfg(test)]
mod tests;
