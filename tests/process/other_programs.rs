//! Other programs remove or link a server's files, or keep it from writing them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use zkd::wire::ids::Sid;

use crate::support::{Ensemble, Server, eventually, zkd};

const WARNING: &str = "another program has removed a file";

fn files(server: &Server, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.data_dir().join("version-2")).expect("lists").map(|entry| entry.expect("reads"));
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}

fn remove_all(files: Vec<PathBuf>) {
    assert!(!files.is_empty());
    files.iter().for_each(|file| fs::remove_file(file).expect("removes"));
}

fn wait_for_log(server: &Server, text: &str) {
    eventually(text, || server.log().contains(text).then_some(()));
}

#[test]
fn a_removed_log_or_snapshot_is_replaced_in_time_for_a_crash() {
    for prefix in ["log.", "snapshot."] {
        let mut server = Server::standalone("");
        let mut client = server.connect();
        client.create("/before", "").expect("created");
        remove_all(files(&server, prefix));
        client.create("/after", "").expect("created");
        wait_for_log(&server, "the files are complete again");
        assert!(server.log().contains(WARNING));
        client.create("/later", "").expect("created");
        server.kill();
        server.start();
        assert_eq!(server.connect().children("/").expect("listed").len(), 4, "without {prefix}*");
    }
}

#[test]
fn a_stop_right_after_the_removal_writes_a_snapshot_first() {
    let mut server = Server::standalone("");
    server.connect().create("/kept", "").expect("created");
    remove_all([files(&server, "log."), files(&server, "snapshot.")].concat());
    assert!(server.stop().success());
    server.start();
    server.connect().get("/kept").expect("there");
}

#[test]
fn status_warns_until_the_files_are_complete() {
    let mut server = Server::standalone("");
    server.connect().create("/kept", "").expect("created");
    let (address, dir) = (server.client_address().to_string(), server.data_dir().join("version-2"));
    fs::rename(&dir, dir.with_extension("gone")).expect("moves");
    let status = || String::from_utf8(zkd(&["status", &address]).stdout).expect("text");
    eventually("the loss is reported", || status().contains("which its next start would need").then_some(()));
    fs::create_dir(&dir).expect("creates");
    eventually("the warning ends", || (!status().contains("has lost")).then_some(()));
    server.kill();
    server.start();
    server.connect().get("/kept").expect("there");
}

#[test]
fn removing_what_is_not_needed_causes_no_warning() {
    let mut server = Server::standalone("snapCount=10\npreAllocSize=64\n");
    let mut client = server.connect();
    let old = [files(&server, "log."), files(&server, "snapshot.")].concat();
    eventually("two more snapshots", || client.set("/", "").ok().filter(|_| files(&server, "snapshot.").len() > 2));
    remove_all(old);
    assert!(server.stop().success());
    assert!(!server.log().contains(WARNING));
}

#[test]
fn a_member_that_loses_every_file_writes_them_again() {
    let mut ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    ensemble[leader].connect().create("/kept", "").expect("created");
    let follower = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let server = &mut ensemble[follower];
    eventually("the follower has a log", || files(server, "log.").pop());
    let names = ["log.", "snapshot.", "currentEpoch", "acceptedEpoch", "ensembleRecord"];
    let my_id = server.data_dir().join("myid");
    remove_all(names.iter().flat_map(|name| files(server, name)).chain([my_id.clone()]).collect());
    wait_for_log(server, "the files are complete again");
    eventually("the small files are back", || {
        names[1..].iter().all(|name| !files(server, name).is_empty()).then_some(())
    });
    assert!(server.stop().success());
    assert_eq!(fs::read_to_string(my_id).expect("reads"), follower.0.to_string());
    server.start();
    server.connect().get("/kept").expect("there");
    assert!(!server.log().contains("damaged"), "it needs no repair");
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("lists").map(|entry| entry.expect("reads").path());
    paths.map(|path| (path.clone(), fs::read(path).expect("reads"))).collect()
}

#[test]
fn a_copy_by_hard_links_stays_as_it_was() {
    let mut ensemble = Ensemble::start(3, "preAllocSize=64\n");
    ensemble[ensemble.leader()].connect().create("/before", "").expect("created");
    for sid in ensemble.sids() {
        ensemble[sid].connect().sync().expect("synced");
    }
    ensemble[Sid(1)].kill();
    ensemble.sids().skip(1).for_each(|sid| assert!(ensemble[sid].stop().success()));
    // The start cuts a torn record off.
    let log = files(&ensemble[Sid(2)], "log.").into_iter().max().expect("a log");
    fs::write(&log, [fs::read(&log).expect("reads"), vec![0, 0, 0, 0, 1, 2, 3]].concat()).expect("writes");
    let copy = |sid| {
        let dir = ensemble[sid].data_dir().join("copy");
        fs::create_dir(&dir).expect("creates");
        for file in files(&ensemble[sid], "") {
            fs::hard_link(&file, dir.join(file.file_name().expect("a name"))).expect("links");
        }
        (contents(&dir), dir)
    };
    let copies: Vec<_> = ensemble.sids().map(copy).collect();
    ensemble.sids().for_each(|sid| ensemble[sid].launch());
    for sid in ensemble.sids() {
        ensemble[sid].wait_until_serving();
        eventually("a write", || {
            crate::support::Client::connect(ensemble[sid].client_address()).ok()?.set("/before", "").ok()
        });
    }
    ensemble.sids().for_each(|sid| assert!(ensemble[sid].stop().success()));
    for (before, dir) in copies {
        let changed: Vec<_> =
            contents(&dir).into_iter().filter(|(path, now)| before[path] != *now).map(|(path, _)| path).collect();
        assert!(changed.is_empty(), "{changed:?}");
    }
}
