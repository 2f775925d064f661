//! The requests of one connection that are not answered yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::chunks::OutputChunks;
use super::output_mix::OutputMix;
use crate::database::auth::Identities;
use crate::database::auth::sasl::LoginExchange;
use crate::database::pipeline::admission::PoolShare;
use crate::database::pipeline::audit::AuditRecord;
use crate::database::pipeline::early_refusal::RefusalReason;
use crate::database::pipeline::read::expected_response_bytes;
use crate::database::pipeline::{Database, ServerStatistics};
use crate::time::Instant;
use crate::wire::proto::{OpCode, RequestHeader};

/// The size of the response is looked up for one in this many waiting reads, and is taken to hold for the others.
const SAMPLED_READS: usize = 8;

/// What a write holds until it is answered, or its connection closes.
#[derive(Debug, Default)]
pub(in crate::database::pipeline) struct WritePermit {
    /// The turn of the writes that were received together. The last of them holds it.
    pub(in crate::database::pipeline) turn: Option<WriteTurn>,
    /// A place among the outstanding requests.
    pub(in crate::database::pipeline) slot: Option<PoolShare>,
}

/// A part of the write window that writes in flight occupy.
#[derive(Debug)]
pub(in crate::database::pipeline) struct WriteTurn {
    pub(in crate::database::pipeline) share: PoolShare,
    /// When the writes went to the event loop.
    pub(in crate::database::pipeline) began_at: Instant,
}

/// Requests that are not answered yet, in order.
#[derive(Debug, Default)]
pub(super) struct RequestQueue {
    pub(super) waiting: VecDeque<QueuedRequest>,
    /// Bytes of the waiting requests.
    pub(super) waiting_bytes: usize,
    /// The approximate size of the responses to the waiting reads. They are answered together, after the write before them.
    pub(super) expected_bytes: usize,
    /// The number of reads that have waited since the queue was last empty.
    reads: usize,
    /// The size of the largest write since the queue was last empty, bytes.
    largest_write: usize,
    /// Whether closeSession has been received.
    pub(super) has_close: bool,
    /// Audit records of the writes that the event loop is handling. They are logged even if the client disconnects. Empty
    /// without an audit log.
    pub(super) audit_records: VecDeque<AuditRecord>,
    /// Output that comes before the connection's buffer.
    pub(super) chunks: OutputChunks,
    /// `None` before the first event.
    pub(super) output_mix: Option<OutputMix>,
    /// The SASL exchange. It is kept here so that connections without one stay small.
    pub(super) sasl: Option<Box<LoginExchange>>,
}

#[derive(Debug)]
pub(super) enum QueuedRequest {
    /// The event loop handles this write.
    Write { bytes: usize, _size: LargeRequest, permit: Option<Box<WritePermit>> },
    /// A request that this server answers itself, after the ones before it. Boxed, because the queue keeps its capacity after
    /// the first write.
    Read(Box<WaitingRead>),
}

#[derive(Debug)]
pub(super) struct WaitingRead {
    pub(super) header: RequestHeader,
    pub(super) body: Bytes,
    pub(super) identities: Identities,
    pub(super) received_at: Instant,
    pub(super) refusal: Option<RefusalReason>,
    pub(super) overtakes: bool,
    /// Its part of [`RequestQueue::expected_bytes`].
    pub(super) expected_bytes: usize,
    pub(super) _size: LargeRequest,
}

/// Counts a request towards the bytes of large requests in flight. `None` if the request is not large.
pub(super) type LargeRequest = Option<LargeRequestGuard>;

/// Subtracts `bytes` from the bytes of large requests in flight when it is dropped.
#[derive(Debug)]
pub(super) struct LargeRequestGuard {
    pub(super) statistics: Arc<ServerStatistics>,
    pub(super) bytes: i64,
}

impl Drop for LargeRequestGuard {
    fn drop(&mut self) {
        self.statistics.large_request_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl RequestQueue {
    #[inline]
    pub(super) fn push_write(&mut self, bytes: usize, size: LargeRequest) {
        if self.waiting.is_empty() {
            self.reads = 0;
            self.largest_write = 0;
        }
        self.largest_write = self.largest_write.max(bytes);
        self.waiting_bytes += bytes;
        self.waiting.push_back(QueuedRequest::Write { bytes, _size: size, permit: None });
    }

    pub(super) fn push_read(&mut self, mut read: Box<WaitingRead>, expected_bytes: usize) {
        read.expected_bytes = expected_bytes;
        self.expected_bytes += expected_bytes;
        self.waiting_bytes += read.body.len();
        self.waiting.push_back(QueuedRequest::Read(read));
    }

    /// What a read that has to wait adds to [`Self::expected_bytes`].
    pub(super) fn estimate_response(&mut self, database: &Database, op: OpCode, body: &[u8]) -> usize {
        self.reads += 1;
        if matches!(op, OpCode::MULTI_READ | OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 | OpCode::FILTERED_LIST) {
            expected_response_bytes(database, op, body)
        } else if self.reads.is_multiple_of(SAMPLED_READS) {
            // The read may return what a write before it writes.
            let sample = expected_response_bytes(database, op, body).max(self.largest_write);
            SAMPLED_READS * sample
        } else {
            0
        }
    }

    /// Takes the next request if it is a read.
    #[inline]
    pub(super) fn pop_read(&mut self) -> Option<Box<WaitingRead>> {
        let next = self.waiting.pop_front_if(|next| matches!(next, QueuedRequest::Read(_)));
        let Some(QueuedRequest::Read(read)) = next else { return None };
        self.waiting_bytes -= read.body.len();
        self.expected_bytes -= read.expected_bytes;
        Some(read)
    }

    /// Removes the next request if it is a write.
    #[inline]
    pub(super) fn pop_write(&mut self, now: Instant) -> bool {
        let next = self.waiting.pop_front_if(|next| matches!(next, QueuedRequest::Write { .. }));
        let Some(QueuedRequest::Write { bytes, permit, .. }) = next else { return false };
        if let Some(turn) = permit.and_then(|permit| permit.turn) {
            turn.share.answered(turn.began_at, now);
        }
        self.waiting_bytes -= bytes;
        true
    }

    /// Drops the waiting requests.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.expected_bytes = 0;
    }

    /// Whether it holds nothing that is still needed.
    pub(super) fn is_unused(&self) -> bool {
        let is_empty = self.waiting.is_empty() && self.audit_records.is_empty() && self.chunks.bytes == 0;
        is_empty && self.sasl.is_none() && self.output_mix.is_none()
    }
}
