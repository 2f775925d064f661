//! Which members have to send clients away, for `zkd rebalance` and the console.

use std::collections::BTreeMap;

use super::Rebalanced;
use crate::admin_api::overview::{Member, Overview};

/// A member may have this fraction more than its share.
const TOLERANCE_FRACTION: u64 = 20;
/// Clients that one member sends away can give another too many, so the members are called up to this often.
const PASSES_MAX: u32 = 6;

/// The even share of the clients for each member that takes clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClientShare(pub u64);

impl ClientShare {
    pub fn of(overview: &Overview) -> Self {
        let counts: Vec<_> = overview.members.iter().filter_map(balanced_clients).collect();
        Self(counts.iter().fold(0, |sum: u64, count| sum.saturating_add(*count)).div_ceil(counts.len().max(1) as u64))
    }

    /// How many of its `clients` a member has to send away.
    pub const fn surplus(self, clients: u64) -> u64 {
        let surplus = clients.saturating_sub(self.0);
        if surplus > self.0 / TOLERANCE_FRACTION { surplus } else { 0 }
    }
}

/// The number of a member's clients, if it takes part in rebalancing.
pub fn balanced_clients(member: &Member) -> Option<u64> {
    member.info.as_ref().filter(|info| info.state().takes_clients()).map(|info| info.clients)
}

/// The members with more than their share.
pub fn overloaded(overview: &Overview) -> Vec<&Member> {
    let share = ClientShare::of(overview);
    let has_surplus = |member: &&Member| balanced_clients(member).is_some_and(|clients| share.surplus(clients) > 0);
    overview.members.iter().filter(has_surplus).collect()
}

/// The calls that it takes to rebalance a whole ensemble.
#[derive(Default)]
pub struct RebalancePasses {
    begun: u32,
    /// By member: why it has stopped, or its plan. Such a member is not called again.
    pub notes: BTreeMap<Option<i64>, String>,
    pub has_failed: bool,
    pub lost: u64,
}

impl RebalancePasses {
    /// The members to call next.
    pub fn next<'o>(&mut self, overview: &'o Overview) -> Option<Vec<&'o Member>> {
        let mut members = overloaded(overview);
        members.retain(|member| !self.notes.contains_key(&member.id));
        self.begun += 1;
        // A client that was lost may have opened its new session at a member that would close it again.
        (!members.is_empty() && self.begun <= PASSES_MAX && self.lost == 0).then_some(members)
    }

    /// Takes note of a member's result.
    pub fn note(&mut self, member: Option<i64>, result: Result<Rebalanced, String>) {
        self.has_failed |= result.is_err();
        let result = result.unwrap_or_else(|message| Rebalanced { message, ..Rebalanced::default() });
        self.lost = self.lost.saturating_add(result.lost);
        if !result.even || result.lost > 0 {
            self.notes.insert(member, result.message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_surplus_is_tolerated() {
        assert_eq!([0, 100, 105, 106].map(|clients| ClientShare(100).surplus(clients)), [0, 0, 0, 6]);
        assert_eq!([4, 5].map(|clients| ClientShare(4).surplus(clients)), [0, 1]);
    }
}
