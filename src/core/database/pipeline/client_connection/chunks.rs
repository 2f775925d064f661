//! The output of a connection that comes before its buffer: large responses, bytes that it shares with other connections, and
//! what it had to send when a hold began.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

use super::ConnectionState;
use crate::database::pipeline::ServerStatistics;
use crate::database::pipeline::shared_output::SharedBytes;
use crate::database::pipeline::statistics::RequestTimes;
use crate::metrics::AdvancedSummary;
use crate::wire::proto::{ReplyHeader, start_reply};

/// How much of the chunks [`ConnectionState::take_out`] returns at once, bytes.
const TAKEN_BYTES: usize = 64 << 10;
/// What a chunk takes in its queue, bytes.
const ENTRY_BYTES: usize = size_of::<QueuedChunk>();

/// A run of bytes to be sent, which the connection either owns or shares with others.
#[derive(Clone, Debug)]
pub(in crate::database::pipeline) enum OutputChunk {
    Own(Bytes),
    Shared(SharedBytes),
}

impl OutputChunk {
    pub(in crate::database::pipeline) fn len(&self) -> usize {
        match self {
            Self::Own(bytes) => bytes.len(),
            Self::Shared(bytes) => bytes.range.len(),
        }
    }
}

impl From<Vec<u8>> for OutputChunk {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Own(bytes.into_boxed_slice().into())
    }
}

/// The memory that a connection's unsent output takes, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UnsentMemory {
    /// For this connection alone.
    pub own: usize,
    /// In buffers that other connections may need too.
    pub shared: usize,
}

#[derive(Debug)]
struct QueuedChunk {
    chunk: OutputChunk,
    /// The memory that is counted for the chunk until it is sent whole, bytes.
    counted: usize,
}

/// The chunks of one connection, in the order in which they are sent.
#[derive(Debug, Default)]
pub(super) struct OutputChunks {
    chunks: VecDeque<QueuedChunk>,
    /// The unsent bytes of all chunks.
    pub(super) bytes: usize,
    memory: UnsentMemory,
    /// While the connection is held: how many of the bytes are from before, and are still sent.
    pub(super) before_hold: usize,
}

impl OutputChunks {
    /// A part of [`ClientConnection::check_invariants`](super::ClientConnection::check_invariants).
    pub(super) fn check_invariants(&self) {
        // `consume` subtracts exactly what was added for a chunk, so the sums return to zero when all is sent.
        let mut bytes = 0;
        let mut memory = UnsentMemory::default();
        for QueuedChunk { chunk, counted } in &self.chunks {
            bytes += chunk.len();
            memory.own += ENTRY_BYTES;
            match chunk {
                OutputChunk::Own(_) => memory.own += counted,
                OutputChunk::Shared(_) => memory.shared += counted,
            }
        }
        assert_eq!(self.bytes, bytes, "[connection] the unsent bytes are miscounted");
        assert_eq!(self.memory, memory, "[connection] the memory of the unsent bytes is miscounted");
        // The output from before a hold is at the front, and sending it reduces both numbers.
        assert!(self.before_hold <= self.bytes, "[connection] withheld output would be sent");
    }

    fn push(&mut self, chunk: OutputChunk) {
        match chunk {
            OutputChunk::Shared(bytes) => self.push_shared(&bytes),
            OutputChunk::Own(bytes) => {
                let length = bytes.len();
                self.bytes += length;
                self.memory.own += ENTRY_BYTES + length;
                self.chunks.push_back(QueuedChunk { chunk: OutputChunk::Own(bytes), counted: length });
            }
        }
    }

    fn push_shared(&mut self, bytes: &SharedBytes) {
        self.bytes += bytes.range.len();
        // A buffer is counted with its last chunk. A response may lie between two events of one buffer.
        for (behind, QueuedChunk { chunk, counted }) in self.chunks.iter_mut().rev().take(2).enumerate() {
            if let OutputChunk::Shared(earlier) = chunk
                && earlier.is_in_buffer_of(bytes)
            {
                let continues_last = behind == 0 && earlier.range.end == bytes.range.start;
                if continues_last {
                    earlier.range.end = bytes.range.end;
                    return;
                }
                self.memory.shared -= std::mem::take(counted);
            }
        }
        self.memory.own += ENTRY_BYTES;
        self.memory.shared += bytes.buffer_bytes();
        self.chunks.push_back(QueuedChunk { chunk: OutputChunk::Shared(bytes.clone()), counted: bytes.buffer_bytes() });
    }

    /// Copies the first bytes to `out`, and returns their number.
    fn peek(&self, out: &mut [u8]) -> usize {
        let length = out.len().min(self.bytes);
        let mut copied = 0;
        for QueuedChunk { chunk, .. } in &self.chunks {
            if copied == length {
                break;
            }
            let end = length.min(copied + chunk.len());
            let part = &mut out[copied..end];
            copied = end;
            match chunk {
                OutputChunk::Own(bytes) => part.copy_from_slice(&bytes[..part.len()]),
                OutputChunk::Shared(bytes) => bytes.copy_to(part),
            }
        }
        length
    }

