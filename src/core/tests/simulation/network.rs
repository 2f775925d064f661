//! The network: each connection has two streams of bytes, with delays, partitions and breaks.
//!
//! A partition holds the bytes of a stream back, as the retransmissions of TCP would. They arrive after the partition
//! has ended, unless one end has given up.

use std::collections::VecDeque;

use zkd_core::replication::peer::Input;
use zkd_core::wire::ids::LinkId;

use super::schedule::{Event, Purpose, Us, ms};
use super::support::environment::{ConnId, Environment};
use super::world::World;

/// What a connection transports.
#[derive(Debug)]
pub(crate) enum Chunk {
    /// Bytes.
    Bytes(Vec<u8>),
    /// The other end has closed the connection, or does not know it.
    End,
}

/// The purpose of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionKind {
    /// Elections.
    Election,
    /// The learner is end 0, the leader is end 1. Each has its own id for the connection.
    Quorum(LinkId, LinkId),
    /// The client is end 0, the server is end 1.
    Client,
}

pub(crate) struct End {
    pub(crate) node: usize,
    pub(crate) boot: u32,
    pub(crate) open: bool,
}

#[derive(Default)]
struct ByteStream {
    next_at: Us,
    held: VecDeque<Chunk>,
    releasing: bool,
    /// Bytes were lost. No more bytes arrive, because a stream has no gaps.
    lost: bool,
}

pub(crate) struct Connection {
    pub(crate) kind: ConnectionKind,
    pub(crate) ends: [End; 2],
    /// `streams[0]` goes from end 0 to end 1.
    streams: [ByteStream; 2],
}

/// All connections, and the partitions and delays between machines.
pub(crate) struct Network {
    nodes: usize,
    blocked: Vec<bool>,
    slow: Vec<Us>,
    pub(crate) conns: Vec<Connection>,
}

impl Network {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { nodes, blocked: vec![false; nodes * nodes], slow: vec![0; nodes * nodes], conns: Vec::new() }
    }

    pub(crate) fn is_blocked(&self, from: usize, to: usize) -> bool {
        self.blocked[from * self.nodes + to]
    }

    pub(crate) fn block(&mut self, from: usize, to: usize) {
        self.blocked[from * self.nodes + to] = true;
    }

    pub(crate) fn slow_down(&mut self, from: usize, to: usize, by: Us) {
        self.slow[from * self.nodes + to] = by;
    }

    pub(crate) fn speed_up(&mut self) {
        self.slow.fill(0);
    }

    /// Whether all bytes arrive with the usual latency.
    pub(crate) fn is_healthy(&self) -> bool {
        !self.blocked.contains(&true) && self.slow.iter().all(|by| *by == 0)
    }

    fn is_open(&self, a: usize, b: usize) -> bool {
        !self.is_blocked(a, b) && !self.is_blocked(b, a)
    }

    /// The connections with an open end in this process, with the number of this end.
    pub(crate) fn ends_of(&self, node: usize, boot: u32) -> Vec<(ConnId, usize)> {
        let mut found = Vec::new();
        for (id, conn) in self.conns.iter().enumerate() {
            for (at, end) in conn.ends.iter().enumerate() {
                if end.open && end.node == node && end.boot == boot {
                    found.push((id, at));
                }
            }
        }
        found
    }
}

/// The timeout for establishing a connection, unless it goes to a leader.
pub(crate) const DIAL_TIMEOUT: Us = ms(800);
/// How long TCP retransmits at most before it gives a connection up.
pub(crate) const TCP_TIMEOUT_MAX: Us = ms(8000);
/// How long after the end of a partition the bytes that it has held back arrive, at most.
pub(crate) const RETRANSMISSION_MAX: Us = ms(200);

impl World {
    fn latency(&mut self, from: usize, to: usize) -> Us {
        let mean = self.plan.latency;
        let extra = self.network.slow[from * self.network.nodes + to] + self.slowness.of_link(from, to);
        mean / 4 + self.random.u64(0..=mean * 3 / 2) + self.plan.distance.one_way(from, to) + extra + 1
    }

    fn round_trip(&mut self, from: usize, to: usize) -> Us {
        self.latency(from, to) + self.latency(to, from)
    }

    fn dial_timeout(&mut self, from: usize, purpose: Purpose) -> Us {
        if let Purpose::Follow(..) = purpose { self.process(from).dial_timeout } else { DIAL_TIMEOUT }
    }

    fn has_local_proxy(&self, purpose: Purpose) -> bool {
        self.plan.has_local_proxies && purpose != Purpose::Client
    }

