//! All servers commit the same txns in the same order (Zab, DSN 2011, section 3: "agreement" and "total order").

use zkd_core::wire::ids::Zxid;

use super::lineage::Lineage;

/// The end of the sequence of committed txns.
#[derive(Default)]
pub(crate) struct Agreement {
    pub(crate) committed: Zxid,
}

impl Agreement {
    /// A server has committed all txns up to `zxid`. Returns those that no server had committed before.
    pub(super) fn commits(&mut self, lineage: &Lineage, name: &str, zxid: Zxid) -> Vec<Zxid> {
        if lineage.holds(self.committed, zxid) {
            return Vec::new();
        }
        assert!(
            lineage.holds(zxid, self.committed),
            "[agreement] {name} commits {zxid}, and {} was committed before: neither follows on the other",
            self.committed
        );
        let new = lineage.between(self.committed, zxid);
        self.committed = zxid;
        new
    }
}
