//! What operators see of a server.

use std::process::Command;

use zkd_core::wire::ids::Sid;

use crate::support::{ADMIN_SERVER, Ensemble, Server, admin_address, ask_http, binary, eventually};

#[test]
fn a_request_that_is_too_long_is_logged_with_its_path_and_the_limit() {
    let server = Server::standalone("jute.maxbuffer=2000\n");
    let mut client = server.connect();
    client.create("/large", "").expect("created");
    client.set("/large", &"x".repeat(5000)).expect_err("too long");
    eventually("the log names path and limit", || {
        let log = server.log();
        let line = log.lines().find(|line| line.contains("longer than jute.maxbuffer allows"))?;
        (line.contains("path=\"/large\"") && line.contains("max=2000")).then_some(())
    });
}

#[test]
fn what_apaches_nagios_check_reads_of_a_leaders_mntr_has_apaches_gauges() {
    let ensemble = Ensemble::start(3, "4lw.commands.whitelist=*\n");
    let answer = eventually("a leader answers", || {
        let mut answers = ensemble.sids().filter_map(|sid| ensemble[sid].four_letter_word("mntr").ok());
        answers.find(|answer| answer.contains("zk_server_state\tleader"))
    });
    // The rest of its 2,048 bytes is room for the longer numbers of a busy server.
    let start = &answer[..1536];
    for name in ["avg_latency", "znode_count", "max_file_descriptor_count", "synced_followers", "pending_syncs"] {
        assert!(start.contains(&format!("\nzk_{name}\t")), "{name} is missing in {start}");
    }
}

#[test]
fn status_says_what_the_loss_of_a_member_means() {
    let mut ensemble = Ensemble::start(3, "");
    let status = |ensemble: &Ensemble, wait: &str| {
        let targets = ensemble.sids().map(|sid| ensemble[sid].client_address().to_string());
        let output = Command::new(binary()).args(["status", "--wait", wait]).args(targets).output();
        let output = output.expect("zkd runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (code, text) = status(&ensemble, "60");
    assert_eq!(code, Some(0), "{text}");
    assert!(text.ends_with("Healthy: all members are up.\n"), "{text}");
    let leader = ensemble.leader();
    let follower = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    ensemble[follower].kill();
    let (code, text) = status(&ensemble, "0");
    assert_eq!(code, Some(4), "{text}");
    assert!(text.ends_with("Writable, but one more failure would lose the quorum.\n"), "{text}");
}

#[test]
fn the_admin_port_has_metrics_for_the_alerts_without_a_leader_too() {
    let mut ensemble = Ensemble::new(3, ADMIN_SERVER);
    ensemble[Sid(1)].launch();
    let answer = ask_http(admin_address(&ensemble[Sid(1)]), "GET", "/metrics?name[]=serving", "", b"");
    assert_eq!(answer.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    assert_eq!(answer.text(), "# HELP serving serving\n# TYPE serving gauge\nserving 0.0\n");
}
