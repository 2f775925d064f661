//! Answers a multiRead. Each part succeeds or fails by itself, and all see the tree at one zxid.
//!
//! Small parts can have large results, and nothing else happens while the database is locked. So the results of a long multiRead
//! are encoded ahead, a slice at a time. The response is then put together under one lock, from those whose znodes have not changed
//! since.

use std::collections::HashMap;
use std::sync::Arc;

use super::shared::{EncodedResult, expected_response_bytes, record_key};
use super::{ReadContext, ReadResponse, clickhouse, reply};
use crate::database::pipeline::client_connection::{ClientConnection, ConnectionState, OutputPiece, ReadRequest};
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
/// The same for ClickHouse's own lists, which are not sorted.
const CLICKHOUSE_NAME_BYTES: usize = 16;
/// A list begins again whenever its number of buckets changes. After this many slices the names are sorted at once.
const LIST_SLICES_MAX: usize = 1000;
/// The response may always have this many bytes, or `jute.maxbuffer`.
const RESPONSE_BYTES_MIN: usize = 8 << 20;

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

/// The results that are encoded ahead, each with the Stat that its znode had.
#[derive(Debug, Default)]
pub(in crate::database::pipeline) struct EncodedResults {
    results: HashMap<(ZnodeId, OpCode), (Stat, EncodedResult)>,
    /// The number of parts that were looked at.
    parts: usize,
    bytes: usize,
    /// The work so far, in bytes of data: for results that can be kept, and for the others.
    work: usize,
    unsliced_work: usize,
    list_slices: usize,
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
        while let Some(read) = reads.get(self.parts).filter(|_| self.work < until) {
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
        reader.long_list(read).is_some_and(|parent| {
            self.list_slices += 1;
            self.list_slices < LIST_SLICES_MAX && reader.database.prepare_list(parent) == ListState::Growing
        })
    }
}

