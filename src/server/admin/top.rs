//! The command `top`: the clients with most requests, the largest znodes, and the slowest requests.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::sync::Arc;

use zkd_core::database::pipeline::{ClientConnection, ConnectionInfo, PathRate, RequestStage, SlowRequest};
use zkd_core::time::{Instant, Millis, WallTime};
use zkd_core::wire::ids::SessionId;

use super::connections::socket_address;
use super::history::busy_percent;
use super::json::{Fields, Json, field};
use super::path_reader::PathReader;
use super::top_cache::{ClientCounts, ClientRates, LargeZnodes};
use super::view::ServerView;

/// The maximum number of rows in each list.
const ROWS_MAX: usize = 20;
/// A scan of the tree releases its lock after this number of znodes, so that writes can proceed.
const ZNODES_AT_ONCE: usize = 20_000;
/// The result of a scan of the tree is cached for this time.
const TREE_AGE_MAX: Millis = Millis(60_000);
/// The rates of clients are computed from two calls of `top`, if there is at most this time between them.
const CLIENTS_AGE_MAX: Millis = Millis(60_000);
/// If there is less time between two calls, the second one returns the rates of the first.
const CLIENTS_AGE_MIN: Millis = Millis(900);

pub(super) fn top(view: &ServerView, reader: &PathReader) -> Fields {
    let shown = |path: &str| reader.shorten(&view.database.read(), path);
    let now = view.clock.now().instant;
    let connections = view.connections.all();
    let busy = view.statistics.activity.busy_paths(ROWS_MAX, now);
    let paths = |rows: Vec<PathRate>| {
        let row = |PathRate { path, requests, bytes }| {
            object(vec![
                field("path", shown(&path)),
                field("requests", requests.round() as u64),
                field("bytes", bytes.round() as u64),
            ])
        };
        rows.into_iter().map(row).collect::<Json>()
    };
    let tree = large_znodes(view, now);
    let sizes = |name: &str, rows: &[(u64, String)]| {
        rows.iter().map(|(size, path)| object(vec![field("path", shown(path)), field(name, *size)])).collect::<Json>()
    };
    let rates = client_rates(view, &connections, now);
    // Addresses and sessions are among Apache's statistics, but the names of users are not.
    let clients = |mut rows: Vec<Json>| {
        for row in &mut rows {
            if let Json::Object(fields) = row
                && !matches!(reader, PathReader::Operator)
            {
                fields.retain(|(name, _)| name != "user");
            }
        }
        Json::List(rows)
    };
    vec![
        field("requests", rates.total.map_or(Json::Null, Json::from)),
        field("event_loop_percent", rates.event_loop_percent.map_or(Json::Null, Json::from)),
        field("clients", clients(rates.busiest)),
        field("paths", paths(busy.paths)),
        field("prefixes", paths(busy.prefixes)),
        field("slow", slow_requests(view, shown)),
        field("largest", sizes("bytes", &tree.largest)),
        field("children", sizes("children", &tree.children)),
        field("watches", clients(most_watches(view))),
        field("ephemerals", most_ephemerals(view, &connections)),
        field("connections", most_connections(&connections)),
    ]
}

const fn object(fields: Fields) -> Json {
    Json::Object(fields)
}

/// The address, the session and the user of a client.
fn client(view: &ServerView, connection: &ClientConnection, info: &ConnectionInfo) -> Fields {
    let identities = connection.lock().identities().to_vec();
    let database = view.database.read();
    let users =
        identities.iter().filter(|identity| &*identity.scheme != "ip").map(|identity| database.auth().user(identity));
    let mut fields = vec![field("address", socket_address(info.address))];
    if let Some(session) = info.session {
        fields.push(field("session", format!("{session:?}")));
    }
    if let Some(user) = users.into_iter().find(|user| !user.is_empty()) {
        fields.push(field("user", user));
    }
    fields
}

fn client_rates(view: &ServerView, connections: &[Arc<ClientConnection>], now: Instant) -> ClientRates {
    let mut state = view.top.clients.lock();
    if let Some(known) = &*state
        && now.since(known.at) < CLIENTS_AGE_MIN
    {
        return known.rates.clone();
    }
    let before = state.take().filter(|before| now.since(before.at) < CLIENTS_AGE_MAX);
    let wall = view.clock.now().wall;
    let mut requests = HashMap::with_capacity(connections.len());
    let mut busiest = BinaryHeap::with_capacity(ROWS_MAX + 1);
    for (at, connection) in connections.iter().enumerate() {
        let info = connection.info();
        let counts = (info.statistics.received, info.statistics.sum_latency_ms);
        requests.insert(connection.id, counts);
        let known = before.as_ref().and_then(|before| Some((before.requests.get(&connection.id)?, before.at)));
        // For a client that has connected since the last call, use its mean since it connected.
        let (since, span) = match known {
            Some((since, at)) => (*since, now.since(at)),
            None => ((0, 0), wall.since(info.established_at).max(Millis(1000))),
        };
        let (count, latency_ms) = (counts.0.saturating_sub(since.0), counts.1.saturating_sub(since.1));
        let Some(mean_ms) = latency_ms.checked_div(count) else { continue };
        busiest.push(Reverse((count * 1000 / span.0.max(1), mean_ms, at)));
        if busiest.len() > ROWS_MAX {
            busiest.pop();
        }
    }
    let row = |Reverse((rate, latency_ms, at)): &Reverse<(u64, u64, usize)>| {
        let connection = &connections[*at];
        let mut fields = client(view, connection, &connection.info());
        fields.extend([field("requests", *rate), field("latency_ms", *latency_ms)]);
        object(fields)
    };
    let received = view.statistics.packets_received();
    let event_loop_busy = view.event_loop.busy_time();
    let event_loop_percent = (before.as_ref())
        .map(|before| busy_percent(event_loop_busy.saturating_sub(before.event_loop_busy), now.since(before.at)));
    // `stat_reset` sets the count back to zero.
    let total =
        before.and_then(|before| (received.checked_sub(before.received)? * 1000).checked_div(now.since(before.at).0));
    let rates = ClientRates { busiest: busiest.into_sorted_vec().iter().map(row).collect(), total, event_loop_percent };
    *state = Some(ClientCounts { at: now, requests, received, event_loop_busy, rates: rates.clone() });
    rates
}

