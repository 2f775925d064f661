//! Connections between hosts. A server dials an address, and reaches whoever has it. `ElectionLink` decides about election connections.

use std::collections::BTreeSet;

use zkd_core::replication::peer::{Input, LearnerPort};
use zkd_core::replication::zab::{
    ElectionLink, Ensemble, Fit, LinkStep, Membership, Notification, Packet, PeerFeatures,
};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{LinkId, Sid};
use zkd_core::wire::proto::OpCode;

use zkd_core::replication::peer::QuorumPeer;

use super::entries::Address;
use super::host::HostId;
use super::promises::Writes;
use super::{Event, Site};
use crate::schedule::{Us, ms};
use crate::server::Death;
use crate::support::environment::{ConnId, Environment, LEADER_END, LEARNER_END};
use crate::support::quorum_port::QuorumPortExecutor;

/// How long it takes to give up an address at which nothing responds.
const DIAL_TIMEOUT: Us = ms(800);
/// That of the default `peerTimeoutMs`. The heartbeats themselves are left out.
const ELECTION_INTERVAL: Millis = Millis(500);

#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Election,
    Follow(LinkId),
}

/// An attempt to connect.
#[derive(Clone, Copy)]
pub(super) struct Dial {
    pub(super) from: HostId,
    pub(super) boot: u32,
    /// The server that the caller expects.
    to: Sid,
    address: Option<Address>,
    purpose: Purpose,
}

/// What a connection is to the process at one end.
#[derive(Clone, Copy)]
enum Use {
    /// It leads to the election port of this server, as far as the process knows.
    Election(Sid),
    Quorum(LinkId),
}

struct End {
    host: HostId,
    used_as: Use,
    is_open: bool,
    /// When the last bytes for this end arrive.
    busy_until: Us,
}

/// The caller is end 0.
pub(super) struct Connection {
    ends: [End; 2],
    /// No more bytes arrive.
    is_broken: bool,
}

/// The election connection to one other server.
pub(super) struct ElectionPeer {
    link: ElectionLink,
    conn: Option<(ConnId, usize)>,
    /// The address in its hello, for the call back.
    announced: Option<Address>,
}

/// The servers for which a server has addresses, as `net::ensemble_addresses` lists them.
fn addresses(membership: &Membership) -> impl Iterator<Item = (Sid, Option<Address>)> {
    let servers = membership.addressed().flat_map(Ensemble::servers).chain(membership.reported());
    servers.map(|(sid, server)| (sid, Address::of(server)))
}

impl Site {
    fn latency(&mut self) -> Us {
        self.random.u64(100..2000)
    }

    fn are_apart(&self, one: HostId, other: HostId) -> bool {
        self.cut_off.contains(&one) != self.cut_off.contains(&other)
    }

    fn peer(&mut self, host: HostId, other: Sid) -> &mut ElectionPeer {
        let me = self.hosts[host].id;
        self.process(host).election.entry(other).or_insert_with(|| ElectionPeer {
            link: ElectionLink::new(me, other, ELECTION_INTERVAL),
            conn: None,
            announced: None,
        })
    }

    fn configured(&mut self, host: HostId, sid: Sid) -> Vec<Address> {
        let all = self.process(host).membership.iter().flat_map(addresses);
        all.filter(|(listed, _)| *listed == sid).filter_map(|(_, address)| address).collect()
    }

    /// A server's ports begin to use other members.
    pub(super) fn use_members(&mut self, host: HostId, membership: Membership) {
        let me = self.hosts[host].id;
        let others = |known: &Membership| addresses(known).map(|(sid, _)| sid).filter(|sid| *sid != me).collect();
        let after: BTreeSet<Sid> = others(&membership);
        let before = self.process(host).membership.replace(membership).as_ref().map(others).unwrap_or_default();
        for left in before.difference(&after) {
            self.drive_link(host, *left, |link, _| link.disconnect());
        }
        for joined in after.difference(&before) {
            self.drive_link(host, *joined, ElectionLink::require);
        }
    }

