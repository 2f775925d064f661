//! Limits the bytes of writes in flight. Txns are logged and replicated in order, so a small write waits for all bytes before it.
//!
//! The window has to cover what disk and network carry in one round trip, or throughput suffers. More only adds to the wait. So
//! it grows while writes take little longer than the fastest one has, and shrinks otherwise. A write also waits for the flush that
//! is running. A smaller window would not shorten that wait, so it does not count as a queue.

use crate::time::{Instant, Millis};

/// How much longer than the fastest write the others may take before the window shrinks.
const QUEUEING_MAX: Millis = Millis(10);
/// A disk moves no bytes while it waits for a flush, so it needs a window whose bytes take this many times as long, up to [`TRANSFER_MAX`].
const TRANSFER_FLUSHES: u64 = 4;
const TRANSFER_MAX: Millis = Millis(40);
/// After this time without a response the fastest write is forgotten: the leader or its disk may be another one.
const PAUSE: Millis = Millis(1000);

#[derive(Debug)]
pub(super) struct WriteWindow {
    bytes_min: usize,
    bytes_max: usize,
    /// The shortest latency of a write since the last pause, which is taken for the round trip.
    fastest: Millis,
    last_response_at: Option<Instant>,
    /// The time that a flush of this server's log takes whatever its size. It stands for the other members' too.
    pub(super) flush_latency: Millis,
}

impl WriteWindow {
    pub(super) fn new(bytes_min: usize, bytes_max: usize) -> Self {
        Self {
            bytes_min,
            bytes_max: bytes_max.max(bytes_min),
            fastest: Millis::MAX,
            last_response_at: None,
            flush_latency: Millis::ZERO,
        }
    }

    /// The size of the window after writes of `bytes` were answered in `took`. Until now it had `size`, of which `used` is in flight.
    pub(super) fn next_size(&mut self, size: usize, used: usize, bytes: usize, took: Millis, now: Instant) -> usize {
        let was_paused = self.last_response_at.is_none_or(|last| now > last + PAUSE);
        self.last_response_at = Some(now);
        self.fastest = if was_paused { took } else { took.min(self.fastest) };
        if took > self.latency_max() {
            size.saturating_sub(bytes / 2).max(self.bytes_min)
        } else if used > size / 2 {
            // Each round takes a flush or two, so a slow disk must need few of them.
            let growth = if self.flush_latency > QUEUEING_MAX { bytes } else { bytes / 2 };
            (size + growth).min(self.bytes_max)
        } else {
            size
        }
    }

    /// A write that takes longer than this has waited in a queue that a smaller window would shorten.
    fn latency_max(&self) -> Millis {
        let flush = self.flush_latency;
        let round_trip = self.fastest.max(flush);
        let transfer = (TRANSFER_FLUSHES * flush).min(TRANSFER_MAX).max(flush / 2);
        let tolerance = (flush + transfer).max(QUEUEING_MAX);
        round_trip + tolerance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after many writes through a path with this round trip and this many bytes per ms.
    fn settled(round_trip_ms: usize, bytes_per_ms: usize) -> usize {
        let mut window = WriteWindow::new(1280 << 10, 64 << 20);
        (0..1000).fold(window.bytes_min, |size, _| {
            let took = Millis(round_trip_ms.max(size / bytes_per_ms) as u64);
            window.next_size(size, size, 512 << 10, took, Instant::ORIGIN)
        })
    }

    /// The window after many writes to a disk with this latency. A write waits for the running flush and for its own.
    fn settled_on_disk(flush_ms: usize, bytes_per_ms: usize) -> usize {
        let mut window =
            WriteWindow { flush_latency: Millis(flush_ms as u64), ..WriteWindow::new(1280 << 10, 64 << 20) };
        window.next_size(0, 0, 0, Millis(flush_ms as u64), Instant::ORIGIN);
        (0..1000).fold(window.bytes_min, |size, _| {
            let took = Millis((2 * flush_ms + size / bytes_per_ms) as u64);
            window.next_size(size, size, 128 << 10, took, Instant::ORIGIN)
        })
    }

    #[test]
    fn the_window_grows_on_a_disk_with_latency_but_not_on_one_without_bandwidth() {
        assert!((20_000_000..21_000_000).contains(&settled_on_disk(10, 500_000)), "{}", settled_on_disk(10, 500_000));
        assert_eq!(settled_on_disk(400, 500_000), 64 << 20);
        assert_eq!([1, 10, 50].map(|flush_ms| settled_on_disk(flush_ms, 20_000)), [1280 << 10; 3]);
    }

    #[test]
    fn the_window_covers_a_round_trip_and_little_more() {
        assert!((10_000_000..12_000_000).contains(&settled(100, 100_000)), "{}", settled(100, 100_000));
        assert!(settled(1, 100_000) < 3_000_000, "{}", settled(1, 100_000));
        assert_eq!(settled(1000, 1 << 20), 64 << 20, "memory is the limit");
    }
}
