//! Measures how long the event loop works on writes, for the metrics of Apache's processors.
//!
//! The peer reads no clock. It counts the txns that it makes and applies, and here the time of each input is shared among them.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use zkd_core::metrics::{AdvancedSummary, BasicSummary, Metrics};

use crate::node::clock::millis;

/// The time and the peer's counters when it began to handle an input.
pub(crate) struct WorkTimer {
    began: Instant,
    done: WorkDone,
}

/// Counts of what the peer has done since the start.
#[derive(Clone, Copy)]
struct WorkDone {
    /// Requests that were made into txns, or refused.
    prepared: u64,
    session_ends: u64,
    /// Txns that were applied.
    applied: u64,
    /// Applied txns that a client of this server had requested.
    own: u64,
}

impl WorkDone {
    fn so_far(metrics: &Metrics) -> Self {
        Self {
            prepared: metrics.basic(BasicSummary::prep_processor_queue_size).sum(),
            session_ends: metrics.session_ends.load(Relaxed),
            applied: metrics.basic(BasicSummary::commit_commit_proc_req_queued).sum(),
            own: metrics.own_commits.load(Relaxed),
        }
    }

    /// What was done since `before`. Nothing, if the metrics were reset meanwhile.
    const fn since(self, before: Self) -> Self {
        Self {
            prepared: self.prepared.saturating_sub(before.prepared),
            session_ends: self.session_ends.saturating_sub(before.session_ends),
            applied: self.applied.saturating_sub(before.applied),
            own: self.own.saturating_sub(before.own),
        }
    }
}

impl WorkTimer {
    pub(crate) fn start(metrics: &Metrics) -> Self {
        Self { began: Instant::now(), done: WorkDone::so_far(metrics) }
    }

    /// The peer has handled the input. `waiting` requests of this server's clients wait for their txns. Returns how many requests
    /// were prepared.
    pub(crate) fn stop(self, metrics: &Metrics, waiting: u64, has_observers: impl FnOnce() -> bool) -> u64 {
        let WorkDone { prepared, session_ends, applied, own } = WorkDone::so_far(metrics).since(self.done);
        if prepared + session_ends + applied == 0 {
            return 0;
        }
        let took_ms = millis(self.began.elapsed());
        if prepared + session_ends > 0 {
            let each_ms = took_ms / prepared.max(session_ends);
            metrics.basic(BasicSummary::prep_process_time).add_times(each_ms, prepared);
            metrics.advanced(AdvancedSummary::close_session_prep_time).add_times(each_ms, session_ends);
        }
        // The division fails if no txn was applied, and then there is nothing to record.
        if let Some(each_ms) = took_ms.checked_div(applied) {
            metrics.sample(BasicSummary::commit_process_time, took_ms);
            metrics.sample(BasicSummary::write_commit_proc_req_queued, waiting + own);
            metrics.sample(BasicSummary::session_queues_drained, own);
            metrics.advanced(AdvancedSummary::write_final_proc_time_ms).add_times(each_ms, applied);
            metrics.advanced(AdvancedSummary::local_write_committed_time_ms).add_times(took_ms, own);
            let others = applied.saturating_sub(own);
            metrics.advanced(AdvancedSummary::server_write_committed_time_ms).add_times(took_ms, others);
            if has_observers() {
                metrics.advanced(AdvancedSummary::om_commit_process_time_ms).add_times(each_ms, applied);
            }
        }
        prepared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_an_input_is_shared_among_its_writes() {
        let metrics = Metrics::default();
        let timer = WorkTimer::start(&metrics);
        metrics.sample(BasicSummary::prep_processor_queue_size, 3);
        metrics.session_ends.fetch_add(1, Relaxed);
        metrics.sample(BasicSummary::commit_commit_proc_req_queued, 5);
        metrics.own_commits.fetch_add(2, Relaxed);
        assert_eq!(timer.stop(&metrics, 4, || false), 3);
        let basic = |summary| metrics.basic(summary).count();
        assert_eq!((basic(BasicSummary::prep_process_time), basic(BasicSummary::commit_process_time)), (3, 1));
        assert_eq!(metrics.basic(BasicSummary::write_commit_proc_req_queued).max(), 4 + 2);
        for (summary, count) in [
            (AdvancedSummary::close_session_prep_time, 1),
            (AdvancedSummary::write_final_proc_time_ms, 5),
            (AdvancedSummary::local_write_committed_time_ms, 2),
            (AdvancedSummary::server_write_committed_time_ms, 3),
            (AdvancedSummary::om_commit_process_time_ms, 0),
        ] {
            assert_eq!(metrics.advanced(summary).count(), count, "{summary:?}");
        }
        assert_eq!(WorkTimer::start(&metrics).stop(&metrics, 0, || true), 0, "nothing was done");
    }
}
