//! The cases of the table in storage.md 7, on a disk in memory.

use super::*;
use crate::config::Compression;
use crate::database::storage::flushed_zxid::{FLUSHED_FILE, create_flushed, write_flushed};
use crate::database::storage::last_logged::{LAST_LOGGED_FILE, write_last_logged};
use crate::database::storage::log_files::Tail;
use crate::database::storage::log_range::read_txns_between;
use crate::database::storage::read_until::{each_txn, read_until};
use crate::database::storage::repair::{RepairCause, RepairHistory};
use crate::database::storage::snapshot::Trailer;
use crate::database::storage::snapshot_body::{SnapshotSink, put_count, put_terminator, put_znode};
use crate::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
use crate::database::storage::txn_log::{LogError, LogFault, RECORD_OVERHEAD, put_header, put_record};
use crate::database::storage::txns_after::{KnownHistory, TxnsAfter, find_txns_after};
use crate::database::tree::StoredStat;
use crate::files::retention::purge_before;
use crate::files::scrub::find_damage;
use crate::files::truncate::{carry_out, plan_cleanup_after_snapshot};
use crate::time::WallTime;
use crate::wire::ids::SessionId;
use crate::wire::proto::{AclBytes, ErrorCode, OpCode};
use crate::wire::txn::{LogEntry, SetDataTxn, Txn, TxnHeader};

/// Records the calls.
#[derive(Default)]
struct Told {
    resets: usize,
    nodes: usize,
    loaded: Option<Zxid>,
    applied: Vec<i64>,
    failures: usize,
    refuses: Option<i64>,
    is_untouched: bool,
}

impl SnapshotSink for Told {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StoredStat) -> Result<(), String> {
        self.nodes += 1;
        Ok(())
    }
}

impl RecoveryTarget for Told {
    fn reset(&mut self) {
        *self =
            Self { resets: self.resets + 1, refuses: self.refuses, is_untouched: self.is_untouched, ..Self::default() };
    }

    fn is_untouched(&self) -> bool {
        self.is_untouched
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, _: &Trailer) {
        self.loaded = Some(zxid);
    }

    fn apply(&mut self, entry: &LogEntry<'_>, body: &[u8]) -> Result<(), String> {
        assert_eq!(LogEntry::decode(body).as_ref(), Ok(entry));
        if self.refuses == Some(entry.header.zxid.0) {
            return Err("no room".to_owned());
        }
        self.applied.push(entry.header.zxid.0);
        self.failures += usize::from(entry.header.op == OpCode::ERROR);
        Ok(())
    }
}

fn snapshot(disk: &MemoryDisk, zxid: i64) -> String {
    let file = SnapshotFile::new(Zxid(zxid), Compression::Plain);
    let written = write_snapshot(disk, &file, &mut |writer| {
        let mut body = Vec::new();
        put_count(&mut body, 0);
        put_count(&mut body, 0);
        put_znode(&mut body, "", None, -1, &StoredStat::default());
        put_terminator(&mut body);
        writer.write_body(&body)?;
        Ok(Trailer::default())
    });
    written.expect("memory");
    file.name
}

fn record(zxid: i64) -> Vec<u8> {
    record_of(zxid, OpCode::CREATE_SESSION, Txn::CreateSession(4000))
}

fn record_of(zxid: i64, op: OpCode, txn: Txn<'_>) -> Vec<u8> {
    let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: Zxid(zxid), time_ms: 1, op };
    let mut body = Vec::new();
    LogEntry { header, txn, digest: None }.encode(&mut body);
    let mut out = Vec::new();
    put_record(&mut out, &body);
    out
}

fn log(disk: &MemoryDisk, zxids: &[i64]) -> String {
    let mut bytes = Vec::new();
    put_header(&mut bytes);
    for zxid in zxids {
        bytes.extend(record(*zxid));
    }
    let file = LogFile::new(Zxid(zxids[0]));
    disk.put(Dir::Logs, &file.name, bytes);
    file.name
}

fn run(disk: &MemoryDisk, options: RecoveryOptions) -> (Told, Result<Recovered, RecoveryError>) {
    let mut told = Told::default();
    let recovered = recover(disk, &options, &mut told);
    (told, recovered)
}

fn default_run(disk: &MemoryDisk) -> (Told, Result<Recovered, RecoveryError>) {
    run(disk, RecoveryOptions::default())
}

