//! The limits on data, watches and ephemerals, and hard quotas: exact, also within a multi and with writes in flight.

use std::sync::Arc;

use zkd_core::config::{DataLimit, ElasticShare, LimitErrorCode};
use zkd_core::database::pipeline::DatabaseLimits;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OPEN_ACL, OpCode};

use crate::support::standalone::{Client, Server, error_of, get, set};

const OK: ErrorCode = ErrorCode::OK;
const REFUSED: ErrorCode = ErrorCode::BAD_ARGUMENTS;
const OVER_QUOTA: ErrorCode = ErrorCode::QUOTA_EXCEEDED;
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
    client.frames().into_iter().map(error_of).collect()
}

fn accepted(errors: &[ErrorCode]) -> usize {
    assert!(errors.iter().all(|error| [OK, REFUSED].contains(error)), "{errors:?}");
    errors.iter().filter(|error| **error == OK).count()
}

/// A server whose tree has `/big`, and a client that has used up its part of the reserve.
fn full() -> (Server, Client) {
    let mut server = Server::with(|config| config.limits.data = Some(DataLimit::fixed(DATA_BYTES_MAX)));
    let mut client = connect(&mut server);
    let small = (0..1000).map(|number| persistent(&format!("/{number}"), 0));
    let errors = pipeline(&mut server, &mut client, [persistent("/big", 1_000_000)].into_iter().chain(small));
    assert!((400..450).contains(&accepted(&errors)));
    assert!((DATA_BYTES_MAX + 8000..DATA_BYTES_MAX + 8400).contains(&server.database.read().tree().memory_bytes()));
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
    assert!((150..180).contains(&accepted(&errors)), "half of the reserve");
    assert_eq!(pipeline(&mut server, &mut other, [create("/lock-", "", 3)]), [OK]);
}

#[test]
fn hadoop_fails_over_again_and_again_beside_a_leak_from_ever_new_sessions() {
    let (mut server, _) = full();
    let leaked: Vec<_> = (0..10)
        .map(|_| {
            let mut leaking = connect(&mut server);
            accepted(&pipeline(&mut server, &mut leaking, (0..100).map(|_| create("/leak-", "", 2))))
        })
        .collect();
    assert!(leaked[0] > 0 && leaked[9] == 0, "{leaked:?}");
    let mut elector = connect(&mut server);
    for _ in 0..200 {
        let failover = [
            create("/0/lock", "nn1", 1),
            persistent("/0/crumb", 40),
            resize("/0/crumb", 200),
            delete("/0/crumb"),
            delete("/0/lock"),
        ];
        assert_eq!(pipeline(&mut server, &mut elector, failover), [OK; 5]);
    }
}

#[test]
fn one_setting_restores_quota_exceeded() {
    let error_code = LimitErrorCode::QuotaExceeded;
    let mut server = Server::with(|config| {
        config.limits.data = Some(DataLimit::fixed(100_000));
        let memory = &mut Arc::make_mut(&mut config.settings).memory;
        (memory.session_ephemerals_max, memory.session_watches_max, memory.error_code) = (Some(1), Some(0), error_code);
    });
    let mut client = connect(&mut server);
    client.send(&server, OpCode::EXISTS, &get("/", true));
    let writes = [persistent("/big", 200_000), create("/a", "", 1), create("/b", "", 1)];
    assert_eq!(pipeline(&mut server, &mut client, writes), [OVER_QUOTA, OVER_QUOTA, OK, OVER_QUOTA]);
}

#[test]
fn a_snapshot_is_given_up_only_when_its_old_versions_exceed_their_share() {
    let mut server = Server::new();
    server
        .database
        .write()
        .set_limits(DatabaseLimits { old_versions: ElasticShare::fixed(150_000), ..DatabaseLimits::NONE });
    let mut client = connect(&mut server);
    pipeline(&mut server, &mut client, [persistent("/a", 100_000), persistent("/b", 100_000)]);
    server.database.write().begin_snapshot(&mut Vec::new()).expect("no other is running");
    let walks = ["/a", "/a", "/a", "/b"].map(|path| {
        assert_eq!(pipeline(&mut server, &mut client, [resize(path, 100_000)]), [OK]);
        server.database.read().tree().walks().len()
    });
    assert_eq!(walks, [1, 1, 1, 0]);
}

#[test]
fn a_session_has_no_more_ephemerals_than_its_limit() {
    let mut server = Server::with_settings(|config| config.memory.session_ephemerals_max = Some(2));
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
    let mut server = Server::with_settings(|config| config.enforce_quota = true);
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
    assert_eq!(pipeline(&mut server, &mut client, sizes), [OK, OVER_QUOTA, OK, OK, OVER_QUOTA]);
    let children = |count| (0..count).map(|number| persistent(&format!("/t/{number}"), 0));
    assert_eq!(pipeline(&mut server, &mut client, [multi(children(10))]), [OVER_QUOTA]);
    assert_eq!(pipeline(&mut server, &mut client, children(50)), [&[OK; 9][..], &[OVER_QUOTA; 41]].concat());
    let exchange = multi([delete("/t/0"), persistent("/t/new", 0)]);
    assert_eq!(pipeline(&mut server, &mut client, [exchange, persistent("/t/0", 0)]), [OK, OVER_QUOTA]);
}

