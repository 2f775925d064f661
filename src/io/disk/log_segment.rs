//! The log file that is being written: how it is created, grows, and takes batches of txns.
//!
//! Each batch needs one flush. A batch counts as written only after the flush has returned and, for a new file, the
//! file has its final name. [`LogSegments::append`] can fail at any step. It can be called again with the same batch,
//! and then writes the same bytes to the same place, or to a new file.
//!
//! Whenever a file has to grow, the free space is checked. The less there is, the smaller the files and their preallocation
//! become: only whole files can be purged, and never the open one.

use std::io::{self, ErrorKind};

use rustix::io::Errno;
use zkd_core::database::storage::disk::{is_full, temporary_name};
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::txn_log::{HEADER_LENGTH, RECORD_OVERHEAD, put_header, put_record};
use zkd_core::database::storage::txns_after::RecordPosition;
use zkd_core::wire::ids::Zxid;

use super::direct_io::BLOCK_BYTES;

/// Txns that are written and flushed together.
#[derive(Debug)]
pub(super) struct LogBatch {
    /// Padding, a file header, which is used if the batch begins a file, and the records.
    bytes: Vec<u8>,
    /// The length of the padding.
    padding: usize,
    /// The start of each record, counted from the header.
    starts: Vec<usize>,
    first: Zxid,
    last: Zxid,
}

impl LogBatch {
    pub(super) fn new() -> Self {
        let mut batch = Self { bytes: Vec::new(), padding: 0, starts: Vec::new(), first: Zxid::ZERO, last: Zxid::ZERO };
        batch.clear(0);
        batch
    }

    /// Appends a record. Zxids only increase while the process lives.
    pub(super) fn push(&mut self, zxid: Zxid, body: &[u8]) {
        assert!(zxid > self.last, "txn {zxid} appended after {}", self.last);
        if self.is_empty() {
            self.first = zxid;
        }
        self.last = zxid;
        self.starts.push(self.bytes.len() - self.padding);
        self.bytes.reserve(body.len() + RECORD_OVERHEAD);
        put_record(&mut self.bytes, body);
    }

    /// Begins the batch whose records will be written at `offset`. In memory they get the same offset within a block as in the
    /// file, unless the buffer has to grow. A direct write then does not have to copy them.
    pub(super) fn clear(&mut self, offset: u64) {
        self.starts.clear();
        self.bytes.clear();
        self.bytes.shrink_to(BUFFER_KEPT_BYTES);
        self.padding = (offset as usize).wrapping_sub(self.bytes.as_ptr().addr() + HEADER_LENGTH) % BLOCK_BYTES;
        self.bytes.resize(self.padding, 0);
        put_header(&mut self.bytes);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    pub(super) fn txns(&self) -> usize {
        self.starts.len()
    }

    /// The total length of the records in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() - self.padding - HEADER_LENGTH
    }

    pub(super) fn first(&self) -> Zxid {
        self.first
    }

    pub(super) fn last(&self) -> Zxid {
        self.last
    }
}

/// Why a batch was not written.
#[derive(Debug)]
pub(super) enum BatchError {
    /// There is no space or no file descriptor. The same batch can be tried again.
    Full(io::Error),
    /// The content of the file is not known. Nothing more may be written.
    Failed(String),
}

/// The directory of the log. Tests replace it with one that injects failures.
pub(super) trait LogDir: Send {
    /// Creates a file, or replaces one with this name.
    fn create(&mut self, name: &str) -> io::Result<Box<dyn OpenLogFile>>;
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<()>;
    /// How many more bytes the log may take on its volume.
    fn room(&mut self) -> u64;
    /// Whether there is certainly no such file.
    fn lacks(&mut self, name: &str) -> bool;
}

/// An open log file.
pub(super) trait OpenLogFile: Send {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Makes the file longer. The new part reads as zeros.
    fn allocate(&mut self, from: u64, to: u64) -> io::Result<()>;
    fn truncate(&mut self, size: u64) -> io::Result<()>;
    /// Flushes the content, and the metadata that is needed to read it.
    fn sync(&mut self) -> io::Result<()>;
}

/// The files of the log, of which at most one is open.
pub(super) struct LogSegments {
    dir: Box<dyn LogDir>,
    prealloc_bytes: u64,
    force_sync: bool,
    open: Option<Segment>,
    /// Whether the last batch found no space.
    was_full: bool,
}

struct Segment {
    out: Box<dyn OpenLogFile>,
    name: String,
    /// Whether the file has its final name.
    published: bool,
    /// The end of the last complete record.
    end: u64,
    /// The size of the file with padding.
    size: u64,
}

impl LogSegments {
    /// Files grow in units of `prealloc_bytes`; 0: they do not grow in advance. Without `force_sync` nothing is
    /// flushed.
    pub(super) fn new(dir: Box<dyn LogDir>, prealloc_bytes: u64, force_sync: bool) -> Self {
        Self { dir, prealloc_bytes, force_sync, open: None, was_full: false }
    }

