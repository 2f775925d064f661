//! The client library of the command line tools, with a real server.

use std::sync::mpsc::{Receiver, channel};

use zkd_client::{
    Client, ClientError, CreateMode, EventKind, KeeperState, Op, Options, SessionState, Watch, WatchedEvent,
};
use zkd_core::wire::proto::{AddWatchMode, ErrorCode, OPEN_ACL};

use crate::support::Server;

fn client(server: &Server, chroot: &str) -> (Client, Receiver<WatchedEvent>) {
    let options = Options::new(format!("{}{chroot}", server.client_address()).parse().expect("valid"));
    let (events, received) = channel();
    let client = Client::start(options, move |event| {
        // The test may have ended.
        let _ = events.send(event);
    });
    let client = client.expect("a thread");
    assert!(client.wait_until_connected());
    (client, received)
}

/// Waits for an event of the session.
fn expect_state(events: &Receiver<WatchedEvent>, expected: KeeperState) {
    let event = events.recv().expect("an event");
    assert_eq!((event.kind, event.state), (EventKind::None, expected));
}

#[test]
fn a_pipeline_creates_many_znodes_below_a_chroot() {
    const COUNT: usize = 5000;
    let server = Server::standalone("");
    let (client, _events) = client(&server, "/app");
    assert!(client.create("/", None, CreateMode::Persistent).wait().is_ok(), "the chroot itself");
    // More requests than the client keeps in flight, and no answer is taken before the last one is handed over.
    let pending: Vec<_> =
        (0..COUNT).map(|number| client.create(&format!("/{number}"), None, CreateMode::Persistent)).collect();
    for (number, created) in pending.into_iter().enumerate() {
        assert_eq!(created.wait(), Ok(format!("/{number}")));
    }
    assert_eq!(client.get_children("/", Watch::No).wait().expect("a list").0.len(), COUNT);
    client.close();
    assert_eq!(server.connect().children("/app").expect("a list").len(), COUNT);
}

#[test]
fn a_session_survives_a_restart_of_the_server_with_its_watches_and_identities() {
    let mut server = Server::standalone("");
    let (client, events) = client(&server, "");
    expect_state(&events, KeeperState::SyncConnected);
    client.authenticate("digest", Some(b"user:secret"));
    client.create("/ephemeral", Some(b"1"), CreateMode::Ephemeral).wait().expect("created");
    client.get_data("/ephemeral", Watch::OneShot).wait().expect("read");
    client.add_watch("/tree", AddWatchMode::PersistentRecursive).wait().expect("watched");
    server.stop();
    expect_state(&events, KeeperState::Disconnected);
    server.start();
    expect_state(&events, KeeperState::SyncConnected);

    assert_eq!(client.get_ephemerals("/").wait(), Ok(vec!["/ephemeral".to_owned()]));
    let identities = client.who_am_i().wait().expect("a list");
    assert!(identities.iter().any(|identity| identity.scheme == "digest" && identity.user == "user"), "{identities:?}");
    client.set_data("/ephemeral", None, -1).wait().expect("written");
    client.create("/tree", None, CreateMode::Persistent).wait().expect("created");
    for (kind, path) in [(EventKind::NodeDataChanged, "/ephemeral"), (EventKind::NodeCreated, "/tree")] {
        let event = events.recv().expect("an event");
        assert_eq!((event.kind, event.path.as_deref()), (kind, Some(path)));
    }
    client.close();
    assert_eq!(client.state(), SessionState::Closed);
    assert_eq!(
        server.connect().children("/").expect("a list"),
        ["tree", "zookeeper"],
        "the ephemeral znode is deleted"
    );
}

#[test]
fn a_transaction_is_carried_out_as_a_whole_or_names_what_has_failed() {
    let server = Server::standalone("");
    let (client, _events) = client(&server, "/");
    let create = |path| Op::Create { path, data: None, acl: OPEN_ACL, mode: CreateMode::Persistent };
    let delete = |path| Op::Delete { path, version: -1 };
    let refused = client.multi(&[create("/a"), delete("/b"), create("/c")]).wait();
    assert_eq!(refused, Err(ClientError::Code { code: ErrorCode::NO_NODE, path: Some("/b".to_owned()) }));
    assert_eq!(client.exists("/a", Watch::No).wait(), Ok(None));
    let set = Op::SetData { path: "/a", data: Some(b"1"), version: 0 };
    let check = Op::Check { path: "/a", version: 1 };
    assert_eq!(client.multi(&[create("/a"), set, check, create("/a/b"), delete("/a/b")]).wait(), Ok(()));
    assert_eq!(client.get_data("/a", Watch::No).wait().expect("data").0.as_deref(), Some(&b"1"[..]));
}
