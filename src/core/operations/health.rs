//! The one model of health: is a member ready, may it stop, and how many failures does the ensemble tolerate?

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::replication::peer::{Mode, RoleStatus};
use crate::replication::zab::{Ensemble, Membership};
use crate::wire::ids::{Sid, Zxid};

/// What a running server reports about itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemberState {
    /// Its role.
    pub mode: Mode,
    /// Whether it accepts clients. A leader with `leaderServes=no` does not.
    pub serves: bool,
    /// Whether its event loop or its log has stopped making progress.
    pub hangs: bool,
    /// Whether it keeps its role although its leader, or its quorum, is silent.
    pub is_cut_off: bool,
    /// Whether the writes that it has logged are not committed, as when the disks of a quorum hang.
    pub stalls: bool,
    /// Whether it is so far behind its leader that clients may lose their sessions there.
    pub lags: bool,
    /// Whether its log waits for space.
    pub disk_full: bool,
    /// Whether an operator has drained it.
    pub draining: bool,
    /// Whether it keeps its clients nevertheless, because no other member can take them.
    pub drain_paused: bool,
    /// The last txn that it has applied.
    pub zxid: Zxid,
}

/// Why a server does not do all its work, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the texts describe them")]
pub enum Trouble {
    #[error("hangs")]
    Hangs,
    #[error("has no leader")]
    NoLeader,
    #[error("is cut off from its quorum")]
    CutOff,
    #[error("has writes that are not being committed")]
    Stalls,
    #[error("has a full disk")]
    DiskFull,
    #[error("is draining")]
    Draining,
    #[error("does not serve clients")]
    RefusesClients,
    #[error("lags behind its leader")]
    Lags,
}

impl MemberState {
    /// The worst first.
    pub fn troubles(self) -> impl Iterator<Item = Trouble> {
        let all = [
            (self.hangs, Trouble::Hangs),
            (!self.mode.has_quorum(), Trouble::NoLeader),
            (self.is_cut_off, Trouble::CutOff),
            (self.stalls && !self.disk_full, Trouble::Stalls),
            (self.disk_full, Trouble::DiskFull),
            (self.draining, Trouble::Draining),
            (!self.serves, Trouble::RefusesClients),
            (self.lags, Trouble::Lags),
        ];
        all.into_iter().filter_map(|(holds, trouble)| holds.then_some(trouble))
    }

    fn is_better_than(self, limit: Trouble) -> bool {
        self.troubles().all(|trouble| trouble > limit)
    }

    /// Whether it helps to commit writes now.
    #[must_use]
    pub fn works(self) -> bool {
        self.is_better_than(Trouble::DiskFull)
    }

    /// Whether it works, and is not about to be stopped.
    #[must_use]
    pub fn stays(self) -> bool {
        self.is_better_than(Trouble::Draining)
    }

    /// Whether it is meant to get more clients.
    #[must_use]
    pub fn takes_clients(self) -> bool {
        self.is_better_than(Trouble::RefusesClients)
    }

    /// Why it is not ready. A leader that refuses clients is ready, or a rolling restart would wait for it forever.
    pub fn unready(self) -> impl Iterator<Item = Trouble> {
        let least = if self.drain_paused { Trouble::DiskFull } else { Trouble::Draining };
        self.troubles().filter(move |trouble| *trouble <= least || *trouble == Trouble::Lags)
    }
}

/// How many more of the servers that are up may fail, whichever they are. `None` if they are not a quorum of each configuration.
pub fn failures_tolerated<'a>(
    configurations: impl IntoIterator<Item = &'a Ensemble>,
    is_up: impl Fn(Sid) -> bool,
) -> Option<usize> {
    let of_one = |members: &Ensemble| {
        let order = worst_failures(members, &is_up);
        let survives = |count: &usize| members.is_quorum(|sid| is_up(sid) && !order[..*count].contains(&sid));
        (0..=order.len()).take_while(survives).last()
    };
    configurations.into_iter().map(of_one).min().flatten()
}

