//! Decides everything about a server's files.

pub mod committed_zxid;
pub mod new_database;
pub mod replacement;
pub mod restore;
mod server_disk;
pub mod survivors;

pub use server_disk::{DiskSpace, ServerDisk, VERSION_DIR};
