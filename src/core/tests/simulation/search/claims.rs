//! One run of the search, and what has to hold in it.

use zkd_core::replication::peer::Mode;

use super::setup::{Data, Fate, Setup};
use super::world::{Delay, World};

const FIRST: &str = "/first";
const LAST: &str = "/last";
/// How long an election may take, ms. This is less than `syncLimit` and `initLimit`, so nobody may wait for those.
const ELECTION_MS: u64 = 8000;

/// Runs a setup. `delays` count the messages from the moment of the fates.
pub(super) fn check(setup: &Setup, world: &mut World, delays: &[Delay]) -> Result<(), String> {
    let Some(is_last_acknowledged) = prepare(setup, world) else { return Ok(()) };
    world.count_messages(delays);
    for id in setup.ids() {
        match setup.fate(id) {
            Fate::Runs => {}
            Fate::Down => world.kill(id, false),
            Fate::Restarts { .. } => world.kill(id, setup.is_silent),
        }
    }
    if let Some(id) = setup.allowed {
        world.allow(id);
    }
    for id in setup.ids() {
        let Fate::Restarts { data, .. } = setup.fate(id) else { continue };
        match data {
            Data::LogLost => world.lose_log(id),
            Data::Empty => world.lose_disk(id),
            Data::Behind | Data::All => {}
        }
        world.start(id, setup.voters(id));
    }
    let newest = if is_last_acknowledged { LAST } else { FIRST };
    let (mut failure, until_ms) = (None, world.now_ms() + ELECTION_MS);
    let is_done = world.run_until(until_ms, |world| {
        failure = unsafe_state(setup, world, newest);
        failure.is_some() || world.is_quiet() && has_recovered(setup, world)
    });
    match failure {
        Some(failure) => Err(failure),
        None if !is_done && must_recover(setup) => {
            Err(format!("[liveness] after {ELECTION_MS} ms: {}", world.describe()))
        }
        None => Ok(()),
    }
}

/// Lets the old voters elect a leader, the new ones follow it, and clients write twice. Returns whether the second write is
/// acknowledged; `None` if this setup cannot happen, because the leader itself would be behind.
fn prepare(setup: &Setup, world: &mut World) -> Option<bool> {
    let late = setup.old.last().filter(|_| !setup.highest_leads);
    let (first, later): (Vec<_>, Vec<_>) = setup.ids().partition(|id| setup.old.contains(id) && Some(id) != late);
    for ids in [first, later] {
        ids.iter().for_each(|id| world.start(*id, setup.first_voters(*id)));
        let all_serve = world.run_until(world.now_ms() + ELECTION_MS, |world| ids.iter().all(|id| world.serves(*id)));
        assert!(all_serve, "[liveness] at the first start: {}", world.describe());
    }
    let leader = setup.ids().find(|id| world.mode(*id) == Some(Mode::Leader)).expect("a leader");
    assert!(world.create(leader, FIRST), "[liveness] the first write fails: {}", world.describe());
    pause_before_fates(setup, world);
    let behind = || setup.ids().filter(|id| setup.data(*id) == Some(Data::Behind));
    if behind().any(|id| id == leader) {
        return None;
    }
    // The leader must not notice it before it has proposed the write.
    behind().for_each(|id| world.kill(id, true));
    let is_acknowledged = world.create(leader, LAST);
    pause_before_fates(setup, world);
    Some(is_acknowledged)
}

/// A power cut strikes right after a write. Before other restarts, the servers have the time to record what is committed.
fn pause_before_fates(setup: &Setup, world: &mut World) {
    if !setup.is_silent {
        world.run_until(world.now_ms() + 110, |_| false);
    }
}

fn is_majority(voters: &[i64], is_in: impl Fn(i64) -> bool) -> bool {
    voters.iter().filter(|id| is_in(**id)).count() > voters.len() / 2
}

