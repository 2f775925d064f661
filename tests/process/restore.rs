//! `zkd restore` and `zkd recover`: the databases that they write, and the servers and clients that go on with them.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::{fs, thread};

use zkd_client::CreateMode;
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, OPEN_ACL, OpCode, Perms, Stat};
use zkd_tools::common::offline::zoned_time;

use crate::backup::with_admin;
use crate::support::{Client, EPHEMERAL, Ensemble, Server, binary, eventually, printed_step, run_step, succeed, zkd};

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Data, Stat and the encoded ACL of each znode.
type Znodes = BTreeMap<String, (String, Stat, Vec<u8>)>;

/// Everything from `path` down.
fn read_all(client: &mut Client, path: &str) -> Znodes {
    let mut znodes = Znodes::new();
    let mut rest = vec![path.to_owned()];
    while let Some(path) = rest.pop() {
        let (data, stat) = client.get(&path).expect("it exists");
        let mut body = Vec::new();
        body.ustring(&path);
        let acl = client.request(OpCode::GET_ACL, &body).expect("it exists");
        rest.extend(client.children(&path).expect("it exists").into_iter().map(|name| format!("{path}/{name}")));
        znodes.insert(path, (data, stat, acl));
    }
    znodes
}

/// Creates, changes or deletes a znode below `/data`, as `random` decides.
fn change_something(client: &mut Client, random: &mut fastrand::Rng, deletes: u32) {
    let mut path = "/data".to_owned();
    for _ in 0..random.u32(1..4) {
        path = format!("{path}/{}", random.u32(0..4));
    }
    // Most of these fail, because a parent is missing or has children; that is fine.
    let _ = match random.u32(0..10) {
        kind if kind < deletes => client.delete(&path),
        8 | 9 => {
            let id = format!("10.0.0.{}", random.u8(..));
            let mut acl = OPEN_ACL.entries();
            acl.push(Acl { perms: Perms(random.i32(1..32)), scheme: Some("ip".into()), id: Some(id.into()) });
            let mut body = Vec::new();
            body.ustring(&path);
            body.extend(AclBytes::encode_list(&acl));
            body.int(-1);
            client.request(OpCode::SET_ACL, &body).map(drop)
        }
        kind if kind % 2 == 0 => client.create(&path, &random.u64(..).to_string()).map(drop),
        _ => client.set(&path, &random.u64(..).to_string()).map(drop),
    };
}

#[test]
fn every_znode_is_restored_as_a_client_had_seen_it() {
    let server = Server::standalone("snapCount=200\n");
    let mut client = server.connect();
    client.create("/data", "").expect("created");
    client.create("/load", "").expect("created");
    let (mut random, done) = (fastrand::Rng::with_seed(22), AtomicBool::new(false));
    let mut seen = Vec::new();
    thread::scope(|scope| {
        let load = scope.spawn(|| {
            let mut other = server.connect();
            let mut writes = 0;
            while !done.load(Ordering::Relaxed) && writes < 100_000 {
                other.set("/load", &writes.to_string()).expect("written");
                writes += 1;
            }
        });
        for round in 0..3 {
            for _ in 0..150 + random.u32(0..100) {
                change_something(&mut client, &mut random, 1 + round);
            }
            // The last change makes sure that the zxid is that of a write.
            let stat = client.set("/data", "").expect("written");
            seen.push((Zxid(stat.mzxid), read_all(&mut client, "/data")));
        }
        // Then nearly everything is deleted.
        for _ in 0..300 {
            change_something(&mut client, &mut random, 9);
        }
        done.store(true, Ordering::Relaxed);
        load.join().expect("no panic");
    });
    for (zxid, expected) in &seen {
        let mut restored = Server::new("");
        let (source, target) = (server.data_dir(), restored.config_file());
        succeed(&["restore", text(&source), "--zxid", &zxid.to_string(), "--config", text(&target)]);
        restored.start();
        let found = read_all(&mut restored.connect(), "/data");
        assert!(expected.len() > 5, "{} znodes are too few for this test", expected.len());
        assert!(expected.values().any(|(_, _, acl)| !acl.starts_with(OPEN_ACL.as_bytes())), "all ACLs are the same");
        assert_eq!(&found, expected, "after {zxid}");
    }
    // The client has seen txns that were not restored. It is told that its session has ended, and not just disconnected.
    let mut restored = Server::new("");
    let (source, target, zxid) = (server.data_dir(), restored.config_file(), seen[0].0.to_string());
    succeed(&["restore", text(&source), "--zxid", &zxid, "--config", text(&target)]);
    restored.start();
    assert_has_expired(&mut client, &restored);
}

