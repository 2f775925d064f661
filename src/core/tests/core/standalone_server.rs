//! A standalone server without sockets, disks and clocks: which answers a client gets, and in which order.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Wake, Waker};

use zkd_core::database::pipeline::{ConnectionPhase, DatabaseBuilder, SessionRequest, disconnect};
use zkd_core::database::storage::Durable;
use zkd_core::database::storage::snapshot_body::{BodyProgress, SnapshotBodyReader};
use zkd_core::database::tree::{TreeOptions, WalkProgress};
use zkd_core::replication::peer::{Input, StateMachine};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OPEN_ACL, OpCode, ReplyHeader};
use zkd_core::wire::txn::{LogEntry, Txn};

use crate::support::standalone::{Client, Server, create, data, get, set};

/// A server with one client and one znode.
fn with_znode() -> (Server, Client) {
    let mut server = Server::new();
    let mut client = server.connect();
    client.write(&mut server, OpCode::CREATE, &create("/z", 0));
    server.flush();
    client.frames();
    (server, client)
}

#[test]
fn a_write_is_answered_only_after_the_log_is_flushed() {
    let (mut server, mut client) = with_znode();
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "1"));
    assert!(client.frames().is_empty());
    server.flush();
    assert_eq!(client.frames().len(), 1);
}

struct Awake(AtomicBool);

impl Wake for Awake {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn an_unknown_request_closes_the_connection_after_earlier_writes_are_answered() {
    let (mut server, mut client) = with_znode();
    let awake = Arc::new(Awake(AtomicBool::new(false)));
    client.connection.lock().set_waker(&Waker::from(Arc::clone(&awake)));
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "1"));
    assert!(client.send(&server, OpCode(999), &[]).is_none());
    assert!(client.frames().is_empty());
    server.flush();
    let errors: Vec<_> = client.frames().iter().map(|frame| frame.1).collect();
    assert_eq!(errors, [ErrorCode::OK, ErrorCode::UNIMPLEMENTED]);
    assert_eq!(client.connection.lock().phase(), ConnectionPhase::Closing);
    assert!(awake.0.load(Relaxed), "the connection was not woken to send the answers");
}

#[test]
fn a_read_between_writes_sees_exactly_the_writes_sent_before_it() {
    let (mut server, mut client) = with_znode();
    for value in ["1", "2", "3"] {
        client.write(&mut server, OpCode::SET_DATA, &set("/z", value));
        assert!(client.send(&server, OpCode::GET_DATA, &get("/z", false)).is_none());
    }
    server.flush();
    let frames = client.frames();
    let order: Vec<_> = frames.iter().map(|frame| frame.0).collect();
    assert_eq!(order, [2, 3, 4, 5, 6, 7], "answers come in the order of requests");
    assert_eq!([data(&frames[1]), data(&frames[3]), data(&frames[5])], ["1", "2", "3"]);
}

#[test]
fn a_read_does_not_wait_for_writes_of_other_clients() {
    let (mut server, mut client) = with_znode();
    let mut other = server.connect();
    other.frames_of_connect();
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "1"));
    assert!(other.send(&server, OpCode::GET_DATA, &get("/z", false)).is_none());
    assert_eq!(data(&other.frames()[0]), "0");
}

#[test]
fn a_watch_event_comes_before_the_answer_to_the_write_that_caused_it() {
    let (mut server, mut client) = with_znode();
    client.send(&server, OpCode::GET_DATA, &get("/z", true));
    client.frames();
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "1"));
    server.flush();
    let xids: Vec<_> = client.frames().iter().map(|frame| frame.0).collect();
    assert_eq!(xids, [ReplyHeader::NOTIFICATION_XID, 3]);
}

