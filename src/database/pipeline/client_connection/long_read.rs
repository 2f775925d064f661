//! A multiRead that is answered in slices by the connection's own thread, and its response, which is sent in pieces.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::{ClientConnection, ConnectionState, QueuedRequest, ReadRequest, WaitingRead, answer_waiting_with};
use crate::database::pipeline::read::{EncodedResults, expected_response_bytes};
use crate::database::pipeline::{Database, ServerStatistics};
use crate::metrics::AdvancedSummary;
use crate::wire::proto::{OpCode, ReplyHeader, start_reply};

/// How much of the pieces goes into one buffer for the socket, bytes.
const BUFFER_BYTES: usize = 256 << 10;

/// Output that is sent before the connection's buffer.
#[derive(Debug, Default)]
pub(super) struct OutputPieces {
    pieces: VecDeque<Bytes>,
    pub(super) bytes: usize,
}

impl OutputPieces {
    #[cold]
    pub(super) fn take_buffer(&mut self) -> Vec<u8> {
        let length = self.bytes.min(BUFFER_BYTES);
        let mut buffer = Vec::with_capacity(length);
        while let Some(piece) = self.pieces.front_mut().filter(|_| buffer.len() < length) {
            let taken = piece.len().min(length - buffer.len());
            buffer.extend_from_slice(&piece[..taken]);
            piece.advance(taken);
            self.pieces.pop_front_if(|piece| piece.is_empty());
        }
        self.bytes -= length;
        if self.bytes == 0 {
            *self = Self::default();
        }
        buffer
    }
}

/// The progress of a deferred multiRead.
#[derive(Debug, Default)]
pub struct LongRead(EncodedResults);

impl LongRead {
    /// Works on the connection's deferred multiRead for a short time. Returns whether there is nothing more to do.
    pub fn advance(&mut self, database: &Database, connection: &Arc<ClientConnection>, now_ms: u64) -> bool {
        let mut state = connection.lock();
        let Some(read) = state.deferred_read() else { return true };
        let (header, body, identities) = (read.header, read.body.clone(), Arc::clone(&read.identities));
        let request = ReadRequest { header, body: &body, identities: &identities, received_ms: now_ms, refusal: None };
        let is_done = self.0.encode_slice(database, connection, &mut state, &request);
        if is_done {
            let _reads = answer_waiting_with(database, connection, &mut state, now_ms, Some(&mut self.0));
        }
        is_done
    }
}

impl ConnectionState {
    /// Only a deferred read stays at the front of the queue, unless the connection is held.
    #[inline]
    fn deferred_read(&self) -> Option<&WaitingRead> {
        match self.queue.as_ref()?.waiting.front() {
            Some(QueuedRequest::Read(read)) if !self.is_held() => Some(read),
            Some(_) | None => None,
        }
    }

    /// Whether a multiRead waits for a [`LongRead`].
    #[must_use]
    #[inline]
    pub fn has_long_read(&self) -> bool {
        self.deferred_read().is_some()
    }

    /// The approximate size of its response, bytes.
    #[must_use]
    pub fn long_read_bytes(&self, database: &Database) -> usize {
        self.deferred_read().map_or(0, |read| expected_response_bytes(database, read.header.op, &read.body))
    }

    /// Appends a reply without copying its record. The connection must not be held.
    pub(in crate::database::pipeline) fn push_reply_in_pieces(
        &mut self,
        server: &ServerStatistics,
        (op, received_ms, now_ms): (OpCode, u64, u64),
        header: ReplyHeader,
        record: Vec<Bytes>,
    ) {
        let mut before = std::mem::take(&mut self.out);
        let frame = start_reply(&mut before, header);
        let record_bytes: usize = record.iter().map(Bytes::len).sum();
        let length = before.len() - frame - 4 + record_bytes;
        before[frame..frame + 4].copy_from_slice(&(length as u32).to_be_bytes());
        let output = &mut self.queue.get_or_insert_default().pieces;
        output.bytes += before.len() + record_bytes;
        output.pieces.extend([before.into()].into_iter().chain(record));
        let latency_ms = now_ms.saturating_sub(received_ms);
        server.count_reply(length, Some(AdvancedSummary::readlatency), latency_ms);
        self.statistics.count_reply(op, header.xid, header.zxid.0, now_ms, latency_ms);
    }
}
