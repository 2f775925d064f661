//! Visits the children or the subtree of a znode in steps, between which the tree may change. That takes no memory, and no step
//! delays a write for long. A znode that exists during all steps is visited exactly once.

use std::iter::successors;

use super::znode_table::ROOT;
use super::{ZnodeId, ZnodeRef};

impl ZnodeRef<'_> {
    /// Passes up to `count` of the children that clients find in a list to `each`, in any order. The first step is `from` 0.
    /// Returns where to resume, if there may be more.
    pub fn scan_children(self, from: ZnodeId, count: usize, mut each: impl FnMut(ZnodeRef<'_>)) -> Option<ZnodeId> {
        if from == 0 && self.num_children() as usize <= count {
            self.listed_znodes().for_each(|(_, child)| each(child));
            return None;
        }
        // A position among siblings ends with its znode, but the slots of the tree stay.
        let unlisted = self.unlisted_children();
        self.tree.scan(from, count, |znode| {
            if znode.parent_id() == Some(self.id()) && !unlisted.contains(&znode.name()) {
                each(znode);
            }
        })
    }

    /// Like [`scan_children`](Self::scan_children), for this znode and all below it.
    pub fn scan_subtree(self, from: ZnodeId, count: usize, mut each: impl FnMut(ZnodeRef<'_>)) -> Option<ZnodeId> {
        if from == 0 && self.bottom_up().nth(count).is_none() {
            self.bottom_up().for_each(each);
            return None;
        }
        self.tree.scan(from, count, |znode| {
            let mut lineage = successors(Some(znode.id()), |id| self.tree.znode(*id).parent_id());
            if lineage.any(|id| id == self.id()) {
                each(znode);
            }
        })
    }

    /// This znode and all below it, children before their parent.
    pub fn bottom_up(self) -> impl Iterator<Item = Self> {
        let nodes = &self.tree.nodes;
        let first_leaf = move |top| successors(Some(top), |id| nodes.children(*id).next()).last();
        let next = move |id: &ZnodeId| {
            if *id == self.id() {
                return None;
            }
            match nodes.next_sibling(*id) {
                Some(sibling) => first_leaf(sibling),
                None => self.tree.znode(*id).parent_id(),
            }
        };
        successors(first_leaf(self.id()), next).map(move |id| self.tree.znode(id))
    }

    fn parent_id(self) -> Option<ZnodeId> {
        (self.id() != ROOT).then(|| self.tree.nodes.get(self.id()).parent())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AclId, StoredStat, Tree, TreeOptions};

    const PATHS: [&str; 8] = ["/a", "/a/b", "/other", "/a/b/c", "/a/d", "/other/e", "/a/f", "/a/b/g"];

    fn tree() -> Tree {
        let mut tree = Tree::new(TreeOptions { digest: false, ..TreeOptions::default() });
        for path in PATHS {
            let _id = tree.attach(path, None, &StoredStat::at_creation(1, 0), AclId::OPEN);
        }
        tree
    }

    #[test]
    fn children_come_before_their_parent() {
        let paths: Vec<_> = tree().find("/a").unwrap().bottom_up().map(|znode| znode.path()).collect();
        assert_eq!(paths, ["/a/f", "/a/d", "/a/b/g", "/a/b/c", "/a/b", "/a"]);
    }

    #[test]
    fn steps_of_any_size_visit_each_znode_once() {
        let tree = tree();
        let top = tree.find("/a").unwrap();
        for count in 1..10 {
            let (mut children, mut subtree) = (Vec::new(), Vec::new());
            let mut next = Some(0);
            while let Some(from) = next {
                next = top.scan_children(from, count, |child| children.push(child.path()));
            }
            let mut next = Some(0);
            while let Some(from) = next {
                next = top.scan_subtree(from, count, |znode| subtree.push(znode.path()));
            }
            children.sort();
            subtree.sort();
            assert_eq!(children, ["/a/b", "/a/d", "/a/f"]);
            assert_eq!(subtree, ["/a", "/a/b", "/a/b/c", "/a/b/g", "/a/d", "/a/f"]);
        }
    }
}
