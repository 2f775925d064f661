//! The quorum port of a simulated server, as `net::quorum` has it: the connections of its learners while the server leads,
//! and the connection to its leader while it follows.

use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use zkd_core::database::tree::WalkProgress;
use zkd_core::replication::peer::{Input, LearnerPort, SnapshotStart};
use zkd_core::replication::zab::{
    FromLeaderDecoder, FromLearnerDecoder, LeaderMessage, Packet, Proof, SNAPSHOT_SIGNATURE, StreamError,
};
use zkd_core::time::Millis;
use zkd_core::wire::ids::{LinkId, Sid, SnapshotId};

use super::environment::{ConnId, Environment, LEADER_END, LEARNER_END, Work};

/// Something to send to a learner.
pub(crate) enum Message {
    Bytes(Vec<u8>),
    /// A database, which is sent in steps. Later messages wait until it is sent.
    Database(SnapshotStart),
}

/// A learner's connection.
pub(crate) struct LearnerLink {
    conn: ConnId,
    stream: FromLearnerDecoder,
    buffer: BytesMut,
    waiting: VecDeque<Message>,
    /// The walk of the database that is being sent.
    sending: Option<SnapshotId>,
}

/// The connection to the leader.
struct LeaderLink {
    link: LinkId,
    /// `None` until the leader is reached.
    conn: Option<ConnId>,
    stream: FromLeaderDecoder,
    buffer: BytesMut,
}

/// The quorum connections of one process.
#[derive(Default)]
pub(crate) struct QuorumPort {
    pub(crate) listens: Option<LearnerPort>,
    learners: BTreeMap<LinkId, LearnerLink>,
    last_link: u64,
    leader: Option<LeaderLink>,
}

impl QuorumPort {
    /// The number of the next learner's connection.
    pub(crate) fn next_link(&mut self) -> LinkId {
        self.last_link += 1;
        LinkId(self.last_link)
    }

    fn leader(&mut self, link: LinkId) -> Option<&mut LeaderLink> {
        self.leader.as_mut().filter(|leader| leader.link == link)
    }

    /// The connection to the leader, once the leader is reached.
    pub(crate) fn leader_conn(&mut self, link: LinkId) -> Option<ConnId> {
        self.leader(link)?.conn
    }

    /// Decodes what a learner has sent. Returns `None` if its connection is closed.
    pub(crate) fn packets(&mut self, link: LinkId, bytes: &[u8]) -> Option<Vec<Packet>> {
        let LearnerLink { stream, buffer, .. } = self.learners.get_mut(&link)?;
        buffer.extend_from_slice(bytes);
        let mut packets = Vec::new();
        stream.take(buffer, &mut packets).expect("a learner sends valid packets");
        Some(packets)
    }

    /// Decodes what the leader has sent, up to an error in it. Returns `None` if the connection is closed.
    pub(crate) fn arrivals(
        &mut self,
        link: LinkId,
        bytes: &[u8],
    ) -> Option<(Vec<LeaderMessage>, Result<(), StreamError>)> {
        let LeaderLink { stream, buffer, .. } = self.leader(link)?;
        buffer.extend_from_slice(bytes);
        let mut arrivals = Vec::new();
        let result = stream.take(buffer, &mut arrivals);
        Some((arrivals, result))
    }
}

impl<E: Environment> QuorumPortExecutor for E {}

/// Carries out outputs for the quorum port, and gives its events to the server.
pub(crate) trait QuorumPortExecutor: Environment {
    /// Accepts learners at this port only, and closes the connections of all learners.
    fn listen(&mut self, node: Self::Node, port: Option<LearnerPort>) {
        let quorum_port = self.quorum_port(node);
        quorum_port.listens = port;
        for learner in std::mem::take(&mut quorum_port.learners).into_values() {
            self.drop_learner(node, learner);
        }
    }

    fn drop_learner(&mut self, node: Self::Node, learner: LearnerLink) {
        self.hang_up(learner.conn, LEADER_END);
        let waiting = learner.waiting.into_iter().filter_map(|message| match message {
            Message::Database(start) => Some(start.snapshot),
            Message::Bytes(_) => None,
        });
        for snapshot in learner.sending.into_iter().chain(waiting) {
            self.give(node, Input::SnapshotSent { snapshot, is_complete: false });
        }
    }

    fn send_to_learner(&mut self, node: Self::Node, link: LinkId, message: Message) {
        match self.quorum_port(node).learners.get_mut(&link) {
            Some(learner) => {
                learner.waiting.push_back(message);
                self.send_waiting(node, link);
            }
            None => {
                if let Message::Database(start) = message {
                    self.give(node, Input::SnapshotSent { snapshot: start.snapshot, is_complete: false });
                }
            }
        }
    }

