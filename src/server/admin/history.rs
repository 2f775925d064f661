//! Samples of the last hour, for the charts of the console, and means of the last minute, for `info`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use zkd_core::database::watch::WatchTable;
use zkd_core::metrics::BasicSummary;
use zkd_core::time::{Millis, Now, WallTime};

use super::view::ServerView;
use crate::recent_events::recent_events;

/// The time between two samples. They are taken at its multiples on the wall clock, so that those of all members line up.
pub(super) const STEP: Duration = Duration::from_secs(10);
const STEP_MS: u64 = STEP.as_millis() as u64;
const SAMPLES_MAX: usize = 360;
const SAMPLES_OF_A_MINUTE: usize = 6;
/// Rates over a shorter time are mostly noise.
const RATE_SPAN_MIN: Millis = Millis(2000);

/// Samples of a server, the newest last.
#[derive(Debug, Default)]
pub struct MetricHistory {
    samples: Mutex<VecDeque<HistorySample>>,
}

/// The state at one time. Durations are sums since the server's start, or since the last `srst`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HistorySample {
    at: Now,
    /// Also counts the requests: unlike the count of packets, it is not reset by an election.
    latencies: Times,
    flushes: Times,
    event_loop_busy: Duration,
    clients: u64,
    outstanding: i64,
    sessions: usize,
    watches: usize,
    znodes: usize,
    data_bytes: u64,
}

impl HistorySample {
    pub(super) fn take(view: &ServerView) -> Self {
        let (now, flushes) = (view.clock.now(), view.metrics.basic(BasicSummary::fsynctime));
        let (clients, outstanding) = (view.connections.num_clients(), view.outstanding());
        let database = view.database.read();
        let latencies = view.statistics.latencies();
        Self {
            at: now,
            latencies: Times::from((latencies.count, latencies.sum_ms)),
            flushes: Times::from((flushes.count(), flushes.sum())),
            event_loop_busy: view.event_loop.busy_time(),
            clients,
            outstanding,
            sessions: database.sessions().len(),
            watches: database.with_watches(WatchTable::len),
            znodes: database.tree().reported_len(),
            data_bytes: database.tree().approximate_bytes(),
        }
    }

    /// The wall-clock time, in ms since the Unix epoch.
    fn unix_millis(&self) -> u64 {
        self.at.wall.since(WallTime::UNIX_EPOCH).0
    }

    /// The number of the step that is nearest to its time.
    fn step(&self) -> u64 {
        (self.unix_millis() + STEP_MS / 2) / STEP_MS
    }

    /// The figures of the charts, by name. Rates and means are those since `before`; `None` is "not known".
    fn figures(&self, before: &Self) -> [(&'static str, Option<f64>); 10] {
        let span = self.at.since(before.at.instant);
        let requests = self.latencies.count.checked_sub(before.latencies.count).filter(|_| span >= RATE_SPAN_MIN);
        let busy = self.event_loop_busy.saturating_sub(before.event_loop_busy);
        let rounded = |value: f64| (value * 100.0).round() / 100.0;
        [
            ("requests", requests.map(|requests| rounded(requests as f64 * 1000.0 / span.0 as f64))),
            ("latency_ms", self.latencies.mean_since(before.latencies).map(rounded)),
            ("flush_ms", self.flushes.mean_since(before.flushes).map(rounded)),
            ("event_loop_percent", (span >= RATE_SPAN_MIN).then(|| busy_percent(busy, span) as f64)),
            ("clients", Some(self.clients as f64)),
            ("outstanding", Some(self.outstanding as f64)),
            ("sessions", Some(self.sessions as f64)),
            ("watches", Some(self.watches as f64)),
            ("znodes", Some(self.znodes as f64)),
            ("data_bytes", Some(self.data_bytes as f64)),
        ]
    }
}

/// Which part of `span` the event loop was busy. Work is counted when it ends, so it can have begun earlier.
pub(super) fn busy_percent(busy: Duration, span: Millis) -> u64 {
    (busy.as_millis() * 100 / u128::from(span.0.max(1))).min(100) as u64
}

/// How many durations were measured, and their sum in ms.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Times {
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

/// For each figure, one value for each step, the newest last. A step without a sample has `None`.
type Series = BTreeMap<&'static str, Vec<Option<f64>>>;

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

