//! Transactions: the log stores them, the leader proposes them, and the tree applies them (storage.md 2.3).
//!
//! From its preparation on, a txn is kept as the bytes of its log record. [`LogEntry`] borrows from them.

mod header;
mod record;

pub use header::{TxnDigest, TxnHeader};
pub use record::{CreateKind, CreateTxn, LogEntry, SetAclTxn, SetDataTxn, Txn};
