//! No ping is answered for a session that the ensemble has expired: its client would go on relying on a lock that another client holds
//! by then. The time of sending is what matters, because the network can delay any response.
//!
//! A local session has no txn that ends it, and a client that has sent `closeSession` expects nothing of its session. An operator
//! who closes a session does not wait for its lease.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::buffer;
use zkd_core::wire::proto::ReplyHeader;
use zkd_core::wire::txn::{LogEntry, Txn};

/// The cxid of a txn that no client has requested. The xids of clients begin at 1.
const NO_REQUEST: i32 = 0;

/// The sessions that have expired, each with the txn that ended it.
#[derive(Default)]
pub(crate) struct Pings {
    pub(crate) expired: BTreeMap<SessionId, Zxid>,
    closed_by_operator: BTreeSet<SessionId>,
}

impl Pings {
    pub(crate) fn closed_by_operator(&mut self, session: SessionId) {
        self.closed_by_operator.insert(session);
    }

    pub(super) fn committed(&mut self, entry: &LogEntry<'_>) {
        let is_expiry = matches!(entry.txn, Txn::CloseSession(_)) && entry.header.cxid == NO_REQUEST;
        if is_expiry && !self.closed_by_operator.contains(&entry.header.session) {
            self.expired.insert(entry.header.session, entry.header.zxid);
        }
    }

    /// A server hands whole frames to the network, on the connection that the session's client is using.
    pub(crate) fn sent(&self, server: usize, session: SessionId, mut frames: &[u8]) {
        let Some(expiry) = self.expired.get(&session) else { return };
        while let Ok((rest, Some(frame))) = buffer(frames) {
            assert!(
                !frame.starts_with(&ReplyHeader::PING_XID.to_be_bytes()),
                "[expired ping] {} answers a ping of {session}, whose expiry {expiry} is committed",
                super::name(server)
            );
            frames = rest;
        }
    }
}
