//! Metrics in the text format of Prometheus's Java client 0.9, which Apache 3.9 has: names without units, every number
//! a double, NaN for quantiles without samples.

use std::fmt::Write;

use zkd_core::metrics::{AdvancedSummary, BasicSummary, Counter, Summary, format_java_double};

use super::json::{Fields, Json};
use super::measurements::{
    MeasuredValues, SetGauge, SummarySet, learner_summaries, namespace_summaries, quotas_exceeded,
};
use super::path_reader::PathReader;
use super::system::{cpu_seconds, descriptors, descriptors_max, memory_sizes};
use super::view::ServerView;

/// A metric with all its samples.
struct MetricFamily {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    samples: Vec<PrometheusSample>,
}

struct PrometheusSample {
    /// `_count`, `_sum`, or empty.
    suffix: &'static str,
    labels: Vec<(&'static str, String)>,
    value: f64,
}

impl MetricFamily {
    /// As in Apache, the name is also the help text.
    const fn new(name: &'static str, kind: &'static str, samples: Vec<PrometheusSample>) -> Self {
        Self { name, kind, help: name, samples }
    }

    fn single(name: &'static str, kind: &'static str, value: f64) -> Self {
        Self::new(name, kind, vec![PrometheusSample { suffix: "", labels: Vec::new(), value }])
    }
}

/// The text that Prometheus reads: only the samples `wanted`, or all if it is empty. It names only znodes that `reader` may know.
pub(super) fn scrape(view: &ServerView, reader: &PathReader, wanted: &[String]) -> String {
    let values = MeasuredValues::measure(view, reader);
    let mut out = String::new();
    for mut family in families(view, &values) {
        let name = family.name;
        let is_wanted =
            |sample: &PrometheusSample| wanted.iter().any(|wanted| *wanted == format!("{name}{}", sample.suffix));
        family.samples.retain(|sample| wanted.is_empty() || is_wanted(sample));
        if family.samples.is_empty() && !wanted.is_empty() {
            continue;
        }
        let MetricFamily { name, kind, help, samples } = family;
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for PrometheusSample { suffix, labels, value } in samples {
            let _ = write!(out, "{name}{suffix}");
            if !labels.is_empty() {
                let labels: String =
                    labels.iter().map(|(label, value)| format!("{label}=\"{}\",", escape(value))).collect();
                let _ = write!(out, "{{{labels}}}");
            }
            let _ = writeln!(out, " {}", format_java_double(value).replace("Infinity", "Inf"));
        }
    }
    out
}

/// The same samples for `mntr` and the admin server (ops-surface.md 2.1).
pub(super) fn samples(view: &ServerView, values: &MeasuredValues) -> Fields {
    let mut fields = Fields::new();
    for MetricFamily { name, samples, .. } in families(view, values) {
        for PrometheusSample { suffix, labels, value } in samples {
            let labels: Vec<_> = labels.iter().map(|(label, value)| format!("{label}=\"{value}\"")).collect();
            let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
            fields.push((format!("{name}{suffix}{labels}"), Json::Real(value)));
        }
    }
    fields
}

fn families(view: &ServerView, MeasuredValues { gauges, sets, namespaces, .. }: &MeasuredValues) -> Vec<MetricFamily> {
    let mut families = Vec::new();
    // Prometheus gets 0 for a gauge that has no value now.
    families.extend(
        gauges.iter().map(|(name, value)| MetricFamily::single(name, "gauge", value.as_ref().map_or(0.0, number))),
    );
    let by_key = |set: &SetGauge| PrometheusSample {
        suffix: "",
        labels: vec![("key", set.key.clone())],
        value: number(&set.value),
    };
    let mut names: Vec<_> = sets.iter().map(|set| set.name).collect();
    names.sort_unstable();
    names.dedup();
    for name in names {
        let samples = sets.iter().filter(|set| set.name == name).map(by_key).collect();
        families.push(MetricFamily::new(name, "gauge", samples));
    }
    for &counter in Counter::ALL {
        families.push(MetricFamily::single(counter.name(), "counter", view.metrics.counter(counter) as f64));
    }
    let exceeded = quotas_exceeded(namespaces);
    if let Some(first) = exceeded.first() {
        families.push(MetricFamily::new(first.name, "counter", exceeded.iter().map(by_key).collect()));
    }
    let learners = view.metrics.learners.all();
    let [queue_sizes, with_percentiles @ ..] = learner_summaries(&learners);
    families.extend(namespace_summaries(namespaces).map(|set| summary_set(&set, [0.5])));
    families.push(summary_set(&queue_sizes, [0.5]));
    families.extend(with_percentiles.map(|set| summary_set(&set, [0.5, 0.9, 0.99])));
    for &basic in BasicSummary::ALL {
        families.push(summary(basic.name(), view.metrics.basic(basic), [0.5]));
    }
    for &advanced in AdvancedSummary::ALL {
        families.push(summary(advanced.name(), view.metrics.advanced(advanced), [0.5, 0.9, 0.99]));
    }
    if view.settings.get().prometheus.process {
        families.extend(process(view));
    }
    families
}

fn summary<const N: usize>(name: &'static str, values: &Summary, fractions: [f64; N]) -> MetricFamily {
    MetricFamily::new(name, "summary", samples_of(values, fractions))
}

fn summary_set<const N: usize>(set: &SummarySet<'_>, fractions: [f64; N]) -> MetricFamily {
    let samples = set.1.iter().flat_map(|(key, values)| {
        let mut samples = samples_of(values, fractions);
        samples.iter_mut().for_each(|sample| sample.labels.insert(0, ("key", key.clone())));
        samples
    });
    MetricFamily::new(set.0, "summary", samples.collect())
}

fn samples_of<const N: usize>(values: &Summary, fractions: [f64; N]) -> Vec<PrometheusSample> {
    let at = values.recent_quantiles(fractions).map_or([f64::NAN; N], |values| values.map(|value| value as f64));
    let quantile = |(fraction, value): (f64, f64)| PrometheusSample {
        suffix: "",
        labels: vec![("quantile", format_java_double(fraction))],
        value,
    };
    let mut samples: Vec<_> = fractions.into_iter().zip(at).map(quantile).collect();
    for (suffix, value) in [("_count", values.count()), ("_sum", values.sum())] {
        samples.push(PrometheusSample { suffix, labels: Vec::new(), value: value as f64 });
    }
    samples
}

/// The metrics of `exportJvmInfo` that do not need a JVM.
fn process(view: &ServerView) -> Vec<MetricFamily> {
    let family = |name, kind, help, value| MetricFamily { help, ..MetricFamily::single(name, kind, value) };
    let now = view.clock.now();
    let started_at = now.wall - now.since(view.info.started_at);
    let mut families = vec![
        family(
            "process_start_time_seconds",
            "gauge",
            "Start time of the process since unix epoch in seconds.",
            started_at.unix_millis() as f64 / 1000.0,
        ),
        family("process_open_fds", "gauge", "Number of open file descriptors.", descriptors() as f64),
        family("process_max_fds", "gauge", "Maximum number of open file descriptors.", descriptors_max() as f64),
    ];
    if let Some(seconds) = cpu_seconds() {
        families.push(family(
            "process_cpu_seconds_total",
            "counter",
            "Total user and system CPU time spent in seconds.",
            seconds,
        ));
    }
    if let Some((virtual_bytes, resident_bytes)) = memory_sizes() {
        families.push(family(
            "process_virtual_memory_bytes",
            "gauge",
            "Virtual memory size in bytes.",
            virtual_bytes as f64,
        ));
        families.push(family(
            "process_resident_memory_bytes",
            "gauge",
            "Resident memory size in bytes.",
            resident_bytes as f64,
        ));
    }
    families
}

fn number(value: &Json) -> f64 {
    match value {
        Json::Int(value) => *value as f64,
        Json::Real(value) => *value,
        Json::Null | Json::Bool(_) | Json::Text(_) | Json::List(_) | Json::Object(_) => 0.0,
    }
}

fn escape(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
