//! Keeps the bytes that an urgent packet cannot overtake to what the connection carries in a moment.
//!
//! Those are the kernel's queue, and the packets that are being written. A fixed size would cost a fast link many system calls,
//! or a thin one seconds, and its clients their leases.

use std::sync::Arc;
use std::time::{Duration, Instant};

use socket2::Socket;

/// The limit is about what was sent in this time.
const MOMENT: Duration = Duration::from_millis(50);
const BYTES_MIN: usize = 4 << 10;
/// A larger queue would not make a link faster.
const BYTES_MAX: usize = 128 << 10;

/// The limit of one connection.
pub(super) struct QueueLimit {
    /// `None` on a connection without urgent packets.
    socket: Option<Arc<Socket>>,
    bytes: usize,
    counted_since: Instant,
    counted_bytes: usize,
}

impl QueueLimit {
    pub(super) fn new(socket: Option<Arc<Socket>>) -> Self {
        let limit = Self { socket, bytes: BYTES_MAX, counted_since: Instant::now(), counted_bytes: 0 };
        limit.apply();
        limit
    }

    /// How many bytes to write at a time, unless a single packet is longer.
    pub(super) const fn part_bytes(&self) -> usize {
        2 * self.bytes
    }

    /// The socket has taken these bytes.
    pub(super) fn note_written(&mut self, bytes: usize) {
        if self.socket.is_none() {
            return;
        }
        self.counted_bytes += bytes;
        let elapsed = self.counted_since.elapsed();
        if elapsed < 2 * MOMENT && self.counted_bytes < 2 * BYTES_MAX {
            return;
        }
        let fitting = fitting_limit(std::mem::take(&mut self.counted_bytes), elapsed);
        self.counted_since += elapsed;
        if std::mem::replace(&mut self.bytes, fitting) != fitting {
            self.apply();
        }
    }

    fn apply(&self) {
        if let Some(socket) = &self.socket {
            crate::platform::limit_unsent(socket, self.bytes as u32);
        }
    }
}

/// The limit for a connection that has carried `bytes` in `elapsed`. As a power of two, it rarely changes.
fn fitting_limit(bytes: usize, elapsed: Duration) -> usize {
    let in_a_moment = bytes as u128 * MOMENT.as_micros() / elapsed.as_micros().max(1);
    (in_a_moment.min(BYTES_MAX as u128) as usize).max(BYTES_MIN).next_power_of_two()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_throughput() {
        let at = |bytes_per_second| fitting_limit(bytes_per_second, Duration::from_secs(1));
        assert_eq!([at(0), at(60_000), at(1_000_000), at(100_000_000)], [BYTES_MIN, BYTES_MIN, 64 << 10, BYTES_MAX]);
        assert_eq!(fitting_limit(1, Duration::ZERO), 64 << 10);
    }
}
