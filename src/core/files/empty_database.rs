//! Decides whether a member with `db.autocreate=false` may vote with a database that has no txn, or only a standalone server's
//! sessions.
//!
//! `snapshot.0` does not show that: every start on an empty directory writes one, also that of the standalone server which the
//! packages start on a new host. The member may be the replacement of one that has acknowledged writes.

use std::io::{self, ErrorKind};

use crate::database::storage::disk::{Dir, Disk, write_text};
use crate::database::storage::epochs::{EpochError, EpochFile, read_epoch, write_epoch};

/// Takes the place of the marker `initialize`, which the first start removes, until a start finds that the database is not empty.
const INITIALIZED_FILE: &str = "initialized";

/// Whether an operator has declared the database new, now (`has_marker`) or at an earlier start, or the member has accepted a
/// leader's epoch with it. The decision is stored, so that it holds after a restart.
pub(super) fn may_vote_empty(disk: &dyn Disk, has_marker: bool) -> io::Result<bool> {
    if has_marker {
        return note_initialized(disk).map(|()| true);
    }
    let (current, accepted) = match (read_epoch(disk, EpochFile::Current), read_epoch(disk, EpochFile::Accepted)) {
        (Ok(current), Ok(accepted)) => (current.unwrap_or(-1), accepted.unwrap_or(-1)),
        (Err(EpochError::Io { source, .. }), _) | (_, Err(EpochError::Io { source, .. })) => return Err(source),
        // `open_epochs` reports the damage.
        _ => return Ok(false),
    };
    let has_accepted_an_epoch = current >= 0 && accepted > 0;
    if has_accepted_an_epoch || disk.names(Dir::Snapshots)?.iter().any(|name| name == INITIALIZED_FILE) {
        return Ok(true);
    }
    // The member will accept an epoch before it has the leader's database. A crash then must not give it its vote.
    if current >= 0 {
        write_epoch(disk, EpochFile::Current, -1).map_err(io::Error::other)?;
    }
    Ok(false)
}

/// An operator has allowed an empty database.
pub(super) fn note_initialized(disk: &dyn Disk) -> io::Result<()> {
    write_text(disk, INITIALIZED_FILE, "An operator has allowed this server to vote with an empty database.\n")
}

/// The database is not empty, so the permission has ended.
pub(super) fn forget_initialized(disk: &dyn Disk) -> io::Result<()> {
    match disk.remove(Dir::Snapshots, INITIALIZED_FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
