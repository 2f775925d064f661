//! A delay changes nothing about a session's life.

use std::time::{Duration, Instant};

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL, OpCode, ReplyHeader};

use crate::support::{Client, EPHEMERAL, Ensemble, Server, eventually, path_body};

const RATE: &str = "rateLimit.batch=writes=5 for digest:batch\n";
const SHORT_SESSIONS: &str = "maxSessionTimeout=6000\n";
/// More than the rate allows before a test gives up.
const WRITES: usize = 1000;

/// A client that owns `/lock`, and has sent writes far above its rate.
fn with_backlog(server: &Server, prepare: impl FnOnce(&mut Client)) -> Client {
    let (mut client, mut write) = (server.connect(), path_body("/lock"));
    client.create_with("/lock", "", EPHEMERAL, OPEN_ACL).expect("created");
    client.auth("digest", "batch:secret").expect("logged in");
    prepare(&mut client);
    write.buffer(Some(&[0; 200]));
    write.int(-1);
    (0..WRITES).for_each(|_| client.send(OpCode::SET_DATA, &write).expect("sent"));
    client
}

fn receive_all(client: &mut Client) {
    let replies: Vec<_> = (0..WRITES).map(|_| client.receive().expect("the connection stays").0).collect();
    assert!(replies.is_sorted_by_key(|reply| reply.xid) && replies.iter().all(|reply| reply.error == ErrorCode::OK));
}

#[test]
fn pings_overtake_a_backlog_and_keep_both_the_session_and_the_rate() {
    let server = Server::standalone(&format!("{RATE}{SHORT_SESSIONS}"));
    let (began, mut client) = (Instant::now(), with_backlog(&server, |_| ()));
    let (mut writes, mut pings) = (0, 0);
    while writes < 50 {
        if client.receive().expect("the connection stays").0.xid == ReplyHeader::PING_XID {
            pings += 1;
        } else {
            writes += 1;
            client.send_ping().expect("sent");
        }
    }
    assert!(pings >= 25, "{pings}");
    assert!(began.elapsed() > Duration::from_secs(8));
}

#[test]
fn a_client_that_sends_no_pings_while_it_waits_keeps_its_session() {
    let server = Server::standalone(&format!("{RATE}{SHORT_SESSIONS}"));
    let mut client = with_backlog(&server, |_| ());
    receive_all(&mut client);
    assert_eq!(client.get("/lock").expect("the session lives").1.version, WRITES as i32);
}

#[test]
fn clickhouse_gets_its_responses_however_long_its_session_is() {
    let server = Server::standalone(&format!("{RATE}minSessionTimeout=900000\nmaxSessionTimeout=900000\n"));
    let mut client = with_backlog(&server, |client| drop(client.get("/keeper/feature_flags")));
    let mut other = server.connect();
    eventually("all writes are applied", || (other.get("/lock").ok()?.1.version == WRITES as i32).then_some(()));
    receive_all(&mut client);
}

#[test]
fn the_backlog_of_a_dead_client_does_not_keep_its_lock() {
    let ensemble = Ensemble::start(3, &format!("{RATE}{SHORT_SESSIONS}peerTimeoutMs=9000\n"));
    let follower = &ensemble[ensemble.sids().find(|sid| *sid != ensemble.leader()).expect("a follower")];
    let (_silent, mut rival) = (with_backlog(follower, |_| ()), follower.connect());
    eventually("the lock is free", || (rival.get("/lock").err() == Some(ErrorCode::NO_NODE)).then_some(()));
}

#[test]
fn a_client_that_pings_keeps_its_session_while_its_responses_pile_up() {
    let server = Server::standalone(SHORT_SESSIONS);
    close_receive_window_for_a_timeout(&server, server.connect());
}

/// The kernel watches the client's host while its backlog is full. That must end, or it would also close this connection.
#[test]
fn a_client_that_once_had_a_full_backlog_may_close_its_receive_window() {
    const FLOOD: usize = 100;
    let server =
        Server::standalone(&format!("{SHORT_SESSIONS}memoryMaxBytes=128M\nrateLimit.all=writeBytes=3M for ip:*\n"));
    let mut client = server.connect();
    let mut write = path_body("/");
    write.buffer(Some(&vec![0; 100_000]));
    write.int(-1);
    (0..FLOOD).for_each(|_| client.send(OpCode::SET_DATA, &write).expect("sent"));
    let replies = std::iter::from_fn(|| client.receive().ok());
    assert_eq!(replies.filter(|(header, _)| header.xid > 0).take(FLOOD).count(), FLOOD);
    close_receive_window_for_a_timeout(&server, client);
}

fn close_receive_window_for_a_timeout(server: &Server, mut slow: Client) {
    let read = [path_body("/big"), vec![0]].concat();
    slow.create("/big", &"x".repeat(1_000_000)).expect("created");
    (0..30).for_each(|_| slow.send(OpCode::GET_DATA, &read).expect("sent"));
    slow.wait_for_reply();
    server.connect().create_with("/later", "", EPHEMERAL, OPEN_ACL).expect("created");
    let mut observer = server.connect();
    eventually("a session that fell silent later has expired", || {
        slow.send_ping().expect("the connection stays");
        observer.get("/later").err()
    });
    let replies = std::iter::from_fn(|| slow.receive().ok());
    assert_eq!(replies.filter(|(_, record)| record.len() > 1_000_000).take(30).count(), 30);
}
