//! When a session was last active, and until when no leader can have expired it: its lease (rule C4 of docs/internals/replication.md).
//!
//! A member of an ensemble learns from time to time that its clients' activity before some moment has reached a leader which
//! still had a quorum afterwards. That moment is *confirmed*.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicI64, AtomicU32};

use crate::time::{AtomicInstant, Instant, Millis, SessionTimeout};
use crate::wire::ids::Zxid;

/// The activity of a session. Its connection and the event loop share it.
#[derive(Debug, Default)]
pub struct Heartbeat {
    /// When the session was last active.
    heard_at: AtomicInstant,
    /// When `heard_at` was last read for a report to the leader.
    polled_at: AtomicInstant,
    /// The last activity that is known to be confirmed.
    leased_at: AtomicInstant,
    /// The first activity after `leased_at`. The last activity would not do: that of a busy session is never confirmed yet.
    unconfirmed_at: AtomicInstant,
    /// The timeout in the session's createSession txn, which is all that a new leader knows, ms. 0: the session needs no lease.
    logged_timeout_ms: AtomicU32,
    /// The last txn when the session began as a local one, which the log does not show. Otherwise 0.
    local_start: AtomicI64,
}

impl Heartbeat {
    /// The session is a local one, and begins after this txn.
    pub fn begin_locally(&self, last: Zxid) {
        self.local_start.store(last.0, Relaxed);
    }

    /// The txn after which the session began as a local one; `None` if it did not, or if there was no txn before it.
    #[must_use]
    pub fn local_start(&self) -> Option<Zxid> {
        let start = Zxid(self.local_start.load(Relaxed));
        if start > Zxid::ZERO { Some(start) } else { None }
    }

    /// Notes that the session is active.
    pub fn touch(&self, now: Instant) {
        if now > self.heard_at() {
            self.heard_at.advance_to(now, Relaxed);
        }
    }

    /// When the session was last active, for a report to the leader. Activity that is noted afterwards counts as later than `now`.
    pub fn poll(&self, now: Instant) -> Instant {
        self.polled_at.store(now, SeqCst);
        self.heard_at.load(SeqCst)
    }

    /// Notes a request, and returns the time at which it counts. A thread can be descheduled after it has read the clock. If a report
    /// has missed the request meanwhile, the confirmation of that report must not cover it.
    fn note_request(&self, mut at: Instant) -> Instant {
        while at > self.heard_at() {
            self.heard_at.advance_to(at, SeqCst);
            at = at.max(self.polled_at.load(SeqCst));
        }
        at
    }

    /// When the session was last active.
    #[must_use]
    pub fn heard_at(&self) -> Instant {
        self.heard_at.load(Relaxed)
    }

    /// Begins a lease: the session's timeout starts at `from` or later, under every leader.
    pub fn grant_lease(&self, from: Instant, logged_timeout: SessionTimeout) {
        self.leased_at.store(from, Relaxed);
        self.unconfirmed_at.store(from, Relaxed);
        self.logged_timeout_ms.store(logged_timeout.0.max(1).cast_unsigned(), Relaxed);
    }

    /// Notes a request. Returns whether the lease still runs, so that the request may be answered. `confirmed_at` is `None` on a
    /// server without leases.
    #[inline]
    pub fn renew(&self, now: Instant, confirmed_at: Option<Instant>, timeout: SessionTimeout) -> bool {
        let Some(confirmed_at) = confirmed_at else {
            self.leased_at.store(now, Relaxed);
            self.touch(now);
            return true;
        };
        let end = self.lease_end(confirmed_at, timeout);
        let at = self.note_request(now);
        // `lease_end` has moved the lease to the activity that is confirmed by now, so this request is the first that is not.
        if self.unconfirmed_at.load(Relaxed) < confirmed_at {
            self.unconfirmed_at.store(at, Relaxed);
        }
        end.is_none_or(|end| now < end)
    }

    /// The earliest time at which this leader or a later one can expire the session; `None` if it needs no lease.
    pub fn lease_end(&self, confirmed_at: Instant, timeout: SessionTimeout) -> Option<Instant> {
        let logged_timeout = Millis(self.logged_timeout_ms.load(Relaxed).into());
        if logged_timeout == Millis::ZERO {
            return None;
        }
        let heard_at = self.heard_at();
        let unconfirmed_at = self.unconfirmed_at.load(Relaxed);
        // The lease moves to the latest known activity that is confirmed by now.
        let mut leased_at = self.leased_at.load(Relaxed);
        if heard_at < confirmed_at {
            leased_at = leased_at.max(heard_at);
        } else if unconfirmed_at < confirmed_at {
            leased_at = leased_at.max(unconfirmed_at);
        }
        self.leased_at.store(leased_at, Relaxed);
        let under_this_leader = leased_at + timeout.duration();
        // A later leader begins after the confirmation, and then gives each session the whole timeout that is in the log.
        let under_a_later_leader = confirmed_at.max(leased_at) + logged_timeout;
        Some(under_this_leader.min(under_a_later_leader))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    fn leased(logged_timeout: SessionTimeout) -> Heartbeat {
        let heartbeat = Heartbeat::default();
        heartbeat.grant_lease(Instant::ORIGIN, logged_timeout);
        heartbeat
    }

    /// When a request is first refused, if one comes every `every_ms`, and confirmations lag by 300 ms and end at `last_ms`.
    fn first_refusal(heartbeat: &Heartbeat, every_ms: usize, last_ms: u64) -> Option<u64> {
        let confirmed_at = |millis| (at(millis) - Millis(300)).min(at(last_ms));
        (0..60_000)
            .step_by(every_ms)
            .find(|millis| !heartbeat.renew(at(*millis), Some(confirmed_at(*millis)), SessionTimeout(4000)))
    }

    #[test]
    fn confirmations_keep_busy_and_idle_sessions_leased() {
        for every_ms in [1, 100, 1333, 3999] {
            assert_eq!(first_refusal(&leased(SessionTimeout(4000)), every_ms, u64::MAX - 1), None, "{every_ms}");
        }
    }

    #[test]
    fn a_lease_ends_one_timeout_after_the_last_confirmed_request() {
        assert_eq!(first_refusal(&leased(SessionTimeout(4000)), 1000, 10_500), Some(14_000));
        assert!(
            first_refusal(&leased(SessionTimeout(4000)), 1, 10_500).is_some_and(|ms| (14_000..=14_500).contains(&ms))
        );
    }

    #[test]
    fn a_request_that_a_report_has_missed_is_not_confirmed_with_it() {
        let heartbeat = leased(SessionTimeout(40_000));
        heartbeat.renew(at(100), Some(at(50)), SessionTimeout(4000));
        heartbeat.renew(at(200), Some(at(150)), SessionTimeout(4000));
        assert_eq!(heartbeat.poll(at(1500)), at(200));
        heartbeat.renew(at(1400), Some(at(1250)), SessionTimeout(4000));
        assert_eq!(heartbeat.lease_end(at(1500), SessionTimeout(4000)), Some(at(4200)));
        assert_eq!(
            (heartbeat.poll(at(1750)), heartbeat.lease_end(at(1750), SessionTimeout(4000))),
            (at(1500), Some(at(5500)))
        );
    }

    #[test]
    fn a_lease_ends_earlier_if_the_log_has_a_shorter_timeout() {
        assert_eq!(first_refusal(&leased(SessionTimeout(2000)), 1000, 10_500), Some(13_000));
    }

    #[test]
    fn a_local_session_needs_no_lease() {
        assert_eq!(first_refusal(&Heartbeat::default(), 1000, 0), None);
    }
}
