//! A standalone server in one thread, and its clients. The test decides when the log's flush returns; the log has no files.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use zkd_core::config::Config;
use zkd_core::database::auth::{AuthConfig, Confinement};
use zkd_core::database::pipeline::{
    ClientConnection, DatabaseLimits, FrameArrival, LongRead, PrepareConfig, ServerStatistics, SessionRequest,
    SharedDatabase, WriteRequest, receive,
};
use zkd_core::metrics::Metrics;
use zkd_core::replication::peer::{
    Input, Output, PeerConfig, PeerLimits, QuorumPeer, RecoveredState, ReloadedSettings, StateMachine,
};
use zkd_core::time::{Instant, Millis, Now, WallTime};
use zkd_core::wire::ids::{ConnectionId, SessionId, Sid, Zxid};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL, OpCode, ReplyHeader, RequestHeader};

use super::environment::{Environment, Work};
use super::executor::OutputExecutor;
use super::log_writer::LogFiles;
use super::storage::{Storage, files_config};

/// The rules for preparing txns on a standalone server.
pub(crate) fn prepare_config(auth: Arc<AuthConfig>) -> PrepareConfig {
    PrepareConfig { settings: Arc::default(), auth, metrics: Arc::default(), epoch_txns_max: None }
}

pub(crate) struct Server {
    pub(crate) peer: QuorumPeer,
    pub(crate) database: SharedDatabase,
    pub(crate) now: Now,
    pub(crate) metrics: Arc<Metrics>,
    storage: Storage,
    /// Disk work that the test has not completed yet.
    planned: Vec<Work>,
    /// The log records since the last flush.
    pub(crate) records: Vec<Bytes>,
    /// How many snapshots have begun.
    pub(crate) snapshots: usize,
    connections: u64,
}

impl Environment for Server {
    type Node = ();

    fn now(&self, (): ()) -> Now {
        self.now
    }

    fn storage(&mut self, (): ()) -> &mut Storage {
        &mut self.storage
    }

    fn give(&mut self, (): (), input: Input) {
        self.peer.handle(self.now, input);
        self.peer.wake_clients();
        while let Some(output) = self.peer.poll_output() {
            self.carry_out((), output);
        }
    }

    fn plan(&mut self, (): (), work: Work) {
        self.planned.push(work);
    }

    fn before_output(&mut self, (): (), output: &Output) {
        match output {
            Output::Append(txns) => self.records.extend(txns.iter().map(|(_, record)| record.clone())),
            Output::WriteSnapshot(_) => self.snapshots += 1,
            _ => {}
        }
    }
}

impl Server {
    pub(crate) fn new() -> Self {
        Self::with(|_| ())
    }

    pub(crate) fn with_snapshots_every(txns: u64) -> Self {
        Self::with_settings(|settings| settings.snapshot_txns = Some(txns))
    }

    pub(crate) fn with_settings(change: impl FnOnce(&mut Config)) -> Self {
        Self::with(|rules| change(Arc::make_mut(&mut rules.settings)))
    }

    pub(crate) fn with(change: impl FnOnce(&mut PeerConfig)) -> Self {
        Self::after_replay(0, change)
    }

    /// A server that replayed this many txns when it started.
    pub(crate) fn after_replay(replayed_txns: u64, change: impl FnOnce(&mut PeerConfig)) -> Self {
        let auth = Arc::new(AuthConfig::default());
        let mut rules = PeerConfig {
            generated_secret: None,
            sid: Sid(1),
            settings: Arc::new(Config { tick_ms: 2000, ..Config::default() }),
            auth,
            epoch_txns_max: None,
            metrics: Arc::default(),
            limits: PeerLimits::NONE,
            seed: 1,
            ensemble: None,
        };
        let now = Now { instant: Instant::from_millis(0), wall: WallTime::from_unix_millis(1_000_000) };
        let (storage, recovered_state, _) =
            Storage::start(&Rc::default(), files_config(&rules), LogFiles::None, now).expect("an empty disk");
        change(&mut rules);
        let metrics = Arc::clone(&rules.metrics);
        let peer = QuorumPeer::new(rules, RecoveredState { replayed_txns, ..recovered_state }, now);
        let database = Arc::clone(&storage.database);
        Self {
            peer,
            database,
            now,
            metrics,
            storage,
            planned: Vec::new(),
            records: Vec::new(),
            snapshots: 0,
            connections: 0,
        }
    }

