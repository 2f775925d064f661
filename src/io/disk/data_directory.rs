//! A `version-2` directory that a server has opened and locked: whether its path still leads to it, and which files are its own.

use std::collections::{BTreeMap, HashSet};
use std::fs::{Metadata, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use zkd_core::database::storage::disk::is_unfinished_file;
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_core::database::storage::txn_log::LogOrigin;

use super::VERSION_DIR;
use super::directory::Directory;
use super::file_stamp::{FileStamp, origin_of};
use super::own_files::{create_file, create_subdirectory};

/// `dataDir/version-2` or `dataLogDir/version-2`.
#[derive(Debug)]
pub struct DataDirectory {
    files: Directory,
    /// `dataDir` or `dataLogDir`.
    root: Directory,
    /// As it was opened. A handle cannot always be asked: on NFS it becomes stale.
    identity: Mutex<DirectoryId>,
    /// Another identity that the same directory is known to have.
    alias: Mutex<Option<DirectoryId>>,
    /// The snapshots and logs that were there at the start, or that this process has written. One that could not be read has no
    /// stamp.
    own_files: Mutex<BTreeMap<String, Option<FileStamp>>>,
    /// Held from when a file gets its name until it is in `own_files`.
    publishing: Mutex<()>,
    /// The last log that this process has begun.
    newest_log: Mutex<Option<(String, LogOrigin)>>,
    /// Why the server may write no more logs or snapshots: they would be mixed with the data of somebody else.
    conflict: OnceLock<String>,
    /// The path of the directory in which the files are, once other data have taken their place.
    refuge: Mutex<Option<String>>,
    /// The free bytes that the log must leave alone, because they are meant for the reserve.
    withheld_bytes: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct DirectoryId {
    device: u64,
    inode: u64,
}

impl DirectoryId {
    fn of(metadata: &Metadata) -> Self {
        Self { device: metadata.dev(), inode: metadata.ino() }
    }
}

/// Where the path of a directory leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PathTarget {
    /// To the directory. That includes one that was removed, as long as no other data have taken its place.
    Own,
    /// To another directory.
    Other,
    /// Nowhere: the directory was renamed, or its volume unmounted.
    Nothing,
    /// The file system reports an error that says neither.
    Unknown,
}

/// Who has written a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Writer {
    /// That includes the files that were there at the start.
    ThisServer(FileStamp),
    /// It has put the file there since the start, or has changed it.
    AnotherProgram(FileStamp),
    /// The file cannot be read.
    Unknown,
}

/// The result of an attempt to lock a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LockResult {
    Locked,
    Taken,
    /// Some network file systems have no locks. Apache needs none.
    Unsupported,
}

impl DataDirectory {
    /// `files` is the directory `version-2` in `root`.
    pub(super) fn new(root: Directory, files: Directory) -> io::Result<Self> {
        let mut own_files = BTreeMap::new();
        for name in files.names()? {
            if SnapshotFile::parse(&name).is_some() || LogFile::parse(&name).is_some() {
                let stamp = FileStamp::of(&files, &name).ok();
                own_files.insert(name, stamp);
            }
        }
        Ok(Self {
            identity: Mutex::new(DirectoryId::of(&files.metadata()?)),
            files,
            root,
            alias: Mutex::default(),
            own_files: Mutex::new(own_files),
            publishing: Mutex::default(),
            newest_log: Mutex::default(),
            conflict: OnceLock::new(),
            refuge: Mutex::default(),
            withheld_bytes: AtomicU64::new(0),
        })
    }

    /// A directory that has the files itself.
    #[cfg(test)]
    pub(super) fn for_test(path: &std::path::Path) -> std::sync::Arc<Self> {
        let dir = Directory::open(path).expect("a directory");
        std::sync::Arc::new(Self::new(dir.clone(), dir).expect("lists"))
    }

    /// `dataDir` or `dataLogDir`.
    #[must_use]
    pub const fn root(&self) -> &Directory {
        &self.root
    }

