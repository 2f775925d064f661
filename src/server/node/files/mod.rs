//! Writes the files of a running server: the txn log, snapshots, and the small files that the next start reads.
//!
//! The peer's outputs enter at `file_queue`, which keeps their order. `file_executor` passes each to the module for its file.

pub(super) mod file_executor;
pub(super) mod file_queue;
pub(super) mod last_logged;
pub(super) mod log_files;
pub(super) mod member_files;
pub(super) mod restart_files;
pub(super) mod snapshot_writer;
pub(super) mod space_wait;
