//! The steps of a change of members. A new server joins as an observer, and gets its vote once it has caught up.

use super::health::Liveness;
use super::member_change::{MemberChange, UnsafeChange};
use crate::config::ServerSpec;
use crate::replication::peer::Mode;
use crate::replication::zab::Ensemble;
use crate::wire::ids::{Sid, Zxid};

/// What to do next. The caller commits a step's configuration, on condition of its version, before it asks for another step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeStep {
    /// Add the newcomer as an observer.
    AddObserver(ServerSpec, Ensemble),
    /// Wait until it has everything that the leader had a moment ago.
    AwaitObserver(ServerSpec),
    /// It has.
    CaughtUp(Sid),
    /// Remove it again. The leader requires a quorum of the new voters among its followers, and an observer is not a follower,
    /// while a server that is not in the configuration is one.
    Detach(Sid, Ensemble),
    /// Activate the final configuration.
    Activate(Ensemble),
    /// Wait until that has a leader.
    AwaitLeader,
    /// Wait until the new voter follows. It first writes the new configuration to its disk, and only then reconnects.
    AwaitVoter(Sid),
    /// The ensemble works with the new members.
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChangeStage {
    /// With the leader's last txn at the previous step.
    CatchingUp(Option<Zxid>),
    CaughtUp,
    Detached,
    Activated,
}

/// A change in progress.
#[derive(Debug)]
pub struct ChangeSteps {
    change: MemberChange,
    force: bool,
    stage: ChangeStage,
}

impl ChangeSteps {
    /// Begins a change whose checks have passed.
    #[must_use]
    pub const fn new(change: MemberChange, force: bool) -> Self {
        Self { change, force, stage: ChangeStage::CatchingUp(None) }
    }

    /// The next step, or why the change has become unsafe meanwhile.
    pub fn next(&mut self, current: &Ensemble, live: &Liveness) -> Result<ChangeStep, UnsafeChange> {
        let (newcomer, target) = (self.change.newcomer(current), self.change.applied_to(current));
        let step = match (self.stage, newcomer) {
            (ChangeStage::Activated, _) => return Ok(self.settle(current, live)),
            (ChangeStage::CatchingUp(goal), Some(new)) => return Ok(self.catch_up(new, goal, current, live)),
            _ if target == *current => return Ok(ChangeStep::Done),
            (ChangeStage::Detached, _) => ChangeStep::Activate(target),
            (_, newcomer) => {
                self.change.check_quorum(current, live, self.force)?;
                let is_needed = |new: &Sid| !target.is_quorum(|sid| sid != *new && live.following.contains(&sid));
                match newcomer.map(|new| Sid(new.id)).filter(is_needed) {
                    Some(new) => {
                        ChangeStep::Detach(new, MemberChange { leaving: Some(new), joining: None }.applied_to(current))
                    }
                    None => ChangeStep::Activate(target),
                }
            }
        };
        self.stage = if let ChangeStep::Detach(..) = step { ChangeStage::Detached } else { ChangeStage::Activated };
        Ok(step)
    }

    fn catch_up(&mut self, new: ServerSpec, goal: Option<Zxid>, current: &Ensemble, live: &Liveness) -> ChangeStep {
        if let Some(staged) = self.change.staged(current).filter(|staged| staged != current) {
            return ChangeStep::AddObserver(new, staged);
        }
        let (sid, of_leader) = (Sid(new.id), live.leader.and_then(|leader| Some(live.states.get(&leader)?.zxid)));
        let has_all = live
            .states
            .get(&sid)
            .is_none_or(|state| state.mode == Mode::Observer && Some(state.zxid) >= goal.or(of_leader));
        if live.following.contains(&sid) && has_all {
            self.stage = ChangeStage::CaughtUp;
            return ChangeStep::CaughtUp(sid);
        }
        self.stage = ChangeStage::CatchingUp(of_leader);
        ChangeStep::AwaitObserver(new)
    }

    fn settle(&self, current: &Ensemble, live: &Liveness) -> ChangeStep {
        let votes = |sid| {
            live.following.contains(&sid)
                && !live.observing.contains(&sid)
                && live.states.get(&sid).is_none_or(|state| matches!(state.mode, Mode::Leader | Mode::Follower))
        };
        match self.change.joining.as_ref().map(|new| Sid(new.id)) {
            _ if live.leader.is_none_or(|leader| !current.is_voter(leader)) => ChangeStep::AwaitLeader,
            Some(sid) if current.is_voter(sid) && !votes(sid) => ChangeStep::AwaitVoter(sid),
            Some(_) | None => ChangeStep::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::health::MemberState;
    use super::*;

    #[test]
    fn a_second_voter_catches_up_and_counts_only_once_it_has_reconnected() {
        let live = |mode, zxid, is_observing: bool| {
            let state = |mode, zxid| MemberState { mode, zxid: Zxid(zxid), ..MemberState::default() };
            Liveness {
                leader: Some(Sid(1)),
                following: [Sid(1), Sid(2)].into(),
                observing: is_observing.then_some(Sid(2)).into_iter().collect(),
                states: [(Sid(1), state(Mode::Leader, 9)), (Sid(2), state(mode, zxid))].into(),
                ..Liveness::default()
            }
        };
        let (one, ready) = (Ensemble::parse("server.1=a:1:2").unwrap(), live(Mode::Observer, 9, true));
        let mut steps = ChangeSteps::new(MemberChange { leaving: None, joining: ServerSpec::parse(2, "b:1:2") }, false);
        let Ok(ChangeStep::AddObserver(new, staged)) = steps.next(&one, &ready) else { panic!("{steps:?}") };
        assert_eq!(steps.next(&staged, &live(Mode::Observer, 8, true)), Ok(ChangeStep::AwaitObserver(new)));
        assert_eq!(steps.next(&staged, &ready), Ok(ChangeStep::CaughtUp(Sid(2))));
        assert_eq!(steps.next(&staged, &ready), Ok(ChangeStep::Detach(Sid(2), one.clone())));
        let Ok(ChangeStep::Activate(both)) = steps.next(&one, &ready) else { panic!("{steps:?}") };
        for early in [live(Mode::Follower, 9, true), live(Mode::Observer, 9, false), live(Mode::Looking, 9, false)] {
            assert_eq!(steps.next(&both, &early), Ok(ChangeStep::AwaitVoter(Sid(2))));
        }
        assert_eq!(steps.next(&both, &live(Mode::Follower, 9, false)), Ok(ChangeStep::Done));
    }
}
