//! Collects the values of the metrics. `monitor` and `prometheus` format them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use zkd_core::database::pipeline::ResponseBytes;
use zkd_core::metrics::{
    AdvancedSummary, BasicSummary, Counter, LearnerMetrics, Namespace, Summary, namespace_of, round_to_4_decimals,
};
use zkd_core::replication::peer::{LearnerStatus, Mode, PeerCounters, RoleStatus};
use zkd_core::wire::ids::Sid;

use super::VERSION;
use super::json::{Fields, Json, field};
use super::path_reader::PathReader;
use super::system::{descriptors, descriptors_max};
use super::view::ServerView;
use super::zkd_metrics::zkd_gauges;

/// A gauge with its name; `None` if it has no value now.
pub(super) type Gauge = (&'static str, Option<Json>);

/// A gauge or counter of one namespace.
pub(super) struct SetGauge {
    pub(super) name: &'static str,
    pub(super) key: String,
    pub(super) value: Json,
}

/// The values that are measured only for a report. Counters and summaries are in `Metrics`.
pub(super) struct MeasuredValues {
    pub(super) head: Fields,
    pub(super) gauges: Vec<Gauge>,
    pub(super) sets: Vec<SetGauge>,
    pub(super) namespaces: Vec<Arc<Namespace>>,
}

impl MeasuredValues {
    pub(super) fn measure(view: &ServerView, reader: &PathReader) -> Self {
        copy_counts(view);
        let role_status = Arc::clone(&view.role_status.read());
        let report = view.event_loop.report();
        let mut gauges = gauges(view, &report);
        put_quorum(view, &role_status, &report, &mut gauges);
        // Apache's names come first, because its scripts for Nagios, Cacti and Ganglia read only 2,048 bytes of `mntr`.
        gauges.extend(zkd_gauges(view));
        // A namespace is the name of a child of the root.
        let may_list_root = reader.may_name(&view.database.read(), "/zookeeper");
        let (sets, namespaces) =
            if may_list_root { (quotas(view), view.metrics.namespaces().all()) } else { Default::default() };
        Self { head: head(&role_status), gauges, sets, namespaces }
    }
}

fn head(role_status: &RoleStatus) -> Fields {
    let mut head = vec![field("version", VERSION), field("server_state", role_status.mode.name())];
    if let Some(state) = peer_state(role_status.mode) {
        head.push(field("peer_state", state));
    }
    if role_status.mode == Mode::Observer
        && let Some(leader) = role_status.leader
    {
        head.push(field("observer_master_id", leader.0));
    }
    head
}

const fn peer_state(mode: Mode) -> Option<&'static str> {
    match mode {
        Mode::Leader => Some("leading - broadcast"),
        Mode::Follower => Some("following - broadcast"),
        Mode::Observer => Some("observing - broadcast"),
        Mode::Standalone | Mode::Looking | Mode::ReadOnly => None,
    }
}

/// Adds the gauges that only members of an ensemble have.
fn put_quorum(view: &ServerView, role_status: &RoleStatus, report: &PeerCounters, gauges: &mut Vec<Gauge>) {
    let Some(membership) = &role_status.membership else { return };
    if role_status.mode == Mode::ReadOnly {
        return;
    }
    let mut put = |name, value: usize| gauges.push((name, Some(value.into())));
    put("quorum_size", membership.committed().voters().count());
    let synced = |wanted: fn(&LearnerStatus) -> bool| {
        role_status.learners.iter().filter(|learner| learner.synced && wanted(learner)).count()
    };
    if role_status.mode == Mode::Follower {
        let has_observers = view.info.my_id.and(view.settings.get().quorum.observer_master_port).is_some();
        let observers = synced(|learner| learner.observer);
        gauges.push(("synced_observers", has_observers.then(|| observers.into())));
    }
    if role_status.mode != Mode::Leader {
        return;
    }
    let mut put = |name, value: usize| gauges.push((name, Some(value.into())));
    put("learners", role_status.learners.len());
    put("synced_followers", synced(|learner| !learner.observer));
    put("synced_non_voting_followers", synced(|learner| !learner.observer && !learner.voter));
    put("synced_observers", synced(|learner| learner.observer));
    put("pending_syncs", report.pending_syncs);
    let uptime = view.clock.now().since(role_status.serving_since);
    gauges.push(("leader_uptime", Some(uptime.0.into())));
    let [last, min, max] = proposal_bytes(report);
    for (name, bytes) in [("last_proposal_size", last), ("min_proposal_size", min), ("max_proposal_size", max)] {
        gauges.push((name, Some(bytes.into())));
    }
}

