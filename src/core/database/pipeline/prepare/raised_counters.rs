//! Raises a znode's version, or the sequence number of its next child, in one step, for `zkd import`. These requests are parts
//! of a multi whose paths begin with [`RAISE_COUNTER`]. They are logged as an ordinary setData or create, whose record contains
//! the new number anyway, so all servers can apply them. They need the same permissions as a setData or create.

use bytes::BytesMut;

use super::{CreateMode, TxnContext, TxnPreparer, valid_path};
use crate::database::auth::PathAccess;
use crate::wire::path::{self, NEXT_SEQUENCE_MAX, RAISE_COUNTER};
use crate::wire::proto::{Create, ErrorCode, Perms, SetData};

/// The length of the number at the end of a sequential znode's name.
const SEQUENCE_DIGITS: usize = 10;

impl TxnPreparer {
    /// Sets the data. The request carries the znode's new version instead of its current one.
    pub(super) fn set_data_with_version(
        &mut self,
        context: &TxnContext<'_>,
        set_data: &SetData<'_>,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let path = without_prefix(set_data.path.as_deref())?;
        self.check_path(context, path, PathAccess::Change)?;
        let before = self.outstanding.find(context.tree, path).ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &before, Perms::WRITE)?;
        if set_data.version <= before.stat.version {
            return Err(ErrorCode::BAD_VERSION);
        }
        // The ordinary setData below adds the last 1.
        let mut raised = before.clone();
        raised.stat.version = set_data.version - 1;
        self.outstanding.change(context.header.zxid, context.tree, path, Some(&before), Some(raised));
        self.set_data(context, &SetData { path: Some(path.into()), data: set_data.data, version: -1 }, out)
    }

    /// Creates a znode whose name ends in a sequence number. The next child of its parent gets the number after that.
    pub(super) fn create_with_sequence_number(
        &mut self,
        context: &TxnContext<'_>,
        create: &Create<'_>,
        mode: CreateMode,
        out: &mut BytesMut,
    ) -> Result<(), ErrorCode> {
        let path = without_prefix(create.path.as_deref())?;
        let (parent_path, name) = path::split(path).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        self.check_path(context, parent_path, PathAccess::Change)?;
        let number = sequence_number(name).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let before = self.outstanding.find(context.tree, parent_path).ok_or(ErrorCode::NO_NODE)?;
        self.check_acl(context, &before, Perms::CREATE)?;
        if number < before.stat.cversion {
            return Err(ErrorCode::BAD_VERSION);
        }
        let mut raised = before.clone();
        raised.stat.cversion = number;
        self.outstanding.change(context.header.zxid, context.tree, parent_path, Some(&before), Some(raised));
        self.create(context, &Create { path: Some(path.into()), ..create.clone() }, mode, out)
    }
}

/// The path after [`RAISE_COUNTER`]. With any other path, the request is an ordinary one for a znode that does not exist.
fn without_prefix(path: Option<&str>) -> Result<&str, ErrorCode> {
    match path.and_then(|path| path.strip_prefix(RAISE_COUNTER)) {
        Some("") => Ok("/"),
        Some(rest) if rest.starts_with('/') => valid_path(Some(rest)),
        Some(_) | None => Err(ErrorCode::NO_NODE),
    }
}

/// The sequence number at the end of a znode's name, if it has one to which a counter may be raised.
fn sequence_number(name: &str) -> Option<i32> {
    let start = name.len().checked_sub(SEQUENCE_DIGITS)?;
    let digits = name.get(start..)?;
    // `parse` would accept a sign.
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number = digits.parse().ok()?;
    if number < NEXT_SEQUENCE_MAX { Some(number) } else { None }
}