    fn send_urgent_packets(&mut self, node: Self::Node, link: LinkId, bytes: Vec<u8>) {
        if let Some(learner) = self.quorum_port(node).learners.get(&link) {
            assert!(learner.sending.is_none(), "urgent packets in the middle of a snapshot");
            let conn = learner.conn;
            self.send_urgently(conn, bytes);
        }
    }

    /// Sends the messages that wait for a learner, up to a database.
    fn send_waiting(&mut self, node: Self::Node, link: LinkId) {
        while let Some(learner) = self.quorum_port(node).learners.get_mut(&link)
            && learner.sending.is_none()
            && let Some(message) = learner.waiting.pop_front()
        {
            let conn = learner.conn;
            match message {
                Message::Bytes(bytes) => self.send(conn, LEADER_END, bytes),
                Message::Database(start) => {
                    learner.sending = Some(start.snapshot);
                    let mut bytes = Packet::Snap(start.zxid).to_bytes().to_vec();
                    bytes.extend_from_slice(&start.head);
                    self.send(conn, LEADER_END, bytes);
                    self.plan(node, Work::DatabaseStep(link));
                }
            }
        }
    }

    fn continue_database(&mut self, node: Self::Node, link: LinkId) {
        let Some(learner) = self.quorum_port(node).learners.get(&link) else { return };
        let (conn, Some(snapshot)) = (learner.conn, learner.sending) else { return };
        let mut bytes = Vec::new();
        let walked = self.storage(node).database.read().continue_snapshot(snapshot, Self::STEP_BYTES, &mut bytes);
        match walked {
            WalkProgress::More => {
                self.send(conn, LEADER_END, bytes);
                self.give(node, Input::SnapshotProgress(link));
                self.plan(node, Work::DatabaseStep(link));
            }
            WalkProgress::Done => {
                bytes.extend_from_slice(SNAPSHOT_SIGNATURE);
                if let Some(learner) = self.quorum_port(node).learners.get_mut(&link) {
                    learner.sending = None;
                }
                self.send(conn, LEADER_END, bytes);
                self.give(node, Input::SnapshotProgress(link));
                self.give(node, Input::SnapshotSent { snapshot, is_complete: true });
                self.send_waiting(node, link);
            }
            WalkProgress::Lost => self.learner_lost(node, link),
        }
    }

    fn close_learner(&mut self, node: Self::Node, link: LinkId) {
        if let Some(learner) = self.quorum_port(node).learners.remove(&link) {
            self.drop_learner(node, learner);
        }
    }

    /// A learner has connected.
    fn learner_connected(&mut self, node: Self::Node, link: LinkId, conn: ConnId, proof: Proof) {
        let stream = FromLearnerDecoder::default();
        let learner = LearnerLink { conn, stream, buffer: BytesMut::new(), waiting: VecDeque::new(), sending: None };
        self.quorum_port(node).learners.insert(link, learner);
        self.give(node, Input::LearnerConnected(link, proof));
    }

    /// A learner's connection is gone.
    fn learner_lost(&mut self, node: Self::Node, link: LinkId) {
        if let Some(learner) = self.quorum_port(node).learners.remove(&link) {
            self.drop_learner(node, learner);
            self.give(node, Input::LearnerGone(link));
        }
    }

    /// Connects to a leader, or to an observer master, instead of any other.
    fn dial_leader(&mut self, node: Self::Node, link: LinkId, to: Sid, port: LearnerPort, timeout: Millis) {
        let stream = FromLeaderDecoder::new(self.storage(node).files.config.tree);
        let leader = LeaderLink { link, conn: None, stream, buffer: BytesMut::new() };
        if let Some(conn) = self.quorum_port(node).leader.replace(leader).and_then(|old| old.conn) {
            self.hang_up(conn, LEARNER_END);
        }
        self.dial(node, link, to, port, timeout);
    }

    /// The leader is reached. The learner may have given up on it already.
    fn leader_connected(&mut self, node: Self::Node, link: LinkId, conn: ConnId) {
        match self.quorum_port(node).leader(link) {
            Some(leader) => {
                leader.conn = Some(conn);
                self.give(node, Input::LeaderConnected(link));
            }
            None => self.hang_up(conn, LEARNER_END),
        }
    }

    /// The leader's connection is gone.
    fn leader_lost(&mut self, node: Self::Node, link: LinkId) {
        if self.quorum_port(node).leader(link).is_some() {
            self.give(node, Input::LeaderGone(link));
        }
    }

    fn send_to_leader(&mut self, node: Self::Node, link: LinkId, bytes: Vec<u8>) {
        if let Some(conn) = self.quorum_port(node).leader_conn(link) {
            self.send(conn, LEARNER_END, bytes);
        }
    }

    fn close_leader(&mut self, node: Self::Node, link: LinkId) {
        let leader = self.quorum_port(node).leader.take_if(|leader| leader.link == link);
        if let Some(conn) = leader.and_then(|leader| leader.conn) {
            self.hang_up(conn, LEARNER_END);
        }
    }
}
