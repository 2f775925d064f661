//! Adds many reads to the server's statistics at once. An atomic addition costs more than most other steps of a read, and far more
//! if several threads make it.

use super::statistics::{ReplySizes, ServerStatistics};
use crate::metrics::AdvancedSummary;
use crate::time::Millis;
use crate::wire::proto::OpCode;

/// Sums up consecutive reads of the same operation and latency. The last ones are added on drop.
#[derive(Debug)]
pub(super) struct ReadTally<'a> {
    statistics: &'a ServerStatistics,
    reads: Option<SimilarReads>,
}

/// Consecutive reads that the statistics do not have yet.
#[derive(Debug)]
struct SimilarReads {
    op: OpCode,
    latency: Millis,
    sizes: ReplySizes,
}

impl<'a> ReadTally<'a> {
    pub(super) const fn new(statistics: &'a ServerStatistics) -> Self {
        Self { statistics, reads: None }
    }

    /// Counts a read and its reply of `bytes` bytes.
    #[inline]
    pub(super) fn add(&mut self, op: OpCode, latency: Millis, bytes: usize) {
        match &mut self.reads {
            Some(reads) if reads.op == op && reads.latency == latency => reads.sizes.add(bytes),
            _ => {
                self.flush();
                self.reads = Some(SimilarReads { op, latency, sizes: ReplySizes::one(bytes) });
            }
        }
    }

    #[inline]
    fn flush(&mut self) {
        if let Some(SimilarReads { op, latency, sizes }) = self.reads.take() {
            self.statistics.count_operations(op, sizes.count);
            self.statistics.count_replies(sizes, Some(AdvancedSummary::readlatency), latency);
        }
    }
}

impl Drop for ReadTally<'_> {
    #[inline]
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::database::pipeline::{LatencyTotals, ResponseBytes};
    use crate::metrics::{Counter, Metrics};

    #[test]
    fn every_read_is_counted_once_the_tally_is_dropped() {
        let metrics = Arc::new(Metrics::default());
        let statistics = ServerStatistics::new(Arc::clone(&metrics), Arc::default());
        let mut tally = ReadTally::new(&statistics);
        let get = OpCode::GET_DATA;
        let exists = OpCode::EXISTS;
        for (op, latency, bytes) in
            [(get, 2, 50), (get, 2, 900), (get, 2, 10), (exists, 2, 84), (get, 7, 30), (get, 7, 40)]
        {
            tally.add(op, Millis(latency), bytes);
        }
        drop(tally);
        let counters = [Counter::op_count_get_data, Counter::op_count_exists, Counter::response_bytes];
        assert_eq!(counters.map(|counter| metrics.counter(counter)), [5, 1, 1114]);
        assert_eq!(statistics.packets_sent(), 6);
        assert_eq!(statistics.response_bytes(), ResponseBytes { last: 40, min: 10, max: 900 });
        assert_eq!(statistics.latencies(), LatencyTotals { count: 6, sum_ms: 22 });
        assert_eq!(statistics.latency().max_ms, 7);
    }
}
