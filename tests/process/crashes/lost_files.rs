//! Servers that lack logged txns when they start: because of another dataLogDir, a volume that is not mounted, or a
//! removed file.

use std::fs;

use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::ErrorCode;

use crate::support::{Ensemble, Server, eventually, printed_step, run_step};

#[test]
fn a_standalone_server_without_its_log_starts_only_after_the_operator_accepts_the_loss() {
    let mut server = Server::standalone("dataLogDir=logs\n");
    server.connect().create("/a", "1").expect("created");
    assert!(server.stop().success());

    server.configure("dataLogDir=other\n");
    server.launch();
    assert!(!server.wait_until_ended().success());
    let marker = server.data_dir().join("initialize");
    let log = server.log();
    for said in ["this server had logged at least up to 0x", "/logs)", "/other", marker.to_str().expect("text")] {
        assert!(log.contains(said), "{said:?} is missing");
    }

    server.configure("dataLogDir=logs\n");
    server.start();
    let mut client = server.connect();
    assert_eq!(client.get("/a").expect("still there").0, "1");
    client.create("/b", "").expect("created");
    // No write waits for the record in dataDir, and only that can show the loss.
    let lost = client.get("/b").expect("there").1.czxid;
    let zxid = format!("{lost:016x}");
    let record = server.data_dir().join("version-2/committedZxid");
    eventually("it is recorded", || fs::read_to_string(&record).ok().filter(|text| text.contains(&zxid)));
    server.kill();

    server.configure("dataLogDir=other\n");
    run_step(&printed_step(&server.refused_start()));
    server.start();
    assert!(!marker.exists());
    // Until the first txn is flushed, it is refused for being ahead, and tries again as any client does.
    let outcome = eventually("it is no longer refused", || {
        Some(client.reconnect(server.client_address())).filter(|outcome| *outcome != Err(ErrorCode::CONNECTION_LOSS))
    });
    assert_eq!(outcome, Err(ErrorCode::SESSION_EXPIRED));
    let mut client = server.connect();
    assert_eq!(client.get("/b").map(drop), Err(ErrorCode::NO_NODE));
    client.create("/b", "new").expect("created");
    server.kill();
    server.start();
    let (data, stat) = server.connect().get("/b").expect("there");
    assert!(data == "new" && stat.czxid > lost, "a fencing token must not fall: {stat:?}");
}

/// Removes a member's dataLogDir, after its dataDir has recorded a txn that only the log has.
fn lose_log(server: &mut Server) {
    let directory = server.data_dir().join("version-2");
    // A member that joins late gets a snapshot from the leader, and the record then names the end of that snapshot.
    eventually("a txn after the last snapshot is recorded", || {
        let record = fs::read_to_string(directory.join("lastLoggedZxid")).ok()?;
        let recorded = record.lines().find_map(|line| hexadecimal_after("zxid=0x", line))?;
        let names = fs::read_dir(&directory).ok()?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let last_snapshot = names.filter_map(|name| hexadecimal_after("snapshot.", &name)).max()?;
        (recorded > last_snapshot).then_some(())
    });
    server.kill();
    fs::remove_dir_all(server.data_dir().with_file_name("logs")).expect("removed");
}

fn hexadecimal_after(prefix: &str, text: &str) -> Option<u64> {
    u64::from_str_radix(text.strip_prefix(prefix)?, 16).ok()
}

#[test]
fn a_member_that_lost_its_log_gets_the_database_from_the_leader() {
    let mut ensemble = Ensemble::start(3, "dataLogDir=logs\n");
    let leader = ensemble.leader();
    ensemble[leader].connect().create("/a", "1").expect("created");
    let member = ensemble.sids().find(|sid| *sid != leader).expect("three servers");
    lose_log(&mut ensemble[member]);

    ensemble[member].start();
    assert!(ensemble[member].log().contains("not voting until a leader has sent the database"));
    let mut client = ensemble[member].connect();
    client.sync().expect("the leader answers");
    assert_eq!(client.get("/a").expect("there").0, "1");
}

