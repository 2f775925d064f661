//! `lock` and `registry`: the requests of two common recipes, both of which list a parent after each of its changes.

use std::collections::VecDeque;
use std::time::Instant;

use anyhow::{Context, ensure};
use futures_util::future::{try_join, try_join_all};
use zkd_client::{Connection, expect_reply};
use zkd_core::wire::jute::int;
use zkd_core::wire::proto::{OpCode, ReplyHeader};

use super::args::{BenchArgs, Workload};
use super::idle::{close_all, open_all};
use super::load::single_thread;
use super::process::{raise_descriptors, thread_time};
use super::report::BenchReport;
use super::request;
use super::znodes::ZnodePlace::{Directory, DirectoryChild};
use super::znodes::{Znodes, remove};

/// # Errors
/// When a session is lost, or a response or an event is wrong.
pub(super) fn run(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    ensure!(args.mode != Workload::Lock || args.connections >= 3, "lock needs at least 3 --connections");
    raise_descriptors(args.connections)?;
    single_thread()?.block_on(measure(args))
}

async fn measure(args: &BenchArgs) -> anyhow::Result<BenchReport> {
    let (is_lock, mut znodes) = (args.mode == Workload::Lock, Znodes { count: 1, ..args.loaded_znodes() });
    if is_lock {
        znodes.children = args.connections as u64;
    }
    let route = args.first_route()?;
    let mut setup = route.open_session(args.session_timeout_ms()).await?;
    znodes.prepare(&mut setup, 0, 0).await?;
    // Its session would expire beside a lock, where it has nothing to do.
    let mut provider = if is_lock { setup.close().await.map(|()| None)? } else { Some(setup) };
    let mut clients = VecDeque::from(open_all(args).await?);
    for (number, client) in (0..).zip(&mut clients) {
        match number {
            _ if !is_lock => list(client, &znodes, true).await?,
            0 => {}
            _ => watch_predecessor(client, &znodes, number).await?,
        }
    }
    let (cpu, began, mut changes) = (thread_time(&args.server_pid)?, Instant::now(), 0);
    while args.count.map_or_else(|| began.elapsed() < args.measure_time(), |count| changes < count) {
        match &mut provider {
            None => hand_over(&mut clients, &znodes, changes).await?,
            Some(provider) => change_registry(&mut clients, provider, &znodes, changes).await?,
        }
        changes += 1;
    }
    let (elapsed, mut report) = (began.elapsed(), BenchReport::default());
    report.count("ops", changes);
    report.number("ops_per_second", changes as f64 / elapsed.as_secs_f64());
    report.number("ms_per_op", elapsed.as_secs_f64() * 1000.0 / changes.max(1) as f64);
    if !args.server_pid.is_empty() {
        report.cpu("server", cpu, thread_time(&args.server_pid)?, changes, elapsed);
    }
    // From the end of the queue, so that nobody is sent an event.
    while let Some(client) = clients.pop_back_if(|_| is_lock) {
        client.close().await?;
    }
    close_all(clients.into_iter().chain(provider).collect()).await?;
    let mut cleanup = route.open_session(args.session_timeout_ms()).await?;
    remove(&mut cleanup, &znodes.root).await?;
    cleanup.close().await?;
    Ok(report)
}

/// The holder releases the lock and queues again, while its successor checks that it is first.
async fn hand_over(queue: &mut VecDeque<Connection>, znodes: &Znodes, first: u64) -> anyhow::Result<()> {
    let mut holder = queue.pop_front().context("nobody holds the lock")?;
    let (successor, last) = (&mut queue[0], first + znodes.children);
    let release = async {
        holder.call(|xid, out| request::delete(out, xid, znodes, DirectoryChild(first))).await?;
        holder.call(|xid, out| request::create_ephemeral(out, xid, znodes, DirectoryChild(last), last)).await?;
        list(&mut holder, znodes, false).await?;
        watch_predecessor(&mut holder, znodes, last).await
    };
    try_join(release, list_after_event(successor, znodes, false)).await?;
    queue.push_back(holder);
    Ok(())
}

async fn watch_predecessor(client: &mut Connection, znodes: &Znodes, own: u64) -> anyhow::Result<()> {
    Ok(client
        .call(|xid, out| request::read_and_watch(out, xid, OpCode::GET_DATA, znodes, DirectoryChild(own - 1)))
        .await?)
}

/// A provider comes or goes, and all consumers list the providers again.
async fn change_registry(
    consumers: &mut VecDeque<Connection>,
    provider: &mut Connection,
    znodes: &Znodes,
    change: u64,
) -> anyhow::Result<()> {
    let write = if change.is_multiple_of(2) { request::create_parent } else { request::delete };
    let written =
        async { Ok(provider.call(|xid, out| write(out, xid, znodes, DirectoryChild(znodes.children))).await?) };
    try_join(written, try_join_all(consumers.iter_mut().map(|consumer| list_after_event(consumer, znodes, true))))
        .await
        .map(drop)
}

async fn list_after_event(client: &mut Connection, znodes: &Znodes, watches: bool) -> anyhow::Result<()> {
    let event = client.wait_frame().await?;
    expect_reply(client.bytes(event), ReplyHeader::NOTIFICATION_XID)?;
    list(client, znodes, watches).await
}

/// Checks the number and the length of the names. One child may be coming or going.
async fn list(client: &mut Connection, znodes: &Znodes, watches: bool) -> anyhow::Result<()> {
    let read = if watches { request::read_and_watch } else { request::read };
    client.queue(|out| read(out, 1, OpCode::GET_CHILDREN, znodes, Directory));
    let reply = client.wait_frame().await?;
    let (names, count) = int(expect_reply(client.bytes(reply), 1)?).ok().context("cannot read the children")?;
    let count = u64::try_from(count)?;
    let is_right = count.abs_diff(znodes.children) <= 1 && names.len() as u64 == count * (4 + znodes.name_bytes as u64);
    ensure!(is_right, "{count} children in {} bytes, expected {}", names.len(), znodes.children);
    Ok(())
}
