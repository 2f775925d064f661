//! What a server reports about its memory, and about the requests that its limits refuse or delay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::Warning;

/// How many log lines each limit gets in one period: a client can run into a limit a hundred thousand times in a second.
const LINES_PER_PERIOD: u64 = 10;

/// A limit that a client's request can reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientLimit {
    /// The memory for the tree.
    Data,
    /// The memory for watches, or `maxWatchesPerSession`.
    Watches,
    /// `maxEphemeralsPerSession`.
    Ephemerals,
    /// A hard quota.
    HardQuota,
    /// The size of a request, a txn, an ACL or a response, or the work for it.
    Size,
    /// A rate limit.
    Rate,
    /// A soft quota. The request succeeds.
    SoftQuota,
    /// Nine tenths of a znode's sequence numbers. The request succeeds.
    SequenceNumbers,
    /// The changes that are replayed to persistent watches. The request succeeds.
    Replay,
    /// The boundary of an application.
    Boundary,
    /// The same in reporting mode. The request succeeds.
    ReportedBoundary,
    /// The memory for connections. The new one is closed.
    Connections,
    /// The memory for the requests of all connections. Most of them wait.
    Requests,
}

/// The names of the counts, in the order of [`ClientLimit`].
const NAMES: [&str; 13] = [
    "refused_for_memory",
    "refused_watches",
    "refused_ephemerals",
    "refused_for_quota",
    "refused_for_size",
    "rate_limited_requests",
    "soft_quota_warnings",
    "sequence_number_warnings",
    "incomplete_watch_replays",
    "refused_by_app_rules",
    "reported_by_app_rules",
    "refused_connections_for_memory",
    "request_memory_shortages",
];

/// How much of its memory a server uses, bytes. A limit of `u64::MAX` is off.
#[derive(Clone, Debug, Default)]
pub struct MemoryUsage {
    /// All that the server may use.
    pub memory_max: u64,
    /// The tree.
    pub data: u64,
    /// The limit for the tree: the lowest of this server and of all voters.
    pub data_max: u64,
    /// The watches.
    pub watches: u64,
    /// The limit for the watches.
    pub watches_max: u64,
    /// The encoded lists of children.
    pub child_lists: u64,
    /// What `zkd status` says about them.
    pub warnings: Vec<Warning>,
}

/// What a server reports about its memory and its limits.
#[derive(Debug, Default)]
pub struct OverloadMetrics {
    counts: [AtomicU64; NAMES.len()],
    /// The counts when the present period began.
    counts_before: [AtomicU64; NAMES.len()],
    /// Measured once a second.
    pub usage: Mutex<MemoryUsage>,
    /// The last znode whose sequence numbers were found to be running out.
    pub short_of_numbers: Mutex<Option<String>>,
    /// For each application's rule: how many requests it has refused or reported, and a recent one.
    pub violations: Mutex<BTreeMap<String, (u64, String)>>,
    /// The applications' subtrees whose quotas have refused a write since this was last emptied.
    pub refusing_quotas: Mutex<BTreeSet<String>>,
}

impl OverloadMetrics {
    /// Counts a request that has reached a limit. Returns whether it is to be logged.
    pub fn reach(&self, limit: ClientLimit) -> bool {
        let before = self.counts_before[limit as usize].load(Relaxed);
        self.counts[limit as usize].fetch_add(1, Relaxed) < before + LINES_PER_PERIOD
    }

    /// Counts a request that a rule forbids. Returns whether it is to be logged.
    pub(crate) fn note_violation(&self, rule: &str, is_refused: bool, describe: impl Fn() -> String) -> bool {
        let is_logged = self.reach(if is_refused { ClientLimit::Boundary } else { ClientLimit::ReportedBoundary });
        let mut violations = self.violations.lock();
        let (count, recent) = violations.entry(rule.to_owned()).or_default();
        if is_logged || *count == 0 {
            *recent = describe();
        }
        *count += 1;
        is_logged
    }

    /// Lets each limit log again.
    pub fn begin_period(&self) {
        for (before, count) in self.counts_before.iter().zip(&self.counts) {
            before.store(count.load(Relaxed), Relaxed);
        }
    }

    /// The metrics, without the prefix `zk_`. A limit that is off is reported as 0.
    #[must_use]
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        let usage = self.usage.lock();
        let limit = |bytes| if bytes == u64::MAX { 0 } else { bytes };
        let memory = [
            ("memory_max_bytes", usage.memory_max),
            ("data_bytes", usage.data),
            ("data_max_bytes", limit(usage.data_max)),
            ("watch_memory_bytes", usage.watches),
            ("watch_memory_max_bytes", limit(usage.watches_max)),
            ("child_list_bytes", usage.child_lists),
        ];
        memory.into_iter().chain(NAMES.into_iter().zip(self.counts.iter().map(|count| count.load(Relaxed)))).collect()
    }

    /// What `zkd status` says about this server.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        self.usage.lock().warnings.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_requests_are_counted_and_few_are_logged() {
        let metrics = OverloadMetrics::default();
        let logged = |limit| (0..100).filter(|_| metrics.reach(limit)).count();
        assert_eq!([logged(ClientLimit::Data), logged(ClientLimit::Data), logged(ClientLimit::Rate)], [10, 0, 10]);
        metrics.begin_period();
        assert_eq!(logged(ClientLimit::Data), 10);
        assert!(metrics.gauges().contains(&("refused_for_memory", 300)));
        assert!(metrics.gauges().contains(&("rate_limited_requests", 100)));
    }
}
