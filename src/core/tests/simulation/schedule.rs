//! The schedule of a run: events ordered by their time, and by their creation if the times are equal.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use zkd_core::replication::peer::LearnerPort;
use zkd_core::wire::ids::{LinkId, Sid};

use super::network::Chunk;
use super::support::environment::{ConnId, Work};

/// Simulated time since the beginning, in microseconds.
pub(crate) type Us = u64;

/// Milliseconds as simulated time.
pub(crate) const fn ms(ms: u64) -> Us {
    ms * 1000
}

/// The purpose of a new connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// To exchange votes.
    Election,
    /// To follow a leader: the learner's id for the connection, the leader and its port.
    Follow(LinkId, Sid, LearnerPort),
    /// As a client.
    Client,
}

/// A future event. `node` is a machine, and `boot` identifies its process: an event for an earlier process is
/// dropped.
#[derive(Debug)]
pub(crate) enum Event {
    /// Bytes, or the end of the stream, arrive at the other end.
    Deliver { conn: ConnId, from_end: usize, chunk: Chunk },
    /// The bytes that a partition held back arrive.
    Release { conn: ConnId, from_end: usize },
    /// One end gives up on a connection.
    Broken { conn: ConnId, end: usize },
    /// A connection request has reached the other machine.
    Dialled { from: usize, boot: u32, to: usize, purpose: Purpose },
    /// The TLS handshake after it has ended.
    Secured { from: usize, boot: u32, to: usize, purpose: Purpose },
    /// Packets for a learner that lags leave their queue.
    Dequeue { conn: ConnId },
    /// A connection request has failed.
    DialFailed { from: usize, boot: u32, to: usize, purpose: Purpose },
    /// A server handles the inputs in its inbox.
    Step { node: usize, boot: u32 },
    /// Disk work is complete.
    Work { node: usize, boot: u32, work: Work },
    /// An election connection has lasted for another interval between heartbeats.
    ElectionInterval { conn: ConnId, end: usize },
    /// The election port sends its newest message to another server.
    Notify { node: usize, boot: u32, to: usize },
    /// A client acts.
    Client { client: usize },
    /// A server is started.
    Start { node: usize },
    /// An operator gives a server new server lines, and restarts it.
    NewLines { node: usize },
    /// An operator moves the leader, changes a card, or closes a session.
    Operator,
    /// The oracle of two voters answers.
    Oracle,
    /// A follower is taken down until the faults end.
    Maintenance,
    /// A paused server continues.
    Resume { node: usize },
    /// A server checks its files.
    Scrub { node: usize },
    /// A learner's link breaks, and will do so `left` more times.
    Flap { node: usize, left: u32 },
    /// Check that the locks of dead clients are freed in time.
    CheckLocks,
    /// A fault ends.
    FaultEnds(FaultEnd),
    /// A fault begins.
    Fault,
    /// Check whether the phase has reached its goal.
    Check,
}

/// Faults that end by themselves.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultEnd {
    /// All partitions.
    Partition,
    /// Slow links.
    Slow,
    /// A learner's lag.
    Lag,
    /// A stalled disk.
    Stall(usize),
    /// A full disk.
    Full(usize),
    /// A foreign directory.
    Foreign,
}

struct Entry<E> {
    at: Us,
    number: u64,
    event: E,
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Entry<E> {}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

/// All future events.
pub(crate) struct Schedule<E = Event> {
    heap: BinaryHeap<Entry<E>>,
    number: u64,
}

impl<E> Default for Schedule<E> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), number: 0 }
    }
}

impl<E> Schedule<E> {
    /// Adds an event.
    pub(crate) fn at(&mut self, at: Us, event: E) {
        self.number += 1;
        self.heap.push(Entry { at, number: self.number, event });
    }

    /// The next event and its time.
    pub(crate) fn pop(&mut self) -> Option<(Us, E)> {
        self.heap.pop().map(|entry| (entry.at, entry.event))
    }

    /// Like [`Self::pop`], unless the next event is later than `until`.
    pub(crate) fn pop_until(&mut self, until: Us) -> Option<(Us, E)> {
        if self.heap.peek()?.at <= until { self.pop() } else { None }
    }
}