    pub(crate) fn give(&mut self, input: Input) {
        Environment::give(self, (), input);
    }

    /// Applies the settings for applications in these lines of zoo.cfg.
    pub(crate) fn confine(&mut self, lines: &str) {
        let config = Config::parse("zoo.cfg", &format!("dataDir=/d\n{lines}"), &[]).expect("valid settings");
        self.reload(|settings| settings.applications = config.applications);
    }

    /// Changes the settings of the running server, and lifts its limits on memory.
    pub(crate) fn reload(&mut self, change: impl FnOnce(&mut Config)) {
        let mut settings = Arc::clone(self.database.read().settings());
        change(Arc::make_mut(&mut settings));
        let auth = Arc::new(AuthConfig {
            confinement: Confinement::new(settings.applications.clone()),
            ..AuthConfig::default()
        });
        let (limits, database_limits) = (PeerLimits::NONE, DatabaseLimits::NONE);
        self.give(Input::NewSettings(Box::new(ReloadedSettings { settings, auth, limits, database_limits })));
    }

    /// Whether txns wait for a flush of the log.
    pub(crate) fn has_unflushed(&self) -> bool {
        self.planned.iter().any(|work| matches!(work, Work::Flush))
    }

    /// The log's flush returns.
    pub(crate) fn flush(&mut self) {
        self.records.clear();
        self.complete(|work| matches!(work, Work::Flush));
    }

    /// The snapshot that has begun is on disk.
    pub(crate) fn finish_snapshot(&mut self) {
        self.complete(|work| matches!(work, Work::SnapshotStep(_)));
    }

    fn complete(&mut self, is_due: impl Fn(&Work) -> bool) {
        while let Some(at) = self.planned.iter().position(&is_due) {
            let work = self.planned.remove(at);
            self.finish((), work);
        }
    }

    pub(crate) fn connect(&mut self) -> Client {
        self.greet(SessionRequest {
            session: SessionId::NONE,
            password: vec![],
            timeout_ms: 4000,
            read_only: Some(false),
        })
    }

    /// Connects a client, with its session or for a new one.
    pub(crate) fn greet(&mut self, request: SessionRequest) -> Client {
        let client = self.greet_unflushed(request);
        self.flush();
        client
    }

    pub(crate) fn greet_unflushed(&mut self, request: SessionRequest) -> Client {
        self.connections += 1;
        let pulse = Arc::clone(&self.database.read().pulse);
        let statistics = Arc::new(ServerStatistics::new(Arc::clone(&self.metrics), pulse));
        let client = ClientConnection::new(
            ConnectionId(self.connections),
            ([127, 0, 0, 1], 1).into(),
            WallTime::UNIX_EPOCH,
            statistics,
        );
        client.lock().connecting();
        self.give(Input::Connect(Arc::clone(&client), request));
        Client { connection: client, xid: 0 }
    }
}

pub(crate) struct Client {
    pub(crate) connection: Arc<ClientConnection>,
    xid: i32,
}

/// A reply or a watch event: xid, error, and the record.
pub(crate) type Frame = (i32, ErrorCode, Vec<u8>);

impl Client {
    pub(crate) fn session(&self) -> SessionId {
        self.connection.lock().session()
    }

    /// Sends a request. A write is returned as an input, for the test to give to the server.
    pub(crate) fn send(&mut self, server: &Server, op: OpCode, body: &[u8]) -> Option<Input> {
        self.send_late(server, (op, body), Millis::ZERO)
    }

    /// Sends a request that has waited for `waited_ms` because of throttling.
    pub(crate) fn send_late(&mut self, server: &Server, (op, body): (OpCode, &[u8]), waited: Millis) -> Option<Input> {
        self.xid += 1;
        let mut frame = Vec::new();
        RequestHeader { xid: self.xid, op }.encode(&mut frame);
        frame.extend_from_slice(body);
        let arrival = FrameArrival { waited, ..FrameArrival::at(server.now.instant) };
        self.receive(server, &frame, arrival).map(|request| Input::Writes(vec![request]))
    }

