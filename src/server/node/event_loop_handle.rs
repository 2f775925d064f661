//! How other threads and tasks reach the event loop.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeMetrics};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use zkd_core::database::pipeline::{ClientConnection, SessionRequest, WriteRequest};
use zkd_core::replication::peer::{ExpirySets, Input, PeerCounters, QuorumPeer, VoterTooSmall};
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::ConnectionId;
use zkd_io::net::{ClientEventSink, FlowPermit, PeerInputSink};

use crate::admin::EventLoopQueries;

/// Reads or changes the peer between two inputs, for another thread.
pub(super) type PeerQuery = Box<dyn FnOnce(&mut QuorumPeer) + Send>;

pub(super) enum Message {
    Input(Input),
    /// An input with a permit. The permit is dropped when the input is handled and the log is not far behind.
    WithPermit(Input, FlowPermit),
    Query(PeerQuery),
    /// A query that waits for the queued work on files: see [`EventLoopHandle::inspect_files`].
    FileQuery(PeerQuery),
    /// Finish the requests in flight, then stop.
    Stop,
}

/// Sends messages to the event loop.
#[derive(Clone, Debug)]
pub struct EventLoopHandle {
    sender: UnboundedSender<Message>,
    thread: RuntimeMetrics,
}

impl EventLoopHandle {
    /// Returns a handle and the queue that the event loop reads. It will run on `thread`.
    #[must_use]
    pub fn new(thread: &Handle) -> (Self, EventLoopInbox) {
        let (sender, receiver) = unbounded_channel();
        (Self { sender, thread: thread.metrics() }, EventLoopInbox { receiver })
    }

    /// Sends the peer an input. After the event loop has stopped, this does nothing.
    pub fn send(&self, input: Input) {
        let _ended = self.sender.send(Message::Input(input));
    }

    /// Calls `query` with the peer and returns the result, or `None` after the event loop has stopped. It waits for the event
    /// loop, so it must not be called on the event loop's thread.
    pub fn inspect<T: Send + 'static>(&self, query: impl FnOnce(&mut QuorumPeer) -> T + Send + 'static) -> Option<T> {
        self.ask(Message::Query, query)
    }

    /// Like [`Self::inspect`], for a caller that goes on to read or write files. The query waits until the files are as the peer
    /// assumes, unless that needs space on the disk.
    pub(super) fn inspect_files<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut QuorumPeer) -> T + Send + 'static,
    ) -> Option<T> {
        self.ask(Message::FileQuery, query)
    }

    fn ask<T: Send + 'static>(
        &self,
        kind: fn(PeerQuery) -> Message,
        query: impl FnOnce(&mut QuorumPeer) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = channel();
        let query = Box::new(move |peer: &mut QuorumPeer| {
            let _gone = sender.send(query(peer));
        });
        self.sender.send(kind(query)).ok()?;
        receiver.recv().ok()
    }

    /// Returns the function that the ticker calls at the peer's deadlines.
    pub(super) fn tick(&self) -> impl Fn() + Send + 'static {
        let event_loop = self.clone();
        move || event_loop.send(Input::Tick)
    }

    /// Tells the event loop to finish the requests in flight and to stop.
    pub fn stop(&self) {
        let _ended = self.sender.send(Message::Stop);
    }
}

impl ClientEventSink for EventLoopHandle {
    fn connect(&self, connection: Arc<ClientConnection>, request: SessionRequest) {
        self.send(Input::Connect(connection, request));
    }

    fn write(&self, requests: Vec<WriteRequest>) {
        self.send(Input::Writes(requests));
    }

    fn connection_closed(&self, connection: ConnectionId) {
        self.send(Input::Disconnected(connection));
    }
}

impl PeerInputSink for EventLoopHandle {
    fn send(&self, input: Input) {
        self.send(input);
    }

    fn send_with_permit(&self, input: Input, permit: FlowPermit) {
        let _ended = self.sender.send(Message::WithPermit(input, permit));
    }
}

impl EventLoopQueries for EventLoopHandle {
    fn send(&self, input: Input) {
        self.send(input);
    }

    fn report(&self) -> PeerCounters {
        self.inspect(|peer| peer.report()).unwrap_or_default()
    }

    fn expiry_sets(&self) -> ExpirySets {
        self.inspect(|peer| peer.expiry_sets()).unwrap_or_default()
    }

    fn too_small_voter(&self, next: Ensemble) -> Option<VoterTooSmall> {
        self.inspect(move |peer| peer.check_voter_sizes(&next))?.err()
    }

    fn busy_time(&self) -> Duration {
        self.thread.worker_total_busy_duration(0)
    }

    fn reset(&self) {
        self.inspect(QuorumPeer::reset_report);
    }
}

/// The queue of the event loop's messages.
#[derive(Debug)]
pub struct EventLoopInbox {
    pub(super) receiver: UnboundedReceiver<Message>,
}