fn slow_requests(view: &ServerView, shown: impl Fn(&str) -> String) -> Json {
    let now = view.clock.now();
    let requests = view.statistics.activity.slow().into_iter().take(ROWS_MAX);
    requests.map(|request| slow_request(now.wall_time_at(request.at), request, &shown)).collect()
}

fn slow_request(wall: WallTime, request: SlowRequest, shown: impl Fn(&str) -> String) -> Json {
    let stage = match request.stage {
        RequestStage::Queue => "waiting behind other requests",
        RequestStage::Log => "flushing the transaction log",
        RequestStage::Quorum => "waiting for other servers",
    };
    let mut fields = vec![
        field("time_ms", wall.unix_millis()),
        field("operation", format!("{:?}", request.op)),
        field("address", socket_address(request.client)),
        field("session", format!("{:?}", request.session)),
        field("ms", request.took.0),
        field("stage", stage),
    ];
    fields.extend(request.path.map(|path| field("path", shown(&path))));
    object(fields)
}

/// Searches the tree for the largest znodes and the longest lists of children.
fn large_znodes(view: &ServerView, now: Instant) -> Arc<LargeZnodes> {
    let mut known = view.top.tree.lock();
    if let Some((at, znodes)) = &*known
        && now.since(*at) < TREE_AGE_MAX
    {
        return Arc::clone(znodes);
    }
    let (mut largest, mut children) = (LargestPaths::default(), LargestPaths::default());
    let mut next = Some(0);
    while let Some(from) = next {
        next = view.database.read().tree().scan(from, ZNODES_AT_ONCE, |znode| {
            largest.add(znode.data().map_or(0, <[u8]>::len) as u64, || znode.path());
            children.add(znode.num_children().into(), || znode.path());
        });
    }
    let znodes = Arc::new(LargeZnodes { largest: largest.sorted(), children: children.sorted() });
    *known = Some((now, Arc::clone(&znodes)));
    znodes
}

/// Keeps the largest of many sizes, with their paths.
#[derive(Default)]
struct LargestPaths(BinaryHeap<Reverse<(u64, String)>>);

impl LargestPaths {
    fn add(&mut self, size: u64, path: impl FnOnce() -> String) {
        let is_full = self.0.len() == ROWS_MAX;
        if size == 0 || is_full && self.0.peek().is_some_and(|Reverse((least, _))| size <= *least) {
            return;
        }
        if is_full {
            self.0.pop();
        }
        self.0.push(Reverse((size, path())));
    }

    fn sorted(self) -> Vec<(u64, String)> {
        self.0.into_sorted_vec().into_iter().map(|Reverse(entry)| entry).collect()
    }
}

fn most_watches(view: &ServerView) -> Vec<Json> {
    let database = view.database.read();
    let most = database.with_watches(|watches| watches.most(ROWS_MAX));
    let rows: Vec<_> =
        most.into_iter().filter_map(|(watcher, count)| Some((database.watcher(watcher)?, count))).collect();
    drop(database);
    let row = |(connection, count): (Arc<ClientConnection>, usize)| {
        let mut fields = client(view, &connection, &connection.info());
        fields.push(field("count", count));
        object(fields)
    };
    rows.into_iter().map(row).collect()
}

fn most_ephemerals(view: &ServerView, connections: &[Arc<ClientConnection>]) -> Json {
    let most = view.database.read().tree().most_ephemerals(ROWS_MAX);
    let wanted: HashMap<SessionId, usize> = most.iter().copied().collect();
    let infos = connections.iter().map(|connection| connection.info());
    let here: HashMap<_, _> =
        infos.filter_map(|info| Some((info.session.filter(|id| wanted.contains_key(id))?, info.address))).collect();
    let row = |(session, count): (SessionId, usize)| {
        let mut fields = vec![field("session", format!("{session:?}")), field("count", count)];
        // A client that is connected to another server has no address here.
        fields.extend(here.get(&session).map(|address| field("address", socket_address(*address))));
        object(fields)
    };
    most.into_iter().map(row).collect()
}

/// Connections by address: a client that leaks sessions has many.
fn most_connections(connections: &[Arc<ClientConnection>]) -> Json {
    let mut by_address = BTreeMap::new();
    for connection in connections {
        *by_address.entry(connection.address().ip()).or_insert(0usize) += 1;
    }
    let mut most: Vec<_> = by_address.into_iter().collect();
    most.sort_by_key(|(_, count)| Reverse(*count));
    let row = |(address, count): (std::net::IpAddr, usize)| {
        object(vec![field("address", address.to_string()), field("count", count)])
    };
    most.into_iter().take(ROWS_MAX).map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_are_kept() {
        let mut largest = LargestPaths::default();
        for size in (0..1000).map(|n| n * 7919 % 1000) {
            largest.add(size, || format!("/{size}"));
        }
        let sorted = largest.sorted();
        assert_eq!((sorted.len(), &*sorted[0].1, sorted[19].0), (ROWS_MAX, "/999", 980));
    }
}
