//! Time as types: an [`Instant`] of the monotonic clock, a [`WallTime`], and a duration in [`Millis`].
//!
//! They cannot be mixed up, and their arithmetic saturates, so no time from a peer, a file or a setting can abort the server.
//! Each has the size of its integer and a resolution of one millisecond, and is printed as that integer.

use std::fmt;
use std::ops::{Add, AddAssign, Div, Mul, Sub};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The current time. The sans-I/O core never reads a clock: it receives the time with each input.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Now {
    /// The monotonic clock, for deadlines and timeouts.
    pub instant: Instant,
    /// The wall clock, for times that are stored, sent or shown.
    pub wall: WallTime,
}

impl Now {
    /// The time that has passed since `earlier`; zero if that is in the future.
    #[must_use]
    pub const fn since(self, earlier: Instant) -> Millis {
        self.instant.since(earlier)
    }

    /// What the wall clock shows at `instant`, provided that nobody sets it.
    #[must_use]
    pub fn wall_time_at(self, instant: Instant) -> WallTime {
        if instant >= self.instant { self.wall + instant.since(self.instant) } else { self.wall - self.since(instant) }
    }
}

/// A duration in milliseconds.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Millis(pub u64);

impl Millis {
    /// No time.
    pub const ZERO: Self = Self(0);
    /// The longest duration, at which arithmetic saturates.
    pub const MAX: Self = Self(u64::MAX);

    /// The whole milliseconds of a duration.
    #[must_use]
    pub fn from_duration(duration: Duration) -> Self {
        u64::try_from(duration.as_millis()).map_or(Self::MAX, Self)
    }

    /// The duration for the timers of the I/O layer.
    #[must_use]
    pub const fn to_duration(self) -> Duration {
        Duration::from_millis(self.0)
    }

    /// The whole seconds.
    #[must_use]
    pub const fn as_secs(self) -> u64 {
        self.0 / 1000
    }

    /// Divides and rounds up. A divisor of zero counts as one.
    #[must_use]
    pub fn div_ceil(self, divisor: u64) -> Self {
        Self(self.0.div_ceil(divisor.max(1)))
    }
}

impl Add for Millis {
    type Output = Self;

