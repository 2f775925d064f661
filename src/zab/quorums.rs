//! Which servers are a quorum, if several configurations count at once or an oracle decides.

use std::collections::BTreeSet;

use super::ensemble::Ensemble;
use crate::ids::Sid;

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

/// The configurations that count in an election.
#[derive(Clone, Copy, Debug)]
pub struct Quorums<'a> {
    /// The configuration in force.
    pub committed: &'a Ensemble,
    /// The configuration that is proposed and not committed, if there is one.
    pub proposed: Option<&'a Ensemble>,
    /// A configuration that other servers have reported as proposed. Its voters may lead. Their own votes do not count.
    pub unconfirmed: Option<&'a Ensemble>,
    /// The members that the last leader counted, if this server's lines have other quorums now.
    pub last_counted: &'a [Ensemble],
    /// Counts for the voters in force, and for no others.
    pub oracle: Oracle,
}

impl Quorums<'_> {
    /// Whether a server has a vote in any configuration that counts.
    #[must_use]
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.committed.is_voter(sid)
            || self.proposed.is_some_and(|proposed| proposed.is_voter(sid))
            || self.last_counted.iter().any(|members| members.is_voter(sid))
    }

    /// Whether a server may be elected.
    #[must_use]
    pub fn may_lead(&self, sid: Sid) -> bool {
        self.is_voter(sid) || self.unconfirmed.is_some_and(|unconfirmed| unconfirmed.is_voter(sid))
    }

    /// Whether these servers are a quorum in every configuration that counts.
    #[must_use]
    pub fn is_quorum(&self, is_in: impl Fn(Sid) -> bool + Copy) -> bool {
        let is_allowed = matches!(self.oracle, Oracle::Allows(sid) if is_in(sid));
        let suffices =
            |members: &Ensemble| members.is_quorum(is_in) || is_allowed && members.same_quorums(self.committed);
        suffices(self.committed)
            && self.proposed.is_none_or(suffices)
            && self.last_counted.iter().all(|members| members.is_quorum(is_in))
    }

    /// Whether enough servers follow a leader to believe that it leads. One configuration is enough here: the leader itself
    /// makes sure that it has all quorums. With an oracle, the leader's own word is enough.
    pub(super) fn is_following(&self, is_in: impl Fn(Sid) -> bool + Copy) -> bool {
        self.committed.is_quorum(is_in)
            || self.last_counted.iter().any(|members| members.is_quorum(is_in))
            || self.oracle != Oracle::Absent && self.committed.voters().any(is_in)
    }

    /// The voters of all configurations that count.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<Sid> {
        self.committed
            .voters()
            .chain(self.proposed.into_iter().chain(self.last_counted).flat_map(Ensemble::voters))
            .collect()
    }
}
