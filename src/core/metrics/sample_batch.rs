//! Adds the samples of many txns to summaries at once.

use super::{AdvancedSummary, Metrics};

/// Counts consecutive equal samples and adds them in one step. The txns of a batch usually have the same age, so this saves most
/// atomic additions. The last samples are added on drop.
#[derive(Debug)]
pub struct SampleBatch<'a> {
    metrics: &'a Metrics,
    summaries: &'a [AdvancedSummary],
    value: u64,
    times: u64,
}

impl<'a> SampleBatch<'a> {
    /// Each of `summaries` gets all samples.
    #[must_use]
    pub const fn new(metrics: &'a Metrics, summaries: &'a [AdvancedSummary]) -> Self {
        Self { metrics, summaries, value: 0, times: 0 }
    }

    /// Adds one sample.
    #[inline]
    pub fn add(&mut self, value: u64) {
        if value != self.value {
            self.flush();
            self.value = value;
        }
        self.times += 1;
    }

    fn flush(&mut self) {
        let times = std::mem::take(&mut self.times);
        for summary in self.summaries {
            self.metrics.advanced(*summary).add_times(self.value, times);
        }
    }
}

impl Extend<u64> for SampleBatch<'_> {
    fn extend<T: IntoIterator<Item = u64>>(&mut self, samples: T) {
        for value in samples {
            self.add(value);
        }
    }
}

impl Drop for SampleBatch<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_summary_gets_each_sample() {
        let metrics = Metrics::default();
        let summaries = [AdvancedSummary::proposal_latency, AdvancedSummary::propagation_latency];
        SampleBatch::new(&metrics, &summaries).extend([3, 3, 7, 3, 2, 2]);
        for summary in summaries.map(|summary| metrics.advanced(summary)) {
            assert_eq!((summary.count(), summary.sum(), summary.min(), summary.max()), (6, 20, 2, 7));
        }
    }
}
