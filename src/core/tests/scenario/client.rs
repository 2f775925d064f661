//! Clients: each keeps one session, sends requests, and prints the answers. Partitions do not affect clients.

use std::collections::VecDeque;

use bytes::{Buf, BytesMut};
use zkd_core::database::session::password;
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::{ConnectionId, SessionId, Zxid};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{
    ConnectRequest, ConnectResponse, ErrorCode, FEATURE_FLAGS_PATH, MultiHeader, OPEN_ACL, OpCode, ReplyHeader,
    RequestHeader,
};

use super::initial_files::zxid;
use super::support::environment::Environment;
use super::world::{Event, Node, World};

/// A client of a scenario. Its name is a letter.
#[derive(Default)]
pub(crate) struct Client {
    pub(crate) server: Node,
    connection: u32,
    open: bool,
    pub(crate) session: SessionId,
    password: [u8; 16],
    timeout_ms: i32,
    silent: bool,
    /// Whether the next response to a ping is printed.
    awaits_ping: bool,
    seen: Zxid,
    xid: i32,
    pending: VecDeque<(i32, String)>,
    input: BytesMut,
}

/// The id that a server has for a connection, made of the client's name and the number of its connection.
fn id_of(name: char, connection: u32) -> ConnectionId {
    ConnectionId(u64::from(u32::from(name)) << 32 | u64::from(connection))
}

fn client_of_id(id: ConnectionId) -> (char, u32) {
    let name = char::from_u32((id.0 >> 32) as u32).expect("a client's name");
    (name, id.0 as u32)
}

fn framed(body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut frame = vec![0; 4];
    body(&mut frame);
    let length = u32::try_from(frame.len() - 4).expect("a short frame");
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame
}

/// Parses a request of a scenario. Returns its opcode and its record.
pub(crate) fn request(words: &[&str]) -> Result<(OpCode, Vec<u8>), String> {
    let mut body = Vec::new();
    let path = |at: usize| words.get(at).copied().ok_or("a path is missing");
    let op = match words[0] {
        op @ ("create" | "create2" | "createIfNotExists") => {
            let flags = i32::from(words.contains(&"ephemeral"));
            let data = words.get(2).filter(|word| **word != "ephemeral").copied().unwrap_or_default();
            body.ustring(path(1)?);
            body.buffer(Some(data.as_bytes()));
            body.extend_from_slice(OPEN_ACL.as_bytes());
            body.int(flags);
            match op {
                "create" => OpCode::CREATE,
                "create2" => OpCode::CREATE2,
                _ => OpCode::CREATE_IF_NOT_EXISTS,
            }
        }
        "set" => {
            body.ustring(path(1)?);
            body.buffer(Some(words.get(2).copied().unwrap_or_default().as_bytes()));
            body.int(-1);
            OpCode::SET_DATA
        }
        "delete" => {
            body.ustring(path(1)?);
            body.int(-1);
            OpCode::DELETE
        }
        op @ ("get" | "exists" | "children") => {
            body.ustring(path(1)?);
            body.boolean(words.contains(&"watch"));
            match op {
                "get" => OpCode::GET_DATA,
                "exists" => OpCode::EXISTS,
                _ => OpCode::GET_CHILDREN,
            }
        }
        "addWatch" => {
            body.ustring(path(1)?);
            body.int(i32::from(words.contains(&"recursive")));
            OpCode::ADD_WATCH
        }
        "resumeWatch" => {
            body.long(zxid(words.get(3).ok_or("a zxid is missing")?).0);
            // Only the last of the five lists, that of the recursive watches, has a path.
            [0, 0, 0, 0, 1].into_iter().for_each(|paths| body.int(paths));
            body.ustring(path(1)?);
            OpCode::SET_WATCHES2
        }
        "malformed" => {
            body.ustring("/only-a-path");
            OpCode::CREATE
        }
        "features" => {
            body.ustring(FEATURE_FLAGS_PATH);
            body.boolean(false);
            OpCode::GET_DATA
        }
        "removeRecursive" => {
            body.ustring(path(1)?);
            body.int(100);
            OpCode::REMOVE_RECURSIVE
        }
        "sync" => {
            body.ustring("/");
            OpCode::SYNC
        }
        "check" => {
            body.ustring(path(1)?);
            body.int(-1);
            OpCode::CHECK
        }
        "multi" => {
            for part in words[1..].split(|word| *word == ",") {
                let (op, record) = request(part)?;
                MultiHeader { op, done: false, error: -1 }.encode(&mut body);
                body.extend_from_slice(&record);
            }
            MultiHeader::END.encode(&mut body);
            OpCode::MULTI
        }
        "reconfig" => {
            reconfig(&words[1..], &mut body)?;
            OpCode::RECONFIG
        }
        "close" => OpCode::CLOSE_SESSION,
        other => return Err(format!("there is no request {other:?}")),
    };
    Ok((op, body))
}

