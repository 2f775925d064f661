//! Limits on what a client can send, receive and store.

use std::time::{Duration, Instant};

use zkd_core::database::pipeline::{ConnectionPhase, LongRead};
use zkd_core::database::storage::recovery::RecoveryOptions;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, MultiHeader, OpCode, Perms};
use zkd_core::wire::txn::{LogEntry, Txn};

use crate::support::standalone::{Client, Server, create, error_of, get, set};

/// More than the longest record.
const ABOVE_RECORD: usize = 3 << 20;

fn record_bytes_max() -> usize {
    RecoveryOptions::default().body_bytes_max
}

/// The record of an auth packet.
fn digest(user: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.int(0);
    body.ustring("digest");
    body.buffer(Some(format!("{user}:secret").as_bytes()));
    body
}

fn create_with(path: &str, acl: &[Acl<'_>]) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.buffer(Some(b"0"));
    body.extend_from_slice(&AclBytes::encode_list(acl));
    body.int(0);
    body
}

fn auth_entry(id: &str) -> Acl<'_> {
    Acl { perms: Perms(31), scheme: Some("auth".into()), id: Some(id.into()) }
}

fn multi(op: OpCode, parts: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut body = Vec::new();
    for part in parts {
        MultiHeader { op, done: false, error: -1 }.encode(&mut body);
        body.extend(part);
    }
    MultiHeader::END.encode(&mut body);
    body
}

fn errors(client: &Client) -> Vec<ErrorCode> {
    client.frames().iter().map(|frame| frame.1).collect()
}

fn is_closing(client: &Client) -> bool {
    client.connection.lock().phase() == ConnectionPhase::Closing
}

/// A server with `/z`, which has slightly less than 1 MiB of data.
fn with_large() -> (Server, Client) {
    let mut server = Server::new();
    let mut client = server.connect();
    client.write(&mut server, OpCode::CREATE, &create("/z", 0));
    client.write(&mut server, OpCode::SET_DATA, &set("/z", &"x".repeat(1_000_000)));
    server.flush();
    client.frames_of_connect();
    (server, client)
}

#[test]
fn closing_a_session_with_many_ephemerals_makes_a_txn_below_the_record_limit() {
    let mut server = Server::new();
    let mut client = server.connect();
    let count = 600;
    for number in 0..count {
        client.write(
            &mut server,
            OpCode::CREATE,
            &create(&format!("/{number}-{}", "e".repeat(ABOVE_RECORD / count)), 1),
        );
    }
    server.flush();
    assert_eq!(server.database.read().tree().ephemerals_of(client.session()).len(), count);
    client.write(&mut server, OpCode::CLOSE_SESSION, &[]);
    let record = server.records.last().expect("the end of the session").clone();
    let LogEntry { txn: Txn::CloseSession(Some(named)), .. } = LogEntry::decode(&record).expect("a txn") else {
        panic!("not the end of a session");
    };
    assert!(
        record.len() <= record_bytes_max() && named.len() > count / 2,
        "{} bytes, {} paths",
        record.len(),
        named.len()
    );
    server.flush();
    let database = server.database.read();
    assert!(database.tree().find(&format!("/0-{}", "e".repeat(ABOVE_RECORD / count))).is_none());
    assert_eq!((database.tree().len(), database.digests().mismatches), (Server::new().database.read().tree().len(), 0));
}

#[test]
fn a_client_that_adds_too_many_identities_is_disconnected() {
    let mut server = Server::new();
    let mut client = server.connect();
    client.frames_of_connect();
    assert!(client.send(&server, OpCode::AUTH, &digest("somebody")).is_none());
    assert_eq!(errors(&client), [ErrorCode::OK]);
    client.send(&server, OpCode::AUTH, &digest(&"u".repeat(100_000)));
    assert_eq!(errors(&client), [ErrorCode::AUTH_FAILED]);
    assert!(is_closing(&client));
    let mut patient = server.connect();
    patient.frames_of_connect();
    let accepted = (0..100).take_while(|number| {
        patient.send(&server, OpCode::AUTH, &digest(&format!("{number}{}", "u".repeat(2000))));
        errors(&patient) == [ErrorCode::OK]
    });
    assert!((20..50).contains(&accepted.count()));
}

