//! The connections between servers: for elections, and to the quorum port. A scenario can hold one direction: its
//! messages wait until the scenario releases them.

use bytes::{Bytes, BytesMut};
use zkd_core::replication::peer::{Input, LearnerPort};
use zkd_core::replication::zab::{
    CertifiedHosts, FromLeaderDecoder, FromLearnerDecoder, LeaderMessage, Notification, Packet, Proof,
};
use zkd_core::wire::ids::{LinkId, Sid};

use super::initial_files::TREE;
use super::packet_text;
use super::support::environment::{ConnId, Environment, LEADER_END, LEARNER_END};
use super::support::quorum_port::QuorumPortExecutor;
use super::world::{DIAL_TIMEOUT_MS, Event, Node, World};

/// A message on its way.
pub(crate) enum Message {
    Notification(Vec<u8>),
    /// Bytes on the quorum connection with this number.
    Bytes(ConnId, Vec<u8>),
    /// The other end has closed this quorum connection.
    Closed(ConnId),
}

/// A connection to a quorum port. In each pair, the learner comes first.
pub(crate) struct Link {
    pub(crate) nodes: [Node; 2],
    /// The id that each server has for the connection.
    numbers: [LinkId; 2],
    /// Whether each end is open.
    pub(crate) open: [bool; 2],
    /// Decode what a scripted peer receives. Servers have their own [`QuorumPort`].
    to_learner: (FromLeaderDecoder, BytesMut),
    to_leader: (FromLearnerDecoder, BytesMut),
}

impl Link {
    fn end_of(&self, node: Node) -> usize {
        usize::from(self.nodes[LEADER_END] == node)
    }
}

fn pair(a: Node, b: Node) -> (Node, Node) {
    (a.min(b), a.max(b))
}

impl World {
    pub(crate) fn post(&mut self, from: Node, to: Node, message: Message) {
        match self.held.get_mut(&(from, to)) {
            Some(waiting) => waiting.push(message),
            None => self.after(1 + self.settings.latency_ms, Event::Message(from, to, message)),
        }
    }

    pub(crate) fn deliver(&mut self, from: Node, to: Node, message: Message) {
        match message {
            Message::Notification(bytes) => self.vote_arrives(from, to, &bytes),
            Message::Bytes(id, bytes) => self.take_bytes(id, to, &bytes),
            Message::Closed(id) => {
                let end = self.links[id].end_of(to);
                if std::mem::replace(&mut self.links[id].open[end], false) {
                    self.lost(id, end);
                }
            }
        }
    }

    /// Releases the messages that were held.
    pub(crate) fn release(&mut self, from: Node, to: Node) {
        for message in self.held.remove(&(from, to)).unwrap_or_default() {
            self.after(1, Event::Message(from, to, message));
        }
    }

    // Elections.

    pub(crate) fn post_notification(&mut self, node: Node, to: Node, bytes: Vec<u8>) {
        self.notified.insert((node, to), bytes.clone());
        if self.connected_for_elections.contains(&pair(node, to)) {
            self.post(node, to, Message::Notification(bytes));
        } else if let Some(server) = self.servers.get(&node) {
            let wait = if self.is_cut(node, to) { DIAL_TIMEOUT_MS } else { 2 };
            self.after(wait, Event::DialElection(node, server.boot, to));
        } else {
            self.dial_election(node, to);
        }
    }

    pub(crate) fn dial_election(&mut self, node: Node, to: Node) {
        if self.connected_for_elections.contains(&pair(node, to)) {
            return;
        }
        if !self.is_up(to) || self.is_cut(node, to) {
            self.give(node, Input::Reachable { server: Sid(to), is_reachable: false });
            return;
        }
        self.connected_for_elections.insert(pair(node, to));
        for (a, b) in [(node, to), (to, node)] {
            self.give(a, Input::Reachable { server: Sid(b), is_reachable: true });
            // Apache servers repeat their last vote; zkd sends its current one.
            if let Some(last) = self.notified.get(&(a, b)).filter(|_| self.scripted_peers.contains_key(&a)).cloned() {
                self.post(a, b, Message::Notification(last));
            }
        }
    }

    /// As in `net::election`, a server that replaces a connection does not take the other for unreachable.
    pub(crate) fn close_election_connection(&mut self, node: Node, to: Node) {
        if self.connected_for_elections.remove(&pair(node, to)) {
            self.give(to, Input::Reachable { server: Sid(node), is_reachable: false });
        }
    }