fn assert_has_expired(client: &mut Client, server: &Server) {
    assert_eq!(client.reconnect(server.client_address()), Err(ErrorCode::SESSION_EXPIRED));
}

#[test]
fn a_restore_and_a_recovery_end_all_sessions_and_delete_only_their_znodes() {
    for is_restore in [true, false] {
        let mut server = Server::standalone("extendedTypesEnabled=true\nznode.container.checkIntervalMs=100\n");
        let mut holder = server.connect();
        for path in ["/app", "/app/kept", "/zookeeper/quota/app"] {
            holder.create(path, "").expect("created");
        }
        holder.create("/zookeeper/quota/app/zookeeper_limits", "count=100,bytes=-1").expect("created");
        holder.create("/zookeeper/quota/app/zookeeper_stats", "").expect("created");
        let library = crate::export::client(&server);
        library.create("/lease", None, CreateMode::PersistentWithTtl(3_600_000)).wait().expect("created");
        library.create("/locks", None, CreateMode::Container).wait().expect("created");
        library.create("/locks/lock", None, CreateMode::Ephemeral).wait().expect("created");
        let usage = |client: &mut Client| client.get("/zookeeper/quota/app/zookeeper_stats").expect("there").0;
        let usage_without_lock = usage(&mut holder);
        holder.create_with("/app/lock", "mine", EPHEMERAL, OPEN_ACL).expect("created");
        let before = holder.get("/app").expect("there").1;
        assert!(server.stop().success());

        let (data, config) = (server.data_dir(), server.config_file());
        let said = if is_restore {
            succeed(&["restore", text(&data), "--config", text(&config), "--force"])
        } else {
            succeed(&["recover", "--config", text(&config), "--yes"])
        };
        assert!(said.contains("all sessions end"), "{said}");
        // The files lack them already, so no client can see them before a server has removed them.
        let exported = succeed(&["export", text(&data), "/", "--ephemerals"]);
        assert!(!exported.contains("/lock\""), "{exported}");

        server.start();
        assert_has_expired(&mut holder, &server);
        let mut client = server.connect();
        assert_eq!(client.children("/app").expect("there"), ["kept"]);
        let expected =
            Stat { cversion: before.cversion + 1, num_children: 1, pzxid: Zxid::new(1 << 17, 0).0, ..before };
        assert_eq!(client.get("/app").expect("there").1, expected);
        assert_eq!(usage(&mut client), usage_without_lock);
        eventually("the empty container is removed", || client.get("/locks").err());
        client.get("/lease").expect("a TTL is no session");
    }
}

#[test]
fn members_that_are_restored_separately_have_the_same_files() {
    let mut source = Server::standalone("");
    let mut holders: Vec<_> = (0..8).map(|_| source.connect()).collect();
    holders[0].create("/locks", "").expect("created");
    for (number, holder) in holders.iter_mut().enumerate() {
        holder.create_with(&format!("/locks/{number}"), "", EPHEMERAL, OPEN_ACL).expect("created");
    }
    assert!(source.stop().success());
    let restore = |target: Server| {
        succeed(&["restore", text(&source.data_dir()), "--config", text(&target.config_file())]);
        fs::read(target.data_dir().join("version-2/snapshot.2000000000000")).expect("a snapshot")
    };
    assert_eq!(restore(Server::new("")), restore(Server::new("")));
}

