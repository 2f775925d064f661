//! Answers requests that change no znode: reads, and requests about watches. The checks are in the order of
//! semantics.md 5 and 6.

mod clickhouse;

use std::sync::Arc;

use self::clickhouse::{Children, LIST_BYTES_MAX, put_system_znode};
use super::activity::SLOW_MS;
use super::answer::{put_children, put_path_or_null};
use super::client_connection::{ClientConnection, ConnectionState, ReadRequest};
use super::database::Database;
use super::early_refusal::{RefusalReason, are_too_many_checks};
use crate::database::auth::{AuthConfig, Identity, redact};
use crate::database::tree::ZnodeRef;
use crate::database::watch::{WatchKind, WatchModes, WatchTable, WatcherId};
use crate::metrics::AdvancedSummary;
use crate::wire::ids::Zxid;
use crate::wire::jute::JuteWrite;
use crate::wire::path::STORED_OWNER;
use crate::wire::proto::{
    AddWatchMode, ErrorCode, EventType, List, MultiHeader, OpCode, OpKind, Perms, ReplyHeader, Request, SetWatches,
    Stat, WatchableRead, put_event,
};

/// The latency metric of these requests.
const LATENCY: Option<AdvancedSummary> = Some(AdvancedSummary::readlatency);
/// The most bytes that a multiRead adds around each result.
const RESULT_BYTES: usize = 100;
/// Listing one child takes as long as encoding this many bytes of data: the name is looked up and sorted into Apache's order.
const NAME_BYTES: usize = 128;
/// The same for ClickHouse. It lists large tables in a multiRead, and would retry a refused request forever.
const CLICKHOUSE_NAME_BYTES: usize = 16;

/// Answers one request. The response goes into the connection's output buffer.
pub(super) fn answer(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    request: &ReadRequest<'_>,
    now_ms: u64,
) {
    let op = request.header.op;
    let took_ms = now_ms.saturating_sub(request.received_ms);
    if took_ms >= SLOW_MS {
        let client = (connection.address(), state.session());
        connection.statistics().activity.note_slow_read(client, op, request.body, (now_ms, took_ms));
    }
    if let Some(refusal) = request.refusal {
        let (error, zxid) = match refusal {
            RefusalReason::Throttled => (ErrorCode::THROTTLED_OP, database.last_zxid()),
            RefusalReason::NotAllowed(error) => (error, Zxid::ZERO),
        };
        let header = ReplyHeader { xid: request.header.xid, zxid, error };
        state.push_reply(connection.statistics(), LATENCY, (op, request.received_ms, now_ms), header, |_| ());
        return;
    }
    let is_clickhouse_check = op == OpCode::CHECK && state.is_clickhouse;
    if op.kind() == OpKind::Refused && !is_clickhouse_check {
        refuse(connection, state, request, now_ms);
        return;
    }
    connection.statistics().count_operation(op);
    let Ok((_, decoded)) = Request::decode(op, request.body) else {
        reply(database, connection, state, request, now_ms, Err(ErrorCode::MARSHALLING));
        return;
    };
    if let Request::MultiReadOfWrites = decoded {
        // Apache has already begun the list of results when it finds the error, so the end of the list follows.
        let header = ReplyHeader { xid: request.header.xid, zxid: database.last_zxid(), error: ErrorCode::MARSHALLING };
        let end = |out: &mut Vec<u8>| MultiHeader::END.encode(out);
        state.push_reply(connection.statistics(), LATENCY, (op, request.received_ms, now_ms), header, end);
        return;
    }
    let reader = ReadContext { database, connection, identities: request.identities };
    let answer = reader.answer(state, &decoded);
    let path = decoded.read_path().filter(|_| answer.is_ok());
    let counted_bytes = reply(database, connection, state, request, now_ms, answer);
    if let Some(path) = path {
        database.namespaces().count_read(path, counted_bytes, &mut state.read);
    }
}

/// Refuses an op code that clients may not use, and closes the connection (client-protocol.md 5.2).
fn refuse(connection: &ClientConnection, state: &mut ConnectionState, request: &ReadRequest<'_>, now_ms: u64) {
    let header = ReplyHeader { xid: request.header.xid, zxid: Zxid(-1), error: ErrorCode::UNIMPLEMENTED };
    state.push_reply(
        connection.statistics(),
        LATENCY,
        (request.header.op, request.received_ms, now_ms),
        header,
        |_| (),
    );
    state.close_unwoken();
}

