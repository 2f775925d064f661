//! Writes that bypass the page cache (`O_DIRECT`), if the file system supports them. Such writes have whole blocks, and
//! their memory begins at a multiple of the block size.
//!
//! The log bypasses the cache because it is written once and rarely read again. Snapshots bypass it for the sake of the
//! log: the cache would send all their data to the disk at once in the end, and a flush of the log would wait for all
//! of it (docs/internals/design.md, "Speed and memory").

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::Once;

use rustix::io::Errno;

use crate::platform::set_direct;

/// The block size: a multiple of what any disk in use requires.
pub(super) const BLOCK_BYTES: usize = 4096;

/// How much of a large file is read or written at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PieceSize {
    /// Beside a log, whose flush can have to wait for one piece: with 256 KiB, 1 % of the flushes took 0.6 ms longer.
    Small,
    /// While the server waits for the file. One such request keeps a disk busy without a second one.
    Large,
}

impl PieceSize {
    pub(super) const fn bytes(self) -> usize {
        match self {
            Self::Small => 16 * BLOCK_BYTES,
            Self::Large => 4 << 20,
        }
    }
}

/// Whether the error says that the file system does not support direct writes.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::INVAL | Errno::OPNOTSUPP))
}

/// A buffer that is aligned to the block size.
#[derive(Debug, Default)]
pub(super) struct AlignedBuffer(Vec<u8>);

impl AlignedBuffer {
    /// Returns the first `bytes` of it. They keep their content if there were as many before.
    pub(super) fn get(&mut self, bytes: usize) -> io::Result<&mut [u8]> {
        self.0.resize(self.0.len().max(bytes + BLOCK_BYTES), 0);
        let aligned = self.0.as_ptr().align_offset(BLOCK_BYTES);
        self.0.get_mut(aligned..aligned.saturating_add(bytes)).ok_or_else(|| Errno::INVAL.into())
    }
}

/// Writes a new file from its beginning to its end.
#[derive(Debug)]
pub(super) struct DirectWriter {
    file: File,
    piece_bytes: usize,
    /// The bytes after the last complete piece.
    staged: AlignedBuffer,
    filled: usize,
    /// The total length of the pieces that were written, in bytes.
    written: u64,
}

impl DirectWriter {
    pub(super) fn new(file: File, piece_size: PieceSize) -> Self {
        Self { file, piece_bytes: piece_size.bytes(), staged: AlignedBuffer::default(), filled: 0, written: 0 }
    }

    fn write_piece(&mut self) -> io::Result<()> {
        if self.written == 0 {
            set_direct(&self.file, true).or_else(tolerate)?;
        }
        let piece = self.staged.get(self.piece_bytes)?;
        if let Err(error) = self.file.write_all_at(piece, self.written) {
            tolerate(error)?;
            set_direct(&self.file, false)?;
            self.file.write_all_at(piece, self.written)?;
        }
        self.written += self.piece_bytes as u64;
        self.filled = 0;
        Ok(())
    }

    /// Writes the rest and flushes the file. Returns its length in bytes.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        set_direct(&self.file, false)?;
        let rest = &self.staged.get(self.piece_bytes)?[..self.filled];
        self.file.write_all_at(rest, self.written)?;
        self.file.sync_all()?;
        Ok(self.written + self.filled as u64)
    }
}

/// Ignores the error of a file system without direct writes: writing through the page cache is also correct.
fn tolerate(error: io::Error) -> io::Result<()> {
    if !is_unsupported(&error) {
        return Err(error);
    }
    // A backup writes a file every few seconds.
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        tracing::info!(%error, "this file system does not support direct writes (O_DIRECT): the server writes through the page cache");
    });
    Ok(())
}

impl Write for DirectWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = &mut self.staged.get(self.piece_bytes)?[self.filled..];
        let taken = bytes.len().min(room.len());
        room[..taken].copy_from_slice(&bytes[..taken]);
        self.filled += taken;
        if self.filled == self.piece_bytes {
            // After an error the caller can write the same bytes again.
            self.write_piece().inspect_err(|_| self.filled -= taken)?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_large_file_is_written_directly_if_the_file_system_supports_it() {
        use rustix::fs::{OFlags, fcntl_getfl};

        let dir = tempfile::tempdir().expect("a directory");
        let create = |name| File::create(dir.path().join(name)).expect("creates");
        let can = set_direct(&create("other"), true).is_ok();
        let mut out = DirectWriter::new(create("file"), PieceSize::Small);
        let is_direct = |out: &DirectWriter| fcntl_getfl(&out.file).expect("flags").contains(OFlags::DIRECT);
        out.write_all(&[7; PieceSize::Small.bytes() - 1]).expect("writes");
        assert!(!is_direct(&out), "a small file is none of this");
        out.write_all(&[7; 2]).expect("writes");
        assert_eq!(is_direct(&out), can);
    }

    #[test]
    fn a_file_of_any_length_has_the_bytes_that_were_written() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        for piece_size in [PieceSize::Small, PieceSize::Large] {
            let piece = piece_size.bytes();
            for length in [0, 1, BLOCK_BYTES, piece - 1, piece, piece + 1, 2 * piece + 4099] {
                let bytes: Vec<u8> = (0..length).map(|at| (at * 31 % 251) as u8).collect();
                let mut out = DirectWriter::new(File::create(&path).expect("creates"), piece_size);
                for part in bytes.chunks(10_007) {
                    out.write_all(part).expect("writes");
                }
                assert_eq!(out.finish().expect("finishes"), length as u64);
                assert!(std::fs::read(&path).expect("reads") == bytes, "{length}");
            }
        }
    }
}
