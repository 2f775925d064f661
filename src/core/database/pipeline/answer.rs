//! Encodes the bodies of responses.

use crate::wire::jute::JuteWrite;
use crate::wire::proto::{ErrorCode, MultiHeader, OpCode, Stat};
use crate::wire::txn::{CreateTxn, Txn};

pub(super) fn put_path_or_null(path: Option<&str>, out: &mut Vec<u8>) {
    out.ustring_or_null(path);
}

/// Appends the result of a write. `op` is the requested operation; `result_ops` are the op codes for the results of a
/// successful multi.
pub(super) fn put_result(op: OpCode, txn: &Txn<'_>, stats: &[Option<Stat>], result_ops: &[OpCode], out: &mut Vec<u8>) {
    match txn {
        Txn::Multi(parts) if has_failed(parts) => put_failed(parts, out),
        Txn::Multi(parts) if op == OpCode::MULTI => put_results(parts, stats, result_ops, out),
        // ClickHouse's extensions are logged as a multi. Only createIfNotExists has a result: the path in its one part.
        Txn::Multi(parts) => {
            if let Some((_, part)) = parts.first() {
                put_one(op, part, None, out);
            }
        }
        txn => put_one(op, txn, stats.first().copied().flatten(), out),
    }
}

/// Whether these are the parts of a multi that has failed, so that none of them is applied.
pub(super) fn has_failed(parts: &[(OpCode, Txn<'_>)]) -> bool {
    parts.iter().any(|(_, part)| matches!(part, Txn::Error(_)))
}

/// Appends the result of one operation, in the form that `op` has in the protocol.
fn put_one(op: OpCode, txn: &Txn<'_>, stat: Option<Stat>, out: &mut Vec<u8>) {
    match txn {
        Txn::Create(CreateTxn { path, .. }) | Txn::Check(path, _) if op == OpCode::CREATE_IF_NOT_EXISTS => {
            out.ustring(path);
        }
        Txn::Create(create) => {
            out.ustring(&create.path);
            if op != OpCode::CREATE {
                stat.unwrap_or_default().encode(out);
            }
        }
        Txn::SetData(set) if op == OpCode::RECONFIG => {
            out.buffer(set.data);
            stat.unwrap_or_default().encode(out);
        }
        Txn::SetData(_) | Txn::SetAcl(_) => stat.unwrap_or_default().encode(out),
        Txn::Delete(_)
        | Txn::Check(..)
        | Txn::Multi(_)
        | Txn::CreateSession(_)
        | Txn::CloseSession(_)
        | Txn::Error(_) => {}
    }
}

/// Appends the results of a successful multi.
fn put_results(parts: &[(OpCode, Txn<'_>)], stats: &[Option<Stat>], result_ops: &[OpCode], out: &mut Vec<u8>) {
    let mut parts = parts.iter().map(|(_, txn)| txn).zip(stats);
    for &op in result_ops {
        MultiHeader { op, done: false, error: 0 }.encode(out);
        if op == OpCode::REMOVE_RECURSIVE {
            // It has no result, but many parts: its deletes, and then a check. They are skipped.
            parts.find(|(txn, _)| matches!(txn, Txn::Check(..)));
        } else if let Some((txn, stat)) = parts.next() {
            put_one(op, txn, *stat, out);
        }
    }
    MultiHeader::END.encode(out);
}

/// Appends the result of a failed multi. The log has records for the parts before the failed one, and they are answered
/// with code 0. The logs of some zkd versions have errors in place of these records.
fn put_failed(parts: &[(OpCode, Txn<'_>)], out: &mut Vec<u8>) {
    let mut code = ErrorCode::OK;
    for (_, txn) in parts {
        if let Txn::Error(error) = txn {
            code = *error;
        }
        MultiHeader { op: OpCode::ERROR, done: false, error: code.0 }.encode(out);
        out.int(code.0);
    }
    MultiHeader::END.encode(out);
}
