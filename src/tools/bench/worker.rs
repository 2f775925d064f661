//! A load thread. Each of its connections is a task that keeps its pipeline full until the run stops.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use zkd_client::Connection;
use zkd_core::wire::proto::{OpCode, ReplyHeader};

use super::mix::{BenchOp, Mix};
use super::reply::PendingRequest;
use super::request;
use super::route::BenchRoute;
use super::tally::Tally;
use super::znodes::{ZnodePlace, Znodes};

/// The phase of a load run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LoadPhase {
    /// The load runs, but responses are not measured.
    Warmup = 0,
    /// Responses are measured.
    Measure = 1,
    /// No more requests are sent.
    Stop = 2,
}

/// The number of the first ephemeral znode. Other znodes have numbers from 0, so their paths differ.
const EPHEMERAL_FIRST: u64 = 5_000_000_000;

/// The parameters and the state that all connections of a run share.
pub(super) struct LoadPlan {
    /// The operations and their shares.
    pub(super) mix: Mix,
    /// The znodes that the operations use.
    pub(super) znodes: Znodes,
    /// The number of znodes that were created for each connection in advance, to delete them.
    pub(super) stock: u64,
    /// Requests in flight on each connection.
    pub(super) depth: usize,
    /// The session timeout to ask for, ms.
    pub(super) timeout_ms: i32,
    /// The time between two operations of one connection; `None` sends the next one as soon as possible.
    pub(super) interval: Option<Duration>,
    /// When the measurement began; only set if each second is reported separately.
    pub(super) seconds_since: OnceLock<Instant>,
    /// The phase, as a number of [`LoadPhase`].
    pub(super) phase: AtomicU8,
    /// Connections that have not counted their whole quota yet. Stays constant in a run by time.
    pub(super) counting: AtomicUsize,
}

impl LoadPlan {
    /// The number of the current second; `None` if seconds are not reported separately.
    fn second(&self, now: Instant) -> Option<usize> {
        self.seconds_since.get().map(|since| now.saturating_duration_since(*since).as_secs() as usize)
    }
}

/// What a load thread reports to the main thread.
pub(super) enum Event {
    /// All connections of the thread are open.
    Ready,
    /// The last connection of the whole run has counted its quota.
    Counted,
    /// The thread has ended.
    Done(anyhow::Result<Box<Tally>>),
}

/// What one connection will do.
#[derive(Clone, Debug)]
pub(super) struct ConnectionPlan {
    /// The number of the connection in the whole run.
    pub(super) number: u64,
    /// The server, and the local address.
    pub(super) route: BenchRoute,
    /// The number of responses to count; `u64::MAX` in a run by time.
    pub(super) quota: u64,
    /// The time from the start to the first operation, with `--rate`.
    pub(super) delay: Duration,
}

/// The number of connections that one thread opens at the same time. Apache's listen backlog is 50.
const OPENING_MAX: usize = 32;

/// The main function of a load thread.
pub(super) fn run_thread(plan: &Arc<LoadPlan>, seats: &[ConnectionPlan], events: &Sender<Event>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("start a runtime");
    let result = runtime.and_then(|runtime| runtime.block_on(drive_all(plan, seats, events)));
    // If the main thread has given up, nobody receives it.
    let _ = events.send(Event::Done(result));
}

async fn drive_all(
    plan: &Arc<LoadPlan>,
    seats: &[ConnectionPlan],
    events: &Sender<Event>,
) -> anyhow::Result<Box<Tally>> {
    let tally = Arc::new(Mutex::new(Tally::default()));
    let mut connections = Vec::with_capacity(seats.len());
    for some in seats.chunks(OPENING_MAX) {
        let mut opening = JoinSet::new();
        for seat in some {
            opening.spawn(LoadConnection::open(plan.clone(), seat.clone(), tally.clone(), events.clone()));
        }
        while let Some(opened) = opening.join_next().await {
            connections.push(opened??);
        }
    }
    events.send(Event::Ready).ok().context("the run has given up")?;
    let mut running: JoinSet<_> = connections.into_iter().map(LoadConnection::run).collect();
    while let Some(ended) = running.join_next().await {
        ended??;
    }
    let tally = Box::new(tally.lock().clone());
    Ok(tally)
}

struct LoadConnection {
    plan: Arc<LoadPlan>,
    seat: ConnectionPlan,
    connection: Connection,
    tally: Arc<Mutex<Tally>>,
    events: Sender<Event>,
    random: fastrand::Rng,
    in_flight: VecDeque<(PendingRequest, Instant)>,
    xid: i32,
    /// The numbers of the znodes that this connection has created and not deleted.
    created: Range<u64>,
    /// An operation that needs a session of its own. It starts when no request is in flight.
    alone: Option<BenchOp>,
    /// The number of ephemeral znodes so far, each in a session of its own.
    ephemerals: u64,
}

impl LoadConnection {
    async fn open(
        plan: Arc<LoadPlan>,
        seat: ConnectionPlan,
        tally: Arc<Mutex<Tally>>,
        events: Sender<Event>,
    ) -> anyhow::Result<Self> {
        let mut connection = seat.route.open_session(plan.timeout_ms).await?;
        connection.call(|xid, out| request::sync(out, xid, &plan.znodes.root)).await.context("sync")?;
        let random = fastrand::Rng::with_seed(seat.number);
        let in_flight = VecDeque::with_capacity(plan.depth);
        let created = 0..plan.stock;
        Ok(Self {
            plan,
            seat,
            connection,
            tally,
            events,
            random,
            in_flight,
            xid: 0,
            created,
            alone: None,
            ephemerals: 0,
        })
    }

