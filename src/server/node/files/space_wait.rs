//! Repeats a write that a server cannot do without, until its disk has space.

use std::thread;
use std::time::{Duration, Instant};

use zkd_core::files::FileError;
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::Input;

use crate::node::event_loop_handle::EventLoopHandle;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The size of a file is only an estimate, so the write is tried again after this time even if it does not seem to fit.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub(crate) struct SpaceWait<'a> {
    pub(crate) pulse: &'a Pulse,
    pub(crate) event_loop: &'a EventLoopHandle,
    /// Describes the file in the log message.
    pub(crate) what: &'a str,
    /// Whether another attempt is likely to succeed.
    pub(crate) may_fit: &'a dyn Fn() -> bool,
}

impl SpaceWait<'_> {
    /// Calls `write` until it returns anything but an error that awaits space. Meanwhile the server has no role.
    pub(crate) fn repeat<T>(&self, mut write: impl FnMut() -> Result<T, FileError>) -> Result<T, FileError> {
        let mut written = write();
        let Err(error @ FileError { awaits_space: true, .. }) = &written else { return written };
        tracing::error!(
            %error,
            "the disk is full: this server has no role until it can write {}; make space in dataDir",
            self.what
        );
        let mut failed_at = Instant::now();
        while written.as_ref().is_err_and(|error| error.awaits_space) {
            // Another writer may have reported that its own file fits.
            self.report_full(true);
            thread::sleep(CHECK_INTERVAL);
            if (self.may_fit)() || failed_at.elapsed() >= RETRY_INTERVAL_MAX {
                written = write();
                failed_at = Instant::now();
            }
        }
        self.report_full(false);
        written
    }

    fn report_full(&self, is_full: bool) {
        self.pulse.set_disk_full(is_full);
        self.event_loop.send(Input::DiskFull { is_full });
    }
}
