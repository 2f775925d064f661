//! Sorts keys without a copy of them all. The caller offers all keys in each of several passes, and gets the next batch.

use std::borrow::Borrow;
use std::collections::BinaryHeap;

/// A batch takes this fraction of the keys' memory, so there are about this many passes.
const PASSES: usize = 16;
const BATCH_BYTES_MIN: usize = 128 << 10;

/// Collects the smallest keys that no earlier batch has had. The keys may differ from pass to pass.
pub(in super::super) struct SortedBatches<K> {
    /// The last key of the previous batch.
    after: Option<K>,
    /// Every offered key from `after` up to the largest one here, each with its size in bytes.
    batch: BinaryHeap<(K, usize)>,
    bytes: usize,
    bytes_max: usize,
    /// Whether this pass has left keys for the next.
    has_overflowed: bool,
    is_done: bool,
}

impl<K: Ord + Clone> SortedBatches<K> {
    const ENTRY_BYTES: usize = size_of::<(K, usize)>();

    /// For about `count` keys, which have `bytes` in all.
    pub(in super::super) fn new(count: usize, bytes: usize) -> Self {
        let bytes_max = ((count * Self::ENTRY_BYTES + bytes) / PASSES).max(BATCH_BYTES_MIN);
        Self { after: None, batch: BinaryHeap::new(), bytes: 0, bytes_max, has_overflowed: false, is_done: false }
    }

    pub(in super::super) const fn needs_pass(&self) -> bool {
        !self.is_done
    }

    pub(in super::super) fn offer<Q: Ord + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let is_later = self.has_overflowed && self.batch.peek().is_some_and(|(largest, _)| key >= largest.borrow());
        if is_later || self.after.as_ref().is_some_and(|after| key <= after.borrow()) {
            return;
        }
        let bytes = Self::ENTRY_BYTES + size_of_val(key);
        self.batch.push((key.to_owned(), bytes));
        self.bytes += bytes;
        while self.bytes > self.bytes_max && self.batch.len() > 1 {
            self.bytes -= self.batch.pop().map_or(0, |(_, bytes)| bytes);
            self.has_overflowed = true;
        }
    }

    /// Returns the batch, sorted.
    pub(in super::super) fn end_pass(&mut self) -> Vec<K> {
        let mut keys: Vec<_> = std::mem::take(&mut self.batch).into_iter().map(|(key, _)| key).collect();
        keys.sort_unstable();
        keys.dedup();
        (self.after, self.bytes) = (keys.last().cloned(), 0);
        self.is_done = !std::mem::take(&mut self.has_overflowed);
        keys
    }
}
