//! Writes a restored database into new data directories.
//!
//! Its zxids continue above every zxid that a client may have seen. Otherwise servers would refuse clients that have seen later
//! txns than the restored ones, and the same zxid would soon identify two different txns.

use std::io;

use crate::config::Compression;
use crate::database::pipeline::Database;
use crate::database::storage::Disk;
use crate::database::storage::epochs::{EpochError, EpochFile, write_epoch};
use crate::database::storage::snapshot::{SnapshotDigest, Trailer};
use crate::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
use crate::database::tree::WalkProgress;
use crate::replication::zab::{EnsembleRecord, EpochStart};
use crate::wire::ids::{RESTORE_EPOCH_STEP, Zxid};
use crate::wire::txn::TxnDigest;

/// How many bytes are encoded between two calls of `progress`.
const STEP_BYTES: usize = 256 << 10;

/// The zxid of a restored database, if clients can have seen txns up to about `seen`. `None`: there are no epochs left.
#[must_use]
pub const fn zxid_after_restore(seen: Zxid) -> Option<Zxid> {
    match (seen.epoch() / RESTORE_EPOCH_STEP + 2).checked_mul(RESTORE_EPOCH_STEP) {
        Some(epoch) => Some(Zxid::new(epoch, 0)),
        None => None,
    }
}

/// Writes a database as a snapshot at `zxid`, with the epoch files that belong to it.
///
/// `history` lists the earlier epochs, if known: a member that was not restored follows only if its committed txns are in this
/// history. `progress` receives the number of bytes after each step, and can abort by returning an error.
///
/// # Errors
/// Errors of the disk and of `progress`.
pub fn write_new_database(
    disk: &dyn Disk,
    database: &mut Database,
    zxid: Zxid,
    mut history: EnsembleRecord,
    progress: &mut dyn FnMut(u64) -> io::Result<()>,
) -> io::Result<()> {
    // No mark: members that are restored separately would choose different random ones.
    history.epochs.begin(EpochStart { epoch: zxid.epoch(), after: database.last_zxid(), mark: 0 });
    history.save(disk)?;
    for file in [EpochFile::Accepted, EpochFile::Current] {
        write_epoch(disk, file, zxid.epoch()).map_err(|error| match error {
            EpochError::Io { source, .. } => source,
            other => io::Error::other(other),
        })?;
    }
    let mut step = Vec::with_capacity(2 * STEP_BYTES);
    let snapshot = database.begin_snapshot(&mut step).ok_or_else(|| io::Error::other("a snapshot is being written"))?;
    let tree = database.tree().digest();
    let digest = database.tree().options().digest.then_some(SnapshotDigest { zxid, version: TxnDigest::VERSION, tree });
    let written = write_snapshot(disk, &SnapshotFile::new(zxid, Compression::Plain), &mut |out| {
        loop {
            let state = database.continue_snapshot(snapshot, STEP_BYTES, &mut step);
            out.write_body(&step)?;
            progress(step.len() as u64)?;
            step.clear();
            match state {
                WalkProgress::More => {}
                WalkProgress::Done => return Ok(Trailer { digest, last_zxid: Some(zxid) }),
                WalkProgress::Lost => return Err(io::Error::other("the snapshot was aborted")),
            }
        }
    });
    database.end_snapshot(snapshot);
    written.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ids::Epoch;

    #[test]
    fn a_restored_history_is_above_all_epochs_of_the_years_before() {
        let epoch = |seen| zxid_after_restore(Zxid::new(seen, 7)).map(|zxid| zxid.0 >> 32);
        assert_eq!([0, 1, 65_535, 65_536].map(epoch), [Some(0x2_0000), Some(0x2_0000), Some(0x2_0000), Some(0x3_0000)]);
        assert_eq!(epoch(Epoch::MAX), None);
    }
}
