//! The limits on data, watches and ephemerals, and hard quotas: exact, also within a multi and with writes in flight.

mod support;

use support::standalone::{Client, Server, get, set};
use zkd::database::pipeline::DatabaseLimits;
use zkd::wire::jute::JuteWrite;
use zkd::wire::proto::{ErrorCode, MultiHeader, OPEN_ACL, OpCode};

const OK: ErrorCode = ErrorCode::OK;
const REFUSED: ErrorCode = ErrorCode::QUOTA_EXCEEDED;
const DATA_BYTES_MAX: u64 = 1 << 20;

type Write = (OpCode, Vec<u8>);

fn create(path: &str, data: &str, flags: i32) -> Write {
    let mut body = Vec::new();
    body.ustring(path);
    body.buffer(Some(data.as_bytes()));
    body.extend_from_slice(OPEN_ACL.as_bytes());
    body.int(flags);
    (OpCode::CREATE, body)
}

fn persistent(path: &str, bytes: usize) -> Write {
    create(path, &"x".repeat(bytes), 0)
}

fn resize(path: &str, bytes: usize) -> Write {
    (OpCode::SET_DATA, set(path, &"y".repeat(bytes)))
}

fn delete(path: &str) -> Write {
    let mut body = Vec::new();
    body.ustring(path);
    body.int(-1);
    (OpCode::DELETE, body)
}

fn multi(parts: impl IntoIterator<Item = Write>) -> Write {
    let mut body = Vec::new();
    for (op, part) in parts {
        MultiHeader { op, done: false, error: -1 }.encode(&mut body);
        body.extend(part);
    }
    MultiHeader::END.encode(&mut body);
    (OpCode::MULTI, body)
}

fn connect(server: &mut Server) -> Client {
    let client = server.connect();
    client.frames_of_connect();
    client
}

/// Sends all writes before the first is applied. Returns their errors; for a multi, that of the part that has failed.
fn pipeline(server: &mut Server, client: &mut Client, writes: impl IntoIterator<Item = Write>) -> Vec<ErrorCode> {
    for (op, body) in writes {
        client.write(server, op, &body);
    }
    server.flush();
    assert_eq!(server.database.read().digests().mismatches, 0);
    let error = |(_, error, record): (i32, ErrorCode, Vec<u8>)| {
        let failed = record.chunks_exact(13).take_while(|result| result[..5] == [255, 255, 255, 255, 0]);
        let mut codes = failed.map(|result| ErrorCode(i32::from_be_bytes(result[9..].try_into().expect("four bytes"))));
        codes.find(|code| *code != OK).unwrap_or(error)
    };
    client.frames().into_iter().map(error).collect()
}

fn accepted(errors: &[ErrorCode]) -> usize {
    assert!(errors.iter().all(|error| [OK, REFUSED].contains(error)), "{errors:?}");
    errors.iter().filter(|error| **error == OK).count()
}

/// A server whose tree has `/big`, and no room for another znode.
fn full() -> (Server, Client) {
    let mut server = Server::with(|config| config.limits.data_bytes_max = Some(DATA_BYTES_MAX));
    let mut client = connect(&mut server);
    let small = (0..1000).map(|number| persistent(&format!("/{number}"), 0));
    let errors = pipeline(&mut server, &mut client, [persistent("/big", 1_000_000)].into_iter().chain(small));
    assert!((300..400).contains(&accepted(&errors)));
    assert!((DATA_BYTES_MAX - 140..=DATA_BYTES_MAX).contains(&server.database.read().tree().memory_bytes()));
    (server, client)
}

#[test]
fn at_the_limit_only_writes_that_add_data_are_refused() {
    let (mut server, mut client) = full();
    let (writes, expected): (Vec<_>, Vec<_>) = [
        (persistent("/new", 100), REFUSED),
        (persistent("/big", 100), ErrorCode::NODE_EXISTS),
        (resize("/big", 1_001_000), REFUSED),
        (resize("/big", 1_000_000), OK),
        (multi([resize("/0", 0), persistent("/new", 1000), delete("/1")]), REFUSED),
        (multi([persistent("/moved", 999_000), delete("/big")]), OK),
        (delete("/moved"), OK),
        (persistent("/new", 500_000), OK),
    ]
    .into_iter()
    .unzip();
    assert_eq!(pipeline(&mut server, &mut client, writes), expected);
    assert!(server.database.read().tree().find("/1").is_some());
}

#[test]
fn a_session_that_leaks_ephemerals_leaves_a_reserve_for_locks_and_elections() {
    let (mut server, mut leaking) = full();
    let mut other = connect(&mut server);
    let election = multi([create("/controller", "broker 1", 1), resize("/0", 2)]);
    assert_eq!(pipeline(&mut server, &mut other, [election, create("/large", &"x".repeat(5000), 1)]), [OK, REFUSED]);
    let errors = pipeline(&mut server, &mut leaking, (0..1000).map(|_| create("/leak-", "", 3)));
    assert!((200..240).contains(&accepted(&errors)), "half of the reserve");
    assert_eq!(pipeline(&mut server, &mut other, [create("/lock-", "", 3)]), [OK]);
}