/// The sizes of the last, the smallest and the largest proposal, bytes; -1 before the first proposal.
pub(super) fn proposal_bytes(report: &PeerCounters) -> [i64; 3] {
    let known = report.proposal_bytes.map(|sizes| [sizes.last, sizes.min, sizes.max].map(|bytes| bytes as i64));
    known.unwrap_or([-1; 3])
}

/// Copies counts from other modules into the metrics.
fn copy_counts(view: &ServerView) {
    let summed = |sizes| view.metrics.basic(sizes).sum();
    let counted = [
        (Counter::connection_rejected, view.connections.rejected.load(Relaxed)),
        (Counter::sessionless_connections_expired, view.connections.sessionless_expired.load(Relaxed)),
        (Counter::bytes_received_count, view.connections.bytes_received.load(Relaxed)),
        (Counter::throttled_ops, view.statistics.throttled_ops.load(Relaxed)),
        (Counter::large_requests_rejected, view.statistics.large_requests_rejected.load(Relaxed)),
        (Counter::digest_mismatches_count, view.database.read().digests().mismatches),
        (Counter::op_count_total, view.metrics.operations()),
        (Counter::prep_processor_request_queued, summed(BasicSummary::prep_processor_queue_size)),
        (Counter::sync_processor_request_queued, summed(BasicSummary::sync_processor_batch_size)),
        (Counter::request_commit_queued, summed(BasicSummary::commit_commit_proc_req_queued)),
    ];
    counted.iter().for_each(|(counter, value)| view.metrics.set(*counter, *value));
    if view.settings.get().throttle.requests_max <= 0 {
        // No request has waited in the throttle.
        let waits = view.metrics.advanced(AdvancedSummary::request_throttle_queue_time_ms);
        waits.add_times(0, view.metrics.operations().saturating_sub(waits.count()));
    }
}

