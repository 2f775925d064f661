//! A backup location after ordinary mistakes: other servers, gaps, hung members, and a second `zkd backup`.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use zkd_core::wire::ids::Sid;

use crate::backup::{Continuous, files_in, list, now, purge, text, with_admin};
use crate::support::{ADMIN_SERVER, Client, Ensemble, Server, admin_address, eventually, succeed, zkd};

/// Runs a command that must fail. Returns what it prints.
#[track_caller]
pub(crate) fn refused(arguments: &[&str]) -> String {
    let output = zkd(arguments);
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(1), "{said}");
    said
}

pub(crate) fn edit_manifest(folder: &Path, change: impl FnOnce(&mut Value)) {
    let file = folder.join("manifest.json");
    let mut manifest = serde_json::from_slice(&fs::read(&file).expect("read")).expect("JSON");
    change(&mut manifest);
    fs::write(file, manifest.to_string()).expect("written");
}

pub(crate) fn name(backup: &Value) -> &str {
    backup["name"].as_str().expect("a name")
}

#[test]
fn another_ensemble_needs_the_option_and_removes_no_backup_of_the_first() {
    let ((first, first_admin), (second, second_admin)) = (with_admin(), with_admin());
    let directory = tempfile::tempdir().expect("a directory");
    let location = text(directory.path());
    first.connect().create("/first", "").expect("created");
    let mut client = second.connect();
    client.create("/second", "").expect("created");
    succeed(&["backup", location, "--server", &first_admin]);
    let before = files_in(directory.path());
    let wrong = ["backup", location, "--server", &second_admin, "--keep", "1"];
    for more in [&[][..], &["--snapshot-every", "1h"], &["--continuous"]] {
        let said = refused(&[&wrong, more].concat());
        assert!(said.contains(&first_admin) && said.contains("--new-ensemble"), "{said}");
        assert!(files_in(directory.path()) == before);
    }
    succeed(&[&wrong[..], &["--new-ensemble"]].concat());
    client.create("/more", "").expect("created");
    succeed(&wrong);
    let backups = list(location);
    assert_eq!(backups.iter().map(|backup| &backup["server"]).collect::<Vec<_>>(), [&*second_admin, &*first_admin]);
    assert!(succeed(&["backup", "list", location]).contains("the backup below is of another ensemble"));
    let folder = directory.path().join(name(&backups[1]));
    succeed(&["export", text(&folder), "/first"]);
    assert!(refused(&["backup", text(&folder), "--server", &first_admin]).contains("name the location above it"));
}

