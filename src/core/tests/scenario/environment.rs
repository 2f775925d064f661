//! The surroundings of a scenario's servers. Disk work takes one millisecond. A scenario can hold it, and can crash
//! the machine right before or after a change on its disk.

use std::sync::Arc;

use zkd_core::operations::member_change::host_of;
use zkd_core::replication::peer::{Input, LearnerPort, Mode, Output, RoleStatus};
use zkd_core::replication::zab::{Ensemble, Membership, Notification};
use zkd_core::time::{Millis, Now};
use zkd_core::wire::ids::{LinkId, Sid, Zxid};

use super::connections::Message;
use super::server::Role;
use super::support::environment::{ConnId, DiskChange, Environment, LEADER_END, LEARNER_END, Work};
use super::support::executor::OutputExecutor;
use super::support::member_files::as_saved;
use super::support::quorum_port::QuorumPort;
use super::support::storage::Storage;
use super::world::{Event, Node, World};

impl Environment for World {
    type Node = Node;

    fn now(&self, _: Node) -> Now {
        self.clock()
    }

    fn storage(&mut self, node: Node) -> &mut Storage {
        &mut self.process(node).storage
    }

    fn quorum_port(&mut self, node: Node) -> &mut QuorumPort {
        &mut self.process(node).quorum_port
    }

    fn give(&mut self, node: Node, input: Input) {
        if let Some(boot) = self.servers.get(&node).map(|server| server.boot) {
            self.after(0, Event::Input(node, boot, input));
        }
    }

    fn plan(&mut self, node: Node, work: Work) {
        if let Work::DatabaseStep(link) = work {
            match self.learner_at(node, link).and_then(|learner| self.held_transfers.get_mut(&learner)) {
                Some(waiting) => waiting.push(Event::Work(node, self.servers[&node].boot, work)),
                None => self.finish(node, work),
            }
        } else if name_of(&work).is_some_and(|name| self.servers[&node].held.contains(name)) {
            self.process(node).held_work.push(work);
        } else {
            let boot = self.servers[&node].boot;
            let wait_ms = if let Work::Record(Millis(wait_ms)) = work { wait_ms } else { 1 };
            self.after(wait_ms, Event::Work(node, boot, work));
        }
    }

    fn has_died(&self, node: Node) -> bool {
        self.servers[&node].process.is_none()
    }

    fn before_output(&mut self, node: Node, output: &Output) {
        self.judge_output(node, output);
        match output {
            Output::ReadLog { after: from, .. } => self.print(format!("{node} reads its log behind {from}")),
            Output::DuplicateMyid { sid, .. } => {
                self.print(format!("{node} warns: two servers have the myid {}", sid.0))
            }
            Output::SessionExpired(session) => {
                let name = self.client_of(*session);
                self.print(format!("{node} expires the session of {name}"));
            }
            Output::RoleStatus(role_status) => self.print_role(node, role_status),
            Output::Listen(Some(LearnerPort::Quorum)) => self.become_role(node, Role::Leading, ""),
            Output::Dial { server: to, .. } => {
                let observes = self.members(node).observes(Sid(node), self.settings.quorum.observer_writes);
                let role = if observes { Role::Observing } else { Role::Following };
                self.become_role(node, role, &format!(" leader={}", to.0));
            }
            _ => {}
        }
    }

    fn before_change(&mut self, node: Node, change: DiskChange) -> bool {
        self.judge.before_change(node, change);
        let (name, what) = describe(change);
        self.survives_before(node, name, &what)
    }

    fn after_change(&mut self, node: Node, change: DiskChange) -> bool {
        self.judge.after_change(node, change);
        let (name, what) = describe(change);
        self.survives_after(node, name, &what)
    }

    fn truncation_refused(&mut self, node: Node) {
        self.judge.truncation_refused(node);
    }

    fn before_durable(&mut self, node: Node, zxid: Zxid) {
        self.judge.flushed(node, zxid);
    }

    fn fail(&mut self, node: Node, reason: &str) {
        self.print(format!("{node} EXITS: {reason}"));
        self.end(node);
    }

    fn write_members(&mut self, node: Node, members: Membership) {
        // A reconfiguration needs a quorum of the members that are about to be replaced.
        self.judge_progress(node);
        let ids = |ensemble: &Ensemble| {
            let role = |sid| if ensemble.is_observer(sid) { "o" } else { "" };
            // Hosts are left out if they have the usual names.
            let host = |host: &str| if host.starts_with('h') { String::new() } else { format!("={host}") };
            let entry = |(sid, server): (Sid, _)| format!("{}{}{}", sid.0, role(sid), host(host_of(server)));
            let ids: Vec<_> = ensemble.servers().map(entry).collect();
            format!("{} of {}", ids.join(" "), ensemble.zxid())
        };
        let next = members.proposed().map(|next| format!(", proposed {}", ids(next)));
        let line = format!("{node} members {}{}", ids(members.committed()), next.unwrap_or_default());
        let (name, what) = ("members", "the members are written");
        if !self.survives_before(node, name, what) {
            return;
        }
        let saved = as_saved(&members, &self.members(node));
        self.servers.get_mut(&node).expect("a server of this scenario").members = Some(saved);
        if self.survives_after(node, name, what) {
            self.print(line);
        }
    }

