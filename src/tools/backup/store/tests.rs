use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;
use std::time::SystemTime;

use flate2::write::GzEncoder;
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use tempfile::TempDir;
use zkd_core::config::Compression;
use zkd_core::database::storage::disk::temporary_name;
use zkd_core::database::storage::read_until::each_txn;
use zkd_core::database::storage::snapshot::{SnapshotWriter, Trailer};
use zkd_core::database::storage::snapshot_body::{put_count, put_terminator, put_znode};
use zkd_core::database::storage::txn_log::{put_header, put_record};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::StoredStat;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{AclBytes, OPEN_ACL, OpCode};
use zkd_core::wire::txn::{CreateKind, CreateTxn, LogEntry, Txn, TxnHeader};

use super::manifest::MANIFEST;
use super::*;
use crate::common::offline::{PointInTime, find_position};

const SECOND_MS: i64 = 1000;

/// Damages a file.
type Harm = fn(&Path);

/// What a txn does. Its time in seconds is its zxid.
#[derive(Clone, Copy)]
enum Change {
    Create(&'static str),
    Delete(&'static str),
}

fn time(zxid: i64) -> Timestamp {
    Timestamp::from_millisecond(zxid * SECOND_MS).expect("a time")
}

fn snapshot() -> Vec<u8> {
    let mut writer = SnapshotWriter::begin(Vec::new(), Compression::Plain).expect("memory");
    let mut body = Vec::new();
    put_count(&mut body, 0);
    put_count(&mut body, 0);
    put_znode(&mut body, "", None, -1, &StoredStat::default());
    put_terminator(&mut body);
    writer.write_body(&body).expect("memory");
    writer.finish(&Trailer::default()).expect("memory")
}

fn log(first: i64, changes: &[Change]) -> Vec<u8> {
    log_with_times(first, changes, |zxid| zxid)
}

fn log_with_times(first: i64, changes: &[Change], second_of: impl Fn(i64) -> i64) -> Vec<u8> {
    let mut log = Vec::new();
    put_header(&mut log);
    for (zxid, change) in (first..).zip(changes) {
        let acl: AclBytes<'_> = OPEN_ACL;
        let (op, txn) = match *change {
            Change::Create(path) => {
                let kind = CreateKind::Persistent;
                (
                    OpCode::CREATE,
                    Txn::Create(CreateTxn { path: path.into(), data: None, acl, kind, parent_cversion: 1 }),
                )
            }
            Change::Delete(path) => (OpCode::DELETE, Txn::Delete(path.into())),
        };
        let header =
            TxnHeader { session: SessionId(7), cxid: 1, zxid: Zxid(zxid), time_ms: second_of(zxid) * SECOND_MS, op };
        let mut body = Vec::new();
        LogEntry { header, txn, digest: None }.encode(&mut body);
        put_record(&mut log, &body);
    }
    log
}

fn put(folder: &Path, name: &str, unpacked: &[u8], after: Option<i64>, zxids: (i64, i64)) -> BackupPart {
    let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::default());
    packed.write_all(unpacked).expect("memory");
    let packed = packed.finish().expect("memory");
    fs::write(folder.join(name), &packed).expect("written");
    BackupPart {
        name: name.to_owned(),
        bytes: packed.len() as u64,
        unpacked_bytes: unpacked.len() as u64,
        sha256: hex::encode(Sha256::digest(&packed)),
        after: after.map(Zxid),
        first_zxid: Zxid(zxids.0),
        last_zxid: Zxid(zxids.1),
        time: time(zxids.1),
    }
}

/// A backup with a snapshot at `zxid` and the log after it in parts.
fn put_backup(location: &Path, zxid: i64, parts: &[&[Change]]) {
    let folder = location.join(format!("{zxid:016x}"));
    fs::create_dir(&folder).expect("a new folder");
    let mut manifest = Manifest::new(
        "localhost:8080",
        time(zxid),
        put(&folder, &format!("snapshot.{zxid:x}.gz"), &snapshot(), None, (zxid, zxid)),
    );
    let mut last = zxid;
    for changes in parts {
        let first = last + 1;
        let end = last + changes.len() as i64;
        let part = put(&folder, &format!("log.{first:x}.gz"), &log(first, changes), Some(last), (first, end));
        manifest.add(part);
        last = end;
    }
    fs::write(folder.join(MANIFEST), manifest.to_text()).expect("written");
}

/// Two backups: txns 6 to 10 and 11 to 14. Between them, somebody deletes `/x` with its two children.
fn two_backups() -> (TempDir, Location) {
    use Change::{Create, Delete};
    let directory = tempfile::tempdir().expect("a directory");
    let first: [&[Change]; 2] = [&[Create("/x"), Create("/x/a"), Create("/x/b")], &[Create("/y"), Delete("/x/a")]];
    put_backup(directory.path(), 5, &first);
    put_backup(directory.path(), 10, &[&[Delete("/x/b"), Delete("/x")], &[Create("/z"), Create("/z/a")]]);
    // Unfinished, and something else.
    fs::create_dir(directory.path().join("000000000000000e")).expect("a new folder");
    fs::create_dir(directory.path().join("lost+found")).expect("a new folder");
    let location = Location::open(directory.path().to_str().expect("text")).expect("a directory");
    (directory, location)
}

fn catalog(location: &Location) -> Catalog {
    location.catalog().expect("a readable location")
}

fn zxids(disk: &dyn Disk) -> Result<Vec<i64>, String> {
    let mut zxids = Vec::new();
    let gaps = each_txn(disk, Zxid::ZERO, |entry| {
        zxids.push(entry.header.zxid.0);
        std::ops::ControlFlow::Continue(())
    });
    gaps.map(|_| zxids).map_err(|error| error.to_string())
}

#[test]
fn a_backup_reads_like_a_data_directory() {
    let (_directory, location) = two_backups();
    let backups = catalog(&location).backups;
    let ranges: Vec<_> = backups.iter().map(|backup| (backup.first_zxid().0, backup.last_zxid().0)).collect();
    assert_eq!(ranges, [(10, 14), (5, 10)]);
    assert_eq!((backups[1].first_time(), backups[1].last_time()), (time(5), time(10)));
    let disk = location.disk(&backups[1]);
    assert_eq!(zxids(&disk), Ok((6..=10).collect()));
    assert_eq!(disk.names(Dir::Snapshots).expect("names"), ["snapshot.5.gz"]);
    assert_eq!(disk.names(Dir::Logs).expect("names"), ["log.6", "log.9"]);
    let mut end = Vec::new();
    disk.open(Dir::Logs, "log.6", 16).expect("a log").read_to_end(&mut end).expect("sound");
    assert_eq!(end.len() as u64 + 16, disk.size(Dir::Logs, "log.6").expect("a size"));
    assert_eq!(zxids(&catalog(&location).disk_of_all().expect("backups")), Ok((6..=14).collect()));
    location.verify(&backups[0], &mut |_| Ok(())).expect("sound");
}

#[test]
fn a_missing_shortened_or_changed_part_is_refused_with_its_name() {
    let harms: [(Harm, &str); 4] = [
        (|path| fs::remove_file(path).expect("removed"), "the file is missing"),
        (|path| fs::write(path, &fs::read(path).expect("read")[1..]).expect("written"), "bytes instead of"),
        (|path| edit(path, |bytes| bytes[30] ^= 1), "its SHA-256 is"),
        (|path| edit(path, |bytes| *bytes.last_mut().expect("a byte") ^= 1), "its SHA-256 is"),
    ];
    for (harm, why) in harms {
        for name in ["snapshot.a.gz", "log.b.gz", "log.d.gz"] {
            let (directory, location) = two_backups();
            harm(&directory.path().join("000000000000000a").join(name));
            let backup = catalog(&location).backup_for(&PointInTime::Latest).expect("the manifest is sound");
            let says = |error: String| {
                let expected = format!("000000000000000a/{name} is damaged: ");
                assert!(error.contains(&expected) && error.contains(why), "{error}");
            };
            says(location.verify(&backup, &mut |_| Ok(())).expect_err("damaged").to_string());
            let disk = location.disk(&backup);
            if name.starts_with("log") {
                says(zxids(&disk).expect_err("damaged"));
            } else {
                says(disk.open(Dir::Snapshots, name, 0).err().expect("damaged").to_string());
            }
        }
    }
}

/// The names of the files of the newest backup.
fn files(location: &Location) -> Vec<String> {
    catalog(location).backups[0].manifest().files().iter().map(|part| part.name.clone()).collect()
}

fn origin(zxid: i64) -> SnapshotOrigin {
    SnapshotOrigin {
        zxid: Zxid(zxid),
        server: "zk1:8080".to_owned(),
        has_log: true,
        taken: time(zxid),
        last_txn: None,
        relation: Relation::Unknown,
        accepts_new_ensemble: false,
    }
}

#[test]
fn a_writer_continues_where_another_one_has_ended() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("new/backups");
    let address = path.to_str().expect("text");
    let mut writer = BackupWriter::open(address).expect("a new directory");
    assert!(matches!(BackupWriter::open(address), Err(WriteError::InUse(_))));
    assert_eq!(writer.add_snapshot(&snapshot()[..], &origin(5)).expect("stored"), 1);
    let five = [Change::Create("/a"); 5];
    // The last txns come later, and in the meantime the connection was lost inside a txn.
    let whole = log(6, &five);
    let part = writer.add_log(&whole[..whole.len() - 3], Some(Zxid(99))).expect("stored").expect("txns");
    assert_eq!((part.first_zxid, part.last_zxid), (Zxid(6), Zxid(9)));
    drop(writer);

