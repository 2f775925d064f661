//! A client that sends one request at a time and waits for its answer.

use std::io::{self, Read, Write};
use std::net::{SocketAddrV4, TcpStream};

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::{JuteWrite, buffer, int, text, vector};
use zkd_core::wire::proto::{
    AclBytes, ConnectRequest, ConnectResponse, ErrorCode, OPEN_ACL, OpCode, PASSWORD_LENGTH, ReplyHeader,
    RequestHeader, Stat,
};

use super::TIMEOUT;

/// The longest that a server with the default `tickTime` grants: elections take long on a busy machine.
const SESSION_TIMEOUT_MS: i32 = 40_000;

/// The flags of a create (`CreateMode` in Apache's clients).
pub(crate) const PERSISTENT: i32 = 0;
pub(crate) const EPHEMERAL: i32 = 1;

/// One session. It sends no pings: a test that keeps it idle for longer than its timeout loses it.
///
/// As in Apache's clients, a lost connection is `CONNECTION_LOSS`, and the server may have executed the request or not; a session
/// that the server no longer has is `SESSION_EXPIRED`.
pub(crate) struct Client {
    stream: TcpStream,
    pub(crate) session: SessionId,
    pub(crate) password: [u8; PASSWORD_LENGTH],
    xid: i32,
    /// The newest zxid of any reply.
    last_zxid: Zxid,
    /// The watch events that have come before an answer: an `EventType` as a number, and the path.
    pub(crate) events: Vec<(i32, String)>,
}

impl Client {
    /// Opens a new session.
    pub(crate) fn connect(server: SocketAddrV4) -> Result<Self, ErrorCode> {
        Self::open(server, SessionId::NONE, [0; PASSWORD_LENGTH], Zxid::ZERO)
    }

    /// Continues the session on a new connection, to the same or another server.
    pub(crate) fn reconnect(&mut self, server: SocketAddrV4) -> Result<(), ErrorCode> {
        *self = Self::open(server, self.session, self.password, self.last_zxid)?;
        Ok(())
    }

