//! The files of the txn log in the file system.
//!
//! A log is written once, from its beginning to its end, is flushed after each batch, and is rarely read. So its writes
//! bypass the page cache if the file system supports that (`O_DIRECT`): the bytes are not copied there, and a flush
//! need not search for them (docs/internals/design.md). Such writes have whole blocks. The last block is rarely full, so its
//! bytes are kept and written again with those of the next batch. The rest of a block is filled with zeros, which the
//! file has there anyway.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::io::{Errno, pwritev, retry_on_intr};

use super::data_directory::DataDirectory;
use super::direct_io::{AlignedBuffer, BLOCK_BYTES, is_unsupported};
use super::file_lock::LockableFile;
use super::log_segment::{LogDir, OpenLogFile};
use super::own_files::create_file;
use super::write_ahead::{AHEAD_BYTES, BATCH_BYTES_MAX, WriteAhead};
use crate::platform::{self, set_direct};

/// The maximum size of one write whose bytes must be copied. Others have no limit, because each write is a round trip to the device.
const STAGED_BYTES_MAX: usize = 1 << 20;
/// Shorter writes are always copied. At least two blocks, so that a write in three parts has a middle part.
const UNCOPIED_BYTES_MIN: usize = 4 * BLOCK_BYTES;
/// Before a write, the log thread checks that no other log has taken the file's place. That takes microseconds on a local disk,
/// and a round trip on a network volume. So it pauses for this many times as long as the last check took.
const CHECK_PAUSE_FACTOR: u32 = 100;
const CHECK_PAUSE_MAX: Duration = Duration::from_millis(100);
/// How long a new log waits for a directory that was removed. The server looks for that at least every 5 s, and creates it again.
const DIRECTORY_WAIT: Duration = Duration::from_secs(6);
const DIRECTORY_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A real directory.
pub(super) struct RealLogDir {
    dir: Arc<DataDirectory>,
    /// Whether to use direct writes, if the file system supports them.
    direct: bool,
}

impl RealLogDir {
    pub(super) const fn new(dir: Arc<DataDirectory>, direct: bool) -> Self {
        Self { dir, direct }
    }

    /// A failure would stop the server, whose memory has the only copy of the data if the directory was removed.
    fn create_when_possible(&self, name: &str) -> io::Result<File> {
        if let Ok(file) = create_file(&self.dir, name) {
            return Ok(file);
        }
        let began = Instant::now();
        while self.dir.is_removed() && began.elapsed() < DIRECTORY_WAIT {
            std::thread::sleep(DIRECTORY_CHECK_INTERVAL);
        }
        create_file(&self.dir, name)
    }

