//! The client port of a simulated server, as `net::connection` has it: passes the requests of each connection to the
//! server's core, and returns the answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use zkd_core::database::pipeline::{
    ClientConnection, ConnectionPhase, FrameArrival, LongRead, Received, ServerStatistics, SharedDatabase, disconnect,
    receive, receive_connect_request,
};
use zkd_core::replication::peer::Input;
use zkd_core::wire::ids::ConnectionId;

struct Connection {
    client: Arc<ClientConnection>,
    input: BytesMut,
}

/// The client connections of one process.
pub(crate) struct ClientPort {
    database: SharedDatabase,
    /// Whether clients may connect.
    pub(crate) serves: bool,
    statistics: Arc<ServerStatistics>,
    connections: BTreeMap<ConnectionId, Connection>,
}

impl ClientPort {
    pub(crate) fn new(database: SharedDatabase) -> Self {
        Self { database, serves: false, statistics: Arc::default(), connections: BTreeMap::new() }
    }

    pub(crate) fn open(&mut self, id: ConnectionId) {
        let client = ClientConnection::new(id, ([127, 0, 0, 1], 1).into(), 0, Arc::clone(&self.statistics));
        self.connections.insert(id, Connection { client, input: BytesMut::new() });
    }

    /// All connections, in the order of their numbers.
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        self.connections.keys().copied().collect()
    }

    /// Keeps bytes until they are read. Returns false if the connection is closed.
    pub(crate) fn receive(&mut self, id: ConnectionId, bytes: &[u8]) -> bool {
        let connection = self.connections.get_mut(&id);
        connection.is_some_and(|connection| {
            connection.input.extend_from_slice(bytes);
            true
        })
    }

    /// Handles whole frames while the connection accepts them. Returns the inputs for the server.
    pub(crate) fn read(&mut self, id: ConnectionId, now_ms: u64) -> Vec<Input> {
        let mut writes = Vec::new();
        let mut inputs = Vec::new();
        let Some(Connection { client, input }) = self.connections.get_mut(&id) else { return inputs };
        let database = self.database.read();
        let mut state = client.lock();
        while matches!(state.phase(), ConnectionPhase::New | ConnectionPhase::Open)
            && let Some(length) = input.first_chunk().map(|length| u32::from_be_bytes(*length) as usize)
            && let Some(frame) = input.get(4..4 + length).map(<[u8]>::to_vec)
        {
            input.advance(4 + length);
            if state.phase() == ConnectionPhase::Open {
                match receive(&database, client, &mut state, &frame, FrameArrival::at(now_ms)) {
                    Received::Done => {}
                    Received::Write(request) => writes.push(request),
                }
            } else if self.serves {
                let request = receive_connect_request(&database, &mut state, client.address(), &frame, |_| true);
                inputs.extend(request.map(|request| Input::Connect(Arc::clone(client), request)));
            } else {
                state.cut();
            }
        }
        if state.has_long_read() {
            drop(state);
            let mut read = LongRead::default();
            while !read.advance(&database, client, now_ms) {}
        }
        if !writes.is_empty() {
            inputs.push(Input::Writes(writes));
        }
        inputs
    }

    /// Takes the bytes for a client, and whether its connection closes after them.
    pub(crate) fn write(&mut self, id: ConnectionId) -> Option<(Vec<u8>, bool)> {
        let mut state = self.connections.get(&id)?.client.lock();
        Some((state.take_out(), state.is_finished()))
    }

    /// The connection is closed. Returns the input for the server.
    pub(crate) fn close(&mut self, id: ConnectionId) -> Option<Input> {
        let Connection { client, .. } = self.connections.remove(&id)?;
        disconnect(&self.database.read(), &client);
        Some(Input::Disconnected(id))
    }
}