    /// Begins to connect. The result is an event.
    pub(crate) fn connect(&mut self, from: usize, to: usize, purpose: Purpose) {
        let boot = self.boot_of(from);
        if self.has_local_proxy(purpose) {
            let at = self.now + self.latency(from, from) + self.slowness.of_connect(from);
            return self.schedule.at(at, Event::Secured { from, boot, to, purpose });
        }
        let at = self.now + self.round_trip(from, to) + self.slowness.of_connect(from);
        let until = self.now + self.dial_timeout(from, purpose);
        if matches!(purpose, Purpose::Follow(..)) && at > until {
            return self.schedule.at(until, Event::DialFailed { from, boot, to, purpose });
        }
        self.schedule.at(at, Event::Dialled { from, boot, to, purpose });
    }

    /// TCP has connected, unless the other machine is out of reach or refuses.
    pub(crate) fn dialled(&mut self, from: usize, boot: u32, to: usize, purpose: Purpose) {
        let round_trips = if purpose == Purpose::Client { 0 } else { self.plan.distance.handshake_round_trips };
        let is_accepted = self.network.is_open(from, to) && self.accepts(to, purpose);
        if round_trips == 0 || !is_accepted {
            return self.secured(from, boot, to, purpose);
        }
        let at = self.now + round_trips * self.round_trip(from, to);
        self.schedule.at(at, Event::Secured { from, boot, to, purpose });
    }

    /// All handshakes have ended, unless the other machine is out of reach or refuses.
    pub(crate) fn secured(&mut self, from: usize, boot: u32, to: usize, purpose: Purpose) {
        if self.boot_of(from) != boot {
            return;
        }
        if !self.network.is_open(from, to) || !self.is_powered(to) {
            let at = self.now + self.dial_timeout(from, purpose);
            self.schedule.at(at, Event::DialFailed { from, boot, to, purpose });
            return;
        }
        if self.accepts(to, purpose) {
            let conn = self.open(from, to, purpose);
            return self.connected(conn, purpose);
        }
        if !self.plan.has_proxies {
            return self.dial_failed(from, to, purpose);
        }
        // A proxy has accepted the connection, and closes it because nothing listens behind it.
        if purpose == Purpose::Election {
            let conn = self.open(from, to, purpose);
            self.close_end(conn, 1);
            return self.connected(conn, purpose);
        }
        if let Purpose::Follow(link, ..) = purpose {
            self.give(from, Input::LeaderConnected(link));
        }
        let at = self.now + self.latency(to, from);
        self.schedule.at(at, Event::DialFailed { from, boot, to, purpose });
    }

    fn open(&mut self, from: usize, to: usize, purpose: Purpose) -> ConnId {
        let kind = match purpose {
            Purpose::Election => ConnectionKind::Election,
            Purpose::Follow(link, ..) => ConnectionKind::Quorum(link, self.process(to).quorum_port.next_link()),
            Purpose::Client => ConnectionKind::Client,
        };
        let end = |node, boot| End { node, boot, open: true };
        let ends = [end(from, self.boot_of(from)), end(to, self.boot_of(to))];
        let conn = self.network.conns.len();
        // A local proxy has still to connect, and to make its handshakes.
        let round_trips = if self.has_local_proxy(purpose) { 1 + self.plan.distance.handshake_round_trips } else { 0 };
        let one_way = self.plan.distance.one_way(from, to);
        let stream = || ByteStream { next_at: self.now + (2 * round_trips + 1) * one_way, ..ByteStream::default() };
        self.network.conns.push(Connection { kind, ends, streams: [stream(), stream()] });
        conn
    }

    /// Sends bytes from one end, in one chunk or several.
    pub(crate) fn send_bytes(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        if bytes.is_empty() || !self.network.conns[conn].ends[end].open {
            return;
        }
        let splits =
            self.network.conns[conn].kind != ConnectionKind::Election && bytes.len() > 1 && self.random.u32(0..8) == 0;
        if splits {
            let at = self.random.usize(1..bytes.len());
            self.transmit(conn, end, Chunk::Bytes(bytes[..at].to_vec()));
            self.transmit(conn, end, Chunk::Bytes(bytes[at..].to_vec()));
        } else {
            self.transmit(conn, end, Chunk::Bytes(bytes));
        }
    }

    /// Closes one end. The other end learns of it after the bytes sent before.
    pub(crate) fn close_end(&mut self, conn: ConnId, end: usize) {
        if std::mem::replace(&mut self.network.conns[conn].ends[end].open, false) {
            self.transmit(conn, end, Chunk::End);
        }
    }

