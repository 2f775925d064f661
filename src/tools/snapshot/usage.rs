//! Computes the space that each subtree uses.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use serde::Serialize;
use zkd_core::database::tree::{Tree, ZnodeOwner};

/// A znode with everything below it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub(super) struct Subtree {
    /// The total data size of its znodes, in bytes. Subtrees are ranked by this.
    pub(super) bytes: u64,
    pub(super) znodes: u64,
    pub(super) ephemerals: u64,
    /// The direct children of its first znode.
    pub(super) children: u64,
    pub(super) path: String,
}

/// A znode and one of its numbers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub(super) struct RankedZnode {
    pub(super) count: u64,
    pub(super) path: String,
}

/// What takes the space below one znode.
#[derive(Debug)]
pub(super) struct SubtreeUsage {
    pub(super) all: Subtree,
    /// The largest first; the same holds for the other lists.
    pub(super) subtrees: Vec<Subtree>,
    pub(super) most_data: Vec<RankedZnode>,
    pub(super) most_children: Vec<RankedZnode>,
}

/// Adds up the znodes below `top`, and lists at most `rows` of each kind. Subtrees are listed down to `depth` below `top`.
/// Returns `None` if there is no such znode.
pub(super) fn usage(tree: &Tree, top: &str, depth: usize, rows: usize) -> Option<SubtreeUsage> {
    tree.find(top)?;
    // The root is the empty path, as in a snapshot.
    let top = if top == "/" { "" } else { top };
    let (mut subtrees, mut most_data, mut most_children) = (Largest::new(rows), Largest::new(rows), Largest::new(rows));
    // The znode that was read last, and its parents up to `top`.
    let mut open: Vec<Subtree> = Vec::new();
    let mut all = None;
    let mut close = |open: &mut Vec<Subtree>| {
        let Some(done) = open.pop() else { return };
        match open.last_mut() {
            Some(parent) => {
                parent.bytes += done.bytes;
                parent.znodes += done.znodes;
                parent.ephemerals += done.ephemerals;
            }
            None => all = Some(done.clone()),
        }
        if open.len() <= depth {
            subtrees.add(done);
        }
    };
    let znodes = tree
        .walk_paths()
        .filter(|(path, _)| path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')));
    for (path, znode) in znodes {
        let depth = path[top.len()..].matches('/').count();
        while open.len() > depth {
            close(&mut open);
        }
        let path = if path.is_empty() { "/".to_owned() } else { path };
        let bytes = znode.data().map_or(0, <[u8]>::len) as u64;
        let children = znode.num_children().into();
        let ephemerals = u64::from(matches!(znode.owner(), ZnodeOwner::Session(_)));
        most_data.add(RankedZnode { count: bytes, path: path.clone() });
        most_children.add(RankedZnode { count: children, path: path.clone() });
        open.push(Subtree { bytes, znodes: 1, ephemerals, children, path });
    }
    while !open.is_empty() {
        close(&mut open);
    }
    let with_some = |counted: Vec<RankedZnode>| counted.into_iter().filter(|counted| counted.count > 0).collect();
    Some(SubtreeUsage {
        all: all?,
        subtrees: subtrees.sorted(),
        most_data: with_some(most_data.sorted()),
        most_children: with_some(most_children.sorted()),
    })
}

/// Keeps the largest of all that are added.
struct Largest<T> {
    kept: BinaryHeap<Reverse<T>>,
    max: usize,
}

impl<T: Ord> Largest<T> {
    const fn new(max: usize) -> Self {
        Self { kept: BinaryHeap::new(), max }
    }

    fn add(&mut self, item: T) {
        if self.kept.len() < self.max {
            self.kept.push(Reverse(item));
        } else if let Some(mut smallest) = self.kept.peek_mut()
            && smallest.0 < item
        {
            smallest.0 = item;
        }
    }

    fn sorted(self) -> Vec<T> {
        self.kept.into_sorted_vec().into_iter().map(|Reverse(item)| item).collect()
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::database::tree::{StoredStat, TreeBuilder, TreeOptions};
    use zkd_core::wire::proto::OPEN_ACL;

    use super::*;

    fn tree() -> Tree {
        let mut builder = TreeBuilder::new(TreeOptions::default());
        builder.acl(1, OPEN_ACL);
        let session = StoredStat { owner: 7, ..StoredStat::default() };
        for (path, bytes, stat) in [
            ("/a", 1, StoredStat::default()),
            ("/a/b", 10, StoredStat::default()),
            ("/a/b/c", 100, session),
            ("/ab", 50, StoredStat::default()),
            ("/zookeeper", 0, StoredStat::default()),
        ] {
            builder.znode(path, Some(&vec![0; bytes]), 1, &stat).expect("a good path");
        }
        builder.finish().0
    }

    #[test]
    fn a_subtree_has_the_sum_of_its_znodes() {
        let usage = usage(&tree(), "/a", 1, 10).expect("the znode exists");
        let path = "/a".to_owned();
        assert_eq!(usage.all, Subtree { bytes: 111, znodes: 3, ephemerals: 1, children: 1, path });
        let shown: Vec<_> = usage.subtrees.iter().map(|subtree| (subtree.path.as_str(), subtree.bytes)).collect();
        assert_eq!(shown, [("/a", 111), ("/a/b", 110)]);
        let shown: Vec<_> = usage.most_data.iter().map(|znode| (znode.path.as_str(), znode.count)).collect();
        assert_eq!(shown, [("/a/b/c", 100), ("/a/b", 10), ("/a", 1)]);
    }

    #[test]
    fn only_the_largest_are_listed() {
        let all = usage(&tree(), "/", 9, 2).expect("the root exists");
        let shown: Vec<_> = all.subtrees.iter().map(|subtree| subtree.path.as_str()).collect();
        assert_eq!(shown, ["/", "/a"]);
        assert_eq!((all.all.bytes, all.most_data.len()), (161, 2));
        assert!(usage(&tree(), "/none", 1, 2).is_none());
    }
}
