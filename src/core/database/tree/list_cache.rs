//! Decides which znodes keep their [`EncodedChildren`]: those whose children are listed often enough to repay it, and those with so many that
//! sorting them at once would delay other clients.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use super::child_list::EncodedChildren;
use super::java_order::{child_mask, each_child};
use super::znode_table::{ZnodeId, ZnodeTable};
use super::{Tree, ZnodeRef};
use crate::wire::jute::JuteWrite;
use crate::wire::proto::Stat;

/// Fewer children are sorted for each request.
const CHILDREN_MIN: u32 = 32;
/// Sorting more children takes several milliseconds.
const SORTED_AT_ONCE_MAX: u32 = 50_000;
/// Making a list costs about as much as sorting the names this many times.
const MISSES_MAX: u32 = 3;
/// By how much a list grows in one step, bytes. That takes a few milliseconds.
const STEP_BYTES: usize = 512 << 10;
/// A list is dropped if it is not read during this many calls of [`Tree::age_lists`].
const IDLE_MAX: u32 = 60;

#[derive(Debug, Default)]
pub(super) struct ListCache {
    parents: BTreeMap<ZnodeId, ListedParent>,
    bytes: usize,
}

/// All counts are since the list was last read or extended.
#[derive(Debug, Default)]
struct ListedParent {
    list: Option<EncodedChildren>,
    misses: AtomicU32,
    changes: AtomicU32,
    idle: AtomicU32,
    /// Its list was lopsided or too large. It gets no other until this entry is dropped.
    is_unfit: bool,
}

impl ListedParent {
    fn memory_bytes(&self) -> usize {
        2 * size_of::<Self>() + self.list.as_ref().map_or(0, |list| list.memory_bytes)
    }

    fn note_use(&self) {
        [&self.misses, &self.changes, &self.idle].into_iter().for_each(|count| count.store(0, Relaxed));
    }
}

/// How far the list of a znode's children is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListState {
    /// A response is copied from it.
    Ready,
    /// It needs more calls of [`Tree::prepare_list`].
    Growing,
    /// The names are sorted for each response.
    Absent,
}

impl ListCache {
    /// A znode was just added, or is about to be removed.
    #[inline]
    pub(super) fn follow(&mut self, nodes: &ZnodeTable, id: ZnodeId, is_added: bool) {
        if !self.parents.is_empty() {
            self.update(nodes, id, is_added);
        }
    }

    fn update(&mut self, nodes: &ZnodeTable, id: ZnodeId, is_added: bool) {
        let parent_id = nodes.get(id).parent();
        let Some(parent) = self.parents.get_mut(&parent_id) else { return };
        self.bytes -= parent.memory_bytes();
        match &mut parent.list {
            Some(list) if is_added => drop(list.insert(nodes, id, true)),
            Some(list) => list.remove(nodes, id),
            None => {}
        }
        *parent.changes.get_mut() += 1;
        // Then the changes cost more than sorting would. This also drops the entry before its znode can be deleted.
        let is_idle = *parent.changes.get_mut() > nodes.num_children(parent_id) / 4;
        if is_idle || parent.list.as_ref().is_some_and(|list| list.is_lopsided) {
            self.parents.remove(&parent_id);
        } else {
            self.bytes += parent.memory_bytes();
        }
    }

    fn prepare(&mut self, nodes: &ZnodeTable, id: ZnodeId, bytes_max: usize) -> ListState {
        let others = self.bytes - self.parents.get(&id).map_or(0, ListedParent::memory_bytes);
        let (count, room) = (nodes.num_children(id), bytes_max.saturating_sub(others));
        if EncodedChildren::expected_bytes(nodes, id) > room {
            return ListState::Absent;
        }
        let parent = self.parents.entry(id).or_default();
        // A list with another mask is kept at first, because the number of children may swing back.
        let mut has_list = parent.list.as_ref().is_some_and(|list| list.mask == child_mask(count));
        if !has_list && !parent.is_unfit {
            *parent.changes.get_mut() = 0;
            if parent.misses.fetch_add(1, Relaxed) >= MISSES_MAX || count > SORTED_AT_ONCE_MAX {
                (parent.list, has_list) = (Some(EncodedChildren::new(nodes, id)), true);
            }
        }
        let mut state = ListState::Absent;
        if let Some(list) = parent.list.as_mut().filter(|_| has_list) {
            list.extend(nodes, STEP_BYTES);
            state = if list.unlisted.is_none() { ListState::Ready } else { ListState::Growing };
            if list.is_lopsided || parent.memory_bytes() > room {
                (parent.list, parent.is_unfit, state) = (None, true, ListState::Absent);
            }
            parent.note_use();
        }
        self.bytes = others + parent.memory_bytes();
        state
    }
}

impl Tree {
    fn with_list<T>(&self, id: ZnodeId, read: impl FnOnce(&EncodedChildren) -> T) -> Option<T> {
        let count = Some(self.nodes.num_children(id)).filter(|count| *count >= CHILDREN_MIN)?;
        let cache = self.lists.read();
        let parent = cache.parents.get(&id)?;
        let list = parent.list.as_ref().filter(|list| list.is_current(count))?;
        parent.note_use();
        Some(read(list))
    }