/// Whether a quorum can have forgotten a write, and none of its servers can know that: they are all empty, or all other voters that
/// had the write are.
fn has_forgetful_quorum(setup: &Setup) -> bool {
    let is_empty = |id| setup.data(id) == Some(Data::Empty);
    let may_have_write = |id: &i64| matches!(setup.data(*id), None | Some(Data::All | Data::LogLost));
    is_majority(setup.old, is_empty)
        || is_majority(setup.new, is_empty)
        || setup.allowed.is_some_and(is_empty)
        || !setup.old.iter().any(may_have_write)
}

/// Whether the voters that are empty now and those that do not take part can have been a quorum. A leader then waits.
fn may_hide_writes(setup: &Setup, voters: &[i64], takes_part: impl Fn(i64) -> bool) -> bool {
    let has_forgotten = |id| setup.old.contains(&id) && setup.data(id) == Some(Data::Empty);
    !voters.iter().all(|id| takes_part(*id)) && is_majority(voters, |id| !takes_part(id) || has_forgotten(id))
}

/// Safety. No server destroys an acknowledged write, whatever the others have lost, and it stays in the tree of one that has had the
/// time to record the commit. Unless a quorum has forgotten a write, every server that serves has it.
fn unsafe_state(setup: &Setup, world: &World, newest: &str) -> Option<String> {
    setup.ids().find_map(|id| {
        let kept = match setup.data(id)? {
            Data::All => Some(newest),
            Data::Behind => Some(FIRST),
            Data::Empty | Data::LogLost => None,
        };
        let needed = if world.serves(id) && !has_forgetful_quorum(setup) { newest } else { kept? };
        // It may have lost power before it could record that the write is committed.
        let may_not_know = setup.is_silent && has_forgetful_quorum(setup);
        (!(world.has(id, needed) || may_not_know && world.has_in_files(id, needed)))
            .then(|| format!("[durability] server {id} lacks {needed}: {}", world.describe()))
    })
}

/// Liveness. Some server with data can lead: the servers that have no more than it, and that hear of it from one of their voters,
/// are a quorum of its configuration and of its last leader's.
fn must_recover(setup: &Setup) -> bool {
    // A server has the addresses of its last leader's voters only until it restarts.
    let is_voter_at =
        |id, voter| setup.voters(id).contains(&voter) || setup.fate(id) == Fate::Runs && setup.old.contains(&voter);
    let can_lead = |id| {
        let own = setup.data(id);
        let can_vote = |other| setup.data(other).is_some_and(|data| data > Data::LogLost) && setup.data(other) <= own;
        let passes_on = |other, relay| is_voter_at(other, relay) && can_vote(relay) && is_voter_at(relay, id);
        let can_follow = |other| can_vote(other) && setup.ids().any(|relay| passes_on(other, relay));
        let has_quorums = [setup.old, setup.voters(id)]
            .iter()
            .all(|voters| is_majority(voters, can_follow) && !may_hide_writes(setup, voters, can_follow));
        // Empty servers that have begun a history give way only to one of their own voters.
        let is_known = |other| setup.data(other) != Some(Data::Empty) || setup.voters(other).contains(&id);
        own >= Some(Data::Behind)
            && (has_quorums || setup.allowed == Some(id))
            && (!has_forgetful_quorum(setup) || setup.ids().all(is_known))
    };
    // A history with writes that the others lack is not merged: an operator has to decide.
    let may_diverge = has_forgetful_quorum(setup) && setup.ids().any(|id| setup.data(id) == Some(Data::Behind));
    setup.ids().any(can_lead) && !may_diverge
}

/// One server leads, and all that can know of it serve its epoch, with the data.
fn has_recovered(setup: &Setup, world: &World) -> bool {
    let mut leaders = setup.ids().filter(|id| world.mode(*id) == Some(Mode::Leader));
    let (Some(leader), None) = (leaders.next(), leaders.next()) else { return false };
    let follows = |id| world.serves(id) && world.epoch(id) == world.epoch(leader) && world.has(id, FIRST);
    let can_know = |id| setup.data(id).is_some() && setup.voters(id).iter().any(|voter| follows(*voter));
    let has_quorum = is_majority(setup.voters(leader), follows) || setup.allowed == Some(leader);
    has_quorum && setup.ids().all(|id| follows(id) || !can_know(id))
}
