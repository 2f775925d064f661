//! The log writer with real files, and with a directory that fails on request.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Mutex, MutexGuard};

use zkd_core::config::Compression;
use zkd_core::database::storage::recovery::{RecoveryNote, RecoveryOptions, RecoveryTarget};
use zkd_core::database::storage::snapshot::Trailer;
use zkd_core::database::storage::snapshot_body::{SnapshotSink, put_count, put_terminator};
use zkd_core::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
use zkd_core::database::storage::txn_log::{
    BODY_BYTES_MAX_DEFAULT, HEADER_LENGTH, LogReader, LogStep, RECORD_OVERHEAD,
};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::StoredStat;
use zkd_core::files::load::recover;
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::{AclBytes, ErrorCode, OpCode};
use zkd_core::wire::txn::{LogEntry, Txn, TxnHeader};

use super::*;
use crate::disk::log_segment::OpenLogFile;
use crate::disk::{Directories, RealDisk};

const BODY_LENGTH: usize = TxnHeader::LENGTH + 4;
const RECORD_LENGTH: usize = BODY_LENGTH + RECORD_OVERHEAD;

fn txn(zxid: i64) -> (Zxid, Bytes) {
    let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: Zxid(zxid), time_ms: 1, op: OpCode::ERROR };
    let mut body = Vec::new();
    LogEntry { header, txn: Txn::Error(ErrorCode::NO_NODE), digest: None }.encode(&mut body);
    (Zxid(zxid), body.into())
}

fn small() -> LogOptions {
    LogOptions { prealloc_bytes: 64 << 10, ..LogOptions::of(&Default::default()) }
}

type Reports = Receiver<LogReport>;

fn reporter() -> (Box<dyn Fn(LogReport) + Send>, Reports) {
    let (sender, reports) = channel();
    // A test can end and drop its receiver before the writer does.
    (Box::new(move |report| drop(sender.send(report))), reports)
}

fn start(dir: &Arc<DataDirectory>, options: LogOptions) -> (LogWriter, Reports) {
    let (report, reports) = reporter();
    (
        LogWriter::start(&WriterThread::start().expect("a thread"), Arc::clone(dir), options, report)
            .expect("a thread"),
        reports,
    )
}

fn start_faulty(fault: &Faulty, options: LogOptions) -> (LogWriter, Reports) {
    start_impatient(fault, options, Duration::from_secs(60))
}

fn start_impatient(fault: &Faulty, options: LogOptions, stop_max: Duration) -> (LogWriter, Reports) {
    let (report, reports) = reporter();
    let wait_times = WaitTimes { full_retry: Duration::from_millis(1), full_grace: Duration::ZERO, stop_max };
    (
        LogWriter::start_in(
            WriterThread::start().expect("a thread"),
            Box::new(fault.clone()),
            options,
            wait_times,
            report,
        )
        .expect("a thread"),
        reports,
    )
}

/// Waits until `zxid` is durable. Returns all reports before that one.
fn until_durable(reports: &Reports, zxid: i64) -> Vec<LogReport> {
    let mut before = Vec::new();
    loop {
        match reports.recv().expect("the writer is alive") {
            LogReport::Durable { durable, .. } if durable.zxid() == Zxid(zxid) => return before,
            other => before.push(other),
        }
    }
}

fn zxids(bytes: &[u8]) -> Vec<i64> {
    let mut reader = LogReader::open(bytes, "log", BODY_BYTES_MAX_DEFAULT).expect("a header");
    let mut zxids = Vec::new();
    loop {
        match reader.advance().expect("no bad record") {
            LogStep::Record => zxids.push(reader.zxid().expect("a txn").0),
            LogStep::End => return zxids,
            LogStep::Torn => panic!("incomplete record after {zxids:?}"),
        }
    }
}

/// Counts the txns that are replayed.
#[derive(Default)]
struct Count(Vec<i64>);

impl SnapshotSink for Count {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StoredStat) -> Result<(), String> {
        Ok(())
    }
}

impl RecoveryTarget for Count {
    fn reset(&mut self) {}

    fn snapshot_loaded(&mut self, _: Zxid, _: &Trailer) {}

    fn apply(&mut self, entry: &LogEntry<'_>, _: &[u8]) -> Result<(), String> {
        self.0.push(entry.header.zxid.0);
        Ok(())
    }
}

