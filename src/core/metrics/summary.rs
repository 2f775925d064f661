//! A histogram of samples, for means and percentiles.
//!
//! A sample only increments the counter of its bucket, so adding one needs neither a lock nor an allocation.

use std::collections::VecDeque;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

/// Each value below this has a bucket of its own.
const EXACT: u64 = 128;
/// Larger values have this number of buckets for each doubling. So a percentile is at most 1.6 % too low.
const PER_DOUBLING: u64 = EXACT / 2;
/// For percentiles, larger samples are clamped to this value, which is 35 years in milliseconds.
const SIZE_MAX: u64 = (1 << 40) - 1;
/// Quantiles for Prometheus cover this many periods; see [`Summary::begin_period`].
const RECENT_PERIODS: usize = 5;
/// The number of buckets.
const BUCKETS: usize = bucket(SIZE_MAX) + 1;

/// Count, sum, minimum and maximum of samples, and a histogram for percentiles.
#[derive(Debug)]
pub struct Summary {
    min: AtomicU64,
    max: AtomicU64,
    sum: AtomicU64,
    /// The number of samples in each bucket. Allocated with the first sample, because most summaries never get one.
    counts: OnceLock<Box<[AtomicU64]>>,
    /// For the start of each recent period, the non-empty buckets and their counts. Empty without Prometheus.
    earlier: Mutex<VecDeque<Vec<(usize, u64)>>>,
}

impl Default for Summary {
    fn default() -> Self {
        let zero = || AtomicU64::new(0);
        Self {
            min: AtomicU64::new(u64::MAX),
            max: zero(),
            sum: zero(),
            counts: OnceLock::new(),
            earlier: Mutex::default(),
        }
    }
}

impl Summary {
    /// Adds a sample.
    pub fn add(&self, value: u64) {
        self.add_times(value, 1);
    }

    /// Adds the same sample several times. This costs no more than adding it once.
    pub fn add_times(&self, value: u64, times: u64) {
        if times == 0 {
            return;
        }
        // A new minimum or maximum is rare, and reading an atomic costs less than changing it.
        if value < self.min.load(Relaxed) {
            self.min.fetch_min(value, Relaxed);
        }
        if value > self.max.load(Relaxed) {
            self.max.fetch_max(value, Relaxed);
        }
        if value > 0 {
            self.sum.fetch_add(value.wrapping_mul(times), Relaxed);
        }
        let counts = self.counts.get_or_init(|| (0..BUCKETS).map(|_| AtomicU64::new(0)).collect());
        counts[bucket(value)].fetch_add(times, Relaxed);
    }

    /// The mean, or 0 without samples.
    #[must_use]
    pub fn mean(&self) -> f64 {
        match self.count() {
            0 => 0.0,
            count => self.sum() as f64 / count as f64,
        }
    }

    /// The smallest sample, or 0 without samples.
    #[must_use]
    pub fn min(&self) -> u64 {
        if self.count() == 0 { 0 } else { self.min.load(Relaxed) }
    }

    /// The largest sample, or 0 without samples.
    #[must_use]
    pub fn max(&self) -> u64 {
        self.max.load(Relaxed)
    }

    /// The number of samples.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts().iter().map(|count| count.load(Relaxed)).sum()
    }

    /// The sum of all samples.
    #[must_use]
    pub fn sum(&self) -> u64 {
        self.sum.load(Relaxed)
    }

    /// The quantiles for these fractions, as 0.5 for the median; 0 without samples.
    #[must_use]
    pub fn quantiles<const N: usize>(&self, fractions: [f64; N]) -> [u64; N] {
        let counts: Vec<u64> = self.counts().iter().map(|count| count.load(Relaxed)).collect();
        self.quantiles_of(&counts, fractions)
    }

    /// The same for the samples of the last periods; `None` if there were none.
    #[must_use]
    pub fn recent_quantiles<const N: usize>(&self, fractions: [f64; N]) -> Option<[u64; N]> {
        let mut counts: Vec<u64> = self.counts().iter().map(|count| count.load(Relaxed)).collect();
        let earlier = self.earlier.lock();
        // Until enough periods have passed, all samples since startup are recent.
        for (bucket, count) in earlier.front().filter(|_| earlier.len() == RECENT_PERIODS).into_iter().flatten() {
            counts[*bucket] = counts[*bucket].saturating_sub(*count);
        }
        drop(earlier);
        counts.iter().any(|count| *count > 0).then(|| self.quantiles_of(&counts, fractions))
    }

    /// Begins a period for [`Summary::recent_quantiles`].
    pub fn begin_period(&self) {
        let counts = self.counts().iter().map(|count| count.load(Relaxed)).enumerate();
        let mut earlier = self.earlier.lock();
        if earlier.len() == RECENT_PERIODS {
            earlier.pop_front();
        }
        earlier.push_back(counts.filter(|(_, count)| *count > 0).collect());
    }

    fn quantiles_of<const N: usize>(&self, counts: &[u64], fractions: [f64; N]) -> [u64; N] {
        let total: u64 = counts.iter().sum();
        fractions.map(|fraction| {
            let wanted = ((fraction * total as f64).ceil() as u64).max(1);
            let mut seen = 0;
            let is_reached = |count: &u64| {
                seen += count;
                seen >= wanted
            };
            let found = counts.iter().position(is_reached);
            found.map_or(0, |bucket| smallest_in(bucket).max(self.min()))
        })
    }

    /// Removes all samples.
    pub fn reset(&self) {
        self.min.store(u64::MAX, Relaxed);
        for zero in [&self.max, &self.sum].into_iter().chain(self.counts()) {
            zero.store(0, Relaxed);
        }
        self.earlier.lock().clear();
    }

    fn counts(&self) -> &[AtomicU64] {
        self.counts.get().map_or(&[], |counts| &**counts)
    }
}