#[test]
fn an_ephemeral_is_deleted_when_its_session_expires_not_when_its_connection_closes() {
    let (mut server, mut client) = with_znode();
    client.write(&mut server, OpCode::CREATE, &create("/e", 1));
    server.flush();
    disconnect(&server.database.read(), &client.connection);
    server.give(Input::Disconnected(client.connection.id));
    assert!(server.database.read().tree().find("/e").is_some());
    while let Some(due) = server.peer.next_deadline().filter(|due| *due < Instant::from_millis(6000)) {
        server.now.instant = due;
        server.give(Input::Tick);
    }
    server.now.instant = Instant::from_millis(5999);
    server.give(Input::Tick);
    assert!(!server.has_unflushed(), "the deadline is rounded up to the next tick");
    server.now.instant = Instant::from_millis(6000);
    server.give(Input::Tick);
    server.flush();
    assert!(server.database.read().tree().find("/e").is_none());
}

/// The clock may have been set back, or the machine may have none. Passwords are derived from session ids, so a
/// client with the password of an ended session could use a new one.
#[test]
fn a_server_that_restarts_at_the_same_clock_time_issues_new_session_ids() {
    let sessions = |seed| {
        let mut server = Server::with(|rules| rules.seed = seed);
        [server.connect().session(), server.connect().session()]
    };
    let (before, after) = (sessions(1), sessions(2));
    assert!(before.iter().all(|id| !after.contains(id)), "{before:?} {after:?}");
    assert!(before.iter().chain(&after).all(|id| id.is_from(zkd_core::wire::ids::Sid(1))));
}

#[test]
fn a_wrong_password_also_closes_the_live_connection_of_the_session() {
    let (mut server, client) = with_znode();
    let session = client.session();
    let request = SessionRequest { session, password: vec![7; 16], timeout_ms: 4000, read_only: Some(false) };
    let thief = server.greet(request);
    assert_eq!(thief.connection.lock().phase(), ConnectionPhase::Closing);
    assert_eq!(client.connection.lock().phase(), ConnectionPhase::Closing);
    let password = zkd_core::database::session::password(session).to_vec();
    let owner = server.greet(SessionRequest { session, password, timeout_ms: 4000, read_only: Some(false) });
    assert_eq!(owner.connection.lock().phase(), ConnectionPhase::Open);
}

#[test]
fn a_late_write_on_the_old_connection_of_a_moved_session_is_refused() {
    let (mut server, mut client) = with_znode();
    let late = client.send(&server, OpCode::SET_DATA, &set("/z", "late")).expect("a write");
    let password = zkd_core::database::session::password(client.session()).to_vec();
    let session = client.session();
    server.greet(SessionRequest { session, password, timeout_ms: 4000, read_only: Some(false) });
    server.give(late);
    server.flush();
    let database = server.database.read();
    assert_eq!(database.tree().find("/z").and_then(zkd_core::database::tree::ZnodeRef::data), Some(&b"0"[..]));
}

#[test]
fn a_late_write_on_an_old_connection_is_refused_even_after_the_new_one_is_closed() {
    let (mut server, mut client) = with_znode();
    let late = client.send(&server, OpCode::SET_DATA, &set("/z", "late")).expect("a write");
    let session = client.session();
    let password = zkd_core::database::session::password(session).to_vec();
    let moved = server.greet(SessionRequest { session, password, timeout_ms: 4000, read_only: Some(false) });
    disconnect(&server.database.read(), &moved.connection);
    server.give(Input::Disconnected(moved.connection.id));
    server.give(late);
    server.flush();
    let database = server.database.read();
    assert_eq!(database.tree().find("/z").and_then(zkd_core::database::tree::ZnodeRef::data), Some(&b"0"[..]));
}

#[test]
fn with_a_full_disk_no_session_expires_and_the_server_can_stop() {
    let (mut server, mut client) = with_znode();
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "taken"));
    server.give(Input::DiskFull { is_full: true });
    assert_eq!(server.peer.next_deadline(), None, "nothing can expire, so nothing is due");
    server.now.instant = Instant::from_millis(60_000);
    server.give(Input::Tick);
    assert_eq!(server.peer.sessions().map(zkd_core::database::session::Sessions::len), Some(1));
    assert!(server.peer.is_idle(server.now), "a stopping server does not wait for disk space");
    server.give(Input::DiskFull { is_full: false });
    assert!(server.peer.next_deadline().is_some());
}