    /// The hour that ends with the step `last`.
    fn series(&self, last: u64) -> Series {
        let samples = self.samples.lock();
        let names = HistorySample::default().figures(&HistorySample::default()).map(|(name, _)| name);
        let mut columns = names.map(|_| vec![None; SAMPLES_MAX]);
        for (before, sample) in samples.iter().zip(samples.iter().skip(1)) {
            let age = last.checked_sub(sample.step()).and_then(|age| usize::try_from(age).ok());
            let Some(at) = age.and_then(|age| (SAMPLES_MAX - 1).checked_sub(age)) else { continue };
            for (column, (_, value)) in columns.iter_mut().zip(sample.figures(before)) {
                column[at] = value;
            }
        }
        names.into_iter().zip(columns).collect()
    }

    /// The figures of the last few seconds before `now`.
    fn current(&self, now: &HistorySample) -> BTreeMap<&'static str, Option<f64>> {
        let samples = self.samples.lock();
        let before = samples.iter().rev().find(|sample| now.at.since(sample.at.instant) >= RATE_SPAN_MIN);
        now.figures(before.unwrap_or(now)).into_iter().collect()
    }
}

/// The response of the route `history`: the last hour, the current figures and the recent events of this server.
pub(super) fn report(view: &ServerView) -> Value {
    let now = HistorySample::take(view);
    let last = now.unix_millis() / STEP_MS;
    json!({
        "now_ms": now.unix_millis(),
        "step_seconds": STEP.as_secs(),
        "end_ms": last * STEP_MS,
        "series": view.history.series(last),
        "current": view.history.current(&now),
        "events": recent_events(),
    })
}

#[cfg(test)]
mod tests {
    use zkd_core::time::Instant;

    use super::*;

    fn sample(step: u64) -> HistorySample {
        let times = |ms| Times { count: step * 500, sum_ms: step * 500 * ms };
        HistorySample {
            at: Now {
                instant: Instant::from_millis(step * STEP_MS),
                wall: WallTime::UNIX_EPOCH + Millis(step * STEP_MS + 3),
            },
            sessions: 3,
            event_loop_busy: STEP / 4 * step as u32,
            latencies: times(2),
            flushes: times(7),
            ..HistorySample::default()
        }
    }

    #[test]
    fn an_hour_is_kept_and_means_are_those_of_the_last_minute() {
        let history = MetricHistory::default();
        assert_eq!(history.last_minute(), LastMinute::default());
        (0..500).for_each(|step| history.add(sample(step)));
        assert_eq!(history.last_minute(), LastMinute { latency_ms: Some(2.0), flush_ms: Some(7.0) });
        let series = history.series(499);
        let requests = &series["requests"];
        assert_eq!((requests.len(), requests[0], series["sessions"][359]), (360, Some(50.0), Some(3.0)));
        assert_eq!(history.current(&sample(500))["requests"], Some(50.0));
        assert_eq!(series["event_loop_percent"][359], Some(25.0));
    }

    #[test]
    fn what_is_not_known_stays_empty() {
        let history = MetricHistory::default();
        // The process was paused during the steps 11 and 12.
        [9, 10, 13].into_iter().for_each(|step| history.add(sample(step)));
        // `srst` resets the sums.
        history.add(HistorySample { latencies: Times::default(), ..sample(14) });
        assert_eq!(history.series(14)["requests"][354..], [None, Some(50.0), None, None, Some(50.0), None]);
        assert_eq!(history.last_minute().latency_ms, None);
    }
}
