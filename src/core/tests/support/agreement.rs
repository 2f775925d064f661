//! All servers commit the same txns in the same order (Zab, DSN 2011, section 3: "agreement" and "total order").

use std::fmt::Display;

use bytes::Bytes;
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::OpCode;
use zkd_core::wire::txn::LogEntry;

/// All logs of a test, as paths in one tree of txns. An `End` identifies a txn, and with it all earlier ones.
pub(crate) trait Histories<End> {
    /// Whether a log that ends with `later` includes `earlier`.
    fn holds(&self, later: End, earlier: End) -> bool;
}

/// Whether a txn is an error that belongs to no client.
pub(crate) fn changes_nothing(body: &Bytes) -> bool {
    let header = LogEntry::decode(body).expect("a txn that was proposed").header;
    header.op == OpCode::ERROR && header.session == SessionId::NONE
}

/// The end of the sequence of committed txns.
#[derive(Default)]
pub(crate) struct Agreement<End> {
    pub(crate) committed: End,
}

impl<End: Copy + Display> Agreement<End> {
    /// A server has committed all txns up to `zxid`. Returns whether it is the first to commit that txn.
    pub(crate) fn commits(&mut self, lineage: &impl Histories<End>, name: &str, zxid: End) -> bool {
        if lineage.holds(self.committed, zxid) {
            return false;
        }
        assert!(
            lineage.holds(zxid, self.committed),
            "[agreement] {name} commits {zxid}, and {} was committed before: neither follows on the other",
            self.committed
        );
        self.committed = zxid;
        true
    }
}