    /// Finds out where the path leads now. This waits for whatever volume is mounted there.
    #[must_use]
    pub fn path_target(&self) -> PathTarget {
        let found = match self.files.metadata_at_path() {
            Ok(metadata) => Some(DirectoryId::of(&metadata)),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => None,
            Err(_) => return PathTarget::Unknown,
        };
        // Overlay file systems can renumber a directory, so the handle is asked first.
        let own = self.files.metadata().map_or_else(|_| *self.identity.lock(), |metadata| DirectoryId::of(&metadata));
        match found {
            Some(found) if found == own => PathTarget::Own,
            None if self.files.is_removed() => PathTarget::Own,
            None => PathTarget::Nothing,
            Some(_) if self.files.is_removed() => self.target_after_removal(),
            Some(found) => self.target_with_other_identity(found),
        }
    }

    /// [`restore`](Self::restore) continues in an empty directory.
    fn target_after_removal(&self) -> PathTarget {
        match self.files.open_again().and_then(|found| found.names()) {
            Ok(names) if names.is_empty() => PathTarget::Own,
            Ok(_) => PathTarget::Other,
            Err(_) => PathTarget::Unknown,
        }
    }

    /// A network volume that is mounted again gets another device number. Only a new file shows that it is the same one.
    fn target_with_other_identity(&self, found: DirectoryId) -> PathTarget {
        if *self.alias.lock() == Some(found) {
            return PathTarget::Own;
        }
        let Ok(other) = self.files.open_again() else { return PathTarget::Unknown };
        // A start removes a file of this name as unfinished.
        let name = format!("tmp.log.probe-{:016x}", fastrand::u64(..));
        if create_file(&self.files, &name).is_err() {
            return PathTarget::Other;
        }
        let seen = other.entry_facts(&name);
        let _next_start_removes_it = self.files.remove(&name);
        match seen {
            Ok(_) => {
                *self.alias.lock() = Some(found);
                PathTarget::Own
            }
            Err(error) if error.kind() == ErrorKind::NotFound => PathTarget::Other,
            Err(_) => PathTarget::Unknown,
        }
    }

    /// Creates and locks the directory again if somebody has removed it, because the only copy of the data may be in memory.
    /// If `dataDir` or `dataLogDir` was removed as well, this waits until the operator has created that. If other data have taken
    /// the place, the files go to a [`refuge`](Self::refuge) beside them.
    pub(super) fn restore(&self) -> io::Result<()> {
        if !self.files.is_removed() {
            return Ok(());
        }
        self.root.follow_if_removed()?;
        if self.refuge().is_some() {
            // The refuge itself was removed. The path stays with whoever restores.
            return self.continue_in(&self.create_refuge()?);
        }
        let mut new = create_subdirectory(&self.root, VERSION_DIR)?;
        if !new.names()?.is_empty() || lock(&new) == LockResult::Taken {
            // That may be an outdated copy, as `mv` to another volume leaves one, or a backup to which somebody wants to go back.
            new = self.create_refuge()?;
        }
        self.continue_in(&new)
    }

    /// Leaves the directory to the data that somebody has put there. All that this server writes from now on goes to a
    /// [`refuge`](Self::refuge), and so do its own snapshots and logs, except those in `staying`. `views` are the values that stand
    /// for this directory: two, if it has both snapshots and logs.
    pub(super) fn give_way(&self, views: &[&Self], staying: &HashSet<FileStamp>, records: &[&str]) -> io::Result<()> {
        if self.refuge().is_some() {
            return Ok(());
        }
        let _publishing: Vec<_> = views.iter().map(|view| view.publishing.lock()).collect();
        let goes_along = |writer| matches!(writer, Writer::ThisServer(stamp) if !staying.contains(&stamp));
        let mut own = self.files.names()?;
        own.retain(|name| views.iter().any(|view| goes_along(view.compare(name))));
        let left = self.files.subdirectory(".")?;
        let refuge = self.create_refuge()?;
        self.continue_in(&refuge)?;
        for name in left.names()? {
            if own.contains(&name) || is_unfinished_file(&name) || records.contains(&name.as_str()) {
                match left.move_to(&name, &refuge) {
                    // `version-2` is a mount point. The refuge gets a new snapshot from memory.
                    Err(error) if error.kind() == ErrorKind::CrossesDevices => left.remove(&name)?,
                    // It has been purged meanwhile.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    moved => moved?,
                }
            }
        }
        refuge.sync()?;
        left.sync()
    }

