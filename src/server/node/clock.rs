//! The clock of a running server. The sans-I/O core gets the time from here, as an argument.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::net::Clock;
use crate::wire::ids::Now;

/// The clocks of the system.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
    start_ms: u64,
}

impl Default for SystemClock {
    /// The steady clock starts at the wall clock's time, so that session ids differ between runs.
    fn default() -> Self {
        Self { start: Instant::now(), start_ms: wall_ms().unsigned_abs() }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Now {
        let elapsed_ms = millis(self.start.elapsed());
        Now { steady_ms: self.start_ms.saturating_add(elapsed_ms), wall_ms: wall_ms() }
    }
}

fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// A duration in whole milliseconds.
pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
