//! A server whose log is too far behind reads no more from its quorum connections, as in `node::event_loop` and
//! `net::quorum::receiver`. A connection's end is still noticed, because writing to it fails.

use std::collections::{BTreeMap, VecDeque};

use zkd_core::replication::zab::LoggedTxn;
use zkd_core::wire::ids::Zxid;

use super::support::environment::ConnId;
use super::world::World;

#[derive(Default)]
pub(crate) struct BackPressure {
    /// The txns that wait for the log, with their sizes.
    unflushed: VecDeque<(Zxid, usize)>,
    is_behind: bool,
    /// The bytes that each connection has delivered since the log fell behind.
    delivered: BTreeMap<ConnId, usize>,
    unread: Vec<(ConnId, usize, Vec<u8>)>,
}

impl BackPressure {
    pub(crate) fn appended(&mut self, txns: &[LoggedTxn]) {
        self.unflushed.extend(txns.iter().map(|(zxid, txn)| (*zxid, txn.len())));
    }

    pub(crate) fn flushed(&mut self, durable: Zxid) {
        while self.unflushed.pop_front_if(|(zxid, _)| *zxid <= durable).is_some() {}
    }

    /// Whether the event loop reports `Input::PeerInputPaused`.
    pub(crate) fn is_paused(&self) -> bool {
        !self.delivered.is_empty()
    }
}

impl World {
    /// Bytes arrive on a quorum connection. While the log is behind, each connection delivers only a little more.
    pub(crate) fn quorum_bytes_arrive(&mut self, conn: ConnId, end: usize, bytes: &[u8]) {
        let (node, limit) = (self.network.conns[conn].ends[end].node, self.plan.log_backlog);
        let pressure = &mut self.process(node).back_pressure;
        if let Some(limit) = limit.filter(|_| pressure.is_behind) {
            let delivered = pressure.delivered.entry(conn).or_default();
            if *delivered > limit / 4 {
                return pressure.unread.push((conn, end, bytes.to_vec()));
            }
            *delivered += bytes.len();
        }
        self.quorum_bytes(conn, end, bytes);
    }

    /// Looks at the backlog after a step, and reads what has waited if the log has caught up.
    pub(crate) fn apply_back_pressure(&mut self, node: usize) {
        let Some(limit) = self.plan.log_backlog else { return };
        let process = self.process(node);
        let (Some(peer), pressure) = (process.program.zkd(), &mut process.back_pressure) else { return };
        let waiting: usize = pressure.unflushed.iter().map(|(_, bytes)| bytes).sum();
        pressure.is_behind = waiting > limit || peer.sync_backlog_bytes() > 2 * limit;
        if pressure.is_behind {
            return;
        }
        pressure.delivered.clear();
        for (conn, end, bytes) in std::mem::take(&mut pressure.unread) {
            if self.network.conns[conn].ends[end].open {
                self.quorum_bytes(conn, end, &bytes);
            }
        }
    }
}
