//! The election port: one connection to each other server, driven by the same `ElectionLink` as `net::election`.

use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::{
    ELECTION_HEARTBEAT, ElectionLink, Ensemble, LinkStep, Notification, PeerFeatures, Proof,
};
use zkd_core::time::Millis;
use zkd_core::wire::ids::Sid;

use super::plan::{node as node_of, sid};
use super::schedule::{Event, Purpose, ms};
use super::support::environment::{ConnId, Environment};
use super::world::World;

/// The connection to one other server.
#[derive(Default)]
pub(crate) struct ElectionPeer {
    link: ElectionLink,
    conn: Option<(ConnId, usize)>,
    /// Whether sending is already scheduled.
    sending: bool,
}

impl World {
    fn election_peer(&mut self, node: usize, other: Sid) -> &mut ElectionPeer {
        self.process(node).election.entry(other).or_default()
    }

    /// Sends a notification to another server. It replaces an older one that is not sent yet.
    pub(crate) fn send_notification(&mut self, node: usize, to: Sid, notification: &Notification) {
        self.drive_link(node, to, |link| link.notify(notification));
    }

    fn drive_link(&mut self, node: usize, to: Sid, change: impl FnOnce(&mut ElectionLink) -> LinkStep) {
        let peer = self.election_peer(node, to);
        match change(&mut peer.link) {
            LinkStep::Wait => {}
            LinkStep::Dial => self.connect(node, node_of(to), Purpose::Election),
            LinkStep::Send => self.plan_notify(node, to),
            LinkStep::Close => {
                let (conn, end) = peer.conn.take().expect("only a connection has intervals");
                self.close_end(conn, end);
                self.link_lost(node, to, true);
            }
        }
    }

    fn plan_interval(&mut self, conn: ConnId, end: usize) {
        let at = self.now + ms(ElectionLink::interval(Millis(self.plan.peer_timeout_ms)).0);
        self.schedule.at(at, Event::ElectionInterval { conn, end });
    }

    pub(crate) fn election_interval_ended(&mut self, conn: ConnId, end: usize) {
        let ends = &self.network.conns[conn].ends;
        let (node, other) = (ends[end].node, sid(ends[1 - end].node));
        if ends[end].open && self.runs(node, ends[end].boot) {
            self.plan_interval(conn, end);
            if !self.servers[node].paused {
                self.drive_link(node, other, ElectionLink::interval_ended);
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

    pub(crate) fn election_connected(&mut self, conn: ConnId) {
        for end in [0, 1] {
            let ends = &self.network.conns[conn].ends;
            let (node, other) = (ends[end].node, sid(ends[1 - end].node));
            let peer = self.election_peer(node, other);
            if end == 0 {
                peer.link.dial_ended();
            }
            let old = peer.conn.replace((conn, end));
            peer.link.connected();
            self.plan_interval(conn, end);
            if let Some((old, old_end)) = old {
                self.close_end(old, old_end);
            }
            self.give(node, Input::Reachable { server: other, is_reachable: true });
        }
    }

    pub(crate) fn election_bytes(&mut self, conn: ConnId, end: usize, bytes: &[u8]) {
        let ends = &self.network.conns[conn].ends;
        let (node, from) = (ends[end].node, sid(ends[1 - end].node));
        let body = bytes::Bytes::copy_from_slice(&bytes[4..]);
        if *body == *ELECTION_HEARTBEAT {
            return self.election_peer(node, from).link.heard(None);
        }
        let mut notification = Notification::decode(&body).expect("a notification that was just encoded");
        if self.plan.is_older(node) || self.plan.is_older(node_of(from)) || self.is_apache(node) {
            notification.features = PeerFeatures::Apache;
        }
        self.election_peer(node, from).link.heard(Some(&notification));
        self.give(node, Input::Notified(from, notification, Proof::Unchecked));
    }

    /// Here an ID has the same address in every configuration, so a server recognises the address of each ID that it lists.
    pub(crate) fn knows_address(&mut self, node: usize, other: Sid) -> bool {
        let Some(membership) = &self.process(node).membership else { return false };
        let mut listed = membership.addressed().flat_map(Ensemble::servers).chain(membership.reported());
        listed.any(|(sid, _)| sid == other)
    }

    pub(crate) fn election_lost(&mut self, conn: ConnId, end: usize) {
        let ends = &self.network.conns[conn].ends;
        let (node, other) = (ends[end].node, sid(ends[1 - end].node));
        let peer = self.election_peer(node, other);
        if peer.conn.take_if(|(known, _)| *known == conn).is_some() {
            self.link_lost(node, other, false);
        }
    }

    fn link_lost(&mut self, node: usize, other: Sid, is_network_failure: bool) {
        self.give(node, Input::Reachable { server: other, is_reachable: false });
        self.drive_link(node, other, |link| link.lost(is_network_failure));
    }

    pub(crate) fn election_refused(&mut self, node: usize, to: usize) {
        if self.servers[node].process.is_some() && !self.election_peer(node, sid(to)).link.dial_ended() {
            self.give(node, Input::Reachable { server: sid(to), is_reachable: false });
        }
    }
}
