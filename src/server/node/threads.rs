//! The threads on which connections and the event loop run.

use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use zkd_io::memory::free_pages;

/// A busy thread runs this many tasks before it checks its sockets. One task may serve many connections (`net::carrier`), so
/// this is less than tokio's default.
const EVENT_INTERVAL: u32 = 4;
/// A busy thread runs this many tasks before it checks for tasks that other threads have woken.
const GLOBAL_QUEUE_INTERVAL: u32 = 4;

/// Handles to the threads, which live as long as the process.
pub(crate) struct Threads {
    /// Runs the event loop and the connections to other servers.
    pub(crate) event_loop: Handle,
    /// Run the connections of clients.
    pub(crate) clients: Vec<Handle>,
    /// Accepts the connections of clients.
    pub(crate) accepting: Handle,
}

impl Threads {
    /// Starts `clients` threads for clients. If one thread is enough, it is the event loop's, which also accepts connections: then
    /// only a write needs a switch between threads, to the log thread and back.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub(crate) fn start(clients: usize) -> io::Result<Self> {
        let event_loop = start("owner".to_owned())?;
        if clients <= 1 {
            return Ok(Self { clients: vec![event_loop.clone()], accepting: event_loop.clone(), event_loop });
        }
        let clients = (0..clients).map(|number| start(format!("clients-{number}"))).collect::<io::Result<_>>()?;
        let accepting = start("accept".to_owned())?;
        Ok(Self { event_loop, clients, accepting })
    }
}

/// Starts a thread that runs the tasks spawned on its handle.
fn start(name: String) -> io::Result<Handle> {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().event_interval(EVENT_INTERVAL).global_queue_interval(GLOBAL_QUEUE_INTERVAL);
    let runtime = builder.build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name(name).spawn(move || runtime.block_on(free_pages::free_on_request()))?;
    Ok(handle)
}