/// `+4` joins, `+5o` joins as an observer, `+6@` joins at another address, `-1` leaves; `=2` is one of a complete
/// list of members.
fn reconfig(words: &[&str], body: &mut Vec<u8>) -> Result<(), String> {
    let line = |text: &str| {
        let id = text.trim_end_matches(['o', '@']);
        let role = if text.ends_with('o') { "observer" } else { "participant" };
        let port = if text.ends_with('@') { 2889 } else { 2888 };
        format!("server.{id}=h{id}:{port}:3888:{role};2181")
    };
    let all = |sign: char| words.iter().filter_map(move |word| word.strip_prefix(sign));
    let lists =
        [all('+').map(line).collect::<Vec<_>>(), all('-').map(str::to_owned).collect(), all('=').map(line).collect()];
    for list in lists {
        body.ustring_or_null(Some(list.join(",")).filter(|list| !list.is_empty()).as_deref());
    }
    let version = words.iter().find_map(|word| word.strip_prefix("version=0x"));
    let version = version.map(|version| i64::from_str_radix(version, 16).map_err(|error| error.to_string()));
    body.long(version.transpose()?.unwrap_or(-1));
    Ok(())
}

impl World {
    /// Connects a client, with its session if it has one. With `unnoticed`, its old server does not learn of that.
    pub(crate) fn client_connects(&mut self, name: char, to: Node, words: &[&str]) -> Result<(), String> {
        let known_ms = self.clients.get(&name).map_or(10_000, |client| client.timeout_ms);
        let timeout_ms = words.iter().find_map(|word| word.strip_suffix("ms")?.parse().ok()).unwrap_or(known_ms);
        let read_only = words.contains(&"read-only");
        if self.servers.get(&to).is_none_or(|server| server.process.is_none()) {
            self.print(format!("{name}: {to} cannot be reached"));
            return Ok(());
        }
        if let Some(client) = self.clients.get(&name) {
            let connection = client.connection;
            if !words.contains(&"unnoticed") {
                self.client_leaves(name);
            }
            self.client_lost(id_of(name, connection));
        }
        let client = self.clients.entry(name).or_insert_with(|| Client { timeout_ms, ..Client::default() });
        (client.server, client.open, client.silent) = (to, true, false);
        client.connection += 1;
        client.awaits_ping = false;
        if words.contains(&"renumbered") {
            client.xid = 0;
        }
        client.pending.clear();
        client.input.clear();
        client.pending.push_back((0, "connect".to_owned()));
        let secret = client.password;
        let (connection, session, last_zxid_seen) = (client.connection, client.session, client.seen);
        let frame = framed(|frame| {
            ConnectRequest {
                protocol_version: 0,
                last_zxid_seen,
                timeout_ms,
                session,
                password: Some(&secret),
                read_only: Some(read_only),
            }
            .encode(frame);
        });
        self.process(to).client_port.open(id_of(name, connection));
        self.after(1, Event::ClientFrame(name, connection, frame));
        Ok(())
    }

    /// Sends a request.
    pub(crate) fn client_requests(&mut self, name: char, words: &[&str]) -> Result<(), String> {
        let (op, body) = request(words)?;
        let client = self.clients.get_mut(&name).ok_or("it is not connected")?;
        if !client.open {
            self.print(format!("{name}: {}: not connected", words.join(" ")));
            return Ok(());
        }
        client.xid += 1;
        let xid = client.xid;
        client.pending.push_back((xid, words.join(" ")));
        self.send_request(name, xid, op, &body);
        Ok(())
    }

