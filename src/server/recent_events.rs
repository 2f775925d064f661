//! What has happened to this server recently, for the timeline of the web console: its events, and other warnings about its role,
//! its disks and other servers. The console shows them without a login, so they name no client and no znode.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::Serialize;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use zkd_core::events::{MODULE, TIMELINE};

use crate::log_filter::{below, name_in_log};

/// Longer sentences are cut, in characters.
const TEXT_MAX: usize = 600;
const OTHER: &str = "other";
const EVENTS_MAX: usize = 200;
/// An event that recurs within this time is counted instead of listed again, ms.
const FOLD_WITHIN_MS: u64 = 10 * 60 * 1000;
/// The modules whose warnings are quoted, by their names in the log.
const SOURCES: [&str; 7] = [
    "zkd::replication",
    "zkd::server::node",
    "zkd::server::admin::actions",
    "zkd::disk",
    "zkd::database::storage",
    "zkd::net::election",
    "zkd::net::quorum",
];

static EVENTS: Mutex<EventTimeline> = Mutex::new(EventTimeline(VecDeque::new()));

/// Something that has happened once, or several times in a row.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct RecentEvent {
    /// When it last happened, ms since 1970.
    time_ms: u64,
    /// When it first happened.
    first_ms: u64,
    count: u64,
    level: &'static str,
    topic: String,
    /// Continues the name of the server: "became the leader."
    text: String,
    /// Equal for repetitions of an event, even if their figures differ.
    #[serde(skip)]
    key: String,
}

/// Events, the newest last.
struct EventTimeline(VecDeque<RecentEvent>);

impl EventTimeline {
    fn add(&mut self, time_ms: u64, mut event: RecentEvent) {
        (event.time_ms, event.first_ms, event.count) = (time_ms, time_ms, 1);
        if let Some(earlier) = self.repeated_by(&event).and_then(|at| self.0.remove(at)) {
            (event.first_ms, event.count) = (earlier.first_ms, earlier.count + 1);
        }
        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(event);
    }

    /// The position of the event that this one repeats. Nothing is folded across a change of role or an action, because their
    /// order tells what happened.
    fn repeated_by(&self, event: &RecentEvent) -> Option<usize> {
        let at = self.0.iter().rposition(|other| other.key == event.key || other.topic != OTHER)?;
        let other = self.0.get(at)?;
        (other.key == event.key && event.time_ms.saturating_sub(other.time_ms) < FOLD_WITHIN_MS).then_some(at)
    }
}

/// The newest first.
#[must_use]
pub fn recent_events() -> Vec<RecentEvent> {
    EVENTS.lock().0.iter().rev().cloned().collect()
}

/// Whether an event is kept.
#[must_use]
pub fn is_kept(metadata: &Metadata<'_>) -> bool {
    if metadata.target() == TIMELINE {
        return true;
    }
    if *metadata.level() > Level::WARN || metadata.module_path() == Some(MODULE) {
        return false;
    }
    let name = name_in_log(metadata.target());
    SOURCES.into_iter().any(|source| below(&name, source).is_some())
}

/// A tracing layer that records events. [`is_kept`] is its filter.
#[derive(Clone, Copy, Debug)]
pub struct RecentEvents;

impl<S: Subscriber> Layer<S> for RecentEvents {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let level = if *metadata.level() == Level::ERROR { "error" } else { "warn" };
        let mut recent =
            RecentEvent { level, topic: OTHER.into(), key: metadata.name().into(), ..RecentEvent::default() };
        event.record(&mut recent);
        let text = if metadata.target() == TIMELINE { recent.text } else { format!("reports: {}", recent.text) };
        recent.text = match text.char_indices().nth(TEXT_MAX) {
            Some((end, _)) => format!("{} …", &text[..end]),
            None => format!("{}.", text.trim_end_matches('.')),
        };
        EVENTS
            .lock()
            .add(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64), recent);
    }
}

/// Other fields can have clients' text. The message comes first.
impl Visit for RecentEvent {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.text = value.trim_end_matches('.').to_owned(),
            "reason" | "error" | "why" => self.text.extend([" (", value, ")"]),
            "topic" => self.topic = value.to_owned(),
            "key" => self.key = value.to_owned(),
            "is_warning" if value == "false" => self.level = "info",
            _ => {}
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::filter::filter_fn;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn log_lines_become_sentences_without_clients_or_paths() {
        let subscriber = tracing_subscriber::registry().with(RecentEvents.with_filter(filter_fn(is_kept)));
        tracing::subscriber::with_default(subscriber, || {
            zkd_core::events::Event::Leads { epoch: 3 }.report();
            tracing::warn!(target: "zkd::net::connection", "a client is lost");
            tracing::debug!(target: "zkd::replication::peer", "a detail");
            tracing::warn!(target: "zkd::server::node", subtree = "/secret", error = "no space", "cannot write");
            zkd_core::events::Event::StoppedFollowing { reason: "it is silent" }.report();
        });
        let texts: Vec<_> = recent_events().into_iter().map(|event| (event.level, event.text)).collect();
        let expected = [
            ("warn", "stopped following: it is silent."),
            ("warn", "reports: cannot write (no space)."),
            ("info", "became the leader."),
        ];
        assert_eq!(texts, expected.map(|(level, text)| (level, text.to_owned())));
    }

    #[test]
    fn repetitions_are_folded_but_not_across_a_change_of_role() {
        let mut timeline = EventTimeline(VecDeque::new());
        let (role, other) = ("role", OTHER);
        let late = FOLD_WITHIN_MS + 5;
        for (time_ms, topic, key) in
            [(1, other, "a"), (2, other, "b"), (3, other, "a"), (4, role, "c"), (5, other, "a"), (late, other, "a")]
        {
            timeline.add(
                time_ms,
                RecentEvent { topic: topic.into(), text: key.into(), key: key.into(), ..RecentEvent::default() },
            );
        }
        let seen: Vec<_> = timeline.0.iter().map(|event| (&*event.text, event.first_ms, event.count)).collect();
        assert_eq!(seen, [("b", 2, 1), ("a", 1, 2), ("c", 4, 1), ("a", 5, 1), ("a", late, 1)]);
    }
}