#[test]
fn an_empty_directory_is_new_or_lost() {
    let (told, recovered) = default_run(&MemoryDisk::new());
    let recovered = recovered.expect("new");
    assert_eq!((recovered.origin, recovered.last_zxid, told.resets), (DatabaseOrigin::New, Zxid::ZERO, 1));

    let careful = RecoveryOptions { autocreate: false, ..RecoveryOptions::default() };
    assert!(matches!(run(&MemoryDisk::new(), careful).1, Err(RecoveryError::NoDatabase)), "no leader can send it");
    let recovered = run(&MemoryDisk::new(), RecoveryOptions { autocreate: false, ..member() }).1.expect("lost");
    assert_eq!((recovered.origin, recovered.last_zxid), (DatabaseOrigin::Lost, Zxid(-1)));
    assert!(matches!(recovered.notes[..], [RecoveryNote::NotVoting]));
}

#[test]
fn the_initialize_marker_makes_an_empty_directory_new_and_is_removed() {
    let disk = MemoryDisk::new();
    disk.put(Dir::LogRoot, "initialize", "");
    let careful = RecoveryOptions { autocreate: false, ..RecoveryOptions::default() };
    let (_, recovered) = run(&disk, careful);
    assert_eq!(recovered.expect("new").origin, DatabaseOrigin::New);
    // Until snapshot.0 is written, a crash would lose the information of the marker.
    assert!(disk.get(Dir::LogRoot, "initialize").is_some());
    snapshot(&disk, 0);
    remove_initialize_file(&disk).expect("memory");
    assert!(disk.get(Dir::LogRoot, "initialize").is_none());
    assert!(matches!(run(&disk, careful).1.expect("a database").origin, DatabaseOrigin::Snapshot(..)));
}

/// Recovers a member with `db.autocreate=false`, and returns whether it votes.
fn votes(disk: &MemoryDisk) -> bool {
    let recovered = run(disk, RecoveryOptions { autocreate: false, ..member() }).1.expect("starts");
    if recovered.origin == DatabaseOrigin::New {
        snapshot(disk, 0);
        remove_initialize_file(disk).expect("memory");
    }
    open_epochs(disk, recovered.last_zxid).expect("epochs that fit");
    recovered.origin != DatabaseOrigin::Lost
}

#[test]
fn a_database_without_a_txn_is_empty_until_a_leader_has_replaced_it() {
    for was_member in [false, true] {
        let disk = MemoryDisk::new();
        snapshot(&disk, 0);
        if was_member {
            open_epochs(&disk, Zxid::ZERO).expect("memory");
        }
        assert!(!votes(&disk) && !votes(&disk), "{was_member}");
        disk.put(Dir::Snapshots, "acceptedEpoch", "3");
        assert!(!votes(&disk), "a crash before the leader's database has arrived");
        disk.put(Dir::Snapshots, "currentEpoch", "3");
        assert!(votes(&disk), "an ensemble with epochs and no txn");
    }
}

#[test]
fn the_sessions_of_a_standalone_server_are_no_database() {
    for (zxid, is_untouched, is_lost) in [(1, true, true), (1, false, false), (0x1_0000_0001, true, false)] {
        let disk = MemoryDisk::new();
        snapshot(&disk, 0);
        log(&disk, &[zxid]);
        let options = RecoveryOptions { autocreate: false, ..member() };
        let recovered = recover(&disk, &options, &mut Told { is_untouched, ..Told::default() }).expect("starts");
        assert_eq!(recovered.origin == DatabaseOrigin::Lost, is_lost, "{zxid:x} {is_untouched}");
    }
}

#[test]
fn an_initialized_member_votes_after_a_restart_before_its_first_election() {
    for has_snapshot in [false, true] {
        let disk = MemoryDisk::new();
        if has_snapshot {
            snapshot(&disk, 0);
        }
        assert!(!votes(&disk));
        disk.put(Dir::DataRoot, "initialize", "");
        assert!(votes(&disk) && disk.get(Dir::DataRoot, "initialize").is_none() && votes(&disk), "{has_snapshot}");
        log(&disk, &[1]);
        assert!(votes(&disk) && disk.get(Dir::Snapshots, "initialized").is_none(), "{has_snapshot}");
    }
}

