//! Sessions: their passwords, their timeouts, and when they expire (semantics.md 7).

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod ended;
mod heartbeat;
mod password;
mod timeline;
mod tracker;

pub use ended::EndedSessions;
pub use heartbeat::Heartbeat;
pub use password::password;
pub use timeline::TxnTimeline;
pub use tracker::{Session, SessionOwner, SessionTimeoutBounds, Sessions};
