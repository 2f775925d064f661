//! The event loop: the only task that calls the peer. It feeds inputs to the peer one at a time and executes the outputs.
//!
//! It shares its thread with the connections to other servers. If one thread is enough for the clients, their connections run
//! there as well: then the event loop gets the requests of all connections in one iteration, and no other thread has to be woken for
//! the responses.

pub(super) mod output_executor;
pub(super) mod role_times;
mod ticker;
mod work_times;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;
use std::time::Instant;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::yield_now;
use zkd_core::metrics::BasicSummary;
use zkd_core::replication::peer::{Input, Mode, QuorumPeer, StateMachine};
use zkd_core::time::{self, Millis, Now, earliest};
use zkd_core::wire::ids::Zxid;
use zkd_io::net::{Clock, FlowPermit, wake_together};

use self::output_executor::OutputExecutor;
use self::ticker::Ticker;
use self::work_times::WorkTimer;
use super::clock::millis;
use super::event_loop_handle::{EventLoopInbox, Message, PeerQuery};

/// The maximum number of messages that the event loop takes from its queue at once.
const INPUTS_MAX: usize = 1024;
/// How often the event loop lets other tasks of its thread run before it handles its inputs, while they add new ones.
const YIELDS_MAX: usize = 4;
/// After about this time the event loop handles its inputs in any case.
const YIELD_MAX: Millis = Millis(2);
/// The event loop wakes up at least this often.
const IDLE_INTERVAL: Millis = Millis(1000);
/// The event loop wakes up at least this often while ACKs are delayed.
const PACING_INTERVAL: Millis = Millis(10);

/// How often the event loop closes connections that have opened no session in time. Apache rounds their time limit up to ten
/// seconds.
const SESSIONLESS_CHECK_INTERVAL: Millis = Millis(1000);

impl EventLoopInbox {
    /// Waits for the next messages. Returns `None` if no sender is left.
    async fn next(&mut self, clock: &dyn Clock) -> Option<Inputs> {
        let mut inputs = Inputs::default();
        inputs.add(self.receiver.recv().await?);
        let began_at = clock.now().instant;
        // Other tasks of this thread may have requests to add, or responses to send. They run first: the log then gets larger
        // batches.
        for _ in 0..YIELDS_MAX {
            yield_now().await;
            let has_more = inputs.take_waiting(&mut self.receiver);
            if !has_more || clock.now().instant > began_at + YIELD_MAX {
                break;
            }
        }
        Some(inputs)
    }
}

/// The event loop: take inputs, let the peer handle them, carry out its outputs.
pub(super) struct EventLoop {
    peer: QuorumPeer,
    executor: OutputExecutor,
    clock: Arc<dyn Clock>,
    ticker: Ticker,
    /// The last zxid that was announced to backups as readable from the log.
    announced: Zxid,
    /// How many requests were prepared since outputs were last executed.
    prepared: u64,
}

impl EventLoop {
    /// Starts the ticker. The loop itself begins with [`EventLoop::run`].
    ///
    /// # Errors
    /// If the ticker thread cannot be started.
    pub(super) fn new(peer: QuorumPeer, executor: OutputExecutor, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let ticker = Ticker::start(Arc::clone(&clock), executor.event_loop.tick(), heartbeats_while_busy(&executor))?;
        Ok(Self { peer, executor, clock, ticker, announced: Zxid::ZERO, prepared: 0 })
    }

    /// Runs until the server is told to stop and no request is in flight.
    pub(super) async fn run(mut self, mut inbox: EventLoopInbox) {
        // Permits are held while the log is far behind, which makes the connections to other servers stop reading.
        let mut permits = Vec::new();
        let mut file_queries = Vec::new();
        let mut stopping = false;
        // The first check is due at once.
        let mut sessionless_check_at = time::Instant::ORIGIN;
        loop {
            self.carry_out();
            wake_together(|| self.peer.wake_clients());
            self.run_work_that_awaits_files(&mut file_queries);
            if !self.executor.is_log_behind(self.peer.sync_backlog_bytes()) {
                permits.clear();
            }
            if stopping && self.peer.is_idle(self.clock.now()) {
                break;
            }
            self.ticker.tick_at(self.next_wakeup());
            let Some(mut inputs) = inbox.next(&*self.clock).await else { break };
            if inputs.stop {
                stopping = true;
            }
            let now = self.clock.now();
            self.record_heartbeat(now.instant);
            if let Some(ensemble) = &mut self.executor.ensemble {
                ensemble.quorum.pace(now.instant, &mut inputs.list);
            }
            for input in inputs.list {
                self.handle(now, input);
            }
            if self.peer.next_deadline().is_some_and(|at| at <= now.instant) {
                self.handle(now, Input::Tick);
            }
            if !permits.is_empty() {
                // This server is not reading from the others, so the peer must not take their silence for a failure.
                self.peer.handle(now, Input::PeerInputPaused);
            }
            permits.extend(inputs.permits);
            if now.instant >= sessionless_check_at {
                sessionless_check_at = now.instant + SESSIONLESS_CHECK_INTERVAL;
                self.close_stalled_connections(now.instant);
            }
            for query in inputs.queries {
                query(&mut self.peer);
            }
            file_queries.extend(inputs.file_queries);
        }
        self.executor.stop(self.peer.known_committed()).await;
    }