/// zkServer-initialize.sh puts the marker into dataDir only.
#[test]
fn the_marker_is_found_in_either_directory() {
    let careful = RecoveryOptions { autocreate: false, ..RecoveryOptions::default() };
    for dir in [Dir::DataRoot, Dir::LogRoot] {
        let disk = MemoryDisk::new();
        disk.put(dir, "initialize", "");
        assert_eq!(run(&disk, careful).1.expect("new").origin, DatabaseOrigin::New, "{dir:?}");
        remove_initialize_file(&disk).expect("memory");
        assert!(disk.get(dir, "initialize").is_none(), "{dir:?}");
    }
}

/// A server that has logged up to 5. It has a snapshot at 3, and the log from 4 on is in another directory.
fn without_its_log() -> MemoryDisk {
    let disk = MemoryDisk::new();
    snapshot(&disk, 3);
    write_last_logged(&disk, Zxid(5), "/logs").expect("memory");
    disk.remove(Dir::Logs, LAST_LOGGED_FILE).expect("just written");
    disk
}

#[test]
fn a_standalone_server_refuses_to_start_if_logged_txns_are_missing() {
    let disk = without_its_log();
    let before = format!("{disk:?}");
    let error = default_run(&disk).1.expect_err("4 and 5 are missing");
    assert!(matches!(&error, RecoveryError::Missing(missing) if missing.found == Zxid(3)));
    let text = error.to_string();
    assert!(text.contains("0x5") && text.contains("0x3") && text.contains("/logs"), "{text}");
    assert_eq!(format!("{disk:?}"), before);
    // The log is restored.
    log(&disk, &[4, 5, 6]);
    assert_eq!(default_run(&disk).1.expect("whole").last_zxid, Zxid(6));
}

#[test]
fn a_missing_newest_log_file_and_its_missing_end_are_noticed() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    log(&disk, &[1, 2]);
    let newest = log(&disk, &[3]);
    write_last_logged(&disk, Zxid(3), "/logs").expect("memory");
    assert_eq!(default_run(&disk).1.expect("whole").last_zxid, Zxid(3));
    disk.edit(Dir::Logs, &newest, |bytes| bytes[HEADER_LENGTH + 40] ^= 1).expect("there");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Log(_))), "a crash does not damage what was flushed");
    assert!(disk.get(Dir::Logs, &newest).is_some(), "nothing is cut then");
    disk.edit(Dir::Logs, &newest, |bytes| bytes.truncate(7)).expect("there");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Missing(_))));
    disk.remove(Dir::Logs, &newest).expect("there");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Missing(_))));
}

#[test]
fn a_standalone_server_does_not_give_up_a_complete_but_damaged_last_txn() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    let name = log(&disk, &[1, 2]);
    disk.edit(Dir::Logs, &name, |bytes| {
        let end_of_record = bytes.iter().rposition(|byte| *byte != 0).expect("a record");
        bytes[end_of_record - 3] ^= 1;
    })
    .expect("there");
    let before = format!("{disk:?}");
    let error = default_run(&disk).1.expect_err("txn 2 may have been acknowledged");
    assert!(matches!(error, RecoveryError::Log(LogError { fault: LogFault::Altered, .. })), "{error}");
    assert_eq!(format!("{disk:?}"), before);
    disk.put(Dir::DataRoot, "initialize", "");
    assert!(default_run(&disk).1.is_err(), "an empty file accepts no loss");
}

#[test]
fn the_initialize_marker_accepts_no_missing_txns() {
    let disk = without_its_log();
    disk.put(Dir::DataRoot, "initialize", "");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Missing(_))));
}

#[test]
fn a_member_of_an_ensemble_that_misses_txns_waits_for_a_leader() {
    let member = RecoveryOptions { is_ensemble_member: true, ..RecoveryOptions::default() };
    let disk = without_its_log();
    let is_lost = |disk: &MemoryDisk| {
        let (told, recovered) = run(disk, member);
        let recovered = recovered.expect("starts");
        assert_eq!((told.nodes, told.applied), (0, vec![]), "nobody may read what is old");
        (recovered.origin, recovered.last_zxid, recovered.replayed) == (DatabaseOrigin::Lost, Zxid(-1), 0)
    };
    assert!(is_lost(&disk));
    // The server accepts the epoch of the leader and is killed then.
    disk.put(Dir::Snapshots, "acceptedEpoch", "7");
    assert!(is_lost(&disk));
    write_last_logged(&disk, Zxid(9), "/logs").expect("memory");
    assert!(is_lost(&disk));
    // The server gets the database of the leader.
    snapshot(&disk, 4);
    let plan = plan_cleanup_after_snapshot(&disk, Zxid(4), member.body_bytes_max).expect("memory");
    carry_out(&disk, &plan).expect("memory");
    assert_eq!(run(&disk, member).1.expect("whole").last_zxid, Zxid(4));
}

