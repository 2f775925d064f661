//! The servers of a search. Nothing is random: each message takes a millisecond unless the search makes it late, and disks
//! take no time.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use zkd_core::config::{Config, QuorumConfig, ServerSpec};
use zkd_core::replication::peer::{
    EnsembleConfig, Input, LearnerPort, Mode, OracleAnswer, Output, PeerConfig, PeerLimits, QuorumPeer, StateMachine,
};
use zkd_core::replication::zab::{ElectionConfig, Ensemble, Membership, Notification, Proof};
use zkd_core::time::{Instant, Millis, Now, WallTime};
use zkd_core::wire::ids::{ConnectionId, Epoch, LinkId, SessionId, Sid, Zxid};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ConnectRequest, OPEN_ACL, OpCode, RequestHeader};

use crate::support::client_port::ClientPort;
use crate::support::disk::SimDisk;
use crate::support::environment::{ConnId, Environment, LEADER_END, LEARNER_END, Work};
use crate::support::executor::OutputExecutor;
use crate::support::log_writer::LogFiles;
use crate::support::quorum_port::{QuorumPort, QuorumPortExecutor};
use crate::support::storage::{Storage, files_config, remove_logs};

/// With more events than this, a run is in an endless loop.
const EVENTS_MAX: u64 = 200_000;

/// A message that is late. Later ones on its connection wait for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delay {
    pub(super) message: usize,
    pub(super) ms: u64,
}

/// Something that happens to one process.
enum Event {
    Input(Input),
    Work(Work),
    Tick,
    /// A notification of this server, with the number of its process.
    Vote(i64, u32, Notification),
    /// An attempt to connect to this server's election port ends.
    DialElection(i64),
    /// An attempt to connect to this server's quorum port ends.
    DialLeader(i64, LinkId),
    /// Bytes arrive at this end of a quorum connection; `None` is its end.
    Stream(ConnId, usize, Option<Vec<u8>>),
}

#[derive(Default)]
struct Machine {
    disk: Rc<SimDisk>,
    boot: u32,
    process: Option<Process>,
}

struct Process {
    peer: QuorumPeer,
    storage: Storage,
    quorum_port: QuorumPort,
    role: (Mode, Epoch),
    /// The servers to which it has an election connection, each with the number of its process.
    connected: BTreeMap<i64, u32>,
    dialling: BTreeSet<i64>,
    tick_at_ms: u64,
}

/// One end of a quorum connection.
#[derive(Clone, Copy)]
struct End {
    id: i64,
    boot: u32,
    link: LinkId,
    is_open: bool,
}

pub(super) struct World {
    now_ms: u64,
    machines: Vec<Machine>,
    connections: Vec<[End; 2]>,
    /// Events by their time and their number, each with the server and the number of its process.
    events: BTreeMap<(u64, u64), (i64, u32, Event)>,
    scheduled: u64,
    /// When the last message arrives, for each sender, receiver, and whether it is a vote.
    arrivals: BTreeMap<(i64, i64, bool), u64>,
    messages: usize,
    delays: Vec<Delay>,
    allowed: Option<i64>,
    /// Whether outputs are printed.
    is_traced: bool,
}

impl World {
    pub(super) fn new(servers: usize, is_traced: bool) -> Self {
        Self {
            now_ms: 0,
            machines: (0..servers).map(|_| Machine::default()).collect(),
            connections: Vec::new(),
            events: BTreeMap::new(),
            scheduled: 0,
            arrivals: BTreeMap::new(),
            messages: 0,
            delays: Vec::new(),
            allowed: None,
            is_traced,
        }
    }

    pub(super) const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// The number of messages since [`World::count_messages`].
    pub(super) const fn messages(&self) -> usize {
        self.messages
    }

    /// From now on messages are counted, and these are late.
    pub(super) fn count_messages(&mut self, delays: &[Delay]) {
        (self.messages, self.delays) = (0, delays.to_vec());
    }

