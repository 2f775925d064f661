//! The thread of a session. It connects to a server, sends requests, passes on their responses, and pings.
//!
//! If the connection is lost, requests without a response fail with `CONNECTION_LOSS`: the server may or may not have carried
//! them out. Requests that were not sent yet wait for the next connection. They fail if no server can be reached. The next
//! connection continues the session, with the identities of the client and its watches.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::{JuteWrite, int, text};
use zkd_core::wire::proto::{
    ConnectRequest, ConnectResponse, ErrorCode, EventType, OpCode, PASSWORD_LENGTH, ReplyHeader, WatcherType,
};
use zkd_io::security::tls::Stream;
use zkd_io::sockets::connect::connect_any;
use zkd_io::sockets::resolve::locate;

use super::connection::{Connection, put_request};
use super::error::{ConnectionError, ConnectionFailure};
use super::watched_event::{EventKind, KeeperState, WatchedEvent};
use super::watches::{ClientWatchKind, Watches};
use super::writable_server::find_writable;
use super::{LocalServer, Options, Security, SessionState};

/// A message from a caller to the session's thread.
pub(super) enum SessionCommand {
    /// They are sent in one write.
    Requests(Vec<UnsentRequest>),
    Authenticate(AuthInfo),
    /// The sender is dropped when the session has ended.
    Close(oneshot::Sender<()>),
}

/// A request that was not sent yet.
pub(super) struct UnsentRequest {
    /// The whole frame. The session's thread writes the xid into it.
    pub(super) frame: Vec<u8>,
    pub(super) watch_change: WatchChange,
    /// The deadline for the response, if there is a request timeout.
    pub(super) deadline: Option<Instant>,
    pub(super) response: oneshot::Sender<Reply>,
}

/// What the response to a request changes about the watches. Paths are the client's.
pub(super) enum WatchChange {
    None,
    Add { kind: ClientWatchKind, path: String },
    Remove { which: WatcherType, local: bool, path: String },
}

/// The response to a request: the server's, or an error without a record.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) error: ErrorCode,
    pub(super) record: Vec<u8>,
}

/// What addauth sends.
pub(super) struct AuthInfo {
    pub(super) scheme: String,
    pub(super) auth: Option<Vec<u8>>,
}

/// The state of the session. Its thread changes it, and callers read it.
pub(super) struct SharedState {
    state: Mutex<SessionState>,
    changed: Condvar,
    /// Why the last attempt to connect has failed.
    failure: Mutex<Option<ConnectionFailure>>,
}

impl SharedState {
    pub(super) const fn new() -> Self {
        Self { state: Mutex::new(SessionState::Connecting), changed: Condvar::new(), failure: Mutex::new(None) }
    }

    pub(super) fn get(&self) -> SessionState {
        *self.state.lock()
    }

    pub(super) fn failure(&self) -> Option<ConnectionFailure> {
        self.failure.lock().clone()
    }

    fn set_failure(&self, failure: Option<ConnectionFailure>) {
        *self.failure.lock() = failure;
    }

    fn set(&self, state: SessionState) {
        *self.state.lock() = state;
        self.changed.notify_all();
    }

    /// Waits until the session is connected to a server with a quorum, has ended, or the time is over.
    pub(super) fn wait_connected(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        let is_pending = |state: &mut SessionState| *state != SessionState::Connected && state.is_alive();
        let _timed_out = self.changed.wait_while_for(&mut state, is_pending, time);
        *state == SessionState::Connected
    }
}

/// A request that waits for its response.
struct SentRequest {
    xid: i32,
    watch_change: WatchChange,
    deadline: Option<Instant>,
    response: oneshot::Sender<Reply>,
}

/// The state of the session's thread.
pub(super) struct SessionThread {
    options: Options,
    state: Arc<SharedState>,
    commands: mpsc::Receiver<SessionCommand>,
    on_event: Box<dyn FnMut(WatchedEvent) + Send>,
    id: SessionId,
    password: [u8; PASSWORD_LENGTH],
    /// The session timeout that the server has granted. Before there is a session, the one to ask for.
    timeout: Duration,
    /// Whether the session was opened by a server with a quorum. A session of a read-only server is unknown to all others.
    is_known_to_quorum: bool,
    /// A writable server that was found while the client was connected to a read-only one. It is tried next.
    writable_server: Option<(String, u16)>,
    /// The newest zxid of any reply.
    last_zxid: Zxid,
    next_xid: i32,
    /// The oldest first.
    sent: VecDeque<SentRequest>,
    /// Requests that wait for a connection, the oldest first.
    unsent: VecDeque<UnsentRequest>,
    credentials: Vec<AuthInfo>,
    watches: Watches,
    /// The last state that was reported in an event.
    reported: KeeperState,
    /// When the server last sent anything.
    last_received: Instant,
    /// The caller who has asked to close the session, or a closed channel if all handles are gone.
    closing: Option<oneshot::Sender<()>>,
}

