//! Finds the committed txns after a zxid in the log, for backups. They are not copied: the result says where they are in the
//! files.
//!
//! A log can contain txns that were never committed. If a leader's snapshot has replaced the database of this server, they stay
//! in the log before the gap that the snapshot leaves. So txns are treated as committed only if the log continues from them
//! without a gap, or if something else proves it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::slice;

use super::disk::{Dir, Disk};
use super::log_files::{LogFile, files_to_replay, follows};
use super::snapshot_files::{SnapshotFile, list_snapshots};
use super::txn_log::{LogError, LogFault, LogReader, LogStep};
use crate::wire::ids::{Epoch, Zxid};

/// The maximum number of chunks in one result. Each is an open file later.
const CHUNKS_MAX: usize = 64;

/// What a server knows of its history at one point in time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KnownHistory {
    /// Everything up to here is committed and on this server's disk. It is the zxid of a txn, of a leader's snapshot, or of the
    /// beginning of an epoch.
    pub upto: Zxid,
    /// The last txn before each epoch, as far as that is known.
    pub last_txns: BTreeMap<Epoch, Zxid>,
}

/// The result of a search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnsAfter {
    /// The next txns.
    Found(LogPart),
    /// There is no later txn yet.
    Nothing,
    /// Txns after the zxid are missing in the log.
    Gap,
    /// The history of this server does not contain the zxid.
    Unknown,
}

/// Consecutive txns in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogPart {
    /// The first txn.
    pub first: Zxid,
    /// The last txn.
    pub last: RecordPosition,
    /// Their records, in order.
    pub chunks: Vec<LogChunk>,
}

/// A part of a log file that consists of whole records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogChunk {
    /// The name of the file.
    pub file: String,
    /// The start of the first record, in bytes.
    pub start: u64,
    /// The end of the last record, in bytes.
    pub end: u64,
}

/// Where a txn is in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordPosition {
    /// The txn.
    pub zxid: Zxid,
    /// The name of the file.
    pub file: String,
    /// The start of the record, in bytes.
    pub offset: u64,
}

/// Finds txns after `after` that total about `bytes_max` bytes, but at least one. `position` can say where the txn `after` or
/// an earlier one is; without it, the search begins at the start of a file.
///
/// # Errors
/// Damage in the log, and disk errors.
pub fn find_txns_after(
    disk: &dyn Disk,
    after: Zxid,
    history: &KnownHistory,
    position: Option<&RecordPosition>,
    bytes_max: u64,
    body_bytes_max: usize,
) -> Result<TxnsAfter, LogError> {
    if after >= history.upto {
        return Ok(TxnsAfter::Nothing);
    }
    let io = |error| LogFault::Io(error).at("the log", 0);
    // The snapshots are listed first, because autopurge removes logs first: a snapshot that shows a gap is still there.
    let snapshots = list_snapshots(disk).map_err(io)?;
    let (files, _) = files_to_replay(disk, Zxid(after.0 - 1)).map_err(io)?;
    let mut search =
        LogSearch { after, history, snapshots, bytes_max, previous: None, part: None, bytes: 0, is_full: false };
    let mut files = files.iter();
    while let Some(file) = files.next() {
        let mut reader = if let Some(position) = position
            && position.file == file.name
            && position.zxid <= after
            && let Some(reader) = go_to(disk, position, body_bytes_max)
        {
            search.previous = Some(position.zxid);
            reader
        } else {
            open(disk, file, body_bytes_max)?
        };
        if let Some(result) = search.read(disk, &mut reader, &files)? {
            return Ok(result);
        }
    }
    Ok(search.end_of_log())
}

type BoxedLogReader = LogReader<Box<dyn std::io::Read + Send>>;

fn open(disk: &dyn Disk, file: &LogFile, body_bytes_max: usize) -> Result<BoxedLogReader, LogError> {
    let source = disk.open(Dir::Logs, &file.name, 0).map_err(|error| LogFault::Io(error).at(&file.name, 0))?;
    LogReader::open(source, &file.name, body_bytes_max)
}

/// Goes to a txn, if it is still there. The file may have been truncated or removed since the position was noted.
fn go_to(disk: &dyn Disk, position: &RecordPosition, body_bytes_max: usize) -> Option<BoxedLogReader> {
    let source = disk.open(Dir::Logs, &position.file, position.offset).ok()?;
    let mut reader = LogReader::continue_at(source, position.offset, &position.file, body_bytes_max);
    let is_there =
        matches!(reader.advance_on(disk), Ok(LogStep::Record)) && reader.zxid().is_ok_and(|zxid| zxid == position.zxid);
    is_there.then_some(reader)
}

