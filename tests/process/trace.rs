//! `zkd trace`, and text from clients in the log.

use std::io::{BufRead, BufReader, Lines, Read};
use std::process::{Child, ChildStderr, ChildStdout, Stdio};

use serde_json::Value;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OPEN_ACL, OpCode};

use crate::support::{
    ADMIN_SERVER, Client, Ensemble, OPEN_ADMIN_SERVER, Server, admin_address, ask_admin, command, eventually, zkd,
};

const EPHEMERAL_SEQUENTIAL: i32 = 3;

/// A running `zkd trace`.
struct Trace {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
    said: BufReader<ChildStderr>,
}

impl Trace {
    /// Returns when this many members are tracing.
    fn start(server: &Server, members: usize, arguments: &[&str]) -> Self {
        let mut command = command(&["trace", "--server", &server.client_address().to_string()]);
        let mut process = command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("runs");
        let lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let said = BufReader::new(process.stderr.take().expect("a pipe"));
        let mut trace = Self { process, lines, said };
        for _ in 0..members {
            let mut line = String::new();
            trace.said.read_line(&mut line).expect("text");
            assert!(line.contains(" is tracing "), "{line}");
        }
        trace
    }

    fn line(&mut self) -> String {
        self.lines.next().expect("one more line").expect("text")
    }

    fn event(&mut self) -> Value {
        serde_json::from_str(&self.line()).expect("JSON")
    }

    /// The next event as `MEMBER WITHIN OPERATION PATH RESULT BYTES`.
    fn brief(&mut self) -> String {
        let event = self.event();
        let fields = ["member", "within", "operation", "path", "result", "bytes"].map(|name| event[name].to_string());
        fields.join(" ").replace('"', "").replace("null", "-")
    }

    /// Waits for its end, and returns what else it has printed to standard error.
    fn end(mut self) -> String {
        let mut said = String::new();
        self.said.read_to_string(&mut said).expect("text");
        assert!(self.process.wait().expect("a child").success(), "{said}");
        assert_eq!(self.lines.next().map(Result::ok), None);
        said
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        let _has_ended = (self.process.kill(), self.process.wait());
    }
}

fn read_body(path: &str, watch: bool) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.boolean(watch);
    body
}

fn delete_body(path: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.int(-1);
    body
}

fn multi(client: &mut Client, op: OpCode, parts: &[(OpCode, Vec<u8>)]) {
    let mut body = Vec::new();
    for (op, part) in parts {
        MultiHeader { op: *op, done: false, error: -1 }.encode(&mut body);
        body.extend_from_slice(part);
    }
    MultiHeader::END.encode(&mut body);
    client.request(op, &body).expect("results");
}

