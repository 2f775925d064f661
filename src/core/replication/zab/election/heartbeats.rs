//! Decides when an election connection sends a heartbeat, and when it is dead (rule F1 of docs/internals/replication.md).
//!
//! Silence is counted in intervals of this process, so its own pauses do not count.

use crate::backoff::Backoff;

/// A connection ends after this many intervals of silence. The number doubles each time, up to [`SILENT_INTERVALS_MAX`].
const SILENT_INTERVALS: u64 = 6;
const SILENT_INTERVALS_MAX: u64 = 48;
/// A connection that has lasted this many intervals undoes the doublings.
const STEADY_INTERVALS: u64 = 240;

/// What a connection does at the end of an interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Beat {
    Skip,
    Send,
    Close,
}

/// The heartbeats with one server, over all its connections.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// Whether its last message has shown that it has heartbeats. Other servers log an error for each one.
    are_understood: bool,
    timeouts: Backoff,
    /// The intervals since the connection began.
    age: u64,
    /// The intervals since the last message; `None` if this connection has had none.
    silence: Option<u64>,
}

impl Heartbeats {
    pub(super) const fn connected(&mut self) {
        self.age = 0;
        self.silence = None;
    }

    pub(super) const fn heard(&mut self, has_heartbeats: bool) {
        self.are_understood = has_heartbeats;
        self.silence = Some(0);
    }

    pub(super) fn interval_ended(&mut self) -> Beat {
        self.age = self.age.saturating_add(1);
        self.silence = self.silence.map(|count| count.saturating_add(1));
        let was_just_heard = self.silence == Some(1);
        if self.age >= STEADY_INTERVALS && was_just_heard {
            self.timeouts = Backoff::NONE;
        }
        if !self.are_understood {
            return Beat::Skip;
        }
        let allowed = SILENT_INTERVALS * self.timeouts.factor(SILENT_INTERVALS_MAX / SILENT_INTERVALS);
        if self.silence.unwrap_or(self.age) <= allowed {
            return Beat::Send;
        }
        // A server that has said nothing on this connection within the longest timeout may have been replaced by an Apache server.
        self.are_understood = self.silence.is_some() || allowed < SILENT_INTERVALS_MAX;
        self.timeouts.fail_untimed();
        Beat::Close
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How long a new connection lasts if a heartbeat arrives in every n-th interval.
    fn lifetime(heartbeats: &mut Heartbeats, every: u32) -> Option<u32> {
        heartbeats.connected();
        (1..200).find(|interval| {
            if interval % every == 0 {
                heartbeats.heard(true);
            }
            heartbeats.interval_ended() == Beat::Close
        })
    }

    #[test]
    fn the_timeout_grows_until_a_slow_server_keeps_its_connection() {
        let mut heartbeats = Heartbeats::default();
        assert_eq!([1, 20, 20, 20].map(|every| lifetime(&mut heartbeats, every)), [None, Some(7), Some(13), None]);
    }

    #[test]
    fn an_apache_server_gets_no_heartbeats_and_may_be_silent() {
        let mut heartbeats = Heartbeats::default();
        heartbeats.heard(true);
        heartbeats.heard(false);
        assert!((0..1000).all(|_| heartbeats.interval_ended() == Beat::Skip));
    }
}