#[test]
fn txns_that_an_apache_server_has_truncated_are_not_reported_as_missing() {
    let disk = without_its_log();
    disk.put(Dir::Snapshots, "acceptedEpoch", "1");
    assert_eq!(default_run(&disk).1.expect("a later leader did not have the rest").last_zxid, Zxid(3));
    // Apache never removes all files.
    let disk = MemoryDisk::new();
    write_last_logged(&disk, Zxid(5), "/logs").expect("memory");
    disk.put(Dir::Snapshots, "acceptedEpoch", "1");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Missing(_))));
}

/// Apache writes a snapshot at every start, and its purge removes the logs before the oldest one.
#[test]
fn a_directory_that_an_apache_server_has_used_and_purged_is_complete() {
    let disk = without_its_log();
    disk.remove(Dir::Snapshots, "snapshot.3").expect("there");
    snapshot(&disk, 8);
    log(&disk, &[7, 8, 9]);
    let (told, recovered) = default_run(&disk);
    assert_eq!((told.applied, recovered.expect("whole").notes.len()), (vec![9], 0));
}

#[test]
fn a_last_log_file_with_an_incomplete_header_is_removed() {
    for length in 0..HEADER_LENGTH {
        let disk = MemoryDisk::new();
        snapshot(&disk, 0);
        log(&disk, &[1, 2]);
        let newest = log(&disk, &[3]);
        disk.edit(Dir::Logs, &newest, |bytes| bytes.truncate(length)).expect("just written");
        let recovered = default_run(&disk).1.expect("a crash leaves this");
        assert_eq!(recovered.last_zxid, Zxid(2), "{length} bytes");
        assert!(
            matches!(&recovered.notes[..], [RecoveryNote::BlankLogRemoved(name)] if *name == newest),
            "{length} bytes"
        );
        assert_eq!(disk.get(Dir::Logs, &newest), None, "{length} bytes");
    }
}

#[test]
fn the_txns_after_a_snapshot_are_replayed() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 3);
    log(&disk, &[1, 2]);
    log(&disk, &[3, 4, 5]);
    log(&disk, &[6]);
    let (told, recovered) = default_run(&disk);
    let recovered = recovered.expect("good");
    assert_eq!((told.loaded, told.applied), (Some(Zxid(3)), vec![4, 5, 6]));
    assert_eq!((recovered.last_zxid, recovered.replayed, recovered.durable.zxid()), (Zxid(6), 3, Zxid(6)));
    assert!(recovered.notes.is_empty());
}

#[test]
fn a_log_that_ends_before_the_snapshot_adds_nothing() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 9);
    log(&disk, &[1, 2, 3]);
    assert_eq!(default_run(&disk).1.expect("good").last_zxid, Zxid(9));
}

#[test]
fn if_the_newest_snapshot_is_damaged_the_older_one_and_more_of_the_log_are_used() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 1);
    let newest = snapshot(&disk, 3);
    disk.edit(Dir::Snapshots, &newest, |bytes| bytes[50] ^= 1).expect("just written");
    log(&disk, &[1, 2, 3, 4]);
    let (told, recovered) = default_run(&disk);
    assert_eq!((told.resets, told.nodes, told.loaded, told.applied), (2, 1, Some(Zxid(1)), vec![2, 3, 4]));
    assert!(matches!(recovered.expect("good").notes[..], [RecoveryNote::SnapshotDamaged(_)]));
}

#[test]
fn a_damaged_snapshot_with_txns_that_the_log_lacks_is_refused() {
    let epoch = |epoch: i64| epoch << 32;
    let refused = |txns: &[i64], bad: i64| {
        let disk = MemoryDisk::new();
        snapshot(&disk, epoch(1) + 1);
        let newest = snapshot(&disk, bad);
        disk.edit(Dir::Snapshots, &newest, |bytes| bytes[50] ^= 1).expect("just written");
        log(&disk, txns);
        matches!(default_run(&disk).1, Err(RecoveryError::LostWithSnapshot { .. }))
    };
    let txns = [epoch(1) + 1, epoch(1) + 2, epoch(3) + 1, epoch(3) + 2];
    assert!(refused(&txns, epoch(2) + 7), "a leader's database, which came between two epochs");
    assert!(refused(&txns, epoch(3) + 9), "and one that came last");
    assert!(!refused(&txns, epoch(1) + 2) && !refused(&txns, epoch(3) + 1), "one of what is in the log");
    assert!(refused(&txns[2..], epoch(3) + 1), "an interrupted purge has left the older snapshot without its logs");
    assert!(!refused(&txns[1..], epoch(3) + 1), "the log begins right after the older snapshot");
}

