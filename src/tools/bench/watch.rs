//! `watch`: every connection watches every znode. Then each znode is written once, and the run waits for the last event.
//!
//! The watches are one-shot, those of getData, so each cycle registers all of them again.

use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use zkd_client::Connection;

use super::args::BenchArgs;
use super::idle::{close_all, open_all};
use super::load::single_thread;
use super::process::{ProcessUsage, raise_descriptors, thread_time};
use super::reply::check_event;
use super::report::BenchReport;
use super::request;
use super::znodes::{Znodes, remove};

/// Registrations in flight on each connection.
const REGISTER_DEPTH: usize = 64;
/// The longest time until the last event that the histogram records, in µs.
const LATENCY_US_MAX: u64 = 600_000_000;

/// Runs the cycles and reports the result.
///
/// # Errors
/// When a session is lost, or an event is missing, unexpected or wrong.
pub(super) fn run(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    raise_descriptors(args.connections)?;
    single_thread()?.block_on(cycles(args))
}

/// The sums of all cycles.
struct CycleTotals {
    register: Duration,
    register_cpu: Duration,
    events: Duration,
    events_cpu: Duration,
    own_cpu: Duration,
    /// The times from the first write of a cycle to its last event.
    last: Histogram<u32>,
}

async fn cycles(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let znodes = args.loaded_znodes();
    let mut writer = args.first_route()?.open_session(args.session_timeout_ms()).await?;
    znodes.prepare_znodes(&mut writer).await?;
    let opening = Instant::now();
    let mut watchers = open_all(args).await?;
    let opened = opening.elapsed();
    let mut sums = CycleTotals {
        register: Duration::ZERO,
        register_cpu: Duration::ZERO,
        events: Duration::ZERO,
        events_cpu: Duration::ZERO,
        own_cpu: Duration::ZERO,
        last: Histogram::new_with_max(LATENCY_US_MAX, 3).context("make a histogram")?,
    };
    let before = ProcessUsage::of(&args.server_pid)?;
    let mut registered = None;
    let count = args.count.unwrap_or(1);
    for _ in 0..count {
        let (since, cpu) = (Instant::now(), thread_time(&args.server_pid)?);
        watchers = register(watchers, &znodes).await?;
        sums.register += since.elapsed();
        sums.register_cpu += thread_time(&args.server_pid)?.saturating_sub(cpu);
        if registered.is_none() {
            registered = Some(ProcessUsage::of(&args.server_pid)?);
            hold(args, &znodes).await?;
        }
        watchers = fire(args, watchers, &mut writer, &znodes, &mut sums).await?;
    }
    close_all(watchers).await?;
    remove(&mut writer, &znodes.root).await?;
    writer.close().await?;
    let after = registered.unwrap_or_default();
    Ok(report(args, &sums, opened, (before, after), args.connections as u64 * args.znodes, count))
}

/// Prints a line and waits. Scripts wait for the line, then do something while all watches are registered.
async fn hold(args: &BenchArgs, znodes: &Znodes) -> anyhow::Result<()> {
    if args.hold > 0.0 {
        writeln!(std::io::stderr().lock(), "holding {} watches", args.connections as u64 * znodes.count)?;
        tokio::time::sleep(Duration::from_secs_f64(args.hold)).await;
    }
    Ok(())
}

/// Lets each watcher read each znode and leave a watch.
///
/// # Errors
/// When a read fails.
pub(super) async fn register(watchers: Vec<Connection>, znodes: &Znodes) -> anyhow::Result<Vec<Connection>> {
    let mut registering = JoinSet::new();
    for mut connection in watchers {
        let znodes = znodes.clone();
        registering.spawn(async move {
            let watch = |index, xid, out: &mut Vec<u8>| request::watch(out, xid, &znodes, index);
            connection.call_all(znodes.count, REGISTER_DEPTH, watch).await.context("register")?;
            anyhow::Ok(connection)
        });
    }
    join(registering).await
}

