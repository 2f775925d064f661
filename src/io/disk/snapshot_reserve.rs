//! Holds disk space for the next snapshot, so that neither the log nor another program can take it. Without a new snapshot no
//! log can be purged, and a full volume stays full.
//!
//! The space belongs to an open file that has no name. So no other program sees it, no backup copies it, and the system frees
//! it when the process ends, however that happens.

use std::fs::File;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::directory::Directory;
use super::own_files::create_file;
use super::volume::{allocated_bytes, is_out_of_space};
use crate::platform;

/// The file has this name only for a moment. If the process is killed just then, the next start removes it as unfinished.
const FILE_NAME: &str = "tmp.snapshot.reserve";
/// The reserve is spent in steps of this size. It is below the volume's floor, so the log cannot take a step on a full volume.
const STEP_BYTES: u64 = 256 << 10;
/// With this much free space, a snapshot leaves the reserve alone.
const AMPLE_BYTES: u64 = 1 << 30;
/// How long a snapshot that has spent the reserve waits for a purge to make room.
const PURGE_WAIT: Duration = Duration::from_secs(2);
const PURGE_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How much of an oversized reserve is freed at a time. On a file system that discards freed blocks, a flush can wait for one step.
const FREEING_STEP_BYTES: u64 = 4 << 20;
/// The pause after each such step.
const FREEING_PAUSE: Duration = Duration::from_millis(20);

/// How fast the reserve shrinks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FreeingPace {
    /// So that no flush has to wait for it.
    Gradual,
    /// The space is needed.
    AtOnce,
}

/// The reserve on the volume of the snapshots. It is empty until it is [resized](Self::resize).
#[derive(Debug)]
pub struct SnapshotReserve {
    dir: Directory,
    state: Mutex<ReserveState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct ReserveState {
    file: Option<File>,
    /// Whether [`SnapshotReserve::wait`] has something to report.
    has_news: bool,
}

impl ReserveState {
    fn length(&self) -> u64 {
        self.file.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |metadata| metadata.len())
    }

    fn shrink_to(&mut self, bytes: u64) {
        if self.file.as_ref().is_some_and(|file| file.set_len(bytes).is_err()) {
            // Closing frees the space in any case.
            self.file = None;
        }
    }
}

impl SnapshotReserve {
    pub(super) fn new(dir: Directory) -> Self {
        Self { dir, state: Mutex::default(), changed: Condvar::new() }
    }

    /// The bytes that it holds.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let metadata = self.state.lock().file.as_ref().and_then(|file| file.metadata().ok());
        metadata.map_or(0, |metadata| allocated_bytes(&metadata).min(metadata.len()))
    }

    /// Holds this many bytes from now on.
    ///
    /// # Errors
    /// If there is not enough space, or the file system cannot allocate space in advance. The reserve then keeps its size.
    pub fn resize(&self, bytes: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        let length = state.length();
        if bytes == length {
            return Ok(());
        }
        if bytes < length {
            state.shrink_to(bytes);
            return Ok(());
        }
        let file = match &mut state.file {
            Some(file) => file,
            none => none.insert(unnamed_file(&self.dir)?),
        };
        let allocated = grow(file, length, bytes);
        Ok(allocated.inspect_err(|_| state.shrink_to(length))?)
    }

    /// Holds at most this many bytes from now on.
    pub fn shrink(&self, bytes: u64, pace: FreeingPace) {
        loop {
            let mut state = self.state.lock();
            let length = state.length();
            let next = match pace {
                FreeingPace::Gradual => length.saturating_sub(FREEING_STEP_BYTES).max(bytes),
                FreeingPace::AtOnce => bytes,
            };
            state.shrink_to(next.min(length));
            drop(state);
            if next == bytes {
                return;
            }
            std::thread::sleep(FREEING_PAUSE);
        }
    }

    /// Waits until a snapshot has ended or needs more space, but at most for `timeout`.
    pub fn wait(&self, timeout: Duration) {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.has_news, timeout);
        state.has_news = false;
    }

    /// Frees one step of the reserve. Returns false if it is empty.
    pub(super) fn release_step(&self) -> bool {
        let mut state = self.state.lock();
        let length = state.length();
        state.shrink_to(length.saturating_sub(STEP_BYTES));
        length > 0
    }

    /// Lets a snapshot spend the reserve until the result is dropped.
    pub(super) const fn lend(&self) -> ReserveLoan<'_> {
        ReserveLoan { reserve: self, covered: 0, spent: 0, wait_left: PURGE_WAIT }
    }

    fn announce(&self) {
        self.state.lock().has_news = true;
        self.changed.notify_all();
    }
}

/// Allocates space in such a way that each step of it can be freed alone.
fn grow(file: &File, from: u64, to: u64) -> rustix::io::Result<()> {
    if !platform::frees_only_whole_extents(file) {
        return platform::allocate(file, from, to - from);
    }
    (from..to).step_by(STEP_BYTES as usize).try_for_each(|at| platform::allocate(file, at, STEP_BYTES.min(to - at)))
}

