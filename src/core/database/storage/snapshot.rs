//! The parts of a snapshot file besides its body: header, checksums and trailer (storage.md 3.1).
//!
//! A checksum, which Apache calls a seal, is the Adler-32 of all bytes of the file before it. So a single wrong bit is
//! noticed. Four forms of the trailer exist, which differ in their length. All four are read.

use std::io::{self, Read, Write};

use bytes::BufMut;

use super::compression::Compressor;
use super::read_buffer::ReadBuffer;
use super::snapshot_body::{BodyProgress, SnapshotBodyFault, SnapshotBodyReader, SnapshotSink};
use crate::config::Compression;
use crate::wire::ids::Zxid;
use crate::wire::jute::{JuteError, JuteWrite, Parsed, RECORD_BYTES_MAX, fail, int, long, text};
use crate::wire::txn::TxnDigest;

/// The end of every complete file: `/` as a jute string. Apache looks for it before it loads a file.
pub const FILE_END: &[u8; 5] = b"\0\0\0\x01/";

/// What a snapshot file has after its body.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Trailer {
    /// The digest of the tree. Files have it since 3.6, if digests are on.
    pub digest: Option<SnapshotDigest>,
    /// The last txn that was applied when the writer got to this point. Files have it since 3.9.
    pub last_zxid: Option<Zxid>,
}

impl Trailer {
    /// The last txn whose effects the snapshot can have, if known. Apache's snapshots are fuzzy: this zxid can be
    /// above that in the file name.
    #[must_use]
    pub fn end_zxid(&self) -> Option<Zxid> {
        self.digest.map(|digest| digest.zxid).max(self.last_zxid)
    }
}

/// The digest of the tree at a zxid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotDigest {
    /// The last txn that the digest covers. Zero if the writer has applied no txn since it started or since a leader
    /// sent it its database.
    pub zxid: Zxid,
    /// The algorithm, as in [`TxnDigest`].
    pub version: i32,
    /// The sum of the digests of all znodes.
    pub tree: u64,
}

impl SnapshotDigest {
    /// For a tree that can have effects of txns after the zxid of the snapshot (storage.md 3.1).
    pub const UNKNOWN: Self = Self { zxid: Zxid::ZERO, version: TxnDigest::VERSION, tree: 0 };
}

/// Why a snapshot file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{fault} at {file}:{offset}")]
pub struct SnapshotError {
    /// The name of the file.
    pub file: String,
    /// The position in the uncompressed file, in bytes.
    pub offset: u64,
    /// What is wrong at this position.
    pub fault: SnapshotFault,
}

