//! The sending side of a replication connection: batches of packets, and the whole database for a learner that needs it.

use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::database::tree::WalkProgress;
use zkd_core::replication::peer::{Input, SnapshotStart};
use zkd_core::replication::zab::{Packet, SNAPSHOT_SIGNATURE, scan_packets};
use zkd_core::wire::ids::{LinkId, SnapshotId};

use super::KnownLearner;
use crate::net::PeerInputSink;
use crate::security::tls::WriteSide;

/// Queued messages are joined up to this many bytes, for one write to the socket. Copying more would cost more than another write.
const BATCH_BYTES: usize = 64 * 1024;
/// How much of the tree is encoded at a time, bytes. The database is locked meanwhile, so no txn is applied.
const LOCKED_BYTES: usize = 64 * 1024;
/// During a large transfer, progress is reported to the event loop after this many bytes. Otherwise the learner would be
/// considered unresponsive, because it responds only at the end.
const PROGRESS_BYTES: usize = 256 * 1024;
/// A longer batch is a part of the leader's history, not a batch of current writes. The event loop is told of its progress.
const LONG_BATCH_BYTES: usize = 4 << 20;

/// Something to send.
pub(super) enum Outgoing {
    /// Packets, and when they were queued.
    Bytes(Vec<u8>, Instant),
    /// The whole database.
    Snapshot(SnapshotStart),
    /// Nothing follows: close the connection once all is sent.
    End,
}

/// Sends what is queued until the connection ends. `unsent` counts the queued bytes. `learner` is the one at the other end,
/// once it is known.
pub(super) async fn send_all(
    mut writer: WriteSide,
    link: LinkId,
    outgoing: mpsc::UnboundedReceiver<Outgoing>,
    unsent: Arc<AtomicUsize>,
    database: SharedDatabase,
    inputs: Arc<dyn PeerInputSink>,
    learner: Arc<OnceLock<KnownLearner>>,
) -> io::Result<()> {
    let inputs = &inputs;
    let mut queue = SendQueue { outgoing, inputs };
    let mut batch = Vec::new();
    while let Some(first) = queue.outgoing.recv().await {
        let mut next = Some(first);
        while let Some(message) = next.take() {
            if let (Outgoing::Bytes(bytes, queued), Some(learner)) = (&message, learner.get()) {
                learner.count_message(bytes, *queued, queue.outgoing.len());
            }
            match message {
                Outgoing::Bytes(bytes, _) if batch.is_empty() => batch = bytes,
                Outgoing::Bytes(bytes, _) if batch.len() + bytes.len() > BATCH_BYTES => {
                    send_batch(&mut writer, link, &mut batch, &unsent, inputs).await?;
                    batch = bytes;
                }
                Outgoing::Bytes(bytes, _) => batch.extend_from_slice(&bytes),
                Outgoing::Snapshot(start) => {
                    send_batch(&mut writer, link, &mut batch, &unsent, inputs).await?;
                    send_snapshot(&mut writer, link, start, &database, inputs, learner.get()).await?;
                }
                Outgoing::End => {
                    send_batch(&mut writer, link, &mut batch, &unsent, inputs).await?;
                    return writer.shutdown().await;
                }
            }
            if batch.len() < BATCH_BYTES {
                next = queue.outgoing.try_recv().ok();
            }
        }
        send_batch(&mut writer, link, &mut batch, &unsent, inputs).await?;
    }
    Ok(())
}

impl KnownLearner {
    /// Counts a message that is sent now. `waiting` others are in the queue.
    fn count_message(&self, bytes: &[u8], queued: Instant, waiting: usize) {
        self.metrics.queue_size.add(waiting as u64);
        self.metrics.queue_time_ms.add(u64::try_from(queued.elapsed().as_millis()).unwrap_or(u64::MAX));
        if let Some(observer) = &self.observer {
            let (packets, last) = scan_packets(bytes);
            observer.packets_sent.fetch_add(packets, Relaxed);
            last.into_iter().for_each(|zxid| observer.last_zxid.store(zxid.0, Relaxed));
        }
    }
}

async fn send_batch(
    writer: &mut WriteSide,
    link: LinkId,
    batch: &mut Vec<u8>,
    unsent: &AtomicUsize,
    inputs: &Arc<dyn PeerInputSink>,
) -> io::Result<()> {
    let is_long = batch.len() > LONG_BATCH_BYTES;
    for chunk in batch.chunks(PROGRESS_BYTES) {
        writer.write_all(chunk).await?;
        if is_long {
            inputs.send(Input::SnapshotProgress(link));
        }
    }
    writer.flush().await?;
    unsent.fetch_sub(batch.len(), Relaxed);
    batch.clear();
    Ok(())
}

async fn send_snapshot(
    writer: &mut WriteSide,
    link: LinkId,
    start: SnapshotStart,
    database: &SharedDatabase,
    inputs: &Arc<dyn PeerInputSink>,
    learner: Option<&KnownLearner>,
) -> io::Result<()> {
    let mut end = SnapshotEnd { snapshot: start.snapshot, is_complete: false, inputs };
    writer.write_all(&Packet::Snap(start.zxid).to_bytes()).await?;
    writer.write_all(&start.head).await?;
    let mut chunk = Vec::with_capacity(LOCKED_BYTES * 2);
    let (mut unreported, mut sent, expected) = (0, 0, database.read().tree().snapshot_bytes().max(1));
    loop {
        chunk.clear();
        let walked = database.read().continue_snapshot(start.snapshot, LOCKED_BYTES, &mut chunk);
        writer.write_all(&chunk).await?;
        unreported += chunk.len();
        if unreported >= PROGRESS_BYTES || walked == WalkProgress::Done {
            sent += std::mem::take(&mut unreported) as u64;
            if let Some(learner) = learner {
                let percent = if walked == WalkProgress::Done { 100 } else { (sent * 100 / expected).min(99) };
                learner.snapshot_sent.store(percent, Relaxed);
            }
            inputs.send(Input::SnapshotProgress(link));
        }
        // The event loop runs on the same thread.
        yield_now().await;
        match walked {
            WalkProgress::More => {}
            WalkProgress::Done => break,
            WalkProgress::Lost => return Err(io::Error::other("the snapshot was given up while it was being sent")),
        }
    }
    writer.write_all(SNAPSHOT_SIGNATURE).await?;
    writer.flush().await?;
    end.is_complete = true;
    Ok(())
}

/// Tells the event loop that the transfer of a snapshot has ended, also if its connection fails: the database keeps data for each
/// transfer that is in progress.
struct SnapshotEnd<'a> {
    snapshot: SnapshotId,
    is_complete: bool,
    inputs: &'a Arc<dyn PeerInputSink>,
}

impl Drop for SnapshotEnd<'_> {
    fn drop(&mut self) {
        self.inputs.send(Input::SnapshotSent { snapshot: self.snapshot, is_complete: self.is_complete });
    }
}

/// The queue of one connection. When the connection ends, the event loop is told of the snapshots that were never begun.
struct SendQueue<'a> {
    outgoing: mpsc::UnboundedReceiver<Outgoing>,
    inputs: &'a Arc<dyn PeerInputSink>,
}

impl Drop for SendQueue<'_> {
    fn drop(&mut self) {
        self.outgoing.close();
        while let Ok(message) = self.outgoing.try_recv() {
            if let Outgoing::Snapshot(start) = message {
                self.inputs.send(Input::SnapshotSent { snapshot: start.snapshot, is_complete: false });
            }
        }
    }
}
