//! Elections between real server processes, and what the servers log about them.

use std::fs;

use zkd_core::wire::ids::{SessionId, Sid, Zxid};
use zkd_core::wire::proto::{ErrorCode, PASSWORD_LENGTH};

use crate::support::{Client, Ensemble, Server, eventually, printed_step, run_step};

#[test]
fn a_client_that_has_seen_a_later_zxid_is_refused_with_a_log_message() {
    let server = Server::standalone("");
    let refused = Client::open(server.client_address(), SessionId::NONE, [0; PASSWORD_LENGTH], Zxid(0x500));
    assert_eq!(refused.map(drop), Err(ErrorCode::CONNECTION_LOSS));
    let line = eventually("a line about the client", || {
        server.log().lines().find(|line| line.contains("has seen a later zxid")).map(str::to_owned)
    });
    assert!(line.contains("0x500") && line.contains("client=127."), "{line}");
}

/// This happens when a data directory is copied to another host: the copy has its own address in its server line.
#[test]
fn a_server_with_a_copied_myid_waits_and_the_leader_logs_it() {
    let ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    let original = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let log_before = ensemble[original].log().len();
    let mut copy = Server::new("");
    let line = |sid: Sid| if sid == original { copy.member_line(sid) } else { ensemble[sid].member_line(sid) };
    copy.configure(&format!("initLimit=10\nsyncLimit=5\n{}", ensemble.sids().map(line).collect::<String>()));
    fs::write(copy.data_dir().join("myid"), original.0.to_string()).expect("myid is written");
    copy.launch();
    let said = format!("two servers have the myid {}", original.0);
    eventually("the leader logs that there are two servers", || ensemble[leader].log().contains(&said).then_some(()));
    assert_eq!(ensemble[original].mode().as_deref(), Some("follower"));
    let log = ensemble[original].log().split_off(log_before);
    assert!(!log.contains("leaving"), "the original was driven out: {log}");
}

/// Removes the files that neither an Apache server nor the first release writes.
fn remove_text_files(server: &Server) {
    for name in ["ensembleRecord", "committedZxid", "lastLoggedZxid"] {
        fs::remove_file(server.data_dir().join("version-2").join(name)).expect("zkd has written it");
    }
}

#[test]
fn data_without_text_files_survive_if_two_empty_members_start_first() {
    let mut ensemble = Ensemble::start(3, "");
    ensemble[Sid(1)].connect().create("/precious", "data").expect("creates");
    for sid in ensemble.sids() {
        ensemble[sid].stop();
    }
    remove_text_files(&ensemble[Sid(1)]);
    for sid in [Sid(2), Sid(3)] {
        fs::remove_dir_all(ensemble[sid].data_dir().join("version-2")).expect("removes");
        ensemble[sid].launch();
    }
    ensemble[Sid(2)].wait_until_serving();
    ensemble[Sid(1)].start();
    for sid in ensemble.sids() {
        let read = || Client::connect(ensemble[sid].client_address()).ok()?.get("/precious").ok();
        assert_eq!(eventually("the member has the data", read).0, "data");
    }
}

#[test]
fn a_member_that_has_written_as_a_standalone_server_does_not_rejoin() {
    let mut ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    let sid = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    ensemble[sid].connect().create("/common", "").expect("creates");
    let member = &mut ensemble[sid];
    let as_member = fs::read(member.config_file()).expect("reads");
    member.stop();
    member.configure("");
    run_step(&printed_step(&member.refused_start()));
    member.start();
    member.connect().create("/alone", "").expect("creates");
    member.stop();
    // The history is its own now, so it needs no second step.
    member.start();
    member.stop();

    // The ensemble gives the same zxids to other txns, so a DIFF would fit.
    let mut client = ensemble[leader].connect();
    (0..5).for_each(|number| drop(client.create(&format!("/ensemble-{number}"), "").expect("creates")));
    let member = &mut ensemble[sid];
    fs::write(member.config_file(), as_member).expect("writes");
    member.launch();
    eventually("the member refuses", || member.log().contains("keeps its files and does not follow").then_some(()));
    member.stop();
    member.configure("");
    member.start();
    let mut children = member.connect().children("/").expect("reads");
    children.sort();
    assert_eq!(children, ["alone", "common", "zookeeper"]);
}
