//! Samples of the last hour, for the charts of the console, and means of the last minute, for `info`.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

/// The time between two samples.
pub(super) const STEP: Duration = Duration::from_secs(10);
const SAMPLES_MAX: usize = 360;
const SAMPLES_OF_A_MINUTE: usize = 6;

/// Samples of a server, the newest last.
#[derive(Debug, Default)]
pub struct MetricHistory {
    samples: Mutex<VecDeque<HistorySample>>,
}

/// Sums since the server's start, or since the last `srst`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HistorySample {
    pub(super) requests: u64,
    pub(super) sessions: usize,
    pub(super) latencies: Times,
    pub(super) flushes: Times,
}

/// How many durations were measured, and their sum in ms.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct Times {
    count: u64,
    sum_ms: u64,
}

impl From<(u64, u64)> for Times {
    fn from((count, sum_ms): (u64, u64)) -> Self {
        Self { count, sum_ms }
    }
}

impl Times {
    /// The mean of the durations since `before`. `None` if there were none, or if `srst` has reset the sums in between.
    fn mean_since(self, before: Self) -> Option<f64> {
        let (count, sum_ms) = (self.count.checked_sub(before.count)?, self.sum_ms.checked_sub(before.sum_ms)?);
        (count > 0).then(|| sum_ms as f64 / count as f64)
    }
}

/// Means of the last minute; `None` if nothing was measured.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct LastMinute {
    /// The latency of requests.
    pub(super) latency_ms: Option<f64>,
    /// The duration of a log flush.
    pub(super) flush_ms: Option<f64>,
}

/// The values of the charts, one for each step, the newest last.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Series {
    requests: Vec<Option<f64>>,
    latency_ms: Vec<Option<f64>>,
    sessions: Vec<Option<usize>>,
}

impl MetricHistory {
    pub(super) fn add(&self, sample: HistorySample) {
        let mut samples = self.samples.lock();
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    pub(super) fn last_minute(&self) -> LastMinute {
        let samples = self.samples.lock();
        let Some(last) = samples.back() else { return LastMinute::default() };
        let before =
            samples.iter().rev().nth(SAMPLES_OF_A_MINUTE).or_else(|| samples.front()).copied().unwrap_or_default();
        // With a single sample the mean is that since the start.
        let before = if samples.len() == 1 { HistorySample::default() } else { before };
        LastMinute {
            latency_ms: last.latencies.mean_since(before.latencies),
            flush_ms: last.flushes.mean_since(before.flushes),
        }
    }

    pub(super) fn series(&self) -> Series {
        let samples = self.samples.lock();
        let missing = SAMPLES_MAX.saturating_sub(samples.len().saturating_sub(1));
        let mut series =
            Series { requests: vec![None; missing], latency_ms: vec![None; missing], sessions: vec![None; missing] };
        for (before, sample) in samples.iter().zip(samples.iter().skip(1)) {
            let requests = sample.requests.checked_sub(before.requests);
            series.requests.push(requests.map(|requests| requests as f64 / STEP.as_secs_f64()));
            series.latency_ms.push(sample.latencies.mean_since(before.latencies));
            series.sessions.push(Some(sample.sessions));
        }
        series
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(step: u64) -> HistorySample {
        let times = |ms| Times { count: step * 10, sum_ms: step * 10 * ms };
        HistorySample { requests: step * 500, sessions: 3, latencies: times(2), flushes: times(7) }
    }

    #[test]
    fn an_hour_is_kept_and_means_are_those_of_the_last_minute() {
        let history = MetricHistory::default();
        assert_eq!(history.last_minute(), LastMinute::default());
        (0..500).for_each(|step| history.add(sample(step)));
        assert_eq!(history.last_minute(), LastMinute { latency_ms: Some(2.0), flush_ms: Some(7.0) });
        let series = history.series();
        assert_eq!((series.requests.len(), series.requests[0], series.sessions[359]), (360, Some(50.0), Some(3)));
    }

    #[test]
    fn what_is_not_known_stays_empty() {
        let history = MetricHistory::default();
        history.add(sample(9));
        history.add(sample(10));
        // `srst` resets the sums.
        history.add(HistorySample::default());
        let series = history.series();
        assert_eq!((series.requests.len(), &series.requests[357..]), (360, &[None, Some(50.0), None][..]));
        assert_eq!(history.last_minute().latency_ms, None);
    }
}