#[test]
fn an_acl_that_is_too_long_is_refused_also_inside_a_multi() {
    let mut server = Server::new();
    let mut client = server.connect();
    client.send(&server, OpCode::AUTH, &digest(&"u".repeat(50_000)));
    client.frames_of_connect();
    client.write(&mut server, OpCode::CREATE, &create_with("/a", &[auth_entry("")]));
    let ids: Vec<_> = (0..1000).map(|id| id.to_string()).collect();
    let many: Vec<_> = ids.iter().map(|id| auth_entry(id)).collect();
    client.write(&mut server, OpCode::CREATE, &create_with("/b", &many));
    server.flush();
    assert_eq!(errors(&client), [ErrorCode::OK, ErrorCode::INVALID_ACL]);
    // Each part is well below the limit.
    let parts = (0..100).map(|number| create_with(&format!("/c{number}"), &[auth_entry("")]));
    client.write(&mut server, OpCode::MULTI, &multi(OpCode::CREATE, parts));
    let longest = server.records.iter().map(bytes::Bytes::len).max();
    server.flush();
    let refused = client.frames().remove(0);
    assert_eq!((refused.1, error_of(refused)), (ErrorCode::OK, ErrorCode::BAD_ARGUMENTS), "the C client needs results");
    assert!(longest.is_some_and(|bytes| bytes < 2000), "{longest:?}");
    assert!(server.database.read().tree().find("/c0").is_none());
    // Parts that fit together, followed by one that fails and by many errors.
    let few = (0..35).map(|number| create_with(&format!("/c{number}"), &[auth_entry("")]));
    let fails = std::iter::once(create("/nobody/here", 0));
    let many = (0..90_000).map(|_| create("/", 0));
    client.write(&mut server, OpCode::MULTI, &multi(OpCode::CREATE, few.chain(fails).chain(many)));
    let longest = server.records.iter().map(bytes::Bytes::len).max();
    server.flush();
    assert!(longest.is_some_and(|bytes| bytes <= record_bytes_max()), "{longest:?}");
    client.frames();
    client.write(&mut server, OpCode::CREATE, &create("/d", 0));
    server.flush();
    assert_eq!((errors(&client), server.database.read().digests().mismatches), (vec![ErrorCode::OK], 0));
}

/// All output, in however many buffers it is sent.
fn all_output(client: &Client) -> Vec<u8> {
    let mut state = client.connection.lock();
    std::iter::from_fn(|| state.has_out().then(|| state.take_out())).flatten().collect()
}

#[test]
fn a_long_multi_read_is_prepared_in_slices_and_shows_the_tree_at_its_end() {
    let (mut server, mut writer) = with_large();
    let paths: Vec<_> = (0..9).map(|number| format!("/z{number}")).collect();
    for path in &paths {
        writer.write(&mut server, OpCode::CREATE, &create(path, 0));
        writer.write(&mut server, OpCode::SET_DATA, &set(path, &"x".repeat(1_000_000)));
    }
    let mut reader = server.connect();
    reader.frames_of_connect();
    let body = multi(OpCode::GET_DATA, paths.iter().map(|path| get(path, false)));
    reader.send(&server, OpCode::MULTI_READ, &body);
    assert!(reader.connection.lock().has_long_read() && reader.connection.lock().expects_large_responses());
    let mut read = LongRead::default();
    assert!(!reader.advance(&server, &mut read));
    // The first two are encoded already, and the last one is not.
    let changes = [set("/z0", &"y".repeat(1_000_000)), set("/z1", "short"), set("/z8", "short")];
    writer.write(&mut server, OpCode::MULTI, &multi(OpCode::SET_DATA, changes.into_iter()));
    server.flush();
    while !reader.advance(&server, &mut read) {}
    let sliced = all_output(&reader);
    // A write behind it makes the server answer at once.
    let mut other = server.connect();
    other.frames_of_connect();
    other.send(&server, OpCode::MULTI_READ, &body);
    other.send(&server, OpCode::SET_DATA, &set("/z2", ""));
    let at_once = all_output(&other);
    assert_eq!((sliced.len() / 100_000, sliced.iter().filter(|byte| **byte == b'y').count() / 1000), (70, 1000));
    // The header has the zxid, which the new session has raised.
    assert!(sliced[..8] == at_once[..8] && sliced[16..] == at_once[16..]);
}

#[test]
fn a_multi_read_for_which_there_is_no_memory_is_refused() {
    let (server, mut client) = with_large();
    client.connection.statistics().unread.limit(16_000_000);
    for (reads, error) in [(11, ErrorCode::OK), (13, ErrorCode::BAD_ARGUMENTS)] {
        client.send(&server, OpCode::MULTI_READ, &multi(OpCode::GET_DATA, (0..reads).map(|_| get("/z", false))));
        let mut read = LongRead::default();
        while !client.advance(&server, &mut read) {}
        assert_eq!(all_output(&client)[16..20], error.0.to_be_bytes(), "{reads} reads");
    }
}