/// A new database with an empty snapshot.
fn database(root: &Path) -> RealDisk {
    let directories = Directories { data_dir: root.to_owned(), data_log_dir: root.to_owned(), autocreate: true };
    let disk = RealDisk::open(&directories).expect("free");
    let written = write_snapshot(&disk, &SnapshotFile::new(Zxid::ZERO, Compression::Plain), &mut |writer| {
        let mut body = Vec::new();
        put_count(&mut body, 0);
        put_count(&mut body, 0);
        put_terminator(&mut body);
        writer.write_body(&body)?;
        Ok(Trailer::default())
    });
    written.expect("writes");
    disk
}

fn logs(disk: &RealDisk) -> Vec<String> {
    let mut names = disk.names(Dir::Logs).expect("lists");
    names.retain(|name| name.starts_with("log.") || name.starts_with("tmp."));
    names.sort();
    names
}

#[test]
fn a_file_has_the_name_of_its_first_txn_and_apaches_size() {
    let root = tempfile::tempdir().expect("a directory");
    let disk = database(root.path());
    let (writer, reports) = start(disk.log_dir(), small());
    writer.append(vec![txn(1), txn(2)]).expect("room");
    writer.append(vec![txn(3)]).expect("room");
    until_durable(&reports, 3);
    assert_eq!(logs(&disk), ["log.1"]);
    assert_eq!(disk.size(Dir::Logs, "log.1").expect("there"), 65_552);
    for zxid in 4..=1300 {
        writer.append(vec![txn(zxid)]).expect("room");
    }
    until_durable(&reports, 1300);
    let end = HEADER_LENGTH + 1299 * RECORD_LENGTH;
    assert!((61_456..65_552 + 61_440).contains(&end), "grown once");
    assert_eq!(disk.size(Dir::Logs, "log.1").expect("there"), 65_552 + 65_536);
    writer.stop();
    assert_eq!(disk.size(Dir::Logs, "log.1").expect("there"), (HEADER_LENGTH + 1300 * RECORD_LENGTH) as u64);
    let bytes = disk.log_dir().read("log.1").expect("reads");
    assert_eq!(zxids(&bytes), (1..=1300).collect::<Vec<_>>());
}

#[test]
fn after_a_roll_or_a_restart_there_is_a_new_file_and_recovery_reads_all_files() {
    let root = tempfile::tempdir().expect("a directory");
    let disk = database(root.path());
    let (writer, reports) = start(disk.log_dir(), small());
    writer.append(vec![txn(1), txn(2)]).expect("room");
    writer.roll().expect("room");
    writer.roll().expect("room");
    assert_eq!(until_durable(&reports, 2), []);
    writer.append(vec![txn(3)]).expect("room");
    writer.stop();
    let (writer, _reports) = start(disk.log_dir(), small());
    writer.append(vec![txn(4)]).expect("room");
    writer.stop();
    assert_eq!(logs(&disk), ["log.1", "log.3", "log.4"]);
    let mut count = Count::default();
    let recovered = recover(&disk, &RecoveryOptions::default(), &mut count).expect("good");
    assert_eq!((recovered.last_zxid, count.0), (Zxid(4), vec![1, 2, 3, 4]));
    assert!(recovered.notes.is_empty());
}

#[test]
fn an_incomplete_last_record_is_cut_and_the_next_txn_begins_a_new_file() {
    let root = tempfile::tempdir().expect("a directory");
    let disk = database(root.path());
    let (writer, _reports) = start(disk.log_dir(), small());
    writer.append(vec![txn(1), txn(2), txn(3)]).expect("room");
    writer.stop();
    let torn = (HEADER_LENGTH + 3 * RECORD_LENGTH - 7) as u64;
    disk.truncate(Dir::Logs, "log.1", torn).expect("cuts");
    let recovered = recover(&disk, &RecoveryOptions::default(), &mut Count::default()).expect("a crash's mark");
    assert_eq!(recovered.last_zxid, Zxid(2));
    assert!(matches!(&recovered.notes[..], [RecoveryNote::TailCut(_)]));
    assert_eq!(disk.size(Dir::Logs, "log.1").expect("there"), (HEADER_LENGTH + 2 * RECORD_LENGTH) as u64);

    let (writer, _reports) = start(disk.log_dir(), small());
    writer.append(vec![txn(3)]).expect("room");
    writer.stop();
    let mut count = Count::default();
    recover(&disk, &RecoveryOptions::default(), &mut count).expect("good");
    assert_eq!((logs(&disk), count.0), (vec!["log.1".to_owned(), "log.3".to_owned()], vec![1, 2, 3]));
}

