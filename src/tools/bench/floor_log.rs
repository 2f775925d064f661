//! The log of `floor`. It collects the writes of all connections while the thread has other work, then writes them at once, followed
//! by one fdatasync.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// The log file, and the connections that wait for it.
pub(super) struct FloorLog {
    state: Mutex<UnflushedLog>,
    /// Notified when there are bytes to write.
    wanted: Notify,
}

/// The file grows in steps of this length, like a real log. A flush within a step need not write the length of the file.
const GROWTH_BYTES: u64 = 64 << 20;

struct UnflushedLog {
    file: File,
    written: u64,
    allocated: u64,
    bytes: Vec<u8>,
    waiters: Vec<oneshot::Sender<()>>,
}

impl FloorLog {
    /// Creates the file, or truncates it.
    ///
    /// # Errors
    /// When the system refuses.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
        let state = Mutex::new(UnflushedLog { file, written: 0, allocated: 0, bytes: Vec::new(), waiters: Vec::new() });
        Ok(Self { state, wanted: Notify::new() })
    }

    /// Returns when the bytes are on stable storage.
    pub(super) async fn append(&self, bytes: &[u8]) {
        let (done, waiting) = oneshot::channel();
        {
            let mut state = self.state.lock();
            state.bytes.extend_from_slice(bytes);
            state.waiters.push(done);
        }
        self.wanted.notify_one();
        // The task that flushes lives as long as the thread, so it does not drop the sender.
        let _ = waiting.await;
    }

    /// Writes and flushes whenever there are bytes. All tasks that are ready run before it, so their writes share a flush.
    ///
    /// # Errors
    /// When a write or a flush fails. After that, writes get no response.
    pub(super) async fn flush_always(self: Arc<Self>) -> anyhow::Result<()> {
        loop {
            self.wanted.notified().await;
            let mut state = self.state.lock();
            let bytes = std::mem::take(&mut state.bytes);
            state.written += bytes.len() as u64;
            if state.written > state.allocated {
                let from = state.allocated;
                state.allocated = state.written + GROWTH_BYTES;
                // If the file system cannot do that, the file grows with each write.
                let _ = zkd_io::platform::allocate(&state.file, from, state.allocated - from);
            }
            state.file.write_all(&bytes).context("write")?;
            state.file.sync_data().context("flush")?;
            for waiter in state.waiters.drain(..) {
                // The connection may have been closed meanwhile.
                let _ = waiter.send(());
            }
            state.bytes = bytes;
            state.bytes.clear();
        }
    }
}