#[test]
fn a_session_has_no_more_ephemerals_than_its_limit() {
    let mut server = Server::with(|config| config.limits.session_ephemerals_max = Some(2));
    let (mut client, mut other) = (connect(&mut server), connect(&mut server));
    let ephemeral = |path| create(path, "", 1);
    let three = multi(["/a", "/b", "/c"].map(ephemeral));
    let writes = [three, ephemeral("/a"), ephemeral("/b"), ephemeral("/c"), delete("/a"), ephemeral("/c")];
    assert_eq!(pipeline(&mut server, &mut client, writes), [REFUSED, OK, OK, REFUSED, OK, OK]);
    assert_eq!(pipeline(&mut server, &mut client, [ephemeral("/d"), persistent("/d", 0)]), [REFUSED, OK]);
    assert_eq!(pipeline(&mut server, &mut other, [ephemeral("/e")]), [OK]);
}

#[test]
fn hard_quotas_are_exact_and_a_znode_may_always_shrink() {
    let mut server = Server::with(|config| config.prepare.enforce_quota = true);
    let mut client = connect(&mut server);
    let limits = "/zookeeper/quota/t/zookeeper_limits";
    let quota = [
        persistent("/t", 5000),
        persistent("/zookeeper/quota/t", 0),
        create(limits, "count=-1,bytes=-1=;byteHardLimit=1000;countHardLimit=10", 0),
        create("/zookeeper/quota/t/zookeeper_stats", "count=0,bytes=0", 0),
    ];
    assert_eq!(pipeline(&mut server, &mut client, quota), [OK; 4]);
    let sizes = [2000, 2001, 0, 1000, 1001].map(|bytes| resize("/t", bytes));
    assert_eq!(pipeline(&mut server, &mut client, sizes), [OK, REFUSED, OK, OK, REFUSED]);
    let children = |count| (0..count).map(|number| persistent(&format!("/t/{number}"), 0));
    assert_eq!(pipeline(&mut server, &mut client, [multi(children(10))]), [REFUSED]);
    assert_eq!(accepted(&pipeline(&mut server, &mut client, children(50))), 9);
    let exchange = multi([delete("/t/0"), persistent("/t/new", 0)]);
    assert_eq!(pipeline(&mut server, &mut client, [exchange, persistent("/t/0", 0)]), [OK, REFUSED]);
}

#[test]
fn the_ephemerals_of_a_closing_session_are_gone_for_the_writes_behind_it() {
    let mut server = Server::with(|config| config.limits.data_bytes_max = Some(DATA_BYTES_MAX));
    let (mut owner, mut other) = (connect(&mut server), connect(&mut server));
    let large = create("/p/a", &"x".repeat(900_000), 1);
    let writes = [persistent("/p", 0), persistent("/q", 0), large, create("/p/b", "", 1), create("/q/c", "", 1)];
    assert_eq!(pipeline(&mut server, &mut owner, writes), [OK; 5]);
    other.write(&mut server, OpCode::SET_DATA, &set("/p/b", "changed"));
    owner.write(&mut server, OpCode::CLOSE_SESSION, &[]);
    let mut remove_one = Vec::new();
    remove_one.ustring("/q");
    remove_one.int(1);
    let writes =
        [resize("/p/a", 1), resize("/p/b", 1), persistent("/p/a", 900_000), (OpCode::REMOVE_RECURSIVE, remove_one)];
    assert_eq!(pipeline(&mut server, &mut other, writes), [OK, ErrorCode::NO_NODE, ErrorCode::NO_NODE, OK, OK]);
    let writes = [resize("/p/a", 1), delete("/p/a"), delete("/p"), persistent("/q", 0)];
    assert_eq!(pipeline(&mut server, &mut other, writes), [OK; 4]);
}

/// How many of these watches on missing znodes are set.
fn watch(server: &Server, client: &mut Client, paths: impl Iterator<Item = String>) -> usize {
    for path in paths {
        client.send(server, OpCode::EXISTS, &get(&path, true));
    }
    let error = |(_, error, _)| if error == ErrorCode::NO_NODE { OK } else { error };
    accepted(&client.frames().into_iter().map(error).collect::<Vec<_>>())
}

#[test]
fn a_client_that_leaks_watches_does_not_keep_others_from_watching() {
    let mut server = Server::new();
    let limits = DatabaseLimits { data_bytes_max: 0, watch_bytes_max: 150_000, ..DatabaseLimits::NONE };
    server.database.write().set_limits(limits);
    let (mut leaking, mut other) = (connect(&mut server), connect(&mut server));
    let paths = |count| (0..count).map(|number| format!("/{number:05}"));
    assert_eq!(watch(&server, &mut leaking, paths(2000)), 1001);
    assert_eq!(watch(&server, &mut leaking, paths(10)), 10, "they exist already");
    assert_eq!(watch(&server, &mut other, ["/lock".to_owned()].into_iter()), 1);
    server.database.write().set_limits(DatabaseLimits { session_watches_max: Some(5), ..DatabaseLimits::NONE });
    assert_eq!(watch(&server, &mut other, paths(10)), 4);
}
