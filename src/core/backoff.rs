//! Exponential back-off: a wait that doubles with each failure. Every such wait of a server uses this type.

/// The failures of one kind of attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Backoff {
    failures: u32,
    last_ms: u64,
}

impl Backoff {
    /// No failures.
    pub const NONE: Self = Self { failures: 0, last_ms: 0 };

    /// Counts a failure. Its time matters only to [`Backoff::last_ms`] and [`Backoff::forget_after`].
    pub const fn fail(&mut self, now_ms: u64) {
        *self = Self { failures: self.failures.saturating_add(1), last_ms: now_ms };
    }

    /// The number of failures.
    #[must_use]
    pub const fn failures(self) -> u32 {
        self.failures
    }

    /// The time of the last failure, ms; 0 if there is none.
    #[must_use]
    pub const fn last_ms(self) -> u64 {
        self.last_ms
    }

    /// The same without the first `count` failures.
    #[must_use]
    pub const fn excusing(self, count: u32) -> Self {
        Self { failures: self.failures.saturating_sub(count), ..self }
    }

    /// The wait: `first`, doubled for each failure, and at most `max`.
    #[must_use]
    pub fn grow(self, first: u64, max: u64) -> u64 {
        first.saturating_mul(2_u64.saturating_pow(self.failures)).min(max)
    }

    /// Forgets the failures if the last one is more than `quiet_ms` ago.
    pub const fn forget_after(&mut self, quiet_ms: u64, now_ms: u64) {
        if now_ms.saturating_sub(self.last_ms) > quiet_ms {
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
        let waits = [1000, 2000, 3000].map(|now_ms| {
            backoff.fail(now_ms);
            backoff.grow(100, 500)
        });
        assert_eq!((waits, backoff.excusing(2).grow(100, 500)), ([200, 400, 500], 200));
        (0..100).for_each(|_| backoff.fail(3000));
        backoff.forget_after(1000, 4000);
        assert_eq!(backoff.grow(100, u64::MAX), u64::MAX);
        backoff.forget_after(1000, 4001);
        assert_eq!(backoff.grow(100, 500), 100);
    }
}
