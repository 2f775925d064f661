//! Limits the bytes of writes in flight. Txns are logged and replicated in order, so a small write waits for all bytes before it.
//!
//! The window has to cover what disk and network carry in one round trip, or throughput suffers. More only adds to the wait. So
//! it grows while writes take little longer than the fastest one has, and shrinks otherwise.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The smallest window, bytes. It has room for two writes of 512 KiB, so that one is received while the other is flushed.
const WINDOW_BYTES_MIN: usize = 1280 << 10;
/// How much longer than the fastest write the others may take before the window shrinks.
const QUEUEING_MAX: Duration = Duration::from_millis(10);
/// After this time without a response the fastest write is forgotten: the leader or its disk may be another one.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(in crate::net) struct WriteWindow {
    /// One for each free byte.
    permits: Arc<Semaphore>,
    size: Mutex<WindowSize>,
}

#[derive(Debug)]
struct WindowSize {
    bytes: usize,
    bytes_max: usize,
    fastest: Duration,
    last_response: Instant,
}

impl WindowSize {
    /// Writes of `bytes` are answered after `took`. Returns by how many bytes the window has changed.
    fn adapt(&mut self, bytes: usize, (now, took): (Instant, Duration), free: usize) -> isize {
        let was_paused = now.duration_since(std::mem::replace(&mut self.last_response, now)) > PAUSE;
        self.fastest = if was_paused { took } else { took.min(self.fastest) };
        let before = self.bytes;
        if took > self.fastest + QUEUEING_MAX {
            self.bytes = self.bytes.saturating_sub(bytes / 2).max(WINDOW_BYTES_MIN);
        } else if free < self.bytes / 2 {
            self.bytes = (self.bytes + bytes / 2).min(self.bytes_max);
        }
        self.bytes.cast_signed() - before.cast_signed()
    }
}

/// A connection's part of the window.
#[derive(Debug)]
pub(in crate::net) struct WriteTurn {
    window: Arc<WriteWindow>,
    permit: Option<OwnedSemaphorePermit>,
    /// When its writes were passed on.
    began: Option<Instant>,
}

impl WriteWindow {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        let (bytes, bytes_max) = (WINDOW_BYTES_MIN, bytes_max.max(WINDOW_BYTES_MIN));
        let size = Mutex::new(WindowSize { bytes, bytes_max, fastest: Duration::MAX, last_response: Instant::now() });
        Arc::new(Self { permits: Arc::new(Semaphore::new(bytes)), size })
    }

    /// A turn for `bytes`, if there is room and no connection waits.
    pub(in crate::net) fn try_turn(self: &Arc<Self>, bytes: usize) -> Option<WriteTurn> {
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(permits(bytes)).ok()?;
        Some(WriteTurn { window: Arc::clone(self), permit: Some(permit), began: None })
    }

    /// Waits for a turn. After `timeout` it begins without room: the writes in flight may be stuck on a full disk.
    pub(in crate::net) async fn turn(self: Arc<Self>, bytes: usize, timeout: Duration) -> WriteTurn {
        let acquired =
            tokio::time::timeout(timeout, Arc::clone(&self.permits).acquire_many_owned(permits(bytes))).await;
        WriteTurn { permit: acquired.ok().and_then(Result::ok), window: self, began: None }
    }
}

fn permits(bytes: usize) -> u32 {
    bytes.min(WINDOW_BYTES_MIN) as u32
}

impl WriteTurn {
    /// Writes of `bytes` are passed on in this turn. The rest of its room is given back.
    pub(in crate::net) fn begin(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.permit {
            drop(permit.split(permit.num_permits().saturating_sub(bytes)));
        }
        self.began = Some(Instant::now());
    }
}

impl Drop for WriteTurn {
    fn drop(&mut self) {
        let (Some(permit), Some(began)) = (&mut self.permit, self.began) else { return };
        let (now, free) = (Instant::now(), self.window.permits.available_permits());
        let change = self.window.size.lock().adapt(permit.num_permits(), (now, now - began), free);
        match usize::try_from(change) {
            Ok(more) => self.window.permits.add_permits(more),
            Err(_) => permit.split(change.unsigned_abs()).into_iter().for_each(OwnedSemaphorePermit::forget),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: usize = 512 << 10;

    /// The window after many writes through a path with this round trip and this many bytes per ms.
    fn settled(round_trip_ms: usize, bytes_per_ms: usize) -> usize {
        let now = Instant::now();
        let mut size =
            WindowSize { bytes: WINDOW_BYTES_MIN, bytes_max: 64 << 20, fastest: Duration::MAX, last_response: now };
        for _ in 0..1000 {
            let took_ms = round_trip_ms.max(size.bytes / bytes_per_ms);
            size.adapt(WRITE, (now, Duration::from_millis(took_ms as u64)), 0);
        }
        size.bytes
    }

    #[test]
    fn the_window_covers_a_round_trip_and_little_more() {
        assert!((10_000_000..12_000_000).contains(&settled(100, 100_000)), "{}", settled(100, 100_000));
        assert!(settled(1, 100_000) < 3_000_000, "{}", settled(1, 100_000));
        assert_eq!(settled(1000, 1 << 20), 64 << 20, "memory is the limit");
    }

    #[tokio::test]
    async fn a_connection_that_waits_goes_before_one_that_comes_later() {
        let window = WriteWindow::new(0);
        let (first, _second) = (window.try_turn(WRITE), window.try_turn(WRITE));
        let waiting = tokio::spawn(Arc::clone(&window).turn(WRITE, Duration::from_secs(1000)));
        tokio::task::yield_now().await;
        drop(first);
        assert!(window.try_turn(WRITE).is_none());
        assert!(waiting.await.expect("no panic").permit.is_some());
    }
}
