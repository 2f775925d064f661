//! One file of the txn log: a header, then records, then zeros (storage.md 2.1 and 2.2).
//!
//! A reader must distinguish two cases: a record that a crash has left incomplete at the end, which was never
//! acknowledged, and damage between good records. [`LogReader`] reports what is in the file.
//! [`log_files`](super::log_files) decides what is tolerated, because it knows the order of the files.

use std::io::{self, Read};

use bytes::BufMut;

use super::Disk;
use super::damage::is_intact_record;
use super::read_buffer::ReadBuffer;
use crate::wire::ids::Zxid;
use crate::wire::jute::{JuteError, RECORD_BYTES_MAX};

/// The length of the file header in bytes.
pub const HEADER_LENGTH: usize = 16;
/// The bytes of a record besides its body: checksum, length and end byte.
pub const RECORD_OVERHEAD: usize = PREFIX_LENGTH + 1;
/// The longest body that Apache reads with default settings, in bytes: twice the default of jute.maxbuffer.
pub const BODY_BYTES_MAX_DEFAULT: usize = 2 * 0xf_ffff;

/// Appends the file header.
pub fn put_header(out: &mut impl BufMut) {
    out.put_slice(MAGIC);
    out.put_i32(VERSION);
    out.put_i64(DBID);
}

/// Appends one record with this body, an encoded [`LogEntry`](crate::wire::txn::LogEntry).
///
/// # Panics
/// If the body is empty or its length does not fit into an `i32`. Neither happens for a proposal.
pub fn put_record(out: &mut impl BufMut, body: &[u8]) {
    let Ok(length @ 1..) = i32::try_from(body.len()) else { panic!("a txn of {} bytes", body.len()) };
    out.put_u64(u64::from(simd_adler32::adler32(&body)));
    out.put_i32(length);
    out.put_slice(body);
    out.put_u8(END);
}

/// What tells a log from another of the same name, without reading more than the beginning of its first txn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOrigin {
    checksum: u64,
    time_ms: u64,
}

impl LogOrigin {
    /// The offset of the first txn's time: it follows the session, the cxid and the zxid.
    const TIME_AT: usize = HEADER_LENGTH + PREFIX_LENGTH + 8 + 4 + 8;
    /// How much of a file is needed.
    pub const BYTES: usize = Self::TIME_AT + 8;

    /// Returns `None` unless a file with this beginning is a log with a txn.
    #[must_use]
    pub fn parse(start: &[u8; Self::BYTES]) -> Option<Self> {
        let number = |at: usize| start[at..].first_chunk().copied().map(u64::from_be_bytes);
        let origin = Self { checksum: number(HEADER_LENGTH)?, time_ms: number(Self::TIME_AT)? };
        let is_log_with_txn = start.starts_with(MAGIC) && origin.checksum != 0;
        is_log_with_txn.then_some(origin)
    }

    /// Whether the two logs begin with different txns. A damaged byte changes only one of the two numbers.
    #[must_use]
    pub const fn is_unrelated_to(self, other: Self) -> bool {
        self.checksum != other.checksum && self.time_ms != other.time_ms
    }
}

/// Why a log file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{fault} at {file}:{offset}")]
pub struct LogError {
    /// The file's name.
    pub file: String,
    /// The start of the record in the file, in bytes.
    pub offset: u64,
    /// What is wrong at this position.
    pub fault: LogFault,
}

/// What is wrong in a log file, or in the order of the files; see [`LogError`].
#[derive(Debug, thiserror::Error)]
pub enum LogFault {
    /// The disk reports an error.
    #[error("cannot read the txn log: {0}")]
    Io(#[from] io::Error),
    /// The file is not a txn log, or is shorter than a header.
    #[error("the file begins with {found:02x?}, expected \"ZKLG\" and a header of 16 bytes")]
    Header {
        /// The first bytes of the file, at most four.
        found: Vec<u8>,
    },
    /// The length of a record is not positive, or is above the limit.
    #[error("unreasonable txn length {found}, expected 1 to {max}")]
    Length {
        /// The length.
        found: i32,
        /// The limit in bytes: jute.maxbuffer and its extra size.
        max: usize,
    },
    /// The checksum of a record is not that of its body.
    #[error("the txn's checksum is {found:#x}, expected {expected:#x}")]
    Checksum {
        /// The checksum of the body.
        found: u64,
        /// The checksum in the record.
        expected: u64,
    },
    /// The last record of a file was written completely, and has changed since.
    #[error("the last txn of the file is complete, but damaged")]
    Altered,
    /// A record has no end byte, or its length is wrong, and good records follow.
    #[error("an incomplete txn is followed by valid ones")]
    Incomplete,
    /// There are zeros that look like padding, and good records follow.
    #[error("zeros in place of a txn are followed by valid txns")]
    Hole,
    /// The checksum of the body is right, but the body is not a txn.
    #[error("the txn cannot be read: {0}")]
    Record(JuteError),
    /// The zxid is not higher than those before it, and the record does not repeat one of them.
    #[error("txn {found} follows txn {previous}, but zxids must increase")]
    Order {
        /// The highest zxid before.
        previous: Zxid,
        /// The zxid of this txn.
        found: Zxid,
    },
    /// Txns are missing.
    #[error("txns between {previous} and {found} are missing")]
    Gap {
        /// The last txn before the gap, in the snapshot or in the log.
        previous: Zxid,
        /// The first txn after the gap.
        found: Zxid,
    },
}

impl LogFault {
    /// Turns the fault into an error with its position in the log.
    #[must_use]
    pub fn at(self, file: &str, offset: u64) -> LogError {
        LogError { file: file.to_owned(), offset, fault: self }
    }
}

/// What [`LogReader::advance`] has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogStep {
    /// A good record, whose body [`LogReader::body`] returns.
    Record,
    /// The end of the file, or its padding, directly after a record.
    End,
    /// The file ends inside a record, or a record has no end byte. A crash can leave both.
    Torn,
}

