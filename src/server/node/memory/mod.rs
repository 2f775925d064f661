//! Fits the server to the memory that it may use, and warns when memory or a quota runs out.

pub(super) mod memory_watch;
mod quota_watch;
