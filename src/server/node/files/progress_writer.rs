//! The threads that write down how far the server has logged and committed. Nobody else may wait for those files: a leader whose
//! event loop waits for the disk looks dead to its followers.

use std::io;
use std::sync::{Arc, Weak};
use std::thread::{self, Thread};
use std::time::Instant;

use zkd_core::files::ProgressRecorder;
use zkd_core::time::{self, Millis};
use zkd_io::memory::small_thread;
use zkd_io::workers::FILE_WORK;

use super::RealFiles;

/// Starts the thread that writes `flushedZxid` and `committedZxid`. It has to be unparked after each progress.
pub(super) fn start_recorder(files: &Arc<RealFiles>) -> io::Result<Thread> {
    let recorder = ProgressRecorder::new(files, time::Instant::ORIGIN);
    let files = Arc::downgrade(files);
    let thread = small_thread("progress").spawn(move || record(recorder, &files))?;
    Ok(thread.thread().clone())
}

/// Runs until the server has dropped its files.
fn record(mut recorder: ProgressRecorder, files: &Weak<RealFiles>) {
    let began = Instant::now();
    let now = || time::Instant::ORIGIN + Millis::from_duration(began.elapsed());
    while let Some(due) = files.upgrade().map(|files| recorder.step(&files, now())) {
        thread::sleep(ProgressRecorder::PAUSE.to_duration());
        match due {
            Some(at) => thread::park_timeout(at.since(now()).to_duration()),
            None => thread::park(),
        }
    }
}

/// Writes `lastLoggedZxid` on another thread.
pub(super) fn write_last_logged_soon(files: &Arc<RealFiles>) {
    let files = Arc::clone(files);
    if let Err(error) = FILE_WORK.begin(move || files.write_last_logged()) {
        tracing::warn!(
            %error,
            "cannot start a thread to write lastLoggedZxid; until it is written, a start may not notice that logs are missing"
        );
    }
}
