//! Detects a leader that no longer hears from a quorum (an asymmetric partition). If a leader can send but not receive, its
//! followers stay with it, and nothing is committed. Without this check, that would last for `syncLimit`.

use crate::wire::ids::Now;

/// How long a leader may go without hearing a quorum, ms. A zkd follower sends something three times in this time.
const SILENCE_MAX_MS: u64 = 1500;
/// How often the leader checks, ms.
const CHECK_EVERY_MS: u64 = 250;
/// If a check is this late, ms, the leader itself was held up, and has not read what the others have sent in the meantime.
const LATE_MS: u64 = 250;

/// The state of the check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Silence {
    check_at_ms: u64,
    /// Since when the leader has read everything that it was sent.
    listening_since_ms: u64,
}

impl Silence {
    pub(super) const fn new(now: Now) -> Self {
        Self { check_at_ms: now.steady_ms + CHECK_EVERY_MS, listening_since_ms: now.steady_ms }
    }

    /// This server has not read what the others have sent, so their silence means nothing.
    pub(super) const fn excuse(&mut self, now: Now) {
        self.listening_since_ms = now.steady_ms;
    }

    /// Checks, if it is time. `is_heard` tells whether a quorum was heard at or after a given time, ms. Returns true if no
    /// quorum was heard for too long.
    pub(super) fn is_too_long(&mut self, now: Now, is_heard: impl FnOnce(u64) -> bool) -> bool {
        if now.steady_ms < self.check_at_ms {
            return false;
        }
        if now.steady_ms > self.check_at_ms + LATE_MS {
            self.excuse(now);
        }
        self.check_at_ms = now.steady_ms + CHECK_EVERY_MS;
        let since_ms = now.steady_ms.saturating_sub(SILENCE_MAX_MS);
        self.listening_since_ms <= since_ms && !is_heard(since_ms)
    }

    /// When to check next.
    pub(super) const fn next_deadline(&self) -> u64 {
        self.check_at_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(steady_ms: u64) -> Now {
        Now { steady_ms, wall_ms: 0 }
    }

    /// Checks every 250 ms from `from_ms` on. The others were heard last at `heard_ms`. Returns when that is too long ago.
    fn gives_up(silence: &mut Silence, from_ms: u64, heard_ms: u64) -> Option<u64> {
        (from_ms..20_000).step_by(250).find(|ms| silence.is_too_long(at(*ms), |since_ms| heard_ms >= since_ms))
    }

    #[test]
    fn a_leader_gives_up_if_it_hears_no_quorum_for_too_long() {
        assert_eq!(gives_up(&mut Silence::new(at(0)), 250, 1000), Some(2750));
        assert_eq!(gives_up(&mut Silence::new(at(0)), 250, 20_000), None);
    }

    #[test]
    fn a_leader_that_was_held_up_waits_for_new_messages_first() {
        let mut silence = Silence::new(at(0));
        assert!(!silence.is_too_long(at(250), |_| true));
        assert_eq!(gives_up(&mut silence, 5000, 250), Some(6500), "it could not have heard the others before");
        let mut silence = Silence::new(at(0));
        silence.excuse(at(4000));
        assert_eq!(gives_up(&mut silence, 250, 0), Some(5500), "its disk was behind, so it read nothing");
    }
}
