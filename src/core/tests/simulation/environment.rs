//! The surroundings of the simulated servers: how long disk work takes, how the disk fails, and what the invariants see.

use std::rc::Rc;

use zkd_core::database::storage::Dir;
use zkd_core::replication::peer::{Input, LearnerPort, Mode, Output};
use zkd_core::replication::zab::{Membership, Notification};
use zkd_core::time::{Millis, Now};
use zkd_core::wire::ids::{LinkId, Sid, Zxid};

use super::plan::node as node_of;
use super::schedule::{Event, Purpose, Us, ms};
use super::server::Death;
use super::support::environment::{ConnId, DiskChange, Environment, LEADER_END, Work};
use super::support::member_files::as_saved;
use super::support::quorum_port::QuorumPort;
use super::support::storage::Storage;
use super::world::World;

/// How long the log writer waits before it tries a full disk again, as in `disk::log_writer`.
const FULL_RETRY: Us = ms(500);

impl Environment for World {
    type Node = usize;

    const STEP_BYTES: usize = 1500;

    fn now(&self, node: usize) -> Now {
        self.clock(node)
    }

    fn storage(&mut self, node: usize) -> &mut Storage {
        &mut self.process(node).storage
    }

    fn quorum_port(&mut self, node: usize) -> &mut QuorumPort {
        &mut self.process(node).quorum_port
    }

    /// Puts an input into a server's inbox.
    fn give(&mut self, node: usize, input: Input) {
        let process = self.process(node);
        match (process.inbox.back_mut(), input) {
            (Some(Input::Writes(writes)), Input::Writes(more)) => writes.extend(more),
            (_, input) => process.inbox.push_back(input),
        }
        self.plan_step(node);
    }

    fn plan(&mut self, node: usize, work: Work) {
        let flush = self.plan.flush;
        let mut takes = match work {
            Work::Flush | Work::File => flush / 2 + self.random.u64(0..=flush) + 20,
            Work::RetryLog | Work::RetryFile | Work::RetrySnapshot(..) => FULL_RETRY,
            Work::LastLogged => flush * 2,
            Work::Record(Millis(wait_ms)) => ms(wait_ms),
            Work::SnapshotStep(_) => self.random.u64(50..=flush.max(100)),
            Work::DatabaseStep(_) => self.random.u64(20..ms(3)),
            Work::ReadLog { .. } => self.random.u64(100..ms(20)),
        };
        if let Work::Flush | Work::File = work {
            takes += self.slowness.of_disk(node);
        }
        if self.servers[node].stalled {
            let tick = ms(self.plan.tick_ms);
            let hangs = self.plan.disk_hangs.min(self.plan.faults_until.saturating_sub(self.now));
            takes += match work {
                Work::Flush | Work::File => tick * self.random.u64(1..15) + hangs,
                Work::SnapshotStep(_) => tick * self.random.u64(1..5),
                _ => 0,
            };
            self.stalls_until = self.stalls_until.max(self.now + takes);
        }
        let boot = self.boot_of(node);
        self.schedule.at(self.now + takes, Event::Work { node, boot, work });
    }

    fn has_slow_files(&self) -> bool {
        self.plan.has_slow_files
    }

    fn has_died(&self, node: usize) -> bool {
        self.servers[node].process.is_none()
    }

    fn before_repair_ends(&mut self, node: usize) {
        self.servers[node].is_repairing = false;
        self.repairs += 1;
    }

    fn before_output(&mut self, node: usize, output: &Output) {
        if self.is_traced() {
            self.trace_output(node, output);
        }
        if let Output::MembershipChanged(members) = output {
            self.process(node).membership = Some(Membership::clone(members));
        }
        if self.is_foreign(node) {
            return self.check_foreign_output(node, output);
        }
        self.check_repair_of_tree(node, output);
        match output {
            Output::Append(txns) => {
                self.process(node).back_pressure.appended(txns);
                self.invariants.appended(node, txns);
            }
            Output::SnapshotToLearner(_, start) if start.zxid > self.storage(node).database.read().last_zxid() => {
                self.invariants.snapshot_sent_ahead(node, start.zxid);
            }
            Output::WriteSnapshot(start) => {
                if self.process(node).installing.take_if(|zxid| *zxid == start.zxid).is_some() {
                    self.invariants.installed(node, start.zxid);
                } else if !self.plan.observer_writes {
                    self.invariants.database_stored(node, start.zxid);
                }
            }
            Output::RoleStatus(role_status) => {
                self.process(node).client_port.serves = role_status.serves;
                let has_ended = role_status.ended_roles != self.invariants.role_status[node].ended_roles;
                self.invariants.role_reported(node, role_status);
                if role_status.mode == Mode::Leader && self.is_apache(node) {
                    self.invariants.leaders.apache_epochs.insert(role_status.epoch);
                }
                if role_status.epoch > 0 {
                    self.servers[node].is_lost = false;
                    self.recovering.take_if(|recovering| *recovering == node);
                }
                if has_ended {
                    self.process(node).installing = None;
                }
            }
            Output::MembershipChanged(members) => self.invariants.members_stored(node, members.committed()),
            Output::ToLearner(link, bytes) | Output::UrgentToLearner(link, bytes) => {
                self.invariants.sent_to_learner(node, *link, bytes);
            }
            Output::ToLeader(link, bytes) if self.quorum_port(node).leader_conn(*link).is_some() => {
                self.invariants.sent_to_leader(node, bytes);
            }
            _ => {}
        }
    }

