//! Connecting to the server to learn from: the leader, or for an observer one of the observer masters, if there are any.

use super::super::LearnerPort;
use crate::backoff::Backoff;
use crate::replication::peer::leave::Leave;
use crate::replication::peer::state::PeerState;
use crate::time::{Instant, Millis, Now, earliest};
use crate::wire::ids::{LinkId, Sid};

/// How many times this server tries the leader, or all observer masters, before it looks for a leader again. The leader may
/// notice its election slightly later than this server. More rounds follow until `undecided_until`.
const ROUNDS_MAX: u32 = 12;
/// A running machine refuses a connection at once. If an attempt has failed after more than this time, no machine has
/// answered. [`PeerState::join_timeout`] lengthens this time on a slow network.
const REFUSAL_TIME: Millis = Millis(500);
/// How long TCP may take to connect. It covers one lost packet, and [`PeerState::join_timeout`] lengthens it too.
const CONNECT_TIMEOUT: Millis = Millis(1200);
/// The longest wait between two rounds, unless `observer.reconnectDelayMs` is longer.
const REDIAL_MAX: Millis = Millis(1280);
/// The wait between two rounds before it has doubled.
const REDIAL_MIN: Millis = Millis(5);

/// The attempts to connect.
#[derive(Debug)]
pub(super) struct Dialling {
    port: LearnerPort,
    /// The servers to try, in this order.
    candidates: Vec<Sid>,
    /// The index in `candidates` of the server that is being tried, or was reached.
    at: usize,
    /// The number of rounds in which all candidates have failed.
    rounds: Backoff,
    /// When the last attempt began.
    dialled_at: Instant,
    /// When the next round begins; `None` during an attempt.
    redial_at: Option<Instant>,
    /// Until when the leader may still be waiting for a better vote.
    undecided_until: Instant,
    /// When this server stops trying to connect.
    until: Instant,
}

impl Dialling {
    /// Chooses the candidates. The first attempt needs a call of [`Dialling::dial`].
    pub(super) fn begin(peer: &mut PeerState, now: Now, leader: Sid) -> Self {
        let has_later_epoch = std::mem::take(&mut peer.has_later_epoch);
        // If another member lists this observer as a voter, the leader may wait for its history before any master serves (L1).
        let needs_leader = has_later_epoch || peer.membership().is_electable(peer.me());
        let wants_master = peer.quorum().observer_master_port.is_some() && peer.observes() && !needs_leader;
        // Any follower may be an observer master. If the leader is the only voter, there is none, and observers learn from the
        // leader.
        let mut masters = Vec::new();
        if wants_master {
            masters.extend(peer.members().voters().filter(|sid| *sid != leader));
        }
        let undecided_until = now.instant + 2 * peer.finalize_wait();
        let mut dialling = Self {
            port: if masters.is_empty() { LearnerPort::Quorum } else { LearnerPort::ObserverMaster },
            candidates: if masters.is_empty() { vec![leader] } else { masters },
            at: 0,
            rounds: Backoff::NONE,
            dialled_at: now.instant,
            redial_at: None,
            undecided_until,
            // This server may have skipped the wait for a better vote. A short limit must not end before the leader's wait does.
            until: connect_deadline(peer, now).max(undecided_until),
        };
        peer.random.shuffle(&mut dialling.candidates);
        dialling
    }

    /// The server that is being tried, or was reached.
    pub(super) fn target(&self) -> Sid {
        self.candidates.get(self.at).copied().unwrap_or(Sid(0))
    }

    /// Whether every candidate has been tried in vain.
    pub(super) const fn has_failed(&self) -> bool {
        self.rounds.failures() > 0
    }

    pub(super) fn dial(&mut self, peer: &mut PeerState, now: Now) -> LinkId {
        let link = peer.new_link();
        self.dialled_at = now.instant;
        self.redial_at = None;
        peer.outbox.dial_leader(link, self.target(), self.port, peer.join_timeout(CONNECT_TIMEOUT));
        link
    }

