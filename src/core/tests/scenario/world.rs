//! The world of a scenario: servers, scripted peers, clients, and future events. Time is simulated, messages and
//! flushes take one millisecond each, and nothing is random.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::replication::peer::{Input, LearnerPort};
use zkd_core::time::{Instant, Now, WallTime};
use zkd_core::wire::ids::LinkId;

use super::client::Client;
use super::connections::{Link, Message};
use super::judge::Judge;
use super::scripted_peers::ScriptedPeer;
use super::server::{Server, Settings};
use super::support::environment::ConnId;
use super::support::environment::Work;
use super::support::executor::OutputExecutor;
use super::warnings;

/// A server's id, as in its `myid`.
pub(crate) type Node = i64;

/// A future event. Events for a process that has ended are dropped.
pub(crate) enum Event {
    Input(Node, u32, Input),
    Tick(Node, u32),
    Work(Node, u32, Work),
    Message(Node, Node, Message),
    DialElection(Node, u32, Node),
    DialLeader(Node, u32, LinkId, Node, LearnerPort),
    ClientFrame(char, u32, Vec<u8>),
    ClientPing(char, u32),
    ScriptedPing(Node),
}

/// The timeout of a connection request that a partition blocks, ms.
pub(crate) const DIAL_TIMEOUT_MS: u64 = 800;
/// The time after every step, ms.
const STEP_MS: u64 = 20;
/// The time after the last step of a paragraph, ms.
const PARAGRAPH_MS: u64 = 1000;

#[derive(Default)]
pub(crate) struct World {
    pub(crate) judge: Judge,
    pub(crate) settings: Settings,
    pub(crate) now_ms: u64,
    events: BTreeMap<(u64, u64), Event>,
    number: u64,
    pub(crate) servers: BTreeMap<Node, Server>,
    pub(crate) scripted_peers: BTreeMap<Node, ScriptedPeer>,
    pub(crate) clients: BTreeMap<char, Client>,
    pub(crate) links: Vec<Link>,
    /// Pairs of servers that are connected for elections, the smaller id first.
    pub(crate) connected_for_elections: BTreeSet<(Node, Node)>,
    /// The last vote from one server to another.
    pub(crate) notified: BTreeMap<(Node, Node), Vec<u8>>,
    /// Directions that are held, with the messages that wait there.
    pub(crate) held: BTreeMap<(Node, Node), Vec<Message>>,
    /// Learners that lag, with the packets that wait for them.
    pub(crate) queued: BTreeMap<Node, Vec<(ConnId, Vec<u8>)>>,
    /// Learners whose snapshot is held on the network, with the work that would send the rest.
    pub(crate) held_transfers: BTreeMap<Node, Vec<Event>>,
    /// Servers whose process stands still, with the events that wait for it.
    pub(crate) paused: BTreeMap<Node, Vec<Event>>,
    /// Servers whose packets and disk changes are printed.
    pub(crate) watched: BTreeSet<Node>,
    pub(crate) times: bool,
    /// Whether pings are printed.
    pub(crate) pings: bool,
    began_ms: u64,
    seen: Vec<String>,
    /// The last loss that each server has named.
    pub(crate) named_losses: BTreeMap<Node, String>,
}

impl World {
    /// Executes the steps of one paragraph. Returns the output.
    pub(crate) fn run_paragraph(&mut self, steps: &[String]) -> Vec<String> {
        self.began_ms = self.now_ms;
        for step in steps {
            if let Some(txns) = step.strip_prefix("expect loss of ") {
                self.judge.expected_losses.push(txns.to_owned());
                continue;
            }
            self.step(step).unwrap_or_else(|reason| panic!("invalid step {step:?}: {reason}"));
            self.advance(STEP_MS);
        }
        if !steps.is_empty() {
            self.advance(PARAGRAPH_MS);
        }
        let expected = &self.judge.expected_losses;
        assert!(expected.is_empty(), "[no loss] the paragraph expects the loss of {expected:?}");
        std::mem::take(&mut self.seen)
    }

