//! The record of each kind of transaction. It describes what changed, not what the client requested.

use std::borrow::Cow;

use bytes::BufMut;

use super::header::{TxnDigest, TxnHeader};
use crate::wire::jute::{JuteError, JuteWrite, Parsed, boolean, buffer, fail, int, long, text, vector};
use crate::wire::proto::{AclBytes, ErrorCode, OpCode};

/// The kind of znode that a create makes (semantics.md 1.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateKind {
    /// It stays until it is deleted.
    Persistent,
    /// It is deleted when the session in the header of the txn ends.
    Ephemeral,
    /// The server deletes it when its last child is gone.
    Container,
    /// The server deletes it if it has no children and was not changed for this many ms.
    Ttl(i64),
}

/// create, create2, createContainer, createTTL.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateTxn<'a> {
    /// The final path, with the number of a sequential znode.
    pub path: Cow<'a, str>,
    /// Its data; null and empty differ.
    pub data: Option<&'a [u8]>,
    /// Its ACL.
    pub acl: AclBytes<'a>,
    /// The kind of znode.
    pub kind: CreateKind,
    /// The stored cversion of the parent afterwards. -1 in very old logs: one more than before.
    pub parent_cversion: i32,
}

/// setData, reconfig.
#[derive(Clone, PartialEq, Debug)]
pub struct SetDataTxn<'a> {
    /// Which znode.
    pub path: Cow<'a, str>,
    /// Its new data.
    pub data: Option<&'a [u8]>,
    /// Its new version.
    pub version: i32,
}

/// setACL.
#[derive(Clone, PartialEq, Debug)]
pub struct SetAclTxn<'a> {
    /// Which znode.
    pub path: Cow<'a, str>,
    /// Its new ACL.
    pub acl: AclBytes<'a>,
    /// Its new ACL version.
    pub version: i32,
}

