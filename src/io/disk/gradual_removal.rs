//! Frees large files in small steps. If a file system frees a gigabyte at once, and above all if it discards those blocks, every
//! flush of the log waits for it.
//!
//! The name goes at once. The space stays with an open file, which is shortened step by step; the system frees the rest if the
//! process ends. A file is shortened only if nobody else has it: no other link, and no other handle.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::fs::{Mode, OFlags};

use super::directory::Directory;
use super::volume::Volume;
use crate::platform;
use crate::workers::WorkerPool;

/// How much is freed at a time. A flush can have to wait for one step (docs/internals/design.md).
pub(super) const FREEING_STEP_BYTES: u64 = 4 << 20;
/// The pause after each step.
pub(super) const FREEING_PAUSE: Duration = Duration::from_millis(20);
/// How long another reader may take to close the file. A scrub does at its next read.
const READERS_WAIT: Duration = Duration::from_secs(2);
/// At most this many files wait in the background. Each has a file descriptor.
const WAITING_MAX: usize = 8;
/// A volume with less free space than this, and than a tenth of its size, needs the space at once.
const SHORT_BYTES: u64 = 1 << 30;

static FREEING: WorkerPool = WorkerPool::new("freeing", 1, || ());
static BACKLOG: Mutex<Backlog> = Mutex::new(Backlog { files: 0, is_urgent: false });
static BACKLOG_CHANGED: Condvar = Condvar::new();

/// How fast space is freed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FreeingPace {
    /// So that no flush has to wait for it.
    Gradual,
    /// The space is needed.
    AtOnce,
}

impl FreeingPace {
    /// Keeps this pace between the removals of many files.
    pub fn after_removal(self) {
        match self {
            // Half of the places stay free for threads that must not wait.
            Self::Gradual => {
                BACKLOG_CHANGED.wait_while(&mut BACKLOG.lock(), |backlog| backlog.files >= WAITING_MAX / 2)
            }
            Self::AtOnce => free_at_once(),
        }
    }
}

/// The files that are being freed in the background.
struct Backlog {
    files: usize,
    /// Whether somebody waits for their space.
    is_urgent: bool,
}

/// A large file that is about to lose its name. Dropping this frees all that is left of it.
#[derive(Debug)]
pub(super) struct OldFile(File);

impl OldFile {
    /// Returns `None` if the file is small, or it cannot be known who else uses it.
    pub(super) fn open(dir: &Directory, name: &str) -> Option<Self> {
        let facts = dir.entry_facts(name).ok()?;
        if !facts.is_file || facts.allocated_bytes <= FREEING_STEP_BYTES {
            return None;
        }
        let file = dir.open_with(name, OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK, Mode::empty()).ok()?;
        platform::knows_all_readers(&file).then_some(Self(file))
    }

    /// Frees the file on another thread. If too many are waiting there, it is freed at once.
    pub(super) fn free_in_background(self) {
        let mut backlog = BACKLOG.lock();
        if backlog.files >= WAITING_MAX {
            return;
        }
        backlog.files += 1;
        drop(backlog);
        let work = move || {
            self.free();
            leave_backlog();
        };
        if FREEING.begin(work).is_err() {
            leave_backlog();
        }
    }

    fn free(self) {
        let _closing_frees_the_rest = self.shorten();
    }

    fn shorten(&self) -> io::Result<()> {
        let began = Instant::now();
        loop {
            if self.0.metadata()?.nlink() > 0 || began.elapsed() > READERS_WAIT {
                return Ok(());
            }
            // The first pause also lets a program finish an `open` that has found the name just in time.
            if !self.pause() {
                return Ok(());
            }
            if platform::is_only_handle(&self.0)? {
                break;
            }
        }
        // Somebody who had the file open could have linked it.
        let metadata = self.0.metadata()?;
        let mut length = if metadata.nlink() == 0 { metadata.len() } else { 0 };
        while length > 0 {
            length = length.saturating_sub(FREEING_STEP_BYTES);
            self.0.set_len(length)?;
            // Blocks are discarded when the journal is written. Without this, many steps could add up until then.
            self.0.sync_all()?;
            if length > 0 && !self.pause() {
                break;
            }
        }
        Ok(())
    }