#[test]
fn a_connection_takes_few_large_reads_behind_a_write() {
    let (mut server, mut client) = with_large();
    let write = client.send(&server, OpCode::SET_DATA, &set("/z", &"y".repeat(1_000_000))).expect("a write");
    let taken = (0..900).take_while(|_| {
        let takes = !client.connection.lock().expects_large_responses();
        takes && client.send(&server, OpCode::GET_DATA, &get("/z", false)).is_none()
    });
    assert_eq!(taken.count(), 8);
    server.give(write);
    server.flush();
    assert_eq!(errors(&client), [ErrorCode::OK; 9]);
    assert!(!client.connection.lock().expects_large_responses());
}

/// An ACL with ten thousand entries, and as many requests that have to check it.
#[test]
fn a_long_acl_is_parsed_once_for_all_parts_of_a_multi() {
    let ids: Vec<_> = (0..10_000).map(|id| format!("user{id}:aGFzaA==")).collect();
    let others = ids.iter().map(|id| Acl { perms: Perms(31), scheme: Some("digest".into()), id: Some(id.into()) });
    let mine = Acl { perms: Perms::READ | Perms::CREATE, ..auth_entry("") };
    let acl: Vec<_> = others.chain([mine]).collect();
    let mut server = Server::new();
    let (mut client, mut stranger) = (server.connect(), server.connect());
    client.send(&server, OpCode::AUTH, &digest("me"));
    client.write(&mut server, OpCode::CREATE, &create_with("/a", &acl));
    server.flush();
    for client in [&client, &stranger] {
        client.frames_of_connect();
    }
    let began = Instant::now();
    let reads = multi(OpCode::GET_DATA, (0..10_000).map(|_| get("/a", false)));
    for (who, first_result) in [(&mut client, OpCode::GET_DATA), (&mut stranger, OpCode::ERROR)] {
        who.send(&server, OpCode::MULTI_READ, &reads);
        let (_, error, results) = who.frames().remove(0);
        assert_eq!((error, &results[..4]), (ErrorCode::OK, &first_result.0.to_be_bytes()[..]));
    }
    let parts = (0..5000).map(|number| create(&format!("/a/{number}"), 0));
    client.write(&mut server, OpCode::MULTI, &multi(OpCode::CREATE, parts));
    server.flush();
    assert_eq!(errors(&client), [ErrorCode::OK]);
    // If the ACL were parsed for each request, this would take minutes.
    assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
}

#[test]
fn more_znodes_than_fit_into_a_record_are_not_removed_at_once() {
    let mut server = Server::new();
    let mut client = server.connect();
    client.frames_of_connect();
    let remove = |path: &str, znodes_max: i32| {
        let mut body = Vec::new();
        body.ustring(path);
        body.int(znodes_max);
        body
    };
    client.write(&mut server, OpCode::CREATE, &create("/a", 0));
    client.write(&mut server, OpCode::CREATE, &create("/b", 0));
    for family in 0..3 {
        let children = (0..5000).map(|number| create(&format!("/a/{family}-{number:0>150}"), 0));
        client.write(&mut server, OpCode::MULTI, &multi(OpCode::CREATE, children));
    }
    let children = (0..1000).map(|number| create(&format!("/b/child-{number}"), 0));
    client.write(&mut server, OpCode::MULTI, &multi(OpCode::CREATE, children));
    server.flush();
    client.frames();
    client.write(&mut server, OpCode::REMOVE_RECURSIVE, &remove("/a", -1));
    client.write(&mut server, OpCode::REMOVE_RECURSIVE, &remove("/b", 1000));
    client.write(&mut server, OpCode::REMOVE_RECURSIVE, &remove("/b", 1001));
    server.flush();
    assert_eq!(errors(&client), [ErrorCode::NOT_EMPTY, ErrorCode::NOT_EMPTY, ErrorCode::OK]);
    let database = server.database.read();
    assert_eq!(database.tree().find("/a").map(|znode| znode.num_children()), Some(15_000));
    assert!(database.tree().find("/b").is_none());
    assert_eq!(database.digests().mismatches, 0);
}

#[test]
fn a_client_with_many_identities_may_send_fewer_parts_in_a_multi() {
    let (mut server, mut client) = with_large();
    for number in 0..200 {
        client.send(&server, OpCode::AUTH, &digest(&number.to_string()));
    }
    client.frames();
    for (parts, error) in [(5000, ErrorCode::OK), (6000, ErrorCode::BAD_ARGUMENTS)] {
        client.send(&server, OpCode::MULTI_READ, &multi(OpCode::GET_DATA, (0..parts).map(|_| get("/", false))));
        let changes = (0..parts).map(|_| set("/z", ""));
        client.write(&mut server, OpCode::MULTI, &multi(OpCode::SET_DATA, changes));
        server.flush();
        assert_eq!(client.frames().into_iter().map(error_of).collect::<Vec<_>>(), [error; 2], "{parts} parts");
    }
}
