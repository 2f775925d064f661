//! Notices when this server has not been listening: its process stood still, or its disk was too far behind. The silence of
//! clients and of other servers means nothing during that time.

use crate::wire::ids::Now;

/// After a pause no session expires for this time, ms, so that the server first reads what has arrived.
const CATCH_UP_MS: u64 = 1000;
/// Pauses in quick succession postpone the expiry of sessions at most this long, ms.
const CATCH_UP_MAX_MS: u64 = 10_000;

/// The last pause of this server.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    last_input_ms: u64,
    /// When the last pause ended.
    ended_ms: u64,
    /// Until when no session expires, and the limit for that while more pauses follow.
    catch_up_ms: Option<(u64, u64)>,
}

impl Pauses {
    /// An input is handled. If the one before is more than `gap_max_ms` ago, the server has paused. Returns whether it has.
    pub(crate) fn note_input(&mut self, now: Now, gap_max_ms: Option<u64>) -> bool {
        let has_paused = gap_max_ms.is_some_and(|max| now.steady_ms.saturating_sub(self.last_input_ms) > max);
        if has_paused {
            self.note_pause(now);
        }
        self.last_input_ms = now.steady_ms;
        has_paused
    }

    /// The server has not been listening until now.
    pub(crate) fn note_pause(&mut self, now: Now) {
        self.ended_ms = now.steady_ms;
        let running = self.catch_up_ms.filter(|(until_ms, _)| now.steady_ms < *until_ms);
        let limit_ms = running.map_or(now.steady_ms + CATCH_UP_MAX_MS, |(_, limit_ms)| limit_ms);
        self.catch_up_ms = Some((now.steady_ms + CATCH_UP_MS, limit_ms));
    }

    /// When the last input was handled.
    pub(crate) const fn last_input_ms(&self) -> u64 {
        self.last_input_ms
    }

    /// Since when this server has read everything that it was sent.
    pub(crate) const fn listening_since_ms(&self) -> u64 {
        self.ended_ms
    }

    /// The earliest time at which a session may expire.
    pub(crate) fn expires_from_ms(&self) -> u64 {
        self.catch_up_ms.map_or(0, |(until_ms, limit_ms)| until_ms.min(limit_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_inputs_at(times: impl IntoIterator<Item = u64>) -> Pauses {
        let mut pauses = Pauses::default();
        for steady_ms in times {
            pauses.note_input(Now { steady_ms, wall_ms: 0 }, Some(500));
        }
        pauses
    }

    #[test]
    fn a_gap_between_inputs_postpones_expiry() {
        assert_eq!(after_inputs_at([250, 500, 1000]).expires_from_ms(), 0);
        let paused = after_inputs_at([250, 7000, 7250]);
        assert_eq!((paused.listening_since_ms(), paused.expires_from_ms()), (7000, 8000));
    }

    #[test]
    fn sessions_expire_on_a_server_that_is_always_late() {
        assert_eq!(after_inputs_at((600..60_000).step_by(600)).expires_from_ms(), 10_600);
    }
}
