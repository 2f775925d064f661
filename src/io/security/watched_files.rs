//! Notices when files with keys or certificates have changed, and has them read again until that succeeds.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use parking_lot::Mutex;

/// How often the files are checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before unchanged files are tried again, as a multiple of the time that the failure took. Finding that a password is
/// wrong can take seconds of CPU time.
const PAUSE_FACTOR: u32 = 20;

/// Files that are read together, such as a key store and the file with its password.
#[derive(Debug)]
pub struct WatchedFiles {
    paths: Vec<PathBuf>,
    state: Mutex<WatchedState>,
}

#[derive(Debug)]
struct WatchedState {
    /// Only a successful read changes this. The cause of a failure need not lie in the files: it may be the mode of a directory, a
    /// security policy, or a lack of file descriptors.
    in_use: Vec<Option<FileVersion>>,
    failure: Option<FailedRead>,
}

#[derive(Debug)]
struct FailedRead {
    versions: Vec<Option<FileVersion>>,
    reason: String,
    retry_at: Instant,
}

impl WatchedFiles {
    /// Call this before the files are read for the first time, so that no change is missed.
    pub fn new(paths: Vec<PathBuf>) -> Self {
        let state = Mutex::new(WatchedState { in_use: versions(&paths), failure: None });
        Self { paths, state }
    }

    /// Whether the files differ from those in use, and were not accepted.
    pub(crate) fn has_failed(&self) -> bool {
        self.state.lock().failure.is_some()
    }

    /// Calls `read` if the files differ from those that it last accepted. Returns its result if that should be logged: a failure
    /// that only repeats the previous one is `None`.
    pub fn reload(&self, read: impl FnOnce() -> Result<(), String>) -> Option<Result<(), String>> {
        let mut state = self.state.lock();
        let (versions, began) = (versions(&self.paths), Instant::now());
        if versions == state.in_use {
            state.failure = None;
            return None;
        }
        if state.failure.as_ref().is_some_and(|failure| failure.versions == versions && began < failure.retry_at) {
            return None;
        }
        let Err(reason) = read() else {
            *state = WatchedState { in_use: versions, failure: None };
            return Some(Ok(()));
        };
        let is_known = state.failure.as_ref().is_some_and(|last| last.versions == versions && last.reason == reason);
        let retry_at = began + began.elapsed() * PAUSE_FACTOR;
        state.failure = Some(FailedRead { versions, reason: reason.clone(), retry_at });
        (!is_known).then_some(Err(reason))
    }
}

/// Starts a thread that calls `reload` on each of `all` every second, for as long as the process runs.
///
/// # Errors
/// When the system refuses to start a thread.
pub fn reload_regularly<T: Send + 'static>(thread_name: &str, all: Vec<T>, reload: fn(&T)) -> io::Result<()> {
    if all.is_empty() {
        return Ok(());
    }
    let work = move || {
        loop {
            thread::sleep(CHECK_INTERVAL);
            all.iter().for_each(reload);
        }
    };
    thread::Builder::new().name(thread_name.to_owned()).spawn(work).map(drop)
}

/// What changes when a file is written or replaced, or when a link is redirected to another file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct FileVersion {
    device_and_inode: (u64, u64),
    bytes: u64,
    modified: (i64, i64),
    /// Unlike the time of modification, this is not preserved by `cp -p` or `rsync -t`.
    status_changed: (i64, i64),
}

impl FileVersion {
    fn of(path: &Path) -> Option<Self> {
        // A pipe can be read only once, and opening it again would wait for a writer.
        let file = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        Some(Self {
            device_and_inode: (file.dev(), file.ino()),
            bytes: file.len(),
            modified: (file.mtime(), file.mtime_nsec()),
            status_changed: (file.ctime(), file.ctime_nsec()),
        })
    }
}

fn versions(paths: &[PathBuf]) -> Vec<Option<FileVersion>> {
    paths.iter().map(|path| FileVersion::of(path)).collect()
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    fn watched() -> (TempDir, PathBuf, WatchedFiles) {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("keys");
        fs::write(&path, "old").expect("written");
        let files = WatchedFiles::new(vec![path.clone()]);
        (directory, path, files)
    }

    /// Reloads until the pause after a failure is over, and `result` has been returned once.
    fn retry(files: &WatchedFiles, result: Result<(), &str>) -> Option<Result<(), String>> {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let mut is_read = false;
            let logged = files.reload(|| {
                is_read = true;
                result.map_err(str::to_owned)
            });
            if is_read {
                return logged;
            }
            assert!(Instant::now() < deadline, "the files are not read again");
            thread::yield_now();
        }
    }

    #[test]
    fn a_failed_read_is_repeated_although_the_file_stays_the_same() {
        let (_directory, path, files) = watched();
        assert_eq!(files.reload(|| panic!("nothing has changed")), None);
        fs::write(&path, "the new one").expect("written");
        assert_eq!(retry(&files, Err("no permission")), Some(Err("no permission".to_owned())));
        assert_eq!(retry(&files, Err("no permission")), None, "logged once");
        assert_eq!(retry(&files, Err("too many open files")), Some(Err("too many open files".to_owned())));
        assert_eq!(retry(&files, Ok(())), Some(Ok(())));
        assert_eq!(files.reload(|| panic!("the new one is in use")), None);
    }

    #[test]
    fn a_replacement_with_the_same_length_and_time_is_noticed() {
        let (directory, path, files) = watched();
        let modified = fs::metadata(&path).and_then(|file| file.modified()).expect("a time");
        let twin = |name: &str| {
            let twin = directory.path().join(name);
            fs::write(&twin, "new").expect("written");
            File::open(&twin).and_then(|file| file.set_modified(modified)).expect("set");
            twin
        };
        fs::rename(twin("renamed"), &path).expect("renamed");
        assert_eq!(files.reload(|| Ok(())), Some(Ok(())));
        let linked = twin("linked");
        fs::remove_file(&path).expect("removed");
        assert_eq!(files.reload(|| Err("missing".to_owned())), Some(Err("missing".to_owned())));
        symlink(linked, &path).expect("linked");
        assert_eq!(files.reload(|| Ok(())), Some(Ok(())));
    }
}
