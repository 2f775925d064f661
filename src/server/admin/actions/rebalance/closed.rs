//! Follows the sessions whose connections a rebalance has closed.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{ConnectionId, SessionId};
use zkd_io::net::Comebacks;

use super::super::ActionCall;
use super::super::drain::PresentClient;
use super::super::sessions::{connected_at, connected_here};
use super::super::survey::destinations;
use crate::admin::view::ServerView;

/// A session that is connected nowhere after this time counts as lost.
const LOST_AFTER: Millis = Millis(10_000);
/// If a member cannot be asked, a session is assumed to be there after this time.
const ASSUMED_AFTER: Millis = Millis(4000);

/// What has become of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SessionFate {
    Unknown,
    /// It is at another member, or its client has closed it.
    Moved,
    CameBack,
    /// Its client has not resumed it.
    Lost,
}

struct ClosedSession {
    connection: ConnectionId,
    address: IpAddr,
    closed_at: Instant,
    timeout: Millis,
    fate: SessionFate,
}

/// The sessions that one rebalance has sent away.
pub(super) struct ClosedSessions {
    sessions: HashMap<SessionId, ClosedSession>,
    /// All sessions of the ensemble at the beginning, sorted.
    earlier: Vec<SessionId>,
}

impl ClosedSessions {
    pub(super) fn new(view: &ServerView) -> Self {
        Self { sessions: HashMap::new(), earlier: view.database.read().sessions().keys().copied().collect() }
    }

    pub(super) fn add(&mut self, client: &PresentClient, closed_at: Instant) {
        let (connection, address) = (client.connection.id, client.connection.address().ip());
        let closed =
            ClosedSession { connection, address, closed_at, timeout: client.timeout, fate: SessionFate::Unknown };
        self.sessions.insert(client.session, closed);
    }

    pub(super) fn count(&self, fate: SessionFate) -> u64 {
        self.sessions.values().filter(|closed| closed.fate == fate).count() as u64
    }

    /// Looks for the sessions at all members, and notes in `comebacks` which clients to leave alone.
    pub(super) async fn look(&mut self, call: &ActionCall, comebacks: &mut Comebacks) {
        let (view, overview) = (&call.view, call.overview().await);
        let elsewhere = connected_at(view, &overview, &destinations(view, &overview)).await;
        let here: HashMap<_, _> = connected_here(view).into_iter().collect();
        let new_sessions = here.iter().filter(|(session, _)| self.earlier.binary_search(session).is_err());
        let with_new_session: HashSet<_> = new_sessions.map(|(_, connection)| connection.address().ip()).collect();
        let now = view.clock.now().instant;
        comebacks.forget_resumed(|session| here.contains_key(session) || elsewhere.sessions.contains(session));
        for (session, closed) in &mut self.sessions {
            let away = now.since(closed.closed_at);
            let may_be_unseen = !elsewhere.unasked.is_empty() && !with_new_session.contains(&closed.address);
            let fate = match here.get(session) {
                Some(connection) if connection.id != closed.connection => SessionFate::CameBack,
                // Its last requests are still in flight.
                Some(_) if away < LOST_AFTER => SessionFate::Unknown,
                Some(_) => SessionFate::CameBack,
                None if elsewhere.sessions.contains(session) => SessionFate::Moved,
                None if closed.fate != SessionFate::Unknown => closed.fate,
                None if !view.database.read().sessions().contains_key(session) => {
                    if away < closed.timeout {
                        SessionFate::Moved
                    } else {
                        SessionFate::Lost
                    }
                }
                None if may_be_unseen && away >= ASSUMED_AFTER => SessionFate::Moved,
                None if away >= LOST_AFTER => SessionFate::Lost,
                None => SessionFate::Unknown,
            };
            match fate {
                _ if fate == closed.fate => {}
                SessionFate::CameBack => comebacks.add(*session, now),
                SessionFate::Lost => comebacks.add_lost(*session, closed.address, now),
                SessionFate::Unknown | SessionFate::Moved => {}
            }
            closed.fate = fate;
        }
    }
}
