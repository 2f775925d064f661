//! A load run: creates the znodes, starts the threads, warms up, measures, stops, deletes the znodes and reports.

use std::io::Write as _;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, bail};
use tokio::runtime::Runtime;

use super::args::BenchArgs;
use super::process::{ProcessUsage, own_cpu_time, raise_descriptors};
use super::report::BenchReport;
use super::tally::Tally;
use super::worker::{ConnectionPlan, Event, LoadPhase, LoadPlan, run_thread};
use super::znodes::Znodes;

/// How long opening all connections may take, and closing them at the end.
const SETTLE_MAX: Duration = Duration::from_secs(120);
/// How long a run with `--count` may take.
const COUNT_MAX: Duration = Duration::from_secs(3600);
const RETRY: Duration = Duration::from_millis(100);

/// Runs the load and reports it.
///
/// # Errors
/// When the server fails or gives a wrong reply.
pub(super) fn run(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    raise_descriptors(args.connections)?;
    let route = args.first_route()?;
    let runtime = single_thread()?;
    let znodes = args.loaded_znodes();
    runtime.block_on(async {
        let mut connection = route.open_session(args.session_timeout_ms()).await?;
        znodes.prepare(&mut connection, args.connections as u64, args.stock).await?;
        connection.close().await?;
        anyhow::Ok(())
    })?;
    let measured = measure(args, znodes.clone());
    let removed = runtime.block_on(async {
        // A load can end during an election, in which servers keep their sessions but refuse new ones.
        let began = Instant::now();
        let mut connection = loop {
            match route.open_session(args.session_timeout_ms()).await {
                Err(_) if measured.is_ok() && began.elapsed() < route.timeout => tokio::time::sleep(RETRY).await,
                opened => break opened?,
            }
        };
        znodes.clean_up(&mut connection).await?;
        connection.close().await?;
        anyhow::Ok(())
    });
    let report = measured?;
    removed.context("delete the znodes of the run")?;
    Ok(report)
}

/// A runtime on the current thread.
///
/// # Errors
/// When the system has no descriptors left.
pub(super) fn single_thread() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("start a runtime")
}

fn measure(args: &BenchArgs, znodes: Znodes) -> anyhow::Result<BenchReport> {
    let plan = Arc::new(LoadPlan {
        mix: args.ops.clone(),
        znodes,
        stock: args.stock,
        depth: args.depth,
        timeout_ms: args.session_timeout_ms(),
        interval: args.interval(),
        seconds_since: OnceLock::new(),
        phase: AtomicU8::new(LoadPhase::Warmup as u8),
        counting: AtomicUsize::new(args.connections),
    });
    let (sender, events) = channel();
    let threads = args.threads.min(args.connections);
    for connection_plans in plan_connections(args, threads)? {
        let (plan, sender) = (plan.clone(), sender.clone());
        std::thread::Builder::new().name("load".into()).spawn(move || run_thread(&plan, &connection_plans, &sender))?;
    }
    drop(sender);
    let result = watch(args, &plan, &events, threads);
    plan.phase.store(LoadPhase::Stop as u8, Ordering::Relaxed);
    result
}

/// Distributes the connections to the threads, the servers to the connections, and `--count` to the connections.
fn plan_connections(args: &BenchArgs, threads: usize) -> anyhow::Result<Vec<Vec<ConnectionPlan>>> {
    let routes = args.routes();
    let mut connection_plans = vec![Vec::new(); threads];
    for i in 0..args.connections {
        let connections = args.connections as u64;
        let extra = |count: u64| u64::from((i as u64) < count % connections);
        let quota = args.count.map_or(u64::MAX, |count| count / connections + extra(count));
        let delay = args.interval().unwrap_or_default() * i as u32 / args.connections as u32;
        connection_plans[i % threads].push(ConnectionPlan {
            number: i as u64,
            route: routes[i % routes.len()].clone(),
            quota,
            delay,
        });
    }
    Ok(connection_plans)
}

fn watch(args: &BenchArgs, plan: &LoadPlan, events: &Receiver<Event>, threads: usize) -> anyhow::Result<BenchReport> {
    let mut watch = LoadObserver { events, tally: Tally::default(), ended: 0 };
    for _ in 0..threads {
        watch.expect(SETTLE_MAX, |event| matches!(event, Event::Ready)).context("open the connections")?;
    }
    watch.pass_time(Duration::from_secs_f64(args.warmup)).context("warm up")?;
    let before = (ProcessUsage::of(&args.server_pid)?, own_cpu_time()?);
    let (start, began) = (Instant::now(), SystemTime::now());
    if args.per_second {
        plan.seconds_since.get_or_init(|| start);
        // Scripts wait for this line, then do something to the servers, such as a restart.
        writeln!(std::io::stderr().lock(), "holding {} connections", args.connections)?;
    }
    plan.phase.store(LoadPhase::Measure as u8, Ordering::Relaxed);
    if args.count.is_some() {
        watch.expect(COUNT_MAX, |event| matches!(event, Event::Counted)).context("measure")?;
    } else {
        watch.pass_time(args.measure_time()).context("measure")?;
    }
    plan.phase.store(LoadPhase::Stop as u8, Ordering::Relaxed);
    let elapsed = start.elapsed();
    let after = (ProcessUsage::of(&args.server_pid)?, own_cpu_time()?);
    while watch.ended < threads {
        watch.expect(SETTLE_MAX, |event| matches!(event, Event::Done(_))).context("stop")?;
    }
    let mut report = report(args, &watch.tally, elapsed, before, after);
    report.count("began_unix_ms", began.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64);
    Ok(report)
}

/// Receives the events of the load threads. If one fails, the run fails. With `--count`, threads may end before the last one has
/// counted its quota.
struct LoadObserver<'a> {
    events: &'a Receiver<Event>,
    tally: Tally,
    ended: usize,
}

impl LoadObserver<'_> {
    /// Waits for an event, and adds up the tallies of threads that end meanwhile.
    fn expect(&mut self, max: Duration, wanted: fn(&Event) -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + max;
        loop {
            let event = self.events.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let Ok(event) = event else { bail!("the load threads did not answer for {} s", max.as_secs()) };
            let found = wanted(&event);
            if let Event::Done(tally) = event {
                self.tally.merge(&*tally?);
                self.ended += 1;
            }
            if found {
                return Ok(());
            }
        }
    }

    /// Waits for a time. An event meanwhile is an error.
    fn pass_time(&mut self, time: Duration) -> anyhow::Result<()> {
        match self.events.recv_timeout(time) {
            Err(RecvTimeoutError::Timeout) => Ok(()),
            Ok(Event::Done(Err(error))) => Err(error),
            Ok(_) | Err(RecvTimeoutError::Disconnected) => bail!("a load thread ended early"),
        }
    }
}

fn report(
    args: &BenchArgs,
    tally: &Tally,
    elapsed: Duration,
    before: (ProcessUsage, Duration),
    after: (ProcessUsage, Duration),
) -> BenchReport {
    let mut report = BenchReport::default();
    report.text("mix", args.ops.to_string());
    report.count("size_bytes", args.size as u64);
    report.count("connections", args.connections as u64);
    report.count("depth", args.depth as u64);
    report.count("threads", args.threads as u64);
    tally.report(elapsed, &mut report);
    if args.histogram {
        tally.report_histogram(&mut report);
    }
    if !args.server_pid.is_empty() {
        report.cpu("server", before.0.cpu, after.0.cpu, tally.count(), elapsed);
        report.memory(before.0, after.0);
    }
    report.cpu("bench", before.1, after.1, tally.count(), elapsed);
    report
}