    /// From now on there is an oracle, and it allows this server to serve alone.
    pub(super) fn allow(&mut self, id: i64) {
        self.allowed = Some(id);
        (1..=2).for_each(|id| self.ask_oracle(id));
    }

    fn ask_oracle(&mut self, id: i64) {
        let answer = |allowed| if allowed == id { OracleAnswer::Yes { until: Instant::MAX } } else { OracleAnswer::No };
        if let Some(answer) = self.allowed.map(answer) {
            self.give(id, Input::Oracle(answer));
        }
    }

    pub(super) fn start(&mut self, id: i64, voters: &[i64]) {
        let now = self.clock();
        let machine = self.machine(id);
        let config = rules(id, voters, (id as u64) << 32 | u64::from(machine.boot));
        let (storage, state, repair) =
            Storage::start(&machine.disk, files_config(&config), LogFiles::Exact, now).expect("a server that starts");
        let peer = QuorumPeer::new(config, state, now).with_repair_state(now, repair);
        let (quorum_port, connected, dialling) = Default::default();
        machine.process =
            Some(Process { peer, storage, quorum_port, role: (Mode::Looking, 0), connected, dialling, tick_at_ms: 0 });
        self.ask_oracle(id);
        self.carry_out_outputs(id);
    }

    /// Ends a process. Its peers are told, unless it `is_silent`.
    pub(super) fn kill(&mut self, id: i64, is_silent: bool) {
        let machine = self.machine(id);
        let Some(process) = machine.process.take() else { return };
        machine.boot += 1;
        for conn in 0..self.connections.len() {
            for end in (0..2).filter(|end| self.connections[conn][*end].id == id).collect::<Vec<_>>() {
                self.connections[conn][end].is_open &= !is_silent;
                self.hang_up(conn, end);
            }
        }
        for other in process.connected.into_keys().filter(|_| !is_silent) {
            self.disconnect(other, id);
        }
    }

    pub(super) fn lose_log(&mut self, id: i64) {
        remove_logs(&self.machine(id).disk);
    }

    pub(super) fn lose_disk(&mut self, id: i64) {
        self.machine(id).disk = Rc::default();
    }

    /// A client of this server opens a session, and creates a znode. Returns whether it gets both responses.
    pub(super) fn create(&mut self, id: i64, path: &str) -> bool {
        let (mut connect, mut create) = (Vec::new(), Vec::new());
        let (last_zxid_seen, session, password) = (Zxid::ZERO, SessionId::NONE, Some(&[0; 16][..]));
        ConnectRequest { protocol_version: 0, last_zxid_seen, timeout_ms: 40_000, session, password, read_only: None }
            .encode(&mut connect);
        RequestHeader { xid: 1, op: OpCode::CREATE }.encode(&mut create);
        create.ustring(path);
        create.buffer(None);
        create.extend_from_slice(OPEN_ACL.as_bytes());
        create.int(0);
        let mut port = ClientPort::new(Arc::clone(&self.storage(id).database));
        let connection = ConnectionId(self.scheduled);
        port.serves = true;
        port.open(connection);
        [connect, create].iter().all(|request| {
            let mut frame = Vec::new();
            frame.buffer(Some(request));
            port.receive(connection, &frame);
            port.read(connection, self.clock().instant).into_iter().for_each(|input| self.give(id, input));
            self.run_until(self.now_ms + 20, |_| false);
            port.write(connection).is_some_and(|(response, _)| !response.is_empty())
        })
    }