/// The order of failures that loses the quorum soonest: the heaviest voters of the group that is nearest to losing its majority.
fn worst_failures(members: &Ensemble, is_up: impl Fn(Sid) -> bool) -> Vec<Sid> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    members.servers().for_each(|(sid, _)| groups.entry(members.group(sid)).or_default().push(sid));
    let weight = |all: &[Sid]| all.iter().map(|sid| u128::from(members.weight(*sid))).sum::<u128>();
    let fewest = |mut group: Vec<Sid>| {
        group.retain(|sid| members.is_voter(*sid) || members.group(*sid).is_some());
        let half = weight(&group) / 2;
        group.retain(|sid| members.is_voter(*sid) && is_up(*sid));
        group.sort_by_key(|sid| Reverse(members.weight(*sid)));
        group.truncate((0..group.len()).take_while(|failed| weight(&group[*failed..]) > half).count());
        group
    };
    let mut failures: Vec<_> = groups.into_values().map(fewest).collect();
    failures.sort_by_key(Vec::len);
    failures.concat()
}

impl RoleStatus {
    /// On a leader: the voters that follow it, and itself.
    #[must_use]
    pub fn quorum(&self) -> BTreeSet<Sid> {
        let synced = self.learners.iter().filter(|learner| learner.synced && learner.voter);
        synced.filter_map(|learner| learner.sid).chain(self.leader).filter(|_| self.mode == Mode::Leader).collect()
    }

    /// The observers that have caught up with this server, and learn from it.
    pub fn observers(&self) -> impl Iterator<Item = Sid> {
        self.learners.iter().filter(|learner| learner.observer && learner.synced).filter_map(|learner| learner.sid)
    }

    /// On a leader: [`failures_tolerated`] by those of its quorum to which it could connect after an election.
    #[must_use]
    pub fn failures_tolerated(&self) -> Option<usize> {
        let (membership, quorum) = (self.membership.as_ref().filter(|_| self.mode == Mode::Leader)?, self.quorum());
        let is_up = |sid| quorum.contains(&sid) && self.link_failure(sid).is_none();
        Some(failures_tolerated(membership.configurations(), is_up).unwrap_or(0))
    }
}

/// What all members have just reported.
#[derive(Clone, Debug, Default)]
pub struct Liveness {
    /// The leader, if one is known.
    pub leader: Option<Sid>,
    /// The leader, and the servers that it counts as synchronised. For some seconds this includes one that has frozen.
    pub following: BTreeSet<Sid>,
    /// Those of them that are connected as observers.
    pub observing: BTreeSet<Sid>,
    /// The servers that have responded.
    pub states: BTreeMap<Sid, MemberState>,
    /// Those of them that could not reconnect to the others, because of a certificate or the network. They drop out at the next election.
    pub refused: BTreeSet<Sid>,
}

/// Why a member must not be stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the texts describe them")]
pub enum StopObjection {
    #[error("the other members would not be a quorum without it")]
    Quorum,
    #[error("no other member could take its clients")]
    Clients,
}

impl Liveness {
    /// Whether there is any sign that a server's process runs.
    #[must_use]
    pub fn is_running(&self, sid: Sid) -> bool {
        self.following.contains(&sid) || self.states.contains_key(&sid)
    }

    /// See [`MemberState::stays`].
    #[must_use]
    pub fn stays(&self, sid: Sid) -> bool {
        self.states.get(&sid).is_some_and(|state| state.stays())
    }

    /// The members to which the clients of `from` can go.
    pub fn destinations(&self, from: Sid) -> impl Iterator<Item = Sid> {
        self.states.iter().filter(move |(sid, state)| **sid != from && state.takes_clients()).map(|(sid, _)| *sid)
    }

