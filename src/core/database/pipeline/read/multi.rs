//! Answers a multiRead. Each part succeeds or fails by itself, and all see the tree at one zxid.
//!
//! Small parts can have large results, and nothing else happens while the database is locked. So the results of a long multiRead
//! are encoded ahead, a slice at a time. The response is then put together under one lock, from those whose znodes have not changed
//! since.

use std::collections::HashMap;
use std::sync::Arc;

use super::shared::{EncodedResult, expected_response_bytes, record_key};
use super::{PartResult, ReadContext, ReadResponse, clickhouse, reply};
use crate::database::pipeline::client_connection::{ClientConnection, ConnectionState, OutputChunk, ReadRequest};
use crate::database::pipeline::database::Database;
use crate::database::pipeline::early_refusal::{CHECKS_LIMIT, are_too_many_checks, log_too_large};
use crate::database::pipeline::trace::TracedRequest;
use crate::database::tree::{ListState, ZnodeId};
use crate::database::watch::WantedWatch;
use crate::time::Instant;
use crate::wire::jute::JuteWrite;
use crate::wire::proto::{ErrorCode, List, MultiHeader, OpCode, ReplyHeader, Request, Stat};

/// The most bytes that a multiRead adds around each result.
pub(super) const RESULT_BYTES: usize = 100;
/// The work of one slice, in bytes of data. It takes about 2 ms.
pub(in crate::database::pipeline) const SLICE_BYTES: usize = 2 << 20;
/// Listing one child takes as long as encoding this many bytes of data: the name is looked up and sorted into Apache's order.
const NAME_BYTES: usize = 128;
/// Listing one child takes as long as encoding this many bytes of data in ClickHouse's own lists, which are not sorted.
const CLICKHOUSE_NAME_BYTES: usize = 16;
/// A list begins again whenever its number of buckets changes. After this many slices the names are sorted at once.
const LIST_SLICES_MAX: usize = 1000;
/// The response may always have this many bytes, or `jute.maxbuffer`.
const RESPONSE_BYTES_MIN: usize = 8 << 20;
/// The response never has more bytes, whatever the settings say.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// What happens to a read that needs more than a slice.
pub(in crate::database::pipeline) enum IfLong<'a> {
    /// It is not answered yet.
    Defer,
    /// It is answered all the same, because the connection's next write is in flight.
    Answer,
    /// It is answered with these results.
    Finish(&'a mut EncodedResults),
    /// It restores watches, and they do not catch up.
    Skip,
}

/// The results of a multiRead that are encoded ahead.
#[derive(Debug, Default)]
pub(in crate::database::pipeline) struct EncodedResults {
    results: HashMap<(ZnodeId, OpCode), KeptResult>,
    /// The number of parts that were looked at.
    parts: usize,
    /// The size of the encoded results.
    bytes: usize,
    /// The work so far for results that can be kept, in bytes of data.
    work: usize,
    /// The work so far for results that cannot be kept, in bytes of data. All of it is done under one lock.
    unsliced_work: usize,
    /// The number of slices that were spent on long lists of children.
    list_slices: usize,
}

/// A result that holds as long as its znode has this Stat.
#[derive(Debug)]
struct KeptResult {
    stat: Stat,
    result: EncodedResult,
}

impl EncodedResults {
    /// Encodes the next slice of a deferred read's results. Returns whether the response can be put together.
    pub(in crate::database::pipeline) fn encode_slice(
        &mut self,
        database: &Database,
        connection: &Arc<ClientConnection>,
        state: &mut ConnectionState,
        request: &ReadRequest<'_>,
    ) -> bool {
        let reader = ReadContext { database, connection, identities: request.identities, sets_watches: false };
        let reads = match Request::decode(request.header.op, request.body) {
            Ok((_, Request::MultiRead(reads))) => reads,
            Ok((_, read)) => return !self.extends_list(&reader, &read),
            Err(_) => return true,
        };
        let until = self.work + SLICE_BYTES;
        while self.work < until
            && let Some(read) = reads.get(self.parts)
        {
            if self.extends_list(&reader, read) {
                return false;
            }
            if record_key(database, read).is_some() {
                let _kept = reader.encoded(state, read, self);
            }
            self.parts += 1;
        }
        self.parts >= reads.len() || self.bytes > reader.response_bytes_max()
    }

