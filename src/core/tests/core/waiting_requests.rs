//! Requests that wait, in virtual time. The simulated port checks the three invariants of waiting at every turn.

use std::collections::BTreeMap;
use std::sync::Arc;

use zkd_core::config::Config;
use zkd_core::database::auth::Identity;
use zkd_core::database::pipeline::{AdmissionControl, ClientConnection};
use zkd_core::time::Millis;
use zkd_core::wire::ids::{ConnectionId, SessionId, Zxid};
use zkd_core::wire::jute::{JuteWrite, buffer};
use zkd_core::wire::proto::{ConnectRequest, ErrorCode, OpCode, ReplyHeader, RequestHeader};

use crate::support::client_port::ClientPort;
use crate::support::standalone::{Server, create, get, set};

const TIMEOUT_MS: u64 = 15_000;
const STEP_MS: u64 = 10;
const LIMITED: &str = "10.0.0.1";
const LARGE: usize = 200_000;
/// About what a server with 256 MiB has.
const FOOTPRINTS_MAX: usize = 8 << 20;

/// A server whose memory for requests holds two large writes.
struct Site {
    server: Server,
    port: ClientPort,
    is_disk_stalled: bool,
    /// By client: the time and the header of each response and event.
    heard: BTreeMap<u64, Vec<(u64, ReplyHeader)>>,
}

impl Site {
    fn new(lines: &str) -> Self {
        Self::with_footprints_up_to(usize::MAX, lines)
    }

    fn with_footprints_up_to(bytes: usize, lines: &str) -> Self {
        let (server, settings) =
            (Server::new(), Config::parse("zoo.cfg", &format!("dataDir=/d\n{lines}"), &[]).expect("valid"));
        let admission = AdmissionControl::scaled(16 << 10, 3 * LARGE, 0, &settings).with_footprints_up_to(bytes);
        let mut port = ClientPort::with_limits(Arc::clone(&server.database), admission, settings);
        port.serves = true;
        Self { server, port, is_disk_stalled: false, heard: BTreeMap::new() }
    }

    fn connect(&mut self, id: u64) -> Arc<ClientConnection> {
        let (client, mut request, mut frame) = (self.port.open(ConnectionId(id)), Vec::new(), Vec::new());
        let (last_zxid_seen, timeout_ms, session) = (Zxid::ZERO, TIMEOUT_MS as i32, SessionId::NONE);
        ConnectRequest { protocol_version: 0, last_zxid_seen, timeout_ms, session, password: None, read_only: None }
            .encode(&mut request);
        frame.buffer(Some(&request));
        self.port.receive(ConnectionId(id), &frame);
        self.port.read(ConnectionId(id), self.server.now.instant).into_iter().for_each(|input| self.server.give(input));
        self.server.flush();
        assert!(!self.port.write(ConnectionId(id)).expect("a connection").0.is_empty());
        client
    }

    fn connect_limited(&mut self, id: u64) {
        self.connect(id).secure(vec![Identity::new("ip", LIMITED)]);
    }

    fn frame(op: OpCode, body: &[u8]) -> Vec<u8> {
        let (mut request, mut frame) = (Vec::new(), Vec::new());
        RequestHeader { xid: if op == OpCode::PING { ReplyHeader::PING_XID } else { 1 }, op }.encode(&mut request);
        frame.buffer(Some(&[&request, body].concat()));
        frame
    }

    fn send(&mut self, id: u64, op: OpCode, body: &[u8]) {
        assert!(self.port.receive(ConnectionId(id), &Self::frame(op, body)));
    }

    fn write_large(&mut self, id: u64, count: usize) {
        (0..count).for_each(|_| self.send(id, OpCode::SET_DATA, &set("/", &"x".repeat(LARGE))));
    }