fn unnamed_file(dir: &Directory) -> io::Result<File> {
    let file = create_file(dir, FILE_NAME)?;
    dir.remove(FILE_NAME)?;
    Ok(file)
}

/// One snapshot's use of the reserve.
pub(super) struct ReserveLoan<'r> {
    reserve: &'r SnapshotReserve,
    /// How many more bytes may be written before the next step.
    covered: u64,
    /// How many bytes of the reserve were freed.
    spent: u64,
    /// How much longer the snapshot may wait for a purge.
    wait_left: Duration,
}

impl ReserveLoan<'_> {
    /// Takes the space back from a snapshot that has failed and is removed, before the log can take it.
    pub(super) fn repay(self) {
        let bytes = self.spent.min(self.reserve.dir.volume().room());
        let _next_check_tries_again = self.reserve.resize(self.reserve.bytes() + bytes);
    }

    /// Makes room for the next step of the snapshot.
    fn cover_step(&mut self) {
        self.covered = STEP_BYTES;
        let free = || self.reserve.dir.volume().free;
        if free() >= AMPLE_BYTES {
            return;
        }
        if self.reserve.release_step() {
            self.spent += STEP_BYTES;
            return;
        }
        while free() < STEP_BYTES && self.wait_for_purge() {}
    }

    /// Waits for a moment. Returns false if the snapshot has waited long enough.
    fn wait_for_purge(&mut self) -> bool {
        if self.wait_left.is_zero() {
            return false;
        }
        let began = Instant::now();
        self.reserve.announce();
        std::thread::sleep(PURGE_CHECK_INTERVAL);
        self.wait_left = self.wait_left.saturating_sub(began.elapsed());
        true
    }
}

impl Drop for ReserveLoan<'_> {
    fn drop(&mut self) {
        self.reserve.announce();
    }
}

/// Writes a snapshot, and frees as much of the reserve as it writes.
pub(super) struct SpendingWriter<'w, 'r> {
    pub(super) out: &'w mut dyn Write,
    pub(super) loan: &'w mut ReserveLoan<'r>,
}

impl Write for SpendingWriter<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            if self.loan.covered == 0 {
                self.loan.cover_step();
            }
            match self.out.write(&bytes[..bytes.len().min(self.loan.covered as usize)]) {
                Ok(count) => {
                    self.loan.covered -= count as u64;
                    return Ok(count);
                }
                // Another file may have taken the space, or the file system may need a moment to reuse it.
                Err(error) if is_out_of_space(&error) && self.loan.wait_for_purge() => {
                    if self.loan.reserve.dir.volume().free < STEP_BYTES {
                        self.loan.covered = 0;
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_has_no_name_and_is_spent_in_steps() {
        let dir = tempfile::tempdir().expect("a directory");
        let reserve = SnapshotReserve::new(Directory::open(dir.path()).expect("opens"));
        reserve.resize(4 * STEP_BYTES).expect("allocates");
        assert_eq!(reserve.bytes(), 4 * STEP_BYTES);
        assert_eq!(std::fs::read_dir(dir.path()).expect("lists").count(), 0);
        let loan = reserve.lend();
        assert!(reserve.release_step());
        assert_eq!(reserve.bytes(), 3 * STEP_BYTES);
        drop(loan);
        assert!(reserve.state.lock().has_news);
        reserve.resize(3 * FREEING_STEP_BYTES).expect("allocates");
        reserve.shrink(STEP_BYTES, FreeingPace::Gradual);
        assert!(reserve.release_step() && !reserve.release_step());
    }

    /// Has no space for this many writes.
    struct FullAtFirst(usize);

    impl Write for FullAtFirst {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.checked_sub(1).map_or(Ok(bytes.len()), |left| {
                self.0 = left;
                Err(io::ErrorKind::StorageFull.into())
            })
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_snapshot_waits_for_space_but_not_for_ever() {
        let dir = tempfile::tempdir().expect("a directory");
        let reserve = SnapshotReserve::new(Directory::open(dir.path()).expect("opens"));
        let mut loan = reserve.lend();
        assert!(SpendingWriter { out: &mut FullAtFirst(1), loan: &mut loan }.write_all(b"data").is_ok());
        loan.wait_left = PURGE_CHECK_INTERVAL;
        assert!(SpendingWriter { out: &mut FullAtFirst(2), loan: &mut loan }.write_all(b"data").is_err());
    }

    #[test]
    fn a_failed_snapshot_gives_back_what_it_has_spent() {
        let dir = tempfile::tempdir().expect("a directory");
        let reserve = SnapshotReserve::new(Directory::open(dir.path()).expect("opens"));
        reserve.resize(STEP_BYTES).expect("allocates");
        let mut loan = reserve.lend();
        loan.spent = 2 * STEP_BYTES;
        loan.repay();
        assert_eq!(reserve.bytes(), 3 * STEP_BYTES);
    }
}