    /// Adds a line to the output.
    pub(crate) fn print(&mut self, line: impl Into<String>) {
        let line = line.into();
        if let Some((_, rest)) = line.split_once("<HowToAccept ")
            && let Some(node) = line.split([' ', ':']).next().and_then(|word| word.parse().ok())
        {
            self.named_losses.insert(node, format!("loss-{}", &rest[..8]));
        }
        let time = if self.times { format!("{:>5} ms  ", self.now_ms - self.began_ms) } else { String::new() };
        self.seen.push(time + &line);
    }

    /// Adds the warnings that a server has logged to the output.
    pub(crate) fn print_warnings(&mut self, node: Node) {
        for warning in warnings::take() {
            self.print(format!("{node} warns: {warning}"));
        }
    }

    /// Schedules an event.
    pub(crate) fn after(&mut self, ms: u64, event: Event) {
        self.number += 1;
        self.events.insert((self.now_ms + ms, self.number), event);
    }

    /// Lets time pass.
    pub(crate) fn advance(&mut self, ms: u64) {
        let until = self.now_ms + ms;
        while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= until) {
            let ((at, _), event) = entry.remove_entry();
            self.now_ms = at;
            match self.receiver_of(&event).and_then(|node| self.paused.get_mut(&node)) {
                Some(waiting) => waiting.push(event),
                None => self.handle_event(event),
            }
        }
        self.now_ms = until;
    }

    /// The server that has to run for an event to happen.
    fn receiver_of(&self, event: &Event) -> Option<Node> {
        match event {
            Event::Input(node, ..)
            | Event::Tick(node, _)
            | Event::Work(node, ..)
            | Event::Message(_, node, _)
            | Event::DialElection(node, ..)
            | Event::DialLeader(node, ..) => Some(*node),
            Event::ClientFrame(name, ..) => Some(self.clients[name].server),
            Event::ClientPing(..) | Event::ScriptedPing(_) => None,
        }
    }

    /// A paused server runs again. Its timer fires first, which is the worst order for it.
    pub(crate) fn resume(&mut self, node: Node) -> Result<(), String> {
        for event in self.paused.remove(&node).ok_or("it is not paused")? {
            self.after(u64::from(!matches!(event, Event::Tick(..))), event);
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Input(node, boot, input) if self.runs(node, boot) => self.handle(node, input),
            Event::Tick(node, boot) if self.runs(node, boot) => self.tick(node),
            Event::Work(node, boot, work) if self.runs(node, boot) => self.finish(node, work),
            Event::DialElection(node, boot, to) if self.runs(node, boot) => self.dial_election(node, to),
            Event::DialLeader(node, boot, link, to, port) if self.runs(node, boot) => {
                self.learner_connects(node, link, to, port);
            }
            Event::Message(from, to, message) => self.deliver(from, to, message),
            Event::ClientFrame(name, connection, bytes) => self.client_frame(name, connection, &bytes),
            Event::ClientPing(name, connection) => self.client_ping(name, connection),
            Event::ScriptedPing(node) => self.scripted_leader_pings(node),
            Event::Input(..) | Event::Tick(..) | Event::Work(..) | Event::DialElection(..) | Event::DialLeader(..) => {}
        }
    }

    /// Whether the process with this number still runs.
    fn runs(&self, node: Node, boot: u32) -> bool {
        self.servers.get(&node).is_some_and(|server| server.boot == boot && server.process.is_some())
    }

    pub(crate) fn clock(&self) -> Now {
        Now {
            instant: Instant::from_millis(self.now_ms + 1000),
            wall: WallTime::from_unix_millis(1_700_000_000_000 + self.now_ms.cast_signed()),
        }
    }

    /// Whether a server or a scripted peer accepts connections.
    pub(crate) fn is_up(&self, node: Node) -> bool {
        self.scripted_peers.contains_key(&node)
            || self.servers.get(&node).is_some_and(|server| server.process.is_some())
    }

    pub(crate) fn is_cut(&self, a: Node, b: Node) -> bool {
        self.held.contains_key(&(a, b)) && self.held.contains_key(&(b, a))
    }
}
