//! Remembers that a start has loaded a tree that contradicts the digests in its files (rule R8 of docs/internals/replication.md).
//!
//! The next snapshot, and the txns that this server computes, agree with whatever tree it has. So no later start could tell.

use std::io::{self, ErrorKind};

use crate::database::storage::disk::{Dir, Disk, write_text};

/// The file that exists while the tree is suspect.
pub const MISMATCH_FILE: &str = "digestMismatch";
/// The operator creates this file to go on with the tree. To remove the other one is no answer: cleanup jobs do that too.
pub const ACCEPT_FILE: &str = "acceptTree";

const MISMATCH_TEXT: &str = "A start has loaded a tree that does not match the digests in the snapshot or the log.\n\
                             To go on with that tree, create the file acceptTree in this directory.\n";

/// Whether the tree that a start has loaded is suspect. `fails_digests` is what this start has found.
pub(super) fn check_at_start(disk: &dyn Disk, fails_digests: bool) -> io::Result<bool> {
    let is_suspect = is_suspect(disk, fails_digests)?;
    take_answer(disk)?;
    // The disk may be full. A running server tries again.
    let _best_effort = record(disk, is_suspect);
    Ok(is_suspect)
}

/// Whether a start would find the tree suspect, without changing a file.
///
/// # Errors
/// Disk errors.
pub fn is_suspect(disk: &dyn Disk, fails_digests: bool) -> io::Result<bool> {
    // An answer that came before the question does not count.
    if exists(disk, MISMATCH_FILE)? { Ok(!is_accepted(disk)?) } else { Ok(fails_digests) }
}

/// Whether the operator has accepted the tree.
///
/// # Errors
/// Disk errors.
pub fn is_accepted(disk: &dyn Disk) -> io::Result<bool> {
    exists(disk, ACCEPT_FILE)
}

/// A running server calls this every second. Returns whether the operator has accepted the tree. Until then, the file of a suspect
/// tree is written again if it is removed.
///
/// # Errors
/// Disk errors.
pub fn follow(disk: &dyn Disk, is_suspect: bool) -> io::Result<bool> {
    if take_answer(disk)? {
        return Ok(is_suspect);
    }
    record(disk, is_suspect).map(|()| false)
}

/// Whether the operator has accepted the tree. If so, both files are removed.
fn take_answer(disk: &dyn Disk) -> io::Result<bool> {
    if !is_accepted(disk)? {
        return Ok(false);
    }
    record(disk, false)?;
    disk.remove(Dir::Snapshots, ACCEPT_FILE)?;
    disk.sync_dir(Dir::Snapshots)?;
    Ok(true)
}

/// Makes the files say whether the tree is suspect.
pub(super) fn record(disk: &dyn Disk, is_suspect: bool) -> io::Result<()> {
    if exists(disk, MISMATCH_FILE)? == is_suspect {
        return Ok(());
    }
    if is_suspect {
        return write_text(disk, MISMATCH_FILE, MISMATCH_TEXT);
    }
    match disk.remove(Dir::Snapshots, MISMATCH_FILE) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(Dir::Snapshots),
    }
}

fn exists(disk: &dyn Disk, name: &str) -> io::Result<bool> {
    match disk.size(Dir::Snapshots, name) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        size => size.map(|_| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;

    #[test]
    fn a_tree_is_suspect_from_the_start_that_finds_it_until_the_answer() {
        let disk = MemoryDisk::new();
        let start = |fails_digests| check_at_start(&disk, fails_digests).expect("a disk that works");
        assert!(!start(false));
        disk.put(Dir::Snapshots, ACCEPT_FILE, "");
        assert!(start(true), "the answer was too early");
        assert!(start(false), "a snapshot has hidden the mismatch");
        disk.put(Dir::Snapshots, ACCEPT_FILE, "");
        assert!(!start(true));
        assert_eq!(disk.names(Dir::Snapshots).expect("lists"), [""; 0]);
    }
}
