//! The program that a server's process runs: zkd, or the model of Apache.

use zkd_core::replication::peer::{QuorumPeer, StateMachine};
use zkd_core::wire::ids::Zxid;

use super::apache::ApacheMember;

pub(crate) enum ServerProgram {
    Zkd(Box<QuorumPeer>),
    Apache(Box<ApacheMember>),
}

impl ServerProgram {
    pub(crate) fn machine(&mut self) -> &mut dyn StateMachine {
        match self {
            Self::Zkd(peer) => &mut **peer,
            Self::Apache(member) => &mut **member,
        }
    }

    pub(crate) fn zkd(&self) -> Option<&QuorumPeer> {
        if let Self::Zkd(peer) = self { Some(peer) } else { None }
    }

    pub(crate) fn zkd_mut(&mut self) -> Option<&mut QuorumPeer> {
        if let Self::Zkd(peer) = self { Some(peer) } else { None }
    }

    /// The last txn that is known to be committed.
    pub(crate) fn committed(&self) -> Zxid {
        match self {
            Self::Zkd(peer) => peer.committed(),
            Self::Apache(member) => member.committed(),
        }
    }
}
