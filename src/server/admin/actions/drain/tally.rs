//! How far a drain has come.

use std::collections::HashSet;

use super::movable::present_clients;
use crate::client::api::{DrainTally, RemainingClient};
use crate::net::{Departure, DepartureState};
use crate::server::admin::view::ServerView;

/// The most clients that a result names.
const NAMED_MAX: usize = 20;
const RETURNED: &str = "it came back; it may know no other server, or cannot reach one";

impl DrainTally {
    pub(super) fn of(view: &ServerView) -> Self {
        let connections = view.connections.num_clients();
        let clients = present_clients(view);
        // The other connections are being opened or closed.
        let mut tally = Self { waiting: connections.saturating_sub(clients.len() as u64), ..Self::default() };
        let here: HashSet<_> = clients.iter().map(|client| client.session).collect();
        view.connections.drain.with_departures(|departures| {
            for client in
                clients.iter().filter(|client| !departures.get(&client.session).is_some_and(Departure::is_open))
            {
                match client.obstacle {
                    Some(reason) => tally.add_remaining(&client.session, &client.connection.address(), reason),
                    None => tally.add_waiting(client.resumes_session),
                }
            }
            for (session, departure) in departures.iter() {
                match departure.state {
                    // Its last requests are still in flight.
                    DepartureState::Leaving if !departure.is_awaited && here.contains(session) => {
                        tally.add_waiting(false)
                    }
                    DepartureState::Leaving | DepartureState::Expired if !departure.is_awaited => {
                        tally.abandoned += 1;
                        tally.expired += 1;
                    }
                    DepartureState::Leaving => tally.reconnecting += 1,
                    DepartureState::Retrying => {}
                    DepartureState::Left => tally.moved += 1,
                    DepartureState::Expired => tally.expired += 1,
                    DepartureState::Returned => tally.add_remaining(session, &departure.address, RETURNED),
                }
            }
        });
        tally
    }

    fn add_waiting(&mut self, resumes_session: bool) {
        self.waiting += 1;
        self.cannot_resume += u64::from(!resumes_session);
    }

    fn add_remaining(&mut self, session: &impl ToString, address: &impl ToString, reason: &'static str) {
        self.remaining += 1;
        if self.remaining_clients.len() < NAMED_MAX {
            let (session, address) = (session.to_string(), address.to_string());
            self.remaining_clients.push(RemainingClient { session, address, reason: reason.to_owned() });
        }
    }

    /// Whether every client has gone, or is known to stay.
    pub(super) const fn is_settled(&self) -> bool {
        self.waiting == 0 && self.reconnecting == 0
    }
}
