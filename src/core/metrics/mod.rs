//! The metrics of a server, with Apache's names (ops-surface.md 2). All reports read the same values.
//!
//! Only reports read them. A value on which the server acts has an owner elsewhere, such as [`crate::pulse::Pulse`].
//!
//! Recording a value takes a few atomic additions.
//!
//! Apache passes each request through a chain of processors, each with a thread and a queue. Their metrics count the steps of zkd
//! that do the same work:
//!
//! | Apache's names | in zkd |
//! | --- | --- |
//! | `prep_*`, `proposal_process_time` | the event loop turns writes into txns |
//! | `sync_process*` | the log thread writes and flushes |
//! | `*commit_proc*`, `*_session_queue`, `write_final_proc_time_ms` | the event loop applies committed txns and responds |
//!
//! Where zkd does two of Apache's steps in one, both metrics have the same samples. Where zkd has no such step, the metric
//! stays at 0: dashboards expect its name.

mod disk_space;
mod files;
mod learners;
mod namespaces;
mod number;
mod overload;
mod repair;
mod sample_batch;
mod summary;
mod top_list;
mod warning;
mod warning_kind;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

pub use disk_space::DiskSpaceMetrics;
pub use files::{FileMetrics, UnsavedMembers};
pub use learners::{
    ConnectedLearner, ConnectedLearners, LearnerMetrics, LearnersMetrics, ListedLearner, ObserverConnection,
};
pub use namespaces::{CachedNamespace, Namespace, Namespaces, namespace_of};
pub use number::{format_java_double, format_java_rounded, round_to_4_decimals};
pub use overload::{ClientLimit, MemoryUsage, OverloadMetrics};
pub use repair::RepairMetrics;
pub use sample_batch::SampleBatch;
pub use summary::Summary;
pub use top_list::{Count, TopList};
pub use warning::Warning;
pub use warning_kind::WarningKind;

