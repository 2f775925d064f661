//! A hash table for values that contain their own id. It stores one pointer for each value and no separate key, which
//! saves memory for data that a server keeps of very many clients (docs/internals/design.md, "Speed and memory").

use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// A value that an [`IdTable`] can contain.
pub trait HasId {
    /// The type of the id.
    type Id: Copy + Eq + Hash;

    /// The id. It must not change.
    fn id(&self) -> Self::Id;
}

impl<T: HasId> HasId for Box<T> {
    type Id = T::Id;

    fn id(&self) -> T::Id {
        (**self).id()
    }
}

impl<T: HasId> HasId for Arc<T> {
    type Id = T::Id;

    fn id(&self) -> T::Id {
        (**self).id()
    }
}

/// A table with at most one value for each id. Servers choose the ids, so clients cannot cause hash collisions.
#[derive(Debug)]
pub struct IdTable<T>(HashTable<T>);

impl<T> Default for IdTable<T> {
    fn default() -> Self {
        Self(HashTable::new())
    }
}

fn hash(id: impl Hash) -> u64 {
    FixedState::default().hash_one(id)
}

impl<T: HasId> IdTable<T> {
    /// The value with this id.
    #[must_use]
    pub fn get(&self, id: T::Id) -> Option<&T> {
        self.0.find(hash(id), |value| value.id() == id)
    }

    /// The value with this id, mutable.
    pub fn get_mut(&mut self, id: T::Id) -> Option<&mut T> {
        self.0.find_mut(hash(id), |value| value.id() == id)
    }

    /// Whether there is a value with this id.
    #[must_use]
    pub fn contains(&self, id: T::Id) -> bool {
        self.get(id).is_some()
    }

    /// Adds a value. It replaces the value with the same id.
    pub fn insert(&mut self, value: T) {
        let id = value.id();
        match self.0.entry(hash(id), |value| value.id() == id, |value| hash(value.id())) {
            Entry::Occupied(mut there) => *there.get_mut() = value,
            Entry::Vacant(place) => drop(place.insert(value)),
        }
    }

    /// The value with this id. If there is none, `make` creates it.
    pub fn get_or_insert_with(&mut self, id: T::Id, make: impl FnOnce() -> T) -> &mut T {
        match self.0.entry(hash(id), |value| value.id() == id, |value| hash(value.id())) {
            Entry::Occupied(there) => there.into_mut(),
            Entry::Vacant(place) => place.insert(make()).into_mut(),
        }
    }

    /// Removes the value with this id.
    pub fn remove(&mut self, id: T::Id) -> Option<T> {
        let there = self.0.find_entry(hash(id), |value| value.id() == id).ok()?;
        Some(there.remove().0)
    }

    /// All values, in an arbitrary order. The same sequence of calls always gives the same order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &T> {
        self.0.iter()
    }

    /// Removes all values.
    pub fn take_all(&mut self) -> impl Iterator<Item = T> {
        std::mem::take(&mut self.0).into_iter()
    }

    /// The number of values.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the table is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl HasId for (u64, char) {
        type Id = u64;

        fn id(&self) -> u64 {
            self.0
        }
    }

    #[test]
    fn a_table_has_one_value_for_each_id() {
        let mut table = IdTable::default();
        for id in 0..1000 {
            table.insert(Box::new((id, 'a')));
        }
        table.insert(Box::new((7, 'b')));
        assert_eq!((table.len(), table.get(7).map(|value| value.1)), (1000, Some('b')));
        assert_eq!(table.remove(7).map(|value| value.1), Some('b'));
        assert!(table.remove(7).is_none() && !table.contains(7) && table.contains(8));
        if let Some(value) = table.get_mut(8) {
            value.1 = 'c';
        }
        let mut rest: Vec<_> = table.iter().map(|value| value.0).collect();
        rest.sort_unstable();
        assert_eq!((rest.len(), rest[7], table.get(8).map(|value| value.1)), (999, 8, Some('c')));
        assert_eq!((table.take_all().count(), table.is_empty()), (999, true));
    }
}
