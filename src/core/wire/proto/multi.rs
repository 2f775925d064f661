//! multi and multiRead: several operations in one request (client-protocol.md 6).

use bytes::BufMut;

use super::clickhouse::{Check, Condition, RemoveRecursive, decode_write};
use super::op::OpCode;
use super::request::{CheckVersion, Create, Request, SetData};
use crate::wire::jute::{JuteError, JuteWrite, Parsed, boolean, fail, int};

/// The header of each operation and each result. One with `done` ends the list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MultiHeader {
    /// The operation; -1 for an error, and at the end of the list.
    pub op: OpCode,
    /// Whether this is the end of the list.
    pub done: bool,
    /// The error code of a result.
    pub error: i32,
}

impl MultiHeader {
    /// The end of every list.
    pub const END: MultiHeader = MultiHeader { op: OpCode::ERROR, done: true, error: -1 };

    /// Decodes the header.
    ///
    /// # Errors
    /// When it is too short.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, op) = int(input)?;
        let (input, done) = boolean(input)?;
        let (input, error) = int(input)?;
        Ok((input, Self { op: OpCode(op), done, error }))
    }

    /// Encodes the header.
    pub fn encode(self, out: &mut impl BufMut) {
        out.int(self.op.0);
        out.boolean(self.done);
        out.int(self.error);
    }
}

/// An operation of a multi.
#[derive(Clone, PartialEq, Debug)]
pub enum MultiOp<'a> {
    /// create, create2, createContainer, createTTL.
    Create(Create<'a>),
    /// delete.
    Delete(CheckVersion<'a>),
    /// setData.
    SetData(SetData<'a>),
    /// check, checkNotExists, checkStat.
    Check(Check<'a>),
    /// tryRemove: a delete that succeeds as well if the znode cannot be deleted.
    TryRemove(CheckVersion<'a>),
    /// removeRecursive.
    RemoveRecursive(RemoveRecursive<'a>),
}

impl MultiOp<'_> {
    /// The path in the request; `None` if it is null.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Create(create) => create.path.as_deref(),
            Self::SetData(set_data) => set_data.path.as_deref(),
            Self::Delete(delete) | Self::TryRemove(delete) => delete.path.as_deref(),
            Self::Check(check) => check.path.as_deref(),
            Self::RemoveRecursive(remove) => remove.path.as_deref(),
        }
    }

    /// Whether this is an operation that ClickHouse adds.
    #[must_use]
    pub fn is_clickhouse(&self) -> bool {
        match self {
            Self::Create(create) => create.op == OpCode::CREATE_IF_NOT_EXISTS,
            Self::Check(check) => check.condition != Condition::Exists,
            Self::TryRemove(_) | Self::RemoveRecursive(_) => true,
            Self::Delete(_) | Self::SetData(_) => false,
        }
    }
}

/// Decodes the body of a multi.
///
/// # Errors
/// When it is too short or has an operation that a multi cannot contain. Also when a create (but not a createTTL) has invalid flags
/// or a null ACL: since 3.9.0, Apache refuses the whole request then.
pub(super) fn decode_multi(input: &[u8]) -> Parsed<'_, Vec<MultiOp<'_>>> {
    decode_list(input, |op, input| match op {
        OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => {
            let (input, create) = Create::decode(op, input)?;
            // In a multi, a znode with a TTL always needs createTTL, whatever the server allows elsewhere.
            if op != OpCode::CREATE_TTL {
                let Some(mode) = create.mode() else { return fail(JuteError::Value(create.flags)) };
                if create.acl.is_null() {
                    return fail(JuteError::Null);
                }
                if mode.ttl {
                    return fail(JuteError::Value(create.flags));
                }
            }
            Ok((input, MultiOp::Create(create)))
        }
        OpCode::DELETE => {
            let (input, delete) = CheckVersion::decode(input)?;
            Ok((input, MultiOp::Delete(delete)))
        }
        OpCode::SET_DATA => {
            let (input, set_data) = SetData::decode(input)?;
            Ok((input, MultiOp::SetData(set_data)))
        }
        OpCode::CHECK | OpCode::CHECK_NOT_EXISTS | OpCode::CHECK_STAT => {
            let (input, check) = Check::decode(op, input)?;
            Ok((input, MultiOp::Check(check)))
        }
        other => decode_write(other, input),
    })
}

/// Decodes the body of a multiRead. Apache allows only getData and getChildren in it, ClickHouse also the others.
///
/// # Errors
/// When it is too short or has another operation.
pub(super) fn decode_multi_read(input: &[u8]) -> Parsed<'_, Vec<Request<'_>>> {
    decode_list(input, |op, input| match op {
        OpCode::GET_DATA
        | OpCode::GET_CHILDREN
        | OpCode::GET_CHILDREN2
        | OpCode::EXISTS
        | OpCode::FILTERED_LIST
        | OpCode::LIST_WITH_STATS_AND_DATA
        | OpCode::LIST_RECURSIVE
        | OpCode::LIST_WITH_OPTIONS => Request::decode(op, input),
        OpCode(other) => fail(JuteError::Value(other)),
    })
}

fn decode_list<'a, Op>(mut input: &'a [u8], item: impl Fn(OpCode, &'a [u8]) -> Parsed<'a, Op>) -> Parsed<'a, Vec<Op>> {
    let mut ops = Vec::new();
    loop {
        let (rest, header) = MultiHeader::decode(input)?;
        if header.done {
            return Ok((rest, ops));
        }
        let (rest, op) = item(header.op, rest)?;
        ops.push(op);
        input = rest;
    }
}
