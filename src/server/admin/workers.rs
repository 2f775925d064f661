//! The threads on which HTTP requests do work that blocks.

use zkd_io::workers::WorkerPool;

/// On a busy machine, these threads get about a tenth of the processor time of other threads.
const NICENESS: i32 = 10;

pub(super) static ADMIN_WORK: WorkerPool = WorkerPool::new("admin-work", 4, lower_priority);

fn lower_priority() {
    if let Err(error) = zkd_io::platform::set_thread_niceness(NICENESS) {
        tracing::debug!(%error, "cannot lower the priority of a thread of an HTTP port");
    }
}
