//! The latest log lines about roles, disks and other servers, for the web console. Lines about clients are left out, because the
//! console shows these events without a login.

use std::collections::VecDeque;
use std::fmt::{Debug, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::Serialize;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

const EVENTS_MAX: usize = 100;
const SOURCES: [&str; 6] = [
    "zkd::replication",
    "zkd::server::node",
    "zkd::disk",
    "zkd::database::storage",
    "zkd::net::election",
    "zkd::net::quorum",
];

static EVENTS: Mutex<VecDeque<RecentEvent>> = Mutex::new(VecDeque::new());

/// One log line.
#[derive(Clone, Debug, Serialize)]
pub struct RecentEvent {
    time_ms: u64,
    level: &'static str,
    text: String,
}

/// The newest first.
#[must_use]
pub fn recent_events() -> Vec<RecentEvent> {
    EVENTS.lock().iter().rev().cloned().collect()
}

/// Whether an event is kept.
#[must_use]
pub fn is_kept(metadata: &Metadata<'_>) -> bool {
    let module = metadata.target();
    let is_below =
        |source: &str| module.strip_prefix(source).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
    *metadata.level() <= Level::INFO && SOURCES.into_iter().any(is_below)
}

/// A tracing layer that records events. [`is_kept`] is its filter.
#[derive(Clone, Copy, Debug)]
pub struct RecentEvents;

impl<S: Subscriber> Layer<S> for RecentEvents {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut text = EventText::default();
        event.record(&mut text);
        let level = match *event.metadata().level() {
            Level::ERROR => "error",
            Level::WARN => "warn",
            _ => "info",
        };
        let time_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
        let mut events = EVENTS.lock();
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(RecentEvent { time_ms, level, text: text.message + &text.fields });
    }
}

#[derive(Default)]
struct EventText {
    message: String,
    fields: String,
}

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::filter::filter_fn;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn events_about_servers_are_kept_and_those_about_clients_are_not() {
        let subscriber = tracing_subscriber::registry().with(RecentEvents.with_filter(filter_fn(is_kept)));
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(target: "zkd::replication::peer::leading", server = 3, "a follower is lost");
            tracing::warn!(target: "zkd::net::connection", "a client is lost");
            tracing::debug!(target: "zkd::replication::peer", "a detail");
        });
        let texts: Vec<_> = recent_events().into_iter().map(|event| (event.level, event.text)).collect();
        assert_eq!(texts, [("warn", "a follower is lost server=3".to_owned())]);
    }
}
