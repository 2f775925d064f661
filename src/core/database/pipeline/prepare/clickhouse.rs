//! The writes that ClickHouse adds to the protocol. They are logged as creates, deletes and checks in a multi, so that all
//! servers can read them. Where ClickHouse Keeper changes nothing and still answers OK, a check is logged: applying it has
//! no effect, and its path is needed for the response.

use bytes::BytesMut;

use super::multi::{put_number, put_part};
use super::{CreateMode, TxnContext, TxnPreparer, valid_path};
use crate::database::auth::PathAccess;
use crate::wire::jute::JuteWrite;
use crate::wire::path;
use crate::wire::proto::{Check, CheckVersion, Create, ErrorCode, MultiOp, OpCode, Perms, RemoveRecursive};
use crate::wire::txn::Txn;

/// The size of a delete in a multi, without its path, bytes.
const PART_BYTES: usize = 12;
/// How many outstanding changes the removeRecursives of one multi may look through. More would delay all other clients.
const SCANNED_MAX: usize = 1 << 24;

impl TxnPreparer {
    /// Prepares createIfNotExists, tryRemove or removeRecursive outside of a multi.
    pub(super) fn clickhouse_write(
        &mut self,
        context: &TxnContext<'_>,
        write: &MultiOp<'_>,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let savepoint = self.outstanding.begin();
        let count_at = out.len();
        out.length(1);
        match self.part(context, write, out) {
            Ok(records) => {
                self.outstanding.keep();
                put_number(records, count_at, out);
                Ok(())
            }
            Err(error) => {
                self.outstanding.roll_back(&savepoint);
                Err(error)
            }
        }
    }

    /// Whether the removeRecursives of a multi would take too long.
    pub(super) fn removes_too_much(&self, ops: &[MultiOp<'_>]) -> bool {
        let removes = ops.iter().filter(|op| matches!(op, MultiOp::RemoveRecursive(_))).count();
        removes.saturating_mul(self.outstanding.len() + ops.len()) > SCANNED_MAX
    }

    /// Prepares createIfNotExists. Returns the type of the logged part.
    pub(super) fn create_if_not_exists(
        &mut self,
        context: &TxnContext<'_>,
        create: &Create<'_>,
        mode: CreateMode,
        out: &mut BytesMut,
    ) -> Result<OpCode, ErrorCode> {
        if mode.is_sequential {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        match self.create(context, create, mode, out) {
            Ok(()) => Ok(OpCode::CREATE),
            Err(ErrorCode::NODE_EXISTS) => Ok(put_no_change(create.path.as_deref(), out)),
            Err(error) => Err(error),
        }
    }

    /// Prepares tryRemove. Returns the type of the logged part.
    pub(super) fn try_remove(
        &mut self,
        context: &TxnContext<'_>,
        delete: &CheckVersion<'_>,
        out: &mut BytesMut,
    ) -> Result<OpCode, ErrorCode> {
        match self.delete(context, delete, out) {
            Ok(()) => Ok(OpCode::DELETE),
            Err(ErrorCode::NO_NODE | ErrorCode::BAD_VERSION | ErrorCode::NOT_EMPTY) => {
                Ok(put_no_change(delete.path.as_deref(), out))
            }
            Err(error) => Err(error),
        }
    }

    /// Appends a delete for each znode, children before their parents, and a check that marks their end. Returns the number of
    /// parts. A znode that does not exist is not an error.
    pub(super) fn remove_recursive(
        &mut self,
        context: &TxnContext<'_>,
        remove: &RemoveRecursive<'_>,
        out: &mut BytesMut,
    ) -> Result<usize, ErrorCode> {
        let top = remove.path.as_deref().ok_or(ErrorCode::MARSHALLING)?;
        if top.contains('\0') || path::RESERVED.contains(&top) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let (parent_path, _) = path::split(top).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        self.check_path(context, top, PathAccess::Change)?;
        let mut parts = 1;
        if let Some(parent) = self.outstanding.find(context.tree, parent_path) {
            self.check_acl(context, &parent, Perms::DELETE)?;
            // If the znodes exceed the client's limit or do not fit into a record, ClickHouse deletes them in steps.
            let fitting = self.config.settings.record_bytes_max() / (PART_BYTES + top.len());
            let znodes_max = fitting.min(remove.znodes_max as usize).max(1);
            let room = self.config.settings.record_bytes_max().saturating_sub(out.len());
            let paths = self.outstanding.subtree(context.tree, top, znodes_max, room).ok_or(ErrorCode::NOT_EMPTY)?;
            parts += paths.len();
            for path in &paths {
                let Some(znode) = self.outstanding.find(context.tree, path) else { continue };
                self.check_path(context, path, PathAccess::Change)?;
                self.check_acl(context, &znode, Perms::DELETE)?;
                put_part(out, |out| {
                    Txn::Delete(path.into()).encode(OpCode::DELETE, out);
                    Ok(OpCode::DELETE)
                })?;
                if !self.fits(out) {
                    return Err(ErrorCode::NOT_EMPTY);
                }
                self.remove(context, path, &znode);
            }
        }
        put_part(out, |out| Ok(put_no_change(Some(top), out)))?;
        Ok(parts)
    }

    /// Prepares checkNotExists or checkStat. Returns the type of the logged part.
    pub(super) fn clickhouse_check(
        &self,
        context: &TxnContext<'_>,
        check: &Check<'_>,
        out: &mut BytesMut,
    ) -> Result<OpCode, ErrorCode> {
        let path = valid_path(check.path.as_deref())?;
        self.check_path(context, path, PathAccess::Exists)?;
        let znode = self.outstanding.find(context.tree, path);
        if let Some(znode) = &znode {
            self.check_acl(context, znode, Perms::READ)?;
        }
        let stat = znode.map(|znode| znode.visible_stat(context.tree));
        check.verify(stat.as_ref())?;
        Ok(put_no_change(Some(path), out))
    }
}

/// Appends the record of a check, which changes nothing. Returns its type.
fn put_no_change(path: Option<&str>, out: &mut BytesMut) -> OpCode {
    Txn::Check(path.unwrap_or_default().into(), -1).encode(OpCode::CHECK, out);
    OpCode::CHECK
}