macro_rules! names {
    ($(#[$doc:meta])* $kind:ident: $($name:ident,)*) => {
        $(#[$doc])*
        #[expect(non_camel_case_types, missing_docs, reason = "these are Apache's names")]
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $kind { $($name,)* }

        impl $kind {
            /// All names, in the order of reports.
            pub const ALL: &[$kind] = &[$($kind::$name,)*];

            /// The name without the prefix `zk_`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($kind::$name => stringify!($name),)* }
            }
        }
    };
}

names! {
    /// Counters: numbers that only grow.
    Counter:
        watch_bytes, stale_requests_dropped, throttled_ops, insecure_admin_count, connection_rejected,
        sessionless_connections_expired, dead_watchers_queued, stale_requests, connection_drop_count,
        response_packet_cache_hits, bytes_received_count, add_dead_watcher_stall_time, request_throttle_wait_count,
        requests_not_forwarded_to_commit_processor, response_packet_cache_misses, prep_processor_request_queued,
        stale_replies, response_bytes, ensemble_auth_fail, diff_count, connection_revalidate_count,
        quit_leading_due_to_disloyal_voter, unrecoverable_error_count, unsuccessful_handshake, commit_count,
        outstanding_changes_queued, request_commit_queued, ensemble_auth_skip,
        skip_learner_request_to_next_processor_count, proposal_count, large_requests_rejected,
        outstanding_changes_removed, restore_error_count, cnxn_closed_without_zk_server_running, looking_count,
        snapshot_rate_limited_count, learner_proposal_received_count, digest_mismatches_count,
        dead_watchers_cleared, ensemble_auth_success, learner_commit_received_count, snapshot_error_count,
        connection_request_count, response_packet_get_children_cache_misses, snap_count, stale_sessions_expired,
        restore_rate_limited_count, response_packet_get_children_cache_hits, sync_processor_request_queued,
        tls_handshake_exceeded, revalidate_count,
        // Apache has these from 3.10 on.
        ttl_node_deleted_count, ttl_node_created_count, op_count_total, op_count_add_watch, op_count_check,
        op_count_check_watches, op_count_close_session, op_count_create, op_count_create_session, op_count_delete,
        op_count_exists, op_count_get_acl, op_count_get_all_children_number, op_count_get_children, op_count_get_data,
        op_count_get_ephemerals, op_count_multi, op_count_multi_read, op_count_ping, op_count_reconfig,
        op_count_remove_watches, op_count_set_acl, op_count_set_data, op_count_set_watches, op_count_sync,
        op_count_who_am_i,
}

names! {
    /// Summaries for which reports show the mean, minimum, maximum, count and sum of the samples.
    BasicSummary:
        socket_closing_time, proposal_process_time, leader_unavailable_time, node_created_watch_count,
        session_queues_drained, write_commit_proc_req_queued, connection_token_deficit,
        read_commit_proc_req_queued, node_deleted_watch_count, startup_txns_load_time, sync_processor_queue_size,
        follower_sync_time, prep_processor_queue_size, fsynctime, inflight_snap_count,
        reads_issued_from_session_queue, restore_time, learner_request_processor_queue_size, snapshottime,
        unavailable_time, startup_txns_loaded, reads_after_write_in_session_queue, requests_in_session_queue,
        write_commit_proc_issued, prep_process_time, pending_session_queue_size,
        time_waiting_empty_pool_in_commit_processor_read_ms, commit_process_time, dbinittime, inflight_diff_count,
        netty_queued_buffer_capacity, election_time, commit_commit_proc_req_queued, sync_processor_batch_size,
        node_children_watch_count, write_batch_time_in_commit_processor, read_commit_proc_issued,
        concurrent_request_processing_in_commit_processor, observer_sync_time, node_changed_watch_count,
        sync_process_time, startup_snap_load_time,
}

names! {
    /// Summaries for which reports also show percentiles.
    AdvancedSummary:
        prep_processor_queue_time_ms, jvm_pause_time_ms, close_session_prep_time, read_commitproc_time_ms,
        updatelatency, local_write_committed_time_ms, request_throttle_queue_time_ms, readlatency,
        quorum_ack_latency, om_commit_process_time_ms, read_final_proc_time_ms, commit_propagation_latency,
        dead_watchers_cleaner_latency, write_final_proc_time_ms, proposal_ack_creation_latency, proposal_latency,
        om_proposal_process_time_ms, sync_processor_queue_and_flush_time_ms, propagation_latency,
        server_write_committed_time_ms, sync_processor_queue_time_ms, sync_processor_queue_flush_time_ms,
        write_commitproc_time_ms,
}

/// All metrics of one server.
#[derive(Debug)]
pub struct Metrics {
    counters: Vec<AtomicU64>,
    basic: Vec<Summary>,
    advanced: Vec<Summary>,
    namespaces: Arc<Namespaces>,
    /// The metrics of each learner of this server.
    pub learners: LearnersMetrics,
    /// The learners that are connected to this server now.
    pub connected_learners: ConnectedLearners,
    /// Memory, and the requests that limits have refused or delayed.
    pub overload: Arc<OverloadMetrics>,
    /// The space on the volumes.
    pub disk_space: DiskSpaceMetrics,
    /// Damaged files and their repair.
    pub repair: RepairMetrics,
    /// Files that are missing, or cannot be written.
    pub files: FileMetrics,
    /// On a leader: the names and subtrees of the applications whose quotas refuse writes.
    pub full_quotas: Mutex<Vec<(String, String)>>,
    /// How many committed txns were requested by clients of this server.
    pub own_commits: AtomicU64,
    /// How many txns that close a session were created.
    pub session_ends: AtomicU64,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            counters: Counter::ALL.iter().map(|_| AtomicU64::new(0)).collect(),
            basic: BasicSummary::ALL.iter().map(|_| Summary::default()).collect(),
            advanced: AdvancedSummary::ALL.iter().map(|_| Summary::default()).collect(),
            namespaces: Arc::default(),
            learners: LearnersMetrics::default(),
            connected_learners: ConnectedLearners::default(),
            overload: Arc::default(),
            disk_space: DiskSpaceMetrics::default(),
            repair: RepairMetrics::default(),
            files: FileMetrics::default(),
            full_quotas: Mutex::default(),
            own_commits: AtomicU64::new(0),
            session_ends: AtomicU64::new(0),
        }
    }
}

impl Metrics {
    /// Adds `more` to a counter.
    pub fn count(&self, counter: Counter, more: u64) {
        self.counters[counter as usize].fetch_add(more, Relaxed);
    }

