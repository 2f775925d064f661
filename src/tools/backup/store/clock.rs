//! The two clocks that a backup knows: that of its own host, and that of the servers. Either can be wrong, so each use of the time
//! takes the reading that claims less.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use zkd_core::wire::ids::Zxid;

use super::manifest::as_text;

/// Clocks that differ by no more than this are taken to agree.
pub const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_secs(60);
/// A manifest has at most this many steps. The last one stands for all further ones.
const STEPS_MAX: usize = 16;

/// How the servers' clock differs from this host's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Clocks {
    /// Zero if they agree.
    server_ahead: SignedDuration,
}

impl Clocks {
    /// A server has just told this time.
    #[must_use]
    pub fn compare(server: Timestamp) -> Self {
        let server_ahead = server.duration_since(Timestamp::now());
        if server_ahead.abs() <= CLOCK_TOLERANCE { Self::default() } else { Self { server_ahead } }
    }

    /// How far the servers' clock is ahead, if the two disagree.
    #[must_use]
    pub fn difference(self) -> Option<SignedDuration> {
        (!self.server_ahead.is_zero()).then_some(self.server_ahead)
    }

    /// The present time by the clock that is behind.
    #[must_use]
    pub fn earliest(self) -> Timestamp {
        later_by(Timestamp::now(), self.server_ahead.min(SignedDuration::ZERO))
    }

    /// The present time by the clock that is ahead.
    #[must_use]
    pub fn latest(self) -> Timestamp {
        later_by(Timestamp::now(), self.server_ahead.max(SignedDuration::ZERO))
    }

    /// Whether a time has not come yet by either clock, so that a wrong clock has recorded it.
    #[must_use]
    pub fn is_in_future(self, time: Timestamp) -> bool {
        time.duration_since(self.latest()) > CLOCK_TOLERANCE
    }
}

/// Adds a duration. A result outside of the years -9999 to 9999 is replaced by `time`.
#[must_use]
pub fn later_by(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.checked_add(duration).unwrap_or(time)
}

/// The servers' clock has gone back. Each time in between has occurred twice, so it names no single point in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClockStep {
    /// The txn before the step.
    #[serde(with = "as_text")]
    pub(super) after: Zxid,
    /// Its time.
    #[serde(with = "as_text")]
    pub(super) from: Timestamp,
    /// The time after the step.
    #[serde(with = "as_text")]
    pub(super) to: Timestamp,
}

impl ClockStep {
    pub(super) fn contains(self, time_ms: i64) -> bool {
        (self.to.as_millisecond()..self.from.as_millisecond()).contains(&time_ms)
    }

    /// Adds this to the steps of a manifest, if it does go back.
    pub(super) fn add_to(self, steps: &mut Vec<Self>) {
        if self.to >= self.from {
            return;
        }
        let is_full = steps.len() >= STEPS_MAX;
        match steps.last_mut() {
            Some(last) if is_full || last.after == self.after => {
                *last = Self { after: self.after, from: last.from.max(self.from), to: last.to.min(self.to) };
            }
            _ => steps.push(self),
        }
    }
}
