//! Exponential back-off: a wait that doubles with each failure. Every such wait of a server uses this type.

use crate::time::{Instant, Millis};

/// The failures of one kind of attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Backoff {
    failures: u32,
    last_failure: Option<Instant>,
}

impl Backoff {
    /// No failures.
    pub const NONE: Self = Self { failures: 0, last_failure: None };

    /// Counts a failure.
    pub const fn fail(&mut self, now: Instant) {
        *self = Self { failures: self.failures.saturating_add(1), last_failure: Some(now) };
    }

    /// Counts a failure for a caller that has no clock, and so never uses [`Backoff::forget_after`].
    pub const fn fail_untimed(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// The number of failures.
    #[must_use]
    pub const fn failures(self) -> u32 {
        self.failures
    }

    /// The time of the last failure.
    #[must_use]
    pub const fn last_failure(self) -> Option<Instant> {
        self.last_failure
    }

    /// A copy that has `count` fewer failures.
    #[must_use]
    pub const fn excusing(self, count: u32) -> Self {
        Self { failures: self.failures.saturating_sub(count), ..self }
    }

    /// The wait: `first`, doubled for each failure, and at most `max`.
    #[must_use]
    pub fn grow(self, first: Millis, max: Millis) -> Millis {
        (first * self.factor(u64::MAX)).min(max)
    }

    /// One, doubled for each failure, and at most `max`.
    #[must_use]
    pub fn factor(self, max: u64) -> u64 {
        2_u64.saturating_pow(self.failures).min(max)
    }

    /// Forgets the failures if the last one is more than `quiet` ago.
    pub fn forget_after(&mut self, quiet: Millis, now: Instant) {
        if self.last_failure.is_some_and(|at| now.since(at) > quiet) {
            *self = Self::NONE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_up_to_its_limit_and_is_forgotten() {
        let mut backoff = Backoff::NONE;
        let waits = [1000, 2000, 3000].map(|millis| {
            backoff.fail(Instant::from_millis(millis));
            backoff.grow(Millis(100), Millis(500))
        });
        assert_eq!(
            (waits, backoff.excusing(2).grow(Millis(100), Millis(500))),
            ([200, 400, 500].map(Millis), Millis(200))
        );
        (0..100).for_each(|_| backoff.fail(Instant::from_millis(3000)));
        backoff.forget_after(Millis(1000), Instant::from_millis(4000));
        assert_eq!(backoff.grow(Millis(100), Millis::MAX), Millis::MAX);
        backoff.forget_after(Millis(1000), Instant::from_millis(4001));
        assert_eq!(backoff.grow(Millis(100), Millis(500)), Millis(100));
    }
}
