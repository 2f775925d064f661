//! Metrics of role changes: how long elections took, how long the server was unavailable, how long it took to synchronise
//! (ops-surface.md 2).

use std::sync::Arc;
use std::time::Instant;

use zkd_core::metrics::{BasicSummary, Counter, Metrics};
use zkd_core::replication::peer::Mode;

use crate::node::clock::millis;

/// Measures the time without a role.
#[derive(Debug)]
pub(crate) struct RoleTimes {
    metrics: Arc<Metrics>,
    /// Set during an election.
    election_began: Option<Instant>,
    /// Set from the end of an election until the server has its role.
    election_ended: Option<Instant>,
    /// Set while the server has no role.
    service_ended: Option<Instant>,
}

impl RoleTimes {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        Self { metrics, election_began: None, election_ended: None, service_ended: None }
    }

    pub(crate) fn election_started(&mut self, now: Instant) {
        self.metrics.count(Counter::looking_count, 1);
        self.election_began = Some(now);
        self.election_ended = None;
        self.service_ended.get_or_insert(now);
    }

    /// The election has chosen a leader.
    pub(crate) fn election_ended(&mut self, now: Instant) {
        let began = self.election_began.take();
        self.sample_since(BasicSummary::election_time, began, now);
        self.election_ended = Some(now);
    }

    pub(crate) fn role_changed(&mut self, now: Instant, mode: Mode) {
        let sync_time = match mode {
            Mode::Leader => BasicSummary::leader_unavailable_time,
            Mode::Follower => BasicSummary::follower_sync_time,
            Mode::Observer => BasicSummary::observer_sync_time,
            Mode::Looking => {
                self.service_ended.get_or_insert(now);
                return;
            }
            Mode::Standalone | Mode::ReadOnly => return,
        };
        let service_ended = self.service_ended.take();
        let election_ended = self.election_ended.take();
        self.sample_since(BasicSummary::unavailable_time, service_ended, now);
        // A leader's time includes the election, and a learner's does not.
        let began = if mode == Mode::Leader { service_ended } else { election_ended };
        self.sample_since(sync_time, began, now);
    }

    fn sample_since(&self, summary: BasicSummary, began: Option<Instant>, now: Instant) {
        if let Some(began) = began {
            self.metrics.sample(summary, millis(now.duration_since(began)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn times_are_measured_between_roles() {
        let metrics = Arc::<Metrics>::default();
        let mut times = RoleTimes::new(Arc::clone(&metrics));
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let counts_and_sums = || {
            [
                BasicSummary::election_time,
                BasicSummary::unavailable_time,
                BasicSummary::leader_unavailable_time,
                BasicSummary::follower_sync_time,
            ]
            .map(|summary| (metrics.basic(summary).count(), metrics.basic(summary).sum()))
        };
        times.election_started(at(0));
        times.role_changed(at(1), Mode::Looking);
        times.election_ended(at(20));
        times.role_changed(at(50), Mode::Follower);
        times.role_changed(at(60), Mode::Follower);
        assert_eq!(counts_and_sums(), [(1, 20), (1, 50), (0, 0), (1, 30)]);
        // The time without service begins with the end of the role. The first election ends without a role.
        times.role_changed(at(100), Mode::Looking);
        times.election_started(at(101));
        times.election_ended(at(105));
        times.role_changed(at(108), Mode::Looking);
        times.election_started(at(110));
        times.role_changed(at(112), Mode::ReadOnly);
        times.role_changed(at(117), Mode::Looking);
        times.election_ended(at(117));
        times.role_changed(at(120), Mode::Leader);
        assert_eq!(counts_and_sums(), [(3, 31), (2, 70), (1, 20), (1, 30)]);
        assert_eq!(metrics.counter(Counter::looking_count), 3);
        // A successor that the old leader has named leads without an election.
        times.role_changed(at(200), Mode::Looking);
        times.role_changed(at(210), Mode::Leader);
        assert_eq!(counts_and_sums(), [(3, 31), (3, 80), (2, 30), (1, 30)]);
    }
}