#[test]
fn without_a_txn_no_file_is_created() {
    let root = tempfile::tempdir().expect("a directory");
    let disk = database(root.path());
    let (writer, reports) = start(disk.log_dir(), small());
    writer.append(vec![]).expect("room");
    writer.roll().expect("room");
    writer.stop();
    assert!(reports.recv().is_err());
    assert_eq!(logs(&disk), [""; 0]);
}

#[test]
fn a_file_above_the_size_limit_is_reported_once() {
    let root = tempfile::tempdir().expect("a directory");
    let disk = database(root.path());
    let (writer, reports) = start(disk.log_dir(), LogOptions { size_limit_bytes: Some(60_000), ..small() });
    let limits = |reports: Vec<LogReport>| reports.iter().filter(|r| matches!(r, LogReport::SizeLimit(65_552))).count();
    writer.append(vec![txn(1)]).expect("room");
    until_durable(&reports, 1);
    writer.append(vec![txn(2)]).expect("room");
    assert_eq!(limits(until_durable(&reports, 2)), 1);
    writer.append(vec![txn(3)]).expect("room");
    assert_eq!(limits(until_durable(&reports, 3)), 0);
    writer.roll().expect("room");
    writer.append(vec![txn(4)]).expect("room");
    until_durable(&reports, 4);
    writer.stop();
    assert_eq!(limits(reports.iter().collect()), 1);
}

const LONG: Duration = Duration::from_secs(3600);

#[test]
fn a_flush_waits_for_more_txns() {
    let root = tempfile::tempdir().expect("a directory");
    let flush = FlushConfig { delay: LONG, poll: LONG, txns_max: Some(3) };
    let (writer, reports) = start(database(root.path()).log_dir(), LogOptions { flush, ..small() });
    for zxid in 1..=3 {
        writer.append(vec![txn(zxid)]).expect("room");
    }
    assert!(matches!(reports.recv(), Ok(LogReport::Durable { txns: 3, .. })), "none is durable before the third one");
    writer.stop();
}

#[test]
fn a_flush_does_not_wait_if_no_txn_comes() {
    let root = tempfile::tempdir().expect("a directory");
    let flush = FlushConfig { delay: LONG, poll: Duration::ZERO, txns_max: Some(3) };
    let (writer, reports) = start(database(root.path()).log_dir(), LogOptions { flush, ..small() });
    writer.append(vec![txn(1)]).expect("room");
    assert!(matches!(reports.recv(), Ok(LogReport::Durable { txns: 1, .. })));
    writer.stop();
}

#[test]
fn a_flush_never_waits_longer_than_the_delay() {
    let root = tempfile::tempdir().expect("a directory");
    let flush = FlushConfig { delay: Duration::from_millis(50), poll: LONG, txns_max: None };
    let (writer, reports) = start(database(root.path()).log_dir(), LogOptions { flush, ..small() });
    let began = Instant::now();
    for zxid in 1..=2 {
        writer.append(vec![txn(zxid)]).expect("room");
        until_durable(&reports, zxid);
    }
    assert!(began.elapsed() >= flush.delay, "the second txn came right after a flush, and waited");
    writer.stop();
}

#[test]
fn a_batch_has_at_most_the_configured_number_of_txns() {
    let faulty = Faulty::default();
    faulty.state().space = Some(0);
    let flush = FlushConfig { txns_max: Some(2), ..LogOptions::of(&Default::default()).flush };
    let (writer, reports) = start_faulty(&faulty, LogOptions { flush, ..small() });
    writer.append(vec![txn(1)]).expect("room");
    assert!(matches!(reports.recv(), Ok(LogReport::Full(_))));
    // While the first txn waits for space, four more gather after it.
    (2..=5).for_each(|zxid| writer.append(vec![txn(zxid)]).expect("room"));
    faulty.state().space = None;
    writer.stop();
    let size = |report| if let LogReport::Durable { txns, .. } = report { Some(txns) } else { None };
    let sizes: Vec<_> = reports.iter().filter_map(size).collect();
    assert!(sizes.iter().sum::<usize>() == 5 && sizes.iter().all(|size| *size <= 2), "{sizes:?}");
}

