//! A disk that reports each read, so that the caller can show progress, throttle or stop.

use std::io::{self, Read, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use zkd_core::database::storage::{Dir, Disk};

type OnRead = Arc<Mutex<dyn FnMut(usize) -> io::Result<()> + Send>>;

/// Passes everything on to another disk.
pub struct ReportingDisk<'d> {
    disk: &'d dyn Disk,
    on_read: OnRead,
}

impl<'d> ReportingDisk<'d> {
    /// `on_read` gets the number of bytes after each read. If it fails, so does the read.
    pub fn new(disk: &'d dyn Disk, on_read: impl FnMut(usize) -> io::Result<()> + Send + 'static) -> Self {
        Self { disk, on_read: Arc::new(Mutex::new(on_read)) }
    }
}

struct ReportingReader {
    source: Box<dyn Read + Send>,
    on_read: OnRead,
}

impl Read for ReportingReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        self.on_read.lock()(count)?;
        Ok(count)
    }
}

impl Disk for ReportingDisk<'_> {
    fn names(&self, dir: Dir) -> io::Result<Vec<String>> {
        self.disk.names(dir)
    }

    fn size(&self, dir: Dir, name: &str) -> io::Result<u64> {
        self.disk.size(dir, name)
    }

    fn open(&self, dir: Dir, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let source = self.disk.open(dir, name, offset)?;
        Ok(Box::new(ReportingReader { source, on_read: Arc::clone(&self.on_read) }))
    }

    fn replace(&self, dir: Dir, name: &str, fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<u64> {
        self.disk.replace(dir, name, fill)
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.disk.remove(dir, name)
    }

    fn truncate(&self, dir: Dir, name: &str, size: u64) -> io::Result<()> {
        self.disk.truncate(dir, name, size)
    }

    fn sync_file(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.disk.sync_file(dir, name)
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }
}