/// Apache writes `snapshot.0` directly under its name. A server that is killed during that has no data yet.
#[test]
fn snapshot_0_may_be_incomplete() {
    let disk = MemoryDisk::new();
    disk.put(Dir::Snapshots, "snapshot.0", "ZKSN");
    let (_, recovered) = default_run(&disk);
    let recovered = recovered.expect("a new database");
    assert_eq!((recovered.origin, recovered.last_zxid), (DatabaseOrigin::New, Zxid::ZERO));
    assert!(matches!(recovered.notes.as_slice(), [RecoveryNote::SnapshotIncomplete(name)] if name == "snapshot.0"));
    log(&disk, &[1]);
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::LogWithoutSnapshot { .. })));
}

#[test]
fn no_good_snapshot_is_refused_even_without_logs() {
    let disk = MemoryDisk::new();
    disk.put(Dir::Snapshots, "snapshot.5", "");
    disk.put(Dir::Snapshots, "snapshot.3.gz", b"\x1f\x8brotten".to_vec());
    let error = default_run(&disk).1.expect_err("nothing to load");
    assert!(matches!(&error, RecoveryError::NoGoodSnapshot { tried } if tried.len() == 2));
    let text = error.to_string();
    assert!(text.contains("snapshot.5: it is not complete") && text.contains("snapshot.3.gz"), "{text}");
}

#[test]
fn gaps_are_refused() {
    for zxids in [&[1, 3][..], &[2], &[1, 2, 1, 4]] {
        let disk = MemoryDisk::new();
        snapshot(&disk, 0);
        log(&disk, zxids);
        let result = default_run(&disk).1;
        assert!(matches!(result, Err(RecoveryError::Log(LogError { fault: LogFault::Gap { .. }, .. }))), "{zxids:?}");
    }
}

#[test]
fn repeated_records_are_skipped_by_every_reader() {
    let logs: [&[&[i64]]; 4] = [
        &[&[1, 2, 2, 3, 4, 5, 5]],
        &[&[1, 2, 3, 1, 2, 4, 2, 5]],
        &[&[1, 2, 3], &[2, 3, 4, 5]],
        &[&[1, 2], &[3, 2, 3, 4, 5]],
    ];
    for (files, from) in logs.into_iter().flat_map(|files| (1..5).map(move |from| (files, from))) {
        let disk = MemoryDisk::new();
        let max = member().body_bytes_max;
        snapshot(&disk, from);
        for zxids in files {
            log(&disk, zxids);
        }
        let expected: Vec<_> = (from + 1..=5).collect();
        assert_eq!(default_run(&disk).0.applied, expected, "{files:?}");
        assert_eq!(find_damage(&disk, Zxid(5), max).expect("memory"), None, "{files:?}");
        let diff = read_txns_between(&disk, Zxid(from), Zxid(6), u64::MAX, max).expect("no damage").expect("no gap");
        assert_eq!(diff.iter().map(|(zxid, _)| zxid.0).collect::<Vec<_>>(), expected, "{files:?}");
        let history = KnownHistory { upto: Zxid(5), ..KnownHistory::default() };
        let Ok(TxnsAfter::Found(part)) = find_txns_after(&disk, Zxid(from), &history, None, u64::MAX, max) else {
            panic!("no backup of {files:?} after {from}")
        };
        let bytes: u64 = part.chunks.iter().map(|chunk| chunk.end - chunk.start).sum();
        assert_eq!(bytes as usize, expected.len() * record(1).len(), "{files:?}");
    }
}

#[test]
fn another_txn_under_an_earlier_zxid_is_damage() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    let name = log(&disk, &[1, 2, 1]);
    let other = record_of(2, OpCode::CREATE_SESSION, Txn::CreateSession(4711));
    disk.edit(Dir::Logs, &name, |bytes| bytes.extend(other)).expect("a log");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Log(LogError { fault: LogFault::Order { .. }, .. }))));
    assert!(recover_or_repair(&disk, &member(), true, &mut Told::default()).expect("a member starts").1.is_some());
}