/// A directory in memory that can run out of space, write only parts, or fail to flush.
#[derive(Clone, Default)]
struct Faulty(Arc<Mutex<Disaster>>);

#[derive(Default)]
struct Disaster {
    files: BTreeMap<String, Vec<u8>>,
    did: Vec<&'static str>,
    /// The bytes that can still be written; `None`: any number.
    space: Option<usize>,
    /// What the volume reports as room for the log; `None`: plenty.
    room: Option<u64>,
    /// Added to `room` after each look at it.
    purged_per_look: u64,
    sync_fails: bool,
    write_fails: bool,
}

impl Faulty {
    fn state(&self) -> MutexGuard<'_, Disaster> {
        self.0.lock().expect("no test panics with it")
    }
}

struct FaultyOut(Faulty, String);

impl FaultyOut {
    fn file<T>(&self, what: &'static str, act: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let mut state = self.0.state();
        state.did.push(what);
        // The file may have been renamed.
        let name = state.files.keys().find(|name| name.ends_with(&self.1)).cloned().expect("created");
        act(state.files.get_mut(&name).expect("found"))
    }
}

impl LogDir for Faulty {
    fn create(&mut self, name: &str) -> io::Result<Box<dyn OpenLogFile>> {
        let mut state = self.state();
        state.did.push("create");
        if state.space == Some(0) {
            return Err(ErrorKind::StorageFull.into());
        }
        state.files.insert(name.to_owned(), Vec::new());
        Ok(Box::new(FaultyOut(self.clone(), name.trim_start_matches("tmp.").to_owned())))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        state.did.push("rename");
        let bytes = state.files.remove(from).ok_or(ErrorKind::NotFound)?;
        state.files.insert(to.to_owned(), bytes);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.state().did.push("sync dir");
        Ok(())
    }

    fn room(&mut self) -> u64 {
        let mut state = self.state();
        let room = state.room;
        state.room = room.map(|room| room + state.purged_per_look);
        room.unwrap_or(1 << 40)
    }

    fn lacks(&mut self, name: &str) -> bool {
        !self.state().files.contains_key(name)
    }
}

impl OpenLogFile for FaultyOut {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let state = self.0.state();
        let (space, fails) = (state.space, state.write_fails);
        drop(state);
        if fails {
            return Err(io::Error::other("no such device"));
        }
        let count = bytes.len().min(space.unwrap_or(usize::MAX));
        if count == 0 {
            return Err(ErrorKind::StorageFull.into());
        }
        self.file("write", |file| {
            let offset = offset as usize;
            file.resize(file.len().max(offset + count), 0);
            file[offset..offset + count].copy_from_slice(&bytes[..count]);
        });
        self.0.state().space = space.map(|space| space - count);
        Ok(count)
    }

    fn allocate(&mut self, _: u64, to: u64) -> io::Result<()> {
        self.file("allocate", |file| file.resize(to as usize, 0));
        Ok(())
    }

    fn truncate(&mut self, size: u64) -> io::Result<()> {
        self.file("truncate", |file| file.truncate(size as usize));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let fails = self.0.state().sync_fails;
        self.file("sync", |_| ());
        if fails { Err(io::Error::other("input/output error")) } else { Ok(()) }
    }
}

#[test]
fn a_new_file_gets_its_name_only_when_its_first_batch_is_flushed() {
    let faulty = Faulty::default();
    let (writer, reports) = start_faulty(&faulty, small());
    writer.append(vec![txn(1), txn(2)]).expect("room");
    until_durable(&reports, 2);
    writer.append(vec![txn(3)]).expect("room");
    until_durable(&reports, 3);
    writer.stop();
    let did = ["create", "allocate", "write", "sync", "rename", "sync dir", "write", "sync", "truncate", "sync"];
    assert_eq!(faulty.state().did, did);
}

