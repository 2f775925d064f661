//! Handles Ctrl-C during a long operation, which stops at the next point where nothing is half written.

use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, process, thread};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::signals::runtime;

/// The exit status that shells report for a process killed by SIGINT.
pub const INTERRUPTED: u8 = 130;

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Whether any [`Interrupt`] has received a signal. This is for code that a library calls.
pub fn is_stopping() -> bool {
    IS_STOPPING.load(Ordering::Relaxed)
}

/// The error of an operation that a signal has stopped.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("stopped by a signal")]
pub struct Interrupted;

/// Whether an operation has failed because of a signal. Readers and writers can only report it inside an [`io::Error`].
pub fn is_interrupted(error: &anyhow::Error) -> bool {
    let is_inside = |error: &io::Error| error.get_ref().is_some_and(|inner| inner.is::<Interrupted>());
    error.is::<Interrupted>() || error.chain().any(|cause| cause.downcast_ref().is_some_and(is_inside))
}

/// Whether SIGINT or SIGTERM has been received. A second signal terminates the process immediately.
#[derive(Clone, Debug)]
pub struct Interrupt {
    came: watch::Receiver<bool>,
}

impl Interrupt {
    /// # Errors
    /// If the system refuses a signal handler or a thread.
    pub fn listen() -> io::Result<Self> {
        let runtime = runtime()?;
        let (mut interrupt, mut terminate) = runtime.block_on(async {
            Ok::<_, io::Error>((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?))
        })?;
        let (sender, came) = watch::channel(false);
        let wait = async move {
            for _ in 0..2 {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                IS_STOPPING.store(true, Ordering::Relaxed);
                if sender.send_replace(true) {
                    process::exit(INTERRUPTED.into());
                }
            }
        };
        thread::Builder::new().name("signals".to_owned()).spawn(move || runtime.block_on(wait))?;
        Ok(Self { came })
    }

    /// # Errors
    /// [`Interrupted`] if a signal has been received.
    pub fn check(&self) -> Result<(), Interrupted> {
        if *self.came.borrow() { Err(Interrupted) } else { Ok(()) }
    }

    /// Waits for a signal.
    pub async fn wait(&mut self) {
        // The sender lives as long as the process.
        let _came = self.came.wait_for(|came| *came).await;
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context;

    use super::*;

    #[test]
    fn a_signal_is_recognized_inside_of_other_errors() {
        let inside = Err::<(), _>(io::Error::other(Interrupted)).context("read the log");
        assert!(is_interrupted(&inside.expect_err("an error")));
        assert!(is_interrupted(&anyhow::Error::new(Interrupted).context("export")));
        assert!(!is_interrupted(&anyhow::Error::new(io::Error::other("full"))));
    }
}