    fn send_request(&mut self, name: char, xid: i32, op: OpCode, body: &[u8]) {
        let frame = framed(|frame| {
            RequestHeader { xid, op }.encode(frame);
            frame.extend_from_slice(body);
        });
        let connection = self.clients[&name].connection;
        self.after(1, Event::ClientFrame(name, connection, frame));
    }

    /// Sends a ping whose response is printed.
    pub(crate) fn client_pings_once(&mut self, name: char) -> Result<(), String> {
        self.clients.get_mut(&name).filter(|client| client.open).ok_or("it is not connected")?.awaits_ping = true;
        self.send_request(name, ReplyHeader::PING_XID, OpCode::PING, &[]);
        Ok(())
    }

    /// The client stops sending anything, as if it had crashed.
    pub(crate) fn client_falls_silent(&mut self, name: char) -> Result<(), String> {
        self.clients.get_mut(&name).ok_or("it is not connected")?.silent = true;
        Ok(())
    }

    /// Closes the connection of a client, but not its session.
    pub(crate) fn client_leaves(&mut self, name: char) {
        let Some(client) = self.clients.get_mut(&name).filter(|client| client.open) else { return };
        client.open = false;
        let (server, connection) = (client.server, client.connection);
        let Some(process) = self.servers.get_mut(&server).and_then(|server| server.process.as_mut()) else { return };
        if let Some(input) = process.client_port.close(id_of(name, connection)) {
            self.give(server, input);
        }
    }

    pub(crate) fn client_ping(&mut self, name: char, connection: u32) {
        let Some(client) = self.clients.get(&name) else { return };
        if client.connection == connection && client.open && !client.silent {
            let timeout_ms = u64::try_from(client.timeout_ms).expect("a timeout");
            self.send_request(name, ReplyHeader::PING_XID, OpCode::PING, &[]);
            self.after(timeout_ms / 3, Event::ClientPing(name, connection));
        }
    }

    /// A frame arrives at the client's server.
    pub(crate) fn client_frame(&mut self, name: char, connection: u32, bytes: &[u8]) {
        let node = self.clients[&name].server;
        let Some(process) = self.servers.get_mut(&node).and_then(|server| server.process.as_mut()) else { return };
        let id = id_of(name, connection);
        if process.client_port.receive(id, bytes) {
            self.read_client(node, id);
            self.write_client(node, id);
        }
    }

    fn read_client(&mut self, node: Node, id: ConnectionId) {
        let now = self.clock().instant;
        for input in self.process(node).client_port.read(id, now) {
            self.give(node, input);
        }
    }

    fn write_client(&mut self, node: Node, id: ConnectionId) {
        let Some((bytes, closing)) = self.process(node).client_port.write(id) else { return };
        self.client_gets_bytes(id, &bytes);
        if closing {
            if let Some(input) = self.process(node).client_port.close(id) {
                self.give(node, input);
            }
            self.client_lost(id);
        }
    }

    /// Sends the answers that are ready, and reads the requests that waited for them.
    pub(crate) fn serve_clients(&mut self, node: Node) {
        for id in self.process(node).client_port.ids() {
            self.write_client(node, id);
            self.read_client(node, id);
            self.write_client(node, id);
        }
    }

    /// The client learns that its connection is closed.
    pub(crate) fn client_lost(&mut self, id: ConnectionId) {
        let (name, connection) = client_of_id(id);
        let Some(client) = self.clients.get_mut(&name) else { return };
        if client.connection != connection {
            self.print(format!("{name}: an old connection is closed"));
            return;
        }
        let was_open = std::mem::replace(&mut client.open, false);
        let pending: Vec<_> = client.pending.drain(..).filter(|(xid, _)| *xid >= 0).map(|(_, asked)| asked).collect();
        for asked in &pending {
            self.print(format!("{name}: {asked}: connection lost"));
        }
        if was_open && pending.is_empty() {
            self.print(format!("{name}: connection lost"));
        }
    }

