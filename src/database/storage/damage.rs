//! Tells damage from the traces of a crash and from errors that new files would not cure.

use std::io::{self, Read};

use rustix::io::Errno;

use super::compression::Compression;
use super::disk::{Dir, Disk};
use super::recovery::RecoveryError;
use super::snapshot::{FILE_END, SnapshotError, SnapshotFault, read_snapshot};
use super::snapshot_files::{SnapshotFile, list_snapshots};
use super::truncate::Discard;
use super::txn_log::{END, LogError, LogFault, PREFIX_LENGTH, RECORD_OVERHEAD};

/// The modulus of both sums of Adler-32.
const ADLER_MODULUS: i64 = 65_521;

/// Whether recovery has failed because files are damaged. It has not if the settings, the permissions or the version of the
/// server do not fit the files.
pub(super) fn is_damage(disk: &dyn Disk, error: &RecoveryError) -> bool {
    match error {
        RecoveryError::Log(error) => is_log_damage(disk, error),
        RecoveryError::LostWithSnapshot { .. } | RecoveryError::NoGoodSnapshot { .. } => true,
        // There is a `snapshot.0`, and it cannot be loaded.
        RecoveryError::LogWithoutSnapshot { .. } => list_snapshots(disk).is_ok_and(|files| !files.is_empty()),
        RecoveryError::Io(error) => is_media_error(error),
        RecoveryError::Missing(_) | RecoveryError::Apply { .. } | RecoveryError::RepairUnfinished => false,
    }
}

/// As [`is_damage`], for an error in the log.
pub(super) fn is_log_damage(disk: &dyn Disk, error: &LogError) -> bool {
    match &error.fault {
        LogFault::Io(error) => is_media_error(error),
        LogFault::Length { .. } => is_intact_record(disk, &error.file, error.offset).is_ok_and(|intact| !intact),
        LogFault::Header { .. }
        | LogFault::Checksum { .. }
        | LogFault::Altered
        | LogFault::Incomplete
        | LogFault::Hole
        | LogFault::Gap { .. } => true,
        // These records have the right checksum, so they were written that way.
        LogFault::Record(_) | LogFault::Order { .. } => false,
    }
}

/// Whether the disk or the file system has detected damage itself.
pub(super) fn is_media_error(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG))
}

/// Whether the log has a good record at `offset`, however long it is.
pub(super) fn is_intact_record(disk: &dyn Disk, file: &str, offset: u64) -> io::Result<bool> {
    let left = disk.size(Dir::Logs, file)?.saturating_sub(offset);
    let (mut source, mut prefix) = (disk.open(Dir::Logs, file, offset)?, Vec::new());
    source.by_ref().take(PREFIX_LENGTH as u64).read_to_end(&mut prefix)?;
    let Some((expected, length, _)) = split_prefix(&prefix) else { return Ok(false) };
    let mut length = u32::from_be_bytes(length) as usize;
    if length as u64 + RECORD_OVERHEAD as u64 > left {
        return Ok(false);
    }
    let (mut sum, mut buffer) = (simd_adler32::Adler32::new(), vec![0; 64 << 10]);
    while length > 0 {
        let piece = &mut buffer[..length.min(64 << 10)];
        source.read_exact(piece)?;
        sum.write(piece);
        length -= piece.len();
    }
    source.read_exact(&mut buffer[..1])?;
    Ok(buffer[0] == END && u64::from(sum.finish()) == expected)
}

/// Whether the bad record at `offset` differs from a good one in a single byte. An interrupted write lacks whole sectors or its
/// end, so such a record was complete once, and may have been acknowledged.
pub(super) fn is_altered_record(disk: &dyn Disk, file: &str, offset: u64, body_bytes_max: usize) -> io::Result<bool> {
    let mut bytes = Vec::new();
    let bytes_max = body_bytes_max.saturating_add(RECORD_OVERHEAD) as u64;
    disk.open(Dir::Logs, file, offset)?.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(is_altered(&bytes))
}

fn split_prefix(record: &[u8]) -> Option<(u64, [u8; 4], &[u8])> {
    let (checksum, rest) = record.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    Some((u64::from_be_bytes(*checksum), *length, rest))
}