/// What the rest of a file has; see [`LogReader::rest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rest {
    /// Nothing, or only zeros.
    Padding,
    /// Other bytes, but no good record.
    Garbage,
    /// At least one good record.
    Records,
}

/// Reads a log file record by record.
pub struct LogReader<R> {
    buffer: ReadBuffer<R>,
    file: String,
    body_bytes_max: usize,
    record_length: usize,
}

impl<R: Read> LogReader<R> {
    /// Opens a log file and checks its header.
    ///
    /// `file` is the name for error messages. A body longer than `body_bytes_max` is an error.
    ///
    /// # Errors
    /// [`LogFault::Header`] or [`LogFault::Io`].
    pub fn open(source: R, file: &str, body_bytes_max: usize) -> Result<Self, LogError> {
        let mut buffer = ReadBuffer::new(source);
        let whole = buffer.fill(HEADER_LENGTH).map_err(|error| LogFault::Io(error).at(file, 0))?;
        let bytes = buffer.bytes();
        // Apache writes version 2 and dbid 0 after the magic bytes, and ignores both when it reads.
        if !whole || !bytes.starts_with(MAGIC) {
            return Err(LogFault::Header { found: bytes[..bytes.len().min(4)].to_vec() }.at(file, 0));
        }
        buffer.consume(HEADER_LENGTH);
        Ok(Self { buffer, file: file.to_owned(), body_bytes_max, record_length: 0 })
    }

    /// Continues a log file at byte `offset`, where a record begins. `source` has the bytes from there on.
    #[must_use]
    pub fn continue_at(source: R, offset: u64, file: &str, body_bytes_max: usize) -> Self {
        Self { buffer: ReadBuffer::at(source, offset), file: file.to_owned(), body_bytes_max, record_length: 0 }
    }

    /// Goes to the next record.
    ///
    /// # Errors
    /// [`LogFault::Length`], [`LogFault::Checksum`] or [`LogFault::Io`].
    pub fn advance(&mut self) -> Result<LogStep, LogError> {
        self.buffer.consume(self.record_length);
        self.record_length = 0;
        self.step().map_err(|fault| fault.at(&self.file, self.offset()))
    }

    /// Like [`Self::advance`], for a log on this disk. Another member may have accepted a txn above this reader's limit. Its
    /// checksum is verified before it gets any memory, because the length may be garbage.
    ///
    /// # Errors
    /// As for [`Self::advance`].
    pub fn advance_on(&mut self, disk: &dyn Disk) -> Result<LogStep, LogError> {
        let step = self.advance();
        let Err(LogError { fault: LogFault::Length { found, .. }, offset, .. }) = step else { return step };
        let Some(length) = usize::try_from(found).ok().filter(|length| *length <= RECORD_BYTES_MAX) else {
            return step;
        };
        if !is_intact_record(disk, &self.file, offset).map_err(|error| self.fault(LogFault::Io(error)))? {
            return step;
        }
        self.body_bytes_max = length;
        self.advance()
    }