/// What is wrong in a snapshot file; see [`SnapshotError`].
#[derive(Debug, thiserror::Error)]
pub enum SnapshotFault {
    /// The disk reports an error, or the file cannot be decompressed.
    #[error("cannot read the snapshot: {0}")]
    Io(#[from] io::Error),
    /// The file is not a snapshot.
    #[error("the file begins with {found:02x?}, expected \"ZKSN\"")]
    Magic {
        /// The first bytes of the file.
        found: [u8; 4],
    },
    /// The file ends inside a record.
    #[error("the snapshot ends inside a record")]
    CutShort,
    /// A record of the body cannot be parsed, or does not fit the records before it.
    #[error("a record of the snapshot is damaged: {0}")]
    Body(SnapshotBodyFault),
    /// A record is longer than [`RECORD_BYTES_MAX`].
    #[error("the snapshot has a record larger than {RECORD_BYTES_MAX} bytes")]
    RecordTooLong,
    /// A checksum is not that of the bytes before it.
    #[error("the snapshot's checksum is {found:#x}, expected {expected:#x}")]
    Checksum {
        /// The checksum of the bytes that were read.
        found: u64,
        /// The checksum in the file.
        expected: u64,
    },
    /// The bytes after the body are not a trailer.
    #[error("the snapshot's trailer of {length} bytes cannot be read: {error}")]
    Trailer {
        /// The number of bytes after the body.
        length: usize,
        /// Why they cannot be parsed.
        error: JuteError,
    },
}

/// Reads a whole snapshot and checks its checksums.
///
/// `file` is the name for error messages. The read buffer grows only to the size of the largest record.
///
/// # Errors
/// What is wrong, and where. `sink` has received a part of the snapshot then, which the caller must discard.
pub fn read_snapshot(
    source: impl Read,
    compression: Compression,
    file: &str,
    sink: &mut impl SnapshotSink,
) -> Result<Trailer, SnapshotError> {
    let mut stream = ChecksumReader::new(ReadBuffer::new(compression.reader(source)));
    read(&mut stream, sink).map_err(|fault| SnapshotError {
        file: file.to_owned(),
        offset: stream.buffer.offset(),
        fault,
    })
}

/// Reads a snapshot up to the last znode. Nothing after it is needed, and no checksum is compared.
///
/// # Errors
/// As [`read_snapshot`].
pub fn read_unchecked_snapshot(
    source: impl Read,
    compression: Compression,
    file: &str,
    sink: &mut impl SnapshotSink,
) -> Result<(), SnapshotError> {
    let mut stream = ChecksumReader::new(ReadBuffer::new(compression.reader(source)));
    let read = read_header(&mut stream).and_then(|()| read_body(&mut stream, sink));
    read.map_err(|fault| SnapshotError { file: file.to_owned(), offset: stream.buffer.offset(), fault })
}

fn read<R: Read>(stream: &mut ChecksumReader<R>, sink: &mut impl SnapshotSink) -> Result<Trailer, SnapshotFault> {
    read_header(stream)?;
    read_body(stream, sink)?;
    read_trailer(stream)
}

fn read_header<R: Read>(stream: &mut ChecksumReader<R>) -> Result<(), SnapshotFault> {
    if !stream.buffer.fill(HEADER_LENGTH)? {
        return Err(SnapshotFault::CutShort);
    }
    if let Some(found) = stream.buffer.bytes().first_chunk::<4>()
        && *found != MAGIC
    {
        return Err(SnapshotFault::Magic { found: *found });
    }
    stream.consume(HEADER_LENGTH);
    Ok(())
}

fn read_body<R: Read>(stream: &mut ChecksumReader<R>, sink: &mut impl SnapshotSink) -> Result<(), SnapshotFault> {
    let mut body = SnapshotBodyReader::new();
    loop {
        match body.read(stream.buffer.bytes(), sink) {
            Ok((used, progress)) => {
                stream.consume(used);
                if progress == BodyProgress::Done {
                    return Ok(());
                }
            }
            Err((used, fault)) => {
                stream.consume(used);
                return Err(SnapshotFault::Body(fault));
            }
        }
        if stream.buffer.bytes().len() >= RECORD_BYTES_MAX {
            return Err(SnapshotFault::RecordTooLong);
        }
        if !stream.buffer.more()? {
            return Err(SnapshotFault::CutShort);
        }
    }
}

fn read_trailer<R: Read>(stream: &mut ChecksumReader<R>) -> Result<Trailer, SnapshotFault> {
    // This reads all the rest of the file, unless that is too long for a trailer.
    let is_too_long = stream.buffer.fill(TRAILER_LENGTH_MAX + 1)?;
    if is_too_long {
        return Err(SnapshotFault::Trailer { length: TRAILER_LENGTH_MAX + 1, error: JuteError::Value(0) });
    }
    stream.check_sum()?;
    let mut trailer = Trailer::default();
    // The parts of the trailer have no tag. A trailer with only a last zxid is recognised by its length (storage.md 3.1).
    if stream.left() > LAST_ZXID_LENGTH {
        trailer.digest = Some(stream.section(decode_digest)?);
    }
    if stream.left() > 0 {
        trailer.last_zxid = Some(stream.section(decode_last_zxid)?);
    }
    match stream.left() {
        0 => Ok(trailer),
        length => Err(SnapshotFault::Trailer { length, error: JuteError::Length(0) }),
    }
}

fn decode_last_zxid(input: &[u8]) -> Parsed<'_, Zxid> {
    let (input, zxid) = long(input)?;
    Ok((input, Zxid(zxid)))
}

fn decode_digest(input: &[u8]) -> Parsed<'_, SnapshotDigest> {
    let (input, zxid) = long(input)?;
    let (input, version) = int(input)?;
    // Before version 2 the digest is written as text.
    let (input, tree) = if version < 2 {
        let (input, digits) = text(input)?;
        match u64::from_str_radix(&digits, 16) {
            Ok(tree) => (input, tree),
            Err(_) => return fail(JuteError::Value(version)),
        }
    } else {
        let (input, tree) = long(input)?;
        (input, tree as u64)
    };
    Ok((input, SnapshotDigest { zxid: Zxid(zxid), version, tree }))
}