    /// Checks that the ensemble and the clients can do without a member.
    pub fn may_stop(&self, membership: &Membership, member: Sid) -> Result<(), StopObjection> {
        let remains = |sid| sid != member && self.stays(sid) && !self.refused.contains(&sid);
        failures_tolerated(membership.configurations(), remains).ok_or(StopObjection::Quorum)?;
        // With `leaderServes=no`, the next leader closes the connections of its own clients as well.
        let next_refuses = self.states.get(&member).is_some_and(|state| state.mode == Mode::Leader && !state.serves);
        self.destinations(member).nth(next_refuses.into()).map(drop).ok_or(StopObjection::Clients)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ensemble(voters: u8, more: &str) -> Ensemble {
        let entries: String = (0..voters).map(|id| format!("server.{id}=zk{id}:1:2\n")).collect();
        Ensemble::parse(&(entries + more)).unwrap()
    }

    #[test]
    fn the_tolerance_agrees_with_trying_all_failures() {
        let has = |set: u8| move |sid: Sid| set >> sid.0 & 1 == 1;
        let groups = "group.1=0:1:2\ngroup.2=3:4\ngroup.3=5:6\nweight.1=3\nweight.4=0";
        let special = [
            vec![ensemble(3, "server.3=zk3:1:2:observer\nserver.4=zk4:1:2:observer")],
            vec![ensemble(7, groups)],
            vec![ensemble(7, "group.1=0:1:2:3:4:5:6\nweight.2=2\nweight.5=4")],
            vec![ensemble(3, ""), ensemble(7, "")],
        ];
        for all in (1..=7).map(|voters| vec![ensemble(voters, "")]).chain(special) {
            for up in 0..128 {
                let fatal = (0..128_u8).filter(|failed| !all.iter().all(|one| one.is_quorum(has(up & !failed))));
                let expected = fatal.map(|failed| failed.count_ones() as usize).min().unwrap().checked_sub(1);
                assert_eq!(failures_tolerated(&all, has(up)), expected, "{up:b} of {all:?}");
            }
        }
    }

    fn all_states() -> Vec<MemberState> {
        let with_flags = |mode| {
            (0..256).map(move |bits| {
                let [serves, hangs, is_cut_off, stalls, lags, disk_full, draining, drain_paused] =
                    std::array::from_fn(|at| bits >> at & 1 == 1);
                MemberState {
                    mode,
                    serves,
                    hangs,
                    is_cut_off,
                    stalls,
                    lags,
                    disk_full,
                    draining,
                    drain_paused,
                    zxid: Zxid::ZERO,
                }
            })
        };
        [Mode::Leader, Mode::Follower, Mode::Looking, Mode::ReadOnly].into_iter().flat_map(with_flags).collect()
    }

    fn is_sound(state: MemberState) -> bool {
        matches!(state.mode, Mode::Leader | Mode::Follower)
            && !state.hangs
            && !state.is_cut_off
            && !state.stalls
            && !state.disk_full
    }

    #[test]
    fn a_member_is_ready_unless_it_fails_or_sends_clients_away() {
        for state in all_states() {
            let expected = is_sound(state) && !state.lags && (!state.draining || state.drain_paused);
            assert_eq!(state.unready().next().is_none(), expected, "{state:?}");
        }
    }

    #[test]
    fn one_of_three_may_stop_only_if_both_others_stay_and_can_take_its_clients() {
        let membership = Membership::settled(ensemble(3, ""));
        let states: Vec<_> = all_states().into_iter().filter(|state| !state.lags).map(Some).chain([None]).collect();
        for others in states.iter().flat_map(|first| states.iter().map(move |second| [*first, *second])) {
            for serves in [false, true] {
                let own = MemberState { mode: Mode::Leader, serves, ..MemberState::default() };
                let known = (1..).zip(others).filter_map(|(id, state)| Some((Sid(id), state?)));
                let live = Liveness { states: known.chain([(Sid(0), own)]).collect(), ..Liveness::default() };
                let expected = others.iter().all(|state| state.is_some_and(|state| is_sound(state) && !state.draining))
                    && others.iter().flatten().filter(|state| state.serves).count() > usize::from(!serves);
                assert_eq!(live.may_stop(&membership, Sid(0)).is_ok(), expected, "{live:?}");
            }
        }
    }
}
