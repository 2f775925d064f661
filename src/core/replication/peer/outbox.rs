//! The queue of outputs from the sans-I/O core to the I/O layer, in the order in which they must be executed.
//!
//! The event loop executes outputs one at a time, and Zab's guarantees depend on their order:
//!
//! 1. Records are appended to the log in the order of their zxids. All records of one input go to the log together, so that
//!    they share a flush.
//! 2. Work on files ([`Outbox::after_log`]) begins after the records that were logged before it: a log file ends, is
//!    truncated, or is followed by a snapshot at that place.
//! 3. Packets to other servers leave at the end of an input ([`Outbox::send_packets`]), and may overtake work on files
//!    ([`Output::file_work`]). A packet that promises something about the disk is sent only after an input has reported it.
//! 4. A leader's proposals may leave before its own log has synced them: the disks of all servers work at the same time.
//! 5. A follower's ACK leaves only after its log has synced the txns that the ACK covers ([`Outbox::ack_when_synced`]).
//! 6. Packets on one connection keep their order, and a snapshot has its place among them. Only urgent packets overtake others
//!    ([`Outbox::send_urgently`]).

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use bytes::Bytes;

use super::{LearnerPort, Output, SnapshotStart};
use crate::database::pipeline::{ClientConnection, WriteRequest};
use crate::database::storage::Durable;
use crate::replication::zab::{LoggedTxn, Packet};
use crate::time::{Millis, SessionTimeout};
use crate::wire::ids::{LinkId, SessionId, Sid, Zxid};

/// Type, zxid, length of the data, and number of identities (zab.md 1).
const PACKET_OVERHEAD_BYTES: usize = 20;
/// How many sessions a leader reads in one packet: each takes 12 bytes, and a packet at most two mebibytes.
const PONG_SESSIONS_MAX: usize = 100_000;
/// The zxid of a PING that confirms no round of a leader.
const NO_ROUND: Zxid = Zxid(-1);

/// Outputs that the event loop has not taken yet, and what will become of them.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    outputs: VecDeque<Output>,
    /// Log records of this input.
    records: Vec<LoggedTxn>,
    /// Encoded packets for each learner that is connected.
    to_learners: BTreeMap<LinkId, Vec<u8>>,
    /// Encoded packets that overtake those.
    urgent: BTreeMap<LinkId, Vec<u8>>,
    /// The connection to the leader, or the one that was tried last.
    leader: Option<LinkId>,
    /// Encoded packets for the leader.
    send_to_leader: Vec<u8>,
    /// Proposals whose ACK waits until the log has synced them.
    unsynced: VecDeque<Zxid>,
    /// The tasks of client connections that have something to send, or have to close.
    pub(super) wake: Vec<Waker>,
}

impl Outbox {
    /// Queues an output that does not depend on the log.
    pub(super) fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    /// Queues an output that has to be executed after all records so far were handed to the log.
    pub(super) fn after_log(&mut self, output: Output) {
        self.append_records();
        self.outputs.push_back(output);
    }

    /// Closes a client's connection at once, without sending what waits there.
    pub(super) fn abort_client(&mut self, connection: &ClientConnection) {
        self.wake.extend(connection.lock().abort());
    }

    /// Tells a client that the session which it asks for has expired, and closes its connection.
    pub(super) fn refuse_client(&mut self, connection: &ClientConnection, read_only: Option<bool>) {
        self.wake.extend(connection.refuse(read_only));
    }

    /// Closes a connection without responding to one of its writes.
    pub(super) fn drop_request(&mut self, connection: &ClientConnection) {
        connection.statistics().outstanding.fetch_sub(1, Relaxed);
        self.abort_client(connection);
    }

    /// Closes the connections of these writes without responding to them.
    pub(super) fn drop_requests(&mut self, requests: &[WriteRequest]) {
        for request in requests {
            self.drop_request(&request.connection);
        }
    }

    /// Appends a record to the log.
    pub(super) fn log(&mut self, zxid: Zxid, record: Bytes) {
        self.records.push((zxid, record));
    }

    fn append_records(&mut self) {
        if !self.records.is_empty() {
            self.outputs.push_back(Output::Append(std::mem::take(&mut self.records)));
        }
    }

    /// The next output. The log's records come last, unless [`Outbox::after_log`] needs them earlier.
    pub(super) fn poll(&mut self) -> Option<Output> {
        if self.outputs.is_empty() {
            self.append_records();
        }
        self.outputs.pop_front()
    }

    /// Hands over the packets of this input.
    pub(super) fn send_packets(&mut self) {
        if !self.send_to_leader.is_empty()
            && let Some(link) = self.leader
        {
            self.outputs.push_back(Output::ToLeader(link, std::mem::take(&mut self.send_to_leader)));
        }
        while let Some((link, packets)) = self.urgent.pop_first() {
            self.outputs.push_back(Output::UrgentToLearner(link, packets));
        }
        for (link, packets) in self.to_learners.iter_mut().filter(|(_, packets)| !packets.is_empty()) {
            self.outputs.push_back(Output::ToLearner(*link, std::mem::take(packets)));
        }
    }

    /// The role has ended: what was not sent yet is void.
    pub(super) fn discard_packets(&mut self) {
        self.to_learners.clear();
        self.urgent.clear();
        self.send_to_leader.clear();
        self.unsynced.clear();
    }

    /// A learner has connected: from now on packets can be sent to it.
    pub(super) fn learner_connected(&mut self, link: LinkId) {
        self.to_learners.insert(link, Vec::new());
    }

    /// A learner's connection is gone.
    pub(super) fn learner_gone(&mut self, link: LinkId) {
        self.to_learners.remove(&link);
        self.urgent.remove(&link);
    }

