//! Answers requests that change no znode: reads, and requests about watches. The checks are in the order of
//! semantics.md 5 and 6.

mod clickhouse;
mod multi;
mod set_watches;
mod shared;
mod watch_limits;

use std::sync::Arc;

use self::clickhouse::{Children, is_plain};
pub(super) use self::multi::{EncodedResults, IfLong, SLICE_BYTES};
pub(super) use self::set_watches::restores_much;
pub(super) use self::shared::{expected_response_bytes, unshared_response_bytes};
use super::activity::SLOW_REQUEST_TIME;
use super::answer::put_path_or_null;
use super::client_connection::{ClientConnection, ConnectionState, ReadRequest};
use super::database::Database;
use super::early_refusal::RefusalReason;
use super::read_tally::ReadTally;
use super::trace::TracedRequest;
use super::unread_answers::LARGE_RESPONSE_BYTES;
use crate::database::auth::{AuthConfig, Identity, PathAccess, redact};
use crate::database::tree::ZnodeRef;
use crate::database::watch::{WantedWatch, WatchTable, WatcherId};
use crate::metrics::AdvancedSummary;
use crate::time::Instant;
use crate::wire::ids::Zxid;
use crate::wire::jute::JuteWrite;
use crate::wire::path::STORED_OWNER;
use crate::wire::proto::{
    ErrorCode, MultiHeader, OpCode, OpKind, Perms, ReplyHeader, Request, RequestHeader, Stat, WatchableRead,
};

/// The latency metric of these requests.
const LATENCY: Option<AdvancedSummary> = Some(AdvancedSummary::readlatency);

/// Answers one request. The response goes into the connection's output buffer. Returns false if the request is deferred.
pub(super) fn answer(
    database: &Database,
    connection: &Arc<ClientConnection>,
    state: &mut ConnectionState,
    request: &ReadRequest<'_>,
    now: Instant,
    tally: &mut ReadTally<'_>,
    if_long: IfLong<'_>,
) -> bool {
    let op = request.header.op;
    let statistics = connection.statistics();
    let times = request.times(now);
    if times.latency() >= SLOW_REQUEST_TIME {
        statistics.activity.note_slow_read(connection.address(), state.session(), times, request.body);
    }
    let reader = ReadContext { database, connection, identities: request.identities, sets_watches: true };
    if let Some(refusal) = request.refusal {
        reader.reply_refused(state, request, now, refusal);
        return true;
    }
    let is_clickhouse_check = op == OpCode::CHECK && state.is_clickhouse;
    if op.kind() == OpKind::Refused && !is_clickhouse_check {
        // Clients may not use this op code (client-protocol.md 5.2).
        let header = ReplyHeader { xid: request.header.xid, zxid: Zxid(-1), error: ErrorCode::UNIMPLEMENTED };
        state.push_reply(statistics, LATENCY, times, header, |_| ());
        state.close_after_sending_unwoken();
        return true;
    }
    match &Request::decode(op, request.body) {
        Ok((_, Request::MultiRead(reads))) => {
            let reader = ReadContext { sets_watches: false, ..reader };
            let is_answered = multi::answer(&reader, state, request, reads, now, if_long);
            if is_answered {
                statistics.count_operation(op);
            }
            is_answered
        }
        Ok((_, Request::MultiReadOfWrites)) => {
            statistics.count_operation(op);
            // Apache has already begun the list of results when it finds the error, so the end of the list follows.
            let header =
                ReplyHeader { xid: request.header.xid, zxid: database.last_zxid(), error: ErrorCode::MARSHALLING };
            state.push_reply(statistics, LATENCY, times, header, |out| MultiHeader::END.encode(out));
            true
        }
        Ok((_, read)) => {
            if matches!(if_long, IfLong::Defer) && reader.is_long(state, request, read) {
                return false;
            }
            if let Request::SetWatches(wanted) = read {
                reader.set_watches(state, wanted, request.received_at, &if_long);
            }
            reader.reply_to_single(state, request, read, now, tally);
            true
        }
        Err(_) => {
            statistics.count_operation(op);
            reply(database, connection, state, request, now, Err(ErrorCode::MARSHALLING));
            true
        }
    }
}

