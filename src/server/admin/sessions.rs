//! `dump`: sessions and connections by expiry time, and ephemerals.

use std::collections::BTreeMap;
use std::fmt::Write;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::connections::socket_address;
use super::json::{Fields, Json};
use super::view::ServerView;
use crate::replication::peer::{ExpirySets, Mode};
use crate::wire::ids::{Now, SessionId};

pub(super) fn dump(view: &ServerView) -> String {
    let now = view.clock.now();
    let mut out = "SessionTracker dump:\n".to_owned();
    let ExpirySets { tracked, local } = view.event_loop.expiry_sets();
    let kind = if local.is_some() { "Global " } else { "" };
    if let Some(sets) = &local {
        put_sets("Local ", sets, now, &mut out);
    }
    match tracked {
        Some(sets) => put_sets(kind, &sets, now, &mut out),
        None => put_global_sessions(view, &mut out),
    }
    put_ephemerals(view, &mut out);
    put_connections(view, now, &mut out);
    out
}

/// `dump` as JSON, without connections. A server that does not track sessions shows none.
pub(super) fn fields(view: &ServerView) -> Fields {
    let ids = |ids: Vec<SessionId>| ids.into_iter().map(|id| Json::Int(id.0)).collect::<Json>();
    let tracked = view.event_loop.expiry_sets().tracked.unwrap_or_default();
    let due: Fields = tracked.into_iter().map(|(due, sessions)| (due.to_string(), ids(sessions))).collect();
    let database = view.database.read();
    let mut owners: Vec<_> = database.tree().ephemeral_sessions().collect();
    owners.sort_unstable();
    let paths = |owner| database.tree().ephemerals_of(owner).into_iter().map(Json::from).collect::<Json>();
    let ephemerals: Fields = owners.into_iter().map(|owner| (owner.0.to_string(), paths(owner))).collect();
    vec![
        ("expiry_time_to_session_ids".to_owned(), Json::Object(due)),
        ("session_id_to_ephemeral_paths".to_owned(), Json::Object(ephemerals)),
    ]
}

fn put_sets(kind: &str, sets: &BTreeMap<u64, Vec<SessionId>>, now: Now, out: &mut String) {
    let sessions: usize = sets.values().map(Vec::len).sum();
    let _ = writeln!(out, "{kind}Session Sets ({})/({sessions}):", sets.len());
    for (due, ids) in sets {
        let _ = writeln!(out, "{} expire at {}:", ids.len(), date(now, *due));
        ids.iter().for_each(|id| {
            let _ = writeln!(out, "\t{id}");
        });
    }
}

/// Prints the global sessions of a server that does not track their expiry.
fn put_global_sessions(view: &ServerView, out: &mut String) {
    let database = view.database.read();
    // A read-only server has no global sessions.
    if view.mode() == Mode::ReadOnly {
        out.push_str("Global Sessions(0):\n");
        return;
    }
    let _ = writeln!(out, "Global Sessions({}):", database.sessions().len());
    for (id, timeout_ms) in database.sessions() {
        let _ = writeln!(out, "{id}\t{timeout_ms}ms");
    }
}

fn put_ephemerals(view: &ServerView, out: &mut String) {
    let database = view.database.read();
    let mut owners: Vec<_> = database.tree().ephemeral_sessions().collect();
    owners.sort_unstable();
    let _ = writeln!(out, "ephemeral nodes dump:\nSessions with Ephemerals ({}):", owners.len());
    for owner in owners {
        let _ = writeln!(out, "{owner}:");
        for path in database.tree().ephemerals_of(owner) {
            let _ = writeln!(out, "\t{path}");
        }
    }
}

/// Prints connections by the time at which the server would close them: after the session timeout, or without a session after
/// `nio.sessionlessCnxnTimeout`. As in Apache, times are rounded up to a multiple of `nio.sessionlessCnxnTimeout`.
fn put_connections(view: &ServerView, now: Now, out: &mut String) {
    let sessionless_ms = view.info.sessionless_ms.max(1);
    let mut sets: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for connection in view.connections.all() {
        let info = connection.info();
        let timeout = match info.session {
            Some(_) => u64::try_from(info.timeout_ms).unwrap_or(0),
            None => sessionless_ms,
        };
        // Before the first request, the time counts from the start of the connection.
        let age_ms = u64::try_from(now.wall_ms - info.established_ms).unwrap_or(0);
        let heard = info.statistics.last_response_ms.max(now.steady_ms.saturating_sub(age_ms));
        let due = (heard.saturating_add(timeout) / sessionless_ms).saturating_add(1).saturating_mul(sessionless_ms);
        let session = info.session.unwrap_or(SessionId::NONE);
        sets.entry(due).or_default().push(format!("\tip: /{} sessionId: {session}\n", socket_address(info.address)));
    }
    let connections: usize = sets.values().map(Vec::len).sum();
    let _ = writeln!(out, "Connections dump:\nConnections Sets ({})/({connections}):", sets.len());
    for (due, lines) in sets {
        let _ = writeln!(out, "{} expire at {}:", lines.len(), date(now, due));
        lines.iter().for_each(|line| out.push_str(line));
    }
}

/// Prints a time of the steady clock as Java's `Date` does, in the time zone of `TZ` or of the system.
fn date(now: Now, steady_ms: u64) -> String {
    date_in(TimeZone::try_system().unwrap_or(TimeZone::UTC), now, steady_ms)
}

fn date_in(zone: TimeZone, now: Now, steady_ms: u64) -> String {
    let ahead = steady_ms as i64 - now.steady_ms as i64;
    let time = Timestamp::from_millisecond(now.wall_ms + ahead).unwrap_or(Timestamp::UNIX_EPOCH);
    time.to_zoned(zone).strftime("%a %b %d %H:%M:%S %Z %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_the_zone_of_the_system() {
        let now = Now { steady_ms: 1000, wall_ms: 1_763_797_247_123 };
        assert_eq!(date_in(TimeZone::UTC, now, 3000), "Sat Nov 22 07:40:49 UTC 2025");
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        assert_eq!(date_in(berlin, now, 1000), "Sat Nov 22 08:40:47 CET 2025");
    }
}
