//! Tells damage from the traces of a crash and from errors that new files would not cure.

use std::io::{self, Read};

use rustix::io::Errno;

use super::disk::{Dir, Disk};
use super::recovery::RecoveryError;
use super::snapshot::{FILE_END, SnapshotError, SnapshotFault, read_snapshot};
use super::snapshot_body::Discard;
use super::snapshot_files::{SnapshotFile, list_snapshots};
use super::txn_log::{END, LogError, LogFault, PREFIX_LENGTH, RECORD_OVERHEAD, ZXID_AT};
use crate::config::Compression;
use crate::wire::ids::Zxid;

/// The modulus of both sums of Adler-32.
const ADLER_MODULUS: i64 = 65_521;
/// The smallest unit that a disk writes, bytes. Until a flush returns, it may store the sectors of a write in any order.
const SECTOR: usize = 512;
/// Every record begins with this many zeros: the upper half of its checksum.
const LEADING_ZEROS: usize = 4;

/// Whether recovery has failed because files are damaged. It has not if the settings, the permissions or the version of the
/// server do not fit the files.
pub(crate) fn is_damage(disk: &dyn Disk, error: &RecoveryError) -> bool {
    match error {
        RecoveryError::Log(error) => is_log_damage(error),
        RecoveryError::LostWithSnapshot { .. } | RecoveryError::NoGoodSnapshot { .. } => true,
        // There is a `snapshot.0`, and it cannot be loaded.
        RecoveryError::LogWithoutSnapshot { .. } => list_snapshots(disk).is_ok_and(|files| !files.is_empty()),
        RecoveryError::Io(error) => is_media_error(error),
        RecoveryError::Missing(_)
        | RecoveryError::Apply { .. }
        | RecoveryError::RepairUnfinished
        | RecoveryError::NoRoom { .. }
        | RecoveryError::NoDatabase => false,
    }
}

/// As [`is_damage`], for an error in the log.
pub(crate) fn is_log_damage(error: &LogError) -> bool {
    match &error.fault {
        LogFault::Io(error) => is_media_error(error),
        LogFault::Header { .. }
        | LogFault::Length { .. }
        | LogFault::Checksum { .. }
        | LogFault::Altered
        | LogFault::Incomplete
        | LogFault::Hole
        | LogFault::Order { .. }
        | LogFault::Gap { .. } => true,
        // The checksum is right, so a newer server may have written it.
        LogFault::Record(_) => false,
    }
}

/// Whether the disk or the file system has detected damage itself.
pub(crate) fn is_media_error(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG))
}

/// Whether the log has a good record at `offset`, however long it is.
pub(super) fn is_intact_record(disk: &dyn Disk, file: &str, offset: u64) -> io::Result<bool> {
    let left = disk.size(Dir::Logs, file)?.saturating_sub(offset);
    let mut source = disk.open(Dir::Logs, file, offset)?;
    let mut prefix = Vec::new();
    source.by_ref().take(PREFIX_LENGTH as u64).read_to_end(&mut prefix)?;
    let Some(SplitRecord { checksum: expected, length, .. }) = split_prefix(&prefix) else { return Ok(false) };
    let mut length = length as usize;
    if length as u64 + RECORD_OVERHEAD as u64 > left {
        return Ok(false);
    }
    let mut sum = simd_adler32::Adler32::new();
    let mut buffer = vec![0; 64 << 10];
    while length > 0 {
        let chunk = &mut buffer[..length.min(64 << 10)];
        source.read_exact(chunk)?;
        sum.write(chunk);
        length -= chunk.len();
    }
    source.read_exact(&mut buffer[..1])?;
    Ok(buffer[0] == END && u64::from(sum.finish()) == expected)
}

/// If the bad record at `offset` differs from a good one in a single byte, returns the zxid of that one. An interrupted write
/// lacks whole sectors or its end, so such a record was complete once, and may have been acknowledged.
pub(super) fn altered_txn(disk: &dyn Disk, file: &str, offset: u64, body_bytes_max: usize) -> io::Result<Option<Zxid>> {
    let record = read_record(disk, file, offset, body_bytes_max)?;
    if lacks_first_sector(&record, offset) {
        return Ok(None);
    }
    Ok(original_zxid(&record))
}

