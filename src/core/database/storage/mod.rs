//! The formats of the database on disk, byte for byte those of Apache ZooKeeper: txn logs, snapshots and epoch files.
//! Also the replay of a snapshot and a log (storage.md). [`files`](crate::files) decides what is done with them.
//!
//! Nothing here opens a file. All access goes through [`Disk`], so that a simulated ensemble can crash between any two
//! steps. `zkd::disk` has the real files, the log thread and the directory lock.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

pub mod compression;
pub mod consent;
pub(crate) mod damage;
pub mod disk;
pub mod durable;
pub mod epochs;
pub mod flushed_zxid;
pub mod last_backup;
pub mod last_logged;
pub mod log_files;
pub mod log_range;
pub mod memory_disk;
pub mod misnamed_files;
mod read_buffer;
pub mod read_until;
pub mod recovery;
pub mod remains;
pub mod repair;
mod repeats;
pub mod snapshot;
pub mod snapshot_body;
pub mod snapshot_files;
pub mod txn_log;
pub mod txns_after;

pub use disk::{Dir, Disk};
pub use durable::Durable;
pub use memory_disk::MemoryDisk;