#[test]
fn a_survivor_that_was_left_out_of_a_recovery_gives_up_its_ephemeral_znodes() {
    let mut ensemble = Ensemble::start(3, "");
    let all = [1, 2, 3].map(Sid);
    let mut holder = ensemble[Sid(3)].connect();
    holder.create("/app", "").expect("created");
    holder.create_with("/app/lock", "", EPHEMERAL, OPEN_ACL).expect("created");
    // All have the same last txn, so nothing but the recovery separates their trees.
    let clients = all.map(|sid| ensemble[sid].connect());
    let _stay_open = clients.map(|mut client| client.sync().map(|_| client).expect("there is a leader"));
    all.into_iter().for_each(|sid| ensemble[sid].kill());
    let [first, second] = [1, 2].map(|id| ensemble[Sid(id)].config_file());
    succeed(&["recover", "--config", text(&first), "--config", text(&second), "--yes"]);

    all.into_iter().for_each(|sid| ensemble[sid].launch());
    let trees = all.map(|sid| {
        ensemble[sid].wait_until_serving();
        read_all(&mut ensemble[sid].connect(), "/app")
    });
    assert!(trees.iter().all(|tree| tree.len() == 1 && *tree == trees[0]), "{trees:?}");
    assert_has_expired(&mut holder, &ensemble[Sid(3)]);
    let figures = ensemble[Sid(3)].four_letter_word("mntr").expect("an answer");
    assert!(figures.contains("zk_digest_mismatches_count\t0\n"), "{figures}");
}

#[test]
fn a_tree_that_fails_its_digests_is_used_only_after_the_step_that_names_it() {
    let with_znodes = |name: &str, settings: &str| {
        let mut server = Server::standalone(settings);
        let mut client = server.connect();
        (0..30).for_each(|number| drop(client.create(&format!("/{name}{number}"), "").expect("created")));
        assert!(server.stop().success());
        server
    };
    let (staging, server) = (with_znodes("staging", "snapCount=10\n"), with_znodes("production", ""));
    let (data, config, target) = (server.data_dir(), server.config_file(), Server::new(""));
    let export = ["export", text(&data), "/"];
    succeed(&export);
    let snapshot = |zxid| format!("version-2/snapshot.{zxid:x}");
    let foreign = (1..30).map(snapshot).find(|name| staging.data_dir().join(name).exists()).expect("a snapshot");
    fs::copy(staging.data_dir().join(&foreign), data.join(&foreign)).expect("copied");
    let step_of = |words: &[&str]| {
        let refused = zkd(words);
        let said = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success(), "{said}");
        said.rsplit('`').nth(1).unwrap_or_else(|| panic!("no step in {said}")).to_owned()
    };
    let take = |step: &str| assert!(Command::new("sh").args(["-c", step]).status().expect("runs").success());

    fs::write(data.join("initialize"), "").expect("written");
    let step = step_of(&export);
    let target_config = target.config_file();
    let restore = ["restore", text(&config), "--config", text(&target_config)];
    let recover = ["recover", "--config", text(&config), "--dry-run"];
    assert_eq!([step_of(&restore), step_of(&recover)], [step.clone(), step.clone()]);
    take(&step);
    for words in [&export[..], &restore, &recover] {
        succeed(words);
    }
    assert_ne!(step_of(&[&export[..], &["--zxid", "0x1e"]].concat()), step, "another tree has another name");

    // The restored files agree with their tree, as do those of a server that has gone on with it.
    let data = target.data_dir();
    let export = ["export", text(&data), "/"];
    succeed(&export);
    fs::write(data.join("version-2/digestMismatch"), "").expect("written");
    take(&step_of(&export));
    succeed(&export);
}

#[test]
fn the_printed_command_restores_the_same_point_later() {
    let (server, admin) = with_admin();
    let directory = tempfile::tempdir().expect("a directory");
    let (backups, config) = (directory.path().join("my backups"), directory.path().join("zoo.cfg"));
    let members = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6\n";
    let data_dir = directory.path().join("data");
    fs::create_dir(&data_dir).expect("created");
    fs::write(data_dir.join("myid"), "1").expect("written");
    fs::write(&config, format!("dataDir={}\nclientPort=7\ninitLimit=5\nsyncLimit=2\n{members}", text(&data_dir)))
        .expect("written");
    let back_up = || succeed(&["backup", text(&backups), "--server", &admin, "--snapshot-every", "1h"]);
    let mut client = server.connect();
    client.create("/app", "").expect("created");
    back_up();

    for (source, point) in [(&backups, &[][..]), (&server.data_dir(), &["--time", "now"])] {
        let written = client.set("/app", "wanted").expect("written");
        back_up();
        let said = succeed(&[&["restore", text(source), "--config", text(&config), "--force"], point].concat());
        let line = said.lines().find(|line| line.starts_with("the restore point")).expect("it names the point");
        assert!(line.contains(&format!("{}, of {}", Zxid(written.mzxid), zoned_time(written.mtime))), "{said}");

        client.set("/app", "later").expect("written");
        back_up();
        let arguments = said.lines().find_map(|line| line.strip_prefix("  zkd ")).expect("a command");
        let again = Command::new("sh").arg("-c").arg(format!("\"$0\" {arguments}")).arg(binary()).output();
        let again = again.expect("it runs");
        assert!(again.status.success() && String::from_utf8_lossy(&again.stdout).contains(line), "{again:?}");
    }
}

