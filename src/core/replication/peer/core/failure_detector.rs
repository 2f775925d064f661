//! How long this server waits for another one, or for its own disk (rules F2 to F4 of docs/replication.md).

use std::collections::BTreeMap;

use super::Core;
use super::pauses::Pauses;
use crate::backoff::Backoff;
use crate::wire::ids::{Now, SessionId, Sid, Zxid};

/// An election takes about this many flushes in a row, with that of the first write, and as many round trips.
const ELECTION_STEPS: u64 = 5;
/// The network may delay a step of joining a leader by this multiple of a round trip, or of the time that the votes took.
const JOIN_PER_SEARCH: u64 = 2;
/// A gap in a peer's packets excuses silence for this multiple of its length. If the latency jumps, TCP takes that for a loss, and
/// sends nothing new for a round trip: a second gap follows that is twice as long.
const EXCUSE_PER_GAP: u64 = 3;
/// Needless timeouts are forgotten after this multiple of `syncLimit` without any.
const FORGET_SYNC_LIMITS: u64 = 12;

/// The last two measurements of a duration, ms. One alone may be a hiccup, so the shorter one applies.
#[derive(Debug, Default)]
struct RecentDuration([u64; 2]);

impl RecentDuration {
    const fn note(&mut self, since_ms: u64, now: Now) {
        self.0 = [self.0[1], now.steady_ms.saturating_sub(since_ms)];
    }

    fn ms(&self) -> u64 {
        self.0[0].min(self.0[1])
    }
}

/// What this server has learned about the speed of its surroundings.
#[derive(Debug, Default)]
pub(crate) struct FailureDetector {
    /// The leader whose epoch a timeout has ended here, and when, ms; until this server serves again.
    suspect: Option<(Sid, u64)>,
    /// How many timeouts have led to no quick replacement of the leader.
    needless_timeouts: Backoff,
    /// How many attempts to join a leader have timed out since this server last served.
    pub(crate) failed_joins: Backoff,
    search_began_ms: u64,
    /// How long the last search for a leader took, or the shortest round trip since then, ms. A hand-over can come before any
    /// round trip has been measured.
    search_ms: u64,
    /// The end of the flushed log while txns wait for the disk, and since when it has been there, ms.
    flush: Option<(Zxid, u64)>,
    flushes: RecentDuration,
    /// To the leader and back, or from the leader to its quorum.
    round_trips: RecentDuration,
    /// When this server last left packets unread because its log was too far behind.
    pub(crate) backlogged_ms: Option<u64>,
    /// How often this server has stepped down because of its disk.
    pub(crate) disk_failures: Backoff,
    /// The sessions that leaders report as unheard, and since when, ms.
    unheard: BTreeMap<SessionId, u64>,
    /// Whether an election would renew the session of a client that seems dead, and that has ephemerals.
    pub(crate) has_overdue_session: bool,
}

impl FailureDetector {
    /// The leader, which may be this server, and its quorum have lost each other by a timeout.
    pub(crate) const fn timed_out(&mut self, now: Now, leader: Sid) {
        self.suspect = Some((leader, now.steady_ms));
    }

    pub(crate) const fn search_began(&mut self, now: Now) {
        self.search_began_ms = now.steady_ms;
    }

    pub(crate) const fn search_ended(&mut self, now: Now) {
        self.search_ms = now.steady_ms.saturating_sub(self.search_began_ms);
    }

    /// A heartbeat or a round of PINGs that began at `sent_ms` was answered.
    pub(crate) fn note_round_trip(&mut self, sent_ms: u64, now: Now, pauses: &Pauses) {
        if sent_ms >= pauses.listening_since_ms() {
            self.round_trips.note(sent_ms, now);
            self.search_ms = self.search_ms.min(now.steady_ms.saturating_sub(sent_ms));
        }
    }

    pub(crate) fn round_trip_ms(&self) -> u64 {
        self.round_trips.ms()
    }