/// Answers a multiRead. Returns false if it is deferred; then nothing has changed.
#[inline(never)]
pub(super) fn answer(
    reader: &ReadContext<'_>,
    state: &mut ConnectionState,
    (request, reads): (&ReadRequest<'_>, &[Request<'_>]),
    now: Instant,
    if_long: IfLong<'_>,
) -> bool {
    let ReadContext { database, connection, .. } = *reader;
    let is_traced = database.tracer().is_on();
    let traced = is_traced.then(|| TracedRequest::of_read(database, (connection, state.session()), request, now));
    let refuse = |state: &mut ConnectionState, error| {
        traced.iter().for_each(|traced| traced.refused(request.body, error));
        reply(database, connection, state, request, now, Err(error))
    };
    let is_apaches = |read: &Request<'_>| matches!(read, Request::GetData(_) | Request::GetChildren(_));
    if are_too_many_checks(reads.len(), request.identities) {
        log_too_large(database.overload(), first_path(reads), reads.len(), CHECKS_LIMIT);
        refuse(state, ErrorCode::BAD_ARGUMENTS);
        return true;
    }
    if database.settings().memory.multi_read_ops_max.is_some_and(|max| reads.len() > max) {
        log_too_large(
            database.overload(),
            first_path(reads),
            reads.len(),
            "multiRead.maxOps limits the operations in a multiRead",
        );
        refuse(state, ErrorCode::BAD_ARGUMENTS);
        return true;
    }
    if !(state.is_clickhouse || reads.iter().all(is_apaches)) {
        refuse(state, ErrorCode::MARSHALLING);
        return true;
    }
    let mut none = EncodedResults::default();
    let encoded = match if_long {
        IfLong::Finish(encoded) => encoded,
        _ if reader.shares_responses()
            && expected_response_bytes(database, OpCode::MULTI_READ, request.body) <= SLICE_BYTES =>
        {
            &mut none
        }
        IfLong::Defer | IfLong::Answer | IfLong::Skip => match reader.short_results(state, reads, traced.as_ref()) {
            Some(results) => {
                reply(database, connection, state, request, now, Ok(results));
                return true;
            }
            None if matches!(if_long, IfLong::Defer) => return false,
            None => &mut none,
        },
    };
    match reader.long_results(state, reads, encoded, traced.as_ref()) {
        Ok(pieces) => {
            let header = ReplyHeader { xid: request.header.xid, zxid: database.last_zxid(), error: ErrorCode::OK };
            let times = (OpCode::MULTI_READ, request.received_at, now);
            state.push_reply_in_pieces(connection.statistics(), times, header, pieces);
        }
        Err(error) => refuse(state, error),
    }
    true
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
        let (mut total, mut work) = (0, 0);
        let mut payload = 0;
        let mut results = Vec::with_capacity(reads.len());
        for read in reads {
            if self.long_list(read).is_some() {
                return None;
            }
            let result = self.answer(state, read);
            let (bytes, names) = result.as_ref().map_or((0, 0), ReadResponse::size);
            total += bytes + 4 * names + RESULT_BYTES;
            work += bytes + NAME_BYTES * names;
            payload += bytes;
            // `long_results` refuses a response that is too large.
            if work > SLICE_BYTES || self.exceeds_configured_size(payload) {
                return None;
            }
            results.push((result_op(read), result, bytes));
        }
        for (read, (_, result, bytes)) in reads.iter().zip(&mut results) {
            if let Err(error) = self.complete(state, read, result.as_ref().map(|_| *bytes).map_err(|error| *error)) {
                *result = Err(error);
            }
            if let Some(traced) = traced {
                traced.read(read, result.as_ref().map(|_| *bytes).map_err(|error| *error));
            }
        }
        Some(ReadResponse::Results { results, bytes: total, is_clickhouse: state.is_clickhouse })
    }

    /// `payload`: the bytes of data and names in the results so far.
    fn exceeds_configured_size(&self, payload: usize) -> bool {
        self.database.settings().memory.multi_read_bytes_max.is_some_and(|max| payload > max)
    }

    /// The record of the response, in pieces.
    fn long_results(
        &self,
        state: &mut ConnectionState,
        reads: &[Request<'_>],
        encoded: &mut EncodedResults,
        traced: Option<&TracedRequest<'_>>,
    ) -> Result<Vec<OutputPiece>, ErrorCode> {
        let (mut results, mut total) = (Vec::with_capacity(reads.len()), 0);
        let mut payload = 0;
        for read in reads {
            let result = self.encoded(state, read, encoded);
            total += result.as_ref().map_or(0, |(bytes, _)| bytes.len());
            payload += result.as_ref().map_or(0, |(_, payload)| *payload);
            let (size, limit) = if self.exceeds_configured_size(payload) {
                (payload, "multiRead.maxResponseBytes limits the response to a multiRead")
            } else if total > self.response_bytes_max() {
                (total, "the response to a multiRead may have three quarters of unreadAnswersMaxBytes")
            } else if encoded.unsliced_work > clickhouse::LIST_BYTES_MAX {
                (encoded.unsliced_work, clickhouse::LIST_LIMIT)
            } else {
                results.push(result);
                continue;
            };
            log_too_large(self.database.overload(), read.read_path().unwrap_or_else(|| first_path(reads)), size, limit);
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let (mut pieces, mut between) = (Vec::with_capacity(2 * reads.len() + 1), Vec::new());
        for (read, result) in reads.iter().zip(results) {
            let completed =
                self.complete(state, read, result.as_ref().map(|(_, bytes)| *bytes).map_err(|error| *error));
            let result = completed.and(result);
            if let Some(traced) = traced {
                traced.read(read, result.as_ref().map(|(_, bytes)| *bytes).map_err(|error| *error));
            }
            put_result_header(result_op(read), result.as_ref().err().copied(), state.is_clickhouse, &mut between);
            if let Ok((bytes, _)) = result {
                pieces.extend([std::mem::take(&mut between).into(), bytes]);
            }
        }
        MultiHeader::END.encode(&mut between);
        pieces.push(between.into());
        Ok(pieces)
    }

    /// The result of one part: as it was encoded ahead, if that still holds.
    fn encoded(
        &self,
        state: &mut ConnectionState,
        read: &Request<'_>,
        encoded: &mut EncodedResults,
    ) -> Result<EncodedResult, ErrorCode> {
        encoded.work += RESULT_BYTES;
        let record = record_key(self.database, read);
        let key = record
            .map(|key| self.readable(state, key.path).map(|znode| ((znode.id(), key.op), key.stat)))
            .transpose()?;
        if let Some((key, stat)) = key
            && let Some((_, result)) = encoded.results.get(&key).filter(|(then, _)| *then == stat)
        {
            return Ok(result.clone());
        }
        let response = self.answer(state, read)?;
        let (bytes, names) = response.size();
        let result = self.encode_once(record.as_ref(), response);
        match key {
            Some((key, stat)) => {
                encoded.work += bytes + NAME_BYTES * names;
                encoded.bytes += result.0.len();
                encoded.results.insert(key, (stat, result.clone()));
            }
            None => encoded.unsliced_work += bytes + CLICKHOUSE_NAME_BYTES * names,
        }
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
        let kind = match (read, result) {
            _ if !state.is_clickhouse => return Ok(()),
            (Request::Exists(read), Err(ErrorCode::NO_NODE)) if read.watch => WantedWatch::Creation,
            (Request::Exists(read) | Request::GetData(read), Ok(_)) if read.watch => WantedWatch::Data,
            (Request::GetChildren(read) | Request::GetChildren2(read), Ok(_)) if read.watch => WantedWatch::Child,
            (Request::List(List { watch: true, .. }), Ok(_)) => WantedWatch::Child,
            (_, _) => return Ok(()),
        };
        ReadContext { sets_watches: true, ..*self }.try_watch(state, true, kind, path)
    }

    fn response_bytes_max(&self) -> usize {
        let affordable = self.connection.statistics().unread.response_bytes_max();
        affordable.max(RESPONSE_BYTES_MIN).max(self.database.limits().request_bytes_max).min(1 << 30)
    }
}

/// Appends what precedes the result of one part, or all of a failed part.
pub(super) fn put_result_header(op: OpCode, error: Option<ErrorCode>, is_clickhouse: bool, out: &mut Vec<u8>) {
    match error {
        None => MultiHeader { op, done: false, error: 0 }.encode(out),
        // ClickHouse expects a response of the type that fits the request.
        Some(error) if is_clickhouse => MultiHeader { op, done: false, error: error.0 }.encode(out),
        Some(error) => {
            MultiHeader { op: OpCode::ERROR, done: false, error: error.0 }.encode(out);
            out.int(error.0);
        }
    }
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
