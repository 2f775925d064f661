//! The memory of the process: how much it may use, the allocator, and returning free memory to the system.

pub mod address_space;
pub mod allocator;
#[cfg(target_os = "linux")]
mod free_blocks;
pub mod free_pages;
pub mod memory_limit;
mod spare_blocks;
