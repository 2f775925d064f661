//! The sockets of the election port. As in `net::election`, `ElectionLink` decides who dials and which connection is kept.

use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::{
    ELECTION_HEARTBEAT, ElectionLink, Ensemble, Fit, LinkStep, Notification, PeerFeatures, Proof,
};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::Sid;

use super::plan::{node as node_of, sid};
use super::schedule::{Event, Purpose, ms};
use super::support::environment::{ConnId, Environment};
use super::world::World;

/// Stands for the initial message. The simulator knows who calls.
const HELLO: &[u8] = b"hello";
/// Here each ID has one host. The run of `moves` has clones.
const FIT: Fit = Fit { is_proved: true, is_at_configured_address: true };

/// One end of a connection.
type Socket = (ConnId, usize);

/// The connection to one other server.
pub(crate) struct ElectionPeer {
    link: ElectionLink,
    conn: Option<Socket>,
    /// Whether sending is already scheduled.
    sending: bool,
}

impl World {
    fn election_interval(&self) -> Millis {
        ElectionLink::interval(Millis(self.plan.peer_timeout_ms))
    }

    fn election_peer(&mut self, node: usize, other: Sid) -> &mut ElectionPeer {
        let interval = self.election_interval();
        self.process(node).election.entry(other).or_insert_with(|| ElectionPeer {
            link: ElectionLink::new(sid(node), other, interval),
            conn: None,
            sending: false,
        })
    }

    /// The machine at one end of a connection, and the server at the other.
    fn sides(&self, (conn, end): Socket) -> (usize, Sid) {
        let ends = &self.network.conns[conn].ends;
        (ends[end].node, sid(ends[1 - end].node))
    }

    /// Sends a notification to another server. It replaces an older one that is not sent yet.
    pub(crate) fn send_notification(&mut self, node: usize, to: Sid, notification: &Notification) {
        let present = self.election_peer(node, to).conn.map(|_| FIT);
        self.drive_link(node, to, None, |link, now| link.notify(now, notification, present));
    }

    /// Reports an event to a link, and carries out its steps. `new` is closed unless the link keeps it.
    fn drive_link(
        &mut self,
        node: usize,
        to: Sid,
        mut new: Option<Socket>,
        report: impl FnOnce(&mut ElectionLink, Instant),
    ) {
        let now = self.clock(node).instant;
        report(&mut self.election_peer(node, to).link, now);
        while let Some(step) = self.election_peer(node, to).link.poll_step() {
            match step {
                LinkStep::Dial => self.connect(node, node_of(to), Purpose::Election),
                LinkStep::Send => self.plan_notify(node, to),
                LinkStep::Close => {
                    let (conn, end) = self.election_peer(node, to).conn.take().expect("only a connection is closed");
                    self.close_end(conn, end);
                }
                LinkStep::Keep => {
                    let socket = new.take().expect("only a new connection is kept");
                    self.election_peer(node, to).conn = Some(socket);
                    self.plan_interval(socket);
                }
                LinkStep::Report { is_reachable } => self.give(node, Input::Reachable { server: to, is_reachable }),
            }
        }
        if let Some((conn, end)) = new {
            self.close_end(conn, end);
        }
    }

    fn plan_interval(&mut self, (conn, end): Socket) {
        let at = self.now + ms(self.election_interval().0);
        self.schedule.at(at, Event::ElectionInterval { conn, end });
    }

    pub(crate) fn election_interval_ended(&mut self, conn: ConnId, end: usize) {
        let (node, other) = self.sides((conn, end));
        let own_end = &self.network.conns[conn].ends[end];
        if own_end.open && self.runs(node, own_end.boot) {
            self.plan_interval((conn, end));
            if !self.servers[node].paused {
                self.drive_link(node, other, None, ElectionLink::interval_ended);
            }
        }
    }

    fn plan_notify(&mut self, node: usize, to: Sid) {
        if std::mem::replace(&mut self.election_peer(node, to).sending, true) {
            return;
        }
        let (at, boot) = (self.now + self.random.u64(1..200), self.boot_of(node));
        self.schedule.at(at, Event::Notify { node, boot, to: node_of(to) });
    }

    pub(crate) fn notify_now(&mut self, node: usize, to: usize) {
        let peer = self.election_peer(node, sid(to));
        peer.sending = false;
        let Some((conn, end)) = peer.conn else { return };
        if let Some(message) = peer.link.take_message() {
            self.send_bytes(conn, end, message.into());
        }
    }

    /// The caller has a new connection. The other server learns of it from the hello.
    pub(crate) fn election_connected(&mut self, conn: ConnId) {
        let (node, other) = self.sides((conn, 0));
        self.send_bytes(conn, 0, HELLO.to_vec());
        self.drive_link(node, other, Some((conn, 0)), ElectionLink::dial_succeeded);
        if self.is_apache(node) && self.election_peer(node, other).conn.is_none() {
            // Apache does not remember that it has asked for a call back, and asks again with each message.
            self.process(node).election.remove(&other);
        }
    }

    pub(crate) fn election_bytes(&mut self, conn: ConnId, end: usize, bytes: &[u8]) {
        let (node, from) = self.sides((conn, end));
        if bytes == HELLO {
            let present = self.election_peer(node, from).conn.map(|_| FIT);
            let called = |link: &mut ElectionLink, now| link.called(now, FIT, present).expect("there are no clones");
            return self.drive_link(node, from, Some((conn, end)), called);
        }
        let body = bytes::Bytes::copy_from_slice(&bytes[4..]);
        if *body == *ELECTION_HEARTBEAT {
            return self.drive_link(node, from, None, |link, now| link.heard(now, None));
        }
        let mut notification = Notification::decode(&body).expect("a notification that was just encoded");
        if self.plan.is_older(node) || self.plan.is_older(node_of(from)) || self.is_apache(node) {
            notification.features = PeerFeatures::Apache;
        }
        self.drive_link(node, from, None, |link, now| link.heard(now, Some(&notification)));
        self.give(node, Input::Notified(from, notification, Proof::Unchecked));
    }

    /// Here an ID has the same address in every configuration, so a server recognises the address of each ID that it lists.
    pub(crate) fn knows_address(&mut self, node: usize, other: Sid) -> bool {
        let Some(membership) = &self.process(node).membership else { return false };
        let mut listed = membership.addressed().flat_map(Ensemble::servers).chain(membership.reported());
        listed.any(|(sid, _)| sid == other)
    }

    pub(crate) fn election_lost(&mut self, conn: ConnId, end: usize) {
        let (node, other) = self.sides((conn, end));
        if self.election_peer(node, other).conn == Some((conn, end)) {
            self.drive_link(node, other, None, |link, now| link.lost(now, false));
        }
    }

    pub(crate) fn election_refused(&mut self, node: usize, to: usize) {
        if self.servers[node].process.is_some() {
            self.drive_link(node, sid(to), None, |link, _| link.dial_failed());
        }
    }
}