    /// Removes the first bytes, which were sent.
    fn consume(&mut self, bytes: usize) {
        // The connection may have been aborted since the bytes were copied.
        let mut left = bytes.min(self.bytes);
        self.bytes -= left;
        self.before_hold = self.before_hold.saturating_sub(left);
        while let Some(QueuedChunk { chunk, counted }) = self.chunks.pop_front_if(|first| first.chunk.len() <= left) {
            left -= chunk.len();
            self.memory.own -= ENTRY_BYTES;
            match chunk {
                OutputChunk::Own(_) => self.memory.own -= counted,
                OutputChunk::Shared(_) => self.memory.shared -= counted,
            }
        }
        match self.chunks.front_mut().map(|first| &mut first.chunk) {
            Some(OutputChunk::Own(bytes)) => bytes.advance(left),
            Some(OutputChunk::Shared(bytes)) => bytes.range.start += left,
            // Frees the capacity of the queue.
            None => self.chunks = VecDeque::new(),
        }
    }
}

impl ConnectionState {
    /// Moves the connection's buffer behind the chunks, so that a chunk that is added next is sent after it.
    pub(super) fn all_in_chunks(&mut self) -> &mut OutputChunks {
        let chunks = &mut self.queue.get_or_insert_default().chunks;
        if !self.out.is_empty() {
            chunks.push(std::mem::take(&mut self.out).into());
        }
        chunks
    }

    /// Whether the next output is in chunks. [`ConnectionState::peek_chunks`] sends those without a buffer for each connection.
    #[must_use]
    #[inline]
    pub fn has_chunks(&self) -> bool {
        self.sendable_chunks() > 0
    }

    #[inline]
    fn sendable_chunks(&self) -> usize {
        match &self.queue {
            None => 0,
            Some(queue) if self.is_held() => queue.chunks.before_hold,
            Some(queue) => queue.chunks.bytes,
        }
    }

    /// Copies the next bytes of the chunks to `out`, and returns their number.
    pub fn peek_chunks(&self, out: &mut [u8]) -> usize {
        let length = out.len().min(self.sendable_chunks());
        self.queue.as_ref().map_or(0, |queue| queue.chunks.peek(&mut out[..length]))
    }

    /// Removes bytes of the chunks that were sent.
    pub fn consume_chunks(&mut self, bytes: usize) {
        if let Some(queue) = &mut self.queue {
            queue.chunks.consume(bytes);
        }
    }

    #[cold]
    pub(super) fn take_chunks(&mut self) -> Vec<u8> {
        self.all_in_chunks();
        let mut buffer = vec![0; self.sendable_chunks().min(TAKEN_BYTES)];
        let copied = self.peek_chunks(&mut buffer);
        self.consume_chunks(copied);
        buffer
    }

    /// The memory of the output that [`ConnectionState::take_out`] has not taken yet.
    #[must_use]
    #[inline]
    pub fn unsent_memory(&self) -> UnsentMemory {
        let chunks = self.queue.as_ref().map(|queue| queue.chunks.memory).unwrap_or_default();
        UnsentMemory { own: chunks.own + self.out.len(), ..chunks }
    }

    pub(in crate::database::pipeline) fn push_shared_events(&mut self, frames: &SharedBytes, count: usize) {
        if self.is_open() {
            self.count_events(count);
            self.all_in_chunks().push_shared(frames);
        }
    }

    /// Appends a reply without copying its record.
    pub(in crate::database::pipeline) fn push_reply_in_chunks(
        &mut self,
        server: &ServerStatistics,
        times: RequestTimes,
        header: ReplyHeader,
        record: Vec<OutputChunk>,
    ) {
        let frame = start_reply(&mut self.out, header);
        let header_bytes = self.out.len() - frame - 4;
        let record_bytes: usize = record.iter().map(OutputChunk::len).sum();
        let length = header_bytes + record_bytes;
        self.out[frame..frame + 4].copy_from_slice(&(length as u32).to_be_bytes());
        let chunks = self.all_in_chunks();
        for chunk in record {
            chunks.push(chunk);
        }
        self.count_response(4 + length);
        server.count_reply(length, Some(AdvancedSummary::readlatency), times.latency());
        self.statistics.count_reply(times, header);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::pipeline::shared_output::SharedOutput;

    #[test]
    fn each_connection_sends_its_own_sequence_and_all_memory_is_returned() {
        let shared = SharedOutput::default();
        let mut random = fastrand::Rng::with_seed(1);
        let mut all: [(OutputChunks, VecDeque<u8>); 3] = Default::default();
        let send = |(chunks, expected): &mut (OutputChunks, VecDeque<u8>), room: usize, accepted: usize| {
            let mut buffer = vec![0; room];
            let sent = chunks.peek(&mut buffer).min(accepted);
            chunks.consume(sent);
            assert!(expected.drain(..room.min(accepted).min(expected.len())).eq(buffer[..sent].iter().copied()));
        };
        for _ in 0..3000 {
            let frame: Vec<_> = (0..random.usize(1..200)).map(|_| random.u8(..)).collect();
            let event = shared.add_event(&frame);
            for one in &mut all {
                match random.u8(..8) {
                    0 => send(one, random.usize(..3000), random.usize(..3000)),
                    kind => {
                        one.0.push(if kind == 1 { frame.clone().into() } else { OutputChunk::Shared(event.clone()) });
                        one.1.extend(&frame);
                    }
                }
            }
        }
        for one in &mut all {
            send(one, 1 << 20, usize::MAX);
            assert_eq!((one.0.bytes, one.0.memory), (0, UnsentMemory::default()));
        }
        assert_eq!(shared.total(), 0);
    }
}