    /// Handles events until `is_done`, and returns whether that was in time.
    pub(super) fn run_until(&mut self, until_ms: u64, mut is_done: impl FnMut(&Self) -> bool) -> bool {
        while !is_done(self) {
            let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= until_ms) else {
                self.now_ms = until_ms;
                return false;
            };
            let ((at_ms, _), (id, boot, event)) = next.remove_entry();
            self.now_ms = at_ms;
            assert!(self.scheduled < EVENTS_MAX, "[liveness] {EVENTS_MAX} events, and no end: {}", self.describe());
            self.handle(id, boot, event);
        }
        true
    }

    /// Whether nothing but timers is pending.
    pub(super) fn is_quiet(&self) -> bool {
        self.events.values().all(|(_, _, event)| matches!(event, Event::Tick))
    }

    pub(super) fn mode(&self, id: i64) -> Option<Mode> {
        self.process(id).map(|process| process.role.0)
    }

    pub(super) fn epoch(&self, id: i64) -> Option<Epoch> {
        self.process(id).map(|process| process.role.1)
    }

    pub(super) fn serves(&self, id: i64) -> bool {
        self.mode(id).is_some_and(|mode| mode != Mode::Looking)
    }

    /// Whether any snapshot or log of a server has this path, also one that is set aside.
    pub(super) fn has_in_files(&self, id: i64, path: &str) -> bool {
        let files = self.process(id).into_iter().flat_map(|process| process.storage.files.disk.data_files());
        files.into_iter().any(|file| file.windows(path.len()).any(|bytes| bytes == path.as_bytes()))
    }

    pub(super) fn has(&self, id: i64, path: &str) -> bool {
        self.process(id).is_some_and(|process| process.storage.database.read().tree().find(path).is_some())
    }

    pub(super) fn describe(&self) -> String {
        let role = |process: &Process| format!("{} {}", process.role.0.name(), process.role.1);
        self.machines
            .iter()
            .map(|machine| machine.process.as_ref().map_or_else(|| "down".to_owned(), role))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn clock(&self) -> Now {
        Now { instant: Instant::from_millis(self.now_ms), wall: WallTime::from_unix_millis(self.now_ms.cast_signed()) }
    }

    fn machine(&mut self, id: i64) -> &mut Machine {
        &mut self.machines[id as usize - 1]
    }

    fn process(&self, id: i64) -> Option<&Process> {
        self.machines[id as usize - 1].process.as_ref()
    }

    fn running(&mut self, id: i64) -> &mut Process {
        self.machine(id).process.as_mut().expect("a process that runs")
    }

    fn schedule(&mut self, at_ms: u64, id: i64, boot: u32, event: Event) {
        self.scheduled += 1;
        self.events.insert((at_ms, self.scheduled), (id, boot, event));
    }

    /// Schedules something that crosses the network from `from` to `to`, for this process.
    fn post(&mut self, (from, to): (i64, i64), (id, boot): (i64, u32), event: Event) {
        let late_ms = self.delays.iter().find(|delay| delay.message == self.messages).map_or(0, |delay| delay.ms);
        self.messages += 1;
        let is_election = !matches!(event, Event::Stream(..) | Event::DialLeader(..));
        let arrival = self.arrivals.entry((from, to, is_election)).or_default();
        *arrival = (self.now_ms + 1 + late_ms).max(*arrival);
        let at_ms = *arrival;
        self.schedule(at_ms, id, boot, event);
    }

    /// The election connection of `id` to `gone` ends.
    fn disconnect(&mut self, id: i64, gone: i64) {
        let machine = self.machine(id);
        let boot = machine.boot;
        if machine.process.as_mut().is_some_and(|process| process.connected.remove(&gone).is_some()) {
            self.post(
                (gone, id),
                (id, boot),
                Event::Input(Input::Reachable { server: Sid(gone), is_reachable: false }),
            );
        }
    }

    fn handle(&mut self, id: i64, boot: u32, event: Event) {
        if self.process(id).is_none() || self.machine(id).boot != boot {
            // A machine resets the connections of a process that is gone.
            match event {
                Event::Stream(conn, end, Some(_)) => self.transmit(conn, end, None),
                Event::Vote(from, ..)
                    if self.process(from).is_some_and(|from| from.connected.get(&id) == Some(&boot)) =>
                {
                    self.disconnect(from, id);
                }
                _ => {}
            }
            return;
        }
        match event {
            Event::Input(input) => self.input(id, input),
            Event::Work(work) => self.finish(id, work),
            Event::Tick => {
                let now_ms = self.now_ms;
                let process = self.running(id);
                if process.tick_at_ms <= now_ms {
                    process.tick_at_ms = 0;
                    self.input(id, Input::Tick);
                }
            }
            Event::Vote(from, from_boot, vote) => {
                if self.running(id).connected.get(&from).is_none_or(|boot| *boot == from_boot) {
                    self.input(id, Input::Notified(Sid(from), vote, Proof::Unchecked));
                }
            }
            Event::DialElection(to) => self.connect_for_elections(id, to),
            Event::DialLeader(to, link) => self.connect_to_leader(id, to, link),
            Event::Stream(conn, end, bytes) => self.receive(conn, end, bytes),
        }
    }

    fn input(&mut self, id: i64, input: Input) {
        let now = self.clock();
        self.running(id).peer.handle(now, input);
        self.running(id).peer.check_role_invariants();
        self.carry_out_outputs(id);
    }

    fn carry_out_outputs(&mut self, id: i64) {
        while let Some(output) = self.running(id).peer.poll_output() {
            self.carry_out(id, output);
        }
        let known = self.running(id).peer.known_committed();
        self.note_committed(id, known);
        let (now_ms, boot) = (self.now_ms, self.machine(id).boot);
        let process = self.running(id);
        if let Some(at_ms) = process.peer.next_deadline().map(|at_ms| at_ms.as_millis().max(now_ms + 1))
            && (process.tick_at_ms == 0 || at_ms < process.tick_at_ms)
        {
            process.tick_at_ms = at_ms;
            self.schedule(at_ms, id, boot, Event::Tick);
        }
    }

    fn connect_for_elections(&mut self, id: i64, to: i64) {
        self.running(id).dialling.remove(&to);
        if self.running(id).connected.contains_key(&to) {
            return;
        }
        if self.process(to).is_none() {
            return self.give(id, Input::Reachable { server: Sid(to), is_reachable: false });
        }
        for (here, there) in [(id, to), (to, id)] {
            let (boot, own_boot) = (self.machine(there).boot, self.machine(here).boot);
            self.running(here).connected.insert(there, boot);
            self.post(
                (there, here),
                (here, own_boot),
                Event::Input(Input::Reachable { server: Sid(there), is_reachable: true }),
            );
        }
    }

    fn connect_to_leader(&mut self, id: i64, to: i64, link: LinkId) {
        if self.process(to).is_none_or(|process| process.quorum_port.listens.is_none()) {
            return self.give(id, Input::LeaderGone(link));
        }
        let (conn, accepted) = (self.connections.len(), self.running(to).quorum_port.next_link());
        let ends =
            [(id, link), (to, accepted)].map(|(id, link)| End { id, boot: self.machine(id).boot, link, is_open: true });
        self.connections.push(ends);
        self.learner_connected(to, accepted, conn, Proof::Unchecked);
        self.leader_connected(id, link, conn);
    }

    fn transmit(&mut self, conn: ConnId, end: usize, bytes: Option<Vec<u8>>) {
        let (from, to) = (self.connections[conn][end], self.connections[conn][1 - end]);
        self.post((from.id, to.id), (to.id, to.boot), Event::Stream(conn, 1 - end, bytes));
    }

    fn receive(&mut self, conn: ConnId, end: usize, bytes: Option<Vec<u8>>) {
        let End { id, link, is_open, .. } = self.connections[conn][end];
        self.connections[conn][end].is_open &= bytes.is_some();
        match (end, bytes) {
            _ if !is_open => {}
            (LEADER_END, None) => self.learner_lost(id, link),
            (LEARNER_END, None) => self.leader_lost(id, link),
            (LEADER_END, Some(bytes)) => {
                let packets = self.quorum_port(id).packets(link, &bytes);
                packets.into_iter().for_each(|packets| self.give(id, Input::FromLearner(link, packets)));
            }
            (_, bytes) => {
                let arrivals = self.quorum_port(id).arrivals(link, &bytes.unwrap_or_default());
                arrivals.into_iter().for_each(|(messages, _)| self.give(id, Input::FromLeader(link, messages)));
            }
        }
    }
}

