//! Why a server steps down or leaves its leader, and what it does next.

use crate::time::Millis;
use crate::wire::ids::Sid;

/// The end of a role.
#[derive(Debug)]
pub(super) struct Leave {
    /// The reason, for the operator.
    pub(super) reason: String,
    pub(super) next: AfterRole,
}

/// What follows the end of a role.
#[derive(Clone, Copy, Debug)]
pub(super) enum AfterRole {
    /// An election.
    Election,
    /// An election that does not wait for the named server, unless it sends a notification.
    Without(Sid),
    /// An election after a pause.
    Pause(Millis),
    /// An election in which a leader is passed over for a time.
    Avoid { leader: Sid, duration: Millis },
    /// An election in which this server is no candidate for a time.
    Withdraw(Millis),
    /// The next role without an election.
    HandOver(HandOver),
}

/// A leader has named its successor.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandOver {
    pub(super) successor: Sid,
    /// The old leader, if it stops.
    pub(super) stopping: Option<Sid>,
}

impl Leave {
    /// Leaves for an election.
    pub(super) fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), next: AfterRole::Election }
    }

    /// Leaves for a successor, without an election. `stopping` is the old leader, if it stops. The successor is appended to `reason`.
    pub(super) fn to(successor: Sid, stopping: Option<Sid>, reason: &str) -> Self {
        let next = AfterRole::HandOver(HandOver { successor, stopping });
        Self { reason: format!("{reason} server {}", successor.0), next }
    }

    /// Leaves a leader that has fallen silent. The next election does not wait for its vote.
    pub(super) fn without(leader: Sid, reason: String) -> Self {
        Self { reason, next: AfterRole::Without(leader) }
    }

    /// Leaves, and stays out of elections for a while.
    pub(super) fn for_a_while(reason: &str, pause: Millis) -> Self {
        Self { reason: reason.to_owned(), next: AfterRole::Pause(pause) }
    }

    /// Steps down for a voter with a newer history. Nearer servers could elect this one again before that voter's vote arrives.
    pub(super) fn for_newer_data(voter: Sid, withdraw_for: Millis) -> Self {
        let reason = format!("server {} has newer data than this server", voter.0);
        Self { reason, next: AfterRole::Withdraw(withdraw_for) }
    }

    /// Leaves a leader that this server cannot join. The next election would have the same result, so it passes that one over.
    pub(super) fn avoiding(leader: Sid, avoid_for: Millis, reason: &str) -> Self {
        Self { reason: reason.to_owned(), next: AfterRole::Avoid { leader, duration: avoid_for } }
    }
}

/// The result of handling an input. An error ends the role.
pub(super) type Outcome = Result<(), Leave>;