struct LogSearch<'a> {
    after: Zxid,
    history: &'a KnownHistory,
    snapshots: Vec<SnapshotFile>,
    bytes_max: u64,
    /// The last txn that was read.
    previous: Option<Zxid>,
    part: Option<LogPart>,
    /// The length of the part, in bytes.
    bytes: u64,
    /// The part is complete, but its last txn is not yet proven to be committed.
    is_full: bool,
}

impl LogSearch<'_> {
    /// Reads one file. Returns the result if the search ends there.
    fn read(
        &mut self,
        disk: &dyn Disk,
        reader: &mut BoxedLogReader,
        later: &slice::Iter<'_, LogFile>,
    ) -> Result<Option<TxnsAfter>, LogError> {
        loop {
            match reader.advance_on(disk) {
                Ok(LogStep::Record) => {}
                // If txns are missing here, the next txn does not follow.
                Ok(LogStep::End | LogStep::Torn) => return Ok(None),
                // The log thread may be writing there.
                Err(LogError { fault: LogFault::Checksum { .. } | LogFault::Length { .. }, .. })
                    if later.len() == 0 =>
                {
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
            let zxid = reader.zxid()?;
            // Apache can log txns twice, and a failed txn with the zxid of the txn before.
            let is_repeat = self.previous.is_some_and(|previous| zxid <= previous);
            if zxid <= self.after || is_repeat {
                self.previous = self.previous.max(Some(zxid));
                continue;
            }
            let refusal = if self.part.is_none() { self.check_first_link(zxid) } else { self.check_next_link(zxid) };
            if refusal.is_some() {
                return Ok(refusal);
            }
            if zxid > self.history.upto || self.is_proven_by(zxid) {
                return Ok(Some(self.result()));
            }
            if !self.is_full {
                self.add(zxid, reader);
            }
            self.previous = Some(zxid);
            if zxid == self.history.upto || (self.is_full && self.is_committed()) {
                return Ok(Some(self.result()));
            }
        }
    }

    /// Adds the current record, if there is room for it.
    fn add(&mut self, zxid: Zxid, reader: &BoxedLogReader) {
        let start = reader.offset();
        let end = reader.record_end();
        let last = RecordPosition { zxid, file: reader.file().to_owned(), offset: start };
        let new_chunk = || LogChunk { file: reader.file().to_owned(), start, end };
        match &mut self.part {
            None => self.part = Some(LogPart { first: zxid, last, chunks: vec![new_chunk()] }),
            Some(_) if self.bytes + (end - start) > self.bytes_max => {
                self.is_full = true;
                return;
            }
            Some(part) => {
                let count = part.chunks.len();
                match part.chunks.last_mut() {
                    Some(chunk) if chunk.file == reader.file() && chunk.end == start => chunk.end = end,
                    _ if count == CHUNKS_MAX => {
                        self.is_full = true;
                        return;
                    }
                    _ => part.chunks.push(new_chunk()),
                }
                part.last = last;
            }
        }
        self.bytes += end - start;
    }

    /// Checks whether `next` is the first txn after `after`. Returns the result if it is not.
    fn check_first_link(&self, next: Zxid) -> Option<TxnsAfter> {
        let after = self.after_txn();
        // If this server has a snapshot at that zxid, its history contains the zxid.
        let is_snapshot = self.snapshots.iter().any(|file| file.zxid == self.after);
        let is_next_zxid = self.after.0 + 1 == next.0;
        let begins_next_epoch =
            after.is_some_and(|after| follows(after, next) && self.last_txn_before(next) == Some(after));
        let continues_snapshot = is_snapshot && self.leads(self.after, next);
        if is_next_zxid || begins_next_epoch || continues_snapshot {
            return None;
        }
        let Some(previous) = self.previous else { return Some(TxnsAfter::Gap) };
        if !self.leads(previous, next) {
            return Some(TxnsAfter::Gap);
        }
        // No txn is missing between `previous` and `next`, so a caller whose last txn is another one has another history.
        if after == Some(previous) { None } else { Some(TxnsAfter::Unknown) }
    }

    /// Checks whether `next` follows the last txn that was read. Returns the result if it does not.
    fn check_next_link(&self, next: Zxid) -> Option<TxnsAfter> {
        match self.previous {
            Some(previous) if self.leads(previous, next) => None,
            _ => Some(TxnsAfter::Gap),
        }
    }

    /// Whether no txn is missing between the two. Between two epochs the zxids do not show a gap. The snapshot that has made the
    /// gap shows it, but a leader can have written one at the beginning of its epoch without a gap.
    fn leads(&self, previous: Zxid, next: Zxid) -> bool {
        let is_between = |file: &SnapshotFile| previous < file.zxid && file.zxid < next;
        if !follows(previous, next) {
            return false;
        }
        if previous.epoch() == next.epoch() || self.last_txn_before(next) == Some(previous) {
            return true;
        }
        !self.snapshots.iter().any(is_between)
    }

    /// The last txn before the epoch of `zxid`, if it is known.
    fn last_txn_before(&self, zxid: Zxid) -> Option<Zxid> {
        self.history.last_txns.get(&zxid.epoch()).copied()
    }

    /// The last txn of a caller that has everything up to `after`, which can be the beginning of an epoch.
    fn after_txn(&self) -> Option<Zxid> {
        if self.after.counter() == 0 && self.after != Zxid::ZERO {
            self.last_txn_before(self.after)
        } else {
            Some(self.after)
        }
    }

    /// Whether the log continues from the complete part to a txn of a later epoch.
    fn is_proven_by(&self, zxid: Zxid) -> bool {
        self.is_full && self.part.as_ref().is_some_and(|part| part.last.zxid.epoch() < zxid.epoch())
    }

    /// Whether the last txn of the part is known to be committed. A leader commits the txns of its epoch in order.
    fn is_committed(&self) -> bool {
        let Some(LogPart { last: RecordPosition { zxid, .. }, .. }) = &self.part else { return false };
        let proves = |later: Zxid| later.epoch() == zxid.epoch() && later >= *zxid;
        let next_epoch = self.history.last_txns.range((Excluded(zxid.epoch()), Unbounded)).next();
        proves(self.history.upto)
            || next_epoch.is_some_and(|(_, last)| proves(*last))
            || self.snapshots.iter().any(|file| proves(file.zxid))
    }

    /// The log has ended before `upto`. That is right only if `upto` is the beginning of an epoch without txns.
    fn end_of_log(&mut self) -> TxnsAfter {
        let upto = self.history.upto;
        let last = if self.part.is_some() { self.previous } else { self.after_txn() };
        if upto.counter() == 0 && last.is_some() && self.last_txn_before(upto) == last {
            self.result()
        } else {
            TxnsAfter::Gap
        }
    }

    fn result(&mut self) -> TxnsAfter {
        self.part.take().map_or(TxnsAfter::Nothing, TxnsAfter::Found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;
    use crate::database::storage::txn_log::{HEADER_LENGTH, put_header, put_record};
    use crate::wire::ids::SessionId;
    use crate::wire::proto::{ErrorCode, OpCode};
    use crate::wire::txn::{Txn, TxnHeader};

    type Ids = (i32, u32);

    fn zxid((epoch, counter): Ids) -> Zxid {
        Zxid::new(epoch, counter)
    }

    /// A disk with one log file for each list.
    fn log(files: &[&[Ids]]) -> MemoryDisk {
        let disk = MemoryDisk::new();
        for ids in files {
            let mut file = Vec::new();
            put_header(&mut file);
            for id in *ids {
                let mut body = Vec::new();
                TxnHeader { session: SessionId(1), cxid: 1, zxid: zxid(*id), time_ms: 1, op: OpCode::ERROR }
                    .encode(&mut body);
                Txn::Error(ErrorCode::NO_NODE).encode(OpCode::ERROR, &mut body);
                put_record(&mut file, &body);
            }
            file.resize(file.len() + 100, 0);
            disk.put(Dir::Logs, &LogFile::new(zxid(ids[0])).name, file);
        }
        disk
    }

    fn snapshot(disk: &MemoryDisk, id: Ids) {
        disk.put(Dir::Snapshots, &format!("snapshot.{:x}", zxid(id).0), "");
    }

    fn history(upto: Ids, last_txns: &[(Epoch, Ids)]) -> KnownHistory {
        KnownHistory {
            upto: zxid(upto),
            last_txns: last_txns.iter().map(|(epoch, last)| (*epoch, zxid(*last))).collect(),
        }
    }

    const ALL: u64 = 1 << 20;

    fn find(disk: &MemoryDisk, after: Ids, history: &KnownHistory, bytes_max: u64) -> TxnsAfter {
        find_txns_after(disk, zxid(after), history, None, bytes_max, 1 << 20).expect("a sound log")
    }

    /// The zxids in the bytes that a caller gets.
    fn found(disk: &MemoryDisk, result: &TxnsAfter) -> Vec<Ids> {
        let TxnsAfter::Found(part) = result else { panic!("{result:?}") };
        let mut bytes = Vec::new();
        put_header(&mut bytes);
        for chunk in &part.chunks {
            let file = disk.get(Dir::Logs, &chunk.file).expect("there");
            bytes.extend_from_slice(&file[chunk.start as usize..chunk.end as usize]);
        }
        let mut reader = LogReader::open(&bytes[..], "answer", 1 << 20).expect("a header");
        let mut zxids = Vec::new();
        while reader.advance().expect("whole records") == LogStep::Record {
            zxids.push(reader.zxid().expect("a txn"));
        }
        assert_eq!((zxids.first(), zxids.last()), (Some(&part.first), Some(&part.last.zxid)));
        zxids.iter().map(|zxid| (zxid.epoch(), zxid.counter())).collect()
    }

    #[test]
    fn txns_are_found_over_several_files_up_to_the_last_committed_one() {
        let disk = log(&[&[(1, 1), (1, 2)], &[(1, 3)], &[(2, 1), (2, 2), (2, 3)]]);
        let known = history((2, 2), &[]);
        let after = |id| found(&disk, &find(&disk, id, &known, ALL));
        assert_eq!(after((1, 1)), [(1, 2), (1, 3), (2, 1), (2, 2)]);
        assert_eq!(after((1, 3)), [(2, 1), (2, 2)]);
        assert_eq!(find(&disk, (0, 0), &known, ALL), TxnsAfter::Gap, "nothing tells that there was no epoch before");
        snapshot(&disk, (0, 0));
        assert_eq!(after((0, 0)), [(1, 1), (1, 2), (1, 3), (2, 1), (2, 2)]);
        for id in [(2, 2), (2, 3)] {
            assert_eq!(find(&disk, id, &known, ALL), TxnsAfter::Nothing);
        }
        assert_eq!(find(&disk, (1, 4), &known, ALL), TxnsAfter::Unknown);
    }

    #[test]
    fn each_answer_continues_the_one_before() {
        let disk = log(&[&[(1, 1), (1, 2), (1, 3), (1, 4)], &[(1, 5), (2, 1)]]);
        let known = history((2, 1), &[]);
        let mut last = zxid((1, 0));
        let mut position = None;
        let mut all = Vec::new();
        while let TxnsAfter::Found(part) =
            find_txns_after(&disk, last, &known, position.as_ref(), 100, 1 << 20).expect("a sound log")
        {
            all.push(found(&disk, &TxnsAfter::Found(part.clone())));
            last = part.last.zxid;
            position = Some(part.last);
        }
        assert!(all.len() > 2, "{all:?}");
        assert_eq!(all.concat(), [(1, 1), (1, 2), (1, 3), (1, 4), (1, 5), (2, 1)]);
        let one = find(&disk, (1, 1), &known, 1);
        assert_eq!(found(&disk, &one), [(1, 2)], "there is always one");
    }

    #[test]
    fn the_position_of_any_txn_leads_to_the_same_result() {
        let disk = log(&[&[(1, 1), (1, 2), (1, 3), (3, 1)], &[(3, 2), (3, 3)]]);
        let known = history((3, 3), &[]);
        for before in [(1, 0), (1, 1), (1, 2), (1, 3), (3, 1), (3, 2)] {
            let TxnsAfter::Found(LogPart { last, .. }) = find(&disk, before, &known, 1) else { panic!("{before:?}") };
            for after in (0..4).flat_map(|epoch| (0..5).map(move |counter| (epoch, counter))) {
                let result = find_txns_after(&disk, zxid(after), &known, Some(&last), ALL, 1 << 20);
                assert_eq!(result.expect("a sound log"), find(&disk, after, &known, ALL), "{after:?} from {last:?}");
            }
        }
    }

    #[test]
    fn a_position_that_is_no_longer_right_is_ignored() {
        let disk = log(&[&[(1, 1), (1, 2), (1, 3)]]);
        let known = history((1, 3), &[]);
        for (file, offset) in [("log.100000001", HEADER_LENGTH as u64), ("log.100000001", 17), ("log.5", 16)] {
            let position = RecordPosition { zxid: zxid((1, 2)), file: file.to_owned(), offset };
            let result = find_txns_after(&disk, zxid((1, 2)), &known, Some(&position), ALL, 1 << 20);
            assert_eq!(found(&disk, &result.expect("a sound log")), [(1, 3)]);
        }
    }

    #[test]
    fn a_log_without_the_next_txn_is_a_gap() {
        let disk = log(&[&[(1, 5), (1, 6)], &[(2, 1)]]);
        let known = history((2, 1), &[]);
        assert_eq!(found(&disk, &find(&disk, (1, 4), &known, ALL)), [(1, 5), (1, 6), (2, 1)], "the next one is there");
        for id in [(0, 0), (1, 1), (1, 3)] {
            assert_eq!(find(&disk, id, &known, ALL), TxnsAfter::Gap, "{id:?}");
        }
        let disk = log(&[&[(3, 5), (3, 6)]]);
        let known = history((3, 6), &[(3, (1, 4))]);
        assert_eq!(find(&disk, (1, 4), &known, ALL), TxnsAfter::Gap, "the beginning of the epoch is missing");
    }

    #[test]
    fn a_database_that_is_newer_than_the_log_is_a_gap() {
        let disk = log(&[&[(1, 5), (1, 6)], &[(2, 1)]]);
        let restored = history((2, 3), &[]);
        assert_eq!(find(&disk, (2, 1), &restored, ALL), TxnsAfter::Gap, "the database has come as a snapshot");
        assert_eq!(find(&MemoryDisk::new(), (1, 4), &restored, ALL), TxnsAfter::Gap);
    }

    #[test]
    fn txns_before_a_leaders_snapshot_are_not_taken_for_committed() {
        // Only (1, 2) was committed when the snapshot came.
        let disk = log(&[&[(1, 1), (1, 2), (1, 3), (1, 4)], &[(3, 1), (3, 2)]]);
        snapshot(&disk, (2, 5));
        let known = history((3, 2), &[]);
        for bytes_max in [1, 100, ALL] {
            assert_eq!(find(&disk, (1, 1), &known, bytes_max), TxnsAfter::Gap, "{bytes_max}");
        }
        assert_eq!(found(&disk, &find(&disk, (2, 5), &known, ALL)), [(3, 1), (3, 2)]);
        assert_eq!(find(&disk, (2, 4), &known, ALL), TxnsAfter::Gap);
        snapshot(&disk, (1, 2));
        assert_eq!(found(&disk, &find(&disk, (1, 1), &known, 1)), [(1, 2)], "a snapshot proves that it was committed");
    }

    #[test]
    fn known_epochs_show_that_a_snapshot_between_two_of_them_has_left_no_gap() {
        let disk = log(&[&[(1, 1), (1, 2)], &[(3, 1), (3, 2)]]);
        snapshot(&disk, (3, 0));
        assert_eq!(find(&disk, (1, 1), &history((3, 2), &[]), ALL), TxnsAfter::Gap);
        let known = history((3, 2), &[(2, (1, 2)), (3, (1, 2))]);
        assert_eq!(found(&disk, &find(&disk, (1, 1), &known, ALL)), [(1, 2), (3, 1), (3, 2)]);
        assert_eq!(found(&disk, &find(&disk, (1, 1), &known, 1)), [(1, 2)]);
        assert_eq!(found(&disk, &find(&disk, (2, 0), &known, ALL)), [(3, 1), (3, 2)], "an epoch without txns");
        let shorter = history((3, 2), &[(3, (1, 1))]);
        assert_eq!(find(&disk, (1, 1), &shorter, ALL), TxnsAfter::Gap, "(1, 2) was never committed");
    }

    #[test]
    fn the_beginning_of_an_epoch_is_no_txn() {
        let disk = log(&[&[(1, 1), (1, 2)]]);
        let known = history((2, 0), &[(2, (1, 2))]);
        assert_eq!(find(&disk, (1, 2), &known, ALL), TxnsAfter::Nothing);
        assert_eq!(found(&disk, &find(&disk, (1, 1), &known, ALL)), [(1, 2)]);
        let from_a_leader = history((2, 0), &[(2, (1, 9))]);
        assert_eq!(find(&disk, (1, 2), &from_a_leader, ALL), TxnsAfter::Gap);
    }
}