#[test]
fn txns_that_wait_are_written_and_flushed_together() {
    let faulty = Faulty::default();
    let (writer, reports) = start_faulty(&faulty, small());
    let held = faulty.state();
    for zxid in 1..=500 {
        writer.append(vec![txn(zxid)]).expect("room");
    }
    drop(held);
    // The first batch has the txns that arrived before the writer waited for the lock.
    assert!(until_durable(&reports, 500).len() <= 1);
    writer.stop();
}

#[test]
fn without_force_sync_nothing_is_flushed() {
    let faulty = Faulty::default();
    let (writer, reports) = start_faulty(&faulty, LogOptions { force_sync: false, ..small() });
    writer.append(vec![txn(1)]).expect("room");
    until_durable(&reports, 1);
    writer.stop();
    assert_eq!(faulty.state().did, ["create", "allocate", "write", "rename", "truncate"]);
}

#[test]
fn on_a_full_disk_the_batch_waits_and_no_incomplete_record_stays() {
    // There is no space for the file, for the whole first batch, or for a whole later one.
    for (space, first) in [(0, true), (40, true), (40, false)] {
        let faulty = Faulty::default();
        let (writer, reports) = start_faulty(&faulty, small());
        let mut expected = vec![1, 2];
        if !first {
            writer.append(vec![txn(1), txn(2)]).expect("room");
            until_durable(&reports, 2);
            expected = vec![1, 2, 3, 4];
        }
        faulty.state().space = Some(space);
        let last = expected[expected.len() - 1];
        writer.append(vec![txn(last - 1), txn(last)]).expect("room");
        assert!(matches!(reports.recv(), Ok(LogReport::Full(_))));
        faulty.state().space = None;
        assert_eq!(until_durable(&reports, last), [LogReport::SpaceAgain], "full is said once");
        {
            let state = faulty.state();
            assert_eq!(zxids(&state.files["log.1"]), expected, "{space} {first}");
            assert_eq!(state.did.contains(&"truncate"), space > 0);
            // The space that was cut off with the incomplete record is allocated again.
            let cut_at = HEADER_LENGTH + if first { 0 } else { 2 * RECORD_LENGTH };
            let size = if space > 0 { cut_at + 65_536 } else { 65_552 };
            assert_eq!(state.files["log.1"].len(), size);
        }
        writer.stop();
    }
}

/// A txn of this many bytes, of which only the header can be decoded.
fn large_txn(zxid: i64, bytes: usize) -> (Zxid, Bytes) {
    let mut body = txn(zxid).1.to_vec();
    body.resize(bytes, 1);
    (Zxid(zxid), body.into())
}

#[test]
fn on_a_small_volume_files_and_their_preallocation_are_small() {
    let faulty = Faulty::default();
    faulty.state().room = Some(16 << 20);
    let (writer, reports) = start_faulty(&faulty, LogOptions::of(&Default::default()));
    let mut first_txns = Vec::new();
    for zxid in 1..=60 {
        writer.append(vec![large_txn(zxid, 100_000)]).expect("room");
        let Ok(LogReport::Durable { new_file, .. }) = reports.recv() else { panic!("not written") };
        first_txns.extend(new_file.map(|first| format!("log.{:x}", first.0)));
    }
    let state = faulty.state();
    assert!(first_txns.len() > 1 && state.files.keys().eq(&first_txns), "{first_txns:?}");
    assert!(state.files.values().all(|file| file.len() < 4 << 20));
    assert_eq!(state.files.values().flat_map(|file| zxids(file)).collect::<Vec<_>>(), (1..=60).collect::<Vec<_>>());
}

#[test]
fn a_batch_without_room_closes_the_log_and_waits_in_the_next_one() {
    let faulty = Faulty::default();
    let (writer, reports) = start_faulty(&faulty, small());
    writer.append(vec![txn(1)]).expect("room");
    until_durable(&reports, 1);
    faulty.state().room = Some(1000);
    writer.append(vec![large_txn(2, 100_000)]).expect("room");
    assert!(matches!(reports.recv(), Ok(LogReport::Full(_))));
    let sizes: Vec<_> = faulty.state().files.iter().map(|(name, file)| format!("{name} {}", file.len())).collect();
    assert_eq!(sizes, [format!("log.1 {}", HEADER_LENGTH + RECORD_LENGTH), "tmp.log.2 0".to_owned()]);
    faulty.state().room = None;
    assert_eq!(until_durable(&reports, 2), [LogReport::SpaceAgain]);
    assert_eq!(zxids(&faulty.state().files["log.2"]), [2]);
}

