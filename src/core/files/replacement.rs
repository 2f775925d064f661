//! Replaces the database of a stopped server. After a crash at any step, a start finds the whole old database or the whole new
//! one, or it refuses. The old files are kept.

use std::io;

use super::{ServerDisk, StartError, VERSION_DIR};
use crate::database::storage::Dir;
use crate::database::storage::recovery::RecoveryError;
use crate::database::storage::snapshot_files::list_snapshots;
use crate::shell_word::quoted;

/// The new database is written here, inside `dataDir`.
pub const STAGING_DIR: &str = "version-2.new";
/// The directory that is exchanged with the server's has this suffix, because it may hold either database.
const UNFINISHED: &str = ".unfinished";

/// A new database for a stopped server. If this is dropped before [`finish`](Self::finish), nothing changes.
#[derive(Debug)]
pub struct Replacement<'d, D: ServerDisk> {
    old: &'d D,
    new: D,
}

impl<'d, D: ServerDisk> Replacement<'d, D> {
    /// Begins an empty database beside the one on `old`.
    ///
    /// # Errors
    /// Disk errors, and an earlier replacement that was interrupted between two renames.
    pub fn begin(old: &'d D) -> io::Result<Self> {
        settle_earlier_replacement(old).map_err(io::Error::other)?;
        remove_all(old, Dir::DataRoot, STAGING_DIR)?;
        Ok(Self { old, new: old.subdirectory(Dir::DataRoot, STAGING_DIR)? })
    }

    /// Where the new database is written.
    #[must_use]
    pub const fn disk(&self) -> &D {
        &self.new
    }

    /// Puts the new database in place. The old files go to directories that end in `suffix`; returns the paths of those.
    ///
    /// # Errors
    /// Disk errors.
    pub fn finish(self, suffix: &str) -> io::Result<Vec<String>> {
        let disk = self.old;
        let taken = [disk.names(Dir::DataRoot)?, disk.names(Dir::LogRoot)?].concat();
        let mut kept = format!("{VERSION_DIR}.{suffix}");
        while taken.iter().any(|name| name.starts_with(&kept)) {
            kept.push('+');
        }
        // The old files never pass through the staging directory, which is removed after an error.
        let unfinished = format!("{kept}{UNFINISHED}");
        rename(disk, Dir::DataRoot, STAGING_DIR, &unfinished)?;
        if disk.exchange(Dir::DataRoot, VERSION_DIR, &unfinished).is_ok() {
            disk.sync_dir(Dir::DataRoot)?;
            rename(disk, Dir::DataRoot, &unfinished, &kept)?;
        } else {
            // Only between these two steps do both names exist.
            rename(disk, Dir::DataRoot, VERSION_DIR, &kept)?;
            rename(disk, Dir::DataRoot, &unfinished, VERSION_DIR)?;
        }
        let mut roots = vec![Dir::DataRoot];
        // The old logs end before the new snapshot, so they do no harm until they are moved as well.
        if !disk.has_one_directory()? {
            let moved = rename(disk, Dir::LogRoot, VERSION_DIR, &kept)
                .and_then(|()| disk.subdirectory(Dir::LogRoot, VERSION_DIR));
            let logs = disk.describe(Dir::LogRoot, VERSION_DIR);
            moved.map_err(|error| {
                io::Error::other(format!("it is in place, but the old logs cannot be moved out of {logs}: {error}"))
            })?;
            roots.push(Dir::LogRoot);
        }
        // Only an empty directory is removed, so those with files stay.
        roots.retain(|root| disk.remove_subdirectory(*root, &kept).is_err());
        Ok(roots.into_iter().map(|root| disk.describe(root, &kept)).collect())
    }
}

impl<D: ServerDisk> Drop for Replacement<'_, D> {
    fn drop(&mut self) {
        let _next_attempt_removes_it = remove_all(self.old, Dir::DataRoot, STAGING_DIR);
    }
}

/// Makes sure that no power cut undoes a replacement whose command was killed, and that the database is in its place.
pub(super) fn settle_earlier_replacement(disk: &impl ServerDisk) -> Result<(), StartError> {
    let names = disk.names(Dir::DataRoot).map_err(RecoveryError::Io)?;
    let has_replacement = names.iter().any(|name| name != VERSION_DIR && name.starts_with(VERSION_DIR));
    if !has_replacement {
        return Ok(());
    }
    if list_snapshots(disk).map_err(RecoveryError::Io)?.is_empty() {
        refuse_interrupted_swap(&names, |name| disk.describe(Dir::DataRoot, name)).map_err(StartError::Unfinished)?;
    }
    let flushed = disk.sync_dir(Dir::DataRoot).and_then(|()| disk.sync_dir(Dir::LogRoot));
    Ok(flushed.map_err(RecoveryError::Io)?)
}

/// Explains why a `dataDir` with these `names` has no database, if a replacement is the cause.
///
/// # Errors
/// If it has moved the old database away, but has not put the new one in its place.
pub fn refuse_interrupted_swap(names: &[String], path_of: impl Fn(&str) -> String) -> io::Result<()> {
    let is_interrupted = |old: &&String| old.starts_with(VERSION_DIR) && names.contains(&format!("{old}{UNFINISHED}"));
    let Some(old) = names.iter().find(is_interrupted) else { return Ok(()) };
    Err(io::Error::other(format!(
        "zkd restore or zkd recover was interrupted while it exchanged two directories, so the database is not in its place; put \
         the old one back with `mv -T {} {}`, and run that command again",
        quoted(&path_of(old)),
        quoted(&path_of(VERSION_DIR))
    )))
}

fn rename(disk: &impl ServerDisk, root: Dir, from: &str, to: &str) -> io::Result<()> {
    disk.rename(root, from, to)?;
    disk.sync_dir(root)
}

/// Removes a file, or a directory with all that is in it. It follows no link.
pub(super) fn remove_all<D: ServerDisk>(disk: &D, dir: Dir, name: &str) -> io::Result<()> {
    match disk.remove(dir, name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {}
        _ => return Ok(()),
    }
    let inner = disk.subdirectory(dir, name)?;
    for name in inner.names(Dir::Snapshots)? {
        remove_all(&inner, Dir::Snapshots, &name)?;
    }
    disk.remove_subdirectory(dir, name)
}
