//! Which members have to send clients away, and what has come of it, for `zkd rebalance` and the console.

use std::collections::BTreeMap;

use serde::Serialize;

use super::Rebalanced;
use super::sessions::counted;
use crate::admin_api::overview::{Member, Overview};

/// A member may have this fraction more than its share.
const TOLERANCE_FRACTION: u64 = 20;
/// Clients that one member sends away can give another too many, so the members are called up to this often.
const PASSES_MAX: u32 = 6;
/// Rebalancing stops if the emptiest member has gained nothing from this number of moves for each member that a client could
/// choose. If the clients know that member, this happens less than once in 100 times.
const MOVES_IN_VAIN_MAX: u64 = 5;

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
pub struct RebalancePasses {
    is_dry_run: bool,
    begun: u32,
    /// By member: why it has stopped, or its plan. Such a member is not called again.
    notes: BTreeMap<Option<i64>, String>,
    has_failed: bool,
    lost: u64,
    /// The number of clients of the emptiest member, before the last pass.
    fewest: u64,
    /// The clients that have moved since that number last grew.
    moved_in_vain: u64,
}

/// What a rebalance has achieved.
#[derive(Debug, Serialize)]
pub struct RebalanceVerdict {
    /// The reasons or the plans, a line for each, and then a line with the result.
    pub message: String,
    pub even: bool,
    pub lost: u64,
    /// Whether the clients are even, or a dry run has passed.
    pub is_success: bool,
}

impl RebalancePasses {
    /// # Errors
    /// If there are no members between which clients could move.
    pub fn new(before: &Overview, is_dry_run: bool) -> Result<Self, String> {
        if before.members.iter().filter_map(balanced_clients).count() < 2 {
            let health = &before.verdict.text;
            return Err(format!(
                "there is nothing to rebalance: fewer than two members are known to take clients. {health}"
            ));
        }
        let notes = BTreeMap::new();
        Ok(Self { is_dry_run, begun: 0, notes, has_failed: false, lost: 0, fewest: 0, moved_in_vain: 0 })
    }

    /// The members to call next.
    pub fn next<'o>(&mut self, overview: &'o Overview) -> Option<Vec<&'o Member>> {
        let counts: Vec<_> = overview.members.iter().filter_map(balanced_clients).collect();
        let fewest = counts.iter().copied().min().unwrap_or(0);
        if fewest > self.fewest {
            self.moved_in_vain = 0;
        }
        self.fewest = fewest;
        let is_in_vain = self.moved_in_vain >= MOVES_IN_VAIN_MAX * (counts.len() as u64).saturating_sub(1);
        let passes_max = if self.is_dry_run { 1 } else { PASSES_MAX };
        // A client that was lost may have opened its new session at a member that would close it again.
        if self.begun == passes_max || self.lost > 0 || is_in_vain {
            return None;
        }
        self.begun += 1;
        let mut members = overloaded(overview);
        members.retain(|member| !self.notes.contains_key(&member.id));
        (!members.is_empty()).then_some(members)
    }

    /// Takes note of a member's result.
    pub fn note(&mut self, member: &Member, result: Result<Rebalanced, String>) {
        self.has_failed |= result.is_err();
        let result = result.unwrap_or_else(|error| {
            let message = format!("{} has not rebalanced: {}.", member.name(), error.trim_end_matches('.'));
            Rebalanced { message, ..Rebalanced::default() }
        });
        self.lost = self.lost.saturating_add(result.lost);
        self.moved_in_vain = self.moved_in_vain.saturating_add(result.moved);
        if !result.even || result.lost > 0 {
            self.notes.insert(member.id, result.message);
        }
    }

    /// The verdict, once [`next`](Self::next) has no more members for `after`.
    pub fn verdict(self, before: &Overview, after: &Overview) -> RebalanceVerdict {
        let even = overloaded(after).is_empty();
        let mut lines = Vec::new();
        if !even || self.lost > 0 {
            lines.extend(self.notes.into_values());
        }
        if !even && self.moved_in_vain > 0 {
            let moved = counted(self.moved_in_vain, "client");
            let emptiest = after.members.iter().filter(|member| balanced_clients(member) == Some(self.fewest));
            lines.extend(emptiest.map(|member| {
                format!(
                    "{} has gained nothing from moving {moved}. Check that it is in their connection strings, and that they \
                     can reach it.",
                    member.name()
                )
            }));
        }
        let result = match (even, overloaded(before).is_empty(), self.is_dry_run) {
            (true, true, _) => "Nothing to change: the clients are spread evenly.",
            (true, false, _) => "The clients are spread evenly now.",
            (false, _, true) => "Nothing was changed.",
            (false, _, false) => "The clients could not be spread evenly.",
        };
        lines.push(result.to_owned());
        let is_success = even || self.is_dry_run && !self.has_failed;
        RebalanceVerdict { message: lines.join("\n"), even, lost: self.lost, is_success }
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::replication::peer::Mode;

    use super::*;
    use crate::admin_api::overview::{Level, MemberInfo, Verdict};

    fn overview(clients: [u64; 3]) -> Overview {
        let member = |(id, clients)| {
            let info = MemberInfo { role: Mode::Follower, serves: true, clients, ..MemberInfo::default() };
            Member { id: Some(id), info: Some(info), ..Member::default() }
        };
        let verdict = Verdict { level: Level::Healthy, text: String::new() };
        Overview { verdict, members: (1..).zip(clients).map(member).collect(), known: Vec::new() }
    }

    /// Each state is the result of a pass over the one before it. Returns the number of passes.
    fn rebalance(states: &[[u64; 3]]) -> (usize, RebalanceVerdict) {
        let states: Vec<_> = states.iter().copied().map(overview).collect();
        let (mut passes, mut count) = (RebalancePasses::new(&states[0], false).unwrap(), 0);
        while let Some(members) = passes.next(&states[count]) {
            for member in members {
                let moved = ClientShare::of(&states[count]).surplus(balanced_clients(member).unwrap());
                passes.note(member, Ok(Rebalanced { moved, even: true, ..Rebalanced::default() }));
            }
            count += 1;
        }
        (count, passes.verdict(&states[0], &states[count]))
    }

    #[test]
    fn it_stops_and_names_the_member_that_no_client_chooses() {
        let (passes, verdict) = rebalance(&[[12, 6, 0], [6, 12, 0], [12, 6, 0], [6, 12, 0]]);
        assert_eq!((passes, verdict.is_success), (2, false));
        assert!(verdict.message.starts_with("Server 3 has gained nothing from moving 12 clients."), "{verdict:?}");
    }

    #[test]
    fn it_goes_on_after_bad_luck_and_while_the_emptiest_member_gains() {
        for states in [[[2, 1, 0], [1, 2, 0], [2, 1, 0], [1, 1, 1]], [[90, 0, 0], [30, 59, 1], [58, 30, 2], [30; 3]]] {
            let (passes, verdict) = rebalance(&states);
            assert_eq!((passes, &*verdict.message), (3, "The clients are spread evenly now."));
        }
    }

    #[test]
    fn a_small_surplus_is_tolerated() {
        assert_eq!([0, 100, 105, 106].map(|clients| ClientShare(100).surplus(clients)), [0, 0, 0, 6]);
        assert_eq!([4, 5].map(|clients| ClientShare(4).surplus(clients)), [0, 1]);
    }
}
