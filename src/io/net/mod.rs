//! The server's network I/O: the client ports, the election port and the quorum port. This module makes no protocol decisions: it
//! turns bytes into requests and packets for the sans-I/O core.
//!
//! Client connections are served by a few threads, each with its own tokio runtime. A request is read and responded to on one
//! thread. A connection is one future, which holds no buffer while its client is idle. The connections between servers share a
//! thread with the event loop.

mod accepted;
mod client_port;
mod connection;
mod connection_group;
mod connection_memory;
mod connections;
mod descriptors;
mod drain;
mod election;
mod ensemble_addresses;
mod exposure;
mod link_tests;
mod own_connections;
mod quorum;
mod quorum_sasl;
mod rebalance;
mod throttle;
mod wake_batch;
mod word_thread;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub use client_port::{ClientPort, ClientPortConfig, ListenError, check_port_free, listen};
pub use connection::report::ReportTurns;
pub use connection_memory::sessions_max;
pub use connections::{Connections, is_own_connection};
pub use descriptors::{DescriptorReserve, PortKind};
pub use drain::{Departure, DepartureState, Drain, DrainPhase};
pub use election::{ElectionPort, ElectionPortConfig};
pub use ensemble_addresses::EnsembleAddresses;
pub use link_tests::LinkTests;
pub use own_connections::{OwnConnections, OwnRights};
use parking_lot::Mutex;
pub use quorum::{LearnerListeners, QuorumPort, QuorumPortConfig, bytes_from_leaders};
pub use quorum_sasl::{QuorumLoginConfig, QuorumSasl, ShownLogin};
pub use rebalance::Comebacks;
pub use throttle::Throttles;
pub use wake_batch::wake_together;
use zkd_core::config::Reloadable;
use zkd_core::database::auth::SettingsHealth;
use zkd_core::database::pipeline::{
    AdmissionControl, ClientConnection, ClientLimits, ServerStatistics, SessionRequest, SharedDatabase, WriteRequest,
};
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::Input;
use zkd_core::time::Now;
use zkd_core::wire::ids::ConnectionId;

/// Where client connections send what only the event loop can handle. Its methods never block. [`ClientLimits`] bounds how
/// much is in flight, so the event loop's queue needs no limit of its own.
pub trait ClientEventSink: Send + Sync {
    /// A client asks for a session.
    fn connect(&self, connection: Arc<ClientConnection>, request: SessionRequest);
    /// Clients have sent writes.
    fn write(&self, requests: Vec<WriteRequest>);
    /// A connection has ended.
    fn connection_closed(&self, connection: ConnectionId);
}

/// Where connections between servers send their inputs for the event loop. Its methods never block.
pub trait PeerInputSink: Send + Sync {
    /// Sends one input.
    fn send(&self, input: Input);
    /// Sends one input. The event loop drops `permit` once the input is handled and the log thread is not far behind. The
    /// connection reads its socket only while it gets permits, so it cannot run ahead of the event loop.
    fn send_with_permit(&self, input: Input, permit: FlowPermit);
}

/// Allows a connection to have one more input in the event loop's queue. Dropping it releases the slot.
pub type FlowPermit = Box<dyn Send>;

/// What the first four bytes of a connection are.
pub enum WordResponse {
    /// Not a four-letter word, but the length of a frame.
    NotAWord,
    /// A four-letter word whose argument has not arrived yet.
    Incomplete,
    /// A four-letter word with its response. Also used for a word that is not allowed.
    Text(String),
    /// A four-letter word whose response takes time: it may wait for locks and for the event loop.
    Deferred(DeferredResponse),
    /// A four-letter word whose response can be too large to keep in memory.
    Sliced(ResponseSlices),
}

/// Computes the response to a four-letter word in slices, which may be empty. Runs on a thread that may block.
pub type ResponseSlices = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// Computes the response to a four-letter word. Runs on a thread that may block.
pub type DeferredResponse = Box<dyn FnOnce() -> String + Send>;

/// Answers four-letter words (client-protocol.md 8).
pub trait FourLetterWords: Send + Sync {
    /// The response to `word`, from `client`. `rest` holds the bytes that arrived after it. Never blocks.
    fn answer(&self, word: [u8; 4], rest: &[u8], client: &ClientConnection) -> WordResponse;
}

/// The clock.
pub trait Clock: Send + Sync {
    /// The current time.
    fn now(&self) -> Now;
}

/// What all client connections share.
pub struct ClientContext {
    /// The database, from which reads are answered.
    pub database: SharedDatabase,
    /// The event loop, which handles session requests and writes.
    pub event_loop: Arc<dyn ClientEventSink>,
    /// Answers four-letter words.
    pub words: Arc<dyn FourLetterWords>,
    /// What the long responses to those wait for.
    pub report_turns: ReportTurns,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// All client connections.
    pub connections: Arc<Connections>,
    /// Counters for reports.
    pub statistics: Arc<ServerStatistics>,
    /// Whether the server makes progress.
    pub pulse: Arc<Pulse>,
    /// No session begins unless the shared settings are in force.
    pub settings_health: Arc<Mutex<SettingsHealth>>,
    /// Limits for connections and requests.
    pub limits: Reloadable<ClientLimits>,
    /// The throttle for new sessions.
    pub throttles: Arc<Throttles>,
    /// What requests wait for.
    pub admission: AdmissionControl,
    /// The share of the memory for client connections.
    pub connection_budget: zkd_core::config::ConnectionBudget,
    /// False while this server cannot serve sessions. Then a connection that asks for one is closed without a response.
    pub serving: AtomicBool,
}