#[test]
fn a_disk_is_not_reported_as_full_if_a_purge_makes_room_in_time() {
    let faulty = Faulty::default();
    faulty.state().room = Some(0);
    faulty.state().purged_per_look = 2000;
    let (report, reports) = reporter();
    let wait_times = WaitTimes { full_grace: Duration::from_secs(60), ..WAIT_TIMES };
    let writer = LogWriter::start_in(
        WriterThread::start().expect("a thread"),
        Box::new(faulty.clone()),
        small(),
        wait_times,
        report,
    )
    .expect("a thread");
    writer.append(vec![txn(1)]).expect("room");
    let Ok(LogReport::Durable { waited, .. }) = reports.recv() else { panic!("the first report is the flush") };
    assert!(faulty.state().room > Some(6000), "the batch has waited");
    assert!(waited[0].time >= GRACE_RETRY, "the wait for space is no part of the flush");
}

#[test]
fn a_writer_on_a_full_disk_can_be_stopped() {
    let faulty = Faulty::default();
    faulty.state().space = Some(0);
    let (writer, reports) = start_faulty(&faulty, small());
    writer.append(vec![txn(1)]).expect("room");
    assert!(matches!(reports.recv(), Ok(LogReport::Full(_))));
    writer.stop();
    assert!(matches!(reports.recv(), Ok(LogReport::Failed(text)) if text.contains("1 txns were not written")));
    assert!(reports.recv().is_err());
}

#[test]
fn a_failed_flush_or_write_is_final() {
    for sync in [true, false] {
        let faulty = Faulty::default();
        let (writer, reports) = start_faulty(&faulty, small());
        writer.append(vec![txn(1)]).expect("room");
        until_durable(&reports, 1);
        faulty.state().sync_fails = sync;
        faulty.state().write_fails = !sync;
        writer.append(vec![txn(2)]).expect("room");
        let text = match reports.recv() {
            Ok(LogReport::Failed(text)) => text,
            other => panic!("{other:?}"),
        };
        assert_eq!(text.starts_with("cannot flush log.1: input/output error"), sync, "{text}");
        // The end of the thread drops its sender of reports, and then its queue.
        assert!(reports.recv().is_err());
        let syncs = faulty.state().did.iter().filter(|did| **did == "sync").count();
        assert_eq!(syncs, if sync { 2 } else { 1 }, "no flush after a failed one");
        writer.stop();
    }
}

#[test]
fn a_failed_writer_accepts_no_more_txns() {
    let faulty = Faulty::default();
    faulty.state().write_fails = true;
    let (writer, _reports) = start_faulty(&faulty, small());
    let mut zxid = 1;
    // The writer accepts txns until it has noticed the failure.
    while writer.append(vec![txn(zxid)]).is_ok() {
        zxid += 1;
        thread::yield_now();
    }
    assert_eq!(writer.roll(), Err(LogWriterStopped));
}

#[test]
fn appending_never_waits_for_a_disk_that_hangs() {
    let faulty = Faulty::default();
    let (writer, reports) = start_faulty(&faulty, small());
    let held = faulty.state();
    let txns: Vec<_> = (1..=20_000).map(txn).collect();
    let bytes: usize = txns.iter().map(|(_, body)| body.len()).sum();
    for txn in txns {
        writer.append(vec![txn]).expect("takes it");
    }
    assert_eq!(writer.waiting_bytes(), bytes);
    drop(held);
    until_durable(&reports, 20_000);
    assert_eq!(writer.waiting_bytes(), 0);
    writer.stop();
}

#[test]
fn stopping_does_not_wait_for_a_disk_that_hangs() {
    let fault = Faulty::default();
    let (log, reports) = start_impatient(&fault, small(), Duration::from_millis(5));
    log.append(vec![txn(1)]).expect("the writer is alive");
    until_durable(&reports, 1);
    let hangs = fault.state();
    log.append(vec![txn(2)]).expect("the writer is alive");
    log.stop();
    drop(hangs);
    until_durable(&reports, 2);
}
