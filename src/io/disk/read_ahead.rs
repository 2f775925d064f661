//! Reads a large file once, ahead of its consumer and past the page cache (`O_DIRECT`), if the file system supports that.
//!
//! This is for the snapshot that a server loads. In the cache it would take more memory than its tree, and copying it from there
//! takes a quarter of the CPU time of a start.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread;

use super::direct_io::{AlignedBuffer, PieceSize, is_unsupported};
use crate::platform::set_direct;

const PIECE_BYTES: usize = PieceSize::Large.bytes();
/// How many pieces wait for the consumer at most.
const QUEUED_MAX: usize = 2;

/// A buffer and how many bytes it has.
type FilePiece = (AlignedBuffer, usize);

/// The consumer's side. The thread ends when this is dropped.
pub(super) struct PrefetchingReader {
    pieces: Receiver<io::Result<FilePiece>>,
    used: Sender<AlignedBuffer>,
    piece: FilePiece,
    taken: usize,
}

impl PrefetchingReader {
    /// Starts the thread that reads `file` from its beginning.
    pub(super) fn start(file: File) -> io::Result<Self> {
        let ((read, pieces), (used, free)) = (sync_channel(QUEUED_MAX), channel());
        thread::Builder::new().name("read-ahead".to_owned()).spawn(move || read_all(&file, &read, &free))?;
        Ok(Self { pieces, used, piece: FilePiece::default(), taken: 0 })
    }
}

impl Read for PrefetchingReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.piece.1 {
            let Ok(next) = self.pieces.recv() else { return Ok(0) };
            let (buffer, _) = std::mem::replace(&mut self.piece, next?);
            let _thread_has_ended = self.used.send(buffer);
            self.taken = 0;
        }
        let (buffer, length) = &mut self.piece;
        let count = (&buffer.get(PIECE_BYTES)?[self.taken..*length]).read(out)?;
        self.taken += count;
        Ok(count)
    }
}

/// Sends pieces up to the end of the file or the first error.
fn read_all(file: &File, read: &SyncSender<io::Result<FilePiece>>, free: &Receiver<AlignedBuffer>) {
    let _through_the_cache_otherwise = set_direct(file, true);
    let mut offset = 0;
    loop {
        let mut buffer = free.try_recv().unwrap_or_default();
        let result = buffer.get(PIECE_BYTES).and_then(|piece| read_piece(file, piece, offset));
        let length = *result.as_ref().unwrap_or(&0);
        if read.send(result.map(|length| (buffer, length))).is_err() || length == 0 {
            return;
        }
        offset += length as u64;
    }
}

fn read_piece(file: &File, piece: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut is_direct = true;
    loop {
        match file.read_at(piece, offset) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // This includes a read that follows a short one, and so does not begin at a block.
            Err(error) if is_direct && is_unsupported(&error) => {
                is_direct = false;
                set_direct(file, false)?;
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_any_length_is_read_whole() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        let pattern: Vec<u8> = (0..251).collect();
        let bytes = pattern.repeat(6 * PIECE_BYTES / pattern.len());
        for length in [0, 1, 4096, PIECE_BYTES, PIECE_BYTES + 1, bytes.len()] {
            std::fs::write(&path, &bytes[..length]).expect("writes");
            let mut read = Vec::new();
            PrefetchingReader::start(File::open(&path).expect("opens"))
                .expect("starts")
                .read_to_end(&mut read)
                .expect("reads");
            assert!(read == bytes[..length], "{length}");
        }
    }

    #[test]
    fn an_error_is_not_the_end_of_the_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut reader = PrefetchingReader::start(File::open(dir.path()).expect("opens")).expect("starts");
        assert!(reader.read(&mut [0; 10]).is_err());
    }
}