#[test]
fn a_restored_copy_may_take_over_unless_it_ran_beside_the_original() {
    let (original, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let location = text(directory.path());
    original.connect().create("/app", "").expect("created");
    succeed(&["backup", location, "--server", &admin]);
    let restored = || {
        let mut copy = Server::new(ADMIN_SERVER);
        succeed(&["restore", location, "--config", text(&copy.config_file())]);
        copy.start();
        copy.connect().create("/copy", "").expect("created");
        (admin_address(&copy).to_string(), copy)
    };
    let (staging, _running) = restored();
    succeed(&["backup", location, "--server", &admin]);
    assert!(refused(&["backup", location, "--server", &staging]).contains("is a copy of that ensemble"));
    let (successor, _running) = restored();
    succeed(&["backup", location, "--server", &successor, "--keep", "1"]);
    assert_eq!(list(location).len(), 2, "nothing proves that the original is gone");
    original.connect().create("/alive", "").expect("created");
    succeed(&["backup", location, "--server", &admin]);
    assert!(refused(&["backup", location, "--server", &successor]).contains("a copy"));
}

#[test]
fn a_location_of_format_1_is_continued_by_its_own_ensemble_only() {
    let ((mut server, admin), (other, other_admin)) = (with_admin(), with_admin());
    let directory = tempfile::tempdir().expect("a directory");
    let location = text(directory.path());
    server.connect().create("/app", "").expect("created");
    other.connect().create("/other", "").expect("created");
    let copy = ["backup", location, "--server", &admin, "--snapshot-every", "1h", "--keep", "1"];
    succeed(&copy);
    edit_manifest(&directory.path().join(name(&list(location)[0])), |manifest| {
        let fields = manifest.as_object_mut().expect("an object");
        fields.retain(|name, _| ["server", "created", "files"].contains(&name.as_str()));
        fields.insert("format".to_owned(), 1.into());
    });
    assert!(refused(&["backup", location, "--server", &other_admin]).contains("--new-ensemble"));
    server.connect().create("/log", "").expect("created");
    assert!(!succeed(&copy).contains("znodes"), "only the log is copied");
    server.connect().create("/gap", "").expect("created");
    purge(&mut server, &admin);
    succeed(&copy);
    assert_eq!(list(location).len(), 1, "it is the same ensemble");
    succeed(&["export", location, "/gap"]);
}

#[test]
fn points_in_a_gap_or_after_the_end_are_refused_and_idle_times_are_not() {
    let (mut server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let location = text(directory.path());
    let copy = ["backup", location, "--server", &admin, "--snapshot-every", "1h"];
    let mut client = server.connect();
    client.create("/app", "old").expect("created");
    succeed(&copy);
    client.create("/gone", "").expect("created");
    client.delete("/gone").expect("deleted");
    let idle = now().to_string();
    succeed(&copy);
    let zxid = format!("{:#x}", client.set("/app", "in the gap").expect("written").mzxid);
    let in_gap = now().to_string();
    client.set("/app", "new").expect("written");
    purge(&mut server, &admin);
    succeed(&copy);
    assert!(succeed(&["export", location, "/app", "--time", &idle]).contains(r#""data":"old""#));
    for (point, why) in [
        (["--time", &in_gap], "is in a gap"),
        (["--zxid", &zxid], "is in a gap"),
        (["--time", &now().to_string()], "is after the end"),
        (["--before", "0xffff"], "is after the end"),
        (["--before-delete", "/gone"], "use --before 0x5"),
    ] {
        for command in [&["export", location, "/app"][..], &["snapshot", location]] {
            let said = refused(&[command, &point].concat());
            assert!(said.contains(why) && said.contains("The backups can restore any point from"), "{said}");
        }
    }
    assert_eq!(list(location)[0]["gap_before"]["from_zxid"], "0x5");
    assert!(succeed(&["backup", "verify", location]).contains("\n  gap from "));
}

#[test]
fn verify_needs_a_recent_backup_that_can_be_replayed() {
    let ((server, admin), (other, other_admin)) = (with_admin(), with_admin());
    let directory = tempfile::tempdir().expect("a directory");
    assert!(refused(&["backup", "verify", text(directory.path())]).contains("holds no finished backup"));
    let [(location, folder), (_, other_folder)] = [(&server, &admin), (&other, &other_admin)].map(|(server, admin)| {
        let (location, mut client) = (directory.path().join(admin), server.connect());
        for path in ["/snapshot", "/log"] {
            client.create(path, admin).expect("created");
            succeed(&["backup", text(&location), "--server", admin, "--snapshot-every", "1h"]);
        }
        (text(&location).to_owned(), location.join(name(&list(text(&location))[0])))
    });
    succeed(&["backup", "verify", &location, "--max-age", "1h"]);
    assert!(refused(&["backup", "verify", &location, "--max-age", "1ms"]).contains("exceeds --max-age"));
    // Earlier releases could append the log of another server.
    fs::copy(other_folder.join("log.4.gz"), folder.join("log.4.gz")).expect("copied");
    edit_manifest(&other_folder, |theirs| edit_manifest(&folder, |ours| ours["files"][1] = theirs["files"][1].clone()));
    assert!(refused(&["backup", "verify", &location]).contains("differs from the last digest"));
}

#[test]
fn a_deletion_by_several_sessions_is_undone_while_a_continuous_backup_runs() {
    let (server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("backups");
    let location = text(&path);
    let mut client = server.connect();
    let paths = ["/app", "/app/a", "/app/b"];
    paths.iter().for_each(|path| drop(client.create(path, "").expect("created")));
    let _running = Continuous::start(&admin, &path);
    eventually("a backup", || zkd(&["export", location, "/app"]).status.success().then_some(()));
    paths.iter().rev().for_each(|path| server.connect().delete(path).expect("deleted"));
    assert!(succeed(&["backup", location, "--server", &admin]).contains("already running"));
    let output = zkd(&["export", location, "/app", "--before-delete", "/app"]);
    let [exported, said] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(exported.contains(r#""path":"/a""#) && exported.contains(r#""path":"/b""#), "{exported} {said}");
    assert!(said.contains("chose the deletion of 3 znodes from transaction 0x"), "{said}");
}

#[test]
fn a_continuous_backup_leaves_a_hung_member_without_a_gap() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let leader = ensemble.leader();
    let hung: Sid = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("backups");
    let has = |znode| zkd(&["export", text(&path), znode]).status.success().then_some(());
    let mut client: Client = ensemble[leader].connect();
    client.create("/before", "").expect("created");
    let _running = Continuous::start(&admin_address(&ensemble[hung]).to_string(), &path);
    eventually("a backup", || has("/before"));
    ensemble[hung].signal(Signal::STOP);
    client.create("/during", "").expect("created");
    let began = Instant::now();
    eventually("the backup goes on", || has("/during"));
    assert!(began.elapsed() < Duration::from_secs(45), "a request times out only after a minute");
    assert!(list(text(&path)).iter().all(|backup| backup["gap_before"].is_null()));
}