    /// Opens the session of this id and password, or a new one if the id is 0.
    pub(crate) fn open(
        server: SocketAddrV4,
        session: SessionId,
        password: [u8; PASSWORD_LENGTH],
        last_zxid: Zxid,
    ) -> Result<Self, ErrorCode> {
        let mut stream = TcpStream::connect(server).map_err(lost)?;
        stream.set_nodelay(true).map_err(lost)?;
        stream.set_read_timeout(Some(TIMEOUT)).map_err(lost)?;
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: last_zxid,
            timeout_ms: SESSION_TIMEOUT_MS,
            session,
            password: Some(&password),
            read_only: Some(false),
        };
        let mut frame = Vec::new();
        request.encode(&mut frame);
        write_frame(&mut stream, &frame).map_err(lost)?;
        let answer = read_frame(&mut stream).map_err(lost)?;
        let (_, granted) = ConnectResponse::decode(&answer).expect("a connect response");
        if granted.session == SessionId::NONE {
            return Err(ErrorCode::SESSION_EXPIRED);
        }
        Ok(Self { stream, session: granted.session, password: granted.password, xid: 0, last_zxid, events: Vec::new() })
    }

    /// Creates a persistent znode that every client may change; returns its path.
    pub(crate) fn create(&mut self, path: &str, data: &str) -> Result<String, ErrorCode> {
        self.create_with(path, data, PERSISTENT, OPEN_ACL)
    }

    pub(crate) fn create_with(
        &mut self,
        path: &str,
        data: &str,
        flags: i32,
        acl: AclBytes<'_>,
    ) -> Result<String, ErrorCode> {
        let mut body = path_body(path);
        body.buffer(Some(data.as_bytes()));
        body.extend_from_slice(acl.as_bytes());
        body.int(flags);
        let reply = self.request(OpCode::CREATE, &body)?;
        Ok(text(&reply).expect("a path").1.into_owned())
    }

    pub(crate) fn get(&mut self, path: &str) -> Result<(String, Stat), ErrorCode> {
        let mut body = path_body(path);
        body.boolean(false);
        let reply = self.request(OpCode::GET_DATA, &body)?;
        let (rest, data) = buffer(&reply).expect("data");
        let (_, stat) = Stat::decode(rest).expect("a stat");
        Ok((String::from_utf8_lossy(data.unwrap_or_default()).into_owned(), stat))
    }

    /// Replaces the data, whatever its version is.
    pub(crate) fn set(&mut self, path: &str, data: &str) -> Result<Stat, ErrorCode> {
        let mut body = path_body(path);
        body.buffer(Some(data.as_bytes()));
        body.int(-1);
        let reply = self.request(OpCode::SET_DATA, &body)?;
        Ok(Stat::decode(&reply).expect("a stat").1)
    }

    /// Deletes the znode, whatever its version is.
    pub(crate) fn delete(&mut self, path: &str) -> Result<(), ErrorCode> {
        let mut body = path_body(path);
        body.int(-1);
        self.request(OpCode::DELETE, &body).map(drop)
    }

    /// The names of the children, sorted.
    pub(crate) fn children(&mut self, path: &str) -> Result<Vec<String>, ErrorCode> {
        let mut body = path_body(path);
        body.boolean(false);
        let reply = self.request(OpCode::GET_CHILDREN, &body)?;
        let (_, names) = vector(text)(&reply).expect("names");
        let mut names: Vec<_> = names.unwrap_or_default().into_iter().map(|name| name.into_owned()).collect();
        names.sort();
        Ok(names)
    }

    /// Waits until this server has all that was committed when it asked the leader.
    pub(crate) fn sync(&mut self) -> Result<(), ErrorCode> {
        self.request(OpCode::SYNC, &path_body("/")).map(drop)
    }

    /// Adds an identity: `auth("digest", "bob:secret")`.
    pub(crate) fn auth(&mut self, scheme: &str, credentials: &str) -> Result<(), ErrorCode> {
        let mut body = Vec::new();
        body.int(0);
        body.ustring(scheme);
        body.buffer(Some(credentials.as_bytes()));
        self.exchange(AUTH_XID, OpCode::AUTH, &body).map(drop)
    }

    /// Ends the session. Dropping the client only closes the connection.
    pub(crate) fn close(mut self) -> Result<(), ErrorCode> {
        self.request(OpCode::CLOSE_SESSION, &[]).map(drop)
    }

    /// Sends any request; returns the record behind the reply's header.
    pub(crate) fn request(&mut self, op: OpCode, body: &[u8]) -> Result<Vec<u8>, ErrorCode> {
        self.xid += 1;
        self.exchange(self.xid, op, body)
    }

    /// Sends any request and does not read the reply.
    pub(crate) fn send(&mut self, op: OpCode, body: &[u8]) -> Result<(), ErrorCode> {
        self.xid += 1;
        self.write(self.xid, op, body)
    }

    fn write(&mut self, xid: i32, op: OpCode, body: &[u8]) -> Result<(), ErrorCode> {
        let mut frame = Vec::new();
        RequestHeader { xid, op }.encode(&mut frame);
        frame.extend_from_slice(body);
        write_frame(&mut self.stream, &frame).map_err(lost)
    }

    fn exchange(&mut self, xid: i32, op: OpCode, body: &[u8]) -> Result<Vec<u8>, ErrorCode> {
        self.write(xid, op, body)?;
        let (header, record) = self.receive()?;
        assert_eq!(header.xid, xid, "an answer to another request");
        if header.error == ErrorCode::OK { Ok(record) } else { Err(header.error) }
    }

    /// Sends bytes that need not be a whole request.
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("sent");
    }

    /// Whether a reply has begun to arrive.
    pub(crate) fn has_reply(&self) -> bool {
        self.stream.set_nonblocking(true).expect("a socket");
        let peeked = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false).expect("a socket");
        peeked.is_ok()
    }

    /// Sends a ping and does not read the reply.
    pub(crate) fn send_ping(&mut self) -> Result<(), ErrorCode> {
        self.write(ReplyHeader::PING_XID, OpCode::PING, &[])
    }

    /// Waits until the first byte of a reply has arrived, and leaves it unread.
    pub(crate) fn wait_for_reply(&self) {
        assert_eq!(self.stream.peek(&mut [0]).ok(), Some(1));
    }

    /// Reads one reply or event, and drops it.
    pub(crate) fn skip_frame(&mut self) -> Result<(), ErrorCode> {
        read_frame(&mut self.stream).map(drop).map_err(lost)
    }

    /// Reads the next reply, and the events before it.
    pub(crate) fn receive(&mut self) -> Result<(ReplyHeader, Vec<u8>), ErrorCode> {
        loop {
            let reply = read_frame(&mut self.stream).map_err(lost)?;
            let (record, header) = ReplyHeader::decode(&reply).expect("a reply header");
            if header.xid == ReplyHeader::NOTIFICATION_XID {
                let (record, event) = int(record).expect("an event type");
                let (record, _state) = int(record).expect("a state");
                self.events.push((event, text(record).expect("a path").1.into_owned()));
                continue;
            }
            self.last_zxid = self.last_zxid.max(header.zxid);
            return Ok((header, record.to_vec()));
        }
    }
}

/// The xid of every auth packet.
const AUTH_XID: i32 = -4;

pub(crate) fn path_body(path: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body
}

fn lost(_: io::Error) -> ErrorCode {
    ErrorCode::CONNECTION_LOSS
}

fn write_frame(stream: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).expect("a short frame");
    stream.write_all(&[&length.to_be_bytes(), frame].concat())
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}
