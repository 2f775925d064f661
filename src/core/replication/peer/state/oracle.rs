//! The oracle of an ensemble of two voters (election.md 8): something outside of the ensemble that allows one of the two to serve
//! without the other.
//!
//! No write is lost if it never allows both, and if it turns from one server to the other only after both have served together.
//! The servers cannot check that: neither knows what the other has done while they were apart.

use tracing::info;

use super::PeerState;
use crate::replication::zab::Oracle;
use crate::time::{Instant, Now};

/// Whether this server may serve without the other voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OracleAnswer {
    /// It may not.
    No,
    /// It may.
    Yes {
        /// When the answer becomes a no, unless it is repeated. So an oracle that hangs allows nothing.
        until: Instant,
    },
}

impl OracleAnswer {
    pub(crate) fn has_expired(self, now: Now) -> bool {
        matches!(self, Self::Yes { until } if until <= now.instant)
    }
}

impl PeerState {
    /// What the oracle's last answer means for quorums.
    pub(crate) fn oracle(&self) -> Oracle {
        if self.members.oracle_answer.is_none() || self.members().voters().count() != 2 {
            return Oracle::Absent;
        }
        match self.members.oracle_answer {
            Some(OracleAnswer::Yes { .. }) if self.members().is_voter(self.me()) => Oracle::Allows(self.me()),
            Some(_) | None => Oracle::Denies,
        }
    }

    /// Notes an answer. Returns whether it changes the quorums.
    pub(crate) fn note_oracle(&mut self, now: Now, answer: OracleAnswer) -> bool {
        let before = self.oracle();
        self.members.oracle_answer = Some(if answer.has_expired(now) { OracleAnswer::No } else { answer });
        match self.oracle() {
            same if same == before => return false,
            Oracle::Allows(_) => info!("the oracle allows this server to serve alone"),
            Oracle::Denies | Oracle::Absent => info!("the oracle does not allow this server to serve alone"),
        }
        true
    }
}