#[test]
fn the_ephemerals_of_a_closing_session_are_gone_for_the_writes_behind_it() {
    let mut server = Server::with(|config| config.limits.data = Some(DataLimit::fixed(DATA_BYTES_MAX)));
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

/// How many of these watches are set.
fn watch(server: &Server, client: &mut Client, paths: impl Iterator<Item = String>) -> usize {
    for path in paths {
        client.send(server, OpCode::EXISTS, &get(&path, true));
        server.database.read().close_largest_watchers(&mut Vec::new());
    }
    let error = |(_, error, _)| if error == ErrorCode::NO_NODE { OK } else { error };
    accepted(&client.frames().into_iter().map(error).collect::<Vec<_>>())
}

fn paths(numbers: std::ops::Range<usize>) -> impl Iterator<Item = String> {
    numbers.map(|number| format!("/{number:05}"))
}

/// A server with room for 2,000 watches, and a client that has taken it all.
fn with_watch_leak() -> (Server, Client) {
    let mut server = Server::new();
    server
        .database
        .write()
        .set_limits(DatabaseLimits { watches: ElasticShare::fixed(300_000), ..DatabaseLimits::NONE });
    let mut leaking = connect(&mut server);
    assert_eq!(watch(&server, &mut leaking, paths(0..3000)), 2001);
    (server, leaking)
}

#[test]
fn others_are_never_refused_a_watch_and_the_largest_holder_makes_room() {
    let (mut server, leaking) = with_watch_leak();
    let mut other = connect(&mut server);
    assert_eq!(watch(&server, &mut other, paths(5000..5490)), 490);
    assert!(!leaking.connection.lock().is_aborted());
    assert_eq!(watch(&server, &mut other, paths(6000..7000)), 1000);
    assert!(leaking.connection.lock().is_aborted());
    assert_eq!(server.database.read().with_watches(|watches| watches.len()), 1490);
}

#[test]
fn the_caches_of_the_largest_holder_go_on() {
    let (mut server, mut largest) = with_watch_leak();
    let mut other = connect(&mut server);
    assert_eq!(watch(&server, &mut other, paths(5000..5100)), 100);
    assert_eq!(watch(&server, &mut largest, paths(0..10)), 10, "it has them already");
    pipeline(&mut server, &mut other, [persistent("/00000", 0), delete("/00000"), persistent("/09000", 0)]);
    assert_eq!(largest.frames().len(), 1, "an event");
    assert_eq!(watch(&server, &mut largest, paths(0..1)), 1, "it has just fired");
    assert_eq!(watch(&server, &mut largest, paths(9000..9002)), 1, "the first znode exists");
}

/// A cache has the most watches. 20 instances of another application watch znodes that do not exist, or no longer do.
#[test]
fn a_leak_in_many_instances_is_not_blamed_on_a_cache() {
    for is_persistent in [false, true] {
        let mut server = Server::new();
        let limits = DatabaseLimits { watches: ElasticShare::fixed(300_000), ..DatabaseLimits::NONE };
        server.database.write().set_limits(limits);
        let (mut cache, mut writer) = (connect(&mut server), connect(&mut server));
        pipeline(&mut server, &mut cache, paths(0..1500).map(|path| persistent(&path, 0)));
        assert_eq!(watch(&server, &mut cache, paths(0..1500)), 1500);
        let mut instances = [(); 20].map(|()| connect(&mut server));
        for (number, path) in paths(5000..8000).enumerate() {
            let instance = &mut instances[number % 20];
            if is_persistent {
                pipeline(&mut server, &mut writer, [persistent(&path, 0)]);
                instance.send(&server, OpCode::ADD_WATCH, &[&get(&path, false)[..], &[0; 3]].concat());
                pipeline(&mut server, &mut writer, [delete(&path)]);
                server.database.read().close_largest_watchers(&mut Vec::new());
            } else {
                watch(&server, instance, [path].into_iter());
            }
        }
        assert!(
            instances.iter().any(|instance| instance.connection.lock().is_aborted())
                && !cache.connection.lock().is_aborted()
        );
        assert_eq!(watch(&server, &mut cache, paths(9000..9010)), 10, "it may also wait for a few znodes");
    }
}

#[test]
fn a_session_has_no_more_watches_than_its_limit() {
    let mut server = Server::new();
    server.reload(|settings| settings.memory.session_watches_max = Some(5));
    let mut client = connect(&mut server);
    assert_eq!(watch(&server, &mut client, paths(0..10)), 5);
}
