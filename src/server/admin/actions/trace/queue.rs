//! The events of one trace on their way from the threads that serve clients to the caller.
//!
//! Each event takes one credit, and only the task that sends events to the caller grants new ones. So the queue never holds more
//! than two seconds' worth, however slow the caller is. Without a credit, an event is only counted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use zkd_core::database::pipeline::{TraceEvent, TraceKind, TraceSink, TracedClient};
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::path::covers;
use zkd_io::net::Clock;

/// Longer paths and user names are cut, bytes.
const TEXT_BYTES_MAX: usize = 1024;

/// Which events a trace wants.
#[derive(Debug)]
pub(super) struct TraceFilter {
    pub(super) path: String,
    pub(super) kinds: Vec<TraceKind>,
    pub(super) session: Option<SessionId>,
}

/// One event, as the route sends it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[expect(missing_docs, reason = "docs/reference/admin-api.md describes the fields")]
pub struct TraceLine {
    pub(crate) time_ms: i64,
    pub(crate) member: Option<i64>,
    #[cfg_attr(test, ts(as = "String"))]
    pub(crate) kind: TraceKind,
    pub session: Option<String>,
    pub client: Option<String>,
    pub user: Option<String>,
    pub operation: String,
    pub within: Option<String>,
    pub path: String,
    pub watch: bool,
    pub result: Option<String>,
    pub bytes: Option<usize>,
    pub latency_ms: Option<u64>,
}

pub(super) struct TraceQueue {
    filter: TraceFilter,
    member: Option<i64>,
    clock: Arc<dyn Clock>,
    /// Every member sees what the server deletes by itself. Only the one that has decided it reports it.
    pub(super) is_leader: AtomicBool,
    credits: AtomicU64,
    dropped: AtomicU64,
    lines: Mutex<VecDeque<TraceLine>>,
}

impl TraceQueue {
    /// A queue without credits.
    pub(super) fn new(filter: TraceFilter, member: Option<i64>, clock: Arc<dyn Clock>) -> Self {
        let (credits, dropped) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { filter, member, clock, is_leader: AtomicBool::new(false), credits, dropped, lines: Mutex::default() }
    }

    /// Grants more credits, of which there may be `max` in all.
    pub(super) fn grant(&self, more: u64, max: u64) {
        let _always = self.credits.try_update(Relaxed, Relaxed, |credits| Some(credits.saturating_add(more).min(max)));
    }

    /// The number of events that wait.
    pub(super) fn waiting(&self) -> usize {
        self.lines.lock().len()
    }

    /// The oldest event.
    pub(super) fn first(&self) -> Option<TraceLine> {
        self.lines.lock().front().cloned()
    }

    pub(super) fn remove_first(&self) {
        self.lines.lock().pop_front();
    }

    /// The number of events that were dropped since the trace began.
    pub(super) fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    fn wants(&self, event: &TraceEvent<'_>) -> bool {
        covers(&self.filter.path, event.path)
            && self.filter.kinds.contains(&event.kind)
            && self.filter.session.is_none_or(|session| session == event.session)
            && (event.client.is_some() || self.is_leader.load(Relaxed))
    }
}

impl TraceSink for TraceQueue {
    fn record(&self, event: &TraceEvent<'_>) {
        if !self.wants(event) {
            return;
        }
        if self.credits.try_update(Relaxed, Relaxed, |credits| credits.checked_sub(1)).is_err() {
            self.dropped.fetch_add(1, Relaxed);
            return;
        }
        let line = TraceLine {
            time_ms: self.clock.now().wall.unix_millis(),
            member: self.member,
            kind: event.kind,
            session: (event.session != SessionId::NONE).then(|| event.session.to_string()),
            client: event.client.map(|client| client.address.to_string()),
            user: event.client.and_then(users),
            operation: event.operation.to_owned(),
            within: event.within.map(str::to_owned),
            path: shortened(event.path),
            watch: event.watch,
            result: event.result.map(str::to_owned),
            bytes: event.bytes,
            latency_ms: event.latency.map(|latency| latency.0),
        };
        self.lines.lock().push_back(line);
    }
}

impl std::fmt::Debug for TraceQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TraceQueue").field("filter", &self.filter).finish_non_exhaustive()
    }
}

/// The logins of a client as `SCHEME:NAME`, without the hashes of passwords.
fn users(client: TracedClient<'_>) -> Option<String> {
    let mut text = String::new();
    for identity in client.identities.iter().filter(|identity| &*identity.scheme != "ip") {
        let name = client.auth.user(identity);
        if text.len() > TEXT_BYTES_MAX {
            break;
        }
        if !name.is_empty() {
            text.extend([if text.is_empty() { "" } else { "," }, &identity.scheme, ":", &shortened(name)]);
        }
    }
    (!text.is_empty()).then(|| shortened(&text))
}

fn shortened(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    [&text[..end], if end < text.len() { "…" } else { "" }].concat()
}
