//! How long this server waits for another one, or for its own disk (rules F2 to F4 of docs/internals/replication.md).

use std::collections::BTreeMap;

use tracing::info;

use super::PeerState;
use super::pauses::Pauses;
use crate::backoff::Backoff;
use crate::replication::peer::LinkTest;
use crate::time::{Instant, Millis, Now, SessionTimeout};
use crate::wire::ids::{SessionId, Sid, Zxid};

/// An election takes about this many flushes in a row, with that of the first write, and as many round trips.
const ELECTION_STEPS: u64 = 5;
/// The network may delay a step of joining a leader by this multiple of a round trip, or of the time that the votes took.
const JOIN_PER_SEARCH: u64 = 2;
/// A gap in a peer's packets excuses silence for this multiple of its length. If the latency jumps, TCP takes that for a loss, and
/// sends nothing new for a round trip: a second gap follows that is twice as long.
const EXCUSE_PER_GAP: u64 = 3;
/// Needless timeouts are forgotten after this multiple of `syncLimit` without any.
const FORGET_SYNC_LIMITS: u64 = 12;

/// The last two measurements of a duration. One alone may be a hiccup, so the shorter one applies.
#[derive(Debug, Default)]
struct RecentDuration([Millis; 2]);

impl RecentDuration {
    const fn note(&mut self, since: Instant, now: Now) {
        self.0 = [self.0[1], now.since(since)];
    }

    fn shorter(&self) -> Millis {
        self.0[0].min(self.0[1])
    }
}

/// A leader whose epoch a timeout has ended on this server.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    leader: Sid,
    timed_out_at: Instant,
}

/// Txns wait for the disk.
#[derive(Clone, Copy, Debug)]
struct PendingFlush {
    /// The end of the flushed log.
    durable: Zxid,
    /// Since when the flushed log has ended there.
    since: Instant,
}

/// What this server has learned about the speed of its surroundings.
#[derive(Debug, Default)]
pub(crate) struct FailureDetector {
    /// The leader that has timed out last, until this server serves again.
    suspect: Option<Suspect>,
    /// Since when this server has kept its role although its leader, or its quorum, is silent.
    pub(crate) cut_off_since: Option<Instant>,
    /// What this server's tests of the other voters' ports have shown.
    pub(crate) link_tests: BTreeMap<Sid, LinkTest>,
    /// How many timeouts have led to no quick replacement of the leader.
    needless_timeouts: Backoff,
    /// How many attempts to join a leader have timed out since this server last served.
    pub(crate) failed_joins: Backoff,
    search_began_at: Instant,
    /// How long the last search for a leader took, or the shortest round trip since then. A hand-over can come before any
    /// round trip has been measured.
    search_time: Millis,
    /// `None` while the whole log is flushed.
    flush: Option<PendingFlush>,
    /// How long flushes take.
    flushes: RecentDuration,
    /// How long a round trip takes: from a learner to its leader, or from a leader to its quorum.
    round_trips: RecentDuration,
    /// When this server last left packets unread because its log was too far behind.
    pub(crate) backlogged_at: Option<Instant>,
    /// How often this server has stepped down because of its disk.
    pub(crate) disk_failures: Backoff,
    /// The sessions that leaders report as unheard, and since when.
    unheard: BTreeMap<SessionId, Instant>,
    /// Whether an election would renew the session of a client that seems dead, and that has ephemerals.
    pub(crate) has_overdue_session: bool,
}

impl FailureDetector {
    /// The leader, which may be this server, and its quorum have lost each other by a timeout.
    pub(crate) const fn timed_out(&mut self, now: Now, leader: Sid) {
        self.suspect = Some(Suspect { leader, timed_out_at: now.instant });
    }

    pub(crate) const fn search_began(&mut self, now: Now) {
        self.search_began_at = now.instant;
    }

    pub(crate) const fn search_ended(&mut self, now: Now) {
        self.search_time = now.since(self.search_began_at);
    }

    /// A heartbeat or a round of PINGs that began at `sent_at` was answered.
    pub(crate) fn note_round_trip(&mut self, sent_at: Instant, now: Now, pauses: &Pauses) {
        if sent_at >= pauses.listening_since() {
            self.round_trips.note(sent_at, now);
            self.search_time = self.search_time.min(now.since(sent_at));
        }
    }

    pub(crate) fn round_trip(&self) -> Millis {
        self.round_trips.shorter()
    }

    pub(crate) fn flush_time(&self) -> Millis {
        self.flushes.shorter()
    }

    /// For how long the log has made no progress.
    pub(crate) fn log_stalled_for(&self, now: Now) -> Millis {
        self.flush.map_or(Millis::ZERO, |flush| now.since(flush.since))
    }

