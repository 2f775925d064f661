//! While memory for responses is short, clients that read the same large result share one copy of it.

use super::clickhouse::is_plain;
use super::multi::{RESULT_BYTES, result_op};
use super::{ReadContext, ReadResponse};
use crate::database::pipeline::client_connection::{ConnectionState, OutputPiece, ReadRequest};
use crate::database::pipeline::shared_output::RecordKey;
use crate::database::pipeline::{Database, UnreadResponses};
use crate::time::Instant;
use crate::wire::proto::{ErrorCode, OpCode, ReplyHeader, Request};

/// A smaller result is copied for each client, bytes.
const SHARED_BYTES_MIN: usize = 4096;
/// What a child's name is assumed to take in a response, bytes.
const EXPECTED_NAME_BYTES: usize = 64;

/// A result, and the bytes of data or names in it.
pub(super) type EncodedResult = (OutputPiece, usize);

/// The key of a result that stays the same as long as its znode's Stat does. The server changes its own znodes without their Stats.
pub(super) fn record_key<'a>(database: &Database, read: &'a Request<'_>) -> Option<RecordKey<'a>> {
    let op = match read {
        Request::GetData(_) | Request::GetChildren(_) | Request::GetChildren2(_) => result_op(read),
        Request::List(list) if is_plain(list) => list.op,
        _ => return None,
    };
    let path = read.read_path().filter(|path| !path.starts_with("/zookeeper/") && !path.starts_with("/keeper/"))?;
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
    match (read, read.read_path().and_then(|path| database.tree().find(path))) {
        (Request::Exists(_), _) | (_, None) => RESULT_BYTES,
        (Request::GetData(_), Some(znode)) => RESULT_BYTES + znode.data().map_or(0, <[u8]>::len),
        (_, Some(znode)) => {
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
        let key = key.filter(|_| response.may_be_large() && self.shares_responses());
        if let Some((record, bytes)) = key.and_then(|key| shared.record(key)) {
            return (OutputPiece::Shared(record), bytes);
        }
        let (bytes, names) = response.size();
        let mut record = Vec::with_capacity(bytes + 4 * names + RESULT_BYTES);
        response.encode(&mut record);
        match key.filter(|_| record.len() >= SHARED_BYTES_MIN) {
            Some(key) => (OutputPiece::Shared(shared.add_record(key, record, bytes)), bytes),
            None => (record.into(), bytes),
        }
    }

    /// Appends a reply. Returns how many bytes of data or of children's names it contains.
    #[cold]
    pub(super) fn reply_shared(
        &self,
        state: &mut ConnectionState,
        (request, read): (&ReadRequest<'_>, &Request<'_>),
        now: Instant,
        response: ReadResponse<'_>,
    ) -> usize {
        let (record, bytes) = self.encode_once(record_key(self.database, read).as_ref(), response);
        let header = ReplyHeader { xid: request.header.xid, zxid: self.database.last_zxid(), error: ErrorCode::OK };
        let times = (request.header.op, request.received_at, now);
        state.push_reply_in_pieces(self.connection.statistics(), times, header, vec![record]);
        bytes
    }
}
