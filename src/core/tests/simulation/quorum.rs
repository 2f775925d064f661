//! Connections to quorum ports.

use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::{LeaderMessage, Packet, Proof};

use super::network::ConnectionKind;
use super::support::environment::{ConnId, Environment, LEADER_END, LEARNER_END};
use super::support::quorum_port::QuorumPortExecutor;
use super::world::World;

impl World {
    pub(crate) fn quorum_connected(&mut self, conn: ConnId) {
        let ConnectionKind::Quorum(leader_link, learner_link) = self.network.conns[conn].kind else { return };
        let ends = &self.network.conns[conn].ends;
        let (learner, leader) = (ends[LEARNER_END].node, ends[LEADER_END].node);
        self.learner_connected(leader, learner_link, conn, Proof::Unchecked);
        self.leader_connected(learner, leader_link, conn);
    }

    pub(crate) fn quorum_bytes(&mut self, conn: ConnId, end: usize, bytes: &[u8]) {
        let ConnectionKind::Quorum(leader_link, learner_link) = self.network.conns[conn].kind else { return };
        let nodes = self.network.conns[conn].ends.each_ref().map(|end| end.node);
        let node = nodes[end];
        if end == LEADER_END {
            let packets = self.quorum_port(node).packets(learner_link, bytes);
            if let Some(mut packets) = packets.filter(|packets| !packets.is_empty()) {
                packets.iter_mut().for_each(|packet| self.plan.strip_additions(nodes, packet));
                self.invariants.received_from_learner(node, learner_link, &packets);
                self.give(node, Input::FromLearner(learner_link, packets));
            }
            return;
        }
        let Some((mut arrivals, result)) = self.quorum_port(node).arrivals(leader_link, bytes) else { return };
        result.expect("a leader sends valid packets");
        for arrival in &mut arrivals {
            if let LeaderMessage::Packet(packet) = arrival {
                self.plan.strip_additions(nodes, packet);
            }
            match arrival {
                LeaderMessage::Database(load) => self.process(node).installing = Some(load.last_zxid()),
                LeaderMessage::Packet(Packet::LeaderInfo { zxid, .. }) => self.invariants.invited(node, zxid.epoch()),
                LeaderMessage::Packet(Packet::Trunc(zxid)) if !nodes.iter().any(|node| self.is_foreign(*node)) => {
                    self.invariants.asked_to_truncate(node, *zxid);
                }
                LeaderMessage::Packet(_) => {}
            }
        }
        // The server also has to know that the leader is in the middle of a database.
        self.give(node, Input::FromLeader(leader_link, arrivals));
    }

    pub(crate) fn quorum_lost(&mut self, conn: ConnId, end: usize) {
        let ConnectionKind::Quorum(leader_link, learner_link) = self.network.conns[conn].kind else { return };
        let node = self.network.conns[conn].ends[end].node;
        if end == LEADER_END {
            self.learner_lost(node, learner_link);
        } else {
            self.leader_lost(node, leader_link);
        }
    }
}