    /// A client asks for the children of this znode. Works on their list for a moment, if all lists fit into `bytes_max`.
    pub fn prepare_list(&self, id: ZnodeId, bytes_max: impl FnOnce() -> usize) -> ListState {
        if self.nodes.num_children(id) < CHILDREN_MIN {
            return ListState::Absent;
        }
        let ready = self.with_list(id, |_| ListState::Ready);
        ready.unwrap_or_else(|| self.lists.write().prepare(&self.nodes, id, bytes_max()))
    }

    /// The znode at `path`, if listing its children at once would delay other clients.
    #[must_use]
    pub fn find_long_list(&self, path: &str) -> Option<ZnodeRef<'_>> {
        let znode = (self.len() > SORTED_AT_ONCE_MAX as usize).then(|| self.find(path))?;
        znode.filter(|znode| znode.num_children() > SORTED_AT_ONCE_MAX)
    }

    /// Drops the lists that are idle or do not fit into `bytes_max`. It is to be called once a second.
    pub fn age_lists(&self, bytes_max: usize) {
        let ListCache { parents, bytes } = &mut *self.lists.write();
        parents.retain(|_, parent| {
            let stays = parent.idle.fetch_add(1, Relaxed) < IDLE_MAX && *bytes <= bytes_max;
            *bytes -= if stays { 0 } else { parent.memory_bytes() };
            stays
        });
    }

    /// The memory of all lists, bytes.
    #[must_use]
    pub fn list_bytes(&self) -> usize {
        self.lists.read().bytes
    }

    pub(super) fn child_name_bytes(&self, id: ZnodeId) -> usize {
        let sum = || self.nodes.children(id).map(|child| self.nodes.get(child).name_bytes().len()).sum();
        self.with_list(id, |list| list.name_bytes).unwrap_or_else(sum)
    }

    pub(super) fn put_children(&self, id: ZnodeId, out: &mut Vec<u8>) -> usize {
        let count = self.nodes.num_children(id) as usize;
        out.length(count);
        let start = out.len();
        let copied = self.with_list(id, |list| {
            out.reserve(list.name_bytes + 4 * count + Stat::ENCODED_BYTES);
            list.encode(out);
        });
        if copied.is_none() {
            // A buffer that grew with so many names could take twice their memory.
            if count > SORTED_AT_ONCE_MAX as usize {
                out.reserve(self.child_name_bytes(id) + 4 * count + Stat::ENCODED_BYTES);
            }
            each_child(&self.nodes, id, |name| out.buffer(Some(name)));
        }
        out.len() - start - 4 * count
    }
}

#[cfg(test)]
mod tests {
    use super::super::znode_table::ROOT;
    use super::super::{AclId, StoredStat, TreeOptions};
    use super::*;

    fn toggle(tree: &mut Tree, path: &str, czxid: i64) {
        match tree.nodes.find(path) {
            Some(id) => tree.detach(path, id),
            None => drop(tree.attach(path, None, &StoredStat::at_creation(czxid, 0), AclId::OPEN)),
        }
    }

    fn tree_of(paths: impl Iterator<Item = String>) -> Tree {
        let mut tree = Tree::new(TreeOptions { digest: false, ..TreeOptions::default() });
        paths.for_each(|path| toggle(&mut tree, &path, 1));
        tree
    }

    fn list(tree: &Tree, bytes_max: usize) -> ListState {
        let (state, mut listed, mut sorted) = (tree.prepare_list(ROOT, || bytes_max), Vec::new(), Vec::new());
        assert_eq!(tree.put_children(ROOT, &mut listed), tree.child_name_bytes(ROOT));
        each_child(&tree.nodes, ROOT, |name| sorted.buffer(Some(name)));
        assert!(listed[4..] == sorted && tree.list_bytes() <= bytes_max);
        state
    }

    #[test]
    fn the_order_stays_while_the_number_of_children_swings_around_a_resize() {
        let (mut tree, mut random, mut hits) = (tree_of([].into_iter()), fastrand::Rng::with_seed(1), 0);
        for _ in 0..3000 {
            toggle(&mut tree, &format!("/ü{}", random.u32(..190)), random.i64(0..5));
            hits += usize::from(list(&tree, 1 << 20) == ListState::Ready);
        }
        assert!(hits > 2400, "{hits}");
        (0..=IDLE_MAX).for_each(|_| tree.age_lists(1 << 20));
        assert_eq!(tree.list_bytes(), 0);
    }

    #[test]
    fn children_come_and_go_while_a_long_list_grows() {
        let mut tree = tree_of((0..SORTED_AT_ONCE_MAX + 100).map(|number| format!("/n{number}")));
        let mut steps = 0;
        while list(&tree, 8 << 20) == ListState::Growing {
            steps += 1;
            let next = tree.lists.read().parents[&ROOT].list.as_ref().unwrap().unlisted.unwrap();
            for path in [tree.nodes.path(next), format!("/n{steps}"), format!("/n5000{steps}"), format!("/new{steps}")]
            {
                toggle(&mut tree, &path, 2);
            }
        }
        assert!(steps > 1 && list(&tree, 8 << 20) == ListState::Ready, "{steps}");
        tree.age_lists(1 << 20);
        assert_eq!(list(&tree, 1 << 20), ListState::Absent);
    }

    #[test]
    fn names_with_equal_hashes_get_no_list() {
        let name = |number: u32| (0..11).map(|bit| ["Aa", "BB"][(number >> bit & 1) as usize]).collect::<String>();
        let tree = tree_of((0..2048).map(|number| format!("/{}", name(number))));
        assert!((0..10).all(|_| list(&tree, 1 << 20) == ListState::Absent));
    }
}
