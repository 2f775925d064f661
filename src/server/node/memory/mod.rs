//! Finds out how much memory the process may use, tunes the allocator for it, and warns when memory or a quota runs out.

pub(super) mod address_space;
pub(super) mod allocator;
pub(super) mod memory_limit;
pub(super) mod memory_watch;
mod quota_watch;
mod spare_blocks;
