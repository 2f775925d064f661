//! When a session was last active, and until when no leader can have expired it: its lease (rule C4 of docs/internals/replication.md).
//!
//! A member of an ensemble learns from time to time that its clients' activity before some moment has reached a leader which
//! still had a quorum afterwards. That moment is *confirmed*.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32};

use crate::time::{AtomicInstant, Instant, Millis, SessionTimeout};
use crate::wire::ids::Zxid;

/// How many unconfirmed requests a session remembers. They are a quarter of its timeout apart, so confirmations may be late by three
/// quarters of it.
const UNCONFIRMED_MAX: usize = 3;

/// The activity of a session. Its connection and the event loop share it.
#[derive(Debug, Default)]
pub struct Heartbeat {
    /// When the session was last active.
    heard_at: AtomicInstant,
    /// When `heard_at` was last read for a report to the leader.
    polled_at: AtomicInstant,
    /// The last activity that is known to be confirmed.
    leased_at: AtomicInstant,
    /// Some requests after `leased_at`, in no order. The last activity would not do: that of a busy session is never confirmed yet.
    unconfirmed_at: [AtomicInstant; UNCONFIRMED_MAX],
    /// The session has ended at the leader, so confirmations no longer apply to it.
    is_frozen: AtomicBool,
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
        for request_at in &self.unconfirmed_at {
            request_at.store(from, Relaxed);
        }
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
        self.remember(at, confirmed_at, timeout);
        end.is_none_or(|end| now < end)
    }

    /// Remembers a request in the place of one that `lease_end` has found confirmed, unless a recent one is still unconfirmed.
    fn remember(&self, at: Instant, confirmed_at: Instant, timeout: SessionTimeout) {
        let spacing = timeout.duration() / (UNCONFIRMED_MAX as u64 + 1);
        let leased_at = self.leased_at.load(Relaxed);
        let mut free = None;
        for place in &self.unconfirmed_at {
            let request_at = place.load(Relaxed);
            if request_at < confirmed_at || request_at <= leased_at {
                free = Some(place);
            } else if at < request_at + spacing {
                return;
            }
        }
        if let Some(free) = free {
            free.store(at, Relaxed);
        }
    }

    /// Keeps later confirmations from extending the lease (rule C8 of docs/internals/replication.md). Returns its end.
    pub fn freeze_lease(&self, confirmed_at: Instant, timeout: SessionTimeout) -> Instant {
        // The confirmations so far still apply.
        self.lease_end(confirmed_at, timeout);
        self.is_frozen.store(true, Relaxed);
        self.lease_end(confirmed_at, timeout).unwrap_or(Instant::MAX)
    }

    /// The earliest time at which this leader or a later one can expire the session; `None` if it needs no lease.
    pub fn lease_end(&self, confirmed_at: Instant, timeout: SessionTimeout) -> Option<Instant> {
        let logged_timeout = Millis(self.logged_timeout_ms.load(Relaxed).into());
        if logged_timeout == Millis::ZERO {
            return None;
        }
        let mut leased_at = self.leased_at.load(Relaxed);
        if self.is_frozen.load(Relaxed) {
            return Some(leased_at + timeout.duration().min(logged_timeout));
        }
        // The lease moves to the latest known activity that is confirmed by now.
        for active_at in self.unconfirmed_at.iter().chain([&self.heard_at]) {
            let active_at = active_at.load(Relaxed);
            if active_at < confirmed_at {
                leased_at = leased_at.max(active_at);
            }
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
    fn confirmations_may_be_late_by_two_thirds_of_the_timeout() {
        for every_ms in [1, 100, 700, 1333] {
            let heartbeat = leased(SessionTimeout(4000));
            let is_answered = |now| heartbeat.renew(at(now), Some(at(now) - Millis(2600)), SessionTimeout(4000));
            assert!((0..60_000).step_by(every_ms).all(is_answered), "{every_ms}");
        }
    }

    #[test]
    fn a_frozen_lease_keeps_the_earlier_confirmations_and_takes_no_later_ones() {
        let heartbeat = leased(SessionTimeout(4000));
        heartbeat.renew(at(1000), Some(at(900)), SessionTimeout(4000));
        heartbeat.renew(at(2500), Some(at(900)), SessionTimeout(4000));
        assert_eq!(heartbeat.freeze_lease(at(2000), SessionTimeout(4000)), at(5000));
        assert!(heartbeat.renew(at(4999), Some(at(4900)), SessionTimeout(4000)));
        assert!(!heartbeat.renew(at(5000), Some(at(5000)), SessionTimeout(4000)));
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