    fn drive_link(&mut self, host: HostId, to: Sid, report: impl FnOnce(&mut ElectionLink, Instant)) {
        self.drive_link_with(host, to, None, report);
    }

    /// Reports an event to a link, and carries out its steps. `new` is closed unless the link keeps it.
    fn drive_link_with(
        &mut self,
        host: HostId,
        to: Sid,
        mut new: Option<(ConnId, usize)>,
        report: impl FnOnce(&mut ElectionLink, Instant),
    ) {
        let now = self.clock().instant;
        report(&mut self.peer(host, to).link, now);
        while let Some(step) = self.peer(host, to).link.poll_step() {
            let peer = self.peer(host, to);
            match step {
                LinkStep::Dial => {
                    let announced = peer.announced.take();
                    self.connect(host, to, Purpose::Election, announced);
                }
                LinkStep::Send => {
                    if let Some(((conn, end), message)) = peer.conn.zip(peer.link.take_message()) {
                        self.send_bytes(conn, end, message.into());
                    }
                }
                LinkStep::Close => {
                    let (conn, end) = peer.conn.take().expect("only a connection is closed");
                    self.close_end(conn, end);
                }
                LinkStep::Keep => {
                    peer.conn = new.take();
                    peer.announced = None;
                }
                LinkStep::Report { is_reachable } => self.give(host, Input::Reachable { server: to, is_reachable }),
            }
        }
        if let Some((conn, end)) = new {
            self.close_end(conn, end);
        }
    }

    /// Begins to connect: to the address that a caller has announced, or to the first configured one that responds.
    pub(super) fn connect(&mut self, from: HostId, to: Sid, purpose: Purpose, announced: Option<Address>) {
        let mut address = announced;
        if announced.is_none() {
            let configured = self.configured(from, to);
            configured.iter().for_each(|address| self.check_contact(from, *address));
            let responding = configured.iter().find(|address| self.running_at(**address).is_some());
            address = responding.or_else(|| configured.first()).copied();
        }
        let takes = 2 * self.latency();
        self.after(takes, Event::Dialled(Dial { from, boot: self.hosts[from].boots, to, address, purpose }));
    }

    fn running_at(&self, address: Address) -> Option<HostId> {
        self.hosts.iter().position(|host| host.address == address && host.process.is_some())
    }

    pub(super) fn dialled(&mut self, dial: Dial) {
        let Some(address) = dial.address else { return self.dial_failed(dial) };
        let target = self.hosts.iter().position(|host| host.address == address);
        let Some(target) = target.filter(|target| !self.are_apart(dial.from, *target)) else {
            return self.after(DIAL_TIMEOUT, Event::DialFailed(dial));
        };
        match (dial.purpose, &mut self.hosts[target].process) {
            (Purpose::Election, Some(process)) if process.membership.is_some() => self.hello(dial, target),
            (Purpose::Follow(link), Some(process)) if process.quorum_port.listens == Some(LearnerPort::Quorum) => {
                let leaders_link = process.quorum_port.next_link();
                let conn = self.open([(dial.from, Use::Quorum(link)), (target, Use::Quorum(leaders_link))]);
                self.note_learner(target, dial.from);
                self.learner_connected(target, leaders_link, conn, self.proof_of(dial.from));
                self.leader_connected(dial.from, link, conn);
            }
            (_, _) => self.dial_failed(dial),
        }
    }

    pub(super) fn dial_failed(&mut self, dial: Dial) {
        match dial.purpose {
            Purpose::Follow(link) => self.give(dial.from, Input::LeaderGone(link)),
            Purpose::Election => self.drive_link(dial.from, dial.to, |link, _| link.dial_failed()),
        }
    }