    /// For how long the log has made no progress, ms.
    pub(crate) fn log_stalled_ms(&self, now: Now) -> u64 {
        self.flush.map_or(0, |(_, since_ms)| now.steady_ms.saturating_sub(since_ms))
    }

    /// F4: the leader has not heard of these sessions in its epoch. A live client pings within a third of its timeout.
    pub(crate) fn note_unheard(&mut self, now: Now, sessions: &[(SessionId, i32)]) {
        let since_ms = |session| self.unheard.get(session).copied().unwrap_or(now.steady_ms);
        self.has_overdue_session = sessions
            .iter()
            .any(|(session, timeout_ms)| since_ms(session) + u64::from(timeout_ms.unsigned_abs()) / 2 < now.steady_ms);
        self.unheard = sessions.iter().map(|(session, _)| (*session, since_ms(session))).collect();
    }
}

impl Core {
    /// How long a serving zkd leader, or its quorum, may be silent at present, ms.
    pub(crate) fn silence_max_ms(&self) -> u64 {
        let (detector, sync_ms) = (&self.detector, self.sync_limit_ms());
        let grown_ms = detector.needless_timeouts.excusing(1).grow(self.peer_timeout_ms(), sync_ms);
        let election_ms = ELECTION_STEPS * (detector.flushes.ms() + detector.round_trips.ms());
        if detector.has_overdue_session { sync_ms } else { grown_ms.max(election_ms).min(sync_ms) }
    }

    /// A peer that was last heard at `heard_ms` is heard again. Returns until when its silence is no sign of failure, ms.
    pub(crate) fn excused_until_ms(&self, heard_ms: u64, now: Now) -> u64 {
        let gap_ms = now.steady_ms.saturating_sub(heard_ms.max(self.pauses.listening_since_ms()));
        now.steady_ms + (EXCUSE_PER_GAP * gap_ms).min(self.sync_limit_ms())
    }

    /// The time for a step of joining a leader, if `usual_ms` is enough on a fast network, ms.
    pub(crate) fn join_timeout_ms(&self, usual_ms: u64) -> u64 {
        let network_ms = self.detector.search_ms.max(self.detector.round_trips.ms());
        let first_ms = usual_ms + (JOIN_PER_SEARCH * network_ms).min(self.sync_limit_ms());
        self.detector.failed_joins.grow(first_ms, self.init_limit_ms().max(usual_ms))
    }

    /// How long a leader's log may make no progress while its followers commit without it, ms.
    pub(crate) fn log_stall_max_ms(&self) -> u64 {
        self.detector.disk_failures.grow(2 * self.sync_limit_ms(), u64::MAX)
    }

    /// This server begins to serve under `leader`.
    pub(crate) fn note_leader(&mut self, now: Now, leader: Sid) {
        let (timeout_ms, detector) = (self.peer_timeout_ms(), &mut self.detector);
        if detector.suspect.take().is_some_and(|(sid, at_ms)| sid == leader || now.steady_ms > at_ms + timeout_ms) {
            detector.needless_timeouts.fail(now.steady_ms);
        }
        (detector.failed_joins, detector.has_overdue_session) = (Backoff::NONE, false);
        self.provenance.refusals = Backoff::NONE;
    }

    /// Times the flushes, and forgets old timeouts. A member calls it after every input.
    pub(crate) fn update_detector(&mut self, now: Now) {
        let (durable, is_synced) = (self.log.durable.zxid(), self.is_log_synced());
        let (forget_ms, stall_max_ms) = (FORGET_SYNC_LIMITS * self.sync_limit_ms(), self.log_stall_max_ms());
        let detector = &mut self.detector;
        if let Some((_, since_ms)) = detector.flush.take_if(|(at, _)| *at != durable || is_synced) {
            detector.flushes.note(since_ms, now);
        }
        if !is_synced {
            detector.flush.get_or_insert((durable, now.steady_ms));
        }
        detector.needless_timeouts.forget_after(forget_ms, now.steady_ms);
        detector.disk_failures.forget_after(stall_max_ms.saturating_mul(FORGET_SYNC_LIMITS), now.steady_ms);
    }
}
