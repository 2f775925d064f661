//! Offline access to data directories and backups: finding a point in time in the log.
//!
//! Everything here reads through [`zkd_core::database::storage::Disk`], so that a data directory and a backup look the same.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod point_in_time;

pub use point_in_time::{
    FoundDeletion, LogPosition, PAUSE_MAX_MS, PointInTime, PointInTimeError, find_position, zoned_time,
};