    /// A call has reached an election port, with its hello.
    fn hello(&mut self, dial: Dial, target: HostId) {
        let caller = self.hosts[dial.from].id;
        let conn = self.open([(dial.from, Use::Election(dial.to)), (target, Use::Election(caller))]);
        self.drive_link_with(dial.from, dial.to, Some((conn, 0)), ElectionLink::dial_succeeded);

        let members = self.process(dial.from).membership.as_ref();
        let own_entry = members.and_then(|known| known.committed().server(caller)).map(Address::of);
        let announced = own_entry.unwrap_or(Some(self.hosts[dial.from].address));
        let fit = self.fit(target, caller, dial.from);
        let present = self.present_fit(target, caller);
        let is_alive = self.peer(target, caller).conn.is_some_and(|(conn, _)| !self.conns[conn].is_broken);
        let now = self.clock().instant;
        let peer = self.peer(target, caller);
        if is_alive {
            peer.link.heard(now, None);
        }
        if peer.link.called(now, fit, present).is_ok() {
            peer.announced = announced;
        }
        self.drive_link_with(target, caller, Some((conn, 1)), |_, _| ());
    }

    /// How well `other` fits the entry of `sid` at `host`.
    fn fit(&mut self, host: HostId, sid: Sid, other: HostId) -> Fit {
        Fit {
            is_proved: self.hosts[other].id != sid || !self.is_impostor(host, other),
            is_at_configured_address: self.configured(host, sid).contains(&self.hosts[other].address),
        }
    }

    fn present_fit(&mut self, host: HostId, sid: Sid) -> Option<Fit> {
        let (conn, end) = self.peer(host, sid).conn?;
        Some(self.fit(host, sid, self.conns[conn].ends[1 - end].host))
    }

    pub(super) fn send_notification(&mut self, host: HostId, to: Sid, notification: &Notification) {
        let present = self.present_fit(host, to);
        self.drive_link(host, to, |link, now| link.notify(now, notification, present));
    }

    /// The hosts with an ID that are connected to a leader's quorum port. `None` for one that has left unnoticed, and may have
    /// changed since.
    pub(super) fn learners_of(&self, leader: HostId, sid: Sid) -> impl Iterator<Item = Option<HostId>> {
        let is_served = move |end: &End| end.host == leader && end.is_open && matches!(end.used_as, Use::Quorum(_));
        let served = self.conns.iter().filter(move |conn| is_served(&conn.ends[LEADER_END]));
        let learners = served.map(|conn| &conn.ends[LEARNER_END]).map(|end| end.is_open.then_some(end.host));
        learners.filter(move |host| host.is_none_or(|host| self.hosts[host].id == sid))
    }

    fn open(&mut self, ends: [(HostId, Use); 2]) -> ConnId {
        let conn = self.conns.len();
        self.trace(|site| format!("connection {conn} from {} to {}", site.name(ends[0].0), site.name(ends[1].0)));
        let ends = ends.map(|(host, used_as)| End { host, used_as, is_open: true, busy_until: 0 });
        self.conns.push(Connection { ends, is_broken: false });
        conn
    }

    /// When something that is sent now arrives at this end.
    fn arrival(&mut self, conn: ConnId, end: usize) -> Us {
        let earliest = self.now + self.latency();
        let busy_until = &mut self.conns[conn].ends[end].busy_until;
        *busy_until = earliest.max(*busy_until);
        *busy_until
    }

    pub(super) fn send_bytes(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        if self.conns[conn].ends[end].is_open {
            let at = self.arrival(conn, 1 - end);
            self.schedule.at(at, Event::Bytes { conn, to_end: 1 - end, bytes });
        }
    }

    pub(super) fn close_end(&mut self, conn: ConnId, end: usize) {
        if std::mem::replace(&mut self.conns[conn].ends[end].is_open, false) && !self.conns[conn].is_broken {
            let at = self.arrival(conn, 1 - end);
            self.schedule.at(at, Event::Closed { conn, end: 1 - end, is_network_failure: false });
        }
    }

