//! Prepares a multi: all of its parts succeed, or none (semantics.md 4.6).

use bytes::BytesMut;

use super::request_shape::result_op;
use super::{TxnContext, TxnPreparer};
use crate::wire::jute::JuteWrite;
use crate::wire::proto::{Condition, ErrorCode, MultiOp, OpCode};
use crate::wire::txn::CreateKind;

/// The operation at which a multi fails.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedPart {
    /// Its position in the request.
    pub(super) at: usize,
    pub(super) error: ErrorCode,
}

impl TxnPreparer {
    /// Prepares all parts as one txn. The record of a failed multi has the records of the parts before the failed one,
    /// and errors for the others; no part is applied (zab.md 14).
    pub(super) fn multi(
        &mut self,
        context: &TxnContext<'_>,
        ops: &[MultiOp<'_>],
        out: &mut BytesMut,
    ) -> Result<Box<[OpCode]>, ErrorCode> {
        let count_at = out.len();
        out.length(ops.len());
        // A limit fails an operation, not the request: the C client aborts if a multi has no results.
        if self.takes_too_long(ops, context.identities) {
            put_errors(ops.len(), ErrorCode::BAD_ARGUMENTS, out);
            return Ok(Box::default());
        }
        context.tree.prefetch(ops.iter().filter_map(MultiOp::path));
        let savepoint = self.outstanding.begin();
        let pending_bytes = self.begin_multi();
        let mut records = 0;
        let mut failure = None;
        let mut is_too_long = false;
        for (at, op) in ops.iter().enumerate() {
            let start = out.len();
            self.limits.part = Some(at);
            match self.part(context, op, out) {
                Ok(added) => records += added,
                Err(error) => {
                    is_too_long = !self.fits(out);
                    out.truncate(start);
                    failure = Some(FailedPart { at, error });
                    break;
                }
            }
        }
        self.limits.part = None;
        let path_of = |at: usize| ops[at].path().unwrap_or_default();
        if failure.is_none() {
            failure = self.end_multi(context.tree, pending_bytes, path_of);
        }
        let Some(FailedPart { at, error }) = failure else {
            put_number(records, count_at, out);
            self.outstanding.keep();
            return Ok(ops.iter().map(result_op).collect());
        };
        self.outstanding.roll_back(&savepoint);
        if error == ErrorCode::MARSHALLING {
            // A part that cannot be encoded makes the whole multi an error txn.
            return Err(error);
        }
        put_errors(ops.len() - at, error, out);
        if records != at || is_too_long || !self.fits(out) {
            // The response has one result for each operation, so the record needs one part for each.
            out.truncate(count_at + 4);
            for _ in 0..at {
                put_error(ErrorCode::OK, out);
            }
            put_errors(ops.len() - at, error, out);
        }
        self.check_length(path_of(at), out)?;
        Ok(Box::default())
    }

    /// Prepares one operation. Appends its parts of the record, and returns their number: one, except for removeRecursive.
    pub(super) fn part(
        &mut self,
        context: &TxnContext<'_>,
        op: &MultiOp<'_>,
        out: &mut BytesMut,
    ) -> Result<usize, ErrorCode> {
        if let MultiOp::RemoveRecursive(remove) = op {
            return self.remove_recursive(context, remove, out);
        }
        put_part(out, |out| match op {
            MultiOp::Create(create) => {
                let mode = self.mode_in_multi(create)?;
                if create.op == OpCode::CREATE_IF_NOT_EXISTS {
                    return self.create_if_not_exists(context, create, mode, out);
                }
                match self.create(context, create, mode, out) {
                    // A request that raises a counter first fails as an ordinary one: see `raised_counters`.
                    Err(ErrorCode::NO_NODE) => self.create_with_sequence_number(context, create, mode, out)?,
                    created => created?,
                }
                // Apache 3.8.0 cannot read create2 inside a multi, so it is logged as create (storage.md 2.3).
                Ok(match mode.kind {
                    CreateKind::Persistent | CreateKind::Ephemeral => OpCode::CREATE,
                    CreateKind::Container => OpCode::CREATE_CONTAINER,
                    CreateKind::Ttl(_) => OpCode::CREATE_TTL,
                })
            }
            MultiOp::Delete(delete) => {
                self.delete(context, delete, out)?;
                Ok(OpCode::DELETE)
            }
            MultiOp::SetData(set_data) => {
                match self.set_data(context, set_data, out) {
                    Err(ErrorCode::NO_NODE) => self.set_data_with_version(context, set_data, out)?,
                    set => set?,
                }
                Ok(OpCode::SET_DATA)
            }
            MultiOp::Check(check) if check.condition == Condition::Exists => {
                self.check(context, check, out)?;
                Ok(OpCode::CHECK)
            }
            MultiOp::Check(check) => self.clickhouse_check(context, check, out),
            MultiOp::TryRemove(delete) => self.try_remove(context, delete, out),
            MultiOp::RemoveRecursive(_) => unreachable!("it is prepared above"),
        })?;
        Ok(1)
    }
}

/// Appends one part of the record: its type, its length, and what `put` appends. `put` returns the type.
pub(super) fn put_part(
    out: &mut BytesMut,
    put: impl FnOnce(&mut BytesMut) -> Result<OpCode, ErrorCode>,
) -> Result<(), ErrorCode> {
    let start = out.len();
    // Room for the type and the length, which are known only afterwards.
    out.int(0);
    out.int(0);
    let logged = put(out)?;
    let length = out.len() - start - 8;
    out[start..start + 4].copy_from_slice(&logged.0.to_be_bytes());
    put_number(length, start + 4, out);
    Ok(())
}

/// Replaces the number at `at`.
pub(super) fn put_number(number: usize, at: usize, out: &mut BytesMut) {
    out[at..at + 4].copy_from_slice(&(number as i32).to_be_bytes());
}

/// Appends `parts` errors: the one of the failed part, and "not reached" for the parts after it.
fn put_errors(parts: usize, error: ErrorCode, out: &mut BytesMut) {
    for part in 0..parts {
        let code = if part == 0 { error } else { ErrorCode::RUNTIME_INCONSISTENCY };
        put_error(code, out);
    }
}

fn put_error(code: ErrorCode, out: &mut BytesMut) {
    out.int(OpCode::ERROR.0);
    out.buffer(Some(&code.0.to_be_bytes()));
}