/// The capacity of the queue to the session's thread. Callers block while it is full.
pub(super) const COMMANDS_MAX: usize = 1024;
/// With this many requests in flight, or waiting for a connection, the thread accepts no commands.
const REQUESTS_MAX: usize = 4096;
/// The limit of bytes queued for the socket. Above it, the thread accepts no commands.
const QUEUED_BYTES_MAX: usize = 4 << 20;

const AUTH_XID: i32 = -4;
const SET_WATCHES_XID: i32 = -8;
/// The longest time between two pings of an idle client, also for long session timeouts.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The pause after every server was tried without success. After a lost connection, the client waits for a random fraction of it,
/// so that the clients of a stopped server do not all reconnect at the same time.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl SessionThread {
    pub(super) fn new(
        options: Options,
        state: Arc<SharedState>,
        commands: mpsc::Receiver<SessionCommand>,
        on_event: Box<dyn FnMut(WatchedEvent) + Send>,
    ) -> Self {
        Self {
            timeout: options.session_timeout,
            options,
            state,
            commands,
            on_event,
            id: SessionId::NONE,
            password: [0; PASSWORD_LENGTH],
            is_known_to_quorum: false,
            writable_server: None,
            last_zxid: Zxid::ZERO,
            next_xid: 1,
            sent: VecDeque::new(),
            unsent: VecDeque::new(),
            credentials: Vec::new(),
            watches: Watches::default(),
            reported: KeeperState::Disconnected,
            last_received: Instant::now(),
            closing: None,
        }
    }

    /// Keeps the session until it has ended or every handle is gone.
    pub(super) async fn run(mut self) {
        self.keep_connected().await;
        if self.state.get().is_alive() {
            self.end(KeeperState::Closed);
        }
        // From here on, new commands are refused at once. Those in the queue were sent earlier.
        self.commands.close();
        while let Ok(command) = self.commands.try_recv() {
            if let SessionCommand::Requests(requests) = command {
                self.unsent.extend(requests);
            }
        }
        self.fail_all();
        // `self.closing` is dropped at the end of this function. This wakes the caller of `close`.
    }

    async fn keep_connected(&mut self) {
        let mut servers = self.options.connect_string.servers.clone();
        fastrand::shuffle(&mut servers);
        let mut failures = 0;
        let mut in_turn = servers.iter().cycle();
        while let Some((host, port)) = self.writable_server.take().as_ref().or_else(|| in_turn.next()) {
            // The session has expired on the servers after its timeout. They may take a third longer to notice.
            if self.id != SessionId::NONE && self.last_received.elapsed() >= self.timeout * 4 / 3 {
                return self.end(KeeperState::Expired);
            }
            let route = (self.options.local_server.clone(), self.options.security.clone());
            let opening = open(host, *port, self.connect_request(), route, self.time_limit());
            let Some(opened) = self.while_disconnected(opening).await else { return };
            self.state.set_failure(opened.as_ref().err().map(|error| ConnectionFailure {
                text: format!("{host}:{port}: {error}"),
                is_lasting: matches!(
                    error,
                    ConnectionError::Tls(_) | ConnectionError::NoTicket(_) | ConnectionError::LoginRefused(_)
                ),
            }));
            match opened {
                Ok((mut connection, response)) => {
                    failures = 0;
                    self.start_using(&mut connection, &response);
                    let _why = self.serve(&mut connection).await;
                    drop(connection);
                    if self.closing.is_some() || !self.state.get().is_alive() {
                        return;
                    }
                    self.lose_connection();
                    if self.writable_server.is_some() {
                        continue;
                    }
                    let pause = Duration::from_millis(fastrand::u64(..RETRY_PAUSE.as_millis() as u64));
                    let Some(()) = self.while_disconnected(tokio::time::sleep(pause)).await else { return };
                }
                Err(ConnectionError::SessionRefused) => return self.end(KeeperState::Expired),
                Err(ConnectionError::LoginRefused(_)) => return self.end(KeeperState::AuthFailed),
                Err(_) => failures += 1,
            }
            if failures == servers.len() {
                failures = 0;
                self.fail_all();
                let Some(()) = self.while_disconnected(tokio::time::sleep(RETRY_PAUSE)).await else { return };
            }
        }
    }

    /// How long each step of a new connection may take. One session timeout is shared by all servers.
    fn time_limit(&self) -> Duration {
        (self.timeout / self.options.connect_string.servers.len() as u32).max(Duration::from_millis(1))
    }

    fn connect_request(&self) -> NextSession {
        NextSession {
            last_zxid: self.last_zxid,
            timeout_ms: i32::try_from(self.options.session_timeout.as_millis()).unwrap_or(i32::MAX),
            id: if self.is_known_to_quorum { self.id } else { SessionId::NONE },
            password: self.password,
            read_only: self.options.read_only,
        }
    }

    /// Waits for `work` while there is no connection, and takes commands meanwhile. Returns `None` if the session must be closed.
    async fn while_disconnected<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let deadline = self.unsent.front().and_then(|request| request.deadline);
            tokio::select! {
                done = &mut work => return Some(done),
                command = self.commands.recv(), if self.unsent.len() < REQUESTS_MAX => match command {
                    Some(SessionCommand::Requests(requests)) => self.unsent.extend(requests),
                    Some(SessionCommand::Authenticate(credentials)) => self.credentials.push(credentials),
                    Some(SessionCommand::Close(done)) => {
                        self.closing = Some(done);
                        return None;
                    }
                    None => return None,
                },
                () = sleep_until(deadline.unwrap_or_else(far_future)), if deadline.is_some() => self.time_out(),
            }
        }
    }

    /// Starts to use a new connection. Queues the credentials, the watches and the requests that have waited.
    fn start_using(&mut self, connection: &mut Connection, response: &ConnectResponse) {
        let is_read_only = response.read_only == Some(true);
        self.state.set(if is_read_only { SessionState::ConnectedReadOnly } else { SessionState::Connected });
        self.is_known_to_quorum |= !is_read_only;
        self.id = response.session;
        self.password = response.password;
        self.timeout = Duration::from_millis(response.timeout_ms.unsigned_abs().into());
        self.last_received = Instant::now();
        self.report(if is_read_only { KeeperState::ConnectedReadOnly } else { KeeperState::SyncConnected });
        if self.options.security.has_login() {
            self.tell(KeeperState::SaslAuthenticated);
        }
        for credentials in &self.credentials {
            connection.queue(|out| put_auth(out, credentials));
        }
        if self.options.restores_watches {
            let server_path = |path: &str| self.options.connect_string.chroot.server_path(path).into_owned();
            for (op, record) in self.watches.set_again(self.last_zxid.0, server_path) {
                connection.queue(|out| put_request(out, SET_WATCHES_XID, op, |out| out.extend_from_slice(&record)));
            }
        } else {
            self.watches = Watches::default();
        }
        for request in std::mem::take(&mut self.unsent) {
            self.send(connection, request);
        }
    }

    fn send(&mut self, connection: &mut Connection, mut request: UnsentRequest) {
        let xid = self.next_xid;
        self.next_xid = xid.checked_add(1).unwrap_or(1);
        request.frame[FRAME_XID].copy_from_slice(&xid.to_be_bytes());
        connection.queue(|out| out.extend_from_slice(&request.frame));
        let UnsentRequest { watch_change, deadline, response, .. } = request;
        self.sent.push_back(SentRequest { xid, watch_change, deadline, response });
    }

    /// Sends, receives and pings until the connection is lost or the session is closed.
    async fn serve(&mut self, connection: &mut Connection) -> Result<(), ConnectionError> {
        let (silence_max, ping_interval) = (self.timeout * 2 / 3, (self.timeout / 3).min(PING_INTERVAL_MAX));
        let mut ping_due = Instant::now() + ping_interval;
        let is_read_only = self.state.get() == SessionState::ConnectedReadOnly;
        let servers = self.options.connect_string.servers.clone();
        let mut search = pin!(find_writable(servers, self.options.security.clone()));
        loop {
            let may_send = self.closing.is_none()
                && self.sent.len() < REQUESTS_MAX
                && connection.queued_bytes() < QUEUED_BYTES_MAX;
            let silent = self.last_received + silence_max;
            let late = self.sent.front().and_then(|request| request.deadline);
            let wake = late.unwrap_or(silent).min(silent).min(ping_due);
            tokio::select! {
                received = connection.exchange() => {
                    received?;
                    self.last_received = Instant::now();
                    while let Some(frame) = connection.next_frame()? {
                        self.take_reply(connection.bytes(frame))?;
                    }
                    if self.closing.is_some() && self.sent.is_empty() {
                        return Ok(());
                    }
                }
                command = self.commands.recv(), if may_send => {
                    ping_due = Instant::now() + ping_interval;
                    let Some(command) = command else { return Ok(()) };
                    self.carry_out(connection, command);
                    // All commands that already wait are sent in the same write.
                    while self.closing.is_none()
                        && self.sent.len() < REQUESTS_MAX
                        && connection.queued_bytes() < QUEUED_BYTES_MAX
                        && let Ok(command) = self.commands.try_recv()
                    {
                        self.carry_out(connection, command);
                    }
                }
                found = &mut search, if is_read_only => {
                    self.writable_server = Some(found);
                    return Ok(());
                }
                () = sleep_until(wake) => {
                    let now = Instant::now();
                    if now >= silent {
                        return Err(ConnectionError::Silent);
                    }
                    if late.is_some_and(|late| now >= late) {
                        self.time_out();
                        return Err(ConnectionError::Silent);
                    }
                    if now >= ping_due {
                        connection.queue(|out| put_request(out, ReplyHeader::PING_XID, OpCode::PING, |_| ()));
                        ping_due = now + ping_interval;
                    }
                }
            }
        }
    }

    /// Carries out a command while there is a connection.
    fn carry_out(&mut self, connection: &mut Connection, command: SessionCommand) {
        match command {
            SessionCommand::Requests(requests) => {
                requests.into_iter().for_each(|request| self.send(connection, request))
            }
            SessionCommand::Authenticate(credentials) => {
                connection.queue(|out| put_auth(out, &credentials));
                self.credentials.push(credentials);
            }
            SessionCommand::Close(done) => {
                let mut frame = Vec::new();
                put_request(&mut frame, 0, OpCode::CLOSE_SESSION, |_| ());
                let deadline = self.options.request_timeout.map(|time| Instant::now() + time);
                let (response, _nobody_waits) = oneshot::channel();
                self.send(connection, UnsentRequest { frame, watch_change: WatchChange::None, deadline, response });
                self.closing = Some(done);
            }
        }
    }

    /// Handles one frame from the server.
    fn take_reply(&mut self, frame: &[u8]) -> Result<(), ConnectionError> {
        let (record, header) = ReplyHeader::decode(frame)?;
        match header.xid {
            ReplyHeader::PING_XID | SET_WATCHES_XID => Ok(()),
            ReplyHeader::NOTIFICATION_XID => self.take_event(header.zxid, record),
            AUTH_XID if header.error != ErrorCode::AUTH_FAILED => Ok(()),
            AUTH_XID => {
                self.end(KeeperState::AuthFailed);
                Err(ConnectionError::Refused(header.error))
            }
            found => {
                let request = self.sent.pop_front().ok_or(ConnectionError::UnexpectedReply)?;
                if request.xid != found {
                    let expected = request.xid;
                    self.sent.push_front(request);
                    return Err(ConnectionError::WrongXid { expected, found });
                }
                if header.zxid > Zxid::ZERO {
                    self.last_zxid = header.zxid;
                }
                self.respond(request.watch_change, request.response, header.error, record.to_vec());
                Ok(())
            }
        }
    }

    fn take_event(&mut self, zxid: Zxid, record: &[u8]) -> Result<(), ConnectionError> {
        let (record, number) = int(record)?;
        let (record, _state) = int(record)?;
        let (_, path) = text(record)?;
        let kinds = [EventType::Created, EventType::Deleted, EventType::DataChanged, EventType::ChildrenChanged];
        let Some(kind) = kinds.into_iter().find(|kind| *kind as i32 == number) else {
            return Err(ConnectionError::MalformedReply(zkd_core::wire::jute::JuteError::Value(number)));
        };
        let path = self.options.connect_string.chroot.client_path(&path);
        if self.watches.trigger(kind, path) {
            let (kind, path) = (kind.into(), Some(path.to_owned()));
            (self.on_event)(WatchedEvent { kind, state: KeeperState::SyncConnected, path, zxid });
        }
        Ok(())
    }

    /// Updates the watches, then passes the response to the caller.
    fn respond(&mut self, change: WatchChange, to: oneshot::Sender<Reply>, error: ErrorCode, record: Vec<u8>) {
        let error = match change {
            WatchChange::None => error,
            WatchChange::Add { kind, path } => {
                self.watches.add_after_response(kind, &path, error);
                error
            }
            WatchChange::Remove { which, local, path } => {
                let is_lost = [ErrorCode::CONNECTION_LOSS, ErrorCode::SESSION_EXPIRED].contains(&error);
                let state = if is_lost { KeeperState::Disconnected } else { KeeperState::SyncConnected };
                match self.watches.remove_after_response(&path, which, local, error) {
                    Ok(kinds) => {
                        for kind in kinds {
                            (self.on_event)(WatchedEvent { kind, state, path: Some(path.clone()), zxid: Zxid(-1) });
                        }
                        ErrorCode::OK
                    }
                    Err(error) => error,
                }
            }
        };
        // This fails if the caller has dropped its `Pending`.
        let _ = to.send(Reply { error, record });
    }

    fn lose_connection(&mut self) {
        self.state.set(SessionState::Connecting);
        self.fail_sent();
        self.report(KeeperState::Disconnected);
    }

    fn end(&mut self, why: KeeperState) {
        self.state.set(if why == KeeperState::AuthFailed { SessionState::AuthFailed } else { SessionState::Closed });
        self.fail_all();
        self.report(why);
    }

    /// Fails all requests, because the oldest one has taken too long. A request that is still queued must not be carried out after its
    /// caller has given up.
    fn time_out(&mut self) {
        let sent = self.sent.pop_front().map(|request| (request.watch_change, request.response));
        let oldest = sent.or_else(|| self.unsent.pop_front().map(|request| (request.watch_change, request.response)));
        if let Some((watch_change, response)) = oldest {
            self.respond(watch_change, response, ErrorCode::REQUEST_TIMEOUT, Vec::new());
        }
        self.fail_all();
    }

    fn fail_sent(&mut self) {
        let error = self.state.get().error();
        for request in std::mem::take(&mut self.sent) {
            self.respond(request.watch_change, request.response, error, Vec::new());
        }
    }

    fn fail_all(&mut self) {
        self.fail_sent();
        let error = self.state.get().error();
        for request in std::mem::take(&mut self.unsent) {
            self.respond(request.watch_change, request.response, error, Vec::new());
        }
    }

    /// Reports the session's state, unless that was the last report.
    fn report(&mut self, state: KeeperState) {
        if self.reported != state {
            self.reported = state;
            self.tell(state);
        }
    }

    fn tell(&mut self, state: KeeperState) {
        (self.on_event)(WatchedEvent { kind: EventKind::None, state, path: None, zxid: Zxid(-1) });
    }
}