    /// Runs one round of the connections. Returns whether any can go on at once.
    fn round(&mut self) -> bool {
        let (now, mut goes_on, mut inputs) = (self.server.now.instant, false, Vec::new());
        for id in self.port.ids() {
            goes_on |= self.port.turn(id, now, &mut inputs);
            let (bytes, is_closed) = self.port.write(id).expect("a connection");
            assert!(!is_closed, "connection {id:?} is closed at {now} ms");
            let mut rest = &bytes[..];
            while let Ok((behind, Some(frame))) = buffer(rest) {
                self.heard
                    .entry(id.0)
                    .or_default()
                    .push((now.as_millis(), ReplyHeader::decode(frame).expect("a header").1));
                rest = behind;
            }
        }
        inputs.into_iter().for_each(|input| self.server.give(input));
        goes_on || self.port.take_woken()
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            while self.round() {}
            self.port.check_holders();
            self.port.check_invariants();
            if !self.is_disk_stalled {
                self.server.flush();
            }
            self.server.now.instant += Millis(STEP_MS);
        }
    }

    /// When a client got successful responses with this xid, ms.
    fn times(&self, id: u64, xid: i32) -> Vec<u64> {
        let heard = self.heard.get(&id).into_iter().flatten();
        heard
            .filter(|(_, header)| header.xid == xid && header.error == ErrorCode::OK)
            .map(|(at_ms, _)| *at_ms)
            .collect()
    }
}

#[test]
fn a_rate_limit_delays_nobody_else_and_gets_to_pings_behind_large_writes() {
    let mut site = Site::new(&format!("rateLimit.etl=writeBytes=10K for ip:{LIMITED}"));
    for id in 1..=20 {
        site.connect_limited(id);
        site.write_large(id, 4);
        site.send(id, OpCode::PING, &[]);
    }
    site.run(1000);
    site.connect(99);
    site.write_large(99, 1);
    site.run(TIMEOUT_MS);
    assert_eq!(site.times(99, 1), [1000 + STEP_MS]);
    for id in 1..=20 {
        let writes = site.times(id, 1);
        assert!(writes.len() == 4 && writes[0] >= TIMEOUT_MS / 5, "{id}: {writes:?}");
        assert!(site.times(id, ReplyHeader::PING_XID)[0] < TIMEOUT_MS / 3 - 400, "kazoo would have disconnected");
    }
}

#[test]
fn a_flood_of_small_requests_does_not_escape_its_rate_through_a_full_backlog() {
    let mut site = Site::new(&format!("rateLimit.etl=requests=100 for ip:{LIMITED}"));
    site.connect_limited(1);
    (0..100_000).for_each(|_| site.send(1, OpCode::GET_DATA, &get("/", false)));
    site.run(20_000);
    assert!((2000..2400).contains(&site.times(1, 1).len()), "{}", site.times(1, 1).len());
}

#[test]
fn a_close_behind_a_rate_limit_waits_for_half_a_timeout_although_its_client_pings() {
    let mut site = Site::new(&format!("rateLimit.etl=requests=50 for ip:{LIMITED}"));
    site.connect_limited(1);
    (0..5000).for_each(|_| site.send(1, OpCode::GET_DATA, &get("/", false)));
    site.send(1, OpCode::CLOSE_SESSION, &[]);
    for _ in 0..2 {
        site.run(TIMEOUT_MS / 5);
        site.send(1, OpCode::PING, &[]);
    }
    site.run(TIMEOUT_MS / 10 - 100);
    assert!(site.times(1, 1).len() < 500);

    // Without a flush, the close does not end the connection.
    site.is_disk_stalled = true;
    site.run(200);
    assert_eq!(site.times(1, 1).len(), 5000);
}

