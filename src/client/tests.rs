//! The client against servers that misbehave. `tests/process/client_library.rs` has those that behave.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{
    ConnectResponse, OpCode, PASSWORD_LENGTH, ReplyHeader, Stat, end_frame, start_frame, start_reply,
};

use super::*;

pub(crate) fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").expect("a port")
}

pub(crate) fn options(servers: &[&TcpListener]) -> Options {
    let servers = servers.iter().map(|server| server.local_addr().expect("bound").to_string()).collect::<Vec<_>>();
    Options { session_timeout: Duration::from_secs(20), ..Options::new(servers.join(",").parse().expect("valid")) }
}

/// A client, and the states that it reports.
pub(crate) fn start(options: Options) -> (Client, Receiver<KeeperState>) {
    let (events, states) = channel();
    let client = Client::start(options, move |event| {
        // The test may have ended.
        let _ = events.send(event.state);
    });
    (client.expect("a thread"), states)
}

fn read_frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a length");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("a frame");
    frame
}

/// Accepts a client and opens its session. A timeout of 0 refuses it.
pub(crate) fn accept(listener: &TcpListener, timeout_ms: i32) -> TcpStream {
    let (mut stream, _) = listener.accept().expect("a client");
    read_frame(&mut stream);
    let mut reply = Vec::new();
    let frame = start_frame(&mut reply);
    let session = SessionId(i64::from(timeout_ms));
    ConnectResponse { timeout_ms, session, password: [7; PASSWORD_LENGTH], read_only: Some(false) }.encode(&mut reply);
    end_frame(&mut reply, frame);
    stream.write_all(&reply).expect("sent");
    stream
}

/// Reads one request and answers it with success. If the test has been slow, pings come first.
fn answer(stream: &mut TcpStream) {
    let mut xids = std::iter::repeat_with(|| i32::from_be_bytes(*read_frame(stream).first_chunk().expect("an xid")));
    let xid = xids.find(|xid| *xid != ReplyHeader::PING_XID).expect("a request");
    let mut reply = Vec::new();
    let frame = start_reply(&mut reply, ReplyHeader { xid, zxid: Zxid(5), error: ErrorCode::OK });
    reply.long(17);
    end_frame(&mut reply, frame);
    stream.write_all(&reply).expect("sent");
}

