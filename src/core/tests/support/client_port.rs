//! The client port of a simulated server, as `net::connection` has it: passes the bytes of each connection to the
//! server's core, and returns the answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Wake, Waker};

use bytes::BytesMut;
use zkd_core::config::Config;
use zkd_core::database::pipeline::{
    AdmissionControl, ClientConnection, ClientLimits, Intake, IntakeContext, ServerStatistics, SharedDatabase,
    WaitReason, disconnect, receive_connect_request,
};
use zkd_core::replication::peer::Input;
use zkd_core::time::{Instant, Now, WallTime};
use zkd_core::wire::ids::ConnectionId;

use super::waits::WaitRecord;

struct Connection {
    client: Arc<ClientConnection>,
    /// What the server has not read yet.
    socket: BytesMut,
    /// Output that a slow client has not taken yet.
    unsent: Vec<u8>,
    has_taken_output: bool,
    intake: Intake,
    /// When its next turn is due.
    due: Option<Instant>,
    is_idle: bool,
    /// How many bytes at the start of `socket` TLS has decrypted.
    decrypted: usize,
    record: WaitRecord,
}

/// Set when it is a connection's turn in a queue.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

/// The client connections of one process.
pub(crate) struct ClientPort {
    database: SharedDatabase,
    /// Whether clients may connect.
    pub(crate) serves: bool,
    /// Whether the clients use TLS, with one record for all that they have sent.
    pub(crate) decrypts_whole_records: bool,
    pub(crate) statistics: Arc<ServerStatistics>,
    admission: AdmissionControl,
    limits: ClientLimits,
    woken: Arc<Woken>,
    waker: Waker,
    connections: BTreeMap<ConnectionId, Connection>,
}

impl ClientPort {
    /// With so much memory that no request of a test waits.
    pub(crate) fn new(database: SharedDatabase) -> Self {
        let settings = Config::default();
        Self::with_limits(database, AdmissionControl::scaled(16 << 10, 1 << 30, 1 << 30, &settings), settings)
    }

    pub(crate) fn with_limits(database: SharedDatabase, admission: AdmissionControl, settings: Config) -> Self {
        let (limits, woken) = (ClientLimits::new(&Arc::new(settings)), Arc::<Woken>::default());
        let (statistics, connections, waker) = (Arc::default(), BTreeMap::new(), Waker::from(Arc::clone(&woken)));
        Self {
            database,
            serves: false,
            decrypts_whole_records: false,
            statistics,
            admission,
            limits,
            woken,
            waker,
            connections,
        }
    }

    pub(crate) fn open(&mut self, id: ConnectionId) -> Arc<ClientConnection> {
        let client =
            ClientConnection::new(id, ([127, 0, 0, 1], 1).into(), WallTime::UNIX_EPOCH, Arc::clone(&self.statistics));
        let connection = Connection {
            client: Arc::clone(&client),
            socket: BytesMut::new(),
            unsent: Vec::new(),
            has_taken_output: false,
            intake: Intake::default(),
            due: None,
            is_idle: true,
            decrypted: 0,
            record: WaitRecord::default(),
        };
        self.connections.insert(id, connection);
        client
    }

