//! Numbered slots in chunks. Values never move, and a chunk without values gives its memory back: the data limit counts only
//! the znodes that exist, so large znodes may take the place of a million small ones.

use std::collections::BTreeSet;

const CHUNK: usize = 1024;
const WORD: usize = u64::BITS as usize;

/// One bit for each slot of a chunk.
type Bits = [u64; CHUNK / WORD];

/// What slots can hold.
pub(super) trait SlotValue {
    /// The content of a free slot.
    fn vacant() -> Self;
}

#[derive(Debug)]
pub(super) struct Slots<T> {
    /// Each has [`CHUNK`] values, or none if it was released.
    chunks: Vec<Box<[T]>>,
    /// For each chunk, its free slots below `end`.
    free: Vec<Bits>,
    /// The chunks that have such slots.
    with_free: BTreeSet<usize>,
    /// The chunk that became empty last. It is kept, so that a value that comes and goes does not allocate each time.
    spare: Option<usize>,
    /// The number of chunks that are not released.
    allocated: usize,
    end: u32,
    len: usize,
    vacant: T,
}

impl<T: SlotValue> Slots<T> {
    pub(super) fn new() -> Self {
        Self {
            chunks: Vec::new(),
            free: Vec::new(),
            with_free: BTreeSet::new(),
            spare: None,
            allocated: 0,
            end: 0,
            len: 0,
            vacant: T::vacant(),
        }
    }

    /// The number of values.
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// The memory of the free slots in chunks that are not released, bytes.
    pub(super) const fn vacant_bytes(&self) -> usize {
        (self.allocated * CHUNK - self.len) * size_of::<T>()
    }

    /// The number of slots that were ever used.
    pub(super) const fn end(&self) -> u32 {
        self.end
    }

    /// The content of a slot below [`Slots::end`].
    #[inline]
    pub(super) fn get(&self, slot: u32) -> &T {
        self.chunks[slot as usize / CHUNK].get(slot as usize % CHUNK).unwrap_or(&self.vacant)
    }

    /// The value in a slot that is in use.
    #[inline]
    pub(super) fn get_mut(&mut self, slot: u32) -> &mut T {
        &mut self.chunks[slot as usize / CHUNK][slot as usize % CHUNK]
    }

    /// Puts a value into the first free slot from `lowest` on, or into a new slot.
    #[inline]
    pub(super) fn insert(&mut self, lowest: u32, value: T) -> u32 {
        let reused = if self.with_free.is_empty() { None } else { self.take_free(lowest as usize) };
        let slot = reused.unwrap_or(self.end);
        assert_ne!(slot, u32::MAX, "all {slot} slots are in use");
        let chunk = slot as usize / CHUNK;
        if chunk == self.chunks.len() {
            self.chunks.push(Box::default());
            self.free.push(Bits::default());
        }
        if self.chunks[chunk].is_empty() {
            self.chunks[chunk] = (0..CHUNK).map(|_| T::vacant()).collect();
            self.allocated += 1;
        }
        self.end = self.end.max(slot + 1);
        self.len += 1;
        *self.get_mut(slot) = value;
        slot
    }

    fn take_free(&mut self, lowest: usize) -> Option<u32> {
        let slot = self.with_free.range(lowest / CHUNK..).find_map(|&chunk| {
            let words = self.free[chunk].iter().zip((chunk * CHUNK..).step_by(WORD));
            words.filter(|(_, start)| start + WORD > lowest).find_map(|(word, start)| {
                let candidates = word & (u64::MAX << lowest.saturating_sub(start));
                (candidates != 0).then(|| start + candidates.trailing_zeros() as usize)
            })
        })?;
        let free = &mut self.free[slot / CHUNK];
        free[slot % CHUNK / WORD] &= !(1 << (slot % WORD));
        if *free == Bits::default() {
            self.with_free.remove(&(slot / CHUNK));
        }
        Some(slot as u32)
    }

    /// Takes the value out of a slot that is in use.
    pub(super) fn remove(&mut self, slot: u32) -> T {
        let value = std::mem::replace(self.get_mut(slot), T::vacant());
        let (chunk, offset) = (slot as usize / CHUNK, slot as usize % CHUNK);
        self.free[chunk][offset / WORD] |= 1 << (offset % WORD);
        self.with_free.insert(chunk);
        self.len -= 1;
        let is_empty = |chunk: usize| self.free[chunk].iter().all(|word| *word == u64::MAX);
        if is_empty(chunk)
            && let Some(older) = self.spare.replace(chunk).filter(|&older| older != chunk && is_empty(older))
        {
            self.chunks[older] = Box::default();
            self.allocated -= 1;
        }
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl SlotValue for Option<usize> {
        fn vacant() -> Self {
            None
        }
    }

    #[test]
    fn empty_chunks_are_released_except_for_one() {
        let mut slots = Slots::new();
        let all: Vec<_> = (0..10 * CHUNK).map(|value| slots.insert(0, Some(value))).collect();
        for slot in all.into_iter().filter(|slot| *slot != 5000) {
            slots.remove(slot);
        }
        assert_eq!(slots.chunks.iter().filter(|chunk| !chunk.is_empty()).count(), 2);
        assert_eq!(slots.vacant_bytes(), (2 * CHUNK - 1) * size_of::<Option<usize>>());
        assert_eq!((slots.get(5000), slots.get(7)), (&Some(5000), &None));
        assert_eq!((slots.insert(7, Some(1)), slots.get(7)), (7, &Some(1)));
    }

    #[test]
    fn values_stay_and_take_the_first_free_slot_that_is_allowed() {
        let (mut slots, mut random) = (Slots::new(), fastrand::Rng::with_seed(1));
        let (mut expected, mut free) = (Vec::new(), BTreeSet::new());
        for _ in 0..40 {
            let lowest = random.u32(..=slots.end());
            for value in 0..random.usize(..3 * CHUNK) {
                let slot = free.range(lowest..).next().copied().unwrap_or(expected.len() as u32);
                assert_eq!(slots.insert(lowest, Some(value)), slot);
                free.remove(&slot);
                expected.resize(slots.end() as usize, None);
                expected[slot as usize] = Some(value);
            }
            for slot in (random.u32(..=slots.end())..slots.end()).take(random.usize(..5 * CHUNK)) {
                if free.insert(slot) {
                    assert_eq!(slots.remove(slot), expected[slot as usize].take());
                }
            }
            assert!((0..slots.end()).map(|slot| slots.get(slot)).eq(&expected));
            assert_eq!(slots.len(), expected.len() - free.len());
        }
    }
}