    /// Works on a long list of children. Returns whether that needs another slice.
    fn extends_list(&mut self, reader: &ReadContext<'_>, read: &Request<'_>) -> bool {
        let Some(parent) = reader.long_list(read) else { return false };
        self.list_slices += 1;
        if self.list_slices >= LIST_SLICES_MAX {
            return false;
        }
        reader.database.prepare_list(parent) == ListState::Growing
    }
}

/// Answers a multiRead. Returns false if it is deferred; then nothing has changed.
#[inline(never)]
pub(super) fn answer(
    reader: &ReadContext<'_>,
    state: &mut ConnectionState,
    request: &ReadRequest<'_>,
    reads: &[Request<'_>],
    now: Instant,
    if_long: IfLong<'_>,
) -> bool {
    let ReadContext { database, connection, .. } = *reader;
    let traced = if database.tracer().is_on() {
        Some(TracedRequest::of_read(database, connection, state.session(), request, now))
    } else {
        None
    };
    let refuse = |state: &mut ConnectionState, error| {
        if let Some(traced) = &traced {
            traced.refused(request.body, error);
        }
        reply(database, connection, state, request, now, Err(error));
    };
    if let Err(error) = check_parts(reader, state, reads) {
        refuse(state, error);
        return true;
    }
    let may_defer = matches!(if_long, IfLong::Defer);
    let mut nothing_ahead = EncodedResults::default();
    let encoded = if let IfLong::Finish(encoded) = if_long {
        encoded
    } else {
        // Only `long_results` shares results with other clients, so it also gets a short multiRead while memory is tight.
        let is_shared = reader.shares_responses()
            && expected_response_bytes(database, OpCode::MULTI_READ, request.body) <= SLICE_BYTES;
        if !is_shared {
            if let Some(results) = reader.short_results(state, reads, traced.as_ref()) {
                reply(database, connection, state, request, now, Ok(results));
                return true;
            }
            if may_defer {
                return false;
            }
        }
        &mut nothing_ahead
    };
    match reader.long_results(state, reads, encoded, traced.as_ref()) {
        Ok(chunks) => {
            let header = ReplyHeader { xid: request.header.xid, zxid: database.last_zxid(), error: ErrorCode::OK };
            state.push_reply_in_chunks(connection.statistics(), request.times(now), header, chunks);
        }
        Err(error) => refuse(state, error),
    }
    true
}

/// Refuses a multiRead that has too many parts, or parts that this client may not put into one.
fn check_parts(reader: &ReadContext<'_>, state: &ConnectionState, reads: &[Request<'_>]) -> Result<(), ErrorCode> {
    let too_large = |limit| {
        log_too_large(reader.database.overload(), first_path(reads), reads.len(), limit);
        Err(ErrorCode::BAD_ARGUMENTS)
    };
    if are_too_many_checks(reads.len(), reader.identities) {
        return too_large(CHECKS_LIMIT);
    }
    if reader.database.settings().memory.multi_read_ops_max.is_some_and(|max| reads.len() > max) {
        return too_large("multiRead.maxOps limits the operations in a multiRead");
    }
    let apache_allows = |read: &Request<'_>| matches!(read, Request::GetData(_) | Request::GetChildren(_));
    if state.is_clickhouse || reads.iter().all(apache_allows) { Ok(()) } else { Err(ErrorCode::MARSHALLING) }
}

impl PartResult<'_> {
    /// The bytes of data or names in the result, or its error.
    fn outcome(&self) -> Result<usize, ErrorCode> {
        match self.result {
            Ok(_) => Ok(self.content_bytes),
            Err(error) => Err(error),
        }
    }
}