    /// Connects again to the server that was reached.
    pub(super) fn again(&mut self, peer: &mut PeerState, now: Now) -> LinkId {
        self.rounds = Backoff::NONE;
        self.until = connect_deadline(peer, now);
        self.dial(peer, now)
    }

    /// The last attempt has failed. Tries the next server, if there is one. If the leader's machine does not respond at all, it
    /// will not for some time, so an election has to find out whether another server can lead.
    ///
    /// Returns the link of the next attempt; `None` if that is left to [`Dialling::tick`].
    pub(super) fn failed(&mut self, peer: &mut PeerState, now: Now) -> Result<Option<LinkId>, Leave> {
        if now.since(self.dialled_at) >= peer.join_timeout(REFUSAL_TIME) {
            peer.detector.failed_joins.fail(now.instant);
            if self.port == LearnerPort::Quorum {
                return Err(self.give_up(peer, "the leader does not respond"));
            }
        }
        self.at += 1;
        if self.at < self.candidates.len() {
            return Ok(Some(self.dial(peer, now)));
        }
        self.end_round(peer, now)?;
        Ok(None)
    }

    /// All candidates have failed. Schedules the next round, or gives up.
    fn end_round(&mut self, peer: &mut PeerState, now: Now) -> Result<(), Leave> {
        self.at = 0;
        self.rounds.fail(now.instant);
        peer.random.shuffle(&mut self.candidates);
        if self.rounds.failures() < ROUNDS_MAX {
            let config = peer.quorum();
            let wait_min = match self.port {
                LearnerPort::Quorum => Millis::ZERO,
                LearnerPort::ObserverMaster => Millis(config.observer_reconnect_ms),
            };
            let wait_max = Millis(config.connect_retry_ms).min(REDIAL_MAX);
            let wait = self.rounds.grow(REDIAL_MIN, wait_max).max(wait_min);
            self.redial_at = Some(now.instant + wait);
            return Ok(());
        }
        if now.instant < self.undecided_until {
            // With a small `leaderConnectDelayDuringRetryMs`, the rounds are over before the leader's election is. It may begin to
            // listen at any moment, and does not wait long for followers. So the waits begin again with the shortest.
            let wait = self.rounds.excusing(ROUNDS_MAX).grow(REDIAL_MIN, REDIAL_MAX);
            self.redial_at = Some(self.undecided_until.min(now.instant + wait));
            return Ok(());
        }
        let reason = match self.port {
            LearnerPort::Quorum => "the leader cannot be reached",
            LearnerPort::ObserverMaster => "an observer master cannot be reached",
        };
        Err(self.give_up(peer, reason))
    }

    fn give_up(&self, peer: &mut PeerState, reason: &str) -> Leave {
        match self.port {
            LearnerPort::Quorum => {
                let cause = peer.why_leader_is_too_old(self.target());
                // The leader may need more voters than this server thinks. With equal times, those could take turns for ever.
                let jitter = Millis(peer.random.u64(..=peer.avoid_time().0 / 2));
                Leave::avoiding(self.target(), peer.avoid_time() + jitter, cause.as_deref().unwrap_or(reason))
            }
            LearnerPort::ObserverMaster => Leave::because(reason),
        }
    }

    /// Time has passed, and no server was reached yet.
    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) -> Result<Option<LinkId>, Leave> {
        if now.instant >= self.until {
            return Err(self.give_up(peer, "the leader was not reached in time"));
        }
        let is_due = self.redial_at.is_some_and(|at| now.instant >= at);
        if is_due { Ok(Some(self.dial(peer, now))) } else { Ok(None) }
    }

    /// When [`Dialling::tick`] is due.
    pub(super) fn next_deadline(&self) -> Instant {
        earliest(self.until, self.redial_at)
    }
}

/// When this server stops trying to connect (`connectToLearnerMasterLimit`).
fn connect_deadline(peer: &PeerState, now: Now) -> Instant {
    now.instant + peer.ticks(peer.quorum().connect_limit.unwrap_or_else(|| peer.quorum().init_limit))
}
