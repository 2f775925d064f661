//! Other programs remove or link a server's files, or keep it from writing them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::OpCode;

use crate::support::{Client, Ensemble, Server, eventually, path_body, printed_step, run_step, zkd};

const WARNING: &str = "another program has removed";

fn files(server: &Server, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.data_dir().join("version-2")).expect("lists").map(|entry| entry.expect("reads"));
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}

fn remove_all(files: Vec<PathBuf>) {
    assert!(!files.is_empty());
    files.iter().for_each(|file| fs::remove_file(file).expect("removes"));
}

/// The server may create a file in it meanwhile.
fn remove_directory(dir: &Path) {
    eventually("the directory is removed", || fs::remove_dir_all(dir).ok());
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
fn a_log_that_is_emptied_while_it_is_written_is_noticed() {
    for is_killed in [true, false] {
        let mut server = Server::standalone("preAllocSize=64\n");
        let mut client = server.connect();
        client.create("/before", &"x".repeat(9000)).expect("created");
        fs::write(&files(&server, "log.")[0], "").expect("emptied");
        client.create("/after", "").expect("created");
        if is_killed {
            wait_for_log(&server, "the files are complete again");
            client.create("/later", "").expect("created");
            server.kill();
        } else {
            assert!(server.stop().success());
        }
        server.start();
        server.connect().get("/after").expect("there");
    }
}

#[test]
fn a_stop_right_after_the_removal_writes_a_snapshot_first() {
    let mut server = Server::standalone("");
    server.connect().create("/kept", "").expect("created");
    remove_directory(&server.data_dir().join("version-2"));
    assert!(server.stop().success());
    server.start();
    server.connect().get("/kept").expect("there");
    remove_directory(&server.data_dir());
    assert_eq!(server.stop().code(), Some(1), "it had nowhere to write");
}

#[test]
fn status_warns_until_the_files_are_complete() {
    let mut server = Server::standalone("");
    server.connect().create("/kept", "").expect("created");
    let (address, dir) = (server.client_address().to_string(), server.data_dir());
    remove_directory(&dir);
    let status = || String::from_utf8(zkd(&["status", &address]).stdout).expect("text");
    eventually("the loss is reported", || status().contains("which its next start would need").then_some(()));
    fs::create_dir(&dir).expect("creates");
    eventually("the warning ends", || (!status().contains("has lost")).then_some(()));
    server.kill();
    server.start();
    server.connect().get("/kept").expect("there");
}

#[test]
fn status_warns_while_the_file_system_refuses_snapshots() {
    let server = Server::standalone("snapCount=10\n");
    // Permissions would not hinder root.
    let obstacles: Vec<_> =
        (1..200).map(|zxid| server.data_dir().join(format!("version-2/tmp.snapshot.{zxid:x}"))).collect();
    obstacles.iter().for_each(|obstacle| fs::create_dir(obstacle).expect("creates"));
    let mut client = server.connect();
    client.create("/a", "").expect("created");
    let mut warns_after_a_write = || {
        client.set("/a", "").expect("written");
        let status = zkd(&["status", &server.client_address().to_string()]);
        String::from_utf8_lossy(&status.stdout).contains("could not write its last snapshot")
    };
    eventually("the failure is reported", || warns_after_a_write().then_some(()));
    obstacles.iter().for_each(|obstacle| fs::remove_dir(obstacle).expect("removes"));
    eventually("the warning ends", || (!warns_after_a_write()).then_some(()));
}

#[test]
fn a_backup_that_is_copied_over_a_running_server_stays_whole() {
    let mut source = Server::standalone("");
    let mut client = source.connect();
    (0..50).for_each(|number| drop(client.create(&format!("/{number}"), "data").expect("created")));
    assert!(source.stop().success());
    let mut server = Server::standalone("");
    let _session = server.connect();
    let [log, copy] = [&source, &server].map(|server| files(server, "log.").pop().expect("a log"));
    assert_eq!(log.file_name(), copy.file_name());
    // The server must not see the emptied file, which it would replace.
    server.signal(Signal::STOP);
    fs::copy(&log, &copy).expect("copies");
    server.signal(Signal::CONT);
    assert_eq!(server.stop().code(), Some(16));
    assert!(server.log().contains("with a different log"));
    assert!(fs::read(&copy).expect("reads") == fs::read(&log).expect("reads"));
    server.start();
    assert_eq!(server.connect().children("/").expect("listed").len(), 51);
}

/// A stopped server with these znodes.
fn backup_with(paths: &[&str]) -> Server {
    let mut source = Server::standalone("");
    let mut client = source.connect();
    paths.iter().for_each(|path| drop(client.create(path, "").expect("created")));
    assert!(source.stop().success());
    source
}

/// The restored files lack writes of the database that the server has saved, so the operator has to accept their loss.
fn start_without_saved_database(server: &mut Server) {
    let said = server.refused_start();
    assert!(said.contains("version-2.saved."), "{said}");
    run_step(&printed_step(&said));
    server.start();
}

#[test]
fn files_that_are_restored_before_a_restart_are_neither_undone_nor_mixed() {
    let backup = backup_with(&["/restored"]);
    for (waits_for_rescue, has_log_dir) in [(false, false), (true, false), (true, true)] {
        let mut server = Server::new("");
        let log_root = if has_log_dir { server.data_dir().with_extension("logs") } else { server.data_dir() };
        server.configure(&format!("dataLogDir={}\n", log_root.display()));
        server.start();
        let mut client = server.connect();
        (0..10).for_each(|number| drop(client.create(&format!("/old-{number}"), "").expect("created")));

        let [snapshots, logs] = [server.data_dir(), log_root].map(|root| root.join("version-2"));
        server.signal(Signal::STOP);
        remove_all(contents(&snapshots).into_keys().collect());
        contents(&logs).keys().for_each(|file| fs::remove_file(file).expect("removes"));
        if waits_for_rescue {
            server.signal(Signal::CONT);
            wait_for_log(&server, "the files are complete again");
            client.create("/after-the-rescue", "").expect("created");
            server.signal(Signal::STOP);
        }
        for file in files(&backup, "") {
            let name = file.file_name().expect("a name");
            let dir = if name.to_string_lossy().starts_with("log.") { &logs } else { &snapshots };
            fs::copy(&file, dir.join(name)).expect("copies");
        }
        server.signal(Signal::CONT);

        assert_eq!(server.stop().code(), Some(16));
        start_without_saved_database(&mut server);
        let mut children = server.connect().children("/").expect("listed");
        children.sort();
        assert_eq!(children, ["restored", "zookeeper"]);
    }
}

/// Does what `rsync --delete` does: files that are equal to those in the backup stay untouched.
fn mirror(backup: &BTreeMap<PathBuf, Vec<u8>>, dir: &Path) {
    for (path, bytes) in contents(dir) {
        if backup.get(&path) != Some(&bytes) {
            fs::remove_file(path).expect("removes");
        }
    }
    for (path, bytes) in backup.iter().filter(|(path, _)| !path.exists()) {
        fs::write(path, bytes).expect("writes");
    }
}

#[test]
fn a_backup_that_is_mirrored_under_a_running_server_is_served_after_the_restart() {
    for has_log_dir in [false, true] {
        let mut server = Server::new("");
        let log_root = if has_log_dir { server.data_dir().with_extension("logs") } else { server.data_dir() };
        server.configure(&format!("dataLogDir={}\n", log_root.display()));
        let [snapshots, logs] = [server.data_dir(), log_root].map(|root| root.join("version-2"));
        let write_and_stop = |server: &mut Server, path: &str| {
            server.start();
            server.connect().create(path, "").expect("created");
            assert!(server.stop().success());
        };
        write_and_stop(&mut server, "/restored");
        let [of_snapshots, of_logs] = [&snapshots, &logs].map(|dir| contents(dir));
        write_and_stop(&mut server, "/later");
        // After this start has taken its snapshot, the next one writes nothing in the background that could race with the restore.
        let log_before = server.log().len();
        server.start();
        eventually("a snapshot", || server.log()[log_before..].contains("snapshot written").then_some(()));
        assert!(server.stop().success());
        server.start();

        server.signal(Signal::STOP);
        mirror(&of_snapshots, &snapshots);
        server.signal(Signal::CONT);
        // It must not wait for the second directory.
        assert_eq!(server.wait_until_ended().code(), Some(16));
        assert!(server.log().contains("version-2.saved."));
        mirror(&of_logs, &logs);

        start_without_saved_database(&mut server);
        let mut children = server.connect().children("/").expect("listed");
        children.sort();
        assert_eq!(children, ["restored", "zookeeper"]);
    }
}

#[test]
fn old_files_that_are_only_added_are_no_restore() {
    let mut server = backup_with(&["/first"]);
    let backup = contents(&server.data_dir().join("version-2"));
    server.start();
    server.connect().create("/second", "").expect("created");
    assert!(server.stop().success());
    server.start();
    server.connect().create("/third", "").expect("created");
    for (path, bytes) in &backup {
        fs::write(path, bytes).expect("writes");
    }
    assert!(server.stop().success());
    server.start();
    assert_eq!(server.connect().children("/").expect("listed").len(), 4);
}

#[test]
fn files_that_are_put_back_or_compressed_are_no_restore() {
    for (removal, later) in [
        ("cp snapshot.* .. && rm snapshot.*", "cp ../snapshot.* ."),
        ("mv snapshot.* log.* ..", "mv ../snapshot.* ../log.* ."),
        ("rm snapshot.* log.*", "gzip snapshot.*"),
    ] {
        let mut server = Server::standalone("");
        let mut client = server.connect();
        let run = |script: &str| {
            server.signal(Signal::STOP);
            let status =
                Command::new("sh").args(["-c", script]).current_dir(server.data_dir().join("version-2")).status();
            server.signal(Signal::CONT);
            assert!(status.expect("runs").success());
        };
        client.create("/before", "").expect("created");
        run(removal);
        wait_for_log(&server, "the files are complete again");
        client.create("/after", "").expect("created");
        run(later);
        assert!(server.stop().success(), "{later}");
        server.start();
        assert_eq!(server.connect().children("/").expect("listed").len(), 3, "{later}");
    }
}

#[test]
fn a_server_whose_directory_is_replaced_by_a_copy_and_deleted_saves_its_data_beside_the_copy() {
    let mut server = Server::standalone("");
    let mut client = server.connect();
    let (dir, copy) = (server.data_dir(), server.data_dir().with_extension("copy"));
    fs::create_dir_all(copy.join("version-2")).expect("creates");
    for file in [files(&server, "log."), files(&server, "snapshot.")].concat() {
        fs::copy(&file, copy.join("version-2").join(file.file_name().expect("a name"))).expect("copies");
    }
    client.create("/after-the-copy", "").expect("created");
    server.signal(Signal::STOP);
    remove_directory(&dir);
    fs::rename(&copy, &dir).expect("moves");
    let before = contents(&dir.join("version-2"));
    server.signal(Signal::CONT);
    client.create("/after-the-removal", "").expect("created");
    assert_eq!(server.stop().code(), Some(16));
    assert!(contents(&dir.join("version-2")) == before);

    let log = server.log();
    let saved = log.split_once("its newest data are now in ").and_then(|(_, rest)| rest.split_once(';'));
    remove_directory(&dir.join("version-2"));
    fs::rename(saved.expect("the log names the place").0, dir.join("version-2")).expect("moves");
    server.start();
    assert_eq!(server.connect().children("/").expect("listed").len(), 3);
}

#[test]
fn members_whose_directories_are_exchanged_for_copies_serve_on_and_a_rolling_restart_loses_nothing() {
    let mut ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    ensemble[leader].connect().create("/before", "").expect("created");
    let sids: Vec<_> = ensemble.sids().collect();
    for sid in &sids {
        let (dir, copy) = (ensemble[*sid].data_dir(), ensemble[*sid].data_dir().with_extension("copy"));
        ensemble[*sid].signal(Signal::STOP);
        assert!(Command::new("cp").arg("-a").args([&dir, &copy]).status().expect("runs").success());
        fs::rename(&dir, dir.with_extension("old")).and_then(|()| fs::rename(&copy, &dir)).expect("moves");
        ensemble[*sid].signal(Signal::CONT);
    }
    // A standalone server with the same change shows when that has lasted long enough.
    let mut alone = Server::standalone("");
    fs::rename(alone.data_dir(), alone.data_dir().with_extension("old")).expect("moves");
    assert_eq!(alone.wait_until_ended().code(), Some(16));

    let leader = ensemble.leader();
    ensemble[leader].connect().create("/after", "").expect("created");
    let status = zkd(&["status", &ensemble[leader].client_address().to_string()]);
    assert!(!status.status.success() && String::from_utf8_lossy(&status.stdout).contains("would not find its data"));
    for sid in &sids {
        assert_eq!(ensemble[*sid].stop().code(), Some(16));
        ensemble[*sid].start();
    }
    let leader = ensemble.leader();
    ensemble[leader].connect().get("/after").expect("there");
}

#[test]
fn a_tree_that_fails_its_digests_is_not_healthy_until_an_operator_accepts_it() {
    let with_znodes = |parent: &str, settings: &str| {
        let mut server = Server::standalone(settings);
        let mut client = server.connect();
        (0..30).for_each(|number| drop(client.create(&format!("/{parent}{number}"), "").expect("created")));
        assert!(server.stop().success());
        server
    };
    let (staging, mut server) = (with_znodes("staging", "snapCount=10\n"), with_znodes("production", ""));
    let dir = server.data_dir().join("version-2");
    let zxid = |path: &PathBuf| i64::from_str_radix(path.extension()?.to_str()?, 16).ok();
    let is_early = |path: &PathBuf| zxid(path).is_some_and(|zxid| (1..30).contains(&zxid));
    let foreign = files(&staging, "snapshot.").into_iter().find(is_early).expect("a snapshot");
    fs::copy(&foreign, dir.join(foreign.file_name().expect("a name"))).expect("copies");
    let is_reported = |server: &Server| {
        let status = zkd(&["status", &server.client_address().to_string()]);
        String::from_utf8_lossy(&status.stdout).contains("failed its digest check") && !status.status.success()
    };
    let said = server.refused_start();
    assert!(said.contains("does not have the digest that this server has logged"), "{said}");
    fs::write(dir.join("acceptTree"), "").expect("writes");
    assert_eq!(printed_step(&server.refused_start()), printed_step(&said), "the step of 0.6.0 accepts nothing");

    // Without these records, the digests may be Apache's, which can be false.
    for name in ["lastLoggedZxid", "flushedZxid", "digestMismatch"] {
        let _may_not_exist = fs::remove_file(dir.join(name));
    }
    server.start();
    assert!(is_reported(&server));
    server.connect().create("/hides-the-mismatch", "").expect("created");
    fs::remove_file(dir.join("digestMismatch")).expect("a cleanup job removes it");
    assert!(server.stop().success());
    server.start();
    assert!(is_reported(&server));

    run_step(&printed_step(&server.log()));
    server.kill();
    server.start();
    assert!(!is_reported(&server));
    server.kill();
    server.start();
    assert!(!is_reported(&server));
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

/// An ensemble of which only the former leader runs. It has logged a txn that the others lack. Returns its id first.
fn without_quorum() -> (Ensemble, [Sid; 3]) {
    let mut ensemble = Ensemble::start(3, "");
    let survivor = ensemble.leader();
    let others: Vec<_> = ensemble.sids().filter(|sid| *sid != survivor).collect();
    let mut client = ensemble[survivor].connect();
    ["/kept", "/doubtful"].into_iter().for_each(|path| drop(client.create(path, "").expect("created")));
    others.iter().for_each(|sid| ensemble[*sid].connect().sync().expect("synced"));
    others.iter().for_each(|sid| ensemble[*sid].signal(Signal::STOP));
    client.send(OpCode::DELETE, &[&path_body("/doubtful")[..], &[0xff; 4]].concat()).expect("sent");
    eventually("the quorum is lost", || ensemble[survivor].mode().is_none().then_some(()));
    others.iter().for_each(|sid| ensemble[*sid].kill());
    (ensemble, [survivor, others[0], others[1]])
}

/// The first two members elect a leader and write, and then the third joins them.
fn assert_all_agree(ensemble: &mut Ensemble, order @ [first, second, last]: [Sid; 3]) {
    [first, second].into_iter().for_each(|sid| ensemble[sid].launch());
    [first, second].into_iter().for_each(|sid| ensemble[sid].wait_until_serving());
    ensemble[first].connect().create("/later", "").expect("created");
    if ensemble[last].is_running() {
        ensemble[last].signal(Signal::CONT)
    } else {
        ensemble[last].launch()
    }
    ensemble[last].wait_until_serving();
    let names = order.map(|sid| {
        let mut client = ensemble[sid].connect();
        BTreeSet::from_iter(client.sync().and_then(|()| client.children("/")).expect("listed"))
    });
    assert!(names.iter().all(|own| *own == names[0] && own.contains("kept") && own.contains("later")), "{names:?}");
}

#[test]
fn a_member_without_a_quorum_replaces_its_files_although_its_tree_is_not_committed() {
    for survivor_leads in [true, false] {
        let (mut ensemble, [survivor, one, other]) = without_quorum();
        // A start applies the whole log.
        let server = &mut ensemble[survivor];
        server.kill();
        server.launch();
        server.logged_address("listening for clients");
        remove_all(["log.", "currentEpoch", "acceptedEpoch"].iter().flat_map(|name| files(server, name)).collect());
        assert!(server.stop().success());
        assert_eq!(files(server, "acceptedEpoch").len(), 1);
        assert_all_agree(&mut ensemble, if survivor_leads { [survivor, one, other] } else { [one, other, survivor] });
    }
}

#[test]
fn a_member_that_has_lost_a_txn_in_flight_is_whole_again_once_it_has_a_leader() {
    let (mut ensemble, [survivor, one, other]) = without_quorum();
    remove_all(files(&ensemble[survivor], "log."));
    wait_for_log(&ensemble[survivor], WARNING);
    ensemble[survivor].signal(Signal::STOP);
    assert_all_agree(&mut ensemble, [one, other, survivor]);
    assert!(ensemble[survivor].stop().success());
    ensemble[survivor].start();
    ensemble[survivor].connect().get("/later").expect("there");
}

#[test]
fn a_removed_dynamic_configuration_is_written_again() {
    let mut ensemble = Ensemble::start(2, "reconfigEnabled=true\n");
    let server = &mut ensemble[Sid(1)];
    let named =
        || Some(fs::read_to_string(server.config_file()).ok()?.split_once("dynamicConfigFile=")?.1.trim().to_owned());
    eventually("the members are saved", named);
    server.kill();
    server.start();
    let text = fs::read_to_string(server.config_file()).expect("reads");
    fs::remove_file(text.split_once("dynamicConfigFile=").expect("there").1.trim()).expect("removes");
    assert!(server.stop().success());
    server.start();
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
        eventually("a write", || Client::connect(ensemble[sid].client_address()).ok()?.set("/before", "").ok());
    }
    ensemble.sids().for_each(|sid| assert!(ensemble[sid].stop().success()));
    for (before, dir) in copies {
        let changed: Vec<_> =
            contents(&dir).into_iter().filter(|(path, now)| before[path] != *now).map(|(path, _)| path).collect();
        assert!(changed.is_empty(), "{changed:?}");
    }
}
