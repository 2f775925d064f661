//! A learner behind a link that is too thin: its packets wait in the queue of the server that it learns from, as in
//! `net::quorum::sender`. Only urgent packets overtake them.

use std::collections::{BTreeMap, VecDeque};

use super::schedule::{Event, FaultEnd, Us, ms};
use super::support::environment::{ConnId, LEADER_END, LEARNER_END};
use super::world::World;

/// A lag can outlast the longest session timeout, which is 20 ticks.
const LAG_TICKS_MAX: u64 = 25;

#[derive(Default)]
pub(crate) struct Lag {
    /// How long the packets for a machine wait.
    delays: BTreeMap<usize, Us>,
    queues: BTreeMap<ConnId, VecDeque<Vec<u8>>>,
}

impl World {
    pub(crate) fn begin_lag(&mut self, node: usize) {
        let delay = self.random.u64(..ms(self.plan.tick_ms * LAG_TICKS_MAX));
        self.trace(|world| format!("{} lags by {delay} us", world.name(node)));
        self.lag.delays.entry(node).or_insert(delay);
        let lasts = self.random.u64(..=3 * delay);
        self.schedule.at(self.now + lasts, Event::FaultEnds(FaultEnd::Lag));
    }

    /// All learners catch up at once.
    pub(crate) fn end_lag(&mut self) {
        for (conn, queue) in std::mem::take(&mut self.lag).queues {
            for bytes in queue {
                self.send_bytes(conn, LEADER_END, bytes);
            }
        }
    }

    pub(crate) fn queue_for_learner(&mut self, conn: ConnId, bytes: Vec<u8>) {
        let learner = self.network.conns[conn].ends[LEARNER_END].node;
        let Some(&delay) = self.lag.delays.get(&learner) else { return self.send_bytes(conn, LEADER_END, bytes) };
        self.lag.queues.entry(conn).or_default().push_back(bytes);
        self.schedule.at(self.now + delay, Event::Dequeue { conn });
    }

    pub(crate) fn dequeue(&mut self, conn: ConnId) {
        if let Some(bytes) = self.lag.queues.get_mut(&conn).and_then(VecDeque::pop_front) {
            self.send_bytes(conn, LEADER_END, bytes);
        }
    }

    pub(crate) fn has_lag(&self) -> bool {
        !self.lag.delays.is_empty()
    }
}
