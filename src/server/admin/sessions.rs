//! `dump`: sessions and connections by expiry time, and ephemerals.

use std::collections::BTreeMap;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use zkd_core::database::tree::EphemeralRank;
use zkd_core::replication::peer::{ExpirySets, Mode};
use zkd_core::time::{Instant, Millis, Now};
use zkd_core::wire::ids::SessionId;

use super::connections::socket_address;
use super::four_letter_words::printable;
use super::json::JsonContainer;
use super::path_reader::PathReader;
use super::sliced::{ENTRIES_AT_ONCE, ReportWriter, SortedBatches};
use super::view::ServerView;

pub(super) async fn dump(view: &ServerView, reader: &PathReader, out: &mut ReportWriter) {
    let now = view.clock.now();
    out.line("SessionTracker dump:");
    let ExpirySets { tracked, local } = view.event_loop.expiry_sets();
    let kind = if local.is_some() { "Global " } else { "" };
    if let Some(sets) = local {
        put_sets("Local ", sets, now, out).await;
    }
    match tracked {
        Some(sets) => put_sets(kind, sets, now, out).await,
        None => put_global_sessions(view, out).await,
    }
    let owners = owners(view);
    out.line(format_args!("ephemeral nodes dump:\nSessions with Ephemerals ({}):", owners.len()));
    for owner in owners {
        out.line(format_args!("{owner}:"));
        put_ephemerals(view, reader, owner, out, |out, path| out.line(format_args!("\t{}", printable(path)))).await;
    }
    put_connections(view, out).await;
}

/// `dump` as JSON, without connections. A server that does not track sessions shows none.
pub(super) async fn fields(view: &ServerView, reader: &PathReader, out: &mut ReportWriter) {
    out.open("expiry_time_to_session_ids", JsonContainer::Object);
    let tracked = view.event_loop.expiry_sets().tracked.unwrap_or_default();
    for (due, sessions) in tracked {
        out.open(&due.to_string(), JsonContainer::List);
        out.each(sessions, |out, session| out.item(session.0)).await;
        out.close();
    }
    out.close();
    out.open("session_id_to_ephemeral_paths", JsonContainer::Object);
    for owner in owners(view) {
        out.open(&owner.0.to_string(), JsonContainer::List);
        put_ephemerals(view, reader, owner, out, ReportWriter::item).await;
        out.close();
    }
    out.close();
}

async fn put_sets(kind: &str, sets: BTreeMap<Instant, Vec<SessionId>>, now: Now, out: &mut ReportWriter) {
    let sessions: usize = sets.values().map(Vec::len).sum();
    out.line(format_args!("{kind}Session Sets ({})/({sessions}):", sets.len()));
    for (due, ids) in sets {
        out.line(format_args!("{} expire at {}:", ids.len(), date(now, due)));
        out.each(ids, |out, id| out.line(format_args!("\t{id}"))).await;
    }
}

/// Prints the global sessions of a server that does not track their expiry.
async fn put_global_sessions(view: &ServerView, out: &mut ReportWriter) {
    let mut sessions = Vec::new();
    // A read-only server has no global sessions.
    if view.mode() != Mode::ReadOnly {
        sessions.extend(view.database.read().sessions().iter().map(|(id, timeout)| (*id, *timeout)));
    }
    out.line(format_args!("Global Sessions({}):", sessions.len()));
    out.each(sessions, |out, (id, timeout)| out.line(format_args!("{id}\t{timeout}ms"))).await;
}

/// The sessions that own ephemerals, sorted.
fn owners(view: &ServerView) -> Vec<SessionId> {
    view.database.read().tree().ephemeral_sessions().collect()
}

/// Calls `put` with the paths of a session's ephemerals that `reader` may know, in Apache's order.
async fn put_ephemerals(
    view: &ServerView,
    reader: &PathReader,
    owner: SessionId,
    out: &mut ReportWriter,
    put: fn(&mut ReportWriter, String),
) {
    let count = view.database.read().tree().num_ephemerals_of(owner);
    let mut ranks = SortedBatches::<EphemeralRank>::new(count, count * size_of::<EphemeralRank>());
    while ranks.needs_pass() {
        let mut last = None;
        loop {
            let part: Vec<_> =
                view.database.read().tree().ephemeral_ranks(owner, count, last).take(ENTRIES_AT_ONCE).collect();
            part.iter().for_each(|rank| ranks.offer(rank));
            out.pause().await;
            if part.len() < ENTRIES_AT_ONCE {
                break;
            }
            last = part.last().copied();
        }
        out.each(ranks.end_pass(), |out, rank| {
            let database = view.database.read();
            if let Some(path) = database.tree().ephemeral_path(owner, rank)
                && reader.may_name(&database, &path)
            {
                put(out, path);
            }
        })
        .await;
    }
}

/// Prints connections by the time at which the server would close them: after the session timeout, or without a session after
/// `nio.sessionlessCnxnTimeout`. As in Apache, times are rounded up to a multiple of `nio.sessionlessCnxnTimeout`.
async fn put_connections(view: &ServerView, out: &mut ReportWriter) {
    let now = view.clock.now();
    let sessionless = Millis(view.settings.get().sessionless_ms.max(1));
    let mut sets: BTreeMap<Instant, Vec<_>> = BTreeMap::new();
    for connection in view.connections.all() {
        let info = connection.info();
        let timeout = match info.session {
            Some(_) => info.timeout.duration(),
            None => sessionless,
        };
        // Before the first request, the time counts from the start of the connection.
        let age = now.wall.since(info.established_at);
        let heard_at = info.statistics.last_response_at.max(now.instant - age);
        let due = (heard_at + timeout).next_tick(sessionless);
        sets.entry(due).or_default().push(connection);
    }
    let connections: usize = sets.values().map(Vec::len).sum();
    out.line(format_args!("Connections dump:\nConnections Sets ({})/({connections}):", sets.len()));
    for (due, connections) in sets {
        out.line(format_args!("{} expire at {}:", connections.len(), date(now, due)));
        out.each(connections, |out, connection| {
            let (address, session) = (socket_address(connection.address()), connection.lock().session());
            out.line(format_args!("\tip: /{address} sessionId: {session}"));
        })
        .await;
    }
}

/// Prints a time of the steady clock as Java's `Date` does, in the time zone of `TZ` or of the system.
fn date(now: Now, at: Instant) -> String {
    date_in(TimeZone::try_system().unwrap_or(TimeZone::UTC), now, at)
}

fn date_in(zone: TimeZone, now: Now, at: Instant) -> String {
    let time = Timestamp::from_millisecond(now.wall_time_at(at).unix_millis()).unwrap_or(Timestamp::UNIX_EPOCH);
    time.to_zoned_datetime(zone).strftime("%a %b %d %H:%M:%S %Z %Y").to_string()
}

#[cfg(test)]
mod tests {
    use zkd_core::time::WallTime;

    use super::*;

    #[test]
    fn times_are_in_the_zone_of_the_system() {
        let now = Now { instant: Instant::from_millis(1000), wall: WallTime::from_unix_millis(1_763_797_247_123) };
        assert_eq!(date_in(TimeZone::UTC, now, Instant::from_millis(3000)), "Sat Nov 22 07:40:49 UTC 2025");
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        assert_eq!(date_in(berlin, now, Instant::from_millis(1000)), "Sat Nov 22 08:40:47 CET 2025");
    }
}