/// The decoded record of a txn.
#[derive(Clone, PartialEq, Debug)]
pub enum Txn<'a> {
    /// A znode was created.
    Create(CreateTxn<'a>),
    /// A znode was deleted, by a client or by the server.
    Delete(Cow<'a, str>),
    /// The data of a znode was replaced.
    SetData(SetDataTxn<'a>),
    /// The ACL of a znode was replaced.
    SetAcl(SetAclTxn<'a>),
    /// A version was as expected; only inside a multi.
    Check(Cow<'a, str>, i32),
    /// Several txns at once. If one of them is an error, none takes effect.
    Multi(Vec<(OpCode, Txn<'a>)>),
    /// A session with this timeout in ms was created. The header has its id.
    CreateSession(i32),
    /// The session in the header has ended. The paths are its ephemerals; `None` if the server left them out.
    CloseSession(Option<Vec<Cow<'a, str>>>),
    /// A write was refused.
    Error(ErrorCode),
}

impl<'a> Txn<'a> {
    /// Decodes the record of a txn of kind `op`.
    ///
    /// # Errors
    /// If a field is incomplete, or `op` is not the kind of a txn.
    pub fn decode(op: OpCode, input: &'a [u8]) -> Parsed<'a, Self> {
        match op {
            OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => {
                let (input, create) = decode_create(op, input)?;
                Ok((input, Self::Create(create)))
            }
            OpCode::DELETE | OpCode::DELETE_CONTAINER => {
                let (input, path) = text(input)?;
                Ok((input, Self::Delete(path)))
            }
            OpCode::SET_DATA | OpCode::RECONFIG => {
                let (input, path) = text(input)?;
                let (input, data) = buffer(input)?;
                let (input, version) = int(input)?;
                Ok((input, Self::SetData(SetDataTxn { path, data, version })))
            }
            OpCode::SET_ACL => {
                let (input, path) = text(input)?;
                let (input, acl) = AclBytes::decode(input)?;
                let (input, version) = int(input)?;
                Ok((input, Self::SetAcl(SetAclTxn { path, acl, version })))
            }
            OpCode::CHECK => {
                let (input, path) = text(input)?;
                let (input, version) = int(input)?;
                Ok((input, Self::Check(path, version)))
            }
            OpCode::MULTI => decode_multi(input),
            OpCode::CREATE_SESSION => {
                let (input, timeout_ms) = int(input)?;
                Ok((input, Self::CreateSession(timeout_ms)))
            }
            OpCode::CLOSE_SESSION => decode_close_session(input),
            OpCode::ERROR => {
                let (input, code) = int(input)?;
                Ok((input, Self::Error(ErrorCode(code))))
            }
            OpCode(other) => fail(JuteError::Value(other)),
        }
    }
}

fn decode_create(op: OpCode, input: &[u8]) -> Parsed<'_, CreateTxn<'_>> {
    let (input, path) = text(input)?;
    let (input, data) = buffer(input)?;
    let (input, acl) = AclBytes::decode(input)?;
    let (input, kind, parent_cversion) = match op {
        OpCode::CREATE_CONTAINER => {
            let (input, parent_cversion) = int(input)?;
            (input, CreateKind::Container, parent_cversion)
        }
        OpCode::CREATE_TTL => {
            let (input, parent_cversion) = int(input)?;
            let (input, ttl_ms) = long(input)?;
            (input, CreateKind::Ttl(ttl_ms), parent_cversion)
        }
        _ => {
            let (input, ephemeral) = boolean(input)?;
            let kind = if ephemeral { CreateKind::Ephemeral } else { CreateKind::Persistent };
            // Records of 3.4 and before end here, or have other bytes that cannot be a cversion.
            match int(input) {
                Ok((input, parent_cversion)) => (input, kind, parent_cversion),
                Err(_) => (input, kind, -1),
            }
        }
    };
    Ok((input, CreateTxn { path, data, acl, kind, parent_cversion }))
}

fn decode_multi(input: &[u8]) -> Parsed<'_, Txn<'_>> {
    let item = |input| {
        let (input, op) = int(input)?;
        let (input, data) = buffer(input)?;
        match (OpCode(op), data) {
            (OpCode::MULTI | OpCode::CREATE_SESSION | OpCode::CLOSE_SESSION, _) => fail(JuteError::Value(op)),
            (_, None) => fail(JuteError::Null),
            (op, Some(data)) => {
                let (_, txn) = Txn::decode(op, data)?;
                Ok((input, (op, txn)))
            }
        }
    };
    let (input, txns) = vector(item)(input)?;
    Ok((input, Txn::Multi(txns.unwrap_or_default())))
}

/// With `closeSessionTxn.enabled=false` there is no list, and the digest follows directly (storage.md 2.3).
fn decode_close_session(input: &[u8]) -> Parsed<'_, Txn<'_>> {
    let fits = |rest: &[u8]| rest.is_empty() || rest.len() == TxnDigest::LENGTH;
    // A null list becomes an empty one. If it were left out when the txn is encoded again, the digest could be read as the list.
    match vector(text)(input).map(|(rest, paths)| (rest, Some(paths.unwrap_or_default()))) {
        Ok((rest, paths)) if fits(rest) => Ok((rest, Txn::CloseSession(paths))),
        _ if fits(input) => Ok((input, Txn::CloseSession(None))),
        Ok((rest, paths)) => Ok((rest, Txn::CloseSession(paths))),
        Err(error) => Err(error),
    }
}

/// A whole log record or proposal: header, record and digest.
#[derive(Clone, PartialEq, Debug)]
pub struct LogEntry<'a> {
    /// Session, time and kind.
    pub header: TxnHeader,
    /// What changed.
    pub txn: Txn<'a>,
    /// The digest of the tree afterwards. Errors and logs of 3.5 have none.
    pub digest: Option<TxnDigest>,
}

impl<'a> LogEntry<'a> {
    /// Decodes all of `input`.
    ///
    /// # Errors
    /// If `input` is incomplete, or has more bytes than the entry.
    pub fn decode(input: &'a [u8]) -> Result<Self, JuteError> {
        let (input, header) = TxnHeader::decode(input)?;
        let (input, txn) = Txn::decode(header.op, input)?;
        let (_, digest) = TxnDigest::decode_rest(input)?;
        Ok(Self { header, txn, digest })
    }

    /// Encodes it as the log and a PROPOSAL have it.
    pub fn encode(&self, out: &mut impl BufMut) {
        self.header.encode(out);
        self.txn.encode(self.header.op, out);
        if let Some(digest) = self.digest {
            digest.encode(out);
        }
    }
}

impl CreateTxn<'_> {
    /// The opcode with which this kind is logged. A persistent or ephemeral znode keeps the opcode of the request.
    #[must_use]
    pub const fn op(&self) -> OpCode {
        match self.kind {
            CreateKind::Persistent | CreateKind::Ephemeral => OpCode::CREATE,
            CreateKind::Container => OpCode::CREATE_CONTAINER,
            CreateKind::Ttl(_) => OpCode::CREATE_TTL,
        }
    }

    /// Encodes the record.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.ustring(&self.path);
        out.buffer(self.data);
        out.put_slice(self.acl.as_bytes());
        if let CreateKind::Persistent | CreateKind::Ephemeral = self.kind {
            out.boolean(self.kind == CreateKind::Ephemeral);
        }
        out.int(self.parent_cversion);
        if let CreateKind::Ttl(ttl_ms) = self.kind {
            out.long(ttl_ms);
        }
    }
}

impl Txn<'_> {
    /// The path of the one znode that it changes.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Create(CreateTxn { path, .. })
            | Self::SetData(SetDataTxn { path, .. })
            | Self::SetAcl(SetAclTxn { path, .. })
            | Self::Delete(path) => Some(path),
            Self::Check(..) | Self::Multi(_) | Self::CreateSession(_) | Self::CloseSession(_) | Self::Error(_) => None,
        }
    }

    /// Encodes the record. `op` is the opcode in the header, which must fit the record.
    pub fn encode(&self, op: OpCode, out: &mut impl BufMut) {
        match self {
            Self::Create(create) => create.encode(out),
            Self::Delete(path) => out.ustring(path),
            Self::SetData(SetDataTxn { path, data, version }) => {
                out.ustring(path);
                out.buffer(*data);
                out.int(*version);
            }
            Self::SetAcl(SetAclTxn { path, acl, version }) => {
                out.ustring(path);
                out.put_slice(acl.as_bytes());
                out.int(*version);
            }
            Self::Check(path, version) => {
                out.ustring(path);
                out.int(*version);
            }
            Self::Multi(txns) => {
                out.length(txns.len());
                let mut data = Vec::new();
                for (op, txn) in txns {
                    data.clear();
                    txn.encode(*op, &mut data);
                    out.int(op.0);
                    out.buffer(Some(&data));
                }
            }
            Self::CreateSession(timeout_ms) => out.int(*timeout_ms),
            Self::CloseSession(None) => debug_assert_eq!(op, OpCode::CLOSE_SESSION),
            Self::CloseSession(Some(paths)) => {
                out.length(paths.len());
                for path in paths {
                    out.ustring(path);
                }
            }
            Self::Error(code) => out.int(code.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ids::{SessionId, Zxid};
    use crate::wire::proto::OPEN_ACL;

    fn header(op: OpCode) -> TxnHeader {
        TxnHeader { session: SessionId(7), cxid: 3, zxid: Zxid(9), time_ms: 11, op }
    }

    #[test]
    fn every_record_round_trips() {
        let create = |kind| CreateTxn { path: "/a".into(), data: None, acl: OPEN_ACL, kind, parent_cversion: 4 };
        let txns = [
            (OpCode::CREATE, Txn::Create(create(CreateKind::Ephemeral))),
            (OpCode::CREATE2, Txn::Create(create(CreateKind::Persistent))),
            (OpCode::CREATE_CONTAINER, Txn::Create(create(CreateKind::Container))),
            (OpCode::CREATE_TTL, Txn::Create(create(CreateKind::Ttl(5)))),
            (OpCode::DELETE, Txn::Delete("/a".into())),
            (OpCode::SET_DATA, Txn::SetData(SetDataTxn { path: "/a".into(), data: Some(b"x"), version: 1 })),
            (OpCode::SET_ACL, Txn::SetAcl(SetAclTxn { path: "/a".into(), acl: OPEN_ACL, version: 1 })),
            (OpCode::CREATE_SESSION, Txn::CreateSession(4000)),
            (OpCode::CLOSE_SESSION, Txn::CloseSession(Some(vec!["/a".into()]))),
            (OpCode::CLOSE_SESSION, Txn::CloseSession(Some(vec![]))),
            (OpCode::CLOSE_SESSION, Txn::CloseSession(None)),
            (OpCode::ERROR, Txn::Error(ErrorCode::NO_NODE)),
        ];
        let subs = txns.iter().filter(|(op, _)| op.0 > 0 || *op == OpCode::ERROR).cloned().collect();
        for (op, txn) in txns.into_iter().chain([(OpCode::MULTI, Txn::Multi(subs))]) {
            for digest in [None, Some(TxnDigest::new(u64::MAX - 5))] {
                let entry = LogEntry { header: header(op), txn: txn.clone(), digest };
                let mut bytes = Vec::new();
                entry.encode(&mut bytes);
                assert_eq!(LogEntry::decode(&bytes), Ok(entry));
            }
        }
    }

    #[test]
    fn a_null_list_of_ephemerals_keeps_its_digest_when_it_is_encoded_again() {
        let digest = TxnDigest { version: 1, tree: 4 << 32 };
        let mut bytes = Vec::new();
        header(OpCode::CLOSE_SESSION).encode(&mut bytes);
        bytes.int(-1);
        digest.encode(&mut bytes);
        let mut again = Vec::new();
        LogEntry::decode(&bytes).expect("valid").encode(&mut again);
        assert_eq!(LogEntry::decode(&again).map(|entry| entry.digest), Ok(Some(digest)));
    }

    #[test]
    fn bytes_after_the_digest_are_an_error() {
        let entry = LogEntry { header: header(OpCode::ERROR), txn: Txn::Error(ErrorCode::NO_NODE), digest: None };
        let mut bytes = Vec::new();
        entry.encode(&mut bytes);
        bytes.push(0);
        assert!(LogEntry::decode(&bytes).is_err());
    }
}
