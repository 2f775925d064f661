//! A simulated client. It keeps one session over many connections, sends random requests, sets watches, and passes
//! every answer and watch event to the invariants.

use std::collections::VecDeque;

use bytes::{Buf, BytesMut};
use zkd::database::session::password;
use zkd::wire::ids::{SessionId, Zxid};
use zkd::wire::proto::{ConnectRequest, ConnectResponse, OpCode, ReplyHeader, RequestHeader};

use super::invariants::reads::Reads;
use super::invariants::watches::Watches;
use super::requests::{ANCHOR, Request, draw, draw_reconfig, set_watches};
use super::schedule::{Event, Purpose, Us, ms};
use super::support::environment::ConnId;
use super::world::{Phase, World};

/// The state of a client's connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// Not connected.
    Idle,
    /// Waits for the TCP connection.
    Dialling,
    /// Has sent its connect request.
    SessionRequest(ConnId),
    /// Has its session and may send requests.
    Open(ConnId),
}

/// A request that is not answered yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) xid: i32,
    pub(crate) request: Request,
    /// The highest zxid that any client knew when this request was sent. A write must get a higher one.
    pub(crate) floor: Zxid,
}

/// One client.
pub(crate) struct Client {
    pub(crate) node: usize,
    state: State,
    session: SessionId,
    timeout: Us,
    input: BytesMut,
    xid: i32,
    pending: VecDeque<Pending>,
    reads: Reads,
    watches: Watches,
    heard_at: Us,
    sent_at: Us,
    server: usize,
    /// Writes that were answered in the current phase.
    pub(crate) served: u32,
    /// It sends no new requests.
    pub(crate) stopped: bool,
}

/// The maximum number of unanswered requests.
const PENDING_MAX: usize = 4;
/// The xid of setWatches in Apache's clients.
const SET_WATCHES_XID: i32 = -8;

impl Client {
    pub(crate) fn new(node: usize) -> Self {
        Self {
            node,
            state: State::Idle,
            session: SessionId::NONE,
            timeout: 0,
            input: BytesMut::new(),
            xid: 0,
            pending: VecDeque::new(),
            reads: Reads::default(),
            watches: Watches::default(),
            heard_at: 0,
            sent_at: 0,
            server: 0,
            served: 0,
            stopped: false,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }

    /// Forgets the session: the client begins a new one.
    fn forget(&mut self) {
        self.session = SessionId::NONE;
        self.pending.clear();
        (self.reads, self.watches) = (Reads::default(), Watches::default());
    }

    fn conn(&self) -> Option<ConnId> {
        match self.state {
            State::SessionRequest(conn) | State::Open(conn) => Some(conn),
            State::Idle | State::Dialling => None,
        }
    }
}

impl World {
    fn client(&mut self, node: usize) -> &mut Client {
        let at = node - self.servers.len();
        &mut self.clients[at]
    }

    /// Lets a client act: connect, send a request, or leave a silent server.
    pub(crate) fn client_acts(&mut self, number: usize) {
        let pause = self.random.u64(0..self.plan.think * 2).max(500);
        self.schedule.at(self.now + pause, Event::Client { client: number });
        let now = self.now;
        let client = &mut self.clients[number];
        let node = client.node;
        match client.state {
            State::Idle if client.stopped && client.session == SessionId::NONE => {}
            State::Idle => {
                client.state = State::Dialling;
                let servers = self.servers.len();
                let server = self.random.usize(0..servers);
                self.clients[number].server = server;
                self.connect(node, server, Purpose::Client);
            }
            State::Dialling => {}
            State::SessionRequest(conn) | State::Open(conn)
                if now - client.heard_at > client.timeout.max(ms(300)) * 2 / 3 =>
            {
                self.leave(node, conn);
            }
            State::SessionRequest(_) => {}
            State::Open(conn) => self.send_random_request(number, conn),
        }
    }