/// A stream and the checksum of all bytes that were consumed.
struct ChecksumReader<R> {
    buffer: ReadBuffer<R>,
    sum: simd_adler32::Adler32,
}

impl<R: Read> ChecksumReader<R> {
    fn new(buffer: ReadBuffer<R>) -> Self {
        Self { buffer, sum: simd_adler32::Adler32::new() }
    }

    fn consume(&mut self, count: usize) {
        self.sum.write(&self.buffer.bytes()[..count]);
        self.buffer.consume(count);
    }

    fn left(&self) -> usize {
        self.buffer.bytes().len()
    }

    fn check_sum(&mut self) -> Result<(), SnapshotFault> {
        let found = u64::from(self.sum.finish());
        let Some(bytes) = self.buffer.bytes().first_chunk::<CHECKSUM_LENGTH>() else {
            return Err(SnapshotFault::CutShort);
        };
        let mut expected = [0; 8];
        expected.copy_from_slice(&bytes[..8]);
        let expected = u64::from_be_bytes(expected);
        if found != expected || !bytes.ends_with(FILE_END) {
            return Err(SnapshotFault::Checksum { found, expected });
        }
        self.consume(CHECKSUM_LENGTH);
        Ok(())
    }

    /// Reads a part of the trailer, and the checksum after it.
    fn section<T>(&mut self, decode: impl Fn(&[u8]) -> Parsed<'_, T>) -> Result<T, SnapshotFault> {
        let length = self.left();
        let (rest, value) = decode(self.buffer.bytes())
            .map_err(|error| SnapshotFault::Trailer { length, error: JuteError::from(error) })?;
        let used = length - rest.len();
        self.consume(used);
        self.check_sum()?;
        Ok(value)
    }
}

/// Writes a snapshot file: the header, the body in chunks of any size, the checksums and the trailer.
pub struct SnapshotWriter<W: Write> {
    out: Compressor<W>,
    sum: simd_adler32::Adler32,
    pending: Vec<u8>,
}

impl<W: Write> SnapshotWriter<W> {
    /// Writes the file header.
    ///
    /// # Errors
    /// Errors from `out`; the same holds for all methods below.
    pub fn begin(out: W, compression: Compression) -> io::Result<Self> {
        let mut pending = Vec::with_capacity(PENDING_BYTES_MAX);
        pending.put_slice(&MAGIC);
        pending.put_i32(VERSION);
        pending.put_i64(DBID);
        Ok(Self { out: compression.writer(out)?, sum: simd_adler32::Adler32::new(), pending })
    }

    /// Writes the next chunk of the body. A chunk can end inside a record.
    ///
    /// # Errors
    /// See [`begin`](Self::begin).
    pub fn write_body(&mut self, chunk: &[u8]) -> io::Result<()> {
        if self.pending.len() + chunk.len() > PENDING_BYTES_MAX {
            self.flush()?;
        }
        if chunk.len() < PENDING_BYTES_MAX {
            self.pending.extend_from_slice(chunk);
            return Ok(());
        }
        self.sum.write(chunk);
        self.out.write_all(chunk)
    }

    /// Writes the checksum of the body and the trailer, and returns the file, which is not flushed yet.
    ///
    /// # Errors
    /// See [`begin`](Self::begin).
    pub fn finish(mut self, trailer: &Trailer) -> io::Result<W> {
        self.put_checksum()?;
        if let Some(digest) = trailer.digest {
            self.pending.long(digest.zxid.0);
            self.pending.int(digest.version);
            self.pending.long(digest.tree as i64);
            self.put_checksum()?;
        }
        if let Some(zxid) = trailer.last_zxid {
            self.pending.long(zxid.0);
            self.put_checksum()?;
        }
        self.flush()?;
        self.out.finish()
    }

    fn put_checksum(&mut self) -> io::Result<()> {
        self.flush()?;
        self.pending.put_u64(u64::from(self.sum.finish()));
        self.pending.put_slice(FILE_END);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sum.write(&self.pending);
        self.out.write_all(&self.pending)?;
        self.pending.clear();
        Ok(())
    }
}

