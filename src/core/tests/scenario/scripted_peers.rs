//! Scripted peers take the place of an Apache server. They send only what the scenario tells them to send, and print
//! what they receive. Only pings and a learner's probes are handled automatically.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use zkd_core::replication::zab::{LeaderMessage, LearnerRequest, Notification, Packet};
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::OpCode;

use super::connections::Message;
use super::initial_files::{zxid, zxids};
use super::packet_text;
use super::server::TICK_MS;
use super::support::environment::{ConnId, Environment, LEADER_END, LEARNER_END};
use super::world::{Event, Node, World};

/// A scripted peer.
#[derive(Default)]
pub(crate) struct ScriptedPeer {
    /// The last vote of each server.
    heard: BTreeMap<Node, String>,
    /// Connections to learners that have received UPTODATE.
    serve: Vec<ConnId>,
    /// Connections to leaders that have sent UPTODATE.
    served: Vec<ConnId>,
    quiet: bool,
    /// The last session that a learner has asked it to create.
    requested_session: Option<SessionId>,
    /// The learners' requests that it has not responded to, oldest first, and whether each is a probe.
    requests: VecDeque<(ConnId, bool)>,
    /// How many of its proposals are not committed.
    uncommitted: usize,
}

/// With this a learner finds out whether an Apache leader hears it. Scenarios treat it like a ping.
pub(crate) fn is_probe(packet: &Packet) -> bool {
    *packet == Packet::Request(LearnerRequest::probe())
}

impl World {
    /// Adds a scripted peer.
    pub(crate) fn add_scripted_peer(&mut self, node: Node) {
        self.scripted_peers.insert(node, ScriptedPeer::default());
        self.after(TICK_MS / 2, Event::ScriptedPing(node));
    }

    pub(crate) fn scripted_peer_stops_pings(&mut self, node: Node) {
        if let Some(peer) = self.scripted_peers.get_mut(&node) {
            peer.quiet = true;
        }
    }

    /// Sends a vote or a packet to another server.
    pub(crate) fn scripted_peer_sends(&mut self, node: Node, to: Node, words: &[&str]) -> Result<(), String> {
        if words[0] == "vote" {
            let bytes = packet_text::notification_bytes(node, &words[1..])?;
            self.post_notification(node, to, bytes);
            return Ok(());
        }
        let session = self.scripted_peers.get(&node).and_then(|peer| peer.requested_session);
        let bytes = packet_text::packet_bytes(node, words, session)?;
        let begins = matches!(words[0], "FOLLOWERINFO" | "OBSERVERINFO");
        let known = self.link_between(node, to).filter(|_| !begins);
        let id = match known {
            Some(id) => id,
            None if begins => self.connect(node, zkd_core::wire::ids::LinkId(0), to),
            None => return Err(format!("{node} and {to} are not connected")),
        };
        let peer = self.scripted_peers.get_mut(&node).expect("a scripted peer");
        match words[0] {
            "LEADERINFO" => (peer.requests, peer.uncommitted) = (VecDeque::new(), 0),
            "UPTODATE" => peer.serve.push(id),
            "ACK" => self.judge.scripted_ack(node, to, zxid(words[1])),
            "SNAP" => self.judge.scripted_snapshot(
                to,
                zxid(words[1]),
                zxids(packet_text::value(words, "holds").unwrap_or(words[1])),
            ),
            "PROPOSAL" => peer.uncommitted += 1,
            "COMMIT" | "INFORM" | "SYNC" => {
                peer.uncommitted = peer.uncommitted.saturating_sub(usize::from(words[0] == "COMMIT"));
                peer.requests.pop_front_if(|(_, is_probe)| !*is_probe);
            }
            _ => {}
        }
        self.post(node, to, Message::Bytes(id, bytes));
        Ok(())
    }

    pub(crate) fn scripted_peer_gets_vote(&mut self, from: Node, to: Node, bytes: &[u8]) {
        let notification = Notification::decode(&Bytes::copy_from_slice(&bytes[4..])).expect("a notification of a zkd");
        let said = packet_text::notification(&notification);
        let peer = self.scripted_peers.get_mut(&to).expect("a scripted peer");
        if peer.heard.insert(from, said.clone()).as_ref() != Some(&said) {
            self.print(format!("{from} -> {to} vote {said}"));
        }
    }

    /// A scripted leader notes which session it is asked to create, and answers probes when all before them is committed.
    pub(crate) fn scripted_leader_gets(&mut self, id: ConnId, node: Node, packets: &[Packet]) {
        let peer = self.scripted_peers.get_mut(&node).expect("a scripted peer");
        for packet in packets {
            let Packet::Request(request) = packet else { continue };
            peer.requests.push_back((id, is_probe(packet)));
            if request.op == OpCode::CREATE_SESSION {
                peer.requested_session = Some(request.session);
            }
        }
        let is_idle = peer.uncommitted == 0 && !peer.quiet;
        let probes = std::iter::from_fn(|| peer.requests.pop_front_if(|(_, is_probe)| *is_probe && is_idle));
        for (id, _) in probes.collect::<Vec<_>>() {
            self.send(id, LEADER_END, Packet::Sync.to_bytes().to_vec());
        }
    }

    /// A scripted learner answers pings.
    pub(crate) fn scripted_learner_answers_pings(&mut self, id: ConnId, node: Node, arrivals: &[LeaderMessage]) {
        for arrival in arrivals {
            let peer = self.scripted_peers.get_mut(&node).expect("a scripted peer");
            match arrival {
                LeaderMessage::Packet(Packet::UpToDate) => peer.served.push(id),
                LeaderMessage::Packet(Packet::Ping(zxid)) if peer.served.contains(&id) && !peer.quiet => {
                    let pong = Packet::Pong { zxid: *zxid, sessions: Vec::new() }.to_bytes().to_vec();
                    self.send(id, LEARNER_END, pong);
                }
                LeaderMessage::Packet(_) | LeaderMessage::Database(_) => {}
            }
        }
    }

    /// A scripted leader pings the learners that serve.
    pub(crate) fn scripted_leader_pings(&mut self, node: Node) {
        let peer = &self.scripted_peers[&node];
        let serve = if peer.quiet { Vec::new() } else { peer.serve.clone() };
        for id in serve {
            self.send(id, LEADER_END, Packet::Ping(Zxid::ZERO).to_bytes().to_vec());
        }
        self.after(TICK_MS / 2, Event::ScriptedPing(node));
    }
}
