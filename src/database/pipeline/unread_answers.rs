//! Limits the total size of the responses and events that clients leave unread. One client may have a large backlog for a
//! while, for example after many events or a long list. If all clients had one at once, the machine would run out of memory.
//!
//! Large reads wait while memory is short, and then the clients that read nothing make room. Events cannot wait: if they exceed
//! the limit, the largest backlogs go.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::Waker;

use parking_lot::Mutex;

use super::client_connection::ClientConnection;
use crate::wire::ids::ConnectionId;

/// Connections with fewer unread bytes are not counted. There can be very many of them, and usually the next write to
/// the socket sends everything.
pub const UNREAD_COUNTED_BYTES_MIN: usize = 16 << 10;

/// A client that has read nothing during this many calls of [`UnreadResponses::close_stalled`] is stalled.
const STALLED_CHECKS: u32 = 3;

/// Counts the unread bytes of the connections that have many of them.
pub struct UnreadResponses {
    /// `unreadAnswersMaxBytes`.
    max: AtomicUsize,
    total: AtomicUsize,
    /// Whether a read has waited for room since the last check.
    is_wanted: AtomicBool,
    holders: Mutex<HashMap<ConnectionId, Holder>>,
}

struct Holder {
    connection: Arc<ClientConnection>,
    bytes: usize,
    /// The number of checks since the bytes last became fewer.
    idle_checks: u32,
}

/// Omits the connections, whose own `Debug` output contains this value.
impl fmt::Debug for UnreadResponses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnreadResponses").field("max", &self.max).field("total", &self.total).finish_non_exhaustive()
    }
}