    fn step(&mut self) -> Result<LogStep, LogFault> {
        if !self.buffer.fill(PREFIX_LENGTH)? {
            return Ok(if self.buffer.bytes().iter().all(|b| *b == 0) { LogStep::End } else { LogStep::Torn });
        }
        let mut prefix = self.buffer.bytes();
        let expected = bytes::Buf::get_u64(&mut prefix);
        let length = bytes::Buf::get_i32(&mut prefix);
        if length == 0 {
            return Ok(if expected == 0 { LogStep::End } else { LogStep::Torn });
        }
        let body_length = match usize::try_from(length) {
            Ok(body_length) if body_length <= self.body_bytes_max => body_length,
            _ => return Err(LogFault::Length { found: length, max: self.body_bytes_max }),
        };
        let record_length = body_length + RECORD_OVERHEAD;
        if !self.buffer.fill(record_length)? {
            return Ok(LogStep::Torn);
        }
        self.record_length = record_length;
        let body = self.body();
        let end = self.buffer.bytes()[record_length - 1];
        if end != END {
            return Ok(LogStep::Torn);
        }
        let found = u64::from(simd_adler32::adler32(&body));
        if found != expected {
            return Err(LogFault::Checksum { found, expected });
        }
        Ok(LogStep::Record)
    }

    /// The body of the current record, to which [`advance`](Self::advance) has gone.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        match self.record_length {
            0 => &[],
            length => &self.buffer.bytes()[PREFIX_LENGTH..length - 1],
        }
    }

    /// The zxid of the current record. The rest of the txn is not decoded.
    ///
    /// # Errors
    /// [`LogFault::Record`] if the body is shorter than a txn header.
    pub fn zxid(&self) -> Result<Zxid, LogError> {
        match self.body().get(ZXID_AT..).and_then(<[u8]>::first_chunk) {
            Some(bytes) => Ok(Zxid(i64::from_be_bytes(*bytes))),
            None => Err(self.fault(LogFault::Record(JuteError::Short))),
        }
    }

    /// The start of the current record in the file, in bytes; or the end of the file.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.buffer.offset()
    }

    /// The end of the current record in the file, in bytes.
    #[must_use]
    pub const fn record_end(&self) -> u64 {
        self.buffer.offset() + self.record_length as u64
    }

    /// The file's name.
    #[must_use]
    pub fn file(&self) -> &str {
        &self.file
    }

    /// Makes an error with the current position.
    #[must_use]
    pub fn fault(&self, fault: LogFault) -> LogError {
        fault.at(&self.file, self.offset())
    }

    /// Reports what the file contains after this position. Reads to the end of the file, or up to the next good record.
    ///
    /// A record can begin at every byte: lengths in a damaged part cannot be trusted.
    ///
    /// # Errors
    /// [`LogFault::Io`].
    pub fn rest(&mut self) -> Result<Rest, LogError> {
        self.record_length = 0;
        let mut rest = Rest::Padding;
        loop {
            // Skips padding in one step, except the last zeros, which can belong to the next record.
            let bytes = self.buffer.bytes();
            let zeros = leading_zeros(bytes);
            let only_zeros = zeros == bytes.len();
            self.buffer.consume(zeros.saturating_sub(PREFIX_LENGTH - 1));
            if only_zeros {
                if self.buffer.more().map_err(|error| self.fault(error.into()))? {
                    continue;
                }
                return Ok(rest);
            }
            rest = Rest::Garbage;
            if self.may_be_record() && matches!(self.step(), Ok(LogStep::Record)) {
                return Ok(Rest::Records);
            }
            self.record_length = 0;
            self.buffer.consume(1);
        }
    }

    /// The upper half of a checksum is always zero. Checking that avoids computing most checksums during the search.
    fn may_be_record(&self) -> bool {
        self.buffer.bytes().iter().take(4).all(|b| *b == 0)
    }
}

/// Counts the leading zeros. There can be many MiB of them, so they are compared block by block.
fn leading_zeros(bytes: &[u8]) -> usize {
    let is_zero = |block: &&[u8]| *block == ZERO_BLOCK;
    let in_whole_blocks = ZERO_BLOCK.len() * bytes.chunks_exact(ZERO_BLOCK.len()).take_while(is_zero).count();
    let rest = &bytes[in_whole_blocks..];
    in_whole_blocks + rest.iter().position(|b| *b != 0).unwrap_or(rest.len())
}

/// What [`leading_zeros`] compares with. A comparison of slices is fast even in a build without optimisation.
static ZERO_BLOCK: [u8; 512] = [0; 512];
const MAGIC: &[u8; 4] = b"ZKLG";
const VERSION: i32 = 2;
const DBID: i64 = 0;
pub(super) const END: u8 = b'B';
pub(super) const PREFIX_LENGTH: usize = 12;
/// Position in the txn: after session and cxid, see [`TxnHeader`](crate::wire::txn::TxnHeader).
pub(super) const ZXID_AT: usize = 12;

#[cfg(test)]
mod tests {
    use super::*;

    fn log(bodies: &[&[u8]]) -> Vec<u8> {
        let mut out = Vec::new();
        put_header(&mut out);
        for body in bodies {
            put_record(&mut out, body);
        }
        out
    }

