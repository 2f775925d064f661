//! Several operations in one transaction.

use std::borrow::Cow;

use zkd_core::wire::jute::{JuteError, JuteWrite, int, text};
use zkd_core::wire::path::RAISE_COUNTER;
use zkd_core::wire::proto::{AclBytes, ErrorCode, MultiHeader, OPEN_ACL, OpCode, Stat};

use super::error::ClientError;
use super::operations::CreateMode;
use super::path::validate;

/// One operation of [`super::Client::multi`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Op<'a> {
    /// Creates a znode.
    Create {
        /// Its path.
        path: &'a str,
        /// Its data; `None` is null.
        data: Option<&'a [u8]>,
        /// Its ACL. [`OPEN_ACL`] lets everybody change it.
        acl: AclBytes<'a>,
        /// What kind of znode.
        mode: CreateMode,
    },
    /// Deletes a znode without children.
    Delete {
        /// Its path.
        path: &'a str,
        /// The expected version of its data, -1 for any.
        version: i32,
    },
    /// Replaces the data of a znode.
    SetData {
        /// Its path.
        path: &'a str,
        /// The new data; `None` is null.
        data: Option<&'a [u8]>,
        /// The expected version of the old data, -1 for any.
        version: i32,
    },
    /// Fails the transaction if a znode does not exist in this version.
    Check {
        /// Its path.
        path: &'a str,
        /// The expected version of its data, -1 for any.
        version: i32,
    },
    /// Replaces the data of a znode, and raises its version. Only zkd can do this: see [`RAISE_COUNTER`].
    SetDataWithVersion {
        /// Its path.
        path: &'a str,
        /// The new data; `None` is null.
        data: Option<&'a [u8]>,
        /// The version that it gets.
        version: i32,
    },
    /// Creates an empty znode, and makes its parent's sequence numbers continue after the number in its name. Only zkd can do
    /// this.
    CreateWithSequenceNumber {
        /// Its path, which ends in ten digits.
        path: &'a str,
    },
}

impl<'a> Op<'a> {
    pub(super) const fn path(&self) -> &'a str {
        match self {
            Self::Create { path, .. }
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::Check { path, .. }
            | Self::SetDataWithVersion { path, .. }
            | Self::CreateWithSequenceNumber { path } => path,
        }
    }

    /// `path` with the prefix that this operation needs.
    pub(super) fn with_prefix<'p>(&self, path: &'p str) -> Cow<'p, str> {
        match self {
            Self::SetDataWithVersion { .. } | Self::CreateWithSequenceNumber { .. } => {
                [RAISE_COUNTER, path.trim_end_matches('/')].concat().into()
            }
            Self::Create { .. } | Self::Delete { .. } | Self::SetData { .. } | Self::Check { .. } => path.into(),
        }
    }

    pub(super) const fn code(&self) -> OpCode {
        match self {
            Self::Create { mode, .. } => mode.op(),
            Self::Delete { .. } => OpCode::DELETE,
            Self::SetData { .. } | Self::SetDataWithVersion { .. } => OpCode::SET_DATA,
            Self::CreateWithSequenceNumber { .. } => OpCode::CREATE,
            Self::Check { .. } => OpCode::CHECK,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ClientError> {
        match self {
            Self::Create { path, mode, .. } => mode.validate(path),
            _ => Ok(validate(self.path())?),
        }
    }

    /// Appends the record of the operation, except for its path.
    pub(super) fn put_record(&self, out: &mut Vec<u8>) {
        match self {
            Self::Create { data, acl, mode, .. } => mode.put_record(out, *data, *acl),
            Self::CreateWithSequenceNumber { .. } => CreateMode::Persistent.put_record(out, None, OPEN_ACL),
            Self::SetData { data, version, .. } | Self::SetDataWithVersion { data, version, .. } => {
                out.buffer(*data);
                out.int(*version);
            }
            Self::Delete { version, .. } | Self::Check { version, .. } => out.int(*version),
        }
    }
}

/// The paths of a transaction's operations, of which an error names one. They share one allocation.
pub(super) struct OpPaths {
    /// Each path is followed by a null character, which no valid path contains.
    text: String,
    count: usize,
}

impl OpPaths {
    pub(super) fn of(ops: &[Op<'_>]) -> Self {
        let mut text = String::new();
        for op in ops {
            text.push_str(&op.with_prefix(op.path()));
            text.push('\0');
        }
        Self { text, count: ops.len() }
    }

    fn get(&self, index: usize) -> Option<String> {
        self.text.split('\0').nth(index).map(str::to_owned)
    }
}

/// Reads the results of a transaction: one for each path.
///
/// If it has failed, each result is an error: 0 before the operation that has failed, and RuntimeInconsistency after it.
pub(super) fn decode_results(mut record: &[u8], paths: &OpPaths) -> Result<(), ClientError> {
    let mut failed = None;
    for index in 0..paths.count {
        let (rest, header) = MultiHeader::decode(record)?;
        if header.done {
            return Err(ClientError::MalformedResponse(JuteError::Short));
        }
        record = match header.op {
            OpCode::ERROR => {
                let (rest, code) = int(rest)?;
                let is_cause = ![ErrorCode::OK, ErrorCode::RUNTIME_INCONSISTENCY].contains(&ErrorCode(code));
                if failed.is_none() || is_cause {
                    failed = Some((ErrorCode(code), index));
                }
                rest
            }
            OpCode::CREATE => text(rest)?.0,
            OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => Stat::decode(text(rest)?.0)?.0,
            OpCode::SET_DATA => Stat::decode(rest)?.0,
            OpCode::DELETE | OpCode::CHECK => rest,
            OpCode(other) => return Err(ClientError::MalformedResponse(JuteError::Value(other))),
        };
    }
    match failed {
        Some((code, index)) => Err(ClientError::Code { code, path: paths.get(index) }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(results: &[(OpCode, i32)]) -> Result<(), ClientError> {
        let mut record = Vec::new();
        for &(op, error) in results {
            MultiHeader { op, done: false, error }.encode(&mut record);
            match op {
                OpCode::ERROR => record.int(error),
                OpCode::CREATE => record.ustring("/a"),
                OpCode::SET_DATA => Stat::default().encode(&mut record),
                _ => {}
            }
        }
        MultiHeader::END.encode(&mut record);
        decode_results(&record, &OpPaths::of(&["/a", "/b", "/c"].map(|path| Op::Check { path, version: -1 })))
    }

    #[test]
    fn a_failed_transaction_names_the_operation_that_has_failed() {
        assert_eq!(results(&[(OpCode::CREATE, 0), (OpCode::SET_DATA, 0), (OpCode::DELETE, 0)]), Ok(()));
        let (before, after) = ((OpCode::ERROR, 0), (OpCode::ERROR, ErrorCode::RUNTIME_INCONSISTENCY.0));
        let cause = (OpCode::ERROR, ErrorCode::NOT_EMPTY.0);
        let failed = |path: &str| Err(ClientError::Code { code: ErrorCode::NOT_EMPTY, path: Some(path.to_owned()) });
        assert_eq!(results(&[before, cause, after]), failed("/b"));
        assert_eq!(results(&[cause, after, after]), failed("/a"));
        assert!(results(&[(OpCode::DELETE, 0)]).is_err(), "two results are missing");
    }
}
