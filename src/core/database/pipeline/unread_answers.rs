//! Limits the total size of the responses and events that clients leave unread. One client may have a large backlog for a
//! while, for example after many events or a long list. If all clients had one at once, the machine would run out of memory.
//!
//! While memory is short, equal responses and events are stored once, other large reads wait, and the clients that read nothing
//! make room. Events cannot wait: if they still exceed the limit, the largest backlogs go.
//!
//! One response at a time may be longer than the limit. Otherwise the children of a leak could not be listed and deleted, because
//! the limit is lowest when the tree is full.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::Waker;

use parking_lot::Mutex;
use tracing::{debug, warn};

use super::client_connection::{ClientConnection, UnsentMemory};
use super::shared_output::SharedOutput;
use crate::wire::ids::ConnectionId;

/// Fewer unread bytes are a part of the memory for connections, and are not counted again.
pub const UNREAD_COUNTED_BYTES_MIN: usize = 1 << 10;
/// A response of this size waits for room sooner than a smaller one. It is also counted before the socket has refused it.
pub const LARGE_RESPONSE_BYTES: usize = 16 << 10;

/// A client that has read nothing during this many calls of [`UnreadResponses::close_stalled`] is stalled.
const STALLED_CHECKS: u32 = 3;

/// Counts the unread bytes of the connections.
pub struct UnreadResponses {
    /// `unreadAnswersMaxBytes`.
    max: AtomicUsize,
    /// The bytes that the counted connections have for themselves.
    own: AtomicUsize,
    pub(super) shared: SharedOutput,
    /// What is left of the oversized response, bytes.
    oversized: AtomicUsize,
    /// Whether a read has waited for room since the last check.
    is_wanted: AtomicBool,
    holders: Mutex<HashMap<ConnectionId, Holder>>,
}

/// A connection whose unread bytes are counted.
struct Holder {
    connection: Arc<ClientConnection>,
    memory: UnsentMemory,
    /// The number of checks since the client has last read anything.
    idle_checks: u32,
    /// The size of its response that is longer than the limit allows, or 0. At most one holder has such a response.
    oversized: usize,
}

/// The order in which connections are closed: the greatest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ClosingRank {
    is_stalled: bool,
    bytes: usize,
    id: ConnectionId,
}

impl Holder {
    fn new(connection: &Arc<ClientConnection>) -> Self {
        Self { connection: Arc::clone(connection), memory: UnsentMemory::default(), idle_checks: 0, oversized: 0 }
    }

    /// Its bytes that do not count against the limit.
    fn exempt_bytes(&self) -> usize {
        if self.is_stalled() { 0 } else { self.oversized.min(self.memory.bytes()) }
    }

    const fn is_stalled(&self) -> bool {
        self.idle_checks > STALLED_CHECKS
    }

    fn rank(&self) -> ClosingRank {
        ClosingRank {
            is_stalled: self.is_stalled(),
            bytes: self.memory.bytes() - self.exempt_bytes(),
            id: self.connection.id,
        }
    }
}

impl UnsentMemory {
    /// Own and shared bytes together.
    #[must_use]
    pub const fn bytes(self) -> usize {
        self.own + self.shared
    }
}

/// Omits the connections, whose own `Debug` output contains this value.
impl fmt::Debug for UnreadResponses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnreadResponses").field("max", &self.max).field("total", &self.total()).finish_non_exhaustive()
    }
}

impl Default for UnreadResponses {
    fn default() -> Self {
        Self {
            max: AtomicUsize::new(usize::MAX),
            own: AtomicUsize::new(0),
            shared: SharedOutput::default(),
            oversized: AtomicUsize::new(0),
            is_wanted: AtomicBool::new(false),
            holders: Mutex::default(),
        }
    }
}

impl UnreadResponses {
    /// Sets the limit.
    pub fn limit(&self, bytes: usize) {
        self.max.store(bytes, Relaxed);
    }

    /// The unread bytes of the counted connections.
    #[must_use]
    pub fn total(&self) -> usize {
        self.own.load(Relaxed) + self.shared.total()
    }

    /// The size of the largest response for which there can be room, bytes. The rest is for events.
    #[must_use]
    pub fn response_bytes_max(&self) -> usize {
        self.max.load(Relaxed) / 4 * 3
    }

