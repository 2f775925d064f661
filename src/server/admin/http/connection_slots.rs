//! Limits the number of connections to an HTTP port. If all slots are taken, the server closes the connection that has been
//! idle for longest. So idle connections cannot block the port.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::unsent_responses::UnsentResponses;

/// The maximum number of connections.
const CONNECTIONS_MAX: usize = 64;

/// The slots of one port.
#[derive(Debug, Default)]
pub(super) struct ConnectionSlots {
    state: Mutex<SlotState>,
    /// Notified when a connection has ended.
    freed: Notify,
    unsent: Arc<UnsentResponses>,
}

#[derive(Debug, Default)]
struct SlotState {
    count: usize,
    /// Whether a connection was told to close and has not ended yet.
    is_closing: bool,
    next: u64,
    /// The idle connections, that is, those without a current request. The one that has been idle for longest is first.
    idle: BTreeMap<u64, Arc<CloseSignal>>,
}

/// Tells a connection to close.
#[derive(Debug, Default)]
struct CloseSignal {
    is_set: AtomicBool,
    notify: Notify,
}

impl SlotState {
    /// Adds an idle connection, and returns its key in `idle`.
    fn add_idle(&mut self, close_signal: &Arc<CloseSignal>) -> u64 {
        self.next += 1;
        self.idle.insert(self.next, Arc::clone(close_signal));
        self.next
    }
}

impl ConnectionSlots {
    /// Takes a slot for a new connection. This waits while all other connections are busy with requests; otherwise it closes an
    /// idle one.
    pub(super) async fn take(self: &Arc<Self>) -> Arc<ConnectionSlot> {
        loop {
            if let Some(slot) = self.try_take() {
                return slot;
            }
            self.freed.notified().await;
        }
    }

    fn try_take(self: &Arc<Self>) -> Option<Arc<ConnectionSlot>> {
        let mut state = self.state.lock();
        if state.count < CONNECTIONS_MAX {
            state.count += 1;
            let close_signal = Arc::<CloseSignal>::default();
            let number = state.add_idle(&close_signal).into();
            return Some(Arc::new(ConnectionSlot { slots: Arc::clone(self), close_signal, number }));
        }
        if !state.is_closing
            && let Some((_, close_signal)) = state.idle.pop_first()
        {
            state.is_closing = true;
            close_signal.is_set.store(true, Relaxed);
            close_signal.notify.notify_one();
        }
        None
    }
}

/// The slot of one connection.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    close_signal: Arc<CloseSignal>,
    /// The latest key of the connection in `idle`.
    number: AtomicU64,
}

impl ConnectionSlot {
    /// Returns when the connection must close, because another one needs the slot.
    pub(super) async fn must_close(&self) {
        self.close_signal.notify.notified().await;
    }

    /// The large responses of all connections of the port.
    pub(super) fn unsent_responses(&self) -> Arc<UnsentResponses> {
        Arc::clone(&self.slots.unsent)
    }

    /// Marks the connection as busy with a request until the result is dropped.
    pub(super) fn mark_busy(self: &Arc<Self>) -> BusySlot {
        self.slots.state.lock().idle.remove(&self.number.load(Relaxed));
        BusySlot(Arc::clone(self))
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        {
            let mut state = self.slots.state.lock();
            state.count -= 1;
            state.idle.remove(&self.number.load(Relaxed));
            state.is_closing &= !self.close_signal.is_set.load(Relaxed);
        }
        self.slots.freed.notify_one();
    }
}

/// While this exists, the connection is busy, and is not closed for another one.
#[derive(Debug)]
pub(super) struct BusySlot(Arc<ConnectionSlot>);

impl Drop for BusySlot {
    fn drop(&mut self) {
        let number = self.0.slots.state.lock().add_idle(&self.0.close_signal);
        self.0.number.store(number, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn must_close(slot: &ConnectionSlot) -> bool {
        slot.close_signal.is_set.load(Relaxed)
    }

    #[test]
    fn the_connection_that_is_idle_for_longest_is_closed() {
        let slots = Arc::<ConnectionSlots>::default();
        let mut taken: Vec<_> = (0..CONNECTIONS_MAX).map(|_| slots.try_take().expect("room")).collect();
        let busy = taken[0].mark_busy();
        drop(taken[1].mark_busy());
        assert!(slots.try_take().is_none() && slots.try_take().is_none());
        let leaving: Vec<_> = (0..CONNECTIONS_MAX).filter(|at| must_close(&taken[*at])).collect();
        assert_eq!(leaving, [2], "the first is busy, the second was busy just now, and one free slot is enough");
        drop(taken.remove(2));
        taken.push(slots.try_take().expect("room again"));
        assert!(slots.try_take().is_none());
        assert!(must_close(&taken[2]) && !must_close(&taken[0]));
        drop(busy);
        assert!(!must_close(&taken[0]));
    }

    #[test]
    fn a_connection_that_was_told_to_close_loses_its_slot_despite_a_new_request() {
        let slots = Arc::<ConnectionSlots>::default();
        let mut taken: Vec<_> = (0..CONNECTIONS_MAX).map(|_| slots.try_take().expect("room")).collect();
        assert!(slots.try_take().is_none());
        drop(taken[0].mark_busy());
        drop(taken.remove(0));
        taken.push(slots.try_take().expect("it has closed"));
        assert!(slots.try_take().is_none());
        assert!(must_close(&taken[0]), "the next one is told to close as well");
    }
}
