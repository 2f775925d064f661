//! The members' trees differ, and the only member without a mismatch is the wrong one.

use std::fs;
use std::path::{Path, PathBuf};

use zkd_core::wire::ids::Sid;

use crate::support::{ADMIN_SERVER, Ensemble, Server, eventually, printed_step, run_step, zkd};

const ZNODES: i64 = 30;

fn server_with_znodes(name: &str, settings: &str) -> Server {
    let mut server = Server::standalone(settings);
    let mut client = server.connect();
    for number in 0..ZNODES {
        client.create(&format!("/{name}{number}"), "").expect("created");
    }
    assert!(server.stop().success());
    server
}

/// The files of a kind, with the zxids in their names.
fn files(server: &Server, kind: &str) -> Vec<(i64, PathBuf)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(server.data_dir().join("version-2")).expect("lists") {
        let path = entry.expect("reads").path();
        if path.file_stem().is_some_and(|stem| stem == kind) {
            let digits = path.extension().and_then(|digits| digits.to_str()).expect("a zxid");
            files.push((i64::from_str_radix(digits, 16).expect("a zxid"), path));
        }
    }
    files
}

fn copy_into(file: &Path, server: &Server) {
    let directory = server.data_dir().join("version-2");
    fs::create_dir_all(&directory).expect("creates");
    fs::copy(file, directory.join(file.file_name().expect("a name"))).expect("copies");
}

/// What a command prints, if it succeeds or fails as expected.
fn output(arguments: &[&str], succeeds: bool) -> Option<String> {
    let output = zkd(arguments);
    (output.status.success() == succeeds).then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Three stopped members with the log of server 3's tree, `/wrong…`. The others have a snapshot of `/right…`, and so fail their check.
fn with_two_trees(settings: &str) -> Ensemble {
    let right = server_with_znodes("right", "snapCount=10\n");
    let wrong = server_with_znodes("wrong", "");
    let snapshots = files(&right, "snapshot");
    let (_, right_snapshot) = snapshots.iter().find(|(zxid, _)| (2..ZNODES).contains(zxid)).expect("a snapshot");
    let ensemble = Ensemble::new(3, settings);
    for sid in ensemble.sids() {
        let mut own = files(&wrong, "log");
        own.extend(files(&wrong, "snapshot").into_iter().filter(|(zxid, _)| *zxid == 0));
        for (_, file) in &own {
            copy_into(file, &ensemble[sid]);
        }
        if sid != Sid(3) {
            copy_into(right_snapshot, &ensemble[sid]);
        }
    }
    ensemble
}

#[test]
fn a_member_that_copies_a_suspect_tree_keeps_its_files_and_the_check_knows_it() {
    // Without a committed log, the leader sends a snapshot.
    let mut ensemble = with_two_trees("commitLogCount=0\nsnapshotSizeFactor=-1\n");
    for sid in [Sid(2), Sid(1)] {
        ensemble[sid].launch();
    }
    ensemble[Sid(1)].wait_until_serving();
    let mut client = ensemble[Sid(1)].connect();
    for number in 0..600 {
        client.create(&format!("/later{number}"), "").expect("created");
    }
    let own_logs = files(&ensemble[Sid(3)], "log");
    ensemble[Sid(3)].start();
    let directory = ensemble[Sid(3)].data_dir().join("version-2");
    let log = own_logs[0].1.file_name().expect("a name");
    eventually("the old log in a subdirectory", || {
        fs::read_dir(&directory).expect("lists").flatten().find(|entry| entry.path().join(log).exists())
    });

    assert!(ensemble[Sid(3)].stop().success());
    let config = ensemble[Sid(3)].config_file().display().to_string();
    let report = output(&["migrate", "check", "--config", &config, "--no-jvm-options"], false).expect("not ready");
    assert!(report.contains("Digest mismatch"), "{report}");
}

#[test]
fn the_steps_in_the_manual_keep_the_tree_that_the_leader_lacks() {
    let mut ensemble = with_two_trees(ADMIN_SERVER);
    for sid in [Sid(3), Sid(2)] {
        ensemble[sid].launch();
    }
    ensemble[Sid(2)].wait_until_serving();
    ensemble[Sid(1)].start();
    let [first, last] = [Sid(1), Sid(3)].map(|sid| ensemble[sid].client_address().to_string());

    let groups = "one on servers 1 and 2, and another on server 3";
    let status = eventually("the groups", || output(&["status", &first], false).filter(|text| text.contains(groups)));
    assert!(!status.contains("resynchronise"), "{status}");

    assert!(output(&["export", &first, "/"], true).expect("an export").contains("/right0"));
    assert!(!output(&["export", &last, "/"], true).expect("an export").contains("/right0"));

    output(&["leader", "move", "1", "--server", &first], true).expect("the leader moves");
    run_step(&printed_step(&ensemble[Sid(1)].log()));
    assert!(ensemble[Sid(1)].stop().success());
    ensemble[Sid(1)].start();
    eventually("the leader moves again", || output(&["leader", "move", "1", "--server", &first], true));
    ensemble[Sid(3)].kill();
    let data = ensemble[Sid(3)].data_dir();
    fs::rename(data.join("version-2"), data.join("saved")).expect("moves");
    ensemble[Sid(3)].start();
    eventually("a healthy ensemble", || output(&["status", &first], true));
    for sid in ensemble.sids() {
        ensemble[sid].connect().get("/right0").expect("the right tree");
    }
}
