//! The output of a connection that comes before its buffer: large responses, bytes that it shares with other connections, and
//! what it had to send when a hold began.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

use super::ConnectionState;
use crate::database::pipeline::ServerStatistics;
use crate::database::pipeline::shared_output::SharedBytes;
use crate::metrics::AdvancedSummary;
use crate::time::Instant;
use crate::wire::proto::{OpCode, ReplyHeader, start_reply};

/// How much of the pieces [`ConnectionState::take_out`] returns at once, bytes.
const TAKEN_BYTES: usize = 64 << 10;
/// What a piece takes in its queue, bytes.
const ENTRY_BYTES: usize = size_of::<(OutputPiece, usize)>();

#[derive(Clone, Debug)]
pub(in crate::database::pipeline) enum OutputPiece {
    Own(Bytes),
    Shared(SharedBytes),
}

impl OutputPiece {
    pub(in crate::database::pipeline) fn len(&self) -> usize {
        match self {
            Self::Own(bytes) => bytes.len(),
            Self::Shared(bytes) => bytes.range.len(),
        }
    }
}

impl From<Vec<u8>> for OutputPiece {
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

#[derive(Debug, Default)]
pub(super) struct OutputPieces {
    /// Each with the memory that is counted for it until it is sent whole.
    pieces: VecDeque<(OutputPiece, usize)>,
    pub(super) bytes: usize,
    memory: UnsentMemory,
    /// While the connection is held: how many of the bytes are from before, and are still sent.
    pub(super) before_hold: usize,
}

impl OutputPieces {
    /// A part of [`ClientConnection::check_invariants`](super::ClientConnection::check_invariants).
    pub(super) fn check_invariants(&self) {
        // `consume` subtracts exactly what was added for a piece, so the sums return to zero when all is sent.
        let mut bytes = 0;
        let mut memory = UnsentMemory::default();
        for (piece, counted) in &self.pieces {
            bytes += piece.len();
            memory.own += ENTRY_BYTES;
            match piece {
                OutputPiece::Own(_) => memory.own += counted,
                OutputPiece::Shared(_) => memory.shared += counted,
            }
        }
        assert_eq!(self.bytes, bytes, "[connection] the unsent bytes are miscounted");
        assert_eq!(self.memory, memory, "[connection] the memory of the unsent bytes is miscounted");
        // The output from before a hold is at the front, and sending it reduces both numbers.
        assert!(self.before_hold <= self.bytes, "[connection] withheld output would be sent");
    }

    fn push(&mut self, piece: OutputPiece) {
        match piece {
            OutputPiece::Shared(bytes) => self.push_shared(&bytes),
            OutputPiece::Own(bytes) => {
                let length = bytes.len();
                self.bytes += length;
                self.memory.own += ENTRY_BYTES + length;
                self.pieces.push_back((OutputPiece::Own(bytes), length));
            }
        }
    }

    fn push_shared(&mut self, bytes: &SharedBytes) {
        self.bytes += bytes.range.len();
        // A buffer is counted with its last piece. A response may lie between two events of one buffer.
        for (behind, (piece, counted)) in self.pieces.iter_mut().rev().take(2).enumerate() {
            if let OutputPiece::Shared(earlier) = piece
                && earlier.is_in_buffer_of(bytes)
            {
                if behind == 0 && earlier.range.end == bytes.range.start {
                    earlier.range.end = bytes.range.end;
                    return;
                }
                self.memory.shared -= std::mem::take(counted);
            }
        }
        self.memory.own += ENTRY_BYTES;
        self.memory.shared += bytes.buffer_bytes();
        self.pieces.push_back((OutputPiece::Shared(bytes.clone()), bytes.buffer_bytes()));
    }

    fn peek(&self, out: &mut [u8]) -> usize {
        let length = out.len().min(self.bytes);
        let (mut rest, mut pieces) = (&mut out[..length], self.pieces.iter());
        while let Some((piece, _)) = pieces.next().filter(|_| !rest.is_empty()) {
            let part;
            (part, rest) = rest.split_at_mut(piece.len().min(rest.len()));
            match piece {
                OutputPiece::Own(bytes) => part.copy_from_slice(&bytes[..part.len()]),
                OutputPiece::Shared(bytes) => bytes.copy_to(part),
            }
        }
        length
    }

