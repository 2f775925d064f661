//! What a server has to know of a write without preparing it.

use crate::database::tree::{Tree, ZnodeOwner};
use crate::wire::proto::{Create, MultiOp, OpCode, Request};

/// The op codes under which the results of a successful multi are sent; empty for other requests. A server that
/// forwards a request to the leader needs them for the response.
#[must_use]
pub fn multi_result_ops(op: OpCode, body: &[u8]) -> Box<[OpCode]> {
    if op != OpCode::MULTI {
        return Box::default();
    }
    match Request::decode(op, body) {
        Ok((_, Request::Multi(ops))) => ops.iter().map(result_op).collect(),
        Ok(_) | Err(_) => Box::default(),
    }
}

/// Whether a request would create an ephemeral. If the client has a local session, which only one server knows, all
/// servers have to know the session first (semantics.md 7).
#[must_use]
pub fn makes_ephemeral(op: OpCode, body: &[u8]) -> bool {
    let is_ephemeral = |create: &Create<'_>| create.mode().is_some_and(|mode| mode.ephemeral);
    if !matches!(op, OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_IF_NOT_EXISTS | OpCode::MULTI) {
        return false;
    }
    match Request::decode(op, body) {
        Ok((_, Request::Create(create) | Request::ClickHouseWrite(MultiOp::Create(create)))) => is_ephemeral(&create),
        Ok((_, Request::Multi(ops))) => {
            ops.iter().any(|op| matches!(op, MultiOp::Create(create) if is_ephemeral(create)))
        }
        Ok(_) | Err(_) => false,
    }
}

/// Whether a request creates an ephemeral, deletes what may be one, or ends its session. `tree` may lack recent znodes.
#[must_use]
pub fn may_take_or_release_lock(op: OpCode, body: &[u8], tree: &Tree) -> bool {
    let may_be_lock = |path: Option<&str>| match path.and_then(|path| tree.find(path)) {
        Some(znode) => matches!(znode.owner(), ZnodeOwner::Session(_)),
        None => true,
    };
    let releases = match Request::decode(op, body) {
        Ok((_, Request::CloseSession)) => true,
        Ok((_, Request::Delete(delete))) => may_be_lock(delete.path.as_deref()),
        Ok((_, Request::Multi(ops))) => {
            ops.iter().any(|op| matches!(op, MultiOp::Delete(delete) if may_be_lock(delete.path.as_deref())))
        }
        Ok(_) | Err(_) => false,
    };
    releases || makes_ephemeral(op, body)
}

/// The op code under which the result of one part is sent. For a create it depends on the flags.
pub(super) fn result_op(op: &MultiOp<'_>) -> OpCode {
    match op {
        MultiOp::Create(create) => match (create.op, create.mode()) {
            (OpCode::CREATE2 | OpCode::CREATE_CONTAINER, _) => OpCode::CREATE2,
            (OpCode::CREATE_IF_NOT_EXISTS, _) => OpCode::CREATE_IF_NOT_EXISTS,
            (_, Some(mode)) if mode.ttl || mode.container => OpCode::CREATE2,
            (_, _) => OpCode::CREATE,
        },
        MultiOp::Delete(_) => OpCode::DELETE,
        MultiOp::SetData(_) => OpCode::SET_DATA,
        MultiOp::Check(check) => check.op(),
        MultiOp::TryRemove(_) => OpCode::TRY_REMOVE,
        MultiOp::RemoveRecursive(_) => OpCode::REMOVE_RECURSIVE,
    }
}
