//! Compresses files with gzip, encrypts them if there are recipients, and computes their lengths and checksums for the manifest.

use std::io::{self, Write};
use std::mem;
use std::ops::RangeInclusive;
use std::sync::Arc;

use age::stream::StreamWriter;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use zkd_core::wire::ids::Zxid;

use super::encryption::AgeRecipients;
use super::idle_work::IdleWork;
use super::manifest::BackupPart;

/// Compression must keep up with a disk, and higher levels save little on this data.
const LEVEL: Compression = Compression::fast();
/// Bytes compressed at a time: enough that the cost of starting a thread is negligible.
const PIECE_BYTES: usize = 128 << 10;
/// A longer file is not kept unencrypted for a merge, in bytes.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// Packs what is written to it.
pub(super) struct Packer<W: Write> {
    out: W,
    /// What is not packed yet.
    piece: Vec<u8>,
    /// It writes to memory. An idle thread must not write files: it could hold a lock of the file system for long.
    encoder: GzEncoder<Compressed>,
    stored: StoredBytes,
    idle: IdleWork,
    unpacked_bytes: u64,
}

/// A packed file, as the manifest describes it.
pub(super) struct Packed {
    pub(super) bytes: u64,
    pub(super) unpacked_bytes: u64,
    pub(super) sha256: String,
    /// The file before it was encrypted, if it was and if it is small.
    pub(super) unencrypted: Option<Vec<u8>>,
}

impl Packed {
    /// The manifest entry for this file. `zxids` are its first and last txn.
    pub(super) fn into_part(
        self,
        name: String,
        after: Option<Zxid>,
        zxids: RangeInclusive<Zxid>,
        time: Timestamp,
    ) -> BackupPart {
        let Self { bytes, unpacked_bytes, sha256, .. } = self;
        let (first_zxid, last_zxid) = zxids.into_inner();
        BackupPart { name, bytes, unpacked_bytes, sha256, after, first_zxid, last_zxid, time }
    }
}

impl<W: Write> Packer<W> {
    pub(super) fn new(out: W, recipients: &AgeRecipients) -> io::Result<Self> {
        let stored = StoredBytes::default();
        let encryptor = recipients.encrypt(stored.clone())?;
        let kept = encryptor.is_some().then(Vec::new);
        let encoder = GzEncoder::new(Compressed { encryptor, stored: stored.clone(), kept }, LEVEL);
        Ok(Self { out, piece: Vec::new(), encoder, stored, idle: IdleWork::default(), unpacked_bytes: 0 })
    }

    /// How many bytes were written to it.
    pub(super) const fn unpacked_bytes(&self) -> u64 {
        self.unpacked_bytes
    }

    pub(super) fn finish(mut self) -> io::Result<(W, Packed)> {
        self.encoder.write_all(&self.piece)?;
        let Compressed { encryptor, kept, .. } = self.encoder.finish()?;
        if let Some(encryptor) = encryptor {
            encryptor.finish()?;
        }
        let Measured { unwritten, bytes, hash } = mem::take(&mut *self.stored.0.lock());
        self.out.write_all(&unwritten)?;
        let sha256 = hex::encode(hash.finalize());
        Ok((self.out, Packed { bytes, unpacked_bytes: self.unpacked_bytes, sha256, unencrypted: kept }))
    }

    fn pack_piece(&mut self) -> io::Result<()> {
        self.idle.run(|| self.encoder.write_all(&self.piece))?;
        self.piece.clear();
        let unwritten = mem::take(&mut self.stored.0.lock().unwritten);
        self.out.write_all(&unwritten)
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

/// Takes the compressed bytes, and passes them on, encrypted or not.
struct Compressed {
    encryptor: Option<StreamWriter<StoredBytes>>,
    stored: StoredBytes,
    kept: Option<Vec<u8>>,
}

impl Write for Compressed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(encryptor) = &mut self.encryptor else { return self.stored.write(bytes) };
        encryptor.write_all(bytes)?;
        if let Some(kept) = &mut self.kept {
            if kept.len() + bytes.len() > KEPT_BYTES_MAX {
                self.kept = None;
            } else {
                kept.extend_from_slice(bytes);
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Takes the bytes as they are stored. It is shared, because an encryptor gives no access to its output.
#[derive(Clone, Default)]
struct StoredBytes(Arc<Mutex<Measured>>);

/// The length and checksum of a file, and its bytes that are not written yet.
#[derive(Default)]
struct Measured {
    unwritten: Vec<u8>,
    bytes: u64,
    hash: Sha256,
}

impl Write for StoredBytes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut measured = self.0.lock();
        measured.unwritten.extend_from_slice(bytes);
        measured.hash.update(bytes);
        measured.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