/// Appends a reply. Returns how many bytes of data or of children's names it contains.
fn reply(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    request: &ReadRequest<'_>,
    now_ms: u64,
    answer: Result<ReadResponse<'_>, ErrorCode>,
) -> usize {
    let xid = if request.header.op == OpCode::PING { ReplyHeader::PING_XID } else { request.header.xid };
    let error = answer.as_ref().err().copied().unwrap_or(ErrorCode::OK);
    let header = ReplyHeader { xid, zxid: database.last_zxid(), error };
    let mut counted_bytes = 0;
    state.push_reply(
        connection.statistics(),
        LATENCY,
        (request.header.op, request.received_ms, now_ms),
        header,
        |out| {
            counted_bytes = answer.map_or(0, |answer| answer.encode(out));
        },
    );
    counted_bytes
}

/// What follows the header of a reply to a read.
enum ReadResponse<'a> {
    Nothing,
    Stat(ZnodeRef<'a>),
    Data(ZnodeRef<'a>),
    /// The encoded ACL and Stat.
    Acl(Vec<u8>),
    Children(ZnodeRef<'a>),
    ChildrenAndStat(ZnodeRef<'a>),
    Path(Option<String>),
    Int(i32),
    Paths(Vec<String>),
    Results {
        results: Vec<(OpCode, Result<ReadResponse<'a>, ErrorCode>)>,
        /// The approximate size of the encoded results.
        bytes: usize,
        /// Whether the client is ClickHouse.
        is_clickhouse: bool,
    },
    Identities(&'a AuthConfig, &'a [Identity]),
    List(Children<'a>),
    /// A znode that is not in the tree.
    SystemZnode {
        data: Vec<u8>,
        with_data: bool,
    },
}

impl ReadResponse<'_> {
    /// Bytes of data or names, and how many names there are.
    fn size(&self) -> (usize, usize) {
        match self {
            Self::Data(znode) => (znode.data().map_or(0, <[u8]>::len), 0),
            Self::Children(znode) | Self::ChildrenAndStat(znode) => {
                (znode.child_name_bytes(), znode.num_children() as usize)
            }
            Self::List(children) => children.size(),
            Self::Paths(paths) => (paths.iter().map(String::len).sum(), paths.len()),
            Self::Nothing
            | Self::Stat(_)
            | Self::Acl(..)
            | Self::Path(_)
            | Self::Int(_)
            | Self::Results { .. }
            | Self::Identities(..)
            | Self::SystemZnode { .. } => (0, 0),
        }
    }

    /// Returns how many bytes of data or of children's names it contains (NO-22).
    fn encode(self, out: &mut Vec<u8>) -> usize {
        let mut counted_bytes = 0;
        match self {
            Self::Nothing => {}
            Self::Stat(znode) => znode.stat().encode(out),
            Self::Data(znode) => {
                let data = znode.data();
                out.buffer(data);
                counted_bytes = data.map_or(0, <[u8]>::len);
                znode.stat().encode(out);
            }
            Self::Acl(record) => out.extend_from_slice(&record),
            Self::Children(znode) => counted_bytes = put_children(znode, out),
            Self::ChildrenAndStat(znode) => {
                counted_bytes = put_children(znode, out);
                znode.stat().encode(out);
            }
            Self::Path(path) => put_path_or_null(path.as_deref(), out),
            Self::Int(value) => out.int(value),
            Self::Paths(paths) => {
                out.length(paths.len());
                for path in &paths {
                    out.ustring(path);
                }
            }
            Self::List(children) => counted_bytes = children.encode(out),
            Self::SystemZnode { data, with_data } => put_system_znode(&data, with_data, out),
            Self::Results { results, bytes, is_clickhouse } => {
                out.reserve(bytes);
                for (op, result) in results {
                    match result {
                        Ok(answer) => {
                            MultiHeader { op, done: false, error: 0 }.encode(out);
                            counted_bytes += answer.encode(out);
                        }
                        // ClickHouse expects a response of the type that fits the request.
                        Err(error) if is_clickhouse => MultiHeader { op, done: false, error: error.0 }.encode(out),
                        Err(error) => {
                            MultiHeader { op: OpCode::ERROR, done: false, error: error.0 }.encode(out);
                            out.int(error.0);
                        }
                    }
                }
                MultiHeader::END.encode(out);
            }
            Self::Identities(auth, identities) => {
                out.length(identities.len());
                for identity in identities {
                    out.ustring(&identity.scheme);
                    out.ustring(auth.user(identity));
                }
            }
        }
        counted_bytes
    }
}

/// The database and the client that reads it.
struct ReadContext<'a> {
    database: &'a Database,
    connection: &'a Arc<ClientConnection>,
    identities: &'a [Identity],
}

impl<'a> ReadContext<'a> {
    fn answer(&self, state: &mut ConnectionState, request: &Request<'_>) -> Result<ReadResponse<'a>, ErrorCode> {
        match request {
            Request::Ping => Ok(ReadResponse::Nothing),
            Request::Exists(WatchableRead { path, watch }) => self.exists(state, path, *watch),
            Request::GetData(WatchableRead { path, watch }) => {
                if let Some(data) = self.system_znode(state, path) {
                    return Ok(ReadResponse::SystemZnode { data, with_data: true });
                }
                let znode = self.readable(path)?;
                self.watch_if(state, *watch, WatchKind::Data, path);
                Ok(ReadResponse::Data(znode))
            }
            Request::GetChildren(WatchableRead { path, watch }) => {
                let znode = self.readable(path)?;
                self.watch_if(state, *watch, WatchKind::Child, path);
                Ok(ReadResponse::Children(znode))
            }
            Request::GetChildren2(WatchableRead { path, watch }) => {
                let znode = self.readable(path)?;
                self.watch_if(state, *watch, WatchKind::Child, path);
                Ok(ReadResponse::ChildrenAndStat(znode))
            }
            Request::GetAllChildrenNumber(path) => {
                // Apache stores the root under the names "" and "/", and counts the second as a descendant of the
                // first.
                let below = self.readable(path)?.num_descendants() + usize::from(path.is_empty());
                Ok(ReadResponse::Int(i32::try_from(below).unwrap_or(i32::MAX)))
            }
            Request::GetAcl(path) => self.acl(path),
            Request::GetEphemerals(prefix) => Ok(ReadResponse::Paths(self.ephemerals(state, prefix.as_deref()))),
            Request::WhoAmI => Ok(ReadResponse::Identities(self.database.auth(), self.identities)),
            Request::Sync(path) => Ok(ReadResponse::Path(path.as_ref().map(ToString::to_string))),
            Request::MultiRead(reads) => self.multi_read(state, reads),
            Request::AddWatch(path, mode) => {
                self.add_watch(state, path, *mode);
                Ok(ReadResponse::Int(0))
            }
            Request::CheckWatches(path, kind) => {
                self.with_watcher(state, path.as_deref(), |watches, path, id| watches.contains(path, id, *kind))
            }
            Request::RemoveWatches(path, kind) => {
                self.with_watcher(state, path.as_deref(), |watches, path, id| watches.remove(path, id, *kind))
            }
            Request::SetWatches(watches) => {
                self.set_watches(state, watches);
                Ok(ReadResponse::Nothing)
            }
            Request::List(list) => self.list(state, list),
            Request::ListRecursive(list) => self.list_recursive(list),
            Request::Check(check) => self.check(check),
            Request::MultiReadOfWrites
            | Request::ClickHouseWrite(_)
            | Request::Create(_)
            | Request::Delete(_)
            | Request::SetData(_)
            | Request::SetAcl(_)
            | Request::Multi(_)
            | Request::Reconfig(_)
            | Request::CloseSession => unreachable!("{request:?} is not answered here"),
        }
    }

    fn exists(&self, state: &mut ConnectionState, path: &str, watch: bool) -> Result<ReadResponse<'a>, ErrorCode> {
        if path.contains('\0') {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        if let Some(data) = self.system_znode(state, path) {
            return Ok(ReadResponse::SystemZnode { data, with_data: false });
        }
        let znode = self.database.tree().find(path);
        if let Some(znode) = znode {
            self.check_read(znode)?;
        }
        self.watch_if(state, watch, WatchKind::Data, path);
        znode.map(ReadResponse::Stat).ok_or(ErrorCode::NO_NODE)
    }

    /// Returns the znode if it exists and the client may read it.
    fn readable(&self, path: &str) -> Result<ZnodeRef<'a>, ErrorCode> {
        let znode = self.database.tree().find(path).ok_or(ErrorCode::NO_NODE)?;
        self.check_read(znode)?;
        Ok(znode)
    }

    fn check_read(&self, znode: ZnodeRef<'_>) -> Result<(), ErrorCode> {
        if self.is_allowed(znode, Perms::READ) { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
    }

    fn is_allowed(&self, znode: ZnodeRef<'_>, perms: Perms) -> bool {
        let acl = znode.stored_acl();
        acl.summary.world.intersects(perms) || self.database.auth().allows_stored(acl, perms, self.identities)
    }

    fn acl(&self, path: &str) -> Result<ReadResponse<'a>, ErrorCode> {
        let tree = self.database.tree();
        let with_stored_owner = || {
            let znode = tree.find(path.strip_prefix(STORED_OWNER)?)?;
            Some((znode, znode.owner().to_stored()))
        };
        let found = tree.find(path).map(|znode| (znode, znode.owner().visible()));
        let (znode, ephemeral_owner) = found.or_else(with_stored_owner).ok_or(ErrorCode::NO_NODE)?;
        if !self.is_allowed(znode, Perms::READ | Perms::ADMIN) {
            return Err(ErrorCode::NO_AUTH);
        }
        let mut record =
            if self.is_allowed(znode, Perms::ADMIN) { znode.acl().as_bytes().to_vec() } else { redact(znode.acl()) };
        Stat { ephemeral_owner, ..znode.stat() }.encode(&mut record);
        Ok(ReadResponse::Acl(record))
    }

    /// Returns the paths that begin with the prefix, which need not end at a slash (CL-44).
    fn ephemerals(&self, state: &ConnectionState, prefix: Option<&str>) -> Vec<String> {
        let mut paths = self.database.tree().ephemerals_of(state.session());
        if let Some(prefix) = prefix.filter(|prefix| !matches_all_paths(prefix)) {
            paths.retain(|path| path.starts_with(prefix));
        }
        paths
    }

    /// Answers a multiRead. Each part succeeds or fails by itself. Small parts can have large results, so the sum of the
    /// results is limited.
    fn multi_read(&self, state: &mut ConnectionState, reads: &[Request<'_>]) -> Result<ReadResponse<'a>, ErrorCode> {
        let is_clickhouse = state.is_clickhouse;
        let is_apaches = |read: &Request<'_>| matches!(read, Request::GetData(_) | Request::GetChildren(_));
        if are_too_many_checks(reads.len(), self.identities) || !(is_clickhouse || reads.iter().all(is_apaches)) {
            return Err(ErrorCode::MARSHALLING);
        }
        let bytes_max = self.database.multi_read_bytes_max();
        let (work_max, name_bytes) = if is_clickhouse {
            (bytes_max.max(LIST_BYTES_MAX), CLICKHOUSE_NAME_BYTES)
        } else {
            (bytes_max, NAME_BYTES)
        };
        let (mut total, mut work) = (0, 0);
        let mut results = Vec::with_capacity(reads.len());
        for read in reads {
            let result = match read {
                // As in Apache, the parts set no watches.
                Request::GetData(read) if !is_clickhouse => self.readable(&read.path).map(ReadResponse::Data),
                Request::GetChildren(read) if !is_clickhouse => self.readable(&read.path).map(ReadResponse::Children),
                read => self.answer(state, read),
            };
            if let Ok(answer) = &result {
                let (bytes, names) = answer.size();
                total += bytes + 4 * names + RESULT_BYTES;
                work += bytes + name_bytes * names + RESULT_BYTES;
                if let Some(path) = read.read_path() {
                    self.database.namespaces().count_read(path, bytes, &mut state.read);
                }
                if work > work_max {
                    return Err(ErrorCode::MARSHALLING);
                }
            }
            results.push((result_op(read), result));
        }
        Ok(ReadResponse::Results { results, bytes: total, is_clickhouse })
    }

    fn watch_if(&self, state: &mut ConnectionState, watch: bool, kind: WatchKind, path: &str) {
        if watch {
            self.database
                .watch(self.connection, state, |watches, id| watches.add(kind, path, id, WatchModes::ONE_SHOT));
        }
    }

    fn add_watch(&self, state: &mut ConnectionState, path: &str, mode: AddWatchMode) {
        self.database.watch(self.connection, state, |watches, id| match mode {
            AddWatchMode::Persistent => add_persistent(watches, id, path),
            AddWatchMode::PersistentRecursive => watches.add(WatchKind::Data, path, id, WatchModes::RECURSIVE),
        });
    }

    fn with_watcher(
        &self,
        state: &ConnectionState,
        path: Option<&str>,
        act: impl FnOnce(&mut WatchTable, &str, WatcherId) -> bool,
    ) -> Result<ReadResponse<'a>, ErrorCode> {
        let (Some(path), Some(id)) = (path, state.watcher) else { return Err(ErrorCode::NO_WATCHER) };
        let found = self.database.with_watches_mut(|watches| act(watches, path, id));
        if found { Ok(ReadResponse::Nothing) } else { Err(ErrorCode::NO_WATCHER) }
    }

    /// Sets the watches of a client that has reconnected (semantics.md 6.2). For znodes that have changed meanwhile it
    /// gets an event at once. As in Apache since 3.9.6, it gets no event for a znode that it may not read.
    fn set_watches(&self, state: &mut ConnectionState, wanted: &SetWatches<'_>) {
        let tree = self.database.tree();
        let since = wanted.relative_zxid.0;
        for path in &wanted.data {
            match tree.find(path) {
                None => self.send_event(state, EventType::Deleted, path),
                Some(znode) if znode.stored_stat().mzxid > since => {
                    self.send_event_if_readable(state, znode, EventType::DataChanged, path);
                }
                Some(_) => self.watch_if(state, true, WatchKind::Data, path),
            }
        }
        for path in &wanted.exist {
            match tree.find(path) {
                Some(znode) => self.send_event_if_readable(state, znode, EventType::Created, path),
                None => self.watch_if(state, true, WatchKind::Data, path),
            }
        }
        for path in &wanted.child {
            match tree.find(path) {
                None => self.send_event(state, EventType::Deleted, path),
                Some(znode) if znode.stored_stat().pzxid > since => {
                    self.send_event_if_readable(state, znode, EventType::ChildrenChanged, path);
                }
                Some(_) => self.watch_if(state, true, WatchKind::Child, path),
            }
        }
        for path in &wanted.persistent {
            self.add_watch(state, path, AddWatchMode::Persistent);
        }
        for path in &wanted.persistent_recursive {
            self.add_watch(state, path, AddWatchMode::PersistentRecursive);
        }
    }

    fn send_event_if_readable(&self, state: &mut ConnectionState, znode: ZnodeRef<'_>, event: EventType, path: &str) {
        if self.is_allowed(znode, Perms::READ) {
            self.send_event(state, event, path);
        }
    }

    fn send_event(&self, state: &mut ConnectionState, event: EventType, path: &str) {
        let mut frame = Vec::new();
        put_event(&mut frame, Zxid(-1), event, path);
        self.connection.statistics().count_event_frames(1, frame.len());
        state.push_event(&frame);
    }
}

/// The op code under which a part of a multiRead is answered.
fn result_op(read: &Request<'_>) -> OpCode {
    match read {
        Request::GetData(_) => OpCode::GET_DATA,
        Request::GetChildren(_) => OpCode::GET_CHILDREN,
        Request::GetChildren2(_) => OpCode::GET_CHILDREN2,
        Request::Exists(_) => OpCode::EXISTS,
        Request::List(List { op: OpCode::FILTERED_LIST, .. }) => OpCode::GET_CHILDREN2,
        Request::List(list) => list.op,
        Request::ListRecursive(_) => OpCode::LIST_RECURSIVE,
        other => unreachable!("{other:?} does not decode in a multiRead"),
    }
}

fn add_persistent(watches: &mut WatchTable, id: WatcherId, path: &str) {
    watches.add(WatchKind::Data, path, id, WatchModes::PERSISTENT);
    watches.add(WatchKind::Child, path, id, WatchModes::PERSISTENT);
}

/// Whether a prefix of getEphemerals matches all paths. It is trimmed as in Java, which keeps Unicode blanks above
/// U+0020.
fn matches_all_paths(prefix: &str) -> bool {
    ["", "/"].contains(&prefix.trim_matches(|c| c <= ' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_trimmed_as_in_java() {
        for prefix in ["", "/", " ", "\0\t\u{1f} / \r\n"] {
            assert!(matches_all_paths(prefix), "{prefix:?}");
        }
        for prefix in ["\u{7f}", "\u{85}", "\u{a0}", "/\u{2003}", "\u{3000}/", " /a ", "//"] {
            assert!(!matches_all_paths(prefix), "{prefix:?}");
        }
    }
}
