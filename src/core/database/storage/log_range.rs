//! Reads txns from the log for a learner that lacks more than the leader has in memory (zab.md 4, case 5).

use bytes::Bytes;

use super::disk::Disk;
use super::log_files::{LogWalk, files_to_replay, follows};
use super::snapshot_files::list_snapshots;
use super::txn_log::{LogError, LogFault};
use crate::wire::ids::Zxid;

/// Reads the txns between `from` and `until`, both excluded. Returns `None` if the log does not have `from` and all
/// txns after it, or if they have more than `bytes_max` bytes.
///
/// If a leader has replaced the database of this server, txns are missing in the log. Between two epochs the zxids do
/// not show such a gap. The snapshot that was written at that time shows it. On an Apache learner it can have the
/// zxid of the epoch's first txn, which is logged after it.
///
/// # Errors
/// Damage in the log, and disk errors.
pub fn read_txns_between(
    disk: &dyn Disk,
    from: Zxid,
    until: Zxid,
    bytes_max: u64,
    body_bytes_max: usize,
) -> Result<Option<Vec<(Zxid, Bytes)>>, LogError> {
    let before = Zxid(from.0.saturating_sub(1));
    let io = |error| LogFault::Io(error).at("the log", 0);
    let snapshots = list_snapshots(disk).map_err(io)?;
    let hides_no_gap = |previous: Zxid, next: Zxid| {
        let is_between = |zxid: Zxid| previous < zxid && zxid <= next;
        previous.epoch() == next.epoch() || !snapshots.iter().any(|file| is_between(file.zxid))
    };
    let (files, _) = files_to_replay(disk, before).map_err(io)?;
    if files.first().is_none_or(|first| first.zxid > from) {
        return Ok(None);
    }
    let mut walk = LogWalk::new(disk, &files, before, body_bytes_max);
    let mut txns = Vec::new();
    let mut bytes = 0;
    let mut last = None;
    let mut has_until = false;
    // The beginning of an epoch is no txn, so the log need not have it.
    let from_is_txn = from.counter() != 0;
    while let Some(zxid) = walk.advance()? {
        if zxid >= until {
            has_until = zxid == until;
            break;
        }
        if zxid > from {
            let lacks_from = from_is_txn && last.is_none();
            let previous = last.unwrap_or(from);
            if lacks_from || !hides_no_gap(previous, zxid) {
                return Ok(None);
            }
            bytes += walk.body().len() as u64;
            if bytes > bytes_max {
                return Ok(None);
            }
            txns.push((zxid, Bytes::copy_from_slice(walk.body())));
        }
        last = Some(zxid);
    }
    if let Some(error) = walk.altered_tail() {
        return Err(error);
    }
    let lacks_from = from_is_txn && last.is_none();
    let end = last.unwrap_or(from);
    // A former observer can have `until` only in memory. The snapshot that shows its gap is then later than that txn.
    let is_end_certain = has_until || end.epoch() == until.epoch();
    let reaches_until = is_end_certain && follows(end, until) && hides_no_gap(end, until);
    if lacks_from || !reaches_until {
        return Ok(None);
    }
    Ok(Some(txns))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::log_files::LogFile;
    use crate::database::storage::txn_log::{put_header, put_record};
    use crate::database::storage::{Dir, MemoryDisk};
    use crate::wire::ids::SessionId;
    use crate::wire::proto::{ErrorCode, OpCode};
    use crate::wire::txn::{Txn, TxnHeader};

    fn log(zxids: &[(i32, u32)]) -> MemoryDisk {
        let disk = MemoryDisk::new();
        let mut file = Vec::new();
        put_header(&mut file);
        for (epoch, counter) in zxids {
            let zxid = Zxid::new(*epoch, *counter);
            let mut body = Vec::new();
            TxnHeader { session: SessionId(1), cxid: 1, zxid, time_ms: 1, op: OpCode::ERROR }.encode(&mut body);
            Txn::Error(ErrorCode::NO_NODE).encode(OpCode::ERROR, &mut body);
            put_record(&mut file, &body);
        }
        let first = zxids.first().map_or(Zxid::ZERO, |(epoch, counter)| Zxid::new(*epoch, *counter));
        disk.put(Dir::Logs, &LogFile::new(first).name, file);
        disk
    }

    fn range(disk: &MemoryDisk, from: (i32, u32), until: (i32, u32), bytes_max: u64) -> Option<Vec<(i32, u32)>> {
        let from = Zxid::new(from.0, from.1);
        let until = Zxid::new(until.0, until.1);
        let txns = read_txns_between(disk, from, until, bytes_max, 1 << 20).expect("a sound log")?;
        Some(txns.iter().map(|(zxid, _)| (zxid.epoch(), zxid.counter())).collect())
    }

    #[test]
    fn a_range_is_complete_or_refused() {
        let disk = log(&[(1, 1), (1, 2), (1, 3), (2, 1), (2, 2)]);
        assert_eq!(range(&disk, (1, 1), (2, 2), 1000), Some(vec![(1, 2), (1, 3), (2, 1)]));
        assert_eq!(range(&disk, (1, 3), (2, 1), 1000), Some(vec![]));
        assert_eq!(range(&disk, (2, 0), (2, 2), 1000), Some(vec![(2, 1)]), "it has seen the beginning of the epoch");
        assert_eq!(range(&disk, (1, 0), (2, 2), 1000), None, "nothing tells what is before the log");
        assert_eq!(range(&disk, (1, 2), (2, 4), 1000), None, "the log ends before");
        assert_eq!(range(&disk, (1, 1), (2, 2), 50), None, "that is too much");
        assert_eq!(range(&log(&[]), (1, 1), (2, 2), 1000), None);
    }

    #[test]
    fn an_observer_that_has_kept_no_log_leaves_a_gap_before_the_txns_in_its_memory() {
        for logged in [&[(1, 1), (1, 2)][..], &[(1, 1), (1, 2), (5, 1)]] {
            let disk = log(logged);
            disk.put(Dir::Snapshots, "snapshot.40000000a", "");
            assert_eq!(range(&disk, (1, 1), (4, 1), 1000), None, "{logged:?}");
        }
    }

    #[test]
    fn a_database_from_a_leader_between_two_epochs_leaves_a_gap_in_the_log() {
        let disk = log(&[(1, 1), (1, 2), (3, 1), (3, 2)]);
        disk.put(Dir::Snapshots, "snapshot.100000002", "");
        assert_eq!(range(&disk, (1, 1), (3, 2), 1000), Some(vec![(1, 2), (3, 1)]), "one of what is in the log");
        let replaced = log(&[(1, 1), (1, 2), (3, 1), (3, 2)]);
        replaced.put(Dir::Snapshots, "snapshot.300000001", "");
        assert_eq!(range(&replaced, (1, 1), (3, 2), 1000), None, "the second txn may have been discarded");
        disk.put(Dir::Snapshots, "snapshot.200000005", "");
        assert_eq!(range(&disk, (1, 1), (3, 2), 1000), None);
        assert_eq!(range(&disk, (1, 1), (3, 1), 1000), None);
        assert_eq!(range(&disk, (3, 1), (3, 3), 1000), Some(vec![(3, 2)]));
    }
}