    /// Bytes on their way are lost, and each end notices that after a while.
    fn break_connection(&mut self, conn: ConnId) {
        if std::mem::replace(&mut self.conns[conn].is_broken, true) {
            return;
        }
        for end in [0, 1] {
            let takes = self.random.u64(..ms(3000));
            self.after(takes, Event::Closed { conn, end, is_network_failure: true });
        }
    }

    pub(super) fn break_across_partition(&mut self) {
        for conn in 0..self.conns.len() {
            let [caller, callee] = &self.conns[conn].ends;
            if (caller.is_open || callee.is_open) && self.are_apart(caller.host, callee.host) {
                self.break_connection(conn);
            }
        }
    }

    pub(super) fn close_all(&mut self, host: HostId, death: Death) {
        for conn in 0..self.conns.len() {
            for end in [0, 1] {
                let End { host: owner, is_open, .. } = self.conns[conn].ends[end];
                if owner != host || !is_open {
                    continue;
                }
                if death == Death::PowerCut {
                    self.break_connection(conn);
                }
                self.close_end(conn, end);
            }
        }
    }

    pub(super) fn bytes_arrive(&mut self, conn: ConnId, end: usize, bytes: &[u8]) {
        let End { host, used_as, is_open, .. } = self.conns[conn].ends[end];
        if !is_open || self.conns[conn].is_broken {
            return;
        }
        let sender = self.conns[conn].ends[1 - end].host;
        match used_as {
            Use::Election(from) => {
                let body = bytes::Bytes::copy_from_slice(&bytes[4..]);
                let mut notification = Notification::decode(&body).expect("a notification that was just encoded");
                if self.hosts[host].runs_apache {
                    notification.features = PeerFeatures::Apache;
                }
                self.note_heard(host, sender);
                // The sender may have learnt more, or have restarted, since it sent this.
                let is_current = self.hosts[sender]
                    .process
                    .as_ref()
                    .and_then(|process| process.program.zkd())
                    .map(QuorumPeer::known_committed)
                    == notification.committed.as_ref().map(|committed| committed.last);
                self.note_witness(host, sender, if is_current { self.kept_at(sender) } else { Writes::new() });
                if !self.plan.has_nat && self.configured(host, from).contains(&self.hosts[sender].address) {
                    self.give(host, Input::ElectionAtConfiguredAddress(from));
                }
                self.give(host, Input::Notified(from, notification, self.proof_of(sender)));
            }
            Use::Quorum(link) if end == LEADER_END => {
                if let Some(packets) = self.quorum_port(host).packets(link, bytes) {
                    if self.breaks_at_large_write(&packets) {
                        return self.learner_lost(host, link);
                    }
                    if packets
                        .iter()
                        .any(|packet| matches!(packet, Packet::Request(request) if request.op == OpCode::RECONFIG))
                    {
                        // The operator's request names the members.
                        let named = self.hosts[sender].knowledge;
                        self.hosts[host].knowledge.add(named);
                    }
                    self.give(host, Input::FromLearner(link, packets));
                }
            }
            Use::Quorum(link) => {
                let Some((arrivals, result)) = self.quorum_port(host).arrivals(link, bytes) else { return };
                result.expect("a leader sends valid packets");
                self.note_heard(host, sender);
                self.note_leader(host, sender);
                self.give(host, Input::FromLeader(link, arrivals));
            }
        }
    }

    pub(super) fn closed(&mut self, conn: ConnId, end: usize, is_network_failure: bool) {
        let End { host, used_as, is_open, .. } = &mut self.conns[conn].ends[end];
        let host = *host;
        if !std::mem::replace(is_open, false) {
            return;
        }
        match *used_as {
            Use::Election(other) => self.drive_link(host, other, |link, now| link.lost(now, is_network_failure)),
            Use::Quorum(link) if end == LEARNER_END => self.leader_lost(host, link),
            Use::Quorum(link) => self.learner_lost(host, link),
        }
    }
}
