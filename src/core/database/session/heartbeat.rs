//! When a session was last active, and until when no leader can have expired it: its lease (rule C4 of docs/replication.md).
//!
//! A member of an ensemble learns from time to time that its clients' activity before some moment has reached a leader which
//! still had a quorum afterwards. That moment is *confirmed*. All times are on this server's monotonic clock, in ms.

use std::sync::atomic::{
    AtomicI64, AtomicU32, AtomicU64,
    Ordering::{Relaxed, SeqCst},
};

use crate::wire::ids::Zxid;

/// In place of a confirmed time: this server expires sessions alone, or its leader confirms nothing.
pub const NO_LEASES: u64 = u64::MAX;

/// The activity of a session. Its connection and the event loop share it.
#[derive(Debug, Default)]
pub struct Heartbeat {
    heard_ms: AtomicU64,
    /// When `heard_ms` was last read for a report to the leader.
    polled_ms: AtomicU64,
    /// The last activity that is known to be confirmed.
    leased_ms: AtomicU64,
    /// The first activity after that. The last one would not do: that of a busy session is never confirmed yet.
    unconfirmed_ms: AtomicU64,
    /// The timeout in the session's createSession txn, which is all that a new leader knows. 0: the session needs no lease.
    logged_timeout_ms: AtomicU32,
    /// The last txn when the session began as a local one, which the log does not show. Otherwise 0.
    local_start: AtomicI64,
}

impl Heartbeat {
    /// The session is a local one, and begins after this txn.
    pub fn begin_locally(&self, last: Zxid) {
        self.local_start.store(last.0, Relaxed);
    }

    /// See [`Heartbeat::begin_locally`].
    #[must_use]
    pub fn local_start(&self) -> Option<Zxid> {
        Some(Zxid(self.local_start.load(Relaxed))).filter(|zxid| *zxid > Zxid::ZERO)
    }

    /// Notes that the session is active.
    pub fn touch(&self, steady_ms: u64) {
        if steady_ms > self.heard_ms() {
            self.heard_ms.fetch_max(steady_ms, Relaxed);
        }
    }

    /// When the session was last active, for a report to the leader. Activity that is noted afterwards counts as later than `now_ms`.
    pub fn poll(&self, now_ms: u64) -> u64 {
        self.polled_ms.store(now_ms, SeqCst);
        self.heard_ms.load(SeqCst)
    }

    /// Notes a request, and returns the time at which it counts. A thread can be descheduled after it has read the clock. If a report
    /// has missed the request meanwhile, the confirmation of that report must not cover it.
    fn note_request(&self, mut at_ms: u64) -> u64 {
        while at_ms > self.heard_ms() {
            self.heard_ms.fetch_max(at_ms, SeqCst);
            at_ms = at_ms.max(self.polled_ms.load(SeqCst));
        }
        at_ms
    }

    /// When the session was last active.
    #[must_use]
    pub fn heard_ms(&self) -> u64 {
        self.heard_ms.load(Relaxed)
    }

    /// Begins a lease: the session's timeout starts at `from_ms` or later, under every leader.
    pub fn grant_lease(&self, from_ms: u64, logged_timeout_ms: i32) {
        self.leased_ms.store(from_ms, Relaxed);
        self.unconfirmed_ms.store(from_ms, Relaxed);
        self.logged_timeout_ms.store(logged_timeout_ms.max(1).cast_unsigned(), Relaxed);
    }

    /// Notes a request. Returns whether the lease still runs, so that the request may be answered.
    #[inline]
    pub fn renew(&self, now_ms: u64, confirmed_ms: u64, timeout_ms: i32) -> bool {
        if confirmed_ms == NO_LEASES {
            self.leased_ms.store(now_ms, Relaxed);
            self.touch(now_ms);
            return true;
        }
        let end_ms = self.lease_end_ms(confirmed_ms, timeout_ms);
        let at_ms = self.note_request(now_ms);
        if self.unconfirmed_ms.load(Relaxed) < confirmed_ms {
            self.unconfirmed_ms.store(at_ms, Relaxed);
        }
        now_ms < end_ms
    }

    /// The earliest time at which this leader or a later one can expire the session.
    pub fn lease_end_ms(&self, confirmed_ms: u64, timeout_ms: i32) -> u64 {
        let logged_timeout_ms = u64::from(self.logged_timeout_ms.load(Relaxed));
        if logged_timeout_ms == 0 {
            return u64::MAX;
        }
        let confirmed = [self.heard_ms(), self.unconfirmed_ms.load(Relaxed)].into_iter().find(|at| *at < confirmed_ms);
        let leased_ms = self.leased_ms.load(Relaxed).max(confirmed.unwrap_or(0));
        self.leased_ms.store(leased_ms, Relaxed);
        let under_this_leader = leased_ms + u64::try_from(timeout_ms).unwrap_or(0);
        under_this_leader.min(confirmed_ms.max(leased_ms).saturating_add(logged_timeout_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leased(logged_timeout_ms: i32) -> Heartbeat {
        let heartbeat = Heartbeat::default();
        heartbeat.grant_lease(0, logged_timeout_ms);
        heartbeat
    }

    /// When a request is first refused, if one comes every `every_ms`, and confirmations lag by 300 ms and end at `last_ms`.
    fn first_refusal(heartbeat: &Heartbeat, every_ms: usize, last_ms: u64) -> Option<u64> {
        (0..60_000).step_by(every_ms).find(|ms: &u64| !heartbeat.renew(*ms, ms.saturating_sub(300).min(last_ms), 4000))
    }

    #[test]
    fn confirmations_keep_busy_and_idle_sessions_leased() {
        for every_ms in [1, 100, 1333, 3999] {
            assert_eq!(first_refusal(&leased(4000), every_ms, u64::MAX - 1), None, "{every_ms}");
        }
    }

    #[test]
    fn a_lease_ends_one_timeout_after_the_last_confirmed_request() {
        assert_eq!(first_refusal(&leased(4000), 1000, 10_500), Some(14_000));
        assert!(first_refusal(&leased(4000), 1, 10_500).is_some_and(|ms| (14_000..=14_500).contains(&ms)));
    }

    #[test]
    fn a_request_that_a_report_has_missed_is_not_confirmed_with_it() {
        let heartbeat = leased(40_000);
        heartbeat.renew(100, 50, 4000);
        heartbeat.renew(200, 150, 4000);
        assert_eq!(heartbeat.poll(1500), 200);
        heartbeat.renew(1400, 1250, 4000);
        assert_eq!(heartbeat.lease_end_ms(1500, 4000), 4200);
        assert_eq!((heartbeat.poll(1750), heartbeat.lease_end_ms(1750, 4000)), (1500, 5500));
    }

    #[test]
    fn the_next_leader_may_know_only_a_shorter_timeout() {
        assert_eq!(first_refusal(&leased(2000), 1000, 10_500), Some(13_000));
    }

    #[test]
    fn a_local_session_needs_no_lease() {
        assert_eq!(first_refusal(&Heartbeat::default(), 1000, 0), None);
    }
}
