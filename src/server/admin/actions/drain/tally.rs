//! How far a drain has come.

use std::collections::HashSet;

use zkd_client::admin_api::{DrainTally, RemainingClient};
use zkd_io::net::{Departure, DepartureState};

use super::movable::present_clients;
use crate::admin::view::ServerView;

/// The most clients that a result names.
const NAMED_MAX: usize = 20;
const RETURNED: &str = "it came back; it may know no other server, or cannot reach one";

pub(super) fn tally_of(view: &ServerView) -> DrainTally {
    let connections = view.connections.num_clients();
    let clients = present_clients(view);
    // The other connections are being opened or closed.
    let mut tally = DrainTally { waiting: connections.saturating_sub(clients.len() as u64), ..DrainTally::default() };
    let here: HashSet<_> = clients.iter().map(|client| client.session).collect();
    view.connections.drain.with_departures(|departures| {
        for client in clients.iter().filter(|client| !departures.get(&client.session).is_some_and(Departure::is_open)) {
            match client.obstacle {
                Some(reason) => add_remaining(&mut tally, &client.session, &client.connection.address(), reason),
                None => add_waiting(&mut tally, client.resumes_session),
            }
        }
        for (session, departure) in departures.iter() {
            match departure.state {
                // Its last requests are still in flight.
                DepartureState::Leaving if !departure.is_awaited && here.contains(session) => {
                    add_waiting(&mut tally, false)
                }
                DepartureState::Leaving | DepartureState::Expired if !departure.is_awaited => {
                    tally.abandoned += 1;
                    tally.expired += 1;
                }
                DepartureState::Leaving => tally.reconnecting += 1,
                DepartureState::Retrying => {}
                DepartureState::Left => tally.moved += 1,
                DepartureState::Expired => tally.expired += 1,
                DepartureState::Returned => add_remaining(&mut tally, session, &departure.address, RETURNED),
            }
        }
    });
    tally
}

fn add_waiting(tally: &mut DrainTally, resumes_session: bool) {
    tally.waiting += 1;
    tally.cannot_resume += u64::from(!resumes_session);
}

fn add_remaining(tally: &mut DrainTally, session: &impl ToString, address: &impl ToString, reason: &'static str) {
    tally.remaining += 1;
    if tally.remaining_clients.len() < NAMED_MAX {
        let (session, address) = (session.to_string(), address.to_string());
        tally.remaining_clients.push(RemainingClient { session, address, reason: reason.to_owned() });
    }
}

/// Whether every client has gone, or is known to stay.
pub(super) const fn is_settled(tally: &DrainTally) -> bool {
    tally.waiting == 0 && tally.reconnecting == 0
}