/// Whether a sector that was never written explains the bad record, or the bad file header, at `offset`. Such a sector reads as
/// zeros, except for the earlier records in it. The next good record begins at `next`.
pub(super) fn has_unwritten_sector(
    disk: &dyn Disk,
    file: &str,
    offset: u64,
    next: u64,
    body_bytes_max: usize,
) -> io::Result<bool> {
    let record = read_record(disk, file, offset, body_bytes_max.saturating_add(SECTOR))?;
    if lacks_first_sector(&record, offset) {
        return Ok(true);
    }
    let body_length = split_prefix(&record).map_or(0, |split| u64::from(split.length));
    let bad_bytes = (body_length + RECORD_OVERHEAD as u64).min(next.saturating_sub(offset));
    let sector_starts = (rest_of_sector(offset)..record.len()).step_by(SECTOR);
    let mut starts_in_record = sector_starts.take_while(|at| (*at as u64) < bad_bytes);
    let has_sector_of_zeros = starts_in_record.any(|at| begins_with_zeros(&record[at..], SECTOR));
    // The data of a znode may fill a sector with zeros too. So a record in which a single byte has changed does not count.
    Ok(has_sector_of_zeros && original_zxid(&record).is_none())
}

fn lacks_first_sector(record: &[u8], offset: u64) -> bool {
    rest_of_sector(offset) > LEADING_ZEROS && begins_with_zeros(record, rest_of_sector(offset))
}

/// The number of bytes from `offset` to the start of the next sector.
const fn rest_of_sector(offset: u64) -> usize {
    SECTOR - (offset % SECTOR as u64) as usize
}

fn begins_with_zeros(bytes: &[u8], count: usize) -> bool {
    bytes.get(..count).is_some_and(|head| head.iter().all(|byte| *byte == 0))
}

/// If `error` is about a last record of which only the end byte is wrong, corrects that byte and returns true. A crash can cause
/// this as well as damage can, and the checksum shows that the txn is intact.
pub(crate) fn mend_end_byte(disk: &dyn Disk, error: &RecoveryError, body_bytes_max: usize) -> io::Result<bool> {
    let RecoveryError::Log(LogError { file, offset, fault: LogFault::Altered }) = error else { return Ok(false) };
    let record = read_record(disk, file, *offset, body_bytes_max)?;
    let Some(SplitRecord { checksum: expected, length, rest }) = split_prefix(&record) else { return Ok(false) };
    let Some(body) = rest.get(..length as usize) else { return Ok(false) };
    if u64::from(simd_adler32::adler32(&body)) != expected {
        return Ok(false);
    }
    let end_byte_at = offset + (PREFIX_LENGTH + body.len()) as u64;
    let mut intact = disk.open(Dir::Logs, file, 0)?.take(end_byte_at).chain(&[END][..]);
    disk.replace(Dir::Logs, file, &mut |out| io::copy(&mut intact, out).map(drop))?;
    Ok(true)
}

fn read_record(disk: &dyn Disk, file: &str, offset: u64, body_bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let bytes_max = body_bytes_max.saturating_add(RECORD_OVERHEAD) as u64;
    disk.open(Dir::Logs, file, offset)?.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The bytes of a record that may be damaged.
struct SplitRecord<'a> {
    checksum: u64,
    /// The length that the record claims for its body.
    length: u32,
    /// All bytes after the length.
    rest: &'a [u8],
}

fn split_prefix(record: &[u8]) -> Option<SplitRecord<'_>> {
    let (checksum, rest) = record.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    Some(SplitRecord { checksum: u64::from_be_bytes(*checksum), length: u32::from_be_bytes(*length), rest })
}