    // The next process finds what a killed one had begun.
    let unfinished = path.join("0000000000000009");
    fs::create_dir(&unfinished).expect("created");
    for name in ["tmp.snapshot.9.gz", "snapshot.9.gz#1"] {
        fs::write(unfinished.join(name), "part of a file").expect("written");
    }
    fs::write(path.join("0000000000000005/manifest.json#1"), "{").expect("written");
    fs::write(path.join("0000000000000005").join(temporary_name("log.a.gz")), "begun").expect("written");
    let mut writer = BackupWriter::open(address).expect("nobody else");
    writer.remove_half_written();
    assert!(!unfinished.exists());
    assert_eq!(fs::read_dir(path.join("0000000000000005")).expect("there").count(), 3);
    let refused = writer.add_log(&log(11, &five)[..], None).expect_err("a txn is missing").to_string();
    assert!(refused.contains("txns between 0x9 and 0xb are missing"), "{refused}");
    assert!(writer.add_log(&log(10, &five)[..], Some(Zxid(9))).expect("nothing to do").is_none());
    writer.add_log(&log(10, &five)[..], Some(Zxid(12))).expect("stored").expect("txns");
    let location = Location::open(address).expect("there");
    assert_eq!(files(&location), ["snapshot.5.gz", "log.6.gz", "log.a.gz"]);
    assert_eq!(zxids(&catalog(&location).disk_for(&PointInTime::Latest).expect("a backup")), Ok((6..=12).collect()));
}

