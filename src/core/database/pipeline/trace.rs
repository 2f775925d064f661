//! Reports requests and watch notifications to the traces that are running (`zkd trace`). Events never contain znode data.
//!
//! Callers check [`Tracer::is_on`] first, so a server without a trace pays one load for each request.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::client_connection::{ClientConnection, ConnectionState, ReadRequest, WriteRequest};
use super::database::Database;
use crate::database::auth::{AuthConfig, Identity};
use crate::time::{Instant, Millis};
use crate::wire::ids::SessionId;
use crate::wire::proto::{ErrorCode, EventType, MultiOp, OpCode, Request};
use crate::wire::txn::{LogEntry, Txn};

/// Receives the events of one trace. It is called while the database and a connection are locked, so it must not wait.
pub trait TraceSink: Debug + Send + Sync {
    /// Takes an event, whatever its path is.
    fn record(&self, event: &TraceEvent<'_>);
}

/// The running traces of a server.
#[derive(Debug, Default)]
pub struct Tracer {
    /// Whether `sinks` has entries.
    is_on: AtomicBool,
    sinks: RwLock<Vec<Arc<dyn TraceSink>>>,
}

/// A trace runs until this is dropped.
#[derive(Debug)]
pub struct RunningTrace {
    tracer: Arc<Tracer>,
    sink: Arc<dyn TraceSink>,
}

/// What a traced event is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TraceKind {
    /// A request that changes no znode.
    Read,
    /// A request to change a znode, a check within a multi, or a deletion by the server.
    Write,
    /// A watch event that is sent to a client.
    Notification,
}

/// The client of an event.
#[derive(Clone, Copy, Debug)]
pub struct TracedClient<'a> {
    /// Its address.
    pub address: SocketAddr,
    /// What it has proven.
    pub identities: &'a [Identity],
    /// Finds the user names in `identities`.
    pub auth: &'a AuthConfig,
}

/// One operation on one path.
#[derive(Clone, Copy, Debug)]
pub struct TraceEvent<'a> {
    /// What it is.
    pub kind: TraceKind,
    /// The session; [`SessionId::NONE`] if the server deletes a container or a TTL znode.
    pub session: SessionId,
    /// `None` if the server deletes the znode itself. All members do that, so all of them report it.
    pub client: Option<TracedClient<'a>>,
    /// The name of the request, or of the type of a notification.
    pub operation: &'static str,
    /// What the operation is a part of: `multi`, `multiRead` or `sessionEnd`.
    pub within: Option<&'static str>,
    /// The path; that of a new sequential znode has its number.
    pub path: &'a str,
    /// Whether a read asks for a watch.
    pub watch: bool,
    /// `Ok` or the name of the error; `None` for a notification.
    pub result: Option<&'static str>,
    /// The size of the data that were written, or of the data or child names that were read.
    pub bytes: Option<usize>,
    /// The time from the request to its response.
    pub latency: Option<Millis>,
}

/// The result of the parts of a multi that has failed because of another part.
const ROLLED_BACK: &str = "RolledBack";

impl Tracer {
    /// Whether any trace is running.
    #[must_use]
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Starts a trace, unless `traces_max` are running already.
    #[must_use]
    pub fn start(self: &Arc<Self>, sink: Arc<dyn TraceSink>, traces_max: usize) -> Option<RunningTrace> {
        let mut sinks = self.sinks.write();
        if sinks.len() >= traces_max {
            return None;
        }
        sinks.push(Arc::clone(&sink));
        self.is_on.store(true, Relaxed);
        Some(RunningTrace { tracer: Arc::clone(self), sink })
    }

    fn record(&self, event: &TraceEvent<'_>) {
        for sink in self.sinks.read().iter() {
            sink.record(event);
        }
    }

    /// Reports a watch event that is sent to a client.
    #[cold]
    pub(super) fn notification(
        &self,
        auth: &AuthConfig,
        connection: &ClientConnection,
        state: &ConnectionState,
        event: EventType,
        path: &str,
    ) {
        let operation = match event {
            EventType::Created => "NodeCreated",
            EventType::Deleted => "NodeDeleted",
            EventType::DataChanged => "NodeDataChanged",
            EventType::ChildrenChanged => "NodeChildrenChanged",
        };
        let client = TracedClient { address: connection.address(), identities: state.identities(), auth };
        let event = TraceEvent::new(TraceKind::Notification, state.session(), Some(client));
        self.record(&TraceEvent { operation, path, ..event });
    }
}

impl Drop for RunningTrace {
    fn drop(&mut self) {
        let mut sinks = self.tracer.sinks.write();
        sinks.retain(|sink| !Arc::ptr_eq(sink, &self.sink));
        self.tracer.is_on.store(!sinks.is_empty(), Relaxed);
    }
}

