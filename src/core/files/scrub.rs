//! Checks the files that the next start would need, while the server runs. It keeps none of their content in memory.

use std::io::{self, Read};

use crate::database::storage::damage::{is_log_damage, is_media_error};
use crate::database::storage::disk::{Dir, Disk};
use crate::database::storage::epochs::{EpochError, EpochFile, read_epoch};
use crate::database::storage::log_files::{LogWalk, files_to_replay};
use crate::database::storage::snapshot::{CHECKSUM_LENGTH, FILE_END};
use crate::database::storage::snapshot_files::{SnapshotFile, list_snapshots};
use crate::database::storage::txn_log::{LogError, LogFault};
use crate::replication::peer::MemberFiles;
use crate::replication::zab::EnsembleRecord;
use crate::wire::ids::Zxid;

/// Bytes of a snapshot that are read at once.
const CHUNK_BYTES: u64 = 64 << 10;

/// Checks that the newest snapshot is intact, and that the log leads from there to `durable`. Later txns may be in the middle of
/// being written, and are not looked at. Returns what is damaged.
///
/// # Errors
/// Disk errors that do not show damage. Files can be purged meanwhile, which gives `NotFound`.
pub fn find_damage(disk: &dyn Disk, durable: Zxid, body_bytes_max: usize) -> io::Result<Option<String>> {
    let snapshots = list_snapshots(disk)?;
    let Some(newest) = snapshots.first() else { return Ok(Some("there is no snapshot".to_owned())) };
    // There are several if the compression was changed.
    for file in snapshots.iter().take_while(|file| file.zxid == newest.zxid) {
        if is_intact(disk, file)? {
            return find_log_damage(disk, newest.zxid, durable, body_bytes_max);
        }
    }
    Ok(Some(format!("{} does not match its checksum", newest.name)))
}

/// The last checksum of a snapshot covers all bytes before it, so the records need not be parsed.
fn is_intact(disk: &dyn Disk, file: &SnapshotFile) -> io::Result<bool> {
    let mut source = file.compression.reader(disk.open(Dir::Snapshots, &file.name, 0)?);
    let mut sum = simd_adler32::Adler32::new();
    let mut unsummed = Vec::new();
    loop {
        match source.by_ref().take(CHUNK_BYTES).read_to_end(&mut unsummed) {
            Ok(0) => {
                let checksum = u64::from(sum.finish()).to_be_bytes();
                return Ok(unsummed == [&checksum[..], FILE_END].concat());
            }
            Ok(_) => {}
            Err(error) if error.raw_os_error().is_some() && !is_media_error(&error) => return Err(error),
            // The disk has detected damage, or the file cannot be decompressed.
            Err(_) => return Ok(false),
        }
        // The last bytes are held back, because they may be the checksum itself.
        let summed = unsummed.len().saturating_sub(CHECKSUM_LENGTH);
        sum.write(&unsummed[..summed]);
        unsummed.drain(..summed);
    }
}

fn find_log_damage(
    disk: &dyn Disk,
    snapshot: Zxid,
    durable: Zxid,
    body_bytes_max: usize,
) -> io::Result<Option<String>> {
    let (files, _) = files_to_replay(disk, snapshot)?;
    let mut walk = LogWalk::new(disk, &files, snapshot, body_bytes_max);
    let mut last = snapshot;
    // Even if the snapshot has all txns, a start reads up to the next one. That may be half written, but not on a second look.
    let first_error = || LogWalk::new(disk, &files, snapshot, body_bytes_max).advance().err();
    if last >= durable
        && first_error().is_some()
        && let Some(error) = first_error()
        && is_log_damage(&error)
    {
        return Ok(Some(error.to_string()));
    }
    while last < durable {
        match walk.advance() {
            Ok(Some(zxid)) => last = zxid,
            Ok(None) => return Ok(Some(format!("the log ends at {last}, but was written up to {durable}"))),
            Err(error) if is_log_damage(&error) => return Ok(Some(error.to_string())),
            Err(LogError { fault: LogFault::Io(error), .. }) => return Err(error),
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(None)
}

/// Whether the epoch files and `ensembleRecord` have this content.
///
/// # Errors
/// Disk errors.
pub fn has_member_files(disk: &dyn Disk, MemberFiles { epochs, record }: &MemberFiles) -> io::Result<bool> {
    let has = |file, epoch| match read_epoch(disk, file) {
        Err(EpochError::Io { source, .. }) if !is_media_error(&source) => Err(source),
        read => Ok(read.is_ok_and(|read| read == Some(epoch))),
    };
    let has_epochs = has(EpochFile::Current, epochs.current)? && has(EpochFile::Accepted, epochs.accepted)?;
    Ok(has_epochs && EnsembleRecord::load(disk)?.as_ref() == Ok(record))
}
