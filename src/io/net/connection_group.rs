//! Polls all client connections of one thread from a single task.
//!
//! Grouping them saves context switches and system calls: the writes that several connections receive in one round go to the
//! event loop in one message, and the event loop wakes one task to send responses on many connections.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::unconstrained;
use zkd_core::database::pipeline::WriteRequest;

use super::ClientEventSink;
use super::wake_batch::deferrable;
use super::word_thread::WordThread;

/// The client connections of one thread. A *round* is one poll of the task that runs them.
pub(super) struct ConnectionGroup {
    event_loop: Arc<dyn ClientEventSink>,
    words: WordThread,
    /// Writes received in this round, to be sent to the event loop together.
    writes: Mutex<Vec<WriteRequest>>,
    /// How many more connections may be served in this round.
    polls_left: AtomicUsize,
    /// When this round ends even if `polls_left` is not used up.
    round_end: Mutex<Instant>,
    /// How many more TLS handshakes may make a step in this round.
    handshake_steps_left: AtomicUsize,
    /// Handshakes that are ready for a step and wait for a later round.
    waiting_handshakes: Mutex<VecDeque<Waker>>,
}

/// Connections that are served or accepted in one round, before other tasks of the thread run.
const POLLS_MAX: usize = 256;

/// How long one round may serve connections: a client can send many expensive reads, which bypass the event loop.
const ROUND_MAX: Duration = Duration::from_millis(10);

/// Handshake steps in one round. Each step takes milliseconds of computation, during which no other connection is served.
const HANDSHAKE_STEPS_MAX: usize = 1;

impl ConnectionGroup {
    pub(super) fn new(event_loop: Arc<dyn ClientEventSink>, words: WordThread) -> Arc<Self> {
        let round_end = Mutex::new(Instant::now());
        let (writes, polls_left, handshake_steps_left, waiting_handshakes) = Default::default();
        Arc::new(Self { event_loop, words, writes, polls_left, round_end, handshake_steps_left, waiting_handshakes })
    }