impl Environment for World {
    type Node = i64;

    fn now(&self, _: i64) -> Now {
        self.clock()
    }

    fn storage(&mut self, id: i64) -> &mut Storage {
        &mut self.running(id).storage
    }

    fn quorum_port(&mut self, id: i64) -> &mut QuorumPort {
        &mut self.running(id).quorum_port
    }

    fn give(&mut self, id: i64, input: Input) {
        let boot = self.machine(id).boot;
        if self.process(id).is_some() {
            self.schedule(self.now_ms, id, boot, Event::Input(input));
        }
    }

    fn plan(&mut self, id: i64, work: Work) {
        let boot = self.machine(id).boot;
        let wait_ms = if let Work::Record(Millis(wait_ms)) = work { wait_ms } else { 0 };
        self.schedule(self.now_ms + wait_ms, id, boot, Event::Work(work));
    }

    fn before_output(&mut self, id: i64, output: &Output) {
        if self.is_traced {
            let text = match output {
                Output::Notify(to, heard) => format!("to {}: {:?} {:?}", to.0, heard.state, heard.vote),
                other => format!("{other:?}"),
            };
            println!("{:>6} S{id} {text:.160}", self.now_ms);
        }
        if let Output::RoleStatus(status) = output {
            self.running(id).role = (status.mode, status.epoch);
        }
    }

