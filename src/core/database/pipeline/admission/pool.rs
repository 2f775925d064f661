//! A limited amount of something that connections need, and the queue of those that wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;

use super::write_window::WriteWindow;
use crate::time::{Instant, Millis};

/// Serves connections in the order of their arrival.
#[derive(Clone, Debug)]
pub(crate) struct Pool(Arc<Mutex<PoolUse>>);

#[derive(Debug, Default)]
struct PoolUse {
    size: usize,
    used: usize,
    /// By place: the amount that a connection waits for, and its task.
    queue: BTreeMap<u64, (usize, Waker)>,
    last_place: u64,
    /// Adapts `size`, in the pool of writes in flight.
    window: Option<WriteWindow>,
}

/// A part of a pool, or a place in its queue. Dropping it gives either up.
#[derive(Debug)]
pub(crate) struct PoolShare {
    pool: Pool,
    pub(crate) amount: usize,
    /// The share is granted once the queue no longer has this place.
    place: Option<u64>,
}

/// What a share may take beyond the size of its pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Overdraft {
    Refused,
    /// Its amount, unless the pool is overdrawn already.
    Single,
    Allowed,
}

impl PoolUse {
    const fn fits(&self, amount: usize) -> bool {
        self.used == 0 || self.used + amount <= self.size
    }

    fn grant(&mut self) {
        while self.queue.first_key_value().is_some_and(|(_, (amount, _))| self.fits(*amount))
            && let Some((_, (amount, waker))) = self.queue.pop_first()
        {
            self.used += amount;
            waker.wake();
        }
    }
}

impl Pool {
    pub(super) fn new(size: usize, window: Option<WriteWindow>) -> Self {
        Self(Arc::new(Mutex::new(PoolUse { size, window, ..PoolUse::default() })))
    }

    pub(super) fn resize(&self, size: usize) {
        let mut state = self.0.lock();
        state.size = size;
        state.grant();
    }

    /// Takes `amount`, or a place in the queue. Then `waker` is woken when the share is granted.
    pub(crate) fn ask(&self, amount: usize, waker: &Waker) -> PoolShare {
        let mut state = self.0.lock();
        let amount = amount.min(state.size);
        if state.queue.is_empty() && state.fits(amount) {
            state.used += amount;
            return PoolShare { pool: self.clone(), amount, place: None };
        }
        state.last_place += 1;
        let place = state.last_place;
        state.queue.insert(place, (amount, waker.clone()));
        PoolShare { pool: self.clone(), amount, place: Some(place) }
    }

    /// Tells the window how long a flush takes whatever its size.
    pub(crate) fn set_flush_latency(&self, latency: Millis) {
        self.0.lock().window.iter_mut().for_each(|window| window.flush_latency = latency);
    }

    /// Checks the pool, of which all connections together hold or wait for `shared_out`.
    pub(super) fn check_invariants(&self, shared_out: usize) {
        let state = self.0.lock();
        // Only a `PoolShare` changes these amounts, and dropping it gives its own back. So nothing leaks.
        let queued: usize = state.queue.values().map(|(amount, _)| amount).sum();
        assert_eq!(state.used + queued, shared_out, "[pool] the shares of the connections do not add up");
        // Whatever makes room calls `grant`, so no connection waits needlessly.
        if let Some((_, (amount, _))) = state.queue.first_key_value() {
            assert!(!state.fits(*amount), "[pool] a connection waits although there is room");
        }
    }

    /// The amount that is granted.
    pub(super) fn used(&self) -> usize {
        self.0.lock().used
    }
}

impl PoolShare {
    pub(super) fn belongs_to(&self, pool: &Pool) -> bool {
        Arc::ptr_eq(&self.pool.0, &pool.0)
    }

    pub(crate) fn is_granted(&mut self, overdraft: Overdraft) -> bool {
        let Some(place) = self.place else { return true };
        let mut state = self.pool.0.lock();
        let overdraws = overdraft == Overdraft::Allowed || overdraft == Overdraft::Single && state.used <= state.size;
        if overdraws && state.queue.remove(&place).is_some() {
            state.used += self.amount;
        }
        self.place.take_if(|place| !state.queue.contains_key(place)).is_some()
    }

    /// Whether other connections wait for the pool.
    pub(crate) fn is_wanted(&self) -> bool {
        !self.pool.0.lock().queue.is_empty()
    }

    /// Adds to a granted share, if the pool then still has as much free as the share had before.
    pub(crate) fn try_grow(&mut self, more: usize) -> bool {
        let mut state = self.pool.0.lock();
        let has_room = state.used + more + self.amount <= state.size;
        if has_room {
            (state.used, self.amount) = (state.used + more, self.amount + more);
        }
        has_room
    }

    /// Returns what a granted share has beyond `amount`.
    pub(crate) fn shrink_to(&mut self, amount: usize) {
        let (mut state, returned) = (self.pool.0.lock(), self.amount.saturating_sub(amount));
        (state.used, self.amount) = (state.used - returned, self.amount - returned);
        state.grant();
    }

    /// The writes of this share, which were passed on at `began_at`, are answered.
    pub(crate) fn answered(self, began_at: Instant, now: Instant) {
        let PoolUse { size, used, window, .. } = &mut *self.pool.0.lock();
        if let Some(window) = window {
            *size = window.next_size((*size, *used), self.amount, now.since(began_at), now);
        }
    }
}

impl Drop for PoolShare {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        if self.place.and_then(|place| state.queue.remove(&place)).is_none() {
            state.used -= self.amount;
        }
        state.grant();
    }
}