#[test]
fn while_the_disk_stalls_only_the_window_is_in_flight_and_no_write_fails() {
    let mut site = Site::new("");
    (1..=80).for_each(|id| drop(site.connect(id)));
    site.is_disk_stalled = true;
    for id in 1..=80 {
        site.write_large(id, 1);
        site.send(id, OpCode::PING, &[]);
    }
    site.run(TIMEOUT_MS / 3 - 100);
    assert_eq!(site.server.records.len(), 6, "the window");
    site.is_disk_stalled = false;
    site.run(2000);
    assert!((1..=80).all(|id| site.times(id, 1).len() == 1));
}

/// 1,000 clients, of which each sends one write of `bytes` to a server whose disk stalls.
fn with_many_writers(bytes: usize) -> Site {
    let mut site = Site::with_footprints_up_to(FOOTPRINTS_MAX, "");
    (0..=1000).for_each(|id| drop(site.connect(id)));
    site.is_disk_stalled = true;
    (1..=1000).for_each(|id| site.send(id, OpCode::SET_DATA, &set("/", &"x".repeat(bytes))));
    site
}

#[test]
fn the_writes_of_many_connections_stay_in_their_sockets_and_their_clients_are_not_dropped() {
    for has_tls in [false, true] {
        let mut site = with_many_writers(15_000);
        site.port.decrypts_whole_records = has_tls;
        // Beyond the deadline of every write.
        for _ in 0..TIMEOUT_MS / 500 * 2 / 3 {
            site.run(STEP_MS);
            site.server.now.instant += Millis(500 - STEP_MS);
        }
        let unread: Vec<_> = (1..=1000).filter(|id| !site.port.has_read_all(ConnectionId(*id))).collect();
        assert!(
            site.server.records.len() < 250 && unread.len() > 650,
            "{} {}",
            site.server.records.len(),
            unread.len()
        );
        assert!(
            unread.iter().all(|id| !site.times(*id, ReplyHeader::PING_XID).is_empty()),
            "a ping is answered unseen"
        );

        let in_flight = site.server.records.len();
        site.send(0, OpCode::GET_DATA, &get("/", false));
        site.send(0, OpCode::CREATE, &create("/lock", 1));
        site.run(STEP_MS);
        assert_eq!((site.times(0, 1).len(), site.server.records.len()), (1, in_flight + 1), "small requests go ahead");

        site.is_disk_stalled = false;
        site.run(2000);
        assert!((1..=1000).all(|id| site.times(id, 1).len() == 1));
    }
}

#[test]
fn many_writes_that_fit_into_the_memory_do_not_wait() {
    let mut site = with_many_writers(1024);
    site.run(STEP_MS);
    assert_eq!(site.server.records.len(), 1000);
}

#[test]
fn writes_that_were_read_during_a_stall_keep_to_the_window_afterwards() {
    let mut site = Site::new("");
    (1..=2).for_each(|id| drop(site.connect(id)));
    site.is_disk_stalled = true;
    for id in 1..=2 {
        (0..400).for_each(|_| site.send(id, OpCode::SET_DATA, &set("/", &"x".repeat(10 << 10))));
    }
    for _ in 0..4 {
        site.run(1000);
        // The window holds 128, and the first write of each connection is small enough to need no turn.
        assert!((120..=130).contains(&site.server.records.len()), "{} writes in flight", site.server.records.len());
        site.server.flush();
    }
    site.is_disk_stalled = false;
    site.run(1000);
    assert_eq!([1, 2].map(|id| site.times(id, 1).len()), [400, 400]);
}

#[test]
fn a_slow_sender_delays_others_until_their_deadline_and_no_longer() {
    let mut site = Site::new("");
    let frame = Site::frame(OpCode::SET_DATA, &set("/", &"x".repeat(2 * LARGE)));
    (1..=2).for_each(|id| drop(site.connect(id)));
    site.port.receive(ConnectionId(1), &frame[..LARGE]);
    site.run(100);
    site.write_large(2, 1);
    for byte in &frame[LARGE..LARGE + 7] {
        site.port.receive(ConnectionId(1), &[*byte]);
        site.run(1000);
    }
    assert_eq!(site.times(2, 1), [100 + TIMEOUT_MS / 3 + STEP_MS]);
    site.port.receive(ConnectionId(1), &frame[LARGE + 7..]);
    site.run(100);
    assert_eq!(site.times(1, 1).len(), 1, "the slow client is served too");
}

