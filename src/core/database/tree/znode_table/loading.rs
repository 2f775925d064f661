//! Fills a [`ZnodeTable`] without free slots from a snapshot. Most znodes get their entries in the index later, many at once.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::{NameHash, ROOT, Znode, ZnodeId, ZnodeTable, rehash};
use crate::database::tree::bulk_index::PendingEntries;

/// A znode whose parent has another child of its name.
#[derive(Clone, Copy, Debug)]
pub(in crate::database::tree) struct DuplicateZnode(pub(in crate::database::tree) ZnodeId);

impl ZnodeTable {
    /// Adds a child. Unless `is_needed`, it is found by its name only after [`ZnodeTable::index_pending`].
    pub(in crate::database::tree) fn load(
        &mut self,
        (parent, znode, name): (ZnodeId, Znode, NameHash),
        is_needed: bool,
        pending: &mut PendingEntries,
    ) -> Result<ZnodeId, DuplicateZnode> {
        self.expect(self.len(), pending)?;
        let (hash, id) = (name.below(&self.hasher, parent), self.link(parent, znode));
        if is_needed {
            self.index_once(hash, id)?;
        } else {
            self.index_later(hash, id, pending)?;
        }
        Ok(id)
    }

    /// Makes room in the index for this many znodes in total. A wrong number only costs memory or time.
    #[inline]
    pub(in crate::database::tree) fn expect(
        &mut self,
        znodes: usize,
        pending: &mut PendingEntries,
    ) -> Result<(), DuplicateZnode> {
        if znodes > self.index.capacity() { self.rebuild_index(znodes, pending) } else { Ok(()) }
    }

    /// Builds a larger index, which has at least twice as many places. A hash table that resizes itself would visit the znodes
    /// in its own order, with a cache miss for each.
    #[cold]
    fn rebuild_index(&mut self, znodes: usize, pending: &mut PendingEntries) -> Result<(), DuplicateZnode> {
        // The old index is freed first.
        self.index = HashTable::new();
        self.index = HashTable::with_capacity(znodes);
        pending.clear();
        for id in ROOT + 1..self.end() {
            self.index_later(rehash(&self.znodes, &self.hasher, id), id, pending)?;
        }
        self.index_pending(pending)
    }

    fn index_later(&mut self, hash: u64, id: ZnodeId, pending: &mut PendingEntries) -> Result<(), DuplicateZnode> {
        pending.push(hash, id);
        if pending.are_enough(self.index.num_buckets()) { self.index_pending(pending) } else { Ok(()) }
    }

    /// Adds the pending entries to the index.
    pub(in crate::database::tree) fn index_pending(
        &mut self,
        pending: &mut PendingEntries,
    ) -> Result<(), DuplicateZnode> {
        pending.drain(self.index.num_buckets()).try_for_each(|(hash, id)| self.index_once(hash, id))
    }

    #[inline]
    fn index_once(&mut self, hash: u64, id: ZnodeId) -> Result<(), DuplicateZnode> {
        let Self { index, znodes, hasher, .. } = self;
        let is_same = |&other: &ZnodeId| {
            let [one, other] = [id, other].map(|id| znodes.get(id));
            one.parent == other.parent && one.name_bytes() == other.name_bytes()
        };
        match index.entry(hash, is_same, |&other| rehash(znodes, hasher, other)) {
            Entry::Occupied(_) => Err(DuplicateZnode(id)),
            Entry::Vacant(place) => {
                place.insert(id);
                Ok(())
            }
        }
    }
}
