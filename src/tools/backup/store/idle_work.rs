//! Runs work on a thread that gives up its processor as soon as another thread wants it (`SCHED_IDLE`).
//!
//! A low priority is not enough: Linux lets a running thread finish its time slice, so a server on the same machine would wait for a
//! millisecond now and then. But an idle thread gets almost no time on a busy machine, and only root can undo the policy. So each
//! piece of work gets a new thread, and after a piece has taken too long, the caller's thread does the work for a while.

use std::thread;
use std::time::{Duration, Instant};

use thread_priority::{
    NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy, set_thread_priority_and_policy, thread_native_id,
};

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
                become_idle();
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

fn become_idle() {
    let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    // After it has set the policy, this sets the niceness to 0. That fails without root, and does not matter to an idle thread.
    let _niceness_stays = set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, idle);
}

#[cfg(test)]
mod tests {
    use thread_priority::thread_schedule_policy;

    use super::*;

    #[test]
    fn work_runs_on_an_idle_thread_unless_the_machine_is_busy() {
        let (mut idle, own) = (IdleWork::default(), thread::current().id());
        let policy = idle.run(|| thread_schedule_policy().expect("a policy"));
        assert_eq!(policy, ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle));

        let (now, minute) = (Instant::now(), Duration::from_secs(60));
        idle.note(now, now + minute);
        assert_eq!(idle.run(|| thread::current().id()), own);
        assert!(idle.is_busy(now + 10 * minute) && !idle.is_busy(now + 11 * minute));
        idle.note(now, now + BUSY_AFTER);
        assert_ne!(idle.run(|| thread::current().id()), own);
    }
}