    fn client_gets_bytes(&mut self, id: ConnectionId, bytes: &[u8]) {
        let (name, connection) = client_of_id(id);
        let Some(client) = self.clients.get_mut(&name).filter(|client| client.connection == connection) else { return };
        client.input.extend_from_slice(bytes);
        while let Some(client) = self.clients.get_mut(&name)
            && let Some(length) = client.input.first_chunk().map(|length| u32::from_be_bytes(*length) as usize)
            && let Some(frame) = client.input.get(4..4 + length).map(<[u8]>::to_vec)
        {
            client.input.advance(4 + length);
            if client.pending.front().is_some_and(|(xid, _)| *xid == 0) {
                client.pending.pop_front();
                self.client_gets_session(name, &frame);
            } else {
                self.client_gets_answer(name, &frame);
            }
        }
    }

    fn client_gets_session(&mut self, name: char, frame: &[u8]) {
        let (_, response) = ConnectResponse::decode(frame).expect("a connect response");
        let client = self.clients.get_mut(&name).expect("a client of this scenario");
        if response.timeout_ms == 0 {
            (client.session, client.open) = (SessionId::NONE, false);
            self.print(format!("{name}: session expired"));
            return;
        }
        let again = client.session != SessionId::NONE;
        client.session = response.session;
        client.password = response.password;
        client.timeout_ms = response.timeout_ms;
        let (server, connection) = (client.server, client.connection);
        let how = if response.read_only == Some(true) { ", read-only" } else { "" };
        let session = if again { "its session" } else { "a new session" };
        let secret = if response.password == password(response.session) { "" } else { ", with a secret password" };
        self.print(format!("{name}: {session} at {server}{how}{secret}"));
        let pause = u64::try_from(response.timeout_ms).expect("a timeout") / 3;
        self.after(pause, Event::ClientPing(name, connection));
    }

    fn client_gets_answer(&mut self, name: char, frame: &[u8]) {
        let (body, header) = ReplyHeader::decode(frame).expect("a reply header");
        let client = self.clients.get_mut(&name).expect("a client of this scenario");
        client.seen = client.seen.max(header.zxid);
        if header.xid == ReplyHeader::PING_XID {
            if std::mem::take(&mut client.awaits_ping) {
                self.print(format!("{name}: ping: done"));
            }
            return;
        }
        if header.xid == ReplyHeader::NOTIFICATION_XID {
            let length = usize::from(body[11]);
            let path = String::from_utf8_lossy(&body[12..12 + length]).into_owned();
            let what = ["", "created", "deleted", "changed", "its children changed"][usize::from(body[3]).min(4)];
            self.print(format!("{name}: watch: {path} {what}"));
            return;
        }
        let (_, asked) = client.pending.pop_front().expect("an answer to something");
        let server = client.server;
        let answer = if header.error != ErrorCode::OK {
            format!("{:?}", header.error)
        } else if asked == "features" {
            format!("{:08b} {:08b}", body[4], body[5])
        } else if asked.starts_with("get") {
            let length = usize::from(body[2]) << 8 | usize::from(body[3]);
            format!("\"{}\"", String::from_utf8_lossy(&body[4..4 + length]).replace('\n', " "))
        } else if asked.starts_with("multi") && body[4] == 0 && body[..4] == [0xff; 4] {
            format!("failed: {}", multi_errors(body).join(", "))
        } else if asked == "sync" {
            "done".to_owned()
        } else {
            format!("done at {}", header.zxid)
        };
        if asked == "close" {
            (client.session, client.open) = (SessionId::NONE, false);
        }
        if self.process(server).status.mode != Mode::ReadOnly {
            self.judge_commit(server, header.zxid);
        }
        self.print(format!("{name}: {asked}: {answer}"));
    }

    pub(crate) fn client_of(&self, session: SessionId) -> String {
        let of = self.clients.iter().find(|(_, client)| client.session == session);
        of.map_or_else(|| session.to_string(), |(name, _)| name.to_string())
    }
}

/// The errors of all parts of a failed multi.
fn multi_errors(mut body: &[u8]) -> Vec<String> {
    let mut errors = Vec::new();
    while let (rest, header) = MultiHeader::decode(body).expect("a multi header")
        && !header.done
    {
        body = &rest[4..];
        errors.push(format!("{:?}", ErrorCode(header.error)));
    }
    errors
}