    fn create_refuge(&self) -> io::Result<Directory> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let refuge = create_subdirectory(&self.root, &format!("{VERSION_DIR}.saved.{now_ms}"))?;
        *self.refuge.lock() = Some(refuge.to_string());
        Ok(refuge)
    }

    fn continue_in(&self, new: &Directory) -> io::Result<()> {
        *self.identity.lock() = DirectoryId::of(&new.metadata()?);
        self.files.continue_in(new);
        Ok(())
    }

    /// The stamp of a snapshot or log, if another program has written it.
    pub(super) fn foreign_stamp(&self, name: &str) -> Option<FileStamp> {
        let _publishing = self.publishing.lock();
        match self.compare(name) {
            Writer::AnotherProgram(stamp) => Some(stamp),
            Writer::ThisServer(_) | Writer::Unknown => None,
        }
    }

    fn compare(&self, name: &str) -> Writer {
        let Ok(found) = FileStamp::of(&self.files, name) else { return Writer::Unknown };
        match self.own_files.lock().get(name) {
            Some(Some(own)) if *own == found => Writer::ThisServer(found),
            Some(None) => Writer::Unknown,
            Some(Some(_)) | None => Writer::AnotherProgram(found),
        }
    }

    /// The stamps of the files that this server takes for its own. Some may be gone.
    pub(super) fn own_stamps(&self) -> Vec<FileStamp> {
        self.own_files.lock().values().flatten().copied().collect()
    }

    /// Where the files are if they are not at the path, because other data have taken their place.
    #[must_use]
    pub fn refuge(&self) -> Option<String> {
        self.refuge.lock().clone()
    }

    /// Runs `publish`, which gives a new snapshot or log its name, unless that would replace a file of somebody else.
    pub(super) fn publish_as<T>(&self, name: &str, publish: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _publishing = self.publishing.lock();
        let is_own = self.own_files.lock().contains_key(name);
        if !is_own && self.files.entry_facts(name).is_ok() {
            let why = format!("another program has put {} there since the start", self.files.describe(name));
            return Err(io::Error::new(ErrorKind::AlreadyExists, why));
        }
        let published = publish();
        // A failure may come after the file has got its name.
        let stamp = FileStamp::of(&self.files, name).ok();
        self.own_files.lock().insert(name.to_owned(), stamp);
        published
    }

    /// Runs `change`, which may put a copy in the place of the file `name`. If the file was this server's, so is the copy.
    pub(super) fn while_changing<T>(&self, name: &str, change: impl FnOnce() -> T) -> T {
        let _publishing = self.publishing.lock();
        let is_own = matches!(self.compare(name), Writer::ThisServer(_));
        let changed = change();
        if is_own {
            let stamp = FileStamp::of(&self.files, name).ok();
            self.own_files.lock().insert(name.to_owned(), stamp);
        }
        changed
    }

    /// Forgets the names of files that are gone, whoever has removed them.
    pub(super) fn forget_removed_files(&self) {
        let mut gone = self.own_files.lock().clone();
        let Ok(names) = self.files.names() else { return };
        for name in &names {
            gone.remove(name);
        }
        self.own_files.lock().retain(|name, _| !gone.contains_key(name));
    }

    /// Gives a new log its name, and remembers how it begins.
    pub(super) fn publish_log(&self, temporary: &str, name: &str) -> io::Result<()> {
        let origin = origin_of(&self.files, temporary);
        // A log that was truncated away may have had the same name.
        *self.newest_log.lock() = None;
        self.publish_as(name, || self.files.rename(temporary, name))?;
        *self.newest_log.lock() = origin.map(|origin| (name.to_owned(), origin));
        Ok(())
    }

    /// Fails if another program has put a different log in the place of the newest one, as `cp` of a backup does. An emptied or
    /// damaged log is nobody's data, and neither is a copy of this server's own.
    ///
    /// # Errors
    /// With the [`conflict`](Self::conflict), from then on.
    pub fn check_newest_log(&self) -> io::Result<()> {
        let newest = self.newest_log.lock().clone();
        if let Some((name, own)) = &newest
            && origin_of(&self.files, name).is_some_and(|found| found.is_unrelated_to(*own))
            // The log thread may have begun another one of this name meanwhile.
            && *self.newest_log.lock() == newest
        {
            self.note_conflict(format!("another program has overwritten {} with a different log", self.describe(name)));
        }
        self.conflict().map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    pub(super) fn note_conflict(&self, reason: String) {
        self.conflict.get_or_init(|| reason);
    }

    /// Keeps the log from taking this many of the free bytes, until the next call.
    pub fn withhold_from_log(&self, bytes: u64) {
        self.withheld_bytes.store(bytes, Ordering::SeqCst);
    }

    /// The bytes by which the log may grow.
    pub(super) fn room_for_log(&self) -> u64 {
        // In this order, space that is freed after it was withheld is never counted.
        let room = self.volume().room();
        room.saturating_sub(self.withheld_bytes.load(Ordering::SeqCst))
    }

    /// Why the server must stop without writing another log or snapshot, if it must. This does not touch the disk.
    #[must_use]
    pub fn conflict(&self) -> Option<String> {
        self.conflict.get().cloned()
    }
}