#[test]
fn a_garbled_last_txn_is_cut_off_only_if_it_may_not_have_been_flushed() {
    for (flushed, starts) in [(1, true), (2, false)] {
        let disk = MemoryDisk::new();
        snapshot(&disk, 0);
        let name = log(&disk, &[1, 2]);
        write_flushed(&disk, Zxid(flushed)).expect("memory");
        let end = HEADER_LENGTH + 2 * record(1).len();
        disk.edit(Dir::Logs, &name, |bytes| bytes[end - 9..end - 2].fill(7)).expect("a log");
        assert_eq!(default_run(&disk).1.is_ok(), starts, "flushed up to {flushed}");
    }
}

#[test]
fn a_zeroed_end_of_the_log_is_noticed_wherever_it_begins() {
    let intact = MemoryDisk::new();
    snapshot(&intact, 0);
    let name = log(&intact, &[1, 2, 3]);
    write_flushed(&intact, Zxid(3)).expect("memory");
    assert_eq!(run(&intact, member()).1.expect("intact").last_zxid, Zxid(3));
    for at in HEADER_LENGTH..HEADER_LENGTH + 3 * record(1).len() {
        let disk = intact.clone();
        disk.edit(Dir::Logs, &name, |bytes| bytes[at..].fill(0)).expect("a log");
        assert!(matches!(default_run(&disk.clone()).1, Err(RecoveryError::Missing(_))), "{at}");
        assert_eq!(run(&disk, member()).1.expect("starts").origin, DatabaseOrigin::Lost, "{at}");
    }
}

#[test]
fn a_write_that_apache_could_not_read_has_the_zxid_of_the_txn_before() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    let mut bytes = Vec::new();
    put_header(&mut bytes);
    bytes.extend(record(1));
    bytes.extend(record_of(1, OpCode::ERROR, Txn::Error(ErrorCode::MARSHALLING)));
    bytes.extend(record(2));
    disk.put(Dir::Logs, &LogFile::new(Zxid(1)).name, bytes);
    let (told, recovered) = default_run(&disk);
    assert_eq!((told.applied, recovered.expect("good").last_zxid), (vec![1, 2], Zxid(2)));
}

#[test]
fn a_txn_is_read_although_the_next_log_has_its_zxid_as_name() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 2);
    log(&disk, &[1, 2, 3]);
    let mut bytes = Vec::new();
    put_header(&mut bytes);
    bytes.extend(record_of(3, OpCode::ERROR, Txn::Error(ErrorCode::MARSHALLING)));
    bytes.extend(record(4));
    disk.put(Dir::Logs, "log.3", bytes);
    let max = RecoveryOptions::default().body_bytes_max;
    let is_real = |body: &[u8]| LogEntry::decode(body).expect("a txn").txn == Txn::CreateSession(4000);

    let (told, _) = default_run(&disk);
    assert_eq!((told.applied, told.failures), (vec![3, 4], 0), "a start");

    let mut listed = Vec::new();
    let list = |entry: &LogEntry<'_>| {
        listed.push(entry.header.op);
        std::ops::ControlFlow::Continue(())
    };
    each_txn(&disk, Zxid(3), list).expect("no damage");
    assert_eq!(listed, [OpCode::CREATE_SESSION; 2], "the offline tools");

    let diff = read_txns_between(&disk, Zxid(2), Zxid(5), u64::MAX, max).expect("no damage").expect("no gap");
    assert!(diff.len() == 2 && diff.iter().all(|(_, body)| is_real(body)), "a DIFF");

    let history = KnownHistory { upto: Zxid(4), ..KnownHistory::default() };
    let Ok(TxnsAfter::Found(part)) = find_txns_after(&disk, Zxid(2), &history, None, u64::MAX, max) else {
        panic!("no backup")
    };
    assert_eq!(part.chunks[0].file, "log.1", "a backup");

    let logs = list_logs(&disk).expect("memory");
    assert_eq!(purge_before(&disk, &[], &logs, None, Zxid(2)).logs, [""; 0], "a purge on a full disk");
    assert_eq!(purge_before(&disk, &[], &logs, None, Zxid(3)).logs, ["log.1"]);
}

#[test]
fn a_gap_in_the_log_before_the_snapshot_is_allowed() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 7);
    log(&disk, &[1, 2, 8, 9]);
    assert_eq!(default_run(&disk).0.applied, [8, 9]);
}