    async fn run(mut self) -> anyhow::Result<()> {
        let mut due = Instant::now() + self.seat.delay;
        loop {
            let mut since = Instant::now();
            if let (Some(interval), true) = (self.plan.interval, self.in_flight.is_empty()) {
                since = wait_until(due).await;
                due += interval;
            }
            self.refill(since);
            if !self.in_flight.is_empty() {
                self.connection.exchange().await?;
                self.collect()?;
            } else if let Some(op) = self.alone.take() {
                self.with_new_session(op).await?;
            } else {
                return Ok(self.connection.close().await?);
            }
        }
    }

    fn phase(&self) -> u8 {
        self.plan.phase.load(Ordering::Relaxed)
    }

    /// Queues requests until the pipeline is full. Their latency is measured from `since`.
    fn refill(&mut self, since: Instant) {
        let room = self.plan.depth - self.in_flight.len();
        let quota = usize::try_from(self.seat.quota).unwrap_or(usize::MAX);
        let room = room.min(quota.saturating_sub(self.in_flight.len()));
        if room == 0 || self.alone.is_some() || self.phase() == LoadPhase::Stop as u8 {
            return;
        }
        for _ in 0..room {
            let op = self.plan.mix.draw(&mut self.random);
            if matches!(op, BenchOp::Connect | BenchOp::Ephemeral) {
                self.alone = Some(op);
                return;
            }
            let asked = self.ask(op);
            self.in_flight.push_back((asked, since));
        }
    }

    fn ask(&mut self, op: BenchOp) -> PendingRequest {
        self.xid = if self.xid == i32::MAX { 1 } else { self.xid + 1 };
        let (xid, znodes, owner) = (self.xid, &self.plan.znodes, self.seat.number);
        let random = &mut self.random;
        let index = random.u64(..znodes.count);
        let mut asked = PendingRequest { op, xid, index };
        let created = &mut self.created;
        self.connection.queue(|out| match op {
            BenchOp::Get => request::read(out, xid, OpCode::GET_DATA, znodes, znodes.place(index)),
            BenchOp::Exists => request::read(out, xid, OpCode::EXISTS, znodes, znodes.place(index)),
            BenchOp::Children => request::read(out, xid, OpCode::GET_CHILDREN, znodes, ZnodePlace::Directory),
            BenchOp::Set => request::set(out, xid, znodes, index),
            BenchOp::Delete if !created.is_empty() => {
                request::delete(out, xid, znodes, ZnodePlace::Owned(owner, created.start));
                created.start += 1;
            }
            BenchOp::Create | BenchOp::Delete => {
                asked.op = BenchOp::Create;
                request::create(out, xid, znodes, ZnodePlace::Owned(owner, created.end), index);
                created.end += 1;
            }
            BenchOp::Multi10 | BenchOp::Multi100 => {
                let indexes = (0..op.multi_length()).map(|_| random.u64(..znodes.count));
                request::multi_set(out, xid, znodes, indexes);
            }
            BenchOp::Ping | BenchOp::Connect | BenchOp::Ephemeral => {
                asked.xid = ReplyHeader::PING_XID;
                request::ping(out);
            }
        });
        asked
    }

    /// Checks and counts all replies that have been received.
    fn collect(&mut self) -> anyhow::Result<()> {
        let counts = self.phase() == LoadPhase::Measure as u8;
        let now = Instant::now();
        let second = self.plan.second(now);
        let tally = self.tally.clone();
        let mut tally = tally.lock();
        while let Some(reply) = self.connection.next_frame()? {
            let Some((asked, since)) = self.in_flight.pop_front() else {
                ensure!(false, "a reply without a request");
                break;
            };
            asked.check(self.connection.bytes(reply), &self.plan.znodes)?;
            if counts {
                tally.add(asked.op, now - since, second);
                self.count_one();
            }
        }
        Ok(())
    }

    async fn with_new_session(&mut self, op: BenchOp) -> anyhow::Result<()> {
        let since = Instant::now();
        let mut fresh = self.seat.route.open_session(self.plan.timeout_ms).await?;
        if op == BenchOp::Ephemeral {
            let place = ZnodePlace::Owned(self.seat.number, EPHEMERAL_FIRST + self.ephemerals);
            self.ephemerals += 1;
            fresh.call(|xid, out| request::create_ephemeral(out, xid, &self.plan.znodes, place, 0)).await?;
            fresh.close().await?;
        } else {
            std::mem::replace(&mut self.connection, fresh).close().await?;
        }
        if self.phase() == LoadPhase::Measure as u8 {
            let now = Instant::now();
            self.tally.lock().add(op, now - since, self.plan.second(now));
            self.count_one();
        }
        Ok(())
    }

    fn count_one(&mut self) {
        if self.seat.quota == u64::MAX {
            return;
        }
        self.seat.quota -= 1;
        if self.seat.quota == 0 && self.plan.counting.fetch_sub(1, Ordering::Relaxed) == 1 {
            // If the main thread has given up, nobody receives it.
            let _ = self.events.send(Event::Counted);
        }
    }
}

/// Waits until an operation is due. Returns the time from which its latency is measured: if it is late, the time when it was due.
async fn wait_until(due: Instant) -> Instant {
    if Instant::now() >= due {
        return due;
    }
    tokio::time::sleep_until(due.into()).await;
    Instant::now()
}