impl ReadContext<'_> {
    /// Whether a read other than a multiRead needs more than a slice.
    #[inline]
    fn is_long(&self, state: &ConnectionState, request: &ReadRequest<'_>, read: &Request<'_>) -> bool {
        match read {
            Request::SetWatches(_) => restores_much(self.database, state, request),
            _ => self.long_list(read).is_some(),
        }
    }

    /// Appends the reply to a read other than a multiRead, and counts it. `read` is the decoded `request`.
    #[inline]
    fn reply_to_single(
        &self,
        state: &mut ConnectionState,
        request: &ReadRequest<'_>,
        read: &Request<'_>,
        now: Instant,
        tally: &mut ReadTally<'_>,
    ) {
        let database = self.database;
        let answer = self.answer(state, read);
        if database.tracer().is_on() {
            let result = answer.as_ref().map(|response| response.size().bytes).map_err(|error| *error);
            TracedRequest::of_read(database, self.connection, state.session(), request, now).read(read, result);
        }
        let counted_path = if answer.is_ok() { read.read_path() } else { None };
        let ReplySize { reply_bytes, content_bytes } = match answer {
            Ok(response) if response.may_be_large() && self.shares_responses() => {
                self.connection.statistics().count_operation(request.header.op);
                self.reply_shared(state, request, read, now, response)
            }
            answer => {
                let size = uncounted_reply(database, state, request, now, answer);
                tally.add(request.header.op, request.times(now).latency(), size.reply_bytes);
                size
            }
        };
        if reply_bytes >= LARGE_RESPONSE_BYTES {
            self.connection.statistics().unread.note_response(self.connection, reply_bytes);
        }
        if let Some(path) = counted_path {
            database.namespaces().count_read(path, content_bytes, &mut state.read);
        }
    }

    /// Appends the reply to a request of any kind that was refused when it was received.
    fn reply_refused(
        &self,
        state: &mut ConnectionState,
        request: &ReadRequest<'_>,
        now: Instant,
        refusal: RefusalReason,
    ) {
        let database = self.database;
        let RequestHeader { xid, op } = request.header;
        let header = match refusal {
            RefusalReason::Throttled => ReplyHeader { xid, zxid: database.last_zxid(), error: ErrorCode::THROTTLED_OP },
            RefusalReason::TooLong => ReplyHeader { xid, zxid: database.last_zxid(), error: ErrorCode::BAD_ARGUMENTS },
            RefusalReason::NotAllowed(error) => ReplyHeader { xid, zxid: Zxid::ZERO, error },
        };
        if database.tracer().is_on() {
            let traced = TracedRequest::of_read(database, self.connection, state.session(), request, now);
            traced.refused(request.body, header.error);
        }
        // The C client aborts if a multi has no results, whatever the header says. ClickHouse expects none after an error.
        let has_results = op == OpCode::MULTI && refusal == RefusalReason::TooLong && !state.is_clickhouse;
        state.push_reply(self.connection.statistics(), LATENCY, request.times(now), header, |out| {
            if has_results {
                multi::put_apache_error(header.error, out);
                MultiHeader::END.encode(out);
            }
        });
    }
}

/// Appends a reply, and adds it to the server's statistics.
fn reply(
    database: &Database,
    connection: &ClientConnection,
    state: &mut ConnectionState,
    request: &ReadRequest<'_>,
    now: Instant,
    answer: Result<ReadResponse<'_>, ErrorCode>,
) {
    let size = uncounted_reply(database, state, request, now, answer);
    connection.statistics().count_reply(size.reply_bytes, LATENCY, request.times(now).latency());
}