#[test]
fn a_stopping_server_answers_accepted_writes_and_accepts_no_more() {
    let (mut server, mut client) = with_znode();
    let mut late = server.connect();
    late.frames_of_connect();
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "1"));
    server.give(Input::Stop);
    late.write(&mut server, OpCode::SET_DATA, &set("/z", "late"));
    assert!(!server.peer.is_idle(server.now));
    server.flush();
    assert!(server.peer.is_idle(server.now));
    assert_eq!((client.frames().len(), late.frames().len()), (1, 0));
}

#[test]
fn a_restored_database_is_on_disk_before_clients_are_served() {
    let (mut server, mut client) = with_znode();
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "in flight"));
    server.give(Input::Restore(Box::new(DatabaseBuilder::new(TreeOptions::default()))));
    assert_eq!(client.connection.lock().phase(), ConnectionPhase::Closing, "no client sees both databases");
    assert_eq!((server.peer.restoring(), server.snapshots), (true, 0), "what was logged comes first");
    server.flush();
    let before = server.database.read().last_zxid();
    assert_eq!((server.peer.restoring(), server.snapshots), (true, 1));
    assert_eq!(server.peer.next_deadline(), None, "only the disk can go on");
    assert_eq!(server.connect().connection.lock().phase(), ConnectionPhase::Closing);
    server.finish_snapshot();
    assert!(!server.peer.restoring());
    let mut client = server.connect();
    client.frames_of_connect();
    client.send(&server, OpCode::GET_DATA, &get("/z", false));
    assert_eq!(client.frames()[0].1, ErrorCode::NO_NODE);
    assert!(server.database.read().last_zxid() > before, "its log goes on where the old one ended");
}

#[test]
fn a_requested_snapshot_has_the_last_zxid_and_runs_alone() {
    let (mut server, _client) = with_znode();
    let start = server.peer.begin_snapshot().expect("nothing else is under way");
    assert_eq!(start.zxid, server.database.read().last_zxid());
    assert!(server.peer.begin_snapshot().is_none(), "one at a time");
    server.give(Input::SnapshotWritten { snapshot: start.snapshot, durable: Some(Durable::after_flush(start.zxid)) });
    assert!(server.peer.begin_snapshot().is_some());
}

/// Until this snapshot, only the log has the replayed txns.
#[test]
fn a_server_that_replayed_txns_takes_a_snapshot_without_waiting_for_a_write() {
    for (replayed, snapshots) in [(0, 0), (1, 1)] {
        let mut server = Server::after_replay(replayed, |_| ());
        server.give(Input::Tick);
        assert_eq!(server.snapshots, snapshots, "{replayed} txns replayed");
    }
}

#[test]
fn a_snapshot_begins_after_snap_count_txns_and_only_one_at_a_time() {
    let mut server = Server::with_snapshots_every(20);
    let mut client = server.connect();
    for number in 0..100 {
        client.write(&mut server, OpCode::CREATE, &create(&format!("/n{number}"), 0));
        server.flush();
    }
    assert_eq!(server.snapshots, 1, "another one begins only when this one has ended");
    server.finish_snapshot();
    client.write(&mut server, OpCode::CREATE, &create("/more", 0));
    server.flush();
    assert_eq!(server.snapshots, 2);
}