#[test]
fn a_log_file_with_only_an_incomplete_txn_is_removed() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    log(&disk, &[1, 2]);
    let torn = log(&disk, &[3]);
    disk.edit(Dir::Logs, &torn, |bytes| bytes.truncate(bytes.len() - 1)).expect("just written");
    let (told, recovered) = default_run(&disk);
    assert_eq!((told.applied, recovered.expect("torn").last_zxid), (vec![1, 2], Zxid(2)));
    assert_eq!(disk.names(Dir::Logs).expect("memory"), ["log.1"]);
}

#[test]
fn other_bytes_after_the_padding_are_reported_and_txns_there_are_refused() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    let name = log(&disk, &[1, 2, 3]);
    let length = record(2).len();
    let second = HEADER_LENGTH + length;
    disk.edit(Dir::Logs, &name, |bytes| bytes[second..second + length].fill(0)).expect("just written");
    let refused = default_run(&disk).1.expect_err("txn 3 may have been acknowledged, and so may 2");
    assert!(
        matches!(refused, RecoveryError::Log(LogError { offset, fault: LogFault::Hole, .. }) if offset == second as u64)
    );

    disk.edit(Dir::Logs, &name, |bytes| bytes.truncate(bytes.len() - 1)).expect("still there");
    let before = disk.get(Dir::Logs, &name);
    let (told, recovered) = default_run(&disk);
    assert_eq!(told.applied, [1]);
    assert!(
        matches!(&recovered.expect("a hole").notes[..], [RecoveryNote::HoleLeft(tail), RecoveryNote::TailKept(_)] if tail.offset == second as u64)
    );
    assert_eq!(disk.get(Dir::Logs, &name), before);
}

#[test]
fn a_refusal_leaves_the_disk_as_it_is() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    let torn = log(&disk, &[1, 2, 3]);
    disk.edit(Dir::Logs, &torn, |bytes| bytes.truncate(bytes.len() - 1)).expect("just written");
    disk.put(Dir::Logs, "log.9", "");
    disk.put(Dir::LogRoot, "initialize", "");
    let before = format!("{disk:?}");
    let mut told = Told { refuses: Some(2), ..Told::default() };
    let error = recover(&disk, &RecoveryOptions::default(), &mut told).expect_err("refused by the tree");
    let offset = HEADER_LENGTH + RECORD_OVERHEAD + TxnHeader::LENGTH + 4;
    assert!(error.to_string().starts_with(&format!("cannot apply txn 0x2 at log.1:{offset}: no room")), "{error}");
    assert_eq!(format!("{disk:?}"), before);
}

#[test]
fn a_record_with_a_right_checksum_that_is_not_a_txn_is_refused() {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    let name = log(&disk, &[1]);
    disk.edit(Dir::Logs, &name, |bytes| put_record(bytes, &[0; 3])).expect("just written");
    let fault = |result| match result {
        Err(RecoveryError::Log(error)) => error.fault,
        other => panic!("{other:?}"),
    };
    assert!(matches!(fault(default_run(&disk).1), LogFault::Record(_)));
    let name = log(&disk, &[1]);
    disk.edit(Dir::Logs, &name, |bytes| put_record(bytes, &[&[0; 12][..], &2_i64.to_be_bytes(), &[0; 12]].concat()))
        .expect("there");
    assert!(matches!(fault(default_run(&disk).1), LogFault::Record(_)));
}

#[test]
fn txns_above_a_snapshot_from_the_leader_are_removed_also_after_a_gap_or_damage() {
    let plan = |disk: &MemoryDisk, target| {
        let plan =
            plan_cleanup_after_snapshot(disk, Zxid(target), RecoveryOptions::default().body_bytes_max).expect("memory");
        (plan.snapshots, plan.logs, plan.cut)
    };
    let disk = MemoryDisk::new();
    let length_of =
        |records: &[i64]| (HEADER_LENGTH + records.iter().map(|zxid| record(*zxid).len()).sum::<usize>()) as u64;
    let name = log(&disk, &[1, 2, 7, 8]);
    assert_eq!(plan(&disk, 7), (vec![], vec![], Some((name.clone(), length_of(&[1, 2, 7])))));
    assert_eq!(plan(&disk, 5), (vec![], vec![], Some((name.clone(), length_of(&[1, 2])))));
    assert_eq!(plan(&disk, 8), (vec![], vec![], None));
    let last = length_of(&[1, 2, 7]);
    disk.edit(Dir::Logs, &name, |bytes| bytes[last as usize + 40] ^= 1).expect("just written");
    assert_eq!(plan(&disk, 7), (vec![], vec![], Some((name, last))), "the only txn above the target is damaged");
    let name = log(&disk, &[1, 2, 7, 8]);
    disk.edit(Dir::Logs, &name, |bytes| bytes[HEADER_LENGTH + 40] ^= 1).expect("just written");
    assert_eq!(plan(&disk, 7), (vec![], vec![name], None), "a good txn after the damage can be above the target");
    let newest = log(&disk, &[9]);
    assert_eq!(plan(&disk, 8).1[0], newest);
}

