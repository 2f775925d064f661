//! The writer of a simulated server's txn log: waiting txns are written together, and are durable once the flush returns.
//! The files are Apache's, encoded with the functions that `disk::log_writer` uses.

use std::collections::VecDeque;
use std::io;

use zkd_core::database::storage::disk::temporary_name;
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::txn_log::{put_header, put_record};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::ServerDisk;
use zkd_core::replication::zab::LoggedTxn;
use zkd_core::wire::ids::Zxid;

use super::disk::SimDisk;

/// What the log's files look like.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogFiles {
    /// As long as their records.
    Exact,
    /// Zeros follow the last record, as with Apache's `preAllocSize`.
    Padded,
    /// There are none: txns are only counted as written and flushed.
    None,
}

enum Command {
    Append(Vec<LoggedTxn>),
    Roll,
}

struct OpenFile {
    name: String,
    /// Whether it has its final name.
    published: bool,
    /// Where the next record begins.
    end: usize,
}

/// The log writer of one process.
pub(crate) struct LogWriter {
    queue: VecDeque<Command>,
    open: Option<OpenFile>,
    /// The last txn that is written and not flushed.
    unflushed: Option<Zxid>,
    /// The batch that waits for space on the disk.
    waiting: Option<Vec<LoggedTxn>>,
    files: LogFiles,
    /// The first txn of a log that has begun since this was last taken.
    pub(super) new_file: Option<Zxid>,
}

/// The result of [`LogWriter::start`].
pub(crate) enum Started {
    /// No txn waits, or the previous flush has not returned.
    Nothing,
    /// A batch is written and has to be flushed.
    Flushing,
    /// The disk has no space.
    Full,
}

impl LogWriter {
    pub(crate) fn new(files: LogFiles) -> Self {
        Self { queue: VecDeque::new(), open: None, unflushed: None, waiting: None, files, new_file: None }
    }

    pub(crate) fn append(&mut self, txns: Vec<LoggedTxn>) {
        self.queue.push_back(Command::Append(txns));
    }

    pub(crate) fn roll(&mut self) {
        self.queue.push_back(Command::Roll);
    }

    /// The name of the file that is being written.
    pub(crate) fn current(&self) -> Option<String> {
        self.open.as_ref().map(|open| if open.published { open.name.clone() } else { temporary_name(&open.name) })
    }

    /// Writes the txns that wait, unless a flush is under way.
    pub(crate) fn start(&mut self, disk: &SimDisk) -> io::Result<Started> {
        if self.unflushed.is_some() {
            return Ok(Started::Nothing);
        }
        if self.waiting.is_none() {
            self.waiting = self.gather(disk)?;
        }
        let Some(batch) = self.waiting.take() else { return Ok(Started::Nothing) };
        if disk.is_full() {
            self.waiting = Some(batch);
            return Ok(Started::Full);
        }
        self.write(disk, &batch)?;
        Ok(Started::Flushing)
    }

    /// All txns that wait, up to the next roll.
    fn gather(&mut self, disk: &SimDisk) -> io::Result<Option<Vec<LoggedTxn>>> {
        let mut batch = Vec::new();
        loop {
            match self.queue.pop_front() {
                Some(Command::Append(txns)) if batch.is_empty() => batch = txns,
                Some(Command::Append(txns)) => batch.extend(txns),
                Some(Command::Roll) if batch.is_empty() => self.end_file(disk)?,
                Some(Command::Roll) => {
                    self.queue.push_front(Command::Roll);
                    return Ok(Some(batch));
                }
                None => return Ok((!batch.is_empty()).then_some(batch)),
            }
        }
    }

    fn end_file(&mut self, disk: &SimDisk) -> io::Result<()> {
        match self.open.take() {
            Some(open) if self.files == LogFiles::Padded => disk.truncate(Dir::Logs, &open.name, open.end as u64),
            Some(_) | None => Ok(()),
        }
    }

    fn write(&mut self, disk: &SimDisk, batch: &[LoggedTxn]) -> io::Result<()> {
        let (Some((first, _)), Some((last, _))) = (batch.first(), batch.last()) else { return Ok(()) };
        if self.files == LogFiles::None {
            self.unflushed = Some(*last);
            return Ok(());
        }
        let mut bytes = Vec::new();
        if self.open.is_none() {
            let name = LogFile::new(*first).name;
            disk.create(Dir::Logs, &temporary_name(&name))?;
            put_header(&mut bytes);
            self.open = Some(OpenFile { name, published: false, end: 0 });
        }
        for (_, body) in batch {
            put_record(&mut bytes, body);
        }
        self.unflushed = Some(*last);
        let name = self.current();
        if let (Some(open), Some(name)) = (&mut self.open, name) {
            disk.write_at(Dir::Logs, &name, open.end, &bytes, self.files == LogFiles::Padded)?;
            open.end += bytes.len();
        }
        Ok(())
    }

    /// Flushes the log. Returns the last txn that is durable now, if there was one to flush.
    pub(crate) fn flushed(&mut self, disk: &SimDisk) -> io::Result<Option<Zxid>> {
        let Some(last) = self.unflushed.take() else { return Ok(None) };
        if self.files == LogFiles::None {
            return Ok(Some(last));
        }
        let Some(name) = self.current() else { return Ok(None) };
        disk.sync_file(Dir::Logs, &name)?;
        if let Some(open) = self.open.as_mut().filter(|open| !open.published) {
            disk.rename(Dir::Logs, &name, &open.name)?;
            disk.sync_dir(Dir::Logs)?;
            open.published = true;
            self.new_file = LogFile::parse(&open.name).map(|file| file.zxid);
        }
        Ok(Some(last))
    }

    /// Writes and flushes all txns that wait, and ends the file. Returns the last txn that is durable now, if there was one
    /// to flush.
    pub(crate) fn close(&mut self, disk: &SimDisk) -> io::Result<Option<Zxid>> {
        let mut durable = self.flushed(disk)?;
        loop {
            match self.start(disk)? {
                Started::Flushing => durable = self.flushed(disk)?.or(durable),
                Started::Full => return Err(io::Error::other("stopped on a full disk")),
                Started::Nothing => break,
            }
        }
        self.end_file(disk)?;
        Ok(durable)
    }
}
