//! The request throttle: if too many requests are in flight, a connection holds back its next one until others complete.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{Ordering, Ordering::Relaxed, fence};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use super::Throttles;
use crate::metrics::{AdvancedSummary, Counter};

impl Throttles {
    /// Whether one more request may be processed.
    pub(in crate::net) fn has_room(&self) -> bool {
        let requests_max = self.requests_max.load(Relaxed);
        requests_max <= 0 || self.statistics.outstanding.load(Relaxed) < requests_max
    }

    /// Wakes as many stalled connections as there is room for, those that wait longest first. The event loop calls this after it
    /// has answered requests.
    pub fn wake_stalled(&self) {
        // Pairs with the fence in `wait`: either this thread sees the waiting connection, or that connection sees the room.
        fence(Ordering::SeqCst);
        if !self.has_stalled.load(Relaxed) {
            return;
        }
        let room = self.requests_max.load(Relaxed) - self.statistics.outstanding.load(Relaxed);
        let mut stalled = self.stalled.lock();
        for _ in 0..room.max(0) {
            let Some((_, waker)) = stalled.pop_first() else { break };
            waker.wake();
        }
        self.has_stalled.store(!stalled.is_empty(), Relaxed);
    }

    pub(super) fn wait(&self, place: u64, waker: &Waker) {
        let mut stalled = self.stalled.lock();
        stalled.insert(place, waker.clone());
        self.has_stalled.store(true, Relaxed);
        fence(Ordering::SeqCst);
    }

    /// A connection no longer waits. If it leaves room, the next one is woken.
    pub(super) fn stop_waiting(&self, place: u64) {
        self.stalled.lock().remove(&place);
        self.wake_stalled();
    }

    /// Whether the number of requests in flight is limited (`request_throttle_max_requests`).
    #[must_use]
    pub fn limits_requests(&self) -> bool {
        self.requests_max.load(Relaxed) > 0
    }

    /// Records how long a request was stalled.
    pub(in crate::net) fn waited(&self, waited_ms: u64) {
        if self.limits_requests() {
            self.metrics.observe(AdvancedSummary::request_throttle_queue_time_ms, waited_ms);
        }
    }
}

/// A connection whose requests wait for room.
#[derive(Debug)]
pub(in crate::net) struct Stall {
    throttles: Arc<Throttles>,
    place: u64,
    sleep: Pin<Box<Sleep>>,
    /// When the wait began, steady clock, ms.
    pub(in crate::net) since_ms: u64,
    /// Whether the client has disconnected since then.
    pub(in crate::net) client_is_gone: bool,
}

impl Stall {
    pub(in crate::net) fn new(throttles: &Arc<Throttles>, now_ms: u64) -> Box<Self> {
        throttles.metrics.count(Counter::request_throttle_wait_count, 1);
        Box::new(Self {
            place: throttles.next_place.fetch_add(1, Relaxed),
            sleep: Box::pin(sleep(Duration::from_millis(throttles.requests.get().stall_ms))),
            throttles: Arc::clone(throttles),
            since_ms: now_ms,
            client_is_gone: false,
        })
    }

    /// Ready when there is room.
    pub(in crate::net) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.throttles.has_room() {
                return Poll::Ready(());
            }
            self.throttles.wait(self.place, cx.waker());
            if self.throttles.has_room() {
                return Poll::Ready(());
            }
            ready!(self.sleep.as_mut().poll(cx));
            self.throttles.metrics.count(Counter::request_throttle_wait_count, 1);
            self.sleep = Box::pin(sleep(Duration::from_millis(self.throttles.requests.get().stall_ms)));
        }
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        self.throttles.stop_waiting(self.place);
    }
}
