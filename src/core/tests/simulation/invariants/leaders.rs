//! An epoch has at most one leader, and this leader begins with all committed txns (Zab, DSN 2011, sections 3 and 4:
//! "primary order" and "primary integrity").

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::wire::ids::{Epoch, Zxid};

use super::lineage::Lineage;

/// The leader of each epoch.
#[derive(Default)]
pub(crate) struct Leaders {
    by_epoch: BTreeMap<Epoch, usize>,
    /// The epochs whose leader runs Apache.
    pub(crate) apache_epochs: BTreeSet<Epoch>,
}

impl Leaders {
    /// Whether a server leads this epoch.
    pub(super) fn leads(&self, node: usize, epoch: Epoch) -> bool {
        self.by_epoch.get(&epoch) == Some(&node)
    }

    /// The newest epoch and its leader.
    pub(crate) fn newest(&self) -> Option<(Epoch, usize)> {
        self.by_epoch.last_key_value().map(|(epoch, node)| (*epoch, *node))
    }

    /// Whether Apache has led this epoch, and a later one is established.
    pub(crate) fn is_deposed_apache(&self, epoch: Epoch) -> bool {
        self.apache_epochs.contains(&epoch) && self.newest().is_some_and(|(newest, _)| newest > epoch)
    }

    /// A server reports that it leads this epoch. Returns whether that is new.
    pub(super) fn established(&mut self, node: usize, epoch: Epoch, is_told_before: bool) -> bool {
        if is_told_before {
            assert!(self.leads(node, epoch), "[one leader] another server leads epoch {epoch} all of a sudden");
            return false;
        }
        let before = self.by_epoch.insert(epoch, node);
        assert!(before.is_none(), "[one leader] epoch {epoch} was led before");
        true
    }

    /// Checks that a leader begins with all committed txns. If a later epoch has already begun, that epoch's history
    /// must include this leader's.
    pub(super) fn has_all(&self, lineage: &Lineage, epoch: Epoch, last: Zxid, committed: Zxid) {
        match self.by_epoch.range(epoch + 1..).next().and_then(|(later, _)| lineage.base(*later)) {
            None => assert!(
                lineage.holds(last, committed),
                "[primary integrity] epoch {epoch} begins after {last}, without {committed}, which was committed"
            ),
            Some(base) => assert!(
                lineage.holds(base, last),
                "[primary integrity] epoch {epoch} begins after {last}, and a later one after {base}, which lacks that txn"
            ),
        }
    }
}
