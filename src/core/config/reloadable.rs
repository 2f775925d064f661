//! A value that a reload of the configuration replaces while other threads use it.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::RwLock;

/// A shared value that can be replaced as a whole.
#[derive(Debug)]
pub struct Reloadable<T>(RwLock<CurrentValue<T>>);

/// The value of a [`Reloadable`] at one time. Code that runs for every request keeps one, and calls [`Reloadable::refresh`].
#[derive(Debug)]
pub struct CurrentValue<T>(Arc<ValueVersion<T>>);

#[derive(Debug)]
struct ValueVersion<T> {
    value: T,
    is_replaced: AtomicBool,
}

impl<T> Reloadable<T> {
    /// Begins with `value`.
    pub fn new(value: T) -> Self {
        Self(RwLock::new(CurrentValue::new(value)))
    }

    /// The value now.
    pub fn get(&self) -> CurrentValue<T> {
        CurrentValue(Arc::clone(&self.0.read().0))
    }

    /// Replaces the value.
    pub fn set(&self, value: T) {
        let old = std::mem::replace(&mut *self.0.write(), CurrentValue::new(value));
        old.0.is_replaced.store(true, Relaxed);
    }

    /// Brings `kept` up to date. Unless the value was replaced, that takes one load and no lock.
    #[inline]
    pub fn refresh(&self, kept: &mut CurrentValue<T>) {
        if kept.0.is_replaced.load(Relaxed) {
            *kept = self.get();
        }
    }
}

impl<T> CurrentValue<T> {
    fn new(value: T) -> Self {
        Self(Arc::new(ValueVersion { value, is_replaced: AtomicBool::new(false) }))
    }
}

impl<T> Deref for CurrentValue<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_value_changes_only_when_it_is_refreshed() {
        let shared = Reloadable::new(1);
        let mut kept = shared.get();
        shared.set(2);
        shared.set(3);
        assert_eq!((*kept, *shared.get()), (1, 3));
        shared.refresh(&mut kept);
        assert_eq!(*kept, 3);
    }
}
