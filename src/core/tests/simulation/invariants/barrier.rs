//! `sync` followed by a read is linearizable: the response to a `sync`, and every later read on its connection, reflects each txn that
//! any client had seen when the `sync` was sent (Herlihy and Wing, TOPLAS 1990). An Apache leader responds without asking a
//! quorum, so this does not hold once it has been deposed.

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{ErrorCode, ReplyHeader};

use super::super::client::Pending;
use super::super::requests::Request;
use super::lineage::Lineage;

/// The txn that the reads of one connection must reflect.
#[derive(Default)]
pub(crate) struct Barrier {
    floor: Zxid,
    /// The server has responded on this connection under a deposed Apache leader.
    pub(crate) is_waived: bool,
}

impl Barrier {
    /// The client has received a response.
    pub(crate) fn answered(&mut self, session: SessionId, pending: &Pending, header: &ReplyHeader, lineage: &Lineage) {
        match pending.request {
            Request::Sync if self.is_waived => {}
            Request::Sync if header.error == ErrorCode::OK => self.floor = pending.floor,
            Request::Get { .. } | Request::Exists { .. } | Request::Children { .. } => {}
            _ => return,
        }
        let zxid = lineage.canonical(header.zxid.max(Zxid::ZERO));
        assert!(
            zxid >= self.floor,
            "[linearizable sync] {:?} of {session} is answered at {zxid}, but a client had seen {} before the sync was sent",
            pending.request,
            self.floor
        );
    }
}