fn member() -> RecoveryOptions {
    RecoveryOptions { is_ensemble_member: true, ..RecoveryOptions::default() }
}

/// Every flipped bit in a member's files leaves all its txns, or makes it wait for a leader with its files unchanged. A scrub
/// finds the second kind. Zxids cannot show what is missing at the end of an epoch, or of the log.
#[test]
fn no_flipped_bit_removes_a_txn_unnoticed() {
    let second = 2 << 32;
    let third = 3 << 32;
    let intact = MemoryDisk::new();
    snapshot(&intact, 0);
    log(&intact, &[1]);
    let files = [
        (Dir::Snapshots, snapshot(&intact, second + 3)),
        (Dir::Logs, log(&intact, &[second + 2, second + 3, second + 4, second + 5])),
        (Dir::Logs, log(&intact, &[third + 1, third + 2])),
    ];
    let mut started = 0;
    let mut waited = 0;
    for (dir, name) in &files {
        for at in 0..intact.get(*dir, name).expect("a file").len() {
            let disk = intact.clone();
            disk.edit(*dir, name, |bytes| bytes[at] ^= 1 << (at % 8)).expect("a file");
            let before = format!("{disk:?}");
            let mut told = Told::default();
            let found = find_damage(&disk, Zxid(third + 2), member().body_bytes_max).expect("memory");
            let (recovered, damage) = recover_or_repair(&disk, &member(), true, &mut told).expect("a member starts");
            let is_end_byte = *dir == Dir::Logs && intact.get(*dir, name).is_some_and(|bytes| at + 1 == bytes.len());
            assert_eq!(found.is_some() && !is_end_byte, damage.is_some(), "{name}, byte {at}: {found:?}, {damage:?}");
            if let Some(damage) = damage {
                assert_eq!((recovered.last_zxid, format!("{disk:?}")), (Zxid(-1), before), "{name}, byte {at}");
                assert!(damage.remains.last >= Zxid(third + 1), "{name}, byte {at}");
                waited += 1;
            } else {
                assert_eq!(told.applied, [second + 4, second + 5, third + 1, third + 2], "{name}, byte {at}");
                started += 1;
            }
        }
    }
    assert!(started > 2 * record(1).len() && waited > 4 * record(1).len(), "{started}, {waited}");
}

#[test]
fn errors_that_are_not_damage_are_not_repaired() {
    let is_refused =
        |disk: &MemoryDisk, options| recover_or_repair(disk, &options, true, &mut Told::default()).is_err();
    let disk = MemoryDisk::new();
    let name = log(&disk, &[1]);
    assert!(is_refused(&disk, member()), "logs without a snapshot");
    snapshot(&disk, 0);
    assert!(!is_refused(&disk, member()));
    assert!(!is_refused(&disk, RecoveryOptions { body_bytes_max: 10, ..member() }), "a lowered jute.maxbuffer");
    disk.edit(Dir::Logs, &name, |bytes| bytes.extend(record_of(2, OpCode(99), Txn::CreateSession(1)))).expect("a log");
    assert!(is_refused(&disk, member()), "a txn of a newer version");
}

#[test]
fn a_member_may_repair_its_files_once_a_minute_for_half_an_hour_and_then_waits_for_a_day() {
    let mut history = RepairHistory::default();
    let at_minute = |minute: i64| WallTime::from_unix_millis(minute * 60_000);
    for minute in 0..30 {
        assert!(history.allows(RepairCause::Files, at_minute(minute)), "{minute}");
        history.note(RepairCause::Files, at_minute(minute));
    }
    assert!(!history.allows(RepairCause::Files, at_minute(23 * 60)));
    assert!(!history.allows(RepairCause::Files, at_minute(-60)), "the clock was set back");
    assert!(history.allows(RepairCause::Files, at_minute(24 * 60)));
}

#[path = "log_hole_tests.rs"]
mod hole_tests;
