//! `wait`: retries until the server responds to a read. Scripts use it to measure restart time.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use zkd_core::wire::proto::OpCode;

use super::args::BenchArgs;
use super::load::single_thread;
use super::report::BenchReport;
use super::request;
use super::route::{BenchRoute, is_http};

/// The pause between two tries.
const PAUSE: Duration = Duration::from_millis(5);

/// How long one try may take. While Apache 3.8 starts, it may accept a connection and never answer it.
const TRY_MAX: Duration = Duration::from_millis(500);

/// Waits for the first response to an exists of the root.
///
/// # Errors
/// The error of the last try, if there was no response within `--seconds`.
pub(super) fn run(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let route = args.first_route()?;
    let start = Instant::now();
    let trying = async {
        loop {
            let refused = match tokio::time::timeout(TRY_MAX, read(&route, args)).await {
                Ok(Ok(answered)) => return Ok(answered - start),
                Ok(Err(error)) if is_http(&error) => return Err(error),
                Ok(Err(error)) => Some(error),
                Err(_) => None,
            };
            if start.elapsed() >= args.measure_time() {
                return Err(refused.unwrap_or_else(|| anyhow!("no answer")));
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    let waited = single_thread()?.block_on(trying);
    let waited = waited.with_context(|| format!("{} did not answer for {} s", route.server, args.seconds))?;
    let mut report = BenchReport::default();
    report.number("waited_ms", waited.as_secs_f64() * 1e3);
    Ok(report)
}

/// Reads the root in a session of its own, and returns when the response came.
async fn read(route: &BenchRoute, args: &BenchArgs) -> anyhow::Result<Instant> {
    let mut connection = route.open_session(args.session_timeout_ms()).await?;
    let read = connection.call(|xid, out| request::read_path(out, xid, OpCode::EXISTS, &args.root)).await;
    read.with_context(|| format!("read {}", args.root))?;
    let answered = Instant::now();
    connection.close().await?;
    Ok(answered)
}
