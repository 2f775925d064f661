//! `mntr`, `monitor`, `srst`: prints all metrics as lines or as JSON, and resets them.

use std::fmt::Write;
use std::iter;
use std::sync::atomic::Ordering::Relaxed;

use zkd_core::metrics::{AdvancedSummary, BasicSummary, Counter, Summary, format_java_double, round_to_4_decimals};

use super::json::{Fields, Json, field};
use super::measurements::{MeasuredValues, SetGauge, learner_summaries, namespace_summaries, quotas_exceeded};
use super::path_reader::PathReader;
use super::prometheus;
use super::view::ServerView;

pub(super) fn mntr(view: &ServerView, reader: &PathReader) -> String {
    let (mut out, has_keeper_format) = (String::new(), view.settings.get().has_keeper_format);
    for (name, value) in monitor(view, reader) {
        let _ = match value {
            // ClickHouse refuses a decimal point.
            Json::Real(value) if has_keeper_format => writeln!(out, "zk_{name}\t{}", value.round() as i64),
            Json::Real(value) => writeln!(out, "zk_{name}\t{}", format_java_double(value)),
            Json::Int(value) => writeln!(out, "zk_{name}\t{value}"),
            Json::Text(value) => writeln!(out, "zk_{name}\t{value}"),
            Json::Null | Json::Bool(_) | Json::List(_) | Json::Object(_) => Ok(()),
        };
    }
    out
}

/// All metrics, without the prefix `zk_` of `mntr`. As in Apache, names and values are those of Prometheus if it is the metrics
/// provider (ops-surface.md 2.1).
pub(super) fn monitor(view: &ServerView, reader: &PathReader) -> Fields {
    let values = MeasuredValues::measure(view, reader);
    let mut fields = values.head.clone();
    if view.settings.get().prometheus.enabled {
        fields.extend(prometheus::samples(view, &values));
        return fields;
    }
    fields.extend(values.gauges.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    let by_key = |set: SetGauge| (format!("{}_{}", set.key, set.name), set.value);
    fields.extend(values.sets.into_iter().map(by_key));
    for &counter in Counter::ALL {
        fields.push(field(counter.name(), view.metrics.counter(counter)));
    }
    let namespaces = values.namespaces;
    fields.extend(quotas_exceeded(&namespaces).into_iter().map(by_key));
    for &basic in BasicSummary::ALL {
        put_summary(&mut fields, basic.name(), view.metrics.basic(basic));
    }
    for &advanced in AdvancedSummary::ALL {
        put_advanced(&mut fields, advanced.name(), view.metrics.advanced(advanced));
    }
    let learners = view.metrics.learners.all();
    let [queue_sizes, with_percentiles @ ..] = learner_summaries(&learners);
    for (name, summaries) in iter::once(queue_sizes).chain(namespace_summaries(&namespaces)) {
        summaries.iter().for_each(|(key, summary)| put_summary(&mut fields, &format!("{key}_{name}"), summary));
    }
    for (name, summaries) in with_percentiles {
        summaries.iter().for_each(|(key, summary)| put_advanced(&mut fields, &format!("{key}_{name}"), summary));
    }
    fields
}

pub(super) fn srst(view: &ServerView) -> String {
    reset(view);
    view.event_loop.reset();
    "Server stats reset.\n".to_owned()
}

/// Sets all counts to 0 except those of proposals.
pub(super) fn reset(view: &ServerView) {
    // Counters for Prometheus must never decrease.
    let forgets = !view.settings.get().prometheus.enabled;
    if forgets {
        view.metrics.reset();
    }
    view.statistics.reset();
    if !forgets {
        return;
    }
    for counter in [
        &view.statistics.throttled_ops,
        &view.connections.rejected,
        &view.connections.sessionless_expired,
        &view.connections.bytes_received,
        &view.statistics.large_requests_rejected,
    ] {
        counter.store(0, Relaxed);
    }
}

fn put_summary(fields: &mut Fields, name: &str, summary: &Summary) {
    fields.push((format!("avg_{name}"), Json::Real(round_to_4_decimals(summary.mean()))));
    let rows = [("min", summary.min()), ("max", summary.max()), ("cnt", summary.count()), ("sum", summary.sum())];
    fields.extend(rows.map(|(prefix, value)| (format!("{prefix}_{name}"), value.into())));
}

fn put_advanced(fields: &mut Fields, name: &str, summary: &Summary) {
    put_summary(fields, name, summary);
    let [p50, p95, p99, p999] = summary.quantiles([0.5, 0.95, 0.99, 0.999]);
    let rows = [("p50", p50), ("p95", p95), ("p99", p99), ("p999", p999)];
    fields.extend(rows.map(|(prefix, value)| (format!("{prefix}_{name}"), value.into())));
}