    fn send_random_request(&mut self, number: usize, conn: ConnId) {
        let client = &self.clients[number];
        let idle = self.now - client.sent_at > client.timeout / 4;
        let closing = client.pending.back().is_some_and(|pending| matches!(pending.request, Request::Close));
        let needs_anchor = self.invariants.anchor().is_none();
        let may_write = needs_anchor || self.invariants.may_write_more();
        let busy = client.pending.len() >= PENDING_MAX || client.stopped || closing || !may_write;
        if client.stopped && !closing {
            self.send_request(number, conn, Request::Close);
            return;
        }
        if busy {
            if idle {
                self.send_request(number, conn, Request::Ping);
            }
            return;
        }
        if self.phase == Phase::Faults && self.random.u32(0..100) == 0 {
            let node = client.node;
            self.leave(node, conn);
            return;
        }
        let reconfigures = self.plan.reconfigures && self.phase == Phase::Faults && self.random.u32(0..20) == 0;
        let request = if needs_anchor {
            Request::Create { path: ANCHOR.to_owned(), data: String::new(), flags: 0 }
        } else if reconfigures {
            draw_reconfig(&mut self.random, &self.plan, &self.invariants.members.in_force)
        } else {
            draw(&mut self.random, number, client.xid + 1)
        };
        self.send_request(number, conn, request);
    }

    /// Closes the connection. The client will connect to another server.
    pub(crate) fn leave(&mut self, node: usize, conn: ConnId) {
        self.close_end(conn, 0);
        self.client_lost(conn);
        self.trace(|world| format!("{} leaves its connection", world.name(node)));
    }

    /// A client crashes, and nobody uses its session any more. A new client takes its place.
    pub(crate) fn client_dies(&mut self, number: usize) {
        let node = self.clients[number].node;
        self.trace(|world| format!("{} dies", world.name(node)));
        if let Some(conn) = self.clients[number].conn() {
            self.leave(node, conn);
        }
        self.clients[number].forget();
    }

    fn send_request(&mut self, number: usize, conn: ConnId, request: Request) {
        let floor = self.invariants.highest_acknowledged();
        let now = self.now;
        let client = &mut self.clients[number];
        let xid = match request {
            Request::Ping => ReplyHeader::PING_XID,
            Request::SetWatches => SET_WATCHES_XID,
            _ => {
                client.xid += 1;
                client.xid
            }
        };
        let mut frame = vec![0; 4];
        RequestHeader { xid, op: request.op() }.encode(&mut frame);
        match &request {
            Request::SetWatches => set_watches(client.reads.seen(), &client.watches, &mut frame),
            request => request.encode(&mut frame),
        }
        let length = u32::try_from(frame.len() - 4).expect("a short frame");
        frame[..4].copy_from_slice(&length.to_be_bytes());
        client.sent_at = now;
        client.pending.push_back(Pending { xid, request, floor });
        let node = client.node;
        self.trace(|world| {
            let pending = world.clients[number].pending.back();
            format!("{} sends {:?}", world.name(node), pending.map(|pending| (pending.xid, &pending.request)))
        });
        self.send_bytes(conn, 0, frame);
    }

    /// The TCP connection is established: sends the connect request.
    pub(crate) fn client_reached(&mut self, conn: ConnId) {
        let node = self.network.conns[conn].ends[0].node;
        let (now, tick_ms) = (self.now, self.plan.tick_ms);
        let timeout_ms = i32::try_from(tick_ms * self.random.u64(2..12)).expect("a short timeout");
        let client = self.client(node);
        if client.state != State::Dialling || client.stopped && client.session == SessionId::NONE {
            client.state = State::Idle;
            self.close_end(conn, 0);
            return;
        }
        client.state = State::SessionRequest(conn);
        (client.heard_at, client.sent_at) = (now, now);
        client.input.clear();
        let secret = password(client.session);
        let mut frame = vec![0; 4];
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: client.reads.seen(),
            timeout_ms,
            session: client.session,
            password: Some(&secret),
            read_only: Some(false),
        }
        .encode(&mut frame);
        let length = u32::try_from(frame.len() - 4).expect("a short frame");
        frame[..4].copy_from_slice(&length.to_be_bytes());
        self.send_bytes(conn, 0, frame);
    }