    /// Whether a read may have to wait for room.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.total() > self.max.load(Relaxed) / 4
    }

    /// Whether there is room for a response of this size. A read that is overdue gets half of the room for events too, so that slow
    /// readers cannot keep it waiting.
    pub(super) fn has_room(&self, bytes: usize, is_overdue: bool) -> bool {
        let total = self.total();
        if bytes < LARGE_RESPONSE_BYTES {
            return is_overdue || bytes < UNREAD_COUNTED_BYTES_MIN || self.has_room_for_small(total);
        }
        let overdraft = if is_overdue { self.max.load(Relaxed) / 8 } else { 0 };
        let max = self.response_bytes_max() + overdraft;
        // An oversized response never fits, and a busy server is seldom without any unread one.
        let is_alone = total == 0 || is_overdue && !self.is_tight();
        is_alone || total.saturating_add(bytes) <= max
    }

    /// Large responses never take all the room, so small ones seldom wait unless thousands of clients leave them unread.
    fn has_room_for_small(&self, total: usize) -> bool {
        let max = self.max.load(Relaxed);
        total.saturating_sub(self.oversized.load(Relaxed)) <= max - max / 16
    }

    /// Whether there is room for a response of this size. If not, stalled clients are to make room, and the caller asks again later.
    pub fn find_room(&self, bytes: usize, is_overdue: bool) -> bool {
        let has_room = self.has_room(bytes, is_overdue);
        if !has_room {
            self.is_wanted.store(true, Relaxed);
        }
        has_room
    }

    /// Closes the connections of clients that read nothing, if others wait for room. It is called once a second, without the lock
    /// of any connection.
    pub fn close_stalled(&self, wake: &mut Vec<Waker>) {
        self.shared.forget_sent_records();
        let is_wanted = self.is_wanted.swap(false, Relaxed);
        let mut stalled = Vec::new();
        let mut holders = self.holders.lock();
        for holder in holders.values_mut() {
            holder.idle_checks = holder.idle_checks.saturating_add(1);
        }
        if is_wanted {
            // A client with a small backlog may only be waiting for a leader. It stays unless such backlogs are the shortage.
            let small: usize =
                holders.values().map(|holder| holder.memory.own).filter(|own| *own < LARGE_RESPONSE_BYTES).sum();
            let bytes_min =
                if small > self.max.load(Relaxed) / 8 { UNREAD_COUNTED_BYTES_MIN } else { LARGE_RESPONSE_BYTES };
            let makes_room = |holder: &Holder| holder.is_stalled() && holder.memory.bytes() >= bytes_min;
            stalled = holders.extract_if(|_, holder| makes_room(holder)).map(|(_, holder)| holder).collect();
        }
        drop(holders);
        for holder in &stalled {
            self.subtract(holder);
            wake.extend(holder.connection.lock().abort());
        }
        if let Some(Holder { connection, memory, .. }) = stalled.first() {
            warn!(
                connections = stalled.len(), client = %connection.address(), bytes = memory.bytes(), limit = self.max.load(Relaxed),
                "closing the connections of clients that are not reading their responses: other clients are waiting, \
                 because unread responses are limited by unreadAnswersMaxBytes"
            );
        }
    }

    /// Sets the unread bytes of a connection. The caller must not hold the lock of any connection, because some may
    /// have to be closed.
    pub fn set(&self, connection: &Arc<ClientConnection>, memory: UnsentMemory, has_read: bool, wake: &mut Vec<Waker>) {
        self.count(connection, has_read, |_| memory);
        self.close_largest(wake);
    }

    /// Sets the unread bytes of a connection if they are more than the known ones. `memory` does not include what is
    /// already being written to the socket.
    #[inline]
    pub(super) fn raise(&self, connection: &Arc<ClientConnection>, memory: UnsentMemory, wake: &mut Vec<Waker>) {
        if memory.own >= LARGE_RESPONSE_BYTES {
            self.count(connection, false, |known| UnsentMemory { own: known.own.max(memory.own), ..memory });
            self.close_largest(wake);
        }
    }

    /// Notes a response of this size in a connection's output, before it is counted.
    pub(super) fn note_response(&self, connection: &Arc<ClientConnection>, bytes: usize) {
        if bytes <= self.response_bytes_max() {
            return;
        }
        let mut holders = self.holders.lock();
        if holders.iter().all(|(id, holder)| holder.oversized == 0 || *id == connection.id) {
            let holder = holders.entry(connection.id).or_insert_with(|| Holder::new(connection));
            self.set_oversized(holder, bytes);
        }
    }

    /// Removes a connection from the count.
    pub fn forget(&self, connection: ConnectionId) {
        if let Some(holder) = self.holders.lock().remove(&connection) {
            self.subtract(&holder);
        }
    }

    fn subtract(&self, removed: &Holder) {
        self.own.fetch_sub(removed.memory.own, Relaxed);
        self.oversized.fetch_sub(removed.oversized, Relaxed);
    }

    fn set_oversized(&self, holder: &mut Holder, bytes: usize) {
        let before = std::mem::replace(&mut holder.oversized, bytes);
        self.oversized.fetch_add(bytes.wrapping_sub(before), Relaxed);
    }

    /// Replaces the count of a connection with what `memory` makes of the known one. `has_read` says whether its client has taken
    /// output since the last call.
    fn count(
        &self,
        connection: &Arc<ClientConnection>,
        has_read: bool,
        memory: impl FnOnce(UnsentMemory) -> UnsentMemory,
    ) {
        let mut holders = self.holders.lock();
        let holder = holders.entry(connection.id).or_insert_with(|| Holder::new(connection));
        let before = holder.memory;
        holder.memory = memory(before);
        if holder.memory.own < UNREAD_COUNTED_BYTES_MIN {
            holder.memory.own = 0;
        }
        if holder.memory.bytes() < before.bytes() {
            self.set_oversized(holder, holder.oversized.min(holder.memory.bytes()));
        }
        if has_read {
            holder.idle_checks = 0;
        }
        // One step under the lock, so that no other thread sees the connection counted twice.
        self.own.fetch_add(holder.memory.own.wrapping_sub(before.own), Relaxed);
    }

    /// If the limit is exceeded, closes connections until an eighth of it is free: first those of stalled clients, and then
    /// those with the most unread bytes.
    fn close_largest(&self, wake: &mut Vec<Waker>) {
        let max = self.max.load(Relaxed);
        let total = self.total();
        if total <= max {
            return;
        }
        let holders = self.holders.lock();
        let exempt: usize = holders.values().map(Holder::exempt_bytes).sum();
        if total <= max.saturating_add(exempt) {
            return;
        }
        let mut ranked: Vec<_> =
            holders.values().map(|holder| (holder.rank(), Arc::clone(&holder.connection))).collect();
        drop(holders);
        ranked.sort_unstable_by_key(|(rank, _)| Reverse(*rank));
        let mut connections = 0;
        let target = (max - max / 8).saturating_add(exempt);
        for (ClosingRank { bytes, id, .. }, connection) in &ranked {
            if self.total() <= target {
                break;
            }
            debug!(client = %connection.address(), bytes, "closing a connection with many unread bytes");
            wake.extend(connection.lock().abort());
            self.forget(*id);
            connections += 1;
        }
        if let Some((_, first)) = ranked[..connections].first() {
            warn!(
                limit = max,
                connections,
                bytes = total.saturating_sub(self.total()),
                largest = %first.address(),
                "unread responses exceed unreadAnswersMaxBytes: closing the connections with the largest backlog; find out \
                 why these clients are not reading, or raise the limit if there is enough memory"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::pipeline::{ConnectionPhase, ServerStatistics};
    use crate::time::WallTime;

    fn own(own: usize) -> UnsentMemory {
        UnsentMemory { own, shared: 0 }
    }

    fn connection(id: u64) -> Arc<ClientConnection> {
        ClientConnection::new(
            ConnectionId(id),
            ([127, 0, 0, 1], 1).into(),
            WallTime::UNIX_EPOCH,
            Arc::new(ServerStatistics::default()),
        )
    }

    #[test]
    fn a_client_that_reads_nothing_is_closed_only_when_another_waits() {
        let unread = UnreadResponses::default();
        let [slow, stalled] = [1, 2].map(connection);
        let mut wake = Vec::new();
        unread.limit(400_000);
        unread.set(&stalled, own(100_000), false, &mut wake);
        let mut second = |left: usize| {
            unread.set(&slow, own(left), true, &mut wake);
            unread.close_stalled(&mut wake);
            [&slow, &stalled].map(|connection| connection.lock().is_aborted())
        };
        assert!((0..10).all(|read| second(199_990 + read) == [false, false]));
        assert!(!unread.find_room(50_000, false));
        assert_eq!(second(190_000), [false, true]);
        assert!(unread.find_room(50_000, false));
    }

    #[test]
    fn many_small_backlogs_stop_small_reads_until_their_stalled_clients_are_closed() {
        let unread = UnreadResponses::default();
        let mut wake = Vec::new();
        unread.limit(400_000);
        let pinging = connection(0);
        unread.set(&pinging, own(20), false, &mut wake);
        let mut stalled = Vec::new();
        while stalled.len() < 1000 && unread.find_room(5000, false) {
            stalled.push(connection(stalled.len() as u64 + 1));
            unread.set(stalled.last().expect("pushed"), own(5000), false, &mut wake);
        }
        assert_eq!((stalled.len(), unread.total()), (76, 380_000));
        assert!(unread.has_room(100, false), "pings and locks go on");
        for _ in 0..=STALLED_CHECKS {
            assert!(!unread.find_room(5000, false));
            unread.close_stalled(&mut wake);
        }
        assert!(stalled.iter().all(|connection| connection.lock().is_aborted()) && !pinging.lock().is_aborted());
        assert_eq!(unread.total(), 0);
    }

    #[test]
    fn a_small_backlog_is_not_closed_for_a_shortage_that_large_ones_cause() {
        let unread = UnreadResponses::default();
        let [small, large] = [1, 2].map(connection);
        let mut wake = Vec::new();
        unread.limit(400_000);
        unread.set(&small, own(5000), false, &mut wake);
        unread.set(&large, own(290_000), false, &mut wake);
        for _ in 0..=STALLED_CHECKS {
            assert!(!unread.find_room(50_000, false));
            unread.close_stalled(&mut wake);
        }
        assert_eq!([&small, &large].map(|connection| connection.lock().is_aborted()), [false, true]);
    }

    #[test]
    fn one_response_may_exceed_the_limit_while_its_client_reads() {
        let unread = UnreadResponses::default();
        let [first, second, small] = [1, 2, 3].map(connection);
        let closed = || [&first, &second, &small].map(|connection| connection.lock().is_aborted());
        let mut wake = Vec::new();
        unread.limit(400_000);
        unread.set(&small, own(50_000), true, &mut wake);
        assert!(!unread.has_room(2_000_000, false) && unread.has_room(2_000_000, true));
        for connection in [&first, &second] {
            unread.note_response(connection, 2_000_000);
            unread.set(connection, own(2_000_000), true, &mut wake);
        }
        assert_eq!(closed(), [false, true, false]);
        assert!(!unread.has_room(2_000_000, true));
        assert!(unread.has_room(5000, false), "small reads do not wait for it");
        (0..=STALLED_CHECKS).for_each(|_| unread.close_stalled(&mut wake));
        unread.set(&small, own(40_000), true, &mut wake);
        assert_eq!(closed(), [true, true, false]);
    }

    #[test]
    fn connections_with_the_most_unread_bytes_are_closed_above_the_limit() {
        let unread = UnreadResponses::default();
        let connections = [1, 2, 3, 4].map(connection);
        let mut wake = Vec::new();
        unread.limit(100 * LARGE_RESPONSE_BYTES);
        let closed = || connections.each_ref().map(|connection| connection.lock().phase() == ConnectionPhase::Closing);
        for (connection, share) in connections.iter().zip([20, 40, 30, 10]) {
            unread.raise(connection, own(share * LARGE_RESPONSE_BYTES), &mut wake);
        }
        assert_eq!((unread.total(), closed()), (100 * LARGE_RESPONSE_BYTES, [false; 4]));
        unread.raise(&connections[3], own(5 * LARGE_RESPONSE_BYTES), &mut wake);
        assert_eq!(unread.total(), 100 * LARGE_RESPONSE_BYTES, "a smaller number changes nothing");
        unread.set(&connections[3], own(11 * LARGE_RESPONSE_BYTES), false, &mut wake);
        assert_eq!((unread.total(), closed()), (61 * LARGE_RESPONSE_BYTES, [false, true, false, false]));
        unread.forget(connections[1].id);
        unread.forget(connections[0].id);
        assert_eq!(unread.total(), 41 * LARGE_RESPONSE_BYTES);
    }
}
