//! A simulated client. It keeps one session over many connections, sends random requests, sets watches, and passes
//! every answer and watch event to the invariants.

use std::collections::VecDeque;

use bytes::{Buf, BytesMut};
use zkd_core::wire::ids::{Epoch, SessionId, Zxid};
use zkd_core::wire::proto::{ConnectRequest, ConnectResponse, ErrorCode, OpCode, OpKind, ReplyHeader, RequestHeader};

use super::invariants::barrier::Barrier;
use super::invariants::persistent_watches::PersistentWatch;
use super::invariants::reads::Reads;
use super::invariants::watches::Watches;
use super::model::WatchEvent;
use super::plan::{ClientPlan, Workload};
use super::requests::{
    ANCHOR, Request, draw, draw_add_watch, draw_pipeline, draw_reconfig, draw_synced_read, set_watches,
};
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
    /// Has reached a read-only server, and tries one write there.
    ReadOnly(ConnId),
}

/// A request that is not answered yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) xid: i32,
    /// Counts the client's requests. Unlike the xid, it never begins again.
    pub(crate) serial: u32,
    pub(crate) request: Request,
    /// The last txn that any client had seen when this request was sent. A write must get a higher zxid.
    pub(crate) floor: Zxid,
}

/// What has outlasted a change of epoch at its server.
#[derive(Clone, Copy, Default)]
pub(crate) struct Kept {
    pub(crate) connections: u64,
    /// Writes that were waiting for their responses on these connections.
    pub(crate) writes: u64,
}

/// One client.
pub(crate) struct Client {
    pub(crate) node: usize,
    plan: ClientPlan,
    state: State,
    session: SessionId,
    password: [u8; 16],
    timeout: Us,
    /// The longest timeout that it has asked for.
    longest_timeout: Us,
    input: BytesMut,
    xid: i32,
    serial: u32,
    pending: VecDeque<Pending>,
    /// The pings on this connection that were answered ahead of their turn. One that was answered unseen is answered again.
    early_pings: VecDeque<Pending>,
    reads: Reads,
    watches: Watches,
    persistent_watch: Option<PersistentWatch>,
    barrier: Barrier,
    /// The epoch in which the server last sent something on this connection.
    pub(crate) epoch: Option<Epoch>,
    heard_at: Us,
    sent_at: Us,
    /// When the server last read something on this connection. `None` after a silence of half the session timeout.
    pinged_at: Option<Us>,
    pub(crate) server: usize,
    /// Writes that were answered in the current phase.
    pub(crate) served: u32,
    /// Until then it only pings, as the holder of a lock does.
    pub(crate) idles_until: Us,
    /// It sends no new requests.
    pub(crate) stopped: bool,
}

/// With this many unanswered requests, a client sends only pings.
const PENDING_MAX: usize = 4;
/// The xid of setWatches in Apache's clients.
const SET_WATCHES_XID: i32 = -8;

impl Client {
    pub(crate) fn new(node: usize, plan: ClientPlan) -> Self {
        Self {
            node,
            plan,
            state: State::Idle,
            session: SessionId::NONE,
            password: [0; 16],
            timeout: 0,
            longest_timeout: 0,
            input: BytesMut::new(),
            xid: 0,
            serial: 0,
            pending: VecDeque::new(),
            early_pings: VecDeque::new(),
            reads: Reads::default(),
            watches: Watches::default(),
            persistent_watch: None,
            barrier: Barrier::default(),
            epoch: None,
            heard_at: 0,
            sent_at: 0,
            pinged_at: None,
            server: 0,
            served: 0,
            idles_until: 0,
            stopped: false,
        }
    }