/// The highest zxid that a record can have had before one of its bytes changed.
fn original_zxid(record: &[u8]) -> Option<Zxid> {
    let SplitRecord { checksum: expected, length, rest } = split_prefix(record)?;
    let zxid = i64::from_be_bytes(*rest.get(ZXID_AT..)?.first_chunk()?);
    let checksum = |body: &[u8]| u64::from(simd_adler32::adler32(&body));
    let body_and_end = |length: u32| {
        let (body, after) = rest.split_at_checked(length as usize)?;
        let end = *after.first()?;
        if body.is_empty() { None } else { Some((body, end)) }
    };

    // The changed byte may be in the length.
    let is_good_with = |at: usize, byte: u8| {
        let mut other_length = length.to_be_bytes();
        other_length[at] = byte;
        body_and_end(u32::from_be_bytes(other_length))
            .is_some_and(|(body, end)| end == END && checksum(body) == expected)
    };
    if (0..size_of::<u32>()).any(|at| (0..=u8::MAX).any(|byte| is_good_with(at, byte))) {
        return Some(Zxid(zxid));
    }

    // It may be the end byte. A zero there is what an interrupted write leaves.
    let (body, end) = body_and_end(length)?;
    let found = checksum(body);
    if end != END {
        let only_end_changed = end != 0 && found == expected;
        return only_end_changed.then_some(Zxid(zxid));
    }

    // It may be in the checksum, or in the body, where it can be a part of the zxid.
    let zxid_with_byte = |(at, byte): (usize, u8)| {
        let mut bytes = zxid.to_be_bytes();
        if let Some(changed) = at.checked_sub(ZXID_AT).and_then(|at| bytes.get_mut(at)) {
            *changed = byte;
        }
        i64::from_be_bytes(bytes)
    };
    let if_checksum_changed = differs_in_one_byte(&found.to_be_bytes(), &expected.to_be_bytes()).then_some(zxid);
    let if_body_changed = corrections(body, found, expected).map(zxid_with_byte);
    if_body_changed.chain(if_checksum_changed).max().map(Zxid)
}

/// The changes of one byte that give `body` the checksum `expected`: position and value. Adding d to the n-th byte from the end
/// adds d to the lower half of an Adler-32, and n times d to its upper half.
fn corrections(body: &[u8], found: u64, expected: u64) -> impl Iterator<Item = (usize, u8)> {
    let half = |sum: u64, shift: u32| i64::from((sum >> shift) as u16);
    let difference = |shift| (half(expected, shift) - half(found, shift)).rem_euclid(ADLER_MODULUS);
    let lower = difference(0);
    let upper = difference(16);
    let added = if lower > ADLER_MODULUS / 2 { lower - ADLER_MODULUS } else { lower };
    let is_possible = added != 0 && u32::try_from(expected).is_ok();
    body.iter().enumerate().rev().zip(1..).filter_map(move |((at, byte), from_end): (_, i64)| {
        let fits = is_possible && (added * from_end).rem_euclid(ADLER_MODULUS) == upper;
        if !fits {
            return None;
        }
        let corrected = u8::try_from(i64::from(*byte) + added).ok()?;
        Some((at, corrected))
    })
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
    if file.compression != Compression::Plain {
        return Ok(true);
    }
    // A truncated file can end with similar bytes, but not behind a checksum.
    let source = disk.open(Dir::Snapshots, &file.name, 0)?;
    let read = read_snapshot(source, file.compression, &file.name, &mut Discard);
    Ok(matches!(read, Err(SnapshotError { fault: SnapshotFault::Checksum { .. }, .. })))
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
                assert_eq!(original_zxid(&changed), Some(Zxid(0x0d0e_0f10_1112_1314)), "byte {at} ^ {change}");
            }
            assert_eq!(original_zxid(&record[..at]), None, "the file ends at byte {at}");
            assert_eq!(original_zxid(&[&record[..at], &[0; 200]].concat()), None, "zeros from byte {at} on");
        }
        record[40..60].fill(0);
        assert_eq!(original_zxid(&record), None, "a part in the middle has not reached the disk");
    }
}