/// Writes each znode once, and waits until each watcher has an event from each znode.
async fn fire(
    args: &BenchArgs,
    watchers: Vec<Connection>,
    writer: &mut Connection,
    znodes: &Znodes,
    sums: &mut CycleTotals,
) -> anyhow::Result<Vec<Connection>> {
    let watching = wait_for_events(watchers, znodes).await;
    let (cpu, own) = (thread_time(&args.server_pid)?, thread_time(&[std::process::id()])?);
    let since = Instant::now();
    write_each(args, writer, znodes).await?;
    let (sessions, last) = join_events(watching).await?;
    let last = last.saturating_duration_since(since);
    sums.events += last;
    sums.last.saturating_record(last.as_micros() as u64);
    sums.events_cpu += thread_time(&args.server_pid)?.saturating_sub(cpu);
    sums.own_cpu += thread_time(&[std::process::id()])?.saturating_sub(own);
    Ok(sessions)
}

/// What each watcher has in the end: its connection, and when its last event came.
pub(super) type Watching = JoinSet<anyhow::Result<(Connection, Instant)>>;

/// Lets each watcher wait for one event of each znode. Many of them have not looked at their sockets when this returns.
pub(super) async fn wait_for_events(watchers: Vec<Connection>, znodes: &Znodes) -> Watching {
    let mut watching = JoinSet::new();
    for mut connection in watchers {
        let znodes = znodes.clone();
        watching.spawn(async move {
            let mut seen = vec![false; znodes.count as usize];
            for _ in 0..znodes.count {
                let frame = connection.wait_frame().await?;
                let index = check_event(connection.bytes(frame), &znodes)?;
                ensure!(!std::mem::replace(&mut seen[index as usize], true), "a second event of znode {index}");
            }
            anyhow::Ok((connection, Instant::now()))
        });
    }
    tokio::task::yield_now().await;
    watching
}

/// Waits until each watcher has its events; the connections, and when the last event of all came.
///
/// # Errors
/// When a connection is lost, or an event is not one of those that were waited for.
pub(super) async fn join_events(watching: Watching) -> anyhow::Result<(Vec<Connection>, Instant)> {
    let (sessions, times): (Vec<_>, Vec<_>) = join(watching).await?.into_iter().unzip();
    Ok((sessions, times.into_iter().max().context("no watchers")?))
}

/// Writes each znode once.
///
/// # Errors
/// When a write fails.
pub(super) async fn write_each(args: &BenchArgs, writer: &mut Connection, znodes: &Znodes) -> anyhow::Result<()> {
    let set = |index, xid, out: &mut Vec<u8>| request::set(out, xid, znodes, index);
    writer.call_all(znodes.count, args.depth, set).await.context("write")
}

async fn join<T: Send + 'static>(mut tasks: JoinSet<anyhow::Result<T>>) -> anyhow::Result<Vec<T>> {
    let mut all = Vec::with_capacity(tasks.len());
    while let Some(ended) = tasks.join_next().await {
        all.push(ended??);
    }
    Ok(all)
}

fn report(
    args: &BenchArgs,
    sums: &CycleTotals,
    opened: Duration,
    (before, after): (ProcessUsage, ProcessUsage),
    watches: u64,
    count: u64,
) -> BenchReport {
    let mut report = BenchReport::default();
    let events = watches * count;
    let each_us = |time: Duration| time.as_secs_f64() * 1e6 / events as f64;
    report.count("watchers", args.connections as u64);
    report.count("znodes", args.znodes);
    report.count("ops", events);
    report.number("opened_per_second", args.connections as f64 / opened.as_secs_f64().max(1e-9));
    report.number("ops_per_second", events as f64 / sums.events.as_secs_f64().max(1e-9));
    report.number("registered_per_second", events as f64 / sums.register.as_secs_f64().max(1e-9));
    report.number("last_event_ms", sums.last.value_at_quantile(0.5) as f64 / 1e3);
    report.number("last_event_max_ms", sums.last.max() as f64 / 1e3);
    report.number("bench_cpu_us_per_op", each_us(sums.own_cpu));
    if !args.server_pid.is_empty() {
        report.number("server_cpu_us_per_op", each_us(sums.events_cpu));
        report.number("server_cpu_us_per_registration", each_us(sums.register_cpu));
        report.memory(before, after);
        let grown = after.resident.saturating_sub(before.resident);
        report.number("server_bytes_per_watch", grown as f64 / watches as f64);
    }
    report
}
