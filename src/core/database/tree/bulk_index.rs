//! Adds many znodes to the index of a [`ZnodeTable`](super::znode_table::ZnodeTable) at once, while a snapshot is loaded.
//!
//! The index of a large tree is far larger than the CPU's caches, and consecutive znodes have entries all over it. Adding them one
//! by one costs two misses of the cache and of the TLB for each, which is more than all other work on a znode. So the entries are
//! collected, and added in the order of their places in the index.

use super::znode_table::ZnodeId;

/// The index is divided into 2 to the power of this many regions. Within a region the order does not matter.
const REGION_BITS: u32 = 10;
/// Fewer entries are not worth sorting.
const SORTED_MIN: usize = 4096;
/// Entries are collected until there is one for this many places of the index. That takes 2 bytes for each place.
const PLACES_PER_ENTRY: usize = 16;

/// The hash and the slot of each znode that is in the table, but not yet in its index.
#[derive(Debug, Default)]
pub(super) struct PendingEntries {
    entries: Vec<(u64, ZnodeId)>,
    sorted: Vec<(u64, ZnodeId)>,
}

impl PendingEntries {
    pub(super) fn push(&mut self, hash: u64, id: ZnodeId) {
        self.entries.push((hash, id));
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether it is time to add the entries to an index with this many places.
    pub(super) fn are_enough(&self, places: usize) -> bool {
        self.entries.len() >= SORTED_MIN.max(places / PLACES_PER_ENTRY)
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Removes all entries, ordered for an index with this many places, a power of two. The low bits of a hash select its place in
    /// a `HashTable`; only the speed depends on that.
    pub(super) fn drain(&mut self, places: usize) -> impl Iterator<Item = (u64, ZnodeId)> {
        if self.entries.len() < SORTED_MIN {
            return self.entries.drain(..);
        }
        let shift = places.ilog2().saturating_sub(REGION_BITS);
        let region = |hash: u64| (hash >> shift) as usize % (1 << REGION_BITS);
        let mut next = vec![0_usize; 1 << REGION_BITS];
        self.entries.iter().for_each(|(hash, _)| next[region(*hash)] += 1);
        let mut start = 0;
        for count in &mut next {
            start += std::mem::replace(count, start);
        }
        self.sorted.resize(self.entries.len(), (0, 0));
        for (hash, id) in self.entries.drain(..) {
            let place = &mut next[region(hash)];
            self.sorted[*place] = (hash, id);
            *place += 1;
        }
        self.sorted.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_comes_out_once_in_the_order_of_the_regions() {
        let (mut pending, mut random, places) = (PendingEntries::default(), fastrand::Rng::with_seed(1), 1 << 20);
        let entries: Vec<_> = (0..2 * SORTED_MIN as ZnodeId).map(|id| (random.u64(..), id)).collect();
        entries.iter().for_each(|&(hash, id)| pending.push(hash, id));
        let mut drained: Vec<_> = pending.drain(places).collect();
        assert!(drained.is_sorted_by_key(|(hash, _)| (*hash as usize % places) >> (20 - REGION_BITS)));
        drained.sort_by_key(|(_, id)| *id);
        assert!(drained == entries && pending.is_empty());
    }
}
