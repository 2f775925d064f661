//! Wakes the event loop when the peer's next deadline is due.
//!
//! A dedicated thread does the waiting. A timer on the event loop's thread would be set again in every turn of the event loop's
//! loop, which costs several system calls each time. The same thread notices when the event loop is late.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread::{self, Thread};
use std::time::Duration;

use crate::net::Clock;

/// Means that there is no deadline.
const NEVER: u64 = u64::MAX;
/// How often the thread reports that the event loop has not handled the last tick yet.
const LATE_INTERVAL: Duration = Duration::from_millis(50);

/// Sets the deadline for the ticker thread.
pub(super) struct Ticker {
    /// When the next tick is due, steady clock, ms.
    due_ms: Arc<AtomicU64>,
    thread: Thread,
}

impl Ticker {
    /// Starts the thread, which calls `tick` at each deadline, and then `while_late` regularly until it gets the next deadline.
    /// It lives as long as the process.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(super) fn start(
        clock: Arc<dyn Clock>,
        tick: impl Fn() + Send + 'static,
        mut while_late: impl FnMut() + Send + 'static,
    ) -> io::Result<Self> {
        let due_ms = Arc::new(AtomicU64::new(NEVER));
        let due = Arc::clone(&due_ms);
        let work = move || {
            loop {
                let at = due.load(SeqCst);
                let now = clock.now().steady_ms;
                if at == NEVER {
                    thread::park_timeout(LATE_INTERVAL);
                    if due.load(SeqCst) == NEVER {
                        while_late();
                    }
                } else if now < at {
                    thread::park_timeout(Duration::from_millis(at - now));
                } else if due.compare_exchange(at, NEVER, SeqCst, SeqCst).is_ok() {
                    tick();
                }
            }
        };
        let thread = thread::Builder::new().name("ticker".to_owned()).spawn(work)?.thread().clone();
        Ok(Self { due_ms, thread })
    }

    /// Replaces the deadline: there will be one tick at `due_ms`, and none before. The thread is woken only for an earlier
    /// deadline; it notices a later one when it wakes up for the old deadline.
    pub(super) fn tick_at(&self, due_ms: u64) {
        if due_ms < self.due_ms.swap(due_ms, SeqCst) {
            self.thread.unpark();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;
    use crate::wire::ids::Now;

    /// The test sets the time, so that the speed of the machine does not matter.
    #[derive(Default)]
    struct TestClock(AtomicU64);

    impl Clock for TestClock {
        fn now(&self) -> Now {
            Now { steady_ms: self.0.load(SeqCst), wall_ms: 0 }
        }
    }

    #[test]
    fn one_tick_comes_at_the_last_deadline_that_was_set() {
        let clock = Arc::new(TestClock::default());
        let (tick, ticks) = channel();
        let ticking = Arc::clone(&clock);
        let tick = move || tick.send(ticking.now().steady_ms).unwrap_or_default();
        let ticker = Ticker::start(Arc::<TestClock>::clone(&clock), tick, || ()).expect("a thread");
        ticker.tick_at(60_000);
        ticker.tick_at(20);
        ticker.tick_at(40);
        clock.0.store(30, SeqCst);
        thread::yield_now();
        clock.0.store(40, SeqCst);
        assert_eq!(ticks.recv(), Ok(40));
        ticker.tick_at(0);
        assert_eq!(ticks.recv(), Ok(40), "a deadline in the past is due at once");
        assert!(ticks.try_recv().is_err(), "replaced deadlines cause no tick");
    }
}
