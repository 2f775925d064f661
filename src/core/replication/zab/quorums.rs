//! Which servers are a quorum. Elections, discovery, synchronisation and commits all ask [`Quorums::is_quorum`].

use super::{Ensemble, Membership};
use crate::wire::ids::Sid;

/// What the oracle of an ensemble of two voters says to this server (election.md 8).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Oracle {
    /// There is no oracle.
    #[default]
    Absent,
    /// This server needs the other one. The other one may be allowed to lead alone.
    Denies,
    /// This server, which has this id, is a quorum by itself.
    Allows(Sid),
}

/// The quorums of a [`Membership`] at one point in time.
#[derive(Clone, Copy, Debug)]
pub struct Quorums<'a> {
    membership: &'a Membership,
    /// The proposed configuration, unless these are the quorums of a txn before it.
    proposed: Option<&'a Ensemble>,
    oracle: Oracle,
}

impl<'a> Quorums<'a> {
    pub(super) const fn new(membership: &'a Membership, proposed: Option<&'a Ensemble>, oracle: Oracle) -> Self {
        Self { membership, proposed, oracle }
    }

    /// The members.
    #[must_use]
    pub const fn membership(&self) -> &'a Membership {
        self.membership
    }

    /// What the oracle says.
    #[must_use]
    pub const fn oracle(&self) -> Oracle {
        self.oracle
    }

    /// Whether these servers are a quorum of every configuration. The oracle substitutes for the other of the two active voters,
    /// and for nobody in a configuration with other voters.
    #[must_use]
    pub fn is_quorum(&self, is_in: impl Fn(Sid) -> bool + Copy) -> bool {
        let committed = self.membership.committed();
        let is_allowed = matches!(self.oracle, Oracle::Allows(sid) if is_in(sid));
        let suffices = |members: &Ensemble| members.is_quorum(is_in) || (is_allowed && members.same_quorums(committed));
        suffices(committed) && self.proposed.is_none_or(suffices) && self.membership.earlier().iter().all(suffices)
    }
}