    #[inline]
    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Millis {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sub for Millis {
    type Output = Self;

    #[inline]
    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl Mul<u64> for Millis {
    type Output = Self;

    #[inline]
    fn mul(self, factor: u64) -> Self {
        Self(self.0.saturating_mul(factor))
    }
}

impl Mul<Millis> for u64 {
    type Output = Millis;

    #[inline]
    fn mul(self, duration: Millis) -> Millis {
        duration * self
    }
}

impl Div<u64> for Millis {
    type Output = Self;

    /// Rounds down. A divisor of zero counts as one.
    #[inline]
    fn div(self, divisor: u64) -> Self {
        Self(self.0 / divisor.max(1))
    }
}

/// The timeout of a session, in milliseconds. It keeps the 32 bits that it has in the protocol and in the log.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionTimeout(pub i32);

impl SessionTimeout {
    /// The timeout for arithmetic. A negative one is zero.
    #[must_use]
    pub const fn duration(self) -> Millis {
        if self.0 < 0 { Millis::ZERO } else { Millis(self.0 as u64) }
    }
}

/// A time on this process's monotonic clock. It means nothing to another process.
///
/// A time that never comes, or an event that has not happened, is `None`. Note that `None` sorts first: use [`earliest`] for
/// deadlines.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(u64);

impl Instant {
    /// The origin of the clock. No reading is earlier, so a deadline at this time is due at once.
    pub const ORIGIN: Self = Self(0);
    /// The last instant, at which arithmetic saturates.
    pub const MAX: Self = Self(u64::MAX);

    /// The instant this many milliseconds after the origin.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// The milliseconds since the origin.
    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// The time from `earlier` to this instant; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }

    /// The first later instant that is a whole number of `interval`s after the origin.
    #[must_use]
    #[inline]
    pub fn next_tick(self, interval: Millis) -> Self {
        let into_interval = self.0 % interval.0.max(1);
        Self(self.0 - into_interval) + interval
    }
}

impl Add<Millis> for Instant {
    type Output = Self;

    #[inline]
    fn add(self, duration: Millis) -> Self {
        Self(self.0.saturating_add(duration.0))
    }
}

impl AddAssign<Millis> for Instant {
    #[inline]
    fn add_assign(&mut self, duration: Millis) {
        *self = *self + duration;
    }
}

impl Sub<Millis> for Instant {
    type Output = Self;

    #[inline]
    fn sub(self, duration: Millis) -> Self {
        Self(self.0.saturating_sub(duration.0))
    }
}

/// The earlier of a deadline and another one that may never come.
#[must_use]
#[inline]
pub fn earliest(deadline: Instant, other: Option<Instant>) -> Instant {
    other.map_or(deadline, |other| other.min(deadline))
}

/// An [`Instant`] that threads share.
#[derive(Debug, Default)]
pub struct AtomicInstant(AtomicU64);

impl AtomicInstant {
    /// Reads the instant.
    #[must_use]
    #[inline]
    pub fn load(&self, order: Ordering) -> Instant {
        Instant(self.0.load(order))
    }

    /// Sets the instant.
    #[inline]
    pub fn store(&self, instant: Instant, order: Ordering) {
        self.0.store(instant.0, order);
    }

    /// Sets the instant, unless it is later already.
    #[inline]
    pub fn advance_to(&self, instant: Instant, order: Ordering) {
        self.0.fetch_max(instant.0, order);
    }
}

/// An `Option<Instant>` that threads share. It is `None` by default, and [`Instant::MAX`] is read back as `None`.
#[derive(Debug)]
pub struct AtomicOptionInstant(AtomicU64);

impl AtomicOptionInstant {
    const NONE: u64 = u64::MAX;

    /// Reads the instant.
    #[must_use]
    #[inline]
    pub fn load(&self, order: Ordering) -> Option<Instant> {
        Self::decode(self.0.load(order))
    }

    /// Sets the instant.
    #[inline]
    pub fn store(&self, instant: Option<Instant>, order: Ordering) {
        self.0.store(Self::encode(instant), order);
    }

    /// Sets the instant, and returns the previous one.
    pub fn swap(&self, instant: Option<Instant>, order: Ordering) -> Option<Instant> {
        Self::decode(self.0.swap(Self::encode(instant), order))
    }

    /// Sets `None` if the instant is still `expected`. Returns whether it was.
    pub fn clear_if(&self, expected: Instant, order: Ordering) -> bool {
        self.0.compare_exchange(expected.0, Self::NONE, order, Ordering::Relaxed).is_ok()
    }

    fn encode(instant: Option<Instant>) -> u64 {
        instant.map_or(Self::NONE, Instant::as_millis)
    }

    const fn decode(stored: u64) -> Option<Instant> {
        if stored == Self::NONE { None } else { Some(Instant(stored)) }
    }
}

impl Default for AtomicOptionInstant {
    fn default() -> Self {
        Self(AtomicU64::new(Self::NONE))
    }
}

/// A time on the wall clock. That clock can be set forward or back, and differs between servers, so no timeout depends on it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WallTime(i64);

impl WallTime {
    /// The beginning of 1970, UTC.
    pub const UNIX_EPOCH: Self = Self(0);

    /// The time this many milliseconds after the Unix epoch.
    #[must_use]
    pub const fn from_unix_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// The milliseconds since the Unix epoch.
    #[must_use]
    pub const fn unix_millis(self) -> i64 {
        self.0
    }

    /// The whole seconds since the Unix epoch.
    #[must_use]
    pub const fn unix_seconds(self) -> i64 {
        self.0 / 1000
    }

    /// The time from `earlier` to this time; zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Millis {
        self.checked_since(earlier).unwrap_or_default()
    }

    /// The time from `earlier` to this time; `None` if `earlier` is later, or absurdly long ago.
    #[must_use]
    #[inline]
    pub fn checked_since(self, earlier: Self) -> Option<Millis> {
        let difference = self.0.checked_sub(earlier.0)?;
        u64::try_from(difference).ok().map(Millis)
    }

    /// The time between the two, whichever is earlier.
    #[must_use]
    pub const fn abs_diff(self, other: Self) -> Millis {
        Millis(self.0.abs_diff(other.0))
    }
}

impl Add<Millis> for WallTime {
    type Output = Self;

    fn add(self, duration: Millis) -> Self {
        Self(self.0.saturating_add_unsigned(duration.0))
    }
}

impl Sub<Millis> for WallTime {
    type Output = Self;

    fn sub(self, duration: Millis) -> Self {
        Self(self.0.saturating_sub_unsigned(duration.0))
    }
}

macro_rules! print_as_number {
    ($($name:ident),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    )*};
}

print_as_number!(Millis, SessionTimeout, Instant, WallTime);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates() {
        let early = Instant::from_millis(5);
        let late = early + Millis(3);
        assert_eq!(late.since(early), Millis(3));
        assert_eq!(early.since(late), Millis::ZERO);
        assert_eq!(early - Millis(6), Instant::ORIGIN);
        assert_eq!(early + Millis::MAX, Instant::MAX);
        assert_eq!(Millis(1) - Millis(2), Millis::ZERO);
        assert_eq!(2 * Millis::MAX + Millis(1), Millis::MAX);
        assert_eq!(Millis(7) / 0, Millis(7));
        assert_eq!(SessionTimeout(-1).duration(), Millis::ZERO);
    }

    #[test]
    fn the_next_tick_is_strictly_later() {
        let next = |millis| Instant::from_millis(millis).next_tick(Millis(2000)).as_millis();
        assert_eq!([0, 1999, 2000, u64::MAX].map(next), [2000, 2000, 4000, u64::MAX]);
    }

    #[test]
    fn a_wall_time_in_the_future_has_no_age() {
        let now = Now { instant: Instant::from_millis(50), wall: WallTime::from_unix_millis(1000) };
        let past = now.wall_time_at(Instant::from_millis(20));
        let future = now.wall_time_at(Instant::from_millis(60));
        assert_eq!(now.wall.checked_since(past), Some(Millis(30)));
        assert_eq!(now.wall.checked_since(future), None);
        assert_eq!(now.wall.abs_diff(future), Millis(10));
    }
}
