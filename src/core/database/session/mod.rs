//! Sessions: their passwords, their timeouts, and when they expire (semantics.md 7; SE-01 … SE-05).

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