    /// Closes the connections that have opened no session in time, and those that have stopped reading their responses.
    fn close_stalled_connections(&self, now: time::Instant) {
        let clients = &self.executor.clients;
        let timeout = Millis(clients.limits.get().settings.sessionless_ms);
        clients.connections.expire_sessionless(timeout, now);
        let mut wakers = Vec::new();
        clients.publish_connection_memory();
        clients.database.read().apply_client_memory_limits(&clients.statistics.unread, &mut wakers);
        clients.statistics.unread.close_stalled(&mut wakers);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Runs the file `queries`, wakes backups and updates `committedZxid`, as far as the queued work on files is done.
    fn run_work_that_awaits_files(&mut self, queries: &mut Vec<PeerQuery>) {
        if !queries.is_empty() && (self.executor.files.is_idle() || self.executor.clients.pulse.disk_is_full()) {
            for query in queries.drain(..) {
                query(&mut self.peer);
            }
            self.carry_out();
        }
        if self.executor.files.are_current() {
            self.announce_history();
            self.executor.files.note_committed(self.peer.known_committed());
        }
    }

    /// Records a heartbeat for the probes, with the progress of the log thread.
    fn record_heartbeat(&self, now: time::Instant) {
        let files = &self.executor.files;
        let disk_has_work = !files.is_idle() || files.waiting_bytes() > 0;
        let pulse = &self.executor.clients.pulse;
        pulse.note_commits(now, self.peer.committed().0, self.peer.awaits_commit());
        pulse.beat(now, disk_has_work);
    }

    /// Wakes backups that wait for the next txn, if there is one.
    fn announce_history(&mut self) {
        let upto = self.peer.committed_on_disk();
        if upto != self.announced {
            self.announced = upto;
            self.executor.history_changed.notify_waiters();
        }
    }

    /// Lets the peer handle an input, and measures how long it works on writes.
    fn handle(&mut self, now: Now, input: Input) {
        let metrics = &self.executor.metrics;
        let timer = WorkTimer::start(metrics);
        self.peer.handle(now, input);
        let waiting = self.executor.clients.statistics.outstanding.load(Relaxed);
        let has_observers = || {
            let role_status = self.executor.role_status.read();
            role_status.mode == Mode::Follower && !role_status.learners.is_empty()
        };
        self.prepared += timer.stop(metrics, waiting.max(0).unsigned_abs(), has_observers);
    }

    fn carry_out(&mut self) {
        let began = if self.prepared > 0 { Some(Instant::now()) } else { None };
        while let Some(output) = self.peer.poll_output() {
            self.executor.carry_out(output);
        }
        if let Some(began) = began {
            let each_ms = millis(began.elapsed()) / self.prepared;
            let prepared = std::mem::take(&mut self.prepared);
            self.executor.metrics.basic(BasicSummary::proposal_process_time).add_times(each_ms, prepared);
        }
    }

    /// When the loop has to run again if no message arrives.
    fn next_wakeup(&self) -> time::Instant {
        let delays_acks = self.executor.ensemble.as_ref().is_some_and(|ensemble| ensemble.quorum.delays_acks());
        let interval = if delays_acks { PACING_INTERVAL } else { IDLE_INTERVAL };
        earliest(self.clock.now().instant + interval, self.peer.next_deadline())
    }
}

/// Returns what the ticker's thread calls while the event loop is late. It keeps the other members from giving up a server that is
/// busy with one long txn, but not one that hangs (rule F5 of docs/internals/replication.md).
fn heartbeats_while_busy(executor: &OutputExecutor) -> impl FnMut() + Send + 'static {
    let signs_of_life = executor.ensemble.as_ref().map(|ensemble| ensemble.quorum.signs_of_life());
    let pulse = Arc::clone(&executor.clients.pulse);
    let mut last_iteration_at = time::Instant::ORIGIN;
    let mut last_steps = 0;
    move || {
        let iteration_at = pulse.now();
        let steps = pulse.steps();
        // Steps from an earlier iteration of the loop do not show that it still works.
        let is_working = iteration_at == last_iteration_at && steps != last_steps;
        if is_working && let Some(signs_of_life) = &signs_of_life {
            signs_of_life.send();
        }
        last_iteration_at = iteration_at;
        last_steps = steps;
    }
}

/// The messages for one iteration of the event loop, sorted by kind.
#[derive(Default)]
struct Inputs {
    list: Vec<Input>,
    queries: Vec<PeerQuery>,
    file_queries: Vec<PeerQuery>,
    permits: Vec<FlowPermit>,
    stop: bool,
}

impl Inputs {
    /// Takes the waiting messages. Returns whether there were any.
    fn take_waiting(&mut self, receiver: &mut UnboundedReceiver<Message>) -> bool {
        for count in 0..INPUTS_MAX {
            match receiver.try_recv() {
                Ok(message) => self.add(message),
                Err(_) => return count > 0,
            }
        }
        true
    }

    /// Adds a message. Consecutive writes become one input.
    fn add(&mut self, message: Message) {
        match message {
            Message::Input(Input::Writes(more)) => match self.list.last_mut() {
                Some(Input::Writes(writes)) => writes.extend(more),
                _ => self.list.push(Input::Writes(more)),
            },
            // After each batch of inputs the loop checks the deadline itself.
            Message::Input(Input::Tick) => {}
            Message::Input(input) => self.list.push(input),
            Message::WithPermit(input, permit) => {
                self.list.push(input);
                self.permits.push(permit);
            }
            Message::Query(query) => self.queries.push(query),
            Message::FileQuery(query) => self.file_queries.push(query),
            Message::Stop => {
                self.stop = true;
                self.list.push(Input::Stop);
            }
        }
    }
}
