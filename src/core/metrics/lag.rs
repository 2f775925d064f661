//! How far a learner is behind its leader, in time. Its heartbeats measure that on its own clock: each returns behind all txns
//! that the leader had queued for it.

use parking_lot::Mutex;

use crate::time::{Instant, Millis};

/// The lag of this server. Reports read it without asking the event loop, which may be the cause.
#[derive(Debug, Default)]
pub struct ReplicationLag(Mutex<Option<Measurement>>);

#[derive(Clone, Copy, Debug)]
struct Measurement {
    /// How long the last heartbeat that has returned took.
    took: Millis,
    /// When the one after it was due to be sent.
    next_sent_at: Instant,
}

impl ReplicationLag {
    /// The heartbeat of `sent_at` has returned. They are sent `interval` apart.
    pub(crate) fn note(&self, sent_at: Instant, now: Instant, interval: Millis) {
        *self.0.lock() = Some(Measurement { took: now.since(sent_at), next_sent_at: sent_at + interval });
    }

    /// This server has left its leader.
    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }

    /// How long the leader's commits take to get here, at most. `None` without a leader. Apache returns no heartbeats, so under
    /// such a leader the syncs stand in that a server sends while it has clients.
    #[must_use]
    pub fn at(&self, now: Instant) -> Option<Millis> {
        let last = (*self.0.lock())?;
        Some(last.took.max(now.since(last.next_sent_at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_grows_while_no_heartbeat_returns() {
        let at = Instant::from_millis;
        let lag = ReplicationLag::default();
        lag.note(at(1000), at(1070), Millis(250));
        assert_eq!([1100, 1320, 5250].map(|now| lag.at(at(now))), [70, 70, 4000].map(|ms| Some(Millis(ms))));
        lag.forget();
        assert_eq!(lag.at(at(6000)), None);
    }
}
