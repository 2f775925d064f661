//! The threads that work on the files of a running server. [`zkd_core::files`] decides what they do.
//!
//! `server_data` opens the files. The peer's outputs enter at `file_queue`, which keeps their order. `file_executor` passes each to
//! the core, or to the thread for its file.

pub(super) mod file_executor;
pub(super) mod file_queue;
pub(super) mod kept_files;
pub(super) mod log_files;
pub(super) mod log_index;
pub(super) mod member_files;
mod progress_writer;
pub(super) mod recovery_advice;
pub(super) mod server_data;
pub(super) mod snapshot_writer;
mod space_wait;

/// A server's files on its real disk.
pub(super) type RealFiles = zkd_core::files::ServerFiles<std::sync::Arc<zkd_io::disk::RealDisk>>;