    /// Returns `None` if the file is written through the page cache.
    fn begin_direct_writes(&mut self, file: &File) -> io::Result<Option<Blocks>> {
        if !self.direct {
            return Ok(None);
        }
        match set_direct(file, true) {
            Ok(()) => Ok(Some(Blocks::default())),
            Err(error) if is_unsupported(&error) => {
                tracing::info!(%error, "this file system does not support direct writes (O_DIRECT): the log is written through the page cache");
                self.direct = false;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

impl LogDir for RealLogDir {
    fn create(&mut self, name: &str) -> io::Result<Box<dyn OpenLogFile>> {
        let file = LockableFile::from(self.create_when_possible(name)?);
        // The lock keeps `free_padding` away. If the file system has no locks, that function cannot get one either.
        let _if_supported = file.try_lock();
        let blocks = self.begin_direct_writes(&file)?;
        Ok(Box::new(RealLogFile { file, blocks, dir: Arc::clone(&self.dir), check_at: Instant::now() }))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.dir.publish_log(from, to)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.dir.sync()
    }

    fn room(&mut self) -> u64 {
        self.dir.room_for_log()
    }

    fn lacks(&mut self, name: &str) -> bool {
        self.dir.lacks(name)
    }
}

struct RealLogFile {
    file: LockableFile,
    /// The state of direct writes. `None`: writes go through the page cache.
    blocks: Option<Blocks>,
    dir: Arc<DataDirectory>,
    /// When the next check is due.
    check_at: Instant,
}

impl OpenLogFile for RealLogFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        // A direct write to the first block would put this log's beginning back, and so hide the other one.
        if offset < BLOCK_BYTES as u64 || Instant::now() >= self.check_at {
            self.check()?;
        }
        if let Some(blocks) = self.blocks.as_mut().filter(|blocks| blocks.end == offset) {
            match blocks.write(&self.file, bytes) {
                Err(error) if is_unsupported(&error) => {
                    tracing::info!(%error, "this file system does not support direct writes (O_DIRECT): the log is written through the page cache");
                }
                written => return written,
            }
        }
        self.through_the_cache()?;
        self.file.write_at(bytes, offset)
    }

    fn allocate(&mut self, from: u64, to: u64) -> io::Result<()> {
        self.check()?;
        let is_allocated = if platform::frees_only_whole_extents(&self.file) {
            // The unused space would stay allocated until the log is purged.
            self.file.set_len(to).map(|()| false)?
        } else {
            preallocate(&self.file, from, to)?
        };
        if let Some(blocks) = &mut self.blocks {
            (blocks.file_bytes, blocks.is_allocated) = (to, is_allocated && (from == 0 || blocks.is_allocated));
        }
        Ok(())
    }

    fn truncate(&mut self, size: u64) -> io::Result<()> {
        self.check()?;
        self.through_the_cache()?;
        self.file.set_len(size)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        if let Some(blocks) = &mut self.blocks
            && let Some(began) = blocks.entered_block.take()
        {
            blocks.ahead.flushed(began.elapsed());
        }
        Ok(())
    }
}

impl RealLogFile {
    /// `cp` writes into the file that is open here. What it has put there must be neither overwritten nor cut.
    fn check(&mut self) -> io::Result<()> {
        let began = Instant::now();
        self.dir.check_newest_log()?;
        self.check_at = began + (began.elapsed() * CHECK_PAUSE_FACTOR).min(CHECK_PAUSE_MAX);
        Ok(())
    }

    /// Ends direct writes to this file: it is written through the page cache from now on.
    fn through_the_cache(&mut self) -> io::Result<()> {
        if self.blocks.take().is_some() {
            set_direct(&self.file, false)?;
        }
        Ok(())
    }
}

/// Extends a file, with allocated space if possible. Returns whether it is allocated.
fn preallocate(file: &File, from: u64, to: u64) -> io::Result<bool> {
    match retry_on_intr(|| platform::allocate(file, from, to - from)) {
        Ok(()) => Ok(true),
        // There may be enough space for the txns themselves. The small part that was allocated is given back, because other
        // files need it.
        Err(Errno::NOSPC | Errno::DQUOT) => file.set_len(from).and_then(|()| file.set_len(to)).map(|()| false),
        // Extends the file without allocating space, as Apache always does. File systems and sandboxes that lack the call report
        // that with many errors, and a broken disk also fails the next write.
        Err(_) => file.set_len(to).map(|()| false),
    }
}

/// Writes whole blocks.
#[derive(Default)]
struct Blocks {
    /// The length of the file. No block may reach beyond it.
    file_bytes: u64,
    /// The end of the last byte that was written.
    end: u64,
    /// The bytes of the last, incomplete block.
    tail: Vec<u8>,
    staged: AlignedBuffer,
    /// Whether the whole file has space on the disk. Only then are zeros written ahead, so that they never take any.
    is_allocated: bool,
    /// The end of the last block that was written, also with zeros.
    blocks_end: u64,
    ahead: WriteAhead,
    /// When the write began that is not flushed yet, if it is a small one that has entered a new block.
    entered_block: Option<Instant>,
}

impl Blocks {
    /// How many zeros to write after a batch of `length` bytes, whose last block ends at `end`.
    fn zeros_after(&mut self, length: usize, end: u64) -> usize {
        let has_room = self.is_allocated && end + AHEAD_BYTES as u64 <= self.file_bytes;
        let counts = end > self.blocks_end && length <= BATCH_BYTES_MAX && has_room;
        self.entered_block = counts.then(Instant::now);
        let zeros = if counts && self.ahead.is_wanted() { AHEAD_BYTES } else { 0 };
        self.blocks_end = self.blocks_end.max(end + zeros as u64);
        zeros
    }

    /// Writes some of `bytes` at the end. Returns how many.
    fn write(&mut self, file: &File, bytes: &[u8]) -> io::Result<usize> {
        let kept = self.tail.len();
        let limit = if is_aligned(bytes, BLOCK_BYTES - kept) { usize::MAX } else { STAGED_BYTES_MAX - kept };
        let taken = &bytes[..bytes.len().min(limit)];
        let (begin, length) = (self.end - kept as u64, kept + taken.len());
        let padded = length.next_multiple_of(BLOCK_BYTES);
        let written = if begin + padded as u64 <= self.file_bytes {
            let [first, aligned, last] = split_aligned(taken, BLOCK_BYTES - kept);
            let zeros = self.zeros_after(taken.len(), begin + padded as u64);
            let staged = self.staged.get(padded - aligned.len() + zeros)?;
            let (before, after) = staged.split_at_mut((kept + first.len()).next_multiple_of(BLOCK_BYTES));
            before[..kept].copy_from_slice(&self.tail);
            copy_padded(&mut before[kept..], first);
            copy_padded(after, last);
            let parts: [&[u8]; 3] =
                if aligned.is_empty() { [before, after, aligned] } else { [before, aligned, after] };
            write_blocks(file, &mut parts.map(IoSlice::new), begin)?.min(length).saturating_sub(kept)
        } else {
            // A whole block would make the file longer.
            set_direct(file, false)?;
            let written = file.write_at(taken, self.end);
            set_direct(file, true)?;
            written?
        };
        self.end += written as u64;
        if kept + written >= BLOCK_BYTES {
            self.tail.clear();
        }
        let in_last_block = ((kept + written) % BLOCK_BYTES).min(written);
        self.tail.extend_from_slice(&taken[written - in_last_block..written]);
        Ok(written)
    }
}

/// Whether the bytes after the first `to_block` begin a block in memory.
fn is_aligned(bytes: &[u8], to_block: usize) -> bool {
    (bytes.as_ptr().addr() + to_block).is_multiple_of(BLOCK_BYTES)
}

/// Splits `bytes`, of which the first `to_block` fill a block of the file. The middle part has the whole blocks that can be
/// written without a copy. If there are none, the first part has all bytes.
fn split_aligned(bytes: &[u8], to_block: usize) -> [&[u8]; 3] {
    if bytes.len() < UNCOPIED_BYTES_MIN || !is_aligned(bytes, to_block) {
        return [bytes, &[], &[]];
    }
    let (first, rest) = bytes.split_at(to_block);
    let (aligned, last) = rest.split_at(rest.len() / BLOCK_BYTES * BLOCK_BYTES);
    [first, aligned, last]
}

fn copy_padded(out: &mut [u8], bytes: &[u8]) {
    out[..bytes.len()].copy_from_slice(bytes);
    out[bytes.len()..].fill(0);
}

/// Returns how many bytes were written. Returns an error only if nothing was written.
fn write_blocks(file: &File, parts: &mut [IoSlice<'_>], begin: u64) -> io::Result<usize> {
    // Only the last parts can be empty, and their addresses are not aligned.
    let count = parts.iter().take_while(|part| !part.is_empty()).count();
    let (mut parts, mut done) = (&mut parts[..count], 0);
    while !parts.is_empty() {
        match pwritev(file, parts, begin + done as u64) {
            Ok(0) => break,
            Ok(count) => {
                done += count;
                IoSlice::advance_slices(&mut parts, count);
            }
            Err(Errno::INTR) => {}
            Err(error) if done == 0 => return Err(error.into()),
            Err(_) => break,
        }
    }
    Ok(done)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Writes a file as `LogSegments` does: one batch after the other, with allocated space ahead.
    fn write(dir: &Path, direct: bool, batches: &[usize]) -> Vec<u8> {
        let mut dir = RealLogDir::new(DataDirectory::for_test(dir), direct);
        let name = format!("log.{direct}");
        let mut out = dir.create(&name).expect("creates");
        let (mut end, mut size) = (0, 0);
        for (i, &length) in batches.iter().enumerate() {
            if end + 4096 >= size {
                out.allocate(size, size + SPACE).expect("allocates");
                size += SPACE;
            }
            let batch = vec![b'a' + (i % 26) as u8; length];
            let mut done = 0;
            while done < length {
                done += out.write_at(&batch[done..], end + done as u64).expect("writes");
            }
            out.sync().expect("flushes");
            end += length as u64;
        }
        dir.dir.read(&name).expect("reads")
    }

    const SPACE: u64 = 100_000;

    #[test]
    fn direct_and_cached_writes_make_the_same_file() {
        let root = tempfile::tempdir().expect("a directory");
        let batches = [
            vec![16, 1, 4095, 4096, 4097, 3, 8192, 60_000, 1, 30_000],
            vec![4096, 4096, 4096],
            // The last allocated block is incomplete, and one batch is larger than all allocated space.
            vec![99_000, 999, 5, 250_000, 7],
            vec![3 << 20, 12, 12],
            (0..300).map(|i| i * 37 % 211 + 1).collect(),
        ];
        for batches in batches {
            let (direct, plain) = (write(root.path(), true, &batches), write(root.path(), false, &batches));
            assert_eq!(direct.len(), plain.len(), "{batches:?}");
            assert!(direct == plain, "{batches:?}");
        }
    }

    #[test]
    fn bytes_reach_the_file_from_any_place_in_memory() {
        const BYTES: usize = 3 << 20;
        let mut random = fastrand::Rng::with_seed(1);
        let mut memory = AlignedBuffer::default();
        let memory = memory.get(BYTES + BLOCK_BYTES).expect("memory");
        random.fill(memory);
        assert_eq!(split_aligned(&memory[96..20_000], 4000).map(<[u8]>::len), [4000, 3 * 4096, 3616]);
        for shift in [0, 1, 512] {
            let (bytes, file) = (&memory[shift..shift + BYTES], tempfile::NamedTempFile::new().expect("a file"));
            let _if_supported = set_direct(file.as_file(), true);
            let mut blocks = Blocks { file_bytes: BYTES as u64, ..Blocks::default() };
            let lengths = [5 * BLOCK_BYTES, 7, 5 * BLOCK_BYTES - 7, 1, 2, 2 << 20];
            for length in lengths.into_iter().chain((0..40).map(|_| random.usize(1..40_000))) {
                let end = blocks.end as usize;
                let written = blocks.write(file.as_file(), &bytes[end..end + length]).expect("writes");
                let stored = fs::read(file.path()).expect("reads");
                let (records, rest) = stored.split_at(end + written);
                assert!(
                    written > 0 && records == &bytes[..end + written],
                    "{length} bytes at {end}, shifted by {shift}"
                );
                assert!(rest.iter().all(|byte| *byte == 0));
                assert!(shift > 0 || written == length, "a batch that needs no copy is one write");
            }
        }
    }

    #[test]
    fn zeros_are_written_ahead_only_within_allocated_space_and_change_nothing() {
        const BYTES: usize = 1 << 20;
        let mut random = fastrand::Rng::with_seed(1);
        let bytes: Vec<_> = std::iter::repeat_with(|| random.u8(1..)).take(BYTES).collect();
        for is_allocated in [true, false] {
            let file = tempfile::NamedTempFile::new().expect("a file");
            let _if_supported = set_direct(file.as_file(), true);
            let mut blocks = Blocks { file_bytes: BYTES as u64, is_allocated, ..Blocks::default() };
            (0..3).for_each(|_| blocks.ahead.flushed(Duration::from_millis(5)));
            let mut most_zeros = 0;
            while (blocks.end as usize) < BYTES - 80_000 {
                let end = blocks.end as usize;
                let end =
                    end + blocks.write(file.as_file(), &bytes[end..end + random.usize(1..80_000)]).expect("writes");
                // The file has no length of its own here, so it ends with the last write.
                let stored = fs::read(file.path()).expect("reads");
                assert!(
                    stored[..end] == bytes[..end]
                        && stored[end..].iter().all(|byte| *byte == 0)
                        && stored.len() <= BYTES
                );
                most_zeros = most_zeros.max(stored.len() - end);
            }
            assert_eq!(most_zeros >= AHEAD_BYTES, is_allocated);
        }
    }

    #[test]
    fn a_batch_that_was_cut_off_is_written_again() {
        let root = tempfile::tempdir().expect("a directory");
        let mut dir = RealLogDir::new(DataDirectory::for_test(root.path()), true);
        let mut out = dir.create("log").expect("creates");
        out.allocate(0, SPACE).expect("allocates");
        assert_eq!(out.write_at(&[b'a'; 5000], 0).expect("writes"), 5000);
        assert_eq!(out.write_at(&[b'x'; 700], 5000).expect("writes"), 700);
        out.truncate(5000).expect("truncates");
        assert_eq!(out.write_at(&[b'b'; 600], 5000).expect("writes"), 600);
        out.sync().expect("flushes");
        let file = fs::read(root.path().join("log")).expect("reads");
        assert!(file == [[b'a'; 5000].as_slice(), &[b'b'; 600]].concat());
    }
}