#[test]
fn a_ping_that_the_server_cannot_see_is_answered_while_no_memory_is_left() {
    let mut site = Site::new("");
    let frame = Site::frame(OpCode::SET_DATA, &set("/", &"x".repeat(4 * LARGE)));
    for id in 1..=3 {
        site.connect(id);
        site.port.receive(ConnectionId(id), if id < 3 { &frame[..LARGE] } else { &frame });
    }
    site.send(3, OpCode::PING, &[]);
    for byte in &frame[LARGE..LARGE + 13] {
        (1..=2).for_each(|id| assert!(site.port.receive(ConnectionId(id), &[*byte])));
        site.run(1000);
    }
    assert_eq!((site.times(3, 1), site.times(3, ReplyHeader::PING_XID)), (vec![], vec![7500, 11_250]));
}

/// 30 clients restore a recursive watch that has missed 1,000 changes, and then ping.
fn with_catching_up_clients() -> Site {
    let mut site = Site::new("");
    (0..=30).for_each(|id| drop(site.connect(id)));
    let mut watches = site.server.database.read().last_zxid().0.to_be_bytes().to_vec();
    (0..1000).for_each(|number| site.send(0, OpCode::CREATE, &create(&format!("/{number}"), 0)));
    site.run(100);
    [0, 0, 0, 0, 1].into_iter().for_each(|length| watches.length(length));
    watches.ustring("/");
    for id in 1..=30 {
        site.send(id, OpCode::SET_WATCHES2, &watches);
        site.send(id, OpCode::PING, &[]);
    }
    site
}

#[test]
fn clients_catch_up_one_at_a_time() {
    let mut site = with_catching_up_clients();
    site.run(STEP_MS);
    assert!((1..=30).all(|id| site.times(id, ReplyHeader::NOTIFICATION_XID).len() == 1000));
}

#[test]
fn after_a_second_watches_are_restored_without_catching_up() {
    let mut site = with_catching_up_clients();
    // A machine so slow that a round takes 100 ms.
    for _ in 0..12 {
        site.round();
        site.server.now.instant += Millis(100);
    }
    let skipped: Vec<_> = (1..=30).filter(|id| site.times(*id, ReplyHeader::NOTIFICATION_XID).is_empty()).collect();
    assert!((15..30).contains(&skipped.len()), "{skipped:?}");
    assert!(skipped.iter().all(|id| site.times(*id, 1) == [1100] && site.times(*id, ReplyHeader::PING_XID) == [300]));
    let database = site.server.database.read();
    assert!(database.overload().gauges().contains(&("incomplete_watch_replays", skipped.len() as u64)));
    assert_eq!(database.with_watches(|watches| watches.len()), 30);
}

#[test]
fn only_a_ping_that_overtakes_nothing_has_a_zxid() {
    let zxids_of_pings = |site: &Site, id: u64| -> Vec<Zxid> {
        let pings = site.heard[&id].iter().filter(|(_, header)| header.xid == ReplyHeader::PING_XID);
        pings.map(|(_, header)| header.zxid).collect()
    };

    let mut site = with_catching_up_clients();
    site.run(STEP_MS);
    site.send(30, OpCode::PING, &[]);
    site.run(STEP_MS);
    let last = site.server.database.read().last_zxid();
    assert_eq!(zxids_of_pings(&site, 30).last(), Some(&last));

    let mut site = with_catching_up_clients();
    for _ in 0..5 {
        site.round();
        site.server.now.instant += Millis(100);
    }
    assert_eq!((site.times(30, 1), zxids_of_pings(&site, 30)), (vec![], vec![Zxid::ZERO]));
}
