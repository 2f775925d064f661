//! Measures the large subtrees in steps, while writes continue, and finds the one that grows.

use std::collections::{BTreeMap, HashMap};

use super::znode_table::{ROOT, ZnodeId};
use super::{Tree, ZNODE_BYTES};

/// Only subtrees with at least this part of the tree are remembered.
const REMEMBERED_PART: u64 = 64;

/// The sizes of the large subtrees in bytes. They are approximate if the tree has changed between the steps.
#[derive(Debug, Default)]
pub struct SubtreeSizes {
    /// The slots from here on are measured; `None` before the first step.
    measured_from: Option<ZnodeId>,
    /// The sum of the measured children of each znode that is not measured yet.
    below: HashMap<ZnodeId, u64>,
    /// By slot and `czxid`.
    large: BTreeMap<(ZnodeId, i64), u64>,
    total: u64,
}

impl SubtreeSizes {
    /// Measures up to `count` more znodes. Returns whether all are measured. It goes through the slots from the end, and so comes
    /// to a znode after all its children.
    pub fn measure(&mut self, tree: &Tree, count: u32) -> bool {
        let end = self.measured_from.unwrap_or(ZnodeId::MAX).min(tree.nodes.end());
        let (from, least) = (end.saturating_sub(count), tree.memory_bytes() / REMEMBERED_PART);
        for id in (from..end).rev().filter(|id| tree.nodes.is_alive(*id)) {
            let znode = tree.nodes.get(id);
            let below = self.below.remove(&id);
            let bytes = ZNODE_BYTES + znode.name_and_data().len() as u64 + below.unwrap_or(0);
            if id == ROOT {
                self.total = bytes;
                break;
            }
            *self.below.entry(znode.parent()).or_default() += bytes;
            // The newest of many large znodes is not what grows: its parent is.
            if bytes >= least && (below.is_some() || znode.parent() == ROOT) {
                self.large.insert((id, znode.czxid()), bytes);
            }
        }
        self.measured_from = Some(from);
        from == ROOT
    }

    /// The path and the size of the deepest subtree that accounts for most of the growth since `before`. If the tree has not
    /// grown, or that growth is spread out, it is the deepest with a third of the whole tree.
    #[must_use]
    pub fn growing(&self, before: &Self, tree: &Tree) -> Option<(String, u64)> {
        let exists = |(id, czxid): (ZnodeId, i64)| tree.nodes.is_alive(id) && tree.nodes.get(id).czxid() == czxid;
        // A znode's slot is after its parent's.
        let deepest_first = || self.large.iter().rev().filter(|(znode, _)| exists(**znode));
        let growth = |znode, bytes: u64| bytes.saturating_sub(before.large.get(znode).copied().unwrap_or(0));
        let whole = self.total.checked_sub(before.total).filter(|whole| *whole > self.total / REMEMBERED_PART * 2);
        let grown = whole.and_then(|whole| deepest_first().find(|(znode, bytes)| growth(*znode, **bytes) > whole / 2));
        let ((id, _), bytes) = grown.or_else(|| deepest_first().find(|(_, bytes)| **bytes > self.total / 3))?;
        Some((tree.nodes.path(*id), *bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AclId, StoredStat, TreeOptions};
    use super::*;

    #[test]
    fn the_subtree_that_grows_is_named_and_not_the_largest() {
        let mut tree = Tree::new(TreeOptions::default());
        let fill = |tree: &mut Tree, parent: &str, count| {
            tree.attach(parent, None, &StoredStat::default(), AclId::OPEN).expect("a parent");
            for number in 0..count {
                tree.attach(&format!("{parent}/{number}"), Some(&[0; 1000]), &StoredStat::default(), AclId::OPEN);
            }
        };
        let measure = |tree: &Tree| {
            let mut sizes = SubtreeSizes::default();
            while !sizes.measure(tree, 7) {}
            sizes
        };
        fill(&mut tree, "/kafka", 300);
        fill(&mut tree, "/app", 5);
        let first = measure(&tree);
        assert_eq!(first.growing(&SubtreeSizes::default(), &tree).map(|(path, _)| path).as_deref(), Some("/kafka"));
        fill(&mut tree, "/app/queue", 50);
        let (path, bytes) = measure(&tree).growing(&first, &tree).expect("a subtree");
        assert_eq!((&*path, bytes / 1000), ("/app/queue", 56));

        for (large, named) in [("/app/queue/large", "/app/queue"), ("/large", "/large")] {
            let before = measure(&tree);
            tree.attach(large, Some(&vec![0; 100_000]), &StoredStat::default(), AclId::OPEN).expect("a znode");
            assert_eq!(measure(&tree).growing(&before, &tree).map(|(path, _)| path).as_deref(), Some(named));
        }
    }
}