    fn notify(&mut self, node: Node, to: Sid, notification: &Notification) {
        let mut bytes = Vec::new();
        notification.encode(&mut bytes);
        self.post_notification(node, to.0, bytes);
    }

    fn dial(&mut self, node: Node, link: LinkId, to: Sid, door: LearnerPort, Millis(timeout_ms): Millis) {
        let (boot, connect_ms) = (self.servers[&node].boot, 1 + 2 * self.settings.latency_ms);
        if connect_ms > timeout_ms {
            self.after(timeout_ms, Event::Input(node, boot, Input::LeaderGone(link)));
        } else {
            self.after(connect_ms, Event::DialLeader(node, boot, link, to.0, door));
        }
    }

    fn send(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        let learner = self.links[conn].nodes[LEARNER_END];
        match self.queued.get_mut(&learner) {
            Some(queue) if end == LEADER_END => queue.push((conn, bytes)),
            Some(_) | None => self.transmit(conn, end, bytes),
        }
    }

    fn send_urgently(&mut self, conn: ConnId, bytes: Vec<u8>) {
        self.transmit(conn, LEADER_END, bytes);
    }

    fn hang_up(&mut self, conn: ConnId, end: usize) {
        let link = &mut self.links[conn];
        let (from, to) = (link.nodes[end], link.nodes[1 - end]);
        if std::mem::replace(&mut link.open[end], false) {
            self.post(from, to, Message::Closed(conn));
        }
    }
}

/// The name of disk work that a scenario can hold.
fn name_of(work: &Work) -> Option<&'static str> {
    match work {
        Work::Flush | Work::File => Some("flush"),
        Work::SnapshotStep(_) => Some("snapshot"),
        Work::ReadLog { .. } => Some("read"),
        _ => None,
    }
}

/// The name of a change in the steps of a scenario, and its description in the output.
fn describe(change: DiskChange) -> (&'static str, String) {
    match change {
        DiskChange::Flush => ("flush", "the log is flushed".to_owned()),
        DiskChange::Epoch(file, epoch) => (file.name(), format!("{}={epoch}", file.name())),
        DiskChange::Snapshot(zxid) => ("snapshot", format!("snapshot {zxid}")),
        DiskChange::Truncate(zxid) => ("truncate", format!("the log is cut behind {zxid}")),
        DiskChange::DiscardAbove(zxid) => ("forget", format!("what is above {zxid} is forgotten")),
        DiskChange::SetAside => ("setAside", "the snapshots and logs are set aside".to_owned()),
    }
}

impl World {
    fn survives_before(&mut self, node: Node, name: &str, what: &str) -> bool {
        let server = self.servers.get_mut(&node).expect("a server of this scenario");
        if server.crash.take_if(|(before, change)| *before && change == name).is_none() {
            return true;
        }
        self.print(format!("{node} crashes before {what}"));
        self.crash(node);
        false
    }

    fn survives_after(&mut self, node: Node, name: &str, what: &str) -> bool {
        if self.watched.contains(&node) {
            self.print(format!("{node} disk: {what}"));
        }
        let server = self.servers.get_mut(&node).expect("a server of this scenario");
        if server.crash.take_if(|(before, change)| !*before && change == name).is_none() {
            return true;
        }
        self.print(format!("{node} crashes behind {what}"));
        self.crash(node);
        false
    }

    fn become_role(&mut self, node: Node, role: Role, more: &str) {
        let old = std::mem::replace(&mut self.process(node).role, role);
        if old != role {
            self.print(format!("{node} {} -> {}{more}", old.name(), role.name()));
        }
    }

    fn print_role(&mut self, node: Node, role_status: &Arc<RoleStatus>) {
        let process = self.process(node);
        process.client_port.serves = role_status.serves;
        let before = std::mem::replace(&mut process.status, Arc::clone(role_status));
        let is_news = (before.mode, before.epoch) != (role_status.mode, role_status.epoch);
        let has_ended = before.ended_roles != role_status.ended_roles;
        self.print_verdict(node, &before, role_status);
        match role_status.mode {
            Mode::Looking if has_ended => self.become_role(node, Role::Looking, ""),
            Mode::ReadOnly if is_news => self.print(format!("{node} SERVING read-only")),
            Mode::Standalone if before.move_verdict == role_status.move_verdict => {
                self.print(format!("{node} SERVING alone"))
            }
            Mode::Leader | Mode::Follower | Mode::Observer if is_news => {
                let clients = if role_status.serves { "" } else { ", no clients" };
                self.print(format!("{node} SERVING epoch={}{clients}", role_status.epoch));
            }
            _ => {}
        }
    }

    /// Completes the disk work with this name that the scenario has held, and stops holding it.
    pub(crate) fn release_disk(&mut self, node: Node, name: &str) {
        let server = self.servers.get_mut(&node).expect("a server of this scenario");
        server.held.remove(name);
        let boot = server.boot;
        let Some(process) = &mut server.process else { return };
        let (due, held) =
            std::mem::take(&mut process.held_work).into_iter().partition(|work| name_of(work) == Some(name));
        process.held_work = held;
        let due: Vec<Work> = due;
        for work in due {
            self.after(1, Event::Work(node, boot, work));
        }
    }
}
