//! The code paths of requests, one at a time. `scripts/instructions` counts the processor instructions of each.
//! `cargo test` runs every path a few times, so that all of them keep working.
//!
//! ```text
//! instructions             every path, three times
//! instructions PATH N      one of them, N times
//! ```
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    missing_docs,
    reason = "a program of its own, which says what it does"
)]

#[path = "../support/mod.rs"]
mod support;

use std::hint::black_box;
use std::process::ExitCode;

use bytes::Bytes;
use support::standalone::{Client, Server, create, get, prepare_config};
use zkd_core::database::auth::{AuthConfig, Identity};
use zkd_core::database::pipeline::{FrameArrival, Prepared, Requester, TxnPreparer};
use zkd_core::database::storage::txn_log::put_record;
use zkd_core::replication::peer::Input;
use zkd_core::time::Instant;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{
    ErrorCode, MultiHeader, OPEN_ACL, OpCode, ReplyHeader, Request, RequestHeader, Stat, end_frame, start_reply,
};
use zkd_core::wire::txn::LogEntry;

const KIB: &[u8] = &[b'x'; 1024];
const NOW: FrameArrival = FrameArrival::at(Instant::ORIGIN);

/// The name of a code path, and a function that runs it a number of times.
type Path = (&'static str, fn(u64));

const PATHS: &[Path] = &[
    ("decode", decode),
    ("encode", encode),
    ("prepare", prepare),
    ("apply", apply),
    ("append", append),
    ("get", |times| read(times, false)),
    ("get-confined", |times| read(times, true)),
    ("children-1000", |times| list(times, 1000)),
    ("children-10", |times| list(times, 10)),
    ("set", |times| write(times, 1, OpCode::SET_DATA, &set("/z/0"))),
    ("set-32", |times| write(times, 32, OpCode::SET_DATA, &set("/z/0"))),
    ("multi-10", |times| write(times, 1, OpCode::MULTI, &multi(10))),
    ("create-delete", create_delete),
    ("watch-100", watch),
    ("end-100", |times| end_sessions(times, 100)),
];

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match &words[..] {
        [name, times] => {
            let path = PATHS.iter().find(|(path, _)| path == name);
            let (Some((_, run)), Ok(times)) = (path, times.parse()) else {
                eprintln!(
                    "usage: instructions PATH N, where PATH is one of {:?}",
                    PATHS.iter().map(|(name, _)| *name).collect::<Vec<_>>()
                );
                return ExitCode::FAILURE;
            };
            run(times);
        }
        _ => {
            PATHS.iter().for_each(|(_, run)| run(3));
            println!("{} passed, 0 failed", PATHS.len());
        }
    }
    ExitCode::SUCCESS
}

/// A setData of 1 KiB, whatever the version.
fn set(path: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.buffer(Some(KIB));
    body.int(-1);
    body
}

/// A multi with this many setData parts.
fn multi(parts: usize) -> Vec<u8> {
    let mut body = Vec::new();
    for part in 0..parts {
        MultiHeader { op: OpCode::SET_DATA, done: false, error: -1 }.encode(&mut body);
        body.extend(set(&format!("/z/{part}")));
    }
    MultiHeader::END.encode(&mut body);
    body
}

fn frame(op: OpCode, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    RequestHeader { xid: 1, op }.encode(&mut frame);
    frame.extend_from_slice(body);
    frame
}

/// A server with `/z`, ten znodes of 1 KiB below, and one client.
fn served() -> (Server, Client) {
    let mut server = Server::new();
    let mut client = server.connect();
    client.write(&mut server, OpCode::CREATE, &create("/z", 0));
    for part in 0..10 {
        client.write(&mut server, OpCode::CREATE, &create(&format!("/z/{part}"), 0));
    }
    client.write(&mut server, OpCode::MULTI, &multi(10));
    server.flush();
    client.frames();
    (server, client)
}

/// Removes the answers and returns their length. Their buffer is reused, as on a connection.
fn sent(client: &Client) -> usize {
    let mut state = client.connection.lock();
    let out = state.take_out();
    let bytes = out.len();
    state.recycle(out);
    bytes
}

/// Decodes a create request.
fn decode(times: u64) {
    let mut body = Vec::new();
    body.ustring("/services/payment/instances/worker-0000000017");
    body.buffer(Some(&KIB[..80]));
    body.extend_from_slice(OPEN_ACL.as_bytes());
    body.int(3);
    let frame = frame(OpCode::CREATE, &body);
    for _ in 0..times {
        let (body, header) = RequestHeader::decode(black_box(&frame)).expect("a header");
        black_box(Request::decode(header.op, body).expect("a create"));
    }
}

/// Encodes the answer to a getData of 1 KiB.
fn encode(times: u64) {
    let mut out = Vec::with_capacity(2048);
    let header = ReplyHeader { xid: 1, zxid: Zxid(7), error: ErrorCode::OK };
    for _ in 0..times {
        out.clear();
        let start = start_reply(&mut out, black_box(header));
        out.buffer(Some(black_box(KIB)));
        black_box(Stat::default()).encode(&mut out);
        end_frame(&mut out, start);
    }
    black_box(out);
}

/// Prepares the txn of a setData request.
fn prepare(times: u64) {
    let (server, client) = served();
    let database = server.database.read();
    let mut prepare = preparing(&server);
    let state = client.connection.lock();
    let requester = Requester { session: state.session(), cxid: 1, identities: state.identities(), is_local: false };
    let body = set("/z/0");
    for _ in 0..times {
        match prepare.request(server.now, database.tree(), requester, OpCode::SET_DATA, black_box(&body)) {
            Prepared::Txn { zxid, body, .. } => {
                black_box(body);
                prepare.applied(zxid);
            }
            other => panic!("{other:?}"),
        }
    }
}