impl<'a> TraceEvent<'a> {
    const fn new(kind: TraceKind, session: SessionId, client: Option<TracedClient<'a>>) -> Self {
        Self {
            kind,
            session,
            client,
            operation: "",
            within: None,
            path: "",
            watch: false,
            result: None,
            bytes: None,
            latency: None,
        }
    }
}

/// A request that is being answered. It reports each of its operations.
pub(super) struct TracedRequest<'a> {
    tracer: &'a Tracer,
    op: OpCode,
    /// What the events of all operations have in common.
    common: TraceEvent<'a>,
}

impl<'a> TracedRequest<'a> {
    /// A request that the connection's own thread answers.
    #[cold]
    pub(super) fn of_read(
        database: &'a Database,
        connection: &ClientConnection,
        session: SessionId,
        request: &ReadRequest<'a>,
        now: Instant,
    ) -> Self {
        let client =
            TracedClient { address: connection.address(), identities: request.identities, auth: database.auth() };
        Self::new(database, request.header.op, session, client, now.since(request.received_at))
    }

    fn new(database: &'a Database, op: OpCode, session: SessionId, client: TracedClient<'a>, took: Millis) -> Self {
        let within = if matches!(op, OpCode::MULTI | OpCode::MULTI_READ) { Some(name_of(op)) } else { None };
        let event = TraceEvent::new(TraceKind::Read, session, Some(client));
        Self { tracer: database.tracer(), op, common: TraceEvent { within, latency: Some(took), ..event } }
    }

    /// Reports a request of any kind that has failed as a whole.
    #[cold]
    pub(super) fn refused(&self, body: &[u8], error: ErrorCode) {
        self.answered(body, None, error);
    }

    /// Reports a read, or one part of a multiRead. `result` has the bytes of data or names in the response.
    #[cold]
    pub(super) fn read(&self, read: &Request<'_>, result: Result<usize, ErrorCode>) {
        let op = match read {
            Request::Exists(_) => OpCode::EXISTS,
            Request::GetData(_) => OpCode::GET_DATA,
            Request::GetChildren(_) => OpCode::GET_CHILDREN,
            Request::GetChildren2(_) => OpCode::GET_CHILDREN2,
            Request::List(list) => list.op,
            Request::ListRecursive(_) => OpCode::LIST_RECURSIVE,
            _ => self.op,
        };
        let watch = match read {
            Request::Exists(read)
            | Request::GetData(read)
            | Request::GetChildren(read)
            | Request::GetChildren2(read) => read.watch,
            Request::List(list) => list.watch,
            Request::AddWatch(..) | Request::SetWatches(_) => true,
            _ => false,
        };
        let bytes = match read {
            Request::GetData(_)
            | Request::GetChildren(_)
            | Request::GetChildren2(_)
            | Request::List(_)
            | Request::ListRecursive(_) => result.ok(),
            _ => None,
        };
        let result = Some(result_name(result.err().unwrap_or_default()));
        let event = TraceEvent { operation: name_of(op), watch, result, bytes, ..self.common };
        let report = |path: &str| self.tracer.record(&TraceEvent { path, ..event });
        if let Request::SetWatches(all) = read {
            let lists = [&all.data, &all.exist, &all.child, &all.persistent, &all.persistent_recursive];
            for path in lists.into_iter().flatten() {
                report(path);
            }
        } else if let Some(path) = traced_path(read) {
            report(path);
        }
    }

    /// Reports a request by its encoded `body`, with its txn if it has one.
    fn answered(&self, body: &[u8], txn: Option<&Txn<'_>>, error: ErrorCode) {
        let Ok((_, request)) = Request::decode(self.op, body) else { return };
        let result = if error == ErrorCode::OK { Ok(0) } else { Err(error) };
        let parts = match request {
            Request::Create(create) => vec![MultiOp::Create(create)],
            Request::Delete(delete) => vec![MultiOp::Delete(delete)],
            Request::SetData(set) => vec![MultiOp::SetData(set)],
            Request::ClickHouseWrite(write) => vec![write],
            Request::Multi(parts) => parts,
            Request::SetAcl(set) => return self.write(self.op, set.path.as_deref(), result_name(error), None),
            Request::Reconfig(_) => {
                return self.write(self.op, Some(crate::wire::path::CONFIG), result_name(error), None);
            }
            Request::MultiRead(reads) => {
                for read in &reads {
                    self.read(read, result);
                }
                return;
            }
            read => return self.read(&read, result),
        };
        let records: Vec<_> = match txn {
            Some(Txn::Multi(records)) if error == ErrorCode::OK => records.iter().map(|(_, record)| record).collect(),
            Some(txn) if error == ErrorCode::OK => vec![txn],
            Some(_) | None => Vec::new(),
        };
        self.writes(&parts, &records, error);
    }

