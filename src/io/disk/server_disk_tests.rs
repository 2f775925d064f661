//! The core's work on directories, with real ones.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use zkd_core::database::storage::disk::write_text;
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::database::storage::txn_log::{put_header, put_record};
use zkd_core::files::replacement::Replacement;
use zkd_core::files::{FilesConfig, ServerFiles, StartError, Started};
use zkd_core::replication::peer::Output;
use zkd_core::time::WallTime;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{ErrorCode, OpCode};
use zkd_core::wire::txn::{LogEntry, Txn, TxnHeader};

use super::{Directories, OpenError, ReadOnlyDisk, RealDisk};

fn names(dir: &Path) -> Vec<String> {
    let mut names = super::real_disk::names(dir).expect("there");
    names.sort();
    names
}

fn lock(root: &Path) -> RealDisk {
    let directories = Directories { data_dir: root.join("data"), data_log_dir: root.join("logs"), autocreate: true };
    RealDisk::lock(&directories).expect("free")
}

fn start(root: &Path) -> Result<Started<Arc<RealDisk>>, StartError> {
    let config = FilesConfig::new(&Arc::default(), None, Arc::default(), 0);
    ServerFiles::start(Arc::new(lock(root)), config, WallTime::UNIX_EPOCH, || ())
}

#[test]
fn a_replacement_keeps_the_old_files_and_an_unfinished_one_changes_nothing() {
    let root = tempfile::tempdir().expect("a directory");
    let at = |path: &str| root.path().join(path);
    let replace = |snapshot: &str, finishes: bool| {
        let disk = lock(root.path());
        let replacement = Replacement::begin(&disk).expect("begins");
        write_text(replacement.disk(), snapshot, "x").expect("writes");
        if finishes { replacement.finish("old").expect("finishes") } else { Vec::new() }
    };
    assert_eq!(replace("snapshot.5", true), [""; 0]);
    fs::write(at("logs/version-2/log.1"), "x").expect("writes");
    // What an interrupted command has left is removed, but not the files to which a link leads.
    fs::create_dir_all(at("data/version-2.new/version-2")).expect("creates");
    std::os::unix::fs::symlink(at("logs"), at("data/version-2.new/version-2/link")).expect("links");
    replace("snapshot.6", false);
    assert_eq!([names(&at("data")), names(&at("data/version-2"))], [["version-2"], ["snapshot.5"]]);

    assert_eq!(
        replace("snapshot.7", true),
        ["data", "logs"].map(|dir| at(dir).join("version-2.old").display().to_string())
    );
    assert_eq!(replace("snapshot.9", true), [at("data/version-2.old+").display().to_string()]);
    let dirs = ["data/version-2", "data/version-2.old+", "data/version-2.old", "logs/version-2.old", "logs/version-2"];
    assert_eq!(dirs.map(|dir| names(&at(dir)).concat()), ["snapshot.9", "snapshot.7", "snapshot.5", "log.1", ""]);
}

#[test]
fn a_start_refuses_only_a_swap_that_has_left_no_database_in_place() {
    let root = tempfile::tempdir().expect("a directory");
    let [old, new] =
        ["version-2.before", "version-2.before.unfinished"].map(|name| root.path().join("data").join(name));
    fs::create_dir_all(&old).and_then(|()| fs::create_dir(&new)).expect("creates");
    let data_dir = root.path().join("data");
    let directories = Directories { data_dir: data_dir.clone(), data_log_dir: data_dir, autocreate: true };
    assert!(matches!(ReadOnlyDisk::open(&directories), Err(OpenError::Unfinished(_))));
    assert!(matches!(RealDisk::lock(&directories), Err(OpenError::Unfinished(_))));
    fs::remove_dir(&new).expect("removes");
    start(root.path()).expect("the restore has ended, and the server has been emptied since");
    fs::create_dir(&new).expect("creates");
    start(root.path()).expect("the server has got a database since");
}

#[test]
fn the_files_of_the_newest_repairs_are_kept_without_their_padding_whatever_the_clock_says() {
    let root = tempfile::tempdir().expect("a directory");
    let files = start(root.path()).expect("starts").files;
    let logs = root.path().join("logs/version-2");
    for dir in ["damaged.9", "damaged.10", "damaged.11", "damaged.mine", "."] {
        fs::create_dir_all(logs.join(dir)).expect("creates");
        fs::write(logs.join(dir).join("log.6"), [vec![1; 100], vec![0; 128 << 10]].concat()).expect("writes");
    }
    files.carry_out(&Output::Repair(RepairStep::SetAside), WallTime::UNIX_EPOCH).expect("moves");
    assert_eq!(names(&logs), ["damaged.10", "damaged.11", "damaged.12", "damaged.mine", "flushedZxid"]);
    let size = |dir: &str| fs::metadata(logs.join(dir).join("log.6")).expect("there").len();
    assert_eq!([size("damaged.12"), size("damaged.mine")], [100, 100 + (128 << 10)]);
}

#[test]
fn a_truncation_keeps_the_txns_that_it_removes_and_no_others() {
    let log = |zxids: &[i64]| {
        let mut log = Vec::new();
        put_header(&mut log);
        for zxid in zxids {
            let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: Zxid(*zxid), time_ms: 1, op: OpCode::ERROR };
            let mut record = Vec::new();
            LogEntry { header, txn: Txn::Error(ErrorCode::NO_NODE), digest: None }.encode(&mut record);
            put_record(&mut log, &record);
        }
        log
    };
    let root = tempfile::tempdir().expect("a directory");
    let files = start(root.path()).expect("starts").files;
    let logs = root.path().join("logs/version-2");
    fs::write(logs.join("log.1"), log(&[1, 2, 3]))
        .and_then(|()| fs::write(logs.join("log.4"), log(&[4])))
        .expect("writes");
    for zxid in [4, 1] {
        files.carry_out(&Output::TruncateLog(Zxid(zxid)), WallTime::UNIX_EPOCH).expect("truncates");
    }
    assert_eq!(names(&logs), ["flushedZxid", "log.1", "truncated.0"]);
    let found =
        ["log.1", "truncated.0/log.2", "truncated.0/log.4"].map(|name| fs::read(logs.join(name)).expect("there"));
    assert_eq!(found, [log(&[1]), log(&[2, 3]), log(&[4])]);
}