#[test]
fn a_database_is_only_replaced_by_force_and_its_files_are_kept() {
    let mut server = Server::standalone("");
    let mut client = server.connect();
    client.create("/app", "").expect("created");
    client.create("/app/precious", "data").expect("created");
    client.create("/other", "").expect("created");
    for path in ["/app/precious", "/app"] {
        client.delete(path).expect("deleted");
    }
    let (data, config) = (server.data_dir(), server.config_file());
    let restore = ["restore", text(&data), "--before-delete", "/app", "--config", text(&config)];

    let running = zkd(&[&restore[..], &["--force"]].concat());
    let said = String::from_utf8_lossy(&running.stderr);
    assert!(!running.status.success() && said.contains("in use by another server process"), "{said}");
    assert!(server.stop().success());
    let refused = zkd(&restore);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("has a database") && said.contains("--force"), "{said}");
    let planned = succeed(&[&restore[..], &["--dry-run"]].concat());
    assert!(planned.contains("delete /app and what was below it (2 znodes)"), "{planned}");
    assert!(planned.contains("would be written to"), "{planned}");
    let names = |dir: &Path| {
        let mut names: Vec<_> =
            fs::read_dir(dir).expect("there").map(|entry| entry.expect("reads").file_name().into_string()).collect();
        names.sort();
        names
    };
    assert_eq!(names(&data), [Ok("version-2".to_owned())], "nothing has changed so far");

    let done = succeed(&[&restore[..], &["--force"]].concat());
    let kept = done.lines().find_map(|line| line.strip_prefix("the old files are in ")).expect("they are kept");
    assert!(!done.contains("every member"), "a standalone server has no other members: {done}");
    assert_eq!(names(&data).len(), 2, "{:?}", names(&data));
    for file in fs::read_dir(data.join("version-2")).expect("there").map(|entry| entry.expect("reads").path()) {
        let mode = fs::metadata(&file).expect("there").permissions().mode();
        assert_eq!(mode & 0o007, 0, "others can read {}", file.display());
    }
    let back =
        succeed(&["restore", kept, "--time", "2100-01-01 00:00", "--data-dir", text(&data.join("new")), "--dry-run"]);
    assert!(back.contains(&format!("{} znodes", 5)), "only /other is left: {back}");
    let shown = zkd(&["snapshot", kept]);
    assert!(shown.status.success() && shown.stderr.is_empty(), "its files have the right names: {shown:?}");
    server.start();
    let mut client = server.connect();
    assert_eq!(client.get("/app/precious").expect("it is back").0, "data");
    client.get("/other").expect("it was created before the deletion");
}