impl Deref for DataDirectory {
    type Target = Directory;

    fn deref(&self) -> &Directory {
        &self.files
    }
}

/// Locks the directory itself until its handle is closed. So there is no lock file that could disturb an Apache server.
pub(super) fn lock(dir: &Directory) -> LockResult {
    match dir.handle().try_lock() {
        Ok(()) => LockResult::Locked,
        Err(TryLockError::WouldBlock) => LockResult::Taken,
        Err(TryLockError::Error(_)) => LockResult::Unsupported,
    }
}

/// Compares the directories and not their paths: a link to a directory is the same directory.
pub(super) fn are_same(one: &Directory, other: &Directory) -> io::Result<bool> {
    Ok(DirectoryId::of(&one.metadata()?) == DirectoryId::of(&other.metadata()?))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use zkd_core::database::storage::txn_log::{put_header, put_record};

    use super::*;

    fn open(root: &Path) -> DataDirectory {
        fs::create_dir_all(root.join(VERSION_DIR)).expect("creates");
        let root = Directory::open(root).expect("opens");
        let files = root.subdirectory(VERSION_DIR).expect("opens");
        DataDirectory::new(root, files).expect("lists")
    }

    #[test]
    fn the_log_gets_withheld_space_only_when_it_is_released() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = open(root.path());
        dir.withhold_from_log(dir.volume().total);
        assert_eq!(dir.room_for_log(), 0);
        dir.withhold_from_log(0);
        assert_ne!(dir.room_for_log(), 0);
    }

    #[test]
    fn a_path_leads_to_the_directory_through_any_links_but_not_to_a_copy() {
        let root = tempfile::tempdir().expect("a directory");
        let [data, moved] = ["data", "moved"].map(|name| root.path().join(name));
        let dir = open(&data);
        assert_eq!(dir.path_target(), PathTarget::Own);
        fs::rename(&data, &moved).expect("moves");
        assert_eq!(dir.path_target(), PathTarget::Nothing);
        std::os::unix::fs::symlink(&moved, &data).expect("links");
        assert_eq!(dir.path_target(), PathTarget::Own);
        fs::remove_file(&data).and_then(|()| fs::create_dir_all(data.join(VERSION_DIR))).expect("creates");
        assert_eq!(dir.path_target(), PathTarget::Other);
        assert_eq!(dir.names().expect("lists"), [""; 0], "the probe is gone");
    }

    #[test]
    fn the_same_directory_is_recognised_under_another_device_number() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = open(root.path());
        let remounted = DirectoryId { device: u64::MAX, inode: 2 };
        assert_eq!(dir.target_with_other_identity(remounted), PathTarget::Own);
        assert_eq!(*dir.alias.lock(), Some(remounted));
    }

    #[test]
    fn a_removed_directory_is_created_again_unless_other_data_have_taken_its_place() {
        let root = tempfile::tempdir().expect("a directory");
        let (dir, path) = (open(root.path()), root.path().join(VERSION_DIR));
        fs::remove_dir(&path).expect("removes");
        assert_eq!(dir.path_target(), PathTarget::Own);
        dir.restore().expect("creates");
        assert!(path.is_dir() && !dir.is_removed());
        fs::remove_dir(&path).and_then(|()| fs::create_dir(&path)).expect("replaces");
        fs::write(path.join("snapshot.5"), "").expect("writes");
        assert_eq!(dir.path_target(), PathTarget::Other);
        dir.restore().expect("creates");
        assert!(!dir.is_removed() && dir.lacks("snapshot.5") && dir.refuge().is_some());
        assert_eq!(dir.path_target(), PathTarget::Other);
        fs::remove_dir_all(root.path()).and_then(|()| fs::create_dir(root.path())).expect("empties");
        dir.restore().expect("creates");
        assert!(!dir.is_removed() && !path.exists(), "it does not return to a place that it has left");
    }

    #[test]
    fn only_files_that_were_there_at_the_start_or_written_since_are_replaced() {
        let root = tempfile::tempdir().expect("a directory");
        let write = |name: &str| fs::write(root.path().join(VERSION_DIR).join(name), "");
        drop(open(root.path()));
        write("snapshot.1").expect("writes");
        let dir = open(root.path());
        write("snapshot.2").expect("writes");
        let publish = |name| dir.publish_as(name, || write(name)).is_ok();
        assert_eq!(["snapshot.1", "snapshot.2", "snapshot.3", "snapshot.3"].map(publish), [true, false, true, true]);
        dir.remove("snapshot.3").expect("removes");
        dir.forget_removed_files();
        assert_eq!(Vec::from_iter(dir.own_files.lock().clone().into_keys()), ["snapshot.1"]);
    }

    #[test]
    fn another_log_in_the_place_of_the_newest_is_told_from_damage() {
        let log = |filler: u8| {
            let mut bytes = Vec::new();
            put_header(&mut bytes);
            put_record(&mut bytes, &[filler; 40]);
            bytes
        };
        let root = tempfile::tempdir().expect("a directory");
        let (dir, path) = (open(root.path()), root.path().join(VERSION_DIR).join("log.1"));
        let passes = |bytes: &[u8]| fs::write(&path, bytes).is_ok() && dir.check_newest_log().is_ok();
        fs::write(path.with_file_name("tmp.log.1"), log(1)).expect("writes");
        dir.publish_log("tmp.log.1", "log.1").expect("renames");
        for at in 0..log(1).len() {
            let mut rotten = log(1);
            rotten[at] ^= 4;
            assert!(passes(&rotten), "byte {at}");
        }
        assert!(passes(&[]) && passes(&[0; 99]) && passes(&[7; 99]) && passes(&[&log(1)[..16], &[0; 99]].concat()));
        assert!(!passes(&log(2)));
        assert!(!passes(&log(1)), "the server has to stop");
    }
}