#[test]
fn two_members_that_lost_their_logs_do_not_elect_a_leader() {
    let mut ensemble = Ensemble::start(3, "dataLogDir=logs\n");
    ensemble[Sid(1)].connect().create("/a", "the only copy").expect("created");
    // The two others can commit it without this one.
    let logs = ensemble[Sid(3)].data_dir().with_file_name("logs/version-2");
    eventually("the third member logs the txn", || {
        let mut files = fs::read_dir(&logs).ok()?.filter_map(|entry| fs::read(entry.ok()?.path()).ok());
        files.find(|bytes| String::from_utf8_lossy(bytes).contains("the only copy"))
    });
    lose_log(&mut ensemble[Sid(1)]);
    lose_log(&mut ensemble[Sid(2)]);
    ensemble[Sid(3)].kill();
    ensemble[Sid(1)].launch();
    ensemble[Sid(2)].launch();
    for sid in [Sid(1), Sid(2)] {
        eventually("it says that it does not vote", || {
            ensemble[sid].log().contains("does not vote with").then_some(())
        });
    }
    // The operator lets both vote with their remaining data: with only one, the third member could not rule out that the other has
    // newer writes. Then only the third member can lead, and no txn is lost.
    ensemble[Sid(3)].launch();
    eventually("the third member runs", || ensemble[Sid(3)].four_letter_word("ruok").ok());
    for sid in [Sid(1), Sid(2)] {
        ensemble[sid].kill();
        run_step(&printed_step(&ensemble[sid].log()));
        ensemble[sid].launch();
    }
    ensemble.sids().for_each(|sid| ensemble[sid].wait_until_serving());
    assert_eq!(ensemble.leader(), Sid(3));
    for sid in ensemble.sids() {
        let mut client = ensemble[sid].connect();
        client.sync().expect("the leader answers");
        assert_eq!(client.get("/a").expect("there").0, "the only copy", "server {}", sid.0);
    }
}

#[test]
fn a_server_starts_with_an_incomplete_header_in_the_last_log_file() {
    let mut server = Server::standalone("");
    server.connect().create("/a", "1").expect("created");
    server.kill();
    let begun = server.data_dir().join("version-2/log.fff");
    fs::write(&begun, b"ZKLG\0\0\0").expect("written");
    server.start();
    assert!(!begun.exists());
    assert_eq!(server.connect().get("/a").expect("still there").0, "1");
}

/// zkServer-initialize.sh creates the marker in dataDir, wherever the logs are.
#[test]
fn the_initialize_marker_is_read_from_data_dir_with_a_separate_data_log_dir() {
    let mut server = Server::new("dataLogDir=logs\ndb.autocreate=false\n");
    let marker = server.data_dir().join("initialize");
    fs::write(&marker, "").expect("written");
    server.start();
    server.connect().create("/a", "").expect("created");
    assert!(!marker.exists());
}

#[test]
fn a_copy_whose_text_files_are_newer_than_its_logs_starts_and_the_original_does_not() {
    let mut server = Server::standalone("");
    let (dir, original) = (server.data_dir().join("version-2"), server.data_dir().join("original"));
    let names =
        || fs::read_dir(&dir).expect("listed").map(|entry| entry.expect("listed").file_name()).collect::<Vec<_>>();
    server.connect().create("/before", "").expect("created");
    server.stop();
    server.start();
    let listed = names();
    server.connect().create("/during", "").expect("created");
    // A start brings the text files up to date.
    server.kill();
    server.start();
    server.kill();
    for name in names().iter().filter(|name| !listed.contains(name)) {
        fs::remove_file(dir.join(name)).expect("removed");
    }
    server.launch();
    assert!(!server.wait_until_ended().success());
    // The first listing may have met a temporary file.
    let remaining = names();
    fs::rename(&dir, &original).expect("moved");
    fs::create_dir(&dir).expect("created");
    for name in &remaining {
        fs::copy(original.join(name), dir.join(name)).expect("copied");
    }
    server.start();
    assert!(server.log().contains("continuing without the missing transactions"));
    server.connect().get("/before").expect("there");
}