    fn vote_arrives(&mut self, from: Node, to: Node, bytes: &[u8]) {
        if self.scripted_peers.contains_key(&to) {
            self.scripted_peer_gets_vote(from, to, bytes);
            return;
        }
        match Notification::decode(&Bytes::copy_from_slice(&bytes[4..])) {
            Ok(notification) => self.give(to, Input::Notified(Sid(from), notification, self.proof_of(from))),
            // As in `net::election`: the server ignores the message and keeps the connection.
            Err(error) => self.print(format!("{to} ignores what {from} says for elections: {error}")),
        }
    }

    // The quorum port.

    pub(crate) fn transmit(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        let link = &self.links[conn];
        if link.open[end] && !bytes.is_empty() {
            let (from, to) = (link.nodes[end], link.nodes[1 - end]);
            self.post(from, to, Message::Bytes(conn, bytes));
        }
    }

    /// A learner's connection request arrives.
    pub(crate) fn learner_connects(&mut self, node: Node, link: LinkId, to: Node, port: LearnerPort) {
        let listens = match self.servers.get(&to) {
            Some(server) => server.process.as_ref().is_some_and(|process| process.quorum_port.listens == Some(port)),
            None => self.scripted_peers.contains_key(&to),
        };
        if !listens || self.is_cut(node, to) {
            self.give(node, Input::LeaderGone(link));
            return;
        }
        let id = self.connect(node, link, to);
        self.leader_connected(node, link, id);
    }

    pub(crate) fn connect(&mut self, learner: Node, number: LinkId, leader: Node) -> ConnId {
        let id = self.links.len();
        let is_server = self.servers.contains_key(&leader);
        let leader_number = if is_server { self.quorum_port(leader).next_link() } else { LinkId(0) };
        self.links.push(Link {
            nodes: [learner, leader],
            numbers: [number, leader_number],
            open: [true; 2],
            to_learner: (FromLeaderDecoder::new(TREE), BytesMut::new()),
            to_leader: (FromLearnerDecoder::default(), BytesMut::new()),
        });
        if is_server {
            self.learner_connected(leader, leader_number, id, self.proof_of(learner));
            if self.settings.is_at_home.get(&learner) == Some(&true) {
                self.give(leader, Input::LearnerAtConfiguredAddress(leader_number));
            }
        }
        id
    }

    /// What the certificate of a server proves.
    fn proof_of(&self, node: Node) -> Proof {
        let Some(name) = self.settings.certificates.get(&node) else { return Proof::Unchecked };
        Proof::Hosts(CertifiedHosts { names: vec![name.clone()], addresses: Vec::new() }.into())
    }

    /// The open connection between two servers, whichever of them leads.
    pub(crate) fn link_between(&self, a: Node, b: Node) -> Option<ConnId> {
        let joins = |link: &Link| (link.nodes == [a, b] || link.nodes == [b, a]) && link.open != [false; 2];
        self.links.iter().rposition(joins)
    }

    /// Whether the last quorum connection of a server is one to its leader `leader`.
    pub(crate) fn is_led_by(&self, node: Node, leader: Node) -> bool {
        self.links.iter().rfind(|link| link.nodes.contains(&node)).is_some_and(|link| link.nodes == [node, leader])
    }

    /// The learner that a leader knows by this connection number.
    pub(crate) fn learner_at(&self, leader: Node, number: LinkId) -> Option<Node> {
        let is_it = |link: &&Link| (link.nodes[LEADER_END], link.numbers[LEADER_END]) == (leader, number);
        self.links.iter().rfind(is_it).map(|link| link.nodes[LEARNER_END])
    }

    /// A connection breaks: both ends learn of it.
    pub(crate) fn cut(&mut self, id: ConnId) {
        for end in [0, 1] {
            if std::mem::replace(&mut self.links[id].open[end], false) {
                self.lost(id, end);
            }
        }
    }

    /// A server's process has ended: closes its ends of all connections.
    pub(crate) fn leave_network(&mut self, node: Node) {
        for id in 0..self.links.len() {
            if self.links[id].nodes.contains(&node) {
                self.hang_up(id, self.links[id].end_of(node));
            }
        }
        self.notified.retain(|(from, _), _| *from != node);
        let all = self.settings.members.keys().chain(self.servers.keys());
        let others: Vec<Node> = all.copied().filter(|other| *other != node).collect();
        for other in others {
            if self.connected_for_elections.remove(&pair(node, other)) {
                self.give(other, Input::Reachable { server: Sid(node), is_reachable: false });
            }
        }
    }