    /// Reports the `parts` of a write, with the `records` that the txn has for them.
    fn writes(&self, parts: &[MultiOp<'_>], records: &[&Txn<'_>], error: ErrorCode) {
        let failure = records.iter().enumerate().find_map(|(at, record)| match record {
            Txn::Error(error) if *error != ErrorCode::OK => Some((at, *error)),
            _ => None,
        });
        let applied = if failure.is_none() { records } else { &[] };
        let mut records = applied.iter();
        for (at, part) in parts.iter().enumerate() {
            let result = match failure {
                Some((failed, error)) if failed == at => result_name(error),
                Some(_) => ROLLED_BACK,
                None => result_name(error),
            };
            let length = |data: Option<&[u8]>| Some(data.map_or(0, <[u8]>::len));
            let (op, bytes) = match part {
                MultiOp::Create(create) => (create.op, length(create.data)),
                MultiOp::SetData(set) => (OpCode::SET_DATA, length(set.data)),
                MultiOp::Delete(_) => (OpCode::DELETE, None),
                MultiOp::Check(check) => (check.op(), None),
                MultiOp::TryRemove(_) => (OpCode::TRY_REMOVE, None),
                MultiOp::RemoveRecursive(_) => (OpCode::REMOVE_RECURSIVE, None),
            };
            let mut record = records.next();
            // The records of a removeRecursive are its deletes, and then a check.
            while op == OpCode::REMOVE_RECURSIVE
                && let Some(Txn::Delete(path)) = record
            {
                // The top of the subtree is reported below, as the path of the part.
                if Some(&**path) != part.path() {
                    self.write(op, Some(path), result, None);
                }
                record = records.next();
            }
            let path = if let Some(Txn::Create(create)) = record { Some(&*create.path) } else { part.path() };
            self.write(op, path, result, bytes);
        }
    }

    fn write(&self, op: OpCode, path: Option<&str>, result: &'static str, bytes: Option<usize>) {
        let Some(path) = path else { return };
        let operation = name_of(op);
        self.tracer.record(&TraceEvent {
            kind: TraceKind::Write,
            operation,
            path,
            result: Some(result),
            bytes,
            ..self.common
        });
    }
}

/// Reports a request that the event loop answers: a write or a sync.
#[cold]
pub(super) fn trace_write(
    database: &Database,
    request: &WriteRequest,
    txn: Option<&Txn<'_>>,
    error: ErrorCode,
    now: Instant,
) {
    let client =
        TracedClient { address: request.connection.address(), identities: &request.identities, auth: database.auth() };
    let took = now.since(request.received_at);
    TracedRequest::new(database, request.op, request.session, client, took).answered(&request.body, txn, error);
}

/// Reports the znodes that the server deletes by itself in a txn that is about to be applied: the ephemerals of a session
/// that ends, a container or a TTL znode.
#[cold]
pub(super) fn trace_deletions(database: &Database, entry: &LogEntry<'_>) {
    let session = entry.header.session;
    let event = TraceEvent { result: ErrorCode::OK.name(), ..TraceEvent::new(TraceKind::Write, session, None) };
    match &entry.txn {
        Txn::CloseSession(_) => {
            let event = TraceEvent { operation: name_of(OpCode::DELETE), within: Some("sessionEnd"), ..event };
            for path in database.tree().unsorted_ephemerals_of(session) {
                database.tracer().record(&TraceEvent { path: &path, ..event });
            }
        }
        Txn::Delete(path) if entry.header.op == OpCode::DELETE_CONTAINER => {
            database.tracer().record(&TraceEvent { operation: name_of(entry.header.op), path, ..event });
        }
        _ => {}
    }
}

/// The path of a read that has one.
fn traced_path<'a>(read: &'a Request<'_>) -> Option<&'a str> {
    match read {
        Request::GetAcl(path) | Request::GetAllChildrenNumber(path) | Request::AddWatch(path, _) => Some(path),
        Request::Sync(path)
        | Request::GetEphemerals(path)
        | Request::CheckWatches(path, _)
        | Request::RemoveWatches(path, _) => path.as_deref(),
        Request::ListRecursive(list) => Some(&list.path),
        Request::Check(check) => check.path.as_deref(),
        read => read.read_path(),
    }
}

fn name_of(op: OpCode) -> &'static str {
    op.name().unwrap_or("unknown")
}

fn result_name(error: ErrorCode) -> &'static str {
    error.name().unwrap_or("UnknownError")
}
