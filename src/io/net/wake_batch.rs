//! Wakes each client thread once for all the responses of one iteration of the event loop.
//!
//! A thread that is woken for the first response may send it and go back to sleep before the second is announced. Each response
//! would then cost a system call and two context switches.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Wake, Waker};

thread_local! {
    /// The tasks to wake when the running [`wake_together`] ends; `None` outside of one.
    static DEFERRED: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Runs `wake_connections`, and only then wakes the tasks that poll those connections.
pub fn wake_together(wake_connections: impl FnOnce()) {
    let outer = DEFERRED.replace(Some(Vec::new()));
    wake_connections();
    DEFERRED.replace(outer).into_iter().flatten().for_each(Waker::wake);
}

/// Returns a waker for `task` that takes part in [`wake_together`].
pub(super) fn deferrable(task: &Waker) -> Waker {
    Arc::new(Deferrable(task.clone())).into()
}

struct Deferrable(Waker);

impl Wake for Deferrable {
    fn wake(self: Arc<Self>) {
        // The task is woken after the borrow has ended, because its waker may come back here.
        let is_deferred = DEFERRED.with_borrow_mut(|deferred| {
            let Some(tasks) = deferred else { return false };
            tasks.push(self.0.clone());
            true
        });
        if !is_deferred {
            self.0.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn a_task_is_woken_at_the_end_of_a_batch_and_at_once_outside_of_one() {
        let task = Arc::new(Task::default());
        let waker = deferrable(&Arc::clone(&task).into());
        wake_together(|| {
            waker.wake_by_ref();
            assert_eq!(task.0.load(Relaxed), 0);
        });
        assert_eq!(task.0.load(Relaxed), 1);
        waker.wake();
        assert_eq!(task.0.load(Relaxed), 2);
    }
}