    fn consume(&mut self, bytes: usize) {
        // The connection may have been cut since the bytes were copied.
        let mut left = bytes.min(self.bytes);
        self.bytes -= left;
        self.before_hold = self.before_hold.saturating_sub(left);
        while let Some((piece, counted)) = self.pieces.pop_front_if(|(piece, _)| piece.len() <= left) {
            left -= piece.len();
            self.memory.own -= ENTRY_BYTES;
            match piece {
                OutputPiece::Own(_) => self.memory.own -= counted,
                OutputPiece::Shared(_) => self.memory.shared -= counted,
            }
        }
        match self.pieces.front_mut() {
            Some((OutputPiece::Own(bytes), _)) => bytes.advance(left),
            Some((OutputPiece::Shared(bytes), _)) => bytes.range.start += left,
            None => self.pieces = VecDeque::new(),
        }
    }
}

impl ConnectionState {
    /// The pieces, with the connection's buffer as the last.
    pub(super) fn all_in_pieces(&mut self) -> &mut OutputPieces {
        let pieces = &mut self.queue.get_or_insert_default().pieces;
        if !self.out.is_empty() {
            pieces.push(std::mem::take(&mut self.out).into());
        }
        pieces
    }

    /// Whether the next output is in pieces. [`ConnectionState::peek_pieces`] sends those without a buffer for each connection.
    #[must_use]
    #[inline]
    pub fn has_pieces(&self) -> bool {
        self.sendable_pieces() > 0
    }

    #[inline]
    fn sendable_pieces(&self) -> usize {
        self.queue
            .as_ref()
            .map_or(0, |queue| if self.is_held() { queue.pieces.before_hold } else { queue.pieces.bytes })
    }

    /// Copies the next bytes of the pieces to `out`, and returns their number.
    pub fn peek_pieces(&self, out: &mut [u8]) -> usize {
        let length = out.len().min(self.sendable_pieces());
        self.queue.as_ref().map_or(0, |queue| queue.pieces.peek(&mut out[..length]))
    }

    /// Removes bytes of the pieces that were sent.
    pub fn consume_pieces(&mut self, bytes: usize) {
        self.queue.iter_mut().for_each(|queue| queue.pieces.consume(bytes));
    }

    #[cold]
    pub(super) fn take_pieces(&mut self) -> Vec<u8> {
        self.all_in_pieces();
        let mut buffer = vec![0; self.sendable_pieces().min(TAKEN_BYTES)];
        self.consume_pieces(self.peek_pieces(&mut buffer));
        buffer
    }

    /// The memory of the output that [`ConnectionState::take_out`] has not taken yet.
    #[must_use]
    #[inline]
    pub fn unsent_memory(&self) -> UnsentMemory {
        let pieces = self.queue.as_ref().map(|queue| queue.pieces.memory).unwrap_or_default();
        UnsentMemory { own: pieces.own + self.out.len(), ..pieces }
    }

    pub(in crate::database::pipeline) fn push_shared_event(&mut self, frame: &SharedBytes) {
        if self.is_open() {
            self.statistics.sent += 1;
            self.all_in_pieces().push_shared(frame);
        }
    }

    /// Appends a reply without copying its record.
    pub(in crate::database::pipeline) fn push_reply_in_pieces(
        &mut self,
        server: &ServerStatistics,
        (op, received_at, now): (OpCode, Instant, Instant),
        header: ReplyHeader,
        record: Vec<OutputPiece>,
    ) {
        let frame = start_reply(&mut self.out, header);
        let length = self.out.len() - frame - 4 + record.iter().map(OutputPiece::len).sum::<usize>();
        self.out[frame..frame + 4].copy_from_slice(&(length as u32).to_be_bytes());
        let pieces = self.all_in_pieces();
        record.into_iter().for_each(|piece| pieces.push(piece));
        let latency = now.since(received_at);
        server.count_reply(length, Some(AdvancedSummary::readlatency), latency);
        self.statistics.count_reply(op, header.xid, header.zxid.0, now, latency);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::pipeline::shared_output::SharedOutput;

    #[test]
    fn each_connection_sends_its_own_sequence_and_all_memory_is_returned() {
        let (shared, mut random) = (SharedOutput::default(), fastrand::Rng::with_seed(1));
        let mut all: [(OutputPieces, VecDeque<u8>); 3] = Default::default();
        let send = |(pieces, expected): &mut (OutputPieces, VecDeque<u8>), room: usize, accepted: usize| {
            let mut buffer = vec![0; room];
            let sent = pieces.peek(&mut buffer).min(accepted);
            pieces.consume(sent);
            assert!(expected.drain(..room.min(accepted).min(expected.len())).eq(buffer[..sent].iter().copied()));
        };
        for _ in 0..3000 {
            let frame: Vec<_> = (0..random.usize(1..200)).map(|_| random.u8(..)).collect();
            let event = shared.add_event(&frame);
            for one in &mut all {
                match random.u8(..8) {
                    0 => send(one, random.usize(..3000), random.usize(..3000)),
                    kind => {
                        one.0.push(if kind == 1 { frame.clone().into() } else { OutputPiece::Shared(event.clone()) });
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
