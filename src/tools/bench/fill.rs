//! `fill` creates many small znodes and leaves them there. `clean` deletes the znodes of any mode.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use tokio::task::JoinSet;
use zkd_client::Connection;

use super::args::BenchArgs;
use super::load::single_thread;
use super::process::{ProcessUsage, own_cpu_time};
use super::report::BenchReport;
use super::request;
use super::shape::Shape;
use super::znodes::{ZnodePlace, Znodes, remove};

/// Creates `--znodes` znodes in the given `--shape`, on all connections at the same time.
///
/// # Errors
/// When the root exists or a create fails.
pub(super) fn fill(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let before = (ProcessUsage::of(&args.server_pid)?, own_cpu_time()?);
    let start = Instant::now();
    let znodes = Arc::new(args.filled_znodes());
    single_thread()?.block_on(fill_all(args, &znodes))?;
    let elapsed = start.elapsed();
    let after = (ProcessUsage::of(&args.server_pid)?, own_cpu_time()?);
    let mut report = BenchReport::default();
    report.count("znodes", args.znodes);
    report.count("size_bytes", args.size as u64);
    report.number("seconds", elapsed.as_secs_f64());
    report.number("ops_per_second", args.znodes as f64 / elapsed.as_secs_f64());
    if !args.server_pid.is_empty() {
        report.cpu("server", before.0.cpu, after.0.cpu, args.znodes, elapsed);
        report.memory(before.0, after.0);
        let grown = after.0.resident.saturating_sub(before.0.resident);
        report.number("server_bytes_per_znode", grown as f64 / args.znodes as f64);
    }
    report.cpu("bench", before.1, after.1, args.znodes, elapsed);
    report.text("last_path", last_path(&znodes));
    Ok(report)
}

/// The path of the znode that is created last. If a server has it, it has the whole tree.
fn last_path(znodes: &Znodes) -> String {
    let mut path = Vec::new();
    znodes.put_path(&mut path, ZnodePlace::Filled(znodes.count - 1));
    String::from_utf8_lossy(&path[4..]).into_owned()
}

async fn fill_all(args: &BenchArgs, znodes: &Arc<Znodes>) -> anyhow::Result<()> {
    let routes = args.routes();
    let mut first = routes[0].open_session(args.session_timeout_ms()).await?;
    znodes.make_root(&mut first).await?;
    let mut above = znodes.root.clone();
    for level in znodes.shape.levels() {
        above.push_str(level);
        first
            .call(|xid, out| request::create_path(out, xid, &above))
            .await
            .context("create the levels above the parents")?;
    }
    first.close().await?;
    let connections = (args.connections as u64).min(znodes.shape.parents(znodes));
    let mut filling = JoinSet::new();
    for i in 0..connections {
        let route = routes[i as usize % routes.len()].clone();
        let (znodes, timeout_ms, depth) = (znodes.clone(), args.session_timeout_ms(), args.depth);
        filling.spawn(async move {
            let mut connection = route.open_session(timeout_ms).await?;
            connection.call(|xid, out| request::sync(out, xid, &znodes.root)).await?;
            fill_some(&mut connection, &znodes, (i, connections), depth).await?;
            if znodes.shape == Shape::Flat {
                connection.close().await?;
            }
            // In the real shape the session stays open, so that its ephemeral znodes exist until it expires.
            anyhow::Ok(())
        });
    }
    while let Some(ended) = filling.join_next().await {
        ended??;
    }
    Ok(())
}

/// Creates every `step`th parent from `first` on, each followed by its children, in one pipeline.
async fn fill_some(
    connection: &mut Connection,
    znodes: &Znodes,
    (first, step): (u64, u64),
    depth: usize,
) -> anyhow::Result<()> {
    let (shape, parents) = (znodes.shape, (first..znodes.shape.parents(znodes)).step_by(step as usize));
    let count = parents.clone().map(|parent| 1 + shape.below(znodes, parent).count() as u64).sum();
    let mut places = parents.flat_map(|parent| {
        std::iter::once(ZnodePlace::FillParent(parent)).chain(shape.below(znodes, parent).map(ZnodePlace::Filled))
    });
    let create = |_, xid, out: &mut Vec<u8>| match places.next() {
        Some(ZnodePlace::Filled(index)) if shape.is_ephemeral(index) => {
            request::create_ephemeral(out, xid, znodes, ZnodePlace::Filled(index), index);
        }
        Some(ZnodePlace::Filled(index)) => request::create(out, xid, znodes, ZnodePlace::Filled(index), index),
        Some(place) => request::create_parent(out, xid, znodes, place),
        None => {}
    };
    connection.call_all(count, depth, create).await.context("fill")
}

/// Deletes the root and everything below it.
///
/// # Errors
/// When it does not exist, or a getChildren or delete fails.
pub(super) fn clean(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let route = args.first_route()?;
    let start = Instant::now();
    let removed = single_thread()?.block_on(async {
        let mut connection = route.open_session(args.session_timeout_ms()).await?;
        let removed = remove(&mut connection, &args.root).await?;
        connection.close().await?;
        anyhow::Ok(removed)
    })?;
    let mut report = BenchReport::default();
    report.count("removed_znodes", removed);
    report.number("seconds", start.elapsed().as_secs_f64());
    Ok(report)
}
