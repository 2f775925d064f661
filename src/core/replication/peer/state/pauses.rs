//! Notices when this server has not been listening: its process stood still, or its disk was too far behind. The silence of
//! clients and of other servers means nothing during that time.

use crate::time::{Instant, Millis, Now};

/// After a pause no session expires for this time, so that the server first reads what has arrived.
const CATCH_UP_TIME: Millis = Millis(1000);
/// Pauses in quick succession postpone the expiry of sessions at most this long, not counting the time that the server stands still.
const CATCH_UP_MAX: Millis = Millis(10_000);

/// The last pause of this server.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    last_input_at: Instant,
    /// When the last pause ended.
    ended_at: Instant,
    catch_up: Option<CatchUp>,
}

/// The time after a pause in which no session expires.
#[derive(Clone, Copy, Debug)]
struct CatchUp {
    until: Instant,
    /// Further pauses do not postpone the expiry of sessions beyond this time.
    limit: Instant,
}

impl Pauses {
    /// An input is handled. If the one before is more than `gap_max` ago, the server has paused. Returns whether it has.
    pub(crate) fn note_input(&mut self, now: Now, gap_max: Option<Millis>) -> bool {
        let gap = now.since(self.last_input_at);
        let excess = gap_max.filter(|max| gap > *max).map(|max| Millis(gap.0 - max.0));
        if let Some(stood_still) = excess {
            self.postpone_expiry(now, stood_still);
        }
        self.last_input_at = now.instant;
        excess.is_some()
    }

    /// The server has not been listening until now.
    pub(crate) fn note_pause(&mut self, now: Now) {
        self.postpone_expiry(now, Millis(0));
    }

    fn postpone_expiry(&mut self, now: Now, stood_still: Millis) {
        self.ended_at = now.instant;
        let limit = match self.catch_up {
            // This pause began before the server had caught up with the last one.
            Some(running) if self.last_input_at < running.until => running.limit + stood_still,
            _ => now.instant + CATCH_UP_MAX,
        };
        self.catch_up = Some(CatchUp { until: now.instant + CATCH_UP_TIME, limit });
    }

    /// When the last input was handled.
    pub(crate) const fn last_input_at(&self) -> Instant {
        self.last_input_at
    }

    /// Since when this server has read everything that it was sent.
    pub(crate) const fn listening_since(&self) -> Instant {
        self.ended_at
    }

    /// The earliest time at which a session may expire.
    pub(crate) fn expires_from(&self) -> Instant {
        self.catch_up.map_or(Instant::ORIGIN, |catch_up| catch_up.until.min(catch_up.limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::WallTime;

    fn after_inputs_at(times: impl IntoIterator<Item = u64>) -> Pauses {
        let mut pauses = Pauses::default();
        for millis in times {
            pauses.note_input(
                Now { instant: Instant::from_millis(millis), wall: WallTime::UNIX_EPOCH },
                Some(Millis(500)),
            );
        }
        pauses
    }

    #[test]
    fn a_gap_between_inputs_postpones_expiry() {
        assert_eq!(after_inputs_at([250, 500, 1000]).expires_from(), Instant::ORIGIN);
        let paused = after_inputs_at([250, 7000, 7250]);
        assert_eq!(paused.listening_since(), Instant::from_millis(7000));
        assert_eq!(paused.expires_from(), Instant::from_millis(8000));
    }

    #[test]
    fn sessions_expire_on_a_server_that_is_always_late() {
        assert!(after_inputs_at((600..=15_000).step_by(600)).expires_from() <= Instant::from_millis(15_000));
    }

    #[test]
    fn sessions_expire_on_a_server_that_runs_only_in_short_bursts() {
        let bursts = (1..=12).flat_map(|burst| (0..=800).step_by(200).map(move |millis| burst * 2000 + millis));
        assert!(after_inputs_at(bursts).expires_from() <= Instant::from_millis(24_800));
    }

    #[test]
    fn a_long_pause_right_after_a_short_one_postpones_expiry_too() {
        assert_eq!(after_inputs_at([1000, 1250, 40_000]).expires_from(), Instant::from_millis(41_000));
    }
}