    /// Without `reconfigEnabled` no file is written.
    fn write_members(&mut self, _id: i64, _members: Membership) {}

    /// As at the real port, a message without a connection is dropped: the server repeats it once it is connected.
    fn notify(&mut self, id: i64, Sid(to): Sid, notification: &Notification) {
        let boot = self.machine(id).boot;
        let process = self.running(id);
        match process.connected.get(&to).copied() {
            Some(to_boot) => self.post((id, to), (to, to_boot), Event::Vote(id, boot, notification.clone())),
            None if process.dialling.insert(to) => self.post((id, to), (id, boot), Event::DialElection(to)),
            None => {}
        }
    }

    fn dial(&mut self, id: i64, link: LinkId, Sid(to): Sid, _port: LearnerPort, _timeout: Millis) {
        let boot = self.machine(id).boot;
        self.post((id, to), (id, boot), Event::DialLeader(to, link));
    }

    fn send(&mut self, conn: ConnId, end: usize, bytes: Vec<u8>) {
        if self.connections[conn][end].is_open {
            self.transmit(conn, end, Some(bytes));
        }
    }

    fn hang_up(&mut self, conn: ConnId, end: usize) {
        if std::mem::take(&mut self.connections[conn][end].is_open) {
            self.transmit(conn, end, None);
        }
    }
}

/// The settings of the sample configuration.
fn rules(id: i64, voters: &[i64], seed: u64) -> PeerConfig {
    let servers = voters.iter().filter_map(|id| ServerSpec::parse(*id, "h:1:2"));
    let quorum = QuorumConfig { init_limit: 10, sync_limit: 5, ack_latency_every: 0, ..QuorumConfig::default() };
    PeerConfig {
        generated_secret: None,
        sid: Sid(id),
        settings: Arc::new(Config { tick_ms: 2000, standalone: false, quorum, ..Config::default() }),
        auth: Arc::default(),
        epoch_txns_max: Some(u32::MAX - 1),
        metrics: Arc::default(),
        limits: PeerLimits::NONE,
        seed,
        ensemble: Some(EnsembleConfig {
            membership: Membership::settled(Ensemble::new(0, servers)),
            election: ElectionConfig::default(),
        }),
    }
}
