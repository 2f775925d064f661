//! Connections to client ports.

use zkd_core::config::Config;
use zkd_core::database::pipeline::{AdmissionControl, SharedDatabase};
use zkd_core::wire::ids::ConnectionId;

use super::support::client_port::ClientPort;
use super::support::environment::{ConnId, Environment};
use super::world::World;

/// The server's end of a client's connection.
const SERVER_END: usize = 1;

/// The id that the server has for a connection.
fn id_of(conn: ConnId) -> ConnectionId {
    ConnectionId(conn as u64 + 1)
}

fn conn_of(id: ConnectionId) -> ConnId {
    usize::try_from(id.0 - 1).expect("the number of a connection")
}

impl World {
    /// For one seed in four, requests wait for a rate limit, for the throttle, for memory and for turns.
    pub(crate) fn client_port(&self, node: usize, database: SharedDatabase) -> ClientPort {
        if self.seed % 4 != 1 || self.is_apache(node) {
            return ClientPort::new(database);
        }
        let mut random = fastrand::Rng::with_seed(self.seed);
        let lines = [
            ("rateLimit.all", format!("requests={} writeBytes={} for ip:*", random.u32(5..100), random.u32(300..5000))),
            ("request_throttle_max_requests", random.u32(0..4).to_string()),
        ];
        let settings =
            Config::parse_embedded(&lines.map(|(key, value)| (key.to_owned(), value))).expect("valid settings");
        let admission = AdmissionControl::scaled(random.usize(8..16), random.usize(50..500), 1000, &settings);
        ClientPort::with_limits(database, admission, settings)
    }

    pub(crate) fn client_connected(&mut self, conn: ConnId) {
        let node = self.network.conns[conn].ends[SERVER_END].node;
        self.process(node).client_port.open(id_of(conn));
        self.client_reached(conn);
    }

    pub(crate) fn server_bytes(&mut self, conn: ConnId, bytes: &[u8]) {
        let node = self.network.conns[conn].ends[SERVER_END].node;
        if self.process(node).client_port.receive(id_of(conn), bytes) && !self.servers[node].paused {
            self.read_client(node, conn);
            if self.process(node).client_port.has_read_all(id_of(conn)) {
                self.server_hears(conn);
            }
            self.write_client(node, conn);
            self.plan_turns(node);
        }
    }

    fn read_client(&mut self, node: usize, conn: ConnId) {
        let now = self.clock(node).instant;
        for input in self.process(node).client_port.read(id_of(conn), now) {
            self.give(node, input);
        }
    }

    fn write_client(&mut self, node: usize, conn: ConnId) {
        let Some((bytes, closing)) = self.process(node).client_port.write(id_of(conn)) else { return };
        self.server_sends(conn, &bytes);
        self.send_bytes(conn, SERVER_END, bytes);
        if closing {
            self.close_end(conn, SERVER_END);
            self.server_lost_client(conn);
        }
    }

    /// Sends the answers that are ready, and reads the requests that waited for them.
    pub(crate) fn serve_clients(&mut self, node: usize) {
        for id in self.process(node).client_port.ids() {
            let conn = conn_of(id);
            self.write_client(node, conn);
            self.read_client(node, conn);
            self.write_client(node, conn);
        }
        self.process(node).client_port.check_holders();
        self.process(node).client_port.check_invariants();
        if let Some(sessions) = self.process(node).program.zkd().and_then(|peer| peer.sessions()) {
            sessions.check_invariants();
        }
        self.plan_turns(node);
    }

    /// Schedules a step for the connections that wait.
    fn plan_turns(&mut self, node: usize) {
        let port = &self.process(node).client_port;
        let due = port.next_deadline();
        if port.take_woken() {
            self.plan_step(node);
        }
        self.plan_tick(node, due);
    }

    /// Closes the connection of one client. Returns whether there was one.
    pub(crate) fn dismiss_client(&mut self, node: usize) -> bool {
        let Some(conn) = self.process(node).client_port.ids().pop().map(conn_of) else { return false };
        self.close_end(conn, SERVER_END);
        self.server_lost_client(conn);
        true
    }

    pub(crate) fn server_lost_client(&mut self, conn: ConnId) {
        let node = self.network.conns[conn].ends[SERVER_END].node;
        if let Some(input) = self.process(node).client_port.close(id_of(conn)) {
            self.give(node, input);
        }
    }
}
