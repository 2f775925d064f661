//! The thread that samples metrics for the history, detects pauses of the process, and ages the quantiles for Prometheus.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::history::{HistorySample, STEP, Times};
use super::view::ServerView;
use crate::metrics::{AdvancedSummary, BasicSummary};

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
                view.history.add(sample(&view));
                let began = Instant::now();
                thread::sleep(STEP);
                let late = began.elapsed().saturating_sub(STEP);
                if late >= PAUSE_MIN {
                    view.metrics.observe(AdvancedSummary::jvm_pause_time_ms, late.as_millis() as u64);
                }
            }
            if view.info.prometheus.is_some() {
                view.metrics.begin_period();
            }
        }
    };
    thread::Builder::new().name("history".to_owned()).spawn(take_samples).map(drop)
}

fn sample(view: &ServerView) -> HistorySample {
    let flushes = view.metrics.basic(BasicSummary::fsynctime);
    HistorySample {
        requests: view.statistics.packets_received(),
        sessions: view.database.read().sessions().len(),
        latencies: Times::from(view.statistics.latencies()),
        flushes: Times::from((flushes.count(), flushes.sum())),
    }
}
