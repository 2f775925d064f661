//! Clients. Each connects to one server, makes one request, and closes its session. A write creates a znode with a new number.

use zkd_core::wire::ids::{ConnectionId, SessionId, Zxid};
use zkd_core::wire::proto::{ConnectRequest, ErrorCode, ReplyHeader, RequestHeader};

use super::entries::Entries;
use super::host::HostId;
use super::promises::WriteNumber;
use super::settings::LARGE_BYTES;
use super::{Event, Site};
use crate::requests::{Request, WITH_TTL};
use crate::schedule::ms;
use crate::support::environment::Environment;

const SESSION_TIMEOUT_MS: i32 = 2000;
const REQUEST_XID: i32 = 1;
const CLOSE_XID: i32 = 2;

/// A client's connection.
pub(super) struct Visit {
    id: ConnectionId,
    /// `None` once it is sent.
    request: Option<Request>,
    write: Option<WriteNumber>,
}

fn frame(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut body = Vec::new();
    encode(&mut body);
    let length = u32::try_from(body.len()).expect("a short frame");
    [&length.to_be_bytes()[..], &body].concat()
}

fn request_frame(xid: i32, request: &Request) -> Vec<u8> {
    frame(|out| {
        RequestHeader { xid, op: request.op() }.encode(out);
        request.encode(out);
    })
}

impl Site {
    pub(super) fn write_somewhere(&mut self) {
        let wait = self.random.u64(ms(200)..ms(1400));
        self.after(wait, Event::Write);
        let serving: Vec<_> = (0..self.hosts.len()).filter(|host| self.serves(*host)).collect();
        if let Some(host) = self.random.choice(serving) {
            self.write_at(host);
        }
    }

    pub(super) fn write_at(&mut self, host: HostId) {
        self.create_at(host, String::new(), 0);
    }

    pub(super) fn write_large_at(&mut self, host: HostId) {
        self.large_writes.made += 1;
        self.create_at(host, "x".repeat(LARGE_BYTES), 0);
    }

    pub(super) fn write_with_ttl_at(&mut self, host: HostId) {
        self.create_at(host, String::new(), WITH_TTL);
    }

    fn create_at(&mut self, host: HostId, data: String, flags: i32) {
        let number = self.ledger.next_write();
        let request = Request::Create { path: format!("/{number}"), data, flags };
        self.visit(host, request, Some(number));
    }

    /// Asks a server for these members.
    pub(super) fn ask_for_members(&mut self, host: HostId, entries: &Entries) {
        let request =
            Request::Reconfig { joining: None, leaving: None, members: Some(entries.lines(None)), version: -1 };
        self.visit(host, request, None);
    }

    fn visit(&mut self, host: HostId, request: Request, write: Option<WriteNumber>) {
        if !self.serves(host) {
            return;
        }
        let id = ConnectionId(self.random.u64(1..));
        let connect = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: SESSION_TIMEOUT_MS,
            session: SessionId::NONE,
            password: Some(&[0; 16]),
            read_only: Some(false),
        };
        let process = self.process(host);
        process.client_port.open(id);
        process.client_port.receive(id, &frame(|out| connect.encode(out)));
        process.visits.push(Visit { id, request: Some(request), write });
        self.plan_step(host);
    }

    pub(super) fn serve_clients(&mut self, host: HostId) {
        let mut visits = std::mem::take(&mut self.process(host).visits);
        visits.retain_mut(|visit| self.serve(host, visit));
        self.process(host).visits = visits;
    }

    /// Returns whether the connection is still open.
    fn serve(&mut self, host: HostId, visit: &mut Visit) -> bool {
        let Some((response, is_closed)) = self.process(host).client_port.write(visit.id) else { return false };
        if !response.is_empty() {
            let next = match visit.request.take() {
                Some(request) => request_frame(REQUEST_XID, &request),
                None => {
                    let (_, header) = ReplyHeader::decode(&response[4..]).expect("a response");
                    if let Some(number) = visit.write.take().filter(|_| header.error == ErrorCode::OK) {
                        self.acknowledged(host, number);
                    }
                    request_frame(CLOSE_XID, &Request::Close)
                }
            };
            self.process(host).client_port.receive(visit.id, &next);
        }
        let now = self.clock().instant;
        let port = &mut self.process(host).client_port;
        let inputs = if is_closed { Vec::from_iter(port.close(visit.id)) } else { port.read(visit.id, now) };
        for input in inputs {
            self.give(host, input);
        }
        !is_closed
    }
}
