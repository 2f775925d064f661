//! Limits the bytes of writes in flight. Txns are logged and replicated in order, so a small write waits for all bytes before it.
//!
//! The window has to cover what disk and network carry in one round trip, or throughput suffers. More only adds to the wait. So
//! it grows while writes take little longer than the fastest one has, and shrinks otherwise.

/// How much longer than the fastest write the others may take before the window shrinks, ms.
const QUEUEING_MS_MAX: u64 = 10;
/// After this time without a response the fastest write is forgotten, ms: the leader or its disk may be another one.
const PAUSE_MS: u64 = 1000;

#[derive(Debug)]
pub(super) struct WriteWindow {
    bytes_min: usize,
    bytes_max: usize,
    fastest_ms: u64,
    last_response_ms: u64,
}

impl WriteWindow {
    pub(super) fn new(bytes_min: usize, bytes_max: usize) -> Self {
        Self { bytes_min, bytes_max: bytes_max.max(bytes_min), fastest_ms: u64::MAX, last_response_ms: 0 }
    }

    /// The size of the window after writes of `bytes` were answered in `took_ms`.
    pub(super) fn next_size(&mut self, (size, used): (usize, usize), bytes: usize, took_ms: u64, now_ms: u64) -> usize {
        let was_paused = now_ms > std::mem::replace(&mut self.last_response_ms, now_ms) + PAUSE_MS;
        self.fastest_ms = if was_paused { took_ms } else { took_ms.min(self.fastest_ms) };
        if took_ms > self.fastest_ms + QUEUEING_MS_MAX {
            size.saturating_sub(bytes / 2).max(self.bytes_min)
        } else if used > size / 2 {
            (size + bytes / 2).min(self.bytes_max)
        } else {
            size
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after many writes through a path with this round trip and this many bytes per ms.
    fn settled(round_trip_ms: usize, bytes_per_ms: usize) -> usize {
        let mut window = WriteWindow::new(1280 << 10, 64 << 20);
        (0..1000).fold(window.bytes_min, |size, _| {
            window.next_size((size, size), 512 << 10, round_trip_ms.max(size / bytes_per_ms) as u64, 0)
        })
    }

    #[test]
    fn the_window_covers_a_round_trip_and_little_more() {
        assert!((10_000_000..12_000_000).contains(&settled(100, 100_000)), "{}", settled(100, 100_000));
        assert!(settled(1, 100_000) < 3_000_000, "{}", settled(1, 100_000));
        assert_eq!(settled(1000, 1 << 20), 64 << 20, "memory is the limit");
    }
}