/// The bucket of a value.
const fn bucket(value: u64) -> usize {
    if value < EXACT {
        return value as usize;
    }
    let value = if value > SIZE_MAX { SIZE_MAX } else { value };
    let doublings = value.ilog2() - EXACT.ilog2();
    // The seven leading bits of the value: a number from 64 to 127.
    let leading = value >> (doublings + 1);
    (EXACT + doublings as u64 * PER_DOUBLING + leading - PER_DOUBLING) as usize
}

/// The smallest value of a bucket.
const fn smallest_in(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < EXACT {
        return bucket;
    }
    let (doublings, leading) = ((bucket - EXACT) / PER_DOUBLING, (bucket - EXACT) % PER_DOUBLING);
    (leading + PER_DOUBLING) << (doublings + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_without_samples_is_all_zero() {
        let summary = Summary::default();
        assert_eq!((summary.mean(), summary.min(), summary.max(), summary.count()), (0.0, 0, 0, 0));
        assert_eq!((summary.quantiles([0.5, 0.99]), summary.sum()), ([0, 0], 0));
    }

    #[test]
    fn percentiles_come_from_the_samples() {
        let latency = Summary::default();
        (1..=100).for_each(|value| latency.add(value));
        assert_eq!(latency.quantiles([0.5, 0.99, 0.999]), [50, 99, 100]);
        (0..100_000).for_each(|_| latency.add(5));
        assert_eq!((latency.quantiles([0.5]), latency.count(), latency.min(), latency.max()), ([5], 100_100, 1, 100));
        latency.reset();
        assert_eq!((latency.quantiles([0.5]), latency.count(), latency.min(), latency.max()), ([0], 0, 0, 0));
        latency.add(7);
        assert_eq!((latency.quantiles([0.5]), latency.mean()), ([7], 7.0));
    }

    #[test]
    fn recent_quantiles_forget_old_samples() {
        let latency = Summary::default();
        assert_eq!(latency.recent_quantiles([0.5]), None);
        latency.add_times(100, 9);
        for _ in 1..RECENT_PERIODS {
            latency.begin_period();
            assert_eq!(latency.recent_quantiles([0.5]), Some([100]));
        }
        latency.begin_period();
        assert_eq!(latency.recent_quantiles([0.5]), None);
        latency.add(3);
        assert_eq!((latency.recent_quantiles([0.5, 0.99]), latency.quantiles([0.5])), (Some([3, 3]), [100]));
        (0..RECENT_PERIODS).for_each(|_| latency.begin_period());
        assert_eq!((latency.recent_quantiles([0.5]), latency.count()), (None, 10));
    }

    #[test]
    fn quantiles_of_large_samples_are_almost_exact() {
        for value in (0..64).flat_map(|bit| [(1_u64 << bit) - 1, 1 << bit, (1 << bit) + (1 << bit >> 1)]) {
            let latency = Summary::default();
            latency.add(value);
            let [median] = latency.quantiles([0.5]);
            assert_eq!(median, value, "one sample is its own median");
            latency.add(0);
            let quantile = latency.quantiles([1.0])[0];
            let counted = value.min(SIZE_MAX);
            assert!(quantile <= counted && counted - quantile <= counted / 64, "{value} has the quantile {quantile}");
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
        assert!((0..BUCKETS).all(|at| bucket(smallest_in(at)) == at));
    }
}