fn preparing(server: &Server) -> TxnPreparer {
    let database = server.database.read();
    let rules = prepare_config(AuthConfig::default().into());
    TxnPreparer::new(rules, database.tree(), database.last_zxid())
}

/// Decodes the txn of a setData and applies it to the tree and its digest.
fn apply(times: u64) {
    let (server, client) = served();
    let record = set_record(&server, &client);
    let mut database = server.database.write();
    for _ in 0..times {
        let mut entry = LogEntry::decode(black_box(&record)).expect("a txn");
        // The txn is applied repeatedly, so its digest does not fit.
        entry.digest = None;
        database.apply(&entry, &mut Vec::new());
    }
}

fn set_record(server: &Server, client: &Client) -> Bytes {
    let database = server.database.read();
    let state = client.connection.lock();
    let requester = Requester { session: state.session(), cxid: 1, identities: state.identities(), is_local: false };
    match preparing(server).request(server.now, database.tree(), requester, OpCode::SET_DATA, &set("/z/0")) {
        Prepared::Txn { body, .. } => body,
        other => panic!("{other:?}"),
    }
}

/// Appends a txn of 1 KiB to the log's buffer.
fn append(times: u64) {
    let (server, client) = served();
    let record = set_record(&server, &client);
    let mut out = Vec::with_capacity(64 * 1024);
    for _ in 0..times {
        if out.len() > 62 * 1024 {
            out.clear();
        }
        put_record(&mut out, black_box(&record));
    }
    black_box(out);
}

/// Handles a getData of 1 KiB, from the request's frame to the answer's bytes.
fn read(times: u64, is_confined: bool) {
    let (mut server, client) = served();
    if is_confined {
        let rules = ('a'..='z').map(|name| format!("appRule.{name}=path=/{name} for x509:CN={name}\n"));
        server.confine(&rules.collect::<String>());
        client.connection.secure(vec![Identity::x509("CN=z")]);
    }
    let frame = frame(OpCode::GET_DATA, &get("/z/0", false));
    for _ in 0..times {
        assert!(client.receive(&server, black_box(&frame), NOW).is_none());
        assert!(sent(&client) > KIB.len());
    }
}

/// Handles a getChildren2, from the request's frame to the answer's bytes.
fn list(times: u64, children: usize) {
    let (mut server, mut client) = served();
    client.write(&mut server, OpCode::CREATE, &create("/list", 0));
    for number in 0..children {
        client.write(&mut server, OpCode::CREATE, &create(&format!("/list/member-{number:010}"), 0));
    }
    server.flush();
    sent(&client);
    let frame = frame(OpCode::GET_CHILDREN2, &get("/list", false));
    for _ in 0..times {
        assert!(client.receive(&server, black_box(&frame), NOW).is_none());
        assert!(sent(&client) > children * 20);
    }
}

/// Handles `batch` writes at a time, from the requests' frames to the answers' bytes.
fn write(times: u64, batch: usize, op: OpCode, body: &[u8]) {
    let (mut server, client) = served();
    let frame = frame(op, body);
    for _ in 0..times {
        let asked = (0..batch).filter_map(|_| client.receive(&server, black_box(&frame), NOW));
        let asked = asked.collect();
        server.give(Input::Writes(asked));
        server.flush();
        assert!(sent(&client) >= batch * 80);
    }
}

/// Creates a znode and deletes it.
fn create_delete(times: u64) {
    let (mut server, client) = served();
    let mut delete = Vec::new();
    delete.ustring("/z/new");
    delete.int(-1);
    let frames = [frame(OpCode::CREATE, &create("/z/new", 0)), frame(OpCode::DELETE, &delete)];
    for _ in 0..times {
        for frame in &frames {
            let asked = client.receive(&server, black_box(frame), NOW);
            server.give(Input::Writes(asked.into_iter().collect()));
            server.flush();
            assert!(sent(&client) > 0);
        }
    }
}

/// A hundred clients watch a znode, and get an event when it changes.
fn watch(times: u64) {
    let (mut server, client) = served();
    let watchers: Vec<Client> = (0..100).map(|_| server.connect()).collect();
    let look = frame(OpCode::EXISTS, &get("/z/0", true));
    let change = frame(OpCode::SET_DATA, &set("/z/0"));
    watchers.iter().for_each(|watcher| _ = sent(watcher));
    for _ in 0..times {
        for watcher in &watchers {
            assert!(watcher.receive(&server, black_box(&look), NOW).is_none());
            sent(watcher);
        }
        let asked = client.receive(&server, black_box(&change), NOW);
        server.give(Input::Writes(asked.into_iter().collect()));
        server.flush();
        assert!(watchers.iter().all(|watcher| sent(watcher) > 0));
        sent(&client);
    }
}

/// A session begins, creates this many ephemerals, and ends.
fn end_sessions(times: u64, ephemerals: usize) {
    let (mut server, _) = served();
    let mut body = Vec::new();
    for number in 0..ephemerals {
        MultiHeader { op: OpCode::CREATE, done: false, error: -1 }.encode(&mut body);
        body.extend(create(&format!("/z/member-{number:010}"), 1));
    }
    MultiHeader::END.encode(&mut body);
    for _ in 0..times {
        let mut client = server.connect();
        client.write(&mut server, OpCode::MULTI, &body);
        server.flush();
        assert_eq!(server.database.read().tree().num_ephemerals(), ephemerals);
        client.write(&mut server, OpCode::CLOSE_SESSION, &[]);
        server.flush();
        assert_eq!(server.database.read().tree().num_ephemerals(), 0);
    }
}
