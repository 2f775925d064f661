//! Finds the entries of a log of changes that are below a path, without looking at the others.
//!
//! The index is built when a client needs it, and then serves all clients that reconnect. So writes pay nothing for it.

use std::ops::Range;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A change has one entry for each ancestor. Only paths of absurd depth need more.
const ENTRIES_MAX: usize = 1 << 21;

/// Changes are numbered from the start of the server. A key stands for a subtree.
#[derive(Debug, Default)]
pub(super) struct ChangeIndex {
    /// The numbers of the changes that were added.
    covered: Range<u64>,
    /// By key: the changes in that subtree, ascending, counted from the start of `covered`.
    below: HashMap<u64, Vec<u32>, FixedState>,
    entries: usize,
}

impl ChangeIndex {
    /// Frees the index if much of it is about changes that have left the `log`.
    pub(super) fn drop_if_stale(&mut self, log: &Range<u64>) {
        if log.start.saturating_sub(self.covered.start) > (log.end - log.start) / 2 {
            *self = Self::default();
        }
    }

    /// The changes from number `from` on that have `key`, newest first. `None` if the index is full.
    pub(super) fn find<K: Iterator<Item = u64>>(
        &mut self,
        key: u64,
        from: u64,
        log: &Range<u64>,
        keys_of: impl Fn(u64) -> K,
    ) -> Option<impl ExactSizeIterator<Item = u64>> {
        if self.covered.is_empty() || from < self.covered.start {
            // The second time it takes the whole log, so that ever older requests do not each begin again.
            let start = if self.covered.is_empty() { from } else { log.start };
            *self = Self { covered: start..start, ..Self::default() };
        }
        let start = self.covered.start;
        for number in self.covered.end.max(log.start)..log.end {
            for key in keys_of(number).take(ENTRIES_MAX - self.entries) {
                self.below.entry(key).or_default().push((number - start) as u32);
                self.entries += 1;
            }
        }
        self.covered.end = log.end;
        let all = self.below.get(&key).map_or(&[][..], Vec::as_slice);
        let recent = &all[all.partition_point(|offset| start + u64::from(*offset) < from)..];
        (self.entries < ENTRIES_MAX).then(|| recent.iter().rev().map(move |offset| start + u64::from(*offset)))
    }
}