    fn before_change(&mut self, node: usize, change: DiskChange) -> bool {
        match change {
            DiskChange::Flush => !self.flush_fails(node),
            DiskChange::Truncate(zxid) => {
                self.invariants.truncating(node, zxid);
                true
            }
            DiskChange::DiscardAbove(zxid) if !self.is_foreign(node) => {
                self.invariants.forgetting(node, zxid);
                true
            }
            DiskChange::Epoch(..) | DiskChange::Snapshot(_) | DiskChange::DiscardAbove(_) | DiskChange::SetAside => {
                true
            }
        }
    }

    fn after_change(&mut self, node: usize, change: DiskChange) -> bool {
        match change {
            _ if self.is_foreign(node) => {}
            DiskChange::Flush | DiskChange::SetAside => {}
            DiskChange::Epoch(file, epoch) => self.invariants.epoch_written(node, file, epoch),
            DiskChange::Snapshot(zxid) => self.invariants.snapshot_written(node, zxid),
            DiskChange::Truncate(zxid) => self.invariants.truncated(node, zxid),
            DiskChange::DiscardAbove(zxid) => self.invariants.forgotten(node, zxid),
        }
        true
    }

    fn truncation_refused(&mut self, node: usize) {
        self.invariants.durability.uncut(node);
    }

    fn before_durable(&mut self, node: usize, zxid: Zxid) {
        self.process(node).back_pressure.flushed(zxid);
        self.invariants.durable(node, zxid);
    }

    fn disk_failed(&mut self, node: usize, error: &str) {
        self.trace(|world| format!("{} fails on its disk: {error}", world.name(node)));
        let death = if self.servers[node].disk.is_dead() && self.random.bool() { Death::PowerCut } else { Death::Kill };
        self.die(node, death);
    }

    fn fail(&mut self, node: usize, reason: &str) {
        self.trace(|world| format!("{} cannot go on: {reason}", world.name(node)));
        self.die(node, Death::Kill);
    }

    fn write_members(&mut self, node: usize, members: Membership) {
        if self.plan.reconfigures {
            let server = &mut self.servers[node];
            let saved = as_saved(&members, &server.members);
            server.members_before = std::mem::replace(&mut server.members, saved);
        }
    }

    fn notify(&mut self, node: usize, to: Sid, notification: &Notification) {
        self.send_notification(node, to, notification);
    }

    fn dial(&mut self, node: usize, link: LinkId, to: Sid, door: LearnerPort, timeout: Millis) {
        self.process(node).dial_timeout = ms(timeout.0);
        self.note_dial(node);
        self.connect(node, node_of(to), Purpose::Follow(link, to, door));
    }

    fn send(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        if end == LEADER_END {
            self.queue_for_learner(conn, bytes);
        } else {
            self.send_bytes(conn, end, bytes);
        }
    }

    fn send_urgently(&mut self, conn: ConnId, bytes: Vec<u8>) {
        self.send_bytes(conn, LEADER_END, bytes);
    }

    fn hang_up(&mut self, conn: ConnId, end: usize) {
        self.close_end(conn, end);
    }
}

impl World {
    /// If a fault has planned it, the flush fails: the file's content is undefined, and the process ends.
    fn flush_fails(&mut self, node: usize) -> bool {
        if !std::mem::take(&mut self.servers[node].fails_flush) {
            return false;
        }
        let Some(name) = self.process(node).storage.log.current() else { return false };
        self.trace(|world| format!("a flush fails on {}", world.name(node)));
        let disk = Rc::clone(&self.servers[node].disk);
        disk.spoil(Dir::Logs, &name, &mut self.random);
        self.die(node, Death::Kill);
        true
    }
}
