//! Wakes the event loop when the peer's next deadline is due.
//!
//! A dedicated thread does the waiting. A timer on the event loop's thread would be set again in every iteration of the
//! loop, which costs several system calls each time. The same thread notices when the event loop is late.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::{self, Thread};
use std::time::Duration;

use zkd_core::time::{AtomicOptionInstant, Instant};
use zkd_io::memory::small_thread;
use zkd_io::net::Clock;

/// How often the thread reports that the event loop has not handled the last tick yet.
const LATE_INTERVAL: Duration = Duration::from_millis(50);

/// Sets the deadline for the ticker thread.
pub(crate) struct Ticker {
    /// When the next tick is due; `None` until the event loop has handled the last one.
    due: Arc<AtomicOptionInstant>,
    thread: Thread,
}

impl Ticker {
    /// Starts the thread, which calls `tick` at each deadline, and then `while_late` regularly until it gets the next deadline.
    /// It lives as long as the process.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(
        clock: Arc<dyn Clock>,
        tick: impl Fn() + Send + 'static,
        mut while_late: impl FnMut() + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(AtomicOptionInstant::default());
        let due = Arc::clone(&shared);
        let work = move || {
            loop {
                let Some(at) = due.load(SeqCst) else {
                    thread::park_timeout(LATE_INTERVAL);
                    if due.load(SeqCst).is_none() {
                        while_late();
                    }
                    continue;
                };
                let now = clock.now().instant;
                if now < at {
                    thread::park_timeout(at.since(now).to_duration());
                } else if due.clear_if(at, SeqCst) {
                    tick();
                }
            }
        };
        let thread = small_thread("ticker").spawn(work)?.thread().clone();
        Ok(Self { due: shared, thread })
    }

    /// Replaces the deadline: there will be one tick at `due`, and none before. The thread is woken only for an earlier
    /// deadline; it notices a later one when it wakes up for the old deadline.
    pub(crate) fn tick_at(&self, due: Instant) {
        let previous = self.due.swap(Some(due), SeqCst);
        if previous.is_none_or(|previous| due < previous) {
            self.thread.unpark();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;
    use std::sync::mpsc::channel;

    use zkd_core::time::{Now, WallTime};

    use super::*;

    /// The test sets the time, so that the speed of the machine does not matter.
    #[derive(Default)]
    struct TestClock(AtomicU64);

    impl Clock for TestClock {
        fn now(&self) -> Now {
            Now { instant: Instant::from_millis(self.0.load(SeqCst)), wall: WallTime::UNIX_EPOCH }
        }
    }

    #[test]
    fn one_tick_comes_at_the_last_deadline_that_was_set() {
        let clock = Arc::new(TestClock::default());
        let (tick, ticks) = channel();
        let ticking = Arc::clone(&clock);
        let tick = move || tick.send(ticking.now().instant.as_millis()).unwrap_or_default();
        let ticker = Ticker::start(Arc::<TestClock>::clone(&clock), tick, || ()).expect("a thread");
        ticker.tick_at(Instant::from_millis(60_000));
        ticker.tick_at(Instant::from_millis(20));
        ticker.tick_at(Instant::from_millis(40));
        clock.0.store(30, SeqCst);
        thread::yield_now();
        clock.0.store(40, SeqCst);
        assert_eq!(ticks.recv(), Ok(40));
        ticker.tick_at(Instant::ORIGIN);
        assert_eq!(ticks.recv(), Ok(40), "a deadline in the past is due at once");
        assert!(ticks.try_recv().is_err(), "replaced deadlines cause no tick");
    }
}
