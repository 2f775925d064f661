//! The work of a drain, which goes on until the drain ends, whether or not a caller waits for it: close the clients' connections,
//! find out where they have gone, and pause while no other member can take them.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use zkd_client::admin_api::overview::Overview;
use zkd_core::events::Event;
use zkd_core::operations::drain::{DrainStep, DrainSteps};
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::SessionId;
use zkd_io::net::{Departure, DepartureState};

use super::super::sessions::{SESSIONS_AT_ONCE, connected_at, connected_here};
use super::super::survey::{destinations, liveness};
use super::movable::{ClosingPace, PresentClient, present_clients};
use crate::admin::view::ServerView;

/// How often the clients are listed and the other members are asked.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the drain with this number has ended.
pub(super) async fn run(view: ServerView, number: u64, pace: ClosingPace, steps: DrainSteps) {
    let steps = Mutex::new(steps);
    tokio::join!(send_away(&view, number, pace, &steps), follow(&view, number, &steps));
}

fn next_step(view: &ServerView, steps: &Mutex<DrainSteps>) -> DrainStep {
    steps.lock().next(view.clock.now().instant, view.mode())
}

fn is_current(view: &ServerView, number: u64) -> bool {
    view.connections.drain.number() == Some(number)
}

async fn send_away(view: &ServerView, number: u64, mut pace: ClosingPace, steps: &Mutex<DrainSteps>) {
    let may_close = || is_current(view, number) && next_step(view, steps) == DrainStep::SendAway;
    while is_current(view, number) {
        let deadline = Instant::now() + LOOK_INTERVAL;
        let clients = clients_to_close(view);
        for client in clients {
            if !pace.wait(deadline).await || !may_close() {
                break;
            }
            if !client.is_silent(view.clock.now().instant) {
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
    leaving.iter().for_each(|connection| connection.interrupt(|state| state.close_when_idle()));
    clients
}

fn close(view: &ServerView, client: &PresentClient) {
    view.connections.drain.with_departures(|departures| {
        let departure = Departure {
            address: client.connection.address(),
            closed_at: view.clock.now().instant,
            timeout: client.timeout,
            state: DepartureState::Leaving,
            closings: departures.get(&client.session).map_or(1, |earlier| earlier.closings.saturating_add(1)),
            was_refused: false,
            is_awaited: client.resumes_session,
        };
        departures.insert(client.session, departure);
    });
    client.connection.interrupt(|state| state.close_when_idle());
}

/// Follows the other members, and the sessions that have left.
async fn follow(view: &ServerView, number: u64, steps: &Mutex<DrainSteps>) {
    let drain = &view.connections.drain;
    loop {
        let overview = view.peers.overview(view).await;
        if !is_current(view, number) {
            return;
        }
        let has_new_destination = steps.lock().look(&liveness(view, &overview));
        set_paused(view, next_step(view, steps) == DrainStep::Pause);
        if has_new_destination {
            // Clients that found no other server may know the one that has come up.
            drain.with_departures(|all| all.retain(|_, departure| departure.state != DepartureState::Returned));
        }
        settle(view, &overview, &destinations(view, &overview)).await;
        sleep(LOOK_INTERVAL).await;
    }
}

fn set_paused(view: &ServerView, is_paused: bool) {
    match (view.connections.drain.set_paused(is_paused), is_paused) {
        (true, true) => Event::DrainPaused.report(),
        (true, false) => Event::DrainContinued.report(),
        (false, _) => {}
    }
}

/// Finds out what has become of the sessions that are on their way, or have come back.
async fn settle(view: &ServerView, overview: &Overview, destinations: &[i64]) {
    let drain = &view.connections.drain;
    let here: HashSet<_> = connected_here(view).into_iter().map(|(session, _)| session).collect();
    let now = view.clock.now().instant;
    let mut away = Vec::new();
    drain.with_departures(|departures| {
        for (session, departure) in departures.iter_mut().filter(|(_, departure)| departure.is_open()) {
            if !here.contains(session) {
                away.push(*session);
            } else if departure.state == DepartureState::Leaving {
                // Its last requests are still in flight.
                departure.closed_at = now;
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
    let (role_since, slack) = (view.role_status.read().serving_since, 2 * view.settings.get().tick());
    drain.with_departures(|departures| {
        for session in &away {
            let Some(departure) = departures.get_mut(session).filter(|departure| departure.is_open()) else { continue };
            let is_leaving = departure.state == DepartureState::Leaving;
            let has_outlived = now > departure.closed_at.max(role_since) + departure.timeout + slack;
            if ended.contains(session) {
                let is_overdue = view.clock.now().instant >= departure.closed_at + departure.timeout;
                let has_expired = is_leaving && (is_overdue || !departure.is_awaited);
                departure.state = if has_expired { DepartureState::Expired } else { DepartureState::Left };
            } else if elsewhere.contains(session) || is_leaving && has_outlived {
                // A session that outlives its timeout is connected somewhere, even if that member cannot be asked.
                departure.state = DepartureState::Left;
            }
        }
    });
}