#[test]
fn damaged_snapshots_and_logs_are_not_stored() {
    let directory = tempfile::tempdir().expect("a directory");
    let address = directory.path().to_str().expect("text");
    let mut writer = BackupWriter::open(address).expect("a directory");
    let mut bytes = snapshot();
    bytes.truncate(bytes.len() - 1);
    assert!(matches!(writer.add_snapshot(&bytes[..], &origin(5)), Err(WriteError::Snapshot(_))));
    assert!(writer.add_snapshot(&b"not found"[..], &origin(5)).is_err());
    assert!(writer.current().is_none());
    assert!(catalog(writer.location()).backups.is_empty());

    // Servers may send compressed files.
    writer.origin.known_as = vec!["zk1:8080".to_owned()];
    for compression in [Compression::Gz, Compression::Snappy] {
        let mut packed = compression.writer(Vec::new()).expect("memory");
        packed.write_all(&snapshot()).expect("memory");
        writer.add_snapshot(&packed.finish().expect("memory")[..], &origin(5)).expect("stored");
    }
    let names: Vec<_> = catalog(writer.location()).backups.iter().map(|b| b.name().to_owned()).collect();
    assert_eq!(names, ["0000000000000005-2", "0000000000000005"], "another history may begin with the same zxid");
    let mut changed = log(6, &[Change::Create("/a"); 3]);
    let middle = changed.len() / 2;
    changed[middle] ^= 1;
    assert!(matches!(writer.add_log(&changed[..], None), Err(WriteError::Log(_))));
    assert_eq!(files(writer.location()), ["snapshot.5.gz"]);
    for backup in catalog(writer.location()).backups {
        writer.location().remove(&backup, &|| Ok(())).expect("removed");
    }
    assert_eq!(fs::read_dir(directory.path()).expect("there").count(), 0);
}

