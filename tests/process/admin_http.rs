//! The admin server: backups, closing connections, and protection from other clients.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use crate::support::{Client, EPHEMERAL, OPEN_ADMIN_SERVER, Server, admin_address, ask_admin, eventually};

/// Starts a server with an admin server. Returns the admin server's address.
fn with_admin(lines: &str) -> (Server, SocketAddr) {
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}{lines}"));
    let address = admin_address(&server);
    (server, address)
}

/// The status and the body of an answer over HTTP.
fn ask(address: SocketAddr, method: &str, command: &str, body: &[u8]) -> (u16, Vec<u8>) {
    let answer = ask_admin(address, method, command, "", body);
    (answer.status, answer.body)
}

#[test]
fn silent_connections_do_not_block_the_admin_server() {
    let (_server, address) = with_admin("admin.idleTimeout=3600000\n");
    let _silent: Vec<_> = (0..200).map(|_| TcpStream::connect(address).expect("connected")).collect();
    assert_eq!(ask(address, "GET", "ruok", b"").0, 200);
}

#[test]
fn the_admin_server_trusts_x_forwarded_for_only_if_configured() {
    const FORWARDED: &str = "X-Forwarded-For: 192.0.2.7\r\n";
    for (setting, status) in [("", 200), ("IPAuthenticationProvider.usexforwardedfor=true\n", 401)] {
        let (_server, address) = with_admin(setting);
        assert_eq!(ask_admin(address, "GET", "snapshot", FORWARDED, b"").status, status, "{setting}");
    }
}

#[test]
fn shed_connections_closes_the_given_percentage_of_connections() {
    let (server, address) = with_admin("");
    let mut clients = [server.connect(), server.connect()];
    clients[0].create("/kept", "").expect("created");
    let shed = |percentage: u8| {
        let (status, answer) =
            ask(address, "POST", "shed_connections", format!("{{\"percentage\": {percentage}}}").as_bytes());
        (status, String::from_utf8(answer).expect("text"))
    };
    let (status, answer) = shed(0);
    assert!(status == 200 && answer.contains("\"connections_shed\" : 0"), "{status}: {answer}");
    assert_eq!(clients[1].children("/").expect("still connected"), ["kept", "zookeeper"]);
    let (status, answer) = shed(100);
    assert!(status == 200 && answer.contains("\"connections_shed\" : 2"), "{status}: {answer}");
    assert!(clients.iter_mut().all(|client| client.children("/").is_err()), "both are disconnected");
    assert_eq!(server.connect().children("/").expect("others may come"), ["kept", "zookeeper"]);
    assert_eq!(ask(address, "GET", "shed", b"").0, 405);
    assert_eq!(ask(address, "POST", "shed", b"{}").0, 400);
}

#[test]
fn a_restore_is_refused_if_it_does_not_fit_beside_the_present_data() {
    let (server, address) = with_admin("memoryMaxBytes=32M\nforceSync=no\n");
    let (mut client, data) = (server.connect(), "x".repeat(500_000));
    let paths: Vec<_> = (0..24).map(|number| client.create(&format!("/n{number}"), &data).expect("created")).collect();
    let (_, snapshot) = ask(address, "GET", "snapshot", b"");
    let (status, answer) = ask(address, "POST", "restore", &snapshot);
    let answer = String::from_utf8_lossy(&answer);
    assert!(status == 413 && answer.contains("zkd restore"), "{status}: {answer}");
    paths.iter().for_each(|path| client.delete(path).expect("nothing has changed"));
    assert_eq!(ask(address, "POST", "restore", &snapshot).0, 200);
    assert_eq!(server.connect().children("/").expect("listed").len(), paths.len() + 1);
}

#[test]
fn a_failed_restore_returns_the_reason_and_does_not_use_up_the_rate_limit() {
    let (server, address) = with_admin("");
    let mut client = server.connect();
    client.create("/kept", "").expect("created");
    let (status, snapshot) = ask(address, "GET", "snapshot", b"");
    assert_eq!(status, 200);
    client.create("/gone", "").expect("created");

    for broken in [&b"{ \"error\" : \"not serving\" }"[..], &snapshot[..snapshot.len() / 2], b""] {
        let (status, answer) = ask(address, "POST", "restore", broken);
        let answer = String::from_utf8(answer).expect("text");
        assert!(status == 400 && answer.contains("nothing was restored"), "{status}: {answer}");
    }
    assert_eq!(ask(address, "POST", "restore", &snapshot).0, 200);
    let mut client = eventually("the server serves again", || Client::connect(server.client_address()).ok());
    assert_eq!(client.children("/").expect("there"), ["kept", "zookeeper"]);
    let (status, answer) = ask(address, "POST", "restore", &snapshot);
    let answer = String::from_utf8(answer).expect("text");
    assert!(status == 429 && answer.contains("admin.rateLimiterIntervalInMS"), "{status}: {answer}");
}

#[test]
fn a_restore_ends_all_sessions_so_that_a_released_lock_does_not_come_back() {
    let (server, address) = with_admin("");
    let mut holder = server.connect();
    holder.create_with("/lock", "", EPHEMERAL, zkd_core::wire::proto::OPEN_ACL).expect("created");
    let (_, snapshot) = ask(address, "GET", "snapshot", b"");
    holder.delete("/lock").expect("released");
    assert_eq!(ask(address, "POST", "restore", &snapshot).0, 200);
    let mut other = eventually("the server serves again", || Client::connect(server.client_address()).ok());
    other.create("/lock", "").expect("it is free");
    assert_eq!(
        holder.reconnect(server.client_address()).err(),
        Some(zkd_core::wire::proto::ErrorCode::SESSION_EXPIRED)
    );
}

#[test]
fn a_caller_that_closes_its_sending_side_gets_the_whole_response() {
    let server = Server::standalone(OPEN_ADMIN_SERVER);
    for command in ["ruok", "mntr", "cons", "dump", "top"].repeat(10) {
        let mut stream = TcpStream::connect(admin_address(&server)).expect("connected");
        write!(stream, "GET /commands/{command} HTTP/1.1\r\nHost: x\r\n\r\n").expect("sent");
        stream.shutdown(std::net::Shutdown::Write).expect("closed");
        let answer = std::io::read_to_string(stream).expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("\"error\""), "{command}: {answer}");
    }
}