#[test]
fn the_clients_of_all_members_appear_in_one_stream() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let (mut writer, mut reader) = (ensemble[Sid(1)].connect(), ensemble[Sid(2)].connect());
    writer.auth("digest", "ann:password").expect("logged in");
    let address = ensemble[Sid(3)].client_address().to_string();
    eventually("the admin servers are known", || {
        zkd(&["trace", "/", "--server", &address, "--duration", "1ms"]).status.success().then_some(())
    });
    let mut trace = Trace::start(&ensemble[Sid(3)], 3, &["/app", "--json", "--limit", "11"]);

    writer.create("/apple", "").expect("created");
    writer.create("/app", "secret").expect("created");
    let event = trace.event();
    assert_eq!((&event["kind"], &event["user"]), (&"write".into(), &"digest:ann".into()), "{event}");
    assert_eq!((&event["session"], &event["bytes"]), (&writer.session.to_string().into(), &6.into()));
    assert!(!event.to_string().contains("secret") && event["client"].is_string(), "{event}");

    reader.sync().expect("synced");
    reader.request(OpCode::GET_CHILDREN, &read_body("/app", true)).expect("children");
    assert_eq!(trace.brief(), "2 - getChildren /app Ok 0");
    let lock = writer.create_with("/app/lock-", "", EPHEMERAL_SEQUENTIAL, OPEN_ACL).expect("created");
    let mut both = [trace.brief(), trace.brief()];
    both.sort();
    assert_eq!(both, [format!("1 - create {lock} Ok 0"), "2 - NodeChildrenChanged /app - -".to_owned()]);

    let reads = ["/app", "/apple", "/app/none"].map(|path| (OpCode::GET_DATA, read_body(path, false)));
    multi(&mut reader, OpCode::MULTI_READ, &reads);
    assert_eq!(
        [trace.brief(), trace.brief()],
        ["2 multiRead getData /app Ok 6", "2 multiRead getData /app/none NoNode -"]
    );
    multi(&mut reader, OpCode::MULTI, &[&*lock, "/app/none", "/app"].map(|path| (OpCode::DELETE, delete_body(path))));
    assert_eq!(trace.brief(), format!("2 multi delete {lock} RolledBack -"));
    assert_eq!(
        [trace.brief(), trace.brief()],
        ["2 multi delete /app/none NoNode -", "2 multi delete /app RolledBack -"]
    );

    writer.close().expect("closed");
    assert_eq!(trace.brief(), format!("{} sessionEnd delete {lock} Ok -", ensemble.leader().0));
    assert_eq!(reader.set("/app/none", "x").err(), Some(ErrorCode::NO_NODE));
    assert_eq!(trace.brief(), "2 - setData /app/none NoNode 1");
    let said = trace.end();
    let busiest = said.lines().nth(3).unwrap_or_default();
    assert!(
        said.contains("at its --limit") && busiest.starts_with('8') && busiest.contains(&reader.session.to_string()),
        "{said}"
    );
}

#[test]
fn events_above_the_rate_are_dropped_and_counted() {
    let server = Server::standalone(ADMIN_SERVER);
    let mut client = server.connect();
    let mut trace = Trace::start(&server, 1, &["/", "--json", "--rate", "5", "--only", "read"]);
    client.create("/a", "").expect("created");
    multi(&mut client, OpCode::MULTI_READ, &vec![(OpCode::GET_DATA, read_body("/a", false)); 1000]);
    let (mut shown, mut dropped) = (0, 0);
    while shown + dropped < 1000 {
        match trace.event() {
            event if event["kind"] == "read" => shown += 1,
            event => dropped += event["count"].as_u64().expect("only reads and drops"),
        }
    }
    assert!((5..100).contains(&shown) && shown + dropped == 1000, "{shown} and {dropped}");
}

#[test]
fn traces_are_limited_and_end_with_their_callers() {
    let server = Server::standalone(OPEN_ADMIN_SERVER);
    let status = |query: &str| ask_admin(admin_address(&server), "GET", &format!("trace?{query}"), "", b"").status;
    for invalid in ["", "path=a", "path=/&rate=5001", "path=/&duration_ms=3600001", "path=/&only=x", "path=/&session=z"]
    {
        assert_eq!(status(invalid), 400, "{invalid}");
    }
    let mut traces: Vec<_> = (0..4).map(|_| Trace::start(&server, 1, &["/", "--duration", "1h"])).collect();
    assert_eq!(status("path=/&duration_ms=1"), 409);
    traces.pop();
    eventually("the server ends the trace", || (status("path=/&duration_ms=1") == 200).then_some(()));
}

#[test]
fn text_from_clients_is_escaped_in_traces_and_in_the_log() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}audit.enable=true\n"));
    let mut trace = Trace::start(&server, 1, &["/", "--limit", "1"]);
    let mut client = server.connect();
    client.auth("digest", "a\u{202e}b:password").expect("logged in");
    assert_eq!(client.get("/x\n\u{1b}[2J").err(), Some(ErrorCode::NO_NODE));
    assert!(trace.line().starts_with("TIME "));
    let line = trace.line();
    assert!(line.contains("digest:a\\u{202e}b") && line.ends_with("/x\\n\\u{1b}[2J"), "{line}");
    assert!(trace.end().contains("digest:a\\u{202e}b"));

    client.create("/\u{200b}", "").expect("created");
    let log = server.log();
    assert!(log.contains("\toperation=create\tznode=/") && !log.contains(['\u{202e}', '\u{200b}']), "{log}");
}