#[test]
fn small_parts_become_larger_ones() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut writer = BackupWriter::open(directory.path().to_str().expect("text")).expect("a directory");
    writer.add_snapshot(&snapshot()[..], &origin(5)).expect("stored");
    for zxid in 6..6 + 70 {
        writer.add_log(&log(zxid, &[Change::Create("/a")])[..], None).expect("stored").expect("a txn");
    }
    let names = files(writer.location());
    assert_eq!(names[..4], ["snapshot.5.gz", "log.06.gz", "log.026.gz", "log.46.gz"]);
    assert_eq!(names.len(), 3 + 70 % 32);
    let disk = catalog(writer.location()).disk_for(&PointInTime::Latest).expect("a backup");
    assert_eq!(zxids(&disk), Ok((6..76).collect()));
}

#[test]
fn a_changed_part_that_a_merge_finds_ends_the_backup() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut writer = BackupWriter::open(directory.path().to_str().expect("text")).expect("a directory");
    writer.add_snapshot(&snapshot()[..], &origin(5)).expect("stored");
    for zxid in 6..37 {
        writer.add_log(&log(zxid, &[Change::Create("/a")])[..], None).expect("stored");
    }
    edit(&directory.path().join("0000000000000005/log.7.gz"), |bytes| bytes[30] ^= 1);
    let merged = writer.add_log(&log(37, &[Change::Create("/a")])[..], None);
    assert!(matches!(merged, Err(WriteError::Damaged(_))), "{merged:?}");
    assert!(writer.reload_if_in_doubt().expect("readable"));
    assert!(writer.needs_new_backup());
    assert!(writer.confirm(time(40)).is_err());
    let after_gap = SnapshotOrigin { relation: Relation::AfterGap, ..origin(37) };
    writer.add_snapshot(&snapshot()[..], &after_gap).expect("stored");
    assert!(!writer.needs_new_backup());
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("read");
    change(&mut bytes);
    fs::write(path, bytes).expect("written");
}

#[test]
fn the_newest_backup_before_a_moment_is_chosen() {
    let (_directory, location) = two_backups();
    let chosen = |point| catalog(&location).backup_for(&point).ok().map(|backup| backup.first_zxid().0);
    assert_eq!(chosen(PointInTime::Latest), Some(10));
    assert_eq!(
        [4, 5, 9, 10, 14, 15].map(|zxid| chosen(PointInTime::After(Zxid(zxid)))),
        [None, Some(5), Some(5), Some(10), Some(10), None]
    );
    assert_eq!([5, 6, 10, 11].map(|zxid| chosen(PointInTime::Before(Zxid(zxid)))), [None, Some(5), Some(5), Some(10)]);
    let at = |ms| chosen(PointInTime::Time(ms));
    assert_eq!([4999, 5000, 9999, 10_000, 14_000, 14_001].map(at), [None, Some(5), Some(5), Some(10), Some(10), None]);
    let error = catalog(&location).backup_for(&PointInTime::Time(0)).expect_err("too early").to_string();
    assert!(error.contains("is before the oldest backup") && error.contains("(transaction 0x5) to "), "{error}");
}

#[test]
fn a_time_is_refused_if_a_wrong_clock_has_dated_the_txn_between_two_backups() {
    for wrong in [1, 9000] {
        let directory = tempfile::tempdir().expect("a directory");
        let mut writer = BackupWriter::open(directory.path().to_str().expect("text")).expect("a directory");
        let add_txn = |writer: &mut BackupWriter, zxid: i64, second: i64| {
            let txn = log_with_times(zxid, &[Change::Create("/a")], |_| second);
            writer.add_log(&txn[..], None).expect("stored").expect("a txn");
        };
        writer.add_snapshot(&snapshot()[..], &origin(5)).expect("stored");
        for (zxid, second) in [(6, 6), (7, 7), (8, wrong)] {
            add_txn(&mut writer, zxid, second);
        }
        let last_txn = Some((time(wrong), String::new()));
        let second = SnapshotOrigin { relation: Relation::Continues, last_txn, ..origin(8) };
        writer.add_snapshot(&snapshot()[..], &second).expect("stored");
        for zxid in [9, 10] {
            add_txn(&mut writer, zxid, zxid);
        }

        let (second, offers) = if wrong == 1 { (6, ["0x7", "0x8"]) } else { (9, ["0x8", "0x9"]) };
        let refusal = catalog(writer.location()).backup_for(&PointInTime::Time(second * SECOND_MS));
        let refusal = refusal.expect_err("two points").to_string();
        let expected = format!("--before {} for the first point, or --zxid {} for", offers[0], offers[1]);
        assert!(refusal.contains(&expected), "{refusal}");
    }
}