fn is_altered(record: &[u8]) -> bool {
    let Some((expected, length, rest)) = split_prefix(record) else { return false };
    let checksum = |body: &[u8]| u64::from(simd_adler32::adler32(&body));
    let body_and_end = |length| {
        let (body, after) = rest.split_at_checked(u32::from_be_bytes(length) as usize)?;
        Some((body, *after.first()?)).filter(|_| !body.is_empty())
    };
    let is_good_with = |at: usize, byte| {
        let mut length = length;
        length[at] = byte;
        body_and_end(length).is_some_and(|(body, end)| end == END && checksum(body) == expected)
    };
    if (0..length.len()).any(|at| (0..=u8::MAX).any(|byte| is_good_with(at, byte))) {
        return true;
    }
    match body_and_end(length) {
        None | Some((_, 0)) => false,
        Some((body, END)) => {
            let found = checksum(body);
            differs_in_one_byte(&found.to_be_bytes(), &expected.to_be_bytes())
                || one_byte_explains(body, found, expected)
        }
        Some((body, _)) => checksum(body) == expected,
    }
}

/// Whether a change of one byte gives `body` the checksum `expected`. Adding d to the n-th byte from the end adds d to the lower
/// half of an Adler-32, and n times d to its upper half.
fn one_byte_explains(body: &[u8], found: u64, expected: u64) -> bool {
    let (Ok(found), Ok(expected)) = (u32::try_from(found), u32::try_from(expected)) else { return false };
    let half = |sum: u32, shift: u32| i64::from(sum >> shift & 0xffff);
    let difference = |shift| (half(expected, shift) - half(found, shift)).rem_euclid(ADLER_MODULUS);
    let (lower, upper) = (difference(0), difference(16));
    let added = if lower > ADLER_MODULUS / 2 { lower - ADLER_MODULUS } else { lower };
    let fits = |(byte, from_end): (&u8, i64)| {
        u8::try_from(i64::from(*byte) + added).is_ok() && (added * from_end).rem_euclid(ADLER_MODULUS) == upper
    };
    added != 0 && body.iter().rev().zip(1..).any(fits)
}

fn differs_in_one_byte(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).filter(|(a, b)| a != b).count() == 1
}

/// Whether a snapshot that does not [look complete](super::snapshot_files::looks_complete) was complete once: one of the bytes
/// that show it has changed.
pub(super) fn is_altered_snapshot(disk: &dyn Disk, file: &SnapshotFile) -> io::Result<bool> {
    let (offset, expected) = match file.compression {
        Compression::Plain => {
            (disk.size(Dir::Snapshots, &file.name)?.saturating_sub(FILE_END.len() as u64), &FILE_END[..])
        }
        other => (0, other.magic()),
    };
    let mut found = Vec::new();
    disk.open(Dir::Snapshots, &file.name, offset)?.take(expected.len() as u64).read_to_end(&mut found)?;
    if !differs_in_one_byte(&found, expected) {
        return Ok(false);
    }
    // A truncated file can end with similar bytes, but not behind a checksum.
    Ok(file.compression != Compression::Plain
        || matches!(
            read_snapshot(disk.open(Dir::Snapshots, &file.name, 0)?, file.compression, &file.name, &mut Discard),
            Err(SnapshotError { fault: SnapshotFault::Checksum { .. }, .. })
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::txn_log::put_record;

    #[test]
    fn a_changed_byte_is_told_from_an_interrupted_write() {
        let mut record = Vec::new();
        put_record(&mut record, &(1..=90).collect::<Vec<u8>>());
        for at in 0..record.len() {
            for change in [1, 2, 0x10, 0x80, 0xff] {
                let mut changed = record.clone();
                changed[at] ^= change;
                assert!(is_altered(&changed), "byte {at} ^ {change}");
            }
            assert!(!is_altered(&record[..at]), "the file ends at byte {at}");
            assert!(!is_altered(&[&record[..at], &[0; 200]].concat()), "zeros from byte {at} on");
        }
        record[40..60].fill(0);
        assert!(!is_altered(&record), "a part in the middle has not reached the disk");
    }
}
