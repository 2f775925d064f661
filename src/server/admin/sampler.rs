//! The thread that samples metrics for the history, detects pauses of the process, and ages the quantiles for Prometheus.

use std::time::{Duration, Instant};
use std::{io, thread};

use zkd_core::metrics::AdvancedSummary;
use zkd_core::time::WallTime;
use zkd_io::memory::small_thread;

use super::history::{HistorySample, STEP};
use super::view::ServerView;

/// If this thread wakes up at least this late, the whole process or its machine has probably been paused.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// After this number of samples, the quantiles for Prometheus drop the oldest two minutes of their ten-minute window, as in
/// Apache.
const SAMPLES_OF_A_PERIOD: usize = 12;

/// Takes samples for as long as the process runs.
///
/// # Errors
/// The system cannot start a thread.
pub fn start_history(view: ServerView) -> io::Result<()> {
    let take_samples = move || {
        loop {
            for _ in 0..SAMPLES_OF_A_PERIOD {
                view.history.add(HistorySample::take(&view));
                let (began, wait) = (Instant::now(), until_next_step(view.clock.now().wall));
                thread::sleep(wait);
                let late = began.elapsed().saturating_sub(wait);
                if late >= PAUSE_MIN {
                    view.metrics.observe(AdvancedSummary::jvm_pause_time_ms, late.as_millis() as u64);
                }
            }
            view.metrics.begin_period();
        }
    };
    small_thread("history").spawn(take_samples).map(drop)
}

/// The time until the next multiple of [`STEP`] on the wall clock. The clock may be a little behind the sleep that has just ended,
/// so a multiple that is very near is skipped.
fn until_next_step(wall: WallTime) -> Duration {
    const NEAR: Duration = Duration::from_millis(100);
    let passed = Duration::from_millis(wall.unix_millis().unsigned_abs() % STEP.as_millis() as u64);
    let left = STEP.saturating_sub(passed);
    if left < NEAR { left + STEP } else { left }
}