#[test]
fn a_deletion_is_found_in_older_backups_and_across_two() {
    let (_directory, location) = two_backups();
    let find = |path: &str| {
        let point = PointInTime::BeforeDelete(path.to_owned());
        let disk = catalog(&location).disk_for(&point).map_err(|error| error.to_string())?;
        let found = find_position(&disk, &point).map_err(|error| error.to_string())?;
        let snapshot = catalog(&location).backup_for(&point).expect("found before").first_zxid().0;
        Ok::<_, String>((
            snapshot,
            found.until.map(|zxid| zxid.0),
            found.deletion.map_or(0, |deletion| deletion.znodes),
        ))
    };
    assert_eq!(find("/x"), Ok((5, Some(9), 3)), "it began before the second snapshot");
    assert_eq!(find("/x/b"), Ok((10, Some(10), 1)));
    assert_eq!(find("/x/a"), Ok((5, Some(9), 1)));
    assert!(find("/z").is_err_and(|error| error.starts_with("the log has no deletion of /z;")));
}

#[test]
fn a_location_without_backups_is_refused() {
    let empty = tempfile::tempdir().expect("a directory");
    let address = empty.path().to_str().expect("text");
    let location = Location::open(address).expect("a directory");
    assert!(matches!(catalog(&location).backup_for(&PointInTime::Latest), Err(BackupError::Empty(_))));
    for address in [&format!("{address}/missing"), "s3:///prefix", "ftp://bucket/prefix"] {
        assert!(Location::open(address).is_err(), "{address}");
    }
}

/// Ways to make a manifest unusable, and what is then said about it.
const MANIFEST_HARMS: [(Harm, &str); 4] = [
    (|path| fs::remove_file(path).expect("removed"), " has no manifest.json"),
    (|path| fs::write(path, "{\"format\": 7}").expect("written"), "/manifest.json: it has format 7"),
    (|path| fs::write(path, "{\"format\": 1}").expect("written"), "/manifest.json is damaged: "),
    (|path| File::create(path).and_then(|file| file.set_len(1 << 30)).expect("extended"), "exceeds the limit"),
];

#[test]
fn an_unreadable_old_backup_is_named_and_hides_only_its_own_points() {
    for (harm, said) in MANIFEST_HARMS {
        let (directory, location) = two_backups();
        harm(&directory.path().join("0000000000000005").join(MANIFEST));

        let catalog = catalog(&location);
        let [unreadable] = &catalog.unreadable[..] else { panic!("{catalog:?}") };
        let warning = unreadable.to_string();
        assert!(warning.contains("0000000000000005") && warning.contains(said), "{warning}");
        assert_eq!(catalog.backup_for(&PointInTime::Latest).expect("the newest").last_zxid(), Zxid(14));
        assert!(catalog.backup_for(&PointInTime::After(Zxid(7))).is_err());
    }
}

#[test]
fn an_older_backup_is_not_taken_for_an_unreadable_newer_one() {
    for (harm, _) in MANIFEST_HARMS {
        let (directory, location) = two_backups();
        harm(&directory.path().join("000000000000000a").join(MANIFEST));

        let catalog = catalog(&location);
        let deletion = PointInTime::BeforeDelete("/x/a".to_owned());
        for point in [PointInTime::Latest, deletion, PointInTime::After(Zxid(12)), PointInTime::Time(12 * SECOND_MS)] {
            let error = catalog.backup_for(&point).expect_err("there may be more").to_string();
            assert!(error.contains("000000000000000a cannot be read"), "{error}");
            assert!(error.contains("/0000000000000005 as the source"), "{error}");
        }
        assert!(catalog.backup_for(&PointInTime::After(Zxid(7))).is_ok());
    }
}

#[test]
fn the_snapshot_of_a_killed_run_stays_and_stops_nothing() {
    let (directory, location) = two_backups();
    let left = directory.path().join("000000000000000e/snapshot.e.gz");
    fs::write(&left, "whole, but without a manifest").expect("written");
    assert_eq!(catalog(&location).backup_for(&PointInTime::Latest).expect("nothing is newer").last_zxid(), Zxid(14));

    let mut writer = BackupWriter::open(location.address()).expect("a directory");
    assert!(!writer.needs_new_backup());
    writer.remove_half_written();
    let continuing = SnapshotOrigin { relation: Relation::Continues, ..origin(14) };
    writer.add_snapshot(&snapshot()[..], &continuing).expect("stored");
    assert_eq!(writer.current().map(Backup::name), Some("000000000000000e-2"));
    assert_eq!(fs::read(&left).expect("still there"), b"whole, but without a manifest");
}

