//! The clock of a running server. The sans-I/O core gets the time from here, as an argument.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use zkd_core::time::{self, Millis, Now, WallTime};
use zkd_io::net::Clock;

/// The clocks of the system.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
    start_instant: time::Instant,
}

impl Default for SystemClock {
    /// The monotonic clock starts at the wall clock's time, so that session ids differ between runs.
    fn default() -> Self {
        let start_instant = time::Instant::from_millis(wall_time().unix_millis().unsigned_abs());
        Self { start: Instant::now(), start_instant }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Now {
        let elapsed = Millis::from_duration(self.start.elapsed());
        Now { instant: self.start_instant + elapsed, wall: wall_time() }
    }
}

fn wall_time() -> WallTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime::UNIX_EPOCH + Millis::from_duration(since)
}

/// A duration in whole milliseconds, for metrics and events.
pub(super) fn millis(time: Duration) -> u64 {
    Millis::from_duration(time).0
}
