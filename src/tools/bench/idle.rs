//! `idle`: opens many sessions that only ping, and measures what they cost the server.

use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tokio::task::JoinSet;
use zkd_client::{Connection, expect_reply};
use zkd_core::wire::proto::ReplyHeader;

use super::args::BenchArgs;
use super::load::single_thread;
use super::process::{ProcessUsage, own_cpu_time, raise_descriptors};
use super::report::BenchReport;
use super::request;

/// Pings in one session timeout, as many as those of the Java client.
const PINGS_PER_TIMEOUT: u32 = 3;

/// Opens the sessions, keeps them for a time, and reports.
///
/// # Errors
/// When a session cannot be opened or is lost, or the reply to a ping is wrong.
pub(super) fn run(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    raise_descriptors(args.connections)?;
    single_thread()?.block_on(hold(args))
}

async fn hold(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let before = ProcessUsage::of(&args.server_pid)?;
    let start = Instant::now();
    let sessions = open_all(args).await?;
    let opened = start.elapsed();
    let half_ms = args.session_timeout_ms() as u128 / 2;
    ensure!(
        opened.as_millis() < half_ms,
        "opening the sessions took longer than half of --session-timeout, so the first ones may have expired; raise it"
    );
    // Scripts wait for this line, then examine the server.
    writeln!(std::io::stderr().lock(), "holding {} sessions", sessions.len())?;
    let (holding, own) = (ProcessUsage::of(&args.server_pid)?, own_cpu_time()?);
    let (sessions, pings) = ping_all(sessions, args).await?;
    let (after, own_after) = (ProcessUsage::of(&args.server_pid)?, own_cpu_time()?);
    close_all(sessions).await?;
    let mut report = BenchReport::default();
    report.count("sessions", args.connections as u64);
    report.number("opened_per_second", args.connections as f64 / opened.as_secs_f64());
    report.number("held_seconds", args.seconds);
    report.count("pings", pings);
    if !args.server_pid.is_empty() {
        let time = args.measure_time();
        report.cpu("server", holding.cpu, after.cpu, pings, time);
        report.memory(before, after);
        let grown = after.resident.saturating_sub(before.resident);
        report.number("server_bytes_per_session", grown as f64 / args.connections as f64);
    }
    report.cpu("bench", own, own_after, pings, args.measure_time());
    Ok(report)
}

/// Opens all sessions, `--opening` at a time.
///
/// # Errors
/// When a session cannot be opened.
pub(super) async fn open_all(args: &BenchArgs) -> anyhow::Result<Vec<Connection>> {
    let routes = args.routes();
    let mut sessions = Vec::with_capacity(args.connections);
    while sessions.len() < args.connections {
        let mut opening = JoinSet::new();
        for i in sessions.len()..args.connections.min(sessions.len() + args.opening) {
            let (route, timeout_ms) = (routes[i % routes.len()].clone(), args.session_timeout_ms());
            opening.spawn(async move { route.open_session(timeout_ms).await });
        }
        while let Some(opened) = opening.join_next().await {
            sessions.push(opened?.with_context(|| format!("after {} sessions", sessions.len()))?);
        }
    }
    Ok(sessions)
}

/// Pings each session at regular intervals until the time is over. Returns the number of pings.
async fn ping_all(sessions: Vec<Connection>, args: &BenchArgs) -> anyhow::Result<(Vec<Connection>, u64)> {
    let interval = Duration::from_millis(args.session_timeout_ms().max(1) as u64) / PINGS_PER_TIMEOUT;
    let (start, count) = (tokio::time::Instant::now(), sessions.len() as u32);
    let end = start + args.measure_time();
    let mut pinging = JoinSet::new();
    for (i, mut connection) in sessions.into_iter().enumerate() {
        let mut due = start + interval * (i as u32) / count;
        pinging.spawn(async move {
            let mut pings = 0;
            while due < end {
                tokio::time::sleep_until(due).await;
                connection.queue(request::ping);
                let reply = connection.wait_frame().await?;
                expect_reply(connection.bytes(reply), ReplyHeader::PING_XID)?;
                pings += 1;
                due += interval;
            }
            tokio::time::sleep_until(end).await;
            anyhow::Ok((connection, pings))
        });
    }
    let (mut idle, mut pings) = (Vec::new(), 0);
    while let Some(ended) = pinging.join_next().await {
        let (connection, n) = ended??;
        pings += n;
        idle.push(connection);
    }
    Ok((idle, pings))
}

/// Closes all sessions.
///
/// # Errors
/// When a session cannot be closed.
pub(super) async fn close_all(sessions: Vec<Connection>) -> anyhow::Result<()> {
    let mut closing: JoinSet<_> = sessions.into_iter().map(Connection::close).collect();
    while let Some(closed) = closing.join_next().await {
        closed??;
    }
    Ok(())
}