    fn transmit(&mut self, conn: ConnId, from_end: usize, chunk: Chunk) {
        let ends = &self.network.conns[conn].ends;
        let (from, to) = (ends[from_end].node, ends[1 - from_end].node);
        let latency = self.latency(from, to);
        let stream = &mut self.network.conns[conn].streams[from_end];
        let at = (self.now + latency).max(stream.next_at);
        stream.next_at = at;
        self.schedule.at(at, Event::Deliver { conn, from_end, chunk });
    }

    pub(crate) fn deliver(&mut self, conn: ConnId, from_end: usize, chunk: Chunk) {
        let ends = &self.network.conns[conn].ends;
        let blocked = self.network.is_blocked(ends[from_end].node, ends[1 - from_end].node);
        let stream = &mut self.network.conns[conn].streams[from_end];
        if stream.lost && matches!(chunk, Chunk::Bytes(_)) {
            return;
        }
        if !blocked && stream.held.is_empty() {
            self.arrive(conn, 1 - from_end, chunk);
            return;
        }
        stream.held.push_back(chunk);
        if stream.held.len() == 1 {
            // TCP gives up after some time.
            let timeout = self.random.u64(ms(1000)..TCP_TIMEOUT_MAX);
            self.schedule.at(self.now + timeout, Event::Broken { conn, end: from_end });
        }
    }

    fn arrive(&mut self, conn: ConnId, to_end: usize, chunk: Chunk) {
        let ends = &self.network.conns[conn].ends;
        if !ends[to_end].open {
            // A new process at that end does not know this connection, and resets it.
            if self.is_powered(ends[to_end].node) && ends[1 - to_end].open {
                self.transmit(conn, to_end, Chunk::End);
            }
            return;
        }
        match chunk {
            Chunk::Bytes(bytes) => self.received(conn, to_end, &bytes),
            Chunk::End => self.broken(conn, to_end),
        }
    }

    /// One end gives up if its bytes are still held back or lost.
    pub(crate) fn time_out(&mut self, conn: ConnId, end: usize) {
        let stream = &mut self.network.conns[conn].streams[end];
        // Real TCP waits for minutes, so it outlasts a short outage.
        let is_overdue = !stream.held.is_empty() && self.outage.is_none();
        if !is_overdue && !stream.lost {
            return;
        }
        stream.held.clear();
        stream.lost = true;
        if self.network.conns[conn].ends[end].open {
            self.transmit(conn, end, Chunk::End);
        }
        self.broken(conn, end);
    }

    /// One end learns that the connection is closed.
    fn broken(&mut self, conn: ConnId, end: usize) {
        if std::mem::replace(&mut self.network.conns[conn].ends[end].open, false) {
            self.trace(|_| format!("connection {conn} is gone at end {end}"));
            self.lost(conn, end);
        }
    }

    /// A connection breaks. Bytes on their way are lost, and both ends learn of it.
    pub(crate) fn cut(&mut self, conn: ConnId) {
        self.reset(conn, 0);
        self.reset(conn, 1);
    }

    /// One end loses the bytes that it has sent, and learns soon that its connection is broken.
    pub(crate) fn reset(&mut self, conn: ConnId, end: usize) {
        let at = self.now + self.random.u64(0..ms(20));
        let stream = &mut self.network.conns[conn].streams[end];
        stream.held.clear();
        stream.lost = true;
        self.schedule.at(at, Event::Broken { conn, end });
    }

    /// Ends all partitions.
    pub(crate) fn heal(&mut self) {
        if !self.network.blocked.contains(&true) {
            return;
        }
        self.trace(|_| "the network heals".to_owned());
        self.network.blocked.fill(false);
        for conn in 0..self.network.conns.len() {
            for from_end in [0, 1] {
                let stream = &mut self.network.conns[conn].streams[from_end];
                if stream.held.is_empty() || std::mem::replace(&mut stream.releasing, true) {
                    continue;
                }
                let at = self.now + self.random.u64(1..RETRANSMISSION_MAX);
                self.schedule.at(at, Event::Release { conn, from_end });
            }
        }
    }

    pub(crate) fn release(&mut self, conn: ConnId, from_end: usize) {
        let ends = &self.network.conns[conn].ends;
        let blocked = self.network.is_blocked(ends[from_end].node, ends[1 - from_end].node);
        let stream = &mut self.network.conns[conn].streams[from_end];
        stream.releasing = false;
        if blocked {
            return;
        }
        for chunk in std::mem::take(&mut stream.held) {
            self.arrive(conn, 1 - from_end, chunk);
        }
    }
}
