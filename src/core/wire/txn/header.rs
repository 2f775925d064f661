//! The header before every txn's record, and the digest after it.

use bytes::BufMut;

use crate::wire::ids::{SessionId, Zxid};
use crate::wire::jute::{JuteError, JuteWrite, Parsed, fail, int, long};
use crate::wire::proto::OpCode;

/// Which session requested a txn, when, and of what kind it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnHeader {
    /// The session that requested it; [`SessionId::NONE`] if the server did. It owns the ephemerals that the txn
    /// creates.
    pub session: SessionId,
    /// The client's xid of the request.
    pub cxid: i32,
    /// The zxid of the txn.
    pub zxid: Zxid,
    /// The clock of the leader when it prepared the txn, in ms since the Unix epoch.
    pub time_ms: i64,
    /// The kind of the record that follows.
    pub op: OpCode,
}

impl TxnHeader {
    /// Bytes of the encoded header.
    pub const LENGTH: usize = 32;

    /// Decodes the header.
    ///
    /// # Errors
    /// If the header is incomplete.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, session) = long(input)?;
        let (input, cxid) = int(input)?;
        let (input, zxid) = long(input)?;
        let (input, time_ms) = long(input)?;
        let (input, op) = int(input)?;
        Ok((input, Self { session: SessionId(session), cxid, zxid: Zxid(zxid), time_ms, op: OpCode(op) }))
    }

    /// Encodes the header.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.long(self.session.0);
        out.int(self.cxid);
        out.long(self.zxid.0);
        out.long(self.time_ms);
        out.int(self.op.0);
    }
}

/// The digest of the whole tree after the txn (storage.md 4), as the leader has computed it in advance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnDigest {
    /// The algorithm; zkd uses [`TxnDigest::VERSION`].
    pub version: i32,
    /// The sum of the digests of all znodes.
    pub tree: u64,
}

impl TxnDigest {
    /// The algorithm that zkd and Apache 3.6 and later share.
    pub const VERSION: i32 = 2;
    /// Bytes of the encoded digest.
    pub const LENGTH: usize = 12;

    /// A digest of version [`TxnDigest::VERSION`].
    #[must_use]
    pub const fn new(tree: u64) -> Self {
        Self { version: Self::VERSION, tree }
    }

    /// Decodes the bytes after a record: none, or a digest.
    ///
    /// # Errors
    /// If there is any other number of bytes.
    pub fn decode_rest(input: &[u8]) -> Parsed<'_, Option<Self>> {
        match input.len() {
            0 => Ok((input, None)),
            Self::LENGTH => {
                let (input, version) = int(input)?;
                let (input, tree) = long(input)?;
                Ok((input, Some(Self { version, tree: tree as u64 })))
            }
            other => fail(JuteError::Length(i32::try_from(other).unwrap_or(i32::MAX))),
        }
    }

    /// Encodes the digest.
    pub fn encode(self, out: &mut impl BufMut) {
        out.int(self.version);
        out.long(self.tree as i64);
    }
}
