//! A map from dense numbers to a few bits each.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

/// Maps numbers to values of `BITS` bits. A number whose value is 0 is not in the map.
///
/// Neighbouring numbers share one word of a hash table. When many clients watch the same paths, the tables are therefore small
/// enough for the processor's cache.
#[derive(Debug)]
pub(super) enum PackedMap<const BITS: u32> {
    /// Needs no allocation. The map is empty if the word is 0.
    One {
        index: u32,
        word: u32,
    },
    Many(Box<Words>),
}

#[derive(Debug)]
pub(super) struct Words {
    /// No word is 0.
    by_index: HashMap<u32, u32, FixedState>,
    /// How many numbers they have.
    len: usize,
}

impl<const BITS: u32> Default for PackedMap<BITS> {
    fn default() -> Self {
        Self::One { index: 0, word: 0 }
    }
}

impl<const BITS: u32> PackedMap<BITS> {
    const PER_WORD: u32 = u32::BITS / BITS;
    const MASK: u32 = (1 << BITS) - 1;

    pub(super) fn get(&self, number: u32) -> u8 {
        let (wanted, shift) = Self::locate(number);
        let word = match self {
            Self::One { index, word } if *index == wanted => *word,
            Self::One { .. } => 0,
            Self::Many(words) => words.by_index.get(&wanted).copied().unwrap_or(0),
        };
        Self::value(word, shift)
    }

    /// Sets bits in the value of a number. Returns the value before.
    pub(super) fn add(&mut self, number: u32, bits: u8) -> u8 {
        let (wanted, shift) = Self::locate(number);
        let added = u32::from(bits) << shift;
        match self {
            _ if bits == 0 => self.get(number),
            Self::One { index, word } if *index == wanted || *word == 0 => {
                let before = Self::value(*word, shift);
                (*index, *word) = (wanted, *word | added);
                before
            }
            Self::One { index, word } => {
                let by_index = [(*index, *word), (wanted, added)].into_iter().collect();
                *self = Self::Many(Box::new(Words { by_index, len: self.len() + 1 }));
                0
            }
            Self::Many(words) => {
                let word = words.by_index.entry(wanted).or_default();
                let before = Self::value(*word, shift);
                *word |= added;
                words.len += usize::from(before == 0);
                before
            }
        }
    }

    /// Clears bits in the value of a number. Returns the value before.
    pub(super) fn remove(&mut self, number: u32, bits: u8) -> u8 {
        let (wanted, shift) = Self::locate(number);
        let clear = |word: &mut u32| {
            let before = Self::value(*word, shift);
            *word &= !(u32::from(bits) << shift);
            before
        };
        match self {
            Self::One { index, word } if *index == wanted => clear(word),
            Self::One { .. } => 0,
            Self::Many(words) => {
                let Entry::Occupied(mut word) = words.by_index.entry(wanted) else { return 0 };
                let before = clear(word.get_mut());
                if *word.get() == 0 {
                    word.remove();
                }
                words.len -= usize::from(before != 0 && before & !bits == 0);
                if words.len == 0 {
                    *self = Self::default();
                }
                before
            }
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        matches!(self, Self::One { word: 0, .. })
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::One { index, word } => Self::unpack(*index, *word).count(),
            Self::Many(words) => words.len,
        }
    }

    /// The numbers and their values, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u8)> {
        let (one, many) = match self {
            Self::One { index, word } => (Some((index, word)), None),
            Self::Many(words) => (None, Some(&words.by_index)),
        };
        one.into_iter().chain(many.into_iter().flatten()).flat_map(|(index, word)| Self::unpack(*index, *word))
    }

    /// The numbers in ascending order, from a packed copy of the map.
    pub(super) fn sorted_numbers(&self) -> impl Iterator<Item = u32> + use<BITS> {
        self.sorted().map(|(number, _)| number)
    }

    /// The same with their values.
    pub(super) fn sorted(&self) -> impl Iterator<Item = (u32, u8)> + use<BITS> {
        let mut words = match self {
            Self::One { index, word } => vec![(*index, *word)],
            Self::Many(words) => words.by_index.iter().map(|(index, word)| (*index, *word)).collect(),
        };
        words.sort_unstable_by_key(|(index, _)| *index);
        words.into_iter().flat_map(|(index, word)| Self::unpack(index, word))
    }

    /// The index of a number's word, and its first bit there.
    const fn locate(number: u32) -> (u32, u32) {
        (number / Self::PER_WORD, number % Self::PER_WORD * BITS)
    }

    const fn value(word: u32, shift: u32) -> u8 {
        (word >> shift & Self::MASK) as u8
    }

    fn unpack(index: u32, mut word: u32) -> impl Iterator<Item = (u32, u8)> {
        std::iter::from_fn(move || {
            let place = (word != 0).then(|| word.trailing_zeros() / BITS)?;
            let value = Self::value(word, place * BITS);
            word &= !(Self::MASK << (place * BITS));
            Some((index * Self::PER_WORD + place, value))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn compare_with_a_plain_map<const BITS: u32>(seed: u64) {
        let mut random = fastrand::Rng::with_seed(seed);
        let numbers: Vec<_> = (0..random.u32(1..12)).map(|_| random.u32(..70).wrapping_sub(5)).collect();
        let (mut packed, mut plain) = (PackedMap::<BITS>::default(), BTreeMap::<u32, u8>::new());
        for _ in 0..200 {
            let (number, bits) = (numbers[random.usize(..numbers.len())], random.u8(..1 << BITS));
            let value = plain.entry(number).or_default();
            if random.u8(..3) == 0 {
                assert_eq!(packed.add(number, bits), *value, "seed {seed}");
                *value |= bits;
            } else {
                assert_eq!(packed.remove(number, bits), *value, "seed {seed}");
                *value &= !bits;
            }
            plain.retain(|_, value| *value != 0);
            for number in &numbers {
                assert_eq!(packed.get(*number), plain.get(number).copied().unwrap_or(0), "seed {seed}");
            }
            assert_eq!(packed.iter().collect::<BTreeMap<_, _>>(), plain, "seed {seed}");
            assert_eq!((packed.len(), packed.is_empty()), (plain.len(), plain.is_empty()), "seed {seed}");
        }
    }

    #[test]
    fn a_packed_map_has_the_same_content_as_a_plain_one() {
        for seed in 0..100 {
            compare_with_a_plain_map::<1>(seed);
            compare_with_a_plain_map::<3>(seed);
        }
    }
}