    /// Runs the connection that `begin` makes of each accepted socket. `begin` returns `None` to drop a socket.
    ///
    /// Never returns: established connections stay open after the channel of accepted sockets has closed.
    pub(super) async fn run<A, C: Future<Output = ()>>(
        &self,
        mut accepted: mpsc::Receiver<A>,
        mut begin: impl FnMut(A) -> Option<C>,
    ) {
        let mut connections = FuturesUnordered::new();
        let waker = poll_fn(|cx| Poll::Ready(deferrable(cx.waker()))).await;
        let round = |_: &mut Context<'_>| {
            let cx = &mut Context::from_waker(&waker);
            self.polls_left.store(POLLS_MAX, Relaxed);
            *self.round_end.lock() = Instant::now() + ROUND_MAX;
            self.wake_handshakes();
            for _ in 0..POLLS_MAX {
                while let Poll::Ready(Some(())) = connections.poll_next_unpin(cx) {}
                self.flush_writes();
                match accepted.poll_recv(cx) {
                    Poll::Ready(Some(socket)) => connections.extend(begin(socket)),
                    Poll::Ready(None) | Poll::Pending if self.waiting_handshakes.lock().is_empty() => {
                        return Poll::Pending;
                    }
                    Poll::Ready(None) | Poll::Pending => break,
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        };
        // `unconstrained`: this task bounds its rounds itself, so tokio's own budget is switched off.
        unconstrained(poll_fn(round)).await
    }

    /// Whether one more connection may be served in this round. A connection that is refused wakes itself. Once two of them
    /// have done that, `FuturesUnordered` returns and the round ends.
    pub(super) fn allow_poll(&self) -> bool {
        let left = self.polls_left.load(Relaxed);
        let left = if Instant::now() < *self.round_end.lock() { left } else { 0 };
        self.polls_left.store(left.saturating_sub(1), Relaxed);
        left > 0
    }

    /// Runs a TLS handshake. All handshakes together make at most [`HANDSHAKE_STEPS_MAX`] steps in one round. A handshake that
    /// has to wait for a later round does not delay the connections that are ready now.
    pub(super) async fn run_handshake<H: Future>(&self, handshake: H) -> H::Output {
        let mut handshake = pin!(handshake);
        poll_fn(|cx| {
            let left = self.handshake_steps_left.load(Relaxed);
            if left == 0 {
                self.waiting_handshakes.lock().push_back(cx.waker().clone());
                return Poll::Pending;
            }
            self.handshake_steps_left.store(left - 1, Relaxed);
            handshake.as_mut().poll(cx)
        })
        .await
    }

    fn wake_handshakes(&self) {
        self.handshake_steps_left.store(HANDSHAKE_STEPS_MAX, Relaxed);
        let mut waiting = self.waiting_handshakes.lock();
        let woken = waiting.len().min(HANDSHAKE_STEPS_MAX);
        waiting.drain(..woken).for_each(Waker::wake);
    }

    /// The thread that computes slow responses to four-letter words.
    pub(super) fn words(&self) -> &WordThread {
        &self.words
    }

    /// Queues writes for the event loop. They are sent at the end of this round.
    pub(super) fn queue_writes(&self, requests: Vec<WriteRequest>) {
        self.writes.lock().extend(requests);
    }

    /// Sends the queued writes to the event loop now. Called before another message of a connection that must not overtake them.
    pub(super) fn flush_writes(&self) {
        let writes = std::mem::take(&mut *self.writes.lock());
        if !writes.is_empty() {
            self.event_loop.write(writes);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Notify;
    use zkd_core::database::pipeline::{ClientConnection, ServerStatistics, SessionRequest};
    use zkd_core::time::{self, WallTime};
    use zkd_core::wire::ids::{ConnectionId, SessionId};
    use zkd_core::wire::proto::OpCode;

    use super::*;

    #[derive(Default)]
    struct Batches(Mutex<Vec<usize>>);

    impl ClientEventSink for Batches {
        fn connect(&self, _: Arc<ClientConnection>, _: SessionRequest) {}

        fn write(&self, requests: Vec<WriteRequest>) {
            self.0.lock().push(requests.len());
        }

        fn connection_closed(&self, _: ConnectionId) {}
    }

    fn write() -> WriteRequest {
        let address = ([127, 0, 0, 1], 1).into();
        let connection = ClientConnection::new(
            ConnectionId(1),
            address,
            WallTime::UNIX_EPOCH,
            Arc::new(ServerStatistics::default()),
        );
        let (session, op) = (SessionId::NONE, OpCode::SET_DATA);
        WriteRequest {
            is_repeated: false,
            connection,
            session,
            xid: 1,
            op,
            body: Default::default(),
            identities: [].into(),
            received_at: time::Instant::ORIGIN,
        }
    }

    type Trace = Arc<Mutex<Vec<&'static str>>>;

    /// Waits for a round in which the connection may be served.
    async fn allowed(group: &ConnectionGroup) {
        poll_fn(|cx| {
            if group.allow_poll() {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// A group of `count` connections. Whenever `again` is notified, each sends two writes and adds a line to `trace`,
    /// which takes the time `work`.
    async fn running_group(
        count: usize,
        again: &Arc<Notify>,
        trace: &Trace,
        work: Duration,
    ) -> (Arc<ConnectionGroup>, Arc<Batches>) {
        let event_loop = Arc::new(Batches::default());
        let group = ConnectionGroup::new(event_loop.clone(), WordThread::start().expect("a thread"));
        let (accept, accepted) = mpsc::channel(count);
        let begin = {
            let (group, again, trace) = (group.clone(), again.clone(), trace.clone());
            move |()| {
                let (group, again, trace) = (group.clone(), again.clone(), trace.clone());
                Some(async move {
                    loop {
                        again.notified().await;
                        allowed(&group).await;
                        let end = Instant::now() + work;
                        while Instant::now() < end {}
                        trace.lock().push("connection");
                        group.queue_writes(vec![write(), write()]);
                    }
                })
            }
        };
        let runner = group.clone();
        tokio::spawn(async move { runner.run(accepted, begin).await });
        for _ in 0..count {
            accept.send(()).await.expect("the group runs");
        }
        // No more connections are accepted; the open ones must go on.
        drop(accept);
        for _ in 0..2 + count / POLLS_MAX {
            tokio::task::yield_now().await;
        }
        (group, event_loop)
    }

    #[tokio::test]
    async fn writes_of_one_round_reach_the_event_loop_in_one_message() {
        let again = Arc::new(Notify::new());
        let (group, event_loop) = running_group(3, &again, &Trace::default(), Duration::ZERO).await;
        again.notify_waiters();
        assert!(event_loop.0.lock().is_empty());
        tokio::task::yield_now().await;
        assert_eq!(*event_loop.0.lock(), [6]);
        group.queue_writes(vec![write()]);
        group.flush_writes();
        group.flush_writes();
        assert_eq!(*event_loop.0.lock(), [6, 1], "sent at once, and only once");
    }

    #[tokio::test]
    async fn connections_do_not_wait_for_many_handshakes() {
        const HANDSHAKES: usize = 100;
        let (again, trace) = (Arc::new(Notify::new()), Trace::default());
        let group = ConnectionGroup::new(Arc::new(Batches::default()), WordThread::start().expect("a thread"));
        let (accept, accepted) = mpsc::channel(HANDSHAKES + 1);
        let runner = (group.clone(), again.clone(), trace.clone());
        tokio::spawn(async move {
            let (group, again, trace) = runner;
            let begin = |is_handshake| {
                let (group, again, trace) = (group.clone(), again.clone(), trace.clone());
                Some(async move {
                    again.notified().await;
                    match is_handshake {
                        true => group.run_handshake(async { trace.lock().push("handshake") }).await,
                        false => trace.lock().push("connection"),
                    }
                })
            };
            group.run(accepted, begin).await;
        });
        for number in 0..=HANDSHAKES {
            accept.send(number < HANDSHAKES).await.expect("the group runs");
        }
        tokio::task::yield_now().await;
        again.notify_waiters();
        while trace.lock().len() <= HANDSHAKES {
            tokio::task::yield_now().await;
        }
        let before = trace.lock().iter().position(|entry| *entry == "connection");
        assert_eq!(before, Some(HANDSHAKE_STEPS_MAX));
    }

    #[tokio::test]
    async fn expensive_requests_do_not_starve_other_tasks_of_the_thread() {
        const EACH: Duration = Duration::from_millis(1);
        const COUNT: usize = 100;
        let (again, trace) = (Arc::new(Notify::new()), Trace::default());
        let _group = running_group(COUNT, &again, &trace, EACH).await;
        again.notify_waiters();
        let other = trace.clone();
        tokio::spawn(async move { other.lock().push("other") }).await.expect("no panic");
        let before = trace.lock().iter().position(|entry| *entry == "other");
        let most = (ROUND_MAX.as_millis() / EACH.as_millis()) as usize;
        assert!(before.is_some_and(|before| before <= most), "{before:?}");
    }

    #[tokio::test]
    async fn many_ready_connections_do_not_starve_other_tasks_of_the_thread() {
        let (again, trace) = (Arc::new(Notify::new()), Trace::default());
        let (_group, event_loop) = running_group(10 * POLLS_MAX, &again, &trace, Duration::ZERO).await;
        again.notify_waiters();
        let other = trace.clone();
        tokio::spawn(async move { other.lock().push("other") }).await.expect("no panic");
        let before = trace.lock().iter().position(|entry| *entry == "other");
        assert!(before.is_some_and(|before| before <= POLLS_MAX), "{before:?}");
        while trace.lock().len() < 10 * POLLS_MAX + 1 {
            tokio::task::yield_now().await;
        }
        assert_eq!(event_loop.0.lock().iter().sum::<usize>(), 20 * POLLS_MAX);
    }
}