#[test]
fn a_request_that_was_throttled_for_too_long_is_refused_in_order() {
    let (mut server, mut client) = with_znode();
    server.reload(|settings| settings.throttle.op_wait_max_ms = Some(10));
    let late = |client: &mut Client, server: &Server, op, body: &[u8]| client.send_late(server, (op, body), Millis(11));
    assert!(client.send_late(&server, (OpCode::GET_DATA, &get("/z", false)), Millis(10)).is_none());
    client.write(&mut server, OpCode::SET_DATA, &set("/z", "1"));
    assert!(
        late(&mut client, &server, OpCode::SET_DATA, &set("/z", "2")).is_none(),
        "the request is refused without asking the server"
    );
    assert!(late(&mut client, &server, OpCode::GET_DATA, &get("/z", false)).is_none());
    assert!(late(&mut client, &server, OpCode::PING, &[]).is_none());
    assert!(late(&mut client, &server, OpCode::CLOSE_SESSION, &[]).is_some(), "a session may always end");
    assert_eq!(client.frames().len(), 1, "the others wait for the write before them");
    server.flush();
    let codes: Vec<_> = client.frames().iter().map(|(_, error, _)| *error).collect();
    assert_eq!(codes, [ErrorCode::OK, ErrorCode::THROTTLED_OP, ErrorCode::THROTTLED_OP, ErrorCode::OK]);
    assert_eq!(client.connection.statistics().throttled_ops.load(Relaxed), 2);
}

#[test]
fn an_early_acl_check_refuses_forbidden_writes_and_forwards_all_others() {
    let (mut server, mut client) = with_znode();
    let closed = |path: &str, perms: i32| {
        let mut body = Vec::new();
        body.ustring(path);
        body.length(1);
        body.int(perms);
        body.ustring("world");
        body.ustring("anyone");
        body.int(-1);
        body
    };
    client.write(&mut server, OpCode::SET_ACL, &closed("/z", 1));
    server.flush();
    client.frames();
    // The check is for members of an ensemble.
    server.reload(|settings| (settings.eager_acl_check, settings.standalone) = (true, false));
    let mut asked = |op, body: &[u8]| client.send_late(&server, (op, body), Millis::ZERO).is_some();
    assert!(!asked(OpCode::SET_DATA, &set("/z", "1")) && !asked(OpCode::CREATE, &create("/z/below", 0)));
    assert!(!asked(OpCode::SET_ACL, &closed("/z", 31)));
    assert!(!asked(OpCode::CREATE, &[create("/n", 0)[..11].to_vec(), vec![0; 8]].concat()), "an ACL without entries");
    let refused = client.frames();
    let codes: Vec<_> = refused.iter().map(|(_, error, _)| *error).collect();
    assert_eq!(codes, [ErrorCode::NO_AUTH, ErrorCode::NO_AUTH, ErrorCode::NO_AUTH, ErrorCode::INVALID_ACL]);
    let mut asked = |op, body: &[u8]| client.send_late(&server, (op, body), Millis::ZERO).is_some();
    assert!(asked(OpCode::SET_DATA, &set("/missing", "1")) && asked(OpCode::CREATE, &create("/n", 0)));
    assert!(asked(OpCode::DELETE, &[&set("/z", "")[..6], &[0xff; 4]].concat()), "the root's ACL decides");
}

#[test]
fn a_close_session_txn_lists_the_ephemerals_unless_that_is_disabled() {
    for close_session_txn in [true, false] {
        let mut server = Server::with_settings(|settings| settings.close_session_txn = close_session_txn);
        let mut client = server.connect();
        client.write(&mut server, OpCode::CREATE, &create("/e", 1));
        server.flush();
        client.write(&mut server, OpCode::CLOSE_SESSION, &[]);
        let entry = LogEntry::decode(&server.records[0]).expect("a txn");
        let named = close_session_txn.then(|| vec!["/e".into()]);
        assert_eq!(entry.txn, Txn::CloseSession(named));
        let digest = entry.digest.expect("there is one");
        drop(entry);
        server.flush();
        let database = server.database.read();
        assert!(database.tree().find("/e").is_none());
        assert_eq!((database.tree().digest(), database.digests().mismatches), (digest.tree, 0));
    }
}