    /// Writes and flushes a batch. Creates a file if none is open.
    pub(super) fn append(&mut self, batch: &LogBatch) -> Result<(), BatchError> {
        let mut appended = self.try_append(batch);
        if matches!(appended, Err(BatchError::Failed(_)))
            && self.open.take_if(|open| open.is_removed(&mut *self.dir)).is_some()
        {
            appended = self.try_append(batch);
        }
        self.was_full = appended.is_err();
        appended
    }

    fn try_append(&mut self, batch: &LogBatch) -> Result<(), BatchError> {
        let fits = !self.was_full && self.open.as_ref().is_some_and(|segment| segment.lacks(batch).is_none());
        let room = if fits { None } else { Some(self.roll_if_short(batch)?) };
        // The file is created even if there is no room: its temporary name shows that the log before it is closed.
        let segment = match &mut self.open {
            Some(segment) => segment,
            None => self.open.insert(Segment::create(&mut *self.dir, batch.first)?),
        };
        if let Some(room) = room {
            if segment.lacks(batch) > Some(room) {
                return Err(BatchError::Full(Errno::NOSPC.into()));
            }
            let affordable = (room / PREALLOC_SHARE).max(PREALLOC_BYTES_MIN).next_multiple_of(BLOCK_BYTES as u64);
            segment.grow(batch, self.prealloc_bytes.min(affordable))?;
        }
        let written = segment.write(batch)?;
        if self.force_sync {
            segment.out.sync().map_err(failed("flush", &segment.name))?;
        }
        if !segment.published {
            segment.publish(&mut *self.dir, self.force_sync)?;
        }
        segment.end += written;
        Ok(())
    }

    /// Closes the open file if the batch does not fit, or the file is large for its volume. Returns the room that is left then.
    fn roll_if_short(&mut self, batch: &LogBatch) -> Result<u64, BatchError> {
        let room = self.dir.room();
        let is_too_large = |segment: &Segment| {
            segment.end > (room / FILE_SHARE).max(FILE_BYTES_MIN)
                || segment.lacks(batch) > Some(room)
                || (self.was_full && room == 0)
        };
        if !self.open.as_ref().is_some_and(|segment| segment.published && is_too_large(segment)) {
            return Ok(room);
        }
        self.roll()?;
        Ok(self.dir.room())
    }

    /// Closes the open file, if any, and frees the space that it has not used. The next batch creates another file.
    pub(super) fn roll(&mut self) -> Result<(), BatchError> {
        match self.open.take() {
            // No txn of this file was acknowledged. It is replaced by the next file of this name, or removed at the
            // next start.
            Some(Segment { published: false, .. }) | None => Ok(()),
            Some(mut segment) => match segment.close(self.force_sync) {
                Err(_) if segment.is_removed(&mut *self.dir) => Ok(()),
                closed => closed,
            },
        }
    }

    /// Whether the batch that was just appended is the first one of its file.
    pub(super) fn began_with(&self, batch: &LogBatch) -> bool {
        self.end() == (HEADER_LENGTH + batch.bytes()) as u64
    }

    /// The end of the last record in the open file, in bytes.
    pub(super) fn end(&self) -> u64 {
        self.open.as_ref().map_or(0, |segment| segment.end)
    }

    /// The position of the first txn of the batch that was just appended.
    pub(super) fn position_of(&self, batch: &LogBatch) -> Option<RecordPosition> {
        let segment = self.open.as_ref()?;
        Some(RecordPosition {
            zxid: batch.first,
            file: segment.name.clone(),
            offset: segment.end - batch.bytes() as u64,
        })
    }

    /// The size of the open file with padding, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.open.as_ref().map_or(0, |segment| segment.size)
    }
}

impl Segment {
    fn create(dir: &mut dyn LogDir, first: Zxid) -> Result<Self, BatchError> {
        let name = LogFile::new(first).name;
        // Under its final name it would briefly be a log without a header. Apache 3.8 does not start with such a file.
        let out = dir.create(&temporary_name(&name)).map_err(full_or_failed("create", &name))?;
        Ok(Self { out, name, published: false, end: 0, size: 0 })
    }

    /// Whether another program has removed the file. On FUSE and NFS it cannot be used any more then. That is no failed disk: the log
    /// continues in a new file, and the server replaces the removed txns by a snapshot.
    fn is_removed(&self, dir: &mut dyn LogDir) -> bool {
        dir.lacks(&temporary_name(&self.name)) && dir.lacks(&self.name)
    }

    fn close(&mut self, force_sync: bool) -> Result<(), BatchError> {
        if self.end < self.size {
            self.cut_to_last_record()?;
        }
        if force_sync {
            self.out.sync().map_err(failed("flush", &self.name))?;
        }
        Ok(())
    }

    /// By how many bytes the file has to grow for this batch. `None` if it is large enough.
    fn lacks(&self, batch: &LogBatch) -> Option<u64> {
        (self.end.max(HEADER_LENGTH as u64) + batch.bytes() as u64 + GROW_AHEAD_BYTES).checked_sub(self.size)
    }

