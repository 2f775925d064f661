//! The work of a drain, which goes on until the drain ends, whether or not a caller waits for it: close the clients' connections,
//! find out where they have gone, and pause while no other member can take them.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::super::sessions::{SESSIONS_AT_ONCE, connected_at, connected_here};
use super::movable::{ClosingPace, PresentClient, present_clients};
use super::safety::destinations;
use crate::client::overview::Overview;
use crate::net::{Departure, DepartureState, DrainPhase};
use crate::replication::peer::Mode;
use crate::server::admin::view::ServerView;
use crate::wire::ids::SessionId;

/// How often the clients are listed and the other members are asked.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// A leader keeps its clients for this long, so that they do not reconnect in the middle of its handover.
const HANDOVER_WAIT: Duration = Duration::from_secs(10);
/// The drain pauses after this many looks in a row have found no member that takes clients. One can be due to an election.
const LOOKS_BEFORE_PAUSE: u32 = 2;

/// Runs until the drain with this number has ended. `has_destination` is false if it was forced although no other member takes
/// clients; then it does not pause for that reason.
pub(super) async fn run(view: ServerView, number: u64, pace: ClosingPace, has_destination: bool) {
    tokio::join!(send_away(&view, number, pace), follow(&view, number, has_destination));
}

fn is_current(view: &ServerView, number: u64) -> bool {
    view.connections.drain.number() == Some(number)
}

async fn send_away(view: &ServerView, number: u64, mut pace: ClosingPace) {
    let handover_end = Instant::now() + HANDOVER_WAIT;
    let may_close = || {
        let has_role = match view.mode() {
            Mode::Leader => Instant::now() >= handover_end,
            Mode::Follower | Mode::Observer | Mode::Standalone => true,
            Mode::Looking | Mode::ReadOnly => false,
        };
        has_role && is_current(view, number) && view.connections.drain.phase() == DrainPhase::Active
    };
    while is_current(view, number) {
        let deadline = Instant::now() + LOOK_INTERVAL;
        let clients = clients_to_close(view);
        for client in clients {
            if !pace.wait(deadline).await || !may_close() {
                break;
            }
            if !client.is_silent(view.clock.now().steady_ms) {
                close(view, &client);
                pace.count();
            }
        }
        sleep_until(deadline).await;
    }
}

fn clients_to_close(view: &ServerView) -> Vec<PresentClient> {
    let (mut clients, mut leaving) = (present_clients(view), Vec::new());
    view.connections.drain.with_departures(|departures| {
        clients.retain(|client| {
            let departure = departures.get(&client.session);
            if departure.is_some_and(|departure| departure.state == DepartureState::Leaving) {
                leaving.push(Arc::clone(&client.connection));
            }
            client.obstacle.is_none() && !departure.is_some_and(Departure::is_open)
        });
    });
    // A client may have replaced its connection just before the old one was to be closed.
    leaving.iter().for_each(|connection| view.connections.dismiss(connection));
    clients
}

fn close(view: &ServerView, client: &PresentClient) {
    view.connections.drain.with_departures(|departures| {
        let departure = Departure {
            address: client.connection.address(),
            closed_ms: view.clock.now().steady_ms,
            timeout_ms: client.timeout_ms,
            state: DepartureState::Leaving,
            closings: departures.get(&client.session).map_or(1, |earlier| earlier.closings.saturating_add(1)),
            was_refused: false,
            is_awaited: client.resumes_session,
        };
        departures.insert(client.session, departure);
    });
    view.connections.dismiss(&client.connection);
}

/// Follows the other members, and the sessions that have left.
async fn follow(view: &ServerView, number: u64, mut has_destination: bool) {
    let drain = &view.connections.drain;
    let (mut known, mut looks_in_vain) = (None::<Vec<u8>>, 0);
    loop {
        let overview = view.peers.overview(view).await;
        if !is_current(view, number) {
            return;
        }
        let found = destinations(view, &overview);
        has_destination |= !found.is_empty();
        looks_in_vain = if found.is_empty() && view.mode() != Mode::Looking { looks_in_vain + 1 } else { 0 };
        set_paused(view, has_destination && looks_in_vain >= LOOKS_BEFORE_PAUSE);
        if known.is_some_and(|known| found.iter().any(|id| !known.contains(id))) {
            // Clients that found no other server may know the one that has come up.
            drain.with_departures(|all| all.retain(|_, departure| departure.state != DepartureState::Returned));
        }
        settle(view, &overview, &found).await;
        known = Some(found);
        sleep(LOOK_INTERVAL).await;
    }
}

fn set_paused(view: &ServerView, is_paused: bool) {
    match (view.connections.drain.set_paused(is_paused), is_paused) {
        (true, true) => tracing::warn!(
            "pausing the drain: no other member can take clients, so this server accepts them again. Do not stop it; check the \
             other members with `zkd status`"
        ),
        (true, false) => tracing::info!("continuing the drain"),
        (false, _) => {}
    }
}

/// Finds out what has become of the sessions that are on their way, or have come back.
async fn settle(view: &ServerView, overview: &Overview, destinations: &[u8]) {
    let drain = &view.connections.drain;
    let here: HashSet<_> = connected_here(view).into_iter().map(|(session, _)| session).collect();
    let now_ms = view.clock.now().steady_ms;
    let mut away = Vec::new();
    drain.with_departures(|departures| {
        for (session, departure) in departures.iter_mut().filter(|(_, departure)| departure.is_open()) {
            if !here.contains(session) {
                away.push(*session);
            } else if departure.state == DepartureState::Leaving {
                // Its last requests are still in flight.
                departure.closed_ms = now_ms;
            }
        }
    });
    if away.is_empty() || matches!(view.mode(), Mode::Looking | Mode::ReadOnly) {
        return;
    }
    let elsewhere = connected_at(view, overview, destinations).await.sessions;
    let mut ended = HashSet::<SessionId>::new();
    for slice in away.chunks(SESSIONS_AT_ONCE) {
        let database = view.database.read();
        ended.extend(slice.iter().filter(|session| !database.sessions().contains_key(session)));
    }
    // A new leader restarts all timeouts, and expires sessions on its next tick.
    let (role_ms, slack_ms) = (view.role_status.read().since_ms, 2 * view.info.tick_ms);
    drain.with_departures(|departures| {
        for session in &away {
            let Some(departure) = departures.get_mut(session).filter(|departure| departure.is_open()) else { continue };
            let is_leaving = departure.state == DepartureState::Leaving;
            let has_outlived = now_ms > departure.closed_ms.max(role_ms) + departure.timeout_ms + slack_ms;
            if ended.contains(session) {
                let is_overdue = view.clock.now().steady_ms >= departure.closed_ms + departure.timeout_ms;
                let has_expired = is_leaving && (is_overdue || !departure.is_awaited);
                departure.state = if has_expired { DepartureState::Expired } else { DepartureState::Left };
            } else if elsewhere.contains(session) || is_leaving && has_outlived {
                // A session that outlives its timeout is connected somewhere, even if that member cannot be asked.
                departure.state = DepartureState::Left;
            }
        }
    });
}