#[test]
fn closing_a_session_also_deletes_ephemerals_whose_creation_is_in_flight() {
    let mut server = Server::new();
    let (mut client, mut other) = (server.connect(), server.connect());
    for path in ["/kept", "/deleted", "/passed-on"] {
        client.write(&mut server, OpCode::CREATE, &create(path, 1));
    }
    server.flush();
    client.write(&mut server, OpCode::SET_DATA, &set("/kept", "1"));
    for path in ["/deleted", "/passed-on"] {
        client.write(
            &mut server,
            OpCode::DELETE,
            &set(path, "")[..path.len() + 4].iter().copied().chain([0xff; 4]).collect::<Vec<_>>(),
        );
    }
    other.write(&mut server, OpCode::CREATE, &create("/passed-on", 1));
    client.write(&mut server, OpCode::CREATE, &create("/new", 1));
    client.write(&mut server, OpCode::CREATE, &create("/not-mine", 0));
    client.write(&mut server, OpCode::CLOSE_SESSION, &[]);
    let entry = LogEntry::decode(server.records.last().expect("the end")).expect("a txn");
    assert_eq!(entry.txn, Txn::CloseSession(Some(vec!["/kept".into(), "/new".into()])));
    drop(entry);
    server.flush();
    let database = server.database.read();
    let left =
        ["/kept", "/deleted", "/passed-on", "/new", "/not-mine"].map(|path| database.tree().find(path).is_some());
    assert_eq!(left, [false, false, true, false, true]);
    assert_eq!(database.digests().mismatches, 0);
}

#[test]
fn a_parent_can_be_deleted_while_the_end_of_its_childs_session_is_in_flight() {
    let (mut server, mut other) = with_znode();
    let mut owner = server.connect();
    owner.write(&mut server, OpCode::CREATE, &create("/z/ephemeral", 1));
    server.flush();
    let mut delete = Vec::new();
    delete.ustring("/z");
    delete.int(-1);

    other.write(&mut server, OpCode::DELETE, &delete);
    owner.write(&mut server, OpCode::CLOSE_SESSION, &[]);
    other.write(&mut server, OpCode::DELETE, &delete);
    server.flush();
    let codes: Vec<_> = other.frames().iter().map(|(_, error, _)| *error).collect();
    assert_eq!(codes, [ErrorCode::NOT_EMPTY, ErrorCode::OK]);
}

#[test]
fn the_same_inputs_give_the_same_answers_and_the_same_digest() {
    let run = || {
        let mut server = Server::new();
        let mut client = server.connect();
        for number in 0..50 {
            client.write(&mut server, OpCode::CREATE, &create(&format!("/n{}", number % 30), number % 4));
            server.flush();
        }
        (client.connection.lock().take_out(), server.database.read().tree().digest())
    };
    assert_eq!(run(), run());
}

/// A random write to one of a few znodes, so that many writes in flight concern the same znode.
fn some_write(random: &mut fastrand::Rng) -> (OpCode, Vec<u8>) {
    let path = format!("/d{}", random.u8(0..3));
    let path = if random.bool() { path } else { format!("{path}/n{}", random.u8(0..4)) };
    let mut body = Vec::new();
    match random.u8(0..6) {
        0 | 1 => return (OpCode::CREATE, create(&path, 0)),
        2 => {
            body.ustring(&path);
            body.extend_from_slice(OPEN_ACL.as_bytes());
            body.int(-1);
            return (OpCode::SET_ACL, body);
        }
        3 => {
            body.ustring(&path);
            body.int(-1);
            return (OpCode::DELETE, body);
        }
        4 => return (OpCode::SET_DATA, set(&path, &random.u64(..).to_string())),
        _ => {}
    }
    for part in [create("/d0/multi", 0), create(&path, 0)] {
        MultiHeader { op: OpCode::CREATE, done: false, error: -1 }.encode(&mut body);
        body.extend(part);
    }
    MultiHeader::END.encode(&mut body);
    (OpCode::MULTI, body)
}

