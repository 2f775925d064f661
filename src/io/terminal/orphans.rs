//! Reaps orphans. The first process of a container inherits each process whose parent has exited, such as what a health check
//! leaves behind. Unless it waits for them, they use up the container's process limit.

use std::sync::{Mutex, PoisonError};
use std::{io, thread};

use rustix::process::{WaitOptions, getpid, wait};
use tokio::signal::unix::{SignalKind, signal};

use super::signals::runtime;

/// Held while orphans are reaped, and while this process has a child whose exit status it needs.
static CHILDREN: Mutex<()> = Mutex::new(());

/// Starts a thread that reaps orphans, if this is the first process.
pub fn reap_if_first_process() -> io::Result<()> {
    if !getpid().is_init() {
        return Ok(());
    }
    let runtime = runtime()?;
    let mut exits = runtime.block_on(async { signal(SignalKind::child()) })?;
    let reap_forever = async move {
        // A start script may have left some before it executed the server.
        reap();
        while exits.recv().await.is_some() {
            reap();
        }
    };
    thread::Builder::new().name("orphans".to_owned()).spawn(move || runtime.block_on(reap_forever))?;
    Ok(())
}

/// Runs `start_and_wait`, whose child processes must not be taken for orphans.
pub fn with_own_children<T>(start_and_wait: impl FnOnce() -> T) -> T {
    let _held = CHILDREN.lock().unwrap_or_else(PoisonError::into_inner);
    start_and_wait()
}

fn reap() {
    let _held = CHILDREN.lock().unwrap_or_else(PoisonError::into_inner);
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}
