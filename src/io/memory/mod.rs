//! The memory of the process: how much it may use, the allocator, and returning free memory to the system.

pub mod address_space;
pub mod allocator;
#[cfg(target_os = "linux")]
mod free_blocks;
pub mod free_pages;
#[cfg(target_os = "linux")]
mod heap_region;
pub mod memory_limit;
mod spare_blocks;

/// A thread for work that neither recurses nor parses deeply nested input. `RLIMIT_DATA` counts its whole stack, which is 2 MiB by
/// default.
pub fn small_thread(name: &str) -> std::thread::Builder {
    std::thread::Builder::new().name(name.to_owned()).stack_size(512 << 10)
}