    /// Sets a counter to a value that another module has counted.
    pub fn set(&self, counter: Counter, value: u64) {
        self.counters[counter as usize].store(value, Relaxed);
    }

    /// A counter's value.
    #[must_use]
    pub fn counter(&self, counter: Counter) -> u64 {
        self.counters[counter as usize].load(Relaxed)
    }

    /// The value of `op_count_total`: the sum of all other `op_count_*`.
    #[must_use]
    pub fn operations(&self) -> u64 {
        let is_operation =
            |counter: &&Counter| counter.name().starts_with("op_count_") && **counter != Counter::op_count_total;
        Counter::ALL.iter().filter(is_operation).map(|counter| self.counter(*counter)).sum()
    }

    /// Adds a sample to a summary without percentiles.
    pub fn sample(&self, summary: BasicSummary, value: u64) {
        self.basic[summary as usize].add(value);
    }

    /// A summary without percentiles. For Prometheus, it has a median.
    #[must_use]
    pub fn basic(&self, summary: BasicSummary) -> &Summary {
        let recorded_as = match summary {
            // The log thread takes all queued txns and flushes them together.
            BasicSummary::sync_processor_queue_size => BasicSummary::sync_processor_batch_size,
            BasicSummary::sync_process_time => BasicSummary::fsynctime,
            // All txns that are committed are applied together.
            BasicSummary::write_commit_proc_issued => BasicSummary::commit_commit_proc_req_queued,
            BasicSummary::write_batch_time_in_commit_processor => BasicSummary::commit_process_time,
            // Only reads that were sent after a write wait, and they wait for that write alone.
            BasicSummary::reads_issued_from_session_queue | BasicSummary::read_commit_proc_req_queued => {
                BasicSummary::reads_after_write_in_session_queue
            }
            other => other,
        };
        &self.basic[recorded_as as usize]
    }

    /// Adds a sample to a summary with percentiles.
    #[inline]
    pub fn observe(&self, summary: AdvancedSummary, value: u64) {
        self.advanced[summary as usize].add(value);
    }

    /// A summary with percentiles.
    #[must_use]
    #[inline]
    pub fn advanced(&self, summary: AdvancedSummary) -> &Summary {
        let recorded_as = match summary {
            AdvancedSummary::sync_processor_queue_flush_time_ms => return self.basic(BasicSummary::fsynctime),
            // A read only waits for the writes before it, and a write until it is applied.
            AdvancedSummary::read_commitproc_time_ms => AdvancedSummary::readlatency,
            AdvancedSummary::write_commitproc_time_ms => AdvancedSummary::updatelatency,
            // A follower sends each txn to its observers once, when it is committed.
            AdvancedSummary::om_proposal_process_time_ms => AdvancedSummary::om_commit_process_time_ms,
            other => other,
        };
        &self.advanced[recorded_as as usize]
    }

    /// The metrics of each namespace, which is a child of the root.
    #[must_use]
    pub const fn namespaces(&self) -> &Arc<Namespaces> {
        &self.namespaces
    }

    /// The metrics of limits, volumes and repairs, which Apache does not have.
    #[must_use]
    pub fn protection_gauges(&self) -> Vec<(&'static str, u64)> {
        [self.overload.gauges(), self.disk_space.gauges(), self.repair.gauges(), self.files.gauges()].concat()
    }

    /// What needs an operator's attention.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        [self.overload.warnings(), self.disk_space.warnings(), self.repair.warnings(), self.files.warnings()].concat()
    }

    /// Sets all metrics to 0, for `srst`.
    pub fn reset(&self) {
        self.counters.iter().for_each(|counter| counter.store(0, Relaxed));
        self.namespaces.reset_counters();
        self.for_each_summary(Summary::reset);
    }

    /// Calls [`Summary::begin_period`] for all summaries.
    pub fn begin_period(&self) {
        self.for_each_summary(Summary::begin_period);
    }

    fn for_each_summary(&self, apply: impl Fn(&Summary)) {
        self.basic.iter().chain(&self.advanced).for_each(&apply);
        self.namespaces.for_each(&apply);
        self.learners.for_each(&apply);
    }
}
