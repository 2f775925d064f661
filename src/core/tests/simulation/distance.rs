//! Servers in different regions: each pair has its own round trip for the whole run, and connections may begin with handshakes.

use zkd_core::time::Millis;

use super::plan::Plan;
use super::schedule::{Us, ms};

/// About that between opposite sides of the earth.
const ROUND_TRIP_MAX: Us = ms(300);
/// Timeouts are set in ticks, and a tick has room for this many round trips. Apache's example has a tick of 2 s.
const ROUND_TRIPS_PER_TICK: u64 = 6;
/// The round trips that an election may take, with failed attempts and all their handshakes.
const ELECTION_ROUND_TRIPS: u64 = 100;

#[derive(Clone, Debug, Default)]
pub(crate) struct Distance {
    /// For each server, the round trips to those before it.
    round_trips: Vec<Vec<Us>>,
    /// Those that a connection between servers takes after TCP's: one for TLS 1.3, two for TLS 1.2, and more with SASL.
    pub(crate) handshake_round_trips: u64,
}

impl Distance {
    /// The time from one machine to another. Clients are close to all servers.
    pub(crate) fn one_way(&self, from: usize, to: usize) -> Us {
        let row = self.round_trips.get(from.max(to));
        row.and_then(|row| row.get(from.min(to))).map_or(0, |round_trip| round_trip / 2)
    }

    pub(crate) fn longest_round_trip(&self) -> Us {
        self.round_trips.iter().flatten().copied().max().unwrap_or(0)
    }

    /// How much longer than in one region an election may take.
    pub(crate) fn allowance(&self) -> Us {
        ELECTION_ROUND_TRIPS * self.longest_round_trip()
    }
}

impl Plan {
    /// Puts the servers of about every second run at a distance.
    pub(crate) fn add_distance(&mut self, random: &mut fastrand::Rng) {
        if random.bool() {
            return;
        }
        let longest = ROUND_TRIP_MAX.min(ms(self.tick_ms) / ROUND_TRIPS_PER_TICK);
        let mut draw = || [0, longest, random.u64(..=longest), random.u64(..=longest)][random.usize(..4)];
        let round_trips = (0..self.servers()).map(|node| (0..node).map(|_| draw()).collect()).collect();
        let handshake_round_trips = [0, 0, 1, 1, 2, 4][random.usize(..6)];
        self.distance = Distance { round_trips, handshake_round_trips };
        // An operator of such an ensemble leaves room for the handshakes.
        let timing = &mut self.timing;
        timing.init_limit = timing.init_limit.max(4);
        timing.sync_limit = timing.sync_limit.max(2);
        if timing.connect_limit > 0 {
            timing.connect_limit = timing.connect_limit.max(4);
        }
        if self.apache_nodes.is_some() {
            // Apache's timeouts do not adapt.
            let election = &mut timing.election;
            election.finalize_wait += 3 * Millis(longest / 1000);
            election.resend_min = election.finalize_wait;
            election.resend_max = election.resend_max.max(election.finalize_wait);
        }
    }
}