    /// Waits between two steps. Returns false if the space is needed now.
    fn pause(&self) -> bool {
        let volume = Volume::of(&self.0);
        if volume.free < SHORT_BYTES.min(volume.total / 10) {
            return false;
        }
        let mut backlog = BACKLOG.lock();
        BACKLOG_CHANGED.wait_while_for(&mut backlog, |backlog| !backlog.is_urgent, FREEING_PAUSE);
        !backlog.is_urgent
    }
}

fn leave_backlog() {
    let mut backlog = BACKLOG.lock();
    backlog.files -= 1;
    if backlog.files == 0 {
        backlog.is_urgent = false;
    }
    BACKLOG_CHANGED.notify_all();
}

/// Removes a file, and frees its space in the background.
pub fn remove_gradually(dir: &Directory, name: &str) -> io::Result<()> {
    let old = OldFile::open(dir, name);
    dir.remove(name)?;
    if let Some(old) = old {
        old.free_in_background();
    }
    Ok(())
}

/// Whether removed files still take space.
pub fn is_freeing() -> bool {
    BACKLOG.lock().files > 0
}

/// Waits until all removed files are freed at their usual pace. A command does that before it ends.
pub fn wait_until_freed() {
    BACKLOG_CHANGED.wait_while(&mut BACKLOG.lock(), |backlog| backlog.files > 0);
}

/// Frees all removed files at once, because their space is needed.
pub fn free_at_once() {
    let mut backlog = BACKLOG.lock();
    backlog.is_urgent = backlog.files > 0;
    BACKLOG_CHANGED.notify_all();
    BACKLOG_CHANGED.wait_while(&mut backlog, |backlog| backlog.is_urgent);
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Read;

    use super::*;

    const BYTES: usize = 3 * FREEING_STEP_BYTES as usize + 5;

    /// A large file without a name, on any file system.
    fn removed_after<T>(prepare: impl FnOnce(&std::path::Path) -> T) -> (tempfile::TempDir, OldFile, T) {
        let root = tempfile::tempdir().expect("a directory");
        let path = root.path().join("snapshot.1");
        fs::write(&path, vec![7; BYTES]).expect("writes");
        let prepared = prepare(&path);
        let old = OldFile(File::options().write(true).open(&path).expect("opens"));
        fs::remove_file(path).expect("removes");
        (root, old, prepared)
    }

    #[test]
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    fn a_file_that_nobody_else_has_is_shortened_in_steps() {
        let (_root, old, ()) = removed_after(|_| ());
        let began = Instant::now();
        old.shorten().expect("shortens");
        assert_eq!(old.0.metadata().expect("open").len(), 0);
        assert!(began.elapsed() >= 3 * FREEING_PAUSE);
    }

    #[test]
    fn a_reader_gets_the_whole_file() {
        let (_root, old, mut reader) = removed_after(|path| File::open(path).expect("opens"));
        old.free();
        assert_eq!(reader.read_to_end(&mut Vec::new()).expect("reads"), BYTES);
    }

    #[test]
    fn a_hard_link_keeps_the_whole_file() {
        let (root, old, ()) = removed_after(|path| fs::hard_link(path, path.with_file_name("copy")).expect("links"));
        old.free();
        assert_eq!(fs::read(root.path().join("copy")).expect("reads").len(), BYTES);
    }

    #[test]
    fn the_target_of_a_symbolic_link_stays_whole() {
        let root = tempfile::tempdir().expect("a directory");
        fs::write(root.path().join("archived"), vec![7; BYTES]).expect("writes");
        std::os::unix::fs::symlink("archived", root.path().join("snapshot.1")).expect("links");
        let dir = Directory::open(root.path()).expect("opens");
        assert!(OldFile::open(&dir, "snapshot.1").is_none());
        remove_gradually(&dir, "snapshot.1").expect("removes");
        assert_eq!(dir.read("archived").expect("reads").len(), BYTES);
    }
}