fn code(pending: Pending<()>) -> ErrorCode {
    match pending.wait() {
        Ok(()) => ErrorCode::OK,
        Err(ClientError::Code { code, .. }) => code,
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn malformed_replies_break_the_connection_and_not_the_session() {
    let listener = listen();
    let (client, _) = start(options(&[&listener]));
    let malformed: [&[u8]; 4] = [
        // A negative length.
        b"\xff\xff\xff\xff",
        // Too short for a header.
        b"\0\0\0\x02ab",
        // Another request's response.
        b"\0\0\0\x10\0\0\x77\x77\0\0\0\0\0\0\0\0\0\0\0\0",
        // An event of no type.
        b"\0\0\0\x1d\xff\xff\xff\xff\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x63\0\0\0\x03\0\0\0\x01/",
    ];
    for bytes in malformed {
        let pending = client.sync("/");
        let mut stream = accept(&listener, 20_000);
        read_frame(&mut stream);
        stream.write_all(bytes).expect("sent");
        assert_eq!(code(pending), ErrorCode::CONNECTION_LOSS, "{bytes:x?}");
    }
    let pending = client.sync("/");
    answer(&mut accept(&listener, 20_000));
    assert_eq!(code(pending), ErrorCode::OK);
}

#[test]
fn a_request_waits_until_all_servers_were_tried() {
    let (good, gone) = (listen(), listen());
    let options = options(&[&gone, &good]);
    drop(gone);
    let (client, _) = start(options);
    let pending = client.sync("/");
    answer(&mut accept(&good, 20_000));
    assert_eq!(code(pending), ErrorCode::OK);
    drop(good);
}

#[test]
fn requests_fail_when_no_server_can_be_reached() {
    let gone = listen();
    let options = options(&[&gone]);
    drop(gone);
    let (client, _) = start(options);
    let pending = [client.sync("/"), client.sync("/")];
    assert_eq!(pending.map(code), [ErrorCode::CONNECTION_LOSS; 2]);
    assert_eq!(client.state(), SessionState::Connecting);
}

#[test]
fn a_session_that_no_server_knows_has_expired() {
    let listener = listen();
    let (client, states) = start(options(&[&listener]));
    let pending = client.sync("/");
    drop(accept(&listener, 0));
    assert_eq!(code(pending), ErrorCode::SESSION_EXPIRED);
    assert_eq!(states.recv(), Ok(KeeperState::Expired));
    assert_eq!((client.state(), code(client.sync("/"))), (SessionState::Closed, ErrorCode::SESSION_EXPIRED));
}

#[test]
fn an_idle_client_pings() {
    // A client whose thread gets no CPU for a third of its timeout rightly gives up the connection instead.
    let first_frame = |timeout_ms| {
        let listener = listen();
        let (_client, _) = start(options(&[&listener]));
        let mut stream = accept(&listener, timeout_ms);
        (stream.peek(&mut [0]).ok()? > 0).then(|| read_frame(&mut stream))
    };
    let ping = [60, 600, 20_000].into_iter().find_map(first_frame).expect("a frame");
    assert_eq!(ping, [ReplyHeader::PING_XID.to_be_bytes(), OpCode::PING.0.to_be_bytes()].concat());
}

#[test]
fn close_waits_until_the_server_has_ended_the_session() {
    let listener = listen();
    let (client, states) = start(options(&[&listener]));
    thread::scope(|scope| {
        let closing = scope.spawn(|| {
            assert!(client.wait_until_connected());
            client.close();
            client.state()
        });
        answer(&mut accept(&listener, 20_000));
        assert_eq!(closing.join().expect("closed"), SessionState::Closed);
    });
    assert_eq!(states.try_iter().collect::<Vec<_>>(), [KeeperState::SyncConnected, KeeperState::Closed]);
    assert_eq!(code(client.sync("/")), ErrorCode::SESSION_EXPIRED);
}

#[test]
fn a_late_answer_fails_all_requests_and_the_session_goes_on() {
    let listener = listen();
    let (client, states) = start(Options { request_timeout: Some(Duration::from_millis(50)), ..options(&[&listener]) });
    let silent = accept(&listener, 20_000);
    assert!(client.wait_until_connected());
    let pending = [client.sync("/"), client.sync("/")];
    assert_eq!(pending.map(code), [ErrorCode::REQUEST_TIMEOUT, ErrorCode::CONNECTION_LOSS]);
    drop(silent);
    let _stream = accept(&listener, 20_000);
    let expected = [KeeperState::SyncConnected, KeeperState::Disconnected, KeeperState::SyncConnected];
    assert_eq!(states.iter().take(3).collect::<Vec<_>>(), expected);
}

#[test]
fn invalid_requests_are_refused_before_they_are_sent() {
    let listener = listen();
    let (client, _) = start(options(&[&listener]));
    assert_eq!(client.sync("a").wait(), Err(ClientError::InvalidPath(InvalidPath::Relative)));
    let no_acl = client.create_with_acl("/a", None, &[], CreateMode::Persistent).wait();
    assert!(no_acl.expect_err("refused").is(ErrorCode::INVALID_ACL));
}

#[test]
fn a_list_of_children_may_be_longer_than_any_request() {
    let listener = listen();
    let (client, _) = start(options(&[&listener]));
    let children = client.get_children("/leak", Watch::No);
    let mut stream = accept(&listener, 20_000);
    let xid = i32::from_be_bytes(*read_frame(&mut stream).first_chunk().expect("an xid"));
    let name = "n".repeat(1 << 20);
    let count = session::REQUEST_BYTES_MAX / name.len() + 1;
    let mut reply = Vec::new();
    let frame = start_reply(&mut reply, ReplyHeader { xid, zxid: Zxid(5), error: ErrorCode::OK });
    reply.int(count as i32);
    (0..count).for_each(|_| reply.ustring(&name));
    Stat::default().encode(&mut reply);
    end_frame(&mut reply, frame);
    stream.write_all(&reply).expect("sent");
    assert_eq!(children.wait().expect("listed").0.len(), count);

    let next = client.sync("/");
    answer(&mut stream);
    assert_eq!(code(next), ErrorCode::OK);
}

#[test]
fn a_walk_asks_for_all_children_before_the_first_is_answered() {
    const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
    let listener = listen();
    let (client, _) = start(options(&[&listener]));
    let walk = thread::spawn(move || tree::list_tree(&client, "/t"));
    let mut stream = accept(&listener, 20_000);
    // Each step waits for all of its requests, so a walk that waits for one response at a time would time out.
    let steps: [(usize, Option<&[&str]>); 3] = [(1, None), (1, Some(&NAMES)), (NAMES.len(), None)];
    for (count, names) in steps {
        let requests: Vec<_> = (0..count).map(|_| read_frame(&mut stream)).collect();
        for request in requests {
            let xid = i32::from_be_bytes(*request.first_chunk().expect("an xid"));
            assert!(xid > 0, "the client pings, because it waits");
            let mut reply = Vec::new();
            let frame = start_reply(&mut reply, ReplyHeader { xid, zxid: Zxid(5), error: ErrorCode::OK });
            if let Some(names) = names {
                reply.int(names.len() as i32);
                names.iter().for_each(|name| reply.ustring(name));
            }
            Stat::default().encode(&mut reply);
            end_frame(&mut reply, frame);
            stream.write_all(&reply).expect("sent");
        }
    }
    assert_eq!(walk.join().expect("no panic").expect("listed"), ["/t", "/t/a", "/t/b", "/t/c", "/t/d", "/t/e"]);
}
