//! Carries out the steps of `zkd member`, of a drain and of autopurge, while the faults happen.

use zkd_core::config::{Config, ServerRole};
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::log_files::list_logs;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::files::purge::{DataFiles, old_files};
use zkd_core::files::retention::SNAPSHOTS_MIN;
use zkd_core::operations::drain::{DrainStep, DrainSteps};
use zkd_core::operations::health::{Liveness, MemberState};
use zkd_core::operations::member_change::{MemberChange, entries};
use zkd_core::operations::member_steps::{ChangeStep, ChangeSteps};
use zkd_core::replication::peer::Mode;
use zkd_core::replication::zab::Ensemble;

use super::plan::{server, sid};
use super::requests::Request;
use super::world::World;

/// A change of members, and the configuration that its last step has asked for.
pub(crate) struct RunningChange(ChangeSteps, Ensemble);

impl World {
    /// What an operator learns by asking every server.
    fn liveness(&self) -> Liveness {
        let (mut live, mut epoch) = (Liveness::default(), 0);
        for (server, status) in self.servers.iter().zip(&self.invariants.role_status) {
            let Some(process) = server.process.as_ref().filter(|_| !server.paused && status.membership.is_some())
            else {
                continue;
            };
            let (zxid, draining) = (process.storage.database.read().last_zxid(), server.card.draining);
            let state =
                MemberState { mode: status.mode, serves: status.serves, draining, zxid, ..MemberState::default() };
            live.states.insert(sid(server.node), state);
            live.observing.extend(status.observers());
            if status.mode == Mode::Leader && status.epoch > epoch {
                (epoch, live.leader, live.following) = (status.epoch, status.leader, status.quorum());
            }
        }
        live.following.extend(&live.observing);
        live
    }

    /// The request for the next step of a change of members, if that is a reconfiguration.
    pub(crate) fn continue_change(&mut self) -> Option<Request> {
        let (current, live) = (self.invariants.members.in_force.clone(), self.liveness());
        let RunningChange(mut steps, mut wanted) = self.change.take().or_else(|| self.draw_change(&current, &live))?;
        if current.servers().eq(wanted.servers()) {
            match steps.next(&current, &live).ok()? {
                ChangeStep::AddObserver(_, next) | ChangeStep::Detach(_, next) | ChangeStep::Activate(next) => {
                    wanted = next
                }
                ChangeStep::Done => return None,
                _ => {}
            }
        } else if current.version() != wanted.version() {
            return None;
        }
        let (members, version) = (Some(entries(&wanted).join("\n")), wanted.version());
        let is_needed = current.servers().ne(wanted.servers());
        self.change = Some(RunningChange(steps, wanted));
        is_needed.then_some(Request::Reconfig { joining: None, leaving: None, members, version })
    }

    fn draw_change(&mut self, current: &Ensemble, live: &Liveness) -> Option<RunningChange> {
        let [old, new] = [(); 2].map(|()| self.random.usize(0..self.servers.len()));
        let joining = (!current.is_voter(sid(new))).then(|| server(new, ServerRole::Participant, 2000));
        let change = MemberChange { leaving: (old != new && self.random.bool()).then_some(sid(old)), joining };
        change.check_members(current, &Config { standalone: false, ..Config::default() }).ok()?;
        change.check_quorum(current, live, false).ok()?;
        Some(RunningChange(ChangeSteps::new(change, false), current.clone()))
    }

    /// Sends a client of a draining server away, or stops that server if it has none left.
    pub(crate) fn continue_drain(&mut self, node: usize) {
        let (live, now) = (self.liveness(), self.clock(node).instant);
        let Some(own) = live.states.get(&sid(node)).filter(|own| own.draining) else {
            return self.process(node).drain = None;
        };
        let steps = self.process(node).drain.get_or_insert_with(|| DrainSteps::new(sid(node), now, &live));
        steps.look(&live);
        if steps.next(now, own.mode) == DrainStep::SendAway && !self.dismiss_client(node) {
            let membership = self.invariants.role_status[node].membership.as_ref().expect("it has reported a state");
            if live.may_stop(membership, sid(node)).is_ok() {
                self.stop_one(node);
            }
        }
    }

    /// Removes files as autopurge does on a full volume.
    pub(crate) fn continue_purge(&mut self, node: usize) -> Option<()> {
        let (now, disk) = (self.clock(node).instant, self.servers[node].disk.clone());
        let (mut snapshots, logs) = (list_snapshots(&*disk).ok()?, list_logs(&*disk).ok()?);
        snapshots.reverse();
        let names = snapshots.iter().map(|file| &file.name).chain(logs.iter().map(|file| &file.name));
        let allocated = names.map(|name| (name.clone(), 1 << 20)).collect();
        let (files, process) = (DataFiles { snapshots, logs, next_log: None, allocated }, self.process(node));
        let old = if process.purge.is_due_early(now, &files) {
            old_files(&*disk, SNAPSHOTS_MIN).ok()?
        } else {
            let progress =
                process.storage.file_queue.is_empty().then(|| process.program.zkd_mut()?.limit_log(u64::MAX))??;
            process.purge.give_up(now, &*disk, &files, progress)?
        };
        self.trace(|world| format!("{} purges {old:?}", world.name(node)));
        old.carry_out(|dir, name| disk.remove(dir, name).is_ok(), |dir| drop(disk.sync_dir(dir))).then_some(())
    }
}
