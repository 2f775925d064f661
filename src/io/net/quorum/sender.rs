//! The sending side of a replication connection: batches of packets, and the whole database for a learner that needs it.

use std::collections::VecDeque;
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
use zkd_core::replication::zab::{Packet, SNAPSHOT_SIGNATURE, first_packets_length, scan_packets};
use zkd_core::wire::ids::{LinkId, SnapshotId};

use super::KnownLearner;
use super::queue_limit::QueueLimit;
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
    /// Packets that overtake all others which are not being written yet.
    Urgent(Vec<u8>),
    /// The whole database.
    Snapshot(SnapshotStart),
    /// Nothing follows: close the connection once all is sent.
    End,
}

impl Outgoing {
    const fn fits_into(&self, batch: &[u8]) -> bool {
        match self {
            Self::Bytes(bytes, _) => batch.is_empty() || batch.len() + bytes.len() <= BATCH_BYTES,
            Self::Urgent(_) | Self::Snapshot(_) | Self::End => false,
        }
    }
}

/// The writing half of a connection.
pub(super) struct PacketWriter {
    pub(super) stream: WriteSide,
    pub(super) limit: QueueLimit,
}

impl PacketWriter {
    async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if !bytes.is_empty() {
            self.stream.write_all(bytes).await?;
            self.limit.note_written(bytes.len());
        }
        Ok(())
    }
}

/// Sends what is queued until the connection ends. `unsent` counts the queued bytes. `learner` is the one at the other end,
/// once it is known.
pub(super) async fn send_all(
    mut writer: PacketWriter,
    link: LinkId,
    outgoing: mpsc::UnboundedReceiver<Outgoing>,
    unsent: Arc<AtomicUsize>,
    database: SharedDatabase,
    inputs: Arc<dyn PeerInputSink>,
    learner: Arc<OnceLock<KnownLearner>>,
) -> io::Result<()> {
    let mut queue =
        SendQueue { outgoing, waiting: VecDeque::new(), urgent: Vec::new(), inputs: &inputs, learner: &learner };
    while queue.receive().await {
        let batch = queue.take_batch();
        if !batch.is_empty() || !queue.urgent.is_empty() {
            send_batch(&mut writer, link, &batch, &mut queue, &unsent).await?;
            continue;
        }
        match queue.waiting.pop_front() {
            Some(Outgoing::Snapshot(start)) => {
                send_snapshot(&mut writer, link, start, &database, &inputs, learner.get()).await?;
            }
            Some(Outgoing::End) => return writer.stream.shutdown().await,
            // A batch has taken those.
            Some(Outgoing::Bytes(..) | Outgoing::Urgent(_)) | None => {}
        }
    }
    Ok(())
}

impl KnownLearner {
    /// Counts a message that is sent now. `waiting` others are in the queue.
    fn count_message(&self, bytes: &[u8], queued: Instant, waiting: usize) {
        self.metrics.queue_size.add(waiting as u64);
        self.metrics.queue_time_ms.add(u64::try_from(queued.elapsed().as_millis()).unwrap_or(u64::MAX));
        self.count_packets(bytes);
    }

    fn count_packets(&self, bytes: &[u8]) {
        if let Some(observer) = &self.observer {
            let (packets, last) = scan_packets(bytes);
            observer.packets_sent.fetch_add(packets, Relaxed);
            last.into_iter().for_each(|zxid| observer.last_zxid.store(zxid.0, Relaxed));
        }
    }
}

/// Writes a batch in parts of whole packets, each after the urgent packets that have been queued by then.
async fn send_batch(
    writer: &mut PacketWriter,
    link: LinkId,
    batch: &[u8],
    queue: &mut SendQueue<'_>,
    unsent: &AtomicUsize,
) -> io::Result<()> {
    let is_long = batch.len() > LONG_BATCH_BYTES;
    let mut sent_bytes = 0;
    let mut rest = batch;
    loop {
        let (mut part, later) = rest.split_at(first_packets_length(rest, writer.limit.part_bytes()));
        let mut urgent = std::mem::take(&mut queue.urgent);
        if !urgent.is_empty() && part.len() <= BATCH_BYTES {
            urgent.extend_from_slice(std::mem::take(&mut part));
        }
        writer.write_all(&urgent).await?;
        for chunk in part.chunks(PROGRESS_BYTES) {
            writer.write_all(chunk).await?;
            if is_long {
                queue.inputs.send(Input::SnapshotProgress(link));
            }
        }
        sent_bytes += urgent.len() + part.len();
        if later.is_empty() {
            break;
        }
        rest = later;
        queue.sort_new();
    }
    writer.stream.flush().await?;
    unsent.fetch_sub(sent_bytes, Relaxed);
    Ok(())
}

async fn send_snapshot(
    writer: &mut PacketWriter,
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
    writer.stream.flush().await?;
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
    /// What was taken from `outgoing` in search of urgent packets.
    waiting: VecDeque<Outgoing>,
    urgent: Vec<u8>,
    inputs: &'a Arc<dyn PeerInputSink>,
    learner: &'a OnceLock<KnownLearner>,
}

impl SendQueue<'_> {
    /// Waits until there is something to send. Returns false if nothing more can come.
    async fn receive(&mut self) -> bool {
        if self.waiting.is_empty() && self.urgent.is_empty() {
            let Some(message) = self.outgoing.recv().await else { return false };
            self.sort(message);
        }
        self.sort_new();
        true
    }

    fn sort_new(&mut self) {
        while let Ok(message) = self.outgoing.try_recv() {
            self.sort(message);
        }
    }

    fn sort(&mut self, message: Outgoing) {
        let Outgoing::Urgent(bytes) = message else { return self.waiting.push_back(message) };
        if let Some(learner) = self.learner.get() {
            learner.count_packets(&bytes);
        }
        self.urgent.extend(bytes);
    }

    /// Joins the packets at the front of the queue.
    fn take_batch(&mut self) -> Vec<u8> {
        let mut batch = Vec::new();
        while let Some(Outgoing::Bytes(bytes, queued)) = self.waiting.pop_front_if(|next| next.fits_into(&batch)) {
            if let Some(learner) = self.learner.get() {
                learner.count_message(&bytes, queued, self.waiting.len());
            }
            if batch.is_empty() {
                batch = bytes;
            } else {
                batch.extend(bytes);
            }
        }
        batch
    }
}

impl Drop for SendQueue<'_> {
    fn drop(&mut self) {
        self.outgoing.close();
        self.sort_new();
        for message in self.waiting.drain(..) {
            if let Outgoing::Snapshot(start) = message {
                self.inputs.send(Input::SnapshotSent { snapshot: start.snapshot, is_complete: false });
            }
        }
    }
}
