//! `zkd backup`: what it copies from running servers, how it goes on after crashes, and what it refuses.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use jiff::Timestamp;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::storage::Disk;
use zkd_core::database::tree::TreeOptions;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{Directories, ReadOnlyDisk, load_database_until};
use zkd_tools::backup::store::Location;
use zkd_tools::common::offline::PointInTime;

use crate::support::{self, Client, OPEN_ADMIN_SERVER, Server, TIMEOUT, admin_address, ask_admin, binary, eventually};

/// A server with an admin server, whose port stays the same after a restart.
pub(crate) fn with_admin() -> (Server, String) {
    let lines = format!("{OPEN_ADMIN_SERVER}admin.rateLimiterIntervalInMS=0\nsnapCount=500\npreAllocSize=64\n");
    let server = Server::standalone(&lines);
    let address = admin_address(&server).to_string();
    (server, address)
}

fn zkd(arguments: &[&str]) -> Output {
    support::zkd(&[&["backup"], arguments].concat())
}

#[track_caller]
fn succeed(arguments: &[&str]) -> String {
    support::succeed(&[&["backup"], arguments].concat())
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// A millisecond that is after all txns so far, and before all later ones.
pub(crate) fn now() -> Timestamp {
    let after =
        |ms| eventually("the clock advances", || Some(Timestamp::now().as_millisecond()).filter(|now| *now > ms));
    let now = after(Timestamp::now().as_millisecond());
    after(now);
    Timestamp::from_millisecond(now).expect("a time")
}

/// Restarts a server with a new snapshot and without its log, as after a purge.
pub(crate) fn purge(server: &mut Server, admin: &str) {
    let zxid = eventually("no other snapshot is under way", || {
        let answer = ask_admin(admin.parse().expect("an address"), "GET", "snapshot?streaming=false", "", &[]);
        Some(answer.header("last_zxid")?.trim_start_matches("0x").to_owned())
    });
    assert!(server.stop().success());
    for file in files_in(&server.data_dir().join("version-2")).into_keys() {
        let name = text(Path::new(file.file_name().expect("a name")));
        if name.starts_with("log.") || name.strip_prefix("snapshot.").is_some_and(|other| other != zxid) {
            fs::remove_file(&file).expect("removed");
        }
    }
    server.start();
}

/// All files below a directory with their content, and all directories.
pub(crate) fn files_in(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(directory).expect("there").map(|entry| entry.expect("reads").path()) {
        if path.is_dir() {
            files.extend(files_in(&path));
        }
        files.insert(path.clone(), fs::read(&path).unwrap_or_default());
    }
    files
}

/// The backups, the newest first.
pub(crate) fn list(location: &str) -> Vec<Value> {
    let list: Value = serde_json::from_str(&succeed(&["list", location, "--json"])).expect("JSON");
    list.as_array().expect("a list").clone()
}

/// The last txn, the digest of the tree and the number of znodes after `until`.
fn numbers(disk: &dyn Disk, until: Option<Zxid>) -> (Zxid, u64, usize) {
    let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
    load_database_until(disk, until, &mut loader).expect("sound").expect("a snapshot");
    let (database, _) = loader.finish(Arc::new(AuthConfig::default()));
    (database.last_zxid(), database.tree().digest(), database.tree().len())
}

/// Compares moments of the backups with the files of the server.
#[track_caller]
fn assert_same(location: &str, server: &Server, zxids: &[Zxid]) {
    let (data_dir, location) = (server.data_dir(), Location::open(location).expect("there"));
    let data = ReadOnlyDisk::open(&Directories { data_log_dir: data_dir.clone(), data_dir, autocreate: false });
    let data = data.expect("a data directory");
    for zxid in zxids {
        let backup = location.catalog().expect("readable").disk_for(&PointInTime::After(*zxid)).expect("a backup");
        assert_eq!(numbers(&backup, Some(*zxid)), numbers(&data, Some(*zxid)), "after {zxid}");
    }
}

fn zxid(value: &Value) -> Zxid {
    let digits = value.as_str().and_then(|text| text.strip_prefix("0x")).expect("a zxid");
    Zxid(i64::from_str_radix(digits, 16).expect("digits"))
}

#[test]
fn each_run_adds_a_snapshot_and_the_log_up_to_it() {
    let (mut server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let location = text(directory.path()).to_owned() + "/new";
    let copy = ["--server", &admin, &location];
    let mut client = server.connect();
    let mut seen = Vec::new();
    for round in 0..3 {
        for number in 0..20 {
            client.create(&format!("/{round}-{number}"), "data").expect("created");
        }
        seen.push(Zxid(client.set(&format!("/{round}-0"), "changed").expect("written").mzxid));
        let said = succeed(&copy);
        assert!(said.contains("znodes, transactions up to 0x"), "{said}");
    }
    // Nothing has changed since then.
    succeed(&copy);
    let backups = list(&location);
    assert_eq!(backups.len(), 3, "{backups:?}");
    for pair in backups.windows(2) {
        assert_eq!(pair[0]["first_zxid"], pair[1]["last_zxid"], "no moment between two backups is lost");
    }
    assert!(server.stop().success());
    assert_same(&location, &server, &seen);
    assert_same(&location, &server, &[Zxid(seen[1].0 - 7), Zxid(seen[2].0 - 13)]);

    // The server is away.
    let refused = zkd(&copy);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains(&admin) && said.contains("refused"), "{said}");

    server.start();
    succeed(&["--server", "127.0.0.1:1", "--keep", "1", copy[0], copy[1], copy[2]]);
    assert_eq!(list(&location).len(), 1, "only the newest backup is kept");
    assert!(succeed(&["verify", &location]).contains("  ok\n"));
}

#[test]
fn damaged_backups_are_reported_with_the_name_of_the_file() {
    let (server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let location = text(directory.path());
    let mut client = server.connect();
    client.create("/a", "").expect("created");
    succeed(&["--server", &admin, location]);
    client.create("/b", "").expect("created");
    succeed(&["--server", &admin, location, "--snapshot-every", "1h"]);
    let name = list(location)[0]["name"].as_str().expect("a name").to_owned();
    let folder = directory.path().join(&name);
    let files: Vec<_> = fs::read_dir(&folder).expect("there").map(|entry| entry.expect("reads").path()).collect();
    assert_eq!(files.len(), 3, "{files:?}");
    for file in files.iter().filter(|file| !file.ends_with("manifest.json")) {
        let bytes = fs::read(file).expect("read");
        let mut changed = bytes.clone();
        changed[bytes.len() / 2] ^= 4;
        for harmed in [None, Some(&changed[..]), Some(&bytes[..bytes.len() - 1])] {
            match harmed {
                None => fs::remove_file(file).expect("removed"),
                Some(harmed) => fs::write(file, harmed).expect("written"),
            }
            let output = zkd(&["verify", location]);
            let said = String::from_utf8_lossy(&output.stdout);
            let expected = format!("{name}/{} is damaged: ", file.file_name().expect("a name").to_str().expect("text"));
            assert_eq!(output.status.code(), Some(1));
            assert!(said.contains(&expected), "{said}");
        }
        fs::write(file, bytes).expect("written");
    }
    succeed(&["verify", location, &name]);
}

#[test]
fn a_command_is_a_location_only_if_the_directory_exists() {
    let (_server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let run = |word: &str| {
        let mut command = support::command(&["backup", word, "--server", &admin]);
        command.current_dir(directory.path()).output().expect("zkd runs")
    };
    let refused = run("status");
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("./status"), "{refused:?}");
    assert!(files_in(directory.path()).is_empty());
    assert!(run("./status").status.success());
    assert!(run("status").status.success());
}

/// A continuous backup. Dropping it kills the process.
pub(crate) struct Continuous(Child);

impl Continuous {
    pub(crate) fn start(admin: &str, location: &Path) -> Self {
        Self::with_options(admin, location, &["--snapshot-every", "2s"])
    }

    /// Its log is the file beside `location` with the extension `log`.
    pub(crate) fn with_options(admin: &str, location: &Path, options: &[&str]) -> Self {
        let log = fs::File::options().create(true).append(true).open(location.with_extension("log")).expect("a log");
        let process = Command::new(binary())
            .args(["backup", text(location), "--server", admin, "--continuous"])
            .args(["--log-every", "20ms"])
            .args(options)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        Self(process.expect("zkd starts"))
    }
}

impl Drop for Continuous {
    fn drop(&mut self) {
        // This fails if the process has already ended, which is fine.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_continuous_backup_misses_nothing_whatever_is_killed() {
    let (mut server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let location = directory.path().join("backups");
    let (address, done) = (server.client_address(), AtomicBool::new(false));
    let mut seen = Vec::new();
    // If the test fails, nobody ends the load.
    let end = Instant::now() + 3 * TIMEOUT;
    let is_over = || done.load(Ordering::Relaxed) || Instant::now() > end;
    server.connect().create("/counter", "").expect("created");
    thread::scope(|scope| {
        let load = scope.spawn(|| {
            let mut zxids = Vec::new();
            while !is_over() {
                let Ok(mut client) = Client::connect(address) else { continue };
                for number in 0..u32::MAX {
                    let path = format!("/znode{}", number % 50);
                    let _exists = client.create(&path, &number.to_string());
                    let Ok(stat) = client.set("/counter", &number.to_string()) else { break };
                    zxids.push(Zxid(stat.mzxid));
                    if number % 3 == 0 {
                        let _missing = client.delete(&path);
                    }
                    if is_over() {
                        break;
                    }
                }
            }
            zxids
        });
        let backups = || {
            Location::open(text(&location))
                .and_then(|location| location.catalog())
                .map(|catalog| catalog.backups)
                .unwrap_or_default()
        };
        let last = || backups().first().map_or(Zxid::ZERO, |backup| backup.last_zxid());
        let grows = || {
            let before = last();
            eventually("the backup grows", || (last() > before).then_some(()));
        };
        let mut backup = Continuous::start(&admin, &location);
        grows();
        backup.0.kill().expect("running");
        drop(backup);
        backup = Continuous::start(&admin, &location);
        grows();
        server.kill();
        server.start();
        grows();
        eventually("a second backup begins", || (backups().len() > 1).then_some(()));
        done.store(true, Ordering::Relaxed);
        seen = load.join().expect("no panic");
        let end = *seen.last().expect("writes");
        eventually("the backup has the last write", || (last() >= end).then_some(()));
        // A service that was asked to stop has not failed.
        kill_process(Pid::from_child(&backup.0), Signal::TERM).expect("a child");
        let asked = Instant::now();
        assert!(backup.0.wait().expect("a child").success());
        assert!(asked.elapsed() < Duration::from_secs(20), "it waits for the next txn, for up to a minute");
    });
    server.kill();
    let backups = list(text(&location));
    assert!(backups.len() > 1, "{backups:?}");
    for pair in backups.windows(2) {
        assert_eq!(pair[0]["first_zxid"], pair[1]["last_zxid"], "no moment between two backups is lost");
    }
    let first = zxid(&backups.last().expect("a backup")["first_zxid"]);
    seen.retain(|zxid| *zxid >= first);
    let step = (seen.len() / 4).max(1);
    let chosen: Vec<_> = seen.iter().rev().step_by(step).copied().collect();
    assert_same(text(&location), &server, &chosen);
    succeed(&["verify", text(&location)]);
}
