//! A learner's `sync` is answered before any write that it forwarded afterwards is committed (zab.md 7). The learner matches what
//! comes back with its requests by their order, so otherwise that write would never be answered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use zkd_core::replication::zab::{LearnerRequest, Packet};
use zkd_core::wire::ids::{LinkId, SessionId, Zxid};
use zkd_core::wire::proto::OpCode;
use zkd_core::wire::txn::LogEntry;

use super::lineage::Lineage;

enum Forwarded {
    Sync,
    /// Its txn has a higher zxid than `after`.
    Write {
        session: SessionId,
        cxid: i32,
        after: Zxid,
        body: Bytes,
        /// A client may number its requests anew on each connection. A txn's header then fits two writes, and identifies neither.
        is_ambiguous: bool,
    },
}

/// The requests that each server has received from each of its learners and not answered, oldest first.
#[derive(Default)]
pub(super) struct Syncs {
    waiting: BTreeMap<(usize, LinkId), VecDeque<Forwarded>>,
    /// How many writes with a session and xid each server has got from its own clients as a leader, and not committed.
    own_writes: BTreeMap<(usize, SessionId, i32), u32>,
    /// The txns of such writes: one for each.
    own_txns: BTreeSet<Zxid>,
}

impl Syncs {
    /// A server has started, and numbers its links anew.
    pub(super) fn forget(&mut self, node: usize) {
        self.waiting.retain(|(other, _), _| *other != node);
        self.own_writes.retain(|(other, ..), _| *other != node);
    }

    /// A leader gets a write from one of its own clients.
    pub(super) fn received_own(&mut self, node: usize, session: SessionId, xid: i32) {
        *self.own_writes.entry((node, session, xid)).or_default() += 1;
    }

    /// A request arrives at a server whose log ends at `logged`.
    pub(super) fn received(&mut self, node: usize, link: LinkId, request: &LearnerRequest, logged: Zxid) {
        // No learner waits for an operator's request, and several may send the same one.
        if (request.op, request.cxid) == (OpCode::CLOSE_SESSION, 0) {
            return;
        }
        let mut has_namesake = false;
        for earlier in self.waiting.values_mut().flatten() {
            if let Forwarded::Write { session, cxid, body, is_ambiguous, .. } = earlier
                && (*session, *cxid) == (request.session, request.cxid)
                && *body != request.body
            {
                (*is_ambiguous, has_namesake) = (true, true);
            }
        }
        let write = Forwarded::Write {
            session: request.session,
            cxid: request.cxid,
            after: logged,
            body: request.body.clone(),
            is_ambiguous: has_namesake,
        };
        let forwarded = if request.op == OpCode::SYNC { Forwarded::Sync } else { write };
        self.waiting.entry((node, link)).or_default().push_back(forwarded);
    }

    /// Whether a txn can be of a connection to the leader itself. Its client may have sent the same xid to a learner since.
    fn is_own_txn(&mut self, node: usize, zxid: Zxid, lineage: &Lineage) -> bool {
        if self.own_txns.contains(&zxid) {
            return true;
        }
        let header = LogEntry::decode(&lineage.body(zxid)).expect("a txn that was proposed").header;
        let Some(count @ 1..) = self.own_writes.get_mut(&(node, header.session, header.cxid)) else { return false };
        *count -= 1;
        self.own_txns.insert(zxid)
    }

    pub(super) fn sent(&mut self, node: usize, link: LinkId, packet: &Packet, lineage: &Lineage) {
        if let Packet::Commit(zxid) | Packet::Inform { zxid, .. } = *packet
            && self.is_own_txn(node, zxid, lineage)
        {
            return;
        }
        let Some(waiting) = self.waiting.get_mut(&(node, link)) else { return };
        let first_sync = waiting.iter().position(|request| matches!(request, Forwarded::Sync));
        match *packet {
            Packet::Sync => drop(waiting.drain(..first_sync.map_or(0, |at| at + 1))),
            Packet::Commit(zxid) | Packet::Inform { zxid, .. } if !waiting.is_empty() => {
                let body = lineage.body(zxid);
                let header = LogEntry::decode(&body).expect("a txn that was proposed").header;
                let is_committed = |request: &Forwarded| {
                    matches!(*request, Forwarded::Write { session, cxid, after, is_ambiguous: false, .. }
                        if session == header.session && cxid == header.cxid && after < zxid)
                };
                let Some(at) = waiting.iter().position(is_committed) else { return };
                assert!(
                    first_sync.is_none_or(|sync| sync > at),
                    "[order of syncs] {zxid} is committed before a sync that the same learner had sent earlier is answered"
                );
                waiting.drain(..=at);
            }
            _ => {}
        }
    }
}
