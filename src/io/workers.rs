//! Pools of threads for work that blocks. tokio's own pool panics if the system refuses a thread, which would end the server.

use std::collections::VecDeque;
use std::time::Duration;
use std::{io, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::memory::free_pages;

/// A thread ends after this time without work.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// For work that has no pool of its own.
pub static BLOCKING: WorkerPool = WorkerPool::new("blocking", 4, || ());

/// For a server's snapshots and other files. A server keeps one of these threads: a member cannot join without a snapshot.
pub static FILE_WORK: WorkerPool = WorkerPool::new("file-work", 16, || ());

/// Threads that are started when they are needed. Work waits if there are as many as allowed, or the system refuses another.
pub struct WorkerPool {
    name: &'static str,
    threads_max: usize,
    on_thread_start: fn(),
    state: Mutex<PoolState>,
    has_work: Condvar,
}

struct PoolState {
    queue: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    /// The threads that wait for `has_work`, or have not begun yet.
    idle: usize,
    /// Whether the last thread stays.
    keeps_one: bool,
}

impl WorkerPool {
    /// A pool without threads; they start when there is work.
    pub const fn new(name: &'static str, threads_max: usize, on_thread_start: fn()) -> Self {
        let state = Mutex::new(PoolState { queue: VecDeque::new(), threads: 0, idle: 0, keeps_one: false });
        Self { name, threads_max, on_thread_start, state, has_work: Condvar::new() }
    }

    /// Starts a thread that never ends, so that no work is refused from now on.
    pub fn keep_one_thread(&'static self) -> io::Result<()> {
        self.state.lock().keeps_one = true;
        self.begin(|| ())
    }

    /// Begins `work`, which goes on even if the result is dropped.
    ///
    /// # Errors
    /// If the pool has no thread, and the system refuses one. Then `work` is not done.
    pub fn run<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &'static self,
        work: F,
    ) -> impl Future<Output = io::Result<T>> + Send + Sync + use<T, F> {
        let (sender, result) = oneshot::channel();
        let begun = self.begin(move || drop(sender.send(work())));
        async move {
            begun?;
            result.await.map_err(io::Error::other)
        }
    }

    /// Like [`run`](Self::run), for work without a result.
    pub fn begin(&'static self, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.queue.len() >= state.idle && state.threads < self.threads_max {
            match thread::Builder::new().name(self.name.to_owned()).spawn(|| self.work()) {
                Ok(_) => (state.threads, state.idle) = (state.threads + 1, state.idle + 1),
                Err(error) if state.threads == 0 => {
                    return Err(io::Error::new(error.kind(), format!("cannot start a thread: {error}")));
                }
                Err(_) => {}
            }
        }
        state.queue.push_back(Box::new(work));
        self.has_work.notify_one();
        Ok(())
    }

    fn work(&self) {
        (self.on_thread_start)();
        let mut state = self.state.lock();
        loop {
            self.has_work.wait_while_for(&mut state, |state| state.queue.is_empty(), IDLE_MAX);
            if let Some(work) = state.queue.pop_front() {
                state.idle -= 1;
                MutexGuard::unlocked(&mut state, || {
                    work();
                    free_pages::free_if_requested();
                });
                state.idle += 1;
            } else if state.threads > 1 || !state.keeps_one {
                break;
            } else {
                MutexGuard::unlocked(&mut state, free_pages::free_now);
            }
        }
        (state.threads, state.idle) = (state.threads - 1, state.idle - 1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use futures_util::future::try_join_all;

    use super::*;

    #[tokio::test]
    async fn work_runs_side_by_side_on_no_more_threads_than_allowed() {
        static POOL: WorkerPool = WorkerPool::new("test", 3, || ());
        let three = Arc::new(Barrier::new(3));
        let work = |number| {
            let three = Arc::clone(&three);
            POOL.run(move || (three.wait().is_leader(), number))
        };
        let done = try_join_all((0..30).map(work)).await.expect("all are done");
        assert!(done.iter().map(|(_, number)| *number).eq(0..30));
        assert_eq!(POOL.state.lock().threads, 3);
    }
}
