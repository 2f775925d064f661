//! While memory for responses is short, clients that read the same large result share one copy of it.

use super::clickhouse::is_plain;
use super::multi::{RESULT_BYTES, result_op};
use super::{ReadContext, ReadResponse, ReplySize};
use crate::database::pipeline::client_connection::{ConnectionState, OutputChunk, ReadRequest};
use crate::database::pipeline::shared_output::RecordKey;
use crate::database::pipeline::{Database, UnreadResponses};
use crate::time::Instant;
use crate::wire::proto::{ErrorCode, OpCode, ReplyHeader, Request};

/// A smaller result is copied for each client, bytes.
const SHARED_BYTES_MIN: usize = 4096;
/// What a child's name is assumed to take in a response, bytes.
const EXPECTED_NAME_BYTES: usize = 64;

/// The result of a read, ready to be sent.
#[derive(Clone, Debug)]
pub(super) struct EncodedResult {
    pub(super) record: OutputChunk,
    /// The bytes of data or names in it.
    pub(super) content_bytes: usize,
}

/// The key of a result that stays the same as long as its znode's Stat does. The server changes its own znodes without their Stats.
pub(super) fn record_key<'a>(database: &Database, read: &'a Request<'_>) -> Option<RecordKey<'a>> {
    let op = match read {
        Request::GetData(_) | Request::GetChildren(_) | Request::GetChildren2(_) => result_op(read),
        Request::List(list) if is_plain(list) => list.op,
        _ => return None,
    };
    let path = read.read_path()?;
    if path.starts_with("/zookeeper/") || path.starts_with("/keeper/") {
        return None;
    }
    Some(RecordKey { path, op, stat: database.tree().find(path)?.stat() })
}

/// The approximate size of the response to a read, bytes.
pub(in crate::database::pipeline) fn expected_response_bytes(database: &Database, op: OpCode, body: &[u8]) -> usize {
    sum_of_results(op, body, |read| result_bytes(database, read))
}

/// The approximate size of the response to a read, without the results that it would share with unread responses, bytes.
pub(in crate::database::pipeline) fn unshared_response_bytes(
    database: &Database,
    unread: &UnreadResponses,
    op: OpCode,
    body: &[u8],
) -> usize {
    sum_of_results(op, body, |read| {
        let bytes = result_bytes(database, read);
        let is_shared = || record_key(database, read).is_some_and(|key| unread.shared.record(&key).is_some());
        if bytes >= SHARED_BYTES_MIN && is_shared() { RESULT_BYTES } else { bytes }
    })
}

fn sum_of_results(op: OpCode, body: &[u8], bytes_of: impl Fn(&Request<'_>) -> usize) -> usize {
    match Request::decode(op, body) {
        Ok((_, Request::MultiRead(reads))) => reads.iter().map(bytes_of).sum(),
        Ok((_, read)) => bytes_of(&read),
        Err(_) => 0,
    }
}

fn result_bytes(database: &Database, read: &Request<'_>) -> usize {
    let Some(znode) = read.read_path().and_then(|path| database.tree().find(path)) else { return RESULT_BYTES };
    match read {
        Request::Exists(_) => RESULT_BYTES,
        Request::GetData(_) => RESULT_BYTES + znode.data().map_or(0, <[u8]>::len),
        // A list of children. The first name stands for all.
        _ => {
            let name_bytes = znode.children().next().map_or(0, str::len).max(EXPECTED_NAME_BYTES);
            RESULT_BYTES + znode.num_children() as usize * name_bytes
        }
    }
}

impl ReadResponse<'_> {
    #[inline]
    pub(super) fn may_be_large(&self) -> bool {
        match self {
            Self::Data(znode) => znode.data().is_some_and(|data| data.len() >= SHARED_BYTES_MIN),
            other => matches!(other, Self::Children(_) | Self::ChildrenAndStat(_) | Self::List(_)),
        }
    }
}

impl ReadContext<'_> {
    /// Sharing costs one more copy of the bytes, so it begins only when unread responses pile up.
    pub(super) fn shares_responses(&self) -> bool {
        self.connection.statistics().unread.is_tight()
    }

    /// Encodes a result that the client may read, unless another client has it already.
    pub(super) fn encode_once(&self, key: Option<&RecordKey<'_>>, response: ReadResponse<'_>) -> EncodedResult {
        let shared = &self.connection.statistics().unread.shared;
        let shared_key = match key {
            Some(key) if response.may_be_large() && self.shares_responses() => Some(key),
            Some(_) | None => None,
        };
        if let Some(key) = shared_key
            && let Some((record, content_bytes)) = shared.record(key)
        {
            return EncodedResult { record: OutputChunk::Shared(record), content_bytes };
        }
        let size = response.size();
        let mut bytes = Vec::with_capacity(size.encoded_bytes());
        response.encode(&mut bytes);
        let record = match shared_key {
            Some(key) if bytes.len() >= SHARED_BYTES_MIN => {
                OutputChunk::Shared(shared.add_record(key, bytes, size.bytes))
            }
            Some(_) | None => bytes.into(),
        };
        EncodedResult { record, content_bytes: size.bytes }
    }

    /// Appends a reply whose record other clients may share.
    #[cold]
    pub(super) fn reply_shared(
        &self,
        state: &mut ConnectionState,
        request: &ReadRequest<'_>,
        read: &Request<'_>,
        now: Instant,
        response: ReadResponse<'_>,
    ) -> ReplySize {
        let key = record_key(self.database, read);
        let EncodedResult { record, content_bytes } = self.encode_once(key.as_ref(), response);
        let header = ReplyHeader { xid: request.header.xid, zxid: self.database.last_zxid(), error: ErrorCode::OK };
        let unsent_before = state.unsent();
        state.push_reply_in_chunks(self.connection.statistics(), request.times(now), header, vec![record]);
        ReplySize { reply_bytes: state.unsent().saturating_sub(unsent_before), content_bytes }
    }
}
