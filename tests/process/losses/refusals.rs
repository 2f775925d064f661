//! Each refusal prints a step, which accepts one loss, once.

use std::fs;
use std::path::PathBuf;

use rustix::process::Signal;
use zkd_core::wire::ids::Sid;

use super::{database, entries, lose_disk, newest_log, write, znodes};
use crate::support::{ADMIN_SERVER, Ensemble, Server, eventually, printed_step, run_step, zkd};

/// Neither an empty `initialize` nor the step of an earlier loss lets the server start. Returns the step that does.
#[track_caller]
fn accept_refusal(server: &mut Server, reason: &str, used_step: Option<&str>) -> String {
    let marker = server.data_dir().join("initialize");
    match used_step {
        Some(step) => run_step(step),
        None => fs::write(&marker, "").expect("written"),
    }
    let said = server.refused_start();
    assert!(said.contains(reason), "{said}");
    let step = printed_step(&said);
    run_step(&step);
    server.start();
    assert!(!marker.exists());
    step
}

#[test]
fn the_step_for_missing_writes_works_once_and_ends_all_sessions() {
    let mut server = Server::standalone("");
    let mut holder = server.connect();
    holder.create("/kept", "").expect("created");
    let mut used_step = None;
    for _ in 0..2 {
        // Each start begins a new log.
        assert!(server.stop().success());
        server.start();
        write(&server, "/lost");
        assert!(server.stop().success());
        fs::remove_file(newest_log(&server)).expect("removed");

        used_step = Some(accept_refusal(&mut server, "this server had logged at least up to", used_step.as_deref()));
        assert_eq!(znodes(&server), ["kept"]);
        assert!(holder.reconnect(server.client_address()).is_err(), "it may have lost a lock");
    }
    server.kill();
    server.start();
}

/// `version-2` in `dataDir`, and in the `dataLogDir` named `logs` if there is one.
fn directories(server: &Server) -> Vec<PathBuf> {
    let logs = server.data_dir().with_file_name("logs/version-2");
    [database(server), logs].into_iter().filter(|directory| directory.exists()).collect()
}

/// A restore script puts a new directory in place of `version-2`, and fails. The server saves its database, and stops.
fn fail_to_restore(server: &mut Server) {
    server.signal(Signal::STOP);
    for directory in directories(server) {
        fs::remove_dir_all(&directory).expect("removed");
        fs::create_dir(&directory).expect("created");
        fs::write(directory.join("backup.tar.gz"), "").expect("written");
    }
    server.signal(Signal::CONT);
    assert_eq!(server.wait_until_ended().code(), Some(16));
}

#[test]
fn the_step_for_a_saved_database_works_once_and_keeps_it() {
    let mut server = Server::standalone("");
    let mut used_step = None;
    for round in 1..=2 {
        write(&server, "/saved");
        fail_to_restore(&mut server);

        used_step = Some(accept_refusal(&mut server, "version-2.saved.", used_step.as_deref()));
        assert!(znodes(&server).is_empty());
        assert_eq!(entries(&server.data_dir(), "version-2.before-").len(), round);
    }
    server.kill();
    server.start();
}

#[test]
fn the_printed_remedy_serves_a_saved_database() {
    for log_dir in ["data", "logs"] {
        let mut server = Server::new("");
        server.configure(&format!("dataLogDir={}\n", server.data_dir().with_file_name(log_dir).display()));
        server.start();
        write(&server, "/saved");
        fail_to_restore(&mut server);
        let said = server.refused_start();
        directories(&server).into_iter().for_each(|directory| fs::remove_dir_all(directory).expect("removed"));
        run_step(said.split('`').find(|part| part.starts_with("mv ")).expect("a remedy"));
        server.start();
        assert_eq!(znodes(&server), ["saved"]);
    }
}

#[test]
fn the_step_for_a_former_member_works_once() {
    let mut ensemble = Ensemble::start(3, "");
    let member = &mut ensemble[Sid(1)];
    write(member, "/common");
    let as_member = fs::read(member.config_file()).expect("read");
    let mut used_step = None;
    for _ in 0..2 {
        member.stop();
        member.configure("");
        used_step = Some(accept_refusal(member, "those of a member of an ensemble", used_step.as_deref()));
        assert_eq!(znodes(member), ["common"]);
        member.kill();
        member.start();

        // It rejoins without what it has written alone, but remembers the steps that it has used.
        member.stop();
        let record = database(member).join("acceptedLosses");
        let accepted = fs::read(&record).expect("read");
        fs::remove_dir_all(database(member)).expect("removed");
        fs::write(member.config_file(), &as_member).expect("written");
        member.start();
        fs::write(record, accepted).expect("written");
    }
}