fn gauges(view: &ServerView, report: &PeerCounters) -> Vec<Gauge> {
    let (statistics, latency) = (&view.statistics, view.statistics.latency());
    let ResponseBytes { last, min, max } = statistics.response_bytes();
    let (znodes, ephemerals, bytes, sessions, watches) = {
        let database = view.database.read();
        let tree = database.tree();
        let watches = database.with_watches(zkd_core::database::watch::WatchTable::len);
        (tree.reported_len(), tree.num_ephemerals(), tree.approximate_bytes(), database.sessions().len(), watches)
    };
    let rows: [(&'static str, Json); 24] = [
        ("ephemerals_count", ephemerals.into()),
        ("num_alive_connections", view.connections.len().into()),
        ("avg_latency", Json::Real(round_to_4_decimals(latency.mean_ms))),
        ("outstanding_requests", view.outstanding().into()),
        ("znode_count", (znodes + 1).into()),
        ("global_sessions", sessions.into()),
        ("non_mtls_remote_conn_count", view.connections.plain_remote.load(Relaxed).into()),
        ("last_client_response_size", last.into()),
        ("packets_sent", statistics.packets_sent().into()),
        ("packets_received", statistics.packets_received().into()),
        ("max_client_response_size", max.into()),
        ("connection_drop_probability", Json::Real(round_to_4_decimals(view.throttles.drop_chance()))),
        ("watch_count", watches.into()),
        ("auth_failed_count", statistics.auth_failed.load(Relaxed).into()),
        ("min_latency", latency.min_ms.into()),
        ("max_file_descriptor_count", descriptors_max().into()),
        ("approximate_data_size", bytes.into()),
        ("open_file_descriptor_count", descriptors().into()),
        ("local_sessions", report.local_sessions.into()),
        ("uptime", view.uptime().0.into()),
        ("max_latency", latency.max_ms.into()),
        ("outstanding_tls_handshake", view.connections.handshakes.load(Relaxed).into()),
        ("min_client_response_size", min.into()),
        ("non_mtls_local_conn_count", view.connections.plain_local.load(Relaxed).into()),
    ];
    rows.map(|(name, value)| (name, Some(value))).into()
}

/// The sums of limits and usage of all quotas in each namespace (ops-surface.md 2).
fn quotas(view: &ServerView) -> Vec<SetGauge> {
    let mut namespaces = BTreeMap::<String, [i64; 4]>::new();
    let database = view.database.read();
    for (path, limits, usage) in database.tree().quotas() {
        let Some(namespace) = namespace_of(path) else { continue };
        let hard_or_soft = |hard: i64, soft: i64| if hard > -1 { hard } else { soft };
        let of_one = [
            hard_or_soft(limits.count_hard, limits.count),
            hard_or_soft(limits.bytes_hard, limits.bytes),
            usage.count,
            usage.bytes,
        ];
        let sums = namespaces.entry(namespace.to_owned()).or_default();
        sums.iter_mut().zip(of_one).for_each(|(sum, value)| *sum = sum.wrapping_add(value));
    }
    let names = [
        "quota_count_limit_per_namespace",
        "quota_bytes_limit_per_namespace",
        "quota_count_usage_per_namespace",
        "quota_bytes_usage_per_namespace",
    ];
    let rows = |(key, sums): (String, [i64; 4])| {
        names.into_iter().zip(sums).map(move |(name, sum)| SetGauge { name, key: key.clone(), value: sum.into() })
    };
    namespaces.into_iter().flat_map(rows).collect()
}

/// The name of a summary that each namespace or each learner has, and these summaries by their keys.
pub(super) type SummarySet<'a> = (&'static str, Vec<(String, &'a Summary)>);

/// The metrics of learners. Only the first one has no percentiles. A learner appears with its first sample.
pub(super) fn learner_summaries(learners: &[(Sid, Arc<LearnerMetrics>)]) -> [SummarySet<'_>; 3] {
    let set = |of: fn(&LearnerMetrics) -> &Summary| {
        let all = learners.iter().map(|(sid, metrics)| (sid.0.to_string(), of(metrics)));
        all.filter(|(_, summary)| summary.count() > 0).collect()
    };
    [
        ("learner_handler_qp_size", set(|metrics| &metrics.queue_size)),
        ("learner_handler_qp_time_ms", set(|metrics| &metrics.queue_time_ms)),
        ("ack_latency", set(|metrics| &metrics.ack_latency)),
    ]
}

/// The sizes of reads and writes by namespace. A namespace appears with its first sample.
pub(super) fn namespace_summaries(namespaces: &[Arc<Namespace>]) -> [SummarySet<'_>; 2] {
    let set = |of: fn(&Namespace) -> &Summary| {
        let all = namespaces.iter().map(|namespace| (namespace.name().to_owned(), of(namespace)));
        all.filter(|(_, summary)| summary.count() > 0).collect()
    };
    [("read_per_namespace", set(Namespace::read)), ("write_per_namespace", set(Namespace::written))]
}

/// The writes that a hard quota has refused, by namespace. A namespace appears with the first one.
pub(super) fn quotas_exceeded(namespaces: &[Arc<Namespace>]) -> Vec<SetGauge> {
    let all = namespaces.iter().filter(|namespace| namespace.quota_exceeded() > 0);
    let one = |namespace: &Arc<Namespace>| SetGauge {
        name: "quota_exceeded_error_per_namespace",
        key: namespace.name().to_owned(),
        value: namespace.quota_exceeded().into(),
    };
    all.map(one).collect()
}