    fn lost(&mut self, id: ConnId, end: usize) {
        let Link { nodes, numbers, .. } = self.links[id];
        let (node, other) = (nodes[end], nodes[1 - end]);
        if self.scripted_peers.contains_key(&node) {
            self.print(format!("{other} closes its connection to {node}"));
        } else if end == LEARNER_END {
            self.leader_lost(node, numbers[end]);
        } else {
            self.learner_lost(node, numbers[end]);
        }
    }

    fn take_bytes(&mut self, id: ConnId, to: Node, bytes: &[u8]) {
        let end = self.links[id].end_of(to);
        if !self.links[id].open[end] {
            return;
        }
        if end == LEARNER_END {
            self.learner_takes(id, to, bytes);
        } else {
            self.leader_takes(id, to, bytes);
        }
    }

    fn learner_takes(&mut self, id: ConnId, learner: Node, bytes: &[u8]) {
        let is_scripted = self.scripted_peers.contains_key(&learner);
        let Link { nodes: [_, leader], numbers: [number, _], .. } = self.links[id];
        let heard = if is_scripted {
            let (stream, buffer) = &mut self.links[id].to_learner;
            buffer.extend_from_slice(bytes);
            let mut arrivals = Vec::new();
            let result = stream.take(buffer, &mut arrivals);
            Some((arrivals, result))
        } else {
            self.quorum_port(learner).arrivals(number, bytes)
        };
        let Some((arrivals, result)) = heard else { return };
        for arrival in &arrivals {
            self.print_learner_message(leader, learner, arrival);
        }
        if is_scripted {
            self.scripted_learner_answers_pings(id, learner, &arrivals);
        } else {
            self.give(learner, Input::FromLeader(number, arrivals));
        }
        if let Err(error) = result {
            self.print(format!("{learner} cannot read what {leader} sends: {error}"));
            self.cut(id);
        }
    }

    fn leader_takes(&mut self, id: ConnId, leader: Node, bytes: &[u8]) {
        let is_scripted = self.scripted_peers.contains_key(&leader);
        let Link { nodes: [learner, _], numbers: [_, number], .. } = self.links[id];
        let packets = if is_scripted {
            let (stream, buffer) = &mut self.links[id].to_leader;
            buffer.extend_from_slice(bytes);
            let mut packets = Vec::new();
            stream.take(buffer, &mut packets).expect("a learner sends valid packets");
            packets
        } else {
            self.quorum_port(leader).packets(number, bytes).unwrap_or_default()
        };
        if is_scripted || self.watched.contains(&leader) || self.watched.contains(&learner) {
            packets.iter().for_each(|packet| self.print_packet(learner, leader, packet));
        }
        if is_scripted {
            self.scripted_leader_gets(id, leader, &packets);
        } else if !packets.is_empty() {
            self.give(leader, Input::FromLearner(number, packets));
        }
    }

    fn print_learner_message(&mut self, from: Node, to: Node, arrival: &LeaderMessage) {
        let all = self.scripted_peers.contains_key(&to) || self.watched.contains(&to) || self.watched.contains(&from);
        match arrival {
            LeaderMessage::Packet(packet) if all => self.print_packet(from, to, packet),
            LeaderMessage::Packet(Packet::Diff(zxid)) => self.print(format!("{to} DIFF up to {zxid}")),
            LeaderMessage::Packet(Packet::Trunc(zxid)) => self.print(format!("{to} TRUNC to {zxid}")),
            LeaderMessage::Packet(Packet::Snap(zxid)) => self.print(format!("{to} SNAP of {zxid}")),
            LeaderMessage::Packet(_) | LeaderMessage::Database(_) => {}
        }
    }

    fn print_packet(&mut self, from: Node, to: Node, packet: &Packet) {
        if self.pings
            || !super::scripted_peers::is_probe(packet)
                && !matches!(
                    packet,
                    Packet::Ping(_) | Packet::Pong { .. } | Packet::Heartbeat(_) | Packet::Confirmed(_)
                )
                && *packet != Packet::Unleased(Vec::new())
                && !matches!(packet, Packet::HadData(_))
        {
            self.print(format!("{from} -> {to} {}", packet_text::packet(packet)));
        }
    }
}