/// Server 1 has missed `/acknowledged`, server 2 has lost its disk, and server 3 is down. Returns the step that server 1 prints.
fn with_stale_and_emptied_member() -> (Ensemble, String) {
    let mut ensemble = Ensemble::start(3, ADMIN_SERVER);
    write(&ensemble[Sid(1)], "/common");
    eventually("server 1 knows that all have had data", || {
        let record = fs::read_to_string(database(&ensemble[Sid(1)]).join("ensembleRecord")).ok()?;
        let voters = record.lines().find_map(|line| line.strip_prefix("# voters that have had data:"))?;
        (voters.split_whitespace().count() == 3).then_some(())
    });
    ensemble[Sid(1)].kill();
    write(&ensemble[Sid(3)], "/acknowledged");
    lose_disk(&mut ensemble[Sid(2)]);
    // After a crash, it might not know that its last writes were committed.
    assert!(ensemble[Sid(3)].stop().success());
    ensemble[Sid(1)].launch();
    ensemble[Sid(2)].launch();
    let stale = ensemble[Sid(1)].client_address().to_string();
    let said = eventually("the status names the server to start", || {
        assert_eq!([Sid(1), Sid(2)].map(|sid| ensemble[sid].mode()), [None, None]);
        let status = zkd(&["status", "--json", &stale]);
        assert!(!status.status.success());
        String::from_utf8(status.stdout).ok().filter(|said| said.contains("Start server 3"))
    });
    (ensemble, printed_step(&said))
}

#[test]
fn a_stale_and_an_emptied_member_wait_until_the_third_returns() {
    let (mut ensemble, _) = with_stale_and_emptied_member();
    ensemble[Sid(3)].launch();
    for sid in ensemble.sids() {
        assert_eq!(znodes(&ensemble[sid]), ["acknowledged", "common"], "server {}", sid.0);
    }
    assert!(!ensemble[Sid(3)].log().contains("split brain"), "the remedy raises a false alarm");
}

#[test]
fn after_the_step_a_stale_member_leads_and_the_third_keeps_its_writes() {
    let (mut ensemble, step) = with_stale_and_emptied_member();
    run_step(&step);
    ensemble[Sid(1)].kill();
    ensemble[Sid(1)].launch();
    assert_eq!(znodes(&ensemble[Sid(2)]), ["common"]);

    let third = &mut ensemble[Sid(3)];
    let log = newest_log(third);
    third.launch();
    eventually("it refuses", || third.log().contains("keeps its files and does not follow").then_some(()));
    assert!(String::from_utf8_lossy(&fs::read(log).expect("kept")).contains("/acknowledged"));
    assert!(!zkd(&["status", &third.client_address().to_string()]).status.success());
    write(&ensemble[Sid(1)], "/later");
}

#[test]
fn an_older_copy_of_only_the_log_directory_is_a_loss() {
    for is_killed in [true, false] {
        let volumes = tempfile::tempdir().expect("a directory");
        let [logs, copy] = ["logs", "copy"].map(|name| volumes.path().join(name));
        let mut server = Server::standalone(&format!("preAllocSize=64\ndataLogDir={}\n", logs.display()));
        let committed = database(&server).join("committedZxid");
        let write_and_record = |path| {
            let mut client = server.connect();
            client.create(path, "").expect("created");
            let zxid = format!("{:016x}", client.get(path).expect("there").1.czxid);
            eventually("it is recorded", || fs::read_to_string(&committed).ok().filter(|text| text.contains(&zxid)));
        };
        write_and_record("/first");
        write_and_record("/kept");
        fs::create_dir_all(copy.join("version-2")).expect("created");
        for file in entries(&logs.join("version-2"), "") {
            fs::copy(&file, copy.join("version-2").join(file.file_name().expect("a name"))).expect("copied");
        }
        write_and_record("/lost");
        if is_killed {
            server.kill();
        } else {
            server.stop();
        }
        fs::remove_dir_all(&logs).and_then(|()| fs::rename(&copy, &logs)).expect("replaced");
        accept_refusal(&mut server, "this server had logged at least up to", None);
        assert_eq!(znodes(&server), ["first", "kept"]);
    }
}