    /// F4: the leader has not heard of these sessions in its epoch. A live client pings within a third of its timeout.
    pub(crate) fn note_unheard(&mut self, now: Now, sessions: &[(SessionId, SessionTimeout)]) {
        let unheard_since = |session| self.unheard.get(session).copied().unwrap_or(now.instant);
        self.has_overdue_session =
            sessions.iter().any(|(session, timeout)| now.since(unheard_since(session)) > timeout.duration() / 2);
        self.unheard = sessions.iter().map(|(session, _)| (*session, unheard_since(session))).collect();
    }
}

impl PeerState {
    /// How long a serving zkd leader, or its quorum, may be silent at present.
    pub(crate) fn silence_max(&self) -> Millis {
        let detector = &self.detector;
        let sync_limit = self.sync_limit();
        if detector.has_overdue_session {
            // An election would renew that session (F4).
            return sync_limit;
        }
        let grown = detector.needless_timeouts.excusing(1).grow(self.peer_timeout(), sync_limit);
        // Giving up a leader gains nothing if waiting for it is quicker than electing another.
        let election_time = ELECTION_STEPS * (detector.flushes.shorter() + detector.round_trips.shorter());
        grown.max(election_time).min(sync_limit)
    }

    /// A peer that was last heard at `heard_at` is heard again. Returns until when its silence is no sign of failure.
    pub(crate) fn excused_until(&self, heard_at: Instant, now: Now) -> Instant {
        let gap = now.since(heard_at.max(self.pauses.listening_since()));
        now.instant + (EXCUSE_PER_GAP * gap).min(self.sync_limit())
    }

    /// This server serves, and has heard nothing from its leader, or from its quorum, for [`Self::silence_max`]. Call it with every
    /// heartbeat while that lasts.
    pub(crate) fn note_cut_off(&mut self, now: Now) {
        if self.detector.cut_off_since.is_none() {
            info!("this server hears nothing from its quorum; it keeps its role for now, and accepts no new clients");
            self.detector.cut_off_since = Some(now.instant);
            self.report_status(self.role_status.clone());
        }
        self.abort_cut_off_clients(now);
    }

    /// The leader, or the quorum, is heard.
    pub(crate) fn end_cut_off(&mut self) {
        if self.detector.cut_off_since.take().is_some() {
            info!("this server hears its quorum again");
            self.report_status(self.role_status.clone());
        }
    }

    /// The time for a step of joining a leader, if `usual` is enough on a fast network.
    pub(crate) fn join_timeout(&self, usual: Millis) -> Millis {
        let network_delay = self.detector.search_time.max(self.detector.round_trips.shorter());
        let first = usual + (JOIN_PER_SEARCH * network_delay).min(self.sync_limit());
        self.detector.failed_joins.grow(first, self.init_limit().max(usual))
    }

    /// How long a leader's log may make no progress while its followers commit without it.
    pub(crate) fn log_stall_max(&self) -> Millis {
        self.detector.disk_failures.grow(2 * self.sync_limit(), Millis::MAX)
    }

    /// This server begins to serve under `leader`.
    pub(crate) fn note_leader(&mut self, now: Now, leader: Sid) {
        let timeout = self.peer_timeout();
        let detector = &mut self.detector;
        if let Some(suspect) = detector.suspect.take() {
            let is_same_leader = suspect.leader == leader;
            let was_slow_to_replace = now.instant > suspect.timed_out_at + timeout;
            if is_same_leader || was_slow_to_replace {
                detector.needless_timeouts.fail(now.instant);
            }
        }
        detector.failed_joins = Backoff::NONE;
        detector.has_overdue_session = false;
        self.provenance.refusals = Backoff::NONE;
    }

    /// Times the flushes, and forgets old timeouts. A member calls it after every input.
    pub(crate) fn update_detector(&mut self, now: Now) {
        let durable = self.log.durable.zxid();
        let is_synced = self.is_log_synced();
        let forget_after = FORGET_SYNC_LIMITS * self.sync_limit();
        let stall_max = self.log_stall_max();
        let detector = &mut self.detector;
        if let Some(flush) = detector.flush
            && (flush.durable != durable || is_synced)
        {
            detector.flushes.note(flush.since, now);
            detector.flush = None;
        }
        if !is_synced {
            detector.flush.get_or_insert(PendingFlush { durable, since: now.instant });
        }
        detector.needless_timeouts.forget_after(forget_after, now.instant);
        detector.disk_failures.forget_after(FORGET_SYNC_LIMITS * stall_max, now.instant);
    }
}