impl Default for UnreadResponses {
    fn default() -> Self {
        Self {
            max: AtomicUsize::new(usize::MAX),
            total: AtomicUsize::new(0),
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
        self.total.load(Relaxed)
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

    /// Whether there is room for a response of this size. If not, the caller asks again later.
    pub fn find_room(&self, bytes: usize) -> bool {
        let total = self.total();
        let has_room = total == 0 || total.saturating_add(bytes) <= self.response_bytes_max();
        if !has_room {
            self.is_wanted.store(true, Relaxed);
        }
        has_room
    }

    /// Closes the connections of clients that read nothing, if others wait for room. It is called once a second, without the lock
    /// of any connection.
    pub fn close_stalled(&self, wake: &mut Vec<Waker>) {
        let is_wanted = self.is_wanted.swap(false, Relaxed);
        let is_closed = |_: &ConnectionId, holder: &mut Holder| {
            holder.idle_checks = holder.idle_checks.saturating_add(1);
            is_wanted && holder.idle_checks > STALLED_CHECKS
        };
        let stalled: Vec<_> = self.holders.lock().extract_if(is_closed).map(|(_, holder)| holder).collect();
        for Holder { connection, bytes, .. } in &stalled {
            self.total.fetch_sub(*bytes, Relaxed);
            wake.extend(connection.lock().cut());
        }
        if let Some(Holder { connection, bytes, .. }) = stalled.first() {
            tracing::warn!(
                connections = stalled.len(), client = %connection.address(), bytes, limit = self.max.load(Relaxed),
                "closing the connections of clients that are not reading their responses: others wait for room below \
                 unreadAnswersMaxBytes"
            );
        }
    }

    /// Sets the unread bytes of a connection. The caller must not hold the lock of any connection, because some may
    /// have to be closed.
    pub fn set(&self, connection: &Arc<ClientConnection>, bytes: usize, wake: &mut Vec<Waker>) {
        self.count(connection, |_| bytes);
        self.close_largest(wake);
    }

    /// Sets the unread bytes of a connection if they are more than the known ones. `bytes` does not include what is
    /// already being written to the socket.
    pub(super) fn raise(&self, connection: &Arc<ClientConnection>, bytes: usize, wake: &mut Vec<Waker>) {
        if bytes >= UNREAD_COUNTED_BYTES_MIN {
            self.count(connection, |known| known.max(bytes));
            self.close_largest(wake);
        }
    }

    /// Removes a connection from the count.
    pub fn forget(&self, connection: ConnectionId) {
        if self.total() > 0
            && let Some(holder) = self.holders.lock().remove(&connection)
        {
            self.total.fetch_sub(holder.bytes, Relaxed);
        }
    }

    fn count(&self, connection: &Arc<ClientConnection>, bytes: impl FnOnce(usize) -> usize) {
        let mut holders = self.holders.lock();
        let holder = holders.entry(connection.id).or_insert_with(|| Holder {
            connection: Arc::clone(connection),
            bytes: 0,
            idle_checks: 0,
        });
        let before = holder.bytes;
        holder.bytes = bytes(before);
        if holder.bytes < before {
            holder.idle_checks = 0;
        }
        // Changed under the lock, so that the total never becomes smaller than the amounts that are subtracted later.
        self.total.fetch_add(holder.bytes, Relaxed);
        self.total.fetch_sub(before, Relaxed);
    }

    /// If the limit is exceeded, closes the connections with the most unread bytes, until an eighth of the limit is
    /// free.
    fn close_largest(&self, wake: &mut Vec<Waker>) {
        let max = self.max.load(Relaxed);
        if self.total() <= max {
            return;
        }
        let closed = self.take_largest(max - max / 8);
        for Holder { connection, bytes, .. } in &closed {
            tracing::debug!(client = %connection.address(), bytes, "closing a connection with many unread bytes");
            wake.extend(connection.lock().cut());
        }
        if let Some(most) = closed.first() {
            tracing::warn!(
                limit = max,
                connections = closed.len(),
                bytes = closed.iter().map(|holder| holder.bytes).sum::<usize>(),
                largest = %most.connection.address(),
                "unread responses exceed unreadAnswersMaxBytes: closing the connections with the largest backlog; find out \
                 why these clients are not reading, or raise the limit if there is enough memory"
            );
        }
    }

    fn take_largest(&self, enough: usize) -> Vec<Holder> {
        let mut holders = self.holders.lock();
        let mut by_size: Vec<_> = holders.iter().map(|(id, holder)| (holder.bytes, *id)).collect();
        by_size.sort_unstable_by(|one, other| other.cmp(one));
        let mut taken = Vec::new();
        for (bytes, id) in by_size {
            if self.total() <= enough {
                break;
            }
            self.total.fetch_sub(bytes, Relaxed);
            taken.extend(holders.remove(&id));
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::pipeline::{ConnectionPhase, ServerStatistics};

    fn connection(id: u64) -> Arc<ClientConnection> {
        ClientConnection::new(ConnectionId(id), ([127, 0, 0, 1], 1).into(), 0, Arc::new(ServerStatistics::default()))
    }

    #[test]
    fn a_client_that_reads_nothing_is_closed_only_when_another_waits() {
        let (unread, [slow, stalled], mut wake) = (UnreadResponses::default(), [1, 2].map(connection), Vec::new());
        unread.limit(400_000);
        unread.set(&stalled, 100_000, &mut wake);
        let mut second = |left: usize| {
            unread.set(&slow, left, &mut wake);
            unread.close_stalled(&mut wake);
            [&slow, &stalled].map(|connection| connection.lock().is_cut())
        };
        assert!((0..10).all(|read| second(200_000 - read) == [false, false]));
        assert!(!unread.find_room(50_000));
        assert_eq!(second(190_000), [false, true]);
        assert!(unread.find_room(50_000));
    }

    #[test]
    fn connections_with_the_most_unread_bytes_are_closed_above_the_limit() {
        let (unread, connections, mut wake) = (UnreadResponses::default(), [1, 2, 3, 4].map(connection), Vec::new());
        unread.limit(100 * UNREAD_COUNTED_BYTES_MIN);
        let closed = || connections.each_ref().map(|connection| connection.lock().phase() == ConnectionPhase::Closing);
        for (connection, share) in connections.iter().zip([20, 40, 30, 10]) {
            unread.raise(connection, share * UNREAD_COUNTED_BYTES_MIN, &mut wake);
        }
        assert_eq!((unread.total(), closed()), (100 * UNREAD_COUNTED_BYTES_MIN, [false; 4]));
        unread.raise(&connections[3], 5 * UNREAD_COUNTED_BYTES_MIN, &mut wake);
        assert_eq!(unread.total(), 100 * UNREAD_COUNTED_BYTES_MIN, "a smaller number changes nothing");
        unread.set(&connections[3], 11 * UNREAD_COUNTED_BYTES_MIN, &mut wake);
        assert_eq!((unread.total(), closed()), (61 * UNREAD_COUNTED_BYTES_MIN, [false, true, false, false]));
        unread.forget(connections[1].id);
        unread.forget(connections[0].id);
        assert_eq!(unread.total(), 41 * UNREAD_COUNTED_BYTES_MIN);
    }
}