/// Appends a reply that the caller adds to the server's statistics.
#[inline]
fn uncounted_reply(
    database: &Database,
    state: &mut ConnectionState,
    request: &ReadRequest<'_>,
    now: Instant,
    answer: Result<ReadResponse<'_>, ErrorCode>,
) -> ReplySize {
    let xid = if request.header.op == OpCode::PING { ReplyHeader::PING_XID } else { request.header.xid };
    let error = answer.as_ref().err().copied().unwrap_or(ErrorCode::OK);
    // The C library of 3.4 takes its zxid from pings too, unless it is 0. If it got ahead of a setWatches that still waits, its next
    // connection would restore the watches without the changes that they have missed.
    let zxid = if request.overtakes { Zxid::ZERO } else { database.last_zxid() };
    let header = ReplyHeader { xid, zxid, error };
    let mut content_bytes = 0;
    let reply_bytes = state.push_uncounted_reply(request.times(now), header, |out| {
        if let Ok(response) = answer {
            content_bytes = response.encode(out);
        }
    });
    ReplySize { reply_bytes, content_bytes }
}

/// The size of a reply that was appended.
struct ReplySize {
    /// The whole reply, without its length field.
    reply_bytes: usize,
    /// The data or the names of children in it.
    content_bytes: usize,
}

/// How much a response contains.
#[derive(Clone, Copy, Default)]
struct ContentSize {
    /// Bytes of data or of names.
    bytes: usize,
    /// The number of names.
    names: usize,
}

impl ContentSize {
    /// The approximate size of the encoded result. Each name has a length field.
    const fn encoded_bytes(self) -> usize {
        self.bytes + 4 * self.names + multi::RESULT_BYTES
    }
}

