//! Data directories and backups without a running server: finding a moment in the log, loading the database as it was then, and
//! writing a database into new directories.
//!
//! Everything here reads through [`crate::database::storage::Disk`], so that a data directory and a backup look the same.

mod moment;
mod new_database;
mod replacement;

pub use moment::{FoundMoment, Moment, MomentError, PAUSE_MAX_MS, find_moment};
pub use new_database::{write_new_database, zxid_after_restore};
pub use replacement::Replacement;
