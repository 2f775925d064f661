//! What Apache serves with: large server IDs, Java's settings for IPv4, and values that it replaces by defaults.

use std::fs;
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use std::process::Command;

use zkd_core::wire::ids::Sid;

use crate::support::{Ensemble, Server, binary, eventually};

fn members(ids: [i64; 3]) -> [Server; 3] {
    let servers = ids.map(|_| Server::new(""));
    let entries: String = ids.iter().zip(&servers).map(|(id, server)| server.member_line(Sid(*id))).collect();
    for (id, server) in ids.iter().zip(&servers) {
        server.configure(&format!("initLimit=10\nsyncLimit=5\n{entries}"));
        fs::write(server.data_dir().join("myid"), id.to_string()).expect("written");
    }
    servers
}

#[test]
fn members_with_large_ids_serve_and_hand_over() {
    let mut servers = members([1001, 1002, 172_016_001_003]);
    servers.iter_mut().for_each(Server::launch);
    servers.iter_mut().for_each(Server::wait_until_serving);
    let status =
        Command::new(binary()).args(["status", "--wait", "60s"]).arg(servers[0].client_address().to_string()).output();
    let status = status.expect("zkd runs");
    assert!(status.status.success() && String::from_utf8_lossy(&status.stdout).contains("172016001003"), "{status:?}");
    let leader = servers.iter().position(|server| server.mode().as_deref() == Some("leader")).expect("a leader");
    let mut client = servers[(leader + 1) % 3].connect();
    client.create("/before", "").expect("created");
    assert!(servers[leader].stop().success());
    let other = &servers[(leader + 2) % 3];
    eventually("the others serve", || other.mode().filter(|_| client.sync().is_ok()));
    assert!(other.connect().get("/before").is_ok());
}

#[test]
fn ids_whose_sessions_could_collide_are_refused() {
    let [mut server, ..] = members([1, 2, 257]);
    server.launch();
    assert_eq!(server.wait_until_ended().code(), Some(2));
    assert!(server.log().contains("servers 1 and 257 could give two clients the same session ID"), "{}", server.log());
}

#[test]
fn a_server_that_prefers_ipv4_stays_closed_on_ipv6() {
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    for only_ipv4 in [true, false] {
        let lines = format!(
            "admin.enableServer=true\nadmin.serverAddress=::\nadmin.serverPort=0\njava.net.preferIPv4Stack={only_ipv4}"
        );
        let server = Server::standalone(&lines);
        let port = server.logged_address("the admin server is ready").port();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), has_ipv6 && !only_ipv4);
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        let lines = [
            format!("Started AdminServer on address 0.0.0.0, port {port} and command URL /commands"),
            format!("binding to port /{}", server.client_address()),
        ];
        eventually("it logs the lines that test suites wait for", || {
            lines.iter().all(|line| server.log().contains(line)).then_some(())
        });
    }
}

#[test]
fn an_invalid_property_is_a_warning_at_the_start_and_an_error_in_a_reload() {
    let mut server = Server::new("initLimit=0\nsnapCount=10k\nenforceQuota=yes\n");
    fs::write(server.data_dir().join("myid"), "-1").expect("written");
    server.start();
    assert!(server.log().contains("snapCount=10k: expected a whole number"), "{}", server.log());
    let reload = |lines: &str| {
        server.configure(lines);
        Command::new(binary())
            .args(["reload", "--pid", &server.pid().as_raw_nonzero().to_string()])
            .output()
            .expect("zkd runs")
    };
    let (same, mistyped) = (reload("snapCount=10k\nmaxCnxns=9\n"), reload("snapCount=10k\nmaxCnxns=1o\n"));
    assert!(same.status.success() && !mistyped.status.success(), "{same:?} {mistyped:?}");
    let mut unprotected = Server::new("enforce.auth.enabled=yes\n");
    unprotected.launch();
    assert_eq!(unprotected.wait_until_ended().code(), Some(2));
}

#[test]
fn a_follower_carries_a_transaction_above_its_limit() {
    let mut ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    let follower = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    ensemble[follower].stop();
    ensemble[follower].set_variable("ZKD_SETTINGS", "jute.maxbuffer=2000");
    ensemble[follower].start();
    ensemble[leader].connect().create("/large", &"x".repeat(100_000)).expect("the others are a quorum");
    let has_it = |server: &Server| server.connect().get("/large").ok().filter(|(data, _)| data.len() == 100_000);
    eventually("the follower has the znode", || has_it(&ensemble[follower]));
    ensemble[follower].stop();
    ensemble[follower].start();
    eventually("it has read its own log", || has_it(&ensemble[follower]));
}