    /// Closes a learner's connection. Packets that were not sent yet are dropped.
    pub(super) fn close_learner(&mut self, link: LinkId) {
        self.learner_gone(link);
        self.after_log(Output::CloseLearner(link));
    }

    /// Sends a packet to a learner, unless its connection is gone.
    pub(super) fn send_to_learner(&mut self, link: LinkId, packet: &Packet) {
        if let Some(packets) = self.to_learners.get_mut(&link) {
            packet.encode(packets);
        }
    }

    /// Sends a packet that keeps sessions alive, and so must not wait behind the txns for a learner that lags. That learner must
    /// have got UPTODATE (rule C8 of docs/internals/replication.md).
    pub(super) fn send_urgently(&mut self, link: LinkId, packet: &Packet) {
        if self.to_learners.contains_key(&link) {
            packet.encode(self.urgent.entry(link).or_default());
        }
    }

    /// Sends UPTODATE. From then on the learner takes a PING at any time, which can stand in for a busy event loop (rule F5).
    pub(super) fn let_learner_serve(&mut self, link: LinkId) {
        self.send_to_learner(link, &Packet::UpToDate);
        self.push(Output::SignOfLifeForLearner(link, Packet::Ping(NO_ROUND).to_bytes().into()));
    }

    /// This learner serves. From now on its leader takes an empty report at any time (rule F5).
    pub(super) fn begin_to_serve(&mut self) {
        if let Some(link) = self.leader {
            let report = Packet::Pong { zxid: NO_ROUND, sessions: Vec::new() };
            self.push(Output::SignOfLifeForLeader(link, report.to_bytes().into()));
        }
    }

    /// Sends a PROPOSAL for each txn. The buffer gets its size at once, with room for `commits` packets after them: growing in steps
    /// would copy the txns again.
    pub(super) fn propose_to_learner(&mut self, link: LinkId, txns: &[(Zxid, &Bytes)], commits: usize) {
        let Some(packets) = self.to_learners.get_mut(&link) else { return };
        let bytes: usize = txns.iter().map(|(_, txn)| txn.len()).sum();
        packets.reserve(bytes + (txns.len() + commits) * PACKET_OVERHEAD_BYTES);
        for &(zxid, txn) in txns {
            Packet::encode_proposal(zxid, txn, packets);
        }
    }

    /// Sends committed txns to a learner, each with its COMMIT.
    pub(super) fn committed_to_learner<'a>(&mut self, link: LinkId, txns: impl Iterator<Item = &'a LoggedTxn>) {
        for (zxid, txn) in txns {
            self.send_to_learner(link, &Packet::Proposal { zxid: *zxid, txn: txn.clone() });
            self.send_to_learner(link, &Packet::Commit(*zxid));
        }
    }

    /// Sends a learner the whole database, after the packets so far and before those that follow.
    pub(super) fn snapshot_to_learner(&mut self, link: LinkId, start: SnapshotStart) {
        if let Some(packets) = self.to_learners.get_mut(&link)
            && !packets.is_empty()
        {
            let packets = std::mem::take(packets);
            self.after_log(Output::ToLearner(link, packets));
        }
        self.after_log(Output::SnapshotToLearner(link, start));
    }

    /// Connects to the server to learn from. What was to be sent on an earlier connection is dropped.
    pub(super) fn dial_leader(&mut self, link: LinkId, sid: Sid, port: LearnerPort, timeout: Millis) {
        self.send_to_leader.clear();
        self.leader = Some(link);
        self.push(Output::Dial { link, server: sid, port, timeout });
    }

    /// Closes the connection to the leader.
    pub(super) fn close_leader(&mut self) {
        self.send_to_leader.clear();
        if let Some(link) = self.leader.take() {
            self.push(Output::CloseLeader(link));
        }
    }

    /// Sends a packet to the leader.
    pub(super) fn send_to_leader(&mut self, packet: &Packet) {
        packet.encode(&mut self.send_to_leader);
    }

    /// Tells the leader that these sessions are active. `zxid` is that of the PING which this answers, if there is one.
    pub(super) fn report_sessions(&mut self, zxid: Zxid, mut sessions: Vec<(SessionId, SessionTimeout)>) {
        while sessions.len() > PONG_SESSIONS_MAX {
            let some = sessions.split_off(sessions.len() - PONG_SESSIONS_MAX);
            self.send_to_leader(&Packet::Pong { zxid, sessions: some });
        }
        self.send_to_leader(&Packet::Pong { zxid, sessions });
    }

    /// Makes room for requests that will be forwarded to the leader.
    pub(super) fn expect_requests(&mut self, requests: &[WriteRequest]) {
        /// The packet's fields, the request's header, and the identity of a client without a login.
        const OVERHEAD_BYTES: usize = PACKET_OVERHEAD_BYTES + 16 + 32;
        self.send_to_leader.reserve(requests.iter().map(|request| request.body.len() + OVERHEAD_BYTES).sum());
    }

    /// Sends a client's request to the leader.
    pub(super) fn forward_to_leader(&mut self, request: &WriteRequest) {
        let WriteRequest { session, xid, op, body, identities, .. } = request;
        Packet::encode_request((*session, *xid, *op), body, Some(identities), &mut self.send_to_leader);
    }

    /// Acknowledges a proposal as soon as the log has synced it.
    pub(super) fn ack_when_synced(&mut self, zxid: Zxid) {
        self.unsynced.push_back(zxid);
    }

    /// The log has synced everything up to `durable`. Each proposal gets an ACK of its own: an Apache leader expects one per
    /// proposal.
    pub(super) fn log_synced(&mut self, durable: Durable) {
        while let Some(zxid) = self.unsynced.pop_front_if(|zxid| *zxid <= durable.zxid()) {
            self.send_to_leader(&Packet::Ack(zxid));
        }
    }
}