    #[test]
    fn zeros_are_counted_up_to_the_first_other_byte() {
        for length in [0, 1, 63, 64, 65, 200] {
            assert_eq!(leading_zeros(&vec![0; length]), length);
            for at in 0..length {
                let mut bytes = vec![0; length];
                bytes[at] = 0x80;
                assert_eq!(leading_zeros(&bytes), at);
            }
        }
    }

    fn steps(bytes: &[u8]) -> (Vec<Vec<u8>>, Result<LogStep, LogError>) {
        let mut reader = LogReader::open(bytes, "log.1", 100).expect("a header");
        let mut bodies = Vec::new();
        loop {
            match reader.advance() {
                Ok(LogStep::Record) => bodies.push(reader.body().to_vec()),
                other => return (bodies, other),
            }
        }
    }

    #[test]
    fn records_are_read_up_to_the_padding() {
        let mut bytes = log(&[b"one", b"two"]);
        assert!(matches!(steps(&bytes), (bodies, Ok(LogStep::End)) if bodies == [b"one", b"two"]));
        bytes.resize(bytes.len() + 1000, 0);
        assert!(matches!(steps(&bytes), (bodies, Ok(LogStep::End)) if bodies.len() == 2));
    }

    #[test]
    fn a_log_cut_at_any_byte_is_torn_or_ends_cleanly() {
        let bytes = log(&[b"one", b"two"]);
        let boundary = HEADER_LENGTH + RECORD_OVERHEAD + 3;
        for cut in HEADER_LENGTH..bytes.len() {
            let clean = cut == HEADER_LENGTH || cut == boundary;
            // The first four bytes of a checksum are always zero, so a cut among them looks like padding.
            let zeros = bytes[if cut < boundary { HEADER_LENGTH } else { boundary }..cut].iter().all(|b| *b == 0);
            let expected = if clean || zeros { LogStep::End } else { LogStep::Torn };
            let (bodies, step) = steps(&bytes[..cut]);
            assert_eq!((bodies.len(), step.ok()), (usize::from(cut >= boundary), Some(expected)), "cut at {cut}");
        }
    }

    #[test]
    fn a_changed_body_is_a_checksum_error_at_its_record() {
        let mut bytes = log(&[b"one", b"two"]);
        let second = HEADER_LENGTH + RECORD_OVERHEAD + 3;
        bytes[second + PREFIX_LENGTH] ^= 1;
        let (_, error) = steps(&bytes);
        assert!(
            matches!(error, Err(LogError { offset, fault: LogFault::Checksum { .. }, .. }) if offset == second as u64)
        );
    }

    #[test]
    fn lengths_out_of_bounds_are_refused() {
        for length in [-1_i32, 101, i32::MAX, i32::MIN] {
            let mut bytes = log(&[]);
            bytes.put_u64(1);
            bytes.put_i32(length);
            assert!(
                matches!(steps(&bytes).1, Err(LogError { fault: LogFault::Length { found, max: 100 }, .. }) if found == length)
            );
        }
    }

    #[test]
    fn a_foreign_or_short_header_is_refused() {
        for bytes in [&b""[..], b"ZKLG", b"ZKSN\0\0\0\x02\0\0\0\0\0\0\0\0"] {
            assert!(matches!(
                LogReader::open(bytes, "log.1", 100),
                Err(LogError { fault: LogFault::Header { .. }, .. })
            ));
        }
    }

    #[test]
    fn a_good_record_after_a_damaged_one_is_found_at_any_position() {
        let good = log(&[b"one", b"two", b"six"]);
        let record = RECORD_OVERHEAD + 3;
        let end = good.len();
        let rest = |bytes: &[u8]| {
            let mut reader = LogReader::open(bytes, "log.1", 100).expect("a header");
            assert_ne!(reader.advance().ok(), Some(LogStep::Record));
            reader.rest().ok()
        };
        // Four kinds of damage: a wrong end byte, a wrong length, a length of zero, only zeros.
        for (at, value) in [(record - 1, vec![0]), (11, vec![90]), (11, vec![0]), (0, vec![0; record])] {
            let mut bytes = good.clone();
            bytes[HEADER_LENGTH + at..][..value.len()].copy_from_slice(&value);
            assert_eq!(rest(&bytes), Some(Rest::Records), "{at} {value:?}");
            let only_torn = [&bytes[..HEADER_LENGTH + record], &bytes[end - record..end - 1]].concat();
            assert_eq!(rest(&only_torn), Some(Rest::Garbage), "{at} {value:?}");
        }
        let padded = [&good[..HEADER_LENGTH], &[0; 1 << 20]].concat();
        assert_eq!(rest(&padded), Some(Rest::Padding));
        assert_eq!(rest(&[&padded[..], &good[HEADER_LENGTH..]].concat()), Some(Rest::Records));
    }
}
