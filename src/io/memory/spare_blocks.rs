//! A few freed large blocks, which all threads share. The allocator calls this, so nothing here allocates.

use std::alloc::Layout;
use std::ptr::with_exposed_provenance_mut;
use std::sync::{Mutex, MutexGuard, PoisonError};

const BLOCKS_MAX: usize = 64;
/// Requests need no larger blocks, and a tree frees its tables too rarely to reuse them.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// The spare blocks. The mutex is the standard library's, because parking_lot's allocates when it is contended.
pub(crate) struct SpareBlocks(Mutex<SpareSlots>);

struct SpareSlots {
    blocks: [Option<SpareBlock>; BLOCKS_MAX],
    bytes: usize,
    bytes_max: usize,
}

#[derive(Clone, Copy)]
struct SpareBlock {
    address: usize,
    layout: Layout,
    /// Whether it was freed after the last [`SpareBlocks::take_unused`].
    is_recent: bool,
}

impl SpareSlots {
    fn take(&mut self, at: usize) -> Option<(*mut u8, Layout)> {
        let SpareBlock { address, layout, .. } = self.blocks[at].take()?;
        self.bytes -= layout.size();
        Some((with_exposed_provenance_mut(address), layout))
    }
}

impl SpareBlocks {
    /// It keeps nothing until it has a [`limit`](Self::limit).
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(SpareSlots { blocks: [None; BLOCKS_MAX], bytes: 0, bytes_max: 0 }))
    }

    fn slots(&self) -> MutexGuard<'_, SpareSlots> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn limit(&self, bytes: usize) {
        self.slots().bytes_max = bytes;
    }

    /// Returns whether there was room for the block.
    pub(crate) fn keep(&self, block: *mut u8, layout: Layout) -> bool {
        let mut slots = self.slots();
        let fits = layout.size() <= BLOCK_BYTES_MAX && slots.bytes + layout.size() <= slots.bytes_max;
        if !fits {
            return false;
        }
        let Some(free) = slots.blocks.iter_mut().find(|slot| slot.is_none()) else { return false };
        *free = Some(SpareBlock { address: block.expose_provenance(), layout, is_recent: true });
        slots.bytes += layout.size();
        true
    }

    /// The block with this alignment whose size is nearest.
    pub(crate) fn take(&self, wanted: Layout) -> Option<(*mut u8, Layout)> {
        let mut slots = self.slots();
        let layouts = slots.blocks.iter().enumerate().filter_map(|(at, slot)| Some((at, slot.as_ref()?.layout)));
        let aligned = layouts.filter(|(_, layout)| layout.align() == wanted.align());
        let (at, _) = aligned.min_by_key(|(_, layout)| layout.size().abs_diff(wanted.size()))?;
        slots.take(at)
    }

    /// Passes on the blocks that were already there at the last call.
    pub(crate) fn take_unused(&self, mut free: impl FnMut(*mut u8, Layout)) {
        let mut slots = self.slots();
        for at in 0..BLOCKS_MAX {
            let Some(spare) = &mut slots.blocks[at] else { continue };
            if spare.is_recent {
                spare.is_recent = false;
            } else if let Some((block, layout)) = slots.take(at) {
                free(block, layout);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_kept_within_the_limit_and_for_one_period() {
        let spare = SpareBlocks::new();
        let layout = |bytes| Layout::from_size_align(bytes, 1).expect("valid");
        spare.limit(1000);
        let keep = |bytes| spare.keep(with_exposed_provenance_mut(bytes), layout(bytes));
        assert_eq!([100, 300, 500, 200].map(keep), [true, true, true, false]);
        assert_eq!(spare.take(Layout::new::<[u64; 40]>()), None, "another alignment");
        assert_eq!(spare.take(layout(320)).map(|(block, layout)| (block.addr(), layout.size())), Some((300, 300)));
        let unused = || {
            let mut sizes = Vec::new();
            spare.take_unused(|_, layout| sizes.push(layout.size()));
            sizes
        };
        assert_eq!(unused(), [0; 0]);
        assert!(keep(400));
        assert_eq!([unused(), unused()], [vec![100, 500], vec![400]]);
        assert!(keep(1000));
    }
}