#[test]
fn an_ensemble_goes_on_with_the_disk_of_one_survivor() {
    let mut ensemble = Ensemble::start(3, "");
    let [first, lost, behind] = [1, 2, 3].map(Sid);
    let mut client = ensemble[first].connect();
    client.create("/counter", "0").expect("created");
    // The third server misses the newer txns.
    assert!(ensemble[behind].stop().success());
    let mut acknowledged = 0;
    let newest = eventually("the others serve", || {
        let mut client = Client::connect(ensemble[first].client_address()).ok()?;
        (acknowledged..acknowledged + 50).try_for_each(|n| client.set("/counter", &n.to_string()).map(drop)).ok()?;
        acknowledged += 49;
        Some(client)
    });
    // The others die under load. Each acknowledged write is on both of their disks.
    let (mut writer, written) = (ensemble[first].connect(), AtomicU32::new(0));
    writer.create("/load", "0").expect("created");
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in (1..1_000_000).take_while(|number| writer.set("/load", &number.to_string()).is_ok()) {
                written.store(number, Ordering::Relaxed);
            }
        });
        eventually("some writes", || (written.load(Ordering::Relaxed) >= 50).then_some(()));
        [first, lost].into_iter().for_each(|sid| ensemble[sid].kill());
    });
    let written = written.into_inner();
    let version_2 = |ensemble: &Ensemble, sid| ensemble[sid].data_dir().join("version-2");
    fs::remove_dir_all(version_2(&ensemble, lost)).expect("removed");

    let (first_config, behind_config) = (ensemble[first].config_file(), ensemble[behind].config_file());
    let both = ["recover", "--config", text(&behind_config), "--config", text(&first_config), "--dry-run"];
    let said = succeed(&both);
    let expected = format!("the newest database is that of {}", ensemble[first].data_dir().display());
    assert!(said.contains(&expected), "{said}");
    // Only one of the survivors is recovered, so the other one comes back with its older history.
    assert!(!zkd(&["recover", "--config", text(&first_config)]).status.success(), "it asks, and there is no terminal");
    succeed(&["recover", "--config", text(&first_config), "--yes"]);
    // The archive is plain tar, for hosts that run Apache.
    let archive = ensemble[lost].data_dir().join("recovered.tar");
    fs::write(&archive, zkd(&["recover", "--config", text(&first_config), "--send"]).stdout).expect("written");
    let unpacked = Command::new("tar").arg("-xf").arg(&archive).current_dir(ensemble[lost].data_dir()).status();
    assert!(unpacked.expect("tar runs").success());
    for sid in [behind, lost, first] {
        ensemble[sid].launch();
    }
    for sid in [behind, lost, first] {
        ensemble[sid].wait_until_serving();
        let mut client = ensemble[sid].connect();
        client.sync().expect("there is a leader");
        assert_eq!(client.get("/counter").expect("there").0, acknowledged.to_string(), "server {}", sid.0);
        let found: u32 = client.get("/load").expect("there").0.parse().expect("a number");
        assert!([written, written + 1].contains(&found), "{found} after {written} acknowledged writes");
    }
    let mut newest = newest;
    assert_has_expired(&mut newest, &ensemble[lost]);
    let stat = ensemble[lost].connect().set("/counter", "new").expect("written");
    assert!(Zxid(stat.mzxid) > Zxid::new(1 << 17, 0), "{}", Zxid(stat.mzxid));
}

#[test]
fn a_majority_that_was_skipped_undoes_the_restore_only_after_the_printed_step() {
    let mut ensemble = Ensemble::start(3, "");
    let all = [1, 2, 3].map(Sid);
    let mut client = ensemble[Sid(1)].connect();
    client.create("/old", "").expect("created");
    let point = Zxid(client.set("/old", "").expect("written").mzxid).to_string();
    client.create("/later", "").expect("created");
    for sid in all {
        ensemble[sid].connect().sync().expect("there is a leader");
    }
    all.into_iter().for_each(|sid| assert!(ensemble[sid].stop().success()));
    let source = ensemble[Sid(1)].data_dir();
    let config = ensemble[Sid(1)].config_file();
    let said = succeed(&["restore", text(&source), "--zxid", &point, "--config", text(&config), "--force"]);
    assert!(said.contains("the restored members refuse to follow them\n"), "{said}");
    all.into_iter().for_each(|sid| ensemble[sid].launch());
    ensemble[Sid(2)].wait_until_serving();
    let restored = &mut ensemble[Sid(1)];
    let said = eventually("it refuses", || Some(restored.log()).filter(|log| log.contains("This server was restored")));
    assert!(!zkd(&["status", &restored.client_address().to_string()]).status.success());
    run_step(&printed_step(&said));
    restored.kill();
    restored.launch();
    for sid in all {
        eventually("the member has the later write", || {
            Client::connect(ensemble[sid].client_address()).ok()?.get("/later").ok()
        });
    }
}

#[test]
fn a_member_that_was_skipped_does_not_undo_the_restore_of_an_empty_tree() {
    let mut ensemble = Ensemble::start(3, "");
    let all = [1, 2, 3].map(Sid);
    let mut client = ensemble[Sid(1)].connect();
    client.create("/bad", "").expect("created");
    let point = Zxid(client.get("/bad").expect("there").1.czxid).to_string();
    for sid in all {
        ensemble[sid].connect().sync().expect("there is a leader");
    }
    all.into_iter().for_each(|sid| assert!(ensemble[sid].stop().success()));
    let source = ensemble[Sid(1)].data_dir();
    for sid in [Sid(2), Sid(3)] {
        let config = ensemble[sid].config_file();
        succeed(&["restore", text(&source), "--before", &point, "--config", text(&config), "--force"]);
    }
    all.into_iter().for_each(|sid| ensemble[sid].launch());
    eventually("the skipped member refuses", || ensemble[Sid(1)].log().contains("have diverged").then_some(()));
    for _restart in 0..2 {
        let found =
            eventually("it serves", || Some(Client::connect(ensemble[Sid(2)].client_address()).ok()?.get("/bad")));
        assert_eq!(found.map(drop), Err(ErrorCode::NO_NODE));
        [Sid(2), Sid(3)].into_iter().for_each(|sid| assert!(ensemble[sid].stop().success()));
        [Sid(2), Sid(3)].into_iter().for_each(|sid| ensemble[sid].launch());
    }
}

