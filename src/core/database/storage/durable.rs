//! The proof that txns are on stable storage.

use crate::wire::ids::Zxid;

/// Proof that the txn log is on stable storage up to this zxid. Sending an ACK requires one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Durable(Zxid);

impl Durable {
    /// Call this only after a flush has returned. The callers are the log thread, the snapshot writer, the simulated
    /// disk, and recovery, which flushes the last log file again before it relies on it.
    #[must_use]
    pub const fn after_flush(zxid: Zxid) -> Self {
        Durable(zxid)
    }

    /// The last txn that is on stable storage.
    #[must_use]
    pub const fn zxid(self) -> Zxid {
        self.0
    }
}