    /// Handles a frame.
    pub(crate) fn receive(&self, server: &Server, frame: &[u8], arrival: FrameArrival) -> Option<WriteRequest> {
        let database = server.database.read();
        receive(&database, &self.connection, &mut self.connection.lock(), frame, arrival)
    }

    /// Sends a write and gives it to the server. It is not flushed yet.
    pub(crate) fn write(&mut self, server: &mut Server, op: OpCode, body: &[u8]) {
        let input = self.send(server, op, body).expect("a write");
        server.give(input);
    }

    /// Sends a request, and returns its reply.
    pub(crate) fn call(&mut self, server: &mut Server, op: OpCode, body: &[u8]) -> Frame {
        if let Some(input) = self.send(server, op, body) {
            server.give(input);
            server.flush();
        }
        self.frames().pop().expect("a reply")
    }

    /// Sends setWatches2, and returns the events before its reply.
    pub(crate) fn set_watches(&mut self, server: &Server, since: Zxid, lists: [&[&str]; 5]) -> Vec<String> {
        let mut body = since.0.to_be_bytes().to_vec();
        for paths in lists {
            body.length(paths.len());
            paths.iter().for_each(|path| body.ustring(path));
        }
        self.send(server, OpCode::SET_WATCHES2, &body);
        assert!(self.advance(server, &mut LongRead::default()));
        self.events()
    }

    /// Works on a deferred read. Returns whether it is answered.
    pub(crate) fn advance(&self, server: &Server, read: &mut LongRead) -> bool {
        read.advance(&server.database.read(), &self.connection, &mut self.connection.lock(), server.now.instant)
    }

    /// The watch events before the next reply, such as "created /a".
    pub(crate) fn events(&self) -> Vec<String> {
        let events = self.frames().into_iter().take_while(|(xid, ..)| *xid == ReplyHeader::NOTIFICATION_XID);
        let kinds = ["", "created", "deleted", "changed", "children"];
        events
            .map(|(_, _, event)| format!("{} {}", kinds[usize::from(event[3])], String::from_utf8_lossy(&event[12..])))
            .collect()
    }

    /// Drops the connect response, which has no reply header.
    pub(crate) fn frames_of_connect(&self) {
        self.connection.lock().take_out();
    }

    /// All replies and watch events since the last call.
    pub(crate) fn frames(&self) -> Vec<Frame> {
        let mut state = self.connection.lock();
        let out: Vec<_> = std::iter::from_fn(|| state.has_out().then(|| state.take_out())).flatten().collect();
        let mut rest = &out[..];
        let mut frames = Vec::new();
        while let Some((length, behind)) = rest.split_first_chunk() {
            let (frame, behind) = behind.split_at(u32::from_be_bytes(*length) as usize);
            let (body, header) = ReplyHeader::decode(frame).expect("a header");
            frames.push((header.xid, header.error, body.to_vec()));
            rest = behind;
        }
        frames
    }
}

pub(crate) fn create(path: &str, flags: i32) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.buffer(Some(b"0"));
    body.extend_from_slice(OPEN_ACL.as_bytes());
    body.int(flags);
    body
}

pub(crate) fn set(path: &str, data: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.buffer(Some(data.as_bytes()));
    body.int(-1);
    body
}

pub(crate) fn get(path: &str, watch: bool) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.boolean(watch);
    body
}

/// The error of a reply; for a multi, that of the part that has failed.
pub(crate) fn error_of((_, error, record): Frame) -> ErrorCode {
    let failed = record.as_chunks::<13>().0.iter().take_while(|result| result[..5] == [255, 255, 255, 255, 0]);
    let mut codes = failed.map(|result| ErrorCode(i32::from_be_bytes(result[9..].try_into().expect("four bytes"))));
    codes.find(|code| *code != ErrorCode::OK).unwrap_or(error)
}

pub(crate) fn data(frame: &Frame) -> &str {
    let length = usize::from(frame.2[3]);
    std::str::from_utf8(&frame.2[4..4 + length]).expect("text")
}