    /// Puts a ping that was answered early back in its place, if its turn has come.
    fn expect_repeated_ping(&mut self) {
        let next = self.pending.front();
        if next.is_some_and(|next| next.xid == ReplyHeader::PING_XID) {
            return;
        }
        let has_its_turn = |ping: &mut Pending| next.is_none_or(|next| ping.serial < next.serial);
        if let Some(ping) = self.early_pings.pop_front_if(has_its_turn) {
            self.pending.push_front(ping);
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }

    pub(crate) const fn session(&self) -> SessionId {
        self.session
    }

    /// The connection, if the client has pinged on it in time, and has no reason to doubt its session.
    pub(crate) fn trusted_conn(&self, now: Us) -> Option<ConnId> {
        self.conn().filter(|_| self.is_open() && self.has_pinged(now) && now - self.heard_at < self.timeout * 2 / 3)
    }

    fn has_pinged(&self, now: Us) -> bool {
        self.pinged_at.is_some_and(|at| now - at < self.timeout / 2)
    }

    /// Forgets the session: the client begins a new one.
    fn forget(&mut self) {
        self.session = SessionId::NONE;
        self.pending.clear();
        self.early_pings.clear();
        self.persistent_watch = None;
        (self.reads, self.watches) = (Reads::default(), Watches::default());
    }

    fn conn(&self) -> Option<ConnId> {
        match self.state {
            State::SessionRequest(conn) | State::Open(conn) | State::ReadOnly(conn) => Some(conn),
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
        let (now, is_away) = (self.now, self.are_clients_away());
        // This applies until a server has told it a timeout. A new session takes two round trips between servers, or more.
        let timeout_min = ms(300) + 8 * self.plan.distance.longest_round_trip();
        let client = &mut self.clients[number];
        let node = client.node;
        match client.state {
            State::Idle if is_away => {}
            State::Idle if client.stopped && client.session == SessionId::NONE => {}
            State::Idle => {
                client.state = State::Dialling;
                let servers = self.servers.len();
                let seeks_leader =
                    (client.plan.workload == Workload::SyncedReads || now < self.visit_until) && self.random.bool();
                let leader = self.invariants.leaders.newest().filter(|_| seeks_leader);
                let server = leader.map_or_else(|| self.random.usize(0..servers), |(_, leader)| leader);
                self.clients[number].server = server;
                self.connect(node, server, Purpose::Client);
            }
            State::Dialling => {}
            State::SessionRequest(conn) | State::Open(conn) | State::ReadOnly(conn)
                if now - client.heard_at > client.timeout.max(timeout_min) * 2 / 3 =>
            {
                self.leave(node, conn);
            }
            State::SessionRequest(_) | State::ReadOnly(_) => {}
            State::Open(conn) => self.send_random_request(number, conn),
        }
    }

    fn send_random_request(&mut self, number: usize, conn: ConnId) {
        let client = &self.clients[number];
        let idle = self.now - client.sent_at > client.timeout / 4;
        let closing = client.pending.back().is_some_and(|pending| matches!(pending.request, Request::Close));
        let needs_anchor = self.invariants.anchor().is_none();
        let may_write = needs_anchor || self.needs_writes() || self.invariants.may_write_more();
        let busy = client.pending.len() >= PENDING_MAX || client.stopped || closing || !may_write;
        if (client.stopped || self.are_clients_away()) && !closing {
            self.send_request(number, conn, Request::Close);
            return;
        }
        if busy || self.now < client.idles_until {
            if idle {
                self.send_request(number, conn, Request::Ping);
            }
            return;
        }
        let (workload, serial) = (client.plan.workload, client.serial + 1);
        if workload == Workload::MostlyIdle && self.phase < Phase::Calm && self.random.u32(0..12) > 0 {
            if idle {
                self.send_request(number, conn, Request::Ping);
            }
            return;
        }
        if workload == Workload::SyncedReads && self.phase < Phase::Calm {
            let requests = draw_synced_read(&mut self.random);
            return self.send_requests(number, conn, requests);
        }
        if self.phase == Phase::Faults && self.random.u32(0..100) == 0 {
            let node = client.node;
            self.leave(node, conn);
            return;
        }
        let reconfigures = self.plan.reconfigures && self.phase == Phase::Faults && self.random.u32(0..20) == 0;
        let changes_members = self.plan.reconfigures
            && self.plan.operator_every.is_some()
            && self.phase == Phase::Faults
            && self.random.u32(0..4) == 0;
        let request = if needs_anchor {
            Request::Create { path: ANCHOR.to_owned(), data: String::new(), flags: 0 }
        } else if changes_members && let Some(request) = self.continue_change() {
            request
        } else if reconfigures {
            draw_reconfig(&mut self.random, &self.plan, &self.invariants.members.in_force)
        } else if workload == Workload::Pipelines && self.random.bool() {
            let requests = draw_pipeline(&mut self.random, number, serial);
            return self.send_requests(number, conn, requests);
        } else if workload == Workload::PersistentWatch {
            draw(&mut self.random, number, serial).without_watch()
        } else {
            draw(&mut self.random, number, serial)
        };
        self.send_request(number, conn, request);
    }

    /// Closes the connection. The client will connect to another server.
    pub(crate) fn leave(&mut self, node: usize, conn: ConnId) {
        self.close_end(conn, 0);
        self.client_lost(conn);
        self.trace(|world| format!("{} leaves its connection", world.name(node)));
    }

    /// A client gives up its connection, and the server is not told.
    pub(crate) fn vanish(&mut self, number: usize) {
        if let Some(conn) = self.clients[number].conn() {
            self.network.conns[conn].ends[0].open = false;
            self.leave(self.clients[number].node, conn);
        }
    }

    /// Sends several requests at once, if the client is connected.
    pub(crate) fn send_pipeline(&mut self, number: usize) {
        // Apache passes on no marks of epochs. D3 then needs a znode that is never deleted, so that one has to be the first.
        if self.plan.apache_nodes.is_some() && self.invariants.anchor().is_none() {
            return;
        }
        if let State::Open(conn) = self.clients[number].state {
            let requests = draw_pipeline(&mut self.random, number, self.clients[number].serial + 1);
            self.send_requests(number, conn, requests.into_iter().map(Request::without_watch).collect());
        }
    }

    /// A server reads bytes of a client.
    pub(crate) fn server_hears(&mut self, conn: ConnId) {
        let now = self.now;
        let client = self.client(self.network.conns[conn].ends[0].node);
        if client.state == State::Open(conn) {
            client.pinged_at = client.has_pinged(now).then_some(now);
        }
    }

    /// A client crashes, and nobody uses its session any more. A new client takes its place.
    pub(crate) fn client_dies(&mut self, number: usize) {
        let node = self.clients[number].node;
        self.trace(|world| format!("{} dies", world.name(node)));
        if let Some(conn) = self.clients[number].conn() {
            self.leave(node, conn);
        }
        let client = &mut self.clients[number];
        self.locks.dead.push((client.session, [client.timeout, client.longest_timeout], self.now));
        client.forget();
    }

    pub(crate) fn send_requests(&mut self, number: usize, conn: ConnId, requests: Vec<Request>) {
        for request in requests {
            self.send_request(number, conn, request);
        }
    }

    fn send_request(&mut self, number: usize, conn: ConnId, request: Request) {
        let floor = self.invariants.highest_seen;
        let now = self.now;
        let client = &mut self.clients[number];
        let xid = match request {
            Request::Ping => ReplyHeader::PING_XID,
            Request::SetWatches | Request::ResumeWatch { .. } => SET_WATCHES_XID,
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
        client.serial += 1;
        let pending = Pending { xid, serial: client.serial, request, floor };
        self.invariants.requested(client.session, &pending);
        client.pending.push_back(pending);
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
        let ticks = if self.client(node).plan.workload == Workload::SyncedReads { 20 } else { self.random.u64(2..12) };
        let timeout_ms = i32::try_from(tick_ms * ticks).expect("a short timeout");
        let client = self.client(node);
        if client.state != State::Dialling || client.stopped && client.session == SessionId::NONE {
            client.state = State::Idle;
            self.close_end(conn, 0);
            return;
        }
        client.state = State::SessionRequest(conn);
        client.longest_timeout = client.longest_timeout.max(ms(tick_ms * ticks));
        (client.heard_at, client.sent_at, client.pinged_at) = (now, now, Some(now));
        client.input.clear();
        (client.barrier, client.epoch) = (Barrier::default(), None);
        if client.plan.restarts_xids {
            client.xid = 0;
        }
        let secret = client.password;
        let mut frame = vec![0; 4];
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: client.reads.seen(),
            timeout_ms,
            session: client.session,
            password: Some(&secret),
            read_only: Some(node.is_multiple_of(2)),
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
            client.early_pings.clear();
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
        if response.read_only == Some(true) {
            client.state = State::ReadOnly(conn);
            let write = Request::Delete { path: ANCHOR.to_owned(), version: -1 };
            return self.send_request(node - self.servers.len(), conn, write);
        }
        let known = client.session;
        assert!(
            known == SessionId::NONE || known == response.session,
            "[sessions] {known} was requested, and {} granted",
            response.session
        );
        client.session = response.session;
        client.password = response.password;
        client.timeout = ms(u64::try_from(response.timeout_ms).expect("a timeout"));
        client.state = State::Open(conn);
        let again = !client.watches.is_empty();
        self.trace(|world| format!("{} has session {}", world.name(node), response.session));
        let number = node - self.servers.len();
        if again {
            self.send_request(number, conn, Request::SetWatches);
        } else {
            self.client(node).watches.nothing_to_set();
        }
        if self.clients[number].plan.workload == Workload::PersistentWatch {
            let client = &mut self.clients[number];
            let (seen, metrics) = (client.reads.seen(), &self.servers[client.server].metrics);
            client.persistent_watch.take_if(|_| !self.plan.resumes_watches || seen == Zxid::ZERO);
            let resumed = client.persistent_watch.as_mut().map(|watch| watch.resume(seen, metrics));
            let request = resumed.unwrap_or_else(|| draw_add_watch(&mut self.random));
            self.send_request(number, conn, request);
        }
        if self.plan.weights.abandon > 0 && self.phase == Phase::Faults {
            self.disturb_connection(number, conn);
        }
    }

    /// A server hands frames for a client to the network.
    pub(crate) fn server_sends(&mut self, conn: ConnId, frames: &[u8]) {
        let [node, server] = self.network.conns[conn].ends.each_ref().map(|end| end.node);
        if frames.is_empty() || self.client(node).conn() != Some(conn) {
            return;
        }
        let has_leases = self.has_leases(server);
        let client = &mut self.clients[node - self.servers.len()];
        if has_leases {
            self.invariants.pings.sent(server, client.session, frames);
        }
        let role = &self.invariants.role_status[server];
        client.barrier.is_waived |= self.invariants.leaders.is_deposed_apache(role.epoch);
        if role.serves && client.epoch.replace(role.epoch).is_some_and(|before| before != role.epoch) {
            let writes = client.pending.iter().filter(|pending| pending.request.op().kind() == OpKind::Write);
            self.kept.connections += 1;
            self.kept.writes += writes.count() as u64;
        }
    }

    fn answered(&mut self, node: usize, conn: ConnId, frame: &[u8]) {
        let (body, header) = ReplyHeader::decode(frame).expect("a reply header");
        let number = node - self.servers.len();
        self.trace(|world| format!("{} hears {header:?}, {} bytes", world.name(node), body.len()));
        let client = &mut self.clients[number];
        if client.state == State::ReadOnly(conn) {
            assert_eq!(header.error, ErrorCode::NOT_READ_ONLY, "[read-only] the response to a write");
            return self.leave(node, conn);
        }
        if header.xid == ReplyHeader::NOTIFICATION_XID {
            let event = WatchEvent::decode(header.zxid, body);
            match &mut client.persistent_watch {
                Some(watch) => watch.fired(event, &self.invariants.model),
                None => client.watches.fired(&event, &self.invariants.model),
            }
            return;
        }
        if header.xid == ReplyHeader::PING_XID && header.zxid > client.reads.seen() {
            client.expect_repeated_ping();
        }
        // A ping may overtake requests that wait, or be answered before the server has seen it.
        if header.xid == ReplyHeader::PING_XID && client.pending.front().is_none_or(|pending| pending.xid != header.xid)
        {
            let seen = client.reads.seen();
            assert!(header.zxid <= seen, "[session order] a ping overtakes with {}, after {seen}", header.zxid);
            let ping = client.pending.iter().position(|pending| pending.xid == header.xid);
            client.early_pings.extend(ping.and_then(|at| client.pending.remove(at)));
            return;
        }
        let pending = client.pending.pop_front().expect("[sessions] an answer to nothing");
        assert_eq!(pending.xid, header.xid, "[sessions] answers come in the order of requests");
        let session = client.session;
        client.reads.answered(session, header.zxid);
        self.invariants.answered(session, &pending, &header, body, &client.barrier);
        client.barrier.answered(session, &pending, &header, &self.invariants.lineage);
        client.watches.answered(&pending, &header, &self.invariants.model);
        match &mut client.persistent_watch {
            // A session's watches end before its ephemerals are deleted.
            Some(_) if pending.request.op() == OpCode::CLOSE_SESSION => {}
            Some(watch) => {
                watch.excuse(self.commit_times.last_before(self.now.saturating_sub(2 * client.timeout)));
                watch.has_all_up_to(header.zxid, &self.invariants.model);
            }
            None => client.persistent_watch = PersistentWatch::added(&pending, &header),
        }
        if pending.request.op().kind() == OpKind::Write && header.error == ErrorCode::OK {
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
            State::Open(conn) if self.random.bool() && !self.plan.slows_down => {
                self.send_request(number, conn, Request::Close)
            }
            _ => self.client_dies(number),
        }
    }
}
