//! The system calls and files that only Linux has, each with a fallback for other Unix systems such as macOS.
//!
//! The fallbacks are for development: a server that uses them is correct, but slower, and reports less. The feature `portable`
//! selects them on Linux too.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg_attr(not(test), allow(dead_code, reason = "Linux needs only some of the fallbacks"))]
#[allow(missing_docs, unreachable_pub, reason = "each item stands in for the one of its name in linux.rs")]
mod portable;
#[cfg(test)]
mod tests;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub use portable::*;

/// What the kernel tells of a process: its parent, its start, its CPU time and its memory. `process` is an ID, or `self`.
pub fn process_stat(process: impl std::fmt::Display) -> std::io::Result<procfs_core::process::Stat> {
    let text = read_kernel_file(format!("/proc/{process}/stat"))?;
    procfs_core::FromRead::from_read(text.as_bytes()).map_err(std::io::Error::other)
}