/// The result of one part of a multiRead.
struct PartResult<'a> {
    /// The op code under which it is sent.
    op: OpCode,
    result: Result<ReadResponse<'a>, ErrorCode>,
    /// The bytes of data or names in it.
    content_bytes: usize,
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
    /// The response to a multiRead.
    Results {
        results: Vec<PartResult<'a>>,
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
    fn size(&self) -> ContentSize {
        match self {
            Self::Data(znode) => ContentSize { bytes: znode.data().map_or(0, <[u8]>::len), names: 0 },
            Self::Children(znode) | Self::ChildrenAndStat(znode) => {
                ContentSize { bytes: znode.child_name_bytes(), names: znode.num_children() as usize }
            }
            Self::List(children) => children.size(),
            Self::Paths(paths) => ContentSize { bytes: paths.iter().map(String::len).sum(), names: paths.len() },
            Self::Nothing
            | Self::Stat(_)
            | Self::Acl(..)
            | Self::Path(_)
            | Self::Int(_)
            | Self::Results { .. }
            | Self::Identities(..)
            | Self::SystemZnode { .. } => ContentSize::default(),
        }
    }

    /// Appends the response. Returns how many bytes of data or of children's names it contains.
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
            Self::Children(znode) => counted_bytes = znode.put_children(out),
            Self::ChildrenAndStat(znode) => {
                counted_bytes = znode.put_children(out);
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
            Self::SystemZnode { data, with_data } => {
                if with_data {
                    out.buffer(Some(&data));
                }
                Stat { data_length: data.len() as i32, ..Stat::default() }.encode(out);
            }
            Self::Results { results, bytes, is_clickhouse } => {
                out.reserve(bytes);
                for PartResult { op, result, .. } in results {
                    multi::put_result_header(op, result.as_ref().err().copied(), is_clickhouse, out);
                    if let Ok(response) = result {
                        counted_bytes += response.encode(out);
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
#[derive(Clone, Copy)]
struct ReadContext<'a> {
    database: &'a Database,
    connection: &'a Arc<ClientConnection>,
    identities: &'a [Identity],
    /// False within a multiRead, which sets its watches once it has all results.
    sets_watches: bool,
}

impl<'a> ReadContext<'a> {
    /// The parent, if the request lists very many children.
    #[inline]
    fn long_list(&self, request: &Request<'_>) -> Option<ZnodeRef<'a>> {
        let path = match request {
            Request::GetChildren(read) | Request::GetChildren2(read) => &read.path,
            Request::List(list) if is_plain(list) => &list.path,
            _ => return None,
        };
        let znode = self.database.tree().find_long_list(path)?;
        let is_hidden = self.database.auth().hides(self.identities, path, PathAccess::Read);
        if self.is_allowed(znode, Perms::READ) && !is_hidden { Some(znode) } else { None }
    }

    fn answer(&self, state: &mut ConnectionState, request: &Request<'_>) -> Result<ReadResponse<'a>, ErrorCode> {
        match request {
            Request::Ping | Request::SetWatches(_) => Ok(ReadResponse::Nothing),
            Request::Exists(WatchableRead { path, watch }) => self.exists(state, path, *watch),
            Request::GetData(WatchableRead { path, watch }) => {
                if let Some(data) = self.system_znode(state, path) {
                    return Ok(ReadResponse::SystemZnode { data, with_data: true });
                }
                let znode = self.readable(state, path)?;
                self.try_watch(state, *watch, WantedWatch::Data, path)?;
                Ok(ReadResponse::Data(znode))
            }
            Request::GetChildren(WatchableRead { path, watch }) => {
                let znode = self.readable(state, path)?;
                self.try_watch(state, *watch, WantedWatch::Child, path)?;
                self.database.prepare_list(znode);
                Ok(ReadResponse::Children(znode))
            }
            Request::GetChildren2(WatchableRead { path, watch }) => {
                let znode = self.readable(state, path)?;
                self.try_watch(state, *watch, WantedWatch::Child, path)?;
                self.database.prepare_list(znode);
                Ok(ReadResponse::ChildrenAndStat(znode))
            }
            Request::GetAllChildrenNumber(path) => {
                // Apache stores the root under the names "" and "/", and counts the second as a descendant of the
                // first.
                let below = self.readable(state, path)?.num_descendants() + usize::from(path.is_empty());
                Ok(ReadResponse::Int(i32::try_from(below).unwrap_or(i32::MAX)))
            }
            Request::GetAcl(path) => self.acl(state, path),
            Request::GetEphemerals(prefix) => Ok(ReadResponse::Paths(self.ephemerals(state, prefix.as_deref()))),
            Request::WhoAmI => Ok(ReadResponse::Identities(self.database.auth(), self.identities)),
            Request::Sync(path) => Ok(ReadResponse::Path(path.as_ref().map(ToString::to_string))),
            Request::AddWatch(path, mode) => {
                self.check_path(state, path, PathAccess::Exists)?;
                let is_absent = self.database.tree().find(path).is_none();
                self.watch(state, WantedWatch::Lasting { mode: *mode, is_absent }, path)?;
                Ok(ReadResponse::Int(0))
            }
            Request::CheckWatches(path, kind) => {
                self.with_watcher(state, path.as_deref(), |watches, path, id| watches.contains(path, id, *kind))
            }
            Request::RemoveWatches(path, kind) => {
                self.with_watcher(state, path.as_deref(), |watches, path, id| watches.remove(path, id, *kind))
            }
            Request::List(list) => self.list(state, list),
            Request::ListRecursive(list) => self.list_recursive(state, list),
            Request::Check(check) => self.check(state, check),
            Request::MultiRead(_)
            | Request::MultiReadOfWrites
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
        self.check_path(state, path, PathAccess::Exists)?;
        let znode = self.database.tree().find(path);
        if let Some(znode) = znode {
            self.check_read(znode)?;
        }
        let kind = if znode.is_some() { WantedWatch::Data } else { WantedWatch::Creation };
        self.try_watch(state, watch, kind, path)?;
        znode.map(ReadResponse::Stat).ok_or(ErrorCode::NO_NODE)
    }

    /// Returns the znode if it exists and the client may read it.
    #[inline]
    fn readable(&self, state: &mut ConnectionState, path: &str) -> Result<ZnodeRef<'a>, ErrorCode> {
        self.check_path(state, path, PathAccess::Read)?;
        let znode = self.database.tree().find(path).ok_or(ErrorCode::NO_NODE)?;
        self.check_read(znode)?;
        Ok(znode)
    }

    /// Checks the rules that keep applications apart. That comes first, so that NoNode tells nothing about another's subtree.
    #[inline]
    fn check_path(&self, state: &mut ConnectionState, path: &str, access: PathAccess) -> Result<(), ErrorCode> {
        if self.database.auth().confinement.is_empty() { Ok(()) } else { self.check_rules(state, path, access) }
    }

    #[inline(never)]
    fn check_rules(&self, state: &mut ConnectionState, path: &str, access: PathAccess) -> Result<(), ErrorCode> {
        let auth = self.database.auth();
        if state.applicable_rules_version != self.database.auth_version {
            state.applicable_rules = auth.applicable_rules(state.identities());
            state.applicable_rules_version = self.database.auth_version;
        }
        let is_plain = auth.confinement.is_plainly_readable(state.applicable_rules, path);
        if is_plain { Ok(()) } else { auth.check_path(self.database.overload(), state.identities(), path, access) }
    }

    fn check_read(&self, znode: ZnodeRef<'_>) -> Result<(), ErrorCode> {
        if self.is_allowed(znode, Perms::READ) { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
    }

    fn is_allowed(&self, znode: ZnodeRef<'_>, perms: Perms) -> bool {
        let acl = znode.stored_acl();
        acl.summary.world.intersects(perms) || self.database.auth().allows_stored(acl, perms, self.identities)
    }

    fn acl(&self, state: &mut ConnectionState, path: &str) -> Result<ReadResponse<'a>, ErrorCode> {
        self.check_path(state, path.strip_prefix(STORED_OWNER).unwrap_or(path), PathAccess::Read)?;
        let tree = self.database.tree();
        let (znode, ephemeral_owner) = match tree.find(path) {
            Some(znode) => (znode, znode.owner().visible()),
            // With this prefix, the Stat also tells whether the znode is a container or has a TTL.
            None => {
                let path = path.strip_prefix(STORED_OWNER).ok_or(ErrorCode::NO_NODE)?;
                let znode = tree.find(path).ok_or(ErrorCode::NO_NODE)?;
                (znode, znode.owner().to_stored())
            }
        };
        if !self.is_allowed(znode, Perms::READ | Perms::ADMIN) {
            return Err(ErrorCode::NO_AUTH);
        }
        let mut record =
            if self.is_allowed(znode, Perms::ADMIN) { znode.acl().as_bytes().to_vec() } else { redact(znode.acl()) };
        Stat { ephemeral_owner, ..znode.stat() }.encode(&mut record);
        Ok(ReadResponse::Acl(record))
    }

    /// Returns the paths that begin with the prefix, which need not end at a slash (semantics.md 5).
    fn ephemerals(&self, state: &ConnectionState, prefix: Option<&str>) -> Vec<String> {
        let prefix = match prefix {
            Some(prefix) if !matches_all_paths(prefix) => prefix,
            Some(_) | None => "",
        };
        self.database.tree().ephemerals_with_prefix(state.session(), prefix)
    }

    /// Answers checkWatches or removeWatches. `act` returns whether the connection has such a watch.
    fn with_watcher(
        &self,
        state: &mut ConnectionState,
        path: Option<&str>,
        act: impl FnOnce(&mut WatchTable, &str, WatcherId) -> bool,
    ) -> Result<ReadResponse<'a>, ErrorCode> {
        let path = path.ok_or(ErrorCode::NO_WATCHER)?;
        let id = state.watcher.ok_or(ErrorCode::NO_WATCHER)?;
        // setWatches restores a watch depending on its znode, so the result would tell whether that exists.
        self.check_path(state, path, PathAccess::Exists)?;
        let found = self.database.with_watches_mut(|watches| act(watches, path, id));
        if found { Ok(ReadResponse::Nothing) } else { Err(ErrorCode::NO_WATCHER) }
    }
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
