//! The surroundings of the servers: how long disk work takes, and where their outputs go.

use zkd_core::replication::peer::{Input, LearnerPort, Output};
use zkd_core::replication::zab::{Membership, Notification};
use zkd_core::time::{Millis, Now};
use zkd_core::wire::ids::{LinkId, Sid};

use super::host::{Host, HostId};
use super::network::Purpose;
use super::{Event, Site};
use crate::schedule::ms;
use crate::support::environment::{ConnId, Environment, Work};
use crate::support::quorum_port::QuorumPort;
use crate::support::storage::Storage;
use crate::trace::output_line;

impl Environment for Site {
    type Node = HostId;

    const STEP_BYTES: usize = 4000;

    fn now(&self, _: HostId) -> Now {
        self.clock()
    }

    fn storage(&mut self, host: HostId) -> &mut Storage {
        &mut self.process(host).storage
    }

    fn quorum_port(&mut self, host: HostId) -> &mut QuorumPort {
        &mut self.process(host).quorum_port
    }

    fn give(&mut self, host: HostId, input: Input) {
        self.process(host).inbox.push_back(input);
        self.plan_step(host);
    }

    fn plan(&mut self, host: HostId, work: Work) {
        let takes = match work {
            Work::Record(Millis(wait_ms)) => ms(wait_ms),
            Work::RetryLog | Work::RetryFile | Work::RetrySnapshot(..) => ms(500),
            _ => self.random.u64(100..5000),
        };
        self.after(takes, Event::Work { host, boot: self.hosts[host].boots, work });
    }

    fn has_slow_files(&self) -> bool {
        self.plan.has_slow_files
    }

    fn has_died(&self, host: HostId) -> bool {
        self.hosts[host].process.is_none()
    }

    fn before_output(&mut self, host: HostId, output: &Output) {
        self.trace(|site| output_line(&site.name(host), output));
        self.watch_output(host, output);
        match output {
            Output::RoleStatus(status) => {
                let process = self.process(host);
                process.client_port.serves = status.serves;
                process.status = status.clone();
            }
            Output::MembershipChanged(membership) => self.use_members(host, Membership::clone(membership)),
            _ => {}
        }
    }

    fn disk_failed(&mut self, host: HostId, error: &str) {
        if self.hosts[host].volume.disk.is_dead() { self.crash(host) } else { self.exit(host, error) }
    }

    fn fail(&mut self, host: HostId, reason: &str) {
        self.exit(host, reason);
    }

    fn write_members(&mut self, host: HostId, members: Membership) {
        let Host { process: Some(process), files, .. } = &mut self.hosts[host] else { return };
        let Some(saved) = &mut process.saved_members else { return };
        saved.save(&members, files).expect("files that can be written");
        let in_files = saved.committed().clone();
        self.check_saved_members(host, &in_files);
    }

    fn notify(&mut self, host: HostId, to: Sid, notification: &Notification) {
        self.send_notification(host, to, notification);
    }

    fn dial(&mut self, host: HostId, link: LinkId, to: Sid, _port: LearnerPort, _timeout: Millis) {
        self.connect(host, to, Purpose::Follow(link), None);
    }

    fn send(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        self.send_bytes(conn, end, bytes);
    }

    fn hang_up(&mut self, conn: ConnId, end: usize) {
        self.close_end(conn, end);
    }
}
