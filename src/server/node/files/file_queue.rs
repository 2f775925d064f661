//! Carries out the peer's work on files in order, without making the event loop wait for the disk.
//!
//! Work that blocks goes to a thread, and so does everything after it until that thread is idle again. So while a server only
//! appends to its log, no other thread is involved.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::Thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::{FileWork, Input, Output};
use zkd_core::wire::ids::Zxid;
use zkd_io::memory::free_pages;
use zkd_io::memory::small_thread;

use super::RealFiles;
use super::file_executor::FileExecutor;

/// How often a server that stops checks whether the work on its files waits for space.
const FULL_DISK_CHECK: Duration = Duration::from_millis(100);

pub(crate) struct FileQueue {
    shared: Arc<SharedFiles>,
    to_thread: Sender<Output>,
    files: Arc<RealFiles>,
    recorder: Thread,
    pulse: Arc<Pulse>,
}

struct SharedFiles {
    /// The thread holds this lock while it works.
    executor: Mutex<FileExecutor>,
    queued: Mutex<Queued>,
    idle: Condvar,
}

/// What the thread has not finished.
#[derive(Default)]
struct Queued {
    outputs: usize,
    txn_bytes: usize,
}

impl FileQueue {
    /// Starts the thread.
    pub(crate) fn start(executor: FileExecutor, recorder: Thread) -> io::Result<Self> {
        let event_loop = executor.event_loop.clone();
        let pulse = Arc::clone(&executor.snapshots.pulse);
        let files = Arc::clone(&executor.snapshots.files);
        let shared =
            Arc::new(SharedFiles { executor: Mutex::new(executor), queued: Mutex::default(), idle: Condvar::new() });
        let (to_thread, outputs) = channel();
        let work = Arc::clone(&shared);
        small_thread("files").spawn(move || {
            for output in outputs {
                let bytes = txn_bytes(&output);
                work.executor.lock().carry_out(output);
                let mut queued = work.queued.lock();
                queued.outputs -= 1;
                queued.txn_bytes -= bytes;
                if queued.outputs == 0 {
                    work.idle.notify_all();
                    // The event loop has work that waits until this thread is idle.
                    event_loop.send(Input::Tick);
                    drop(queued);
                    free_pages::free_now();
                }
            }
        })?;
        Ok(Self { shared, to_thread, files, recorder, pulse })
    }

    pub(crate) fn carry_out(&self, output: Output) {
        let mut queued = self.shared.queued.lock();
        // Work that does not block is done at once, unless it would overtake queued work.
        if queued.outputs == 0 && output.file_work() == Some(FileWork::Starts) {
            return self.shared.executor.lock().carry_out(output);
        }
        queued.outputs += 1;
        queued.txn_bytes += txn_bytes(&output);
        let _outlives_the_sender = self.to_thread.send(output);
    }

    /// Whether the files are as the peer assumes, except for the end of the log.
    pub(crate) fn are_current(&self) -> bool {
        self.is_idle() && !self.shared.executor.lock().has_failed
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.shared.queued.lock().outputs == 0
    }

    /// Returns whether the thread has become idle within `timeout`.
    pub(crate) fn wait_until_idle(&self, timeout: Duration) -> bool {
        let mut queued = self.shared.queued.lock();
        let waited = self.shared.idle.wait_while_for(&mut queued, |queued| queued.outputs > 0, timeout);
        !waited.timed_out()
    }

    /// Bytes of txns that are not durable yet. While the thread works, only those behind that work are known.
    pub(crate) fn waiting_bytes(&self) -> usize {
        let queued = self.shared.queued.lock();
        if queued.outputs == 0 { self.shared.executor.lock().log.waiting_bytes() } else { queued.txn_bytes }
    }

    /// Has `committedZxid` written. The files must be [current](Self::are_current).
    pub(crate) fn note_committed(&self, zxid: Zxid) {
        if self.files.note_committed(zxid) {
            self.recorder.unpark();
        }
    }

    /// Finishes all work and the log, unless some of it waits for space.
    pub(crate) fn finish(&self, committed: Zxid) {
        while !self.wait_until_idle(FULL_DISK_CHECK) {
            if self.pulse.disk_is_full() {
                return;
            }
        }
        let mut executor = self.shared.executor.lock();
        executor.log.stop_writer();
        if !executor.has_failed {
            self.files.note_committed(committed);
        }
        self.files.finish();
    }
}

fn txn_bytes(output: &Output) -> usize {
    if let Output::Append(txns) = output { txns.iter().map(|(_, txn)| txn.len()).sum() } else { 0 }
}