    pub(crate) fn client_refused(&mut self, node: usize) {
        let client = self.client(node);
        if client.state == State::Dialling {
            client.state = State::Idle;
        }
    }

    pub(crate) fn client_lost(&mut self, conn: ConnId) {
        let node = self.network.conns[conn].ends[0].node;
        let client = self.client(node);
        if client.conn() == Some(conn) {
            client.state = State::Idle;
            client.pending.clear();
            client.watches.disconnected();
        }
    }

    pub(crate) fn client_bytes(&mut self, conn: ConnId, bytes: &[u8]) {
        let node = self.network.conns[conn].ends[0].node;
        let now = self.now;
        let client = self.client(node);
        if client.conn() != Some(conn) {
            return;
        }
        client.heard_at = now;
        client.input.extend_from_slice(bytes);
        loop {
            let client = self.client(node);
            if client.conn() != Some(conn) {
                return;
            }
            let Some(length) = client.input.first_chunk().map(|length| u32::from_be_bytes(*length) as usize) else {
                return;
            };
            let Some(frame) = client.input.get(4..4 + length).map(<[u8]>::to_vec) else { return };
            client.input.advance(4 + length);
            if client.state == State::SessionRequest(conn) {
                self.welcomed(node, conn, &frame);
            } else {
                self.answered(node, conn, &frame);
            }
        }
    }

    fn welcomed(&mut self, node: usize, conn: ConnId, frame: &[u8]) {
        let (_, response) = ConnectResponse::decode(frame).expect("a connect response");
        let client = self.client(node);
        if response.timeout_ms == 0 {
            assert!(client.session != SessionId::NONE, "[sessions] a new session was refused");
            let session = client.session;
            client.forget();
            client.state = State::Idle;
            self.close_end(conn, 0);
            self.trace(|world| format!("{} has lost its session {session}", world.name(node)));
            return;
        }
        let known = client.session;
        assert!(
            known == SessionId::NONE || known == response.session,
            "[sessions] {known} was requested, and {} granted",
            response.session
        );
        client.session = response.session;
        client.timeout = ms(u64::try_from(response.timeout_ms).expect("a timeout"));
        client.state = State::Open(conn);
        let again = !client.watches.is_empty();
        self.trace(|world| format!("{} has session {}", world.name(node), response.session));
        if again {
            let number = node - self.servers.len();
            self.send_request(number, conn, Request::SetWatches);
        } else {
            self.client(node).watches.nothing_to_set();
        }
    }

    fn answered(&mut self, node: usize, conn: ConnId, frame: &[u8]) {
        let (body, header) = ReplyHeader::decode(frame).expect("a reply header");
        let number = node - self.servers.len();
        self.trace(|world| format!("{} hears {header:?}, {} bytes", world.name(node), body.len()));
        let client = &mut self.clients[number];
        if header.xid == ReplyHeader::NOTIFICATION_XID {
            client.watches.fired(header.zxid, body, &self.invariants.model);
            return;
        }
        let pending = client.pending.pop_front().expect("[sessions] an answer to nothing");
        assert_eq!(pending.xid, header.xid, "[sessions] answers come in the order of requests");
        let session = client.session;
        client.reads.answered(session, header.zxid);
        self.invariants.answered(session, &pending, &header, body);
        client.watches.answered(&pending, &header, &self.invariants.model);
        if pending.request.op().kind() == zkd::wire::proto::OpKind::Write
            && header.error == zkd::wire::proto::ErrorCode::OK
        {
            client.served += 1;
        }
        if pending.request.op() == OpCode::CLOSE_SESSION {
            client.forget();
            client.state = State::Idle;
            self.close_end(conn, 0);
        }
    }

    /// Stops a client: it closes its session, or lets it expire.
    pub(crate) fn stop_client(&mut self, number: usize) {
        self.clients[number].stopped = true;
        match self.clients[number].state {
            State::Open(conn) if self.random.bool() => self.send_request(number, conn, Request::Close),
            State::Open(_) | State::SessionRequest(_) | State::Dialling | State::Idle => self.client_dies(number),
        }
    }
}
