//! Runs work on a thread that gives up its processor as soon as another thread wants it (`SCHED_IDLE`).
//!
//! A low priority is not enough: Linux lets a running thread finish its time slice, so a server on the same machine would wait for a
//! millisecond now and then. But an idle thread gets almost no time on a busy machine, and only root can undo the policy. So each
//! piece of work gets a new thread, and after a piece has taken too long, the caller's thread does the work for a while.

use std::thread;
use std::time::{Duration, Instant};

use zkd_io::platform::make_thread_idle;

/// A piece of work needs a few milliseconds. If it takes longer than this, the machine is busy.
const BUSY_AFTER: Duration = Duration::from_millis(50);
/// After a slow piece, the caller's thread does the work for this multiple of its duration before an idle thread is tried again.
const BUSY_FACTOR: u32 = 10;

/// Decides on which thread the next piece of work runs.
#[derive(Debug, Default)]
pub(super) struct IdleWork {
    busy_until: Option<Instant>,
}

impl IdleWork {
    /// Calls `work` once, and waits for it.
    pub(super) fn run<T: Send>(&mut self, mut work: impl FnMut() -> T + Send) -> T {
        let began = Instant::now();
        if self.is_busy(began) {
            return work();
        }
        let done = thread::scope(|scope| {
            let spawned = thread::Builder::new().name("pack".to_owned()).spawn_scoped(scope, || {
                make_thread_idle();
                work()
            });
            spawned.map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        self.note(began, Instant::now());
        // The system has no thread left.
        done.unwrap_or_else(|_| work())
    }

    fn is_busy(&self, now: Instant) -> bool {
        self.busy_until.is_some_and(|until| now < until)
    }

    fn note(&mut self, began: Instant, ended: Instant) {
        let took = ended - began;
        self.busy_until = (took > BUSY_AFTER).then(|| ended + took * BUSY_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_runs_on_a_thread_of_its_own_unless_the_machine_is_busy() {
        let mut idle = IdleWork::default();
        let own = thread::current().id();
        assert_ne!(idle.run(|| thread::current().id()), own);

        let now = Instant::now();
        let minute = Duration::from_secs(60);
        idle.note(now, now + minute);
        assert_eq!(idle.run(|| thread::current().id()), own);
        assert!(idle.is_busy(now + 10 * minute) && !idle.is_busy(now + 11 * minute));
        idle.note(now, now + BUSY_AFTER);
        assert_ne!(idle.run(|| thread::current().id()), own);
    }
}