/// Where a request's frame has its xid: after its length.
const FRAME_XID: std::ops::Range<usize> = 4..8;

/// Longer frames are not sent: no server accepts them.
pub(super) const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The session that a new connection opens or continues.
struct NextSession {
    last_zxid: Zxid,
    timeout_ms: i32,
    id: SessionId,
    password: [u8; PASSWORD_LENGTH],
    read_only: bool,
}

/// Connects to the first of a host's addresses that answers, opens the session there, and logs in.
async fn open(
    host: &str,
    port: u16,
    session: NextSession,
    (local_server, security): (Option<Arc<dyn LocalServer>>, Security),
    time_limit: Duration,
) -> Result<(Connection, ConnectResponse), ConnectionError> {
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: session.last_zxid,
        timeout_ms: session.timeout_ms,
        session: session.id,
        password: Some(&session.password),
        read_only: Some(session.read_only),
    };
    if let Some(server) = local_server {
        let socket = server.connect().and_then(UnixStream::from_std).map_err(ConnectionError::socket("connect"))?;
        let opening = Connection::open(Stream::Local(Box::new(socket)), &request);
        return timeout(time_limit, opening).await.unwrap_or(Err(ConnectionError::Silent));
    }
    let addresses = locate(host, port).await.map_err(ConnectionError::socket("look up the host"))?;
    security.prepare_login(host).await?;
    let connected = timeout(time_limit, connect_any(&addresses)).await.map_err(|_| ConnectionError::Silent)?;
    let stream = connected.map_err(ConnectionError::socket("connect"))?;
    let opening = async {
        let stream = security.secure(stream, host).await?;
        let (mut connection, response) = Connection::open(stream, &request).await?;
        security.log_in(&mut connection, host).await?;
        Ok((connection, response))
    };
    timeout(time_limit, opening).await.unwrap_or(Err(ConnectionError::Silent))
}

fn put_auth(out: &mut Vec<u8>, credentials: &AuthInfo) {
    put_request(out, AUTH_XID, OpCode::AUTH, |out| {
        out.int(0);
        out.ustring(&credentials.scheme);
        out.buffer(credentials.auth.as_deref());
    });
}

/// A deadline for a disabled timer.
fn far_future() -> Instant {
    Instant::now() + Duration::from_secs(86_400)
}