    /// All connections, in the order of their numbers.
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        self.connections.keys().copied().collect()
    }

    /// Keeps bytes until they are read. Returns false if the connection is closed.
    pub(crate) fn receive(&mut self, id: ConnectionId, bytes: &[u8]) -> bool {
        let connection = self.connections.get_mut(&id);
        connection.is_some_and(|connection| {
            connection.socket.extend_from_slice(bytes);
            connection.record.client_sends(bytes);
            true
        })
    }

    /// Whether the server has read all that a client has sent.
    pub(crate) fn has_read_all(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|connection| connection.socket.is_empty())
    }

    /// When the next connection needs a turn although nothing else has happened.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.connections.values().filter_map(|connection| connection.due).min()
    }

    /// Whether a connection needs a turn because another has left a queue. The caller has to give one to all.
    pub(crate) fn take_woken(&self) -> bool {
        self.woken.0.swap(false, Relaxed)
    }

    /// Lets a connection read and handle what it can. Returns the inputs for the server.
    pub(crate) fn read(&mut self, id: ConnectionId, now: Instant) -> Vec<Input> {
        let mut inputs = Vec::new();
        while self.turn(id, now, &mut inputs) {}
        inputs
    }

    /// Gives a connection one turn, and lets it read once. Returns whether it can go on at once.
    pub(crate) fn turn(&mut self, id: ConnectionId, now: Instant, inputs: &mut Vec<Input>) -> bool {
        let Some(Connection { client, socket, unsent, has_taken_output, intake, due, is_idle, decrypted, record }) =
            self.connections.get_mut(&id)
        else {
            return false;
        };
        let is_large_record =
            self.decrypts_whole_records && *decrypted == 0 && socket.len() > self.admission.large_bytes();
        let mut context = IntakeContext {
            connection: client,
            admission: &self.admission,
            limits: &self.limits,
            waker: &self.waker,
            unsent: unsent.len(),
            has_taken_output: std::mem::take(has_taken_output),
            decrypted_bytes: *decrypted,
            lacks_memory_for_record: is_large_record && !self.admission.has_memory_for_records(),
            spare_output: Vec::new,
        };
        *is_idle = intake.is_idle(&context);
        if *is_idle && socket.is_empty() {
            (record.reason, *due) = (None, None);
            return false;
        }
        let database = self.database.read();
        let mut give = |intake: &mut Intake, context, input| {
            let mut pass = intake.begin_pass(context, &database, input);
            let wall = WallTime::from_unix_millis(now.as_millis().cast_signed());
            while pass.advance(Now { instant: now, wall }) {}
            let mut outcome = pass.end(now);
            let mut state = client.lock();
            record.after_turn(&outcome, &state, now);
            match outcome.connect_request.take() {
                Some(frame) if self.serves => {
                    let request = receive_connect_request(&database, &mut state, client.address(), &frame, |_| true);
                    inputs.extend(request.map(|request| Input::Connect(Arc::clone(client), request)));
                }
                Some(_) => drop(state.abort()),
                None if outcome.writes.is_empty() => {}
                None => inputs.push(Input::Writes(std::mem::take(&mut outcome.writes))),
            }
            *due = outcome.due;
            (outcome.readable, outcome.has_progressed || outcome.due == Some(now))
        };
        let (readable, goes_on) =
            if *is_idle { (self.admission.large_bytes(), false) } else { give(intake, context, None) };
        if goes_on || readable == 0 {
            *is_idle = false;
            return goes_on;
        }
        if socket.is_empty() {
            intake.socket_is_empty();
            return false;
        }
        if is_large_record {
            *decrypted = socket.len();
        }
        let bytes = socket.split_to(readable.min(socket.len()));
        *decrypted = decrypted.saturating_sub(bytes.len());
        context.decrypted_bytes = *decrypted;
        give(intake, context, Some(&bytes));
        *is_idle = false;
        true
    }

    /// Takes the bytes for a client, and whether its connection closes after them.
    pub(crate) fn write(&mut self, id: ConnectionId) -> Option<(Vec<u8>, bool)> {
        let Connection { client, socket, record, .. } = self.connections.get_mut(&id)?;
        let (mut state, mut bytes) = (client.lock(), Vec::new());
        while state.has_out() {
            bytes.append(&mut state.take_out());
        }
        record.server_sends(&bytes, &state, !socket.is_empty());
        Some((bytes, state.is_finished()))
    }

    /// In place of [`Self::write`], for a slow client: takes at most this many bytes, and returns their number.
    pub(crate) fn write_at_most(&mut self, id: ConnectionId, bytes_max: usize) -> usize {
        let Some(Connection { client, unsent, has_taken_output, .. }) = self.connections.get_mut(&id) else { return 0 };
        let mut state = client.lock();
        while unsent.len() < bytes_max && state.has_out() {
            unsent.append(&mut state.take_out());
        }
        let taken = unsent.drain(..bytes_max.min(unsent.len())).len();
        *has_taken_output |= taken > 0;
        taken
    }

    /// Checks the invariants of all connections, and of the pools that they share.
    pub(crate) fn check_invariants(&self) {
        for connection in self.connections.values() {
            connection.client.check_invariants(&connection.intake);
        }
        let connections = self.connections.values().map(|connection| (&*connection.client, &connection.intake));
        self.admission.check_invariants(connections);
    }

    /// A client that waits for its rate limit or for itself holds nothing. Call this after all connections have read.
    pub(crate) fn check_holders(&self) {
        let may_hold = |one: &Connection| {
            let is_delayed =
                matches!(one.record.reason, Some(WaitReason::Claim | WaitReason::Rate | WaitReason::OwnOutput));
            !one.is_idle && !is_delayed || one.client.lock().waiting() > 0
        };
        assert!(
            self.connections.values().any(may_hold) || !self.admission.is_in_use(),
            "[waiting] a connection that is delayed or gone holds a part of a pool"
        );
    }

    /// The connection is closed. Returns the input for the server.
    pub(crate) fn close(&mut self, id: ConnectionId) -> Option<Input> {
        let Connection { client, .. } = self.connections.remove(&id)?;
        disconnect(&self.database.read(), &client);
        Some(Input::Disconnected(id))
    }
}