#[test]
fn a_member_that_was_restored_to_a_later_point_than_the_others_keeps_it() {
    let mut ensemble = Ensemble::start(3, "");
    let all = [1, 2, 3].map(Sid);
    let mut client = ensemble[Sid(1)].connect();
    client.create("/old", "").expect("created");
    let points = [(); 2].map(|()| Zxid(client.set("/old", "").expect("written").mzxid).to_string());
    all.into_iter().for_each(|sid| assert!(ensemble[sid].stop().success()));
    let source = ensemble[Sid(1)].data_dir();
    for (sid, point) in [(3, &points[0]), (2, &points[0]), (1, &points[1])] {
        let config = ensemble[Sid(sid)].config_file();
        succeed(&["restore", text(&source), "--zxid", point, "--config", text(&config), "--force"]);
    }
    all.into_iter().for_each(|sid| ensemble[sid].launch());
    eventually("it refuses", || ensemble[Sid(1)].log().contains("to the same point").then_some(()));
}

#[test]
fn a_separate_log_is_found_or_asked_for() {
    let logs = tempfile::tempdir().expect("a directory");
    let mut server = Server::standalone(&format!("dataLogDir={}\n", text(logs.path())));
    server.connect().create("/logged", "").expect("created");
    assert!(server.stop().success());
    let (data, config) = (server.data_dir(), server.config_file());
    let restore = ["restore", text(&data), "--config", text(&config), "--force"];
    for (command, succeeds) in [(&restore[..], false), (&["export", text(&data), "/"], true)] {
        let output = zkd(command);
        assert_eq!(output.status.success(), succeeds, "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("name that log with --data-log-dir"), "{output:?}");
    }

    let without_log = succeed(&[&restore[..], &["--data-log-dir", text(&data)]].concat());
    assert!(without_log.contains("and 0 transactions of the log"), "{without_log}");
    // A directory whose snapshot has everything needs no log.
    succeed(&[&restore[..], &["--dry-run"]].concat());
    let kept = without_log.lines().find_map(|line| line.strip_prefix("the old files are in ")).expect("they are kept");
    succeed(&["restore", kept, "--config", text(&config), "--force"]);
    server.start();
    server.connect().get("/logged").expect("back");
}

#[test]
fn a_repeated_restore_takes_a_new_epoch_only_if_the_first_has_been_used() {
    let mut source = Server::standalone("");
    source.connect().create("/old", "").expect("created");
    assert!(source.stop().success());
    let restore = |server: &Server| {
        succeed(&["restore", text(&source.data_dir()), "--config", text(&server.config_file()), "--force"]);
        fs::read_to_string(server.data_dir().join("version-2/currentEpoch")).expect("written")
    };
    let (mut ensemble, all) = (Ensemble::start(3, ""), [1, 2, 3].map(Sid));
    all.into_iter().for_each(|sid| assert!(ensemble[sid].stop().success()));
    let first = all.map(|sid| restore(&ensemble[sid]));
    assert_eq!(restore(&ensemble[Sid(1)]), first[1]);

    all[1..].iter().for_each(|sid| ensemble[*sid].launch());
    ensemble[Sid(2)].wait_until_serving();
    ensemble[Sid(2)].connect().create("/attempt", "").expect("created");
    all[1..].iter().for_each(|sid| assert!(ensemble[*sid].stop().success()));
    assert_eq!(all.map(|sid| restore(&ensemble[sid]) == first[0]), [true, false, false]);
    all[..2].iter().for_each(|sid| ensemble[*sid].launch());
    ensemble[Sid(1)].wait_until_serving();
    let mut client = ensemble[Sid(1)].connect();
    assert!(client.get("/old").is_ok() && client.get("/attempt").is_err());
}