    fn grow(&mut self, batch: &LogBatch, unit: u64) -> Result<(), BatchError> {
        let mut size = self.size;
        for start in &batch.starts {
            size = grown(self.end + (start - self.skipped()) as u64, size, unit);
        }
        if size > self.size {
            self.out.allocate(self.size, size).map_err(full_or_failed("extend", &self.name))?;
            self.size = size;
        }
        Ok(())
    }

    /// Writes the batch at the end of the file. Returns how many bytes were written.
    fn write(&mut self, batch: &LogBatch) -> Result<u64, BatchError> {
        let bytes = &batch.bytes[batch.padding + self.skipped()..];
        let mut done = 0;
        while done < bytes.len() {
            let error = match self.out.write_at(&bytes[done..], self.end + done as u64) {
                Ok(0) => io::Error::from(ErrorKind::WriteZero),
                Ok(count) => {
                    done += count;
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => error,
            };
            if done > 0 {
                self.cut_to_last_record()?;
            }
            return Err(full_or_failed("write", &self.name)(error));
        }
        let end = self.end + bytes.len() as u64;
        self.size = self.size.max(end);
        Ok(bytes.len() as u64)
    }

    /// Removes everything after the last complete record: an incomplete record must not stay, and unused space is not
    /// needed.
    fn cut_to_last_record(&mut self) -> Result<(), BatchError> {
        self.out.truncate(self.end).map_err(failed("truncate", &self.name))?;
        self.size = self.end;
        Ok(())
    }

    fn publish(&mut self, dir: &mut dyn LogDir, force_sync: bool) -> Result<(), BatchError> {
        dir.rename(&temporary_name(&self.name), &self.name).map_err(full_or_failed("rename", &self.name))?;
        if force_sync {
            dir.sync().map_err(failed("flush the directory of", &self.name))?;
        }
        self.published = true;
        Ok(())
    }

    /// The length of the file header in the batch if it is not needed: only the first batch of a file has one.
    fn skipped(&self) -> usize {
        if self.end == 0 { 0 } else { HEADER_LENGTH }
    }
}

/// The size that the file needs before a record is written at `position` (storage.md 2.1).
fn grown(position: u64, size: u64, unit: u64) -> u64 {
    if unit == 0 {
        return size;
    }
    let size = size.max(HEADER_LENGTH as u64);
    if position + GROW_AHEAD_BYTES < size {
        size
    } else if position > size {
        (position + unit) / unit * unit
    } else {
        size + unit
    }
}

fn full_or_failed(what: &str, name: &str) -> impl FnOnce(io::Error) -> BatchError {
    move |error| if is_full(&error) { BatchError::Full(error) } else { failed(what, name)(error) }
}

fn failed(what: &str, name: &str) -> impl FnOnce(io::Error) -> BatchError {
    move |error| BatchError::Failed(format!("cannot {what} {name}: {error}"))
}

/// The file grows when fewer free bytes than these are left, as in Apache.
const GROW_AHEAD_BYTES: u64 = 4096;
/// One preallocation takes at most this fraction of the room on the volume, unless that is below the minimum.
const PREALLOC_SHARE: u64 = 16;
const PREALLOC_BYTES_MIN: u64 = 64 << 10;
/// A file stops growing once it is larger than this fraction of the room on the volume, and than the minimum.
const FILE_SHARE: u64 = 8;
const FILE_BYTES_MIN: u64 = 1 << 20;
/// If a large batch has made the buffer larger than this, the rest is freed.
const BUFFER_KEPT_BYTES: usize = 8 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_the_same_place_in_a_block_of_memory_as_in_the_file() {
        let mut batch = LogBatch::new();
        batch.push(Zxid(1), &[0; 3 * BLOCK_BYTES]);
        for offset in [16, 17, 4095, 4096, 1_000_003] {
            batch.clear(offset as u64);
            batch.push(Zxid(offset as i64), b"txn");
            let records = &batch.bytes[batch.padding + HEADER_LENGTH..];
            assert_eq!(records.as_ptr().addr() % BLOCK_BYTES, offset % BLOCK_BYTES);
            assert_eq!(batch.bytes(), 3 + RECORD_OVERHEAD);
        }
    }

    #[test]
    fn files_grow_as_in_apache() {
        let unit = 65_536 << 10;
        assert_eq!(grown(16, 0, unit), 67_108_880);
        assert_eq!(grown(16, 16, 64 << 10), 65_552);
        assert_eq!(grown(16 + 61_439, 65_552, 64 << 10), 65_552);
        assert_eq!(grown(16 + 61_440, 65_552, 64 << 10), 65_552 + 65_536);
        // The record is larger than the free space: the file grows to a multiple of the unit.
        assert_eq!(grown(200_000, 65_552, 64 << 10), 4 * 65_536);
        assert_eq!(grown(200_000, 65_552, 0), 65_552);
    }
}
