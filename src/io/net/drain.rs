//! The state of a drain: whether this server is sending its clients to other members, and what has become of each of them.
//!
//! A drain must not cost a session that can be resumed. So it refuses only new sessions, and sessions whose connection it has
//! closed a moment ago, because only those are known to have time for another attempt.

use std::collections::HashMap;
use std::net::SocketAddr;

use parking_lot::Mutex;
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::SessionId;

/// A closed session is refused for this fraction of its timeout. Clients pause between attempts, Java's for up to 2 s and kazoo
/// for twice as long each time, and the next attempt must still be in time.
const REFUSED_FRACTION: u64 = 4;
/// A client that finds no other server is without service for about this long.
const REFUSED_MAX: Millis = Millis(5000);
/// A client whose first attempt comes too late to be refused may have picked this server by chance. Its connection is closed up
/// to this often.
const CLOSINGS_MAX: u8 = 3;

/// The drain of this server, if there is one.
#[derive(Debug, Default)]
pub struct Drain(Mutex<DrainState>);

#[derive(Debug, Default)]
struct DrainState {
    phase: DrainPhase,
    /// How many drains have begun since the start.
    number: u64,
    departures: HashMap<SessionId, Departure>,
}

/// Whether a server drains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DrainPhase {
    /// It serves as usual.
    #[default]
    Off,
    /// It sends its clients away.
    Active,
    /// No other member can take clients, so it serves them until one can.
    Paused,
}

/// A session whose connection a drain has closed.
#[derive(Clone, Copy, Debug)]
pub struct Departure {
    /// The client's address.
    pub address: SocketAddr,
    /// When the connection was closed.
    pub closed_at: Instant,
    /// The session timeout.
    pub timeout: Millis,
    /// What has become of it.
    pub state: DepartureState,
    /// How often this drain has closed a connection of the session.
    pub closings: u8,
    /// Whether its client was refused since then, and so has had a reason to try its other servers.
    pub was_refused: bool,
    /// Whether its client is expected to resume it. If not, nobody waits for that, but it is still allowed.
    pub is_awaited: bool,
}

impl Departure {
    /// Whether the session is on its way or has come back to stay. Otherwise a connection that it has here is to be closed.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        matches!(self.state, DepartureState::Leaving | DepartureState::Returned)
    }
}

/// What has become of a session whose connection was closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DepartureState {
    /// Not known yet.
    Leaving,
    /// It has gone to another member, or its client has closed it.
    Left,
    /// Its client has come back without having been refused, and gets another chance to leave.
    Retrying,
    /// Its client has found no other server, and was let back in.
    Returned,
    /// Its client has not reconnected in time.
    Expired,
}

impl Drain {
    /// Begins a drain, and returns its number. `None` if there is one already.
    pub fn begin(&self) -> Option<u64> {
        let mut state = self.0.lock();
        (state.phase == DrainPhase::Off).then(|| {
            state.phase = DrainPhase::Active;
            state.number += 1;
            state.number
        })
    }

    /// Ends the drain. Returns whether there was one.
    pub fn end(&self) -> bool {
        let mut state = self.0.lock();
        state.departures = HashMap::new();
        std::mem::take(&mut state.phase) != DrainPhase::Off
    }

    /// The number of the current drain.
    #[must_use]
    pub fn number(&self) -> Option<u64> {
        let state = self.0.lock();
        (state.phase != DrainPhase::Off).then_some(state.number)
    }

    /// Whether the server drains.
    #[must_use]
    pub fn phase(&self) -> DrainPhase {
        self.0.lock().phase
    }

    /// Pauses or continues the drain, if there is one. Returns whether that was a change.
    pub fn set_paused(&self, is_paused: bool) -> bool {
        let mut state = self.0.lock();
        let phase = if is_paused { DrainPhase::Paused } else { DrainPhase::Active };
        state.phase != DrainPhase::Off && std::mem::replace(&mut state.phase, phase) != phase
    }

    /// Calls `act` with the sessions whose connections this drain has closed. It must not lock a connection or the database:
    /// connections ask the drain while they hold both.
    pub fn with_departures<T>(&self, act: impl FnOnce(&mut HashMap<SessionId, Departure>) -> T) -> T {
        act(&mut self.0.lock().departures)
    }

    /// Whether a client may connect with this session; [`SessionId::NONE`] is a new one.
    pub(super) fn admits(&self, session: SessionId, now: Instant) -> bool {
        let DrainState { phase, departures, .. } = &mut *self.0.lock();
        if *phase != DrainPhase::Active {
            departures.remove(&session);
            return true;
        }
        // A session from another member may be about to expire. It is let in, and sent on later.
        let Some(departure) = departures.get_mut(&session) else { return session != SessionId::NONE };
        let refused = (departure.timeout / REFUSED_FRACTION).min(REFUSED_MAX);
        match departure.state {
            DepartureState::Leaving if now < departure.closed_at + refused => {
                departure.was_refused = true;
                return false;
            }
            DepartureState::Leaving if !departure.was_refused && departure.closings < CLOSINGS_MAX => {
                departure.state = DepartureState::Retrying;
            }
            DepartureState::Leaving | DepartureState::Returned => departure.state = DepartureState::Returned,
            DepartureState::Left => drop(departures.remove(&session)),
            DepartureState::Retrying | DepartureState::Expired => {}
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOSED: SessionId = SessionId(1);

    fn draining(timeout: Millis, closings: u8) -> Drain {
        let drain = Drain::default();
        assert_eq!((drain.begin(), drain.begin()), (Some(1), None));
        let address = ([127, 0, 0, 1], 1).into();
        let state = DepartureState::Leaving;
        let departure = Departure {
            address,
            closed_at: Instant::from_millis(100),
            timeout,
            state,
            closings,
            was_refused: false,
            is_awaited: true,
        };
        drain.with_departures(|departures| departures.insert(CLOSED, departure));
        drain
    }

    #[test]
    fn a_closed_session_is_let_back_in_long_before_it_expires() {
        for (timeout, refused) in [(4000, 1000), (40_000, 5000)] {
            let drain = draining(Millis(timeout), 1);
            assert!(!drain.admits(CLOSED, Instant::from_millis(99 + refused)));
            assert!(drain.admits(CLOSED, Instant::from_millis(100 + refused)));
            assert_eq!(drain.with_departures(|departures| departures[&CLOSED].state), DepartureState::Returned);
        }
    }

    #[test]
    fn a_client_that_was_never_refused_gets_more_chances() {
        for (closings, state) in [(1, DepartureState::Retrying), (CLOSINGS_MAX, DepartureState::Returned)] {
            let drain = draining(Millis(4000), closings);
            assert!(drain.admits(CLOSED, Instant::from_millis(1100)));
            assert_eq!(drain.with_departures(|departures| departures[&CLOSED].state), state);
        }
    }

    #[test]
    fn new_sessions_are_refused_only_while_the_drain_is_active() {
        let drain = draining(Millis(4000), 1);
        assert_eq!(
            (
                drain.admits(SessionId::NONE, Instant::from_millis(100)),
                drain.admits(SessionId(2), Instant::from_millis(100))
            ),
            (false, true)
        );
        assert!(drain.set_paused(true));
        assert!(
            drain.admits(SessionId::NONE, Instant::from_millis(100)) && drain.admits(CLOSED, Instant::from_millis(100))
        );
        assert!(drain.end() && !drain.set_paused(false));
        assert!(drain.admits(SessionId::NONE, Instant::from_millis(100)));
    }
}
