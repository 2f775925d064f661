//! A limited amount of something that connections need, and the queue of those that wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;

use super::write_window::WriteWindow;
use crate::time::{Instant, Millis};

/// A limited amount, of which connections get shares in the order of their arrival.
#[derive(Clone, Debug)]
pub(crate) struct Pool(Arc<Mutex<PoolUse>>);

#[derive(Debug, Default)]
struct PoolUse {
    size: usize,
    used: usize,
    /// The connections that wait, by their place. Places are numbered in the order of arrival.
    queue: BTreeMap<u64, Waiter>,
    last_place: u64,
    /// Adapts `size`, in the pool of writes in flight.
    window: Option<WriteWindow>,
}

/// A connection in the queue of a pool.
#[derive(Debug)]
struct Waiter {
    amount: usize,
    waker: Waker,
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
    /// Nothing: the share waits until it fits.
    Refused,
    /// Its amount, unless the pool is overdrawn already.
    Single,
    /// Its amount, whatever the others have taken.
    Allowed,
}

impl PoolUse {
    /// An unused pool has room for any amount, so that nobody waits forever after the pool has shrunk.
    const fn fits(&self, amount: usize) -> bool {
        self.used == 0 || self.used + amount <= self.size
    }

    /// Grants the shares at the front of the queue that fit now.
    fn grant(&mut self) {
        while self.queue.first_key_value().is_some_and(|(_, first)| self.fits(first.amount))
            && let Some((_, first)) = self.queue.pop_first()
        {
            self.used += first.amount;
            first.waker.wake();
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
        state.queue.insert(place, Waiter { amount, waker: waker.clone() });
        PoolShare { pool: self.clone(), amount, place: Some(place) }
    }

    /// Tells the window how long a flush takes whatever its size.
    pub(crate) fn set_flush_latency(&self, latency: Millis) {
        if let Some(window) = &mut self.0.lock().window {
            window.flush_latency = latency;
        }
    }

    /// Checks the pool, of which all connections together hold or wait for `shared_out`.
    pub(super) fn check_invariants(&self, shared_out: usize) {
        let state = self.0.lock();
        // Only a `PoolShare` changes these amounts, and dropping it gives its own back. So nothing leaks.
        let queued: usize = state.queue.values().map(|waiter| waiter.amount).sum();
        assert_eq!(state.used + queued, shared_out, "[pool] the shares of the connections do not add up");
        // Whatever makes room calls `grant`, so no connection waits needlessly.
        if let Some((_, first)) = state.queue.first_key_value() {
            assert!(!state.fits(first.amount), "[pool] a connection waits although there is room");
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

    /// Whether the share is granted. If it still waits and `overdraft` permits, it leaves the queue and is granted now.
    pub(crate) fn is_granted(&mut self, overdraft: Overdraft) -> bool {
        let Some(place) = self.place else { return true };
        let mut state = self.pool.0.lock();
        if state.queue.contains_key(&place) {
            let may_overdraw = match overdraft {
                Overdraft::Refused => false,
                Overdraft::Single => state.used <= state.size,
                Overdraft::Allowed => true,
            };
            if !may_overdraw {
                return false;
            }
            state.queue.remove(&place);
            state.used += self.amount;
        }
        self.place = None;
        true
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
            state.used += more;
            self.amount += more;
        }
        has_room
    }

    /// Returns what a granted share has beyond `amount`.
    pub(crate) fn shrink_to(&mut self, amount: usize) {
        let returned = self.amount.saturating_sub(amount);
        let mut state = self.pool.0.lock();
        state.used -= returned;
        self.amount -= returned;
        state.grant();
    }

    /// Ends a turn whose writes went to the event loop at `began_at` and are answered now. Their latency resizes the window.
    pub(crate) fn answered(self, began_at: Instant, now: Instant) {
        let PoolUse { size, used, window, .. } = &mut *self.pool.0.lock();
        if let Some(window) = window {
            *size = window.next_size(*size, *used, self.amount, now.since(began_at), now);
        }
    }
}

impl Drop for PoolShare {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        // The pool may have granted the share since the connection last looked.
        let was_waiting = match self.place {
            Some(place) => state.queue.remove(&place).is_some(),
            None => false,
        };
        if !was_waiting {
            state.used -= self.amount;
        }
        state.grant();
    }
}