/// The digest of the database, calculated from the content of a snapshot.
fn digest_from_scratch(server: &Server) -> Option<u64> {
    let mut database = server.database.write();
    let mut body = Vec::new();
    let number = database.begin_snapshot(&mut body).expect("no other snapshot is under way");
    assert_eq!(database.continue_snapshot(number, usize::MAX, &mut body), WalkProgress::Done);
    database.end_snapshot(number);
    let mut load = DatabaseBuilder::new(TreeOptions::default());
    assert_eq!(SnapshotBodyReader::new().read(&body, &mut load), Ok((body.len(), BodyProgress::Done)));
    load.snapshot_loaded(database.last_zxid());
    load.digest()
}

#[test]
fn the_digest_in_a_txn_equals_that_of_the_tree_whatever_is_in_flight() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut server, mut client) = with_znode();
        for _ in 0..60 {
            for _ in 0..random.u8(1..6) {
                let (op, body) = some_write(&mut random);
                client.write(&mut server, op, &body);
            }
            server.flush();
            let database = server.database.read();
            assert_eq!(database.digests().mismatches, 0, "seed {seed}");
            let digest = database.tree().digest();
            drop(database);
            assert_eq!(digest_from_scratch(&server), Some(digest), "seed {seed}");
        }
        let answers = client.frames();
        let done = answers.iter().filter(|answer| answer.1 == ErrorCode::OK).count();
        assert!(done * 4 > answers.len() && done < answers.len(), "{done} of {} were done", answers.len());
    }
}

#[test]
fn a_missing_txn_is_detected_by_the_digest_of_the_next_one() {
    let (mut server, mut client) = with_znode();
    let mut records = Vec::new();
    for value in ["1", "2", "3", "4"] {
        client.write(&mut server, OpCode::SET_DATA, &set("/z", value));
        client.write(&mut server, OpCode::CREATE, &create(&format!("/z/{value}"), 0));
        records.append(&mut server.records);
        server.flush();
    }
    for skipped in 0..=records.len() {
        let mut other = Server::new();
        let mut client = other.connect();
        client.write(&mut other, OpCode::CREATE, &create("/z", 0));
        other.flush();
        let mut database = other.database.write();
        for (at, record) in records.iter().enumerate().filter(|(at, _)| *at != skipped) {
            database.apply(&LogEntry::decode(record).expect("a txn"), &mut Vec::new());
            let found = database.digests().mismatches > 0;
            assert_eq!(found, at > skipped, "txn {at} without {skipped}");
        }
    }
}

/// A `setWatches` request for one path, with a data, an exist and a child watch.
fn set_watches(path: &str) -> Vec<u8> {
    let mut body = 0_i64.to_be_bytes().to_vec();
    for _ in 0..3 {
        body.length(1);
        body.ustring(path);
    }
    body
}

#[test]
fn set_watches_sends_no_events_for_znodes_that_the_client_may_not_read() {
    let (mut server, mut client) = with_znode();
    let events = |server: &Server, client: &mut Client, path| {
        assert!(client.send(server, OpCode::SET_WATCHES, &set_watches(path)).is_none());
        client.frames().iter().filter(|(xid, ..)| *xid == -1).count()
    };
    assert_eq!(events(&server, &mut client, "/z"), 3, "changed, created, other children");
    assert_eq!(events(&server, &mut client, "/none"), 2, "deleted, and deleted");
    let mut closed = Vec::new();
    closed.ustring("/z");
    closed.length(1);
    closed.int(2);
    closed.ustring("world");
    closed.ustring("anyone");
    closed.int(-1);
    client.write(&mut server, OpCode::SET_ACL, &closed);
    server.flush();
    client.frames();
    assert_eq!(events(&server, &mut client, "/z"), 0, "it may only be written");
}
