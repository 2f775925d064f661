//! Compresses files with gzip, and computes their lengths and checksums for the manifest.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use sha2::{Digest, Sha256};

use super::idle_work::IdleWork;
use super::manifest::BackupPart;
use crate::wire::ids::Zxid;

/// Compression must keep up with a disk, and higher levels save little on this data.
const LEVEL: Compression = Compression::fast();
/// Bytes compressed at a time: enough that the cost of starting a thread is negligible.
const PIECE_BYTES: usize = 128 << 10;

/// Packs what is written to it.
pub(super) struct Packer<W: Write> {
    out: W,
    /// What is not packed yet.
    piece: Vec<u8>,
    /// It writes to memory. An idle thread must not write files: it could hold a lock of the file system for long.
    encoder: GzEncoder<Measured>,
    idle: IdleWork,
    unpacked_bytes: u64,
}

/// A packed file, as the manifest describes it.
pub(super) struct Packed {
    pub(super) bytes: u64,
    pub(super) unpacked_bytes: u64,
    pub(super) sha256: String,
}

impl Packed {
    /// The manifest entry for this file. `zxids` are its first and last txn.
    pub(super) fn into_part(
        self,
        name: String,
        after: Option<Zxid>,
        zxids: (Zxid, Zxid),
        time: Timestamp,
    ) -> BackupPart {
        let Self { bytes, unpacked_bytes, sha256 } = self;
        BackupPart { name, bytes, unpacked_bytes, sha256, after, first_zxid: zxids.0, last_zxid: zxids.1, time }
    }
}

impl<W: Write> Packer<W> {
    pub(super) fn new(out: W) -> Self {
        let encoder = GzEncoder::new(Measured::default(), LEVEL);
        Self { out, piece: Vec::new(), encoder, idle: IdleWork::default(), unpacked_bytes: 0 }
    }

    /// How many bytes were written to it.
    pub(super) const fn unpacked_bytes(&self) -> u64 {
        self.unpacked_bytes
    }

    pub(super) fn finish(mut self) -> io::Result<(W, Packed)> {
        self.encoder.write_all(&self.piece)?;
        let Measured { unwritten, bytes, hash } = self.encoder.finish()?;
        self.out.write_all(&unwritten)?;
        let sha256 = hex::encode(hash.finalize());
        Ok((self.out, Packed { bytes, unpacked_bytes: self.unpacked_bytes, sha256 }))
    }

    fn pack_piece(&mut self) -> io::Result<()> {
        self.idle.run(|| self.encoder.write_all(&self.piece))?;
        self.piece.clear();
        self.out.write_all(&std::mem::take(&mut self.encoder.get_mut().unwritten))
    }
}

impl<W: Write> Write for Packer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES {
            self.pack_piece()?;
        }
        let count = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..count]);
        self.unpacked_bytes += count as u64;
        Ok(count)
    }

    /// Only [`Packer::finish`] completes the file.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Takes the packed bytes, and computes their length and checksum.
#[derive(Default)]
struct Measured {
    unwritten: Vec<u8>,
    bytes: u64,
    hash: Sha256,
}

impl Write for Measured {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unwritten.extend_from_slice(bytes);
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
