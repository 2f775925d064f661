//! A buffer between a byte stream and its parser: complete records are parsed in place, without a copy.

use std::io::{self, ErrorKind, Read};

/// The bytes of a stream that were read and are not parsed yet.
///
/// The buffer grows only if a record does not fit, and never to more than twice the bytes that were received. So a
/// record with a wrong, large length costs no memory.
pub(crate) struct ReadBuffer<R> {
    source: R,
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    offset: u64,
    exhausted: bool,
}

impl<R: Read> ReadBuffer<R> {
    pub(crate) fn new(source: R) -> Self {
        Self::at(source, 0)
    }

    /// For a source that begins at byte `offset` of the stream.
    pub(crate) fn at(source: R, offset: u64) -> Self {
        Self { source, buffer: vec![0; SIZE_FIRST], start: 0, end: 0, offset, exhausted: false }
    }

    /// The bytes that were read and not consumed.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// The position in the stream of the first of these bytes.
    pub(crate) const fn offset(&self) -> u64 {
        self.offset
    }

    /// Removes the first `count` bytes, which must be there.
    pub(crate) fn consume(&mut self, count: usize) {
        assert!(count <= self.end - self.start, "consuming {count} of {} bytes", self.end - self.start);
        self.start += count;
        self.offset += count as u64;
    }

    /// Reads until there are at least `wanted` bytes. Returns false if the stream ends before.
    pub(crate) fn fill(&mut self, wanted: usize) -> io::Result<bool> {
        while self.end - self.start < wanted {
            if !self.more()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads at least one more byte. Returns false if the stream has ended.
    pub(crate) fn more(&mut self) -> io::Result<bool> {
        if self.exhausted {
            return Ok(false);
        }
        self.make_room()?;
        loop {
            match self.source.read(&mut self.buffer[self.end..]) {
                Ok(0) => {
                    self.exhausted = true;
                    return Ok(false);
                }
                Ok(count) => {
                    self.end += count;
                    return Ok(true);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn make_room(&mut self) -> io::Result<()> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.end == self.buffer.len() {
            // A small compressed file can claim a record for which there is no memory.
            self.buffer.try_reserve_exact(self.buffer.len()).map_err(|_| ErrorKind::OutOfMemory)?;
            self.buffer.resize(self.buffer.len() * 2, 0);
        }
        Ok(())
    }
}

/// Initial size of the buffer in bytes: small enough to stay in the processor's cache between reading, parsing and
/// hashing.
const SIZE_FIRST: usize = 256 << 10;