const MAGIC: [u8; 4] = *b"ZKSN";
const VERSION: i32 = 2;
const DBID: i64 = -1;
const HEADER_LENGTH: usize = 16;
pub(crate) const CHECKSUM_LENGTH: usize = 8 + FILE_END.len();
const LAST_ZXID_LENGTH: usize = 8 + CHECKSUM_LENGTH;
/// Room for three checksums, a zxid, and a digest as long as its text form can be.
const TRAILER_LENGTH_MAX: usize = 256;
/// Small chunks are joined up to this size. With more, a snapshot that is written slowly would reach the disk in bursts.
const PENDING_BYTES_MAX: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::snapshot_body::{put_count, put_terminator, put_znode};
    use crate::database::tree::StoredStat;
    use crate::wire::ids::SessionId;
    use crate::wire::proto::AclBytes;

    struct Count(usize);

    impl SnapshotSink for Count {
        fn session(&mut self, _: SessionId, _: i32) {}

        fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

        fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StoredStat) -> Result<(), String> {
            self.0 += 1;
            Ok(())
        }
    }

    fn body() -> Vec<u8> {
        let mut body = Vec::new();
        put_count(&mut body, 0);
        put_count(&mut body, 0);
        put_znode(&mut body, "", None, -1, &StoredStat::default());
        put_znode(&mut body, "/large", Some(&[7; 700_000]), -1, &StoredStat::default());
        put_terminator(&mut body);
        body
    }

    fn write(compression: Compression, trailer: &Trailer) -> Vec<u8> {
        let mut writer = SnapshotWriter::begin(Vec::new(), compression).expect("memory");
        for chunk in body().chunks(300_001) {
            writer.write_body(chunk).expect("memory");
        }
        writer.finish(trailer).expect("memory")
    }

    fn trailers() -> [Trailer; 4] {
        let digest = Some(SnapshotDigest { zxid: Zxid(7), version: 2, tree: u64::MAX - 3 });
        let last_zxid = Some(Zxid(8));
        [
            Trailer { digest, last_zxid },
            Trailer { digest, last_zxid: None },
            Trailer { digest: None, last_zxid },
            Trailer::default(),
        ]
    }

    #[test]
    fn all_forms_of_the_trailer_round_trip_in_all_compressions() {
        for compression in [Compression::Plain, Compression::Gz, Compression::Snappy] {
            for trailer in trailers() {
                let bytes = write(compression, &trailer);
                let mut sink = Count(0);
                let read = read_snapshot(&bytes[..], compression, "snapshot.7", &mut sink).expect("what we wrote");
                assert_eq!((read, sink.0), (trailer, 2));
                assert!(bytes.starts_with(compression.magic()));
                assert!(compression != Compression::Plain || bytes.ends_with(FILE_END));
            }
        }
    }

    #[test]
    fn a_digest_of_the_first_version_is_text() {
        let mut writer = SnapshotWriter::begin(Vec::new(), Compression::Plain).expect("memory");
        writer.write_body(&body()).expect("memory");
        writer.put_checksum().expect("memory");
        writer.pending.long(7);
        writer.pending.int(1);
        writer.pending.ustring("ff");
        writer.put_checksum().expect("memory");
        writer.flush().expect("memory");
        let bytes = writer.out.finish().expect("memory");
        let trailer = read_snapshot(&bytes[..], Compression::Plain, "snapshot.7", &mut Count(0)).expect("a snapshot");
        assert_eq!(trailer.digest, Some(SnapshotDigest { zxid: Zxid(7), version: 1, tree: 255 }));
    }

    #[test]
    fn a_file_cut_or_changed_in_its_trailer_is_bad() {
        let bytes = write(Compression::Plain, &trailers()[0]);
        for cut in bytes.len() - 80..bytes.len() {
            let read = read_snapshot(&bytes[..cut], Compression::Plain, "snapshot.7", &mut Count(0));
            // If the cut is right after a checksum, the rest is a complete file with a shorter trailer.
            assert_eq!(read.is_ok(), [bytes.len() - 21, bytes.len() - 54].contains(&cut), "cut at {cut}");
        }
        for at in bytes.len() - 80..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x20;
            assert!(read_snapshot(&changed[..], Compression::Plain, "snapshot.7", &mut Count(0)).is_err(), "at {at}");
        }
    }
}
