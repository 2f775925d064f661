//! The events of a txn that changes many znodes.

use zkd_core::database::auth::Identity;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, MultiHeader, OPEN_ACL, OpCode, Perms};

use crate::support::standalone::{Client, Server, create, get, set};

const EPHEMERAL: i32 = 1;
const RECURSIVE: i32 = 1;

fn connect(server: &mut Server) -> Client {
    let client = server.connect();
    client.frames_of_connect();
    client
}

fn watcher_of(server: &mut Server, path: &str) -> Client {
    let (mut client, mut body) = (connect(server), Vec::new());
    body.ustring(path);
    body.int(RECURSIVE);
    client.send(server, OpCode::ADD_WATCH, &body);
    assert_eq!(client.frames()[0].1, ErrorCode::OK);
    client
}

fn multi(server: &mut Server, op: OpCode, parts: impl Iterator<Item = Vec<u8>>) {
    let mut body = Vec::new();
    for part in parts {
        MultiHeader { op, done: false, error: -1 }.encode(&mut body);
        body.extend(part);
    }
    MultiHeader::END.encode(&mut body);
    assert_eq!(connect(server).call(server, OpCode::MULTI, &body).1, ErrorCode::OK);
}

#[test]
fn each_client_gets_the_events_of_a_multi_that_it_watches_and_may_read_in_order() {
    let server = &mut Server::new();
    for path in ["/a", "/b"] {
        connect(server).call(server, OpCode::CREATE, &create(path, 0));
    }
    let crowd: Vec<_> = (0..70).map(|_| watcher_of(server, "/")).collect();
    let (of_b, privileged) = (watcher_of(server, "/b"), watcher_of(server, "/"));
    privileged.connection.secure(vec![Identity::new("ip", "10.0.0.1")]);
    let hidden =
        AclBytes::encode_list(&[Acl { perms: Perms::ALL, scheme: Some("ip".into()), id: Some("10.0.0.1".into()) }]);
    // The first run is longer than what is delivered at once.
    let runs = [("/a/open", 300), ("/a/hidden", 3), ("/a/again", 3), ("/b/open", 3), ("/a/last", 2)];
    let paths: Vec<_> = runs.iter().flat_map(|(name, count)| (0..*count).map(move |n| format!("{name}{n}"))).collect();
    let body = |path: &String| {
        let mut body = Vec::new();
        body.ustring(path);
        body.buffer(None);
        body.extend_from_slice(if path.contains("hidden") { &hidden } else { OPEN_ACL.as_bytes() });
        body.int(0);
        body
    };
    multi(server, OpCode::CREATE, paths.iter().map(body));
    let created = |is_seen: fn(&str) -> bool| -> Vec<_> {
        paths.iter().filter(|path| is_seen(path)).map(|path| format!("created {path}")).collect()
    };
    assert_eq!(privileged.events(), created(|_| true));
    assert_eq!(of_b.events(), created(|path| path.starts_with("/b")));
    for client in crowd {
        assert_eq!(client.events(), created(|path| !path.contains("hidden")));
    }
}

#[test]
fn the_one_shot_watches_of_a_crowd_fire_once_and_leave_nothing() {
    let (server, paths) = (&mut Server::new(), ["/a", "/b", "/c"]);
    multi(server, OpCode::CREATE, paths.iter().map(|path| create(path, 0)));
    let mut crowd: Vec<_> = (0..70).map(|_| connect(server)).collect();
    for client in &mut crowd {
        for path in paths {
            client.send(server, OpCode::GET_DATA, &get(path, true));
        }
        client.frames();
    }
    multi(server, OpCode::SET_DATA, paths.iter().chain(&paths).map(|path| set(path, "new")));
    assert!(crowd.iter().all(|client| client.events() == ["changed /a", "changed /b", "changed /c"]));
    assert_eq!(server.database.read().with_watches(|watches| (watches.memory_bytes(), watches.most(1))), (0, vec![]));
}

#[test]
fn the_end_of_a_session_deletes_its_ephemerals_below_several_parents() {
    // Without the paths in the txn, the tree finds them by itself.
    let server = &mut Server::with_settings(|settings| settings.close_session_txn = false);
    multi(server, OpCode::CREATE, ["/a", "/a/long"].iter().map(|path| create(path, 0)));
    let (mut owner, paths) = (connect(server), ["/a/long/1", "/a/long/22", "/top", "/a/3", "/a/long/4"]);
    for path in paths {
        owner.call(server, OpCode::CREATE, &create(path, EPHEMERAL));
    }
    let watcher = watcher_of(server, "/");
    owner.call(server, OpCode::CLOSE_SESSION, &[]);
    assert_eq!(watcher.events(), paths.map(|path| format!("deleted {path}")));
    let database = server.database.read();
    assert_eq!((database.tree().num_ephemerals(), database.digests().mismatches), (0, 0));
    assert_eq!(database.tree().find("/a/long").expect("it stays").stat().pzxid, database.last_zxid().0);
}
