//! Replaces the database of a stopped server. After a crash at any step, a start finds the whole old database or the whole new
//! one, or it refuses. The old files are kept.

use std::io;

use super::{ServerDisk, VERSION_DIR};
use crate::database::storage::Dir;
use crate::database::storage::snapshot_files::list_snapshots;
use crate::shell_word::quoted;

/// The new database is written here, inside `dataDir`.
pub const STAGING_DIR: &str = "version-2.new";
/// The old database has this suffix while a file system that cannot exchange directories swaps them by three renames.
const SWAP_SUFFIX: &str = ".swap";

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
        settle_earlier_replacement(old)?;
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
        // The new database takes the name that the old files will have, and then the two directories are swapped.
        rename(disk, Dir::DataRoot, STAGING_DIR, &kept)?;
        exchange(disk, &kept)?;
        let mut roots = vec![Dir::DataRoot];
        // The old logs end before the new snapshot, so they do no harm until they are moved as well.
        if !disk.has_one_directory()? {
            rename(disk, Dir::LogRoot, VERSION_DIR, &kept)?;
            disk.subdirectory(Dir::LogRoot, VERSION_DIR)?;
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

/// Makes sure that no power cut undoes a replacement whose command was killed.
///
/// # Errors
/// Disk errors, and a swap that has moved the old database away but has not put the new one in its place.
pub(super) fn settle_earlier_replacement(disk: &impl ServerDisk) -> io::Result<()> {
    let names = disk.names(Dir::DataRoot)?;
    let has_replacement = names.iter().any(|name| name != VERSION_DIR && name.starts_with(VERSION_DIR));
    if !has_replacement {
        return Ok(());
    }
    let is_interrupted = |old: &&String| old.strip_suffix(SWAP_SUFFIX).is_some_and(|new| names.contains(&new.into()));
    if let Some(old) = names.iter().find(is_interrupted)
        && list_snapshots(disk)?.is_empty()
    {
        let old = quoted(&disk.describe(Dir::DataRoot, old));
        let current = quoted(&disk.describe(Dir::DataRoot, VERSION_DIR));
        return Err(io::Error::other(format!(
            "zkd restore or zkd recover was interrupted while it exchanged two directories, so the database is not in its \
             place; put the old one back with `rmdir {current} && mv {old} {current}`, and run that command again"
        )));
    }
    disk.sync_dir(Dir::DataRoot)?;
    disk.sync_dir(Dir::LogRoot)
}

fn rename(disk: &impl ServerDisk, root: Dir, from: &str, to: &str) -> io::Result<()> {
    disk.rename(root, from, to)?;
    disk.sync_dir(root)
}

/// Swaps the directory `new` with the server's, atomically if the file system supports it.
fn exchange(disk: &impl ServerDisk, new: &str) -> io::Result<()> {
    if disk.exchange(Dir::DataRoot, VERSION_DIR, new).is_ok() {
        return disk.sync_dir(Dir::DataRoot);
    }
    let old = format!("{new}{SWAP_SUFFIX}");
    rename(disk, Dir::DataRoot, VERSION_DIR, &old)?;
    rename(disk, Dir::DataRoot, new, VERSION_DIR)?;
    rename(disk, Dir::DataRoot, &old, new)
}

/// Removes a file, or a directory with all that is in it. It follows no link.
fn remove_all<D: ServerDisk>(disk: &D, dir: Dir, name: &str) -> io::Result<()> {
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