/// The bytes of data or names in an encoded result, or its error.
fn outcome_of(result: &Result<EncodedResult, ErrorCode>) -> Result<usize, ErrorCode> {
    match result {
        Ok(encoded) => Ok(encoded.content_bytes),
        Err(error) => Err(*error),
    }
}

fn first_path<'a>(reads: &'a [Request<'_>]) -> &'a str {
    reads.iter().find_map(Request::read_path).unwrap_or_default()
}

impl<'a> ReadContext<'a> {
    /// The results, if they take no more than a slice.
    fn short_results(
        &self,
        state: &mut ConnectionState,
        reads: &[Request<'_>],
        traced: Option<&TracedRequest<'_>>,
    ) -> Option<ReadResponse<'a>> {
        let mut total = 0;
        let mut work = 0;
        let mut payload = 0;
        let mut results = Vec::with_capacity(reads.len());
        for read in reads {
            if self.long_list(read).is_some() {
                return None;
            }
            let result = self.answer(state, read);
            let size = result.as_ref().map(ReadResponse::size).unwrap_or_default();
            total += size.encoded_bytes();
            work += size.bytes + NAME_BYTES * size.names;
            payload += size.bytes;
            // `long_results` refuses a response that is too large.
            if work > SLICE_BYTES || self.exceeds_configured_size(payload) {
                return None;
            }
            results.push(PartResult { op: result_op(read), result, content_bytes: size.bytes });
        }
        // Only now is it certain that the request is not deferred, so that it may set watches and be counted.
        for (read, part) in reads.iter().zip(&mut results) {
            if let Err(error) = self.complete(state, read, part.outcome()) {
                part.result = Err(error);
            }
            if let Some(traced) = traced {
                traced.read(read, part.outcome());
            }
        }
        Some(ReadResponse::Results { results, bytes: total, is_clickhouse: state.is_clickhouse })
    }

    /// Whether results with `payload` bytes of data and names exceed `multiRead.maxResponseBytes`.
    fn exceeds_configured_size(&self, payload: usize) -> bool {
        self.database.settings().memory.multi_read_bytes_max.is_some_and(|max| payload > max)
    }

    /// The record of the response, in chunks.
    fn long_results(
        &self,
        state: &mut ConnectionState,
        reads: &[Request<'_>],
        encoded: &mut EncodedResults,
        traced: Option<&TracedRequest<'_>>,
    ) -> Result<Vec<OutputChunk>, ErrorCode> {
        let results = self.encode_all(state, reads, encoded)?;
        let mut chunks = Vec::with_capacity(2 * reads.len() + 1);
        // The headers and errors since the last successful result.
        let mut between = Vec::new();
        for (read, mut result) in reads.iter().zip(results) {
            if let Err(error) = self.complete(state, read, outcome_of(&result)) {
                result = Err(error);
            }
            if let Some(traced) = traced {
                traced.read(read, outcome_of(&result));
            }
            put_result_header(result_op(read), result.as_ref().err().copied(), state.is_clickhouse, &mut between);
            if let Ok(result) = result {
                chunks.push(std::mem::take(&mut between).into());
                chunks.push(result.record);
            }
        }
        MultiHeader::END.encode(&mut between);
        chunks.push(between.into());
        Ok(chunks)
    }

    /// The results of all parts. It fails as soon as they exceed a limit together.
    fn encode_all(
        &self,
        state: &mut ConnectionState,
        reads: &[Request<'_>],
        encoded: &mut EncodedResults,
    ) -> Result<Vec<Result<EncodedResult, ErrorCode>>, ErrorCode> {
        let mut results = Vec::with_capacity(reads.len());
        let mut total = 0;
        let mut payload = 0;
        for read in reads {
            let result = self.encoded(state, read, encoded);
            if let Ok(result) = &result {
                total += result.record.len();
                payload += result.content_bytes;
            }
            let too_large = |size, limit| {
                let path = read.read_path().unwrap_or_else(|| first_path(reads));
                log_too_large(self.database.overload(), path, size, limit);
                Err(ErrorCode::BAD_ARGUMENTS)
            };
            if self.exceeds_configured_size(payload) {
                return too_large(payload, "multiRead.maxResponseBytes limits the response to a multiRead");
            }
            if total > self.response_bytes_max() {
                return too_large(
                    total,
                    "the response to a multiRead is limited to three quarters of unreadAnswersMaxBytes",
                );
            }
            if encoded.unsliced_work > clickhouse::LIST_BYTES_MAX {
                return too_large(encoded.unsliced_work, clickhouse::LIST_LIMIT);
            }
            results.push(result);
        }
        Ok(results)
    }

    /// The result of one part: as it was encoded ahead, if that still holds.
    fn encoded(
        &self,
        state: &mut ConnectionState,
        read: &Request<'_>,
        encoded: &mut EncodedResults,
    ) -> Result<EncodedResult, ErrorCode> {
        encoded.work += RESULT_BYTES;
        let Some(key) = record_key(self.database, read) else {
            let response = self.answer(state, read)?;
            let size = response.size();
            encoded.unsliced_work += size.bytes + CLICKHOUSE_NAME_BYTES * size.names;
            return Ok(self.encode_once(None, response));
        };
        // The client may have lost its permission since the result was encoded.
        let znode = self.readable(state, key.path)?;
        if let Some(kept) = encoded.results.get(&(znode.id(), key.op))
            && kept.stat == key.stat
        {
            return Ok(kept.result.clone());
        }
        let response = self.answer(state, read)?;
        let size = response.size();
        let result = self.encode_once(Some(&key), response);
        encoded.work += size.bytes + NAME_BYTES * size.names;
        encoded.bytes += result.record.len();
        encoded.results.insert((znode.id(), key.op), KeptResult { stat: key.stat, result: result.clone() });
        Ok(result)
    }

    /// Counts a part that is about to be answered, and sets its watch. As in Apache, only ClickHouse's parts have one.
    fn complete(
        &self,
        state: &mut ConnectionState,
        read: &Request<'_>,
        result: Result<usize, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let Some(path) = read.read_path() else { return Ok(()) };
        if let Ok(bytes) = result {
            self.database.namespaces().count_read(path, bytes, &mut state.read);
        }
        if !state.is_clickhouse {
            return Ok(());
        }
        let kind = match (read, result) {
            (Request::Exists(read), Err(ErrorCode::NO_NODE)) if read.watch => WantedWatch::Creation,
            (Request::Exists(read) | Request::GetData(read), Ok(_)) if read.watch => WantedWatch::Data,
            (Request::GetChildren(read) | Request::GetChildren2(read), Ok(_)) if read.watch => WantedWatch::Child,
            (Request::List(List { watch: true, .. }), Ok(_)) => WantedWatch::Child,
            (_, _) => return Ok(()),
        };
        self.watch(state, kind, path)
    }

    fn response_bytes_max(&self) -> usize {
        let affordable = self.connection.statistics().unread.response_bytes_max();
        let always_allowed = RESPONSE_BYTES_MIN.max(self.database.limits().request_bytes_max);
        affordable.max(always_allowed).min(RESPONSE_BYTES_MAX)
    }
}

/// Appends what precedes the result of one part, or all of a failed part.
pub(super) fn put_result_header(op: OpCode, error: Option<ErrorCode>, is_clickhouse: bool, out: &mut Vec<u8>) {
    match error {
        None => MultiHeader { op, done: false, error: 0 }.encode(out),
        // ClickHouse expects a response of the type that fits the request.
        Some(error) if is_clickhouse => MultiHeader { op, done: false, error: error.0 }.encode(out),
        Some(error) => put_apache_error(error, out),
    }
}

/// Appends a failed part in the form that Apache's clients expect.
pub(super) fn put_apache_error(error: ErrorCode, out: &mut Vec<u8>) {
    MultiHeader { op: OpCode::ERROR, done: false, error: error.0 }.encode(out);
    out.int(error.0);
}

/// The op code under which a part of a multiRead is answered.
pub(super) fn result_op(read: &Request<'_>) -> OpCode {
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