#[test]
fn a_backup_whose_manifest_could_not_be_written_is_finished_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut writer = BackupWriter::open(directory.path().to_str().expect("text")).expect("a directory");
    let obstacle = directory.path().join("0000000000000005").join(temporary_name(MANIFEST));
    let obstruct = Before(Some(|| fs::create_dir(&obstacle).expect("created")));

    assert!(writer.add_snapshot(obstruct.chain(&snapshot()[..]), &origin(5)).is_err());
    assert!(writer.reload_if_in_doubt().is_err());
    fs::remove_dir(&obstacle).expect("removed");

    assert!(writer.reload_if_in_doubt().expect("finished"));
    assert_eq!(writer.current().map(Backup::name), Some("0000000000000005"));
    assert!(catalog(writer.location()).unreadable.is_empty());
}

/// An empty source that calls a function when it is first read.
struct Before<F>(Option<F>);

impl<F: FnOnce()> Read for Before<F> {
    fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
        if let Some(call) = self.0.take() {
            call();
        }
        Ok(0)
    }
}

/// A backup whose first 32 parts were merged. Also returns the backup as it was just before that.
fn merged_backup() -> (TempDir, BackupWriter, Backup) {
    let directory = tempfile::tempdir().expect("a directory");
    let mut writer = BackupWriter::open(directory.path().to_str().expect("text")).expect("a directory");
    writer.add_snapshot(&snapshot()[..], &origin(5)).expect("stored");
    let mut before = None;
    for zxid in 6..40 {
        if zxid == 37 {
            before = writer.current().cloned();
        }
        writer.add_log(&log(zxid, &[Change::Create("/a")])[..], None).expect("stored");
    }
    (directory, writer, before.expect("a backup"))
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("there").map(|entry| entry.expect("readable").file_name());
    let mut names: Vec<_> = entries.map(|name| name.into_string().expect("text")).collect();
    names.sort();
    names
}

fn make_old(path: &Path) {
    let long_ago = SystemTime::now() - 2 * REPLACED_FILES_STAY;
    File::open(path).and_then(|file| file.set_modified(long_ago)).expect("changed");
}

#[test]
fn only_parts_that_a_merge_has_replaced_an_hour_ago_are_removed() {
    let (directory, writer, outdated) = merged_backup();
    let location = writer.location();
    let current = writer.current().expect("a backup");
    let folder = directory.path().join(current.name());
    for name in ["notes.txt", "log.7", "log.99.gz"] {
        fs::write(folder.join(name), "somebody's").expect("written");
    }
    let all = names_in(&folder);
    let sweep = |backup| {
        location.remove_replaced(backup, &|| Ok(())).expect("no failure");
        names_in(&folder)
    };

    let merged = folder.join("log.06.gz");
    for name in &all {
        let file = folder.join(name);
        if file != merged {
            make_old(&file);
        }
    }
    assert_eq!(sweep(current), all, "a reader may have the manifest from before the merge");
    make_old(&merged);
    assert_eq!(sweep(&outdated), all, "a store may send an outdated manifest");

    let aside = directory.path().join("aside");
    fs::rename(&merged, &aside).expect("moved");
    assert_eq!(sweep(current).len(), all.len() - 1, "the small parts are the only copy");
    fs::rename(&aside, &merged).expect("moved back");

    let named = ["log.06.gz", "log.26.gz", "log.27.gz"];
    let others = ["log.7", "log.99.gz", MANIFEST, "notes.txt", "snapshot.5.gz"];
    assert_eq!(sweep(current), [&named[..], &others].concat());
    location.verify(current, &mut |_| Ok(())).expect("sound");
}

#[test]
fn a_removal_that_was_stopped_is_not_taken_for_damage_and_can_be_finished() {
    let (directory, location) = two_backups();
    let oldest = catalog(&location).backups.pop().expect("a backup");
    let folder = directory.path().join(oldest.name());
    let stop_without_manifest = || fs::metadata(folder.join(MANIFEST)).map(drop);

    assert!(location.remove(&oldest, &stop_without_manifest).is_err());
    let left = catalog(&location);
    assert!(left.unreadable.is_empty() && folder.join("snapshot.5.gz").exists(), "{left:?}");
    assert_eq!(left.half_removed, [oldest.name()]);

    location.finish_removal(oldest.name(), &|| Ok(())).expect("removed");
    assert!(!folder.exists());
}
